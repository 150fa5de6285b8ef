//! Finds out whether records are missing while a log is opened, and stores that before any file is repaired.

use crate::log::doubt::{note_doubt, store_missing_until};
use crate::log::epochs::Epochs;
use crate::log::inventory::Inventory;
use crate::log::open::{LogOpener, index_fits};
use crate::log::replica::segment_of;
use crate::log::segment_list;
use crate::log::segment_list::SegmentList;
use crate::storage::replace::read_number;
use crate::storage::segment::Segment;
use crate::storage::{folder, limits};
use ottla_base::types::Offset;
use std::io;
use std::ops::Range;
use std::sync::Arc;

/// After a crash, flushed segments are verified if they were written this shortly before the log's last write.
const RECENT_MS: i64 = 600_000;
/// The limit for these segments of one log, so that the start stays fast.
const MAX_RECENT_BYTES: u64 = 16 << 20;

impl LogOpener<'_> {
    /// Whether the log has fewer bytes than when the last process ended.
    pub(super) fn has_shrunk(&self, bytes: u64) -> bool {
        self.how.extent_at_stop.is_some_and(|had| bytes < had.bytes)
    }

    /// Whether the log has more bytes than a clean shutdown has left.
    pub(super) fn has_added_bytes(&self, inventory: &Inventory) -> bool {
        self.how.clean && self.how.extent_at_stop.is_some_and(|had| inventory.bytes() > had.bytes)
    }

    /// Whether this end offset is higher than the one with which the last process ended.
    pub(super) fn has_grown_to(&self, end: Offset) -> bool {
        self.how.extent_at_stop.is_some_and(|had| end > had.end)
    }

    /// Whether a gap before the last batch, which ends at `end`, may come from a flipped bit in its base offset. No checksum covers that,
    /// and no later batch confirms it. In a compacted log, the gap is real if the log is known to have reached that far.
    pub(super) fn doubts_last_gap(&self, end: Offset) -> bool {
        let is_unconfirmed = self.how.lost_power() && end > self.how.recovery_point.max(self.how.high_watermark);
        self.how.replicated && (!self.settings.batches.compacted || self.has_grown_to(end) || is_unconfirmed)
    }

    /// Marks the log as doubtful, because records may be missing or damaged at these offsets.
    pub(super) fn doubt(&mut self, lost: Range<Offset>) -> io::Result<()> {
        self.may_have_holes |= self.how.replicated;
        let former_end = self.how.extent_at_stop.map_or(self.flushed_to, |had| had.end);
        let until = lost.end.min(former_end);
        if self.how.replicated && until > lost.start.max(self.how.log_start).max(self.missing_until) {
            self.missing_until = until;
            store_missing_until(self.folder, until)?;
        }
        self.store_doubt(lost.start)
    }

    /// Stores the doubtful offset. That happens before any file is repaired, so that a crash during the repair does not hide
    /// the loss.
    pub(super) fn store_doubt(&mut self, from: Offset) -> io::Result<()> {
        // Records that were deleted on purpose are not missing.
        let from = from.max(self.how.log_start);
        if !self.how.replicated || self.doubtful.is_some_and(|known| known <= from) {
            return Ok(());
        }
        self.doubtful = Some(from);
        note_doubt(self.folder, from)
    }

    /// Reads the doubtful offset that an earlier start has stored, if the records were not copied again since.
    pub(super) fn recall_doubt(&mut self, inventory: &Inventory) -> io::Result<()> {
        if inventory.has_missing_until {
            self.missing_until = read_number(&self.folder.named(folder::MISSING_UNTIL), Offset::MAX)?.unwrap_or(0);
        }
        let stored = read_number(&self.folder.named(folder::DOUBTFUL), 0)?;
        self.doubtful = stored.map(|from| from.max(self.how.log_start));
        self.may_have_holes = stored.is_some() && self.how.replicated;
        if self.may_have_holes {
            self.missing_segments = segment_list::read_missing(self.folder)?;
        }
        Ok(())
    }

    /// Marks the log as doubtful if it has grown since a clean shutdown. Old files that were restored over it may hide
    /// that others have become shorter.
    pub(super) fn look_for_added_bytes(&mut self, inventory: &Inventory) -> io::Result<()> {
        if self.how.replicated && self.has_added_bytes(inventory) && !self.has_added_only_deleted(inventory) {
            self.warn("its files are larger than at the last shutdown".into());
            self.doubt(self.how.log_start..Offset::MAX)?;
        }
        Ok(())
    }

    /// Whether the log has its former size without some first segments whose records were deleted. These return if a folder is
    /// copied to a new disk in two passes.
    fn has_added_only_deleted(&self, inventory: &Inventory) -> bool {
        let former = self.how.extent_at_stop.map(|had| had.bytes);
        let mut bytes = inventory.bytes();
        for (_, files) in inventory.segments.range(..=self.how.log_start) {
            if Some(bytes) == former {
                return true;
            }
            bytes -= files.log.unwrap_or(0);
        }
        false
    }

    /// Marks the log as doubtful if whole segments have disappeared.
    pub(super) fn look_for_missing_segments(&mut self, inventory: &Inventory, epochs: &Epochs) -> io::Result<()> {
        if !self.how.replicated {
            return Ok(());
        }
        let first = inventory.segments.keys().next().copied();
        // Deleting the first segments always moves the start of the first epoch beforehand, so a later first segment
        // means a loss.
        let begins = epochs.entries().first().map_or(0, |first| first.start);
        // A log without records has no epochs.
        let begins = begins.max(self.how.log_start).max(self.stored_start);
        let first_needed = inventory.segments.range(..=self.how.log_start).next_back();
        let orphaned = inventory.first_missing(
            first_needed
                .map(|(base, _)| *base)
                .or(first.filter(|first| *first <= begins))
                .unwrap_or(0),
        );
        let missing = if self.how.may_be_from_kafka() {
            // Kafka has stopped here, or the sizes were lost, too. Then only indexes without their segment tell.
            orphaned
        } else if self.how.extent_at_stop.is_some() && !self.has_shrunk(inventory.bytes()) {
            // Compaction may have emptied the first segment. Without it, the log would begin later although no byte is missing.
            (self.was_compacted() && first.is_some_and(|first| first > begins)).then_some(self.how.log_start)
        } else if first.is_none_or(|first| first > begins) {
            Some(self.how.log_start)
        } else {
            orphaned
        };
        if let Some(missing) = missing {
            self.warn(format!("segments are missing from offset {missing} on"));
            self.doubt(inventory.gap_at(missing))?;
        }
        Ok(())
    }

    /// Marks a compacted log as doubtful if it lacks a segment of its list.
    pub(super) fn look_for_listed_segments(&mut self, inventory: &Inventory) -> io::Result<()> {
        // After a clean shutdown of Kafka, the list may be outdated.
        let is_from_kafka = self.how.may_be_from_kafka();
        if !self.how.replicated || is_from_kafka {
            return Ok(());
        }
        let flushed = self.how.log_start.max(self.stored_start)..self.how.recovery_point;
        let is_missing = |base: &Offset| flushed.contains(base) && !inventory.segments.contains_key(base);
        let missing = Vec::from_iter(
            self.listed
                .iter()
                .flat_map(SegmentList::keys)
                .copied()
                .filter(is_missing),
        );
        let (Some(&first), Some(&last)) = (missing.first(), missing.last()) else {
            return Ok(());
        };
        self.warn(format!("segment {first} is missing"));
        self.doubt(first..inventory.gap_at(last).end)?;
        self.missing_segments.extend(missing);
        segment_list::write_missing(self.folder, &self.missing_segments)
    }

    /// Stores where closed segments of a compacted log end that are shorter than their list says. Call it before the list is written again.
    pub(super) fn note_shortened_segments(&mut self, segments: &[Arc<Segment>]) -> io::Result<()> {
        let Some(listed) = self.listed.as_ref().filter(|_| self.may_have_holes) else {
            return Ok(());
        };
        let count = self.missing_segments.len();
        for (closed, next) in segments.iter().zip(segments.iter().skip(1)) {
            let min = listed.get(&closed.base_offset).copied().flatten();
            // A file that ends within a batch is fenced off instead.
            if min > Some(closed.size())
                && listed.contains_key(&next.base_offset)
                && let Ok(last) = closed.last_batch()
            {
                let end = last.map_or(closed.base_offset, |last| last.next_offset());
                self.missing_segments.extend((end < next.base_offset).then_some(end));
            }
        }
        if self.missing_segments.len() == count {
            return Ok(());
        }
        segment_list::write_missing(self.folder, &self.missing_segments)
    }

    /// Marks a replicated log as doubtful from a batch on whose header cannot be right.
    pub(super) fn doubt_header(&mut self, offset: Option<Offset>) -> io::Result<()> {
        self.doubt_without_loss(offset, "a batch header is damaged")
    }

    /// Marks a replicated log as doubtful from an offset on, although no records are missing there.
    pub(super) fn doubt_without_loss(&mut self, offset: Option<Offset>, reason: &str) -> io::Result<()> {
        let Some(offset) = offset.filter(|_| self.how.replicated) else {
            return Ok(());
        };
        self.warn(format!("{reason} at or after offset {offset}"));
        self.doubt(offset..offset)
    }

    /// Index of the first damaged one among the latest segments before `flushed`. They were flushed, but a disk with a write cache
    /// may lose pages all the same, and a follower would otherwise not notice that until it leads.
    pub(super) fn first_recently_damaged(
        &self,
        segments: &[Arc<Segment>],
        flushed: usize,
    ) -> io::Result<Option<usize>> {
        let Some(active) = segments.last() else { return Ok(None) };
        let since = active.modified()?.saturating_sub(RECENT_MS);
        let (deleted, mut bytes, mut damaged) = (segment_of(segments, self.how.log_start), 0, None);
        for (index, segment) in segments.iter().enumerate().take(flushed).skip(deleted).rev() {
            bytes += segment.size();
            if bytes > MAX_RECENT_BYTES || segment.modified()? < since {
                break;
            }
            match segment.is_intact() {
                Ok(true) => {}
                Ok(false) => damaged = Some(index),
                // See `first_with_wrong_end`.
                Err(error) if limits::is_bad_sector(&error) => break,
                Err(error) => return Err(error),
            }
        }
        Ok(damaged)
    }

    /// Index of the first closed segment that ends earlier than it should, or reaches into the next one.
    pub(super) fn first_with_wrong_end(&mut self, segments: &[Arc<Segment>]) -> io::Result<Option<usize>> {
        // A power failure may bring back segments of deleted records, in any state.
        let deleted = segment_of(segments, self.how.log_start);
        for (index, pair) in segments.windows(2).enumerate().skip(deleted) {
            match self.has_wrong_end(&pair[0], &pair[1]) {
                Ok(true) => return Ok(Some(index)),
                // A scan would fail, too, and take the whole log dir offline. The leader steps aside once a reader gets there.
                Err(error) if limits::is_bad_sector(&error) => {}
                Err(error) => return Err(error),
                Ok(false) => {}
            }
        }
        Ok(None)
    }

    /// The same after a clean shutdown whose sizes are unknown: they were lost, or Kafka has run here since. Kafka may have compacted
    /// or copied the log, but leaves the recovery point at its end. So only gaps above that count, as after a restore of old files.
    pub(super) fn first_with_wrong_end_without_sizes(
        &mut self,
        segments: &[Arc<Segment>],
    ) -> io::Result<Option<usize>> {
        if !(self.how.replicated && self.how.is_own && self.how.may_be_from_kafka()) {
            return Ok(None);
        }
        let from = segment_of(segments, self.how.recovery_point);
        let suspect = self.first_with_wrong_end(segments.get(from..).unwrap_or_default())?;
        Ok(suspect.map(|index| from + index))
    }

    fn has_wrong_end(&mut self, closed: &Arc<Segment>, next: &Segment) -> io::Result<bool> {
        // `clean_end` would rebuild such an index, which may be the only sign of the loss.
        if closed.size() > 0 && !index_fits(closed)? {
            return Ok(true);
        }
        match self.clean_end(std::slice::from_ref(closed))? {
            Some((end, _)) => Ok(end > next.base_offset || end < self.known_end(closed, next, false)?),
            None => Ok(true),
        }
    }

    /// The end offset that a closed segment must at least have if nothing of it is lost.
    pub(super) fn known_end(&self, closed: &Segment, next: &Segment, has_shrunk: bool) -> io::Result<Offset> {
        // Compaction leaves gaps between segments, which stay if it is switched off. But if bytes are missing, any gap may be
        // where they were.
        let listed = |segment: &Segment| self.listed.as_ref()?.get(&segment.base_offset).copied();
        let last_listed = self.listed.as_ref().and_then(|listed| listed.keys().next_back());
        match self.how.extent_at_stop {
            _ if has_shrunk => Ok(next.base_offset),
            Some(_) => Ok(closed.base_offset),
            None if !self.was_compacted() => Ok(next.base_offset),
            // Compaction makes gaps only below the recovery point. Gaps above it are rare, so they count as losses,
            // even if that causes a needless copy.
            None if next.base_offset > self.how.recovery_point => Ok(next.base_offset),
            // Kafka keeps no list of the segments that its cleaner has emptied.
            None if self.how.is_own && closed.size() == 0 && listed(closed) != Some(Some(0)) => Ok(next.base_offset),
            // If the next segment is not listed, this one may have been truncated since.
            None if listed(next).is_some() && listed(closed).flatten() > Some(closed.size()) => Ok(next.base_offset),
            // Without the list, nothing proves that there was no segment in the gap.
            None if self.listed.is_none() && self.how.is_own && !self.how.clean => Ok(next.base_offset),
            // The list names all flushed segments. If it ends earlier, it was restored from a copy together with this one.
            None if last_listed == Some(&closed.base_offset) => Ok(next.base_offset),
            None => closed.indexed_end(),
        }
    }
}
