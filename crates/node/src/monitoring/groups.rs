//! Metrics of the groups that this broker coordinates, with the names that Strimzi's Kafka Exporter uses.

use crate::monitoring::MonitoredNode;
use crate::monitoring::exposition::Exposition;
use crate::monitoring::exposition::Kind::Gauge;
use ottla_decisions::group::CommittedOffset;
use ottla_decisions::metadata::Image;
use ottla_types::Offset;
use std::fmt::Display;

/// Writes the committed offset of each group and partition, and the lag where it is known. The groups of a coordinator
/// that is loading are left out.
pub fn write(node: &MonitoredNode, exposition: &mut Exposition) {
    let image = node.services.metadata.image();
    // One more than fits shows that the metric is truncated.
    let max = exposition.max_partition_series.saturating_add(1);
    let offsets = node.services.coordinators.groups.offsets(&image, max);
    let mut family = exposition.family(
        "kafka_consumergroup_current_offset",
        Gauge,
        "The committed offset of a group.",
    );
    for committed in &offsets {
        family.is(&labels(committed), committed.offset);
    }
    let mut family = exposition.family(
        "kafka_consumergroup_lag",
        Gauge,
        "How many records a group has still to read.",
    );
    for committed in &offsets {
        if let Some(lag) = lag(node, &image, committed) {
            family.is(&labels(committed), lag);
        }
    }
}

/// The high watermark of the local replica minus the committed offset. Other brokers are not asked, so a partition
/// without a replica here has no lag.
fn lag(node: &MonitoredNode, image: &Image, committed: &CommittedOffset) -> Option<Offset> {
    let replicas = &node.services.partitions.replicas;
    let partition = replicas.get(image.topic_id(&committed.topic)?, committed.partition)?;
    Some((partition.log().high_watermark() - committed.offset).max(0))
}

fn labels(committed: &CommittedOffset) -> [(&'static str, &dyn Display); 3] {
    [
        ("consumergroup", &committed.group),
        ("topic", &committed.topic),
        ("partition", &committed.partition),
    ]
}
