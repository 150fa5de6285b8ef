//! After a power failure, tells the controller where the logs of partitions end that get no leader.
//!
//! It may then elect the best one (`controller/log_offers.rs`). An offer is an AlterPartition request with tagged
//! fields. Kafka's controller refuses it, because its sender is not the leader.

use crate::background::isr::MAX_PARTITIONS_PER_REQUEST;
use crate::quorum::controller_channel::ControllerChannel;
use crate::quorum::observer::Published;
use crate::replication::replica_manager::ReplicaManager;
use ottla_decisions::metadata::Image;
use ottla_messages::alter_partition_request::{AlterPartitionRequest, TopicData};
use ottla_system::blocking::may_take_long;
use ottla_types::clock::milliseconds;
use ottla_types::{PartitionId, Uuid};
use std::sync::Arc;
use std::sync::atomic::{AtomicI64, Ordering};
use tokio::sync::watch;
use tokio::time::sleep;

/// Number of rounds in `replica.lag.time.max.ms`. Offers begin after that time, and are repeated in each round, because
/// the controller keeps them only in memory.
const ROUNDS: u8 = 6;

/// A replica that has neither led nor followed since the power failed.
struct WaitingReplica {
    topic_id: Uuid,
    index: PartitionId,
    rounds_left: u8,
}

/// Runs until all replicas have led or followed, or until `stop` changes.
pub async fn run(
    manager: Arc<ReplicaManager>,
    published: Arc<Published>,
    broker_epoch: Arc<AtomicI64>,
    channel: Arc<dyn ControllerChannel>,
    mut stop: watch::Receiver<bool>,
) {
    let replicas = std::mem::take(&mut *manager.lost_only_power.lock()).into_iter();
    let mut waiting = Vec::from_iter(replicas.map(|(topic_id, index)| WaitingReplica {
        topic_id,
        index,
        rounds_left: ROUNDS,
    }));
    let work = async {
        while !waiting.is_empty() {
            sleep(milliseconds((manager.brokers.max_lag_ms() / i64::from(ROUNDS)).max(10))).await;
            let offers = may_take_long(|| next_round(&manager, &published.image(), &mut waiting));
            for some in offers.chunks(MAX_PARTITIONS_PER_REQUEST) {
                let request = AlterPartitionRequest {
                    broker_id: manager.node_id,
                    broker_epoch: broker_epoch.load(Ordering::Relaxed),
                    topics: some.to_vec(),
                };
                // The next round makes up for a failure.
                let _ = channel.alter_partition(request).await;
            }
        }
    };
    tokio::select! {
        () = work => {}
        _ = stop.wait_for(|stopping| *stopping) => {}
    }
}

/// Forgets the replicas that wait no longer, and returns the offers that are due.
fn next_round(manager: &ReplicaManager, image: &Image, waiting: &mut Vec<WaitingReplica>) -> Vec<TopicData> {
    let mut offers = Vec::new();
    waiting.retain_mut(|replica| {
        let WaitingReplica { topic_id, index, .. } = *replica;
        let partition = manager
            .replicas
            .get(topic_id, index)
            .filter(|partition| partition.log().integrity.is_end_unproven());
        let Some((partition, known)) = partition.zip(image.partition(topic_id, index)) else {
            return false;
        };
        // A leader that has only just gone gets time to return, too.
        let at_least = if known.has_leader() { ROUNDS / 2 } else { 0 };
        replica.rounds_left = replica.rounds_left.saturating_sub(1).max(at_least);
        if replica.rounds_left == 0
            && let Some(offer) = partition.offer_log(known.leader_epoch)
        {
            offers.push(TopicData {
                topic_id,
                partitions: vec![offer],
            });
        }
        true
    });
    offers
}
