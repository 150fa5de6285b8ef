//! Applies records to a group, both after they are written and when the log is loaded. A group's persistent state
//! changes nowhere else.
//!
//! In a compacted log, a tombstone may appear without the record that it deletes, and an assignment before its member.
//! `apply` must accept that.

use crate::group::consumer::index::Index;
use crate::group::consumer::member::{CurrentAssignment, Member, MemberInfo, Partitions};
use crate::group::consumer::{ConsumerGroup, Resolved};
use crate::group::records::Record;
use compact_str::CompactString;
use ottla_messages::consumer_group_regular_expression_value::ConsumerGroupRegularExpressionValue;
use ottla_messages::consumer_group_target_assignment_member_value::ConsumerGroupTargetAssignmentMemberValue;
use std::sync::Arc;

/// Returns the group that a record belongs to, and whether the record is a tombstone. `None` for other types of
/// records.
pub fn subject(record: &Record) -> Option<(&CompactString, bool)> {
    match record {
        Record::ConsumerGroup(key, value) => Some((&key.group_id, value.is_none())),
        Record::ConsumerPartitions(key, value) => Some((&key.group_id, value.is_none())),
        Record::ConsumerMember(key, value) => Some((&key.group_id, value.is_none())),
        Record::ConsumerTarget(key, value) => Some((&key.group_id, value.is_none())),
        Record::ConsumerTargetMember(key, value) => Some((&key.group_id, value.is_none())),
        Record::ConsumerCurrent(key, value) => Some((&key.group_id, value.is_none())),
        Record::ConsumerRegex(key, value) => Some((&key.group_id, value.is_none())),
        _ => None,
    }
}

impl ConsumerGroup {
    /// Applies a record of this group. Other types of records have no effect.
    pub fn apply(&mut self, record: &Record) {
        match record {
            Record::ConsumerGroup(_, Some(value)) => {
                self.is_written = true;
                self.membership.epoch = value.epoch;
                self.membership.metadata_hash = value.metadata_hash;
            }
            Record::ConsumerGroup(_, None) => {
                self.is_written = false;
                self.membership.epoch = 1;
                self.membership.metadata_hash = 0;
            }
            Record::ConsumerPartitions(_, value) => self.has_partition_record = value.is_some(),
            Record::ConsumerTarget(_, Some(value)) => {
                self.membership.target_epoch = value.assignment_epoch;
                self.membership.target_timestamp = value.assignment_timestamp;
            }
            Record::ConsumerTarget(_, None) => {
                self.membership.target_epoch = -1;
                self.membership.target_timestamp = 0;
            }
            Record::ConsumerMember(key, Some(value)) => {
                self.update_member_info(&key.member_id, MemberInfo::from_record(value))
            }
            Record::ConsumerMember(key, None) => self.forget(&key.member_id),
            Record::ConsumerCurrent(key, Some(value)) => {
                self.moved(&key.member_id, CurrentAssignment::from_record(value))
            }
            Record::ConsumerCurrent(key, None) if self.membership.members.contains_key(&key.member_id) => {
                self.moved(&key.member_id, CurrentAssignment::gone());
            }
            Record::ConsumerTargetMember(key, Some(value)) => {
                let target = Arc::new(read_target(value));
                self.membership.targets.insert(key.member_id.clone(), target);
            }
            Record::ConsumerTargetMember(key, None) => drop(self.membership.targets.remove(&key.member_id)),
            Record::ConsumerRegex(key, value) => self.resolved(&key.regular_expression, value.as_ref()),
            _ => {}
        }
    }

    /// Stores what a member has reported about itself, and updates the index.
    fn update_member_info(&mut self, id: &CompactString, about: MemberInfo) {
        self.change_member(id, |index, member| {
            index.update_member_info(id, &member.about, &about);
            member.about = Arc::new(about);
        });
    }

    /// Stores a member's new epoch and partitions, and updates the index.
    fn moved(&mut self, id: &CompactString, standing: CurrentAssignment) {
        self.change_member(id, |index, member| {
            index.moved(id, &member.standing, &standing);
            member.standing = Arc::new(standing);
        });
    }

    /// Changes a member. An unknown one is created, because any of its records may come first in a compacted log.
    fn change_member(&mut self, id: &CompactString, change: impl FnOnce(&mut Index, &mut Member)) {
        if let Some(member) = self.membership.members.get_mut(id) {
            return change(&mut self.index, member);
        }
        let mut member = Member::new(id.clone());
        change(&mut self.index, &mut member);
        self.membership.members.insert(id.clone(), member);
    }

    /// Removes a member with its subscriptions and partitions. Its target has a tombstone of its own.
    fn forget(&mut self, id: &CompactString) {
        if let Some(member) = self.membership.members.remove(id) {
            self.index.update_member_info(id, &member.about, &MemberInfo::default());
            self.index.moved(id, &member.standing, &CurrentAssignment::default());
        }
        self.soft.revoking_since.remove(id);
        self.soft.to_join.remove(id);
    }

    /// Stores the topics that match a pattern, or removes the pattern if `value` is `None`.
    fn resolved(&mut self, regex: &CompactString, value: Option<&ConsumerGroupRegularExpressionValue>) {
        let now = value.map(|value| Resolved {
            topics: Arc::new(value.topics.iter().cloned().collect()),
            version: value.version,
            timestamp: value.timestamp,
        });
        let before = self.resolved.remove(regex);
        self.index.resolved(
            before.as_ref().map(|before| &*before.topics),
            now.as_ref().map(|now| &*now.topics),
        );
        self.resolved.extend(now.map(|now| (regex.clone(), now)));
    }
}

fn read_target(value: &ConsumerGroupTargetAssignmentMemberValue) -> Partitions {
    let topics = value.topic_partitions.iter();
    topics
        .map(|topic| (topic.topic_id, topic.partitions.iter().copied().collect()))
        .collect()
}
