//! ConsumerGroupDescribe: the state of a group for tools.

use crate::group::consumer::ConsumerGroup;
use crate::group::consumer::member::{Member, PartitionEpochs, Partitions};
use crate::group::hash;
use crate::group::membership::GroupState;
use crate::metadata::{CoordinatorInputs, Image};
use ottla_messages::consumer_group_describe_response::{
    Assignment, DescribedGroup, Member as Described, TopicPartitions,
};
use ottla_messages::list_groups_response::ListedGroup;
use ottla_types::{PartitionId, Uuid};
use std::collections::BTreeMap;

impl ConsumerGroup {
    pub fn state(&self) -> GroupState {
        self.membership.state()
    }

    /// Describes the group and its members. It takes `&mut self` only to refresh the cached settings.
    pub fn describe(&mut self, world: &CoordinatorInputs) -> DescribedGroup {
        let asked = self.index.assignors.clone();
        let assignor = self.max_requested(world, &asked);
        let mut members: Vec<_> = self.membership.members.values().collect();
        members.sort_by_key(|member| hash::place_in_table(&member.id));
        DescribedGroup {
            group_id: self.id.clone(),
            group_state: self.state().name().into(),
            group_epoch: self.membership.epoch,
            assignment_epoch: self.membership.target_epoch,
            assignor_name: assignor.name().into(),
            members: members
                .into_iter()
                .map(|member| self.describe_member(&world.image, member))
                .collect(),
            ..Default::default()
        }
    }

    /// The group's row in a ListGroups response.
    pub fn list(&self) -> ListedGroup {
        ListedGroup {
            group_id: self.id.clone(),
            protocol_type: "consumer".into(),
            group_state: self.state().name().into(),
            group_type: "consumer".into(),
        }
    }

    fn describe_member(&self, image: &Image, member: &Member) -> Described {
        let about = &member.about;
        Described {
            member_id: member.id.clone(),
            instance_id: about.instance_id.clone(),
            rack_id: about.rack_id.clone(),
            member_epoch: member.epoch(),
            client_id: about.client_id.clone(),
            client_host: about.client_host.clone(),
            subscribed_topic_names: about.topics.iter().cloned().collect(),
            subscribed_topic_regex: about.regex.clone(),
            assignment: responsible_for(image, &member.standing.assigned, &member.standing.revoking),
            target_assignment: describe_assignment(image, &self.target(&member.id)),
            // In the response, 0 stands for the classic protocol and 1 for the consumer protocol.
            member_type: i8::from(!member.is_classic()),
        }
    }
}

/// Until a member has revoked a partition, the partition is still shown as assigned to it.
fn responsible_for(image: &Image, assigned: &PartitionEpochs, revoking: &PartitionEpochs) -> Assignment {
    let mut all: BTreeMap<Uuid, Vec<PartitionId>> = BTreeMap::new();
    for (topic, held) in assigned.iter().chain(revoking) {
        all.entry(*topic).or_default().extend(held.keys());
    }
    assignment(image, all.into_iter())
}

fn describe_assignment(image: &Image, target: &Partitions) -> Assignment {
    let all = target
        .iter()
        .map(|(topic, partitions)| (*topic, partitions.iter().copied().collect()));
    assignment(image, all)
}

/// Deleted topics are left out, because they have no name any more.
fn assignment(image: &Image, all: impl Iterator<Item = (Uuid, Vec<PartitionId>)>) -> Assignment {
    let topics = all.filter_map(|(topic_id, partitions)| {
        Some(TopicPartitions {
            topic_id,
            topic_name: image.topic_by_id(topic_id)?.name.clone(),
            partitions,
        })
    });
    Assignment {
        topic_partitions: topics.collect(),
    }
}
