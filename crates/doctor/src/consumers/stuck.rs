//! Finds running consumers that make no progress in a partition, and groups that are far behind.

use crate::clients::ClientList;
use crate::cluster::{Cluster, subject};
use crate::consumers::Group;
use crate::consumers::backlogs::Backlog;
use crate::consumers::owners::Member;
use crate::finding::{Finding, Severity};
use crate::wording::{count, duration, list};
use ottla_messages::describe_groups_response::GroupRebalance;
use std::collections::BTreeMap;

/// A consumer that crashes on a record is hardly ever a member. It shows by joining an empty group this often.
const MIN_RESTARTS: usize = 3;
/// How many grace periods a consumer may spend on one batch. This matches the default `max.poll.interval.ms`.
const GRACE_PERIODS_PER_POLL: i64 = 10;
/// The lag of a group without consumers is reported for this long after its last commit.
const RECENTLY_STOPPED_MS: i64 = 60 * 60_000;

/// Checks the backlogs of one group.
pub fn check(cluster: &Cluster, backlogs: &[Backlog<'_>], clients: &ClientList) -> Vec<Finding> {
    // A consumer that is far behind reads its partitions in turn, and may leave one alone for minutes.
    let is_slow = |backlog: &Backlog<'_>| backlog.stalled_ms.is_none() && backlog.is_late();
    let mut by_owner = BTreeMap::<Option<&Member>, Vec<&Backlog<'_>>>::new();
    if !backlogs.iter().any(is_slow) {
        for backlog in backlogs.iter().filter(|backlog| is_stuck(cluster, backlog, clients)) {
            by_owner
                .entry(backlog.group.owner_of(backlog.partition))
                .or_default()
                .push(backlog);
        }
    }
    if by_owner.is_empty() {
        return Vec::from_iter(lagging(cluster, backlogs, clients));
    }
    Vec::from_iter(
        by_owner
            .into_iter()
            .map(|(owner, stuck)| describe(cluster, owner, &stuck, clients)),
    )
}

/// Returns true if a record has been waiting for unusually long while the group had consumers.
fn is_stuck(cluster: &Cluster, backlog: &Backlog<'_>, clients: &ClientList) -> bool {
    let group = backlog.group;
    let Some(waiting_ms) = waiting_ms(backlog).filter(|waiting_ms| *waiting_ms >= backlog.patience_ms) else {
        return false;
    };
    let (member_ms, restarts) = match &group.rebalances[..] {
        [] => (waiting_ms, 0),
        history => membership(history, waiting_ms),
    };
    if restarts >= MIN_RESTARTS {
        return group.is_running(cluster);
    }
    // A consumer that assigns partitions itself is no member, and shows only by its commits.
    if !group.has_members() {
        return group.rebalances.is_empty() && keeps_committing(backlog, None);
    }
    // Most libraries commit only when they poll, so a consumer that works through a large batch commits nothing.
    let owner = group.owner_of(backlog.partition);
    let commits_in_background = owner.is_some_and(|owner| clients.uses_librdkafka(&owner.client_id, &owner.address));
    let is_polling = commits_in_background || keeps_committing(backlog, owner);
    let limit_ms = if is_polling {
        0
    } else {
        GRACE_PERIODS_PER_POLL * cluster.grace_ms()
    };
    !group.is_rebalancing() && member_ms >= backlog.patience_ms.max(limit_ms)
}

fn waiting_ms(backlog: &Backlog<'_>) -> Option<i64> {
    Some(backlog.stalled_ms?.min(backlog.age_ms?))
}

/// Returns true if the owner of a backlog has recently committed twice, in any of its partitions.
fn keeps_committing(backlog: &Backlog<'_>, owner: Option<&Member>) -> bool {
    let group = backlog.group;
    let own = group
        .commits
        .iter()
        .filter(|(partition, _)| group.owner_of(partition) == owner);
    own.filter_map(|(_, commit)| commit.progress.as_ref()).any(|progress| {
        let interval_ms = i64::from(progress.commit_interval_ms);
        interval_ms >= 0 && progress.commit_age_ms + interval_ms < backlog.patience_ms
    })
}

/// Returns for how long the group had members within the last `window_ms`, and how often it got its first member.
fn membership(history: &[GroupRebalance], window_ms: i64) -> (i64, usize) {
    let (mut member_ms, mut restarts, mut was_empty) = (0, 0, false);
    let ends = history.iter().skip(1).map(|next| next.age_ms).chain([0]);
    for (rebalance, end_ms) in history.iter().zip(ends) {
        if rebalance.members > 0 {
            member_ms += (rebalance.age_ms.min(window_ms) - end_ms).max(0);
            restarts += usize::from(was_empty && rebalance.age_ms <= window_ms);
        }
        was_empty = rebalance.members == 0;
    }
    (member_ms, restarts)
}

fn describe(cluster: &Cluster, owner: Option<&Member>, stuck: &[&Backlog<'_>], clients: &ClientList) -> Finding {
    let (first, group) = (stuck[0], stuck[0].group);
    let places = stuck.iter().map(|Backlog { partition, unread, .. }| {
        let remark = if group.commits.contains_key(partition) {
            ""
        } else {
            " (nothing committed)"
        };
        format!("offset {} of {partition}{remark}", unread.start)
    });
    let mut evidence = format!(
        "It has not got past {} for {}, with {} waiting.",
        list(places, 3),
        duration(
            stuck
                .iter()
                .filter_map(|backlog| waiting_ms(backlog))
                .min()
                .unwrap_or(0)
        ),
        count(stuck.iter().map(|backlog| backlog.lag()).sum::<i64>(), "record")
    );
    let mut progress = group.commits.values().filter_map(|commit| commit.progress.as_ref());
    if progress.any(|progress| progress.unchanged_ms < first.patience_ms) {
        evidence += " Other partitions of the group advance.";
    }
    let advice = "Check its log and a thread dump: it may be failing or crashing on a record, be blocked, or have \
                  paused the partition. To print the first waiting record, run:";
    let (topic, index, offset) = (
        subject("--topic", &first.partition.topic),
        first.partition.index,
        first.unread.start,
    );
    let print = format!("consume {topic} --partition {index} --offset {offset} --max-messages 1");
    let culprit = match owner {
        Some(owner) => owner.to_string(),
        None => list(consumers_of(group, clients), 3),
    };
    let culprit = if culprit.is_empty() { "a consumer" } else { &culprit };
    let finding = Finding::warning("stuck consumers", advice, cluster.command(&print));
    finding
        .affecting([format!("{culprit} in group {}", group.id())])
        .with_evidence(evidence)
}

/// Lag is no fault by itself: a group may be catching up, or run only now and then.
fn lagging(cluster: &Cluster, backlogs: &[Backlog<'_>], clients: &ClientList) -> Option<Finding> {
    let worst = backlogs.iter().max_by_key(|backlog| backlog.age_ms)?;
    let (group, age_ms) = (worst.group, worst.age_ms?);
    let commit_age_ms = group.commit_age_ms()?;
    if age_ms < worst.patience_ms || (!group.has_members() && commit_age_ms > RECENTLY_STOPPED_MS) {
        return None;
    }
    let total_lag = backlogs.iter().map(Backlog::lag).sum::<i64>();
    let lag = count(total_lag, "record");
    let mut evidence = format!(
        "It is {lag} behind, and the oldest is {} old ({}).",
        duration(age_ms),
        worst.partition
    );
    // If most of the lag is in one partition, the other members are not at fault.
    let owner = group
        .owner_of(worst.partition)
        .filter(|_| worst.lag() > total_lag - total_lag / 10);
    let consumers = owner.map_or_else(|| list(consumers_of(group, clients), 3), Member::to_string);
    let advice = if !group.is_running(cluster) {
        evidence += &format!(
            " It has no consumers, and last committed {} ago.",
            duration(commit_age_ms)
        );
        "If the group should be running, start its consumers. To see its offsets, run:"
    } else if group.is_rebalancing() {
        "The group is rebalancing, and reads little meanwhile. To see its offsets, run:"
    } else {
        evidence += &trend(worst, age_ms, commit_age_ms);
        "Unless this is a passing burst, speed up the consumers, or add some. To watch the lag, run:"
    };
    if !consumers.is_empty() {
        evidence += &format!(" The records are waiting for {consumers}.");
    }
    let finding = Finding::new(Severity::Info, "lagging groups", advice).affecting([format!("group {}", group.id())]);
    Some(
        finding
            .with_evidence(evidence)
            .with_command(group.command(cluster, "describe", "")),
    )
}

/// Says why a running group is behind.
fn trend(worst: &Backlog<'_>, age_ms: i64, commit_age_ms: i64) -> String {
    let history = &worst.group.rebalances;
    if commit_age_ms >= worst.patience_ms {
        format!(" Its consumers have committed nothing for {}.", duration(commit_age_ms))
    } else if history.is_empty() || membership(history, age_ms).0 >= age_ms {
        " Its consumers were running all that time, but are slower than the producers.".to_owned()
    } else {
        " Its consumers are catching up with records from before they started.".to_owned()
    }
}

fn consumers_of(group: &Group, clients: &ClientList) -> Vec<String> {
    clients.names(|client| client.groups.iter().any(|id| id == group.id()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_time_with_members_counts_against_a_group() {
        for (case, history, expected) in [
            ("a member all along", &[(900, 1)][..], (100, 0)),
            (
                "a consumer that has just started on an old backlog",
                &[(900, 1), (800, 0), (5, 1)],
                (5, 1),
            ),
            (
                "three consumers that have just started",
                &[(5, 1), (4, 2), (3, 3)],
                (5, 0),
            ),
            (
                "a crash loop",
                &[(90, 0), (60, 1), (59, 0), (40, 1), (39, 0), (20, 1), (19, 0)],
                (3, 3),
            ),
        ] {
            let history = history.iter().map(|&(age_ms, members)| GroupRebalance {
                age_ms,
                members,
                ..GroupRebalance::default()
            });
            assert_eq!(membership(&Vec::from_iter(history), 100), expected, "{case}");
        }
    }
}
