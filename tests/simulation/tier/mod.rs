//! Turns tiered storage on for a run. `store` causes its faults, and `checks` judges what is left at the end.

pub mod checks;
pub mod store;

use crate::again;
use crate::topics::{BRIEF, NUMBERS, PARTS, Topic};
use ottla_system::simulated::random;
use std::sync::OnceLock;

type Setting = (&'static str, &'static str);

/// The topic of `again` is tiered, too. `PARTS` is not compacted then.
pub static TOPICS: [&Topic; 3] = [&NUMBERS, &PARTS, &BRIEF];

const SETTINGS: [Setting; 5] = [
    ("ottla.remote.storage.url", "file:///simulated"),
    ("ottla.remote.storage.timeout.ms", "1000"),
    ("remote.log.manager.task.interval.ms", "500"),
    ("rlmm.config.remote.log.metadata.topic.num.partitions", "2"),
    ("log.retention.check.interval.ms", "1000"),
];
/// Each applies in half of the runs.
const OPTIONS: [Setting; 3] = [
    (
        "remote.log.storage.manager.class.name",
        "org.apache.kafka.server.log.remote.storage.LocalTieredStorage",
    ),
    ("follower.fetch.last.tiered.offset.enable", "true"),
    ("log.local.retention.bytes", "1"),
];

static CHOSEN: OnceLock<Vec<Setting>> = OnceLock::new();

/// Must be called before any node is formatted.
pub fn turn_on() {
    let options = OPTIONS.into_iter().filter(|_| random::once_in(2));
    CHOSEN.get_or_init(|| SETTINGS.into_iter().chain(options).collect());
}

pub fn is_on() -> bool {
    CHOSEN.get().is_some()
}

pub fn node_settings() -> &'static [Setting] {
    CHOSEN.get().map_or(&[], Vec::as_slice)
}

/// The configs that a topic gets besides its own, or in their place.
pub fn topic_configs(name: &str) -> Vec<Setting> {
    if !is_on() || (name != again::NAME && TOPICS.iter().all(|topic| topic.name != name)) {
        return Vec::new();
    }
    let mut configs = vec![
        ("remote.storage.enable", "true"),
        ("cleanup.policy", "delete"),
        ("local.retention.ms", ["500", "3000"][random::below(2) as usize]),
    ];
    configs.extend((name == again::NAME).then_some(("internal.segment.bytes", "400")));
    configs
}
