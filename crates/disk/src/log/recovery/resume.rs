//! Resume points: recovery points inside a segment, at which the recovery after a crash resumes.
//!
//! That records were flushed is not enough to skip them, because a recovery also derives the indexes, the producer
//! state and the leader epochs from them. So a resume point flushes all of these, and is then stored in the manifest
//! with checksums that tie it to the files. It is only a shortcut: if anything does not match it, the segment is
//! verified from its first byte.
//!
//! `open/resume.rs` uses the point, and `dirs/maintenance.rs` finds the logs that need a new one.

use crate::log::dirs::schedule::{NEVER, NEXT_RUN};
use crate::log::dirs::space::SpaceUse;
use crate::log::epochs::Epochs;
use crate::log::replica::{Log, Writer};
use crate::storage::segment::{Prefix, Segment};
use crate::storage::{folder, limits, producer_snapshot, replace};
use ottla_records::validate::Rejection;
use ottla_system::locks::atomic::Ordering;
use ottla_types::clock::ClockStep;
use ottla_types::rules::{Rule, is_switched_on};
use ottla_types::{Offset, Timestamp};
use std::io;
use std::sync::Arc;

/// An offset below which the records of a segment, and everything that is derived from them, are flushed. The producer
/// state is in the snapshot of this offset.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct ResumePoint {
    /// The base offset of the segment.
    pub base: Offset,
    pub offset: Offset,
    pub prefix: Prefix,
    /// See `PrefixEnd::checksum`.
    pub end_checksum: u32,
    /// See `epochs_checksum`.
    pub epochs_checksum: u32,
}

/// Returns the CRC-32C of the leader epochs of the records at `base..offset`. The start of the first one is left out,
/// because DeleteRecords moves it.
pub(super) fn epochs_checksum(epochs: &Epochs, base: Offset, offset: Offset) -> u32 {
    let entries = epochs.entries();
    let first = entries.partition_point(|entry| entry.start <= base).saturating_sub(1);
    let covered = entries.iter().skip(first).take_while(|entry| entry.start < offset);
    covered.enumerate().fold(0, |checksum, (index, entry)| {
        let start = if index == 0 { base } else { entry.start };
        let checksum = crc32c::crc32c_append(checksum, &entry.epoch.to_be_bytes());
        crc32c::crc32c_append(checksum, &start.to_be_bytes())
    })
}

/// When a log gets a new resume point. Each costs about as many flushes as closing a segment, so a log that is written
/// slowly waits until enough has accumulated.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ResumePolicy {
    /// `ottla.log.recovery.point.bytes`.
    pub bytes: u64,
    /// `ottla.log.recovery.point.interval.ms`; 0 if logs get no resume points.
    pub interval_ms: i64,
}

impl ResumePolicy {
    /// Returns when a log needs a new point, if a recovery would read `backlog` bytes. The comments show the defaults.
    fn due(self, backlog: u64, times: &ResumeTimes) -> Timestamp {
        if self.interval_ms == 0 || backlog == 0 {
            NEVER
        } else if backlog >= self.bytes && times.written >= times.attempted {
            // 32 MiB: at once, unless that has just failed.
            NEXT_RUN
        } else if backlog >= self.bytes / 32 {
            // 1 MiB: once a minute.
            times.attempted.saturating_add(self.interval_ms)
        } else if backlog >= self.bytes / 1024 {
            // 32 KiB: after a minute without writes. Reading less than that is no slower than checking a point.
            times.written.max(times.attempted).saturating_add(self.interval_ms)
        } else {
            NEVER
        }
    }
}

/// The times from which `ResumePolicy::interval_ms` counts.
pub(crate) struct ResumeTimes {
    /// When the log was opened, or last tried to store a point.
    attempted: Timestamp,
    /// When the log was first seen to end at `end`. Appends do not maintain this, so that they cost nothing more.
    written: Timestamp,
    end: Offset,
}

impl ResumeTimes {
    pub fn new(end: Offset, now: Timestamp) -> ResumeTimes {
        ResumeTimes {
            attempted: now,
            written: now,
            end,
        }
    }

    pub fn clock_was_set(&mut self, step: ClockStep) {
        (self.attempted, self.written) = (step.since(self.attempted), step.since(self.written));
    }
}

/// A resume point whose producer snapshot is written, but whose files are not flushed yet.
struct Draft {
    segment: Arc<Segment>,
    /// The point without its `end_checksum`.
    point: ResumePoint,
    /// The result of `Log::rewrites` when the draft was made.
    rewrites: (u32, u64, bool),
}

impl Log {
    /// Returns when this log needs a new resume point unless it changes, and how many bytes that would save.
    pub(crate) fn resume_point_due(&self, now: Timestamp) -> (Timestamp, u64) {
        let mut writer = self.writer();
        let end = self.end_offset();
        if writer.resume_times.end != end {
            (writer.resume_times.end, writer.resume_times.written) = (end, now);
        }
        let backlog = self.resume_backlog(&writer);
        (self.settings().resume.due(backlog, &writer.resume_times), backlog)
    }

    /// Returns how many bytes of the active segment a recovery would read, or 0 if a new point is of no use.
    fn resume_backlog(&self, writer: &Writer) -> u64 {
        let active = self.tail().segment.clone();
        let is_current = |point: &ResumePoint| {
            // A replay of the producers removes snapshots, and a repair or DeleteRecords may change the epochs.
            point.base == active.base_offset
                && point.offset <= writer.last_snapshot
                && point.epochs_checksum == epochs_checksum(&self.epochs.read(), point.base, point.offset)
        };
        let skipped = self.resume_point().filter(is_current);
        let backlog = active
            .size()
            .saturating_sub(skipped.map_or(0, |point| point.prefix.bytes));
        let is_cheaper_to_read = backlog < (writer.producers.count() * producer_snapshot::ENTRY) as u64;
        if is_cheaper_to_read || self.settings().is_metadata_log || !self.is_sound(&active) {
            return 0;
        }
        backlog
    }

    /// Returns false if the records of the active segment or the producer state may be wrong.
    fn is_sound(&self, active: &Segment) -> bool {
        !self.integrity.needs_replay()
            && self.integrity.doubtful_from().is_none()
            && self.integrity.damage_in(active.base_offset..Offset::MAX).is_none()
            && active.damage().is_empty()
    }

    pub(crate) fn resume_point(&self) -> Option<ResumePoint> {
        self.integrity.manifest().resume_point
    }

    /// Flushes the log, and stores a resume point at its end. Appends wait only while the producer snapshot is written
    /// to the page cache. Nothing is stored if the log is rolled or truncated meanwhile.
    pub fn store_resume_point(&self, now: Timestamp) -> Result<(), Rejection> {
        let active = self.tail().segment.clone();
        self.dir.prepare_flush(&active);
        let mut writer = self.writer();
        self.usable()?;
        let draft = self.draft_resume_point(&mut writer, now);
        drop(writer);
        self.guarded_unless_full(draft.and_then(|draft| self.complete_resume_point(draft, now)))
    }

    /// Like `store_resume_point`, for a clean shutdown. Otherwise a crash soon after the next startup would read what
    /// the log has got since its last point.
    pub(crate) fn store_last_resume_point(&self, now: Timestamp) -> io::Result<()> {
        if self.resume_point_due(now).0 == NEVER {
            return Ok(());
        }
        let draft = self.draft_resume_point(&mut self.writer(), now);
        match draft.and_then(|draft| self.complete_resume_point(draft, now)) {
            Err(error) if limits::is_shortage(&error) => Ok(()),
            stored => stored,
        }
    }

    fn draft_resume_point(&self, writer: &mut Writer, now: Timestamp) -> io::Result<Option<Draft>> {
        writer.resume_times.attempted = now;
        if self.resume_backlog(writer) == 0 || !self.dir.has_room(SpaceUse::NewRecords) {
            return Ok(None);
        }
        let segment = self.tail().segment.clone();
        let (base, offset) = (segment.base_offset, self.end_offset());
        self.snapshot_producers(writer, offset)?;
        let point = ResumePoint {
            base,
            offset,
            prefix: segment.as_prefix(),
            end_checksum: 0,
            epochs_checksum: epochs_checksum(&self.epochs.read(), base, offset),
        };
        Ok(Some(Draft {
            rewrites: self.rewrites(&segment),
            segment,
            point,
        }))
    }

    /// Returns a value that changes if the segment is truncated, or the log is repaired or closed.
    fn rewrites(&self, segment: &Segment) -> (u32, u64, bool) {
        let is_closed = self.closed.load(Ordering::Acquire);
        (segment.cut_count(), self.cleaning.cuts(), is_closed)
    }

    /// Returns true if the draft still describes the active segment.
    fn is_current(&self, draft: &Draft, writer: &Writer) -> bool {
        let is_active = Arc::ptr_eq(&self.tail().segment, &draft.segment);
        is_active
            && self.rewrites(&draft.segment) == draft.rewrites
            && writer.last_snapshot == draft.point.offset
            && self.is_sound(&draft.segment)
            && !self.is_failed()
    }

    fn complete_resume_point(&self, draft: Option<Draft>, now: Timestamp) -> io::Result<()> {
        let Some(draft) = draft else { return Ok(()) };
        let stored = self.flush_and_store(&draft, now);
        let removed = self.remove_old_snapshots(draft.rewrites.2);
        match stored.and(removed) {
            // The segment or the whole log was deleted meanwhile, or someone has deleted an index.
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
            result => result,
        }
    }

    fn flush_and_store(&self, draft: &Draft, now: Timestamp) -> io::Result<()> {
        let Draft { segment, point, .. } = draft;
        let end = match segment.read_end_of(&point.prefix, self.settings().index_interval_bytes) {
            // Readers and the scrub deal with damage.
            Err(error) if limits::is_bad_sector(&error) => None,
            read => read?,
        };
        let Some(end) = end.filter(|end| end.last_batch.next_offset() == point.offset) else {
            return Ok(());
        };
        // A flush that fails takes the log offline by itself.
        if is_switched_on(Rule::FlushBeforeResumePoint) && self.flush(point.offset, now).is_err() {
            return Ok(());
        }
        self.flush_derived_files(draft).map_err(limits::final_if_full)?;
        // A flush that had to wait for the manifest would do so with the writer lock, and block appends.
        let _flushing = self.flushing.lock();
        let writer = self.writer();
        if !self.is_current(draft, &writer) {
            return Ok(());
        }
        // This also flushes the names of the other files.
        self.integrity.update(&self.folder, move |manifest| {
            manifest.resume_point = Some(ResumePoint {
                end_checksum: end.checksum,
                ..*point
            });
            drop(writer);
        })
    }

    fn flush_derived_files(&self, Draft { segment, point, .. }: &Draft) -> io::Result<()> {
        if !is_switched_on(Rule::FlushStateAtResumePoint) {
            return Ok(());
        }
        segment.flush_indexes()?;
        replace::sync_file(&self.folder.file(point.offset, folder::SNAPSHOT))?;
        let has_same_epochs = |old: ResumePoint| (old.base, old.epochs_checksum) == (point.base, point.epochs_checksum);
        if self.resume_point().is_some_and(has_same_epochs) {
            return Ok(());
        }
        replace::sync_file(&self.folder.named(folder::EPOCHS))
    }

    /// Removes the producer snapshots inside segments, except for that of the resume point and the latest one.
    fn remove_old_snapshots(&self, was_closed: bool) -> io::Result<()> {
        let mut snapshots = self.folder.snapshots()?;
        let writer = self.writer();
        if self.closed.load(Ordering::Acquire) != was_closed {
            // The paths may lead to a new topic of the same name.
            return Ok(());
        }
        let segments = self.segments();
        let bases = segments.iter().map(|segment| segment.base_offset);
        let in_use = self.resume_point().map(|point| point.offset);
        for offset in bases.chain(in_use).chain([writer.last_snapshot]) {
            snapshots.remove(&offset);
        }
        snapshots.values().try_for_each(|path| replace::remove_if_there(path))
    }
}
