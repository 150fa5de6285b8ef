//! Finds out which member of a group has which partition.

use crate::cluster::Cluster;
use crate::consumers::{Group, coordinators, ids_at};
use compact_str::CompactString;
use ottla_client::client::partitions::TopicPartition;
use ottla_client::client::responses::classic_assignment;
use ottla_messages::consumer_group_describe_request::ConsumerGroupDescribeRequest;
use ottla_messages::describe_groups_request::DescribeGroupsRequest;
use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::sync::Arc;

/// A client writes the assignment of a classic group, so it can name any number of partitions.
const MAX_ASSIGNED: usize = 200_000;

/// The assigned partitions of one group.
pub type Owners = BTreeMap<TopicPartition, Arc<Member>>;

#[derive(PartialEq, Eq, PartialOrd, Ord)]
pub struct Member {
    pub client_id: CompactString,
    pub address: CompactString,
    pub member_id: CompactString,
}

/// Collects the assignments of several groups, within a limit.
struct Assignments<'a> {
    topics: BTreeSet<&'a str>,
    by_group: BTreeMap<CompactString, Owners>,
    room: usize,
}

/// Returns the owners by group id. Groups are left out if they are rebalancing, or do not assign partitions.
pub async fn of_groups(cluster: &Cluster, groups: &[&Group]) -> BTreeMap<CompactString, Owners> {
    let stable = groups
        .iter()
        .copied()
        .filter(|group| group.listed.group_state == "Stable");
    let stable = stable.filter(|group| group.listed.protocol_type == "consumer");
    let (modern, classic): (Vec<_>, Vec<_>) =
        stable.partition(|group| group.listed.group_type.eq_ignore_ascii_case("consumer"));
    let describe_modern = |broker| ConsumerGroupDescribeRequest {
        group_ids: ids_at(&modern, broker),
        include_authorized_operations: false,
    };
    let describe_classic = |broker| DescribeGroupsRequest {
        groups: ids_at(&classic, broker),
        ..DescribeGroupsRequest::default()
    };
    let brokers = [&modern, &classic].map(|groups| coordinators(cluster, groups));
    let (modern, classic) = tokio::join!(
        cluster.ask_each(&brokers[0], describe_modern),
        cluster.ask_each(&brokers[1], describe_classic)
    );
    let mut assignments = Assignments {
        topics: cluster.topic_names().collect(),
        by_group: BTreeMap::new(),
        room: MAX_ASSIGNED,
    };
    for group in modern
        .into_iter()
        .flat_map(|(_, answer)| answer.unwrap_or_default().groups)
    {
        for member in group.members.iter().filter(|_| group.group_state == "Stable") {
            let owner = Member::new(&member.client_id, &member.client_host, &member.member_id);
            for topic in &member.assignment.topic_partitions {
                assignments.add(&group.group_id, &owner, &topic.topic_name, &topic.partitions);
            }
        }
    }
    for group in classic
        .into_iter()
        .flat_map(|(_, answer)| answer.unwrap_or_default().groups)
    {
        for member in &group.members {
            let owner = Member::new(&member.client_id, &member.client_host, &member.member_id);
            for topic in classic_assignment(member) {
                assignments.add(&group.group_id, &owner, &topic.topic, &topic.partitions);
            }
        }
    }
    // An incomplete assignment would make partitions look abandoned.
    if assignments.room > 0 {
        assignments.by_group
    } else {
        BTreeMap::new()
    }
}

impl Member {
    fn new(client_id: &str, host: &str, member_id: &str) -> Arc<Member> {
        Arc::new(Member {
            client_id: client_id.into(),
            address: host.trim_start_matches('/').into(),
            member_id: member_id.into(),
        })
    }
}

impl fmt::Display for Member {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "client {} at {}", self.client_id, self.address)
    }
}

impl Assignments<'_> {
    fn add(&mut self, group: &CompactString, owner: &Arc<Member>, topic: &str, indexes: &[i32]) {
        if self.topics.contains(topic) {
            let indexes = &indexes[..indexes.len().min(self.room)];
            self.room -= indexes.len();
            let owned = indexes
                .iter()
                .map(|index| (TopicPartition::new(topic, *index), owner.clone()));
            self.by_group.entry(group.clone()).or_default().extend(owned);
        }
    }
}
