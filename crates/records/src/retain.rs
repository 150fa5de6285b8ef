//! Removes records from a batch for compaction. The offsets, sequence numbers and epochs of the remaining records do
//! not change.
//!
//! Compaction removes a tombstone in two passes (KIP-534). The first one keeps it and writes a delete horizon into the
//! batch. A pass after that time removes it.

use crate::batch::Batch;
use crate::compress::{Codec, Compression, Packer};
use crate::header::{BatchHeader, HEADER_SIZE, LOG_OVERHEAD};
use crate::reader::RecordFault;
use crate::seen;
use crate::seen::Seen;
use ottla_types::{NO_TIMESTAMP, Timestamp};
use std::io::BufWriter;

/// Result of compacting a batch.
#[derive(Debug, PartialEq, Eq)]
pub enum Left {
    /// The batch does not change.
    Everything,
    /// The batch is replaced by this header and body.
    Part(BatchHeader, Vec<u8>),
    /// No records remain.
    Nothing,
}

/// How a batch is filtered.
#[derive(Clone, Copy, Debug)]
pub struct Filter {
    /// The delete horizon for tombstones that do not have one yet; `None` if it is too early for that.
    pub horizon: Option<Timestamp>,
    /// Whether a delete horizon that the batch already has stays.
    pub keeps_horizon: bool,
    /// The batch contains a transaction marker, and no records of its transaction remain. The marker then also gets a
    /// delete horizon.
    pub idle_marker: bool,
}

/// Maximum size of decompressed records that are kept in memory. Larger ones are decompressed a second time for the
/// copy.
const HELD: usize = 16 << 20;

impl Filter {
    /// Keeps the records for which `keep` returns `true`. It is called once for each record, in order.
    pub fn apply(&self, batch: &Batch<'_>, mut keep: impl FnMut(&Seen) -> bool) -> Result<Left, RecordFault> {
        let plain = batch.plain_body(HELD);
        let mut records = *batch;
        if let Ok(plain) = &plain {
            records.header.set_codec(Codec::None);
            records.body = plain;
        }
        // First pass: decide about each record. The new header depends on all decisions, so copying is a second pass.
        let mut kept = Marks::default();
        let mut summary = Summary::default();
        records.scan_records(|record| {
            let keeps = keep(record);
            kept.push(keeps);
            if keeps {
                summary.add(record);
            }
            true
        })?;
        let Some(first_timestamp) = summary.first_timestamp else {
            return Ok(Left::Nothing);
        };
        let known = batch.header.delete_horizon().filter(|_| self.keeps_horizon);
        let new_horizon = self
            .horizon
            .filter(|_| known.is_none() && (summary.has_tombstone || self.idle_marker));
        if summary.count == batch.header.count && known.or(new_horizon) == batch.header.delete_horizon() {
            return Ok(Left::Everything);
        }
        let mut header = batch.header;
        header.base_timestamp = first_timestamp;
        header.set_delete_horizon(known.or(new_horizon));
        header.count = summary.count;
        if !header.is_log_append_time() {
            header.max_timestamp = summary.max_timestamp;
        }
        rebuild(&records, &kept, header)
    }
}

/// One bit for each record, because a batch can contain hundreds of millions.
#[derive(Default)]
struct Marks {
    bytes: Vec<u8>,
    count: usize,
}

impl Marks {
    fn push(&mut self, set: bool) {
        if self.count.is_multiple_of(8) {
            self.bytes.push(0);
        }
        if let Some(last) = self.bytes.last_mut() {
            *last |= u8::from(set) << (self.count % 8);
        }
        self.count += 1;
    }

    fn iter(&self) -> impl Iterator<Item = bool> {
        let bits = self
            .bytes
            .iter()
            .flat_map(|byte| (0..8).map(move |bit| byte >> bit & 1 == 1));
        bits.take(self.count)
    }
}

/// Summary of the remaining records.
#[derive(Default)]
struct Summary {
    first_timestamp: Option<Timestamp>,
    max_timestamp: Timestamp,
    count: i32,
    has_tombstone: bool,
}

impl Summary {
    fn add(&mut self, record: &Seen) {
        if self.first_timestamp.is_none() {
            self.first_timestamp = Some(record.timestamp);
            self.max_timestamp = NO_TIMESTAMP;
        }
        self.max_timestamp = self.max_timestamp.max(record.timestamp);
        self.count += 1;
        self.has_tombstone |= !record.has_value;
    }
}

/// Copies the `kept` records into a new body with the same codec. Their timestamp deltas are converted to the base
/// timestamp of the new `header`.
fn rebuild(records: &Batch<'_>, kept: &Marks, mut header: BatchHeader) -> Result<Left, RecordFault> {
    let old = &records.header;
    let time_of = |delta: i64| {
        if old.is_log_append_time() {
            old.max_timestamp
        } else {
            old.base_timestamp.wrapping_add(delta)
        }
    };
    let base = header.base_timestamp;
    let codec = header.codec().unwrap_or(Codec::None);
    let packer = Packer::new(Compression::of(codec)).map_err(|_| RecordFault::Decompression)?;
    // Records are small, and compression is more efficient with larger writes.
    let mut out = BufWriter::with_capacity(PIECE, packer);
    let mut scratch = Vec::new();
    records.stream(|source| {
        for keeps in kept.iter() {
            if keeps {
                seen::copy(source, &mut out, &mut scratch, |time, offset| {
                    (time_of(time).wrapping_sub(base), offset)
                })?
            } else {
                let length = source.varint()?;
                source.skip(usize::try_from(length).ok()?)?;
            }
        }
        Some(())
    })?;
    let packed = out.into_inner().map_err(|error| error.into_error());
    let body = packed.and_then(Packer::finish);
    let body = body.map_err(|_| RecordFault::Decompression)?;
    close(&mut header, &body);
    Ok(Left::Part(header, body))
}

/// Number of bytes that are collected before they are passed to the compressor.
const PIECE: usize = 32 << 10;

/// The header of a batch without records. It still contains the last offset and the producer's last sequence number.
pub fn emptied(header: &BatchHeader) -> BatchHeader {
    let mut header = *header;
    header.set_codec(Codec::None);
    header.set_delete_horizon(None);
    header.base_timestamp = NO_TIMESTAMP;
    header.count = 0;
    close(&mut header, &[]);
    header
}

/// Sets the length and the checksum. All other fields must be final.
fn close(header: &mut BatchHeader, body: &[u8]) {
    header.length = (HEADER_SIZE - LOG_OVERHEAD + body.len()) as i32;
    header.crc = crc32c::crc32c_append(header.crc_of_fields(), body);
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::build::{BatchBuilder, BatchSpec};
    use crate::reader::Record;
    use bytes::Bytes;
    use ottla_types::Offset;

    const FILTER: Filter = Filter {
        keeps_horizon: true,
        horizon: Some(9_000),
        idle_marker: false,
    };

    fn sample(codec: Codec, append_time: Option<Timestamp>) -> Bytes {
        let mut builder = BatchBuilder::new(BatchSpec {
            base_offset: 100,
            leader_epoch: 4,
            producer_id: 7,
            producer_epoch: 2,
            base_sequence: 30,
            append_time,
            ..BatchSpec::default()
        });
        builder.push(1_000, Some(b"a"), Some(b"old"), &[(b"h", Some(b"x")), (b"n", None)]);
        builder.push(3_000, Some(b"b"), Some(b"new"), &[(b"h", Some(b"y"))]);
        builder.push(2_000, Some(b"c"), None, &[]);
        builder.push(2_500, Some(b"d"), Some(b""), &[]);
        builder.finish(Compression::of(codec))
    }

    type Told = (Offset, Timestamp, Option<Vec<u8>>, Option<Vec<u8>>, usize);

    fn seen(batch: &Batch<'_>) -> Vec<Told> {
        let mut seen = Vec::new();
        let add = |record: Record<'_>| {
            seen.push((
                record.offset,
                record.timestamp,
                record.key.map(<[u8]>::to_vec),
                record.value.map(<[u8]>::to_vec),
                record.headers().count(),
            ));
            true
        };
        batch.for_each_record(1 << 20, add).unwrap();
        seen
    }

    #[test]
    fn compaction_does_not_change_the_records_that_it_keeps() {
        for codec in [Codec::None, Codec::Gzip, Codec::Snappy, Codec::Lz4, Codec::Zstd] {
            let bytes = sample(codec, None);
            let batch = Batch::parse(&bytes).unwrap();
            let all = seen(&batch);
            for (case, wanted, horizon, times) in [
                ("the last", vec![103], None, (2_500, 2_500)),
                ("without tombstones", vec![100, 101, 103], None, (1_000, 3_000)),
                ("with a tombstone", vec![101, 102], Some(9_000), (9_000, 3_000)),
                (
                    "all, with a tombstone",
                    vec![100, 101, 102, 103],
                    Some(9_000),
                    (9_000, 3_000),
                ),
            ] {
                let left = FILTER.apply(&batch, |record| wanted.contains(&record.offset)).unwrap();
                let Left::Part(header, body) = left else {
                    panic!("{case}: {left:?}")
                };
                let part = Batch { header, body: &body };
                let (old, new) = (&batch.header, &part.header);
                assert!(part.is_intact() && header.size() == Some(part.size()), "{case}");
                assert_eq!((new.base_timestamp, new.max_timestamp), times, "{case}");
                assert_eq!(
                    (new.delete_horizon(), new.count as usize),
                    (horizon, wanted.len()),
                    "{case}"
                );
                assert_eq!(
                    (new.base_offset, new.last_offset()),
                    (old.base_offset, old.last_offset())
                );
                assert_eq!((new.base_sequence, new.last_sequence()), (30, 33));
                assert_eq!((new.codec(), new.leader_epoch), (Some(codec), 4));
                let expected = all.iter().filter(|seen| wanted.contains(&seen.0)).cloned();
                assert_eq!(seen(&part), expected.collect::<Vec<_>>(), "{case} {codec:?}");
            }
        }
    }

    #[test]
    fn compaction_rewrites_only_batches_that_change() {
        let bytes = sample(Codec::None, None);
        let batch = Batch::parse(&bytes).unwrap();
        assert_eq!(FILTER.apply(&batch, |_| false), Ok(Left::Nothing));
        let Ok(Left::Part(header, body)) = FILTER.apply(&batch, |_| true) else {
            panic!("a tombstone wants a horizon")
        };
        let later = Filter {
            horizon: Some(10_000),
            ..FILTER
        };
        let batch = Batch { header, body: &body };
        assert_eq!(
            later.apply(&batch, |_| true),
            Ok(Left::Everything),
            "the first horizon counts"
        );
        let Ok(Left::Part(header, _)) = later.apply(&batch, |record| record.has_value) else {
            panic!("a record went")
        };
        assert_eq!((header.delete_horizon(), header.max_timestamp), (Some(9_000), 3_000));
    }

    #[test]
    fn compaction_preserves_the_log_append_time() {
        let bytes = sample(Codec::Lz4, Some(5_000));
        let batch = Batch::parse(&bytes).unwrap();
        let Ok(Left::Part(header, body)) = FILTER.apply(&batch, |record| record.offset != 101) else {
            panic!("a record went")
        };
        let part = Batch { header, body: &body };
        assert_eq!(part.header.max_timestamp, 5_000);
        assert!(seen(&part).iter().all(|seen| seen.1 == 5_000));
    }

    #[test]
    fn emptied_batches_keep_their_offsets_and_sequence_numbers() {
        let bytes = sample(Codec::Zstd, None);
        let old = Batch::parse(&bytes).unwrap().header;
        let header = emptied(&old);
        let batch = Batch { header, body: &[] };
        assert!(batch.is_intact() && header.size() == Some(HEADER_SIZE));
        assert_eq!((header.base_offset, header.last_offset(), header.count), (100, 103, 0));
        assert_eq!((header.base_timestamp, header.max_timestamp), (-1, 3_000));
        assert_eq!((header.last_sequence(), header.codec()), (33, Some(Codec::None)));
        assert_eq!(FILTER.apply(&batch, |_| true), Ok(Left::Nothing));
    }

    #[test]
    fn compaction_can_filter_batches_that_exceed_the_memory_limit() {
        let mut builder = BatchBuilder::new(BatchSpec::default());
        let large = vec![0; HELD];
        for key in [b"a", b"b", b"c"] {
            builder.push(1_000, Some(key), Some(&large), &[]);
        }
        let bytes = builder.finish(Compression::of(Codec::Zstd));
        let batch = Batch::parse(&bytes).unwrap();
        assert_eq!(FILTER.apply(&batch, |_| true), Ok(Left::Everything));
        let Ok(Left::Part(header, body)) = FILTER.apply(&batch, |record| record.offset != 1) else {
            panic!("a record went")
        };
        let part = Batch { header, body: &body };
        let mut left = Vec::new();
        part.scan_records(|record| {
            left.push((record.offset, record.key, record.has_value));
            true
        })
        .unwrap();
        assert_eq!(
            left,
            [(0, b"a"), (2, b"c")].map(|(offset, key)| (offset, Some(seen::hash(key)), true))
        );
    }

    #[test]
    fn compaction_ignores_bytes_after_the_compressed_records() {
        for codec in [Codec::Gzip, Codec::Snappy, Codec::Lz4, Codec::Zstd] {
            let bytes = sample(codec, None);
            let batch = Batch::parse(&bytes).unwrap();
            let compact = |body: &[u8]| {
                let mut keeps = [true, false].into_iter().cycle();
                FILTER
                    .apply(
                        &Batch {
                            header: batch.header,
                            body,
                        },
                        |_| keeps.next().unwrap(),
                    )
                    .unwrap()
            };
            for zeros in [3, 16] {
                assert_eq!(
                    compact(&[batch.body, &vec![0; zeros]].concat()),
                    compact(batch.body),
                    "{codec:?}"
                );
            }
        }
    }

    #[test]
    fn compaction_reports_corrupt_batches() {
        let bytes = sample(Codec::Zstd, None);
        let mut batch = Batch::parse(&bytes).unwrap();
        batch.header.count += 1;
        assert_eq!(FILTER.apply(&batch, |_| true), Err(RecordFault::Malformed));
        batch.body = &batch.body[..10];
        assert_eq!(FILTER.apply(&batch, |_| true), Err(RecordFault::Decompression));
    }
}
