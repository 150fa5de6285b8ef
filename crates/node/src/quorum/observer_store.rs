//! The local copy of the metadata log on a node that is not the quorum leader, with its snapshots.
//!
//! All functions block and must be called one at a time. Everything in this log can be fetched again, so a damaged log
//! is deleted, and only snapshots and `quorum-state` are flushed.
//!
//! Fetched batches are appended at once, but applied only when the leader's high watermark has passed them (`commit`).
//! Until then, a new leader may still have them truncated. A node that is too far behind fetches a snapshot in parts
//! instead, which then replaces the log (KIP-630).

use crate::quorum::metadata_files::MetadataFiles;
use crate::quorum::metadata_loading::{Cluster, Loaded};
use crate::quorum::metadata_log::{MetadataBatch, MetadataRead};
use crate::quorum::metadata_store::{StoreError, StoreSettings};
use crate::quorum::snapshots;
use crate::quorum::snapshots::Part;
use crate::quorum::tail::Tail;
use bytes::Bytes;
use ottla_base::locks::Mutex;
use ottla_base::record::batch::batches as batches_of;
use ottla_base::record::control::ControlType;
use ottla_base::types::{LeaderEpoch, NodeId, Offset, Timestamp};
use ottla_decisions::metadata::Image;
use ottla_decisions::raft::epoch::VoterSet;
use ottla_decisions::raft::follow::{LocalLog, LogEnd};
use ottla_decisions::raft::quorum_state::QuorumState;
use ottla_decisions::raft::snapshot::{SnapshotHead, SnapshotId};
use ottla_disk::log::LogLocation;
use std::io;
use std::sync::Arc;

/// When a snapshot is written.
#[derive(Clone, Copy, Debug)]
pub struct SnapshotLimits {
    /// `metadata.log.max.record.bytes.between.snapshots`.
    pub bytes: u64,
    /// `metadata.log.max.snapshot.interval.ms`; 0 if time alone causes no snapshot.
    pub interval_ms: i64,
}

impl SnapshotLimits {
    /// Whether a snapshot is due, by size or by time, and would contain anything that the last one does not.
    fn reached(&self, progress: &Progress, now: Timestamp) -> bool {
        let late = self.interval_ms > 0 && now - progress.last_snapshot >= self.interval_ms;
        let due = progress.unsnapped_bytes >= self.bytes || late;
        // A long metadata transaction may not have changed the image yet. Without a metadata version the cluster has no
        // content yet.
        let image = &progress.stable.image;
        due && image.offset >= progress.snapped && image.metadata_version().is_some()
    }
}

/// The metadata log, as an observer of the quorum uses it.
pub struct ObserverStore {
    files: MetadataFiles,
    limits: SnapshotLimits,
    progress: Mutex<Progress>,
    /// The latest committed batches, from which the `Observer` of this node reads.
    tail: Mutex<Tail>,
    /// The voters at the log end. A new voter set is valid as soon as it is written, even before it is committed.
    voters: Mutex<Option<VoterSet>>,
}

/// State after applying the committed records.
struct Progress {
    cluster: Cluster,
    /// The first offset that is not applied yet.
    next: Offset,
    stable: Stable,
    /// The snapshot that is being fetched, if any.
    part: Option<Part>,
    /// Bytes that were committed since the latest snapshot.
    unsnapped_bytes: u64,
    last_snapshot: Timestamp,
    /// End offset of the latest snapshot.
    snapped: Offset,
}

/// The cluster after a batch that leaves no metadata transaction open. Only such a state may be written as a snapshot,
/// because an open transaction may still be aborted.
#[derive(Clone)]
struct Stable {
    image: Arc<Image>,
    voters: Option<VoterSet>,
    /// Timestamp of the last record in this state; -1 if it is unknown.
    written: Timestamp,
}

/// Result of installing a complete snapshot.
#[derive(Debug)]
pub enum Installed {
    Yes,
    /// The file was deleted, and the snapshot has to be fetched again.
    Damaged(StoreError),
}

impl ObserverStore {
    /// Opens the log, or creates it. If it is damaged, it is deleted with all snapshots, and will be fetched again.
    /// Also returns warnings for the caller to log.
    pub fn open(
        place: LogLocation,
        settings: StoreSettings,
        limits: SnapshotLimits,
        now: Timestamp,
    ) -> Result<(ObserverStore, Vec<String>), StoreError> {
        let folder = place.folder.clone();
        match ObserverStore::open_as_it_is(place.clone(), settings.clone(), limits, now) {
            Err(error) if error.is_damage() => {
                snapshots::throw_away_log(&folder)?;
                let (store, mut warnings) = ObserverStore::open_as_it_is(place, settings, limits, now)?;
                warnings.push(format!(
                    "The metadata log is fetched again from its beginning: {error}."
                ));
                Ok((store, warnings))
            }
            other => other,
        }
    }

    /// Opens the files without repairing them. The records after the snapshot are not applied here, because this node
    /// does not know yet which of them are committed.
    fn open_as_it_is(
        place: LogLocation,
        settings: StoreSettings,
        limits: SnapshotLimits,
        now: Timestamp,
    ) -> Result<(ObserverStore, Vec<String>), StoreError> {
        let Loaded {
            files,
            mut cluster,
            from,
            warnings,
        } = Loaded::open(place, settings, now)?;
        let (image, _) = cluster.replay.publish();
        let voters = cluster.voters.clone();
        let stable = Stable {
            image,
            voters: voters.clone(),
            written: -1,
        };
        let progress = Progress {
            cluster,
            next: from,
            stable,
            part: None,
            unsnapped_bytes: 0,
            last_snapshot: now,
            snapped: from,
        };
        let store = ObserverStore {
            files,
            limits,
            progress: Mutex::new(progress),
            tail: Mutex::default(),
            voters: Mutex::new(voters),
        };
        store.look_for_voters(from)?;
        Ok((store, warnings))
    }

    /// Reads the voters from the log, beginning at `from`. The last record counts.
    fn look_for_voters(&self, from: Offset) -> Result<(), StoreError> {
        let end = self.files.log.end_offset();
        self.files.walk(from, end, |_, entries| {
            let named = entries
                .into_iter()
                .filter(|entry| entry.control == Some(Some(ControlType::KraftVoters)));
            if let Some(entry) = named.last() {
                *self.voters.lock() = Some(VoterSet(entry.value));
            }
            Ok(())
        })
    }

    /// The greatest leader epoch that this node has ever seen.
    pub fn greatest_epoch(&self) -> Result<LeaderEpoch, StoreError> {
        self.files.greatest_epoch()
    }

    /// End offset of the latest snapshot. Records below it are committed, so no leader may truncate them.
    pub fn floor(&self) -> Offset {
        self.files.latest_snapshot().map_or(0, |id| id.end_offset)
    }

    /// 1 if the log or its snapshot has a voters record, else 0. That record need not be committed.
    pub fn kraft_version(&self) -> i16 {
        i16::from(self.voters.lock().is_some())
    }

    /// The committed batches from `from` on, or the whole image if they are no longer in memory. This reads no file.
    pub fn read(&self, from: Offset) -> MetadataRead {
        self.tail.lock().read(from)
    }

    /// Stores leader and epoch before they are used, so that this node does not follow a leader of an older epoch after
    /// a restart.
    pub fn remember_leader(&self, leader: Option<NodeId>, epoch: LeaderEpoch) -> io::Result<()> {
        let listed = (self.kraft_version() == 0).then(|| self.files.settings.static_voters.clone());
        let state = QuorumState::led_by(leader.unwrap_or(-1), epoch, listed);
        snapshots::write_quorum_state(self.files.folder(), &state)
    }

    /// Appends batches that the leader has sent.
    pub fn append(&self, batches: &Bytes, leader_epoch: LeaderEpoch, now: Timestamp) -> Result<(), StoreError> {
        let from = self.files.log.end_offset();
        let appended = self.files.log.append_as_follower(batches, leader_epoch, now);
        appended.map_err(|error| StoreError::new("cannot write metadata", error.message))?;
        if batches_of(batches).any(|batch| batch.header.is_control()) {
            self.look_for_voters(from)
        } else {
            Ok(())
        }
    }

    /// Removes records that the leader does not have.
    pub fn truncate(&self, to: Offset, now: Timestamp) -> Result<(), StoreError> {
        let progress = self.progress.lock();
        let cut = self.files.log.truncate_to(to, now);
        cut.map_err(|error| StoreError::new("cannot cut the metadata log", error.message))?;
        // The removed records may have changed the voters. So the committed set is restored, and the rest of the log is
        // searched again.
        self.voters.lock().clone_from(&progress.cluster.voters);
        self.look_for_voters(progress.next)
    }

    /// Applies all records below `high_watermark` and makes them readable.
    pub fn commit(&self, high_watermark: Offset) -> Result<(), StoreError> {
        let mut progress = self.progress.lock();
        let Progress {
            cluster,
            next,
            stable,
            unsnapped_bytes,
            ..
        } = &mut *progress;
        {
            let mut tail = self.tail.lock();
            if !tail.has_image() {
                tail.begin_with(stable.image.clone());
            }
        }
        self.files.log.advance_high_watermark(high_watermark);
        self.files.walk(*next, high_watermark, |size, entries| {
            let (Some(first), Some(last)) = (entries.first(), entries.last()) else {
                return Ok(());
            };
            let (base_offset, last_offset) = (first.offset, last.offset);
            if base_offset != *next || last_offset - base_offset + 1 != entries.len() as Offset {
                let at = format_args!("offset {base_offset} where {next} was due");
                return Err(StoreError::damage("the metadata log has gaps", at));
            }
            if let Some(unknown) = entries.iter().find(|entry| !entry.is_understood()) {
                let at = format_args!("a control record at offset {} is not known", unknown.offset);
                return Err(StoreError::new("the metadata log cannot be followed", at));
            }
            let (epoch, timestamp) = (last.epoch, last.timestamp);
            let records = cluster.apply(entries)?;
            let closed = cluster.replay.transaction_start().is_none();
            if closed {
                *stable = Stable {
                    image: cluster.replay.publish().0,
                    voters: cluster.voters.clone(),
                    written: timestamp,
                };
            }
            let batch = MetadataBatch {
                base_offset,
                last_offset,
                epoch,
                timestamp,
                records,
            };
            self.tail
                .lock()
                .push(Arc::new(batch), closed.then(|| stable.image.clone()));
            *next = last_offset + 1;
            *unsnapped_bytes += size as u64;
            Ok(())
        })
    }

    /// Stores a part of a snapshot. Position 0 begins a new one.
    pub fn extend_snapshot(&self, id: SnapshotId, position: i64, bytes: &[u8]) -> Result<(), StoreError> {
        let mut progress = self.progress.lock();
        if position == 0 {
            progress.part = Some(Part::begin(self.files.folder(), id)?);
        }
        match &mut progress.part {
            Some(part) if part.id == id && part.length() == position => Ok(part.extend(bytes)?),
            _ => Err(StoreError::new("a snapshot lacks its beginning", id.file_name())),
        }
    }

    /// Deletes the snapshot that is being fetched, if there is one.
    pub fn drop_snapshot(&self) -> io::Result<()> {
        self.progress.lock().part.take().map_or(Ok(()), Part::drop_file)
    }

    /// Installs a snapshot whose parts are complete. It replaces the log and everything known so far.
    pub fn install_snapshot(&self, id: SnapshotId, now: Timestamp) -> Result<Installed, StoreError> {
        let mut progress = self.progress.lock();
        let part = progress.part.take().filter(|part| part.id == id);
        let part = part.ok_or_else(|| StoreError::new("a snapshot is missing", id.file_name()))?;
        let (mut cluster, written) = match Cluster::from_snapshot(&part.read()?, id) {
            Ok(read) => read,
            Err(error) if error.is_damage() => {
                part.drop_file()?;
                return Ok(Installed::Damaged(error));
            }
            Err(error) => return Err(error),
        };
        part.finish(self.files.folder())?;
        self.files.begin_at(id, now)?;
        let (image, _) = cluster.replay.publish();
        let voters = cluster.voters.clone();
        self.voters.lock().clone_from(&voters);
        self.tail.lock().begin_with(image.clone());
        *progress = Progress {
            cluster,
            next: id.end_offset,
            stable: Stable { image, voters, written },
            part: None,
            unsnapped_bytes: 0,
            last_snapshot: now,
            snapped: id.end_offset,
        };
        Ok(Installed::Yes)
    }

    /// A cheap check without file access, so that the caller starts a blocking task only when it is needed.
    pub fn snapshot_is_due(&self, now: Timestamp) -> bool {
        self.limits.reached(&self.progress.lock(), now)
    }

    /// Writes a snapshot if the limits are reached. Returns whether it did.
    pub fn snapshot_if_due(&self, now: Timestamp) -> Result<bool, StoreError> {
        let stable = {
            let mut progress = self.progress.lock();
            if !self.limits.reached(&progress, now) {
                return Ok(false);
            }
            progress.unsnapped_bytes = 0;
            progress.last_snapshot = now;
            progress.snapped = progress.stable.image.offset + 1;
            progress.stable.clone()
        };
        let head = SnapshotHead {
            last_contained: stable.written,
            voters: stable.voters,
        };
        self.files.take_snapshot(&stable.image, &head, now).map(|()| true)
    }

    /// Applies retention to the snapshots and the log. Returns the number of removed snapshots.
    pub fn clean(&self, now: Timestamp) -> Result<usize, StoreError> {
        self.files.clean(now)
    }

    pub fn close(&self, now: Timestamp) -> Result<(), StoreError> {
        self.files.close(now)
    }
}

impl LocalLog for ObserverStore {
    fn end(&self) -> LogEnd {
        let offset = self.files.log.end_offset();
        // If the log has no batches, it continues the latest snapshot, and has its epoch.
        let of_snapshot = || self.files.latest_snapshot().filter(|id| id.end_offset == offset);
        let epoch = self
            .files
            .log
            .latest_epoch()
            .or_else(|| of_snapshot().map(|id| id.epoch));
        LogEnd {
            offset,
            epoch: epoch.unwrap_or(0),
        }
    }

    fn end_of_epoch(&self, epoch: LeaderEpoch) -> LogEnd {
        let found = self.files.log.epoch_end_offset(epoch);
        found.map_or_else(|| self.end(), |(epoch, offset)| LogEnd { offset, epoch })
    }
}

#[cfg(test)]
mod tests;
