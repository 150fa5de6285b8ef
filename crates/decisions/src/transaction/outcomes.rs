//! How the transactions of one producer have ended, and which of them is the one that is still open in a partition.
//!
//! From `transaction.version` 2 on, the epoch identifies a transaction. If a producer's transactions share an epoch,
//! nothing does, and the answer is `ExpectedOutcome::Unclear`. So it is if the log has no record of the outcome,
//! because a power failure may have taken a commit.

use crate::transaction::OWN_EPOCHS;
use crate::transaction::hanging::{ExpectedOutcome, OpenTransaction};
use crate::transaction::state::TransactionStatus;
use crate::transaction::transaction::Transaction;
use compact_str::CompactString;
use ottla_types::{PartitionId, ProducerEpoch};
use std::collections::HashMap;
use std::ops::Range;

/// How the transactions of one producer have ended, as far as the log still contained it when it was loaded.
pub struct TxnOutcomes {
    /// How many gaps the log had before the producer's latest record.
    gaps: u64,
    /// The epoch of the producer's latest record.
    epoch: ProducerEpoch,
    /// Whether the latest record is that of a transaction with its own epoch.
    has_own_epoch: bool,
    /// The latest epoch that went on after the end of a transaction. It identifies none, even if the producer then
    /// changes to the newer protocol.
    shared_epoch: Option<ProducerEpoch>,
    /// The transactions with their own epoch in each partition, oldest first. One that does not name a partition says
    /// nothing about it, because it may have reused the epoch of a lost one.
    own_outcomes: HashMap<(CompactString, PartitionId), Vec<Outcome>>,
}

/// The outcome of consecutive transactions that had their own epochs.
struct Outcome {
    commit: bool,
    epochs: Range<ProducerEpoch>,
}

fn partitions_of(record: &Transaction) -> impl Iterator<Item = (CompactString, PartitionId)> {
    let topics = record.partitions.iter();
    topics.flat_map(|(topic, partitions)| partitions.iter().map(move |partition| (topic.clone(), *partition)))
}

impl TxnOutcomes {
    /// The history of a producer with this first record in the log, which comes after this many gaps.
    pub(in crate::transaction) fn since(first: &Transaction, gaps: u64) -> TxnOutcomes {
        let mut endings = TxnOutcomes {
            gaps,
            epoch: first.producer.epoch,
            has_own_epoch: false,
            shared_epoch: None,
            own_outcomes: HashMap::new(),
        };
        endings.add(first, gaps);
        endings
    }

    /// Adds the producer's next record while the log is loaded. It comes after this many gaps.
    pub(in crate::transaction) fn add(&mut self, record: &Transaction, gaps: u64) {
        // A replica that was away during a compaction may lack any of the producer's records in a gap.
        if std::mem::replace(&mut self.gaps, gaps) != gaps {
            self.epoch = record.producer.epoch;
        }
        self.note_outcome(record);
        self.epoch = record.producer.epoch;
        self.has_own_epoch = record.version >= OWN_EPOCHS;
    }

    /// Call this before `epoch` and `has_own_epoch` are those of the record.
    fn note_outcome(&mut self, record: &Transaction) {
        use TransactionStatus::{PrepareAbort, PrepareCommit};
        let epoch = record.producer.epoch;
        let is_own = record.version >= OWN_EPOCHS;
        match record.state {
            // The record has the epoch after that of its transaction.
            PrepareCommit if is_own => self.add_own_outcome(record, epoch.saturating_sub(1)),
            // If the coordinator aborts a transaction by itself, the record has the cluster's version and may skip
            // epochs. So only the previous record tells the transaction's epoch, and whether others shared it.
            PrepareAbort if epoch > self.epoch && self.has_own_epoch => self.add_own_outcome(record, self.epoch),
            PrepareCommit | PrepareAbort if !is_own => self.shared_epoch = Some(self.epoch),
            _ => {}
        }
    }

    fn add_own_outcome(&mut self, prepared: &Transaction, epoch: ProducerEpoch) {
        if self.shared_epoch == Some(epoch) {
            return;
        }
        let commit = prepared.state == TransactionStatus::PrepareCommit;
        for partition in partitions_of(prepared) {
            let outcomes = self.own_outcomes.entry(partition).or_default();
            let previous = outcomes.pop_if(|last| last.commit == commit && last.epochs.end == epoch);
            let epochs = previous.map_or(epoch, |previous| previous.epochs.start)..epoch.saturating_add(1);
            outcomes.push(Outcome { commit, epochs });
        }
    }

    /// How this open transaction has ended.
    pub(in crate::transaction) fn expected_outcome(&self, unended: &OpenTransaction) -> ExpectedOutcome {
        let epoch = unended.producer.epoch;
        let partition = (unended.topic.clone(), unended.partition);
        let mut own = self.own_outcomes.get(&partition).into_iter().flatten();
        let own = own.find(|outcome| outcome.epochs.contains(&epoch));
        own.map_or(ExpectedOutcome::Unclear, |outcome| ExpectedOutcome::Ended {
            commit: outcome.commit,
            epoch: epoch.saturating_add(1),
        })
    }
}
