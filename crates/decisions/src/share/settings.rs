//! The configuration of a share group.

use crate::metadata::{ConfigResource, Image, ResourceKind};
use crate::share::DeadLetterTopic;
use ottla_config::{BrokerConfig, Properties, group};
use ottla_text::calendar;

/// Where a group begins to read a partition for which it has no state.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum OffsetReset {
    Earliest,
    Latest,
    /// At the first record that is at most this many milliseconds old.
    ByDuration(i64),
}

/// The values that apply to one group.
#[derive(Clone, Copy, Debug)]
pub struct ShareSettings {
    pub session_timeout_ms: i32,
    pub heartbeat_interval_ms: i32,
    /// Minimum time between two target assignments.
    pub assignment_interval_ms: i32,
    /// How long a consumer may take for a record before it is delivered again.
    pub lock_duration_ms: i32,
    pub delivery_count_limit: i16,
    /// How far ahead of the start offset of a share partition records may be acquired.
    pub max_record_locks: i64,
    pub allows_renewal: bool,
    pub reads_committed: bool,
    pub has_dead_letter_topic: bool,
    pub offset_reset: OffsetReset,
}

impl ShareSettings {
    /// The group's own configs override the broker's.
    pub fn of(id: &str, image: &Image, config: &BrokerConfig) -> ShareSettings {
        let own = image.config(&ConfigResource::new(ResourceKind::Group, id));
        let own = own.iter().flat_map(|own| own.iter());
        let given: Properties = own.map(|(key, text)| (key.to_string(), text.to_string())).collect();
        let values = (!given.is_empty())
            .then(|| group::effective(config, &given).ok())
            .flatten();
        let int = |name: &str| match &values {
            Some(values) => values.int(name),
            None => config.values().int(&format!("group.{name}")),
        };
        let text = |name| values.as_ref().and_then(|values| values.text(name)).unwrap_or_default();
        let reset = text("share.auto.offset.reset");
        ShareSettings {
            session_timeout_ms: int("share.session.timeout.ms"),
            heartbeat_interval_ms: int("share.heartbeat.interval.ms"),
            assignment_interval_ms: int("share.assignment.interval.ms"),
            lock_duration_ms: int("share.record.lock.duration.ms"),
            delivery_count_limit: i16::try_from(int("share.delivery.count.limit")).unwrap_or(i16::MAX),
            max_record_locks: int("share.partition.max.record.locks").into(),
            allows_renewal: values
                .as_ref()
                .is_none_or(|values| values.boolean("share.renew.acknowledge.enable")),
            reads_committed: text("share.isolation.level") == "read_committed",
            has_dead_letter_topic: DeadLetterTopic::name(id, image).is_some(),
            offset_reset: match reset.strip_prefix("by_duration:") {
                // A duration that is too long for a number reaches back to the first record.
                Some(duration) => calendar::duration(duration).map_or(OffsetReset::Earliest, OffsetReset::ByDuration),
                None if reset == "earliest" => OffsetReset::Earliest,
                None => OffsetReset::Latest,
            },
        }
    }
}
