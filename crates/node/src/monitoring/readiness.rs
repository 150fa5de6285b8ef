//! `/ready`: whether this node has, since its start, joined the quorum and its ISRs, so that a rollout may go on.
//!
//! It stays true until the node stops. Otherwise the failure of one node could take the others out of their service.

use crate::monitoring::MonitoredNode;
use ottla_decisions::metadata::Partition;
use ottla_http::server::Response;
use std::sync::atomic::Ordering;
use std::time::Duration;
use tokio::time::sleep;

const CHECK_INTERVAL: Duration = Duration::from_millis(100);

pub fn answer(node: &MonitoredNode) -> Response {
    match &*node.awaited.lock() {
        _ if !node.is_open.load(Ordering::Relaxed) => Response::text(503, "this node is starting or stopping\n"),
        Some(awaited) => Response::text(503, format!("this node has not joined {awaited} yet\n")),
        None => Response::text(200, "ok\n"),
    }
}

/// Returns once the node is ready. It waits for one partition after the other, so it visits each only once.
pub async fn follow(node: &MonitoredNode) {
    let (metadata, quorum) = (&node.services.metadata, &node.services.controller.quorum);
    while !(node.is_open.load(Ordering::Relaxed) && quorum.has_joined()) {
        sleep(CHECK_INTERVAL).await;
    }
    let own = metadata.node_id;
    // Without a leader there is nothing to catch up with. A replica that a move adds protects no records yet.
    let is_behind = |partition: &Partition| {
        partition.has_leader()
            && partition.replicas.contains(&own)
            && !partition.isr.contains(&own)
            && !partition.adding.contains(&own)
    };
    let behind = Vec::from_iter(metadata.image().topics().flat_map(|topic| {
        let partitions = topic.partitions().iter().filter(|partition| is_behind(partition));
        partitions.map(|partition| (topic.name.clone(), topic.id, partition.index))
    }));
    for (name, id, index) in behind {
        *node.awaited.lock() = Some(format!("the ISR of {name}-{index}"));
        while metadata
            .image()
            .partition(id, index)
            .is_some_and(|partition| is_behind(partition))
        {
            sleep(CHECK_INTERVAL).await;
        }
    }
    *node.awaited.lock() = None;
}
