//! Offsets that are committed in open transactions. They take effect when the transaction commits, unless a later
//! offset was committed by then.
//!
//! "Later" means later in the log. A transaction may commit long after it wrote its offset, and must not overwrite an
//! offset that was written in between. Sequence numbers keep track of that order.

use crate::group::offsets::Committed;
use compact_str::CompactString;
use ottla_messages::offset_commit_key::OffsetCommitKey;
use ottla_types::{PartitionId, ProducerId};
use std::collections::{BTreeMap, BTreeSet, HashMap};

type TopicPartition = (CompactString, PartitionId);

/// Sequence number that tells which of two offsets was written later.
type Order = u64;

/// Pending offsets by group and by producer.
#[derive(Default)]
pub struct Pending {
    /// The last sequence number that was given out.
    last: Order,
    by_group: BTreeMap<CompactString, BTreeMap<TopicPartition, Unsettled>>,
    /// The groups and partitions in each producer's open transaction, so that ending it needs no search.
    by_producer: HashMap<ProducerId, BTreeSet<(CompactString, TopicPartition)>>,
}

/// Offsets of one partition that open transactions will commit.
#[derive(Default)]
struct Unsettled {
    /// Sequence number of the current offset, if it was written after the first pending one.
    settled: Order,
    /// Each producer's pending offset, with its sequence number.
    wanted: BTreeMap<ProducerId, (Order, Box<Committed>)>,
}

impl Pending {
    pub fn groups(&self) -> impl Iterator<Item = &CompactString> {
        self.by_group.keys()
    }

    pub fn has_group(&self, group: &str) -> bool {
        self.by_group.contains_key(group)
    }

    pub fn has(&self, group: &str, topic: &CompactString, partition: PartitionId) -> bool {
        let group = self.by_group.get(group);
        group.is_some_and(|places| places.contains_key(&(topic.clone(), partition)))
    }

    /// Partitions of a group that have pending offsets.
    pub fn of(&self, group: &str) -> impl Iterator<Item = &TopicPartition> {
        self.by_group.get(group).into_iter().flat_map(BTreeMap::keys)
    }

    pub fn iter(&self) -> impl Iterator<Item = (&CompactString, &TopicPartition)> {
        let groups = self.by_group.iter();
        groups.flat_map(|(group, places)| places.keys().map(move |place| (group, place)))
    }

    /// Pending offsets of a partition.
    pub fn wanted(
        &self,
        group: &str,
        topic: &CompactString,
        partition: PartitionId,
    ) -> impl Iterator<Item = &Committed> {
        let places = self.by_group.get(group);
        let unsettled = places.and_then(|places| places.get(&(topic.clone(), partition)));
        let wanted = unsettled.into_iter().flat_map(|unsettled| unsettled.wanted.values());
        wanted.map(|(_, committed)| &**committed)
    }

    /// Stores a pending offset. It replaces an earlier one of the same producer for this partition.
    pub fn put(&mut self, producer: ProducerId, key: &OffsetCommitKey, offset: Committed) {
        self.last += 1;
        let place = (key.topic.clone(), key.partition);
        let places = self.by_group.entry(key.group.clone()).or_default();
        let unsettled = places.entry(place.clone()).or_default();
        unsettled.wanted.insert(producer, (self.last, Box::new(offset)));
        let of_producer = self.by_producer.entry(producer).or_default();
        of_producer.insert((key.group.clone(), place));
    }

    /// An offset was committed without a transaction. It replaces all pending offsets that were written before it.
    pub fn settled(&mut self, key: &OffsetCommitKey) {
        let Some(places) = self.by_group.get_mut(&key.group) else {
            return;
        };
        if let Some(unsettled) = places.get_mut(&(key.topic.clone(), key.partition)) {
            self.last += 1;
            unsettled.settled = self.last;
        }
    }

    /// Removes pending offsets of a deleted group or partition, so that they are not committed later.
    pub fn forget(&mut self, key: &OffsetCommitKey) {
        let Some(places) = self.by_group.get_mut(&key.group) else {
            return;
        };
        let place = (key.topic.clone(), key.partition);
        let Some(unsettled) = places.remove(&place) else {
            return;
        };
        if places.is_empty() {
            self.by_group.remove(&key.group);
        }
        let place = (key.group.clone(), place);
        for producer in unsettled.wanted.keys() {
            if let Some(of_producer) = self.by_producer.get_mut(producer) {
                of_producer.remove(&place);
                if of_producer.is_empty() {
                    self.by_producer.remove(producer);
                }
            }
        }
    }

    /// Ends the producer's transaction. If it was committed, returns the offsets that take effect.
    pub fn end(&mut self, producer: ProducerId, committed: bool) -> Vec<(OffsetCommitKey, Box<Committed>)> {
        let ended = self.by_producer.remove(&producer).unwrap_or_default();
        let counting = ended.into_iter().filter_map(|(group, (topic, partition))| {
            let key = OffsetCommitKey {
                group,
                topic,
                partition,
            };
            let offset = self.take(producer, &key, committed)?;
            Some((key, offset))
        });
        counting.collect()
    }

    /// Returns the offset that the producer's transaction commits, unless the transaction was aborted or a later offset
    /// was committed.
    fn take(&mut self, producer: ProducerId, key: &OffsetCommitKey, committed: bool) -> Option<Box<Committed>> {
        let places = self.by_group.get_mut(&key.group)?;
        let place = (key.topic.clone(), key.partition);
        let unsettled = places.get_mut(&place)?;
        let (order, offset) = unsettled.wanted.remove(&producer)?;
        let counts = committed && order > unsettled.settled;
        if counts {
            unsettled.settled = order;
        }
        if unsettled.wanted.is_empty() {
            places.remove(&place);
            if places.is_empty() {
                self.by_group.remove(&key.group);
            }
        }
        counts.then_some(offset)
    }
}
