//! A log that may lack records is doubtful from the first of them on, until it has copied them from another replica.

use crate::log::health::{Event, Health};
use crate::log::replica::{Log, segment_of};
use ottla_base::blocking::may_take_long;
use ottla_base::locks::atomic::Ordering;
use ottla_base::record::validate::Rejection;
use ottla_base::types::{Offset, Timestamp};
use std::fs::File;
use std::io;
use std::ops::Range;
use tracing::{error, warn};

impl Log {
    /// The first offset from which records may be missing or damaged. The replica must not claim to have anything from
    /// there on.
    pub fn doubtful_from(&self) -> Option<Offset> {
        Some(self.doubtful.load(Ordering::Acquire)).filter(|from| *from != i64::MAX)
    }

    /// Whether missing or damaged records were found, at the start or since. Unlike `doubtful_from`, this also holds for
    /// a partition with one replica.
    pub fn has_lost_records(&self) -> bool {
        self.has_lost_records.load(Ordering::Acquire)
    }

    /// When this log was last opened after a power failure, in which all replicas may have lost the same unflushed records.
    /// Known only for the logs of transaction coordinators.
    pub fn power_failed_at(&self) -> Option<Timestamp> {
        self.manifest.lock().power_failed_at
    }

    pub fn health(&self) -> Health {
        self.manifest.lock().integrity.health
    }

    /// The offsets at which a start has found records missing or damaged, until they are cut off to be copied again.
    pub fn damaged_ranges(&self) -> Vec<Range<Offset>> {
        self.manifest.lock().integrity.damaged.clone()
    }

    /// Like `damaged_ranges`, with the batches that are fenced off. An only replica knows of no others.
    pub fn damaged_or_fenced_ranges(&self) -> Vec<Range<Offset>> {
        let mut integrity = self.manifest.lock().integrity.clone();
        for fenced in self.segments().iter().flat_map(|segment| segment.damage()) {
            integrity.apply(Event::Damaged(fenced.first_offset..fenced.next_offset));
        }
        integrity.apply(Event::Deleted(self.log_start()));
        integrity.damaged
    }

    /// Whether the log is not `Health::Whole`. This takes no lock.
    pub fn is_end_unproven(&self) -> bool {
        self.is_end_unproven.load(Ordering::Relaxed)
    }

    /// Makes the health no better than this. After an error, that holds only until the next start.
    pub fn degrade(&self, health: Health) -> io::Result<()> {
        self.change_health(&Event::Degraded(health))
    }

    /// Call this at the start if the log may have taken the place of a longer one.
    pub fn note_unproven_end(&self) {
        // This changes nothing in the manifest's file.
        let _ = self.degrade(Health::Unproven);
    }

    /// The offset after the last record that the log is known to have lost, until it has given up or copied these
    /// records. Unflushed records that a power failure has taken do not count. `Offset::MAX` if the log is an old copy.
    pub fn missing_until(&self) -> Option<Offset> {
        self.manifest.lock().integrity.missing_until()
    }

    /// Like `missing_until`, but only until the log has been compared with the other replicas.
    pub(super) fn uncompared_missing_until(&self) -> Option<Offset> {
        self.missing_until().filter(|_| self.is_end_unproven())
    }

    /// The offsets that a compacted log has lost between `offset` and the next batch, which begins at `next`. All other
    /// gaps come from compaction.
    pub fn missing_between(&self, offset: Offset, next: Offset) -> Option<Range<Offset>> {
        if next <= offset || !self.has_lost_records() || !self.was_compacted() {
            return None;
        }
        let holes = self
            .damaged_ranges()
            .into_iter()
            .filter(|hole| hole.end > offset && hole.start < next);
        let hole = holes.reduce(|first, last| first.start..last.end)?;
        Some(hole.start..hole.end.min(next))
    }

    /// Clears `missing_until` until the next start, because an administrator has given these records up.
    pub fn give_up_missing(&self) {
        // This changes nothing in the manifest's file.
        let _ = self.change_health(&Event::GivenUp);
    }

    /// Call this when the log leads or follows. It need not be compared with the other replicas any more.
    fn accept_end(&self) {
        if self.is_end_unproven() {
            // After an error, the logs are only compared once more.
            let _ = self.change_health(&Event::Compared);
        }
    }

    /// Applies an event even if it cannot be stored.
    fn change_health(&self, event: &Event) -> io::Result<()> {
        let stored = self.force_manifest(|manifest| {
            manifest.integrity.apply(event.clone());
            self.is_end_unproven
                .store(manifest.integrity.health != Health::Whole, Ordering::Relaxed);
        });
        // The roster has the health, too.
        self.note_new_setting();
        stored
    }

    /// Marks the log as doubtful from an offset on, while it is open.
    pub fn doubt(&self, from: Offset) -> io::Result<()> {
        self.update_manifest(|manifest| manifest.integrity.apply(Event::Doubted(from)))?;
        self.has_lost_records.store(true, Ordering::Release);
        self.doubtful.fetch_min(from, Ordering::AcqRel);
        Ok(())
    }

    /// Marks the log as doubtful because of damage at this offset. Returns `false` if that was known already.
    pub fn doubt_around(&self, damaged: Offset) -> io::Result<bool> {
        // In a compacted log, the damaged part may have had tombstones or markers that other replicas have removed.
        let from = if self.settings().batches.compacted {
            self.log_start()
        } else {
            self.segment_start(damaged)
        };
        if self.doubtful_from().is_some_and(|known| known <= from) {
            return Ok(false);
        }
        self.doubt(from).map(|()| true)
    }

    /// Marks the log as doubtful from its end on, unless it is doubtful already. Returns `false` if that fails.
    pub fn doubt_end(&self) -> bool {
        if self.doubtful_from().is_some() {
            return true;
        }
        let doubted = self.doubt(self.end_offset());
        doubted
            .inspect_err(|error| error!("{} cannot be marked as doubtful: {error}", self.name))
            .is_ok()
    }

    /// If `error` says that a file is missing, this puts empty files in the place of closed segments that were deleted from outside.
    /// From then on, the loss is handled like any other damage. Returns whether there was such a segment.
    pub(super) fn replace_deleted_files(&self, error: &io::Error) -> bool {
        if error.kind() != io::ErrorKind::NotFound {
            return false;
        }
        may_take_long(|| {
            // Files are renamed and removed only under this lock.
            let _writer = self.writer();
            let mut has_replaced = false;
            for pair in self.segments().windows(2).rev().filter(|_| self.usable().is_ok()) {
                let [path, next] = [0, 1].map(|index| pair[index].log_path());
                if let Ok(file) = File::create_new(&path) {
                    error!("{} was deleted while it was in use", path.display());
                    // Retention judges it by this time. If that cannot be set, it only deletes the segment later.
                    let _ = next.metadata().and_then(|next| file.set_modified(next.modified()?));
                    pair[0].forget_deleted_indexes();
                    has_replaced = true;
                }
            }
            has_replaced
        })
    }

    /// Turns the error of a missing file into damage if a transaction index was deleted from outside.
    pub(super) fn as_damage_if_deleted(&self, error: io::Error) -> io::Error {
        let is_deleted = || {
            // Files are renamed and removed only under this lock.
            let (_writer, segments) = (self.writer(), self.segments());
            let mut indexes = segments.iter().map(|segment| &segment.txn_index.file);
            self.usable().is_ok() && indexes.any(|index| index.count() > 0 && !index.path().exists())
        };
        if error.kind() == io::ErrorKind::NotFound && may_take_long(is_deleted) {
            return io::Error::new(io::ErrorKind::InvalidData, "a transaction index was deleted");
        }
        error
    }

    /// Call this when the records below `start` were deleted on purpose. They are no longer missing, and must not be copied again.
    pub(crate) fn forget_doubt_below(&self, start: Offset) -> io::Result<()> {
        if self.doubtful_from().is_some_and(|from| from < start) {
            self.update_manifest(|manifest| manifest.integrity.apply(Event::Deleted(start)))?;
            self.doubtful.store(start, Ordering::Release);
        }
        Ok(())
    }

    /// Truncates the doubtful part of the log, so that it is fetched again. Call this only when another replica leads
    /// and has answered.
    pub fn copy_again(&self, now: Timestamp) -> Result<(), Rejection> {
        self.accept_end();
        let Some(from) = self.doubtful_from() else {
            return Ok(());
        };
        warn!(
            "{}: records are missing or damaged here from offset {from} on; they are cut off",
            self.name
        );
        may_take_long(|| {
            if self.has_lost_records() && from > 0 && from <= self.log_start() {
                // The damage may lie among deleted records. So the first segment is not read, and the producers are forgotten.
                self.truncate_fully_to_copy(from, now)
            } else if self.is_empty_from(from) || !self.has_lost_records() {
                // A log that only lacks its topic id may belong to another topic.
                self.truncate_to(from, now)
            } else {
                self.truncate_to_copy(from, now)
            }
        })?;
        // The truncation may have met earlier damage.
        if self.doubtful_from().is_some_and(|known| known < from) {
            return Ok(());
        }
        self.guarded(self.trust_all())
    }

    /// Call this when the replica becomes leader. If no records are left after the doubtful offset, the log simply
    /// continues from there, as in Kafka, and is no longer doubtful. If there are some, the log stays doubtful:
    /// followers cannot read past the gap, and this replica would later truncate everything written since.
    pub fn lead(&self, now: Timestamp) {
        self.accept_end();
        let Some(end) = self.lost_end() else { return };
        warn!(
            "{}: records are missing or damaged from offset {end} on; the log continues from there",
            self.name
        );
        let cut = may_take_long(|| self.truncate_to(end, now));
        if let Err(rejection) = cut.and_then(|()| self.guarded(self.trust_all())) {
            warn!("{}: {}", self.name, rejection.message);
        }
    }

    /// The end offset that the log would have after `lead`.
    pub fn end_as_leader(&self) -> Offset {
        self.lost_end().unwrap_or_else(|| self.end_offset())
    }

    /// The first record that may be missing or damaged. A compacted log is doubtful from an earlier offset on.
    pub fn first_lost(&self) -> Option<Offset> {
        let from = self.doubtful_from()?;
        let first = self.manifest.lock().integrity.doubtful_from.unwrap_or(from);
        Some(first.min(self.end_offset()).max(from))
    }

    /// The first missing or damaged record, if no records are left after it.
    pub fn lost_end(&self) -> Option<Offset> {
        self.first_lost().filter(|from| self.is_empty_from(*from))
    }

    fn is_empty_from(&self, from: Offset) -> bool {
        let segments = self.segments();
        let mut rest = segments.iter().skip(segment_of(&segments, from));
        rest.all(|segment| matches!(segment.locate(from, segment.size()), Ok(None)))
    }

    /// Marks the log as complete again, because the doubtful records were truncated.
    pub(crate) fn trust_all(&self) -> io::Result<()> {
        if self.doubtful_from().is_some() {
            self.update_manifest(|manifest| manifest.integrity.apply(Event::Truncated))?;
            self.doubtful.store(i64::MAX, Ordering::Release);
        }
        Ok(())
    }
}
