//! Tracks transactions while the cleaner reads a log, and finds transaction markers that are no longer needed.

use crate::storage::txn_index::AbortedTxn;
use ottla_records::batch::Batch;
use ottla_records::control::ControlType;
use ottla_records::header::BatchHeader;
use ottla_types::{Offset, ProducerEpoch, ProducerId};
use std::collections::{BTreeMap, HashMap};

/// The transactions at the cleaner's current position in the log.
#[derive(Default)]
pub struct Transactions {
    /// Transactions that are not known as aborted: for each producer the first offset since its last marker, and its
    /// latest epoch.
    committed: HashMap<ProducerId, (Offset, ProducerEpoch)>,
    /// Aborted transactions that have begun and whose marker has not been reached yet.
    aborted: HashMap<ProducerId, Aborted>,
    /// Aborted transactions that begin after the current position.
    ahead: BTreeMap<(Offset, ProducerId), AbortedTxn>,
    /// Aborted transactions that were passed without having been announced.
    pub unlisted: Vec<AbortedTxn>,
}

struct Aborted {
    txn: AbortedTxn,
    /// Whether records of it were found. If so, its marker is still needed.
    met: bool,
}

/// Effect of a control batch on its transaction.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Control {
    /// No records of its transaction are left.
    pub idle: bool,
    /// The aborted transaction to add to the transaction index of the new segment.
    pub aborted: Option<AbortedTxn>,
}

impl Transactions {
    /// Announces the aborted transactions of the part that is read next, from the transaction indexes.
    pub fn expect(&mut self, aborted: impl IntoIterator<Item = AbortedTxn>) {
        let keyed = aborted
            .into_iter()
            .map(|txn| ((txn.first_offset, txn.producer_id), txn));
        self.ahead.extend(keyed);
    }

    /// Moves the aborted transactions that begin in or before this batch from `ahead` to `aborted`. One whose marker
    /// was lost ends where the marker was, or all later records of its producer would count as aborted.
    fn pass(&mut self, header: &BatchHeader) {
        let has_ended = |known: &Aborted| known.txn.last_offset < header.base_offset;
        while let Some(entry) = self
            .ahead
            .first_entry()
            .filter(|entry| entry.key().0 <= header.last_offset())
        {
            let txn = entry.remove();
            if self.aborted.get(&txn.producer_id).is_none_or(has_ended) {
                self.aborted.insert(txn.producer_id, Aborted { txn, met: false });
            }
        }
        if self.aborted.get(&header.producer_id).is_some_and(has_ended) {
            self.aborted.remove(&header.producer_id);
        }
    }

    /// Processes a data batch. Returns `true` if it belongs to an aborted transaction.
    pub fn data(&mut self, header: &BatchHeader) -> bool {
        self.pass(header);
        if !header.is_transactional() {
            return false;
        }
        match self.aborted.get_mut(&header.producer_id) {
            Some(aborted) => {
                aborted.met = true;
                true
            }
            None => {
                let (_, epoch) = self
                    .committed
                    .entry(header.producer_id)
                    .or_insert((header.base_offset, 0));
                *epoch = header.producer_epoch;
                false
            }
        }
    }

    /// Processes a control batch, which ends its producer's transaction if it is a marker.
    pub fn control(&mut self, batch: &Batch<'_>) -> Control {
        let header = &batch.header;
        self.pass(header);
        let idle = |idle| Control { idle, aborted: None };
        if header.count == 0 {
            // An earlier compaction has already emptied this marker.
            return idle(true);
        }
        match ControlType::read(batch) {
            Some(ControlType::Abort) => match self.aborted.remove(&header.producer_id) {
                Some(aborted) if self.forget_earlier(header) || aborted.met => Control {
                    idle: false,
                    aborted: Some(aborted.txn),
                },
                _ => self.unlisted(header),
            },
            Some(ControlType::Commit) => idle(self.committed.remove(&header.producer_id).is_none()),
            _ => idle(false),
        }
    }

    /// Returns whether the producer has records that are too old for this marker, which raises the epoch by one at
    /// most. Their COMMIT marker was lost.
    fn forget_earlier(&mut self, marker: &BatchHeader) -> bool {
        let known = self.committed.get(&marker.producer_id);
        let is_earlier = known.is_some_and(|(_, epoch)| epoch.saturating_add(1) < marker.producer_epoch);
        is_earlier && self.committed.remove(&marker.producer_id).is_some()
    }

    /// Handles an abort marker whose transaction is in no transaction index. If the producer has written records, the
    /// index has lost the entry, and it is restored. The marker must stay: without it the transaction would seem to be
    /// open forever.
    fn unlisted(&mut self, header: &BatchHeader) -> Control {
        let first = self.committed.remove(&header.producer_id);
        let aborted = first.map(|(first_offset, _)| AbortedTxn {
            producer_id: header.producer_id,
            first_offset,
            last_offset: header.base_offset,
            // The lowest possible value. With a higher one, readers could stop searching for aborted transactions
            // too early.
            last_stable_offset: first_offset,
        });
        self.unlisted.extend(aborted);
        Control {
            idle: aborted.is_none(),
            aborted,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use bytes::Bytes;
    use ottla_records::build::{BatchBuilder, BatchSpec};
    use ottla_records::compress::Compression;
    use ottla_records::control::EndMarker;
    use ottla_records::retain;

    fn spec(producer_id: ProducerId, base_offset: Offset) -> BatchSpec {
        BatchSpec {
            producer_id,
            base_offset,
            producer_epoch: 0,
            base_sequence: 0,
            transactional: true,
            ..BatchSpec::default()
        }
    }

    fn data(producer_id: ProducerId, offset: Offset) -> BatchHeader {
        let mut builder = BatchBuilder::new(spec(producer_id, offset));
        builder.push(1, Some(b"k"), None, &[]);
        Batch::parse(&builder.finish(Compression::NONE)).unwrap().header
    }

    fn marker(producer_id: ProducerId, offset: Offset, commit: bool) -> Bytes {
        let marker = EndMarker {
            commit,
            coordinator_epoch: 0,
            timestamp: 5,
        };
        marker.batch(spec(producer_id, offset))
    }

    fn aborted(producer_id: ProducerId, first_offset: Offset, last_offset: Offset) -> AbortedTxn {
        AbortedTxn {
            producer_id,
            first_offset,
            last_offset,
            last_stable_offset: last_offset + 1,
        }
    }

    #[test]
    fn an_aborted_transaction_ends_even_if_its_marker_was_lost() {
        let mut seen = Transactions::default();
        seen.expect([aborted(1, 0, 4), aborted(1, 6, 8)]);
        assert_eq!([0, 6, 9].map(|offset| seen.data(&data(1, offset))), [true, true, false]);
    }

    #[test]
    fn records_whose_commit_marker_was_lost_do_not_join_the_next_aborted_transaction() {
        let mut seen = Transactions::default();
        seen.expect([aborted(1, 2, 3)]);
        seen.data(&data(1, 0));
        let bytes = marker(1, 3, false);
        let mut abort = Batch::parse(&bytes).unwrap();
        abort.header.producer_epoch = 2;
        assert_eq!(seen.control(&abort).aborted, Some(aborted(1, 2, 3)));
        assert_eq!(seen.unlisted, []);
    }

    #[test]
    fn a_transaction_marker_is_needed_while_batches_of_its_transaction_remain() {
        let mut seen = Transactions::default();
        seen.expect([aborted(1, 0, 4), aborted(1, 6, 8), aborted(1, 0, 4)]);
        let control = |seen: &mut Transactions, bytes: Bytes| seen.control(&Batch::parse(&bytes).unwrap());
        let idle = |idle| Control { idle, aborted: None };
        assert!(seen.data(&data(1, 0)), "aborted");
        assert!(!seen.data(&data(2, 1)), "committed later");
        let kept = Control {
            idle: false,
            aborted: Some(aborted(1, 0, 4)),
        };
        assert_eq!(control(&mut seen, marker(1, 4, false)), kept);
        assert_eq!(control(&mut seen, marker(2, 5, true)), idle(false));
        assert_eq!(control(&mut seen, marker(1, 8, false)), idle(true), "its data is gone");
        assert!(!seen.data(&data(1, 9)), "the next one of the same producer");
        assert_eq!(control(&mut seen, marker(2, 10, true)), idle(true), "its data is gone");
        assert_eq!(control(&mut seen, marker(1, 11, true)), idle(false));
        seen.data(&data(3, 20));
        seen.data(&data(3, 21));
        let lost = Control {
            idle: false,
            aborted: Some(AbortedTxn {
                last_stable_offset: 20,
                ..aborted(3, 20, 22)
            }),
        };
        assert_eq!(control(&mut seen, marker(3, 22, false)), lost, "missing in the list");
        let emptied = retain::emptied(&Batch::parse(&marker(1, 12, true)).unwrap().header);
        let emptied = Batch {
            header: emptied,
            body: &[],
        };
        assert_eq!(seen.control(&emptied), idle(true));
    }
}
