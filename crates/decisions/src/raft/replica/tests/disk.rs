//! The files of one node in memory, with the difference between what is written and what is flushed.

use crate::raft::entries::of_batch;
use crate::raft::epoch::VoterSet;
use crate::raft::quorum_state::QuorumState;
use crate::raft::replica::{LogEnd, LogOutline, Source, StoredSnapshot, Voters, Write};
use crate::raft::snapshot::{SnapshotBuilder, SnapshotHead, SnapshotId, read_snapshot};
use bytes::Bytes;
use ottla_messages::writer::Records;
use ottla_records::batch::batches;
use ottla_records::control::ControlType;
use ottla_types::seeded::SplitMix;
use ottla_types::{LeaderEpoch, Offset};

/// The state of a log at the end of a batch or of a snapshot.
#[derive(Clone, Debug, PartialEq)]
pub struct Point {
    pub end: LogEnd,
    /// A hash of all batches up to here. Two logs with the same digest have the same history.
    pub digest: u64,
    pub voters: Option<Voters>,
}

impl Point {
    fn id(&self) -> SnapshotId {
        SnapshotId {
            end_offset: self.end.offset,
            epoch: self.end.epoch,
        }
    }

    /// A snapshot whose only metadata record is the digest.
    pub fn snapshot(&self) -> Bytes {
        let head = SnapshotHead {
            last_contained: 0,
            voters: self.voters.as_ref().map(Voters::encode),
        };
        let mut builder = SnapshotBuilder::new(self.end.epoch, &head, 0);
        builder.push(Bytes::copy_from_slice(&self.digest.to_be_bytes()));
        builder.finish().into()
    }

    fn of_snapshot(id: SnapshotId, bytes: &[u8]) -> Point {
        let mut digest = 0;
        let head = read_snapshot(bytes, |value| {
            digest = u64::from_be_bytes(value[..].try_into().unwrap())
        });
        Point {
            end: LogEnd {
                offset: id.end_offset,
                epoch: id.epoch,
            },
            digest,
            voters: head.unwrap().voters.map(|voters| Voters::decode(&voters).unwrap()),
        }
    }
}

#[derive(Clone, Debug)]
pub struct Files {
    pub state: Option<QuorumState>,
    pub start: Point,
    pub batches: Vec<(Point, Bytes)>,
    pub snapshots: Vec<(Point, Bytes)>,
}

impl Files {
    pub fn last(&self) -> &Point {
        self.batches.last().map_or(&self.start, |(point, _)| point)
    }

    pub fn at(&self, offset: Offset) -> Option<&Point> {
        let found = self
            .batches
            .binary_search_by_key(&offset, |(point, _)| point.end.offset);
        let start = (offset == self.start.end.offset).then_some(&self.start);
        found.ok().map(|index| &self.batches[index].0).or(start)
    }

    /// Whether the log or its snapshot has this committed point.
    pub fn has(&self, point: &Point) -> bool {
        let found = self.at(point.end.offset);
        point.end.offset < self.start.end.offset || found.is_some_and(|own| own.digest == point.digest)
    }

    /// The epoch with which a node would start from these files.
    pub fn epoch(&self) -> LeaderEpoch {
        let stored = self.state.as_ref().map_or(0, |state| state.leader_epoch);
        stored.max(self.last().end.epoch)
    }

    fn apply(&mut self, write: &Write) {
        match write {
            // The file's text has less than the struct with kraft.version 0.
            Write::QuorumState(state) => self.state = QuorumState::parse(&state.to_text()),
            Write::Append(bytes) => self.append(bytes),
            Write::Truncate(to) => self.batches.retain(|(point, _)| point.end.offset <= *to),
            Write::InstallSnapshot(id, bytes) => {
                self.start = Point::of_snapshot(*id, bytes);
                self.snapshots = vec![(self.start.clone(), bytes.clone())];
                self.batches.clear();
            }
        }
    }

    fn append(&mut self, bytes: &Bytes) {
        let mut position = 0;
        for batch in batches(bytes) {
            let header = &batch.header;
            let mut point = self.last().clone();
            assert_eq!(header.base_offset, point.end.offset, "a batch continues the log");
            point.end = LogEnd {
                offset: header.next_offset(),
                epoch: header.leader_epoch,
            };
            point.digest = SplitMix(point.digest ^ u64::from(header.crc) ^ ((header.leader_epoch as u64) << 32)).draw();
            for entry in header
                .is_control()
                .then(|| of_batch(&batch).unwrap())
                .into_iter()
                .flatten()
            {
                if entry.control == Some(Some(ControlType::KraftVoters)) {
                    point.voters = Voters::decode(&VoterSet(entry.value));
                }
            }
            self.batches
                .push((point, bytes.slice(position..position + batch.size())));
            position += batch.size();
        }
    }

    /// Describes the files as a node does at its start.
    pub fn outline(&self) -> LogOutline {
        let mut outline = LogOutline::starting_at(self.start.id());
        if let Some((point, bytes)) = self.snapshots.last() {
            let id = point.id();
            let size = bytes.len() as i64;
            let voters = point.voters.as_ref().map(Voters::encode);
            outline = outline
                .with_snapshot(StoredSnapshot { id, size }, voters.as_ref())
                .unwrap();
        }
        for (_, bytes) in &self.batches {
            outline.extend(bytes, LeaderEpoch::MAX).unwrap();
        }
        outline
    }

    pub fn read(&self, source: Source) -> Option<Records> {
        match source {
            Source::Log { from, to, max_bytes } => {
                let mut read = Vec::new();
                let first = self.batches.partition_point(|(point, _)| point.end.offset <= from);
                for (point, bytes) in &self.batches[first..] {
                    if point.end.offset > to || (!read.is_empty() && read.len() + bytes.len() > max_bytes as usize) {
                        break;
                    }
                    read.extend_from_slice(bytes);
                }
                (from >= self.start.end.offset).then(|| Records::Bytes(read.into()))
            }
            Source::Snapshot { id, position, length } => {
                let (_, bytes) = self.snapshots.iter().find(|(point, _)| point.id() == id)?;
                Some(Records::Bytes(
                    bytes.slice(position as usize..position as usize + length as usize),
                ))
            }
        }
    }
}

pub struct Disk {
    /// The files as a process reads them.
    pub written: Files,
    /// The flushed content, which survives every power failure.
    pub durable: Files,
    unflushed: Vec<Write>,
    /// Number of the unflushed writes that the running flush covers.
    flushing: usize,
}

impl Disk {
    /// `voters` are those of `storage format --initial-controllers`.
    pub fn formatted(voters: Option<Voters>) -> Disk {
        let start = Point {
            end: LogEnd { offset: 0, epoch: 0 },
            digest: 0,
            voters,
        };
        let files = Files {
            state: None,
            snapshots: start.voters.iter().map(|_| (start.clone(), start.snapshot())).collect(),
            start,
            batches: Vec::new(),
        };
        Disk {
            written: files.clone(),
            durable: files,
            unflushed: Vec::new(),
            flushing: 0,
        }
    }

    pub fn write(&mut self, write: Write) {
        self.written.apply(&write);
        self.unflushed.push(write);
    }

    pub fn begin_flush(&mut self) {
        self.flushing = self.unflushed.len();
    }

    pub fn complete_flush(&mut self) {
        for write in self.unflushed.drain(..std::mem::take(&mut self.flushing)) {
            self.durable.apply(&write);
        }
    }

    pub fn flush(&mut self) {
        self.begin_flush();
        self.complete_flush();
    }

    /// Keeps the first few unflushed writes of `quorum-state`, and independently those of the log. Often that is none.
    pub fn lose_power(&mut self, random: &mut SplitMix) {
        let is_state = |write: &Write| matches!(write, Write::QuorumState(_));
        let (states, logs): (Vec<Write>, Vec<Write>) = self.unflushed.drain(..).partition(is_state);
        for writes in [states, logs] {
            let kept = random.below(2) * random.below(writes.len() + 1);
            writes[..kept].iter().for_each(|write| self.durable.apply(write));
        }
        self.flushing = 0;
        self.written = self.durable.clone();
    }

    /// Writes a snapshot that ends at this offset, if that is flushed and newer than the latest snapshot.
    pub fn take_snapshot(&mut self, offset: Offset) -> Option<StoredSnapshot> {
        let latest = self.written.snapshots.last().map_or(0, |(point, _)| point.end.offset);
        let point = self.durable.at(offset).filter(|_| offset > latest)?.clone();
        let bytes = point.snapshot();
        for files in [&mut self.written, &mut self.durable] {
            files.snapshots.push((point.clone(), bytes.clone()));
        }
        let id = point.id();
        let size = bytes.len() as i64;
        Some(StoredSnapshot { id, size })
    }

    /// Deletes the records of the latest snapshot, and all earlier snapshots.
    pub fn delete_old_records(&mut self) -> Option<SnapshotId> {
        let (point, _) = self.written.snapshots.last()?.clone();
        self.durable.at(point.end.offset).filter(|durable| **durable == point)?;
        for files in [&mut self.written, &mut self.durable] {
            files.start = point.clone();
            files.batches.retain(|(batch, _)| batch.end.offset > point.end.offset);
            files.snapshots.retain(|(snapshot, _)| *snapshot == point);
        }
        Some(point.id())
    }
}
