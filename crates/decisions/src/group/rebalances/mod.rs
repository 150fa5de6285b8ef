//! Follows the rebalances of all kinds of groups, to tell operators why they happen. No decision depends on this.
//!
//! A rebalance begins with its first cause, and collects further ones until every member has its assignment. A classic
//! group notes its causes in the context, and `records.rs` finds those of the other groups. Completed rebalances go to
//! `history.rs`. Nothing of this is stored, so loading a log yields no events.

mod cause;
mod history;
mod records;
#[cfg(test)]
mod tests;

pub use cause::{Cause, MemberSummary, Reason, Trigger};
pub use history::Rebalance;

use crate::group::context::CommandContext;
use crate::group::groups::Group;
use crate::group::rebalances::history::Histories;
use crate::group::records::Record;
use crate::group::summary::GroupKind;
use crate::group::{Event, Groups, Timer};
use compact_str::CompactString;
use ottla_messages::describe_groups_response::{AwaitedMember, GroupRebalance};
use ottla_types::clock::Uptime;
use std::collections::BTreeMap;

/// The members of a group are checked this long after one has made a step, so that many steps share one check.
const CHECK_AFTER_MS: i64 = 20;
/// A rebalance is reported as slow after `ottla.group.rebalance.warning.ms`, and then at this interval.
const SLOW_INTERVAL_MS: i64 = 300_000;
/// A group whose members keep timing out may never complete a rebalance, so their timeouts count as rebalances. Those
/// within this time count once, because one outage can take many members.
const RECOUNT_AFTER_MS: i64 = 10_000;

/// What a command or timer has found out about rebalances.
#[derive(Default)]
pub struct Notes {
    pub trigger: Trigger,
    /// The group in which something has happened.
    pub group: Option<CompactString>,
    causes: Vec<Cause>,
}

impl CommandContext<'_> {
    /// Notes a change that starts a rebalance, or becomes part of the current one.
    pub(in crate::group) fn cause(&mut self, group: &CompactString, reason: Reason, member: MemberSummary) {
        self.notes.group.get_or_insert_with(|| group.clone());
        let cause = self.notes.trigger.cause(reason, member, self.world.uptime);
        self.notes.causes.push(cause);
    }

    /// Notes that the current command or timer removes a member.
    pub(in crate::group) fn departure(&mut self, group: &CompactString, member: MemberSummary) {
        self.cause(group, self.notes.trigger.departure, member);
    }
}

/// A rebalance with its group, for the log.
#[derive(Clone, Debug, PartialEq)]
pub struct RebalanceReport {
    pub group: CompactString,
    pub kind: GroupKind,
    /// That of a classic group, such as `consumer` or `connect`.
    pub protocol_type: Option<CompactString>,
    pub rebalance: Rebalance,
}

/// The rebalances of all groups of a coordinator.
#[derive(Default)]
pub struct Rebalances {
    /// At most one for each group.
    running: BTreeMap<CompactString, Running>,
    past: Histories,
}

/// A rebalance that is not complete. Its duration reaches until the last step of a member.
struct Running {
    rebalance: Rebalance,
    /// Whether the timer is set to check the last step.
    is_unchecked: bool,
    slow_at: Uptime,
    counted_at: Uptime,
}

impl Rebalances {
    fn of(&self, group: &str) -> impl DoubleEndedIterator<Item = &Rebalance> {
        let running = self.running.get(group).map(|running| &running.rebalance);
        self.past.of(group).chain(running)
    }

    /// Whether a client that joins has left before without a reason, after enough time to exceed its poll interval.
    fn has_returned(&self, group: &str, joined: &Cause) -> bool {
        let newest_first = self.of(group).rev().flat_map(|rebalance| rebalance.causes.iter().rev());
        let mut own = newest_first.filter(|cause| cause.is_of_same_client(joined));
        let Some(left) = own.next() else {
            return false;
        };
        let arrival = own.find(|cause| matches!(cause.reason, Reason::Joined | Reason::Returned));
        // The interval begins with the last poll, which may be a little before the join.
        let min_stay_ms = i64::from(left.member.rebalance_timeout_ms) / 2;
        let has_stayed = arrival.is_none_or(|arrival| left.at - arrival.at >= min_stay_ms);
        // Members of share groups do not tell their interval.
        left.reason == Reason::Left && left.client_reason.is_empty() && has_stayed && min_stay_ms > 0
    }

    fn add(&mut self, context: &mut CommandContext<'_>, group: &CompactString, mut cause: Cause) {
        let now = context.world.uptime;
        if cause.reason == Reason::Joined && self.has_returned(group, &cause) {
            // If its departure is part of the running rebalance, that gets the better explanation.
            let running = self.running.get_mut(group).into_iter();
            let mut causes = running.flat_map(|running| running.rebalance.causes.iter_mut().rev());
            match causes.find(|earlier| earlier.is_of_same_client(&cause)) {
                Some(departure) => departure.reason = Reason::Returned,
                None => cause.reason = Reason::Returned,
            }
        }
        let Some(running) = self.running.get_mut(group) else {
            let rebalance = Rebalance {
                began: now,
                duration_ms: 0,
                epoch: 0,
                members: 0,
                causes: vec![cause],
                other_causes: 0,
            };
            let running = Running {
                rebalance,
                is_unchecked: false,
                slow_at: now + i64::from(context.world.config.rebalance_warning_ms()),
                counted_at: now,
            };
            self.running.insert(group.clone(), running);
            return;
        };
        if cause.reason.is_timeout() {
            context
                .decision
                .events
                .push(Event::DroppedOut(group.clone(), cause.clone()));
            if now - running.counted_at >= RECOUNT_AFTER_MS {
                running.counted_at = now;
                self.past.count(group, None);
            }
        }
        running.rebalance.add(cause);
    }
}

impl Groups {
    /// Call this at the end of each decision, before its records are applied.
    pub(in crate::group) fn follow_rebalances(&mut self, context: &mut CommandContext<'_>) {
        let written = || context.decision.records.iter().find_map(records::subject).cloned();
        let Some(id) = context.notes.group.clone().or_else(written) else {
            return;
        };
        let becomes_empty = self.find_causes(context, &id);
        let causes = std::mem::take(&mut context.notes).causes;
        // A classic group has changed already. The others are still as the last decision has left them.
        let is_classic = self.classic(&id).is_some();
        let is_unchecked = self
            .rebalances
            .running
            .get(&id)
            .is_some_and(|running| running.is_unchecked);
        if !is_classic && is_unchecked && !causes.is_empty() {
            self.complete_if_settled(context, &id);
        }
        for cause in causes {
            self.rebalances.add(context, &id, cause);
        }
        let Some(running) = self.rebalances.running.get_mut(&id) else {
            return;
        };
        running.rebalance.duration_ms = context.world.uptime - running.rebalance.began;
        if !std::mem::replace(&mut running.is_unchecked, true) {
            context.set_timer(Timer::Rebalance(id.clone()), CHECK_AFTER_MS);
        }
        if is_classic {
            self.complete_if_settled(context, &id);
        } else if becomes_empty && let Some(mut report) = self.report(&id) {
            // The group may be deleted before the timer would look at it.
            report.rebalance.members = 0;
            report.rebalance.epoch = report.rebalance.epoch.saturating_add(1);
            self.complete(context, report);
        }
    }

    /// Handles `Timer::Rebalance`.
    pub(in crate::group) fn check_rebalance(&mut self, context: &mut CommandContext<'_>, id: &CompactString) {
        self.complete_if_settled(context, id);
        let now = context.world.uptime;
        let Some(running) = self.rebalances.running.get_mut(id) else {
            return;
        };
        running.is_unchecked = false;
        let is_slow = now >= running.slow_at;
        if is_slow {
            running.slow_at = now + SLOW_INTERVAL_MS;
        }
        context.set_timer(Timer::Rebalance(id.clone()), running.slow_at - now);
        if is_slow && let Some(mut report) = self.report(id) {
            report.rebalance.duration_ms = now - report.rebalance.began;
            let awaited = self.groups.get(id).and_then(Group::awaited_member);
            context.decision.events.push(Event::SlowRebalance(report, awaited));
        }
    }

    fn complete_if_settled(&mut self, context: &mut CommandContext<'_>, id: &CompactString) {
        if self.groups.get(id).is_some_and(Group::is_settled)
            && let Some(report) = self.report(id)
        {
            self.complete(context, report);
        }
    }

    fn complete(&mut self, context: &mut CommandContext<'_>, report: RebalanceReport) {
        self.rebalances.running.remove(&report.group);
        self.rebalances
            .past
            .count(&report.group, Some(report.rebalance.clone()));
        context.stop_timer(Timer::Rebalance(report.group.clone()));
        context.decision.events.push(Event::Rebalanced(report));
    }

    /// Call this after a record was applied. A group that only changes its protocol keeps its history.
    pub(in crate::group) fn forget_rebalances_if_deleted(&mut self, record: &Record) {
        let id = match record {
            Record::ClassicGroup(key, None) => &key.group,
            Record::ConsumerGroup(key, None) => &key.group_id,
            Record::ShareGroup(key, None) => &key.group_id,
            Record::StreamsGroup(key, None) => &key.group_id,
            _ => return,
        };
        if !self.groups.contains_key(id) {
            self.rebalances.running.remove(id);
            self.rebalances.past.forget(id);
        }
    }

    /// The running rebalance of a group, with the group's present epoch and size.
    fn report(&self, id: &str) -> Option<RebalanceReport> {
        let running = self.rebalances.running.get(id)?;
        let summary = self.groups.get(id)?.summary();
        Some(RebalanceReport {
            group: id.into(),
            kind: summary.kind,
            protocol_type: self.classic(id).map(|group| group.protocol_type().into()),
            rebalance: Rebalance {
                epoch: summary.epoch,
                members: summary.members,
                ..running.rebalance.clone()
            },
        })
    }

    /// The last rebalances of a group, the oldest first. The last one may still be running.
    pub(in crate::group) fn describe_rebalances(&self, now: Uptime, id: &str) -> Vec<GroupRebalance> {
        let past = self.rebalances.past.of(id).map(|past| past.described(now, true));
        let running = self.report(id).map(|report| {
            let awaited = self.groups.get(id).and_then(Group::awaited_member);
            GroupRebalance {
                awaited: awaited.map(|member| AwaitedMember {
                    client_id: member.client_id,
                    client_host: member.host,
                }),
                ..report.rebalance.described(now, false)
            }
        });
        past.chain(running).collect()
    }

    /// How often each group has rebalanced, as long as it has a history.
    pub fn rebalance_totals(&self) -> impl Iterator<Item = (&str, u64)> {
        self.rebalances.past.totals()
    }
}
