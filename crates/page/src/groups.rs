//! Groups of all types with their members and their lag.
//!
//! Each coordinator is asked for all its groups at once, so the number of requests does not grow with that of the
//! groups.

use crate::cluster::{Cluster, Leaders, Offsets, leaders_of};
use crate::http::Response;
use crate::rebalances::{self, Rebalance};
use crate::share_groups::{Progress, SharePartitions};
use crate::{Answer, share_groups};
use compact_str::CompactString;
use ottla_client::client::failure::ClientError;
use ottla_client::client::partitions::{EARLIEST, LATEST, TopicPartition};
use ottla_client::client::requests;
use ottla_client::client::responses::{ByPartition, classic_assignment};
use ottla_messages::Message;
use ottla_messages::consumer_group_describe_request::ConsumerGroupDescribeRequest;
use ottla_messages::describe_groups_request::DescribeGroupsRequest;
use ottla_messages::describe_groups_response::DescribedGroupMember;
use ottla_messages::list_groups_request::ListGroupsRequest;
use ottla_messages::list_groups_response::ListedGroup;
use ottla_messages::share_group_describe_request::ShareGroupDescribeRequest;
use ottla_messages::streams_group_describe_request::StreamsGroupDescribeRequest;
use ottla_system::Instant;
use ottla_types::{NodeId, Timestamp};
use serde::Serialize;
use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// Last version of OffsetFetch that uses topic names instead of ids.
const WITH_NAMES: i16 = 9;
/// Limit for the assigned partitions of all classic groups of one coordinator, and for those of its streams groups.
const MAX_ASSIGNED: usize = 100_000;

const AGES_TIMEOUT: Duration = Duration::from_secs(1);

/// Groups by id.
type Groups = BTreeMap<CompactString, Group>;

struct Group {
    listed: ListedGroup,
    coordinator: NodeId,
    members: Vec<Member>,
    committed: Offsets,
    /// Share groups have these instead of committed offsets.
    shared: SharePartitions,
}

struct Member {
    id: CompactString,
    instance: Option<CompactString>,
    client: CompactString,
    host: CompactString,
    assigned: Vec<TopicPartition>,
}

#[derive(Serialize)]
struct GroupList<'a> {
    groups: Vec<GroupSummary<'a>>,
}

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct GroupSummary<'a> {
    id: &'a str,
    state: &'a str,
    #[serde(rename = "type")]
    kind: &'a str,
    coordinator: NodeId,
    members: usize,
    topics: BTreeSet<&'a str>,
    lag: Option<i64>,
    is_lag_partial: bool,
}

#[derive(Serialize)]
struct GroupDetails<'a> {
    summary: GroupSummary<'a>,
    members: Vec<MemberDetails<'a>>,
    offsets: Vec<PartitionOffsets<'a>>,
    rebalances: Vec<Rebalance>,
}

#[derive(Serialize)]
struct MemberDetails<'a> {
    id: &'a str,
    instance: Option<&'a str>,
    client: &'a str,
    host: &'a str,
    assigned: Vec<(&'a str, i32)>,
}

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct PartitionOffsets<'a> {
    topic: &'a str,
    partition: i32,
    committed: Option<i64>,
    redeliveries: Option<i64>,
    end: Option<i64>,
    lag: Option<i64>,
    lag_ms: Option<i64>,
    /// Whether records were deleted before the group has read them.
    expired: bool,
}

/// All groups. With a topic, only the groups that read it, and their lag in that topic.
pub async fn list(cluster: &mut Cluster, topic: Option<&str>) -> Answer {
    let (groups, ends, _) = survey(cluster, None).await?;
    let summaries = groups.values().filter_map(|group| {
        let mut partitions = group.partitions();
        partitions.retain(|partition| topic.is_none_or(|topic| topic == partition.topic));
        (topic.is_none() || !partitions.is_empty()).then(|| group.summary(&partitions, &ends))
    });
    cluster.answer(GroupList {
        groups: summaries.collect(),
    })
}

/// One group with its members and its offsets. `with_states`: whether the viewer may read the states of share
/// partitions.
pub async fn describe(
    cluster: &mut Cluster,
    id: &str,
    with_states: bool,
    may_read: impl Fn(&str) -> bool,
    now: Timestamp,
) -> Answer {
    let (mut groups, ends, leaders) = survey(cluster, Some(id)).await?;
    let missing = "This group does not exist, you are not authorized to see it, or its coordinator is not available.";
    let group = groups.get_mut(id).ok_or_else(|| Response::text(404, missing))?;
    if with_states && !group.shared.is_empty() {
        share_groups::add_redeliveries(cluster, group.coordinator, id, &mut group.shared).await;
    }
    let partitions = group.partitions();
    let offsets = partitions.iter().map(|partition| {
        let of_share = |field: fn(&Progress) -> Option<i64>| group.shared.get(partition).and_then(field);
        let committed = group.committed.get(partition).copied();
        PartitionOffsets {
            topic: &partition.topic,
            partition: partition.index,
            committed: committed.or(of_share(|known| known.start)),
            redeliveries: of_share(|known| known.redeliveries),
            end: ends.get(partition).copied(),
            lag: group.lag(partition, &ends),
            lag_ms: None,
            expired: false,
        }
    });
    let mut offsets = Vec::from_iter(offsets);
    add_ages(cluster, &mut offsets, &leaders, may_read, now).await;
    let rebalances = rebalances::of_group(cluster, group.coordinator, id, now).await;
    cluster.answer(GroupDetails {
        summary: group.summary(&partitions, &ends),
        members: group.members.iter().map(Member::details).collect(),
        offsets,
        rebalances,
    })
}

/// Each age takes a fetch, so the largest lags come first, and the rest stays unknown when the time is over.
async fn add_ages(
    cluster: &mut Cluster,
    rows: &mut [PartitionOffsets<'_>],
    leaders: &Leaders,
    may_read: impl Fn(&str) -> bool,
    now: Timestamp,
) {
    let starts = cluster.offsets(leaders, EARLIEST).await;
    let began = Instant::now();
    let mut rows = Vec::from_iter(rows);
    rows.sort_by_key(|row| Reverse(row.lag));
    for row in rows {
        let partition = TopicPartition::new(row.topic, row.partition);
        let (Some(committed), Some(end), Some(&start), Some(&leader)) =
            (row.committed, row.end, starts.get(&partition), leaders.get(&partition))
        else {
            continue;
        };
        row.expired = committed < start;
        let unread = committed.max(start)..end;
        if may_read(row.topic) && (unread.is_empty() || began.elapsed() < AGES_TIMEOUT) {
            row.lag_ms = cluster.lag_ms(leader, &partition, unread, now).await;
        }
    }
}

impl Group {
    /// The partitions that have a committed offset or are assigned to a member.
    fn partitions(&self) -> BTreeSet<&TopicPartition> {
        let assigned = self.members.iter().flat_map(|member| &member.assigned);
        self.committed
            .keys()
            .chain(self.shared.keys())
            .chain(assigned)
            .collect()
    }

    fn lag(&self, partition: &TopicPartition, ends: &Offsets) -> Option<i64> {
        if let Some(progress) = self.shared.get(partition) {
            return progress.lag;
        }
        Some(
            ends.get(partition)?
                .saturating_sub(*self.committed.get(partition)?)
                .max(0),
        )
    }

    fn summary<'a>(&'a self, partitions: &BTreeSet<&'a TopicPartition>, ends: &Offsets) -> GroupSummary<'a> {
        let lags = partitions.iter().filter_map(|partition| self.lag(partition, ends));
        let is_lag_partial = partitions.iter().any(|partition| !ends.contains_key(partition));
        let topics: BTreeSet<&str> = partitions.iter().map(|partition| partition.topic.as_str()).collect();
        GroupSummary {
            id: &self.listed.group_id,
            state: &self.listed.group_state,
            kind: &self.listed.group_type,
            coordinator: self.coordinator,
            members: self.members.len(),
            topics,
            lag: lags.reduce(i64::saturating_add),
            is_lag_partial,
        }
    }
}

impl Member {
    fn details(&self) -> MemberDetails<'_> {
        let assigned = self.assigned.iter();
        MemberDetails {
            id: &self.id,
            instance: self.instance.as_deref(),
            client: &self.client,
            host: self.host.trim_start_matches('/'),
            assigned: assigned.map(|partition| (&*partition.topic, partition.index)).collect(),
        }
    }
}

/// All groups that the viewer may describe, or only one, and the ends and leaders of the partitions that they read.
async fn survey(cluster: &mut Cluster, only: Option<&str>) -> Result<(Groups, Offsets, Leaders), ClientError> {
    let known = cluster.topics().await?;
    let topics: BTreeSet<&str> = known.iter().filter_map(|topic| topic.name.as_deref()).collect();
    let mut leaders = leaders_of(&known);
    let brokers: Vec<NodeId> = cluster.client.known().iter().map(|(id, _)| *id).collect();
    let mut all = Groups::new();
    for broker in brokers {
        let mut groups = list_of_broker(cluster, broker).await;
        groups.retain(|id, _| only.is_none_or(|only| only == id));
        if !groups.is_empty() {
            add_offsets(cluster, broker, &mut groups).await;
            add_consumer_members(cluster, broker, &mut groups).await;
            add_streams_members(cluster, broker, &mut groups).await;
            add_classic_members(cluster, broker, &mut groups, &topics).await;
            add_share_members(cluster, broker, &mut groups).await;
            add_share_partitions(cluster, broker, &mut groups).await;
        }
        all.append(&mut groups);
    }
    let read: BTreeSet<&TopicPartition> = all.values().flat_map(Group::partitions).collect();
    leaders.retain(|partition, _| read.contains(partition));
    let ends = cluster.offsets(&leaders, LATEST).await;
    Ok((all, ends, leaders))
}

/// The groups that a broker coordinates, without members and offsets.
async fn list_of_broker(cluster: &mut Cluster, broker: NodeId) -> Groups {
    let request = ListGroupsRequest::default();
    let answer = cluster.ask(broker, ListGroupsRequest::LAST_VERSION, &request).await;
    let Some(answer) = answer.filter(|answer| answer.error_code == 0) else {
        cluster.note_silent(broker);
        return Groups::new();
    };
    let groups = answer.groups.into_iter().map(|listed| {
        let group = Group {
            listed,
            coordinator: broker,
            members: Vec::new(),
            committed: Offsets::new(),
            shared: SharePartitions::new(),
        };
        (group.listed.group_id.clone(), group)
    });
    groups.collect()
}

async fn add_offsets(cluster: &mut Cluster, broker: NodeId, groups: &mut Groups) {
    let request = requests::group_offsets(groups.keys().cloned());
    let answer = cluster.ask(broker, WITH_NAMES, &request).await;
    for fetched in answer.into_iter().flat_map(|answer| answer.groups) {
        let Some(group) = groups.get_mut(&fetched.group_id) else {
            continue;
        };
        let offsets = fetched
            .by_partition()
            .map(|(partition, found)| (partition, found.committed_offset));
        group.committed.extend(offsets.filter(|(_, offset)| *offset >= 0));
    }
}

/// The ids of the groups of one type that have members.
fn active(groups: &Groups, kind: &str) -> Vec<CompactString> {
    let listed = groups.values().map(|group| &group.listed);
    let active = listed.filter(|group| group.group_type.eq_ignore_ascii_case(kind) && group.group_state != "Empty");
    active.map(|group| group.group_id.clone()).collect()
}

/// Adds the members of groups with the consumer protocol (KIP-848).
async fn add_consumer_members(cluster: &mut Cluster, broker: NodeId, groups: &mut Groups) {
    let request = ConsumerGroupDescribeRequest {
        group_ids: active(groups, "consumer"),
        include_authorized_operations: false,
    };
    if request.group_ids.is_empty() {
        return;
    }
    let last = ConsumerGroupDescribeRequest::LAST_VERSION;
    let answer = cluster.ask(broker, last, &request).await;
    for described in answer.into_iter().flat_map(|answer| answer.groups) {
        let Some(group) = groups.get_mut(&described.group_id) else {
            continue;
        };
        for member in described.members {
            let topics = member.assignment.topic_partitions.iter();
            let assigned = topics.flat_map(|topic| partitions_of(&topic.topic_name, &topic.partitions));
            group.members.push(Member {
                assigned: assigned.collect(),
                id: member.member_id,
                instance: member.instance_id,
                client: member.client_id,
                host: member.client_host,
            });
        }
    }
}

async fn add_share_members(cluster: &mut Cluster, broker: NodeId, groups: &mut Groups) {
    let request = ShareGroupDescribeRequest {
        group_ids: active(groups, "share"),
        include_authorized_operations: false,
    };
    if request.group_ids.is_empty() {
        return;
    }
    let last = ShareGroupDescribeRequest::LAST_VERSION;
    let answer = cluster.ask(broker, last, &request).await;
    for described in answer.into_iter().flat_map(|answer| answer.groups) {
        let Some(group) = groups.get_mut(&described.group_id) else {
            continue;
        };
        for member in described.members {
            let topics = member.assignment.topic_partitions.iter();
            let assigned = topics.flat_map(|topic| partitions_of(&topic.topic_name, &topic.partitions));
            group.members.push(Member {
                assigned: assigned.collect(),
                id: member.member_id,
                instance: None,
                client: member.client_id,
                host: member.client_host,
            });
        }
    }
}

async fn add_share_partitions(cluster: &mut Cluster, broker: NodeId, groups: &mut Groups) {
    let sharing = groups
        .iter()
        .filter(|(_, group)| group.listed.group_type.eq_ignore_ascii_case("share"));
    let ids = sharing.map(|(id, _)| id.clone()).collect();
    for (id, partitions) in share_groups::partitions(cluster, broker, ids).await {
        groups.entry(id).and_modify(|group| group.shared = partitions);
    }
}

/// Adds the members of streams groups (KIP-1071), with the partitions that their active tasks read.
async fn add_streams_members(cluster: &mut Cluster, broker: NodeId, groups: &mut Groups) {
    let request = StreamsGroupDescribeRequest {
        group_ids: active(groups, "streams"),
        ..Default::default()
    };
    if request.group_ids.is_empty() {
        return;
    }
    let answer = cluster.ask(broker, 0, &request).await;
    // A topology may name a topic thousands of times, and each name is combined with each task.
    let mut room = MAX_ASSIGNED;
    for described in answer.into_iter().flat_map(|answer| answer.groups) {
        let Some(group) = groups.get_mut(&described.group_id) else {
            continue;
        };
        let subtopologies = described
            .topology
            .iter()
            .flat_map(|topology| topology.subtopologies.iter().flatten());
        let subtopologies: BTreeMap<_, _> = subtopologies.map(|known| (&known.subtopology_id, known)).collect();
        for member in described.members {
            let mut assigned = Vec::new();
            for tasks in &member.assignment.active_tasks {
                let topics = subtopologies
                    .get(&tasks.subtopology_id)
                    .into_iter()
                    .flat_map(|subtopology| {
                        let repartitioned = subtopology.repartition_source_topics.iter().map(|topic| &topic.name);
                        subtopology.source_topics.iter().chain(repartitioned)
                    });
                let partitions = topics.flat_map(|topic| partitions_of(topic, &tasks.partitions));
                assigned.extend(partitions.take(room - assigned.len()));
            }
            room -= assigned.len();
            group.members.push(Member {
                assigned,
                id: member.member_id,
                instance: member.instance_id,
                client: member.client_id,
                host: member.client_host,
            });
        }
    }
}

/// Adds the members of classic groups. Only partitions of `topics` count as assigned.
async fn add_classic_members(cluster: &mut Cluster, broker: NodeId, groups: &mut Groups, topics: &BTreeSet<&str>) {
    let request = DescribeGroupsRequest {
        groups: active(groups, "classic"),
        ..DescribeGroupsRequest::default()
    };
    if request.groups.is_empty() {
        return;
    }
    let last = DescribeGroupsRequest::LAST_VERSION;
    let answer = cluster.ask(broker, last, &request).await;
    let mut room = MAX_ASSIGNED;
    for described in answer.into_iter().flat_map(|answer| answer.groups) {
        let Some(group) = groups.get_mut(&described.group_id) else {
            continue;
        };
        // Other protocol types, such as that of Kafka Connect, have assignments in their own formats.
        let has_consumers = described.protocol_type == "consumer";
        for member in described.members {
            let assigned = if has_consumers {
                assigned(&member, topics, room)
            } else {
                Vec::new()
            };
            room -= assigned.len();
            group.members.push(Member {
                assigned,
                id: member.member_id,
                instance: member.group_instance_id,
                client: member.client_id,
                host: member.client_host,
            });
        }
    }
}

/// A client has written the assignment, so it may repeat a huge topic name for countless partitions.
fn assigned(member: &DescribedGroupMember, known: &BTreeSet<&str>, max: usize) -> Vec<TopicPartition> {
    let topics = classic_assignment(member);
    let topics = topics.iter().filter(|topic| known.contains(topic.topic.as_str()));
    let partitions = topics.flat_map(|topic| partitions_of(&topic.topic, &topic.partitions));
    partitions.take(max).collect()
}

fn partitions_of(topic: &str, indexes: &[i32]) -> impl Iterator<Item = TopicPartition> {
    indexes.iter().map(move |index| TopicPartition::new(topic, *index))
}
