//! Configuration of a group. It is cached until the group's or the broker's configuration changes.

use crate::group::consumer::assignor::Assignor;
use crate::group::membership::SettingsSource;
use crate::metadata::CoordinatorInputs;
use compact_str::CompactString;

/// Value of `group.consumer.migration.policy`: in which direction a group with members can change its protocol.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Migration {
    /// Groups are not converted, and classic members cannot join a consumer group.
    Disabled,
    /// Only from a classic group to a consumer group.
    Upgrade,
    /// Only from a consumer group to a classic group.
    Downgrade,
    Bidirectional,
}

impl Migration {
    fn named(name: &str) -> Migration {
        match name.to_ascii_lowercase().as_str() {
            "upgrade" => Migration::Upgrade,
            "downgrade" => Migration::Downgrade,
            "bidirectional" => Migration::Bidirectional,
            _ => Migration::Disabled,
        }
    }

    pub fn upgrades(self) -> bool {
        matches!(self, Migration::Upgrade | Migration::Bidirectional)
    }

    pub fn downgrades(self) -> bool {
        matches!(self, Migration::Downgrade | Migration::Bidirectional)
    }
}

/// The values that apply to one group.
#[derive(Debug)]
pub struct ConsumerGroupSettings {
    pub session_timeout_ms: i32,
    pub heartbeat_interval_ms: i32,
    /// Minimum time between two target assignments; 0 for no limit.
    pub assignment_interval_ms: i32,
    pub max_size: usize,
    /// After this time, patterns are matched again even if no topic was created or deleted.
    pub regex_refresh_interval_ms: i32,
    /// The assignors that members may ask for, from `group.consumer.assignors`, in that order.
    pub assignors: Vec<Assignor>,
    pub migration: Migration,
    pub source: SettingsSource,
}

impl ConsumerGroupSettings {
    /// Reads the values for this group.
    pub fn of(id: &CompactString, world: &CoordinatorInputs) -> ConsumerGroupSettings {
        let broker = world.config.values();
        let source = SettingsSource::of(id, world);
        let value = source.integers();
        let assignors = broker.list("group.consumer.assignors").iter();
        ConsumerGroupSettings {
            session_timeout_ms: value("consumer.session.timeout.ms"),
            heartbeat_interval_ms: value("consumer.heartbeat.interval.ms"),
            assignment_interval_ms: value("consumer.assignment.interval.ms"),
            max_size: usize::try_from(broker.int("group.consumer.max.size")).unwrap_or(usize::MAX),
            regex_refresh_interval_ms: broker.int("group.consumer.regex.refresh.interval.ms"),
            migration: Migration::named(broker.text("group.consumer.migration.policy").unwrap_or_default()),
            assignors: assignors.filter_map(|name| Assignor::named(name)).collect(),
            source,
        }
    }

    /// The first configured assignor is the default.
    pub fn default_assignor(&self) -> Assignor {
        self.assignors.first().copied().unwrap_or(Assignor::Uniform)
    }
}
