//! Decides whether a leader that compares logs serves, waits or hands over.
//!
//! Followers that stay away for `replica.lag.time.max.ms` are still waited for in two cases: the leader is known to
//! lack records that no other follower has, or their broker was running and too few others have shown their logs.

use crate::replication::fetch_tags::{LogReport, Question};
use crate::replication::leader::{ActiveBrokers, FollowerFetch};
use ottla_types::clock::Uptime;
use ottla_types::rules::{Rule, is_switched_on};
use ottla_types::{LeaderEpoch, NodeId, Offset};
use std::collections::BTreeMap;

/// A follower that has not shown more records in this many fetches has none. The second one would do, but a response
/// may be lost.
const FETCHES: u32 = 3;
/// A fetch is fresh for this long. Only then does the leader propose its sender for the ISR.
const FRESH_MS: i64 = 100;
/// A follower counts as gone if it has not fetched for this long.
const SILENCE_MS: i64 = 5_000;

/// The leader's log when the comparison began.
#[derive(Debug)]
pub(super) struct LeadersLog {
    /// The leader epoch at the end of the log; -1 if there is none.
    pub epoch: LeaderEpoch,
    pub end: Offset,
    /// The records below this offset were deleted on purpose.
    pub start: Offset,
    /// The records below this offset are known to be committed.
    pub high_watermark: Offset,
    /// A follower whose log ends below this offset was not in sync, or has lost records, too.
    pub stale_below: Offset,
    pub is_empty: bool,
    /// Whether it has records that it cannot vouch for, so that a follower's log of the same length is better.
    pub is_doubtful: bool,
    /// The offset after the last record that is known to be missing here, unless an administrator has given these
    /// records up.
    pub missing_until: Option<Offset>,
}

/// The inputs of a verdict besides the logs.
#[derive(Debug)]
pub(crate) struct Circumstances {
    pub now: Uptime,
    /// `replica.lag.time.max.ms`.
    pub max_ms: i64,
    /// The number of other replicas.
    pub followers: usize,
    /// The followers whose brokers are running.
    pub active: ActiveBrokers,
    /// The followers for which the leader may wait without a time limit.
    pub may_return: Vec<NodeId>,
    /// Whether the leader is the only member of the ISR, and proposes no other.
    pub is_alone: bool,
    pub min_insync_replicas: usize,
    /// Whether the leader's log is doubtful by now.
    pub is_doubtful: bool,
    /// Whether the metadata version lets a leader report its log as lost.
    pub can_step_aside: bool,
}

/// The leader's own log, and what it has learned of the others so far.
#[derive(Debug)]
pub(super) struct Comparison {
    leader_epoch: LeaderEpoch,
    own: LeadersLog,
    began: Uptime,
    /// The follower that is waited for beyond the time limit.
    pub awaited: Option<NodeId>,
    is_loss_accepted: bool,
    /// The followers that have fetched, or whose broker was running at some time during the comparison.
    followers: BTreeMap<NodeId, FollowerState>,
}

/// The fetches of one follower.
#[derive(Debug, Default)]
struct FollowerState {
    fetches: u32,
    first_heard: Option<Uptime>,
    heard: Uptime,
    /// The leader epoch and the offset at which its log ends, if it has named them.
    end: Option<(LeaderEpoch, Offset)>,
    /// The fetch that has shown a better log than the leader's, with the offset that this log counts as reaching.
    better: Option<FollowerFetch>,
}

impl FollowerState {
    /// Whether it is known if this follower has more records than the leader.
    fn is_complete(&self) -> bool {
        self.better.is_some() || self.fetches >= FETCHES
    }
}

/// The next step of a comparison.
pub(super) enum Verdict {
    Wait,
    /// Wait without a time limit, because this follower may have the last copy of some records.
    WaitFor(NodeId),
    /// The follower that sent this fetch has the most records.
    HandOver(FollowerFetch),
    Serve,
}

impl Comparison {
    pub(super) fn new(own: LeadersLog, leader_epoch: LeaderEpoch, began: Uptime) -> Comparison {
        Comparison {
            leader_epoch,
            own,
            began,
            awaited: None,
            is_loss_accepted: false,
            followers: BTreeMap::new(),
        }
    }

    /// Whether to serve, wait or hand over.
    pub(super) fn verdict(&mut self, given: &Circumstances) -> Verdict {
        // A follower in the ISR could be elected, and would lack the records that this broker accepted meanwhile.
        if !given.is_alone {
            return Verdict::Wait;
        }
        given.active.keys().for_each(|running| self.note_running(*running));
        let may_join = |fetch: &FollowerFetch| fetch.may_join(&given.active);
        if self.is_loss_accepted {
            return self.timed_verdict(0, given.now, 0, may_join);
        }
        let verdict = self.timed_verdict(given.followers, given.now, given.max_ms, may_join);
        // So many followers must have shown that they have no more, before a running one is passed over. A leader that
        // is known to lack records needs at least one: its time may have run out while it was too busy for fetches.
        let witnesses = given
            .min_insync_replicas
            .saturating_sub(1)
            .max(given.is_doubtful.into());
        let running = self.indispensable(witnesses, |id| given.may_return.contains(&id));
        let is_needed = |id: &NodeId| is_switched_on(Rule::AwaitMissing) && self.may_have_missing(*id, &verdict);
        running
            .filter(|_| matches!(verdict, Verdict::Serve))
            .or_else(|| given.may_return.iter().copied().find(is_needed))
            .map_or(verdict, Verdict::WaitFor)
    }

    /// Call this after `Verdict::WaitFor`. When that follower returns, the others get time to do so, too. Returns
    /// `true` the first time.
    pub(super) fn prolong(&mut self, awaited: NodeId, now: Uptime) -> bool {
        self.began = now;
        self.awaited.replace(awaited).is_none()
    }

    /// Notes that the broker of a follower is running.
    fn note_running(&mut self, follower: NodeId) {
        self.followers.entry(follower).or_default();
    }

    /// Notes a fetch with its last fetched `epoch`. That and its offset count only if the follower has `stated`
    /// nothing.
    pub(super) fn note(&mut self, fetch: FollowerFetch, epoch: LeaderEpoch, stated: Option<LogReport>, now: Uptime) {
        let report = self.followers.entry(fetch.id).or_default();
        if report
            .better
            .is_some_and(|before| before.broker_epoch < fetch.broker_epoch)
        {
            *report = FollowerState::default();
        }
        // A follower with a later epoch can show more records only once a response has reached it. Kafka's never
        // answer.
        let may_lack_question = !self.own.is_empty && epoch > self.own.epoch && stated.is_none();
        let first_heard = *report.first_heard.get_or_insert(now);
        if !may_lack_question || now - first_heard >= SILENCE_MS {
            report.fetches = report.fetches.saturating_add(1);
        }
        report.heard = now;
        // The follower's log counts as one that continues `epoch` up to `offset`.
        let (epoch, last_epoch, offset) = match stated {
            None => (epoch, epoch, fetch.offset),
            Some(LogReport::Unconfirmed) => return,
            Some(LogReport::Empty { end }) => {
                report.end = report
                    .end
                    .or((self.own.is_empty && end == self.own.end).then_some((-1, end)));
                return;
            }
            Some(LogReport::Reaches {
                end,
                last_epoch,
                has_leaders_records,
                overruled_offsets,
            }) => {
                let epoch = if has_leaders_records {
                    self.own.epoch
                } else {
                    last_epoch
                };
                // The leader's uncommitted records do not count in its favour.
                (epoch, last_epoch.max(epoch), end.saturating_add(overruled_offsets))
            }
        };
        // No checksum covers the epoch of a batch, and no record has the leader's new epoch or a later one yet.
        let is_valid = |epoch| (0..self.leader_epoch).contains(&epoch);
        if !is_valid(epoch) {
            return;
        }
        let has_all = epoch == self.own.epoch || (self.own.is_empty && epoch > self.own.epoch);
        let has_more = offset > self.own.end || (offset == self.own.end && self.own.is_doubtful);
        if has_all && has_more {
            report.better = Some(FollowerFetch { offset, ..fetch });
        }
        if report.better.is_none() || (has_all && has_more) {
            report.end = Some((if is_valid(last_epoch) { last_epoch } else { epoch }, offset));
        }
    }

    /// A follower whose broker was running, and that has more records or has not shown its log, if fewer than `fewest`
    /// others have shown that they have no more. It may only be unable to open the log or to reach the leader, and have
    /// the last copy of acknowledged records. A stale log proves nothing.
    fn indispensable(&self, fewest: usize, may_return: impl Fn(NodeId) -> bool) -> Option<NodeId> {
        let has_no_more = |report: &FollowerState| report.is_complete() && report.better.is_none();
        let witnesses = self
            .followers
            .values()
            .filter(|report| has_no_more(report) && report.end.is_some_and(|(_, end)| end >= self.own.stale_below));
        let awaited = self
            .followers
            .iter()
            .find(|(id, report)| !has_no_more(report) && may_return(**id));
        awaited.map(|(id, _)| *id).filter(|_| witnesses.count() < fewest)
    }

    /// Whether this follower may have records that are known to be missing here, and that the `verdict` would give up.
    fn may_have_missing(&self, follower: NodeId, verdict: &Verdict) -> bool {
        let (successor, reached) = match verdict {
            Verdict::Wait | Verdict::WaitFor(_) => return false,
            Verdict::HandOver(fetch) => (self.followers.get(&fetch.id), fetch.offset),
            Verdict::Serve => (None, 0),
        };
        let has_more =
            |report: &FollowerState| report.better.is_some() && report.end > successor.and_then(|best| best.end);
        let report = self.followers.get(&follower);
        self.own.missing_until.is_some_and(|until| reached < until)
            && report.is_none_or(|report| !report.is_complete() || has_more(report))
    }

    /// The verdict if no follower is awaited beyond the time limit.
    fn timed_verdict(
        &self,
        followers: usize,
        now: Uptime,
        max_ms: i64,
        may_join: impl Fn(&FollowerFetch) -> bool,
    ) -> Verdict {
        let reports = || self.followers.values();
        let waited = now - self.began;
        if reports().filter(|report| report.is_complete()).count() < followers && waited < max_ms {
            return Verdict::Wait;
        }
        let is_there =
            |report: &FollowerState| now - report.heard < SILENCE_MS && report.better.as_ref().is_some_and(&may_join);
        // A follower that is known to have more gets twice the time.
        let is_awaited = |report: &FollowerState| waited / 2 < max_ms || is_there(report);
        let better = reports().filter(|report| report.better.is_some() && is_awaited(report));
        match better.max_by_key(|report| report.end) {
            // An earlier fetch proves nothing, because the follower's disk may have failed since.
            Some(best) if is_there(best) && now - best.heard < FRESH_MS => {
                best.better.map_or(Verdict::Wait, Verdict::HandOver)
            }
            Some(_) => Verdict::Wait,
            None => Verdict::Serve,
        }
    }

    /// Ends the wait for absent followers, because an administrator has given their records up.
    pub(super) fn accept_loss(&mut self) {
        self.is_loss_accepted = true;
    }

    /// The response to a follower.
    pub(super) fn question(&self) -> Question {
        Question {
            start: self.own.start,
            end: self.own.end,
            last_epoch: self.own.epoch,
            high_watermark: self.own.high_watermark,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MAX_DELAY_MS: i64 = 30_000;

    /// The leader has begun epoch 9 at offset 100, and its last record has epoch 4.
    fn comparison() -> Comparison {
        let own = LeadersLog {
            epoch: 4,
            end: 100,
            start: 0,
            high_watermark: 100,
            stale_below: 90,
            is_empty: false,
            is_doubtful: false,
            missing_until: None,
        };
        Comparison::new(own, 9, Uptime(0))
    }

    /// A follower, the epoch that its log continues, the epoch of its last record, and its log end offset.
    type Answer = (NodeId, LeaderEpoch, LeaderEpoch, Offset);

    fn answer(comparison: &mut Comparison, (id, named, own_epoch, offset): Answer, now: i64) {
        let fetch = FollowerFetch {
            id,
            broker_epoch: 1,
            offset,
            log_start: 0,
        };
        let stated = match offset {
            Offset::MAX => Some(LogReport::Unconfirmed),
            end if end > 100 || own_epoch > 4 => Some(LogReport::Reaches {
                end,
                last_epoch: own_epoch,
                has_leaders_records: named == 4,
                overruled_offsets: 0,
            }),
            _ => None,
        };
        (0..FETCHES).for_each(|_| comparison.note(fetch, own_epoch, stated, Uptime(now)));
    }

    /// The broker that will lead, if that is decided. The leader is broker 1.
    fn next_leader(comparison: &Comparison, now: i64) -> Option<NodeId> {
        match comparison.timed_verdict(2, Uptime(now), MAX_DELAY_MS, |_| true) {
            Verdict::Wait | Verdict::WaitFor(_) => None,
            Verdict::HandOver(fetch) => Some(fetch.id),
            Verdict::Serve => Some(1),
        }
    }

    #[test]
    fn a_follower_with_a_later_epoch_gets_time_to_receive_a_response() {
        let mut comparison = comparison();
        answer(&mut comparison, (3, 4, 4, 50), 0);
        let fetch = FollowerFetch {
            id: 2,
            broker_epoch: 1,
            offset: 200,
            log_start: 0,
        };
        for (now, expected) in [(0, None), (SILENCE_MS, Some(1))] {
            (0..FETCHES).for_each(|_| comparison.note(fetch, 5, None, Uptime(now)));
            assert_eq!(next_leader(&comparison, now), expected);
        }
    }

    #[test]
    fn only_a_follower_with_all_records_of_the_leader_and_more_takes_over() {
        let behind = (3, 4, 4, 50);
        for (case, answers, expected) in [
            ("equal", [(2, 4, 4, 100), behind], 1),
            ("longer", [(2, 4, 4, 101), behind], 2),
            ("a later epoch with fewer records", [(2, 5, 5, 90), behind], 1),
            ("longer, but diverged", [(2, 5, 5, 200), behind], 1),
            ("it names no log end", [(2, -1, -1, Offset::MAX), behind], 1),
            ("the later last record wins", [(2, 4, 4, 300), (3, 4, 6, 200)], 3),
            ("an impossible epoch does not", [(2, 4, 256, 150), (3, 4, 6, 200)], 3),
        ] {
            let mut comparison = comparison();
            answers.into_iter().for_each(|one| answer(&mut comparison, one, 0));
            assert_eq!(next_leader(&comparison, 0), Some(expected), "{case}");
        }
    }

    #[test]
    fn a_follower_counts_by_its_report_or_else_by_kafkas_fields() {
        let longer = |end, overruled_offsets| {
            Some(LogReport::Reaches {
                end,
                last_epoch: 5,
                has_leaders_records: true,
                overruled_offsets,
            })
        };
        for (case, epoch, offset, stated, expected) in [
            ("Kafka's, longer", 4, 101, None, 2),
            ("Kafka's, equal", 4, 100, None, 1),
            ("all records are doubtful", -1, 0, longer(101, 0), 2),
            ("shorter, but it overrules the leader", 5, 95, longer(95, 10), 2),
            ("damaged", 4, 101, Some(LogReport::Unconfirmed), 1),
        ] {
            let mut comparison = comparison();
            answer(&mut comparison, (3, 4, 4, 50), 0);
            let fetch = FollowerFetch {
                id: 2,
                broker_epoch: 1,
                offset,
                log_start: 0,
            };
            (0..FETCHES).for_each(|_| comparison.note(fetch, epoch, stated, Uptime(0)));
            assert_eq!(next_leader(&comparison, 0), Some(expected), "{case}");
        }
    }

    #[test]
    fn an_equal_log_is_better_than_a_doubtful_one() {
        let mut comparison = comparison();
        comparison.own.is_doubtful = true;
        [(2, 4, 4, 50), (3, 4, 4, 100)]
            .into_iter()
            .for_each(|one| answer(&mut comparison, one, 0));
        assert_eq!(next_leader(&comparison, 0), Some(3));
    }

    #[test]
    fn a_running_follower_is_indispensable_until_it_or_another_one_has_shown_no_more_records() {
        for (case, one, awaited) in [
            ("it has the same", (2, 4, 4, 100), None),
            ("it has more", (2, 4, 4, 101), Some(2)),
            ("another one has the same", (3, 4, 4, 100), None),
            ("another one is just behind", (3, 4, 4, 90), None),
            ("another one is stale", (3, 4, 4, 89), Some(2)),
            ("another one is empty", (3, -1, -1, 0), Some(2)),
        ] {
            let mut comparison = comparison();
            comparison.note_running(2);
            answer(&mut comparison, one, 0);
            assert_eq!(comparison.indispensable(1, |_| true), awaited, "{case}");
            assert_eq!(comparison.indispensable(1, |_| false), None, "{case}");
            assert_eq!(comparison.indispensable(0, |_| true), None, "{case}");
        }
    }

    #[test]
    fn an_absent_follower_is_awaited_until_another_one_has_all_records_that_are_known_to_be_missing() {
        for (case, missing_until, other_end, is_awaited) in [
            ("nothing is known", None, 50, false),
            ("the end is lost on both", Some(200), 100, true),
            ("the other has a part of the end", Some(200), 150, true),
            ("the other has the end", Some(200), 200, false),
        ] {
            let mut comparison = comparison();
            comparison.own.missing_until = missing_until;
            answer(&mut comparison, (3, 4, 4, other_end), MAX_DELAY_MS);
            let verdict = comparison.timed_verdict(2, Uptime(MAX_DELAY_MS), MAX_DELAY_MS, |_| true);
            assert_eq!(comparison.may_have_missing(2, &verdict), is_awaited, "{case}");
            assert!(!comparison.may_have_missing(3, &verdict), "{case}");
        }
    }

    #[test]
    fn a_silent_follower_is_awaited_for_a_while_and_longer_if_it_has_more() {
        for (offset, limit) in [(100, MAX_DELAY_MS), (200, 2 * MAX_DELAY_MS)] {
            let mut comparison = comparison();
            answer(&mut comparison, (2, 4, 4, offset), 0);
            assert_eq!(next_leader(&comparison, limit - 1), None);
            assert_eq!(next_leader(&comparison, limit), Some(1));
        }
    }
}
