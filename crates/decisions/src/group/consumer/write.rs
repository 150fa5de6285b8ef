//! Builds the records of a group, in the same form as Kafka.
//!
//! Where a function takes an `Option`, `None` gives the tombstone for that key.

use crate::group::consumer::member::{CurrentAssignment, MemberInfo, Partitions};
use crate::group::consumer::{ConsumerGroup, Resolved};
use crate::group::records::Record;
use compact_str::CompactString;
use ottla_messages::consumer_group_current_member_assignment_key::ConsumerGroupCurrentMemberAssignmentKey;
use ottla_messages::consumer_group_member_metadata_key::ConsumerGroupMemberMetadataKey;
use ottla_messages::consumer_group_metadata_key::ConsumerGroupMetadataKey;
use ottla_messages::consumer_group_metadata_value::ConsumerGroupMetadataValue;
use ottla_messages::consumer_group_partition_metadata_key::ConsumerGroupPartitionMetadataKey;
use ottla_messages::consumer_group_regular_expression_key::ConsumerGroupRegularExpressionKey;
use ottla_messages::consumer_group_regular_expression_value::ConsumerGroupRegularExpressionValue;
use ottla_messages::consumer_group_target_assignment_member_key::ConsumerGroupTargetAssignmentMemberKey;
use ottla_messages::consumer_group_target_assignment_member_value::{
    ConsumerGroupTargetAssignmentMemberValue, TopicPartition,
};
use ottla_messages::consumer_group_target_assignment_metadata_key::ConsumerGroupTargetAssignmentMetadataKey;
use ottla_messages::consumer_group_target_assignment_metadata_value::ConsumerGroupTargetAssignmentMetadataValue;
use ottla_types::Timestamp;

impl ConsumerGroup {
    /// The record with the group epoch, and the hash of the topics' metadata at that epoch.
    pub(super) fn epoch_record(&self, epoch: i32, metadata_hash: i64) -> Record {
        let value = ConsumerGroupMetadataValue { epoch, metadata_hash };
        Record::ConsumerGroup(self.key(), Some(value))
    }

    /// The record with what a member has reported about itself, such as its subscription.
    pub(super) fn member_record(&self, member: &CompactString, about: Option<&MemberInfo>) -> Record {
        let key = ConsumerGroupMemberMetadataKey {
            group_id: self.id.clone(),
            member_id: member.clone(),
        };
        Record::ConsumerMember(key, about.map(MemberInfo::to_record))
    }

    /// The record with a member's epoch and the partitions that it has now.
    pub(super) fn current_record(&self, member: &CompactString, standing: Option<&CurrentAssignment>) -> Record {
        let key = ConsumerGroupCurrentMemberAssignmentKey {
            group_id: self.id.clone(),
            member_id: member.clone(),
        };
        Record::ConsumerCurrent(key, standing.map(CurrentAssignment::to_record))
    }

    /// The record with one member's part of the target assignment.
    pub(super) fn target_member_record(&self, member: &CompactString, target: Option<&Partitions>) -> Record {
        let key = ConsumerGroupTargetAssignmentMemberKey {
            group_id: self.id.clone(),
            member_id: member.clone(),
        };
        let value = target.map(|target| ConsumerGroupTargetAssignmentMemberValue {
            topic_partitions: target
                .iter()
                .map(|(topic_id, partitions)| TopicPartition {
                    topic_id: *topic_id,
                    partitions: partitions.iter().copied().collect(),
                })
                .collect(),
        });
        Record::ConsumerTargetMember(key, value)
    }

    /// The record with the epoch of the target assignment and the time when it was computed.
    pub(super) fn target_record(&self, made: Option<(i32, Timestamp)>) -> Record {
        let key = ConsumerGroupTargetAssignmentMetadataKey {
            group_id: self.id.clone(),
        };
        let value = made.map(
            |(assignment_epoch, assignment_timestamp)| ConsumerGroupTargetAssignmentMetadataValue {
                assignment_epoch,
                assignment_timestamp,
            },
        );
        Record::ConsumerTarget(key, value)
    }

    /// The record with the topics that match a pattern.
    pub(super) fn regex_record(&self, regex: &CompactString, resolved: Option<&Resolved>) -> Record {
        let key = ConsumerGroupRegularExpressionKey {
            group_id: self.id.clone(),
            regular_expression: regex.clone(),
        };
        let value = resolved.map(|resolved| ConsumerGroupRegularExpressionValue {
            topics: resolved.topics.iter().cloned().collect(),
            version: resolved.version,
            timestamp: resolved.timestamp,
        });
        Record::ConsumerRegex(key, value)
    }

    /// Deletes the record with partition metadata that Kafka wrote before 4.1. This release never writes one.
    pub(super) fn partition_tombstone(&self) -> Record {
        let key = ConsumerGroupPartitionMetadataKey {
            group_id: self.id.clone(),
        };
        Record::ConsumerPartitions(key, None)
    }

    /// Tombstones for a member. Its assignment records are deleted before the record of the member itself.
    pub(super) fn member_tombstones(&self, member: &CompactString) -> [Record; 3] {
        [
            self.current_record(member, None),
            self.target_member_record(member, None),
            self.member_record(member, None),
        ]
    }

    /// Tombstones for all records of the group.
    pub fn tombstones(&self) -> Vec<Record> {
        self.tombstones_where(CompactString::clone)
    }

    /// Like `tombstones`, but `named` gives the id that each member has in the log. The ids can differ when the group
    /// becomes a classic group while it still has members.
    pub(super) fn tombstones_where(&self, named: impl Fn(&CompactString) -> CompactString) -> Vec<Record> {
        let members: Vec<CompactString> = self.membership.members.keys().map(&named).collect();
        let mut records: Vec<Record> = members.iter().map(|id| self.current_record(id, None)).collect();
        // In an incomplete log, a target may exist without its member.
        let others = self
            .membership
            .targets
            .keys()
            .filter(|id| !self.membership.members.contains_key(*id));
        let mut targets: Vec<&CompactString> = members.iter().chain(others).collect();
        targets.sort_unstable();
        targets.dedup();
        records.extend(targets.into_iter().map(|id| self.target_member_record(id, None)));
        records.push(self.target_record(None));
        records.extend(members.iter().map(|id| self.member_record(id, None)));
        records.extend(self.resolved.keys().map(|regex| self.regex_record(regex, None)));
        records.push(self.partition_tombstone());
        records.push(Record::ConsumerGroup(self.key(), None));
        records
    }

    fn key(&self) -> ConsumerGroupMetadataKey {
        ConsumerGroupMetadataKey {
            group_id: self.id.clone(),
        }
    }
}
