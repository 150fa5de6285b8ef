//! Collects the start offsets, the lag and the redeliveries of share groups for the page.

use crate::cluster::Cluster;
use compact_str::CompactString;
use ottla_client::client::partitions::TopicPartition;
use ottla_client::client::requests;
use ottla_decisions::share::{AVAILABLE, ShareKey};
use ottla_messages::Message;
use ottla_messages::describe_share_group_offsets_request::DescribeShareGroupOffsetsRequest;
use ottla_messages::find_coordinator_request::FindCoordinatorRequest;
use ottla_messages::read_share_group_state_request::{PartitionData, ReadShareGroupStateRequest, ReadStateData};
use ottla_messages::read_share_group_state_response::StateBatch;
use ottla_types::{NodeId, Offset, Uuid};
use std::collections::BTreeMap;

/// The key type of FindCoordinator for share partitions.
const SHARE_KEY: i8 = 2;

/// The share partitions of one group.
pub type SharePartitions = BTreeMap<TopicPartition, Progress>;

/// How far a share group has come in a partition.
pub struct Progress {
    topic_id: Uuid,
    /// The leader epoch in the stored state. A read with this epoch fences no leader.
    leader_epoch: i32,
    pub start: Option<Offset>,
    /// The number of records from the start offset on that are not done with.
    pub lag: Option<i64>,
    /// How many of them were delivered without success, and get another attempt.
    pub redeliveries: Option<i64>,
}

/// The share partitions of these groups, from their coordinator.
pub async fn partitions(
    cluster: &mut Cluster,
    broker: NodeId,
    ids: Vec<CompactString>,
) -> BTreeMap<CompactString, SharePartitions> {
    let mut all = BTreeMap::new();

    if ids.is_empty() {
        return all;
    }
    let request = requests::share_group_offsets(ids);
    let last = DescribeShareGroupOffsetsRequest::LAST_VERSION;
    let answer = cluster.ask(broker, last, &request).await;
    for group in answer.into_iter().flat_map(|answer| answer.groups) {
        let partitions: &mut SharePartitions = all.entry(group.group_id).or_default();
        for topic in &group.topics {
            for found in &topic.partitions {
                let progress = Progress {
                    topic_id: topic.topic_id,
                    leader_epoch: found.leader_epoch,
                    start: Some(found.start_offset).filter(|start| *start >= 0),
                    lag: Some(found.lag).filter(|lag| *lag >= 0),
                    redeliveries: None,
                };
                partitions.insert(
                    TopicPartition::new(topic.topic_name.as_str(), found.partition_index),
                    progress,
                );
            }
        }
    }
    all
}

/// Counts the redeliveries in the stored states. That needs ClusterAction on the cluster.
pub async fn add_redeliveries(cluster: &mut Cluster, broker: NodeId, group: &str, partitions: &mut SharePartitions) {
    let mut counts = BTreeMap::new();
    for (coordinator, topics) in by_coordinator(cluster, broker, group, partitions).await {
        let request = ReadShareGroupStateRequest {
            group_id: group.into(),
            topics,
        };
        let answer = cluster.ask(coordinator, 0, &request).await;
        for topic in answer.into_iter().flat_map(|answer| answer.results) {
            for state in topic.partitions.iter().filter(|state| state.error_code == 0) {
                let waiting = state
                    .state_batches
                    .iter()
                    .filter(|batch| batch.delivery_state == AVAILABLE);
                let size = |batch: &StateBatch| batch.last_offset.saturating_sub(batch.first_offset).saturating_add(1);
                counts.insert(
                    (topic.topic_id, state.partition),
                    waiting.map(size).fold(0, i64::saturating_add),
                );
            }
        }
    }
    for (partition, progress) in partitions {
        progress.redeliveries = counts.get(&(progress.topic_id, partition.index)).copied();
    }
}

/// The entries of a ReadShareGroupState request for each share coordinator.
async fn by_coordinator(
    cluster: &mut Cluster,
    broker: NodeId,
    group: &str,
    partitions: &SharePartitions,
) -> BTreeMap<NodeId, Vec<ReadStateData>> {
    let keys = partitions
        .iter()
        .map(|(partition, progress)| ShareKey::new(group, progress.topic_id, partition.index));
    let request = FindCoordinatorRequest {
        key_type: SHARE_KEY,
        coordinator_keys: keys.map(|key| key.to_string().into()).collect(),
        ..Default::default()
    };
    let last = FindCoordinatorRequest::LAST_VERSION;
    let answer = cluster.ask(broker, last, &request).await;
    let leader_epochs: BTreeMap<_, _> = partitions
        .iter()
        .map(|(partition, progress)| ((progress.topic_id, partition.index), progress.leader_epoch))
        .collect();
    let mut requests = BTreeMap::<NodeId, Vec<ReadStateData>>::new();
    for found in answer.into_iter().flat_map(|answer| answer.coordinators) {
        if let Some(key) = ShareKey::parse(&found.key).filter(|_| found.error_code == 0)
            && let Some(&leader_epoch) = leader_epochs.get(&(key.topic_id, key.partition))
        {
            requests.entry(found.node_id).or_default().push(ReadStateData {
                topic_id: key.topic_id,
                partitions: vec![PartitionData {
                    partition: key.partition,
                    leader_epoch,
                }],
            });
        }
    }
    requests
}
