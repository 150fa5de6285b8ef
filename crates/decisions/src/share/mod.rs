//! Share groups (KIP-932) read a topic as a queue: the broker hands each record to one consumer at a time, until a
//! consumer accepts or rejects it.
//!
//! Three parts work together, often on different brokers:
//!
//! - The group coordinator knows the members and assigns partitions to them (`group/share/`).
//! - The leader of a partition tracks the delivery of each record, separately for each group. That is a *share
//!   partition*. Begin with `partition.rs`.
//! - The share coordinator stores the state of share partitions in `__share_group_state`, so that the next leader can
//!   continue (`coordinator.rs`).

mod acknowledgements;
mod acquisition;
mod coordinator;
mod dead_letters;
mod partition;
mod records;
mod settings;
mod state;
#[cfg(test)]
mod tests;

pub use acknowledgements::{AcknowledgeType, Acknowledgement};
pub use acquisition::{AcquireLimits, Acquired, BatchSpan};
pub use coordinator::{Command, Reply, ShareStates, StateOperation};
pub use dead_letters::{DEAD_LETTER_SWITCH, DeadLetter, DeadLetterTopic};
pub use partition::SharePartition;
pub use settings::{OffsetReset, ShareSettings};
pub use state::{AVAILABLE, ShareState, StateBatch, state_batches};

use compact_str::CompactString;
use ottla_types::{ErrorCode, PartitionId, Uuid};
use std::fmt;

/// Names a share partition: one partition of a topic, as one group consumes it.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct ShareKey {
    pub group: CompactString,
    pub topic_id: Uuid,
    pub partition: PartitionId,
}

impl ShareKey {
    pub fn new(group: &str, topic_id: Uuid, partition: PartitionId) -> ShareKey {
        ShareKey {
            group: group.into(),
            topic_id,
            partition,
        }
    }

    /// Reads the text that `Display` writes. The group id may contain colons.
    pub fn parse(text: &str) -> Option<ShareKey> {
        let mut parts = text.rsplitn(3, ':');
        let partition = parts.next()?.parse().ok()?;
        let topic_id = Uuid::parse(parts.next()?)?;
        let group = parts.next().filter(|group| !group.trim().is_empty())?;
        Some(ShareKey::new(group, topic_id, partition))
    }
}

/// The key for FindCoordinator. Its hash selects the partition of `__share_group_state`.
impl fmt::Display for ShareKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}:{}:{}", self.group, self.topic_id, self.partition)
    }
}

/// An error for a client or another broker. The message follows Kafka's wording.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ShareError {
    pub code: ErrorCode,
    pub message: CompactString,
}

impl ShareError {
    pub fn new(code: ErrorCode, message: impl Into<CompactString>) -> ShareError {
        let message = message.into();
        ShareError { code, message }
    }

    /// The error code and the error message of a response. An empty message is sent as null.
    pub fn fields<T>(result: &Result<T, ShareError>) -> (i16, Option<CompactString>) {
        match result {
            Ok(_) => (0, None),
            Err(error) => (
                error.code.code(),
                Some(error.message.clone()).filter(|text| !text.is_empty()),
            ),
        }
    }
}

impl From<ErrorCode> for ShareError {
    fn from(code: ErrorCode) -> ShareError {
        ShareError::new(code, code.text())
    }
}
