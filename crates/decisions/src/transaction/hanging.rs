//! Hanging transactions: open in a partition, although no coordinator will ever send a marker for them.
//!
//! They result only from lost records: a power failure has removed the marker from the partition, or the transaction
//! from the coordinator's log.
//!
//! A hanging transaction holds back the last stable offset, so consumers with read_committed cannot get past it. After
//! such a failure the broker asks the coordinator for the `Fate` of each open transaction, and writes the marker again.
//!
//! A wrong marker is worse than none, so the coordinator names an outcome only if its log proves it (`endings.rs`).

use crate::transaction::endings::Endings;
use crate::transaction::state::TransactionStatus;
use crate::transaction::transaction::{Transaction, skip_lost_epochs};
use crate::transaction::turn::Turn;
use crate::transaction::{OWN_EPOCHS, Producer, Transactions};
use compact_str::CompactString;
use ottla_base::types::{ErrorCode, PartitionId, ProducerEpoch, ProducerId, Timestamp};

/// How a transaction that is open in a partition will end, as far as its coordinator knows.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Fate {
    /// The coordinator will send its marker to the partition.
    Pending,
    /// The transaction has ended, and the partition has lost the marker.
    Ended {
        commit: bool,
        /// Epoch for the marker.
        epoch: ProducerEpoch,
    },
    /// The transaction has ended, but the coordinator cannot tell it from others of this producer that may have had
    /// another outcome.
    Unclear,
    /// This coordinator does not know the transaction. Another coordinator may know it, or its record was lost.
    Unknown,
}

/// A transaction that is open in a partition.
#[derive(Clone, Debug)]
pub struct Unended {
    pub producer: Producer,
    pub topic: CompactString,
    pub partition: PartitionId,
    /// Timestamp of the producer's last marker in the partition, or `NO_TIMESTAMP` if there is none. `None` if that is
    /// not known, or if the marker may have the time of another clock than the coordinator's.
    pub last_marker: Option<Timestamp>,
    /// Timestamp of the transaction's last batch. A producer can set it to any time.
    pub last_batch: Timestamp,
    /// Whether the coordinator's own clock has set that timestamp instead, as it does for committed offsets.
    pub has_broker_time: bool,
    /// Whether the transaction's first batch has the sequence number 0, so that it is the first one of its epoch in this partition.
    pub is_first_of_epoch: bool,
}

/// Whether the next marker that the coordinator sends will end this open transaction.
fn will_end(current: &Transaction, unended: &Unended) -> bool {
    // The partition refuses a marker with an epoch that is too old.
    let needs_later_epoch = current.version >= OWN_EPOCHS && current.state.is_prepared();
    let ahead = i32::from(current.producer.epoch) - i32::from(unended.producer.epoch);
    current.has(&unended.topic, unended.partition) && ahead >= i32::from(needs_later_epoch)
}

impl Transactions {
    /// Tells how an open transaction will end or has ended. It uses the producer's current transaction, and the endings
    /// that were found in the log when it was loaded.
    pub(in crate::transaction) fn fate(&self, unended: &Unended) -> Fate {
        let known = self.by_producer(unended.producer.id).map(|(_, known)| known);
        let fate = match self.endings.get(&unended.producer.id) {
            Some(endings) => endings.fate(unended),
            None => known.map_or(Fate::Unknown, |known| Endings::since(known, 0).fate(unended)),
        };
        let Some(current) = known.filter(|known| will_end(known, unended)) else {
            return fate;
        };
        match fate {
            // The next marker must not end an earlier transaction with another outcome.
            Fate::Ended { commit, .. } if current.state != TransactionStatus::prepared(commit) => fate,
            // The partition already has the marker of the prepared transaction, and the coordinator has lost the next
            // one. The marker that is sent again must not end that one, too.
            Fate::Unknown if current.state.is_prepared() => fate,
            _ => Fate::Pending,
        }
    }

    /// Fences a producer that wrote with this epoch, if this coordinator knows it. Its transaction was aborted in some
    /// partitions, so it must not go on and commit the rest. Fails if it has gone on already, because it may have committed it.
    pub(in crate::transaction) fn fence(&mut self, turn: &mut Turn<'_>, producer: Producer) -> Result<(), ErrorCode> {
        if self.endings.get(&producer.id).is_some_and(Endings::is_outdated) {
            return Err(ErrorCode::InvalidTxnState);
        }
        // The producer may be several lost transactions further. And with the epoch of the abort marker, its EndTxn would look
        // like the repetition of a successful one.
        let epoch = skip_lost_epochs(producer.epoch).max(producer.epoch.saturating_add(2));
        // The coordinator may have lost the record with which the producer got this id.
        let mut prepared = self.due.iter().chain(&self.taken).filter_map(|id| self.known.get(id));
        if self.by_producer(producer.id).is_none() && prepared.any(|known| known.next_producer_id == producer.id) {
            self.fence_later(producer.id, epoch);
        }
        let known = self.by_producer(producer.id);
        let Some((id, known)) = known.filter(|(_, known)| known.producer.epoch <= producer.epoch) else {
            return Ok(());
        };
        // With a higher epoch, the markers of the prepared transaction would also end later ones that were lost here.
        if known.state.is_prepared() && (known.version >= OWN_EPOCHS || known.producer.epoch < producer.epoch) {
            self.fence_later(producer.id, epoch);
            return Ok(());
        }
        let (id, fenced) = (id.clone(), known.clone().fenced_with(epoch));
        if fenced.state == TransactionStatus::Ongoing {
            let aborted = fenced.aborted(turn.version(), None, turn.now());
            return self.prepare(turn, &id, aborted);
        }
        turn.write(&id, fenced, false)
    }

    /// Gives a producer this epoch once its prepared transaction is complete.
    fn fence_later(&mut self, producer: ProducerId, epoch: ProducerEpoch) {
        let later = self.fenced_later.entry(producer).or_insert(epoch);
        *later = epoch.max(*later);
    }
}

#[cfg(test)]
mod random;
#[cfg(test)]
mod tests;
