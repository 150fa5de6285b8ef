//! Kafka's internal topics, and valid topic names.

use ottla_messages::wire::MAX_TOPIC_LENGTH;

pub const CONSUMER_OFFSETS: &str = "__consumer_offsets";
pub const TRANSACTION_STATE: &str = "__transaction_state";
pub const SHARE_GROUP_STATE: &str = "__share_group_state";
/// Lists the segments in remote storage. As in Kafka, clients see it as an ordinary topic.
pub const REMOTE_LOG_METADATA: &str = "__remote_log_metadata";

/// Whether a coordinator keeps its state in this topic.
pub fn is_internal(topic: &str) -> bool {
    matches!(topic, CONSUMER_OFFSETS | TRANSACTION_STATE | SHARE_GROUP_STATE)
}

/// Whether the topic is internal, or holds the metadata of the remote tier or the schemas.
pub fn holds_own_state(topic: &str) -> bool {
    is_internal(topic) || [REMOTE_LOG_METADATA, "_schemas"].contains(&topic)
}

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
}
