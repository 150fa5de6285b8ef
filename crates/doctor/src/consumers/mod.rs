//! The consumer groups with their offsets, and the checks that need them.

mod backlogs;
mod rebalances;
mod retention;
mod stuck;

use crate::clients::ClientList;
use crate::cluster::{Brokers, Cluster, Offsets, subject};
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
            }));
        }
        for some in groups.chunks_mut(GROUPS_PER_REQUEST) {
            let all = Vec::from_iter(some.iter());
            let (mut histories, mut commits) = match tokio::try_join!(histories(cluster, &all), commits(cluster, &all))
            {
                Ok(found) => found,
                Err(error) => {
                    failure = Some(error);
                    break;
                }
            };
            for group in some {
                group.rebalances = histories.remove(group.id()).unwrap_or_default();
                group.commits = commits.remove(group.id()).unwrap_or_default();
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
    let backlogs = backlogs::measure(cluster, consumers, transactions).await;
    let (stuck, retention) = tokio::join!(
        stuck::check(cluster, &backlogs, clients),
        retention::check(cluster, consumers, &backlogs, clients)
    );
    let skipped = consumers.failure.iter();
    let skipped = skipped.map(|failure| Finding::skipped("consumer groups", "Describe on the groups", failure));
    [
        stuck,
        retention,
        rebalances::check(cluster, &consumers.groups),
        skipped.collect(),
    ]
    .concat()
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
