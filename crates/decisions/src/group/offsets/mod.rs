//! Committed offsets, by group, topic and partition.
//!
//! This file has the storage, which changes only when records are applied or a transaction ends. `commit.rs`,
//! `transactional.rs` and `fetch.rs` answer the requests. `expiry.rs` and `deleted_topics.rs` remove offsets that are
//! no longer needed.

mod commit;
mod deleted_topics;
mod expiry;
mod fetch;
mod pending;
mod resets;
#[cfg(test)]
mod tests;
mod transactional;

pub use crate::group::offsets::commit::answer_to_commit;
pub use crate::group::offsets::deleted_topics::Deletion;
use crate::group::offsets::pending::Pending;
pub use crate::group::offsets::transactional::answer_to_transactional_commit;
use crate::group::records::Record;
use compact_str::CompactString;
use ottla_messages::offset_commit_key::OffsetCommitKey;
use ottla_messages::offset_commit_value::OffsetCommitValue;
use ottla_types::{PartitionId, ProducerId, Uuid};
pub use resets::{Committers, OffsetReset};
use std::collections::BTreeMap;

/// Offsets are boxed, because most groups have only one or two, and a B-tree node reserves room for eleven.
type ByPartition = BTreeMap<PartitionId, Box<Committed>>;
type ByTopic = BTreeMap<CompactString, ByPartition>;

/// A committed offset.
#[derive(Clone, Debug, PartialEq)]
pub struct Committed {
    /// The offset of the next record that the group will read.
    pub offset: i64,
    /// The leader epoch that the client sent with the offset, or -1. It lets the next consumer detect a truncated log
    /// (KIP-320).
    pub leader_epoch: i32,
    /// A text of the client's choice. The coordinator only limits its length.
    pub metadata: CompactString,
    pub commit_timestamp: i64,
    /// When this offset was first committed. Java consumers commit the same offset again while they make no progress.
    pub changed_timestamp: i64,
    /// The time between the last two commits, or -1 after the first one.
    pub commit_interval_ms: i32,
    /// When the offset expires, if the client chose that itself (only possible with old versions of OffsetCommit).
    pub expire_timestamp: Option<i64>,
    /// Tells this topic from a later one with the same name. Zero if the id was not known.
    pub topic_id: Uuid,
}

impl Committed {
    fn loaded(value: &OffsetCommitValue) -> Committed {
        Committed {
            offset: value.offset,
            leader_epoch: value.leader_epoch,
            metadata: value.metadata.clone(),
            commit_timestamp: value.commit_timestamp,
            changed_timestamp: value.commit_timestamp,
            commit_interval_ms: -1,
            expire_timestamp: (value.expire_timestamp != -1).then_some(value.expire_timestamp),
            topic_id: value.topic_id,
        }
    }

    /// Replaces this commit with the next one of the same partition.
    fn advance(&mut self, mut next: Committed) {
        let interval_ms = next.commit_timestamp.saturating_sub(self.commit_timestamp);
        next.commit_interval_ms = interval_ms.clamp(0, i32::MAX.into()) as i32;
        if (next.offset, next.topic_id) == (self.offset, self.topic_id) {
            next.changed_timestamp = self.changed_timestamp;
        }
        *self = next;
    }
}

/// All offsets of one coordinator.
#[derive(Default)]
pub struct Offsets {
    by_group: BTreeMap<CompactString, ByTopic>,
    /// Offsets of open transactions. OffsetFetch does not return them.
    pending: Pending,
}

impl Offsets {
    /// All groups with offsets, including pending ones of open transactions.
    pub fn groups(&self) -> impl Iterator<Item = &CompactString> {
        self.by_group.keys().chain(self.pending.groups())
    }

    /// Stores an offset that was committed outside of a transaction.
    pub fn put(&mut self, key: &OffsetCommitKey, value: &OffsetCommitValue) {
        self.pending.settled(key);
        self.insert(key, Committed::loaded(value));
    }

    /// Stores an offset that takes effect when the producer's transaction commits.
    pub fn put_pending(&mut self, producer: ProducerId, key: &OffsetCommitKey, value: &OffsetCommitValue) {
        self.pending.put(producer, key, Committed::loaded(value));
    }

    /// Called for the producer's transaction marker. A commit makes its pending offsets take effect, and an abort drops
    /// them.
    pub fn end_transaction(&mut self, producer: ProducerId, committed: bool) {
        for (key, offset) in self.pending.end(producer, committed) {
            self.insert(&key, *offset);
        }
    }

    fn insert(&mut self, key: &OffsetCommitKey, offset: Committed) {
        // The group nearly always exists, so avoid cloning its name.
        if !self.by_group.contains_key(&key.group) {
            self.by_group.insert(key.group.clone(), ByTopic::new());
        }
        if let Some(topics) = self.by_group.get_mut(&key.group) {
            let partitions = topics.entry(key.topic.clone()).or_default();
            match partitions.get_mut(&key.partition) {
                Some(previous) => previous.advance(offset),
                None => drop(partitions.insert(key.partition, Box::new(offset))),
            }
        }
    }

    /// Applies a tombstone. It also removes the pending offsets of that partition.
    pub fn remove(&mut self, key: &OffsetCommitKey) {
        self.pending.forget(key);
        let Some(topics) = self.by_group.get_mut(&key.group) else {
            return;
        };
        if let Some(partitions) = topics.get_mut(&key.topic) {
            partitions.remove(&key.partition);
            if partitions.is_empty() {
                topics.remove(&key.topic);
            }
        }
        if topics.is_empty() {
            self.by_group.remove(&key.group);
        }
    }

    /// The committed offsets of a group; `None` if it has none. Pending offsets are not included.
    pub fn of(&self, group: &str) -> Option<&ByTopic> {
        self.by_group.get(group)
    }

    pub fn get(&self, group: &str, topic: &str, partition: PartitionId) -> Option<&Committed> {
        Some(self.of(group)?.get(topic)?.get(&partition)?)
    }

    /// Number of offsets of the group.
    pub fn count(&self, group: &str) -> usize {
        self.of(group)
            .into_iter()
            .flatten()
            .map(|(_, partitions)| partitions.len())
            .sum()
    }

    /// Whether the group has an offset for the partition, or an open transaction is about to commit one.
    pub fn has(&self, group: &str, topic: &CompactString, partition: PartitionId) -> bool {
        self.get(group, topic, partition).is_some() || self.pending.has(group, topic, partition)
    }

    /// Tombstones for all offsets of a group, including pending ones.
    pub fn tombstones<'a>(&'a self, group: &'a CompactString) -> impl Iterator<Item = Record> + 'a {
        let topics = self.of(group).into_iter().flatten();
        let keys = topics.flat_map(|(topic, partitions)| partitions.keys().map(move |partition| (topic, *partition)));
        let pending = self.pending.of(group).map(|(topic, partition)| (topic, *partition));
        let only_pending = pending.filter(|(topic, partition)| self.get(group, topic, *partition).is_none());
        keys.chain(only_pending)
            .map(|(topic, partition)| tombstone(group, topic, partition))
    }
}

fn tombstone(group: &CompactString, topic: &CompactString, partition: PartitionId) -> Record {
    Record::Offset(key(group, topic, partition), None)
}

fn key(group: &CompactString, topic: &CompactString, partition: PartitionId) -> OffsetCommitKey {
    OffsetCommitKey {
        group: group.clone(),
        topic: topic.clone(),
        partition,
    }
}
