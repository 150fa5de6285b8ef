//! Builds the records of a streams group, in the same form as Kafka. `None` gives the tombstone for a key.

use crate::group::membership::MemberState;
use crate::group::records::Record;
use crate::group::streams::tasks::{ROLES, Role, TaskEpochs, Tasks, list};
use crate::group::streams::{CurrentTasks, StreamsGroup};
use compact_str::CompactString;
use ottla_messages::streams_group_current_member_assignment_key::StreamsGroupCurrentMemberAssignmentKey as CurrentKey;
use ottla_messages::streams_group_current_member_assignment_value as current;
use ottla_messages::streams_group_member_metadata_key::StreamsGroupMemberMetadataKey as MemberKey;
use ottla_messages::streams_group_member_metadata_value::StreamsGroupMemberMetadataValue;
use ottla_messages::streams_group_metadata_key::StreamsGroupMetadataKey as GroupKey;
use ottla_messages::streams_group_metadata_value::StreamsGroupMetadataValue;
use ottla_messages::streams_group_target_assignment_member_key::StreamsGroupTargetAssignmentMemberKey as TargetMemberKey;
use ottla_messages::streams_group_target_assignment_member_value as target;
use ottla_messages::streams_group_target_assignment_metadata_key::StreamsGroupTargetAssignmentMetadataKey as TargetKey;
use ottla_messages::streams_group_target_assignment_metadata_value::StreamsGroupTargetAssignmentMetadataValue;
use ottla_messages::streams_group_topology_key::StreamsGroupTopologyKey as TopologyKey;
use ottla_messages::streams_group_topology_value::StreamsGroupTopologyValue;
use ottla_types::Timestamp;

impl StreamsGroup {
    pub(super) fn epoch_record(&self, value: Option<StreamsGroupMetadataValue>) -> Record {
        let group_id = self.id.clone();
        Record::StreamsGroup(GroupKey { group_id }, value)
    }

    pub(super) fn topology_record(&self, value: Option<StreamsGroupTopologyValue>) -> Record {
        let group_id = self.id.clone();
        Record::StreamsTopology(TopologyKey { group_id }, value)
    }

    /// The record with what a member has reported about itself.
    pub(super) fn member_record(&self, id: &CompactString, about: Option<&StreamsGroupMemberMetadataValue>) -> Record {
        let group_id = self.id.clone();
        let member_id = id.clone();
        Record::StreamsMember(MemberKey { group_id, member_id }, about.cloned())
    }

    /// The record with a member's epoch and the tasks that it has now.
    pub(super) fn current_record(&self, id: &CompactString, standing: Option<&CurrentTasks>) -> Record {
        let group_id = self.id.clone();
        let member_id = id.clone();
        Record::StreamsCurrent(CurrentKey { group_id, member_id }, standing.map(current_value))
    }

    /// The record with one member's part of the target assignment.
    pub(super) fn target_member_record(&self, id: &CompactString, tasks: Option<&Tasks>) -> Record {
        let value = tasks.map(|tasks| {
            let entry = |subtopology_id, partitions| target::TaskIds {
                subtopology_id,
                partitions,
            };
            let [active_tasks, standby_tasks, warmup_tasks] = ROLES.map(|role| list(tasks.iter(), role, entry));
            target::StreamsGroupTargetAssignmentMemberValue {
                active_tasks,
                standby_tasks,
                warmup_tasks,
            }
        });
        let group_id = self.id.clone();
        let member_id = id.clone();
        Record::StreamsTargetMember(TargetMemberKey { group_id, member_id }, value)
    }

    /// The record with the epoch of the target assignment and the time when it was computed.
    pub(super) fn target_record(&self, made: Option<(i32, Timestamp)>) -> Record {
        let value = made.map(|(epoch, timestamp)| StreamsGroupTargetAssignmentMetadataValue {
            assignment_epoch: epoch,
            assignment_timestamp: timestamp,
        });
        let group_id = self.id.clone();
        Record::StreamsTarget(TargetKey { group_id }, value)
    }

    pub(super) fn member_tombstones(&self, id: &CompactString) -> [Record; 3] {
        [
            self.current_record(id, None),
            self.target_member_record(id, None),
            self.member_record(id, None),
        ]
    }

    /// Tombstones for a group without members, in the order that Kafka insists on when it loads them.
    pub(in crate::group) fn tombstones(&self) -> Vec<Record> {
        // In an incomplete log, a target may exist without its member.
        let targets = self
            .membership
            .targets
            .keys()
            .map(|id| self.target_member_record(id, None));
        let own = [
            self.target_record(None),
            self.epoch_record(None),
            self.topology_record(None),
        ];
        targets.chain(own).collect()
    }
}

fn current_value(standing: &CurrentTasks) -> current::StreamsGroupCurrentMemberAssignmentValue {
    let [active_tasks, standby_tasks, warmup_tasks] = held(&standing.assigned);
    let [active, standby, warmup] = held(&standing.revoking);
    current::StreamsGroupCurrentMemberAssignmentValue {
        member_epoch: standing.epoch,
        previous_member_epoch: standing.previous_epoch,
        // The numbers differ from those of consumer groups.
        state: match standing.state {
            MemberState::Stable => 1,
            MemberState::Unrevoked => 2,
            MemberState::Unreleased => 3,
            MemberState::Unknown => 127,
        },
        active_tasks,
        standby_tasks,
        warmup_tasks,
        active_tasks_pending_revocation: active,
        standby_tasks_pending_revocation: standby,
        warmup_tasks_pending_revocation: warmup,
    }
}

/// One list for each role. Only active tasks are stored with their epochs.
fn held(tasks: &TaskEpochs) -> [Vec<current::TaskIds>; 3] {
    let entry = |subtopology_id, partitions| current::TaskIds {
        subtopology_id,
        partitions,
        ..Default::default()
    };
    let [mut active, standby, warmup] = ROLES.map(|role| list(tasks.keys(), role, entry));
    let mut epochs = tasks.iter().filter(|(task, _)| task.role == Role::Active);
    for entry in &mut active {
        let own = epochs.by_ref().take(entry.partitions.len());
        entry.assignment_epochs = Some(own.map(|(_, epoch)| *epoch).collect());
    }
    [active, standby, warmup]
}
