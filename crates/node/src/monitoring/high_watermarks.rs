//! Asks the leaders of partitions for their high watermarks, with one ListOffsets request for each leader.

use crate::broker_pool::User;
use crate::monitoring::{MonitoredNode, share_groups};
use compact_str::CompactString;
use ottla_client::client::partitions::{LATEST, TopicPartition};
use ottla_client::client::requests;
use ottla_client::client::responses::ByPartition;
use ottla_decisions::metadata::{Image, MetadataVersion};
use ottla_messages::list_offsets_response::ListOffsetsResponse;
use ottla_system::Tasks;
use ottla_types::{NodeId, Offset, PartitionId};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;
use tokio::time::timeout;

/// All leaders are asked at once, so this is the most that those that hang add to a scrape.
const TIMEOUT: Duration = Duration::from_secs(2);

/// A topic and the index of a partition.
pub type Key = (CompactString, PartitionId);

/// Leaves out the partitions whose leader is missing, refuses, or does not answer in time.
pub async fn of(node: &Arc<MonitoredNode>, image: &Image, partitions: BTreeSet<Key>) -> BTreeMap<Key, Offset> {
    let mut by_leader = BTreeMap::<_, Vec<_>>::new();
    for (name, index) in partitions {
        let known = image.topic(&name).and_then(|topic| topic.partition(index));
        if let Some(known) = known.filter(|known| known.has_leader()) {
            by_leader
                .entry(known.leader)
                .or_default()
                .push(TopicPartition::new(name, index));
        }
    }
    let mut asking = Tasks::new();
    for (leader, partitions) in by_leader {
        asking.spawn(timeout(TIMEOUT, ask(node.clone(), leader, partitions)));
    }
    let mut found = BTreeMap::new();
    while let Some(result) = asking.join_next().await {
        let Ok(Ok(Some(response))) = result else { continue };
        let known = response
            .by_partition()
            .filter(|(_, end)| end.error_code == 0 && end.offset >= 0);
        found.extend(known.map(|(partition, end)| ((partition.topic.into(), partition.index), end.offset)));
    }
    found
}

async fn ask(node: Arc<MonitoredNode>, leader: NodeId, partitions: Vec<TopicPartition>) -> Option<ListOffsetsResponse> {
    let services = &node.services;
    let request = requests::list_offsets(partitions.iter().map(|partition| (partition, LATEST)));
    if leader == services.metadata.node_id {
        return share_groups::ask(services, request).await;
    }
    let version = MetadataVersion::replica_list_offsets_version;
    services
        .brokers
        .ask(User::Metrics, leader, version, &request)
        .await
        .ok()
}
