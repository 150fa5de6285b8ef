//! Chooses the configs that a mirrored topic gets.

use ottla_config::{Properties, keys, mirror};
use ottla_messages::describe_configs_response::DescribeConfigsResourceResult;
use std::collections::BTreeMap;

/// The config source of a key that the topic itself sets.
const SET_BY_TOPIC: i8 = 1;

/// These are copied even if they come from the source's brokers. The target's defaults could delete records earlier,
/// or change what producers may write.
const ALWAYS_COPIED: [&str; 9] = [
    "cleanup.policy",
    "compression.type",
    "delete.retention.ms",
    "max.compaction.lag.ms",
    "max.message.bytes",
    "message.timestamp.type",
    "min.compaction.lag.ms",
    "retention.bytes",
    "retention.ms",
];

/// The configs of a topic that matter here: those that it sets, and `ALWAYS_COPIED`.
#[derive(Clone, Debug, Default)]
pub struct Configs {
    own: Properties,
    inherited: Properties,
}

impl Configs {
    pub(crate) fn new(described: Vec<DescribeConfigsResourceResult>) -> Configs {
        let mut configs = Configs::default();
        for config in described {
            let Some(value) = config.value else { continue };
            if config.config_source == SET_BY_TOPIC {
                configs.own.insert(config.name.into(), value.into());
            } else if ALWAYS_COPIED.contains(&config.name.as_str()) {
                configs.inherited.insert(config.name.into(), value.into());
            }
        }
        configs
    }

    pub(crate) fn get(&self, key: &str) -> Option<&str> {
        self.own.get(key).or(self.inherited.get(key)).map(String::as_str)
    }

    pub fn is_compacted(&self) -> bool {
        self.get("cleanup.policy")
            .is_some_and(|policy| policy.contains("compact"))
    }

    pub(crate) fn delete_retention_ms(&self) -> i64 {
        self.get("delete.retention.ms")
            .and_then(|text| text.parse().ok())
            .unwrap_or(0)
    }

    /// What the mirror of this topic must set.
    pub(crate) fn copied(&self) -> Properties {
        let all = self.inherited.iter().chain(&self.own);
        all.filter_map(|(key, value)| Some((key.clone(), copy_of(key, value)?)))
            .collect()
    }

    /// What the topic sets and its mirror does not, as `KEY=VALUE`.
    pub(crate) fn dropped(&self) -> Vec<String> {
        let dropped = self
            .own
            .iter()
            .filter(|(key, value)| !mirror::is_state(key) && copy_of(key, value).is_none());
        dropped.map(|(key, value)| format!("{key}={value}")).collect()
    }

    /// The changes that make `target` follow these configs. `None` deletes a key.
    pub(crate) fn changes(&self, target: &Configs) -> BTreeMap<String, Option<String>> {
        let wanted = self.copied();
        let is_removed = |key: &&String| is_copied(key) && self.get(key).is_none();
        let removed = target.own.keys().filter(is_removed).map(|key| (key.clone(), None));
        let changed = wanted
            .into_iter()
            .filter(|(key, value)| target.own.get(key) != Some(value));
        changed.map(|(key, value)| (key, Some(value))).chain(removed).collect()
    }
}

fn copy_of(key: &str, value: &str) -> Option<String> {
    // Older brokers take any negative time as unlimited.
    let value = if key == "retention.ms" && value.starts_with('-') {
        "-1"
    } else {
        value
    };
    let is_valid = keys::topic(key).is_some_and(|key| key.parse(value).is_ok());
    (is_valid && is_copied(key)).then(|| value.to_owned())
}

/// Throttles name brokers, and each cluster has its own tiered storage.
fn is_copied(key: &str) -> bool {
    !(mirror::is_state(key)
        || key.ends_with(".throttled.replicas")
        || key.starts_with("remote.")
        || key.starts_with("local."))
}
