//! Reads the records in a batch, either completely or only the fields that validation needs.
//!
//! A record consists of: length, one byte of attributes, timestamp delta, offset delta, key, value, number of headers,
//! and the headers as pairs of key and value. The numbers are zigzag varints. Each key and value has its length in
//! front, and -1 means null.

use crate::varint::{Source, Stream};
use ottla_types::{Offset, Timestamp};
use std::io::BufRead;

/// Why the records of a batch cannot be read.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum RecordFault {
    /// The bytes are not valid records.
    #[error("Found invalid record structure")]
    Malformed,
    /// The batch contains fewer records than its header says.
    #[error("Incorrect declared batch size, premature EOF reached")]
    TooFew,
    /// There are bytes after the last record.
    #[error("Incorrect declared batch size, records still remaining in file")]
    TooMany,
    /// The records cannot be decompressed, or they exceed the limit.
    #[error("Failed to decompress record stream")]
    Decompression,
}

/// A record. Its data belongs to the batch or to the decompressed buffer.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Record<'a> {
    /// Unused by Kafka, and normally 0.
    pub attributes: i8,
    /// The offset in the partition, not the delta that is stored.
    pub offset: Offset,
    pub timestamp: Timestamp,
    pub key: Option<&'a [u8]>,
    /// `None` makes the record a tombstone in a compacted topic.
    pub value: Option<&'a [u8]>,
    /// Number of headers. `headers` returns them.
    pub header_count: u32,
    header_bytes: &'a [u8],
}

impl<'a> Record<'a> {
    /// Key and value of each header, in order.
    pub fn headers(&self) -> impl Iterator<Item = (&'a [u8], Option<&'a [u8]>)> {
        decode_headers(self.header_bytes).take(self.header_count as usize)
    }

    /// The headers as they are stored, without their number. `decode_headers` reads them.
    pub fn encoded_headers(&self) -> &'a [u8] {
        self.header_bytes
    }
}

/// Returns the key and the value of each header in `Record::encoded_headers`.
pub fn decode_headers(mut encoded: &[u8]) -> impl Iterator<Item = (&[u8], Option<&[u8]>)> {
    std::iter::from_fn(move || Some((nullable(&mut encoded)??, nullable(&mut encoded)?)))
}

/// Fields of a record that validation needs. Keys and values are skipped.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Skimmed {
    pub attributes: i8,
    pub timestamp_delta: i64,
    pub offset_delta: i32,
    /// -1 if the key is null. The same goes for `value_size`.
    pub key_size: i32,
    pub value_size: i32,
}

/// Skips one record. Its length must be exact, because consumers rely on it.
#[inline(always)]
pub fn skim(source: &mut (impl Source + ?Sized)) -> Option<Skimmed> {
    skim_if(source, |_| true)
}

/// Reads no further than the length of the record, unless `fits` accepts that.
#[inline(always)]
fn skim_if(source: &mut (impl Source + ?Sized), mut fits: impl FnMut(u64) -> bool) -> Option<Skimmed> {
    let length = u64::try_from(source.varint()?).ok().filter(|length| fits(*length))?;
    let start = source.taken();
    let attributes = source.byte()? as i8;
    let timestamp_delta = source.varlong()?;
    let offset_delta = source.varint()?;
    let key_size = skip_nullable(source)?;
    let value_size = skip_nullable(source)?;
    let headers = source.varint()?;
    if headers < 0 {
        return None;
    }
    for _ in 0..headers {
        let key = source.varint()?;
        source.skip(usize::try_from(key).ok()?)?;
        skip_nullable(source)?;
    }
    let whole = source.taken().wrapping_sub(start) == length;
    whole.then_some(Skimmed {
        attributes,
        timestamp_delta,
        offset_delta,
        key_size,
        value_size,
    })
}

/// Like `skim_if`, for compressed batches. Most records are completely in the decompressed window, where reading them
/// is faster.
pub(crate) fn skim_stream(stream: &mut Stream<impl BufRead>, mut fits: impl FnMut(u64) -> bool) -> Option<Skimmed> {
    let window = stream.window()?;
    let mut rest = window;
    match skim_if(&mut rest, &mut fits) {
        Some(record) => {
            let size = window.len() - rest.len();
            stream.consume(size);
            Some(record)
        }
        // The record crosses the end of the window, or is invalid. Read it piece by piece to find out.
        None => skim_if(stream, fits),
    }
}

/// Reads the first record in `bytes`, and moves `bytes` past it.
pub fn read_record<'a>(bytes: &mut &'a [u8], base_offset: Offset, base_timestamp: Timestamp) -> Option<Record<'a>> {
    let length = usize::try_from(bytes.varint()?).ok()?;
    let (mut body, rest) = bytes.split_at_checked(length)?;
    *bytes = rest;
    let attributes = body.byte()? as i8;
    let timestamp = base_timestamp.wrapping_add(body.varlong()?);
    let offset = base_offset.wrapping_add(i64::from(body.varint()?));
    let key = nullable(&mut body)?;
    let value = nullable(&mut body)?;
    let header_count = u32::try_from(body.varint()?).ok()?;
    let header_bytes = body;
    for _ in 0..header_count {
        nullable(&mut body)??;
        nullable(&mut body)?;
    }
    body.is_empty().then_some(Record {
        attributes,
        offset,
        timestamp,
        key,
        value,
        header_count,
        header_bytes,
    })
}

/// Reads bytes with their length in front. Returns `Some(None)` for null, and `None` if they are malformed.
fn nullable<'a>(bytes: &mut &'a [u8]) -> Option<Option<&'a [u8]>> {
    let length = bytes.varint()?;
    if length < 0 {
        return Some(None);
    }
    let (taken, rest) = bytes.split_at_checked(usize::try_from(length).ok()?)?;
    *bytes = rest;
    Some(Some(taken))
}

/// Skips bytes with their length in front, and returns that length. It is negative for null.
#[inline(always)]
fn skip_nullable(source: &mut (impl Source + ?Sized)) -> Option<i32> {
    let length = source.varint()?;
    if let Ok(length) = usize::try_from(length) {
        source.skip(length)?;
    }
    Some(length)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::varint::{put_nullable, put_varint, put_varlong};
    use ottla_types::seeded::SeededRandom;
    use std::io::{BufReader, Read, Result};

    impl Record<'_> {
        /// Encodes the record for a batch with this base offset and timestamp. `scratch` is a reusable buffer.
        fn write_to(&self, base: (Offset, Timestamp), scratch: &mut Vec<u8>, out: &mut Vec<u8>) {
            scratch.clear();
            scratch.push(0);
            put_varlong(scratch, self.timestamp.wrapping_sub(base.1));
            put_varint(scratch, self.offset.wrapping_sub(base.0) as i32);
            put_nullable(scratch, self.key);
            put_nullable(scratch, self.value);
            put_varint(scratch, self.header_count as i32);
            scratch.extend_from_slice(self.header_bytes);
            put_varint(out, scratch.len() as i32);
            out.extend_from_slice(scratch);
        }
    }

    fn records(random: &mut SeededRandom) -> Vec<u8> {
        let (mut out, mut scratch) = (Vec::new(), Vec::new());
        for offset in 0..random.index(6) as i64 {
            let text = [7; 200];
            let mut header_bytes = Vec::new();
            let header_count = random.index(3) as u32;
            for _ in 0..header_count {
                put_nullable(&mut header_bytes, Some(&text[..random.index(5)]));
                put_nullable(
                    &mut header_bytes,
                    Some(&text[..random.index(80)]).filter(|text| text.len() > 9),
                );
            }
            let record = Record {
                attributes: 0,
                offset,
                timestamp: 1 << random.index(60),
                key: Some(&text[..random.index(20)]).filter(|text| text.len() > 3),
                value: Some(&text[..random.index(200)]),
                header_count,
                header_bytes: &header_bytes,
            };
            record.write_to((0, 0), &mut scratch, &mut out);
        }
        out
    }

    fn spoil(random: &mut SeededRandom, bytes: &mut Vec<u8>) {
        for _ in 0..random.index(4) {
            let at = random.index(bytes.len());
            match random.index(4) {
                0 => bytes.truncate(at),
                1 => bytes.insert(at, [0, 1, 0x7f, 0x80, 0xff][random.index(5)]),
                _ => bytes
                    .iter_mut()
                    .skip(at)
                    .take(1)
                    .for_each(|byte| *byte = random.index(256) as u8),
            }
        }
    }

    /// A decompressor that returns its data, and then reports an error if the flag is set.
    struct Decompressor<'a>(&'a [u8], bool);

    impl Read for Decompressor<'_> {
        fn read(&mut self, into: &mut [u8]) -> Result<usize> {
            if self.0.is_empty() && self.1 {
                Err(std::io::Error::other("it does not add up"))
            } else {
                self.0.read(into)
            }
        }
    }

    #[test]
    fn a_record_that_does_not_fit_is_not_decompressed() {
        let announces_63_bytes = [&[126][..], &[0; 63]].concat();
        let mut stream = Stream::new(BufReader::with_capacity(8, &announces_63_bytes[..]));
        assert_eq!(skim_stream(&mut stream, |length| length < 63), None);
        assert_eq!(stream.taken(), 1);
    }

    #[test]
    fn record_validation_does_not_depend_on_buffer_boundaries() {
        let mut random = SeededRandom(0x9e37_79b9);
        let mut found = [0; 2];
        for round in 0..20_000 {
            let mut bytes = records(&mut random);
            spoil(&mut random, &mut bytes);
            let window = 1 + random.index(300);
            let fails = random.index(2) == 1;
            let stream = || Stream::new(BufReader::with_capacity(window, Decompressor(&bytes, fails)));
            let (mut quick, mut plain) = (stream(), stream());
            loop {
                let judged = skim_stream(&mut quick, |_| true);
                let expected = skim(&mut plain);
                assert_eq!(judged, expected, "round {round}, windows of {window}: {bytes:?}");
                assert_eq!(
                    quick.taken(),
                    plain.taken(),
                    "round {round}, windows of {window}: {bytes:?}"
                );
                assert_eq!(quick.failure.is_some(), plain.failure.is_some(), "round {round}");
                found[usize::from(judged.is_some())] += 1;
                if judged.is_none() {
                    break;
                }
            }
        }
        assert!(found.iter().all(|count| *count > 10_000), "{found:?}");
    }
}
