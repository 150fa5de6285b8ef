//! Lets a new leader that may have lost records compare its log with those of the other replicas before it serves.
//!
//! The controller elects such a replica if no other one is known to be complete, typically after all brokers have
//! stopped. The others may still have what it lacks, and would truncate that as soon as it led. So it first refuses all
//! requests, and learns from the fetches of its followers where their logs end. If one of them has more, it adds that
//! one to the ISR and reports its own log as lost (`placements.rs`), and the controller elects the other one. Otherwise it
//! begins to serve.
//!
//! Followers that stay away for `replica.lag.time.max.ms` are not waited for.

use crate::replication::leader::FollowerFetch;
use crate::replication::partition::{Held, Partition};
use ottla_base::clock::Uptime;
use ottla_base::system::rules::{Rule, holds};
use ottla_base::types::{LeaderEpoch, NodeId, Offset};
use ottla_decisions::metadata;
use ottla_disk::log::Log;
use std::collections::BTreeMap;
use tracing::{error, warn};

/// Where a log ends. Of two logs, the one with the later epoch has more records; the offset decides within an epoch.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct LogEnd {
    epoch: LeaderEpoch,
    offset: Offset,
}

impl LogEnd {
    /// A log without an epoch is empty, or its follower does not vouch for it.
    fn new(epoch: LeaderEpoch, offset: Offset) -> LogEnd {
        let offset = if epoch < 0 { 0 } else { offset };
        LogEnd { epoch, offset }
    }

    fn of(log: &Log) -> LogEnd {
        let offset = log.end_as_leader();
        LogEnd::new(log.epoch_at(offset - 1).unwrap_or(-1), offset)
    }
}

/// The log ends that a new leader has learned so far.
#[derive(Debug)]
pub(super) struct Comparison {
    own: LogEnd,
    began: Uptime,
    followers: BTreeMap<NodeId, (LogEnd, FollowerFetch)>,
}

/// The next step of a comparison.
enum Verdict {
    Wait,
    /// The follower that sent this fetch has the most records.
    HandOver(FollowerFetch),
    Serve,
}

impl Comparison {
    /// `may_join` tells whether the controller would take the sender of a fetch into the ISR.
    fn verdict(&self, followers: usize, is_overdue: bool, may_join: impl Fn(&FollowerFetch) -> bool) -> Verdict {
        if self.followers.len() < followers && !is_overdue {
            return Verdict::Wait;
        }
        let counts = |(end, fetch): &&(LogEnd, FollowerFetch)| *end > self.own && (!is_overdue || may_join(fetch));
        match self.followers.values().filter(counts).max_by_key(|(end, _)| *end) {
            Some((_, fetch)) if may_join(fetch) => Verdict::HandOver(*fetch),
            Some(_) => Verdict::Wait,
            None => Verdict::Serve,
        }
    }
}

impl Partition {
    /// Begins or drops the comparison when the metadata changes. `lacks` tells whether the replica is known to lack
    /// records.
    pub(super) fn update_comparison(&self, held: &mut Held, known: &metadata::Partition, lacks: bool) {
        if known.leader != self.brokers.own || known.replicas.len() == 1 || !holds(Rule::CompareLogEnds) {
            held.comparison = None;
            return;
        }
        if held.role.leads || held.role.leader_epoch >= known.leader_epoch {
            return;
        }
        if lacks {
            self.doubt_end(&held.log);
        }
        let is_unproven = held.log.is_end_unproven() && known.isr.len() == 1;
        let is_needed = is_unproven || held.log.doubtful_from().is_some();
        held.comparison = is_needed.then(|| Comparison {
            own: LogEnd::of(&held.log),
            began: self.brokers.now(),
            followers: BTreeMap::new(),
        });
    }

    /// Notes where a follower's log ends, if this broker compares logs in the leader epoch that the fetch names.
    pub(super) fn compare_with(&self, named: LeaderEpoch, last_epoch: LeaderEpoch, fetch: FollowerFetch) {
        self.go_on_comparing(|held| {
            let is_follower = |held: &Held| held.leader.iter().any(|leader| leader.lock().has_follower(fetch.id));
            if named == held.role.leader_epoch
                && is_follower(held)
                && let Some(comparison) = &mut held.comparison
            {
                let end = LogEnd::new(last_epoch, fetch.offset);
                comparison.followers.insert(fetch.id, (end, fetch));
            }
        });
    }

    /// Ends a comparison whose time is up. Returns `false` if there was none.
    pub(super) fn check_comparison(&self) -> bool {
        self.go_on_comparing(|_| {})
    }

    /// Waits until the comparison has ended, in whatever way.
    pub(crate) async fn compared(&self) {
        loop {
            let waiting = self.waiters.wait();
            if self.held().comparison.is_none() {
                return;
            }
            waiting.woken().await;
        }
    }

    /// Runs `learn`, and then takes the step that is due. Returns `false` if there is no comparison.
    fn go_on_comparing(&self, learn: impl FnOnce(&mut Held)) -> bool {
        if self.held().comparison.is_none() {
            return false;
        }
        let mut held = self.held.write();
        learn(&mut held);
        match self.verdict(&held) {
            Verdict::Wait => {}
            Verdict::HandOver(fetch) => self.hand_over(&held, &fetch),
            Verdict::Serve => {
                self.begin_to_serve(&mut held);
                drop(held);
                self.wake_all();
                // The log may count as complete now.
                self.brokers.damage_found.notify_one();
            }
        }
        true
    }

    fn verdict(&self, held: &Held) -> Verdict {
        let (Some(comparison), Some(leader)) = (&held.comparison, &held.leader) else {
            return Verdict::Wait;
        };
        let leader = leader.lock();
        // A follower in the ISR could be elected, and would lack the records that this broker accepted meanwhile.
        if !leader.is_alone() {
            return Verdict::Wait;
        }
        let is_overdue = self.brokers.now().0 - comparison.began.0 >= self.brokers.longest_lag_ms();
        let active = self.brokers.active();
        comparison.verdict(leader.follower_count(), is_overdue, |fetch| fetch.may_join(&active))
    }

    /// Proposes the follower for the ISR. Once it is in, this replica steps aside because its log is doubtful.
    fn hand_over(&self, held: &Held, fetch: &FollowerFetch) {
        let (Some(leader), true) = (&held.leader, self.doubt_end(&held.log)) else {
            return;
        };
        warn!(
            "{}-{}: broker {} has records that are missing here, so it will lead",
            self.topic, self.index, fetch.id
        );
        leader.lock().invite(fetch);
        self.brokers.damage_found.notify_one();
        self.brokers.want_isr(self.topic_id, self.index);
    }

    fn begin_to_serve(&self, held: &mut Held) {
        held.comparison = None;
        held.role.leads = true;
        self.begin_epoch(&held.log, held.role.leader_epoch);
        if let Some(leader) = &held.leader {
            let mut leader = leader.lock();
            leader.begin_at(held.log.end_offset());
            self.advance(held, &leader);
        }
    }

    /// Marks a log as doubtful from its end on, unless it is doubtful already. Returns `false` if that fails.
    fn doubt_end(&self, log: &Log) -> bool {
        let doubted = log
            .doubtful_from()
            .map_or_else(|| log.doubt(log.end_offset()), |_| Ok(()));
        doubted
            .inspect_err(|error| error!("{}-{} cannot be marked as doubtful: {error}", self.topic, self.index))
            .is_ok()
    }
}
