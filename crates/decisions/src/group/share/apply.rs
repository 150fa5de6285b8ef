//! The records of a share group: how they are built, and how they change the group.

use crate::group::Groups;
use crate::group::groups::Group;
use crate::group::records::Record;
use crate::group::share::partitions::StatePartitions;
use crate::group::share::{Member, PartitionSet, ShareGroup};
use compact_str::CompactString;
use ottla_messages::share_group_current_member_assignment_key::ShareGroupCurrentMemberAssignmentKey as CurrentKey;
use ottla_messages::share_group_current_member_assignment_value as current;
use ottla_messages::share_group_member_metadata_key::ShareGroupMemberMetadataKey as MemberKey;
use ottla_messages::share_group_metadata_key::ShareGroupMetadataKey as GroupKey;
use ottla_messages::share_group_metadata_value::ShareGroupMetadataValue;
use ottla_messages::share_group_state_partition_metadata_key::ShareGroupStatePartitionMetadataKey as PartitionsKey;
use ottla_messages::share_group_state_partition_metadata_value::ShareGroupStatePartitionMetadataValue;
use ottla_messages::share_group_target_assignment_member_key::ShareGroupTargetAssignmentMemberKey as TargetMemberKey;
use ottla_messages::share_group_target_assignment_member_value as target;
use ottla_messages::share_group_target_assignment_metadata_key::ShareGroupTargetAssignmentMetadataKey as TargetKey;
use ottla_messages::share_group_target_assignment_metadata_value::ShareGroupTargetAssignmentMetadataValue;

/// Kafka's code for the state of a member. Members of share groups have no other.
const STABLE: i8 = 0;

// For each of these functions, `None` makes a tombstone.
impl ShareGroup {
    pub(super) fn epoch_record(&self, value: Option<ShareGroupMetadataValue>) -> Record {
        Record::ShareGroup(
            GroupKey {
                group_id: self.id.clone(),
            },
            value,
        )
    }

    pub(super) fn member_record(&self, id: &CompactString, member: Option<&Member>) -> Record {
        let group_id = self.id.clone();
        let member_id = id.clone();
        Record::ShareMember(
            MemberKey { group_id, member_id },
            member.map(|member| member.metadata.clone()),
        )
    }

    pub(super) fn current_record(&self, id: &CompactString, member: Option<&Member>) -> Record {
        let value = member.map(|member| {
            let topics = member
                .assigned
                .iter()
                .map(|(topic_id, partitions)| current::TopicPartitions {
                    topic_id: *topic_id,
                    partitions: partitions.iter().copied().collect(),
                });
            current::ShareGroupCurrentMemberAssignmentValue {
                member_epoch: member.epoch,
                previous_member_epoch: member.previous_epoch,
                state: STABLE,
                assigned_partitions: topics.collect(),
            }
        });
        let group_id = self.id.clone();
        let member_id = id.clone();
        Record::ShareCurrent(CurrentKey { group_id, member_id }, value)
    }

    pub(super) fn target_record(&self, id: &CompactString, assignment: Option<&PartitionSet>) -> Record {
        let value = assignment.map(|assignment| {
            let topics = assignment.iter().map(|(topic_id, partitions)| target::TopicPartition {
                topic_id: *topic_id,
                partitions: partitions.iter().copied().collect(),
            });
            target::ShareGroupTargetAssignmentMemberValue {
                topic_partitions: topics.collect(),
            }
        });
        let group_id = self.id.clone();
        let member_id = id.clone();
        Record::ShareTargetMember(TargetMemberKey { group_id, member_id }, value)
    }

    pub(super) fn target_epoch_record(&self, value: Option<ShareGroupTargetAssignmentMetadataValue>) -> Record {
        Record::ShareTarget(
            TargetKey {
                group_id: self.id.clone(),
            },
            value,
        )
    }

    pub(super) fn partitions_record(&self, value: Option<ShareGroupStatePartitionMetadataValue>) -> Record {
        Record::SharePartitions(
            PartitionsKey {
                group_id: self.id.clone(),
            },
            value,
        )
    }

    /// Tombstones for a group without members.
    pub(in crate::group) fn tombstones(&self) -> Vec<Record> {
        vec![
            self.target_epoch_record(None),
            self.partitions_record(None),
            self.epoch_record(None),
        ]
    }

    fn apply(&mut self, record: &Record) {
        self.settled_at = None;
        match record {
            Record::ShareGroup(_, Some(value)) => {
                (self.membership.epoch, self.membership.metadata_hash) = (value.epoch, value.metadata_hash)
            }
            Record::ShareMember(key, Some(value)) => {
                let mut metadata = value.clone();
                metadata.subscribed_topic_names.sort_unstable();
                self.membership
                    .members
                    .change(key.member_id.clone(), |member| member.metadata = metadata);
            }
            Record::ShareMember(key, None) => drop(self.membership.members.remove(&key.member_id)),
            Record::ShareCurrent(key, Some(value)) => {
                self.membership.members.change(key.member_id.clone(), |member| {
                    (member.epoch, member.previous_epoch) = (value.member_epoch, value.previous_member_epoch);
                    let topics = value.assigned_partitions.iter();
                    member.assigned = topics
                        .map(|topic| (topic.topic_id, topic.partitions.iter().copied().collect()))
                        .collect();
                });
            }
            Record::ShareTargetMember(key, Some(value)) => {
                let topics = value.topic_partitions.iter();
                let assignment = topics.map(|topic| (topic.topic_id, topic.partitions.iter().copied().collect()));
                self.membership
                    .targets
                    .insert(key.member_id.clone(), assignment.collect());
            }
            Record::ShareTargetMember(key, None) => drop(self.membership.targets.remove(&key.member_id)),
            Record::ShareTarget(_, Some(value)) => {
                (self.membership.target_epoch, self.membership.target_timestamp) =
                    (value.assignment_epoch, value.assignment_timestamp);
            }
            Record::SharePartitions(_, value) => {
                self.partitions = value.as_ref().map(StatePartitions::of).unwrap_or_default()
            }
            // The tombstone of the member or of the group follows.
            _ => {}
        }
    }
}

impl Groups {
    /// Applies a record of a share group. Creates the group with its first record, and removes it with its last
    /// tombstone.
    pub(in crate::group) fn apply_to_share_group(&mut self, record: &Record) {
        let (id, has_value) = match record {
            Record::ShareGroup(key, value) => (&key.group_id, value.is_some()),
            Record::ShareMember(key, value) => (&key.group_id, value.is_some()),
            Record::ShareCurrent(key, value) => (&key.group_id, value.is_some()),
            Record::ShareTarget(key, value) => (&key.group_id, value.is_some()),
            Record::ShareTargetMember(key, value) => (&key.group_id, value.is_some()),
            Record::SharePartitions(key, value) => (&key.group_id, value.is_some()),
            _ => return,
        };
        match self.groups.get_mut(id) {
            Some(Group::Share(_)) if matches!(record, Record::ShareGroup(_, None)) => drop(self.groups.remove(id)),
            Some(Group::Share(group)) => group.apply(record),
            _ if has_value => {
                let mut group = ShareGroup::new(id.clone());
                group.apply(record);
                self.groups.insert(id.clone(), Group::Share(Box::new(group)));
            }
            _ => {}
        }
    }
}
