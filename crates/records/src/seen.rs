//! Reads and copies records in small pieces, because a batch of a megabyte can decompress to gigabytes.

use crate::batch::Batch;
use crate::compress::{Codec, decompressor};
use crate::reader::RecordFault;
use crate::varint::{Source, Stream, put_varint, put_varlong};
use ottla_types::{Offset, Timestamp};
use sha2::{Digest, Sha256};
use std::io::{BufReader, Write};

/// Half of a key's SHA-256. It is not feasible to make two keys with the same hash, so one key cannot hide another one.
pub type KeyHash = (u64, u64);

/// Fields of a record whose key and value may be too large for memory.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Seen {
    pub offset: Offset,
    pub timestamp: Timestamp,
    /// `None` if the key is null.
    pub key: Option<KeyHash>,
    /// `false` for a tombstone.
    pub has_value: bool,
}

/// Buffer size of a decompressor.
const WINDOW: usize = 64 * 1024;

impl Batch<'_> {
    /// Calls `visit` for each record, of any size, until it returns `false`.
    pub fn scan_records(&self, mut visit: impl FnMut(&Seen) -> bool) -> Result<(), RecordFault> {
        let header = &self.header;
        self.stream(|source| {
            for _ in 0..header.count {
                let mut seen = see(source, (header.base_offset, header.base_timestamp))?;
                // As in Kafka, an uncompressed batch is stored with any offset deltas that the client has sent.
                seen.offset = seen.offset.min(header.last_offset()).max(header.base_offset);
                if header.is_log_append_time() {
                    seen.timestamp = header.max_timestamp;
                }
                if !visit(&seen) {
                    return Some(());
                }
            }
            source.byte().is_none().then_some(())
        })
    }

    /// Calls `walk` with a source of the decompressed records. `walk` returns `None` if they are invalid.
    pub fn stream<T>(&self, walk: impl FnOnce(&mut dyn Source) -> Option<T>) -> Result<T, RecordFault> {
        let codec = self.header.codec().ok_or(RecordFault::Decompression)?;
        if codec == Codec::None {
            return walk(&mut &*self.body).ok_or(RecordFault::Malformed);
        }
        let plain = decompressor(codec, self.body).map_err(|_| RecordFault::Decompression)?;
        let mut stream = Stream::new(BufReader::with_capacity(WINDOW, plain));
        let walked = walk(&mut stream);
        // A failure after the last record does not count. Kafka stores such batches, for example gzip with trailing
        // zeros.
        walked.ok_or(match stream.failure {
            Some(_) => RecordFault::Decompression,
            None => RecordFault::Malformed,
        })
    }
}

/// Reads the next record. `base` contains the base offset and the base timestamp of the batch.
fn see(source: &mut dyn Source, base: (Offset, Timestamp)) -> Option<Seen> {
    let length = u64::try_from(source.varint()?).ok()?;
    let start = source.taken();
    source.byte()?;
    let timestamp = base.1.wrapping_add(source.varlong()?);
    let offset = base.0.wrapping_add(i64::from(source.varint()?));
    let key = match usize::try_from(source.varint()?) {
        Ok(size) => Some(hash_next(source, size)?),
        Err(_) => None,
    };
    let has_value = source.varint()? >= 0;
    // Skip the value and the headers.
    let rest = length.checked_sub(source.taken().wrapping_sub(start))?;
    source.skip(usize::try_from(rest).ok()?)?;
    Some(Seen {
        offset,
        timestamp,
        key,
        has_value,
    })
}

fn hash_next(source: &mut dyn Source, size: usize) -> Option<KeyHash> {
    let mut hasher = Sha256::new();
    source.read_in_pieces(size, &mut |piece| hasher.update(piece))?;
    Some(halved(&hasher.finalize()))
}

/// The hash that `Seen::key` has for a record with this key.
pub fn hash(key: &[u8]) -> KeyHash {
    halved(&Sha256::digest(key))
}

fn halved(digest: &[u8]) -> KeyHash {
    let half = |from: usize| {
        let bytes = digest.get(from..).and_then(|rest| rest.first_chunk::<8>());
        bytes.map_or(0, |bytes| u64::from_be_bytes(*bytes))
    };
    (half(0), half(8))
}

/// Copies the next record, of any size. `deltas` converts its timestamp and offset deltas. `scratch` is a reusable
/// buffer, because a batch can contain millions of records.
pub fn copy(
    source: &mut dyn Source,
    out: &mut impl Write,
    scratch: &mut Vec<u8>,
    deltas: impl FnOnce(i64, i32) -> (i64, i32),
) -> Option<()> {
    let length = u64::try_from(source.varint()?).ok()?;
    let start = source.taken();
    let attributes = source.byte()?;
    let (timestamp_delta, offset_delta) = deltas(source.varlong()?, source.varint()?);
    let rest = length.checked_sub(source.taken().wrapping_sub(start))?;
    // Only the deltas change. Key, value and headers are copied without being parsed.
    let rest = usize::try_from(rest).ok()?;
    scratch.clear();
    scratch.push(attributes);
    put_varlong(scratch, timestamp_delta);
    put_varint(scratch, offset_delta);
    // The length is written before the fields, but it depends on their size.
    let size = scratch.len();
    put_varint(scratch, i32::try_from(size + rest).ok()?);
    let (fields, length) = scratch.split_at_checked(size)?;
    let mut written = out.write_all(length).and_then(|()| out.write_all(fields));
    source.read_in_pieces(rest, &mut |piece| {
        if written.is_ok() {
            written = out.write_all(piece);
        }
    })?;
    written.ok()
}
