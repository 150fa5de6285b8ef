//! Kafka's internal topics.

/// Whether a coordinator keeps its state in this topic.
pub fn is_internal(topic: &str) -> bool {
    matches!(
        topic,
        "__consumer_offsets" | "__transaction_state" | "__share_group_state"
    )
}
