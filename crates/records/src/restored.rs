//! Prepares batches of another cluster for a leader that keeps their offsets: for `ottla restore` and `ottla mirror`.

use crate::batch::Batch;
use crate::header::{BatchHeader, MAGIC};
use crate::retain::emptied;
use ottla_types::{NO_PRODUCER_ID, NO_TIMESTAMP, Offset, ProducerId};
use std::ops::Range;

/// Restored batches have producer ids from here on. A controller counts up from 0, so no new producer gets one of them,
/// and is taken for a duplicate or continues an old transaction.
pub const FIRST_RESTORED_PRODUCER_ID: ProducerId = 1 << 62;
/// No cluster hands out as many producer ids.
const IDS_PER_CLUSTER: ProducerId = 1 << 48;
/// The most offsets that one batch can cover.
const MAX_BATCH_OFFSETS: i64 = i32::MAX as i64;
/// A longer gap comes from a damaged offset. This one takes 4 MB of empty batches.
pub const MAX_GAP: i64 = MAX_BATCH_OFFSETS << 16;

/// Adds an intact batch to `records`, which end at the offset `end`. The gap before it must be at most `MAX_GAP`.
pub fn push(records: &mut Vec<u8>, end: Offset, batch: &Batch<'_>) -> BatchHeader {
    fill(records, end..batch.header.base_offset);
    let header = header_of(batch);
    records.extend_from_slice(&header.to_bytes());
    records.extend_from_slice(batch.body);
    header
}

/// Adds empty batches that cover these offsets. Compaction leaves such batches, too, so all clients skip them.
pub fn fill(records: &mut Vec<u8>, gap: Range<Offset>) {
    for base_offset in gap.clone().step_by(MAX_BATCH_OFFSETS as usize) {
        let header = BatchHeader {
            base_offset,
            length: 0,
            leader_epoch: -1,
            magic: MAGIC,
            crc: 0,
            attributes: 0,
            last_offset_delta: ((gap.end - base_offset).min(MAX_BATCH_OFFSETS) - 1) as i32,
            base_timestamp: NO_TIMESTAMP,
            max_timestamp: NO_TIMESTAMP,
            producer_id: NO_PRODUCER_ID,
            producer_epoch: -1,
            base_sequence: -1,
            count: 0,
        };
        records.extend_from_slice(&emptied(&header).to_bytes());
    }
}

/// The header that an intact batch gets in the new cluster.
pub fn header_of(batch: &Batch<'_>) -> BatchHeader {
    let mut header = batch.header;
    if header.has_producer_id() {
        header.producer_id = producer_id(header.producer_id);
        header.crc = crc32c::crc32c_append(header.crc_of_fields(), batch.body);
    }
    header
}

/// The id that a producer has in the new cluster.
pub fn producer_id(id: ProducerId) -> ProducerId {
    // Ids from an earlier restore move on, so that they stay apart from those of the cluster that had them.
    let step = if id < FIRST_RESTORED_PRODUCER_ID {
        0
    } else {
        IDS_PER_CLUSTER
    };
    (id.wrapping_add(step) & ProducerId::MAX) | FIRST_RESTORED_PRODUCER_ID
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::batches;

    #[test]
    fn empty_batches_cover_a_gap_of_any_length() {
        for (gap, count) in [
            (5..5, 0),
            (5..6, 1),
            (5..5 + MAX_BATCH_OFFSETS, 1),
            (5..5_000_000_000, 3),
        ] {
            let mut records = Vec::new();
            fill(&mut records, gap.clone());
            let mut end = gap.start;
            for batch in batches(&records) {
                assert!(batch.is_intact() && batch.header.is_plausible(end) && batch.header.count == 0);
                assert_eq!(batch.header.base_offset, end);
                end = batch.header.next_offset();
            }
            assert_eq!((end, batches(&records).count()), (gap.end, count));
        }
    }
}
