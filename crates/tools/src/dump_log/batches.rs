//! Prints the batches and records of a segment or of a metadata snapshot.
//!
//! The file may be damaged or still being written, so it is read batch by batch, and a wrong checksum is printed as
//! `isvalid: false` instead of ending the dump.

use crate::declared::MessageDeclaration;
use crate::dump_log::decoder::Decoder;
use crate::dump_log::{Output, Problem};
use crate::exit::ToolExit;
use crate::java_exceptions::not_a_number;
use bytes::Bytes;
use ottla_decisions::raft::snapshot::SnapshotId;
use ottla_disk::storage::folder;
use ottla_disk::storage::positioned::read_at_most;
use ottla_messages::declarations;
use ottla_records::control::{ControlType, EndMarker};
use ottla_records::header::{HEADER_SIZE, LOG_OVERHEAD, MAGIC};
use ottla_records::{Batch, BatchHeader, Record};
use ottla_types::Offset;
use std::fmt::Write as _;
use std::fs::File;
use std::path::Path;

/// The beginning of the headline for gaps between offsets.
pub const GAPS: &str = "Non-consecutive offsets";

/// Maximum size of a batch, compressed or not.
const MAX_BYTES: usize = 256 << 20;
/// Smallest valid length field of a batch, in any record format.
const MIN_BYTES: i32 = 14;
/// Number of bytes that are read at a time to compute a checksum.
const WINDOW: usize = 256 << 10;

/// Options that choose how much of a log is printed.
pub struct DumpOptions {
    /// Whether keys and values are printed (`--print-data-log`, or any decoder).
    pub prints: bool,
    /// Whether each record gets a line, and not only each batch (`--deep-iteration`).
    pub is_deep: bool,
    /// Whether offset, timestamp and sizes are left out of a record's line (`--skip-record-metadata`).
    pub skips_metadata: bool,
    /// Number of bytes to read from the file (`--max-bytes`).
    pub max: u64,
    pub decoder: Decoder,
}

/// Prints a headline that depends on the name of the file, and then each complete batch.
pub(super) fn dump(path: &Path, name: &str, wanted: &DumpOptions, output: &mut Output) -> Result<(), Problem> {
    match (SnapshotId::parse(name), folder::parse_file_name(name)) {
        (Some(id), _) => output.line(format_args!(
            "Snapshot end offset: {}, epoch: {}",
            id.end_offset, id.epoch
        ))?,
        (None, Some((offset, _))) => output.line(format_args!("Log starting offset: {offset}"))?,
        (None, None) if name == "bootstrap.checkpoint" => output.line("KRaft bootstrap snapshot")?,
        (None, None) => {
            let text = name.split('.').next().unwrap_or_default();
            return Err(Problem::corrupt(not_a_number(text)));
        }
    }
    let file = File::open(path)?;
    let size = file.metadata()?.len();
    let end = size.min(wanted.max);
    // Kafka's tool also begins at -1, and so reports a gap before the first record unless that has the offset 0.
    let mut position = 0;
    let mut last_offset = -1;
    while let Some(header) = header_at(&file, path, position, end)? {
        let batch_size = header.length as u64 + LOG_OVERHEAD as u64;
        print_header(&file, &header, position, output)?;
        if wanted.is_deep {
            let mut bytes = vec![0; usize::try_from(batch_size).unwrap_or(usize::MAX).min(MAX_BYTES)];
            let read = read_at_most(&file, &mut bytes, position)?;
            if let Some(batch) = bytes.get(..read).and_then(Batch::parse) {
                print_records(path, &batch, wanted, &mut last_offset, output)?;
            }
        }
        position += batch_size;
    }
    // With `--max-bytes`, the limit may cut a batch in two, so the remaining bytes are no sign of damage.
    if end > position && wanted.max == u64::from(i32::MAX.cast_unsigned()) {
        output.line(format_args!(
            "Found {} invalid bytes at the end of {name}",
            end - position
        ))?;
    }
    Ok(())
}

/// Reads the header of the next batch. Returns `None` if no complete batch follows. Fails if the length is too small
/// for a batch, or if the batch has an older record format.
pub(super) fn header_at(file: &File, path: &Path, position: u64, end: u64) -> Result<Option<BatchHeader>, Problem> {
    let mut bytes = [0; HEADER_SIZE];
    let read = read_at_most(file, &mut bytes, position)?;
    // 17 bytes reach up to the magic byte: base offset, length, leader epoch, magic.
    if position + 17 > end || read < 17 {
        return Ok(None);
    }
    // If the file ends inside the header, the missing bytes are zero. Only the length and the format are used then.
    let Some(header) = BatchHeader::parse(&bytes) else {
        return Ok(None);
    };
    if header.length < MIN_BYTES {
        let path = path.display();
        return Err(Problem::corrupt(format!(
            "Found record size {} smaller than minimum record overhead ({MIN_BYTES}) in file {path}.",
            header.length
        )));
    }
    if position + LOG_OVERHEAD as u64 + header.length as u64 > end {
        return Ok(None);
    }
    if header.magic != MAGIC {
        let magic = header.magic;
        return Err(Problem::corrupt(format!(
            "Records of format {magic} are not supported, only those of format {MAGIC}."
        )));
    }
    Ok(Some(header))
}

/// Whether the checksum of the batch is correct. The batch is read in pieces, so a damaged length cannot cause a huge
/// allocation.
fn is_valid(file: &File, header: &BatchHeader, position: u64) -> Result<bool, Problem> {
    let mut crc = header.crc_of_fields();
    let end = position + LOG_OVERHEAD as u64 + header.length as u64;
    let mut at = position + HEADER_SIZE as u64;
    let mut window = vec![0; WINDOW];
    while at < end {
        let wanted = usize::try_from(end - at).unwrap_or(WINDOW).min(WINDOW);
        let Some(part) = window.get_mut(..wanted) else { break };
        let read = read_at_most(file, part, at)?;
        if read == 0 {
            return Ok(false);
        }
        crc = crc32c::crc32c_append(crc, part.get(..read).unwrap_or_default());
        at += read as u64;
    }
    Ok(crc == header.crc && header.size().is_some())
}

fn time_type(header: &BatchHeader) -> &'static str {
    if header.is_log_append_time() {
        "LogAppendTime"
    } else {
        "CreateTime"
    }
}

/// Prints the line of a batch. This reads the whole batch, to check its checksum.
fn print_header(file: &File, header: &BatchHeader, position: u64, output: &mut Output) -> Result<(), Problem> {
    let horizon = match header.delete_horizon() {
        Some(time) => format!("OptionalLong[{time}]"),
        None => "OptionalLong.empty".to_owned(),
    };
    let line = format!(
        "baseOffset: {} lastOffset: {} count: {} baseSequence: {} lastSequence: {} producerId: {} producerEpoch: {} partitionLeaderEpoch: {} isTransactional: {} isControl: {} deleteHorizonMs: {horizon} position: {position} {}: {} size: {} magic: {} compresscodec: {} crc: {} isvalid: {}",
        header.base_offset,
        header.last_offset(),
        header.count,
        header.base_sequence,
        header.last_sequence(),
        header.producer_id,
        header.producer_epoch,
        header.leader_epoch,
        header.is_transactional(),
        header.is_control(),
        time_type(header),
        header.max_timestamp,
        i64::from(header.length) + LOG_OVERHEAD as i64,
        header.magic,
        header.codec().map_or("unknown", |codec| codec.name()),
        header.crc,
        is_valid(file, header, position)?,
    );
    Ok(output.line(line)?)
}

/// Prints the records of a batch. `last_offset` is carried from batch to batch, and gaps in the offsets are reported at
/// the end.
fn print_records(
    path: &Path,
    batch: &Batch<'_>,
    wanted: &DumpOptions,
    last_offset: &mut Offset,
    output: &mut Output,
) -> Result<(), Problem> {
    let mut failed = Ok(());
    let read = batch.for_each_record(MAX_BYTES, |record| {
        if record.offset != *last_offset + 1 {
            let path = std::path::absolute(path).unwrap_or_else(|_| path.to_owned());
            output.remember(
                format!("{GAPS} in {}", path.display()),
                format!("  {last_offset} is followed by {}", record.offset),
            );
        }
        *last_offset = record.offset;
        let (line, missing) = shown(batch, &record, wanted);
        failed = output.line(line).and(missing);
        failed.is_ok()
    });
    failed?;
    read.map_err(|fault| Problem::corrupt(fault.to_string()))
}

/// Formats a record. If its key or value cannot be decoded, also returns the error that ends the tool after this line.
fn shown(batch: &Batch<'_>, record: &Record<'_>, wanted: &DumpOptions) -> (String, Result<(), ToolExit>) {
    let mut line = String::new();
    if !wanted.skips_metadata {
        line = metadata(batch, record);
    }
    if wanted.prints && !batch.header.is_control() {
        let (key, value) = match wanted.decoder.decode(record) {
            Ok(decoded) => decoded,
            Err(ended) => return (line, Err(ended)),
        };
        let mut before = if wanted.skips_metadata { "| " } else { " " };
        for (name, text) in [("key", key), ("payload", value)] {
            if let Some(text) = text {
                // Writing to a string never fails.
                let _ = write!(line, "{before}{name}: {text}");
                before = " ";
            }
        }
    }
    (line, Ok(()))
}

/// Formats the part of a record's line before key and payload. A size of -1 stands for null.
fn metadata(batch: &Batch<'_>, record: &Record<'_>) -> String {
    let header = &batch.header;
    let size = |field: Option<&[u8]>| field.map_or(-1, |bytes| bytes.len() as i64);
    // Sequence numbers wrap around to 0 after `i32::MAX`. A batch without them has the base sequence -1.
    let sequence = match header.base_sequence {
        base @ 0.. => (i64::from(base) + record.offset - header.base_offset) % (1 << 31),
        _ => -1,
    };
    let keys: Vec<_> = record.headers().map(|(key, _)| String::from_utf8_lossy(key)).collect();
    let mut line = format!(
        "| offset: {} {}: {} keySize: {} valueSize: {} sequence: {sequence} headerKeys: [{}]",
        record.offset,
        time_type(header),
        record.timestamp,
        size(record.key),
        size(record.value),
        keys.join(",")
    );
    if header.is_control() {
        line.push_str(&control(batch, record));
    }
    line
}

/// Describes a control record: a transaction marker, or one of KRaft's records.
fn control(batch: &Batch<'_>, record: &Record<'_>) -> String {
    let message = |label: &str, name: &str| {
        let declared = MessageDeclaration::find(declarations::CONTROL, |known, _| known == name);
        let value = Bytes::copy_from_slice(record.value.unwrap_or_default());
        let json = declared.and_then(|declared| declared.json(value, 0).ok());
        json.map(|json| format!(" {label} {json}")).unwrap_or_default()
    };
    match record.key.and_then(ControlType::from_key) {
        Some(ControlType::Commit | ControlType::Abort) => match EndMarker::read(batch) {
            Some(marker) => {
                let kind = if marker.commit { "COMMIT" } else { "ABORT" };
                format!(" endTxnMarker: {kind} coordinatorEpoch: {}", marker.coordinator_epoch)
            }
            None => String::new(),
        },
        Some(ControlType::LeaderChange) => message("LeaderChange:", "LeaderChangeMessage"),
        Some(ControlType::SnapshotHeader) => message("SnapshotHeader", "SnapshotHeaderRecord"),
        Some(ControlType::SnapshotFooter) => message("SnapshotFooter", "SnapshotFooterRecord"),
        Some(ControlType::KraftVersion) => message("KRaftVersion", "KRaftVersionRecord"),
        Some(ControlType::KraftVoters) => message("KRaftVoters", "VotersRecord"),
        None => {
            let id = record.key.and_then(|key| key.get(2..4)?.first_chunk::<2>().copied());
            format!(" controlType: UNKNOWN({})", id.map_or(-1, i16::from_be_bytes))
        }
    }
}
