//! What a start knows about a folder before it opens the log there: its name, and the checkpoints of its log dir.

use crate::log::dirs::dir::{Dir, FolderName};
use crate::log::integrity::extents::Extent;
use crate::log::integrity::health::Health;
use crate::log::integrity::roster::{ClosedLog, DirState, Roster};
use crate::log::recovery::inventory::Inventory;
use crate::log::recovery::options::{DirHistory, FolderOrigin, LogOpenOptions, Replication, Stop, TopicIdCheck};
use crate::storage::checkpoint::{Offsets, TopicPartition};
use crate::storage::folder::Folder;
use crate::storage::{checkpoint, folder};
use ottla_types::{Offset, PartitionId, Timestamp, Uuid};
use std::io;
use std::sync::Arc;

/// A folder to open.
pub(super) struct FoundFolder {
    pub dir: Arc<Dir>,
    pub name: String,
    pub topic: String,
    pub partition: PartitionId,
    pub is_future: bool,
    /// Whether it is the old folder of a log that has moved to another log dir.
    pub was_replaced: bool,
    pub checkpoints: Arc<Checkpoints>,
}

impl FoundFolder {
    /// If the folder was moved here by hand after a clean shutdown, the checkpoints of its former log dir tell what it
    /// should contain.
    pub fn follow_manual_move(&mut self, of_dirs: &[(&Arc<Dir>, Arc<Checkpoints>)]) {
        let key = (self.topic.clone(), self.partition);
        let own = &self.dir.last_stop;
        let mut closed_in = of_dirs
            .iter()
            .filter(|(_, checkpoints)| checkpoints.closed(&key).is_some());
        if let (Some((dir, checkpoints)), None) = (closed_in.next(), closed_in.next())
            && !Arc::ptr_eq(dir, &self.dir)
            && !(self.is_future || self.was_replaced || dir.path().join(&self.name).exists())
            // That log dir may have been out of use since an earlier shutdown.
            && (!own.known_here || checkpoints.roster.is_current(own))
        {
            self.checkpoints = checkpoints.clone();
        }
    }

    pub fn open_options(
        &self,
        topic_id: Uuid,
        topic_id_check: TopicIdCheck,
        replication: Replication,
        now: Timestamp,
    ) -> LogOpenOptions {
        let key = (self.topic.clone(), self.partition);
        let checkpoints = &self.checkpoints;
        let offset = |offsets: &Offsets| offsets.get(&key).copied().filter(|_| !self.is_future);
        let entry = checkpoints.roster.replicas.get(&key);
        let closed = checkpoints.closed(&key);
        // A clean shutdown proves nothing about a folder that was added afterwards, or that the broker could not open.
        let is_added = replication == Replication::Replicated && entry.is_none() && checkpoints.is_own_stop;
        let was_broken = entry.is_some() && closed.is_none() && checkpoints.is_own_stop;
        let entry = entry.filter(|entry| entry.topic_id == topic_id && !self.is_future);
        let extent = self.extent_at_stop(&key, topic_id);
        LogOpenOptions {
            stop: if self.dir.last_stop.clean && !was_broken && !is_added {
                Stop::Clean(extent)
            } else {
                Stop::crash(extent)
            },
            dir_history: self.dir_history(),
            origin: match (is_added, self.dir.is_backup()) {
                (true, true) => FolderOrigin::AddedToBackup,
                (true, false) => FolderOrigin::AddedByHand,
                (false, true) => FolderOrigin::Backup,
                (false, false) => FolderOrigin::LastProcess,
            },
            replication,
            topic_id_check,
            recovery_point: offset(&checkpoints.recovery_points).unwrap_or(0),
            roster_recovery_point: entry
                .filter(|_| !checkpoints.may_be_from_kafka)
                .map(|entry| entry.flushed_to),
            txn_checksum_at_stop: closed.map(|(_, closed)| closed.txn_checksum),
            health: if entry.is_none_or(|entry| entry.is_whole) {
                Health::Whole
            } else {
                Health::Unproven
            },
            log_start: offset(&checkpoints.log_starts).unwrap_or(0),
            roster_log_start: entry.map_or(0, |entry| entry.log_start),
            high_watermark: offset(&checkpoints.high_watermarks).unwrap_or(0),
            cleaned_to: offset(&checkpoints.cleaned),
            now,
        }
    }

    fn dir_history(&self) -> DirHistory {
        if !self.dir.last_stop.known_here {
            DirHistory::NeverOttla
        } else if self.checkpoints.may_be_from_kafka {
            DirHistory::MaybeKafkaLast
        } else {
            DirHistory::OttlaLast
        }
    }

    /// The least that the log contained when the last process ended; `None` if unknown.
    fn extent_at_stop(&self, key: &TopicPartition, topic_id: Uuid) -> Option<Extent> {
        if !self.dir.last_stop.clean {
            return self.dir.extents.of(topic_id, self.partition);
        }
        let (end, ClosedLog { bytes, aborted, .. }) = self.checkpoints.closed(key)?;
        Some(Extent { bytes, end, aborted })
    }

    /// For a folder without a topic id: whether the notes of the last process show that it held another topic.
    pub fn had_other_topic(&self, key: &TopicPartition, topic_id: Uuid) -> bool {
        let was_killed = !self.dir.last_stop.clean;
        if was_killed && self.dir.extents.of(topic_id, self.partition).is_some() {
            return false;
        }
        match self.checkpoints.roster.replicas.get(key) {
            Some(entry) => entry.topic_id != topic_id,
            None => was_killed && self.dir.extents.excludes(topic_id, self.partition),
        }
    }

    /// For a folder without a topic id: whether its size differs from that of this topic's log when the last process
    /// ended, or nothing at all shows that its records belong to this topic.
    pub fn lacks_proof(&self, key: &TopicPartition, topic_id: Uuid) -> io::Result<bool> {
        let bytes = Inventory::take(&Folder::new(self.dir.path().join(&self.name)))?.bytes();
        let Some(had) = self.extent_at_stop(key, topic_id) else {
            let is_unknown = self.dir.extents.lacks_trace_of(topic_id, self.partition);
            return Ok(bytes > 0 && is_unknown && !self.checkpoints.roster.replicas.contains_key(key));
        };
        // After a kill, the stored size may lack the last write. A log that was empty before it has nothing to lose.
        let has_last_write = bytes > had.bytes && !self.dir.last_stop.clean && had.end > 0;
        Ok(bytes != had.bytes && !has_last_write)
    }
}

/// Content of the checkpoint files of one log dir.
pub(super) struct Checkpoints {
    pub recovery_points: Offsets,
    pub high_watermarks: Offsets,
    pub log_starts: Offsets,
    pub cleaned: Offsets,
    pub roster: Roster,
    /// Whether the last process has stopped cleanly, and has written the roster.
    pub is_own_stop: bool,
    pub may_be_from_kafka: bool,
}

impl Checkpoints {
    pub fn read(dir: &Dir, warnings: &mut Vec<String>) -> io::Result<Checkpoints> {
        let roster = dir.roster.lock().clone();
        let stop = &dir.last_stop;
        let is_current = roster.is_current(&dir.last_stop);
        let cleaned = dir.checkpoint(checkpoint::CLEANER_OFFSETS, warnings)?;
        // If Ottla was killed, and Kafka then ran here and was killed too, the only sign of Kafka is that all manifests
        // are gone. A power failure may also remove manifests, but never those of compacted logs.
        let may_be_removed = !stop.clean && (dir.extents.is_intact() || !cleaned.is_empty());
        let mut checkpoints = Checkpoints {
            recovery_points: dir.checkpoint(checkpoint::RECOVERY_POINTS, warnings)?,
            high_watermarks: dir.checkpoint(checkpoint::HIGH_WATERMARKS, warnings)?,
            log_starts: dir.checkpoint(checkpoint::LOG_STARTS, warnings)?,
            cleaned,
            is_own_stop: is_current && stop.clean,
            may_be_from_kafka: !is_current || (may_be_removed && !has_manifests(dir)?),
            roster,
        };
        if stop.clean && checkpoints.roster.state == DirState::Running && has_manifests(dir)? {
            // Kafka has not written the marker of the clean stop, because it would have removed the manifests. So a
            // backup of a running broker was copied over the files of a stopped one.
            dir.note_backup();
        }
        checkpoints.repair_recovery_points(dir, warnings);
        Ok(checkpoints)
    }

    /// After a clean stop, writes the end offsets from the roster into the checkpoint of recovery points, which may be
    /// lost or damaged. If this start is interrupted, the next one sees no clean stop, and needs that checkpoint.
    fn repair_recovery_points(&mut self, dir: &Dir, warnings: &mut Vec<String>) {
        let closed = self
            .roster
            .replicas
            .iter()
            .filter(|(_, entry)| self.is_own_stop && entry.closed.is_some());
        let wrong = closed.filter(|(log, entry)| self.recovery_points.get(log) != Some(&entry.flushed_to));
        let ends = Vec::from_iter(wrong.map(|(log, entry)| (log.clone(), entry.flushed_to)));
        if !ends.is_empty() {
            self.recovery_points.extend(ends);
            if let Err(error) = dir.write_checkpoint(checkpoint::RECOVERY_POINTS, self.recovery_points.clone()) {
                warnings.push(format!(
                    "{}: the recovery points cannot be repaired: {error}",
                    dir.path().display()
                ));
            }
        }
    }

    /// The end offset and the sizes of a log that the last process has closed.
    pub fn closed(&self, log: &TopicPartition) -> Option<(Offset, ClosedLog)> {
        let entry = self.roster.replicas.get(log).filter(|_| self.is_own_stop)?;
        Some((entry.flushed_to, entry.closed?))
    }
}

/// Whether any partition in this dir has a manifest. Kafka would have removed it.
fn has_manifests(dir: &Dir) -> io::Result<bool> {
    Ok(std::fs::read_dir(dir.path())?.flatten().any(|entry| {
        let is_partition = matches!(
            FolderName::parse(&entry.file_name().to_string_lossy()),
            FolderName::Partition(..)
        );
        is_partition && entry.path().join(folder::MANIFEST).exists()
    }))
}
