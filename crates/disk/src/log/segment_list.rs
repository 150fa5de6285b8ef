//! The list of the segments of a compacted log (`.ottla_segments`), by which a start notices that one is missing or too short.
//!
//! In other logs, a missing segment leaves a gap between the offsets. In a compacted log such gaps are normal. The list
//! is written before the recovery point passes a new segment, and before compaction removes or shrinks one. So it may also name
//! segments that are gone for a good reason, but only below the log start offset or from the recovery point on.
//!
//! The file is never removed, only emptied. So it also tells that a log may have gaps, whatever `cleanup.policy` says today.

use crate::log::replica::{Log, Writer};
use crate::storage::folder::{Folder, MISSING_SEGMENTS, SEGMENTS};
use crate::storage::replace::{overwrite, read_if_small, rename_if_there, sync_folder};
use crate::storage::segment::Segment;
use ottla_base::blocking::may_take_long;
use ottla_base::collections::CollectBTree;
use ottla_base::locks::atomic::Ordering;
use ottla_base::record::validate::Rejection;
use ottla_base::system::crash_point;
use ottla_base::types::Offset;
use std::collections::{BTreeMap, BTreeSet};
use std::fs::File;
use std::io;
use std::ops::Range;
use std::sync::Arc;

/// Enough for more than a million segments.
const MAX_BYTES: u64 = 32 << 20;

/// The last line. It tells a complete list from one that has lost its end.
const END: &str = "end\n";

/// The base offset of each segment, and for closed ones the size that they have at least.
pub(super) type SegmentList = BTreeMap<Offset, Option<u64>>;

pub(super) fn of(segments: &[Arc<Segment>]) -> SegmentList {
    let entry = |(index, segment): (usize, &Arc<Segment>)| {
        let is_closed = index + 1 < segments.len();
        (segment.base_offset, is_closed.then(|| segment.size()))
    };
    segments.iter().enumerate().map(entry).collect_btree()
}

/// Reads the list; `None` if it is missing or damaged.
pub(super) fn read(folder: &Folder) -> io::Result<Option<SegmentList>> {
    let entry = |line: &str| match line.split_once(' ') {
        // Older lists have only the word "empty" there.
        Some((base, size)) => Some((base.parse().ok()?, Some(size.parse().unwrap_or(0)))),
        None => Some((line.parse().ok()?, None)),
    };
    let decode = |bytes: Vec<u8>| {
        std::str::from_utf8(&bytes)
            .ok()?
            .strip_suffix(END)?
            .lines()
            .map(entry)
            .collect()
    };
    Ok(read_if_small(&folder.named(SEGMENTS), MAX_BYTES)?.and_then(decode))
}

/// Replaces the list, and flushes it.
pub(super) fn write(folder: &Folder, list: &SegmentList) -> io::Result<()> {
    let lines = list
        .iter()
        .map(|(base, size)| size.map_or(format!("{base}\n"), |size| format!("{base} {size}\n")));
    let text: String = lines.chain([END.into()]).collect();
    folder.store(SEGMENTS, text.as_bytes())
}

/// The segments that an earlier start has missed. The list does not name them any more.
pub(super) fn read_missing(folder: &Folder) -> io::Result<BTreeSet<Offset>> {
    let bytes = read_if_small(&folder.named(MISSING_SEGMENTS), MAX_BYTES)?.unwrap_or_default();
    let text = String::from_utf8_lossy(&bytes);
    Ok(text.lines().filter_map(|base| base.parse().ok()).collect_btree())
}

pub(super) fn write_missing(folder: &Folder, missing: &BTreeSet<Offset>) -> io::Result<()> {
    let text = String::from_iter(missing.iter().map(|base| format!("{base}\n")));
    folder.store(MISSING_SEGMENTS, text.as_bytes())
}

impl Log {
    /// The offsets of lost segments, or of their lost ends, between `offset` and the next batch, which begins at `next`. All other
    /// gaps come from compaction.
    pub fn missing_between(&self, offset: Offset, next: Offset) -> Option<Range<Offset>> {
        if next <= offset || !self.has_lost_records() {
            return None;
        }
        let segments = self.segments();
        let end_of = |base: Offset| {
            let later = segments.get(segments.partition_point(|segment| segment.base_offset <= base));
            later.map_or(next, |later| later.base_offset.min(next))
        };
        let missing = self.missing_segments.lock();
        let mut holes = missing.range(..next).map(|base| *base..end_of(*base));
        let first = holes.find(|hole| hole.end > offset)?;
        Some(first.start..holes.next_back().map_or(first.end, |last| last.end))
    }

    /// Whether compaction may have left gaps in this log, here or on the replica from which it was copied.
    pub(super) fn was_compacted(&self) -> bool {
        self.settings().batches.compacted || self.has_list() || self.cleaned_to().is_some()
    }

    /// Whether the records from this offset on may have replaced earlier ones, here or before they were copied.
    pub fn may_have_replaced_earlier(&self, from: Offset) -> bool {
        let may_be_copied = self.settings().batches.compacted && self.has_list();
        self.is_compacted_beyond(from) || (may_be_copied && from < self.high_watermark())
    }

    /// Stores that the leader has compacted its log.
    pub fn note_compacted(&self) -> Result<(), Rejection> {
        self.guarded(self.allow_gaps(&mut self.writer()))
    }

    /// Call this before the log gets a gap. It creates the file, and the next flush writes the list into it.
    pub(super) fn allow_gaps(&self, writer: &mut Writer) -> io::Result<()> {
        if self.has_list() || self.settings().is_metadata_log {
            return Ok(());
        }
        crash_point::before_opening()?;
        // A flush may have written the list just now, so the file is not truncated.
        File::options()
            .append(true)
            .create(true)
            .open(self.folder.named(SEGMENTS))?;
        may_take_long(|| sync_folder(&self.path()))?;
        self.has_segment_list.store(true, Ordering::Release);
        writer.folder_changed = true;
        Ok(())
    }

    /// Writes the list if the log needs one. The caller holds the lock `flushing`, so that an older list cannot replace a newer one.
    pub(super) fn list_segments(&self, segments: &[Arc<Segment>]) -> io::Result<()> {
        if self.has_list() || (self.was_compacted() && segments.len() > 1) {
            self.has_segment_list.store(true, Ordering::Release);
            write(&self.folder, &of(segments))?;
        }
        Ok(())
    }

    /// Call this before all segments are removed.
    pub(super) fn clear_segment_list(&self) -> io::Result<()> {
        if self.has_list() {
            // `replace` would use the same temporary file as a flush that is under way.
            let empty = self.folder.named(&format!("{SEGMENTS}.empty.tmp"));
            overwrite(&empty, &[])?;
            rename_if_there(&empty, &self.folder.named(SEGMENTS))?;
        }
        Ok(())
    }

    fn has_list(&self) -> bool {
        self.has_segment_list.load(Ordering::Acquire)
    }
}
