//! Valid topic names, and topics whose metrics would have the same name.

use compact_str::CompactString;
use ottla_messages::wire::MAX_TOPIC_LENGTH;
use std::collections::{BTreeMap, BTreeSet};

/// Why a topic cannot have this name.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("Topic name is invalid: {0}")]
pub struct InvalidTopicName(String);

/// Checks a topic name. The error has Kafka's wording.
pub fn check_topic_name(name: &str) -> Result<(), InvalidTopicName> {
    let legal = |character: char| character.is_ascii_alphanumeric() || matches!(character, '.' | '_' | '-');
    let reason = match name {
        "" => "the empty string is not allowed".to_owned(),
        "." => "'.' is not allowed".to_owned(),
        ".." => "'..' is not allowed".to_owned(),
        name if name.encode_utf16().count() > MAX_TOPIC_LENGTH => {
            format!("the length of '{name}' is longer than the max allowed length {MAX_TOPIC_LENGTH}")
        }
        name if !name.chars().all(legal) => {
            format!("'{name}' contains one or more characters other than ASCII alphanumerics, '.', '_' and '-'")
        }
        _ => return Ok(()),
    };
    Err(InvalidTopicName(reason))
}

/// Topics with `.` or `_` in their names. Metric names replace `.` by `_`, so such topics can collide. The key is the
/// name after the replacement.
#[derive(Default)]
pub(super) struct Collisions(BTreeMap<String, BTreeSet<CompactString>>);

impl Collisions {
    pub fn insert(&mut self, name: &str) {
        if let Some(shared) = shared(name) {
            self.0.entry(shared).or_default().insert(name.into());
        }
    }

    pub fn remove(&mut self, name: &str) {
        let Some(shared) = shared(name) else { return };
        if let Some(names) = self.0.get_mut(&shared) {
            names.remove(name);
            if names.is_empty() {
                self.0.remove(&shared);
            }
        }
    }

    /// Returns an existing topic that collides with this name.
    pub fn find(&self, name: &str) -> Option<&CompactString> {
        self.0.get(&shared(name)?)?.first()
    }
}

/// The name as it appears in metrics, or `None` if it has neither `.` nor `_` and so cannot collide.
fn shared(name: &str) -> Option<String> {
    name.contains(['.', '_']).then(|| name.replace('.', "_"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn invalid_topic_names_are_refused_with_kafkas_messages() {
        for (name, reason) in [
            ("", "Topic name is invalid: the empty string is not allowed"),
            ("..", "Topic name is invalid: '..' is not allowed"),
            (
                "a b",
                "Topic name is invalid: 'a b' contains one or more characters other than ASCII alphanumerics, '.', '_' and '-'",
            ),
        ] {
            assert_eq!(check_topic_name(name).unwrap_err().to_string(), reason);
        }
        assert!(check_topic_name(&"x".repeat(250)).is_err());
        assert_eq!(check_topic_name(&"x".repeat(249)), Ok(()));
    }

    #[test]
    fn topic_names_collide_if_they_differ_only_in_dots_and_underscores() {
        let mut collisions = Collisions::default();
        collisions.insert("a.b");
        assert_eq!(collisions.find("a_b").map(|name| name.as_str()), Some("a.b"));
        assert_eq!(collisions.find("ab"), None);
        collisions.remove("a.b");
        assert_eq!(collisions.find("a_b"), None);
    }
}
