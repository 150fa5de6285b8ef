//! What tiered storage needs from a log. The log itself never calls a store.
//!
//! ```text
//! log start          local start        copied end        end
//!     │ only in the tier  │  in both tiers  │  only local  │
//! ```
//!
//! The leader epochs reach back to the log start. Segments, recovery and repair only know the local start.

use crate::log::advances::advanced_ms;
use crate::log::dirs::LogDirs;
use crate::log::dirs::schedule::{NEVER, Task};
use crate::log::epochs::Epochs;
use crate::log::integrity::repair::has_changed;
use crate::log::producers::Producers;
use crate::log::read::ReadError;
use crate::log::replica::{Log, Writer, half_done};
use crate::log::retention::latest_time;
use crate::log::segments::{bytes_of, segment_of};
use crate::log::settings::Tiering;
use crate::log::start::StoredStart;
use crate::storage::epoch_checkpoint::EpochEntry;
use crate::storage::index_builder::{DEFAULT_INTERVAL, IndexBuilder};
use crate::storage::producer_snapshot::ProducerEntry;
use crate::storage::{folder, producer_snapshot, replace, txn_index};
use ottla_records::batch::batches;
use ottla_records::validate::Rejection;
use ottla_system::locks::atomic::Ordering;
use ottla_types::rules::{Rule, is_switched_on};
use ottla_types::{ErrorCode, LeaderEpoch, Offset, Timestamp};
use std::io;
use std::ops::Range;
use std::sync::Arc;

/// The indexes of a large copy are sparser than the local ones, so that they need less than 1 MiB of memory.
const MAX_INDEX_ENTRIES: u64 = 16_000;

/// What a replica must know about the records that are only in remote storage, to continue after them.
#[derive(Clone, Debug, Default)]
pub struct TierBoundary {
    /// From the log start offset to the local one.
    pub offsets: Range<Offset>,
    pub epochs: Vec<EpochEntry>,
    pub producers: Vec<ProducerEntry>,
}

/// A segment whose batches were verified, with the files that belong to its copy.
#[derive(Default)]
pub struct ClosedSegment {
    pub offsets: Range<Offset>,
    pub size: u64,
    pub max_timestamp: Timestamp,
    pub offset_index: Vec<u8>,
    pub time_index: Vec<u8>,
    pub txn_index: Vec<u8>,
    /// The producers at its end.
    pub producer_snapshot: Vec<u8>,
    /// All leader epochs of the log up to its end.
    pub epochs: Vec<EpochEntry>,
}

/// The closed segments that are not in remote storage yet.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct CopyLag {
    pub segments: usize,
    pub bytes: u64,
}

impl LogDirs {
    /// The logs with remote storage that have changed since the last call, or whose `tiering_due_at` has come.
    pub fn take_due_for_tiering(&self, now: Timestamp) -> Vec<Arc<Log>> {
        let mut due = Vec::new();
        self.each_due(&self.dirs, Task::Tiering, now, |log| {
            if log.settings().tiering != Tiering::Off || log.log_start() < log.local_start() {
                due.push(log.clone());
            }
            Ok(NEVER)
        });
        due
    }
}

impl Log {
    /// The lowest offset that can be read from this disk. Without remote storage that is the log start offset.
    pub fn local_start(&self) -> Offset {
        self.offsets.local_start()
    }

    /// Notes that the records below `end` are in remote storage, so that retention may remove them here. `last_epoch`
    /// is the leader epoch of the last copied record. If the log has another one there, it was truncated, and nothing
    /// changes.
    pub fn set_copied_end(&self, end: Offset, last_epoch: Option<LeaderEpoch>) {
        if end != self.offsets.copied_end() {
            let _writer = self.writer();
            if end <= self.end_offset() && self.epochs.at(end - 1) == last_epoch {
                self.offsets.set_copied_end(end);
                self.dir.note_change();
            }
        }
    }

    /// Whether the producer snapshot at the local start is lost. The local batches cannot replace it, because they do
    /// not tell where a transaction has begun in remote storage. This reads a file.
    pub(super) fn lacks_tiered_producers(&self) -> bool {
        let local_start = self.local_start();
        let is_lost = |bytes: Option<Vec<u8>>| bytes.and_then(|bytes| producer_snapshot::decode(&bytes)).is_none();
        self.log_start() < local_start && {
            let path = self.folder.file(local_start, folder::SNAPSHOT);
            let read = replace::read_if_small(&path, producer_snapshot::MAX_BYTES);
            read.map_or_else(|error| error.kind() == io::ErrorKind::NotFound, is_lost)
        }
    }

    /// The offset below which retention may remove local segments. It removes none while the producers must be replayed
    /// from the local batches, or while the log is doubtful, because its later producer snapshots may be wrong.
    pub(super) fn removable_below(&self) -> Offset {
        if self.integrity.needs_replay() || self.integrity.doubtful_from().is_some() {
            self.local_start()
        } else if is_switched_on(Rule::KeepUncopied) {
            self.offsets.copied_end()
        } else {
            self.high_watermark()
        }
    }

    /// Replaces the leader epochs, unless they have changed since they were `before`.
    pub fn correct_epochs(&self, before: &[EpochEntry], corrected: &[EpochEntry]) -> Result<(), Rejection> {
        let _writer = self.writer();
        self.usable()?;
        if self.epochs.read().entries() != before || corrected == before {
            return Ok(());
        }
        let mut corrected = Epochs::new(corrected.to_vec());
        corrected.truncate_start(self.log_start());
        self.guarded_unless_full(self.epochs.change(&self.folder, false, |epochs| *epochs = corrected))
    }

    pub fn copy_lag(&self) -> CopyLag {
        if self.settings().tiering != Tiering::Copying {
            return CopyLag::default();
        }
        let segments = self.segments();
        let waiting = &segments[segment_of(&segments, self.offsets.copied_end())..segments.len() - 1];
        CopyLag {
            segments: waiting.len(),
            bytes: bytes_of(waiting),
        }
    }

    /// The size of the committed records from this offset on.
    pub fn committed_bytes_from(&self, offset: Offset) -> u64 {
        let (high_watermark, end, segments) = (self.high_watermark(), self.end_offset(), self.segments());
        let committed = segments.bytes_below(high_watermark, end);
        committed.saturating_sub(segments.bytes_below(offset, end))
    }

    /// The offsets and the size of the first segment that is not copied yet, once it is closed and its transactions
    /// have ended.
    pub fn next_to_copy(&self) -> Option<(Range<Offset>, u64)> {
        let segments = self.segments();
        let [segment, next, ..] = segments.starting_at(self.offsets.copied_end()) else {
            return None;
        };
        let offsets = segment.base_offset.max(self.local_start())..next.base_offset;
        let is_ready = offsets.end <= self.last_stable_offset() && !self.integrity.needs_replay();
        (is_ready && self.settings().tiering == Tiering::Copying).then(|| (offsets, segment.size()))
    }

    /// Whether the segment with this offset is too recent for a copy. If so, the log is due again when its time comes.
    /// This may read a file.
    pub fn delays_copy(&self, offset: Offset, now: Timestamp) -> bool {
        let (settings, segments) = (self.settings(), self.segments());
        let [segment, later @ ..] = segments.starting_at(offset) else {
            return false;
        };
        if settings.copy_lag_ms == 0 || u64::try_from(settings.copy_lag_bytes).is_ok_and(|lag| bytes_of(later) >= lag) {
            return false;
        }
        if settings.copy_lag_ms < 0 {
            return true;
        }
        // A timestamp in the future must not delay the copy.
        let age = latest_time(segment).map(|time| {
            now.saturating_add(advanced_ms(&self.dir.advances(), segment))
                .saturating_sub(time)
        });
        let Some(age) = age.ok().filter(|age| (0..settings.copy_lag_ms).contains(age)) else {
            return false;
        };
        self.dir.tiering_due_at(now.saturating_add(settings.copy_lag_ms - age));
        true
    }

    /// Verifies a segment for its upload, and builds new indexes for it. The local indexes have no checksum, and a
    /// damaged index in remote storage would never be repaired.
    pub fn prepare_copy(&self, offsets: Range<Offset>, now: Timestamp) -> Result<ClosedSegment, ReadError> {
        // Otherwise a power failure could give the offsets of the copy to other records.
        self.flush(offsets.end, now).map_err(|_| has_changed())?;
        let segments = self.segments();
        let segment = &segments[segment_of(&segments, offsets.start)];
        let mut closed = self.index_batches(offsets.clone(), segment.size())?;
        let mut aborted = Vec::new();
        if closed.max_timestamp < 0 {
            closed.max_timestamp = segment.modified()?;
        }
        let collected = segment.txn_index.collect(offsets.start, Offset::MAX, &mut aborted);
        collected.map_err(|error| self.as_damage_if_deleted(error))?;
        let boundary = self
            .boundary_at(offsets.end, now)
            .map_err(|rejection| io::Error::other(rejection.message))?;
        Ok(ClosedSegment {
            txn_index: aborted.iter().flat_map(txn_index::encode).collect(),
            producer_snapshot: producer_snapshot::encode(&boundary.producers),
            epochs: boundary.epochs,
            ..closed
        })
    }

    fn index_batches(
        &self,
        Range { start: mut next, end }: Range<Offset>,
        size: u64,
    ) -> Result<ClosedSegment, ReadError> {
        // DeleteRecords may have cut inside a batch.
        let base = self
            .segments()
            .header_at(next)
            .map_or(next, |first| first.base_offset.min(next));
        let interval = DEFAULT_INTERVAL.max((size / MAX_INDEX_ENTRIES) as u32);
        let mut closed = ClosedSegment::default();
        let mut builder = IndexBuilder::new(base, interval);
        let relative = |offset: Offset| ((offset - base) as u32).to_be_bytes();
        while next < end {
            let bytes = self.read_intact(std::mem::replace(&mut next, end)..end)?;
            for batch in batches(&bytes) {
                if self.epochs.contradict(&batch.header) && self.is_replicated.load(Ordering::Relaxed) {
                    return Err(ReadError::Corrupt);
                }
                builder.add(closed.size, &batch.header);
                closed.size += batch.size() as u64;
                next = batch.header.next_offset();
            }
            for entry in builder.offsets.drain(..) {
                closed
                    .offset_index
                    .extend([relative(entry.last_offset), entry.position.to_be_bytes()].as_flattened());
            }
        }
        builder.add_time();
        for entry in builder.times {
            closed
                .time_index
                .extend(entry.timestamp.to_be_bytes().into_iter().chain(relative(entry.offset)));
        }
        (closed.offsets, closed.max_timestamp) = (base..end, builder.largest.timestamp);
        Ok(closed)
    }

    /// The leader epochs and producers for a replica whose local log begins at `offset`, the base offset of a segment.
    pub(super) fn boundary_at(&self, offset: Offset, now: Timestamp) -> Result<TierBoundary, Rejection> {
        let local_start = self.local_start();
        let mut epochs = self.epochs.entries();
        epochs.retain(|entry| entry.start < offset);
        let producers = self.producers_at(offset, now).and_then(|(producers, is_hidden)| {
            let is_removed = (local_start..self.local_start()).contains(&offset);
            if is_hidden || is_removed {
                Err(has_changed())
            } else {
                Ok(producers.to_snapshot())
            }
        });
        Ok(TierBoundary {
            offsets: self.log_start()..offset,
            epochs,
            producers: producers.map_err(|error| Rejection::new(ErrorCode::KafkaStorageError, error.to_string()))?,
        })
    }

    /// Removes all records, and continues after those in remote storage.
    pub fn start_after_tier(&self, boundary: &TierBoundary, now: Timestamp) -> Result<(), Rejection> {
        self.usable()?;
        let mut writer = self.writer();
        self.remove_all(&mut writer, boundary.offsets.start, now)?;
        if !boundary.offsets.is_empty() {
            self.guarded(self.skip_tier(&mut writer, boundary, now).map_err(half_done))?;
            drop(writer);
            // The manifest only confirms the local start.
            let _ = self.unlist_below(boundary.offsets.end);
        }
        Ok(())
    }

    /// Moves an empty log to the end of the boundary. If the broker crashes before the new local start is stored,
    /// recovery ends the log at the gap before the new segment, so the log is empty again.
    fn skip_tier(&self, writer: &mut Writer, boundary: &TierBoundary, now: Timestamp) -> io::Result<()> {
        let Range { start, end } = boundary.offsets;
        let mut epochs = Epochs::new(boundary.epochs.clone());
        epochs.truncate_start(start);
        epochs.truncate_end(end);
        self.epochs.replace(&self.folder, epochs)?;
        if is_switched_on(Rule::RestoreProducers) {
            writer.producers = Producers::from_snapshot(&boundary.producers, now);
        }
        self.publish_unstable(writer);
        self.roll_at(writer, end, now)?;
        self.folder.flush_boundary(start, end)?;
        self.cut_local_start(writer, end)?;
        self.folder.flush_start()?;
        self.offsets.raise_recovery_point(end);
        self.delete_below(writer, end, now).map(drop)
    }

    /// Like `cut_start`, for records that stay in remote storage.
    pub(super) fn cut_local_start(&self, _writer: &Writer, local_start: Offset) -> io::Result<()> {
        if local_start > self.local_start() {
            let start = self.log_start();
            let stored = StoredStart::new(start, self.folder.last_deleted_epoch(start), local_start);
            self.folder.note_start(stored)?;
            self.offsets.raise_local_start(local_start);
            self.dir.note_change();
        }
        Ok(())
    }
}
