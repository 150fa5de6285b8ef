//! Remembers which batches of idempotent producers were refused on one connection with an error that passes.
//!
//! A producer sends several batches before it has the first answer. If the cause of the error passes in between, the
//! later ones must get that error, too. Otherwise they are out of order, and librdkafka raises its epoch and writes
//! batches twice. And a partition that does not know the producer yet would accept them. librdkafka then reports the
//! refused batch as delivered.
//!
//! No time limit tells which batches were sent behind a refused one, because a connection may wait for any time between
//! two requests. Instead, each batch is refused only once for this reason. A producer that repeats it has seen the
//! earlier answers, too.

use ottla_messages::produce_request::{PartitionProduceData, TopicProduceData};
use ottla_messages::wire::MAX_TOPIC_LENGTH;
use ottla_messages::writer::Records;
use ottla_records::header::BatchHeader;
use ottla_system::locks::Mutex;
use ottla_types::rules::{Rule, is_switched_on};
use ottla_types::{ErrorCode, PartitionId, ProducerEpoch, ProducerId, Uuid};
use std::collections::BTreeMap;
use std::hash::{BuildHasher, BuildHasherDefault, DefaultHasher};
use std::sync::atomic::{AtomicBool, Ordering};

/// The errors after which a producer sends the same batch again.
const RETRIED_ERRORS: [ErrorCode; 6] = [
    ErrorCode::RequestTimedOut,
    ErrorCode::UnknownTopicOrPartition,
    ErrorCode::UnknownTopicId,
    ErrorCode::NotLeaderOrFollower,
    ErrorCode::NotEnoughReplicas,
    ErrorCode::KafkaStorageError,
];
/// A connection remembers at least this many of its latest refusals, and at most twice as many.
const LATEST: usize = 1_024;

/// A batch with sequence numbers.
#[derive(Clone, Copy)]
pub struct Numbered {
    /// A hash of the partition, the producer id and its epoch. A topic name would let the client choose the size.
    key: u64,
    producer_id: ProducerId,
    epoch: ProducerEpoch,
    sequence: i32,
}

impl Numbered {
    /// `None` if the batch has no sequence numbers.
    pub fn of(topic: &TopicProduceData, data: &PartitionProduceData) -> Option<Numbered> {
        let Some(Records::Bytes(records)) = &data.records else {
            return None;
        };
        Numbered::new((&topic.name, topic.topic_id), data.index, &BatchHeader::parse(records)?)
    }

    /// Like `of`, for a batch whose request is gone. The name counts only without a topic id.
    pub fn new((name, topic_id): (&str, Uuid), index: PartitionId, header: &BatchHeader) -> Option<Numbered> {
        if !header.has_producer_id() {
            return None;
        }
        let producer_id = header.producer_id;
        let epoch = header.producer_epoch;
        // A longer name belongs to no topic, and would be hashed again for each partition of the request.
        let name = Some(name).filter(|name| topic_id == Uuid::ZERO && name.len() <= MAX_TOPIC_LENGTH);
        let identity = (name, topic_id, index, producer_id, epoch);
        Some(Numbered {
            key: BuildHasherDefault::<DefaultHasher>::default().hash_one(identity),
            producer_id,
            epoch,
            sequence: header.base_sequence,
        })
    }

    /// Whether the partition has what comes before this batch, or refuses it anyway because of its epoch.
    fn is_decided_by(&self, last: (ProducerEpoch, i32)) -> bool {
        last >= (self.epoch, self.sequence.saturating_sub(1))
    }
}

/// The latest batch of a producer that was refused in one partition.
#[derive(Clone, Copy)]
struct Refused {
    sequence: i32,
    error: ErrorCode,
}

/// Refusals by `Numbered::key`. When `recent` is full, it replaces `older`.
#[derive(Default)]
struct Refusals {
    recent: BTreeMap<u64, Refused>,
    older: BTreeMap<u64, Refused>,
}

/// The refusals of one connection. Only that connection uses them, one request at a time.
#[derive(Default)]
pub struct RefusedBatches {
    /// Saves the lock while there are none.
    has_any: AtomicBool,
    refusals: Mutex<Refusals>,
}

impl RefusedBatches {
    pub fn has_any(&self) -> bool {
        self.has_any.load(Ordering::Relaxed) && is_switched_on(Rule::RefuseLaterBatches)
    }

    /// Call this if a batch gets an error, also from `error_for` or after its append.
    pub fn note(&self, batch: &Numbered, error: ErrorCode) {
        if !RETRIED_ERRORS.contains(&error) {
            return;
        }
        let mut refusals = self.refusals.lock();
        if refusals.recent.len() >= LATEST {
            refusals.older = std::mem::take(&mut refusals.recent);
        }
        let sequence = batch.sequence;
        refusals.recent.insert(batch.key, Refused { sequence, error });
        self.has_any.store(true, Ordering::Relaxed);
    }

    /// The error for a batch that was sent behind a refused one. `None` if the partition has that one by now.
    /// `producer` looks up the producer's epoch and last sequence number in the partition.
    pub fn error_for(
        &self,
        batch: &Numbered,
        producer: impl FnOnce(ProducerId) -> Option<(ProducerEpoch, i32)>,
    ) -> Option<ErrorCode> {
        let refused = self.take_before(batch)?;
        let is_decided = producer(batch.producer_id).is_some_and(|last| batch.is_decided_by(last));
        (!is_decided).then_some(refused.error)
    }

    /// Removes the refusal of an earlier batch of the same producer and partition.
    fn take_before(&self, batch: &Numbered) -> Option<Refused> {
        let Refusals { recent, older } = &mut *self.refusals.lock();
        let refused = *recent.get(&batch.key).or(older.get(&batch.key))?;
        if refused.sequence >= batch.sequence {
            return None;
        }
        recent.remove(&batch.key);
        older.remove(&batch.key);
        self.has_any.store(recent.len() + older.len() > 0, Ordering::Relaxed);
        Some(refused)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const ERROR: ErrorCode = ErrorCode::NotLeaderOrFollower;

    fn batch(key: u64, sequence: i32) -> Numbered {
        Numbered {
            key,
            producer_id: 7,
            epoch: 0,
            sequence,
        }
    }

    /// Whether this batch passes in a partition that does not know its producer.
    fn passes(refused: &RefusedBatches, batch: Numbered) -> bool {
        let error = refused.error_for(&batch, |_| None);
        error.inspect(|error| refused.note(&batch, *error)).is_none()
    }

    #[test]
    fn a_producer_that_does_not_repeat_the_refused_batch_gets_through_with_its_next_attempt() {
        let refused = RefusedBatches::default();
        refused.note(&batch(1, 3), ERROR);
        let sent = [8, 9, 8, 9].map(|sequence| passes(&refused, batch(1, sequence)));
        assert_eq!(sent, [false, false, true, true]);
        assert_eq!(refused.error_for(&batch(1, 10), |_| Some((0, 9))), None);
        assert!(!refused.has_any());
    }

    #[test]
    fn old_refusals_do_not_push_out_the_latest_ones() {
        let refused = RefusedBatches::default();
        let count = LATEST as u64;
        (0..=3 * count).for_each(|key| refused.note(&batch(key, 0), ERROR));
        assert!(passes(&refused, batch(0, 1)) && !passes(&refused, batch(2 * count + 1, 1)));
    }
}
