//! One transactional id: its producer and the state of its transaction. Each step returns the complete next state,
//! which is then written to the log.
//!
//! A transaction goes from Empty or a Complete state to Ongoing, then to PrepareCommit or PrepareAbort, and then to the
//! matching Complete state. Epochs have only 16 bits. When they are used up, the transactional id gets a new producer
//! id and starts again at epoch 0.

use crate::transaction::state::TransactionStatus;
use compact_str::CompactString;
use ottla_types::rules::{Rule, is_switched_on};
use ottla_types::{NO_PRODUCER_ID, NO_TIMESTAMP, PartitionId, ProducerEpoch, ProducerId, Timestamp};
use std::collections::{BTreeMap, BTreeSet};

/// Stands for no epoch, as before the first InitProducerId.
pub const NO_EPOCH: ProducerEpoch = -1;
/// Highest epoch that a producer can get. The one after it is reserved for fencing this producer.
const LAST_EPOCH: ProducerEpoch = ProducerEpoch::MAX - 1;
/// Timeout of a transaction that ends only by request (two-phase commit).
pub const NO_TIMEOUT: i32 = i32::MAX;
/// How many epochs a new producer skips after a power failure. Partitions may know epochs that the coordinator has
/// lost, and would take the records of a producer with such an epoch for duplicates.
const SKIPPED_EPOCHS: ProducerEpoch = 1_000;

/// An epoch beyond those that may have followed this one before a power failure.
fn skip_lost_epochs(epoch: ProducerEpoch) -> ProducerEpoch {
    // One epoch is left for a transaction, whose marker may be needed to end an earlier one.
    epoch.saturating_add(SKIPPED_EPOCHS).min(LAST_EPOCH - 1).max(epoch)
}

/// `transaction.version` 0: a producer keeps its epoch for all its transactions.
pub const SHARED_EPOCH: i16 = 0;
/// From this `transaction.version` on, each transaction has its own epoch (KIP-890).
pub const OWN_EPOCHS: i16 = 2;

/// Producer id and epoch, as in requests.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Producer {
    pub id: ProducerId,
    pub epoch: ProducerEpoch,
}

/// The partitions of a transaction, by topic name.
pub type Partitions = BTreeMap<CompactString, BTreeSet<PartitionId>>;

/// The state of a transactional id.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Transaction {
    pub producer: Producer,
    /// Producer id before the last step, because a client may have missed the response with the new one.
    pub previous_producer_id: ProducerId,
    /// Producer id for the next transaction, if the epochs of the current id are used up.
    pub next_producer_id: ProducerId,
    /// The previous epoch, if its producer may have missed the response with the current one. Version 0 of the record
    /// has no field for it.
    pub last_epoch: ProducerEpoch,
    /// How long a transaction may stay open, as the producer asked for with InitProducerId.
    pub timeout_ms: i32,
    pub state: TransactionStatus,
    /// Partitions of the transaction. Once the outcome is decided, only those that have not received their marker
    /// yet. Removing them writes no record.
    pub partitions: Partitions,
    /// When the current or last transaction began; `NO_TIMESTAMP` if there was none since InitProducerId.
    pub started: Timestamp,
    /// When the state last changed. An unused transactional id expires relative to this time.
    pub updated: Timestamp,
    /// The client's `transaction.version`.
    pub version: i16,
}

impl Transaction {
    /// A new transactional id with an unused producer id.
    pub fn new(producer_id: ProducerId, timeout_ms: i32) -> Transaction {
        Transaction {
            producer: Producer {
                id: producer_id,
                epoch: NO_EPOCH,
            },
            previous_producer_id: NO_PRODUCER_ID,
            next_producer_id: NO_PRODUCER_ID,
            last_epoch: NO_EPOCH,
            timeout_ms,
            state: TransactionStatus::Empty,
            partitions: Partitions::new(),
            started: NO_TIMESTAMP,
            updated: NO_TIMESTAMP,
            version: 0,
        }
    }

    /// Whether the producer id has no epoch left to give to a producer, so that a new id is needed.
    pub fn is_exhausted(&self) -> bool {
        self.producer.epoch >= LAST_EPOCH
    }

    /// Skips the epochs that may have been given out before a power failure at this time. `None` if the producer has
    /// begun a transaction or got its epoch since, because nothing is missing then.
    pub fn after_power_failure(&self, time: Timestamp) -> Option<Transaction> {
        let last_active = if self.started == NO_TIMESTAMP {
            self.updated
        } else {
            self.started
        };
        (self.producer.epoch != NO_EPOCH && last_active <= time).then(|| self.beyond(self.producer.epoch))
    }

    /// Skips the epochs that may have followed this one.
    pub fn beyond(&self, epoch: ProducerEpoch) -> Transaction {
        let mut skipped = self.clone();
        skipped.producer.epoch = skip_lost_epochs(epoch);
        skipped
    }

    /// Whether a request can be from this producer: the current one, or the previous one, if it has used up its epochs.
    pub fn may_be_of(&self, held: Producer) -> bool {
        let has_succeeded = held.id == self.previous_producer_id && held.epoch >= LAST_EPOCH;
        self.producer.epoch == NO_EPOCH || held.id == self.producer.id || has_succeeded
    }

    /// Whether this producer's transaction has timed out in its last epoch. A timer has no new producer id to give, so
    /// the producer gets one with its next request.
    pub fn owes_next_id(&self, held: Producer) -> bool {
        let is_aborted = self.version >= OWN_EPOCHS && self.state == TransactionStatus::CompleteAbort;
        is_aborted
            && held.id == self.producer.id
            && (held.epoch, self.producer.epoch) == (LAST_EPOCH, ProducerEpoch::MAX)
    }

    /// Whether a transaction has begun and is not complete. The transactional id must not expire meanwhile.
    pub fn is_under_way(&self) -> bool {
        self.state == TransactionStatus::Ongoing || self.state.is_prepared()
    }

    /// Time until a transaction of this age times out. `None` if it has no timeout.
    pub fn time_left(&self, age_ms: i64) -> Option<i64> {
        let timeout = i64::from(self.timeout_ms);
        let left = timeout.saturating_sub(age_ms);
        (self.timeout_ms != NO_TIMEOUT).then(|| left.clamp(0, timeout.max(0)))
    }

    /// Upper bound for the size of the partitions in the record.
    pub fn size(&self) -> usize {
        let topics = self.partitions.iter();
        let sizes = topics.map(|(topic, partitions)| topic.len() + 12 + 4 * partitions.len());
        sizes.sum()
    }

    pub fn has(&self, topic: &str, partition: PartitionId) -> bool {
        self.partitions
            .get(topic)
            .is_some_and(|known| known.contains(&partition))
    }

    /// The common part of all steps: a copy with the new state and time, which remembers the current producer id as the
    /// previous one.
    fn step(&self, state: TransactionStatus, now: Timestamp) -> Transaction {
        Transaction {
            previous_producer_id: self.producer.id,
            state,
            updated: now,
            ..self.clone()
        }
    }

    /// The state after InitProducerId, in which no transaction is open.
    fn idle(&self, timeout_ms: i32, now: Timestamp) -> Transaction {
        Transaction {
            timeout_ms,
            partitions: Partitions::new(),
            started: NO_TIMESTAMP,
            ..self.step(TransactionStatus::Empty, now)
        }
    }

    /// InitProducerId: the next epoch for this producer id. `held` is the epoch of a producer that recovers from an
    /// error. `None` if that producer was fenced.
    pub fn with_next_epoch(&self, held: Option<ProducerEpoch>, timeout_ms: i32, now: Timestamp) -> Option<Transaction> {
        let epoch = self.producer.epoch;
        let last = self.last_epoch;
        let (epoch, last) = match held {
            // The producer missed the response to an earlier request.
            Some(held) if epoch != NO_EPOCH && held != epoch => (held == last).then_some((epoch, last))?,
            _ if self.is_exhausted() => return None,
            // A new producer takes over, and the old epoch is fenced for good.
            None => (epoch + 1, NO_EPOCH),
            // The same producer asks for a new epoch. Its old one is remembered in case it has to repeat the request.
            Some(_) => (epoch + 1, epoch),
        };
        let mut next = self.idle(timeout_ms, now);
        next.producer.epoch = epoch;
        next.last_epoch = last;
        Some(next)
    }

    /// Starts with a new producer id, because the epochs of the current one are used up. With `remember`, the old epoch
    /// is kept as `last_epoch`, so that the producer can repeat its request.
    pub fn with_next_producer(&self, id: ProducerId, remember: bool, timeout_ms: i32, now: Timestamp) -> Transaction {
        let mut next = self.idle(timeout_ms, now);
        next.producer = Producer { id, epoch: 0 };
        next.last_epoch = if remember {
            self.producer.epoch.min(LAST_EPOCH)
        } else {
            NO_EPOCH
        };
        next
    }

    /// AddPartitionsToTxn: adds partitions, and begins a transaction if none is open.
    pub fn with_partitions(&self, more: Partitions, version: i16, now: Timestamp) -> Transaction {
        let mut next = self.step(TransactionStatus::Ongoing, now);
        if self.state != TransactionStatus::Ongoing {
            next.started = now;
        }
        for (topic, partitions) in more {
            next.partitions.entry(topic).or_default().extend(partitions);
        }
        next.version = version;
        next
    }

    /// Decides the outcome of the transaction. If each transaction has its own epoch and the epochs are used up, the
    /// next transaction gets `next_producer_id`.
    pub fn prepared(
        &self,
        commit: bool,
        version: i16,
        next_producer_id: Option<ProducerId>,
        now: Timestamp,
    ) -> Transaction {
        let mut next = self.step(TransactionStatus::prepared(commit), now);
        if version >= OWN_EPOCHS && is_switched_on(Rule::BumpEpochs) {
            next.take_next_epoch();
            // A producer never gets the highest epoch.
            let is_given = next.producer.epoch <= LAST_EPOCH || next_producer_id.is_some();
            next.last_epoch = if is_given { self.producer.epoch } else { NO_EPOCH };
            next.next_producer_id = next_producer_id
                .filter(|_| self.is_exhausted())
                .unwrap_or(NO_PRODUCER_ID);
        }
        // The producer ends a transaction that it never began.
        if self.state != TransactionStatus::Ongoing {
            next.started = now;
        }
        next.version = version;
        next
    }

    /// Aborts the transaction without a request from its producer, and fences the producer.
    pub fn aborted(&self, version: i16, next_producer_id: Option<ProducerId>, now: Timestamp) -> Transaction {
        let mut next = self.prepared(false, version, next_producer_id, now);
        if version < OWN_EPOCHS {
            next.take_next_epoch();
            next.last_epoch = NO_EPOCH;
        }
        next
    }

    fn take_next_epoch(&mut self) {
        self.producer.epoch = self.producer.epoch.saturating_add(1);
    }

    /// Completes the transaction after all partitions have received their markers.
    pub fn completed(&self, now: Timestamp) -> Transaction {
        let state = match self.state {
            TransactionStatus::PrepareCommit => TransactionStatus::CompleteCommit,
            _ => TransactionStatus::CompleteAbort,
        };
        let mut next = self.step(state, now);
        next.producer = self.next_producer();
        next.next_producer_id = NO_PRODUCER_ID;
        next.partitions = Partitions::new();
        next
    }

    /// The producer id and epoch for the next transaction.
    pub fn next_producer(&self) -> Producer {
        match self.next_producer_id {
            NO_PRODUCER_ID => self.producer,
            id => Producer { id, epoch: 0 },
        }
    }
}
