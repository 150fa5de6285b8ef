//! Metrics of the groups that this broker coordinates, with the names that Strimzi's Kafka Exporter uses.

use crate::monitoring::MonitoredNode;
use crate::monitoring::exposition::Exposition;
use crate::monitoring::exposition::Kind::Gauge;
use crate::services::only;
use compact_str::CompactString;
use ottla_decisions::group::{Command, Filter, Stability};
use ottla_messages::offset_fetch_request::OffsetFetchRequestGroup;
use ottla_types::{Offset, PartitionId};
use std::collections::HashSet;

/// The committed offset of a group in a partition.
pub struct Progress {
    group: CompactString,
    topic: CompactString,
    partition: PartitionId,
    offset: Offset,
    /// `None` if this broker has no replica of the partition.
    lag: Option<Offset>,
}

/// Collects the committed offsets of all groups on this broker. A group whose coordinator fails is left out. While a
/// coordinator is loading, all groups are.
pub async fn collect(node: &MonitoredNode) -> Vec<Progress> {
    if !node.services.metadata.config().roles.broker {
        return Vec::new();
    }
    let coordinators = &node.services.coordinators;
    let listed = coordinators.list_groups(Filter::default(), Filter::default()).await;
    let mut progress = Vec::new();
    let mut seen = HashSet::new();
    for group_id in listed.into_iter().flatten().map(|group| group.group_id) {
        if !seen.insert(group_id.clone()) {
            continue;
        }
        let all = OffsetFetchRequestGroup {
            group_id: group_id.clone(),
            topics: None,
            ..OffsetFetchRequestGroup::default()
        };
        let command = Command::FetchOffsets(all, Stability::Any);
        let Ok(group) = coordinators.of_group(&group_id, command, only!(FetchOffsets)).await else {
            continue;
        };
        for topic in group.topics {
            for partition in topic.partitions.iter().filter(|found| found.committed_offset >= 0) {
                progress.push(Progress {
                    lag: lag(node, &topic.name, partition.partition_index, partition.committed_offset),
                    group: group.group_id.clone(),
                    topic: topic.name.clone(),
                    partition: partition.partition_index,
                    offset: partition.committed_offset,
                });
            }
        }
    }
    progress
}

/// The high watermark of the local replica minus the committed offset. Other brokers are not asked, so a partition
/// without a replica here has no lag.
fn lag(node: &MonitoredNode, topic: &str, partition: PartitionId, offset: Offset) -> Option<Offset> {
    let id = node.services.metadata.image().topic_id(topic)?;
    let end = node
        .services
        .partitions
        .replicas
        .get(id, partition)?
        .log()
        .high_watermark();
    Some((end - offset).max(0))
}

/// Writes the committed offset of each group and partition, and the lag where it is known.
pub fn write(groups: &[Progress], exposition: &mut Exposition) {
    let mut offsets = exposition.family(
        "kafka_consumergroup_current_offset",
        Gauge,
        "The committed offset of a group.",
    );
    for known in groups {
        offsets.is(&known.labels(), known.offset);
    }
    let mut lags = exposition.family(
        "kafka_consumergroup_lag",
        Gauge,
        "How many records a group has still to read.",
    );
    for known in groups {
        if let Some(lag) = known.lag {
            lags.is(&known.labels(), lag);
        }
    }
}

impl Progress {
    fn labels(&self) -> [(&'static str, &dyn std::fmt::Display); 3] {
        [
            ("consumergroup", &self.group),
            ("topic", &self.topic),
            ("partition", &self.partition),
        ]
    }
}
