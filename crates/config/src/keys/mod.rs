//! The tables of all configuration keys, sorted by subject.
//!
//! A row reads `"name" Type = default, check, importance, origin,
//! "documentation";`. `key.rs` explains the columns, and `check.rs` the checks. To use a new broker key, add a row to a
//! table here and a line to `getters.rs`.

use crate::key::Key;
use std::collections::HashMap;
use std::sync::LazyLock;

pub(crate) mod dynamic;
pub(crate) mod general;
pub mod group;
pub(crate) mod log;
pub mod net;
pub(crate) mod quorum;
pub(crate) mod remote;
pub(crate) mod replication;
pub(crate) mod security;
pub mod topic;
pub(crate) mod txn;

/// The tables of the keys that `server.properties` may set.
const BROKER: &[&[Key]] = &[
    net::NET,
    general::GENERAL,
    quorum::QUORUM,
    replication::REPLICATION,
    log::LOG,
    group::GROUP,
    txn::TXN,
    remote::REMOTE,
    security::SECURITY,
];

static BY_NAME: LazyLock<HashMap<&'static str, &'static Key>> =
    LazyLock::new(|| broker_keys().map(|key| (key.name, key)).collect());

/// All keys that `server.properties` can contain.
pub fn broker_keys() -> impl Iterator<Item = &'static Key> {
    BROKER.iter().flat_map(|table| table.iter())
}

/// The name of which this word may be a typo.
pub fn closest<'a>(word: &str, names: impl Iterator<Item = &'a str>) -> Option<&'a str> {
    let max_edits = (word.len() / 4).clamp(1, 4);
    let rated = names
        .filter(|name| name.len().abs_diff(word.len()) <= max_edits)
        .map(|name| (strsim::osa_distance(word, name), name));
    rated
        .filter(|(edits, _)| *edits <= max_edits)
        .min()
        .map(|(_, name)| name)
}

/// Finds a key of the properties file by its plain name, without a listener prefix.
pub fn broker(name: &str) -> Option<&'static Key> {
    BY_NAME.get(name).copied()
}

/// Finds a key that can be changed at run time. Some of these keys cannot be set in the properties file.
pub(crate) fn dynamic_broker(name: &str) -> Option<&'static Key> {
    broker(name)
        .filter(|key| key.is_dynamic())
        .or_else(|| find(dynamic::BROKER_QUOTA, name))
}

pub fn topic(name: &str) -> Option<&'static Key> {
    find(topic::TOPIC, name)
}

pub fn group(name: &str) -> Option<&'static Key> {
    find(dynamic::GROUP, name)
}

pub fn client_metrics(name: &str) -> Option<&'static Key> {
    find(dynamic::CLIENT_METRICS, name)
}

fn find(table: &'static [Key], name: &str) -> Option<&'static Key> {
    table.iter().find(|key| key.name == name)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::key::{Default, Origin};

    fn all() -> Vec<&'static [Key]> {
        let rest = [topic::TOPIC, dynamic::GROUP, dynamic::CLIENT_METRICS];
        BROKER
            .iter()
            .copied()
            .chain(rest)
            .chain([dynamic::BROKER_QUOTA])
            .collect()
    }

    #[test]
    fn every_key_is_declared_once() {
        assert_eq!(broker_keys().count(), BY_NAME.len());
        assert_eq!(broker_keys().count(), 362);
        assert_eq!(topic::TOPIC.len(), 36);
    }

    #[test]
    fn every_default_value_is_valid() {
        for key in all().into_iter().flatten() {
            if key.default != Default::Required && key.name != "log.dir.failure.timeout.ms" {
                let value = key.default_value().expect(key.name);
                let empty_quorum = key.name.starts_with("controller.quorum.");
                assert!(
                    empty_quorum || key.check.ensure(key.name, &value).is_ok() || value.is_null(),
                    "{}",
                    key.name
                );
            }
        }
    }

    #[test]
    fn broker_configs_that_supply_topic_and_group_defaults_exist() {
        for key in topic::TOPIC.iter().chain(dynamic::GROUP) {
            for (synonym, _) in key.synonyms() {
                assert!(
                    broker(synonym).is_some(),
                    "{} takes its default from {synonym}",
                    key.name
                );
            }
            assert!(matches!(key.origin, Origin::Own | Origin::From(_)), "{}", key.name);
        }
    }

    #[test]
    fn every_key_is_explained_in_one_sentence() {
        for key in all().into_iter().flatten() {
            assert!(
                key.documentation.ends_with('.') && key.documentation.len() > 10,
                "{}",
                key.name
            );
        }
    }
}
