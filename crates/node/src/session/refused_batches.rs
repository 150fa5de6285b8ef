//! Remembers which batches of idempotent producers were refused on one connection with an error that passes.
//!
//! A producer sends several batches before it has the first answer. If the cause of the error passes in between, the later ones
//! must get that error, too. Otherwise they are out of order, and librdkafka raises its epoch and writes batches twice. And a partition
//! that does not know the producer yet would accept them. librdkafka then reports the refused batch as delivered.

use ottla_base::locks::Mutex;
use ottla_base::record::header::BatchHeader;
use ottla_base::system::rules::{Rule, holds};
use ottla_base::types::{ErrorCode, ProducerEpoch, ProducerId, Timestamp};
use ottla_schema::produce_request::{PartitionProduceData, TopicProduceData};
use ottla_schema::wire::LONGEST_TOPIC;
use ottla_schema::writer::Records;
use std::collections::BTreeMap;
use std::hash::{BuildHasher, BuildHasherDefault, DefaultHasher};
use std::sync::atomic::{AtomicBool, Ordering};

/// The errors after which a producer sends the same batch again.
const PASSING: [ErrorCode; 5] = [
    ErrorCode::UnknownTopicOrPartition,
    ErrorCode::UnknownTopicId,
    ErrorCode::NotLeaderOrFollower,
    ErrorCode::NotEnoughReplicas,
    ErrorCode::KafkaStorageError,
];
/// How long a refusal is remembered. It is the default of a producer's `request.timeout.ms`.
const IN_FLIGHT_MS: i64 = 30_000;
/// Maximum number of refusals that a connection remembers.
const MOST: usize = 1_024;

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
        let header = BatchHeader::parse(records).filter(BatchHeader::has_producer_id)?;
        let (producer_id, epoch) = (header.producer_id, header.producer_epoch);
        // A longer name belongs to no topic, and would be hashed again for each partition of the request.
        let name = Some(&topic.name).filter(|name| name.len() <= LONGEST_TOPIC);
        let identity = (name, topic.topic_id, data.index, producer_id, epoch);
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

#[derive(Clone, Copy)]
struct Refused {
    /// The lowest sequence number that was refused.
    sequence: i32,
    error: ErrorCode,
    time: Timestamp,
}

impl Refused {
    /// Whether this batch may have been sent behind the refused one.
    fn is_before(&self, batch: &Numbered, now: Timestamp) -> bool {
        self.sequence < batch.sequence && self.is_recent(now)
    }

    fn is_recent(&self, now: Timestamp) -> bool {
        (now.saturating_sub(IN_FLIGHT_MS)..=now).contains(&self.time)
    }
}

/// The refusals of one connection. Only that connection uses them, one request at a time.
#[derive(Default)]
pub struct RefusedBatches {
    /// Saves the lock while there are none.
    has_any: AtomicBool,
    by_key: Mutex<BTreeMap<u64, Refused>>,
}

impl RefusedBatches {
    pub fn has_any(&self) -> bool {
        self.has_any.load(Ordering::Relaxed) && holds(Rule::RefuseLaterBatches)
    }

    /// Call this if a batch is refused. Those behind the first one do not renew the time, because the producer may have given it up.
    pub fn note(&self, batch: &Numbered, error: ErrorCode, time: Timestamp) {
        let mut by_key = self.by_key.lock();
        if !PASSING.contains(&error) || by_key.get(&batch.key).is_some_and(|first| first.is_before(batch, time)) {
            return;
        }
        if by_key.len() >= MOST {
            by_key.clear();
        }
        let sequence = batch.sequence;
        by_key.insert(batch.key, Refused { sequence, error, time });
        self.has_any.store(true, Ordering::Relaxed);
    }

    /// The error for a batch that was sent behind a refused one. `None` if the partition has that one by now. `producer` looks up
    /// the producer's epoch and last sequence number in the partition.
    pub fn error_for(
        &self,
        batch: &Numbered,
        producer: impl FnOnce(ProducerId) -> Option<(ProducerEpoch, i32)>,
        now: Timestamp,
    ) -> Option<ErrorCode> {
        let mut by_key = self.by_key.lock();
        while let Some(expired) = by_key.first_entry().filter(|first| !first.get().is_recent(now)) {
            expired.remove();
        }
        self.has_any.store(!by_key.is_empty(), Ordering::Relaxed);
        let refused = by_key
            .get(&batch.key)
            .copied()
            .filter(|refused| refused.is_before(batch, now))?;
        drop(by_key);
        let is_decided = producer(batch.producer_id).is_some_and(|last| batch.is_decided_by(last));
        (!is_decided).then_some(refused.error)
    }
}
