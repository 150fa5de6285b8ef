//! Finds groups whose unread records were deleted, or soon will be.
//!
//! While a group is stopped, its committed offset shows the loss. Once it runs again, it resets that offset, and only
//! the partition's leader remembers that it asked for deleted records.

use crate::clients::{ClientList, name_of};
use crate::cluster::{Cluster, TopicConfigs, argument};
use crate::consumers::backlogs::Backlog;
use crate::consumers::{Consumers, Group};
use crate::finding::Finding;
use crate::wording::{count, duration, list};
use ottla_client::client::partitions::TopicPartition;
use ottla_client::client::requests::describe_log_dirs;
use ottla_client::client::responses::ByPartition;
use ottla_types::Offset;
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

const RETENTION_MS: &str = "retention.ms";
const RETENTION_BYTES: &str = "retention.bytes";
const CLEANUP_POLICY: &str = "cleanup.policy";
/// A loss is reported for this long after the consumer has skipped the records.
const RECENT_LOSS_MS: i64 = 15 * 60_000;
/// Records are at risk once they have used up this much of their retention.
const RISKY_PERCENT: i64 = 75;
/// If their group is not reading them, they are also at risk this long before they expire.
const WARNING_TIME_MS: i64 = 15 * 60_000;

/// The deleted records of one group in one topic.
#[derive(Default)]
struct Loss {
    ranges: BTreeMap<i32, Range<Offset>>,
    /// The clients that have asked for them.
    clients: BTreeSet<String>,
}

pub async fn check(
    cluster: &Cluster,
    consumers: &Consumers,
    backlogs: &[Backlog<'_>],
    clients: &ClientList,
) -> Vec<Finding> {
    let losses = losses(cluster, consumers, clients);
    let mut measured = Vec::from_iter(backlogs.iter().filter(|backlog| backlog.age_ms.is_some()));
    measured.retain(|backlog| !losses.contains_key(&(backlog.group.id(), backlog.partition.topic.as_str())));
    let topics = measured.iter().map(|backlog| backlog.partition.topic.as_str());
    let topics = BTreeSet::from_iter(topics.chain(losses.keys().map(|(_, topic)| *topic)));
    // If the user may not read the configs, the check of throttles says so.
    let keys = [RETENTION_MS, RETENTION_BYTES, CLEANUP_POLICY];
    let configs = cluster
        .topic_configs(topics.into_iter().collect(), &keys)
        .await
        .unwrap_or_default();
    let mut findings = Vec::from_iter(
        losses
            .iter()
            .map(|((_, topic), (group, loss))| describe_loss(cluster, group, topic, loss, configs.get(*topic))),
    );
    let expiring = |backlog: &Backlog<'_>| {
        let configs = configs.get(&backlog.partition.topic)?;
        configs.text(CLEANUP_POLICY)?.contains("delete").then_some(configs)
    };
    let has_size_limit =
        |backlog: &&&Backlog<'_>| expiring(backlog).and_then(|configs| configs.number(RETENTION_BYTES)) >= Some(0);
    let sizes = sizes(
        cluster,
        measured
            .iter()
            .filter(has_size_limit)
            .map(|backlog| backlog.partition)
            .collect(),
    )
    .await;
    let mut reported = BTreeSet::new();
    for backlog in measured {
        let risk = expiring(backlog).and_then(|configs| risk(cluster, backlog, configs, sizes.get(backlog.partition)));
        findings.extend(risk.filter(|_| reported.insert((backlog.group.id(), &backlog.partition.topic))));
    }
    findings
}

/// Returns the losses by group id and topic.
fn losses<'a>(
    cluster: &'a Cluster,
    consumers: &'a Consumers,
    clients: &'a ClientList,
) -> BTreeMap<(&'a str, &'a str), (&'a Group, Loss)> {
    let mut losses = BTreeMap::new();
    let mut add = |group: &'a Group, topic: &'a str, index, range: Range<Offset>, client: Option<String>| {
        // A single offset may have been a transaction marker, which consumers do not commit past.
        if range.end - range.start > 1 {
            let (_, loss) = losses.entry((group.id(), topic)).or_insert((group, Loss::default()));
            loss.ranges.insert(index, range);
            loss.clients.extend(client);
        }
    };
    for group in &consumers.groups {
        for (partition, commit) in &group.commits {
            // A running consumer may have read further than it has committed.
            let is_advancing = commit
                .progress
                .as_ref()
                .is_none_or(|progress| progress.unchanged_ms < cluster.grace_ms());
            if let Some(&start) = consumers
                .starts
                .get(partition)
                .filter(|_| !(group.has_members() && is_advancing))
            {
                add(group, &partition.topic, partition.index, commit.offset..start, None);
            }
        }
    }
    let groups = BTreeMap::from_iter(consumers.groups.iter().map(|group| (group.id(), group)));
    for (client, event) in clients.events() {
        let Some(deleted) = event
            .deleted
            .as_ref()
            .filter(|_| event.occurrences.last_age_ms < RECENT_LOSS_MS)
        else {
            continue;
        };
        let reads_topic = |group: &&&Group| group.commits.keys().any(|partition| partition.topic == event.topic);
        for group in clients
            .groups_of(client)
            .iter()
            .filter_map(|id| groups.get(id))
            .filter(reads_topic)
        {
            let range = deleted.fetch_offset..deleted.log_start_offset;
            add(group, &event.topic, deleted.partition, range, Some(name_of(client)));
        }
    }
    losses
}

fn describe_loss(
    cluster: &Cluster,
    group: &Group,
    topic: &str,
    loss: &Loss,
    configs: Option<&TopicConfigs>,
) -> Finding {
    let ranges = loss.ranges.iter();
    let places = ranges.map(|(index, range)| format!("{} to {} of {topic}-{index}", range.start, range.end - 1));
    let records = loss
        .ranges
        .values()
        .map(|range| range.end - range.start)
        .fold(0, i64::saturating_add);
    let (records, places) = (count(records, "record"), list(places, 3));
    let mut evidence = format!("At least {records} were deleted before the group read them: offsets {places}.");
    let limits = [RETENTION_MS, RETENTION_BYTES].into_iter().filter_map(|key| {
        let limit = configs?.number(key).filter(|limit| *limit >= 0)?;
        Some(format!("{key}={limit}"))
    });
    let limits = list(limits, 2);
    if !limits.is_empty() {
        evidence += &format!(" The topic has {limits}.");
    }
    let topic = argument("--topic", topic);
    let (advice, command) = if loss.clients.is_empty() && !group.has_members() {
        let advice = "Raise the retention to cover the group's longest downtime, or delete the group if it is unused. \
                      To let it continue with the oldest remaining records, start it with auto.offset.reset=earliest. \
                      To see its offsets, run:";
        (advice, group.command(cluster, "describe", ""))
    } else {
        if !loss.clients.is_empty() {
            evidence += &format!(" They were requested by {}.", list(&loss.clients, 3));
        }
        let advice = "Raise the retention to cover the group's longest downtime and lag, or speed up its consumers. With \
             auto.offset.reset=latest, they have also skipped the records that were left. To see the topic's \
             configs, run:";
        (advice, cluster.command(&format!("configs describe {topic}")))
    };
    let finding = Finding::warning("unread records deleted", advice, command);
    finding
        .affecting([format!("group {}", group.id())])
        .with_evidence(evidence)
}

/// Returns a finding if the first unread record is about to expire. `size` is the size of the log in bytes.
fn risk(cluster: &Cluster, backlog: &Backlog<'_>, configs: &TopicConfigs, size: Option<&i64>) -> Option<Finding> {
    let age_ms = backlog.age_ms?;
    let limit = |key| configs.number(key).filter(|limit| *limit >= 0);
    let is_risky = |used: i64, limit: i64| i128::from(used) * 100 >= i128::from(limit) * i128::from(RISKY_PERCENT);
    let is_unattended =
        (backlog.stalled_ms.is_some() || !backlog.group.is_running(cluster)) && age_ms >= cluster.grace_ms();
    let is_expiring = |limit: &i64| is_risky(age_ms, *limit) || (is_unattended && limit - age_ms < WARNING_TIME_MS);
    let unread_bytes = size.map_or(0, |size| size / 100 * backlog.unread_percent());
    let (key, limit, danger) = if let Some(limit) = limit(RETENTION_MS).filter(is_expiring) {
        let when = if age_ms < limit {
            format!("in {}", duration(limit - age_ms))
        } else {
            "at any moment".to_owned()
        };
        (
            RETENTION_MS,
            limit,
            format!("The oldest is {} old, and can be deleted {when}", duration(age_ms)),
        )
    } else {
        let limit = limit(RETENTION_BYTES).filter(|limit| is_unattended && is_risky(unread_bytes, *limit))?;
        (
            RETENTION_BYTES,
            limit,
            format!("They take about {unread_bytes} bytes, close to the limit"),
        )
    };
    let (partition, unread) = (backlog.partition, count(backlog.lag(), "unread record"));
    let evidence = format!("It has {unread} in {partition}. {danger} ({key}={limit}).");
    let raised = if key == RETENTION_MS {
        limit.max(age_ms).saturating_mul(2).max(86_400_000)
    } else {
        limit.saturating_mul(4)
    };
    let command = format!(
        "configs alter {} --add-config {key}={raised}",
        argument("--topic", &partition.topic)
    );
    let advice =
        "Start or speed up its consumers, or delete the group if it is unused. To keep the records longer, run:";
    let finding = Finding::warning("unread records about to expire", advice, cluster.command(&command));
    Some(
        finding
            .affecting([format!("group {}", backlog.group.id())])
            .with_evidence(evidence),
    )
}

/// Returns the sizes of these logs on their leaders.
async fn sizes(cluster: &Cluster, partitions: BTreeSet<&TopicPartition>) -> BTreeMap<TopicPartition, i64> {
    let mut leaders = cluster.reachable.clone();
    leaders.retain(|id, _| {
        partitions
            .iter()
            .any(|partition| cluster.leader_of(partition) == Some(*id))
    });
    let led_by = |id| {
        partitions
            .iter()
            .copied()
            .filter(move |partition| cluster.leader_of(partition) == Some(id))
    };
    let answers = cluster
        .ask_each(&leaders, |id| describe_log_dirs(led_by(id)))
        .await
        .into_iter();
    let dirs = answers.flat_map(|(_, answer)| answer.unwrap_or_default().results);
    dirs.flat_map(ByPartition::by_partition)
        .map(|(partition, log)| (partition, log.partition_size))
        .collect()
}
