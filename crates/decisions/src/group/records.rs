//! The records of `__consumer_offsets`. The first two bytes of a key are the type of the record.
//!
//! A record without a value is a tombstone for the earlier record with the same key. Unknown types, from later
//! releases, are ignored.

use crate::machine::records;
use ottla_messages::consumer_group_current_member_assignment_key::ConsumerGroupCurrentMemberAssignmentKey;
use ottla_messages::consumer_group_current_member_assignment_value::ConsumerGroupCurrentMemberAssignmentValue;
use ottla_messages::consumer_group_member_metadata_key::ConsumerGroupMemberMetadataKey;
use ottla_messages::consumer_group_member_metadata_value::ConsumerGroupMemberMetadataValue;
use ottla_messages::consumer_group_metadata_key::ConsumerGroupMetadataKey;
use ottla_messages::consumer_group_metadata_value::ConsumerGroupMetadataValue;
use ottla_messages::consumer_group_partition_metadata_key::ConsumerGroupPartitionMetadataKey;
use ottla_messages::consumer_group_partition_metadata_value::ConsumerGroupPartitionMetadataValue;
use ottla_messages::consumer_group_regular_expression_key::ConsumerGroupRegularExpressionKey;
use ottla_messages::consumer_group_regular_expression_value::ConsumerGroupRegularExpressionValue;
use ottla_messages::consumer_group_target_assignment_member_key::ConsumerGroupTargetAssignmentMemberKey;
use ottla_messages::consumer_group_target_assignment_member_value::ConsumerGroupTargetAssignmentMemberValue;
use ottla_messages::consumer_group_target_assignment_metadata_key::ConsumerGroupTargetAssignmentMetadataKey;
use ottla_messages::consumer_group_target_assignment_metadata_value::ConsumerGroupTargetAssignmentMetadataValue;
use ottla_messages::group_metadata_key::GroupMetadataKey;
use ottla_messages::group_metadata_value::GroupMetadataValue;
use ottla_messages::legacy_offset_commit_key::LegacyOffsetCommitKey;
use ottla_messages::offset_commit_key::OffsetCommitKey;
use ottla_messages::offset_commit_value::OffsetCommitValue;
use ottla_messages::share_group_current_member_assignment_key::ShareGroupCurrentMemberAssignmentKey;
use ottla_messages::share_group_current_member_assignment_value::ShareGroupCurrentMemberAssignmentValue;
use ottla_messages::share_group_member_metadata_key::ShareGroupMemberMetadataKey;
use ottla_messages::share_group_member_metadata_value::ShareGroupMemberMetadataValue;
use ottla_messages::share_group_metadata_key::ShareGroupMetadataKey;
use ottla_messages::share_group_metadata_value::ShareGroupMetadataValue;
use ottla_messages::share_group_state_partition_metadata_key::ShareGroupStatePartitionMetadataKey;
use ottla_messages::share_group_state_partition_metadata_value::ShareGroupStatePartitionMetadataValue;
use ottla_messages::share_group_target_assignment_member_key::ShareGroupTargetAssignmentMemberKey;
use ottla_messages::share_group_target_assignment_member_value::ShareGroupTargetAssignmentMemberValue;
use ottla_messages::share_group_target_assignment_metadata_key::ShareGroupTargetAssignmentMetadataKey;
use ottla_messages::share_group_target_assignment_metadata_value::ShareGroupTargetAssignmentMetadataValue;
use ottla_messages::streams_group_current_member_assignment_key::StreamsGroupCurrentMemberAssignmentKey;
use ottla_messages::streams_group_current_member_assignment_value::StreamsGroupCurrentMemberAssignmentValue;
use ottla_messages::streams_group_member_metadata_key::StreamsGroupMemberMetadataKey;
use ottla_messages::streams_group_member_metadata_value::StreamsGroupMemberMetadataValue;
use ottla_messages::streams_group_metadata_key::StreamsGroupMetadataKey;
use ottla_messages::streams_group_metadata_value::StreamsGroupMetadataValue;
use ottla_messages::streams_group_target_assignment_member_key::StreamsGroupTargetAssignmentMemberKey;
use ottla_messages::streams_group_target_assignment_member_value::StreamsGroupTargetAssignmentMemberValue;
use ottla_messages::streams_group_target_assignment_metadata_key::StreamsGroupTargetAssignmentMetadataKey;
use ottla_messages::streams_group_target_assignment_metadata_value::StreamsGroupTargetAssignmentMetadataValue;
use ottla_messages::streams_group_topology_key::StreamsGroupTopologyKey;
use ottla_messages::streams_group_topology_value::StreamsGroupTopologyValue;

records! {
    Offset(OffsetCommitKey | LegacyOffsetCommitKey, OffsetCommitValue) offset_version;
    ClassicGroup(GroupMetadataKey, GroupMetadataValue) |_| 3;
    ConsumerGroup(ConsumerGroupMetadataKey, ConsumerGroupMetadataValue) |_| 0;
    ConsumerPartitions(ConsumerGroupPartitionMetadataKey, ConsumerGroupPartitionMetadataValue) |_| 0;
    ConsumerMember(ConsumerGroupMemberMetadataKey, ConsumerGroupMemberMetadataValue) |_| 0;
    ConsumerTarget(ConsumerGroupTargetAssignmentMetadataKey, ConsumerGroupTargetAssignmentMetadataValue) |_| 0;
    ConsumerTargetMember(ConsumerGroupTargetAssignmentMemberKey, ConsumerGroupTargetAssignmentMemberValue) |_| 0;
    ConsumerCurrent(ConsumerGroupCurrentMemberAssignmentKey, ConsumerGroupCurrentMemberAssignmentValue) |_| 0;
    ConsumerRegex(ConsumerGroupRegularExpressionKey, ConsumerGroupRegularExpressionValue) |_| 0;
    ShareGroup(ShareGroupMetadataKey, ShareGroupMetadataValue) |_| 0;
    ShareMember(ShareGroupMemberMetadataKey, ShareGroupMemberMetadataValue) |_| 0;
    ShareTarget(ShareGroupTargetAssignmentMetadataKey, ShareGroupTargetAssignmentMetadataValue) |_| 0;
    ShareTargetMember(ShareGroupTargetAssignmentMemberKey, ShareGroupTargetAssignmentMemberValue) |_| 0;
    ShareCurrent(ShareGroupCurrentMemberAssignmentKey, ShareGroupCurrentMemberAssignmentValue) |_| 0;
    SharePartitions(ShareGroupStatePartitionMetadataKey, ShareGroupStatePartitionMetadataValue) |_| 0;
    StreamsGroup(StreamsGroupMetadataKey, StreamsGroupMetadataValue) |_| 0;
    StreamsTopology(StreamsGroupTopologyKey, StreamsGroupTopologyValue) |_| 0;
    StreamsMember(StreamsGroupMemberMetadataKey, StreamsGroupMemberMetadataValue) |_| 0;
    StreamsTarget(StreamsGroupTargetAssignmentMetadataKey, StreamsGroupTargetAssignmentMetadataValue) |_| 0;
    StreamsTargetMember(StreamsGroupTargetAssignmentMemberKey, StreamsGroupTargetAssignmentMemberValue) |_| 0;
    StreamsCurrent(StreamsGroupCurrentMemberAssignmentKey, StreamsGroupCurrentMemberAssignmentValue) |_| 0;
}

/// Only version 1 has a field for the time at which the offset expires.
fn offset_version(value: &OffsetCommitValue) -> i16 {
    if value.expire_timestamp != -1 { 1 } else { 4 }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::machine::Written;
    use bytes::Bytes;

    #[test]
    fn offset_records_can_be_read_back_and_unknown_record_types_are_ignored() {
        let key = OffsetCommitKey {
            group: "g".into(),
            topic: "t".into(),
            partition: 3,
        };
        let value = |expire_timestamp| OffsetCommitValue {
            offset: 7,
            metadata: "m".into(),
            commit_timestamp: 9,
            expire_timestamp,
            ..Default::default()
        };
        for (record, version) in [
            (Record::Offset(key.clone(), Some(value(-1))), Some(4)),
            (Record::Offset(key.clone(), Some(value(5))), Some(1)),
            (Record::Offset(key, None), None),
        ] {
            let (key, value) = record.encode().unwrap();
            assert_eq!(value.as_ref().map(|value| value[1]), version);
            assert_eq!(Record::decode(key, value).unwrap(), Some(record));
        }
        assert_eq!(Record::decode(Bytes::from_static(b"\0\x63abc"), None), Ok(None));
        assert!(Record::decode(Bytes::from_static(b"\0"), None).is_err());
    }

    #[test]
    fn offsets_in_the_format_of_kafka_0_8_are_read() {
        let key = Bytes::from_static(b"\0\0\0\x01g\0\x01t\0\0\0\x03");
        let value = [&[0, 0][..], &42_i64.to_be_bytes(), &[0, 0], &9_i64.to_be_bytes()].concat();
        let Ok(Some(Record::Offset(key, Some(value)))) = Record::decode(key, Some(value.into())) else {
            panic!("not read as an offset");
        };
        assert_eq!((key.partition, value.offset, value.commit_timestamp), (3, 42, 9));
    }

    #[test]
    fn consumer_group_member_records_have_the_same_bytes_as_in_kafka() {
        let about = [
            "00000d",
            "70726f746f636f6c74657374",
            "0b",
            "2f3132372e302e302e31",
            "0205726561640100007530",
            "00",
        ];
        let protocol = ["02", "06", "72616e6765", "03", "0001", "00", "00"].concat();
        let classic = ["01", "00", "11", "01", "00007530", &protocol].concat();
        for (tags, session) in [("01000100", None), (classic.as_str(), Some(30_000))] {
            let value = ["0000", &about.concat(), tags].concat();
            let value: Vec<u8> = (0..value.len())
                .step_by(2)
                .map(|at| u8::from_str_radix(&value[at..at + 2], 16).unwrap())
                .collect();
            let key = Bytes::from_static(b"\0\x05\0\x01g\0\x01m");
            let record = Record::decode(key.clone(), Some(value.clone().into()))
                .unwrap()
                .unwrap();
            let Record::ConsumerMember(_, Some(member)) = &record else {
                panic!("{record:?}");
            };
            let classic = member.classic_member_metadata.as_ref();
            assert_eq!(classic.map(|classic| classic.session_timeout_ms), session);
            assert_eq!(record.encode(), Ok((key, Some(value.into()))));
        }
    }
}
