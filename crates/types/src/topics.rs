//! Kafka's internal topics.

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
