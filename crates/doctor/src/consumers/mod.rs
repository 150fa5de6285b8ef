//! The consumer groups with their offsets, and the checks that need them.

mod backlogs;
mod misspellings;
mod owners;
mod rebalances;
mod retention;
mod stuck;

use crate::clients::ClientList;
use crate::cluster::{Brokers, Cluster, Offsets, subject};
use crate::consumers::owners::{Member, Owners};
use crate::finding::Finding;
use crate::transactions::Transactions;
use compact_str::CompactString;
use ottla_client::client::failure::ClientError;
use ottla_client::client::partitions::{EARLIEST, TopicPartition};
use ottla_client::client::requests;
use ottla_client::client::responses::ByPartition;
use ottla_messages::describe_groups_request::DescribeGroupsRequest;
use ottla_messages::describe_groups_response::GroupRebalance;
use ottla_messages::list_groups_request::ListGroupsRequest;
use ottla_messages::list_groups_response::ListedGroup;
use ottla_messages::offset_fetch_response::CommitProgress;
use ottla_types::{NodeId, Offset};
use std::collections::BTreeMap;

const GROUPS_PER_REQUEST: usize = 2_000;
/// The last version of OffsetFetch that uses topic names instead of ids.
const OFFSET_FETCH_WITH_NAMES: i16 = 9;

/// The groups that the user may describe.
pub struct Consumers {
    pub groups: Vec<Group>,
    /// The log start offsets of all partitions.
    starts: Offsets,
    /// Why some groups may be missing.
    failure: Option<ClientError>,
}

pub struct Group {
    pub listed: ListedGroup,
    coordinator: NodeId,
    /// The latest rebalances, the oldest first. Only Ottla's coordinators keep them.
    rebalances: Vec<GroupRebalance>,
    pub commits: Commits,
    /// Empty unless the group is stable.
    owners: Owners,
}

pub type Commits = BTreeMap<TopicPartition, Commit>;

pub struct Commit {
    pub offset: Offset,
    /// `None` if the coordinator is a Kafka broker.
    progress: Option<CommitProgress>,
}

impl Consumers {
    pub async fn gather(cluster: &Cluster) -> Consumers {
        // These are read before the commits. Otherwise records that were consumed and deleted in between would look
        // lost.
        let starts = cluster
            .offsets(cluster.leaders().map(|(partition, _)| partition), EARLIEST)
            .await;
        let (mut groups, mut failure) = (Vec::new(), None);
        for (coordinator, answer) in cluster
            .ask_each(&cluster.reachable, |_| ListGroupsRequest::default())
            .await
        {
            let listed = answer.map_err(|error| failure = Some(error)).unwrap_or_default().groups;
            groups.extend(listed.into_iter().map(|listed| Group {
                listed,
                coordinator,
                rebalances: Vec::new(),
                commits: Commits::new(),
                owners: Owners::new(),
            }));
        }
        for some in groups.chunks_mut(GROUPS_PER_REQUEST) {
            if let Err(error) = describe(cluster, some).await {
                failure = Some(error);
                break;
            }
        }
        Consumers {
            groups,
            starts,
            failure,
        }
    }
}

impl Group {
    pub fn id(&self) -> &str {
        &self.listed.group_id
    }

    pub fn has_members(&self) -> bool {
        !["Empty", "Dead"].contains(&self.listed.group_state.as_str())
    }

    /// Returns true if the group has consumers, even if they assign their partitions themselves or keep restarting.
    fn is_running(&self, cluster: &Cluster) -> bool {
        let last_rebalance_ms = self.rebalances.last().map(|rebalance| rebalance.age_ms);
        let mut signs_of_life = [self.commit_age_ms(), last_rebalance_ms].into_iter().flatten();
        self.has_members() || signs_of_life.any(|age_ms| age_ms < cluster.grace_ms())
    }

    fn is_rebalancing(&self) -> bool {
        self.rebalances.last().is_some_and(|last| !last.is_complete)
    }

    pub fn has_partitions(&self) -> bool {
        !self.owners.is_empty()
    }

    fn owner_of(&self, partition: &TopicPartition) -> Option<&Member> {
        self.owners.get(partition).map(|owner| &**owner)
    }

    /// Returns the command line of an action on this group.
    fn command(&self, cluster: &Cluster, action: &str, options: &str) -> String {
        let tool = match self.listed.group_type.to_ascii_lowercase().as_str() {
            "share" => "share-groups",
            "streams" => "streams-groups",
            _ => "consumer-groups",
        };
        cluster.command(format!("{tool} {action} {} {options}", subject("--group", self.id())).trim_end())
    }

    /// Returns how long ago the group last committed an offset.
    fn commit_age_ms(&self) -> Option<i64> {
        let progress = self.commits.values().filter_map(|commit| commit.progress.as_ref());
        progress.map(|progress| progress.commit_age_ms).min()
    }
}

pub async fn check(
    cluster: &Cluster,
    consumers: &Consumers,
    clients: &ClientList,
    transactions: Option<&Transactions>,
) -> Vec<Finding> {
    let (backlogs, unmeasured) = backlogs::measure(cluster, consumers, transactions).await;
    let mut findings = rebalances::check(cluster, &consumers.groups, &backlogs);
    for of_group in backlogs.chunk_by(|a, b| a.group.id() == b.group.id()) {
        findings.extend(stuck::check(cluster, of_group, clients));
    }
    findings.extend(retention::check(cluster, consumers, &backlogs, clients).await);
    findings.extend(misspellings::check(cluster, consumers, clients));
    let unlisted = consumers.failure.iter();
    findings.extend(unlisted.map(|failure| Finding::skipped("consumer groups", "Describe on the groups", failure)));
    findings.extend(unmeasured.map(|failure| Finding::skipped("consumer lag", "Read on the topics", &failure)));
    findings
}

async fn describe(cluster: &Cluster, groups: &mut [Group]) -> Result<(), ClientError> {
    let all = Vec::from_iter(groups.iter());
    let (histories, commits, mut owners) = tokio::join!(
        histories(cluster, &all),
        commits(cluster, &all),
        owners::of_groups(cluster, &all)
    );
    let (mut histories, mut commits) = (histories?, commits?);
    for group in groups {
        group.rebalances = histories.remove(group.id()).unwrap_or_default();
        group.commits = commits.remove(group.id()).unwrap_or_default();
        group.owners = owners.remove(group.id()).unwrap_or_default();
        // A group keeps the offsets of topics that it no longer reads.
        if !group.owners.is_empty() {
            group
                .commits
                .retain(|partition, _| group.owners.contains_key(partition));
        }
    }
    Ok(())
}

/// Returns the ids of those groups that a broker coordinates.
fn ids_at(groups: &[&Group], broker: NodeId) -> Vec<CompactString> {
    let coordinated = groups.iter().filter(|group| group.coordinator == broker);
    coordinated.map(|group| group.listed.group_id.clone()).collect()
}

fn coordinators(cluster: &Cluster, groups: &[&Group]) -> Brokers {
    let mut brokers = cluster.reachable.clone();
    brokers.retain(|id, _| groups.iter().any(|group| group.coordinator == *id));
    brokers
}

async fn histories(
    cluster: &Cluster,
    groups: &[&Group],
) -> Result<BTreeMap<CompactString, Vec<GroupRebalance>>, ClientError> {
    let request = |broker| DescribeGroupsRequest {
        groups: ids_at(groups, broker),
        ottla_only_rebalances: true,
        ..DescribeGroupsRequest::default()
    };
    let mut histories = BTreeMap::new();
    for (_, answer) in cluster.ask_each(&coordinators(cluster, groups), request).await {
        histories.extend(
            answer?
                .groups
                .into_iter()
                .map(|group| (group.group_id, group.ottla_rebalances)),
        );
    }
    Ok(histories)
}

async fn commits(cluster: &Cluster, groups: &[&Group]) -> Result<BTreeMap<CompactString, Commits>, ClientError> {
    let request = |broker| {
        let mut request = requests::group_offsets(ids_at(groups, broker));
        request
            .groups
            .iter_mut()
            .for_each(|group| group.ottla_include_progress = true);
        request
    };
    let mut commits = BTreeMap::new();
    let brokers = coordinators(cluster, groups);
    for (_, answer) in cluster.ask_each_up_to(OFFSET_FETCH_WITH_NAMES, &brokers, request).await {
        for group in answer?.groups {
            let id = group.group_id.clone();
            let found = group.by_partition().filter(|(_, found)| found.committed_offset >= 0);
            let found = found.map(|(partition, found)| {
                let (offset, progress) = (found.committed_offset, found.ottla_progress.map(|progress| *progress));
                (partition, Commit { offset, progress })
            });
            commits.insert(id, found.collect());
        }
    }
    Ok(commits)
}
