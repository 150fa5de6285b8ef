//! Builds batches to produce, and reads whole partitions as a client.

use crate::support::client::Client;
use bytes::Bytes;
use ottla_messages::writer::Records;
use ottla_records::batch::batches;
use ottla_records::build::{BatchBuilder, BatchSpec};
use ottla_records::compress::{Codec, Compression};
use ottla_records::control::ControlType;
use ottla_records::header::{CRC_START, HEADER_SIZE};
use ottla_records::reader::read_record;
use std::collections::HashSet;
use std::io;

/// Timestamp of the first record of each batch. The next records follow at intervals of a millisecond.
pub const FIRST_TIMESTAMP: i64 = 1_700_000_000_000;

/// An uncompressed batch whose records all start with `name` and have `size` bytes each.
pub fn batch(name: &str, records: usize, size: usize, spec: BatchSpec) -> Bytes {
    let mut builder = BatchBuilder::new(spec);
    for index in 0..records {
        let mut value = format!("{name}/{index}/").into_bytes();
        value.resize(size.max(value.len()), b'.');
        let time = FIRST_TIMESTAMP + index as i64;
        builder.push(time, Some(name.as_bytes()), Some(&value), &[]);
    }
    builder.finish(Compression::of(Codec::None))
}

/// Like `batch`, from a producer without an id.
pub fn plain_batch(name: &str, records: usize, size: usize) -> Bytes {
    batch(name, records, size, BatchSpec::default())
}

/// A batch header with the sequence number of an idempotent producer.
pub fn numbered((producer_id, producer_epoch): (i64, i16), base_sequence: i32) -> BatchSpec {
    BatchSpec {
        producer_id,
        producer_epoch,
        base_sequence,
        ..BatchSpec::default()
    }
}

/// A batch as read from a log: its offsets, and everything that a broker must not change.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Stored {
    pub base_offset: i64,
    pub next_offset: i64,
    pub content: Bytes,
}

/// The part of a batch that its checksum covers.
pub fn content(batch: &Bytes) -> Bytes {
    batch.slice(CRC_START..)
}

/// Offset, key and value of a record.
pub type Record = (i64, Vec<u8>, Option<Vec<u8>>);

/// The records of a batch that is not compressed.
pub fn records_of(base_offset: i64, content: &[u8]) -> Vec<Record> {
    let (fields, mut body) = content.split_at(HEADER_SIZE - CRC_START);
    let mut found = Vec::new();
    while let Some(record) = read_record(&mut body, base_offset, 0) {
        let key = record.key.unwrap_or_default().to_vec();
        found.push((record.offset, key, record.value.map(<[u8]>::to_vec)));
    }
    assert_eq!(
        fields.last().map(|count| usize::from(*count)),
        Some(found.len()),
        "not as many as it says"
    );
    found
}

/// A partition from its first offset to its end.
#[derive(Debug)]
pub struct Read {
    pub start: i64,
    pub end: i64,
    pub batches: Vec<Stored>,
}

/// Keys of all records that a consumer with `read_committed` sees, in order.
pub fn read_committed(client: &mut Client, topic: &str, partition: i32) -> io::Result<Vec<String>> {
    let end = client.stable_offset(topic, partition)?;
    let mut at = 0;
    let mut seen = Vec::new();
    while at < end {
        let data = client.fetch_committed(topic, partition, at)?;
        let Some(Records::Bytes(bytes)) = data.records else {
            return Err(io::Error::other("a Fetch without records"));
        };
        let mut aborted = data.aborted_transactions.unwrap_or_default();
        aborted.sort_by_key(|transaction| transaction.first_offset);
        let mut aborted = aborted.into_iter().peekable();
        let mut skipped = HashSet::new();
        for batch in batches(&bytes) {
            let header = &batch.header;
            while let Some(begun) = aborted.next_if(|begun| begun.first_offset <= header.base_offset) {
                skipped.insert(begun.producer_id);
            }
            if ControlType::read(&batch) == Some(ControlType::Abort) {
                skipped.remove(&header.producer_id);
            }
            let is_skipped = header.is_control() || header.is_transactional() && skipped.contains(&header.producer_id);
            if !is_skipped {
                let records = batch.for_each_record(1 << 20, |record| {
                    seen.push(String::from_utf8_lossy(record.key.unwrap_or_default()).into_owned());
                    true
                });
                records.map_err(|fault| io::Error::other(fault.to_string()))?;
            }
            at = header.next_offset();
        }
    }
    Ok(seen)
}

/// Reads a partition to its end. Error codes of the broker become errors.
pub fn read_all(client: &mut Client, topic: &str, partition: i32) -> io::Result<Read> {
    let offset = |(code, offset): (i16, i64)| match code {
        0 => Ok(offset),
        _ => Err(io::Error::other(format!(
            "ListOffsets {topic}-{partition}: error {code}"
        ))),
    };
    let start = offset(client.offset_for(topic, partition, -2)?)?;
    let end = offset(client.offset_for(topic, partition, -1)?)?;
    let mut at = start;
    let mut found = Vec::new();
    while at < end {
        let data = client.fetch(topic, partition, at)?;
        if data.error_code != 0 {
            let code = data.error_code;
            return Err(io::Error::other(format!(
                "Fetch {topic}-{partition} at {at}: error {code}"
            )));
        }
        let Some(Records::Bytes(bytes)) = data.records else {
            return Err(io::Error::other("a Fetch without records"));
        };
        let mut position = 0;
        let before = at;
        for batch in batches(&bytes) {
            let stored = Stored {
                base_offset: batch.header.base_offset,
                next_offset: batch.header.next_offset(),
                content: bytes.slice(position + CRC_START..position + batch.size()),
            };
            position += batch.size();
            if !batch.is_intact() {
                return Err(io::Error::other(format!(
                    "{topic}-{partition}: a wrong checksum at {at}"
                )));
            }
            at = stored.next_offset;
            found.push(stored);
        }
        if at == before {
            return Err(io::Error::other(format!(
                "{topic}-{partition}: nothing at {at}, the end is {end}"
            )));
        }
    }
    Ok(Read {
        start,
        end,
        batches: found,
    })
}
