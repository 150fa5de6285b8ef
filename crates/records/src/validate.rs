//! Checks a client's batch before the leader appends it. The error codes and messages are the same as in Kafka.
//!
//! The client's bytes are not copied. Offset and leader epoch are not part of the checksum, so only the header is
//! replaced, unless the topic uses another codec.
//!
//! `check_produce` makes the checks that need no topic. `validate` then checks size and checksum, the header, and each
//! record, in this order. The order decides which error a client gets for a batch with several faults.

use crate::batch::{Batch, batches};
use crate::compress::{Codec, Compression, Packer};
use crate::header::{BatchHeader, HEADER_SIZE, LOG_OVERHEAD, MAGIC};
use crate::reader::{RecordFault, Skimmed, skim, skim_stream};
use crate::varint::{Source, Stream};
use crate::{compress, seen};
use bytes::Bytes;
use ottla_types::{ErrorCode, NO_TIMESTAMP, Timestamp};
use std::io::{BufReader, BufWriter, Read, Write};

/// The source of a batch. The topic's limits apply only to clients. Coordinators have their own limits, and must always
/// be able to write.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Origin {
    Client,
    Coordinator,
    /// The metadata quorum, for the metadata log.
    Raft,
}

/// The topic settings that matter for batches.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct BatchRules {
    /// Limit for the whole batch, both as it was received and after recompression.
    pub max_message_bytes: u32,
    /// Limit for each record of a compressed batch.
    pub max_decompressed_bytes: u32,
    /// Whether the broker's time replaces the producer's timestamps. The next two limits then do not apply.
    pub log_append_time: bool,
    pub timestamp_before_max_ms: i64,
    pub timestamp_after_max_ms: i64,
    /// `None` keeps the producer's compression.
    pub compression: Option<Compression>,
    /// Whether every record needs a key.
    pub compacted: bool,
}

/// Why a batch is refused. Kafka sends the message to clients only with record errors; otherwise it is for the log.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Rejection {
    pub code: ErrorCode,
    pub message: String,
    /// The records that caused the refusal (KIP-467). Empty if the batch as a whole is invalid.
    pub records: Vec<RecordError>,
}

/// An invalid record, by its index in the batch.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RecordError {
    pub index: i32,
    pub message: String,
}

impl Rejection {
    pub fn new(code: ErrorCode, message: impl Into<String>) -> Rejection {
        Rejection {
            code,
            message: message.into(),
            records: Vec::new(),
        }
    }

    /// The message for the client. Kafka sends it only together with record errors, and has no policies for records.
    pub fn client_message(&self) -> Option<&str> {
        (!self.records.is_empty() || self.code == ErrorCode::PolicyViolation).then_some(self.message.as_str())
    }
}

/// A valid batch. Offset and leader epoch are still to be set.
#[derive(Clone, Debug)]
pub struct Accepted {
    pub header: BatchHeader,
    /// The records, either as received or recompressed.
    pub body: Bytes,
    /// The broker's timestamp for the Produce response, if the topic uses LogAppendTime.
    pub append_time: Option<Timestamp>,
}

impl Accepted {
    pub fn size(&self) -> u32 {
        (HEADER_SIZE + self.body.len()) as u32
    }

    /// Raises the append time to `earliest`, if the batch has one that is a little earlier. If it is much earlier, the
    /// clock was set back.
    pub fn append_not_before(&mut self, earliest: Timestamp) {
        const MAX_VALIDATION_MS: i64 = 30_000;
        let shortly_before = earliest.saturating_sub(MAX_VALIDATION_MS)..earliest;
        if self.append_time.is_some_and(|time| shortly_before.contains(&time)) {
            let old = self.header;
            (self.append_time, self.header.max_timestamp) = (Some(earliest), earliest);
            self.header.crc = crc_with_new_fields(&old, &self.header, self.body.len());
        }
    }
}

/// Checks the records of a Produce request before any partition is looked up.
pub fn check_produce(version: i16, records: &[u8]) -> Result<(), Rejection> {
    const OLD_FORMAT: &str = "are only allowed to contain record batches with magic version 2";
    let mut walk = batches(records);
    let only = |what: &str| {
        Rejection::new(
            ErrorCode::InvalidRecord,
            format!("Produce requests with version {version} {what}"),
        )
    };
    framed(records)?;
    let Some(first) = walk.next() else {
        return Err(if !is_whole(records) {
            only("must have at least one record batch per partition")
        } else if matches!(records.get(16), Some(0 | 1)) {
            // A message of the old formats may be smaller than the header of a batch.
            only(OLD_FORMAT)
        } else {
            Rejection::new(ErrorCode::CorruptMessage, "the batch is smaller than its header")
        });
    };
    if first.header.magic != MAGIC {
        return Err(only(OLD_FORMAT));
    }
    // Produce v7 was introduced together with zstd (KIP-110).
    if version < 7 && first.header.codec() == Some(Codec::Zstd) {
        let message = format!("Produce requests with version {version} are not allowed to use ZStandard compression");
        return Err(Rejection::new(ErrorCode::UnsupportedCompressionType, message));
    }
    framed(walk.rest())?;
    if walk.next().is_some() {
        return Err(only(
            "are only allowed to contain exactly one record batch per partition",
        ));
    }
    Ok(())
}

/// Whether the first batch is complete.
fn is_whole(records: &[u8]) -> bool {
    let length = records.get(8..12).and_then(|bytes| bytes.first_chunk::<4>());
    let length = length.and_then(|length| usize::try_from(i32::from_be_bytes(*length)).ok());
    length.is_some_and(|length| records.len() >= length.saturating_add(12))
}

/// Checks length and magic number in the same way as Kafka before it parses a batch. If they are invalid, the whole
/// request is refused.
pub fn framed(records: &[u8]) -> Result<(), Rejection> {
    let corrupt = |message: String| Err(Rejection::new(ErrorCode::CorruptMessage, message));
    let Some(length) = records.get(8..12).and_then(|bytes| bytes.first_chunk::<4>()) else {
        return Ok(());
    };
    let length = i32::from_be_bytes(*length);
    // The smallest message of the oldest format has 14 bytes: checksum, magic, attributes and two lengths.
    if length < 14 {
        return corrupt(format!(
            "Record size {length} is less than the minimum record overhead (14)"
        ));
    }
    match records.get(16).map(|magic| *magic as i8) {
        Some(magic) if !(0..=2).contains(&magic) => corrupt(format!("Invalid magic found in record: {magic}")),
        _ => Ok(()),
    }
}

/// Checks a batch. `partition` is the name of the partition, for messages.
pub fn validate(
    records: &Bytes,
    rules: &BatchRules,
    origin: Origin,
    partition: &str,
    now: Timestamp,
) -> Result<Accepted, Rejection> {
    let too_much = || Rejection::new(ErrorCode::UnknownServerError, "validating the batch takes too long");
    validate_within(ANY_WORK, records, rules, origin, partition, now).unwrap_or_else(|| Err(too_much()))
}

/// Work that takes a few milliseconds. Work is measured in the number of bytes that can be decompressed in the same
/// time.
pub const QUICK: u64 = 4 << 20;
/// No limit on the work.
pub const ANY_WORK: u64 = u64::MAX;

/// Like `validate`, but returns `None` if the check needs more work than `max`.
pub fn validate_within(
    max: u64,
    records: &Bytes,
    rules: &BatchRules,
    origin: Origin,
    partition: &str,
    now: Timestamp,
) -> Option<Result<Accepted, Rejection>> {
    match check_rules(max, records, rules, origin, partition, now) {
        Ok(accepted) => Some(Ok(accepted)),
        Err(Halt::Refused(rejection)) => Some(Err(rejection)),
        Err(Halt::TooMuch) => None,
    }
}

/// Why a check has ended early.
enum Halt {
    Refused(Rejection),
    /// The check needs more work than allowed.
    TooMuch,
}

impl From<Rejection> for Halt {
    fn from(rejection: Rejection) -> Halt {
        Halt::Refused(rejection)
    }
}

fn check_rules(
    max: u64,
    records: &Bytes,
    rules: &BatchRules,
    origin: Origin,
    partition: &str,
    now: Timestamp,
) -> Result<Accepted, Halt> {
    framed(records)?;
    let batch = Batch::parse(records)
        .ok_or_else(|| Rejection::new(ErrorCode::InvalidRecord, "Record batch has no batches at all"))?;
    let check = Check {
        batch,
        rules,
        origin,
        partition,
        now,
        max,
    };
    check.envelope()?;
    if batches(&records[batch.size()..]).next().is_some() {
        return Ok(check.refuse("Compressed outer record has more than one batch".into())?);
    }
    check.header()?;
    let body = records.slice(HEADER_SIZE..batch.size());
    check.records(body)
}

/// A batch that is being validated, with everything that the single checks need.
struct Check<'a> {
    batch: Batch<'a>,
    rules: &'a BatchRules,
    origin: Origin,
    partition: &'a str,
    now: Timestamp,
    /// Maximum amount of work.
    max: u64,
}

/// What a single record must satisfy.
enum RecordRule {
    /// The offset deltas are 0, 1, 2 and so on. Consumers would skip other records after a larger one.
    OffsetDeltaIsIndex(i32),
    HasKey,
    TimestampInRange,
    HasCreateTime,
}

/// Result of reading all records.
struct Walk {
    first_timestamp: Timestamp,
    max_timestamp: Timestamp,
    /// Decompressed size of the records.
    size: u64,
}

impl Check<'_> {
    fn refuse<T>(&self, message: String) -> Result<T, Rejection> {
        Err(Rejection::new(ErrorCode::InvalidRecord, message))
    }

    /// Checks the magic number, the base offset, the size and the checksum.
    fn envelope(&self) -> Result<(), Rejection> {
        let header = &self.batch.header;
        let partition = self.partition;
        if header.magic != MAGIC {
            let message = format!("Batches with magic {} cannot be written to {partition}", header.magic);
            return Err(Rejection::new(ErrorCode::UnsupportedForMessageFormat, message));
        }
        if self.origin == Origin::Client && header.base_offset != 0 {
            return self.refuse(format!(
                "The baseOffset of the record batch in the append to {partition} should be 0, but it is {}",
                header.base_offset
            ));
        }
        let size = self.batch.size();
        let limit = self.rules.max_message_bytes;
        if self.origin == Origin::Client && size > limit as usize {
            let message = format!("a batch for {partition} has {size} bytes, which exceeds max.message.bytes={limit}");
            return Err(Rejection::new(ErrorCode::MessageTooLarge, message));
        }
        if !self.batch.is_intact() {
            let message = format!(
                "Record is corrupt (stored crc = {}) in topic partition {partition}.",
                header.crc
            );
            return Err(Rejection::new(ErrorCode::CorruptMessage, message));
        }
        Ok(())
    }

    /// Checks the codec and, for clients, that offsets, record count, flags and sequence number are consistent.
    fn header(&self) -> Result<(), Rejection> {
        let header = &self.batch.header;
        let partition = self.partition;
        if header.codec().is_none() {
            let message = format!("Unknown compression type id: {}", header.attributes & 7);
            return Err(Rejection::new(ErrorCode::UnknownServerError, message));
        }
        if self.origin != Origin::Client {
            return Ok(());
        }
        let (first, last) = (header.base_offset, header.last_offset());
        let count_from_offsets = i64::from(header.last_offset_delta) + 1;
        if count_from_offsets <= 0 {
            return self.refuse(format!(
                "Batch has an invalid offset range: [{first}, {last}] in topic partition {partition}"
            ));
        }
        let count = header.count;
        if count <= 0 {
            return self.refuse(format!(
                "Invalid reported count for record batch: {count} in topic partition {partition}"
            ));
        }
        if count_from_offsets != i64::from(count) {
            return self.refuse(format!(
                "Inconsistent batch offset range [{first}, {last}] and count of records {count} in topic partition {partition}"
            ));
        }
        if header.is_control() {
            return self.refuse(format!(
                "Clients are not allowed to write control records in topic partition {partition}"
            ));
        }
        if header.has_producer_id() && header.base_sequence < 0 {
            return self.refuse(format!(
                "Invalid sequence number {} in record batch with producerId {} in topic partition {partition}",
                header.base_sequence, header.producer_id
            ));
        }
        Ok(())
    }

    /// Checks each record, and then either keeps the client's bytes or recompresses them.
    fn records(&self, body: Bytes) -> Result<Accepted, Halt> {
        let source = self.batch.header.codec().unwrap_or(Codec::None);
        // Uncompressed control batches stay uncompressed, whatever the topic's codec is.
        let target = match self.rules.compression {
            Some(wanted) if !(source == Codec::None && self.batch.header.is_control()) => wanted,
            _ => Compression::of(source),
        };
        let walk = self.walk(source, target.codec)?;
        if source == target.codec {
            return Ok(self.in_place(body, &walk));
        }
        if (walk.size + self.work_on_records()).saturating_mul(target.cost()) > self.max {
            return Err(Halt::TooMuch);
        }
        Ok(self.rebuild(&walk, target)?)
    }

    /// Work that depends only on the number of records.
    fn work_on_records(&self) -> u64 {
        u64::from(self.batch.header.count.unsigned_abs()) * WORK_ON_RECORD
    }

    /// Reads and checks all records.
    fn walk(&self, source: Codec, target: Codec) -> Result<Walk, Halt> {
        let kind = if source == target && source != Codec::None {
            "PartialDefaultRecord"
        } else {
            "DefaultRecord"
        };
        if source == Codec::None {
            let mut rest = self.batch.body;
            let walk = self.walk_with(|| skim(&mut rest), kind)?;
            return if rest.is_empty() {
                Ok(walk)
            } else {
                Err(self.fault(RecordFault::TooMany).into())
            };
        }
        if self.work_on_records() > self.max {
            return Err(Halt::TooMuch);
        }
        // A batch of a megabyte can decompress to gigabytes, so limit the work.
        match self.unpack(source, kind, self.max.min(WALK_LIMIT)) {
            Some(walk) => Ok(walk?),
            None if self.max < WALK_LIMIT => Err(Halt::TooMuch),
            None => Err(self.fault(RecordFault::Decompression).into()),
        }
    }

    /// Decompresses and checks all records. Returns `None` if they exceed the limit.
    fn unpack(&self, source: Codec, kind: &str, limit: u64) -> Option<Result<Walk, Rejection>> {
        let failed = |_| self.fault(RecordFault::Decompression);
        if source == Codec::Lz4 && !compress::suits_java(self.batch.body) {
            return Some(Err(self.fault(RecordFault::Decompression)));
        }
        if source == Codec::Lz4 && compress::has_data_after_empty_block(self.batch.body) {
            return Some(Err(self.fault(RecordFault::Malformed)));
        }
        let plain = match compress::decompressor(source, self.batch.body).map_err(failed) {
            Ok(plain) => plain,
            Err(rejection) => return Some(Err(rejection)),
        };
        let mut stream = Stream::new(BufReader::with_capacity(WINDOW, plain.take(limit)));
        let max = match self.origin {
            Origin::Client => u64::from(self.rules.max_decompressed_bytes),
            _ => u64::MAX,
        };
        let mut length = 0;
        let mut fits = |announced| {
            length = announced;
            length <= max
        };
        let walk = self.walk_with(|| skim_stream(&mut stream, &mut fits), kind);
        if length > max {
            let message = format!("A record has {length} bytes, and max.decompressed.message.bytes is {max}");
            return Some(self.refuse(message));
        }
        // Read to the end before deciding. Some codecs report an error only after the last record.
        let rest = if walk.is_ok() { stream.byte() } else { None };
        let left = stream.input().get_ref().limit();
        if left == 0 {
            return None;
        }
        Some(match (stream.failure, rest) {
            (Some(_), _) => Err(self.fault(RecordFault::Decompression)),
            (None, Some(_)) => Err(self.fault(RecordFault::TooMany)),
            (None, None) => walk.map(|walk| Walk {
                size: limit - left,
                ..walk
            }),
        })
    }

    /// Checks as many records from `next` as the header announces. `kind` is the Java class that Kafka's messages name.
    fn walk_with(&self, mut next: impl FnMut() -> Option<Skimmed>, kind: &str) -> Result<Walk, Rejection> {
        let header = &self.batch.header;
        let mut walk = Walk {
            first_timestamp: NO_TIMESTAMP,
            max_timestamp: NO_TIMESTAMP,
            size: self.batch.body.len() as u64,
        };
        let mut errors = RecordErrors::default();
        for index in 0..header.count {
            let record = next().ok_or_else(|| self.fault(RecordFault::Malformed))?;
            let timestamp = if header.is_log_append_time() {
                header.max_timestamp
            } else {
                header.base_timestamp.wrapping_add(record.timestamp_delta)
            };
            if index == 0 {
                walk.first_timestamp = timestamp;
            }
            walk.max_timestamp = walk.max_timestamp.max(timestamp);
            if let Some(rule) = self.broken_rule(&record, index, timestamp) {
                let sizes = (record.key_size, record.value_size);
                let (code, message) = self.record_error(rule, record.offset_delta, timestamp, sizes, kind);
                errors.push(code, index, message);
                if errors.is_full() {
                    break;
                }
            }
        }
        errors.verdict().map(|()| walk)
    }

    #[inline(always)]
    fn broken_rule(&self, record: &Skimmed, index: i32, timestamp: Timestamp) -> Option<RecordRule> {
        let rules = self.rules;
        if record.offset_delta != index {
            Some(RecordRule::OffsetDeltaIsIndex(index))
        } else if rules.compacted && record.key_size < 0 {
            Some(RecordRule::HasKey)
        } else if self.origin == Origin::Client && !rules.log_append_time && timestamp != NO_TIMESTAMP {
            // Negative for a timestamp in the future.
            let age = self.now.wrapping_sub(timestamp);
            let is_outside = age > rules.timestamp_before_max_ms || age.wrapping_neg() > rules.timestamp_after_max_ms;
            is_outside.then_some(RecordRule::TimestampInRange)
        } else {
            (self.batch.header.is_log_append_time()).then_some(RecordRule::HasCreateTime)
        }
    }

    /// It is not inlined and takes plain numbers, so that valid records do not pay for the messages.
    #[cold]
    #[inline(never)]
    fn record_error(
        &self,
        rule: RecordRule,
        offset_delta: i32,
        timestamp: Timestamp,
        (key, value): (i32, i32),
        kind: &str,
    ) -> (ErrorCode, String) {
        let offset = (self.batch.header.base_offset).wrapping_add(i64::from(offset_delta));
        match rule {
            RecordRule::OffsetDeltaIsIndex(index) => {
                let message = format!(
                    "Record {index} has offset delta {offset_delta} but expected {index} in topic partition {}",
                    self.partition
                );
                (ErrorCode::InvalidRecord, message)
            }
            RecordRule::HasKey => {
                let message = format!(
                    "Compacted topic cannot accept message without key in topic partition {}",
                    self.partition
                );
                (ErrorCode::InvalidRecord, message)
            }
            RecordRule::TimestampInRange => {
                let first = self.now.wrapping_sub(self.rules.timestamp_before_max_ms);
                let last = self.now.wrapping_add(self.rules.timestamp_after_max_ms);
                let message = format!(
                    "Timestamp {timestamp} of message with offset {offset} is out of range. The timestamp should be within [{first}, {last}]"
                );
                (ErrorCode::InvalidTimestamp, message)
            }
            RecordRule::HasCreateTime => {
                let (key, value) = (key.max(0), value.max(0));
                let message = format!(
                    "Invalid timestamp type in message {kind}(offset={offset}, timestamp={timestamp}, key={key} bytes, value={value} bytes). Producer should not set timestamp type to LogAppendTime."
                );
                (ErrorCode::InvalidTimestamp, message)
            }
        }
    }

    fn fault(&self, fault: RecordFault) -> Rejection {
        let code = match fault {
            RecordFault::Decompression => ErrorCode::UnknownServerError,
            RecordFault::Malformed | RecordFault::TooFew | RecordFault::TooMany => ErrorCode::InvalidRecord,
        };
        Rejection::new(code, fault.to_string())
    }

    /// Keeps the client's records and corrects the header.
    fn in_place(&self, body: Bytes, walk: &Walk) -> Accepted {
        let append_time = self.rules.log_append_time.then_some(self.now);
        let old = self.batch.header;
        let mut header = old;
        header.max_timestamp = append_time.unwrap_or(walk.max_timestamp);
        header.set_log_append_time(append_time.is_some());
        if header != old {
            header.crc = crc_with_new_fields(&old, &header, body.len());
        }
        Accepted {
            header,
            body,
            append_time,
        }
    }

    /// Whether a batch with this many bytes of records exceeds the topic's limit.
    fn is_too_large(&self, body: usize) -> bool {
        self.origin == Origin::Client && HEADER_SIZE + body > self.rules.max_message_bytes as usize
    }

    /// Refuses a recompressed batch that is too large. Also called while the batch is being written.
    fn check_new_size(&self, body: usize) -> Result<(), Rejection> {
        if !self.is_too_large(body) {
            return Ok(());
        }
        let size = HEADER_SIZE + body;
        let partition = self.partition;
        let limit = self.rules.max_message_bytes;
        let message = format!(
            "a recompressed batch for {partition} has at least {size} bytes, which exceeds max.message.bytes={limit}"
        );
        Err(Rejection::new(ErrorCode::MessageTooLarge, message))
    }

    /// Recompresses the records with another codec. Only the result is kept in memory.
    fn rebuild(&self, walk: &Walk, target: Compression) -> Result<Accepted, Rejection> {
        let old = &self.batch.header;
        let append_time = self.rules.log_append_time.then_some(self.now);
        let time_of = |delta: i64| {
            if old.is_log_append_time() {
                old.max_timestamp
            } else {
                old.base_timestamp.wrapping_add(delta)
            }
        };
        let failed = |_| self.fault(RecordFault::Decompression);
        let packer = Packer::new(target).map_err(failed)?;
        let mut out = BufWriter::with_capacity(
            WINDOW,
            Limited {
                packer,
                is_full: |size| self.is_too_large(size),
            },
        );
        let mut scratch = Vec::new();
        let copied = self.batch.stream(|source| {
            for index in 0..old.count {
                let deltas = |time: i64, _| (time_of(time).wrapping_sub(walk.first_timestamp), index);
                seen::copy(source, &mut out, &mut scratch, deltas)?;
            }
            Some(())
        });
        let flushed = out.flush();
        self.check_new_size(out.get_ref().packer.size())?;
        copied.map_err(|fault| self.fault(fault))?;
        flushed.map_err(failed)?;
        let packer = out.into_inner().map_err(|error| error.into_error());
        let body = packer.and_then(|limited| limited.packer.finish()).map_err(failed)?;
        self.check_new_size(body.len())?;
        // Producer id, epoch and sequence stay as they were, so that duplicates are still detected.
        let mut header = *old;
        header.length = (HEADER_SIZE - LOG_OVERHEAD + body.len()) as i32;
        header.attributes = target.codec.id();
        header.set_transactional(old.is_transactional());
        header.set_log_append_time(append_time.is_some());
        header.last_offset_delta = old.count - 1;
        header.base_timestamp = walk.first_timestamp;
        header.max_timestamp = append_time.unwrap_or(walk.max_timestamp);
        header.crc = crc32c::crc32c_append(header.crc_of_fields(), &body);
        Ok(Accepted {
            header,
            body: body.into(),
            append_time,
        })
    }
}

/// Stops taking bytes once its output is too large. Otherwise a small batch could take minutes and gigabytes, only to
/// be refused at the end.
struct Limited<F> {
    packer: Packer,
    is_full: F,
}

impl<F: Fn(usize) -> bool> Write for Limited<F> {
    fn write(&mut self, bytes: &[u8]) -> std::io::Result<usize> {
        if (self.is_full)(self.packer.size()) {
            return Err(std::io::ErrorKind::FileTooLarge.into());
        }
        self.packer.write(bytes)
    }

    fn flush(&mut self) -> std::io::Result<()> {
        Ok(())
    }
}

/// Cost of reading and copying a record, in bytes that can be decompressed in the same time.
const WORK_ON_RECORD: u64 = 32;
/// Buffer size of a decompressor during validation.
const WINDOW: usize = 64 * 1024;
/// Maximum decompressed size of a batch.
const WALK_LIMIT: u64 = 1 << 31;

/// Computes the checksum after header fields have changed. The records need not be read again, because their part
/// follows from the old checksum.
fn crc_with_new_fields(old: &BatchHeader, new: &BatchHeader, body_length: usize) -> u32 {
    // A CRC is linear: XORing out the old header's contribution leaves that of the records.
    let zero_then_body = crc32c::crc32c_combine(old.crc_of_fields(), 0, body_length);
    let body_part = old.crc ^ zero_then_body;
    crc32c::crc32c_combine(new.crc_of_fields(), 0, body_length) ^ body_part
}

/// Validation stops after this many invalid records, as in Kafka. A batch can contain millions.
const MAX_RECORD_ERRORS: usize = 3;

/// The errors of the records in a batch.
#[derive(Default)]
struct RecordErrors {
    found: Vec<RecordError>,
    /// One invalid timestamp makes the whole batch fail with INVALID_TIMESTAMP instead of INVALID_RECORD.
    invalid_timestamp: bool,
}

impl RecordErrors {
    fn push(&mut self, code: ErrorCode, index: i32, message: String) {
        self.invalid_timestamp |= code == ErrorCode::InvalidTimestamp;
        self.found.push(RecordError { index, message });
    }

    fn is_full(&self) -> bool {
        self.found.len() >= MAX_RECORD_ERRORS
    }

    fn verdict(self) -> Result<(), Rejection> {
        if self.found.is_empty() {
            return Ok(());
        }
        let (code, message) = if self.invalid_timestamp {
            let message = "One or more records have been rejected due to invalid timestamp";
            (ErrorCode::InvalidTimestamp, message.to_string())
        } else {
            let shown: Vec<String> = self
                .found
                .iter()
                .map(|error| format!("RecordError(batchIndex={}, message='{}')", error.index, error.message))
                .collect();
            let message = format!(
                "One or more records have been rejected due to {}{} record errors in total, and only showing the first {MAX_RECORD_ERRORS} errors at most: [{}]",
                if self.is_full() { "at least " } else { "" },
                self.found.len(),
                shown.join(", ")
            );
            (ErrorCode::InvalidRecord, message)
        };
        Err(Rejection {
            code,
            message,
            records: self.found,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::build::{BatchBuilder, BatchSpec};

    const NOW: Timestamp = 1_700_000_000_000;

    fn rules() -> BatchRules {
        BatchRules {
            max_decompressed_bytes: u32::MAX,
            max_message_bytes: 10_000,
            log_append_time: false,
            timestamp_before_max_ms: i64::MAX,
            timestamp_after_max_ms: 3_600_000,
            compression: None,
            compacted: false,
        }
    }

    fn batch(codec: Codec, timestamps: &[Timestamp]) -> Bytes {
        let mut builder = BatchBuilder::new(BatchSpec::default());
        for timestamp in timestamps {
            builder.push(*timestamp, Some(b"key"), Some(b"value"), &[(b"h", None)]);
        }
        builder.finish(Compression::of(codec))
    }

    fn with(bytes: &Bytes, change: impl FnOnce(&mut BatchHeader)) -> Bytes {
        let mut header = BatchHeader::parse(bytes).unwrap();
        change(&mut header);
        header.crc = crc32c::crc32c_append(header.crc_of_fields(), &bytes[HEADER_SIZE..]);
        Bytes::from([&header.to_bytes(), &bytes[HEADER_SIZE..]].concat())
    }

    fn judged(bytes: &Bytes, rules: &BatchRules) -> Result<Accepted, Rejection> {
        validate(bytes, rules, Origin::Client, "t-0", NOW)
    }

    fn written(accepted: &Accepted) -> Vec<u8> {
        [&accepted.header.to_bytes(), &accepted.body[..]].concat()
    }

    #[test]
    fn lz4_batches_that_java_consumers_cannot_read_are_refused() {
        let plain = batch(Codec::None, &[NOW]);
        for (mode, is_good) in [(lz4::BlockMode::Independent, true), (lz4::BlockMode::Linked, false)] {
            let mut encoder = lz4::EncoderBuilder::new().block_mode(mode).build(Vec::new()).unwrap();
            encoder.write_all(&plain[HEADER_SIZE..]).unwrap();
            let bytes = Bytes::from([&plain[..HEADER_SIZE], &encoder.finish().0].concat());
            let bytes = with(&bytes, |header| {
                header.attributes = Codec::Lz4.id();
                header.length += bytes.len() as i32 - plain.len() as i32;
            });
            let refused = judged(&bytes, &rules()).err().map(|rejection| rejection.code);
            assert_eq!(refused, (!is_good).then_some(ErrorCode::UnknownServerError));
        }
    }

    #[test]
    fn valid_batches_are_accepted_unchanged_and_without_copying() {
        for codec in [Codec::None, Codec::Gzip, Codec::Snappy, Codec::Lz4, Codec::Zstd] {
            let bytes = batch(codec, &[NOW, NOW + 5]);
            let accepted = judged(&bytes, &rules()).unwrap();
            assert_eq!(written(&accepted), bytes, "{codec:?}");
            assert_eq!(accepted.body.as_ptr(), bytes[HEADER_SIZE..].as_ptr(), "not copied");
        }
    }

    #[test]
    fn log_append_time_changes_only_the_batch_header() {
        let bytes = batch(Codec::Zstd, &[NOW - 50, NOW - 40]);
        let accepted = judged(
            &bytes,
            &BatchRules {
                log_append_time: true,
                ..rules()
            },
        )
        .unwrap();
        let written = written(&accepted);
        let stored = Batch::parse(&written).unwrap();
        assert!(stored.is_intact(), "the checksum fits the new header");
        assert!(stored.header.is_log_append_time());
        assert_eq!(
            (stored.header.base_timestamp, stored.header.max_timestamp),
            (NOW - 50, NOW)
        );
        assert_eq!(accepted.append_time, Some(NOW));
    }

    #[test]
    fn a_wrong_max_timestamp_is_corrected() {
        let bytes = with(&batch(Codec::None, &[NOW, NOW + 5]), |header| {
            header.max_timestamp = NOW + 99
        });
        let written = written(&judged(&bytes, &rules()).unwrap());
        let stored = Batch::parse(&written).unwrap();
        assert!(stored.is_intact());
        assert_eq!(stored.header.max_timestamp, NOW + 5);
    }

    #[test]
    fn invalid_batch_headers_are_refused() {
        let good = batch(Codec::None, &[NOW, NOW]);
        type Change = fn(&mut BatchHeader);
        let table: [(&str, Change, ErrorCode); 9] = [
            (
                "magic",
                |header| header.magic = 1,
                ErrorCode::UnsupportedForMessageFormat,
            ),
            ("base offset", |header| header.base_offset = 5, ErrorCode::InvalidRecord),
            (
                "negative delta",
                |header| header.last_offset_delta = -1,
                ErrorCode::InvalidRecord,
            ),
            ("no records", |header| header.count = 0, ErrorCode::InvalidRecord),
            (
                "count and delta differ",
                |header| header.count = 3,
                ErrorCode::InvalidRecord,
            ),
            ("control", |header| header.set_control(true), ErrorCode::InvalidRecord),
            (
                "no sequence",
                |header| {
                    header.producer_id = 4;
                    header.producer_epoch = 0;
                },
                ErrorCode::InvalidRecord,
            ),
            ("codec 7", |header| header.attributes = 7, ErrorCode::UnknownServerError),
            (
                "more records than there are",
                |header| {
                    header.count = 3;
                    header.last_offset_delta = 2;
                },
                ErrorCode::InvalidRecord,
            ),
        ];
        for (case, change, code) in table {
            let rejection = judged(&with(&good, change), &rules()).unwrap_err();
            assert_eq!(rejection.code, code, "{case}: {}", rejection.message);
            assert_eq!(rejection.client_message(), None, "{case}");
        }
    }

    #[test]
    fn corrupt_or_too_large_batches_are_refused() {
        let good = batch(Codec::None, &[NOW]);
        let mut flipped = good.to_vec();
        *flipped.last_mut().unwrap() ^= 1;
        assert_eq!(
            judged(&flipped.into(), &rules()).unwrap_err().code,
            ErrorCode::CorruptMessage
        );
        let small = BatchRules {
            max_message_bytes: good.len() as u32 - 1,
            ..rules()
        };
        assert_eq!(judged(&good, &small).unwrap_err().code, ErrorCode::MessageTooLarge);
        let two = Bytes::from([&good[..], &good[..]].concat());
        assert_eq!(judged(&two, &rules()).unwrap_err().code, ErrorCode::InvalidRecord);
        assert_eq!(
            judged(&Bytes::new(), &rules()).unwrap_err().code,
            ErrorCode::InvalidRecord
        );
        assert_eq!(
            judged(&Bytes::from(vec![0; 30]), &rules()).unwrap_err().code,
            ErrorCode::CorruptMessage
        );
    }

    #[test]
    fn recompression_stops_within_a_record_once_the_batch_is_too_large() {
        let mut builder = BatchBuilder::new(BatchSpec::default());
        builder.push(NOW, None, Some(&vec![0; 20 << 20]), &[]);
        let rules = BatchRules {
            compression: Some(Compression::NONE),
            ..rules()
        };
        let refusal = judged(&builder.finish(Compression::of(Codec::Zstd)), &rules).unwrap_err();
        assert_eq!(refusal.code, ErrorCode::MessageTooLarge);
        let written = refusal.message.split(' ').find_map(|word| word.parse::<usize>().ok());
        assert!(written.is_some_and(|written| written < 1 << 20), "{}", refusal.message);
    }

    #[test]
    fn records_with_timestamps_out_of_range_are_listed_in_the_error() {
        for codec in [Codec::None, Codec::Gzip] {
            let bytes = batch(codec, &[NOW, NOW + 3_600_001, NOW]);
            let rejection = judged(&bytes, &rules()).unwrap_err();
            assert_eq!(rejection.code, ErrorCode::InvalidTimestamp);
            assert_eq!(
                rejection.message,
                "One or more records have been rejected due to invalid timestamp"
            );
            let message = "Timestamp 1700003600001 of message with offset 1 is out of range. The timestamp should be within [1700000000000, 1700003600000]";
            let rules = BatchRules {
                timestamp_before_max_ms: 0,
                ..rules()
            };
            let rejection = judged(&bytes, &rules).unwrap_err();
            assert_eq!(
                rejection.records,
                vec![RecordError {
                    index: 1,
                    message: message.into()
                }]
            );
        }
    }

    /// A batch of records without key and value, which have these offset deltas.
    fn batch_with_deltas(codec: Codec, deltas: &[i8]) -> Bytes {
        let record = |delta: &i8| [12, 0, 0, ((delta << 1) ^ (delta >> 7)) as u8, 1, 1, 0];
        let plain: Vec<u8> = deltas.iter().flat_map(record).collect();
        let body = compress::compress(Compression::of(codec), &plain).unwrap();
        let header = batch(codec, &vec![NOW; deltas.len()]).slice(..HEADER_SIZE);
        with(&[&header[..], &body].concat().into(), |header| {
            header.length = (HEADER_SIZE - LOG_OVERHEAD + body.len()) as i32;
        })
    }

    #[test]
    fn offset_deltas_must_count_up_from_zero_with_any_compression() {
        for source in [Codec::None, Codec::Gzip] {
            for target in [None, Some(Codec::None), Some(Codec::Zstd)] {
                let rules = BatchRules {
                    compression: target.map(Compression::of),
                    ..rules()
                };
                assert!(judged(&batch_with_deltas(source, &[0, 1, 2]), &rules).is_ok());
                for (deltas, invalid) in [([0, 60, 2], &[1][..]), ([-1, 1, 2], &[0]), ([0, 2, 1], &[1, 2])] {
                    let rejection = judged(&batch_with_deltas(source, &deltas), &rules).unwrap_err();
                    let indexes = Vec::from_iter(rejection.records.iter().map(|error| error.index));
                    assert_eq!((rejection.code, &indexes[..]), (ErrorCode::InvalidRecord, invalid));
                }
            }
        }
    }

    #[test]
    fn validation_stops_after_three_invalid_records() {
        let rejection = judged(&batch_with_deltas(Codec::None, &[0; 10]), &rules()).unwrap_err();
        assert_eq!(rejection.records.len(), 3);
        assert_eq!(
            rejection.records[2].message,
            "Record 3 has offset delta 0 but expected 3 in topic partition t-0"
        );
        assert!(rejection.message.contains("due to at least 3 record errors in total"));
    }

    #[test]
    fn limits_for_clients_do_not_apply_to_batches_of_the_coordinators() {
        let bytes = batch(Codec::None, &[NOW - 1]);
        let rules = BatchRules {
            max_message_bytes: 0,
            timestamp_before_max_ms: 0,
            ..rules()
        };
        assert!(validate(&bytes, &rules, Origin::Coordinator, "t-0", NOW).is_ok());
        assert!(judged(&bytes, &rules).is_err());
    }

    #[test]
    fn compacted_topics_refuse_records_without_keys() {
        let mut builder = BatchBuilder::new(BatchSpec::default());
        builder.push(NOW, None, Some(b"v"), &[]);
        let rules = BatchRules {
            compacted: true,
            ..rules()
        };
        let rejection = judged(&builder.finish(Compression::NONE), &rules).unwrap_err();
        assert_eq!(rejection.code, ErrorCode::InvalidRecord);
        assert_eq!(
            rejection.client_message(),
            Some(
                "One or more records have been rejected due to 1 record errors in total, and only showing the first 3 errors at most: [RecordError(batchIndex=0, message='Compacted topic cannot accept message without key in topic partition t-0')]"
            )
        );
    }

    #[test]
    fn batches_are_recompressed_if_the_topic_uses_another_codec() {
        for (from, to) in [
            (Codec::None, Codec::Zstd),
            (Codec::Gzip, Codec::None),
            (Codec::Lz4, Codec::Snappy),
        ] {
            let bytes = batch(from, &[NOW, NOW + 1]);
            let rules = BatchRules {
                compression: Some(Compression::of(to)),
                ..rules()
            };
            let written = written(&judged(&bytes, &rules).unwrap());
            let stored = Batch::parse(&written).unwrap();
            assert_eq!((stored.header.codec(), stored.header.count), (Some(to), 2));
            let (mut old, mut new) = (Vec::new(), Vec::new());
            let original = Batch::parse(&bytes).unwrap();
            original
                .for_each_record(1 << 20, |record| {
                    old.push((record.timestamp, record.key.map(<[u8]>::to_vec), record.header_count));
                    true
                })
                .unwrap();
            stored
                .for_each_record(1 << 20, |record| {
                    new.push((record.timestamp, record.key.map(<[u8]>::to_vec), record.header_count));
                    true
                })
                .unwrap();
            assert_eq!(new, old, "{from:?} to {to:?}");
        }
    }

    #[test]
    fn recompression_stops_as_soon_as_the_batch_is_too_large() {
        let mut builder = BatchBuilder::new(BatchSpec::default());
        for _ in 0..100_000 {
            builder.push(NOW, Some(b"key"), Some(b"value"), &[]);
        }
        let bytes = builder.finish(Compression::of(Codec::Gzip));
        let rules = BatchRules {
            max_message_bytes: bytes.len() as u32,
            compression: Some(Compression::NONE),
            ..rules()
        };
        let rejection = judged(&bytes, &rules).unwrap_err();
        assert_eq!(rejection.code, ErrorCode::MessageTooLarge);
        let mut words = rejection.message.split(' ');
        let reached: usize = words.find_map(|word| word.parse().ok()).unwrap();
        assert!(reached < bytes.len() + 2 * WINDOW, "{reached}");
    }

    #[test]
    fn batches_that_take_long_to_compress_are_postponed() {
        let mut builder = BatchBuilder::new(BatchSpec::default());
        builder.push(NOW, Some(b"key"), Some(&[7; 100_000]), &[]);
        let small = batch(Codec::None, &[NOW]);
        let large = builder.finish(Compression::NONE);
        for (codec, level, is_quick) in [(Codec::Zstd, 3, true), (Codec::Zstd, 22, false), (Codec::Gzip, 9, true)] {
            let level = Some(level);
            let rules = BatchRules {
                max_message_bytes: 1 << 20,
                compression: Some(Compression { codec, level }),
                ..rules()
            };
            let is_done = |bytes, max| validate_within(max, bytes, &rules, Origin::Client, "t-0", NOW).is_some();
            assert!(is_done(&small, QUICK), "{codec:?} {level:?}");
            assert_eq!(is_done(&large, QUICK), is_quick, "{codec:?} {level:?}");
            assert!(is_done(&large, ANY_WORK), "{codec:?} {level:?}");
        }
    }

    #[test]
    fn produce_requests_need_exactly_one_batch_with_magic_2() {
        let good = batch(Codec::Zstd, &[NOW]);
        let two = [&good[..], &good[..]].concat();
        let old = with(&good, |header| header.magic = 1);
        for (case, version, bytes, expected) in [
            ("good", 7, &good[..], None),
            (
                "zstd too early",
                6,
                &good[..],
                Some(ErrorCode::UnsupportedCompressionType),
            ),
            ("none", 7, &[][..], Some(ErrorCode::InvalidRecord)),
            ("two", 7, &two[..], Some(ErrorCode::InvalidRecord)),
            ("magic 1", 7, &old[..], Some(ErrorCode::InvalidRecord)),
            ("noise", 7, &[9; 40][..], Some(ErrorCode::CorruptMessage)),
        ] {
            assert_eq!(
                check_produce(version, bytes).err().map(|refusal| refusal.code),
                expected,
                "{case}"
            );
        }
    }
}
