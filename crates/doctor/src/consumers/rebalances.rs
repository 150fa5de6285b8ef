//! Finds the members that make their groups rebalance again and again. Only Ottla's coordinators keep a history.
//!
//! Member ids change with each join, so a client is known by its instance id, or else by its client id and host.
//! Several consumers may share these. So departures add up only along a chain, in which each member has joined after
//! the one before it was gone. A rolling deployment makes chains of one.
//!
//! A member that leaves cleanly interrupts its group only for a moment, and autoscalers do that all day. Such restarts
//! are a problem only if the group is behind, or if the members leave before they can have done much work.

use crate::cluster::Cluster;
use crate::consumers::Group;
use crate::consumers::backlogs::Backlog;
use crate::finding::{Finding, Severity};
use crate::wording::duration;
use ottla_decisions::group::Reason;
use ottla_messages::describe_groups_response::{GroupRebalance, RebalanceCause};
use std::collections::{BTreeMap, BTreeSet};

/// Older timeouts do not count. With the default `max.poll.interval.ms`, each takes five minutes.
const TIMEOUT_WINDOW_MS: i64 = 30 * 60_000;
/// The same for what a member does on purpose.
const WINDOW_MS: i64 = 10 * 60_000;
const MIN_SLOW_POLLS: usize = 2;
const MIN_DEPARTURES: usize = 3;
/// A member counts as short-lived if it is removed within this many session timeouts of its join.
const SHORT_LIFE_SESSIONS: i64 = 3;
const MIN_SHORT_LIVES: usize = 2;
/// A member that leaves sooner than this spends much of its life joining the group.
const BRIEF_STAY_MS: i64 = 10_000;
const MIN_SUBSCRIPTIONS: usize = 5;

/// What a client keeps doing.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Pattern {
    PollsLate,
    TimesOut,
    /// A static member does not leave when it is too slow, so that looks like a crash.
    TimesOutAsStaticMember,
    Restarts,
    /// Like `Restarts`, but the members stay for a while.
    RestartsOccasionally,
    Resubscribes,
}

/// What the history of a group says about one client.
#[derive(Default)]
struct ClientHistory<'a> {
    is_static: bool,
    slow_polls: usize,
    /// The length of the longest chain of departures.
    departures: usize,
    session_timeouts: usize,
    /// How many members have left within `BRIEF_STAY_MS`.
    brief_stays: usize,
    /// How many members went silent soon after they joined. In a crash loop they overlap, and so form no chain.
    short_lives: usize,
    /// The age of the rebalance that has last counted. Members that are killed together count once.
    last_short_life: Option<i64>,
    /// By member id: `departures` when the member joined, and how long ago that was.
    arrivals: BTreeMap<&'a str, (usize, i64)>,
    /// By member id.
    subscriptions: BTreeMap<&'a str, usize>,
    poll_interval_ms: i32,
    session_timeout_ms: i32,
}

pub fn check(cluster: &Cluster, groups: &[Group], backlogs: &[Backlog<'_>]) -> Vec<Finding> {
    let late = backlogs.iter().filter(|backlog| backlog.is_late());
    let behind = BTreeSet::from_iter(late.map(|backlog| backlog.group.id()));
    let mut findings = BTreeMap::<Pattern, Finding>::new();
    for group in groups {
        for (pattern, culprit) in culprits(&group.rebalances) {
            let (pattern, severity) = match pattern {
                Pattern::RestartsOccasionally if behind.contains(group.id()) => (Pattern::Restarts, Severity::Warning),
                Pattern::RestartsOccasionally => (pattern, Severity::Info),
                _ => (pattern, Severity::Warning),
            };
            let finding = findings.entry(pattern).or_insert_with(|| {
                let (problem, advice) = pattern.explained();
                Finding::new(severity, problem, advice).with_command(group.command(cluster, "describe", "--members"))
            });
            finding.affected.push(format!("{culprit} in group {}", group.id()));
        }
    }
    let slow = groups.iter().filter_map(|group| slow_rebalance(cluster, group));
    findings.into_values().chain(slow).collect()
}

/// While a classic group waits for one member, its other members read nothing.
fn slow_rebalance(cluster: &Cluster, group: &Group) -> Option<Finding> {
    let running = group
        .rebalances
        .last()
        .filter(|last| last.duration_ms >= cluster.grace_ms())?;
    let awaited = running.awaited.as_ref()?;
    let evidence = format!(
        "The group has been rebalancing for {}, and waits for this member.",
        duration(running.duration_ms)
    );
    let advice = "If the member has crashed, the group waits for its session.timeout.ms. If it is busy, the group waits \
                  for its next poll: lower its max.poll.records.";
    let culprit = format!(
        "client {} at {} in group {}",
        awaited.client_id,
        awaited.client_host,
        group.id()
    );
    let finding = Finding::warning(
        "slow rebalances",
        advice,
        group.command(cluster, "describe", "--members"),
    );
    Some(finding.affecting([culprit]).with_evidence(evidence))
}

fn culprits(history: &[GroupRebalance]) -> Vec<(Pattern, String)> {
    let mut clients = BTreeMap::<String, ClientHistory<'_>>::new();
    for rebalance in history {
        for cause in &rebalance.causes {
            let name = if cause.instance_id.is_empty() {
                format!("client {} at {}", cause.client_id, cause.client_host)
            } else {
                format!("instance {}", cause.instance_id)
            };
            clients.entry(name).or_default().add(rebalance, cause);
        }
    }
    let culprits = clients.iter().filter_map(|(name, client_history)| {
        let (pattern, times, limit) = client_history.pattern()?;
        let limit = limit.filter(|(_, ms)| *ms > 0).map(|(key, ms)| format!(", {key}={ms}"));
        Some((pattern, format!("{name} ({times} times{})", limit.unwrap_or_default())))
    });
    culprits.collect()
}

impl<'a> ClientHistory<'a> {
    fn add(&mut self, rebalance: &GroupRebalance, cause: &'a RebalanceCause) {
        let is = |reason: Reason| cause.reason == reason.name();
        let ended_ms_ago = rebalance.age_ms.saturating_sub(rebalance.duration_ms);
        if ended_ms_ago > TIMEOUT_WINDOW_MS {
            return;
        }
        let is_recent = ended_ms_ago <= WINDOW_MS;
        let member = cause.member_id.as_str();
        self.is_static = !cause.instance_id.is_empty();
        if is(Reason::Joined) || is(Reason::Returned) {
            self.arrivals.insert(member, (self.departures, rebalance.age_ms));
        }
        if is(Reason::PollTimeout) || is(Reason::RebalanceTimeout) || is(Reason::Returned) {
            self.slow_polls += 1;
            self.poll_interval_ms = cause.timeout_ms;
        }
        let arrival = self.arrivals.get(member);
        let life_ms = arrival.map(|(_, joined_ms_ago)| joined_ms_ago - ended_ms_ago);
        if is(Reason::SessionTimeout) {
            self.session_timeouts += 1;
            self.session_timeout_ms = cause.timeout_ms;
            let is_short = life_ms.is_some_and(|life_ms| life_ms < SHORT_LIFE_SESSIONS * i64::from(cause.timeout_ms));
            if is_short && is_recent && self.last_short_life.replace(rebalance.age_ms) != Some(rebalance.age_ms) {
                self.short_lives += 1;
            }
        }
        // A job that is alone in its group disturbs no other member when it ends.
        if is(Reason::SessionTimeout) || (is(Reason::Left) && is_recent && rebalance.members > 0) {
            self.brief_stays += usize::from(life_ms.is_some_and(|life_ms| life_ms < BRIEF_STAY_MS));
            let before = arrival.map_or(0, |(departures, _)| *departures);
            self.departures = self.departures.max(before + 1);
        }
        if is(Reason::SubscriptionChanged) && is_recent {
            *self.subscriptions.entry(member).or_default() += 1;
        }
    }

    /// The habit, how often it was seen, and the setting that the client has exceeded.
    fn pattern(&self) -> Option<(Pattern, usize, Option<Setting>)> {
        let subscriptions = self.subscriptions.values().copied().max().unwrap_or(0);
        let times_out = self.short_lives >= MIN_SHORT_LIVES
            || (self.departures >= MIN_DEPARTURES && self.session_timeouts * 2 >= self.departures);
        if self.slow_polls >= MIN_SLOW_POLLS {
            Some((
                Pattern::PollsLate,
                self.slow_polls,
                Some(("max.poll.interval.ms", self.poll_interval_ms)),
            ))
        } else if times_out {
            Some((
                if self.is_static {
                    Pattern::TimesOutAsStaticMember
                } else {
                    Pattern::TimesOut
                },
                self.departures.max(self.short_lives),
                Some(("session.timeout.ms", self.session_timeout_ms)),
            ))
        } else if self.departures >= MIN_DEPARTURES && self.brief_stays * 2 > self.departures {
            Some((Pattern::Restarts, self.departures, None))
        } else if self.departures >= MIN_DEPARTURES {
            Some((Pattern::RestartsOccasionally, self.departures, None))
        } else {
            (subscriptions >= MIN_SUBSCRIPTIONS).then_some((Pattern::Resubscribes, subscriptions, None))
        }
    }
}

/// The key and the value of a client's config.
type Setting = (&'static str, i32);

impl Pattern {
    /// The problem and the advice.
    fn explained(self) -> (&'static str, &'static str) {
        match self {
            Pattern::PollsLate => (
                "rebalances by slow members",
                "They take too long between polls. Raise their max.poll.interval.ms, or lower max.poll.records.",
            ),
            Pattern::TimesOut => (
                "rebalances by silent members",
                "They crash, pause or lose their connection. If they keep crashing, fix that first. If they only \
                 pause, raise session.timeout.ms (with group.protocol=consumer, the group's \
                 consumer.session.timeout.ms).",
            ),
            Pattern::TimesOutAsStaticMember => (
                "rebalances by silent static members",
                "If they keep running, they take too long between polls: raise their max.poll.interval.ms, or lower \
                 max.poll.records. If they restart, raise their session timeout above the restart time.",
            ),
            Pattern::Restarts | Pattern::RestartsOccasionally => (
                "rebalances by restarting members",
                "They leave and join again. Keep the consumer open, or set group.instance.id so that a restart needs \
                 no rebalance. If it keeps running, raise its max.poll.interval.ms.",
            ),
            Pattern::Resubscribes => (
                "rebalances by changing subscriptions",
                "They keep subscribing to other topics. Subscribe once, or use assign() for topics that come and go.",
            ),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Each word is a rebalance: a sign for its reason, and the member id. All members share client id and host.
    fn history(script: &str, age_ms: i64, members: i32) -> Vec<GroupRebalance> {
        let rebalances = script.split(' ').map(|word| {
            let (sign, member) = word.split_at(1);
            let reason = match sign {
                "+" => Reason::Joined,
                "-" => Reason::Left,
                "^" => Reason::Returned,
                "!" => Reason::PollTimeout,
                "?" => Reason::SessionTimeout,
                _ => Reason::SubscriptionChanged,
            };
            let cause = RebalanceCause {
                reason: reason.name().into(),
                member_id: member.into(),
                ..RebalanceCause::default()
            };
            GroupRebalance {
                age_ms,
                members,
                causes: vec![cause],
                ..GroupRebalance::default()
            }
        });
        rebalances.collect()
    }

    #[test]
    fn a_static_member_that_times_out_may_be_slow() {
        let mut history = history("+a ?a +b ?b +c ?c", 0, 1);
        history
            .iter_mut()
            .for_each(|rebalance| rebalance.causes[0].instance_id = "one".into());
        let (_, advice) = culprits(&history)[0].0.explained();
        assert!(advice.contains("max.poll.interval.ms") && !advice.contains("group.instance.id"));
    }

    #[test]
    fn a_member_that_keeps_crashing_right_after_its_join_is_named() {
        for (interval_ms, expected) in [(20_000, Some(Pattern::TimesOut)), (100_000, None)] {
            let mut history = history("+a +b ?a +c ?b", 0, 3);
            for (rebalance, later) in history.iter_mut().rev().zip(0..) {
                (rebalance.age_ms, rebalance.causes[0].timeout_ms) = (later * interval_ms, 45_000);
            }
            assert_eq!(culprits(&history).first().map(|(pattern, _)| *pattern), expected);
        }
    }

    #[test]
    fn members_that_work_for_a_while_before_they_leave_restart_only_occasionally() {
        for (interval_ms, expected) in [(2_000, Pattern::Restarts), (30_000, Pattern::RestartsOccasionally)] {
            let mut history = history("+a -a +b -b +c -c", 0, 1);
            for (rebalance, later) in history.iter_mut().rev().zip(0..) {
                rebalance.age_ms = later * interval_ms;
            }
            assert_eq!(culprits(&history)[0].0, expected);
        }
    }

    #[test]
    fn only_a_client_that_causes_rebalances_again_and_again_is_named() {
        let restarts = "+a -a +b -b +c -c";
        for (case, script, age_ms, members, expected) in [
            ("a deployment", "+a +b +c -a +d -b +e -c +f", 0, 3, None),
            ("a deployment that kills", "+a +b +c ?a +d ?b +e ?c +f", 0, 3, None),
            ("and its rollback", "-a +d -b +e -c +f -d +g -e +h -f +i", 0, 3, None),
            ("one slow poll", "+a !a +b", 0, 1, None),
            ("slow polls", "+a !a +b !b", 0, 0, Some(Pattern::PollsLate)),
            (
                "slow polls without a reason",
                "+a -a ^b -b ^c",
                0,
                1,
                Some(Pattern::PollsLate),
            ),
            ("slow polls long ago", "+a !a +b !b", TIMEOUT_WINDOW_MS + 1, 1, None),
            ("crashes", "+a ?a +b ?b +c ?c", 0, 0, Some(Pattern::TimesOut)),
            ("restarts", restarts, 0, 1, Some(Pattern::Restarts)),
            ("restarts a while ago", restarts, WINDOW_MS + 1, 1, None),
            ("a job that runs alone", restarts, 0, 0, None),
            ("all members find a new topic", "~a ~b ~c ~d ~e", 0, 5, None),
            ("subscriptions", "~a ~a ~a ~a ~a", 0, 1, Some(Pattern::Resubscribes)),
        ] {
            let found = culprits(&history(script, age_ms, members));
            assert_eq!(found.first().map(|(pattern, _)| *pattern), expected, "{case}");
        }
    }
}
