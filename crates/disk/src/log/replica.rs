//! The log of one replica: its segments, its offsets and its writer.
//!
//! Readers take a snapshot of the list of segments and of the log end. Writers hold the lock `writer`, and publish a
//! batch only once all of it is in the page cache.

use crate::log::cleaner::CleanerState;
use crate::log::dirs::activity::Activity;
use crate::log::dirs::dir::Dir;
use crate::log::dirs::schedule::{NEVER, ScheduleRow};
use crate::log::dirs::space::Space;
use crate::log::dirs::writeback::Writeback;
use crate::log::epochs::Epochs;
use crate::log::integrity::extents::OwnExtent;
use crate::log::integrity::manifest::{IntegritySummary, Manifest};
use crate::log::integrity::marker_check::NOTHING_HELD;
use crate::log::invariants::WriterGuard;
use crate::log::producers::{Producer, Producers};
use crate::log::recovery::last_stop;
use crate::log::settings::LogSettings;
use crate::log::start;
use crate::log::tail::Tail;
use crate::log::tier::TierOffsets;
use crate::storage::file_pool::FilePool;
use crate::storage::folder::Folder;
use crate::storage::segment::Segment;
use crate::storage::txn_index::AbortedTxn;
use crate::storage::{epoch_checkpoint, folder, limits, partition_metadata, replace};
use ottla_records::header::BatchHeader;
use ottla_records::validate::Rejection;
use ottla_system::crash_point;
use ottla_system::locks::atomic::{AtomicBool, AtomicI64, Ordering};
use ottla_system::locks::{Mutex, MutexGuard, RwLock, RwLockReadGuard, RwLockWriteGuard};
use ottla_types::clock::ClockStep;
use ottla_types::{ErrorCode, LeaderEpoch, Offset, PartitionId, ProducerEpoch, ProducerId, Timestamp, Uuid};
use std::io;
use std::path::{Path, PathBuf};
use std::sync::{Arc, OnceLock, Weak};
use tokio::sync::Notify;

/// Which replica a log belongs to, where its folder is, and what it shares with the other logs of its log dir.
#[derive(Clone)]
pub struct LogLocation {
    pub folder: PathBuf,
    pub topic: Arc<str>,
    pub partition: PartitionId,
    pub topic_id: Uuid,
    pub pool: Arc<FilePool>,
    /// Notified when files are waiting to be deleted.
    pub attention: Arc<Notify>,
    /// The log dir whose checkpoints cover this log. `None` if no checkpoint file covers it, as for the metadata log.
    pub kept: Option<CheckpointDir>,
}

/// The log dir whose checkpoints cover a log.
#[derive(Clone)]
pub struct CheckpointDir {
    /// Weak, so that the log dir is released when the broker stops, even if a fetch still reads from one of its logs.
    pub dir: Weak<Dir>,
    pub space: Arc<Space>,
    /// Notified when a segment is full and should be flushed soon.
    pub sealed: Arc<Notify>,
    /// Notified when the log has failed.
    pub failure: Arc<Notify>,
    pub activity: Arc<Activity>,
    pub writeback: Arc<Writeback>,
}

impl LogLocation {
    /// For the metadata log: it has its own pool of open files, and no checkpoint covers it.
    pub fn alone(folder: PathBuf, topic: &str, partition: PartitionId, topic_id: Uuid) -> LogLocation {
        LogLocation {
            folder,
            topic: Arc::from(topic),
            partition,
            topic_id,
            pool: FilePool::new(FILES_OF_ONE),
            attention: Arc::default(),
            kept: None,
        }
    }

    /// The line by which a file in the folder names its partition, in case folders are mixed up.
    pub(super) fn identity_line(&self) -> String {
        format!("partition {} {}\n", self.topic_id, self.partition)
    }

    pub(super) fn dir(&self) -> Option<Arc<Dir>> {
        self.kept.as_ref()?.dir.upgrade()
    }
}

/// Enough file descriptors for a few segments of a single log, each with its three indexes.
const FILES_OF_ONE: usize = 32;

/// The segments of a log, sorted by base offset; the last one is active. A change creates a new list, so readers can
/// keep theirs.
pub(crate) type Segments = Arc<[Arc<Segment>]>;

/// Index of the segment that holds `offset`; 0 if `offset` lies before the first segment.
pub(crate) fn segment_of(segments: &[Arc<Segment>], offset: Offset) -> usize {
    segments
        .partition_point(|segment| segment.base_offset <= offset)
        .saturating_sub(1)
}

/// See `Log::header_at`.
pub(super) fn header_at(segments: &[Arc<Segment>], offset: Offset) -> Option<BatchHeader> {
    let segment = segments.get(segment_of(segments, offset))?;
    let found = segment.locate(offset, segment.size()).ok().flatten();
    found.map(|(_, header)| header)
}

/// Aborted transactions that overlap `from..until`, read from the transaction indexes of these segments.
pub(crate) fn aborted_between(segments: &[Arc<Segment>], from: Offset, until: Offset) -> io::Result<Vec<AbortedTxn>> {
    let mut found = Vec::new();
    for segment in segments.iter().skip(segment_of(segments, from)) {
        if segment.txn_index.collect(from, until, &mut found)? {
            break;
        }
    }
    Ok(found)
}

pub(super) fn bytes_of(segments: &[Arc<Segment>]) -> u64 {
    segments.iter().map(|segment| segment.size()).sum()
}

/// The log of one replica on this broker.
pub struct Log {
    /// Its path is empty, because `folder` has the current one.
    pub(crate) place: LogLocation,
    pub(crate) folder: Arc<Folder>,
    /// `<topic>-<partition>`, for error and log messages.
    pub(crate) name: Arc<str>,
    settings: RwLock<Arc<LogSettings>>,
    pub(super) writer: Mutex<Writer>,
    /// Never empty.
    segments: RwLock<Segments>,
    tail: Mutex<Tail>,
    epochs: RwLock<Epochs>,
    /// Whether the latest leader epoch is still missing in `leader-epoch-checkpoint`.
    epochs_unwritten: AtomicBool,
    log_start: AtomicI64,
    /// A log start offset that is known to survive a power failure, and to be in Kafka's checkpoint.
    pub(super) kept_start: AtomicI64,
    pub(super) tier: TierOffsets,
    high_watermark: AtomicI64,
    /// First offset of the earliest transaction that is open or whose marker is not below the high watermark;
    /// `i64::MAX` if there is none.
    pub(super) first_unstable: AtomicI64,
    /// No other lock is taken under this one.
    pub(super) manifest: Mutex<Manifest>,
    /// Held while the manifest is changed. It is `false` after a write has failed.
    pub(super) is_manifest_stored: Mutex<bool>,
    pub(super) summary: IntegritySummary,
    /// Transactions that began below this offset are held: see `hold_transactions`.
    pub(super) held_below: AtomicI64,
    /// See `set_follower`.
    pub(super) is_follower: AtomicBool,
    /// See `set_replicated`.
    pub(super) is_replicated: AtomicBool,
    /// See `has_lost_records`.
    pub(super) has_lost_records: AtomicBool,
    /// Lowest offset from which records were truncated since the last `take_cut`; `i64::MAX` if none were. If the log
    /// is being copied to another log dir, the copy must be truncated, too.
    cut_at: AtomicI64,
    /// Where the log reports its size, so that losses are detected after a crash. `None` if it cannot report it.
    pub(super) extent: Option<OwnExtent>,
    pub(super) recovery_point: AtomicI64,
    pub(super) last_flush: AtomicI64,
    /// Held for the whole of a flush. It is taken before `writer`.
    pub(super) flushing: Mutex<()>,
    /// The first error that took the log offline. Later errors only follow from it.
    failure: OnceLock<String>,
    /// Set by a clean shutdown and when the replica is deleted. Appends fail from then on.
    pub(super) closed: AtomicBool,
    pub(super) cleaning: CleanerState,
    pub(super) scheduled: ScheduleRow,
}

/// State that is protected by the writer's lock.
pub(crate) struct Writer {
    pub producers: Producers,
    /// When the active segment was created. `segment.ms` counts from here until the first record with a timestamp is
    /// written.
    pub active_since: Timestamp,
    /// The latest timestamp that a batch has got for LogAppendTime.
    pub append_time: Timestamp,
    /// Offset of the latest producer snapshot, so that the same one is not written twice.
    pub last_snapshot: Offset,
    /// Files to delete, each with the time at which it may go.
    pub set_aside: Vec<(Timestamp, PathBuf)>,
    /// Whether segments were created or removed since the folder was last flushed.
    pub folder_changed: bool,
    /// The recovery point that the running flush will set. A truncation lowers it, because the flush does not cover
    /// records that are appended in place of the removed ones.
    pub flushing_to: Offset,
    /// The highest recovery point before a truncation.
    pub was_flushed_to: Offset,
}

/// Initial state of a `Log`, assembled by `create` and `open`.
pub(crate) struct InitialState {
    pub settings: Arc<LogSettings>,
    pub segments: Vec<Arc<Segment>>,
    pub end_offset: Offset,
    pub log_start: Offset,
    pub local_start: Offset,
    pub high_watermark: Offset,
    pub recovery_point: Offset,
    pub epochs: Epochs,
    pub producers: Producers,
    pub last_snapshot: Offset,
    pub(super) manifest: Manifest,
    pub now: Timestamp,
}

/// State of a producer as DescribeProducers returns it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ActiveProducer {
    pub producer_id: ProducerId,
    pub epoch: ProducerEpoch,
    pub last_sequence: i32,
    /// Offset of its last batch; -1 if unknown.
    pub last_offset: Offset,
    pub last_timestamp: Timestamp,
    /// Time of its last append by the broker's clock.
    pub last_append: Timestamp,
    pub coordinator_epoch: i32,
    pub txn_first_offset: Option<Offset>,
}

impl Log {
    /// Creates the folder and the log of a new replica that begins at offset 0.
    pub fn create(place: LogLocation, settings: Arc<LogSettings>, now: Timestamp) -> io::Result<Log> {
        Log::create_at(place, settings, 0, now)
    }

    /// Like `create`, for a replica whose leader has already deleted the records before `start`.
    pub(crate) fn create_at(
        place: LogLocation,
        settings: Arc<LogSettings>,
        start: Offset,
        now: Timestamp,
    ) -> io::Result<Log> {
        crash_point::reached();
        std::fs::create_dir(&place.folder)?;
        let folder = Arc::new(Folder::new(place.folder.clone()));
        let identity = folder.named(folder::METADATA);
        // Flushed before the first record is written. Otherwise the records could survive a power failure without their
        // topic id, and a later topic of the same name would take them for its own.
        let made = partition_metadata::write(&identity, place.topic_id)
            .and_then(|()| {
                if start > 0 {
                    start::keep(&folder, &place, start)
                } else {
                    Ok(())
                }
            })
            .and_then(|()| Segment::create(&folder, start, &settings.layout(), &place.pool));
        let segment = made.inspect_err(|_| {
            // An incomplete folder would block the next attempt. Listing it needs a file descriptor, and there may be
            // none left, so its files are removed by name.
            let _ = replace::remove_if_there(&identity);
            let _ = replace::remove_if_there(&replace::with_suffix(&identity, replace::TEMPORARY));
            let _ = replace::remove_if_there(&folder.named(folder::START));
            let _ = replace::remove_if_there(&folder.file(start, folder::LOG));
            let _ = std::fs::remove_dir(&place.folder);
        })?;
        let beginning = InitialState {
            settings,
            segments: vec![Arc::new(segment)],
            end_offset: start,
            log_start: start,
            local_start: start,
            high_watermark: start,
            recovery_point: start,
            epochs: Epochs::default(),
            producers: Producers::default(),
            last_snapshot: start,
            manifest: Manifest::default(),
            now,
        };
        let log = Log::begin(place, folder, beginning);
        log.scheduled.is_blank.store(start == 0, Ordering::Relaxed);
        Ok(log)
    }

    /// Builds the log from files that are already in order, and registers it in the extents file of its log dir.
    pub(crate) fn begin(mut place: LogLocation, folder: Arc<Folder>, from: InitialState) -> Log {
        place.folder = PathBuf::new();
        let name = format!("{}-{}", place.topic, place.partition);
        let empty = || Arc::new(Segment::new(&folder, from.end_offset, 0, &place.pool));
        let active = from.segments.last().cloned().unwrap_or_else(empty);
        // DeleteRecords may have removed the beginning of an open transaction, so the offset is never below the log
        // start.
        let unstable = from
            .producers
            .first_unstable_offset()
            .map(|first| first.max(from.log_start));
        let writer = Writer {
            producers: from.producers,
            active_since: from.now,
            append_time: Timestamp::MIN,
            last_snapshot: from.last_snapshot,
            set_aside: Vec::new(),
            folder_changed: true,
            flushing_to: from.recovery_point,
            was_flushed_to: 0,
        };
        let dir = place.dir().inspect(|dir| dir.note_new_name());
        let extent = dir.and_then(|dir| dir.extents.claim(place.topic_id, place.partition));
        let log = Log {
            extent,
            place,
            folder,
            name: Arc::from(name),
            settings: RwLock::new(from.settings),
            writer: Mutex::new(writer),
            segments: RwLock::new(Arc::from(from.segments)),
            tail: Mutex::new(Tail::new(from.end_offset, active.clone(), active.size())),
            epochs: RwLock::new(from.epochs),
            epochs_unwritten: AtomicBool::new(false),
            log_start: AtomicI64::new(from.log_start),
            kept_start: AtomicI64::new(0),
            tier: TierOffsets::new(from.local_start),
            high_watermark: AtomicI64::new(from.high_watermark),
            first_unstable: AtomicI64::new(unstable.unwrap_or(i64::MAX)),
            held_below: AtomicI64::new(NOTHING_HELD),
            summary: IntegritySummary::default(),
            manifest: Mutex::new(from.manifest),
            is_manifest_stored: Mutex::new(true),
            is_follower: AtomicBool::new(false),
            is_replicated: AtomicBool::new(false),
            has_lost_records: AtomicBool::new(false),
            cut_at: AtomicI64::new(i64::MAX),
            recovery_point: AtomicI64::new(from.recovery_point),
            last_flush: AtomicI64::new(from.now),
            flushing: Mutex::default(),
            failure: OnceLock::new(),
            closed: AtomicBool::new(false),
            cleaning: CleanerState::default(),
            scheduled: ScheduleRow::default(),
        };
        log.summary.set(&log.manifest.lock().integrity);
        log.publish_extent();
        log.check_invariants();
        log
    }

    pub fn topic(&self) -> &Arc<str> {
        &self.place.topic
    }

    pub fn partition(&self) -> PartitionId {
        self.place.partition
    }

    pub fn topic_id(&self) -> Uuid {
        self.place.topic_id
    }

    pub fn path(&self) -> Arc<Path> {
        self.folder.path()
    }

    pub fn settings(&self) -> Arc<LogSettings> {
        self.settings.read().clone()
    }

    pub fn set_settings(&self, settings: Arc<LogSettings>) {
        *self.settings.write() = settings;
        self.note_new_setting();
    }

    /// Tells whether other brokers have replicas of this partition, for `Dir::has_replicated_log`.
    pub fn set_replicated(&self, is_replicated: bool) {
        if self.is_replicated.swap(is_replicated, Ordering::Relaxed) != is_replicated {
            self.note_new_setting();
        }
    }

    /// The lowest offset that may be read. After DeleteRecords it can lie inside the first segment.
    pub fn log_start(&self) -> Offset {
        self.log_start.load(Ordering::Acquire)
    }

    /// The offset that the next record will get.
    pub fn end_offset(&self) -> Offset {
        self.tail().end_offset
    }

    /// The records below this offset are committed. Only they are visible to consumers.
    pub fn high_watermark(&self) -> Offset {
        self.high_watermark.load(Ordering::Acquire)
    }

    /// Last stable offset: read_committed consumers see only records below it.
    pub fn last_stable_offset(&self) -> Offset {
        self.high_watermark().min(self.first_unstable.load(Ordering::Acquire))
    }

    /// All records below this offset are flushed to disk.
    pub fn recovery_point(&self) -> Offset {
        self.recovery_point.load(Ordering::Acquire)
    }

    /// Total size of all batches in bytes.
    pub fn size(&self) -> u64 {
        bytes_of(&self.segments())
    }

    /// Moves the high watermark forward, but never past the log end offset. Returns the new high watermark.
    pub fn advance_high_watermark(&self, to: Offset) -> Offset {
        let to = to.min(self.end_offset());
        let before = self.high_watermark.fetch_max(to, Ordering::AcqRel);
        if to > before && self.first_unstable.load(Ordering::Acquire) != i64::MAX {
            let mut writer = self.writer();
            writer.producers.on_high_watermark(to);
            self.publish_unstable(&writer);
        } else if to > before {
            self.note_change();
        }
        before.max(to)
    }

    /// `advance_high_watermark` for a follower. One that catches up appends thousands of committed batches at once, and
    /// must not keep their history until its next append.
    pub fn follow_high_watermark(&self, to: Offset) -> Offset {
        let high_watermark = self.advance_high_watermark(to);
        self.writer().producers.forget_history(high_watermark);
        high_watermark
    }

    /// Copies the first unstable offset out of the producer state, so that readers get the last stable offset without
    /// the writer lock.
    pub(crate) fn publish_unstable(&self, writer: &Writer) {
        let first = writer
            .producers
            .first_unstable_offset()
            .map(|first| first.max(self.log_start()));
        self.first_unstable.store(first.unwrap_or(i64::MAX), Ordering::Release);
        self.note_change();
    }

    /// Moves all offsets into `start..=end` after a truncation. The high watermark may go back.
    pub(crate) fn clamp_offsets(&self, start: Offset, end: Offset) {
        self.log_start.store(start, Ordering::Release);
        self.kept_start.fetch_min(start, Ordering::AcqRel);
        self.tier.clamp(start, end);
        self.high_watermark
            .store(self.high_watermark().clamp(start, end), Ordering::Release);
        self.recovery_point.fetch_min(end, Ordering::AcqRel);
        self.note_cut(end);
        self.note_change();
    }

    /// Makes a copy of this log in another log dir drop its records from this offset on.
    pub(crate) fn note_cut(&self, from: Offset) {
        self.cut_at.fetch_min(from, Ordering::AcqRel);
    }

    /// Lowest offset from which records were truncated since the last call; `i64::MAX` if there was no truncation.
    pub(crate) fn take_cut(&self) -> Offset {
        self.cut_at.swap(i64::MAX, Ordering::AcqRel)
    }

    /// Raises the log start offset in memory, and with it the high watermark and the recovery point if they are lower.
    pub(crate) fn set_log_start(&self, start: Offset) {
        self.log_start.fetch_max(start, Ordering::AcqRel);
        self.set_local_start(start);
    }

    pub(super) fn set_local_start(&self, start: Offset) {
        self.tier.local_start.fetch_max(start, Ordering::AcqRel);
        self.high_watermark.fetch_max(start, Ordering::AcqRel);
        self.note_change();
    }

    pub fn latest_epoch(&self) -> Option<LeaderEpoch> {
        self.epochs().latest()
    }

    /// The leader epoch of the record at `offset`.
    pub fn epoch_at(&self, offset: Offset) -> Option<LeaderEpoch> {
        self.epochs().at(offset)
    }

    /// End offset of a leader epoch, for OffsetForLeaderEpoch.
    pub fn epoch_end_offset(&self, epoch: LeaderEpoch) -> Option<(LeaderEpoch, Offset)> {
        let end = self.end_offset();
        self.epochs().end_of(epoch, end)
    }

    /// Notes that this replica leads in `epoch` from the log end offset on. The first epoch of a new log is written to
    /// its file at once. Later ones are written with their first batch: an epoch without batches means nothing after a
    /// restart, and a broker with many idle logs starts faster.
    pub fn assign_epoch_start(&self, epoch: LeaderEpoch) {
        let _writer = self.writer();
        let mut epochs = self.epochs_mut();
        let is_new = epochs.latest().is_none();
        if epochs.assign(epoch, self.end_offset()) {
            let text = epoch_checkpoint::encode(epochs.entries());
            // The file does not exist yet, so a half-written one destroys nothing and no atomic replacement is needed.
            let write = || {
                crash_point::reached();
                std::fs::write(self.folder.named(folder::EPOCHS), text)
            };
            let written = is_new && write().is_ok();
            self.epochs_unwritten.store(!written, Ordering::Release);
        }
    }

    /// Notes the leader epoch of a new batch. The file is not flushed, because epochs can be rebuilt from the batches
    /// after a crash.
    pub(crate) fn note_epoch(&self, epoch: LeaderEpoch, start: Offset) -> io::Result<()> {
        if self.epochs().latest() == Some(epoch) && !self.epochs_unwritten.load(Ordering::Acquire) {
            return Ok(());
        }
        let mut epochs = self.epochs_mut();
        if epochs.assign(epoch, start) {
            self.epochs_unwritten.store(true, Ordering::Release);
        }
        if self.epochs_unwritten.load(Ordering::Acquire) {
            self.write_epochs(&epochs, false)
        } else {
            Ok(())
        }
    }

    /// Replaces `leader-epoch-checkpoint`. With `durable`, it is also flushed.
    pub(crate) fn write_epochs(&self, epochs: &Epochs, durable: bool) -> io::Result<()> {
        self.check_epoch_order(epochs);
        let path = self.folder.named(folder::EPOCHS);
        replace::replace(&path, epoch_checkpoint::encode(epochs.entries()).as_bytes(), durable)?;
        self.epochs_unwritten.store(false, Ordering::Release);
        Ok(())
    }

    /// All remembered producers, sorted by id.
    pub fn producers(&self) -> Vec<ActiveProducer> {
        let writer = self.writer();
        let mut found: Vec<_> = writer
            .producers
            .iter()
            .map(|(id, producer)| active(id, producer))
            .collect();
        found.sort_by_key(|producer| producer.producer_id);
        found
    }

    pub fn producer(&self, id: ProducerId) -> Option<ActiveProducer> {
        self.writer().producers.get(id).map(|producer| active(id, producer))
    }

    /// Whether the log remembers producers that have ended a transaction in it.
    pub(crate) fn saw_transactions(&self) -> bool {
        self.writer().producers.saw_transactions()
    }

    /// Header of the batch that holds this offset, or of the next batch in the same segment if none does.
    pub fn header_at(&self, offset: Offset) -> Option<BatchHeader> {
        header_at(&self.segments(), offset)
    }

    /// First offsets and producers of all open transactions.
    pub fn ongoing_transactions(&self) -> Vec<(Offset, ProducerId)> {
        self.writer().producers.ongoing().collect()
    }

    /// The producer of the open transaction that holds back the last stable offset.
    pub fn oldest_transaction(&self) -> Option<ActiveProducer> {
        let writer = self.writer();
        let (_, id) = writer.producers.ongoing().next()?;
        writer.producers.get(id).map(|producer| active(id, producer))
    }

    #[cfg(test)]
    pub(crate) fn has_ongoing_transaction(&self, id: ProducerId, epoch: ProducerEpoch) -> bool {
        self.writer().producers.has_ongoing_transaction(id, epoch)
    }

    /// Aborted transactions that overlap `from..until`.
    pub fn aborted_transactions(&self, from: Offset, until: Offset) -> io::Result<Vec<AbortedTxn>> {
        aborted_between(&self.segments(), from, until)
    }

    /// Returns when the next producer expires.
    pub fn expire_producers(&self, now: Timestamp) -> Timestamp {
        let silent_ms = self.settings().producer_id_expiration_ms;
        let producers = &mut self.writer().producers;
        producers.expire(now, silent_ms);
        producers.forget_history(self.high_watermark());
        producers
            .oldest_activity()
            .map_or(NEVER, |since| since.saturating_add(silent_ms))
    }

    pub(crate) fn clock_was_set(&self, step: ClockStep) {
        let mut writer = self.writer();
        writer.active_since = step.since(writer.active_since);
        writer.set_aside.iter_mut().for_each(|(due, _)| *due = step.due(*due));
        writer.producers.clock_was_set(step);
        let last_flush = self.last_flush.load(Ordering::Relaxed);
        self.last_flush.store(step.since(last_flush), Ordering::Relaxed);
        self.cleaning.clock_was_set(step);
        self.note_change();
    }

    /// Closes all open files. They are opened again when needed.
    pub fn close_idle_files(&self) {
        self.segments().iter().for_each(|segment| segment.close());
    }

    /// Takes the log offline because its log dir has failed.
    pub(crate) fn fail(&self) {
        self.failure.get_or_init(|| "its log dir is offline".into());
    }

    /// Closes a log whose replica was deleted. Appends fail from now on; reads that have begun can finish.
    pub(crate) fn retire(&self) {
        self.closed.store(true, Ordering::Release);
        // Waits for an append that is under way.
        drop(self.writer());
        self.extent.iter().for_each(OwnExtent::retire);
    }

    /// Renames the folder. Files that are open stay open.
    pub(crate) fn rename_folder(&self, to: PathBuf) -> io::Result<()> {
        let _writer = self.writer();
        self.folder.rename(to)?;
        self.place.dir().inspect(|dir| dir.note_new_name());
        Ok(())
    }

    /// Gives a finished copy the folder name of the log that it replaces. Returns `false` if the copy was given up
    /// meanwhile. The next flush makes the new name durable.
    pub(crate) fn take_name(&self, to: PathBuf) -> io::Result<bool> {
        let mut writer = self.writer();
        if self.closed.load(Ordering::Acquire) {
            return Ok(false);
        }
        self.folder.rename(to)?;
        self.place.dir().inspect(|dir| dir.note_new_name());
        writer.folder_changed = true;
        Ok(true)
    }

    pub(crate) fn has_epochs_of(&self, other: &Log) -> bool {
        let epochs = other.epochs().clone();
        *self.epochs() == epochs
    }

    /// Takes over the leader epochs of the log that this one is a copy of, including epochs without batches.
    pub(crate) fn inherit_epochs(&self, other: &Log) -> Result<(), Rejection> {
        let entries = other.epochs().clone();
        let mut epochs = self.epochs_mut();
        *epochs = entries;
        self.guarded(self.write_epochs(&epochs, true))
    }

    /// Whether an I/O error took the log offline. The end of the file is unknown after a failed write, so nothing is
    /// appended until a restart.
    pub(crate) fn is_failed(&self) -> bool {
        self.failure.get().is_some()
    }

    /// Fails with KAFKA_STORAGE_ERROR if the log has failed or is closed.
    pub fn usable(&self) -> Result<(), Rejection> {
        let why = match self.failure.get() {
            Some(why) => why.as_str(),
            None if self.closed.load(Ordering::Acquire) => "it is closed",
            None => return Ok(()),
        };
        let message = format!("The log of {} is offline: {why}", self.name);
        Err(Rejection::new(ErrorCode::KafkaStorageError, message))
    }

    /// Takes the log offline after an I/O error. Running out of file descriptors does not count: the caller may try
    /// again.
    pub(crate) fn guarded<T>(&self, result: io::Result<T>) -> Result<T, Rejection> {
        result.map_err(|error| {
            let why = format!("{}: {error}", self.folder.path().display());
            if !limits::is_out_of_files(&error) {
                // Only the first error says something about the disk; later ones follow from it.
                self.failure.get_or_init(|| {
                    if !matches!(error.kind(), io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded) {
                        self.may_have_lost_records(&error);
                    }
                    why.clone()
                });
                self.place.kept.iter().for_each(|kept| kept.failure.notify_one());
            }
            Rejection::new(ErrorCode::KafkaStorageError, why)
        })
    }

    /// Takes the log offline if a write has failed because of the whole disk. A disk that is only read would never fail otherwise.
    pub fn check_disk_error(&self, error: &io::Error) {
        if limits::is_of_disk(error) {
            // The caller reports the error.
            let _ = self.guarded::<()>(Err(io::Error::new(error.kind(), error.to_string())));
        }
    }

    /// Makes the next start check for losses: after a write error the disk may lack records that the page cache still
    /// holds.
    pub(crate) fn may_have_lost_records(&self, error: &io::Error) {
        // A log that was deleted or moved meanwhile only misses its files.
        let is_gone = error.kind() == io::ErrorKind::NotFound && self.closed.load(Ordering::Acquire);
        if let Some(dir) = self.folder.path().parent().filter(|_| !is_gone) {
            last_stop::forget_running(dir);
        }
    }

    pub(crate) fn writer(&self) -> WriterGuard<'_> {
        let writer = self.writer.lock();
        WriterGuard { log: self, writer }
    }

    pub(crate) fn tail(&self) -> MutexGuard<'_, Tail> {
        self.tail.lock()
    }

    /// The segments at this moment. Later changes of the log do not affect the returned list.
    pub(crate) fn segments(&self) -> Segments {
        self.segments.read().clone()
    }

    pub(crate) fn set_segments(&self, segments: Vec<Arc<Segment>>) {
        self.check_segment_order(&segments);
        *self.segments.write() = Arc::from(segments);
        self.note_change();
    }

    pub(crate) fn epochs(&self) -> RwLockReadGuard<'_, Epochs> {
        self.epochs.read()
    }

    pub(crate) fn epochs_mut(&self) -> RwLockWriteGuard<'_, Epochs> {
        self.epochs.write()
    }
}

/// Wraps an error in the middle of a step that cannot be repeated. Running out of space or file descriptors then
/// takes the log offline, but nothing that was written is lost.
pub(crate) fn half_done(error: io::Error) -> io::Error {
    if limits::is_out_of_files(&error) {
        io::Error::new(io::ErrorKind::QuotaExceeded, error.to_string())
    } else {
        limits::final_if_full(error)
    }
}

fn active(id: ProducerId, producer: &Producer) -> ActiveProducer {
    ActiveProducer {
        producer_id: id,
        epoch: producer.epoch,
        last_sequence: producer.last_sequence(),
        last_offset: producer.last_offset(),
        last_timestamp: producer.last_timestamp,
        last_append: producer.last_append,
        coordinator_epoch: producer.coordinator_epoch,
        txn_first_offset: producer.txn_first_offset,
    }
}
