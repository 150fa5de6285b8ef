//! Applies records to a streams group, both after they are written and when the log is loaded.
//!
//! In a compacted log, a tombstone may appear without the record that it deletes, and the tasks of a member before the
//! member.

use crate::group::Groups;
use crate::group::groups::Group;
use crate::group::membership::{JOIN, MemberState};
use crate::group::records::Record;
use crate::group::streams::tasks::{ROLES, Role, TaskEpochs, Tasks, listed};
use crate::group::streams::topology::Topology;
use crate::group::streams::{CurrentTasks, Member, StreamsGroup};
use compact_str::CompactString;
use ottla_messages::streams_group_current_member_assignment_value::{
    StreamsGroupCurrentMemberAssignmentValue, TaskIds,
};
use ottla_messages::streams_group_target_assignment_member_value::StreamsGroupTargetAssignmentMemberValue;
use std::sync::Arc;

impl Groups {
    /// Creates the group with its first record, and removes it with the tombstone of its epoch.
    pub(in crate::group) fn apply_to_streams_group(&mut self, record: &Record) {
        let (id, has_value) = match record {
            Record::StreamsGroup(key, value) => (&key.group_id, value.is_some()),
            Record::StreamsTopology(key, value) => (&key.group_id, value.is_some()),
            Record::StreamsMember(key, value) => (&key.group_id, value.is_some()),
            Record::StreamsCurrent(key, value) => (&key.group_id, value.is_some()),
            Record::StreamsTarget(key, value) => (&key.group_id, value.is_some()),
            Record::StreamsTargetMember(key, value) => (&key.group_id, value.is_some()),
            _ => return,
        };
        match self.groups.get_mut(id) {
            Some(Group::Streams(_)) if matches!(record, Record::StreamsGroup(_, None)) => drop(self.groups.remove(id)),
            Some(Group::Streams(group)) => group.apply(record),
            // If a group with this id exists, it only has offsets. They are kept.
            _ if has_value => {
                let mut group = StreamsGroup::new(id.clone());
                group.apply(record);
                self.groups.insert(id.clone(), Group::Streams(Box::new(group)));
            }
            _ => {}
        }
    }
}

impl StreamsGroup {
    fn apply(&mut self, record: &Record) {
        let membership = &mut self.membership;
        match record {
            Record::StreamsGroup(_, Some(value)) => {
                (membership.epoch, membership.metadata_hash) = (value.epoch, value.metadata_hash);
                self.metadata = value.clone();
            }
            Record::StreamsTopology(_, value) => {
                self.topology = value.as_ref().map(|value| Arc::new(Topology::of(value)));
                self.soft.layout = None;
            }
            Record::StreamsTarget(_, Some(value)) => {
                membership.target_epoch = value.assignment_epoch;
                membership.target_timestamp = value.assignment_timestamp;
            }
            Record::StreamsTargetMember(key, Some(value)) => {
                membership
                    .targets
                    .insert(key.member_id.clone(), Arc::new(read_target(value)));
            }
            Record::StreamsTargetMember(key, None) => drop(membership.targets.remove(&key.member_id)),
            Record::StreamsMember(key, Some(value)) => {
                let mut member = self.member_or_new(&key.member_id);
                member.about = Arc::new(value.clone());
                self.membership.members.insert(member.id.clone(), member);
            }
            Record::StreamsMember(key, None) => {
                if let Some(member) = membership.members.remove(&key.member_id) {
                    self.holders
                        .moved(&member.id, &member.standing, &CurrentTasks::default());
                }
                self.soft.task_offsets.remove(&key.member_id);
                if self.is_empty() {
                    self.soft.shutdown_by = None;
                }
            }
            Record::StreamsCurrent(key, Some(value)) => {
                let mut member = self.member_or_new(&key.member_id);
                let standing = read_current(value);
                self.holders.moved(&member.id, &member.standing, &standing);
                member.standing = Arc::new(standing);
                self.membership.members.insert(member.id.clone(), member);
            }
            // The tombstone of the member or of the group follows.
            _ => {}
        }
    }

    fn member_or_new(&self, id: &CompactString) -> Member {
        let known = self.membership.members.get(id).cloned();
        known.unwrap_or_else(|| Member::new(id.clone()))
    }
}

impl Default for CurrentTasks {
    fn default() -> CurrentTasks {
        CurrentTasks {
            epoch: JOIN,
            previous_epoch: JOIN,
            state: MemberState::Stable,
            assigned: TaskEpochs::new(),
            revoking: TaskEpochs::new(),
        }
    }
}

fn read_target(value: &StreamsGroupTargetAssignmentMemberValue) -> Tasks {
    let lists = ROLES
        .into_iter()
        .zip([&value.active_tasks, &value.standby_tasks, &value.warmup_tasks]);
    let entries = lists.flat_map(|(role, list)| list.iter().map(move |entry| (role, entry)));
    entries
        .flat_map(|(role, entry)| listed(role, &entry.subtopology_id, &entry.partitions))
        .collect()
}

fn read_current(value: &StreamsGroupCurrentMemberAssignmentValue) -> CurrentTasks {
    let assigned = [&value.active_tasks, &value.standby_tasks, &value.warmup_tasks];
    let revoking = [
        &value.active_tasks_pending_revocation,
        &value.standby_tasks_pending_revocation,
        &value.warmup_tasks_pending_revocation,
    ];
    CurrentTasks {
        epoch: value.member_epoch,
        previous_epoch: value.previous_member_epoch,
        state: match value.state {
            1 => MemberState::Stable,
            2 => MemberState::Unrevoked,
            3 => MemberState::Unreleased,
            _ => MemberState::Unknown,
        },
        assigned: read_held(assigned, value.member_epoch),
        revoking: read_held(revoking, value.member_epoch),
    }
}

/// Records of Kafka 4.1 have no epoch for each active task. Such tasks get `member_epoch`.
fn read_held(lists: [&Vec<TaskIds>; 3], member_epoch: i32) -> TaskEpochs {
    let mut held = Vec::new();
    for (role, list) in ROLES.into_iter().zip(lists) {
        for entry in list {
            let epochs = entry.assignment_epochs.as_deref();
            let epochs = epochs.filter(|epochs| epochs.len() == entry.partitions.len());
            let missing = if role == Role::Active { member_epoch } else { 0 };
            let epochs = epochs.into_iter().flatten().copied().chain(std::iter::repeat(missing));
            held.extend(listed(role, &entry.subtopology_id, &entry.partitions).zip(epochs));
        }
    }
    held.into_iter().collect()
}
