//! The outline of the replica's log: where each epoch ends, the snapshots, and the voter sets.
//!
//! The replica updates the outline when it asks for a write. So it never reads a file, and never waits for one.

use crate::raft::entries::of_batch;
use crate::raft::epoch::VoterSet;
use crate::raft::observers::ReplicaKey;
use crate::raft::replica::LogEnd;
use crate::raft::replica::fetched::{Fault, validate};
use crate::raft::replica::rules::{Rule, is_switched_on};
use crate::raft::replica::voters::Voters;
use crate::raft::snapshot::SnapshotId;
use bytes::Bytes;
use ottla_records::batch::{Batch, batches};
use ottla_records::control::ControlType;
use ottla_types::{LeaderEpoch, Offset};

/// Maximum number of snapshots that are served. Followers only start to fetch the latest one.
const MAX_SNAPSHOTS: usize = 16;

/// A complete snapshot on this node's disk.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct StoredSnapshot {
    pub id: SnapshotId,
    /// Size of the file in bytes.
    pub size: i64,
}

/// The outline of one metadata log.
#[derive(Clone, Debug)]
pub struct LogOutline {
    /// The end of the records that earlier processes knew to be committed. A damaged log may end before it.
    pub committed_earlier: LogEnd,
    /// How far a damaged log may have reached before it was set aside. Its last records may have been committed without
    /// this node knowing, or not at all.
    pub held_earlier: LogEnd,
    /// The first offset of the log, and the epoch of the record before it.
    start: LogEnd,
    /// The end of each epoch that has records in the log. The last one is the end of the log.
    epoch_ends: Vec<LogEnd>,
    /// Sorted by offset. The snapshot that formatting wrote is not among them, because it is never served.
    snapshots: Vec<StoredSnapshot>,
    /// The last voter set that is known to be committed, and all later ones, each with the offset of its record.
    voter_sets: Vec<(Offset, Voters)>,
}

impl LogOutline {
    /// An empty log that continues this snapshot. A log that starts at offset 0 continues `SnapshotId::FORMATTED`, even
    /// if there is no such file.
    pub fn starting_at(start: SnapshotId) -> LogOutline {
        LogOutline {
            committed_earlier: LogEnd { offset: 0, epoch: 0 },
            held_earlier: LogEnd { offset: 0, epoch: 0 },
            start: end_of(start),
            epoch_ends: Vec::new(),
            snapshots: Vec::new(),
            voter_sets: Vec::new(),
        }
    }

    /// Adds the latest snapshot with the voter set in its header. Call it before `extend`.
    pub fn with_snapshot(mut self, snapshot: StoredSnapshot, voters: Option<&VoterSet>) -> Result<LogOutline, Fault> {
        let last_offset = snapshot.id.end_offset - 1;
        if let Some(voters) = voters {
            let voters = Voters::decode(voters).ok_or(Fault::Damaged(last_offset))?;
            self.voter_sets = vec![(last_offset, voters)];
        }
        self.add_snapshot(snapshot);
        Ok(self)
    }

    /// Adds the batches that follow the end of the log, if all of them are valid and none has an epoch above
    /// `highest_epoch`. Returns them without an incomplete last one.
    pub fn extend(&mut self, records: &Bytes, highest_epoch: LeaderEpoch) -> Result<Bytes, Fault> {
        let (whole, _) = validate(records, self.end(), highest_epoch)?;
        let mut voter_sets = Vec::new();
        for batch in batches(&whole).filter(|batch| batch.header.is_control()) {
            voter_sets.extend(voter_sets_in(&batch).ok_or(Fault::Damaged(batch.header.base_offset))?);
        }
        // At a start, the log may begin before the snapshot, whose voter set is newer than those records.
        let known = self.voters_offset();
        voter_sets.retain(|(offset, _)| Some(*offset) > known);
        self.voter_sets.extend(voter_sets);
        for batch in batches(&whole) {
            let offset = batch.header.next_offset();
            let epoch = batch.header.leader_epoch;
            self.epoch_ends.pop_if(|last| last.epoch == epoch);
            self.epoch_ends.push(LogEnd { offset, epoch });
        }
        Ok(whole)
    }

    /// Removes all records from `to` on. The voter set before them counts again.
    pub(super) fn truncate(&mut self, to: Offset) {
        let ended = self.epoch_ends.partition_point(|end| end.offset < to);
        self.epoch_ends
            .truncate(if to > self.start.offset { ended + 1 } else { 0 });
        if let Some(last) = self.epoch_ends.last_mut() {
            last.offset = last.offset.min(to);
        }
        if is_switched_on(Rule::TruncateVoterSets) {
            self.voter_sets.retain(|(offset, _)| *offset < to);
        }
    }

    pub(super) fn add_snapshot(&mut self, snapshot: StoredSnapshot) {
        let end_offset = snapshot.id.end_offset;
        let is_newer = end_offset > self.latest_snapshot().map_or(0, |latest| latest.end_offset);
        if is_newer && end_offset >= self.start.offset {
            self.snapshots.push(snapshot);
            self.snapshots
                .drain(..self.snapshots.len().saturating_sub(MAX_SNAPSHOTS));
        }
    }

    /// Forgets the records that this snapshot covers, and earlier snapshots.
    pub(super) fn move_start(&mut self, to: SnapshotId) {
        // Followers that need the deleted records must find a snapshot that has them.
        let is_covered = self
            .latest_snapshot()
            .is_some_and(|latest| latest.end_offset >= to.end_offset);
        if is_covered && to.end_offset > self.start.offset {
            self.start = end_of(to);
            self.epoch_ends.retain(|end| end.offset > to.end_offset);
            self.snapshots
                .retain(|snapshot| snapshot.id.end_offset >= to.end_offset);
        }
    }

    /// Forgets the voter sets that no truncation can bring back.
    pub(super) fn commit(&mut self, high_watermark: Offset) {
        let committed = self.voter_sets.partition_point(|(offset, _)| *offset < high_watermark);
        self.voter_sets.drain(..committed.saturating_sub(1));
    }

    pub(super) fn start(&self) -> LogEnd {
        self.start
    }

    pub(super) fn latest_snapshot(&self) -> Option<SnapshotId> {
        self.snapshots.last().map(|snapshot| snapshot.id)
    }

    pub(super) fn snapshot_size(&self, id: SnapshotId) -> Option<i64> {
        let found = self.snapshots.iter().find(|snapshot| snapshot.id == id);
        found.map(|snapshot| snapshot.size)
    }

    /// The voter set at the end of the log. It counts as soon as it is appended. `None` with kraft.version 0.
    pub fn voters(&self) -> Option<&Voters> {
        self.voter_sets.last().map(|(_, voters)| voters)
    }

    /// The offset of the latest voter set; -1 if it is only in the snapshot that formatting wrote.
    pub(super) fn voters_offset(&self) -> Option<Offset> {
        self.voter_sets.last().map(|(offset, _)| *offset)
    }

    /// Whether the replica is in the latest voter set, or in one that a truncation might bring back.
    pub(super) fn may_be_voter(&self, replica: ReplicaKey) -> bool {
        self.voter_sets.iter().any(|(_, voters)| voters.contains(replica))
    }

    pub fn end(&self) -> LogEnd {
        self.epoch_ends.last().copied().unwrap_or(self.start)
    }

    /// Whether the log has lost committed records, and has not fetched them again yet.
    pub fn lacks_committed(&self) -> bool {
        let end = self.end();
        let earlier = self.committed_earlier;
        (end.epoch, end.offset) < (earlier.epoch, earlier.offset)
    }

    /// Whether the log was set aside, and is not as far as it was yet. Its voter set may be an old one then.
    pub fn is_fetched_again(&self) -> bool {
        let end = self.end();
        let earlier = self.held_earlier;
        (end.epoch, end.offset) < (earlier.epoch, earlier.offset)
    }

    /// The end that the log of a candidate must reach to get this node's vote.
    pub(super) fn end_for_votes(&self) -> LogEnd {
        let later = |one, other| std::cmp::max_by_key(one, other, |end: &LogEnd| (end.epoch, end.offset));
        later(self.end(), later(self.committed_earlier, self.held_earlier))
    }

    /// The offset below which no leader may remove records. `committed` is the high watermark of this process.
    pub(super) fn protected(&self, committed: Offset) -> Offset {
        if self.lacks_committed() {
            committed
        } else {
            committed.max(self.committed_earlier.offset)
        }
    }

    /// The end of this epoch, or of the highest lower one that the log has.
    pub(super) fn end_of_epoch(&self, epoch: LeaderEpoch) -> LogEnd {
        let found = self.epoch_ends.iter().rev().find(|end| end.epoch <= epoch);
        found.copied().unwrap_or(self.start)
    }
}

fn end_of(snapshot: SnapshotId) -> LogEnd {
    LogEnd {
        offset: snapshot.end_offset,
        epoch: snapshot.epoch,
    }
}

/// The voter sets in a control batch, with their offsets. `None` if one of them cannot be read.
fn voter_sets_in(batch: &Batch<'_>) -> Option<Vec<(Offset, Voters)>> {
    let entries = of_batch(batch).ok()?.into_iter();
    entries
        .filter(|entry| entry.control == Some(Some(ControlType::KraftVoters)))
        .map(|entry| Some((entry.offset, Voters::decode(&VoterSet(entry.value))?)))
        .collect()
}
