//! The offsets and the lag of the groups that this broker coordinates, with the names and values of kafka_exporter.
//!
//! Once a group has an offset in a topic, all partitions of that topic have series. Those without an offset have -1.

use crate::monitoring::exposition::Exposition;
use crate::monitoring::exposition::Kind::Gauge;
use crate::monitoring::{MonitoredNode, high_watermarks};
use compact_str::CompactString;
use ottla_decisions::metadata::Image;
use ottla_system::spawn_blocking;
use ottla_types::Offset;
use std::fmt::Display;
use std::sync::Arc;

/// Both the offset and the lag of a partition in which the group has committed nothing.
const NO_OFFSET: Offset = -1;

/// How far one group has come in one topic.
pub struct Position {
    group: CompactString,
    topic: CompactString,
    /// For each partition of the topic, in order.
    offsets: Vec<Offset>,
    /// Likewise. `None` if the partition's leader has not told its high watermark.
    lags: Vec<Option<Offset>>,
    /// False if `ottla.metrics.max.partition.series` may have cut off some of the offsets.
    is_whole: bool,
}

/// The groups of a coordinator that is loading are left out.
pub async fn positions(node: &Arc<MonitoredNode>) -> Vec<Position> {
    let (config, image) = (node.services.metadata.config(), node.services.metadata.image());
    if !config.roles.broker || !config.has_exporter_metrics {
        return Vec::new();
    }
    // The offsets are read first, or a commit in between would make the lag negative.
    let reading = {
        let (node, image) = (node.clone(), image.clone());
        spawn_blocking(move || committed(&node, &image, config.max_partition_series))
    };
    let mut positions = reading.await.unwrap_or_default();
    let partitions = positions.iter().flat_map(|position| {
        let committed = (0..).zip(&position.offsets).filter(|(_, offset)| **offset != NO_OFFSET);
        committed.map(|(index, _)| (position.topic.clone(), index))
    });
    let partitions = partitions.collect();
    let ends = high_watermarks::of(node, &image, partitions).await;
    for position in &mut positions {
        let lag = |(index, offset): (_, &Offset)| match *offset {
            NO_OFFSET => Some(NO_OFFSET),
            offset => Some(ends.get(&(position.topic.clone(), index))? - offset),
        };
        position.lags = (0..).zip(&position.offsets).map(lag).collect();
    }
    positions
}

/// The positions without their lags. They end once they have more than `max` partitions, which shows the truncation.
fn committed(node: &MonitoredNode, image: &Image, max: usize) -> Vec<Position> {
    let all = node.services.coordinators.groups.offsets(image, max.saturating_add(1));
    let mut positions = Vec::new();
    let (mut series, mut read) = (0, 0);
    for committed in all.chunk_by(|a, b| a.group == b.group && a.topic == b.topic) {
        read += committed.len();
        let Some(topic) = image.topic(&committed[0].topic).filter(|_| series <= max) else {
            continue;
        };
        let mut offsets = vec![NO_OFFSET; topic.partitions().len()];
        for one in committed {
            if let Some(offset) = offsets.get_mut(one.partition as usize) {
                *offset = one.offset;
            }
        }
        series += offsets.len();
        positions.push(Position {
            group: committed[0].group.clone(),
            topic: topic.name.clone(),
            offsets,
            lags: Vec::new(),
            is_whole: read <= max,
        });
    }
    positions
}

pub fn write(positions: &[Position], exposition: &mut Exposition) {
    let about = "The committed offset of a group; -1 without one.";
    let mut family = exposition.family("kafka_consumergroup_current_offset", Gauge, about);
    for position in positions {
        let [group, topic] = position.labels();
        for (index, offset) in position.offsets.iter().enumerate() {
            family.is(&[group, topic, ("partition", &index)], offset);
        }
    }
    let about = "How many records a group has still to read; -1 without a committed offset.";
    let mut family = exposition.family("kafka_consumergroup_lag", Gauge, about);
    for position in positions {
        let [group, topic] = position.labels();
        for (index, lag) in position.lags.iter().enumerate() {
            lag.inspect(|lag| family.is(&[group, topic, ("partition", &index)], lag));
        }
    }
    let whole = || positions.iter().filter(|position| position.is_whole);
    let about = "The sum of a group's offsets in a topic.";
    let mut family = exposition.family("kafka_consumergroup_current_offset_sum", Gauge, about);
    for position in whole() {
        family.is(
            &position.labels(),
            position.offsets.iter().copied().map(i128::from).sum::<i128>(),
        );
    }
    let about = "The lag of a group in a topic, if that of all partitions is known.";
    let mut family = exposition.family("kafka_consumergroup_lag_sum", Gauge, about);
    for position in whole() {
        position.total_lag().inspect(|lag| family.is(&position.labels(), lag));
    }
}

/// Without this, a sum over the partitions that have a lag would look like good news.
pub fn write_unknown(positions: &[Position], exposition: &mut Exposition) {
    let about = "Partitions that have no kafka_consumergroup_lag, because their leader has not answered.";
    let mut family = exposition.family("ottla_consumergroup_lag_unknown_partitions", Gauge, about);
    for position in positions {
        let unknown = position.lags.iter().filter(|lag| lag.is_none()).count();
        if unknown > 0 {
            family.is(&position.labels(), unknown);
        }
    }
}

impl Position {
    fn labels(&self) -> [(&'static str, &dyn Display); 2] {
        [("consumergroup", &self.group), ("topic", &self.topic)]
    }

    /// The type is wide because clients may commit any offset.
    fn total_lag(&self) -> Option<i128> {
        let committed = self
            .offsets
            .iter()
            .zip(&self.lags)
            .filter(|(offset, _)| **offset != NO_OFFSET);
        committed.map(|(_, lag)| lag.map(i128::from)).sum()
    }
}
