//! Verifies with the coordinator that a transaction may begin in a partition (KIP-890). Each verification is valid for
//! one transaction only. If a marker is appended before the first batch, the verification is void.
//!
//! Without it, a delayed Produce request could arrive after the marker of its transaction, and open one that no
//! coordinator ever ends. The broker calls `Log::begin_verification`, asks the coordinator, and then appends with the
//! `Proof`.

use crate::log::producers::{Producers, ValidationRules};
use crate::log::replica::Log;
use ottla_records::header::BatchHeader;
use ottla_records::validate::{Origin, Rejection};
use ottla_types::clock::ClockStep;
use ottla_types::rules::{Rule, is_switched_on};
use ottla_types::{ErrorCode, Offset, ProducerEpoch, ProducerId, Timestamp};
use std::collections::HashMap;
use std::sync::atomic::{AtomicU64, Ordering};

/// Identifies a verification. Issued before the coordinator is asked, and checked with the first batch of the
/// transaction.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Guard(u64);

impl Guard {
    /// No two guards of a process are equal. A request may still wait with one after its log was truncated or replaced.
    fn unique() -> Guard {
        static NEXT: AtomicU64 = AtomicU64::new(0);
        Guard(NEXT.fetch_add(1, Ordering::Relaxed))
    }
}

/// Proof that a batch may begin a transaction, or that a marker may end a hanging one.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Proof {
    #[default]
    Missing,
    /// The coordinator has confirmed the verification with this guard.
    Guard(Guard),
    /// `transaction.partition.verification.enable` is off.
    Waived,
    /// For the marker of a hanging transaction: the last offset that its producer has written. It must not have
    /// changed.
    Unchanged(Offset),
    /// For a marker that another broker or an administrator has sent. It also ends a transaction that is held, because
    /// only a coordinator on this broker could have written a lost marker again.
    SentFromOutside,
}

/// A producer that wants to begin a transaction in this partition.
#[derive(Clone, Copy, Debug)]
pub struct TxnProducer {
    pub id: ProducerId,
    pub epoch: ProducerEpoch,
    pub first_sequence: i32,
    /// Whether each transaction has its own epoch (transaction version 2). Then the partition leader adds the partition
    /// to the transaction.
    pub own_epochs: bool,
}

/// A transaction that is about to begin in this partition.
#[derive(Clone, Copy, Debug)]
pub struct Verification {
    guard: Guard,
    pub epoch: ProducerEpoch,
    /// Lowest sequence number of all batches that arrived with this epoch. That batch must be appended first.
    pub lowest_sequence: i32,
    pub own_epochs: bool,
    /// Whether an earlier guard was withdrawn. See `withdraw`.
    was_withdrawn: bool,
    since: Timestamp,
}

/// The pending verifications of a partition, by producer.
#[derive(Clone, Debug, Default)]
pub struct Verifications {
    by_producer: HashMap<ProducerId, Verification>,
}

impl Verifications {
    /// Starts a verification, or joins the producer's pending one, so that several requests in flight share one guard.
    pub fn begin(&mut self, beginner: &TxnProducer, now: Timestamp) -> Guard {
        let fresh = Verification {
            guard: Guard::unique(),
            epoch: beginner.epoch,
            lowest_sequence: beginner.first_sequence,
            own_epochs: beginner.own_epochs,
            was_withdrawn: false,
            since: now,
        };
        let known = self.by_producer.entry(beginner.id).or_insert(fresh);
        if beginner.epoch > known.epoch {
            (known.epoch, known.lowest_sequence) = (beginner.epoch, beginner.first_sequence);
        } else if beginner.epoch == known.epoch {
            known.lowest_sequence = known.lowest_sequence.min(beginner.first_sequence);
        }
        known.guard
    }

    pub fn of(&self, producer: ProducerId) -> Option<&Verification> {
        self.by_producer.get(&producer)
    }

    pub fn is_proven(&self, producer: ProducerId, proof: Proof) -> bool {
        match proof {
            Proof::Missing | Proof::Unchanged(_) | Proof::SentFromOutside => false,
            Proof::Waived => true,
            Proof::Guard(shown) => self.of(producer).is_some_and(|known| known.guard == shown),
        }
    }

    /// Ends the verification once a transactional batch is appended, because the transaction has begun or ended. There
    /// is one exception in transaction version 2: a marker with the same epoch belongs to the previous transaction,
    /// because markers carry the increased epoch.
    pub fn appended(&mut self, header: &BatchHeader) {
        if self.by_producer.is_empty() || !header.is_transactional() {
            return;
        }
        let known = self.by_producer.get(&header.producer_id);
        let is_next = known.is_some_and(|known| known.own_epochs && known.epoch == header.producer_epoch);
        if !(header.is_control() && is_next) {
            self.by_producer.remove(&header.producer_id);
        }
    }

    /// Call this after a marker that may not have increased the epoch, and so may have ended the verified transaction
    /// itself. Older coordinators do not tell, so the producer has to repeat its request.
    pub fn withdraw(&mut self, producer: ProducerId) {
        if let Some(known) = self.by_producer.get_mut(&producer) {
            (known.guard, known.was_withdrawn) = (Guard::unique(), true);
        }
    }

    pub fn expire(&mut self, now: Timestamp, silent_ms: i64) {
        self.by_producer
            .retain(|_, known| now.saturating_sub(known.since) < silent_ms);
    }

    /// When the oldest verification began.
    pub fn oldest(&self) -> Option<Timestamp> {
        self.by_producer.values().map(|known| known.since).min()
    }

    pub fn clock_was_set(&mut self, step: ClockStep) {
        for known in self.by_producer.values_mut() {
            known.since = step.since(known.since);
        }
    }
}

impl Producers {
    /// Starts a verification before the coordinator is asked. Returns `None` if the transaction is already open in this
    /// partition.
    fn begin_verification(&mut self, beginner: &TxnProducer, now: Timestamp) -> Result<Option<Guard>, Rejection> {
        self.check_not_fenced(beginner.id, beginner.epoch)?;
        let is_open = self.has_ongoing_transaction(beginner.id, beginner.epoch);
        Ok((!is_open).then(|| self.verifications.begin(beginner, now)))
    }

    /// Refuses transactional batches if the coordinator does not know that the transaction includes this partition.
    pub(super) fn check_begun(&self, header: &BatchHeader, rules: &ValidationRules<'_>) -> Result<(), Rejection> {
        let (id, epoch) = (header.producer_id, header.producer_epoch);
        if rules.origin.is_none() {
            return Ok(());
        }
        if !self.has_ongoing_transaction(id, epoch) {
            self.check_not_fenced(id, epoch)?;
            if !self.verifications.is_proven(id, rules.proof) {
                if self.verifications.of(id).is_some_and(|known| known.was_withdrawn) {
                    return Err(verify_again());
                }
                let message = "Record was not part of an ongoing transaction";
                return Err(Rejection::new(ErrorCode::InvalidTxnState, message));
            }
        } else if rules.origin == Some(Origin::Coordinator) && matches!(rules.proof, Proof::Guard(_)) {
            // Other offsets have overtaken these during their verification, perhaps those of the next transaction. They
            // have no sequence numbers that would tell.
            return Err(verify_again());
        }
        match rules.origin {
            Some(Origin::Client) => self.check_first_sequence(header, rules),
            _ => Ok(()),
        }
    }

    /// If a producer has sent several batches before the first one is appended, they must be appended in order, even if
    /// the partition has no state of this producer yet.
    fn check_first_sequence(&self, header: &BatchHeader, rules: &ValidationRules<'_>) -> Result<(), Rejection> {
        let id = header.producer_id;
        let first = header.base_sequence;
        let offset = header.base_offset;
        let Some(verification) = self.verifications.of(id) else {
            return Ok(());
        };
        let has_batches = self.get(id).is_some_and(|producer| !producer.batches.is_empty());
        let expected = if verification.own_epochs && !has_batches && first != 0 {
            "Expected sequence 0 for transactions v2 idempotent producer with no existing state.".to_owned()
        } else if first > verification.lowest_sequence {
            format!("{} (earliest seen sequence)", verification.lowest_sequence)
        } else {
            return Ok(());
        };
        let message = format!(
            "Out of order sequence number for producer {id} at offset {offset} in partition {}: {first} (incoming seq. number), {expected}",
            rules.partition
        );
        Err(Rejection::new(ErrorCode::OutOfOrderSequenceNumber, message))
    }

    fn check_not_fenced(&self, id: ProducerId, epoch: ProducerEpoch) -> Result<(), Rejection> {
        let known = self.get(id).map_or(-1, |producer| producer.epoch);
        if epoch >= known || !is_switched_on(Rule::FenceProducers) {
            return Ok(());
        }
        let message = format!("Epoch of producer {id} is {epoch}, which is smaller than the last seen epoch {known}");
        Err(Rejection::new(ErrorCode::InvalidProducerEpoch, message))
    }
}

/// Producers repeat their request after this error.
fn verify_again() -> Rejection {
    Rejection::new(ErrorCode::NotEnoughReplicas, "The transaction has to be verified again")
}

impl Log {
    /// Starts a verification before the coordinator is asked whether the transaction may begin in this partition.
    /// Returns the proof that the first batch must present; `None` if the transaction is already open.
    pub fn begin_verification(&self, beginner: &TxnProducer, now: Timestamp) -> Result<Option<Proof>, Rejection> {
        let mut writer = self.writer();
        let guard = writer.producers.begin_verification(beginner, now)?;
        self.dir.note_change();
        if self.held.includes(&writer.producers, beginner.id) {
            let message = "It is not known yet whether the transaction is still open";
            return Err(Rejection::new(ErrorCode::CoordinatorLoadInProgress, message));
        }
        Ok(guard.map(Proof::Guard))
    }
}
