//! Flips single bits in the files of one broker, whether or not it runs. Each replica gets at most one.

use crate::again;
use crate::damage::{flip_bits_at, partitions_in, segments, sorted};
use crate::history::History;
use crate::log_dirs;
use crate::replicas::base_offset;
use ottla_disk::storage::folder::{MANIFEST, START};
use ottla_records::batch::batches;
use ottla_records::header::{BatchHeader, CRC_START, HEADER_SIZE};
use ottla_system::simulated::hosts::HostId;
use ottla_system::simulated::random;
use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::time::Duration;
use std::{fs, io};
use tokio::time::{Instant, sleep};

/// The lowest bytes of the base offset, the length and the leader epoch. A flip there leaves a plausible value, and no
/// checksum covers it.
const UNCHECKED: [usize; 3] = [7, 11, 15];

pub async fn keep_flipping(node: HostId, time: Duration, history: &History) -> io::Result<()> {
    history.expect_flips_in(node);
    let until = Instant::now() + time;
    let mut hit = BTreeSet::new();
    while Instant::now() < until {
        sleep(Duration::from_millis(random::below(5_000))).await;
        let dir = log_dirs::any(&log_dirs::working(node)).ok_or(io::ErrorKind::NotFound)?;
        let mut folders = partitions_in(&dir)?;
        // The topic that is created again has equal batches at different offsets, and no administrator watches it.
        folders.retain(|folder| !hit.contains(folder) && !folder.ends_with(format!("{}-0", again::NAME)));
        if let Some(folder) = log_dirs::any(&folders) {
            let flipped = match random::below(3) {
                0 => flip_in_side_file(&folder)?,
                _ => flip_in_batch(&folder, history)?,
            };
            if let Some(place) = flipped {
                history.fault(format_args!("a bit flips in {place}"));
                hit.insert(folder);
            }
        }
    }
    Ok(())
}

/// Returns a description of the bit, or `None` if none was flipped.
fn flip_in_batch(folder: &Path, history: &History) -> io::Result<Option<String>> {
    let Some(file) = often_last(not_empty(segments(folder)?)) else {
        return Ok(None);
    };
    let bytes = fs::read(&file)?;
    let mut end = 0;
    let all = batches(&bytes).map(|batch| {
        end += batch.size();
        (end - batch.size(), batch)
    });
    let Some((start, batch)) = often_last(all.collect()) else {
        return Ok(None);
    };
    let (byte, bit) = match random::below(6) {
        0 | 1 => (UNCHECKED[below(UNCHECKED.len())], below(3)),
        2 => (below(CRC_START), below(8)),
        3 | 4 => (below(HEADER_SIZE), below(8)),
        _ => (below(batch.size()), below(8)),
    };
    let offset = batch.header.base_offset;
    if byte < 8 {
        let mut moved = batch.header;
        moved.base_offset ^= 1 << (8 * (7 - byte) + bit);
        if fits_into_gap(folder, offset, &moved)? {
            return Ok(None);
        }
        let partition = folder.file_stem().unwrap_or_default().to_string_lossy();
        history.note_flipped_offset(&partition, moved.crc, moved.base_offset);
    }
    flip_bits_at(&file, start + byte, 1 << bit)?;
    let file = file.display();
    Ok(Some(format!("{file}, batch {offset}, byte {byte}, bit {bit}")))
}

/// Whether the batch at `offset` would only move within a gap that compaction has left. No broker could notice that.
fn fits_into_gap(folder: &Path, offset: i64, moved: &BatchHeader) -> io::Result<bool> {
    let mut taken = Vec::new();
    for file in segments(folder)? {
        taken.push(base_offset(&file)..base_offset(&file));
        taken.extend(batches(&fs::read(file)?).map(|batch| batch.header.base_offset..batch.header.next_offset()));
    }
    let before = taken.iter().rfind(|other| other.end <= offset);
    let after = taken.iter().find(|other| other.start > offset);
    let gap = before.zip(after).map(|(before, after)| before.end..after.start);
    Ok(gap.is_some_and(|gap| gap.contains(&moved.base_offset) && gap.contains(&moved.last_offset())))
}

fn flip_in_side_file(folder: &Path) -> io::Result<Option<String>> {
    let mut files = not_empty(sorted(folder)?);
    // There are many more indexes than other files, but these matter more.
    let of_segment = random::once_in(2);
    files.retain(|file| {
        let kind = file.extension().unwrap_or_default().to_string_lossy();
        let is_of_segment = ["index", "timeindex", "txnindex", "snapshot"].contains(&&*kind);
        let is_note = file.ends_with(MANIFEST) || file.ends_with(START);
        is_of_segment == of_segment && (is_note || !["log", "deleted"].contains(&&*kind))
    });
    let Some(file) = log_dirs::any(&files) else {
        return Ok(None);
    };
    // The rest of an active segment's index is unused.
    let used = fs::read(&file)?.iter().rposition(|byte| *byte != 0).unwrap_or(0) + 1;
    // A digit mostly stays a digit.
    let byte = below(used);
    let bit = below(if of_segment { 8 } else { 3 });
    flip_bits_at(&file, byte, 1 << bit)?;
    Ok(Some(format!("{}, byte {byte}, bit {bit}", file.display())))
}

fn not_empty(mut files: Vec<PathBuf>) -> Vec<PathBuf> {
    files.retain(|file| file.metadata().is_ok_and(|metadata| metadata.len() > 0));
    files
}

/// Elections and starts depend most on the end of a log.
fn often_last<T>(mut all: Vec<T>) -> Option<T> {
    if !all.is_empty() && random::once_in(2) {
        all.truncate(1 + below(all.len()));
    }
    all.pop()
}

fn below(end: usize) -> usize {
    random::below(end as u64) as usize
}
