//! The invariants. They look at the disks and the messages, and do not use the replica's logic.

use super::world::{Checked, Host, World};
use crate::raft::observers::ReplicaKey;
use crate::raft::replica::tests::disk::{Files, Point};
use crate::raft::replica::tests::key;
use crate::raft::replica::{Action, Leadership, LogEnd, Request, Response, RoleName, Status, Write};
use ottla_types::{LeaderEpoch, NodeId, Offset, Uuid};
use std::collections::BTreeMap;

/// The history of the whole quorum, against which each step is checked.
#[derive(Default)]
pub struct History {
    pub leaders: BTreeMap<LeaderEpoch, usize>,
    /// The committed log, by the end offsets of its batches.
    pub committed: BTreeMap<Offset, Point>,
    pub has_lost_disk: bool,
    pub truncations: u64,
    pub installed_snapshots: u64,
    votes: BTreeMap<(ReplicaKey, LeaderEpoch), NodeId>,
    /// The digest of each batch that any node has flushed.
    digests: BTreeMap<(Offset, LeaderEpoch), u64>,
    /// The last high watermark that the leader of each epoch has committed.
    high_watermarks: BTreeMap<LeaderEpoch, Offset>,
}

fn require(holds: bool, node: usize, otherwise: &str) -> Checked {
    if holds {
        Ok(())
    } else {
        Err(format!("node {node} {otherwise}"))
    }
}

impl World {
    /// Called before the action is carried out.
    pub fn check_action(&mut self, node: usize, action: &Action) -> Checked {
        let host = &self.hosts[node];
        let Some(process) = &host.process else { return Ok(()) };
        match action {
            Action::Write(Write::Truncate(to)) => {
                self.history.truncations += 1;
                require(*to >= process.applied, node, "truncates records that it has applied")
            }
            Action::Write(Write::InstallSnapshot(..)) => {
                self.history.installed_snapshots += 1;
                Ok(())
            }
            Action::Write(Write::QuorumState(state)) => require(
                state.leader_epoch >= host.disk.written.epoch(),
                node,
                "goes back to an earlier epoch",
            ),
            Action::Send { request, .. } => self.check_request(node, request),
            Action::Reply(ticket, Response::Vote(response)) => {
                let asked = process.open.get(ticket).map(|(_, _, request)| request);
                let (Some(Request::Vote(request)), Some(topic)) = (asked, response.topics.first()) else {
                    return Ok(());
                };
                let candidacy = &request.topics[0].partitions[0];
                let answer = &topic.partitions[0];
                if answer.vote_granted && !candidacy.pre_vote {
                    self.check_vote(node, candidacy.replica_epoch, candidacy.replica_id)?;
                }
                self.check_epoch_is_flushed(node, answer.leader_epoch)
            }
            Action::Commit(offset) => {
                require(*offset > process.applied, node, "moves its high watermark back")?;
                self.check_commit(node, *offset)
            }
            Action::Announce(Leadership::Local(epoch)) => {
                let applied = host.disk.written.at(process.applied).map(|point| point.end.epoch);
                require(
                    applied == Some(*epoch),
                    node,
                    "is active before it has applied the earlier epochs",
                )
            }
            // A node may miss responses, but it has no reason to complain about those that it gets.
            Action::Warn(sentence) => {
                let is_about_silence = sentence.contains("resigns") || sentence.contains("does not answer there");
                require(is_about_silence, node, &format!("warns: {sentence}"))
            }
            _ => Ok(()),
        }
    }

    fn check_request(&mut self, node: usize, request: &Request) -> Checked {
        let host = &self.hosts[node];
        match request {
            Request::Vote(vote) => match &vote.topics[0].partitions[0] {
                candidacy if candidacy.pre_vote => self.check_epoch_is_flushed(node, candidacy.replica_epoch),
                candidacy => self.check_vote(node, candidacy.replica_epoch, candidacy.replica_id),
            },
            Request::BeginQuorumEpoch(begin) => {
                self.check_epoch_is_flushed(node, begin.topics[0].partitions[0].leader_epoch)
            }
            Request::Fetch(fetch) if host.settings.is_controller() => {
                let at = &fetch.topics[0].partitions[0];
                let flushed = host.disk.durable.at(at.fetch_offset).map(|point| point.end.epoch);
                require(
                    flushed == Some(at.last_fetched_epoch),
                    node,
                    "confirms records that it has not flushed",
                )?;
                self.check_epoch_is_flushed(node, at.current_leader_epoch)
            }
            _ => Ok(()),
        }
    }

    fn check_epoch_is_flushed(&self, node: usize, epoch: LeaderEpoch) -> Checked {
        require(
            self.hosts[node].disk.durable.epoch() >= epoch,
            node,
            "shows an epoch that it has not flushed",
        )
    }

    fn check_vote(&mut self, node: usize, epoch: LeaderEpoch, candidate: NodeId) -> Checked {
        let host = &self.hosts[node];
        let first = *self
            .history
            .votes
            .entry((host.settings.key(), epoch))
            .or_insert(candidate);
        require(first == candidate, node, "votes twice in one epoch")?;
        let stored = host.disk.durable.state.as_ref();
        let is_flushed = stored.is_some_and(|state| {
            state.leader_epoch > epoch || (state.leader_epoch, state.voted_id) == (epoch, candidate)
        });
        require(is_flushed, node, "shows a vote that it has not flushed")
    }

    /// All nodes commit the same log, and controllers have it on disk.
    fn check_commit(&mut self, node: usize, offset: Offset) -> Checked {
        let host = &self.hosts[node];
        let committed = &mut self.history.committed;
        let files = &host.disk.written;
        let point = files
            .at(offset)
            .ok_or(format!("node {node} commits {offset}, where no batch ends"))?;
        let is_flushed = !host.settings.is_controller() || host.disk.durable.has(point);
        require(is_flushed, node, "commits records that it has not flushed")?;
        let last = committed.last_key_value().map(|(_, last)| last.clone());
        let known = last.as_ref().map_or(0, |last| last.end.offset);
        if offset <= known {
            let is_same = committed.get(&offset).is_some_and(|first| first.digest == point.digest);
            return require(is_same, node, "commits other records than another node did");
        }
        require(
            last.is_none_or(|last| files.has(&last)),
            node,
            "commits a log that lacks committed records",
        )?;
        let new = files.batches.iter().map(|(point, _)| point);
        let new = new.filter(|point| (known + 1..=offset).contains(&point.end.offset));
        committed.extend(new.map(|point| (point.end.offset, point.clone())));
        self.check_committed_stays()
    }

    /// Two logs that have a batch with the same offset and epoch are the same up to there.
    pub fn check_logs_match(&mut self, node: usize) -> Checked {
        for (point, _) in self.hosts[node].disk.durable.batches.iter().rev() {
            if let Some(known) = self
                .history
                .digests
                .insert((point.end.offset, point.end.epoch), point.digest)
            {
                return require(
                    known == point.digest,
                    node,
                    "has other records with the same offset and epoch",
                );
            }
        }
        Ok(())
    }

    pub fn check_step(&mut self, node: usize, before: Status, after: Status) -> Checked {
        let files = &self.hosts[node].disk.written;
        require(
            after.log_end == files.last().end,
            node,
            "is wrong about the end of its log",
        )?;
        if let (Some(process), Some(recorded)) = (&self.hosts[node].process, &files.last().voters) {
            require(
                process.replica.voters() == recorded,
                node,
                "uses other voters than those in its log",
            )?;
        }
        if let Some(shown) = self.history.votes.get(&(self.hosts[node].settings.key(), after.epoch)) {
            let is_bound = after.leader.is_some() || after.voted.is_some_and(|(id, _)| id == *shown);
            require(is_bound, node, "has forgotten its vote, and could vote again")?;
        }
        if after.role == RoleName::Leader && (before.role, before.epoch) != (after.role, after.epoch) {
            self.check_election(node, after.epoch)?;
        }
        if after.role == RoleName::Leader && after.committed > before.committed {
            let earlier = self.history.high_watermarks.range(..=after.epoch).next_back();
            let is_monotonic = earlier.is_none_or(|(_, earlier)| *earlier <= after.committed);
            require(is_monotonic, node, "has a lower high watermark than an earlier leader")?;
            self.history.high_watermarks.insert(after.epoch, after.committed);
        }
        if after.log_end == before.log_end {
            Ok(())
        } else {
            self.check_committed_stays()
        }
    }

    fn check_election(&mut self, node: usize, epoch: LeaderEpoch) -> Checked {
        let first = *self.history.leaders.entry(epoch).or_insert(node);
        require(first == node, node, "is the second leader of its epoch")?;
        let host = &self.hosts[node];
        let voters = voter_keys(host, &host.disk.written);
        let has_voted = |&&(id, directory): &&ReplicaKey| {
            // Static voters never lose their first disk.
            let voter = if directory == Uuid::ZERO {
                key(id)
            } else {
                (id, directory)
            };
            voter == host.settings.key() || self.history.votes.get(&(voter, epoch)) == Some(&(node as NodeId))
        };
        require(
            voters.iter().filter(has_voted).count() * 2 > voters.len(),
            node,
            "leads without a majority of the votes",
        )
    }

    /// No node that lacks a committed record could win an election, even after a power failure of all nodes. This finds
    /// a wrong commit at once, without waiting for the faults that would turn it into a loss.
    fn check_committed_stays(&self) -> Checked {
        let Some((_, last)) = self.history.committed.last_key_value() else {
            return Ok(());
        };
        for (node, host) in self
            .hosts
            .iter()
            .enumerate()
            .filter(|(_, host)| host.settings.is_controller())
        {
            for files in [&host.disk.written, &host.disk.durable] {
                let is_safe = files.has(last) || !self.could_win(host, files);
                require(is_safe, node, "could be elected without a committed record")?;
            }
        }
        Ok(())
    }

    fn could_win(&self, host: &Host, files: &Files) -> bool {
        let voters = voter_keys(host, files);
        let rank = |files: &Files| {
            let LogEnd { offset, epoch } = files.last().end;
            (epoch, offset)
        };
        let would_grant = |(id, directory): &&ReplicaKey| {
            let Host { settings, disk, .. } = &self.hosts[*id as usize];
            let is_there = [Uuid::ZERO, settings.requester.directory].contains(directory);
            is_there && rank(&disk.written).min(rank(&disk.durable)) <= rank(files)
        };
        voters.iter().filter(would_grant).count() * 2 > voters.len()
    }
}

fn voter_keys(host: &Host, files: &Files) -> Vec<ReplicaKey> {
    match &files.last().voters {
        Some(voters) => voters
            .iter()
            .map(|voter| (voter.voter_id, voter.voter_directory_id))
            .collect(),
        None => host
            .settings
            .static_voters
            .iter()
            .map(|(id, _)| (*id, Uuid::ZERO))
            .collect(),
    }
}
