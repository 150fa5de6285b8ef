//! The description of one segment in remote storage.

use compact_str::CompactString;
use ottla_disk::storage::epoch_checkpoint::EpochEntry;
use ottla_types::{LeaderEpoch, NodeId, Offset, PartitionId, PartitionKey, Timestamp, Uuid};
use std::fmt;

/// One copy of a segment. Replicas roll at different offsets, so the copies of different leaders overlap.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RemoteSegment {
    pub topic: CompactString,
    pub topic_id: Uuid,
    pub partition: PartitionId,
    pub id: Uuid,
    pub start: Offset,
    /// The offset after the last record. Kafka's formats have that of the last record instead.
    pub end: Offset,
    pub max_timestamp: Timestamp,
    /// The leader epochs of the records, in ascending order.
    pub epochs: Vec<EpochEntry>,
    /// The size of the `.log` file.
    pub size: u64,
    /// Whether it may have a transaction index. Older releases of Kafka did not note that.
    pub may_have_aborted: bool,
    /// The broker that has begun the copy, and when.
    pub broker: NodeId,
    pub copied_at: Timestamp,
}

impl fmt::Display for RemoteSegment {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "the remote segment {:020}-{} of {}-{}",
            self.start, self.id, self.topic, self.partition
        )
    }
}

impl RemoteSegment {
    pub fn key(&self) -> PartitionKey {
        (self.topic_id, self.partition)
    }

    pub fn epoch_at(&self, offset: Offset) -> Option<LeaderEpoch> {
        let entry = self.epochs.iter().rfind(|entry| entry.start <= offset);
        entry.map(|entry| entry.epoch)
    }
}
