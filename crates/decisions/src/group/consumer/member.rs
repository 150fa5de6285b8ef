//! A member of a consumer group: what it has reported, and how far it is on the way to its target.

use crate::group::membership::{JOIN, LEAVE, LEAVE_FOR_NOW, MemberAssignment, MemberState};
use crate::group::sorted::{SortedMap, SortedSet};
use crate::group::{Client, membership};
use crate::metadata::Image;
use bytes::Bytes;
use compact_str::CompactString;
use ottla_messages::consumer_group_current_member_assignment_value as current;
use ottla_messages::consumer_group_current_member_assignment_value::ConsumerGroupCurrentMemberAssignmentValue;
use ottla_messages::consumer_group_heartbeat_request::ConsumerGroupHeartbeatRequest;
use ottla_messages::consumer_group_member_metadata_value::{
    ClassicMemberMetadata, ClassicProtocol, ConsumerGroupMemberMetadataValue,
};
use ottla_messages::consumer_protocol_subscription::ConsumerProtocolSubscription;
use ottla_messages::join_group_request::JoinGroupRequest;
use ottla_types::{PartitionId, Uuid};
use std::collections::{BTreeSet, HashSet};
use std::sync::Arc;

/// Partitions by topic.
pub type Partitions = SortedMap<Uuid, SortedSet<PartitionId>>;
/// Partitions by topic, each with the epoch at which the member got it.
pub type PartitionEpochs = SortedMap<Uuid, SortedMap<PartitionId, i32>>;

/// A member of a consumer group.
pub type Member = membership::Member<MemberInfo, PartitionEpochs>;
/// The member's epochs and partitions: the value of its current assignment record.
pub type CurrentAssignment = MemberAssignment<PartitionEpochs>;

/// Data that a member has reported: the value of its metadata record.
#[derive(Clone, Debug, PartialEq)]
pub struct MemberInfo {
    /// The `group.instance.id` of a static member; `None` for a dynamic member.
    pub instance_id: Option<CompactString>,
    pub rack_id: Option<CompactString>,
    pub client_id: CompactString,
    pub client_host: CompactString,
    /// The topics that the member subscribes to by name.
    pub topics: SortedSet<CompactString>,
    /// The pattern as the record has it, where an empty one means none. `regex()` hides that difference.
    pub regex: Option<CompactString>,
    /// How long the member may take to revoke partitions; -1 until it has said so.
    pub rebalance_timeout_ms: i32,
    /// The assignor that the member asks for; `None` if it has no preference.
    pub server_assignor: Option<CompactString>,
    /// Set only for members that use the classic protocol.
    pub classic: Option<ClassicMemberMetadata>,
}

impl Member {
    pub fn is_classic(&self) -> bool {
        self.about.classic.is_some()
    }
}

impl Default for MemberInfo {
    fn default() -> MemberInfo {
        MemberInfo {
            instance_id: None,
            rack_id: None,
            client_id: CompactString::default(),
            client_host: CompactString::default(),
            topics: SortedSet::new(),
            regex: Some(CompactString::default()),
            rebalance_timeout_ms: -1,
            server_assignor: None,
            classic: None,
        }
    }
}

impl MemberInfo {
    /// The member's pattern. An empty one means none.
    pub fn regex(&self) -> Option<&CompactString> {
        self.regex.as_ref().filter(|regex| !regex.is_empty())
    }

    /// The member's metadata after this heartbeat. Fields that the heartbeat leaves out keep their values.
    pub fn updated(
        self: &Arc<MemberInfo>,
        client: &Client,
        request: &ConsumerGroupHeartbeatRequest,
    ) -> Arc<MemberInfo> {
        // Most heartbeats leave out everything. They get the same `Arc` back, which makes later comparisons cheap.
        let silent = request.instance_id.is_none()
            && request.rack_id.is_none()
            && request.rebalance_timeout_ms == -1
            && request.server_assignor.is_none()
            && request.subscribed_topic_names.is_none()
            && request.subscribed_topic_regex.is_none();
        if silent && self.client_id == client.id && self.client_host == client.host && self.classic.is_none() {
            return self.clone();
        }
        let or = |new: &Option<CompactString>, old: &Option<CompactString>| new.clone().or_else(|| old.clone());
        let names = request.subscribed_topic_names.as_ref();
        Arc::new(MemberInfo {
            instance_id: or(&request.instance_id, &self.instance_id),
            rack_id: or(&request.rack_id, &self.rack_id),
            client_id: client.id.clone(),
            client_host: client.host.clone(),
            topics: names.map_or_else(|| self.topics.clone(), |names| names.iter().cloned().collect()),
            regex: or(&request.subscribed_topic_regex, &self.regex),
            rebalance_timeout_ms: match request.rebalance_timeout_ms {
                -1 => self.rebalance_timeout_ms,
                timeout => timeout,
            },
            server_assignor: or(&request.server_assignor, &self.server_assignor),
            classic: None,
        })
    }

    /// The metadata of a member that uses the classic protocol. It has no pattern and no server-side assignor.
    pub fn joined(
        &self,
        client: &Client,
        request: &JoinGroupRequest,
        subscription: &ConsumerProtocolSubscription,
    ) -> MemberInfo {
        let or = |new: &Option<CompactString>, old: &Option<CompactString>| new.clone().or_else(|| old.clone());
        let rack_id = subscription.rack_id.clone().filter(|rack| !rack.is_empty());
        MemberInfo {
            instance_id: or(&request.group_instance_id, &self.instance_id),
            rack_id: or(&rack_id, &self.rack_id),
            client_id: client.id.clone(),
            client_host: client.host.clone(),
            topics: subscription.topics.iter().cloned().collect(),
            regex: Some(CompactString::default()),
            rebalance_timeout_ms: match rebalance_timeout_ms(client, request) {
                -1 => self.rebalance_timeout_ms,
                timeout => timeout,
            },
            server_assignor: self.server_assignor.clone(),
            classic: Some(classic_metadata(
                request.session_timeout_ms,
                request
                    .protocols
                    .iter()
                    .map(|protocol| (&protocol.name, &protocol.metadata)),
            )),
        }
    }

    pub fn from_record(value: &ConsumerGroupMemberMetadataValue) -> MemberInfo {
        // A classic member always supports at least one protocol. An empty list therefore means that the field is
        // missing.
        let classic = value.classic_member_metadata.as_ref();
        let classic = classic.filter(|classic| !classic.supported_protocols.is_empty());
        MemberInfo {
            instance_id: value.instance_id.clone(),
            rack_id: value.rack_id.clone(),
            client_id: value.client_id.clone(),
            client_host: value.client_host.clone(),
            topics: value.subscribed_topic_names.iter().cloned().collect(),
            regex: value.subscribed_topic_regex.clone(),
            rebalance_timeout_ms: value.rebalance_timeout_ms,
            server_assignor: value.server_assignor.clone(),
            classic: classic.map(|classic| {
                let protocols = classic.supported_protocols.iter();
                classic_metadata(
                    classic.session_timeout_ms,
                    protocols.map(|protocol| (&protocol.name, &protocol.metadata)),
                )
            }),
        }
    }

    pub fn to_record(&self) -> ConsumerGroupMemberMetadataValue {
        ConsumerGroupMemberMetadataValue {
            instance_id: self.instance_id.clone(),
            rack_id: self.rack_id.clone(),
            client_id: self.client_id.clone(),
            client_host: self.client_host.clone(),
            subscribed_topic_names: self.topics.iter().cloned().collect(),
            subscribed_topic_regex: self.regex.clone(),
            rebalance_timeout_ms: self.rebalance_timeout_ms,
            server_assignor: self.server_assignor.clone(),
            classic_member_metadata: self.classic.clone(),
        }
    }
}

/// Version 0 of JoinGroup has no rebalance timeout, so the session timeout is used.
pub fn rebalance_timeout_ms(client: &Client, request: &JoinGroupRequest) -> i32 {
    match client.version {
        0 => request.session_timeout_ms,
        _ => request.rebalance_timeout_ms,
    }
}

/// Copies the protocols and drops duplicates. A slice instead of a copy would keep the whole request in memory.
pub fn classic_metadata<'a>(
    session_timeout_ms: i32,
    protocols: impl Iterator<Item = (&'a CompactString, &'a Bytes)>,
) -> ClassicMemberMetadata {
    let mut seen = HashSet::new();
    let first = protocols.filter(|(name, _)| seen.insert(*name));
    let supported_protocols = first.map(|(name, metadata)| ClassicProtocol {
        name: name.clone(),
        metadata: Bytes::copy_from_slice(metadata),
    });
    ClassicMemberMetadata {
        session_timeout_ms,
        supported_protocols: supported_protocols.collect(),
    }
}

impl Default for CurrentAssignment {
    fn default() -> CurrentAssignment {
        CurrentAssignment {
            epoch: JOIN,
            previous_epoch: -1,
            state: MemberState::Stable,
            assigned: PartitionEpochs::new(),
            revoking: PartitionEpochs::new(),
        }
    }
}

impl CurrentAssignment {
    /// State of a member whose record was deleted.
    pub fn gone() -> CurrentAssignment {
        CurrentAssignment {
            epoch: LEAVE,
            previous_epoch: LEAVE,
            ..CurrentAssignment::default()
        }
    }

    /// A static member that has left temporarily. The next member with its instance id gets its partitions. Their
    /// epochs are set to 0, because that member starts again from epoch 0 and must be able to commit for them.
    pub fn away(&self) -> CurrentAssignment {
        let zeroed = |partitions: &SortedMap<PartitionId, i32>| partitions.keys().map(|index| (*index, 0)).collect();
        CurrentAssignment {
            epoch: LEAVE_FOR_NOW,
            assigned: self.assigned.iter().map(|(id, held)| (*id, zeroed(held))).collect(),
            revoking: PartitionEpochs::new(),
            ..self.clone()
        }
    }

    pub fn from_record(value: &ConsumerGroupCurrentMemberAssignmentValue) -> CurrentAssignment {
        // Old records have no epoch for each partition, so the member epoch is used. It is negative if a static
        // member has left temporarily, which is not valid for a partition.
        let epoch = value.member_epoch.max(0);
        CurrentAssignment {
            epoch: value.member_epoch,
            previous_epoch: value.previous_member_epoch,
            state: state_of(value.state),
            assigned: read_held(&value.assigned_partitions, epoch),
            revoking: read_held(&value.partitions_pending_revocation, epoch),
        }
    }

    pub fn to_record(&self) -> ConsumerGroupCurrentMemberAssignmentValue {
        ConsumerGroupCurrentMemberAssignmentValue {
            member_epoch: self.epoch,
            previous_member_epoch: self.previous_epoch,
            state: state_code(self.state),
            assigned_partitions: write_held(&self.assigned),
            partitions_pending_revocation: write_held(&self.revoking),
        }
    }

    /// Partitions that are assigned to the member, or that it still has to revoke.
    pub fn all_held(&self) -> impl Iterator<Item = (Uuid, PartitionId)> {
        let topics = self.assigned.iter().chain(&self.revoking);
        topics.flat_map(|(id, held)| held.keys().map(|index| (*id, *index)))
    }

    /// The epoch since which the member has had this partition.
    pub fn held_since(&self, topic_id: Uuid, index: PartitionId) -> Option<i32> {
        let find = |held: &PartitionEpochs| held.get(&topic_id).and_then(|held| held.get(&index)).copied();
        find(&self.assigned).or_else(|| find(&self.revoking))
    }
}

/// Reads partitions from a record. If a topic does not have one epoch per partition, all its partitions get `epoch`.
fn read_held(topics: &[current::TopicPartitions], epoch: i32) -> PartitionEpochs {
    let mut held = PartitionEpochs::new();
    for topic in topics {
        let epochs = topic.assignment_epochs.as_deref().unwrap_or_default();
        let whole = epochs.len() == topic.partitions.len();
        let epoch_at = |place: usize| epochs.get(place).copied().filter(|_| whole).unwrap_or(epoch);
        let partitions = topic.partitions.iter().enumerate();
        held.insert(
            topic.topic_id,
            partitions.map(|(place, index)| (*index, epoch_at(place))).collect(),
        );
    }
    held
}

fn write_held(held: &PartitionEpochs) -> Vec<current::TopicPartitions> {
    let written = held.iter().map(|(id, partitions)| current::TopicPartitions {
        topic_id: *id,
        partitions: partitions.keys().copied().collect(),
        assignment_epochs: Some(partitions.values().copied().collect()),
    });
    written.collect()
}

/// The number that stands for this state in the current assignment record.
fn state_code(state: MemberState) -> i8 {
    match state {
        MemberState::Stable => 0,
        MemberState::Unrevoked => 1,
        MemberState::Unreleased => 2,
        MemberState::Unknown => 127,
    }
}

fn state_of(code: i8) -> MemberState {
    match code {
        0 => MemberState::Stable,
        1 => MemberState::Unrevoked,
        2 => MemberState::Unreleased,
        _ => MemberState::Unknown,
    }
}

/// Ids of the named topics. Topics that do not exist are left out.
pub fn topic_ids<'a>(image: &Image, names: impl Iterator<Item = &'a CompactString>) -> BTreeSet<Uuid> {
    names.filter_map(|name| image.topic_id(name)).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn current_assignments_can_be_read_from_records_with_and_without_epochs() {
        let topic = Uuid::ONE;
        let held = SortedMap::from([(0, 3), (4, 7)]);
        let standing = CurrentAssignment {
            epoch: 7,
            previous_epoch: 6,
            state: MemberState::Unrevoked,
            assigned: PartitionEpochs::from([(topic, held)]),
            revoking: PartitionEpochs::from([(topic, SortedMap::from([(1, 2)]))]),
        };
        let mut record = standing.to_record();
        assert_eq!(CurrentAssignment::from_record(&record), standing);
        record.assigned_partitions[0].assignment_epochs = None;
        assert_eq!(CurrentAssignment::from_record(&record).held_since(topic, 4), Some(7));
        assert_eq!(CurrentAssignment::from_record(&record).held_since(topic, 0), Some(7));
        record.assigned_partitions[0].assignment_epochs = Some(vec![1]);
        record.member_epoch = LEAVE_FOR_NOW;
        assert_eq!(CurrentAssignment::from_record(&record).held_since(topic, 0), Some(0));
        assert_eq!(standing.away().held_since(topic, 4), Some(0));
        assert_eq!(standing.away().held_since(topic, 1), None);
        record.state = 9;
        assert_eq!(CurrentAssignment::from_record(&record).state, MemberState::Unknown);
    }
}
