//! Converts a classic group to its record and back.

use crate::group::classic::member::Member;
use crate::group::classic::{ClassicGroup, ClassicGroupState};
use crate::group::records::Record;
use compact_str::CompactString;
use ottla_messages::group_metadata_key::GroupMetadataKey;
use ottla_messages::group_metadata_value::GroupMetadataValue;
use ottla_types::NO_TIMESTAMP;

impl ClassicGroup {
    /// The record with the group's generation and members. It has no field for the state, so it is written only for a
    /// group that is stable or empty, or is about to become stable.
    pub fn record(&self) -> Record {
        let protocol = self.protocol.as_deref().unwrap_or_default();
        let value = GroupMetadataValue {
            protocol_type: self.protocol_type().into(),
            generation: self.generation,
            protocol: self.protocol.clone(),
            leader: self.leader.clone(),
            current_state_timestamp: self.state_since.unwrap_or(NO_TIMESTAMP),
            members: self.members.values().map(|member| member.record(protocol)).collect(),
        };
        Record::ClassicGroup(self.key(), Some(value))
    }

    /// Record of a group without members.
    pub fn record_of_new(&self) -> Record {
        let value = GroupMetadataValue {
            current_state_timestamp: self.state_since.unwrap_or(NO_TIMESTAMP),
            protocol: None,
            leader: None,
            ..Default::default()
        };
        Record::ClassicGroup(self.key(), Some(value))
    }

    /// Deletes the group's record. Its offsets have tombstones of their own.
    pub fn tombstone(&self) -> Record {
        Record::ClassicGroup(self.key(), None)
    }

    fn key(&self) -> GroupMetadataKey {
        GroupMetadataKey { group: self.id.clone() }
    }

    /// Restores a group from its record. It is stable if it has members, and empty otherwise. `resume` starts its
    /// timers.
    pub fn loaded(id: CompactString, value: &GroupMetadataValue) -> ClassicGroup {
        let since = (value.current_state_timestamp != NO_TIMESTAMP).then_some(value.current_state_timestamp);
        let mut group = ClassicGroup::new(id, since);
        group.generation = value.generation;
        group.protocol_type = Some(value.protocol_type.clone()).filter(|name| !name.is_empty());
        group.protocol = value.protocol.clone();
        let protocol = value.protocol.as_deref().unwrap_or_default();
        for member in &value.members {
            group.add(Member::loaded(member, protocol));
        }
        if !group.members.is_empty() {
            group.state = ClassicGroupState::Stable;
        }
        let leader = value.leader.clone();
        if let Some(leader) = leader.filter(|leader| group.members.contains_key(leader)) {
            group.leader = Some(leader);
        }
        group.topics = group.compute_topics();
        group
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_group_without_members_is_written_without_protocol_and_leader() {
        let record = ClassicGroup::new("g".into(), Some(5)).record_of_new();
        let (_, value) = crate::machine::Written::encode(&record).unwrap();
        let bytes = b"\0\x03\0\0\0\0\0\0\xff\xff\xff\xff\0\0\0\0\0\0\0\x05\0\0\0\0";
        assert_eq!(value.as_deref(), Some(bytes.as_slice()));
    }
}
