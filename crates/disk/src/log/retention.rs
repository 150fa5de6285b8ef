//! Deletes old segments by age and size, in three steps: the start offset moves past them and is flushed, their files
//! are renamed, and after `file.delete.delay.ms` the files are removed.

use crate::log::advances::advanced_ms;
use crate::log::dirs::schedule::{NEVER, NEXT_RUN};
use crate::log::dirs::space::Space;
use crate::log::integrity::extents::OwnExtent;
use crate::log::integrity::health::Event;
use crate::log::replica::{Log, Writer};
use crate::log::segments::{Segments, bytes_of, segment_of};
use crate::log::settings::{LogSettings, Tiering};
use crate::storage::limits;
use crate::storage::replace::remove_if_there;
use crate::storage::segment::Segment;
use ottla_records::validate::Rejection;
use ottla_system::log_limit::RETENTION;
use ottla_system::standard_error::caused_by;
use ottla_types::clock::ClockAdvances;
use ottla_types::{Offset, Timestamp};
use std::io;
use std::ops::Range;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use tracing::info;

impl Log {
    /// A follower deletes only what its leader has deleted. Otherwise a wrong clock or outdated configs could make it
    /// delete too much. It would stay in the ISR, and once it is elected, all replicas would adopt its log start.
    pub fn set_follower(&self, is_follower: bool) {
        if self.is_follower.swap(is_follower, Ordering::Relaxed) != is_follower {
            self.dir.note_new_setting();
        }
    }

    pub fn is_follower(&self) -> bool {
        self.is_follower.load(Ordering::Relaxed)
    }

    /// Deletes the oldest segments, as the topic's retention settings demand, but never above the high watermark.
    /// Returns their number.
    pub fn apply_retention(&self, now: Timestamp) -> Result<usize, Rejection> {
        self.usable()?;
        // A log that has lost its end deletes nothing. Its start offset could pass the lost records, and the replica
        // that still has them would adopt that offset and delete them.
        if self.integrity.missing_until().is_some() {
            return Ok(0);
        }
        // As in Kafka, records count towards `retention.bytes` only after their compaction. Otherwise outdated values
        // of a few keys could push the only values of all other keys out of the log.
        let counted_below = match self.settings().local_limits().1 {
            // There is no size limit. If one is set during this call, it applies from the next call on.
            ..0 => 0,
            _ => self.awaits_compaction_from(now).unwrap_or(Offset::MAX),
        };
        // Checked without the lock first. This reads missing timestamps from disk, so that the second check under the
        // lock is fast. An error does not fail the log here, because a truncation may be removing the files.
        match self.retention().count_deletable(counted_below, now) {
            Ok(0) => return Ok(0),
            Ok(_) => {}
            Err(error) => drop(self.replace_deleted_files(&error)),
        }
        // In logs like `__share_group_state`, DeleteRecords removes records because later ones replace them. The later
        // records must be on disk before the old segments go.
        if self
            .segments()
            .get(1)
            .is_some_and(|second| second.base_offset <= self.local_start())
        {
            self.flush(self.end_offset(), now)?;
        }
        if self.settings().tiering == Tiering::Copying {
            // Recovery begins at the new local start, which may reach the disk at any moment. So the closed segments
            // are flushed first.
            self.flush_if_due(now)?;
        }
        let passed = self.advance_start_for_retention(&mut self.writer(), counted_below, now);
        let Some(start) = self.guarded_unless_full(passed)? else {
            return Ok(0);
        };
        let flushed = self.folder.flush_boundary(self.log_start(), start);
        let deleted = match flushed.and_then(|()| self.folder.flush_start()) {
            // The folder was just renamed, because the log is deleted or replaced.
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(0),
            flushed => flushed.and_then(|()| self.delete_below(&mut self.writer(), start, now)),
        };
        if deleted.as_ref().is_ok_and(|count| *count > 0) {
            // This fails on a full disk. That is harmless: recovery ignores manifest entries below the log start.
            let _ = self.unlist_below(start);
        }
        self.guarded(deleted)
    }

    /// The facts from which retention decides now.
    pub(super) fn retention(&self) -> Retention {
        let settings = self.settings();
        let holes = self
            .is_replicated
            .load(Ordering::Relaxed)
            .then(|| self.integrity.damaged_ranges());
        Retention {
            segments: self.segments(),
            start: self.local_start(),
            high_watermark: self.high_watermark(),
            end: self.end_offset(),
            copied_below: (settings.tiering == Tiering::Copying).then(|| self.removable_below()),
            is_follower: self.is_follower(),
            is_space_low: self.dir.space().is_some_and(Space::is_low),
            holes: holes.unwrap_or_default(),
            advances: self.dir.advances(),
            settings,
        }
    }

    /// Moves the start offset past the deletable segments, and returns it. If all segments are deletable, a new active
    /// one is created first, so that the log end offset is kept.
    fn advance_start_for_retention(
        &self,
        writer: &mut Writer,
        counted_below: Offset,
        now: Timestamp,
    ) -> io::Result<Option<Offset>> {
        // The settings are read again under the lock. If a limit was just lifted, it must not delete records that were
        // written after that.
        let retention = self.retention();
        let deletable = retention.count_deletable(counted_below, now)?;
        if deletable == 0 {
            return Ok(None);
        }
        if deletable == retention.segments.len() {
            let end = self.end_offset();
            self.roll_at(writer, end, now)?;
        }
        let segments = self.segments();
        let mut start = segments
            .get(deletable)
            .map_or(self.end_offset(), |first| first.base_offset);
        let from = self.local_start();
        // The start offset moves before the files go, so that a reader that finds no file gets OFFSET_OUT_OF_RANGE.
        if retention.settings.tiering == Tiering::Copying {
            // A segment that was active a moment ago has to be copied first.
            start = start.min(self.segment_start(self.removable_below()));
            self.cut_local_start(writer, start)?;
        } else if start > self.local_start() {
            self.cut_start(writer, start)?;
        }
        self.forget_losses(&Event::Deleted(start))?;
        if start > from {
            let deleted = &segments[..segment_of(&segments, start)];
            let (segments, bytes, reason) = (deleted.len(), bytes_of(deleted), retention.reason(deleted, now));
            let (replica, to) = (&*self.name, start);
            caused_by(self.topic(), || {
                info!(name: RETENTION, replica, from, to, segments, bytes, reason, "Retention deleted segments");
            });
        }
        Ok(Some(start))
    }

    /// Deletes the segments below `start`, and returns their number.
    pub(super) fn delete_below(&self, writer: &mut Writer, start: Offset, now: Timestamp) -> io::Result<usize> {
        // The log may have been truncated or closed while the lock was released.
        let segments = self.segments();
        let start = start.min(self.local_start());
        let (gone, kept) = segments.split_at(segment_of(&segments, start));
        if gone.is_empty() || self.usable().is_err() {
            return Ok(0);
        }
        self.extent.iter().for_each(OwnExtent::forget);
        self.set_segments(kept.to_vec());
        writer.folder_changed = true;
        for segment in gone {
            let mut files = segment.set_aside()?;
            files.extend(segment.set_snapshot_aside()?);
            self.remove_later(writer, files, now);
        }
        self.publish_extent();
        Ok(gone.len())
    }

    /// Schedules renamed files for removal after `file.delete.delay.ms`, which gives running reads time to finish.
    pub(crate) fn remove_later(&self, writer: &mut Writer, files: Vec<PathBuf>, now: Timestamp) {
        let due = now.saturating_add(self.settings().file_delete_delay_ms);
        writer.deletions.add(files, due);
        self.dir.note_change();
        self.dir.attention.notify_one();
    }

    /// Removes files whose deletion delay has passed.
    pub fn delete_expired_files(&self, now: Timestamp) -> io::Result<usize> {
        let due = self.writer().deletions.take_due(now);
        due.iter().try_for_each(|path| remove_if_there(path))?;
        Ok(due.len())
    }
}

/// All that decides which segments of a log may be deleted, as it was at one moment.
pub(super) struct Retention {
    settings: Arc<LogSettings>,
    segments: Segments,
    /// The local start offset.
    start: Offset,
    high_watermark: Offset,
    end: Offset,
    /// `Log::removable_below`, if the log is copied to remote storage.
    copied_below: Option<Offset>,
    is_follower: bool,
    is_space_low: bool,
    /// The damaged ranges that another replica may still have.
    holes: Vec<Range<Offset>>,
    advances: ClockAdvances,
}

impl Retention {
    /// How many of the oldest segments can be deleted.
    /// A segment can go if it lies below the log start offset, if the log is still at least `retention.bytes` large
    /// without it, or if it is older than `retention.ms`. Only the records below `counted_below` count towards the
    /// size.
    fn count_deletable(&self, counted_below: Offset, now: Timestamp) -> io::Result<usize> {
        let segments = &self.segments;
        let (_, max_bytes) = self.settings.local_limits();
        // Bytes above `retention.bytes`; negative if there are none, or if there is no limit.
        let mut surplus = if max_bytes >= 0 {
            // Uncommitted records do not count. They may be truncated, and the log would then be below its limit.
            segments.bytes_below(self.high_watermark.min(counted_below), self.end) as i64 - max_bytes
        } else {
            -1
        };
        let mut count = 0;
        for (index, segment) in segments.iter().enumerate() {
            let next = segments.get(index + 1).map(|next| next.base_offset);
            let end = next.unwrap_or(self.end);
            if self.must_keep(end, next.is_none()) || (next.is_none() && segment.size() == 0) {
                break;
            }
            // As in Kafka, DeleteRecords leaves the active segment in place, unless its space is needed.
            let below_start = end <= self.start && (next.is_some() || self.is_space_low);
            let size = segment.size() as i64;
            let too_much = surplus >= size && surplus > 0;
            if !(below_start || too_much || self.is_too_old(segment, now)?) {
                break;
            }
            surplus -= size;
            count += 1;
        }
        while self.would_pass_hole(count) {
            count -= 1;
        }
        Ok(count)
    }

    /// Whether the segment that ends at this offset must stay regardless of age and size, because it is not
    /// committed, is not in remote storage yet, or the leader has not deleted it.
    fn must_keep(&self, end: Offset, is_active: bool) -> bool {
        let is_needed = match self.copied_below {
            Some(copied_below) => !is_active && end > copied_below,
            None => self.is_follower && end > self.start,
        };
        is_needed || end > self.high_watermark
    }

    /// The earliest time at which the first segment may become deletable, unless the log changes.
    pub(super) fn next_due(&self, now: Timestamp) -> Timestamp {
        let segments = &self.segments;
        let (first, end) = match &**segments {
            [_, second, ..] if second.base_offset <= self.start => return NEXT_RUN,
            [first, second, ..] => (first, second.base_offset),
            [only] if only.size() > 0 && self.end <= self.start => return NEXT_RUN,
            [only] if only.size() > 0 => (only, self.end),
            _ => return NEVER,
        };
        let (max_age_ms, max_bytes) = self.settings.local_limits();
        if self.must_keep(end, segments.len() == 1) {
            NEVER
        } else if (0..=bytes_of(&segments[1..]) as i64).contains(&max_bytes) {
            NEXT_RUN
        } else if max_age_ms < 0 {
            NEVER
        } else {
            let advanced = advanced_ms(&self.advances, first);
            let expires = |time: Timestamp| time.saturating_sub(advanced).saturating_add(max_age_ms);
            self.aged_since(first, now.saturating_add(advanced))
                .map_or(NEXT_RUN, expires)
        }
    }

    /// Whether the first `count` segments end with missing records. Their age is unknown, so the log start offset must
    /// not pass them: the replica that still has them would delete them.
    fn would_pass_hole(&self, count: usize) -> bool {
        let start = self.segments.get(count).map_or(self.end, |next| next.base_offset);
        count > 0 && self.holes.iter().any(|hole| hole.contains(&(start - 1)))
    }

    /// Returns the time from which retention counts the age of a segment. In a tiered log, a timestamp in the future
    /// does not keep the segment on the local disk, because its records remain in remote storage (KAFKA-20609).
    fn aged_since(&self, segment: &Segment, now: Timestamp) -> io::Result<Timestamp> {
        match latest_time(segment)? {
            latest if latest > now && self.settings.tiering == Tiering::Copying => segment.modified(),
            latest => Ok(latest),
        }
    }

    fn is_too_old(&self, segment: &Segment, now: Timestamp) -> io::Result<bool> {
        let (max_age_ms, _) = self.settings.local_limits();
        let now = now.saturating_add(advanced_ms(&self.advances, segment));
        let is_expired = |time: Timestamp| now.saturating_sub(time) > max_age_ms;
        let has_expired = || self.aged_since(segment, now).map(is_expired);
        if max_age_ms < 0 || !has_expired()? {
            return Ok(false);
        }
        // A damaged time index could make the segment seem old. So its batches are read if the file is young.
        let is_file_young = segment.modified().is_ok_and(|time| !is_expired(time));
        // A segment that cannot be read must expire, too.
        let _ = segment.confirm_largest(is_file_young);
        has_expired()
    }

    /// The setting because of which these segments are deleted, for the log line.
    fn reason(&self, deleted: &[Arc<Segment>], now: Timestamp) -> String {
        let (max_age_ms, max_bytes) = self.settings.local_limits();
        let is_old = |segment: &Arc<Segment>| self.is_too_old(segment, now).unwrap_or(false);
        let local = if self.settings.tiering == Tiering::Copying {
            "local."
        } else {
            ""
        };
        if deleted.last().is_some_and(is_old) {
            format!("{local}retention.ms is {max_age_ms}")
        } else {
            format!("{local}retention.bytes is {max_bytes}")
        }
    }
}

/// The time from which a segment's age counts. Without any timestamp, that is the modification time of its file.
pub(super) fn latest_time(segment: &Segment) -> io::Result<Timestamp> {
    match segment.latest_possible_timestamp() {
        Ok(..0) => segment.modified(),
        // A bad sector must not take the whole log dir offline at every start.
        Err(error) if limits::is_bad_sector(&error) => segment.modified(),
        latest => latest,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::log::log_folder::LogFolder;

    #[test]
    fn a_size_limit_deletes_nothing_that_is_uncommitted_uncopied_or_kept_by_another_replica() {
        let (_dir, folder) = LogFolder::temporary();
        let segment = |base| Arc::new(Segment::new(&folder, base, 100, &folder.pool));
        let deletable = |change: fn(&mut Retention)| {
            let mut retention = Retention {
                settings: Arc::new(LogSettings {
                    retention_bytes: 0,
                    retention_ms: -1,
                    ..LogSettings::default()
                }),
                segments: Segments::new(Vec::from([0, 10, 20].map(segment))),
                start: 0,
                high_watermark: 30,
                end: 30,
                copied_below: None,
                is_follower: false,
                is_space_low: false,
                holes: Vec::new(),
                advances: ClockAdvances::default(),
            };
            change(&mut retention);
            retention.count_deletable(Offset::MAX, 0).unwrap()
        };
        assert_eq!(deletable(|_| {}), 3);
        assert_eq!(deletable(|log| log.high_watermark = 29), 2);
        assert_eq!(deletable(|log| log.copied_below = Some(10)), 1);
        assert_eq!(deletable(|log| (log.is_follower, log.start) = (true, 10)), 1);
        assert_eq!(deletable(|log| log.holes.push(15..30)), 1);
    }
}
