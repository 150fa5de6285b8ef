//! Opens a log: quickly after a clean shutdown, with a full check of the latest segments after a crash.
//!
//! Only the `.log` files hold data that cannot be derived. Any other file that is missing or damaged is rebuilt from
//! them.
//!
//! Opening never truncates records below the recovery point and never reuses their offsets, because other replicas may
//! not have these records. It only notes what is missing or damaged, for `lost_end.rs` and `repair.rs`.

mod epoch_checks;
mod evidence;
mod txn_indexes;

use crate::log::epochs::Epochs;
use crate::log::integrity::extents::Extent;
use crate::log::integrity::health::{Event, Health};
use crate::log::integrity::manifest::Manifest;
use crate::log::producers::Producers;
use crate::log::recovery::history::{Load, oldest_snapshot};
use crate::log::recovery::inventory::{Files, Inventory};
use crate::log::recovery::recover;
use crate::log::recovery::recover::{Recovered, Replay};
use crate::log::recovery::verdict::Evidence;
use crate::log::replica::{InitialState, Log, LogLocation, bytes_of};
use crate::log::settings::{LogSettings, Tiering};
use crate::log::start::{self, StoredStart};
use crate::storage::epoch_checkpoint::EpochEntry;
use crate::storage::folder::Folder;
use crate::storage::replace::{read_if_small, remove_if_there, replace, sync_folder};
use crate::storage::scan::SMALL_WINDOW;
use crate::storage::segment::{Layout, Segment, SegmentError};
use crate::storage::{epoch_checkpoint, folder, limits};
use ottla_types::topics::TRANSACTION_STATE;
use ottla_types::{LeaderEpoch, Offset, Timestamp};
use std::collections::BTreeMap;
use std::io;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::Ordering;

/// What checkpoints and metadata say about a log before it is opened.
#[derive(Clone, Copy, Debug, Default)]
pub struct LogOpenOptions {
    /// The broker shut down cleanly, so the file sizes can be trusted.
    pub clean: bool,
    /// All records below this offset were flushed to disk.
    pub recovery_point: Offset,
    /// The same from the roster, which has a checksum, but may lack the latest closed segments.
    pub roster_recovery_point: Option<Offset>,
    /// The log start offset that DeleteRecords has set, or 0.
    pub log_start: Offset,
    pub high_watermark: Offset,
    /// Whether the partition has other replicas. Only then is it useful to look for losses, because the records can be
    /// copied again.
    pub replicated: bool,
    /// The least that the log contained when the last process ended; `None` if unknown.
    pub extent_at_stop: Option<Extent>,
    /// The checksum of the active segment's transaction index at a clean stop.
    pub txn_checksum_at_stop: Option<u32>,
    /// The health that the roster has for this replica.
    pub health: Health,
    /// Whether the caller has already found the right topic id in `partition.metadata`.
    pub has_topic_id: bool,
    /// Whether Ottla has used the log dir before.
    pub is_own: bool,
    /// Whether the folder was put here by hand, so that its recovery point is unknown. All its records count as flushed.
    pub is_foreign: bool,
    /// Whether files of the log dir were restored from a copy. They may lie among newer ones.
    pub is_backup: bool,
    /// Whether the last process in this log dir may have been Kafka's.
    pub may_follow_kafka: bool,
    /// How far the log was compacted, according to the cleaner's checkpoint.
    pub cleaned_to: Option<Offset>,
    pub now: Timestamp,
}

/// Result of opening a log, besides the log itself.
#[derive(Debug, Default)]
pub struct OpenReport {
    /// Number of bytes whose checksums were verified.
    pub scanned_bytes: u64,
    /// Number of bytes cut off because the last write was incomplete.
    pub cut_bytes: u64,
    pub damaged: Vec<Damaged>,
    /// The records below this offset were deleted on purpose. The log begins later if it has lost its first segments.
    pub deleted_below: Offset,
    /// The first offset from which records are missing or damaged.
    pub lost_from: Option<Offset>,
    /// Whether the log has another size than when the last process ended.
    pub has_wrong_size: bool,
    /// One sentence for each problem found.
    pub warnings: Vec<String>,
}

/// A range of bytes that holds no valid batch but is followed by valid ones. It stays in the file, and reads of it
/// fail.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Damaged {
    pub file: PathBuf,
    /// This and `to` are positions in the file; `to` is exclusive.
    pub from: u64,
    pub to: u64,
    /// The lost records had offsets from here up to, but not including, `next_offset`.
    pub first_offset: Offset,
    pub next_offset: Offset,
}

impl LogOpenOptions {
    /// A recovery point beyond the known end of the log is damaged. An only replica would fence off the offsets up to it for good.
    fn with_possible_recovery_point(mut self, inventory: &Inventory) -> LogOpenOptions {
        if let Some(had) = self.extent_at_stop.filter(|_| !self.replicated) {
            self.recovery_point = self.recovery_point.min(had.end);
        }
        if let Some(confirmed) = self.roster_recovery_point.filter(|_| !self.replicated) {
            let active = inventory.segments.keys().next_back().copied().unwrap_or(0);
            self.recovery_point = self.recovery_point.min(confirmed.max(active));
        }
        self
    }

    /// Whether everything that was not flushed may be gone.
    fn lost_power(&self) -> bool {
        !self.clean && self.extent_at_stop.is_none()
    }
}

impl Log {
    /// Opens the folder of a replica. An error takes only this replica offline.
    pub fn open(place: LogLocation, settings: Arc<LogSettings>, how: &LogOpenOptions) -> io::Result<(Log, OpenReport)> {
        let folder = Arc::new(Folder::new(place.folder.clone()));
        let inventory = Inventory::take(&folder)?;
        let how = &how.with_possible_recovery_point(&inventory);
        let stored_start = if inventory.has_start {
            start::read(&folder, &place)?
        } else {
            Some(StoredStart::default())
        };
        let manifest = if inventory.has_manifest {
            Manifest::read(&folder, &place)?
        } else {
            None
        };
        let is_imported = !inventory.has_manifest && (how.may_follow_kafka || how.is_foreign || !how.is_own);
        let manifest = manifest.unwrap_or_default();
        let mut opening = LogOpener {
            place: &place,
            folder: &folder,
            settings: &settings,
            how: *how,
            report: OpenReport::default(),
            untrusted_lists: Vec::new(),
            has_lost_records: how.replicated && manifest.integrity.health.certain_below() < Offset::MAX,
            epochs_are_new: false,
            flushed_to: how.recovery_point.max(manifest.listed_end()),
            stored_start: stored_start.unwrap_or_default(),
            local_start: 0,
            has_foreign_start: stored_start.is_none(),
            is_imported,
            stored: manifest.clone(),
            manifest,
        };
        opening.manifest.integrity.apply(Event::Degraded(how.health));
        opening.note_strange(&inventory);
        opening.find_log_start(&inventory)?;
        opening.find_local_start(&inventory);
        opening.report.deleted_below = opening.how.log_start;
        // Old damage among deleted records must not end a log that has lost its recovery point.
        opening.raise_recovery_point(Some(opening.flushed_to.max(opening.local_start)));
        let beginning = opening.begin(inventory)?;
        let is_stored = opening.manifest == opening.stored;
        let LogOpener {
            mut report,
            has_lost_records,
            ..
        } = opening;
        let log = Log::begin(place, folder, beginning);
        *log.is_manifest_stored.lock() = is_stored;
        log.set_cleaned_to(how.cleaned_to);
        if log.was_compacted() {
            log.note_purged(log.end_offset());
        }
        log.has_lost_records.store(has_lost_records, Ordering::Release);
        if how.replicated && log.lacks_tiered_producers() {
            report
                .warnings
                .push("the producer snapshot at the local start is lost".into());
            // If this cannot be stored, the next start finds it again.
            let _ = log.degrade(Health::doubtful(log.local_start()));
        }
        Ok((log, report))
    }
}

/// State while one log is being opened.
struct LogOpener<'a> {
    place: &'a LogLocation,
    folder: &'a Arc<Folder>,
    settings: &'a Arc<LogSettings>,
    how: LogOpenOptions,
    report: OpenReport,
    /// Base offsets of the segments whose transaction index cannot be trusted.
    untrusted_lists: Vec<Offset>,
    /// See `Log::has_lost_records`.
    has_lost_records: bool,
    /// Whether the leader epochs must be rebuilt from the batches, because their file was lost.
    epochs_are_new: bool,
    /// The recovery point of the checkpoint or the manifest. That in `how` is raised to the log start offset.
    flushed_to: Offset,
    /// The log start offset that was stored in the folder.
    stored_start: StoredStart,
    /// The records below this offset were removed from this disk on purpose.
    local_start: Offset,
    /// Whether that file belongs to another partition. So may the records.
    has_foreign_start: bool,
    /// See `Evidence::is_imported`.
    is_imported: bool,
    manifest: Manifest,
    /// The manifest as the file has it.
    stored: Manifest,
}

impl LogOpener<'_> {
    fn warn(&mut self, message: String) {
        self.report.warnings.push(message);
    }

    /// Whether compaction may have left gaps in the log, even if it has been turned off since.
    fn was_compacted(&self) -> bool {
        self.settings.batches.compacted || self.manifest.has_gaps || self.how.cleaned_to.is_some()
    }

    /// Damage below this offset is fenced off, and does not end the log.
    fn raise_recovery_point(&mut self, to: Option<Offset>) {
        self.how.recovery_point = self.how.recovery_point.max(to.unwrap_or(0));
    }

    fn note_strange(&mut self, inventory: &Inventory) {
        if !inventory.strange.is_empty() {
            self.warn(format!(
                "ignored files of unknown names: {}",
                inventory.strange.join(", ")
            ));
        }
    }

    /// Takes the higher of the log start offsets in the checkpoint and in the folder. A wrong number would make all replicas delete
    /// records, so the start of the first leader epoch has to confirm it where that is possible.
    fn find_log_start(&mut self, inventory: &Inventory) -> io::Result<()> {
        let (claimed, stored) = (self.how.log_start, self.stored_start.offset);
        // The metadata log begins at its oldest snapshot. If that is lost, the records before it are needed again.
        if claimed == stored || self.settings.is_metadata_log {
            self.raise_recovery_point(Some(stored));
            return Ok(());
        }
        // An administrator has restored deleted segments. As in Kafka, only the checkpoint counts then.
        let has_restored = inventory.segments.range(..self.manifest.local_start).next().is_some();
        if stored > claimed && has_restored && !self.how.replicated {
            return Ok(());
        }
        let epochs = self.stored_epochs(inventory)?.unwrap_or_default();
        let first_epoch = epochs.first().map(|first| first.start);
        if stored > claimed {
            // The stored offset may be too high if old files were restored. It counts alone only if
            // a power failure has taken the epochs, or if the first segment begins there.
            let begins_there = inventory.segments.keys().next() == Some(&stored);
            let counts_alone = (self.how.lost_power() || begins_there) && self.how.is_own;
            let confirmed = first_epoch.or(counts_alone.then_some(stored)).unwrap_or(0);
            self.how.log_start = stored.min(confirmed).max(claimed);
        } else if self.doubts_checkpoint(first_epoch) {
            // The checkpoint may be an old copy with the entry of an earlier topic. If a follower's files are outdated instead, it
            // learns the offset from its leader again.
            self.warn(format!(
                "the log start offset {claimed} of the checkpoint does not fit the leader epochs and is ignored"
            ));
            self.how.log_start = stored;
        }
        Ok(())
    }

    fn find_local_start(&mut self, inventory: &Inventory) {
        let unnoted = match self.settings.tiering {
            Tiering::Off => 0,
            // Kafka knows the local start only from the first segment.
            _ if self.is_imported => inventory.segments.keys().next().copied().unwrap_or(0),
            _ => self.manifest.local_start,
        };
        self.local_start = self.stored_start.local.unwrap_or(unnoted).max(self.how.log_start);
    }

    /// The log start offset, if the local records begin at this offset.
    fn log_start_for(&self, local_start: Offset) -> Offset {
        if self.settings.tiering == Tiering::Off && self.local_start == self.how.log_start {
            local_start
        } else {
            self.how.log_start
        }
    }

    /// Whether the start of the first leader epoch speaks against the log start offset in the checkpoint. A deletion makes both equal.
    fn doubts_checkpoint(&self, first_epoch: Option<Offset>) -> bool {
        let (how, claimed) = (&self.how, self.how.log_start);
        if how.is_own && how.replicated {
            // A later epoch comes from a later deletion, except in the copy of a compacted log.
            first_epoch.is_none_or(|start| start < claimed || (start > claimed && self.was_compacted()))
        } else {
            (how.is_own || how.extent_at_stop.is_some()) && first_epoch.is_some_and(|start| start < claimed)
        }
    }

    /// The steps of opening, in order: read the epochs and the segments, find the first segment that cannot be trusted,
    /// rebuild the producer state up to there, recover the rest, and repair the files that are derived from the
    /// batches.
    fn begin(&mut self, mut inventory: Inventory) -> io::Result<InitialState> {
        let mut epochs;
        (epochs, self.epochs_are_new) = self.epochs(&inventory)?;
        if self.how.is_foreign {
            self.raise_recovery_point(inventory.segments.keys().next_back().copied());
        }
        let mut evidence = self.evidence_of(&mut inventory, &epochs)?;
        let mut segments = self.segments(&inventory)?;
        if self.how.is_foreign {
            let end = self.clean_end(&segments)?;
            self.raise_recovery_point(end.map(|(end, _)| end));
        }
        if self.begin_too_late(&epochs, &segments)? {
            // If Kafka loses this file, it begins a new one at the log end.
            self.warn("leader-epoch-checkpoint begins later than the log and is made anew".into());
            (epochs, self.epochs_are_new) = (Epochs::default(), true);
        }
        let snapshots = std::mem::take(&mut inventory.snapshots);
        let first_scanned = self.first_scanned(&segments, &evidence)?;
        if self.epochs_are_new {
            let until = first_scanned.map_or(segments.len(), |index| index);
            epochs = self.rebuild_epochs(&segments[..until])?;
        }
        let before = epochs.clone();
        let until = first_scanned
            .and_then(|index| segments.get(index))
            .map(|segment| segment.base_offset);
        let (producers, last_snapshot, end_offset) = match until {
            Some(until) => {
                let (producers, snapshot) = self.load(&segments, until, &snapshots)?;
                let mut replay = Replay::new(producers, epochs, self.how.now);
                replay.listed_below = self.listed_below(&inventory);
                let end = self.recover(&mut segments, first_scanned.unwrap_or(0), &mut replay, evidence)?;
                epochs = replay.epochs;
                (replay.producers, snapshot, end)
            }
            None => {
                let (end, epoch) = self.clean_end(&segments)?.unwrap_or((0, -1));
                evidence.end = end;
                self.store_verdict(evidence, &segments)?;
                self.check_last_epoch(&mut epochs, &segments, (end, epoch))?;
                let (producers, snapshot) = self.load(&segments, end, &snapshots)?;
                (producers, snapshot, end)
            }
        };
        let trusted = first_scanned.unwrap_or(segments.len()).min(segments.len());
        self.verify_txn_indexes(&segments, &inventory, &producers);
        self.repair_txn_indexes(&segments[..trusted], &snapshots)?;
        let cut = epochs.truncate_end(end_offset.saturating_add(1));
        let filled = segments.iter().rposition(|segment| segment.size() > 0).unwrap_or(0);
        if cut
            && let Some((_, epoch)) = self.clean_end(segments.get(..=filled).unwrap_or_default())?
            && epochs.latest().unwrap_or(-1) < epoch
        {
            self.warn("leader-epoch-checkpoint does not fit the log and is made anew".into());
            epochs = self.rebuild_epochs(&segments)?;
        }
        self.look_for_wrong_epoch(&segments, end_offset, &before, &epochs)?;
        // The epochs have to confirm the log start offset at the next start, too.
        epochs.truncate_start(self.how.log_start);
        if cut || self.epochs_are_new || epochs != before {
            let text = epoch_checkpoint::encode(epochs.entries());
            replace(&self.folder.named(folder::EPOCHS), text.as_bytes(), false)?;
        }
        self.keep_beginning(&mut segments)?;
        self.remove_stray_snapshots(&snapshots, &segments, end_offset)?;
        self.finish(segments, (end_offset, last_snapshot), epochs, producers)
    }

    /// Brings the manifest up to date with the recovered log.
    fn update_manifest(&mut self, segments: &[Arc<Segment>], producers: &Producers) -> io::Result<()> {
        let (was_compacted, manifest) = (self.was_compacted(), &mut self.manifest);
        manifest.list(segments, self.flushed_to);
        manifest.local_start = manifest
            .local_start
            .min(segments.first().map_or(0, |first| first.base_offset));
        manifest.has_gaps |= was_compacted && segments.len() > 1;
        manifest.may_lack_markers |= self.how.lost_power() || self.report.lost_from.is_some();
        manifest.may_lack_markers &= producers.ongoing().next().is_some();
        if self.how.lost_power() && self.how.is_own && *self.place.topic == *TRANSACTION_STATE {
            manifest.power_failed_at = Some(self.how.now);
        }
        match self.store_manifest() {
            // A log on a full disk must still be readable.
            Err(error) if limits::is_disk_full(&error) && self.manifest.extends(&self.stored) => Ok(()),
            stored => stored,
        }
    }

    /// Determines the log start offset, and brings the high watermark and the recovery point into the range of the log.
    fn finish(
        &mut self,
        mut segments: Vec<Arc<Segment>>,
        (mut end_offset, last_snapshot): (Offset, Offset),
        epochs: Epochs,
        mut producers: Producers,
    ) -> io::Result<InitialState> {
        let base = segments.first().map_or(0, |first| first.base_offset);
        let local_start = base.max(self.local_start);
        if local_start > end_offset {
            // The log start offset is only moved past records that were deleted on purpose, so the remaining ones can
            // go.
            for segment in &segments {
                segment.remove()?;
            }
            let segment = Segment::create(self.folder, local_start, &self.settings.layout(), &self.place.pool)?;
            segments = vec![Arc::new(segment)];
            end_offset = local_start;
            producers = Producers::default();
        }
        // A short log may begin at its first segment only because it has lost all records.
        let on_purpose = if self.manifest.integrity.health.certain_below() == Offset::MAX {
            local_start
        } else {
            self.local_start
        };
        let (stored, start) = (
            self.stored_start,
            StoredStart::new(self.log_start_for(on_purpose), None, on_purpose),
        );
        // In the metadata log, a higher offset proves how far a lost snapshot reached.
        let is_proof = self.settings.is_metadata_log && stored.offset > start.offset;
        if (stored.offset, stored.local) != (start.offset, start.local) && !is_proof {
            // A power failure has lost the file, or Kafka has moved the start.
            start::note(self.folder, self.place, start)?;
            start::flush(self.folder)?;
        }
        let high_watermark = self.how.high_watermark.clamp(local_start, end_offset);
        producers.on_high_watermark(high_watermark);
        self.update_manifest(&segments, &producers)?;
        Ok(InitialState {
            settings: self.settings.clone(),
            segments,
            end_offset,
            log_start: self.log_start_for(local_start),
            local_start,
            high_watermark,
            recovery_point: self.flushed_to.min(end_offset),
            epochs,
            producers,
            last_snapshot,
            manifest: self.manifest.clone(),
            now: self.how.now,
        })
    }

    /// Puts an empty segment in the place of a missing beginning, so that the log start offset stays.
    fn keep_beginning(&mut self, segments: &mut Vec<Arc<Segment>>) -> io::Result<()> {
        let first = self.manifest.integrity.damaged.first().map(|range| range.start);
        if let Some(base) = first.filter(|first| *first < segments[0].base_offset) {
            let layout = Layout {
                preallocate: None,
                ..self.settings.layout()
            };
            let empty = Segment::create(self.folder, base, &layout, &self.place.pool)?;
            // If the loss is accepted, retention judges it by this time.
            empty
                .file()?
                .set_modified(segments[0].file()?.metadata()?.modified()?)?;
            segments.insert(0, Arc::new(empty));
        }
        Ok(())
    }

    fn segments(&mut self, inventory: &Inventory) -> io::Result<Vec<Arc<Segment>>> {
        let mut segments = Vec::with_capacity(inventory.segments.len().max(1));
        for (base, files) in &inventory.segments {
            segments.push(Arc::new(self.segment(*base, files)?));
        }
        if segments.is_empty() {
            // Continues after the recovery point: offsets are never assigned twice, even if their records are lost.
            let base = self.local_start.max(self.how.recovery_point).max(0);
            let segment = Segment::create(self.folder, base, &self.settings.layout(), &self.place.pool)?;
            segments.push(Arc::new(segment));
        }
        Ok(segments)
    }

    /// Takes over the files of one segment. Implausible indexes are rebuilt or ignored, and a suspect transaction index
    /// is noted for `repair_txn_indexes`.
    fn segment(&mut self, base: Offset, files: &Files) -> io::Result<Segment> {
        let size = files.log.unwrap_or(0);
        let segment = Segment::new(self.folder, base, size, &self.place.pool);
        let whole = [
            segment.index.file.adopt(files.index.unwrap_or(0)),
            segment.time_index.file.adopt(files.time_index.unwrap_or(0)),
        ];
        // A short segment may have no index entries, whatever the interval is. 16 intervals are certainly enough for
        // one.
        let enough = u64::from(self.settings.index_interval_bytes.max(4096)).saturating_mul(16);
        let lost = size > enough && (segment.index.file.count() == 0 || segment.time_index.file.count() == 0);
        let sealed_size = size > 0 && self.how.clean;
        if sealed_size && (lost || whole.contains(&false)) {
            self.warn(format!(
                "the indexes of segment {base} were lost or damaged and are made anew"
            ));
            segment.rebuild_indexes(Some(&self.settings.layout()))?;
        } else if whole.contains(&false) {
            segment.index.file.adopt(0);
            segment.time_index.file.adopt(0);
        }
        // A missing transaction index usually means that the segment has no aborted transactions. But if the offset
        // index is missing, too, both may be lost.
        let is_lost = size > 0 && files.index.is_none() && files.txn_index.is_none();
        if is_lost || !segment.txn_index.adopt(files.txn_index.unwrap_or(0))? {
            self.untrusted_lists.push(base);
        }
        Ok(segment)
    }

    /// Reads the leader epochs. The second value tells whether they must be rebuilt from the batches.
    fn epochs(&mut self, inventory: &Inventory) -> io::Result<(Epochs, bool)> {
        let has_data = inventory.segments.values().any(|files| files.log.unwrap_or(0) > 0);
        match self.stored_epochs(inventory)? {
            Some(entries) if !(entries.is_empty() && has_data) => Ok((Epochs::new(entries), false)),
            Some(_) | None if !has_data => Ok((Epochs::default(), false)),
            Some(_) | None => {
                self.warn("leader-epoch-checkpoint was lost or damaged and is made anew".into());
                Ok((Epochs::default(), true))
            }
        }
    }

    /// The content of `leader-epoch-checkpoint`; `None` if it is missing or damaged.
    fn stored_epochs(&self, inventory: &Inventory) -> io::Result<Option<Vec<EpochEntry>>> {
        if !inventory.has_epochs {
            return Ok(None);
        }
        let bytes = read_if_small(&self.folder.named(folder::EPOCHS), epoch_checkpoint::MAX_BYTES)?;
        Ok(bytes.and_then(|bytes| epoch_checkpoint::decode(&bytes)))
    }

    /// End offset and latest leader epoch according to the last batch headers. `None` if the file holds anything but
    /// batches there.
    fn clean_end(&mut self, segments: &[Arc<Segment>]) -> io::Result<Option<(Offset, LeaderEpoch)>> {
        let Some(last) = segments.last() else { return Ok(None) };
        let empty = (last.base_offset, -1);
        if last.size() == 0 {
            return Ok(Some(empty));
        }
        if !index_fits(last)? {
            self.warn(format!(
                "the index of segment {} does not fit its log and is made anew",
                last.base_offset
            ));
            last.rebuild_indexes(Some(&self.settings.layout()))?;
        }
        match last.last_batch() {
            Ok(header) => Ok(Some(
                header.map_or(empty, |header| (header.next_offset(), header.leader_epoch)),
            )),
            Err(SegmentError::Broken { .. }) => Ok(None),
            Err(SegmentError::Io(error)) => Err(error),
        }
    }

    /// The producer state at `until`, and the offset of the snapshot that it was built from.
    fn load(
        &mut self,
        segments: &[Arc<Segment>],
        until: Offset,
        snapshots: &BTreeMap<Offset, PathBuf>,
    ) -> io::Result<(Producers, Offset)> {
        // Compaction never goes beyond the recovery point.
        let oldest = oldest_snapshot(segments, until.max(self.how.recovery_point), self.was_compacted());
        self.load_since(oldest, segments, until, snapshots)
    }

    fn load_since(
        &mut self,
        oldest: Offset,
        segments: &[Arc<Segment>],
        until: Offset,
        snapshots: &BTreeMap<Offset, PathBuf>,
    ) -> io::Result<(Producers, Offset)> {
        let warnings = &mut self.report.warnings;
        let mut load = Load {
            segments,
            until,
            oldest,
            now: self.how.now,
            warnings,
            broken: None,
        };
        let (producers, snapshot) = load.producers(snapshots)?;
        let mut damaged = self.manifest.integrity.damaged.iter();
        if load.broken.is_some() || damaged.any(|range| range.end > snapshot && range.start < until) {
            self.request_replay(snapshot);
        }
        Ok((producers, snapshot))
    }

    /// Call this if damage has hidden batches. An only replica goes on with what it knows.
    fn request_replay(&mut self, from: Offset) {
        if self.how.replicated && !self.settings.is_metadata_log {
            self.manifest.integrity.apply(Event::ProducersUnknown(from));
        }
    }

    /// See `Flushed::uncompacted_from`. Segments are listed before they are compacted.
    fn uncompacted_from(&self) -> Offset {
        if self.is_imported {
            return Offset::MAX;
        }
        self.manifest.listed_end().max(self.how.cleaned_to.unwrap_or(0))
    }

    /// Describes which records are known to be flushed, for `recover::scan_all`.
    fn flushed(&self) -> recover::Flushed {
        let recovery_point = self.how.recovery_point;
        // The latest snapshot has all metadata before its end, so these records are as good as deleted.
        let needed_from = if self.settings.is_metadata_log {
            self.flushed_to
        } else {
            self.local_start
        };
        recover::Flushed {
            recovery_point,
            log_start: needed_from,
            complete_below: recovery_point.max(self.how.extent_at_stop.map_or(0, |had| had.end)),
            // Kafka may have copied the gaps of a log that was once compacted, and notes that nowhere.
            is_dense: !self.is_imported && !self.was_compacted(),
            uncompacted_from: self.uncompacted_from(),
            is_replicated: self.how.replicated,
            lost_power: self.how.lost_power(),
            is_backup: self.how.is_backup,
            suspects_any_zero: self.how.lost_power() && !self.settings.is_metadata_log,
            ignores_epochs: !self.how.replicated && !self.settings.is_metadata_log,
        }
    }

    /// Scans the segments from index `first` on, notes any loss, and only then repairs the files. Returns the log end
    /// offset.
    fn recover(
        &mut self,
        segments: &mut Vec<Arc<Segment>>,
        first: usize,
        replay: &mut Replay,
        mut evidence: Evidence,
    ) -> io::Result<Offset> {
        let mut recovery_point = self.how.recovery_point;
        let flushed = self.flushed();
        let scanned = recover::scan_all(segments, first, flushed, self.settings, replay)?;
        if flushed.may_end_earlier() {
            // The deleted records may never have been flushed, so the files may end before the log begins.
            recovery_point = recovery_point.min(scanned.end());
        }
        let (trusted, looked_through) = segments.split_at(first.min(segments.len()));
        (evidence.end, evidence.bytes) = (scanned.end(), bytes_of(trusted) + scanned.bytes());
        evidence.scans = scanned.by_segment(looked_through, self.doubts_last_gap(scanned.end()));
        self.store_verdict(evidence, segments)?;
        self.doubt_header(replay.epoch_order.broken_at)?;
        let before = segments.len();
        let recovered = recover::settle_all(segments, first, recovery_point, self.how.replicated, scanned)?;
        if segments.len() < before {
            // If a power failure brought a removed segment back, it would overlap the records that take its place.
            sync_folder(&self.place.folder)?;
        }
        let Recovered {
            end_offset,
            scanned_bytes,
            cut_bytes,
            damaged,
            needs_segment,
        } = recovered;
        if needs_segment {
            let segment = Segment::create(self.folder, end_offset, &self.settings.layout(), &self.place.pool)?;
            segments.push(Arc::new(segment));
        }
        // The caller has reported records of which nothing is left.
        for damage in damaged.iter().filter(|damage| damage.from < damage.to) {
            self.report.warnings.push(format!(
                "bytes {}..{} of {} are damaged: offsets {}..{} cannot be read until they are repaired",
                damage.from,
                damage.to,
                damage.file.display(),
                damage.first_offset,
                damage.next_offset
            ));
        }
        self.report.scanned_bytes += scanned_bytes;
        self.report.cut_bytes += cut_bytes;
        self.report.damaged.extend(damaged);
        Ok(end_offset)
    }

    /// Keeps only the producer snapshots at the beginning of a segment, and the latest one.
    fn remove_stray_snapshots(
        &self,
        snapshots: &BTreeMap<Offset, PathBuf>,
        segments: &[Arc<Segment>],
        end: Offset,
    ) -> io::Result<()> {
        let latest = snapshots.range(..=end).next_back().map(|(offset, _)| *offset);
        for (offset, path) in snapshots {
            let begins = segments.iter().any(|segment| segment.base_offset == *offset);
            if !begins && Some(*offset) != latest {
                remove_if_there(path)?;
            }
        }
        Ok(())
    }
}

/// Whether the last entry of the offset index points at its batch.
fn index_fits(segment: &Segment) -> io::Result<bool> {
    match segment.index.last().unwrap_or_default() {
        Some(entry) => segment.is_batch_at(&*segment.file()?, &entry),
        None => Ok(true),
    }
}

/// Base offset of the first batch in the log; `None` if there is none.
fn first_offset(segments: &[Arc<Segment>]) -> io::Result<Option<Offset>> {
    let Some(first) = segments.iter().find(|segment| segment.size() > 0) else {
        return Ok(None);
    };
    let mut found = None;
    let walked = first.walk(0, first.size(), SMALL_WINDOW, |_, header| {
        found = Some(header.base_offset);
        false
    });
    match walked {
        Err(SegmentError::Io(error)) => Err(error),
        Ok(()) | Err(SegmentError::Broken { .. }) => Ok(found),
    }
}
