//! One replica as a state machine: when it follows, compares logs, leads and repairs.
//!
//! This module uses no clock, log, lock or socket. An `Event` brings the facts, `ReplicaMachine::handle` changes the
//! state and returns `Action`s, and `replication/actions.rs` carries them out. `docs/internals/replica.md` has a
//! diagram of all states, and `scripts/` shows them at work.
//!
//! - `election.rs` follows the metadata, and decides whether a new leader must compare logs first.
//! - `comparison.rs` is the leader's side of that comparison, and `answer.rs` the follower's.
//! - `following.rs` decides what a leader's response does to the log, and `next_fetch.rs` what the follower claims
//!   then.
//! - `repair.rs` times the repair of damaged batches. A replica keeps its role meanwhile.
//! - `lacking.rs` decides when a replica that lacks records may be elected. That begins before its log is opened, so
//!   `replication/placements.rs` keeps this state.

mod answer;
mod comparison;
mod election;
mod events;
mod following;
mod lacking;
mod next_fetch;
mod repair;

pub(crate) use answer::Overlap;
pub(crate) use comparison::Circumstances;
pub(crate) use election::{LogEnd, Metadata};
pub(crate) use events::{Action, Doubt, Event, LogFacts, Notice, Refusal};
pub use following::{Diverging, Fetched, Range};
pub(crate) use following::{Inspection, Response};
pub(crate) use lacking::{Lacking, OwnLog, Standing};
pub(crate) use next_fetch::{DueFlush, Unflushed};
pub use next_fetch::{FollowerProgress, NextFetch, Readiness};
pub(crate) use repair::{FailedRepair, IsrEnd, Repair};

use crate::replication::fetch_tags::Question;
use comparison::Comparison;
use election::Candidacy;
use following::FollowerMemory;
use ottla_types::clock::Uptime;
use ottla_types::{LeaderEpoch, NodeId, Offset};

/// The state of one replica, apart from its log.
#[derive(Debug)]
pub(crate) struct ReplicaMachine {
    own: NodeId,
    state: State,
    repair: Repair,
    /// From the latest metadata.
    membership: Membership,
    /// The broker that has led last; -1 at first.
    last_leader: NodeId,
    candidacy: Candidacy,
}

/// What a replica does in the present leader epoch.
#[derive(Debug)]
enum State {
    /// It has no metadata yet, or was removed from this broker.
    Unassigned,
    /// It copies the leader's log, or waits for a leader.
    Following(FollowerMemory),
    /// It has told a leader that compares logs that it has more records, and expects to take over.
    Ahead(FollowerMemory),
    /// It was elected but may have lost records, and waits for `Event::EndDescribed`.
    Elected { accepts_loss: bool, since: Uptime },
    /// It refuses clients until it knows whether a follower has more records.
    Comparing(Box<Comparison>),
    /// It serves clients. `replication/leader.rs` tracks its followers.
    Leading,
}

/// The place of a replica in the metadata of its partition.
#[derive(Clone, Copy, Debug, Default)]
struct Membership {
    leader_epoch: LeaderEpoch,
    is_in_isr: bool,
    /// Whether the controller may elect it.
    may_be_elected: bool,
    /// Whether a reassignment is adding it.
    is_being_added: bool,
}

/// Whether this broker leads the partition, and in which leader epoch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Role {
    pub leads: bool,
    pub leader_epoch: LeaderEpoch,
}

impl ReplicaMachine {
    pub fn new(own: NodeId) -> ReplicaMachine {
        ReplicaMachine {
            own,
            state: State::Unassigned,
            repair: Repair::NotNeeded,
            membership: Membership {
                leader_epoch: -1,
                ..Membership::default()
            },
            last_leader: -1,
            candidacy: Candidacy::default(),
        }
    }

    /// All transitions begin here. The actions must be carried out in their order, and end at the first that fails.
    pub fn handle<'a>(&mut self, event: Event<'a>) -> Vec<Action<'a>> {
        let membership = self.membership;
        match event {
            Event::Metadata(metadata) => return self.follow_metadata(&metadata),
            Event::Removed => self.state = State::Unassigned,
            Event::LogOffered(epoch) => self.candidacy.offered_in = Some(epoch),

            Event::EndDescribed(end) => self.begin_comparison(&end),
            Event::FollowerHeard { fetch, wanted, now } => {
                if let State::Comparing(comparison) = &mut self.state {
                    let report = wanted.report.as_deref().copied();
                    comparison.note(fetch, wanted.last_fetched_epoch, report, now);
                }
            }
            Event::EndGivenUp => {
                if let State::Comparing(comparison) = &mut self.state {
                    comparison.accept_loss();
                }
            }
            Event::ComparisonDue(given) => return self.continue_comparison(&given),

            Event::Response { epoch, response, log } => return self.follow_response(epoch, response, &log),
            Event::Appended {
                fetched,
                has_grown,
                now,
                log,
                unflushed,
            } => {
                if let Some(memory) = self.follower_mut() {
                    memory.note_append(membership, &log, fetched.high_watermark, has_grown.then_some(now));
                    let flush = memory.flush_after_append(membership, &log, unflushed, fetched.high_watermark);
                    return vec![Action::Fetch(self.next_fetch(&log, flush))];
                }
            }
            Event::Emptied => self.follower_mut().into_iter().for_each(FollowerMemory::note_emptied),
            Event::UncommittedCut => self
                .follower_mut()
                .into_iter()
                .for_each(FollowerMemory::note_uncommitted_cut),
            Event::CopyFlushed(epoch) => {
                if let Some(memory) = self.follower_mut().filter(|_| epoch == membership.leader_epoch) {
                    memory.checked.is_flushed = true;
                }
            }
            Event::ReadyToAnswer {
                overlap,
                log,
                end,
                was_lost,
            } => return self.answer(&overlap, &log, &end, was_lost),

            Event::DamageFound => return self.repair.request(),
            Event::DamageGivenUp(ranges) => return self.repair.accept_loss(ranges),
            Event::RepairBegan(now) => self.repair.begin(now, self.is_elected()),
            Event::RepairProgressed { remaining_offsets } => self.repair.note_progress(remaining_offsets),
            Event::RepairFailed(failure) => return self.repair.fail(&failure, self.role().leads),
            Event::RepairSucceeded => self.repair = Repair::NotNeeded,
        }
        Vec::new()
    }

    pub fn role(&self) -> Role {
        Role {
            leads: matches!(self.state, State::Leading),
            leader_epoch: self.membership.leader_epoch,
        }
    }

    /// Whether this broker leads, or will do so once it has compared the logs.
    pub fn is_elected(&self) -> bool {
        matches!(self.state, State::Leading) || self.is_comparing()
    }

    pub fn is_comparing(&self) -> bool {
        matches!(self.state, State::Elected { .. } | State::Comparing(_))
    }

    /// Whether this broker leads, or was the last one that did.
    pub fn has_led_last(&self) -> bool {
        self.last_leader == self.own
    }

    /// Whether this follower had a longer log than this leader when that compared them, and was not served by it since.
    pub fn is_ahead_of(&self, leader: NodeId) -> bool {
        matches!(self.state, State::Ahead(_)) && leader == self.last_leader
    }

    /// What a leader that compares logs asks its followers.
    pub fn question(&self) -> Option<Question> {
        self.comparison().map(Comparison::question)
    }

    /// The follower for which a comparison waits without a time limit.
    pub fn awaited_follower(&self) -> Option<NodeId> {
        self.comparison()?.awaited
    }

    pub fn repair(&self) -> &Repair {
        &self.repair
    }

    /// The offsets that a repair may give up. With `is_unclean`, the topic prefers availability to its records.
    pub fn loss_to_accept(
        &self,
        is_unclean: bool,
        damaged: Vec<std::ops::Range<Offset>>,
    ) -> Vec<std::ops::Range<Offset>> {
        if is_unclean && self.is_elected() && self.repair.is_overdue() {
            damaged
        } else {
            self.repair.accepted_loss()
        }
    }

    /// The high watermark that the leader has last sent.
    pub fn leaders_high_watermark(&self) -> Offset {
        self.follower().map_or(0, |memory| memory.leaders_high_watermark)
    }

    /// Whether a replica that does not lead may serve a consumer (KIP-392). An offset that is missing here must not
    /// make the consumer reset its position, and the high watermark must not go back while a log is copied again.
    pub fn may_serve_as_follower(&self, lacks_records: bool) -> bool {
        !self.is_comparing() && (self.membership.is_in_isr || !lacks_records)
    }

    /// Whether the next fetch may take this replica into the ISR, or let a reassignment end.
    pub fn is_joining(&self) -> bool {
        !self.membership.is_in_isr || self.membership.is_being_added
    }

    /// Whether the replica is not in sync, and its last records come from an earlier leader.
    pub fn has_unchecked_end(&self, last_epoch: Option<LeaderEpoch>) -> bool {
        self.membership.has_unchecked_end(last_epoch)
    }

    fn comparison(&self) -> Option<&Comparison> {
        match &self.state {
            State::Comparing(comparison) => Some(comparison),
            _ => None,
        }
    }

    fn follower(&self) -> Option<&FollowerMemory> {
        match &self.state {
            State::Following(memory) | State::Ahead(memory) => Some(memory),
            _ => None,
        }
    }

    fn follower_mut(&mut self) -> Option<&mut FollowerMemory> {
        match &mut self.state {
            State::Following(memory) | State::Ahead(memory) => Some(memory),
            _ => None,
        }
    }
}

impl Membership {
    fn has_unchecked_end(self, last_epoch: Option<LeaderEpoch>) -> bool {
        !self.is_in_isr && last_epoch < Some(self.leader_epoch)
    }
}

#[cfg(test)]
mod tests;
