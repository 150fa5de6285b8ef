//! Asks the leaders of partitions for their high watermarks, with one ListOffsets request for each leader.

use crate::monitoring::{MonitoredNode, share_groups};
use compact_str::CompactString;
use ottla_client::peers::broker::RemoteBroker;
use ottla_decisions::metadata::{Image, MetadataVersion};
use ottla_messages::list_offsets_request::{ListOffsetsPartition, ListOffsetsRequest, ListOffsetsTopic};
use ottla_messages::list_offsets_response::ListOffsetsResponse;
use ottla_system::Tasks;
use ottla_system::locks::Mutex;
use ottla_types::{NodeId, Offset, PartitionId};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;
use tokio::time::timeout;

/// All leaders are asked at once, so this is the most that those that hang add to a scrape.
const TIMEOUT: Duration = Duration::from_secs(2);
/// In ListOffsets, this timestamp asks for the end of the log. With this replica id, that is the high watermark.
const LATEST: i64 = -1;
const CONSUMER: NodeId = -1;

/// The connections that the last scrape has used. Without them, each scrape would log in again.
pub type Connections = Mutex<BTreeMap<NodeId, RemoteBroker>>;

/// A topic and the index of a partition.
pub type Key = (CompactString, PartitionId);

/// Leaves out the partitions whose leader is missing, refuses, or does not answer in time.
pub async fn of(node: &Arc<MonitoredNode>, image: &Image, partitions: BTreeSet<Key>) -> BTreeMap<Key, Offset> {
    let mut idle = std::mem::take(&mut *node.leaders.lock());
    let mut asking = Tasks::new();
    for (leader, topics) in by_leader(image, partitions) {
        let client_id = || format!("broker-{}-metrics", node.services.metadata.node_id);
        let connection = idle
            .remove(&leader)
            .unwrap_or_else(|| RemoteBroker::new(leader, client_id()));
        asking.spawn(timeout(TIMEOUT, ask(node.clone(), connection, topics)));
    }
    let mut found = BTreeMap::new();
    while let Some(result) = asking.join_next().await {
        let Ok(Ok(Some(response))) = result else { continue };
        for topic in response.topics {
            let known = topic
                .partitions
                .iter()
                .filter(|partition| partition.error_code == 0 && partition.offset >= 0);
            found.extend(known.map(|partition| ((topic.name.clone(), partition.partition_index), partition.offset)));
        }
    }
    found
}

fn by_leader(image: &Image, partitions: BTreeSet<Key>) -> BTreeMap<NodeId, Vec<ListOffsetsTopic>> {
    let mut requests = BTreeMap::<_, Vec<ListOffsetsTopic>>::new();
    for (name, partition_index) in partitions {
        let known = image.topic(&name).and_then(|topic| topic.partition(partition_index));
        let Some(known) = known.filter(|known| known.has_leader()) else {
            continue;
        };
        let partition = ListOffsetsPartition {
            partition_index,
            timestamp: LATEST,
            ..ListOffsetsPartition::default()
        };
        let topics = requests.entry(known.leader).or_default();
        match topics.last_mut().filter(|topic| topic.name == name) {
            Some(topic) => topic.partitions.push(partition),
            None => topics.push(ListOffsetsTopic {
                name,
                partitions: vec![partition],
            }),
        }
    }
    requests
}

async fn ask(
    node: Arc<MonitoredNode>,
    mut leader: RemoteBroker,
    topics: Vec<ListOffsetsTopic>,
) -> Option<ListOffsetsResponse> {
    let metadata = &node.services.metadata;
    let request = ListOffsetsRequest {
        replica_id: CONSUMER,
        topics,
        ..ListOffsetsRequest::default()
    };
    if leader.id == metadata.node_id {
        return share_groups::ask(&node.services, request).await;
    }
    let version = MetadataVersion::replica_list_offsets_version;
    let response = leader
        .ask(&metadata.image(), &metadata.config(), version, &request)
        .await;
    node.leaders.lock().insert(leader.id, leader);
    response.ok()
}
