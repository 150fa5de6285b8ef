//! Validates StreamsGroupHeartbeat, as far as that needs no group. The handler does this, so other groups of the
//! coordinator do not wait for it.

use crate::group::Client;
use crate::group::membership::{JOIN, LEAVE_FOR_NOW, Refusal, is_blank};
use crate::group::size::MAX_TEXT_LENGTH;
use crate::group::streams::task_offsets::TaskOffsets;
use crate::group::streams::tasks::{ROLES, Role, Task, listed};
use crate::group::streams::topology::{Topology, copartitioned, internal_topics, invalid, record_value};
use compact_str::CompactString;
use ottla_messages::streams_group_heartbeat_request::{StreamsGroupHeartbeatRequest as Request, TaskIds};
use ottla_messages::streams_group_member_metadata_value::{Endpoint, KeyValue, StreamsGroupMemberMetadataValue};
use ottla_messages::streams_group_topology_value::{StreamsGroupTopologyValue, Subtopology, TopicInfo};
use ottla_types::ErrorCode;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// Maximum length of the id of a member, an instance, a process or a subtopology, and of an endpoint's host. The
/// coordinator compares ids for each task, and sends each host to every member.
const MAX_ID_LENGTH: usize = 255;

/// A heartbeat that has passed validation.
pub struct StreamsRequest {
    /// The request without its topology and its task offsets.
    pub(super) fields: Request,
    /// The topology of a member that joins, and the value of its record.
    pub(super) topology: Option<(Arc<Topology>, StreamsGroupTopologyValue)>,
    pub(super) task_offsets: TaskOffsets,
    /// Whether it has version 1, which came with Kafka 4.4. Version 0 is answered as Kafka 4.3 does.
    pub(super) is_of_4_4: bool,
}

impl StreamsRequest {
    /// Maximum size of a request in bytes. It limits the coordinator's work for one heartbeat. A larger topology would
    /// not fit into a batch of `__consumer_offsets` with the default configuration.
    pub const MAX_BYTES: usize = 1 << 20;

    pub fn new(mut request: Request, version: i16) -> Result<StreamsRequest, Refusal> {
        let is_of_4_4 = version >= 1;
        check_supported(&request, is_of_4_4)?;
        check_fields(&request)?;
        check_lengths(&request)?;
        let topology = request.topology.take().map(record_value);
        topology.iter().try_for_each(check_topology)?;
        Ok(StreamsRequest {
            task_offsets: TaskOffsets::take_from(&mut request)?,
            is_of_4_4,
            fields: request,
            topology: topology.map(|value| (Arc::new(Topology::of(&value)), value)),
        })
    }

    /// Whether the member joins or leaves, which always writes records.
    pub(in crate::group) fn needs_write(&self) -> bool {
        self.fields.member_epoch <= JOIN
    }

    /// The entries of all three lists of tasks that the member owns. `None` if the heartbeat leaves the lists out.
    pub(super) fn owned_lists(&self) -> Option<impl Iterator<Item = (Role, &TaskIds)>> {
        let fields = &self.fields;
        let lists = [
            fields.active_tasks.as_ref()?,
            fields.standby_tasks.as_ref()?,
            fields.warmup_tasks.as_ref()?,
        ];
        let lists = ROLES.into_iter().zip(lists);
        Some(lists.flat_map(|(role, list)| list.iter().map(move |entry| (role, entry))))
    }

    /// The tasks that the member owns. `None` if the heartbeat does not say.
    pub(super) fn owned(&self) -> Option<impl Iterator<Item = Task>> {
        let lists = self.owned_lists()?;
        Some(lists.flat_map(|(role, entry)| listed(role, &entry.subtopology_id, &entry.partitions)))
    }

    /// The member's metadata after this heartbeat. Fields that the heartbeat leaves out keep their values.
    pub(super) fn updated(
        &self,
        client: &Client,
        before: &StreamsGroupMemberMetadataValue,
    ) -> StreamsGroupMemberMetadataValue {
        let fields = &self.fields;
        let mut about = before.clone();
        if fields.member_epoch == JOIN {
            // A join is complete, so a missing field means that the member has no such value (KAFKA-21212).
            (about.rack_id, about.user_endpoint) = (None, None);
        }
        (about.client_id, about.client_host) = (client.id.clone(), client.host.clone());
        about.instance_id = fields.instance_id.clone().or(about.instance_id);
        about.rack_id = fields.rack_id.clone().or(about.rack_id);
        about.process_id = fields.process_id.clone().unwrap_or(about.process_id);
        if fields.rebalance_timeout_ms != -1 {
            about.rebalance_timeout_ms = fields.rebalance_timeout_ms;
        }
        if let Some((topology, _)) = &self.topology {
            about.topology_epoch = topology.epoch;
        }
        if let Some(endpoint) = &fields.user_endpoint {
            let (host, port) = (endpoint.host.clone(), endpoint.port);
            about.user_endpoint = Some(Endpoint { host, port });
        }
        if let Some(tags) = &fields.client_tags {
            // The record has them sorted. Kafka could not load one that has a key twice.
            let tags: BTreeMap<_, _> = tags.iter().map(|tag| (tag.key.clone(), tag.value.clone())).collect();
            about.client_tags = tags.into_iter().map(|(key, value)| KeyValue { key, value }).collect();
        }
        about
    }
}

/// Refuses the request with the message of the first rule that it breaks. The messages have Kafka's wording.
fn first_fault<const N: usize>(rules: [(bool, &str); N]) -> Result<(), Refusal> {
    match rules.into_iter().find(|(is_broken, _)| *is_broken) {
        Some((_, message)) => Err(Refusal::new(ErrorCode::InvalidRequest, message)),
        None => Ok(()),
    }
}

/// Refuses the parts of the protocol that Kafka does not support either.
fn check_supported(request: &Request, is_of_4_4: bool) -> Result<(), Refusal> {
    let mut subtopologies = request.topology.iter().flat_map(|topology| &topology.subtopologies);
    let has_regex = subtopologies.any(|subtopology| !subtopology.source_topic_regex.is_empty());
    let has_warmup = request.warmup_tasks.as_ref().is_some_and(|tasks| !tasks.is_empty());
    if !is_of_4_4 {
        first_fault([
            (request.instance_id.is_some(), "Static membership is not yet supported."),
            (request.task_offsets.is_some(), "TaskOffsets are not supported yet."),
            (
                request.task_end_offsets.is_some(),
                "TaskEndOffsets are not supported yet.",
            ),
            (has_warmup, "WarmupTasks are not supported yet."),
        ])?;
    }
    first_fault([(
        has_regex,
        "Regular expressions for source topics are not supported yet.",
    )])
}

fn check_fields(request: &Request) -> Result<(), Refusal> {
    let epoch = request.member_epoch;
    let joins = request.member_epoch == JOIN;
    let lists = [&request.active_tasks, &request.standby_tasks, &request.warmup_tasks];
    let [active, standby, warmup] = lists.map(|list| joins && !list.as_ref().is_some_and(Vec::is_empty));
    let is_incomplete = lists.iter().any(|list| list.is_some()) && lists.iter().any(|list| list.is_none());
    let has_timeout = request.rebalance_timeout_ms != -1;
    first_fault([
        (is_blank(&request.member_id), "MemberId can't be empty."),
        (is_blank(&request.group_id), "GroupId can't be empty."),
        (
            request.instance_id.as_deref().is_some_and(is_blank),
            "InstanceId can't be empty.",
        ),
        (
            request.rack_id.as_deref().is_some_and(is_blank),
            "RackId can't be empty.",
        ),
        (
            joins && !has_timeout,
            "RebalanceTimeoutMs must be provided in first request.",
        ),
        (active, "ActiveTasks must be empty when (re-)joining."),
        (standby, "StandbyTasks must be empty when (re-)joining."),
        (warmup, "WarmupTasks must be empty when (re-)joining."),
        (
            joins && request.topology.is_none(),
            "Topology must be non-null when (re-)joining.",
        ),
        (
            epoch == LEAVE_FOR_NOW && request.instance_id.is_none(),
            "InstanceId can't be null.",
        ),
    ])?;
    if epoch < LEAVE_FOR_NOW {
        let message = format!("MemberEpoch is {epoch}, but must be greater than or equal to -2.");
        return Err(Refusal::new(ErrorCode::InvalidRequest, message));
    }
    first_fault([
        (is_incomplete, "If one task-type is non-null, all must be non-null."),
        (
            !joins && request.topology.is_some(),
            "Topology can only be provided when (re-)joining.",
        ),
    ])
}

fn check_lengths(request: &Request) -> Result<(), Refusal> {
    if request.group_id.len() > MAX_TEXT_LENGTH {
        return Err(ErrorCode::InvalidGroupId.into());
    }
    let subtopologies = request.topology.iter().flat_map(|topology| &topology.subtopologies);
    let mut ids = (subtopologies.map(|subtopology| &subtopology.subtopology_id))
        .chain([&request.member_id])
        .chain(&request.instance_id)
        .chain(&request.process_id)
        .chain(request.user_endpoint.iter().map(|endpoint| &endpoint.host));
    if ids.any(|id| id.len() > MAX_ID_LENGTH) {
        let message = format!(
            "MemberId, InstanceId, ProcessId, SubtopologyId and Host can't be longer than {MAX_ID_LENGTH} bytes."
        );
        return Err(Refusal::new(ErrorCode::InvalidRequest, message));
    }
    Ok(())
}

/// Except for the first rule of `check_subtopology`, Kafka fails on these topologies with UNKNOWN_SERVER_ERROR. They
/// must not reach the log, because Kafka could not use the group afterwards.
fn check_topology(topology: &StreamsGroupTopologyValue) -> Result<(), Refusal> {
    topology.subtopologies.iter().try_for_each(check_subtopology)?;
    if topology.epoch < 0 {
        return Err(invalid("The topology epoch must not be negative."));
    }
    let ids = topology.subtopologies.iter();
    check_unique("Subtopology", ids.map(|subtopology| &subtopology.subtopology_id))
}

fn check_subtopology(subtopology: &Subtopology) -> Result<(), Refusal> {
    let changelogs = &subtopology.state_changelog_topics;
    let repartitioned = &subtopology.repartition_source_topics;
    if let Some(TopicInfo { name, partitions, .. }) = changelogs.iter().find(|topic| topic.partitions != 0) {
        return Err(invalid(format!(
            "Changelog topic {name} must have an undefined partition count, but it is set to {partitions}."
        )));
    }
    if let Some(TopicInfo { name, .. }) = repartitioned.iter().find(|topic| topic.partitions < 0) {
        return Err(invalid(format!(
            "Repartition topic {name} has a negative partition count."
        )));
    }
    for topics in [changelogs, repartitioned] {
        check_unique("Topic", topics.iter().map(|topic| &topic.name))?;
    }
    for topic in internal_topics(subtopology) {
        check_unique("Config", topic.topic_configs.iter().map(|config| &config.key))?;
    }
    let groups = subtopology.copartition_groups.iter();
    if groups
        .flat_map(|group| copartitioned(subtopology, group))
        .any(|topic| topic.is_none())
    {
        let id = &subtopology.subtopology_id;
        return Err(invalid(format!(
            "A copartition group of subtopology {id} refers to a topic that it does not read."
        )));
    }
    Ok(())
}

fn check_unique<'a>(what: &str, mut names: impl Iterator<Item = &'a CompactString>) -> Result<(), Refusal> {
    let mut seen = BTreeSet::new();
    match names.find(|name| !seen.insert(*name)) {
        Some(name) => Err(invalid(format!("{what} {name} is listed more than once."))),
        None => Ok(()),
    }
}
