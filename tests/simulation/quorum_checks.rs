//! Checks each message of the metadata quorum at the moment when it is sent: an epoch has one leader, committed records
//! stay committed, and no controller acts on anything that a power failure could take from it.

use crate::controllers;
use crate::history::History;
use ottla_decisions::raft::quorum_state::QuorumState;
use ottla_messages::fetch_request::FetchPartition;
use ottla_messages::fetch_response::PartitionData;
use ottla_messages::vote_request::PartitionData as Candidacy;
use ottla_messages::writer::Records;
use ottla_records::batch::batches;
use ottla_system::simulated::disk;
use ottla_system::simulated::hosts::HostId;
use ottla_types::{LeaderEpoch, Offset, Uuid};
use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard};
use tokio::sync::broadcast;

pub struct QuorumChecks {
    history: Arc<History>,
    seen: Mutex<Seen>,
    /// Each vote that is granted, with its voter.
    pub granted: broadcast::Sender<(HostId, Candidacy)>,
}

#[derive(Default)]
struct Seen {
    /// The candidate that got the vote of a host with a certain disk in an epoch.
    votes: BTreeMap<(HostId, Option<Uuid>, LeaderEpoch), i32>,
    leaders: BTreeMap<LeaderEpoch, Leadership>,
    /// The committed batches by their base offsets.
    committed: BTreeMap<Offset, SentBatch>,
    /// The latest fetch offset of each controller. It is checked only when it changes.
    fetch_offsets: BTreeMap<HostId, Offset>,
    /// Once the voters have changed, it is unknown how many of the controllers are a majority.
    have_voters_changed: bool,
}

struct Leadership {
    leader: HostId,
    high_watermark: Offset,
    /// The batches that it has sent and that are not known to be committed, by their base offsets.
    uncommitted: BTreeMap<Offset, SentBatch>,
}

#[derive(Clone, Copy)]
struct SentBatch {
    /// The epoch of the leader that sent it.
    sent_in: LeaderEpoch,
    /// Its own epoch and its checksum.
    content: (LeaderEpoch, u32),
}

/// What a controller would still have after a power failure.
struct Flushed {
    state: QuorumState,
    last_epoch: LeaderEpoch,
    end: Offset,
}

impl Flushed {
    fn of(node: HostId) -> Flushed {
        let mut flushed = Flushed {
            state: QuorumState::led_by(-1, 0, None),
            last_epoch: 0,
            end: 0,
        };
        let files = disk::flushed_files(&controllers::folder(node)).unwrap_or_default();
        let mut has_last_batch = false;
        for (name, content) in files.into_iter().rev() {
            let name = name.to_string_lossy();
            let mut end = None;
            if name == "quorum-state" {
                flushed.state = QuorumState::parse(&String::from_utf8_lossy(&content)).unwrap_or(flushed.state);
            } else if name.ends_with(".log") && !has_last_batch {
                let last = batches(&content).last().filter(|last| last.header.leader_epoch > 0);
                has_last_batch = last.is_some();
                end = last.map(|last| (last.header.next_offset(), last.header.leader_epoch));
            } else if let Some((offset, epoch)) = name.strip_suffix(".checkpoint").and_then(|id| id.split_once('-')) {
                end = offset.parse().ok().zip(epoch.parse().ok());
            }
            if let Some(end) = end.filter(|(offset, _)| *offset > flushed.end) {
                (flushed.end, flushed.last_epoch) = end;
            }
        }
        flushed
    }
}

impl QuorumChecks {
    pub fn new(history: Arc<History>) -> QuorumChecks {
        QuorumChecks {
            history,
            seen: Mutex::default(),
            granted: broadcast::Sender::new(1),
        }
    }

    fn seen(&self) -> MutexGuard<'_, Seen> {
        self.seen.lock().expect("nobody panics with it")
    }

    pub fn voters_change(&self) {
        self.seen().have_voters_changed = true;
    }

    /// The leader of the latest epoch.
    pub fn leader(&self) -> Option<HostId> {
        self.seen().leaders.values().next_back().map(|latest| latest.leader)
    }

    pub fn asks_for_vote(&self, candidate: HostId, candidacy: &Candidacy) {
        let epoch = candidacy.replica_epoch;
        if !candidacy.pre_vote && Flushed::of(candidate).state.leader_epoch < epoch {
            self.history.wrong(format_args!(
                "{candidate} is a candidate in epoch {epoch} before it has flushed that"
            ));
        }
    }

    pub fn votes(&self, voter: HostId, candidacy: &Candidacy) {
        let epoch = candidacy.replica_epoch;
        let candidate = candidacy.replica_id;
        let wrong = |what| {
            self.history
                .wrong(format_args!("{voter} votes for {candidate} in epoch {epoch}, {what}"));
        };
        let directory = controllers::directory(voter);
        if *self.seen().votes.entry((voter, directory, epoch)).or_insert(candidate) != candidate {
            wrong("and has voted for another one");
        }
        if ![directory, Some(Uuid::ZERO)].contains(&Some(candidacy.voter_directory_id)) {
            wrong("in place of a voter with another disk");
        }
        let flushed = Flushed::of(voter);
        // The election may have ended while the response was waiting to be sent.
        let is_open = flushed.state.leader_epoch == epoch && flushed.state.leader_id < 0;
        if flushed.state.leader_epoch < epoch || (is_open && flushed.state.voted_id != candidate) {
            wrong("before it has flushed that");
        }
        if is_open && (flushed.last_epoch, flushed.end) > (candidacy.last_offset_epoch, candidacy.last_offset) {
            wrong("although its own log is more up to date");
        }
        let _ = self.granted.send((voter, candidacy.clone()));
    }

    /// A fetch confirms all records before its offset. Returns whether a controller has not flushed them.
    pub fn is_premature(&self, follower: HostId, position: &FetchPartition) -> bool {
        let offset = position.fetch_offset;
        let is_new = self.seen().fetch_offsets.insert(follower, offset) != Some(offset);
        is_new && controllers::all().contains(&follower) && Flushed::of(follower).end < offset
    }

    /// A premature fetch does no harm only if it was waiting to be sent while the log was truncated. Then the leader
    /// does not accept it.
    pub fn answers_premature(&self, follower: HostId, data: &PartitionData) {
        if data.diverging_epoch.end_offset < 0 && data.snapshot_id.end_offset < 0 {
            self.history.wrong(format_args!(
                "{follower} has confirmed metadata before it had flushed it"
            ));
        }
    }

    /// Only the leader of an epoch answers a fetch without an error.
    pub fn leads(&self, leader: HostId, epoch: LeaderEpoch, data: &PartitionData) {
        let seen = &mut *self.seen();
        let earlier = seen
            .leaders
            .range(..epoch)
            .map(|(_, earlier)| earlier.high_watermark)
            .max();
        let leadership = seen.leaders.entry(epoch).or_insert_with(|| Leadership {
            leader,
            high_watermark: -1,
            uncommitted: BTreeMap::new(),
        });
        let wrong = |what: &str| {
            self.history
                .wrong(format_args!("{leader} leads the metadata log in epoch {epoch}, {what}"))
        };
        if leadership.leader != leader {
            return wrong("and so does another controller");
        }
        let bytes = match &data.records {
            Some(Records::Bytes(bytes)) => &bytes[..],
            _ => &[],
        };
        for header in batches(bytes).map(|batch| batch.header) {
            let sent = SentBatch {
                sent_in: epoch,
                content: (header.leader_epoch, header.crc),
            };
            match seen.committed.get(&header.base_offset) {
                Some(committed) if committed.sent_in <= epoch && committed.content != sent.content => {
                    wrong(&format!("and has replaced the committed record {}", header.base_offset));
                }
                Some(_) => {}
                None => {
                    leadership.uncommitted.insert(header.base_offset, sent);
                }
            }
        }
        let committed = data.high_watermark;
        if committed <= leadership.high_watermark {
            return;
        }
        leadership.high_watermark = committed;
        let uncommitted = leadership.uncommitted.split_off(&committed);
        seen.committed
            .extend(std::mem::replace(&mut leadership.uncommitted, uncommitted));
        if Some(committed) < earlier {
            wrong(&format!("and has moved the high watermark back to {committed}"));
        }
        let has_flushed = |node: &&HostId| Flushed::of(**node).end >= committed;
        let all = controllers::all();
        if !seen.have_voters_changed && all.iter().filter(has_flushed).nth(all.len() / 2).is_none() {
            wrong(&format!(
                "and commits up to {committed} before a majority has flushed that"
            ));
        }
    }
}
