//! Follows the metadata, and lets a new leader that may have lost records compare logs before it serves.
//!
//! The controller elects such a replica if no other one is known to be complete, typically after all brokers have
//! stopped. The others may still have what it lacks, and would truncate that as soon as it led. So it first refuses all
//! requests, and learns from the fetches of its followers where their logs end (`comparison.rs`). If one of them has
//! all its records and more, it adds that one to the ISR and reports its own log as lost (`lacking.rs`), and the
//! controller elects the other one. Otherwise it begins to serve.

use crate::replication::machine::comparison::{Comparison, LeadersLog, Verdict};
use crate::replication::machine::{Action, Circumstances, Membership, Notice, ReplicaMachine, State};
use ottla_decisions::metadata;
use ottla_types::clock::Uptime;
use ottla_types::rules::{Rule, is_switched_on};
use ottla_types::{LeaderEpoch, NodeId, Offset};
use std::collections::BTreeMap;

/// New metadata of the partition, and what else an election depends on.
#[derive(Debug)]
pub(crate) struct Metadata<'a> {
    pub known: &'a metadata::Partition,
    /// The epochs of all registered brokers.
    pub broker_epochs: &'a BTreeMap<NodeId, i64>,
    /// Whether the replica is known to lack records (`lacking.rs`).
    pub lacks_records: bool,
    pub is_end_unproven: bool,
    pub is_doubtful: bool,
    /// Whether the metadata version lets a leader report its log as lost.
    pub can_step_aside: bool,
    pub max_lag_ms: i64,
    pub now: Uptime,
}

/// What a comparison needs to know about the end of a log. Finding that out may read the disk.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct LogEnd {
    pub start: Offset,
    pub high_watermark: Offset,
    /// The end offset that the log would have as a leader's, with its doubtful records.
    pub end: Offset,
    /// The leader epoch of the offset before `end`, and that of `end` itself.
    pub last_epoch: Option<LeaderEpoch>,
    pub next_epoch: Option<LeaderEpoch>,
    pub doubtful_from: Option<Offset>,
    /// The offset that the log is known to have reached.
    pub missing_until: Option<Offset>,
    /// Whether it was created in the place of a lost one, and so does not know how long that was.
    pub has_lost_all: bool,
    /// Whether the start has found records missing or damaged, or some were given up since.
    pub has_lost_records: bool,
}

/// What a replica remembers of the time without a leader, to tell why it was elected.
#[derive(Debug, Default)]
pub(super) struct Candidacy {
    /// Whether the controller would elect it, or has elected the leader, only because none is known to be complete.
    is_last_resort: bool,
    /// The other eligible leader replicas, with the epochs of their brokers.
    eligible: Vec<(NodeId, i64)>,
    /// The leader epoch in which it has last offered its log to the controller.
    pub offered_in: Option<LeaderEpoch>,
}

impl ReplicaMachine {
    pub(super) fn follow_metadata(&mut self, metadata: &Metadata<'_>) -> Vec<Action<'static>> {
        let (own, known) = (self.own, metadata.known);
        let before = self.role();
        let candidacy = self.candidacy.next(own, metadata);
        let mut actions = Vec::new();
        if known.leader != own {
            self.become_follower(known);
        } else if known.replicas.len() == 1 || !is_switched_on(Rule::CompareLogEnds) {
            self.state = State::Leading;
        } else if !before.leads && before.leader_epoch < known.leader_epoch {
            self.state = self.state_after_election(metadata, &mut actions);
        } else if !self.is_comparing() {
            self.state = State::Leading;
        }
        self.candidacy = candidacy;
        self.last_leader = if known.has_leader() {
            known.leader
        } else {
            self.last_leader
        };
        self.membership = Membership {
            leader_epoch: known.leader_epoch,
            is_in_isr: known.isr.contains(&own),
            may_be_elected: known.may_be_elected(own),
            is_being_added: known.adding.contains(&own),
        };
        if self.role().leads && self.role() != before {
            actions.push(Action::BeginEpoch);
        }
        actions
    }

    fn become_follower(&mut self, known: &metadata::Partition) {
        let mut memory = self.follower().copied().unwrap_or_default();
        if known.leader_epoch != self.membership.leader_epoch {
            memory.checked = Default::default();
        }
        // Each broker compacts on its own. So a new leader may have removed tombstones and markers for records that the
        // previous one has sent only a moment ago, and a copy that is under way does not count as recent any more.
        if known.has_leader() && known.leader != self.last_leader {
            memory.copy = None;
        }
        // A copy is complete once the replica is in the ISR. An idle partition gets no fetch response to show that.
        if known.isr.contains(&self.own) != self.membership.is_in_isr {
            (memory.copy, memory.refusals) = (None, 0);
        }
        // The leader epoch may change while it is ahead, as at the end of a reassignment.
        self.state = if self.is_ahead_of(known.leader) {
            State::Ahead(memory)
        } else {
            State::Following(memory)
        };
    }

    /// Whether a replica that was just elected may serve at once.
    fn state_after_election(&self, metadata: &Metadata<'_>, actions: &mut Vec<Action<'static>>) -> State {
        let known = metadata.known;
        let is_unclean = known.leader_recovery == metadata::LeaderRecovery::Recovering;
        // Any other unclean election was asked for, so the missing replicas are not waited for.
        let is_unproven = self.candidacy.is_last_resort || (metadata.is_end_unproven && !is_unclean);
        let must_compare = (is_unproven && known.isr.len() == 1)
            || metadata.lacks_records
            || metadata.is_doubtful
            || self.is_comparing();
        if metadata.lacks_records {
            actions.push(Action::DoubtEnd);
        }
        if must_compare && known.isr.len() > 1 && !metadata.can_step_aside {
            actions.push(Action::Log(Notice::CannotStepAside));
        }
        let accepts_loss = is_unclean && self.candidacy.was_forced(self.own, metadata);
        // The controller has compared the offers, and the time for the other replicas is over.
        if accepts_loss && self.candidacy.offered_in == Some(known.leader_epoch - 1) {
            actions.push(Action::Log(Notice::GoesOnAlone));
            return State::Leading;
        }
        if !must_compare {
            return State::Leading;
        }
        // A leader that has made way for this one has already waited for absent replicas. So they get only a sixth of
        // the time again, unless this broker has just started.
        let is_successor = matches!(self.state, State::Ahead(_));
        let waited = if is_successor { metadata.max_lag_ms / 6 * 5 } else { 0 };
        actions.push(Action::DescribeEnd);
        State::Elected {
            accepts_loss,
            since: (metadata.now + -waited).max(Uptime(0)),
        }
    }

    pub(super) fn begin_comparison(&mut self, end: &LogEnd) {
        if let State::Elected { accepts_loss, since } = self.state {
            let comparison = Comparison::new(end.of_leader(accepts_loss), self.membership.leader_epoch, since);
            self.state = State::Comparing(Box::new(comparison));
        }
    }

    pub(super) fn continue_comparison(&mut self, given: &Circumstances) -> Vec<Action<'static>> {
        let State::Comparing(comparison) = &mut self.state else {
            return Vec::new();
        };
        match comparison.verdict(given) {
            Verdict::Wait => Vec::new(),
            Verdict::WaitFor(awaited) => {
                let is_new = comparison.prolong(awaited, given.now);
                Vec::from_iter(is_new.then_some(Action::Log(Notice::AwaitsFollower(awaited))))
            }
            Verdict::HandOver(fetch) => {
                let mut actions = vec![Action::HandOver(fetch), Action::ReportHealth];
                actions.extend((!given.can_step_aside).then_some(Action::Log(Notice::CannotStepAside)));
                actions
            }
            Verdict::Serve => {
                self.state = State::Leading;
                // The log may count as complete now.
                vec![Action::BeginEpoch, Action::Serve, Action::ReportHealth]
            }
        }
    }
}

impl Candidacy {
    fn next(
        &self,
        own: NodeId,
        Metadata {
            known, broker_epochs, ..
        }: &Metadata<'_>,
    ) -> Candidacy {
        let is_unclean = known.leader_recovery == metadata::LeaderRecovery::Recovering;
        let eligible = known
            .eligible_leaders
            .iter()
            .filter(|id| **id != own && !known.is_lost(**id));
        Candidacy {
            is_last_resort: is_unclean || (known.last_known_leaders.contains(&own) && !known.may_be_elected(own)),
            eligible: Vec::from_iter(eligible.filter_map(|id| Some((*id, *broker_epochs.get(id)?)))),
            offered_in: self.offered_in,
        }
    }

    /// Whether an unclean election was asked for. Unless it is told to, the controller neither elects a replica that is
    /// reported as lost, nor passes over an eligible one.
    fn was_forced(
        &self,
        own: NodeId,
        Metadata {
            known, broker_epochs, ..
        }: &Metadata<'_>,
    ) -> bool {
        let is_passed_over = |(id, epoch): &(NodeId, i64)| broker_epochs.get(id) == Some(epoch) && !known.is_lost(*id);
        !self.is_last_resort || known.is_lost(own) || self.eligible.iter().any(is_passed_over)
    }
}

impl LogEnd {
    /// The leader epoch of the last record.
    pub fn epoch_of_last_record(&self) -> Option<LeaderEpoch> {
        self.last_epoch.filter(|_| self.end > self.start)
    }

    /// With `accepts_loss`, the missing records are not waited for.
    fn of_leader(&self, accepts_loss: bool) -> LeadersLog {
        let certain = self.doubtful_from.unwrap_or(self.end);
        let start = self.start.min(certain);
        let missing_until = self.missing_until.filter(|until| *until > start);
        let missing_until = missing_until.or(self.has_lost_all.then_some(Offset::MAX));
        let is_suspect = self.doubtful_from.is_some() || missing_until.is_some();
        LeadersLog {
            stale_below: self.high_watermark.min(self.end),
            epoch: self.epoch_of_last_record().or(self.next_epoch).unwrap_or(-1),
            end: self.end,
            start,
            // The files of such a log may come from a copy, and have other records than those that the checkpoint
            // means.
            high_watermark: if is_suspect { start } else { self.high_watermark },
            is_empty: self.epoch_of_last_record().is_none(),
            is_doubtful: certain < self.end,
            missing_until: missing_until.filter(|_| !accepts_loss),
        }
    }
}
