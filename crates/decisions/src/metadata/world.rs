//! The view of the cluster that a coordinator gets with each command.

use crate::metadata::Image;
use ottla_config::BrokerConfig;
use ottla_records::compress::{Codec, Compression};
use ottla_types::Timestamp;
use ottla_types::clock::{ClockAdvances, Uptime};
use std::sync::Arc;

/// Everything outside of a coordinator that its decisions depend on. The runtime passes it in with each command and
/// timer, so the state machine itself reads no clock and no shared state.
pub struct CoordinatorInputs {
    /// Wall-clock time, for timestamps.
    pub now: Timestamp,
    /// Monotonic time, for timeouts.
    pub uptime: Uptime,
    pub advances: ClockAdvances,
    pub image: Arc<Image>,
    pub config: Arc<BrokerConfig>,
    /// Whether the coordinator's partition has enough in-sync replicas to accept records.
    pub is_writable: bool,
    /// Whether records of that partition were found to be missing or damaged.
    pub has_lost_records: bool,
    /// When that partition was last opened after a power failure.
    pub power_failed_at: Option<Timestamp>,
}

impl CoordinatorInputs {
    /// Maximum size of a batch for this topic. A batch must also fit into a segment.
    pub fn largest_batch(&self, topic: &str) -> usize {
        let of_topic = |key: &str| -> Option<i32> { self.image.topic_value(topic, key)?.parse().ok() };
        let largest = of_topic("max.message.bytes").unwrap_or_else(|| self.config.message_max_bytes());
        let segment = of_topic("segment.bytes").unwrap_or_else(|| self.config.values().int("log.segment.bytes"));
        usize::try_from(largest.min(segment)).unwrap_or(0)
    }
}

/// How group coordinators compress their records. `offsets.topic.compression.codec` is a number, unlike other
/// compression configs.
pub fn offsets_compression(config: &BrokerConfig) -> Compression {
    let id = i16::try_from(config.values().int("offsets.topic.compression.codec")).ok();
    Compression::of(id.and_then(Codec::from_id).unwrap_or(Codec::None))
}

#[cfg(test)]
mod tests {
    use super::*;
    use ottla_config::Properties;

    #[test]
    fn coordinator_records_use_the_configured_compression_codec() {
        for (id, codec) in [("0", Codec::None), ("1", Codec::Gzip), ("4", Codec::Zstd)] {
            let given = Properties::from([("offsets.topic.compression.codec".into(), id.into())]);
            let config = BrokerConfig::from_properties(&given).unwrap();
            assert_eq!(offsets_compression(&config).codec, codec);
        }
    }
}
