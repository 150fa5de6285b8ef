//! How the transactions of one producer have ended, and which of them is the one that is still open in a partition.
//!
//! From `transaction.version` 2 on, the epoch identifies a transaction. If a producer's transactions share an epoch, the
//! open one is the first that was decided after the partition's last marker. That is certain only if the coordinator's log
//! reaches back to that marker without a gap, and one clock has set all the times. In any other case the answer is
//! `ExpectedOutcome::Unclear`. So it is if the log has no record of the outcome, because a power failure may have taken a commit.

use crate::transaction::OWN_EPOCHS;
use crate::transaction::hanging::{ExpectedOutcome, OpenTransaction};
use crate::transaction::state::TransactionStatus;
use crate::transaction::transaction::Transaction;
use compact_str::CompactString;
use ottla_base::types::{NO_TIMESTAMP, PartitionId, ProducerEpoch, Timestamp};
use std::collections::HashMap;
use std::ops::Range;

/// A batch whose timestamp is more than this after the end of a transaction does not get its outcome. It allows for a
/// producer's clock that is a little ahead.
const MAX_SKEW_MS: i64 = 1_000;
/// Maximum time that is assumed between a decision and its markers.
const MARKER_DELAY_MS: i64 = 1_000;

/// How the transactions of one producer have ended, as far as the log still contained it when it was loaded.
pub struct TxnOutcomes {
    /// The latest record before which others may be missing.
    start: Start,
    /// How many gaps the log had before the producer's latest record.
    gaps: u64,
    /// The epoch of the producer's latest record.
    epoch: ProducerEpoch,
    /// The time of the producer's latest record.
    updated: Timestamp,
    /// Whether the latest record is that of a transaction with its own epoch.
    has_own_epoch: bool,
    /// When all markers of the latest complete transaction had been written.
    completed: Option<Timestamp>,
    /// The latest time from which the clock was set back.
    set_back_from: Option<Timestamp>,
    /// The transactions with their own epoch in each partition, oldest first. One that does not name a partition says nothing about
    /// it, because it may have reused the epoch of a lost one.
    own_outcomes: HashMap<(CompactString, PartitionId), Vec<Outcome>>,
    /// The transactions with a shared epoch in each partition since `start`, oldest first.
    partitions: HashMap<(CompactString, PartitionId), Vec<TxnOutcome>>,
}

/// The record from which on a producer's history is complete. Compaction may have removed earlier ones.
struct Start {
    /// The first epoch of which all transactions are known.
    epoch: ProducerEpoch,
    /// When the record's transaction began. The markers of all earlier ones had been written by then.
    began: Timestamp,
    /// No transaction that is missing in the history was open after this time.
    missing_until: Timestamp,
}

impl Start {
    fn at(record: &Transaction) -> Start {
        let begins_epoch = record.state == TransactionStatus::Empty || record.version >= OWN_EPOCHS;
        let began = if record.started == NO_TIMESTAMP {
            record.updated
        } else {
            record.started
        };
        Start {
            epoch: record.producer.epoch.saturating_add(i16::from(!begins_epoch)),
            began,
            // This record does not name the partitions of its transaction.
            missing_until: if is_complete(record) { record.updated } else { began },
        }
    }

    /// Whether the open transaction is later than all that are missing.
    fn is_before(&self, unended: &OpenTransaction) -> bool {
        let is_later = |marker: Timestamp| marker > self.began && marker.max(unended.last_batch) > self.missing_until;
        unended.last_marker.is_some_and(is_later)
    }
}

/// The outcome of consecutive transactions that had their own epochs.
struct Outcome {
    commit: bool,
    epochs: Range<ProducerEpoch>,
}

/// The outcome of a transaction with a shared epoch, or of several consecutive ones that ended in the same way.
#[derive(Clone, Copy)]
struct TxnOutcome {
    commit: bool,
    epoch: ProducerEpoch,
    /// The epoch of the last one's marker. It is higher if the coordinator has aborted the transaction by itself.
    marker_epoch: ProducerEpoch,
    /// When the outcome of the last one was decided.
    decided: Timestamp,
    /// When the markers of all transactions before the last one had been written.
    earlier_markers: Timestamp,
}

impl TxnOutcome {
    /// Whether the partition certainly has its marker, if its last one has this time.
    fn is_marked(&self, last_marker: Timestamp) -> bool {
        self.decided <= last_marker && self.earlier_markers < last_marker
    }

    /// Whether it can be the open transaction. If that is the first one of its epoch in the partition, no sequence number shows
    /// whether the partition has lost or forgotten earlier ones.
    fn fits(&self, unended: &OpenTransaction) -> bool {
        let skew = if unended.has_broker_time { 0 } else { MAX_SKEW_MS };
        !unended.is_first_of_epoch || unended.last_batch <= self.decided.saturating_add(skew)
    }
}

fn partitions_of(record: &Transaction) -> impl Iterator<Item = (CompactString, PartitionId)> {
    let topics = record.partitions.iter();
    topics.flat_map(|(topic, partitions)| partitions.iter().map(move |partition| (topic.clone(), *partition)))
}

fn is_complete(record: &Transaction) -> bool {
    matches!(
        record.state,
        TransactionStatus::CompleteCommit | TransactionStatus::CompleteAbort
    )
}

impl TxnOutcomes {
    /// The history of a producer with this first record in the log, which comes after this many gaps.
    pub(in crate::transaction) fn since(first: &Transaction, gaps: u64) -> TxnOutcomes {
        let mut endings = TxnOutcomes {
            start: Start::at(first),
            gaps,
            epoch: first.producer.epoch,
            updated: first.updated,
            has_own_epoch: false,
            completed: None,
            set_back_from: None,
            own_outcomes: HashMap::new(),
            partitions: HashMap::new(),
        };
        endings.add(first, gaps);
        endings
    }

    /// Adds the producer's next record while the log is loaded. It comes after this many gaps.
    pub(in crate::transaction) fn add(&mut self, record: &Transaction, gaps: u64) {
        // A replica that was away during a compaction may lack any of the producer's records in a gap.
        if std::mem::replace(&mut self.gaps, gaps) != gaps {
            (self.start, self.completed) = (Start::at(record), None);
            self.partitions.clear();
            self.epoch = record.producer.epoch;
        }
        if record.updated < self.updated {
            self.set_back_from = self.set_back_from.max(Some(self.updated));
        }
        self.note_outcome(record);
        (self.epoch, self.updated) = (record.producer.epoch, record.updated);
        self.has_own_epoch = record.version >= OWN_EPOCHS;
        if is_complete(record) {
            self.completed = Some(record.updated);
        } else if record.state == TransactionStatus::Empty && record.producer.epoch == 0 {
            // A new producer id has no earlier markers.
            self.completed = Some(NO_TIMESTAMP);
        }
    }

    /// Call this before `epoch` and `has_own_epoch` are those of the record.
    fn note_outcome(&mut self, record: &Transaction) {
        use TransactionStatus::{PrepareAbort, PrepareCommit};
        let (epoch, is_own) = (record.producer.epoch, record.version >= OWN_EPOCHS);
        match record.state {
            // The record has the epoch after that of its transaction.
            PrepareCommit if is_own => self.add_own_outcome(record, epoch.saturating_sub(1)),
            // If the coordinator aborts a transaction by itself, the record has the cluster's version and may skip epochs. So
            // only the previous record tells the transaction's epoch, and whether others shared it.
            PrepareAbort if epoch > self.epoch && self.has_own_epoch => self.add_own_outcome(record, self.epoch),
            PrepareAbort if epoch > self.epoch => self.add_ending(record, self.epoch),
            PrepareCommit | PrepareAbort if !is_own => self.add_ending(record, epoch),
            _ => {}
        }
    }

    fn add_own_outcome(&mut self, prepared: &Transaction, epoch: ProducerEpoch) {
        let commit = prepared.state == TransactionStatus::PrepareCommit;
        for partition in partitions_of(prepared) {
            let outcomes = self.own_outcomes.entry(partition).or_default();
            let previous = outcomes.pop_if(|last| last.commit == commit && last.epochs.end == epoch);
            let epochs = previous.map_or(epoch, |previous| previous.epochs.start)..epoch.saturating_add(1);
            outcomes.push(Outcome { commit, epochs });
        }
    }

    fn add_ending(&mut self, prepared: &Transaction, epoch: ProducerEpoch) {
        let next = TxnOutcome {
            commit: prepared.state == TransactionStatus::PrepareCommit,
            epoch,
            marker_epoch: prepared.producer.epoch,
            decided: prepared.updated,
            earlier_markers: self.completed.unwrap_or(prepared.started),
        };
        for partition in partitions_of(prepared) {
            let endings = self.partitions.entry(partition).or_default();
            endings.pop_if(|last| (last.commit, last.epoch) == (next.commit, next.epoch));
            endings.push(next);
        }
    }

    /// How this open transaction has ended.
    pub(in crate::transaction) fn expected_outcome(&self, unended: &OpenTransaction) -> ExpectedOutcome {
        let epoch = unended.producer.epoch;
        let partition = (unended.topic.clone(), unended.partition);
        let mut own = self.own_outcomes.get(&partition).into_iter().flatten();
        let own = own.find(|outcome| outcome.epochs.contains(&epoch));
        let by_epoch = own.map_or(ExpectedOutcome::Unclear, |outcome| ExpectedOutcome::Ended {
            commit: outcome.commit,
            epoch: epoch.saturating_add(1),
        });
        let in_partition = self.partitions.get(&partition);
        let mut of_epoch = in_partition
            .into_iter()
            .flatten()
            .filter(|ending| ending.epoch == epoch)
            .peekable();
        if of_epoch.peek().is_none() {
            return by_epoch;
        }
        let is_covered = self.start.epoch <= epoch || self.start.is_before(unended);
        let Some(last_marker) = self.usable_marker(unended).filter(|_| is_covered) else {
            return ExpectedOutcome::Unclear;
        };
        match of_epoch.find(|ending| !ending.is_marked(last_marker)) {
            // If it was decided in the marker's millisecond, that may be its own marker.
            Some(ending) if ending.decided > last_marker && ending.fits(unended) => ExpectedOutcome::Ended {
                commit: ending.commit,
                epoch: ending.marker_epoch,
            },
            Some(_) => ExpectedOutcome::Unclear,
            None => by_epoch,
        }
    }

    /// The time of the partition's last marker, if that places the open transaction among the others of its epoch.
    fn usable_marker(&self, unended: &OpenTransaction) -> Option<Timestamp> {
        let marker = unended.last_marker?;
        // Without a marker, the partition may have dropped the producer's state, or may have been created again.
        let is_first = unended.is_first_of_epoch && unended.last_batch >= self.start.began.saturating_sub(MAX_SKEW_MS);
        let is_clock_good = self
            .set_back_from
            .is_none_or(|from| marker > from.saturating_add(MARKER_DELAY_MS));
        (is_clock_good && (marker != NO_TIMESTAMP || is_first)).then_some(marker)
    }
}
