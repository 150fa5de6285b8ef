//! The size and end offset of each log in a dir, in a memory-mapped file that stays up to date even if the process is
//! killed (`SharedCells`).
//!
//! After `kill -9`, the page cache still holds everything that the broker wrote. If a log is shorter than this file
//! says, something else has changed it, and the replica must not claim the missing records. The numbers are lower
//! bounds at any moment: before records are removed, the extent is set to unknown.
//!
//! The file is never flushed. After a reboot or a new mount it is ignored (`last_stop.rs`).

use crate::log::recovery::seal;
use crate::log::replica::Log;
use crate::log::segments::{aborted_of, bytes_of};
use crate::storage::cleaned::CleanedSegment;
use crate::storage::replace::{read_if_small, remove_if_there};
use crate::storage::segment::Segment;
use ottla_system as system;
use ottla_system::SharedCells;
use ottla_system::locks::Mutex;
use ottla_types::rules::{Rule, is_switched_on};
use ottla_types::{Offset, PartitionId, PartitionKey, Uuid};
use std::collections::{BTreeSet, HashMap};
use std::fs::File;
use std::io;
use std::os::unix::fs::FileExt;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicI64, Ordering};

pub(crate) const NAME: &str = ".ottla_extents";

/// The least that a log contained when its broker process ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Extent {
    /// Total size of all batches.
    pub bytes: u64,
    pub end: Offset,
    /// Number of aborted transactions in the indexes of all segments.
    pub aborted: u64,
}

/// Numbers per row: the topic id in two halves, the partition plus 1, the end offset, the bytes, the aborted
/// transactions, `COMPLETE`, and an unused one. A row is free if its partition is 0.
const ROW: usize = 8;
// Positions of the numbers within a row.
const ID: usize = 0;
const REST_OF_ID: usize = 1;
const PARTITION: usize = 2;
const END: usize = 3;
const BYTES: usize = 4;
const ABORTED: usize = 5;
/// Only in the first row of the file: 1 once every log of the dir has had the chance to claim a row.
const COMPLETE: usize = 6;
/// Number of rows by which the file grows, so that most new logs find a free one.
const ROWS_AT_ONCE: usize = 512;
const BYTES_AT_ONCE: usize = ROWS_AT_ONCE * ROW * size_of::<i64>();
/// End offset of a row whose extent is unknown.
const UNKNOWN: i64 = -1;

/// The extents file of one log dir.
pub struct Extents {
    /// `None` if the file system does not show when it was mounted, because the file could not be trusted after a
    /// crash.
    file: Option<Arc<File>>,
    /// Whether an earlier process left a complete file, and the page cache still holds everything that was written.
    is_intact: bool,
    state: Arc<Mutex<UnusedRows>>,
}

/// The rows of the file that no open log uses.
#[derive(Default)]
struct UnusedRows {
    /// Number of mapped parts of the file. The rows keep the mappings alive.
    parts: usize,
    first: Option<Row>,
    /// Rows of an earlier process, for logs that are not open yet.
    found: HashMap<PartitionKey, Row>,
    free: Vec<Row>,
}

/// One row of the file.
#[derive(Clone)]
struct Row {
    part: Arc<SharedCells>,
    first: usize,
    file: Arc<File>,
    /// Position of `part` in the file.
    from: u64,
}

impl Extents {
    /// `is_intact`: nothing that was written since this file was created can be lost.
    pub fn open(dir: &Path, is_intact: bool) -> io::Result<Extents> {
        let path = dir.join(NAME);
        if system::mount_id(dir).is_none() {
            remove_if_there(&path)?;
            return Ok(Extents::none());
        }
        let once_here = if is_intact { BTreeSet::new() } else { keys_in(&path) };
        // An outdated file is emptied and not replaced. If this start is interrupted, a new inode would look like a
        // restored backup.
        let mut open = File::options();
        let file = Arc::new(
            open.read(true)
                .write(true)
                .create(true)
                .truncate(!is_intact)
                .open(&path)?,
        );
        let parts = file.metadata()?.len() / BYTES_AT_ONCE as u64;
        let mut state = UnusedRows::default();
        for _ in 0..parts {
            state.show_next(&file)?;
        }
        if parts == 0 {
            // Even a dir without logs needs the first row. If the disk is full, `claim` tries again.
            let _ = state.grow(&file);
        }
        seal::set(&file);
        // The sizes were outdated, but the names still tell which topics this dir has held.
        for (topic_id, partition) in once_here {
            let Some(row) = state.take_free(&file) else { break };
            row.forget();
            row.name(topic_id, partition);
            state.found.insert((topic_id, partition), row);
        }
        let is_complete = |row: &Row| row.cell(COMPLETE).load(Ordering::Relaxed) == 1;
        Ok(Extents {
            file: Some(file),
            is_intact: is_intact && state.first.as_ref().is_some_and(is_complete),
            state: Arc::new(Mutex::new(state)),
        })
    }

    /// For a dir that cannot be used, or whose file system does not show when it was mounted.
    pub fn none() -> Extents {
        Extents {
            file: None,
            is_intact: false,
            state: Arc::default(),
        }
    }

    /// What the log contained when the last process ended; `None` if unknown.
    pub fn of(&self, topic_id: Uuid, partition: PartitionId) -> Option<Extent> {
        let state = self.state.lock();
        state.found.get(&(topic_id, partition)).and_then(Row::extent)
    }

    /// Whether the last process is known not to have had this log.
    pub fn excludes(&self, topic_id: Uuid, partition: PartitionId) -> bool {
        self.is_intact && !self.state.lock().found.contains_key(&(topic_id, partition))
    }

    /// Like `excludes`, but an outdated or missing file counts, too.
    pub fn lacks_trace_of(&self, topic_id: Uuid, partition: PartitionId) -> bool {
        self.file.is_some() && !self.state.lock().found.contains_key(&(topic_id, partition))
    }

    /// Assigns a row to a log that was opened. Returns `None` if the file cannot grow; the extent of that log is then
    /// unknown after a crash.
    pub fn claim(&self, topic_id: Uuid, partition: PartitionId) -> Option<OwnExtent> {
        let file = self.file.as_ref()?;
        let mut state = self.state.lock();
        let row = match state.found.remove(&(topic_id, partition)) {
            Some(row) => row,
            None => state.take_free(file)?,
        };
        drop(state);
        row.forget();
        row.name(topic_id, partition);
        Some(OwnExtent {
            row,
            is_retired: AtomicBool::new(false),
            rows: self.state.clone(),
        })
    }

    /// Whether `unclaimed` lists every log that is missing after a kill.
    pub fn is_intact(&self) -> bool {
        self.is_intact
    }

    /// The logs that had records when the last process ended but were not found at this start.
    pub fn unclaimed(&self) -> Vec<PartitionKey> {
        let state = self.state.lock();
        let had_records = |row: &Row| row.extent().is_some_and(|extent| extent.end > 0);
        let unclaimed = state.found.iter().filter(|(_, row)| had_records(row));
        unclaimed.map(|(key, _)| *key).collect()
    }

    /// Call this when all logs are open, and the lost ones are noted. Frees the rows of those.
    pub fn finish_loading(&self) {
        let mut state = self.state.lock();
        if let Some(first) = &state.first {
            first.cell(COMPLETE).store(1, Ordering::Relaxed);
        }
        for (_, row) in std::mem::take(&mut state.found) {
            row.free_row();
            state.free.push(row);
        }
    }
}

/// The log of the row that has these numbers; `None` if the row is free.
fn key_of(number: impl Fn(usize) -> i64) -> Option<PartitionKey> {
    let mut bytes = [0; 16];
    bytes[..8].copy_from_slice(&number(ID).to_ne_bytes());
    bytes[8..].copy_from_slice(&number(REST_OF_ID).to_ne_bytes());
    let partition = PartitionId::try_from(number(PARTITION)).ok()?.checked_sub(1)?;
    (partition >= 0).then_some((Uuid(bytes), partition))
}

/// The logs that this file names. A file that cannot be read names none.
fn keys_in(path: &Path) -> BTreeSet<PartitionKey> {
    const MAX_BYTES: u64 = 64 << 20;
    let bytes = read_if_small(path, MAX_BYTES).ok().flatten().unwrap_or_default();
    let rows = bytes.as_chunks().0.as_chunks::<ROW>().0.iter();
    rows.filter_map(|row| key_of(|cell| i64::from_ne_bytes(row[cell])))
        .collect()
}

impl UnusedRows {
    /// `None` if the file would have to grow, and cannot.
    fn take_free(&mut self, file: &Arc<File>) -> Option<Row> {
        if self.free.is_empty() {
            self.grow(file).ok()?;
        }
        self.free.pop()
    }

    fn grow(&mut self, file: &Arc<File>) -> io::Result<()> {
        // Zeros are written, instead of only extending the file: if the disk is full, a later store to the mapped
        // memory would kill the process.
        let end = (self.parts * BYTES_AT_ONCE) as u64;
        file.write_all_at(&vec![0; BYTES_AT_ONCE], end)?;
        self.show_next(file)
    }

    /// Maps the next part of the file, and sorts its rows into used and free ones.
    fn show_next(&mut self, file: &Arc<File>) -> io::Result<()> {
        let from = (self.parts * BYTES_AT_ONCE) as u64;
        let part = Arc::new(SharedCells::map(file, from, ROWS_AT_ONCE * ROW)?);
        let row_at = |first| Row {
            part: part.clone(),
            first,
            file: file.clone(),
            from,
        };
        self.first.get_or_insert_with(|| row_at(0));
        for first in (0..ROWS_AT_ONCE).rev().map(|row| row * ROW) {
            let row = row_at(first);
            match row.key() {
                Some(key) => drop(self.found.insert(key, row)),
                None => self.free.push(row),
            }
        }
        self.parts += 1;
        Ok(())
    }
}

impl Row {
    fn cell(&self, number: usize) -> &AtomicI64 {
        &self.part[self.first + number]
    }

    fn key(&self) -> Option<PartitionKey> {
        key_of(|cell| self.cell(cell).load(Ordering::Relaxed))
    }

    fn name(&self, Uuid(id): Uuid, partition: PartitionId) {
        let half = |from: usize| std::array::from_fn(|index| id[from + index]);
        self.cell(ID).store(i64::from_ne_bytes(half(0)), Ordering::Relaxed);
        self.cell(REST_OF_ID)
            .store(i64::from_ne_bytes(half(8)), Ordering::Relaxed);
        self.cell(PARTITION).store(i64::from(partition) + 1, Ordering::Relaxed);
    }

    /// Changes a cell when no write has just shown that the disk works. If it has died, a store to the mapped memory
    /// kills the process with SIGBUS, whereas a system call only fails.
    fn write(&self, number: usize, value: i64) {
        let position = self.from + ((self.first + number) * size_of::<i64>()) as u64;
        // After a failure, the row may claim more than the log has. The next start then checks the log.
        let _ = self.file.write_all_at(&value.to_ne_bytes(), position);
    }

    /// Frees the row in the file.
    fn free_row(&self) {
        self.write(PARTITION, 0);
    }

    /// Marks the extent as unknown. The row still belongs to its log.
    fn forget(&self) {
        self.write(END, UNKNOWN);
    }

    fn extent(&self) -> Option<Extent> {
        let end = self.cell(END).load(Ordering::Relaxed);
        let number = |cell| self.cell(cell).load(Ordering::Relaxed).max(0) as u64;
        (end >= 0).then(|| Extent {
            bytes: number(BYTES),
            end,
            aborted: number(ABORTED),
        })
    }
}

/// The row of an open log. Only the holder of the log's writer lock may change it.
pub struct OwnExtent {
    row: Row,
    is_retired: AtomicBool,
    rows: Arc<Mutex<UnusedRows>>,
}

impl OwnExtent {
    /// Call this after batches were written.
    pub fn grow(&self, bytes: u64, end: Offset) {
        self.row.cell(BYTES).fetch_add(bytes as i64, Ordering::Relaxed);
        // An unknown extent stays unknown until `set` sets it again.
        if self.row.cell(END).load(Ordering::Relaxed) != UNKNOWN {
            self.row.cell(END).store(end, Ordering::Relaxed);
        }
    }

    /// Call this after an aborted transaction was added to the index.
    pub fn list_aborted(&self) {
        self.row.cell(ABORTED).fetch_add(1, Ordering::Relaxed);
    }

    /// Call this before records are removed. Otherwise the next start, if the broker crashes halfway, would report them
    /// as lost.
    pub fn forget(&self) {
        self.row.forget();
    }

    /// Sets the whole extent. The end offset is stored last, because it makes an unknown extent valid again.
    pub fn set(&self, extent: Extent) {
        self.row.cell(BYTES).store(extent.bytes as i64, Ordering::Relaxed);
        self.row.cell(ABORTED).store(extent.aborted as i64, Ordering::Relaxed);
        self.row.cell(END).store(extent.end, Ordering::Release);
    }

    /// Sets the least that the log has, both now and once the `new` segments have replaced the `old` ones. The new ones
    /// may be larger, because tombstones get a delete horizon.
    pub(crate) fn expect_swap(&self, current: Extent, old: &[Arc<Segment>], new: &[CleanedSegment]) {
        let bytes = current.bytes - bytes_of(old) + new.iter().map(CleanedSegment::size).sum::<u64>();
        let aborted = current.aborted - aborted_of(old) + new.iter().map(CleanedSegment::aborted).sum::<u64>();
        self.set(Extent {
            bytes: if is_switched_on(Rule::ExpectSmallerExtent) {
                bytes.min(current.bytes)
            } else {
                bytes
            },
            end: current.end,
            aborted: aborted.min(current.aborted),
        });
    }

    /// Call this when the log is deleted. The row is reused once the last reference to the log is gone.
    pub fn retire(&self) {
        self.is_retired.store(true, Ordering::Release);
        self.row.free_row();
    }
}

impl Drop for OwnExtent {
    fn drop(&mut self) {
        if self.is_retired.load(Ordering::Acquire) {
            self.rows.lock().free.push(self.row.clone());
        }
    }
}

impl Log {
    /// Reports the log's current extent again after records were removed. The caller holds the writer lock.
    pub(crate) fn publish_extent(&self) {
        if let Some(own) = &self.extent {
            own.set(self.current_extent());
        }
    }

    /// The current extent of the log: its bytes, its end offset and its number of aborted transactions.
    pub(crate) fn current_extent(&self) -> Extent {
        let segments = self.segments();
        Extent {
            bytes: bytes_of(&segments),
            end: self.end_offset(),
            aborted: aborted_of(&segments),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use tempfile::TempDir;

    const ID: Uuid = Uuid([7; 16]);

    fn extent(bytes: u64, end: Offset) -> Extent {
        Extent { bytes, end, aborted: 0 }
    }

    #[test]
    #[ignore = "needs TMPDIR on ext4, XFS or F2FS: scripts/test --all -k real_file_system"]
    fn log_sizes_are_known_after_a_process_restart_but_not_after_a_new_mount() {
        let folder = TempDir::new().unwrap();
        let open = |is_intact| Extents::open(folder.path(), is_intact).unwrap();
        let extents = open(false);
        let own = extents.claim(ID, 3).unwrap();
        own.set(extent(100, 5));
        own.grow(20, 7);
        own.list_aborted();
        let other = extents.claim(ID, 4).unwrap();
        other.set(extent(1, 1));
        other.forget();
        other.grow(1, 2);
        let next = open(true);
        assert_eq!(
            next.of(ID, 3),
            Some(Extent {
                aborted: 1,
                ..extent(120, 7)
            })
        );
        assert_eq!(next.of(ID, 4), None, "records were about to go");
        assert_eq!(next.of(ID, 5), None);
        assert_eq!(open(false).of(ID, 3), None, "the disk was mounted again");
    }

    #[test]
    #[ignore = "needs TMPDIR on ext4, XFS or F2FS: scripts/test --all -k real_file_system"]
    fn the_extents_of_a_start_that_was_killed_while_it_opened_logs_are_incomplete() {
        let folder = TempDir::new().unwrap();
        let open = |is_intact| Extents::open(folder.path(), is_intact).unwrap();
        let _claimed = open(false).claim(ID, 0).unwrap();
        let next = open(true);
        assert!(!next.is_intact());
        next.finish_loading();
        assert!(open(true).is_intact());
    }

    #[test]
    #[ignore = "needs TMPDIR on ext4, XFS or F2FS: scripts/test --all -k real_file_system"]
    fn rows_of_deleted_logs_in_the_extents_file_are_reused() {
        let folder = TempDir::new().unwrap();
        let extents = Extents::open(folder.path(), false).unwrap();
        for partition in 0..3 * ROWS_AT_ONCE as PartitionId {
            let own = extents.claim(ID, partition).unwrap();
            own.set(extent(1, 1));
            own.retire();
        }
        let length = std::fs::metadata(folder.path().join(NAME)).unwrap().len();
        assert_eq!(length, BYTES_AT_ONCE as u64);
        let kept = extents.claim(ID, 0).unwrap();
        // All its records have expired, but its end offset must not be lost.
        kept.set(extent(0, 1));
        drop((kept, extents));
        let next = Extents::open(folder.path(), true).unwrap();
        assert_eq!(next.unclaimed(), [(ID, 0)], "its folder is gone");
        next.finish_loading();
        assert_eq!(next.unclaimed(), []);
    }
}
