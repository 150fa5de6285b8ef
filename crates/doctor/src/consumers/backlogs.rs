//! Measures what the groups have not read yet.
//!
//! Lag in offsets says little: transaction markers and aborted records are never committed past, and a million records
//! may be a second of traffic. What counts is the age of the first unread record. That takes a fetch, so it is looked
//! up only for the partitions that are most likely to have a problem.

use crate::cluster::{Cluster, Offsets};
use crate::consumers::{Consumers, Group, commits};
use crate::transactions::Transactions;
use ottla_client::client::failure::ClientError;
use ottla_client::client::partitions::{LATEST, TopicPartition};
use ottla_search::first_unread_time;
use ottla_types::{ErrorCode, Offset};
use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::time::Duration;

/// Limit for the fetches of stalled partitions, for those of other running groups, and for those of stopped groups.
const MAX_FETCHES: usize = 50;
/// Limit for the groups whose partitions without a committed offset are examined. Each takes a request.
const MAX_GROUPS_WITH_MISSING_COMMITS: usize = 20;
/// A consumer counts as stalled after this many of its usual commit intervals, but within `MAX_PATIENCE_MS`.
const MISSED_COMMITS: i64 = 3;
const MAX_PATIENCE_MS: i64 = 15 * 60_000;
/// A little more than the default `auto.commit.interval.ms`.
const SECOND_LOOK: Duration = Duration::from_secs(6);

/// The unread records of one group in one partition.
pub struct Backlog<'a> {
    pub group: &'a Group,
    pub partition: &'a TopicPartition,
    /// These offsets end before the first open transaction, which a consumer may be waiting for.
    pub unread: Range<Offset>,
    /// The number of offsets in the log.
    pub retained: i64,
    /// How long the group has made no progress, if that is unusually long for it.
    pub stalled_ms: Option<i64>,
    /// How long the group may take to commit a record.
    pub patience_ms: i64,
    /// The age of the first unread record. `None` if there is none, or if it was not looked up.
    pub age_ms: Option<i64>,
}

impl Backlog<'_> {
    pub fn lag(&self) -> i64 {
        self.unread.end - self.unread.start
    }

    /// Returns true if the first unread record has waited for longer than the group may take.
    pub fn is_late(&self) -> bool {
        self.age_ms >= Some(self.patience_ms)
    }

    /// Returns the unread share of the log.
    pub fn unread_percent(&self) -> i64 {
        self.lag().saturating_mul(100) / self.retained.max(1)
    }
}

/// Returns the backlogs, sorted by group. Also returns why some of their ages are unknown, if a fetch has failed.
pub async fn measure<'a>(
    cluster: &Cluster,
    consumers: &'a Consumers,
    transactions: Option<&Transactions>,
) -> (Vec<Backlog<'a>>, Option<ClientError>) {
    let groups = consumers.groups.iter();
    let partitions = groups.flat_map(|group| group.commits.keys().chain(group.owners.keys()));
    let ends = cluster.offsets(BTreeSet::from_iter(partitions), LATEST).await;
    let (mut backlogs, mut lookups) = (Vec::new(), 0..MAX_GROUPS_WITH_MISSING_COMMITS);
    for group in &consumers.groups {
        let patience_ms = patience_ms(group, cluster.grace_ms());
        let mut positions = Vec::from_iter(group.commits.iter().map(|(partition, commit)| {
            let unchanged_ms = commit.progress.as_ref().map(|progress| progress.unchanged_ms);
            (partition, commit.offset, unchanged_ms)
        }));
        let uncommitted = uncommitted(group, &consumers.starts, &ends);
        if !uncommitted.is_empty() && lookups.next().is_some() {
            // Wherever a consumer has started, it must read the records that arrived after its assignment.
            let assigned_ms = group
                .rebalances
                .last()
                .map_or(2 * patience_ms, |last| last.age_ms - last.duration_ms);
            let first = cluster
                .offsets(uncommitted.iter().copied(), cluster.now() - assigned_ms)
                .await;
            let found = uncommitted
                .into_iter()
                .filter_map(|partition| Some((partition, *first.get(partition)?)));
            positions.extend(found.map(|(partition, offset)| (partition, offset, Some(assigned_ms))));
        }
        for (partition, offset, unchanged_ms) in positions {
            let (Some(&start), Some(&end)) = (consumers.starts.get(partition), ends.get(partition)) else {
                continue;
            };
            let first_open = transactions.and_then(|transactions| transactions.first_open_offset(partition));
            backlogs.push(Backlog {
                group,
                partition,
                unread: offset.max(start)..first_open.filter(|first| offset <= *first).unwrap_or(end),
                retained: end - start,
                stalled_ms: unchanged_ms.filter(|unchanged_ms| *unchanged_ms >= patience_ms),
                patience_ms,
                age_ms: None,
            });
        }
    }
    backlogs.retain(|backlog| !backlog.unread.is_empty());
    let failure = add_ages(cluster, &mut backlogs).await;
    look_again(cluster, &mut backlogs).await;
    (backlogs, failure)
}

/// Some applications commit only every few minutes, for example at checkpoints.
fn patience_ms(group: &Group, grace_ms: i64) -> i64 {
    let progress = group.commits.values().filter_map(|commit| commit.progress.as_ref());
    let intervals = progress.map(|progress| i64::from(progress.commit_interval_ms));
    let usual_ms = intervals.filter(|interval_ms| *interval_ms >= 0).min().unwrap_or(0);
    (MISSED_COMMITS * usual_ms).min(MAX_PATIENCE_MS).max(grace_ms)
}

/// Returns the assigned partitions that have records but no committed offset. Some groups never commit, so only topics
/// with other commits count.
fn uncommitted<'a>(group: &'a Group, starts: &Offsets, ends: &Offsets) -> Vec<&'a TopicPartition> {
    let with_progress = group.commits.iter().filter(|(_, commit)| commit.progress.is_some());
    let topics = BTreeSet::from_iter(with_progress.map(|(partition, _)| &partition.topic));
    let assigned = group
        .owners
        .keys()
        .filter(|partition| topics.contains(&partition.topic));
    let missing = assigned.filter(|partition| !group.commits.contains_key(partition));
    missing
        .filter(|partition| starts.get(partition) < ends.get(partition))
        .collect()
}

/// Looks up the stalled partitions of running groups. Of the others, it looks up the one in each topic that its group
/// has read least of.
async fn add_ages(cluster: &Cluster, backlogs: &mut [Backlog<'_>]) -> Option<ClientError> {
    let is_running = |backlog: &&mut Backlog<'_>| backlog.group.is_running(cluster);
    let is_suspect = |backlog: &&mut Backlog<'_>| backlog.stalled_ms.is_some() && is_running(backlog);
    let (mut suspects, mut others): (Vec<_>, Vec<_>) = backlogs.iter_mut().partition(is_suspect);
    suspects.sort_by_key(|backlog| Reverse(backlog.lag()));
    others.sort_by_key(|backlog| Reverse((backlog.unread_percent(), backlog.lag())));
    let mut seen = BTreeSet::new();
    others.retain(|backlog| seen.insert((backlog.group.id(), &backlog.partition.topic)));
    let (running, stopped) = others.into_iter().partition(is_running);
    let chosen = [suspects, running, stopped].into_iter();
    let (mut clients, mut failure) = (BTreeMap::new(), None);
    for backlog in chosen.flat_map(|class| class.into_iter().take(MAX_FETCHES)) {
        let Some(leader) = cluster.leader_of(backlog.partition) else {
            continue;
        };
        let connection = clients.entry(leader).or_insert_with(|| cluster.client_of(leader));
        let Some(client) = connection else { continue };
        match first_unread_time(client, leader, backlog.partition, backlog.unread.clone()).await {
            Ok(time) => backlog.age_ms = time.filter(|time| *time >= 0).map(|time| cluster.now() - time),
            Err(error) if error.code == ErrorCode::ThrottlingQuotaExceeded => {
                let advice = "A quota throttles the client id ottla-doctor. Give it a consumer_byte_rate of its own.";
                (*connection, failure) = (None, Some(ClientError::general(advice)));
            }
            Err(error) if error.code == ErrorCode::NetworkException => (*connection, failure) = (None, Some(error)),
            Err(error) if error.is_denied() => failure = Some(error),
            // The leader has moved, or the records have just been deleted.
            Err(_) => {}
        }
    }
    failure
}

/// Producers choose the timestamps, so a record may look old although it has just arrived. A consumer that keeps up
/// commits it within a few seconds.
async fn look_again(cluster: &Cluster, backlogs: &mut Vec<Backlog<'_>>) {
    let is_suspect = |backlog: &&Backlog<'_>| backlog.is_late() && backlog.group.is_running(cluster);
    let mut groups = Vec::from_iter(backlogs.iter().filter(is_suspect).map(|backlog| backlog.group));
    groups.dedup_by_key(|group| group.id());
    if groups.is_empty() {
        return;
    }
    tokio::time::sleep(SECOND_LOOK.min(cluster.thresholds.grace / 5)).await;
    let current = commits(cluster, &groups).await.unwrap_or_default();
    backlogs.retain_mut(|backlog| {
        let commit = current
            .get(backlog.group.id())
            .and_then(|commits| commits.get(backlog.partition));
        let offset = commit.map_or(backlog.unread.start, |commit| commit.offset);
        backlog.stalled_ms.take_if(|_| offset > backlog.unread.start);
        // The last offset may be a transaction marker.
        offset <= backlog.unread.start || offset < backlog.unread.end - 1
    });
}
