//! Hanging transactions: open in a partition, although no coordinator will ever send a marker for them.
//!
//! They result only from lost records: a power failure has removed the marker from the partition, or the transaction
//! from the coordinator's log.
//!
//! A hanging transaction holds back the last stable offset, so consumers with read_committed cannot get past it. After
//! such a failure the broker asks the coordinator for the `ExpectedOutcome` of each open transaction, and writes the
//! marker again.
//!
//! A wrong marker is worse than none, so the coordinator names an outcome only if its log shows that this marker was
//! due in this partition (`outcomes.rs`). A transaction that the coordinator has lost stays open, because it may have
//! been committed.

use crate::transaction::state::TransactionStatus;
use crate::transaction::transaction::Transaction;
use crate::transaction::{OWN_EPOCHS, Producer, Transactions};
use compact_str::CompactString;
use ottla_types::{PartitionId, ProducerEpoch};

/// How a transaction that is open in a partition will end, as far as its coordinator knows.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ExpectedOutcome {
    /// The coordinator will send its marker to the partition.
    Pending,
    /// The transaction has ended, and the partition has lost the marker.
    Ended {
        commit: bool,
        /// Epoch for the marker.
        epoch: ProducerEpoch,
    },
    /// The coordinator has lost the transaction, or cannot tell it from others of this producer.
    Unclear,
    /// This coordinator does not know the producer. Another coordinator may know it, or its records were lost.
    Unknown,
}

/// A transaction that is open in a partition.
#[derive(Clone, Debug)]
pub struct OpenTransaction {
    pub producer: Producer,
    pub topic: CompactString,
    pub partition: PartitionId,
}

/// Whether the next marker that the coordinator sends will end this open transaction.
fn will_end(current: &Transaction, unended: &OpenTransaction) -> bool {
    // The partition refuses a marker with an epoch that is too old.
    let needs_later_epoch = current.version >= OWN_EPOCHS && current.state.is_prepared();
    let ahead = i32::from(current.producer.epoch) - i32::from(unended.producer.epoch);
    current.has(&unended.topic, unended.partition) && ahead >= i32::from(needs_later_epoch)
}

impl Transactions {
    /// Returns the `expected_outcome` of an open transaction, and remembers it if it stays open.
    pub(in crate::transaction) fn check(&mut self, unended: &OpenTransaction) -> ExpectedOutcome {
        let expected_outcome = self.expected_outcome(unended);
        let Producer { id, epoch } = unended.producer;
        if expected_outcome == ExpectedOutcome::Unclear {
            let latest = self.left_open.entry(id).or_insert(epoch);
            *latest = epoch.max(*latest);
        }
        expected_outcome
    }

    /// Tells how an open transaction will end or has ended. It uses the producer's current transaction, and the endings
    /// that were found in the log when it was loaded.
    fn expected_outcome(&self, unended: &OpenTransaction) -> ExpectedOutcome {
        let known = self.by_producer(unended.producer.id).map(|(_, known)| known);
        let expected_outcome = match (self.endings.get(&unended.producer.id), known) {
            (Some(endings), _) => endings.expected_outcome(unended),
            (None, Some(_)) => ExpectedOutcome::Unclear,
            (None, None) => ExpectedOutcome::Unknown,
        };
        let Some(current) = known.filter(|known| will_end(known, unended)) else {
            return expected_outcome;
        };
        match expected_outcome {
            // The next marker must not end an earlier transaction with another outcome.
            ExpectedOutcome::Ended { commit, .. } if current.state != TransactionStatus::prepared(commit) => {
                expected_outcome
            }
            _ => ExpectedOutcome::Pending,
        }
    }
}

#[cfg(test)]
mod random;
#[cfg(test)]
mod tests;
