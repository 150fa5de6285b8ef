//! The list of topics, and the partitions and the configuration of one topic.

use crate::Answer;
use crate::cluster::{Cluster, Offsets, leaders_of, name_of};
use compact_str::CompactString;
use ottla_client::client::failure::ClientError;
use ottla_client::client::partitions::{EARLIEST, EARLIEST_LOCAL, LATEST, TopicPartition};
use ottla_client::client::requests;
use ottla_client::client::responses::ByPartition;
use ottla_messages::metadata_response::{MetadataResponsePartition, MetadataResponseTopic};
use ottla_types::NodeId;
use serde::Serialize;
use std::collections::{BTreeMap, BTreeSet};
use std::slice;

/// Kafka's codes for the source of a value: set for this topic, or Kafka's default. The others are broker settings.
const SET_ON_TOPIC: i8 = 1;
const DEFAULT: i8 = 5;
const SCHEMAS_TOPIC: &str = "_schemas";

#[derive(Serialize)]
struct TopicList<'a> {
    topics: Vec<TopicSummary<'a>>,
    /// Bytes in and out of each broker that leads a partition. `None` unless all of them have told.
    traffic: Option<&'a BTreeMap<NodeId, [i64; 2]>>,
}

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct TopicSummary<'a> {
    name: &'a str,
    internal: bool,
    partitions: usize,
    replicas: usize,
    under_replicated: usize,
    offline: usize,
    messages: Option<i64>,
    end: Option<i64>,
    size: Option<i64>,
    remote_size: Option<i64>,
    copy_lag: Option<i64>,
}

#[derive(Serialize)]
struct TopicDetails<'a> {
    id: String,
    summary: TopicSummary<'a>,
    partitions: Vec<PartitionDetails<'a>>,
    configs: Option<Vec<ConfigEntry>>,
}

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct PartitionDetails<'a> {
    #[serde(flatten)]
    placement: Placement<'a>,
    start: Option<i64>,
    end: Option<i64>,
    size: Option<i64>,
    local_start: Option<i64>,
    remote_size: Option<i64>,
    copy_lag: Option<i64>,
}

/// The brokers that have a partition.
#[derive(Serialize)]
pub struct Placement<'a> {
    index: i32,
    leader: NodeId,
    replicas: &'a [NodeId],
    isr: &'a [NodeId],
}

impl Placement<'_> {
    pub fn of(partition: &MetadataResponsePartition) -> Placement<'_> {
        Placement {
            index: partition.partition_index,
            leader: partition.leader_id,
            replicas: &partition.replica_nodes,
            isr: &partition.isr_nodes,
        }
    }
}

#[derive(Serialize)]
struct ConfigEntry {
    name: CompactString,
    value: Option<CompactString>,
    source: &'static str,
}

/// Offsets and sizes of logs, from their leaders. Partitions whose leader does not answer are missing.
#[derive(Default)]
struct Logs {
    starts: Offsets,
    ends: Offsets,
    /// Bytes of the leader's replica.
    sizes: BTreeMap<TopicPartition, i64>,
    /// Only tiered partitions have these.
    local_starts: Offsets,
    remote_sizes: BTreeMap<TopicPartition, i64>,
    copy_lags: BTreeMap<TopicPartition, i64>,
    traffic: BTreeMap<NodeId, [i64; 2]>,
    has_all_traffic: bool,
}

impl Logs {
    async fn of(cluster: &mut Cluster, topics: &[MetadataResponseTopic]) -> Logs {
        let leaders = leaders_of(topics);
        let mut logs = Logs {
            starts: cluster.offsets(&leaders, EARLIEST).await,
            ends: cluster.offsets(&leaders, LATEST).await,
            ..Logs::default()
        };
        let brokers = BTreeSet::from_iter(leaders.values().copied());
        for (broker, dirs) in cluster.log_dirs(brokers.clone()).await {
            let traffic = dirs.ottla_traffic.as_ref();
            logs.traffic
                .extend(traffic.map(|traffic| (broker, [traffic.bytes_in, traffic.bytes_out])));
            for (partition, replica) in dirs.results.into_iter().flat_map(ByPartition::by_partition) {
                if !replica.is_future_key && leaders.get(&partition) == Some(&broker) {
                    if let Some(tier) = &replica.ottla_tier {
                        logs.local_starts.insert(partition.clone(), tier.local_start_offset);
                        logs.remote_sizes.insert(partition.clone(), tier.remote_bytes);
                        logs.copy_lags.insert(partition.clone(), tier.copy_lag_bytes);
                    }
                    logs.sizes.insert(partition, replica.partition_size);
                }
            }
        }
        logs.has_all_traffic = logs.traffic.len() == brokers.len();
        logs
    }

    /// The totals of a topic. The number of messages is the sum of the offset ranges, so it also counts transaction
    /// markers and records that compaction has removed. A total is null unless all partitions are known.
    fn summary<'a>(&self, topic: &'a MetadataResponseTopic) -> TopicSummary<'a> {
        let partitions = || topic.partitions.iter();
        let sum = |values: &BTreeMap<TopicPartition, i64>| {
            partitions().try_fold(0_i64, |sum, partition| {
                let value = values.get(&TopicPartition::new(name_of(topic), partition.partition_index))?;
                sum.checked_add(*value)
            })
        };
        let (start, end) = (sum(&self.starts), sum(&self.ends));
        let behind = partitions().filter(|partition| partition.isr_nodes.len() < partition.replica_nodes.len());
        let offline = partitions().filter(|partition| partition.leader_id < 0);
        let replicas = partitions().next().map_or(0, |first| first.replica_nodes.len());
        TopicSummary {
            name: name_of(topic),
            internal: topic.is_internal || name_of(topic) == SCHEMAS_TOPIC,
            partitions: topic.partitions.len(),
            replicas,
            under_replicated: behind.count(),
            offline: offline.count(),
            messages: start.zip(end).map(|(start, end)| end - start),
            end,
            size: sum(&self.sizes),
            remote_size: sum(&self.remote_sizes),
            copy_lag: sum(&self.copy_lags),
        }
    }
}

/// All topics with their totals.
pub async fn list(cluster: &mut Cluster) -> Answer {
    let topics = cluster.topics().await?;
    let logs = Logs::of(cluster, &topics).await;
    let topics = topics.iter().map(|topic| logs.summary(topic));
    cluster.answer(TopicList {
        topics: topics.collect(),
        traffic: logs.has_all_traffic.then_some(&logs.traffic),
    })
}

/// One topic with its partitions and its configuration.
pub async fn describe(cluster: &mut Cluster, name: &str, with_configs: bool) -> Answer {
    let topic = cluster.topic(name).await?;
    let mut logs = Logs::of(cluster, slice::from_ref(&topic)).await;
    // A viewer who may not see the log dirs must also be warned before a search reads the remote tier.
    if logs.sizes.is_empty() {
        logs.local_starts = cluster
            .offsets(&leaders_of(slice::from_ref(&topic)), EARLIEST_LOCAL)
            .await;
        logs.local_starts
            .retain(|partition, local| logs.starts.get(partition).is_some_and(|start| start < local));
    }
    let configs = if with_configs {
        configs(cluster, name).await?
    } else {
        None
    };
    let partitions = topic.partitions.iter().map(|partition| {
        let key = TopicPartition::new(name, partition.partition_index);
        PartitionDetails {
            placement: Placement::of(partition),
            start: logs.starts.get(&key).copied(),
            end: logs.ends.get(&key).copied(),
            size: logs.sizes.get(&key).copied(),
            local_start: logs.local_starts.get(&key).copied(),
            remote_size: logs.remote_sizes.get(&key).copied(),
            copy_lag: logs.copy_lags.get(&key).copied(),
        }
    });
    cluster.answer(TopicDetails {
        id: topic.topic_id.to_string(),
        summary: logs.summary(&topic),
        partitions: partitions.collect(),
        configs,
    })
}

/// The configuration of a topic, or `None` if the viewer may not see it.
async fn configs(cluster: &mut Cluster, name: &str) -> Result<Option<Vec<ConfigEntry>>, ClientError> {
    let request = requests::describe_configs(requests::TOPIC, [name], &[]);
    let answer = cluster.client.admin(&request).await?;
    let Some(result) = answer.results.iter().find(|result| result.error_code == 0) else {
        return Ok(None);
    };
    let configs = result.configs.iter().map(|config| {
        let source = match config.config_source {
            SET_ON_TOPIC => "topic",
            DEFAULT => "default",
            _ => "broker",
        };
        ConfigEntry {
            name: config.name.clone(),
            value: config.value.clone(),
            source,
        }
    });
    Ok(Some(configs.collect()))
}
