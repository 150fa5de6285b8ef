//! Measures what the groups have not read yet.
//!
//! Lag in offsets says little: transaction markers and aborted records are never committed past, and a million records
//! may be a second of traffic. What counts is the age of the first unread record. That takes a fetch, so it is looked
//! up only for the partitions that are most likely to have a problem.

use crate::cluster::Cluster;
use crate::consumers::{Consumers, Group};
use crate::transactions::Transactions;
use ottla_client::client::partitions::{LATEST, TopicPartition};
use ottla_search::first_unread_time;
use ottla_types::{ErrorCode, Offset};
use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

/// Limit for the fetches of stalled partitions, and for those of the others.
const MAX_FETCHES: usize = 50;
/// A consumer counts as stalled after this many of its usual commit intervals, but within `MAX_PATIENCE_MS`.
const MISSED_COMMITS: i64 = 3;
const MAX_PATIENCE_MS: i64 = 15 * 60_000;

/// The unread records of one group in one partition.
pub struct Backlog<'a> {
    pub group: &'a Group,
    pub partition: &'a TopicPartition,
    /// These offsets end before the first open transaction, which a consumer may be waiting for.
    pub unread: Range<Offset>,
    /// The number of offsets in the log.
    pub retained: i64,
    /// How long the committed offset has stayed the same, if that is unusually long for this group.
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

    /// Returns the unread share of the log.
    pub fn unread_percent(&self) -> i64 {
        self.lag().saturating_mul(100) / self.retained.max(1)
    }
}

pub async fn measure<'a>(
    cluster: &Cluster,
    consumers: &'a Consumers,
    transactions: Option<&Transactions>,
) -> Vec<Backlog<'a>> {
    let partitions = BTreeSet::from_iter(consumers.groups.iter().flat_map(|group| group.commits.keys()));
    let ends = cluster.offsets(partitions, LATEST).await;
    let mut backlogs = Vec::new();
    for group in &consumers.groups {
        let patience_ms = patience_ms(group, cluster.grace_ms());
        for (partition, commit) in &group.commits {
            let (Some(&start), Some(&end)) = (consumers.starts.get(partition), ends.get(partition)) else {
                continue;
            };
            let first_open = transactions.and_then(|transactions| transactions.first_open_offset(partition));
            let readable_end = first_open.filter(|first| commit.offset <= *first).unwrap_or(end);
            let unchanged_ms = commit.progress.as_ref().map(|progress| progress.unchanged_ms);
            backlogs.push(Backlog {
                group,
                partition,
                unread: commit.offset.max(start)..readable_end,
                retained: end - start,
                stalled_ms: unchanged_ms.filter(|unchanged_ms| *unchanged_ms >= patience_ms),
                patience_ms,
                age_ms: None,
            });
        }
    }
    backlogs.retain(|backlog| !backlog.unread.is_empty());
    add_ages(cluster, &mut backlogs).await;
    backlogs
}

/// Some applications commit only every few minutes, for example at checkpoints.
fn patience_ms(group: &Group, grace_ms: i64) -> i64 {
    let progress = group.commits.values().filter_map(|commit| commit.progress.as_ref());
    let intervals = progress.map(|progress| i64::from(progress.commit_interval_ms));
    let usual_ms = intervals.filter(|interval_ms| *interval_ms >= 0).min().unwrap_or(0);
    (MISSED_COMMITS * usual_ms).min(MAX_PATIENCE_MS).max(grace_ms)
}

/// Looks up the stalled partitions of running groups. Of the others, it looks up the one in each topic that its group
/// has read least of.
async fn add_ages(cluster: &Cluster, backlogs: &mut [Backlog<'_>]) {
    let is_suspect = |backlog: &&mut Backlog<'_>| backlog.stalled_ms.is_some() && is_running(cluster, backlog.group);
    let (mut suspects, mut others): (Vec<_>, Vec<_>) = backlogs.iter_mut().partition(is_suspect);
    suspects.sort_by_key(|backlog| Reverse(backlog.lag()));
    others.sort_by_key(|backlog| {
        Reverse((
            is_running(cluster, backlog.group),
            backlog.unread_percent(),
            backlog.lag(),
        ))
    });
    let mut seen = BTreeSet::new();
    others.retain(|backlog| seen.insert((backlog.group.id(), &backlog.partition.topic)));
    // Stopped groups get half of the fetches, so that many abandoned ones do not hide a running one, or the reverse.
    let stopped = others.split_off(others.partition_point(|backlog| is_running(cluster, backlog.group)));
    let mut clients = BTreeMap::new();
    for backlog in [suspects, others, stopped]
        .into_iter()
        .flat_map(|class| class.into_iter().take(MAX_FETCHES))
    {
        let Some(leader) = cluster.leader_of(backlog.partition) else {
            continue;
        };
        let connection = clients.entry(leader).or_insert_with(|| cluster.client_of(leader));
        let Some(client) = connection else { continue };
        match first_unread_time(client, leader, backlog.partition, backlog.unread.clone()).await {
            Ok(time) => backlog.age_ms = time.filter(|time| *time >= 0).map(|time| cluster.now() - time),
            Err(failure) if failure.code == ErrorCode::NetworkException => *connection = None,
            Err(_) => {}
        }
    }
}

/// Returns true if the group has consumers, even if they assign their partitions themselves or keep restarting.
pub fn is_running(cluster: &Cluster, group: &Group) -> bool {
    let last_rebalance_ms = group.rebalances.last().map(|rebalance| rebalance.age_ms);
    let mut signs_of_life = [group.commit_age_ms(), last_rebalance_ms].into_iter().flatten();
    group.has_members() || signs_of_life.any(|age_ms| age_ms < cluster.grace_ms())
}
