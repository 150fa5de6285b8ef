//! The metadata log of a quorum with a single voter: opens, replays, appends and flushes it.
//!
//! All functions block. If a damaged log leaves anything uncertain, they return an error, because metadata must not be
//! guessed.
//!
//! `append` only reaches the page cache. Records count as committed after `flush`, which also moves the high watermark,
//! because there is no other voter to wait for.

use crate::quorum::drafts::{Draft, Unwritable, draft};
use crate::quorum::metadata_files::MetadataFiles;
use crate::quorum::metadata_loading::{Cluster, Loaded};
use crate::quorum::snapshots;
use bytes::Bytes;
use ottla_base::config::BrokerConfig;
use ottla_base::system::rules::{Rule, holds};
use ottla_base::types::{LeaderEpoch, NodeId, Offset, Timestamp, Uuid};
use ottla_decisions::metadata::{Endpoint, Image, MetadataRecord, MetadataVersion, Replay};
use ottla_decisions::raft::entries::data_batch;
use ottla_decisions::raft::epoch::{VoterSet, begin_epoch, upgrade, voter};
use ottla_decisions::raft::quorum_state::QuorumState;
use ottla_decisions::raft::snapshot::{SnapshotHead, SnapshotId, read_snapshot};
use ottla_disk::log::{How, Log, LogLocation, LogSettings};
use ottla_schema::voters_record::VotersRecord;
use ottla_schema::wire::Reader;
use ottla_schema::{Message, voters_record};
use std::fs::File;
use std::path::Path;
use std::sync::OnceLock;
use std::{fmt, io};

pub use ottla_decisions::raft::questions::TOPIC;

/// Why the metadata log cannot be used, in one line.
#[derive(Debug)]
pub struct StoreError {
    text: String,
    /// Whether the cause is damaged files. See `is_damage`.
    damage: bool,
}

impl fmt::Display for StoreError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.text)
    }
}

impl std::error::Error for StoreError {}

impl StoreError {
    pub(super) fn new(what: &str, why: impl fmt::Display) -> StoreError {
        StoreError::of(format!("{what}: {why}"))
    }

    pub(super) fn of(text: String) -> StoreError {
        StoreError { text, damage: false }
    }

    /// An error for damaged files.
    pub(super) fn damage(what: &str, why: impl fmt::Display) -> StoreError {
        StoreError {
            damage: true,
            ..StoreError::new(what, why)
        }
    }

    /// An error for records that this node has written but cannot apply.
    pub(super) fn contradiction(error: &dyn fmt::Display) -> StoreError {
        StoreError::new("the metadata contradicts itself", error)
    }

    /// Whether files are damaged. Another node may have good copies of them.
    pub(super) fn is_damage(&self) -> bool {
        self.damage
    }
}

impl From<io::Error> for StoreError {
    fn from(error: io::Error) -> StoreError {
        StoreError::of(error.to_string())
    }
}

/// Settings of the metadata log.
#[derive(Clone, Debug)]
pub struct StoreSettings {
    /// Maximum size of a batch that the leader writes.
    pub batch_bytes: u32,
    pub segment_bytes: u32,
    pub segment_ms: i64,
    /// `metadata.max.retention.bytes`, for the log and its snapshots together; negative for no limit.
    pub retention_bytes: i64,
    /// `metadata.max.retention.ms`; negative for no limit.
    pub retention_ms: i64,
    pub file_delete_delay_ms: i64,
    /// Voters from `controller.quorum.voters`. They count as long as the log itself contains no voters.
    pub static_voters: Vec<NodeId>,
}

impl StoreSettings {
    pub fn new(config: &BrokerConfig) -> StoreSettings {
        let internal = config.internal_metadata_segment_bytes();
        let segment_bytes = internal.unwrap_or_else(|| config.metadata_segment_bytes().into());
        let segment_bytes = u32::try_from(segment_bytes).unwrap_or(1 << 30);
        let batch_bytes = u32::try_from(config.internal_metadata_batch_bytes()).unwrap_or(0);
        StoreSettings {
            batch_bytes: batch_bytes.min(segment_bytes),
            segment_bytes,
            segment_ms: config.metadata_segment_ms(),
            retention_bytes: config.metadata_max_retention_bytes(),
            retention_ms: config.metadata_max_retention_ms(),
            file_delete_delay_ms: config.internal_metadata_delete_delay_ms(),
            static_voters: config.voters.iter().map(|(id, _)| *id).collect(),
        }
    }

    /// Settings for the underlying `Log`. Its own retention is off, because records may go only once a snapshot has
    /// them.
    pub(super) fn for_log(&self) -> LogSettings {
        LogSettings {
            delete: false,
            segment_bytes: self.segment_bytes,
            segment_ms: self.segment_ms,
            file_delete_delay_ms: self.file_delete_delay_ms,
            ..LogSettings::default()
        }
    }
}

/// The metadata log, as the quorum leader uses it.
pub struct MetadataStore {
    files: MetadataFiles,
    node_id: NodeId,
    /// The leader epoch of this run: one more than any that the files knew at the start.
    epoch: LeaderEpoch,
    /// The voters in the log. Empty with kraft.version 0, where they are in the configuration.
    voters: OnceLock<Voters>,
}

/// The voters that the log contains.
struct Voters {
    set: VoterSet,
    directory: Uuid,
    /// Offset of the voters record; -1 if the log already had it when it was opened.
    since: Offset,
}

/// Result of opening the store.
pub struct Opened {
    pub store: MetadataStore,
    /// The cluster metadata after all records of the log.
    pub replay: Replay,
    /// Records that the first controller of a new cluster must write.
    pub bootstrap: Vec<MetadataRecord>,
    pub warnings: Vec<String>,
}

impl MetadataStore {
    /// Opens the metadata log in a formatted folder. This node must be the only voter.
    pub fn open(
        place: LogLocation,
        settings: StoreSettings,
        node_id: NodeId,
        now: Timestamp,
    ) -> Result<Opened, StoreError> {
        let static_voters = settings.static_voters.clone();
        let mut loaded = Loaded::open(place, settings, now)?;
        loaded.replay_log()?;
        let Loaded {
            files,
            cluster,
            warnings,
            ..
        } = loaded;
        let Cluster { replay, voters } = cluster;
        let directory = check_voters(voters.as_ref(), &static_voters, node_id)?;
        let known = voters.map(|set| Voters {
            set,
            directory,
            since: -1,
        });
        let bootstrap = match replay.image().metadata_version() {
            Some(_) => Vec::new(),
            None => bootstrap_records(files.folder())?,
        };
        let store = MetadataStore {
            epoch: files.greatest_epoch()?.saturating_add(1),
            files,
            node_id,
            voters: known.map_or_else(OnceLock::new, OnceLock::from),
        };
        Ok(Opened {
            store,
            replay,
            bootstrap,
            warnings,
        })
    }

    /// Begins a new leader epoch. It is stored in `quorum-state` before the log contains it. The log also gets this
    /// node's current addresses, if they have changed.
    pub fn begin_epoch(&mut self, endpoints: &[Endpoint], now: Timestamp) -> Result<(), StoreError> {
        let mut is_news = self.log().end_offset() == 0;
        if let Some(known) = self.voters.get_mut()
            && let Some(set) = known.set.updated(&this_voter(self.node_id, known.directory, endpoints))
        {
            known.set = set;
            is_news = true;
        }
        let voters = self.voters.get().map(|voters| &voters.set);
        let listed = voters.is_none().then(|| vec![self.node_id]);
        snapshots::write_quorum_state(
            self.files.folder(),
            &QuorumState::led_by(self.node_id, self.epoch, listed),
        )?;
        let news = voters.filter(|_| is_news);
        let batch = begin_epoch(self.log().end_offset(), self.epoch, self.node_id, news, now);
        self.append_batch(&batch, now).map(|_| ())
    }

    /// Encodes records as they would be in the log, without writing them.
    pub(crate) fn draft(
        &self,
        records: Vec<MetadataRecord>,
        level: MetadataVersion,
        atomic: bool,
    ) -> Result<Vec<Draft>, Unwritable> {
        draft(records, level, atomic, self.files.settings.batch_bytes as usize)
    }

    /// Appends one batch to the page cache. Returns its first offset and its size.
    pub fn append(&self, draft: &Draft, now: Timestamp) -> Result<(Offset, usize), StoreError> {
        let batch = data_batch(self.log().end_offset(), self.epoch, now, draft.values.iter());
        self.append_batch(&batch, now).map(|base| (base, batch.len()))
    }

    /// Writes the only voter into the log (kraft.version 1), which cannot be undone. Returns the offset of the last
    /// record and the size of the batch.
    pub(crate) fn upgrade_quorum(
        &self,
        (directory, endpoints): (Uuid, &[Endpoint]),
        now: Timestamp,
    ) -> Result<(Offset, usize), StoreError> {
        let set = VoterSet::of([this_voter(self.node_id, directory, endpoints)]);
        let batch = upgrade(self.log().end_offset(), self.epoch, &set, now);
        let since = self.append_batch(&batch, now)? + 1;
        let known = Voters { set, directory, since };
        match self.voters.set(known) {
            Ok(()) => Ok((since, batch.len())),
            Err(_) => Err(StoreError::contradiction(&"its quorum was upgraded twice")),
        }
    }

    /// Appends a finished batch in this node's epoch, and returns its first offset.
    fn append_batch(&self, batch: &Bytes, now: Timestamp) -> Result<Offset, StoreError> {
        let appended = self.log().append(batch, &How::raft(self.epoch), now);
        appended
            .map(|appended| appended.first_offset)
            .map_err(|error| StoreError::new("cannot write metadata", error.message))
    }

    /// Flushes everything below `up_to`, and moves the high watermark there.
    pub fn flush(&self, up_to: Offset, now: Timestamp) -> Result<(), StoreError> {
        if holds(Rule::SyncMetadata) {
            let flushed = self.log().flush(up_to, now);
            flushed.map_err(|error| StoreError::new("cannot flush metadata", error.message))?;
        }
        self.log().advance_high_watermark(up_to);
        Ok(())
    }

    pub fn close(&self, now: Timestamp) -> Result<(), StoreError> {
        self.files.close(now)
    }

    pub fn log(&self) -> &Log {
        &self.files.log
    }

    pub fn epoch(&self) -> LeaderEpoch {
        self.epoch
    }

    pub fn node_id(&self) -> NodeId {
        self.node_id
    }

    /// The kraft.version at this offset of the log.
    pub fn kraft_version(&self, at: Offset) -> i16 {
        i16::from(self.voters(at).is_some())
    }

    /// The directory id of this node in the voter set; zero with kraft.version 0.
    pub(crate) fn voter_directory(&self, at: Offset) -> Uuid {
        self.voters(at).map_or(Uuid::ZERO, |voters| voters.directory)
    }

    /// The voters, if their record is at or before this offset. So an upgrade that is not committed yet stays invisible
    /// to callers that ask with the high watermark.
    fn voters(&self, at: Offset) -> Option<&Voters> {
        self.voters.get().filter(|voters| voters.since <= at)
    }

    pub(crate) fn latest_snapshot(&self) -> Option<SnapshotId> {
        self.files.latest_snapshot()
    }

    pub(crate) fn earliest_snapshot(&self) -> Option<SnapshotId> {
        self.files.earliest_snapshot()
    }

    pub(crate) fn open_snapshot(&self, id: SnapshotId) -> io::Result<Option<File>> {
        self.files.open_snapshot(id)
    }

    /// Writes a snapshot of a committed image.
    pub(crate) fn take_snapshot(
        &self,
        image: &Image,
        last_contained: Timestamp,
        now: Timestamp,
    ) -> Result<(), StoreError> {
        let voters = self.voters(image.offset).map(|voters| voters.set.clone());
        let head = SnapshotHead { last_contained, voters };
        self.files.take_snapshot(image, &head, now)
    }

    /// Removes old snapshots and log segments according to retention.
    pub fn clean(&self, now: Timestamp) -> Result<usize, StoreError> {
        self.files.clean(now)
    }
}

/// The entry of this node in a voters record (KIP-853).
fn this_voter(node_id: NodeId, directory: Uuid, endpoints: &[Endpoint]) -> voters_record::Voter {
    let endpoint = |endpoint: &Endpoint| voters_record::Endpoint {
        name: endpoint.listener.clone(),
        host: endpoint.host.clone(),
        port: endpoint.port,
    };
    voter(node_id, directory, endpoints.iter().map(endpoint).collect())
}

/// The directory id of the only voter, which must be this node.
fn check_voters(voters: Option<&VoterSet>, configured: &[NodeId], node_id: NodeId) -> Result<Uuid, StoreError> {
    let (ids, directory) = match voters {
        None => (configured.to_vec(), Uuid::ZERO),
        Some(VoterSet(bytes)) => {
            let record = VotersRecord::decode(&mut Reader::new(bytes.clone()), 0);
            let record =
                record.map_err(|error| StoreError::new("the voters of the metadata log cannot be read", error))?;
            let ids = record.voters.iter().map(|voter| voter.voter_id).collect();
            (
                ids,
                record
                    .voters
                    .first()
                    .map_or(Uuid::ZERO, |voter| voter.voter_directory_id),
            )
        }
    };
    if ids == [node_id] {
        return Ok(directory);
    }
    let listed: Vec<String> = ids.iter().map(|id| id.to_string()).collect();
    Err(StoreError::of(if ids.is_empty() {
        "the metadata log has no voters: format the folder with --standalone".to_owned()
    } else {
        let listed = listed.join(", ");
        format!(
            "node {node_id} is not the only voter of the metadata log; its voters are {listed}, and controllers of Ottla do not share one yet"
        )
    }))
}

/// The records in `bootstrap.checkpoint`, which formatting has left next to the metadata folder; none if there is no
/// such file.
fn bootstrap_records(folder: &Path) -> Result<Vec<MetadataRecord>, StoreError> {
    let Some(bytes) = folder.parent().map(snapshots::read_bootstrap).transpose()?.flatten() else {
        return Ok(Vec::new());
    };
    let mut records = Vec::new();
    let mut wrong = None;
    let head = read_snapshot(&bytes, |value| match MetadataRecord::decode(value) {
        Ok(record) => records.push(record),
        Err(error) => wrong = Some(error),
    });
    match (head, wrong) {
        (Ok(_), None) => Ok(records),
        (Err(error), _) => Err(StoreError::new("bootstrap.checkpoint cannot be read", error)),
        (_, Some(error)) => Err(StoreError::new("bootstrap.checkpoint cannot be read", error)),
    }
}

#[cfg(test)]
mod tests;
