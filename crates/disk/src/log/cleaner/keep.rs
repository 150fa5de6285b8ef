//! Which records a round of compaction keeps: the latest record of each key, and tombstones until `delete.retention.ms`
//! has passed.

use crate::log::cleaner::offset_map::OffsetMap;
use ottla_records::header::BatchHeader;
use ottla_records::retain::Filter;
use ottla_records::seen::Seen;
use ottla_types::{Offset, ProducerEpoch, ProducerId, Timestamp};
use std::collections::HashMap;

/// The last batch that a producer has written.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LastBatch {
    /// Last offset of its last committed data batch. `None` if it has none since its last transaction marker.
    pub data_offset: Option<Offset>,
    pub epoch: ProducerEpoch,
}

/// What one round of compaction knows, to decide about each record.
pub struct Round<'a> {
    pub map: &'a OffsetMap,
    pub producers: &'a HashMap<ProducerId, LastBatch>,
    /// The first offset in the map. The records before it were mapped by earlier rounds.
    pub first_dirty: Offset,
    /// The batch before it stays, so that consumers reach that offset.
    pub high_watermark: Offset,
    /// Whether a delete horizon has passed.
    pub has_passed: &'a dyn Fn(Timestamp) -> bool,
}

/// How compaction treats a whole batch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct BatchRetention {
    /// All records are dropped.
    pub drops_records: bool,
    /// The batch header is kept even if no record is left, because it holds a producer's state or the last committed
    /// offset.
    pub stays: bool,
    /// The batch is a transaction marker whose transaction has no records left.
    pub idle_marker: bool,
}

impl Round<'_> {
    /// Decides about a whole batch. `discarded` is set for data of an aborted transaction, and for markers whose
    /// transaction has no records left.
    pub fn batch(&self, header: &BatchHeader, discarded: bool) -> BatchRetention {
        let is_control = header.is_control();
        BatchRetention {
            drops_records: discarded && (!is_control || self.is_over(header)),
            stays: self.is_last_of_producer(header) || header.next_offset() == self.high_watermark,
            idle_marker: discarded && is_control,
        }
    }

    /// Whether to keep a record, if its batch is not dropped as a whole.
    /// Records beyond the offset map stay, because it is not known yet whether they are the latest. Records without a
    /// key are dropped.
    pub fn record(&self, header: &BatchHeader, record: &Seen) -> bool {
        if header.is_control() || record.offset > self.map.latest() {
            return true;
        }
        let Some(key) = record.key else { return false };
        let is_latest = self.map.get(key).is_none_or(|latest| record.offset >= latest);
        is_latest && (record.has_value || !self.is_over(header))
    }

    /// Whether the batch's delete horizon has passed, so that its tombstones or its marker may go.
    fn is_over(&self, header: &BatchHeader) -> bool {
        !self.is_dirty(header) && header.delete_horizon().is_some_and(self.has_passed)
    }

    /// Whether this replica has not compacted the batch yet. A delete horizon in it was then set by another replica or
    /// by a client. It does not count, because readers may have got the deleted values here only a moment ago.
    fn is_dirty(&self, header: &BatchHeader) -> bool {
        header.last_offset() >= self.first_dirty
    }

    /// How to set the delete horizon of a batch. The time of a tombstone begins only in the round that maps it, and so
    /// removes the old values.
    pub fn filter(&self, header: &BatchHeader, batch_retention: BatchRetention, horizon: Timestamp) -> Filter {
        let is_due =
            header.last_offset() <= self.map.latest() && (self.is_dirty(header) || batch_retention.idle_marker);
        Filter {
            horizon: is_due.then_some(horizon),
            keeps_horizon: !self.is_dirty(header),
            idle_marker: batch_retention.idle_marker,
        }
    }

    /// Whether this batch must stay because it holds the producer's last sequence number or, if there is none, its last
    /// epoch.
    fn is_last_of_producer(&self, header: &BatchHeader) -> bool {
        let known = self.producers.get(&header.producer_id);
        let last = known.filter(|_| header.has_producer_id());
        last.is_some_and(|last| match last.data_offset {
            Some(offset) => header.last_offset() == offset,
            None => header.is_control() && header.producer_epoch == last.epoch,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use ottla_records::batch::Batch;
    use ottla_records::build::{BatchBuilder, BatchSpec};
    use ottla_records::compress::Compression;
    use ottla_records::seen::hash;

    const NOW: Timestamp = 1_000;

    /// A batch of producer 7 with offsets 10, 11 and 12: a value, a tombstone, and a record without a key.
    fn batch() -> bytes::Bytes {
        let mut builder = BatchBuilder::new(BatchSpec {
            base_offset: 10,
            producer_id: 7,
            producer_epoch: 3,
            ..BatchSpec::default()
        });
        builder.push(1, Some(b"k"), Some(b"v"), &[]);
        builder.push(1, Some(b"gone"), None, &[]);
        builder.push(1, None, Some(b"v"), &[]);
        builder.finish(Compression::NONE)
    }

    fn map(entries: &[(&[u8], Offset)], latest: Offset) -> OffsetMap {
        let mut map = OffsetMap::new(1_000, 0.9, 100);
        for (key, offset) in entries {
            map.put(hash(key), *offset);
        }
        map.set_latest(latest);
        map
    }

    #[test]
    fn the_latest_record_of_each_key_is_kept() {
        for (case, entries, latest, horizon, kept) in [
            ("no key was seen", &[][..], 99, None, &[10, 11][..]),
            (
                "both are the latest",
                &[(&b"k"[..], 10), (b"gone", 11)],
                99,
                None,
                &[10, 11],
            ),
            ("a later value", &[(b"k", 50)], 99, None, &[11]),
            ("a later tombstone", &[(b"gone", 50)], 99, None, &[10]),
            ("beyond the map", &[(b"k", 50)], 9, None, &[10, 11, 12]),
            ("half beyond the map", &[], 10, None, &[10, 11, 12]),
            ("the horizon is to come", &[], 99, Some(NOW + 1), &[10, 11]),
            ("the horizon is here", &[], 99, Some(NOW), &[10]),
        ] {
            let map = map(entries, latest);
            let round = Round {
                first_dirty: 13,
                map: &map,
                producers: &HashMap::new(),
                high_watermark: 500,
                has_passed: &|horizon| horizon <= NOW,
            };
            let bytes = batch();
            let batch = Batch::parse(&bytes).unwrap();
            let mut header = batch.header;
            header.set_delete_horizon(horizon);
            let mut found = Vec::new();
            let visit = |record: &Seen| {
                if round.record(&header, record) {
                    found.push(record.offset);
                }
                true
            };
            batch.scan_records(visit).unwrap();
            assert_eq!(found, kept, "{case}");
        }
    }

    #[test]
    fn compaction_keeps_an_empty_batch_for_its_producer_state_or_its_last_offset() {
        let last = |data_offset, epoch| HashMap::from([(7, LastBatch { data_offset, epoch })]);
        for (case, producers, control, high_watermark, stays) in [
            ("a producer nobody knows", HashMap::new(), false, 500, false),
            ("its last batch", last(Some(12), 3), false, 500, true),
            ("not its last batch", last(Some(15), 3), false, 500, false),
            ("its last marker", last(None, 3), true, 500, true),
            ("a marker of an older epoch", last(None, 4), true, 500, false),
            ("data before its last marker", last(None, 3), false, 500, false),
            ("the last committed batch", HashMap::new(), false, 13, true),
        ] {
            let mut header = Batch::parse(&batch()).unwrap().header;
            header.set_control(control);
            let map = map(&[], 99);
            let round = Round {
                first_dirty: 13,
                map: &map,
                producers: &producers,
                high_watermark,
                has_passed: &|horizon| horizon <= NOW,
            };
            assert_eq!(round.batch(&header, false).stays, stays, "{case}");
        }
    }

    #[test]
    fn transaction_markers_wait_for_a_delete_horizon_but_aborted_records_do_not() {
        for (case, control, discarded, horizon, drops_records, idle_marker) in [
            ("data", false, false, None, false, false),
            ("aborted data", false, true, None, true, false),
            ("a marker that is needed", true, false, Some(0), false, false),
            ("an idle marker", true, true, None, false, true),
            ("before its horizon", true, true, Some(NOW + 1), false, true),
            ("at its horizon", true, true, Some(NOW), true, true),
        ] {
            let mut header = Batch::parse(&batch()).unwrap().header;
            header.set_control(control);
            header.set_delete_horizon(horizon);
            let map = map(&[], 99);
            let round = Round {
                first_dirty: 13,
                map: &map,
                producers: &HashMap::new(),
                high_watermark: 500,
                has_passed: &|horizon| horizon <= NOW,
            };
            let batch_retention = BatchRetention {
                drops_records,
                stays: false,
                idle_marker,
            };
            assert_eq!(round.batch(&header, discarded), batch_retention, "{case}");
        }
    }
}
