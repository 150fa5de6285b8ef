//! Finds running consumers that make no progress in a partition, and groups that are far behind.

use crate::clients::ClientList;
use crate::cluster::{Cluster, subject};
use crate::consumers::backlogs::{Backlog, is_running};
use crate::consumers::{Group, commits, coordinators};
use crate::finding::{Finding, Severity};
use crate::wording::{count, duration, list};
use ottla_client::client::partitions::TopicPartition;
use ottla_client::client::requests;
use ottla_client::client::responses::classic_assignment;
use ottla_messages::consumer_group_describe_request::ConsumerGroupDescribeRequest;
use ottla_messages::describe_groups_response::GroupRebalance;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// A little more than the default `auto.commit.interval.ms`.
const SECOND_LOOK: Duration = Duration::from_secs(6);
/// A consumer that crashes on a record is hardly ever a member. It shows by joining an empty group this often.
const MIN_RESTARTS: usize = 3;
/// The lag of a group without consumers is reported for this long after its last commit.
const RECENTLY_STOPPED_MS: i64 = 60 * 60_000;

/// A member of a group.
struct Member {
    name: String,
    assigned: BTreeSet<TopicPartition>,
}

pub async fn check(cluster: &Cluster, backlogs: &[Backlog<'_>], clients: &ClientList) -> Vec<Finding> {
    let mut by_group = BTreeMap::<&str, Vec<&Backlog<'_>>>::new();
    for backlog in backlogs {
        by_group.entry(backlog.group.id()).or_default().push(backlog);
    }
    let (mut findings, mut suspects) = (Vec::new(), Vec::new());
    for backlogs in by_group.values() {
        // A consumer that is far behind reads its partitions in turn, and may leave one alone for minutes.
        let is_slow =
            |backlog: &&Backlog<'_>| backlog.stalled_ms.is_none() && backlog.age_ms >= Some(backlog.patience_ms);
        let stuck = Vec::from_iter(backlogs.iter().copied().filter(|backlog| is_stuck(cluster, backlog)));
        if stuck.is_empty() || backlogs.iter().any(is_slow) {
            findings.extend(lagging(cluster, backlogs, clients));
        } else {
            suspects.extend(stuck);
        }
    }
    for stuck in still_stuck(cluster, suspects)
        .await
        .chunk_by(|a, b| a.group.id() == b.group.id())
    {
        findings.extend(describe_group(cluster, stuck, clients).await);
    }
    findings
}

/// Returns true if a record has been waiting for unusually long while the group had consumers.
fn is_stuck(cluster: &Cluster, backlog: &Backlog<'_>) -> bool {
    let group = backlog.group;
    let Some(waiting_ms) = waiting_ms(backlog).filter(|waiting_ms| *waiting_ms >= backlog.patience_ms) else {
        return false;
    };
    if group.rebalances.is_empty() {
        return is_running(cluster, group) && (group.has_members() || others_advanced(backlog));
    }
    let (member_ms, restarts) = membership(&group.rebalances, waiting_ms);
    (group.has_members() && member_ms >= backlog.patience_ms)
        || (restarts >= MIN_RESTARTS && is_running(cluster, group))
}

fn waiting_ms(backlog: &Backlog<'_>) -> Option<i64> {
    Some(backlog.stalled_ms?.min(backlog.age_ms?))
}

/// Returns true if the group has committed since the record of this backlog has been overdue.
fn others_advanced(backlog: &Backlog<'_>) -> bool {
    let overdue_ms = waiting_ms(backlog).map(|waiting_ms| waiting_ms - backlog.patience_ms / 2);
    backlog.group.commit_age_ms() < overdue_ms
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

/// Producers choose the timestamps, so a record may look old although it has just arrived. A healthy consumer commits
/// it within a few seconds.
async fn still_stuck<'a>(cluster: &Cluster, mut suspects: Vec<&'a Backlog<'a>>) -> Vec<&'a Backlog<'a>> {
    if suspects.is_empty() {
        return suspects;
    }
    tokio::time::sleep(SECOND_LOOK.min(cluster.thresholds.grace / 5)).await;
    let mut groups = Vec::from_iter(suspects.iter().map(|backlog| backlog.group));
    groups.dedup_by_key(|group| group.id());
    let current = commits(cluster, &groups).await.unwrap_or_default();
    suspects.retain(|backlog| {
        let commit = current
            .get(backlog.group.id())
            .and_then(|commits| commits.get(backlog.partition));
        commit.is_some_and(|commit| commit.offset == backlog.group.commits[backlog.partition].offset)
    });
    suspects
}

/// Returns one finding for each member that has stuck partitions.
async fn describe_group(cluster: &Cluster, stuck: &[&Backlog<'_>], clients: &ClientList) -> Vec<Finding> {
    let group = stuck[0].group;
    let members = members(cluster, group).await;
    let mut by_owner = BTreeMap::<String, Vec<&Backlog<'_>>>::new();
    for backlog in stuck {
        let owner = match members
            .iter()
            .find(|member| member.assigned.contains(backlog.partition))
        {
            Some(member) => member.name.clone(),
            // The group has offsets of a topic that it no longer subscribes to.
            None if group.listed.group_state == "Stable" && !members.is_empty() => continue,
            None => list(consumers_of(group, clients), 3),
        };
        by_owner.entry(owner).or_default().push(backlog);
    }
    Vec::from_iter(by_owner.iter().map(|(owner, stuck)| describe(cluster, owner, stuck)))
}

fn describe(cluster: &Cluster, owner: &str, stuck: &[&Backlog<'_>]) -> Finding {
    let first = stuck[0];
    let group = first.group;
    let places = stuck
        .iter()
        .map(|backlog| format!("offset {} of {}", backlog.unread.start, backlog.partition));
    let mut evidence = format!(
        "It has stayed at {} for {}, with {} waiting.",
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
    let advice = if stuck.len() == 1 {
        "It may be failing on this record. Fix the application, or stop it and skip the record with `ottla \
         consumer-groups reset-offsets`. To print the record, run:"
    } else {
        "It may be blocked, or may have paused these partitions or stopped committing. Take a thread dump and restart \
         it. To print the first waiting record, run:"
    };
    let (topic, index) = (subject("--topic", &first.partition.topic), first.partition.index);
    let print = format!(
        "consume {topic} --partition {index} --offset {} --max-messages 1",
        first.unread.start
    );
    let culprit = if owner.is_empty() { "a consumer" } else { owner };
    let finding = Finding::warning("stuck consumers", advice, cluster.command(&print));
    finding
        .affecting([format!("{culprit} in group {}", group.id())])
        .with_evidence(evidence)
}

/// Lag is no fault by itself: a group may be catching up, or run only now and then.
fn lagging(cluster: &Cluster, backlogs: &[&Backlog<'_>], clients: &ClientList) -> Option<Finding> {
    let worst = backlogs.iter().max_by_key(|backlog| backlog.age_ms)?;
    let (group, age_ms) = (worst.group, worst.age_ms?);
    let commit_age_ms = group.commit_age_ms()?;
    if age_ms < 2 * worst.patience_ms || (!group.has_members() && commit_age_ms > RECENTLY_STOPPED_MS) {
        return None;
    }
    let lag = count(backlogs.iter().map(|backlog| backlog.lag()).sum::<i64>(), "record");
    let mut evidence = format!(
        "It is {lag} behind, and the oldest is {} old ({}).",
        duration(age_ms),
        worst.partition
    );
    let consumers = consumers_of(group, clients);
    let advice = if is_running(cluster, group) {
        if !consumers.is_empty() {
            evidence += &format!(" It is read by {}.", list(consumers, 3));
        }
        "If the lag keeps growing, the consumers are too slow. Add consumers, or speed them up. To watch it, run:"
    } else {
        evidence += &format!(
            " It has no consumers, and last committed {} ago.",
            duration(commit_age_ms)
        );
        "If the group should be running, start its consumers. To see its offsets, run:"
    };
    let finding = Finding::new(Severity::Info, "lagging groups", advice).affecting([format!("group {}", group.id())]);
    Some(
        finding
            .with_evidence(evidence)
            .with_command(group.command(cluster, "describe", "")),
    )
}

fn consumers_of(group: &Group, clients: &ClientList) -> Vec<String> {
    clients.names(|client| client.groups.iter().any(|id| id == group.id()))
}

/// Returns no members for a streams group, whose assignment consists of tasks.
async fn members(cluster: &Cluster, group: &Group) -> Vec<Member> {
    let member = |client_id: &str, host: &str, topics: Vec<(&str, &[i32])>| {
        // A client has written the assignment of a classic group, so it may name any number of partitions.
        let is_assigned = |partition: &&TopicPartition| {
            topics
                .iter()
                .any(|(topic, indexes)| *topic == partition.topic && indexes.contains(&partition.index))
        };
        Member {
            name: format!("client {client_id} at {}", host.trim_start_matches('/')),
            assigned: group.commits.keys().filter(is_assigned).cloned().collect(),
        }
    };
    let coordinator = coordinators(cluster, &[group]);
    if group.listed.group_type.eq_ignore_ascii_case("consumer") {
        let request = |_| ConsumerGroupDescribeRequest {
            group_ids: vec![group.id().into()],
            include_authorized_operations: false,
        };
        let answers = cluster.ask_each(&coordinator, request).await.into_iter();
        let groups = answers.flat_map(|(_, answer)| answer.unwrap_or_default().groups);
        return Vec::from_iter(groups.flat_map(|group| group.members).map(|described| {
            let topics = described.assignment.topic_partitions.iter();
            let topics = topics.map(|topic| (topic.topic_name.as_str(), &topic.partitions[..]));
            member(&described.client_id, &described.client_host, topics.collect())
        }));
    }
    let answers = cluster
        .ask_each(&coordinator, |_| requests::describe_group(group.id()))
        .await
        .into_iter();
    let groups = answers.flat_map(|(_, answer)| answer.unwrap_or_default().groups);
    Vec::from_iter(groups.flat_map(|group| group.members).map(|described| {
        let topics = classic_assignment(&described);
        let topics = topics.iter().map(|topic| (topic.topic.as_str(), &topic.partitions[..]));
        member(&described.client_id, &described.client_host, topics.collect())
    }))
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
