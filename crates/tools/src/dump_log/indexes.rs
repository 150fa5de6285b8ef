//! Prints the indexes and producer snapshots of a segment, and checks whether the indexes match the segment.
//!
//! An entry of the offset index has an offset (4 bytes) and a position in the log file (4 bytes). An entry of the time
//! index has a timestamp (8 bytes) and an offset (4 bytes). These offsets are relative to the segment's base offset,
//! which is in the name of the file.

use crate::dump_log::batches::header_at;
use crate::dump_log::{Output, Problem};
use crate::java_exceptions::not_a_number;
use ottla_disk::storage::{folder, producer_snapshot};
use ottla_records::BatchHeader;
use ottla_records::header::LOG_OVERHEAD;
use ottla_types::{Offset, part};
use std::fs::File;
use std::io;
use std::io::{BufReader, Read};
use std::path::{Path, PathBuf};

// Size of an entry in the offset index, the time index and the index of aborted transactions.
const OFFSET_ENTRY: usize = 8;
const TIME_ENTRY: usize = 12;
const ABORTED_ENTRY: usize = 34;

/// Whether an index is only checked instead of printed.
#[derive(Clone, Copy)]
pub struct IndexCheck {
    /// Run only the checks that a broker runs when it starts.
    pub sanity_only: bool,
    /// Compare the index with the segment, but do not print it.
    pub verify_only: bool,
}

/// Reads the entries of an index file one after the other. Each has `N` bytes.
struct Entries<const N: usize> {
    input: BufReader<File>,
    /// Size of the whole file.
    bytes: u64,
}

impl<const N: usize> Entries<N> {
    fn open(path: &Path) -> io::Result<Entries<N>> {
        let file = File::open(path)?;
        Ok(Entries {
            bytes: file.metadata()?.len(),
            input: BufReader::new(file),
        })
    }

    /// Returns `None` at the end of the file. An incomplete last entry is ignored.
    fn next(&mut self) -> io::Result<Option<[u8; N]>> {
        let mut entry = [0; N];
        match self.input.read_exact(&mut entry) {
            Ok(()) => Ok(Some(entry)),
            Err(error) if error.kind() == io::ErrorKind::UnexpectedEof => Ok(None),
            Err(error) => Err(error),
        }
    }
}

fn absolute(path: &Path) -> PathBuf {
    std::path::absolute(path).unwrap_or_else(|_| path.to_owned())
}

/// Returns the offset in the name of an index, and the path of the file next to it with another suffix.
fn beside(path: &Path, suffix: &str) -> Result<(Offset, PathBuf), Problem> {
    let name = path.file_name().unwrap_or_default().to_string_lossy();
    let (offset, _) = folder::parse_file_name(&name).ok_or_else(|| {
        let text = name.split('.').next().unwrap_or_default();
        Problem::corrupt(not_a_number(text))
    })?;
    Ok((offset, path.with_file_name(folder::file_name(offset, suffix))))
}

/// Decodes an entry of the offset index into the absolute offset and the position in the log file.
fn offset_entry(base: Offset, entry: &[u8; OFFSET_ENTRY]) -> (Offset, u64) {
    let offset = base + i64::from(i32::from_be_bytes(part(entry, 0)));
    (offset, u32::from_be_bytes(part(entry, 4)).into())
}

/// Prints an `.index` file. Each entry must point to a batch that ends at the entry's offset; others are reported as
/// mismatches.
pub(super) fn dump_offsets(path: &Path, check: IndexCheck, output: &mut Output) -> Result<(), Problem> {
    let (base, log) = beside(path, folder::LOG)?;
    let log_file = File::open(&log)?;
    let size = log_file.metadata()?.len();
    let mut entries: Entries<OFFSET_ENTRY> = Entries::open(path)?;
    if entries.bytes < OFFSET_ENTRY as u64 {
        return Ok(output.line(format_args!("{} is empty.", path.display()))?);
    }
    let mut last = base;
    let mut number = 0;
    while let Some(entry) = entries.next()? {
        let (offset, position) = offset_entry(base, &entry);
        last = offset;
        number += 1;
        if check.sanity_only {
            continue;
        }
        // Kafka preallocates its indexes. If it did not close this one, zeros follow the last entry.
        if offset == base && number > 1 {
            return Ok(());
        }
        let Some(batch) = header_at(&log_file, &log, position, size)? else {
            return Err(Problem::corrupt(format!(
                "No batch is at position {position} of {}",
                log.display()
            )));
        };
        if batch.last_offset() != offset {
            output.remember(
                format!("Mismatches in :{}", absolute(path).display()),
                format!("  Index offset: {offset}, log offset: {}", batch.last_offset()),
            );
        }
        if !check.verify_only {
            output.line(format_args!("offset: {offset} position: {position}"))?;
        }
    }
    if check.sanity_only {
        let wrong = (last < base).then(|| {
            let path = absolute(path);
            format!(
                "Corrupt index found, index file {} has non-zero size but the last offset is {last} which is less than the base offset {base}",
                path.display()
            )
        });
        pass(path, "Index file", wrong, entries.bytes, OFFSET_ENTRY, output)
    } else {
        Ok(())
    }
}

/// Finishes `--index-sanity-check`. Fails with `wrong`, the fault that the caller has found, or if the size of the file
/// is no multiple of the size of an entry.
fn pass(
    path: &Path,
    what: &str,
    wrong: Option<String>,
    bytes: u64,
    entry: usize,
    output: &mut Output,
) -> Result<(), Problem> {
    if let Some(wrong) = wrong {
        return Err(Problem::corrupt(wrong));
    }
    let shown = absolute(path);
    if !bytes.is_multiple_of(entry as u64) {
        return Err(Problem::corrupt(format!(
            "{what} {} is corrupt, found {bytes} bytes which is neither positive nor a multiple of {entry}",
            shown.display()
        )));
    }
    Ok(output.line(format_args!("{} passed sanity check.", path.display()))?)
}

/// Prints a `.timeindex` file and compares it with the segment. The offset index tells where to look for each batch, so
/// it must exist, too.
pub(super) fn dump_times(path: &Path, check: IndexCheck, output: &mut Output) -> Result<(), Problem> {
    let (base, log) = beside(path, folder::LOG)?;
    let (_, index) = beside(path, folder::INDEX)?;
    let log_file = File::open(&log)?;
    let mut offsets: Entries<OFFSET_ENTRY> = Entries::open(&index)?;
    let mut entries: Entries<TIME_ENTRY> = Entries::open(path)?;
    // The number of entries read, and the timestamp and offset of the last one.
    let mut number = 0;
    let mut before = -1;
    let mut last = base;
    // The times of the first and the last entry.
    let mut times = (0, 0);
    // Offsets increase in both indexes, so it is enough to read each of them once.
    let mut position = 0;
    let mut next = offsets.next()?.map(|entry| offset_entry(base, &entry));
    while let Some(entry) = entries.next()? {
        let timestamp = i64::from_be_bytes(part(&entry, 0));
        let offset = base + i64::from(i32::from_be_bytes(part(&entry, 8)));
        number += 1;
        last = offset;
        times = (if number == 1 { timestamp } else { times.0 }, timestamp);
        if check.sanity_only {
            continue;
        }
        // The zeros of a preallocated index begin here.
        if offset == base && number > 1 {
            return Ok(());
        }
        // Advance to the last entry of the offset index that is not beyond this offset. The search for the batch begins
        // there.
        while let Some((indexed, at)) = next.filter(|(indexed, _)| *indexed <= offset) {
            position = at;
            next = offsets.next()?.map(|entry| offset_entry(base, &entry));
            // Zeros may follow the last entry.
            next = next.filter(|(following, _)| *following > indexed);
        }
        let claim = TimeClaim {
            offset,
            timestamp,
            before,
            position,
        };
        check_time(path, &log, &log_file, claim, output)?;
        if !check.verify_only {
            output.line(format_args!("timestamp: {timestamp} offset: {offset}"))?;
        }
        before = timestamp;
    }
    if check.sanity_only {
        let wrong = match times {
            (first, end) if end < first => {
                format!("last timestamp is {end} which is less than the first timestamp {first}")
            }
            _ if last < base => format!("last offset is {last} which is less than the first offset {base}"),
            _ => String::new(),
        };
        let path_shown = absolute(path);
        let wrong = (!wrong.is_empty()).then(|| {
            let path = path_shown.display();
            format!("Corrupt time index found, time index file ({path}) has non-zero size but the {wrong}")
        });
        pass(path, "Time index file", wrong, entries.bytes, TIME_ENTRY, output)
    } else {
        Ok(())
    }
}

/// An entry of the time index, with what is needed to check it.
struct TimeClaim {
    offset: Offset,
    timestamp: i64,
    /// Timestamp of the previous entry.
    before: i64,
    /// Where the search for the batch begins in the log file.
    position: u64,
}

/// Checks an entry of the time index. A batch must end at its offset and have its timestamp, and timestamps must
/// increase.
fn check_time(path: &Path, log: &Path, log_file: &File, claim: TimeClaim, output: &mut Output) -> Result<(), Problem> {
    let TimeClaim {
        offset,
        timestamp,
        before,
        position,
    } = claim;
    let shown = absolute(path);
    let shown = shown.display();
    let found = batch_with(log, log_file, position, offset)?;
    let last = found.map_or(-1, |batch| batch.last_offset());
    let Some(batch) = found.filter(|_| last == offset) else {
        output.remember(
            format!("The following indexed offsets are not found in :{shown}"),
            format!("Indexed offset: {offset}, found log offset: {last}"),
        );
        return Ok(());
    };
    if batch.max_timestamp != timestamp {
        output.remember(
            format!("Found timestamp mismatch in :{shown}"),
            format!("  Index timestamp: {timestamp}, log timestamp: {}", batch.max_timestamp),
        );
    }
    if before >= timestamp {
        output.remember(
            format!("Found out of order timestamp in :{shown}"),
            format!("  Index timestamp: {timestamp}, Previously indexed timestamp: {before}"),
        );
    }
    Ok(())
}

/// Returns the first batch from `position` on that ends at `offset` or later.
fn batch_with(log: &Path, file: &File, mut position: u64, offset: Offset) -> Result<Option<BatchHeader>, Problem> {
    let size = file.metadata()?.len();
    while let Some(batch) = header_at(file, log, position, size)? {
        if batch.last_offset() >= offset {
            return Ok(Some(batch));
        }
        position += batch.length as u64 + LOG_OVERHEAD as u64;
    }
    Ok(None)
}

/// Prints a `.txnindex` file, which lists the segment's aborted transactions.
pub(super) fn dump_aborted(path: &Path, output: &mut Output) -> Result<(), Problem> {
    let mut entries: Entries<ABORTED_ENTRY> = Entries::open(path)?;
    while let Some(entry) = entries.next()? {
        let number = |at| i64::from_be_bytes(part(&entry, at));
        output.line(format_args!(
            "version: {} producerId: {} firstOffset: {} lastOffset: {} lastStableOffset: {}",
            i16::from_be_bytes(part(&entry, 0)),
            number(2),
            number(10),
            number(18),
            number(26)
        ))?;
    }
    Ok(())
}

/// Prints a `.snapshot` file with the state of each producer. A corrupt file is reported, but does not end the tool.
pub(super) fn dump_producers(path: &Path, output: &mut Output) -> Result<(), Problem> {
    let mut bytes = Vec::new();
    File::open(path)?
        .take(producer_snapshot::MAX_BYTES)
        .read_to_end(&mut bytes)?;
    let Some(entries) = producer_snapshot::decode(&bytes) else {
        let _ = std::io::Write::flush(&mut output.lines);
        crate::failures::report(format_args!("Snapshot {} is corrupt", path.display()));
        return Ok(());
    };
    for entry in entries {
        let transaction = match entry.txn_first_offset {
            -1 => "OptionalLong.empty".to_owned(),
            offset => format!("OptionalLong[{offset}]"),
        };
        let mut line = format!(
            "producerId: {} producerEpoch: {} coordinatorEpoch: {} currentTxnFirstOffset: {transaction} lastTimestamp: {}",
            entry.producer_id, entry.epoch, entry.coordinator_epoch, entry.timestamp
        );
        // Without a batch, the entry only stands for a transaction marker.
        if entry.last_offset >= 0 {
            let first = entry.last_sequence.wrapping_sub(entry.offset_delta);
            line.push_str(&format!(
                " firstSequence: {first} lastSequence: {} lastOffset: {} offsetDelta: {} timestamp: {}",
                entry.last_sequence, entry.last_offset, entry.offset_delta, entry.timestamp
            ));
        }
        output.line(line)?;
    }
    Ok(())
}
