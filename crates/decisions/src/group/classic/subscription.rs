//! Reads the subscribed topics from the members' metadata. The coordinator does not interpret any other part of it.

use crate::group::classic::{CONSUMER, ClassicGroup};
use crate::group::sorted::SortedSet;
use bytes::Bytes;
use compact_str::CompactString;
use ottla_messages::Message;
use ottla_messages::consumer_protocol_subscription::ConsumerProtocolSubscription;
use ottla_messages::wire::Reader;

impl ClassicGroup {
    /// Whether the members are consumers, so that their metadata can be read as subscriptions. This is about the
    /// protocol type, not about KIP-848.
    pub fn uses_consumer_protocol(&self) -> bool {
        self.protocol_type.as_deref() == Some(CONSUMER)
    }

    /// Whether the members' subscriptions could be read. Only then can offsets of other topics expire while the group
    /// is stable.
    pub fn knows_topics(&self) -> bool {
        self.topics.is_some()
    }

    /// If the subscriptions cannot be read, a group of consumers counts as subscribed to every topic.
    pub fn is_subscribed_to(&self, topic: &str) -> bool {
        match &self.topics {
            Some(topics) => topics.contains(topic),
            None => self.uses_consumer_protocol(),
        }
    }

    /// The topics that any member subscribes to. `None` if the members are no consumers, no protocol is selected, or a
    /// subscription cannot be read.
    pub(super) fn compute_topics(&self) -> Option<SortedSet<CompactString>> {
        if !self.uses_consumer_protocol() {
            return None;
        }
        if self.members.is_empty() {
            return Some(SortedSet::default());
        }
        let protocol = self.protocol.as_deref()?;
        let mut topics = SortedSet::default();
        for member in self.members.values() {
            topics.extend(topics_of(member.metadata(protocol))?);
        }
        Some(topics)
    }
}

/// Reads the fields of version 0. All later versions begin with them.
pub(super) fn topics_of(metadata: Bytes) -> Option<Vec<CompactString>> {
    let mut reader = Reader::new(metadata);
    reader.i16().ok()?;
    let subscription = ConsumerProtocolSubscription::decode(&mut reader, 0).ok()?;
    Some(subscription.topics)
}
