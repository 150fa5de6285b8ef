//! StreamsGroupDescribe and ListGroups: the state of a group for tools.

use crate::group::hash;
use crate::group::streams::layout::Layout;
use crate::group::streams::tasks::{ROLES, Task, list};
use crate::group::streams::topology::Topology;
use crate::group::streams::{Member, STREAMS, StreamsGroup};
use compact_str::CompactString;
use ottla_config::group::STICKY;
use ottla_messages::list_groups_response::ListedGroup;
use ottla_messages::streams_group_describe_response::{
    self as described, Assignment, DescribedGroup, KeyValue, TaskIds,
};
use ottla_messages::streams_group_topology_value::TopicInfo;

/// The state of a group whose topics are missing or have the wrong partition counts.
pub const NOT_READY: &str = "NotReady";

impl StreamsGroup {
    pub(in crate::group) fn state(&self) -> &'static str {
        let ready_epoch = self.metadata.validated_topology_epoch;
        if self.is_empty() || (self.topology.as_ref()).is_some_and(|topology| topology.epoch == ready_epoch) {
            self.membership.state().name()
        } else {
            NOT_READY
        }
    }

    /// The group's row in a ListGroups response.
    pub(in crate::group) fn list(&self) -> ListedGroup {
        ListedGroup {
            group_id: self.id.clone(),
            protocol_type: STREAMS.into(),
            group_state: self.state().into(),
            group_type: STREAMS.into(),
        }
    }

    pub(super) fn describe(&self) -> DescribedGroup {
        let mut members: Vec<&Member> = self.membership.members.values().collect();
        members.sort_by_key(|member| hash::place_in_table(&member.id));
        let layout = self.known_layout().filter(|layout| layout.is_ready());
        DescribedGroup {
            group_id: self.id.clone(),
            group_state: self.state().into(),
            group_epoch: self.membership.epoch,
            assignment_epoch: self.membership.target_epoch,
            topology: (self.topology.as_ref()).map(|known| topology(known, layout.map(|layout| &**layout))),
            assignor_name: Some(STICKY.into()),
            members: members.into_iter().map(|member| self.describe_member(member)).collect(),
            ..Default::default()
        }
    }

    fn describe_member(&self, member: &Member) -> described::Member {
        let about = (*member.about).clone();
        let tags = about.client_tags.into_iter().map(|tag| (tag.key, tag.value));
        let offsets = self.soft.task_offsets.get(&member.id).cloned().unwrap_or_default();
        // A member is responsible for a task until it has revoked it (KAFKA-21182).
        let mut held = Vec::from_iter(member.standing.assigned.keys().chain(member.standing.revoking.keys()));
        held.sort_unstable();
        described::Member {
            task_offsets: offsets.restored.unwrap_or_default().to_vec(),
            task_end_offsets: offsets.ends.unwrap_or_default().to_vec(),
            member_id: member.id.clone(),
            member_epoch: member.epoch(),
            instance_id: about.instance_id,
            rack_id: about.rack_id,
            client_id: about.client_id,
            client_host: about.client_host,
            topology_epoch: about.topology_epoch,
            process_id: about.process_id,
            user_endpoint: about.user_endpoint.map(|endpoint| described::Endpoint {
                host: endpoint.host,
                port: endpoint.port,
            }),
            client_tags: pairs(tags, true),
            assignment: assignment(held),
            target_assignment: assignment(self.target(&member.id).iter().collect()),
            ..Default::default()
        }
    }
}

fn assignment(tasks: Vec<&Task>) -> Assignment {
    let entry = |subtopology_id, partitions| TaskIds {
        subtopology_id,
        partitions,
    };
    let [active_tasks, standby_tasks, warmup_tasks] = ROLES.map(|role| list(tasks.iter().copied(), role, entry));
    Assignment {
        active_tasks,
        standby_tasks,
        warmup_tasks,
    }
}

/// With a layout, internal topics are shown with their partition counts. Without one, they are shown as the member sent
/// them.
fn topology(topology: &Topology, layout: Option<&Layout>) -> described::Topology {
    let sorted = |names: &[CompactString]| {
        let mut names = names.to_vec();
        names.sort_unstable();
        names
    };
    let internal = |topics: &[TopicInfo]| {
        let mut topics: Vec<_> = topics.iter().map(|topic| internal_topic(topic, layout)).collect();
        topics.sort_by(|one, other| one.name.cmp(&other.name));
        topics
    };
    let subtopologies = topology
        .subtopologies
        .values()
        .map(|subtopology| described::Subtopology {
            subtopology_id: subtopology.subtopology_id.clone(),
            source_topics: sorted(&subtopology.source_topics),
            repartition_sink_topics: sorted(&subtopology.repartition_sink_topics),
            state_changelog_topics: internal(&subtopology.state_changelog_topics),
            repartition_source_topics: internal(&subtopology.repartition_source_topics),
        });
    described::Topology {
        epoch: topology.epoch,
        subtopologies: Some(subtopologies.collect()),
    }
}

fn internal_topic(topic: &TopicInfo, layout: Option<&Layout>) -> described::TopicInfo {
    let decided = layout.and_then(|layout| layout.partitions.get(&topic.name));
    let configs = topic.topic_configs.iter();
    described::TopicInfo {
        name: topic.name.clone(),
        partitions: decided.copied().unwrap_or(topic.partitions),
        replication_factor: topic.replication_factor,
        topic_configs: pairs(
            configs.map(|config| (config.key.clone(), config.value.clone())),
            decided.is_some(),
        ),
    }
}

/// With `is_hashed`, the pairs are in the order of a Java hash map, where Kafka keeps them.
fn pairs(pairs: impl Iterator<Item = (CompactString, CompactString)>, is_hashed: bool) -> Vec<KeyValue> {
    let mut pairs: Vec<KeyValue> = pairs.map(|(key, value)| KeyValue { key, value }).collect();
    if is_hashed {
        let count = pairs.len();
        pairs.sort_by_cached_key(|pair| hash::bucket(&pair.key, count));
    }
    pairs
}
