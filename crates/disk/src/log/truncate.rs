//! Removes records: from the end if the leader does not have them, and from the start for DeleteRecords.

use crate::log::dirs::dir::Dir;
use crate::log::integrity::health::Event;
use crate::log::read::ReadError;
use crate::log::replica::{Log, Writer, half_done};
use crate::log::settings::Tiering;
use crate::log::start::{self, StoredStart};
use crate::storage::checkpoint::TopicPartition;
use crate::storage::replace;
use crate::storage::replace::remove_if_there;
use crate::storage::segment::{Segment, SegmentError};
use ottla_records::validate::Rejection;
use ottla_types::rules::{Rule, is_switched_on};
use ottla_types::{LeaderEpoch, Offset, Timestamp};
use std::io;
use std::sync::Arc;
use std::sync::atomic::Ordering;

impl Log {
    /// Removes all records from `offset` on. The batch that holds `offset` is removed completely.
    pub fn truncate_to(&self, offset: Offset, now: Timestamp) -> Result<(), Rejection> {
        self.usable()?;
        let mut writer = self.writer();
        let end = self.end_offset();
        if offset >= end {
            // A leader epoch in which this replica led but wrote nothing may begin at the log end offset. It must go,
            // too.
            return self.guarded(self.forget_epochs_from(offset));
        }
        let begins = self.segments().first().map_or(0, |first| first.base_offset);
        if offset < begins {
            // The producers at an offset in remote storage are unknown, so such a log has to begin at its start again.
            return self.remove_all(&mut writer, offset.min(self.log_start()), now);
        }
        self.guarded(self.cut_end(&mut writer, offset, now).map_err(half_done))
    }

    /// Removes all records. The next one gets `offset`.
    pub fn truncate_fully_and_start_at(&self, offset: Offset, now: Timestamp) -> Result<(), Rejection> {
        self.usable()?;
        self.remove_all(&mut self.writer(), offset, now)
    }

    /// Removes all records, and with them all damage.
    pub(super) fn remove_all(&self, writer: &mut Writer, offset: Offset, now: Timestamp) -> Result<(), Rejection> {
        let removed = self
            .start_over(writer, offset, now)
            .and_then(|()| self.forget_losses(&Event::Truncated(0)));
        self.guarded(removed.map_err(half_done))
    }

    /// Like `move_log_start`, but the new start is flushed to the partition's folder when this returns.
    pub fn delete_records(&self, before: Offset) -> Result<Offset, ReadError> {
        let start = self.move_log_start(before)?;
        start::flush(&self.folder)?;
        Ok(start)
    }

    /// Moves the log start offset up to `before`, and returns the new one. A negative `before` means the high watermark.
    /// The records may return after a power failure until `LogDirs::keep_log_starts` was called.
    pub fn move_log_start(&self, before: Offset) -> Result<Offset, ReadError> {
        let before = if before < 0 { self.high_watermark() } else { before };
        // Checked under the lock, because this replica may have become a follower that truncates its log.
        let writer = self.writer();
        let high_watermark = self.high_watermark();
        if before > high_watermark {
            return Err(ReadError::OutOfRange {
                log_start: self.log_start(),
                end: high_watermark,
            });
        }
        if before > self.log_start() {
            self.cut_start(&writer, before)?;
        }
        self.forget_losses(&Event::Deleted(before))?;
        Ok(self.log_start())
    }

    /// Moves the log start offset of a follower to that of its leader.
    pub fn advance_log_start(&self, to: Offset) -> Result<(), Rejection> {
        let writer = self.writer();
        if to <= self.log_start() || to > self.end_offset() {
            return Ok(());
        }
        self.guarded_unless_full(self.cut_start(&writer, to))?;
        self.guarded(self.forget_losses(&Event::Deleted(to)))
    }

    /// The leader epoch of the last deleted record, if it is known and the log begins at `start`. This reads a file.
    pub fn last_deleted_epoch(&self, start: Offset) -> Option<LeaderEpoch> {
        let stored = start::read(&self.folder, &self.place).ok()??;
        stored.epoch.filter(|_| stored.offset == start)
    }

    /// Moves the log start offset, first in the files and then in memory. Retention removes the segments below
    /// it later.
    pub(crate) fn cut_start(&self, writer: &Writer, start: Offset) -> io::Result<()> {
        let mut epochs = self.epochs_mut();
        start::note(
            &self.folder,
            &self.place,
            StoredStart::new(start, epochs.at(start - 1), self.local_start()),
        )?;
        // Changed only after the write, so that the next attempt repeats a write that has failed.
        let mut later = epochs.clone();
        if later.truncate_start(start) {
            self.write_epochs(&later, false)?;
            *epochs = later;
        }
        drop(epochs);
        self.set_log_start(start);
        self.publish_unstable(writer);
        Ok(())
    }

    /// Notes that records from this offset on are neither flushed nor compacted, before they are removed. Otherwise a
    /// crash halfway would look like a loss.
    fn forget_flushed(&self, writer: &mut Writer, from: Offset) -> io::Result<()> {
        writer.flushing_to = writer.flushing_to.min(from);
        writer.was_flushed_to = writer.was_flushed_to.max(self.recovery_point());
        // Lowered in memory first, because the checkpoint is also written periodically.
        self.recovery_point.fetch_min(from, Ordering::AcqRel);
        self.cleaning.cut_to(from);
        self.in_checkpoint(|dir, log| dir.lower_checkpoints(log, from))
    }

    /// Whether flushed records were truncated, and those in their place are not flushed yet.
    pub fn has_unflushed_copy(&self) -> bool {
        self.writer().was_flushed_to > self.recovery_point()
    }

    /// Call this before the records from this offset on are replaced with ones that may be less compacted.
    pub(super) fn forget_cleaned(&self, from: Offset) -> io::Result<()> {
        self.cleaning.cut_to(from);
        self.in_checkpoint(|dir, log| dir.lower_cleaned_to(log, from))
    }

    /// Moves the log start offset and the high watermark into what a truncation has left, in memory and in the checkpoints.
    fn narrow_to(&self, start: Offset, end: Offset) -> io::Result<()> {
        self.clamp_offsets(start, end);
        self.in_checkpoint(|dir, log| dir.lower_visible_range(log, start, end))
    }

    /// Flushes everything below an offset, and stores the new recovery point in the checkpoint.
    pub(crate) fn flush_and_checkpoint(&self, up_to: Offset, now: Timestamp) -> Result<(), Rejection> {
        self.flush(up_to, now)?;
        self.raise_in_checkpoint(|dir, log| dir.raise_recovery_point(log, self.recovery_point()))
    }

    /// The log start offset, unless Kafka would take it from the name of the first segment.
    pub(crate) fn start_for_checkpoint(&self) -> Option<Offset> {
        let start = self.log_start();
        let base = self.segments().first().map_or(0, |first| first.base_offset);
        (start > base || self.settings().tiering != Tiering::Off).then_some(start)
    }

    /// Flushes the log start offset and stores it in the checkpoint, unless the name of the first segment tells it.
    pub(crate) fn keep_log_start(&self) -> Result<(), Rejection> {
        let Some(start) = self.start_for_checkpoint() else {
            return Ok(());
        };
        self.guarded(start::flush(&self.folder))?;
        self.raise_in_checkpoint(|dir, log| dir.raise_log_start(log, start))
    }

    /// Like `in_checkpoint`, but does nothing if the log was deleted meanwhile. The entry may belong to a new topic of the same name by then.
    fn raise_in_checkpoint(
        &self,
        raise: impl FnOnce(&Dir, &TopicPartition) -> io::Result<()>,
    ) -> Result<(), Rejection> {
        self.guarded_unless_full(self.in_checkpoint(|dir, log| {
            if self.closed.load(Ordering::Acquire) {
                return Ok(());
            }
            raise(dir, log)
        }))
    }

    /// Changes this log's entry in the checkpoints of its log dir. Does nothing if no checkpoint covers the log.
    fn in_checkpoint(&self, change: impl FnOnce(&Dir, &TopicPartition) -> io::Result<()>) -> io::Result<()> {
        let Some(dir) = self.place.dir() else {
            return Ok(());
        };
        // Another thread may be collecting recovery points for the checkpoint, and would write the old one afterwards.
        let _writing = dir.checkpoint_lock.lock();
        self.note_change();
        change(&dir, &(self.place.topic.to_string(), self.place.partition))
    }

    /// Truncates within the existing segments, and rebuilds the producer state as it was at the new end.
    fn cut_end(&self, writer: &mut Writer, offset: Offset, now: Timestamp) -> io::Result<()> {
        let segments = self.segments();
        let kept = segments.partition_point(|segment| segment.base_offset <= offset).max(1);
        let Some(last) = segments.get(kept - 1) else {
            return Ok(());
        };
        let (position, end) = self.place_of_cut(last, offset)?;
        self.forget_extent();
        // The log end offset moves before the files are truncated, so that no reader gets a byte range that is about to
        // disappear.
        // The checkpoint of `cleaned_to` may have been lost, so any closed segment may be compacted.
        let may_be_compacted = kept < segments.len() && self.settings().batches.compacted;
        if may_be_compacted || self.is_compacted_beyond(end) {
            // The remaining snapshots may have transactions as open whose markers compaction has removed.
            self.remove_snapshots()?;
        }
        // The whole batch goes if `offset` lies inside it.
        self.forget_flushed(writer, end)?;
        self.unlist_from(last.base_offset)?;
        // Damage that covers removed offsets is cut off, too.
        let damaged = last.damage().into_iter().filter(|damage| damage.next_offset > offset);
        let position = damaged.map(|damage| damage.from).fold(position, u64::min);
        self.tail().reset(end, last.clone(), position);
        self.set_segments(segments.iter().take(kept).cloned().collect());
        // The later segments go first. Otherwise a crash would leave a gap before them.
        self.remove_durably(segments.get(kept..).unwrap_or_default())?;
        let is_cut = position < last.size();
        last.truncate(position, end)?;
        if is_cut && is_switched_on(Rule::FlushCuts) {
            // Otherwise the old records and aborted transactions could reappear after a power failure, in place of the
            // new ones.
            last.flush()?;
            last.txn_index.file.flush()?;
        }
        self.forget_epochs_from(end)?;
        if end < self.log_start() {
            start::keep(&self.folder, &self.place, end)?;
        }
        self.narrow_to(self.log_start().min(end), end)?;
        self.forget_losses(&Event::Truncated(end))?;
        self.cleaning.cut_to(end);
        writer.active_since = now;
        writer.folder_changed = true;
        self.reload_producers(writer, end, now)?;
        self.publish_unstable(writer);
        self.publish_extent();
        Ok(())
    }

    /// The position at which a segment is cut, and the log end offset after that. Damage may come earlier than `offset`. Then
    /// more is cut than should be, and the rest has to be repaired. The metadata log fails instead.
    fn place_of_cut(&self, segment: &Segment, offset: Offset) -> io::Result<(u64, Offset)> {
        // A segment that goes completely is not read, because its first batch may be damaged.
        if offset <= segment.base_offset {
            return Ok((0, offset));
        }
        let size = segment.size();
        let damaged_at = match segment.locate(offset, size) {
            Ok(None) => return Ok((size, offset)),
            Ok(Some((position, header))) => {
                if header.base_offset == offset || !segment.overlaps_next(position, &header, size, self.end_offset())? {
                    return Ok((position, header.base_offset.min(offset)));
                }
                position
            }
            Err(SegmentError::Broken { position }) => position,
            Err(SegmentError::Io(error)) => return Err(error),
        };
        if self.settings().is_metadata_log {
            return Err(io::Error::new(
                io::ErrorKind::InvalidData,
                "the log is damaged at the offset of the truncation",
            ));
        }
        self.change_integrity(&Event::Damaged(self.segment_start(offset - 1)..offset))?;
        Ok((damaged_at, offset))
    }

    /// Removes segments and flushes the removal. Otherwise a power failure could bring them back, next to the segments
    /// that replace them. The last one goes first, so that a crash leaves no gap.
    fn remove_durably(&self, segments: &[Arc<Segment>]) -> io::Result<()> {
        for (index, segment) in segments.iter().enumerate().rev() {
            segment.remove()?;
            if index > 0 && self.settings().is_metadata_log {
                replace::sync_folder(&self.path())?;
            }
        }
        if segments.is_empty() || !is_switched_on(Rule::FlushCuts) {
            return Ok(());
        }
        replace::sync_folder(&self.path())
    }

    fn remove_snapshots(&self) -> io::Result<()> {
        self.snapshots()?.values().try_for_each(|path| remove_if_there(path))
    }

    fn forget_epochs_from(&self, end: Offset) -> io::Result<()> {
        let mut epochs = self.epochs_mut();
        if epochs.truncate_end(end) {
            self.write_epochs(&epochs, false)
        } else {
            Ok(())
        }
    }

    /// Replaces all segments with an empty one at `offset`, and forgets all producers and leader epochs.
    pub(crate) fn start_over(&self, writer: &mut Writer, offset: Offset, now: Timestamp) -> io::Result<()> {
        self.forget_flushed(writer, offset)?;
        self.forget_extent();
        let segments = self.segments();
        self.unlist_from(0)?;
        // A replica that was just created has no records that could reappear, so no flush is needed.
        match &*segments {
            [only] if only.size() == 0 && only.base_offset <= offset => only.remove()?,
            all => self.remove_durably(all)?,
        }
        self.remove_snapshots()?;
        let segment = Segment::create(&self.folder, offset, &self.settings().layout(), &self.place.pool)?;
        if offset > 0 || self.log_start() > 0 {
            start::keep(&self.folder, &self.place, offset)?;
        }
        let segment = Arc::new(segment);
        self.set_segments(vec![segment.clone()]);
        self.tail().reset(offset, segment, 0);
        {
            let mut epochs = self.epochs_mut();
            epochs.clear();
            self.write_epochs(&epochs, false)?;
        }
        writer.producers = Default::default();
        writer.last_snapshot = offset;
        writer.active_since = now;
        writer.folder_changed = true;
        self.narrow_to(offset, offset)?;
        self.recovery_point.store(offset, Ordering::Release);
        self.cleaning.cut_to(offset);
        self.publish_unstable(writer);
        self.publish_extent();
        Ok(())
    }
}
