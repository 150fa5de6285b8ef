//! Reads the parts of responses that several callers need.

use crate::client::partitions::TopicPartition;
use ottla_messages::Message;
use ottla_messages::consumer_protocol_assignment::{self, ConsumerProtocolAssignment};
use ottla_messages::describe_groups_response::DescribedGroupMember;
use ottla_messages::wire::Reader;

/// A response, or a part of one, with a result for each partition. Its version must have the names of the topics.
pub trait ByPartition {
    type Result;

    /// The results, in the order of the response.
    fn by_partition(self) -> impl Iterator<Item = (TopicPartition, Self::Result)>;
}

/// Each entry names a response and its type of result, and then the fields that lead to the name and the index.
macro_rules! by_partition {
    ($(
        $module:ident::{$response:ident, $result:ident}: $topics:ident.$name:ident, $partitions:ident.$index:ident;
    )*) => {$(
        impl ByPartition for ottla_messages::$module::$response {
            type Result = ottla_messages::$module::$result;

            fn by_partition(self) -> impl Iterator<Item = (TopicPartition, Self::Result)> {
                self.$topics.into_iter().flat_map(|topic| {
                    let (name, results) = (topic.$name, topic.$partitions.into_iter());
                    results.map(move |result| (TopicPartition::new(name.as_str(), result.$index), result))
                })
            }
        }
    )*};
}

by_partition! {
    alter_partition_reassignments_response::{AlterPartitionReassignmentsResponse, ReassignablePartitionResponse}:
        responses.name, partitions.partition_index;
    alter_replica_log_dirs_response::{AlterReplicaLogDirsResponse, AlterReplicaLogDirPartitionResult}:
        results.topic_name, partitions.partition_index;
    alter_share_group_offsets_response::{AlterShareGroupOffsetsResponse, AlterShareGroupOffsetsResponsePartition}:
        responses.topic_name, partitions.partition_index;
    delete_records_response::{DeleteRecordsResponse, DeleteRecordsPartitionResult}:
        topics.name, partitions.partition_index;
    describe_log_dirs_response::{DescribeLogDirsResult, DescribeLogDirsPartition}:
        topics.name, partitions.partition_index;
    describe_producers_response::{DescribeProducersResponse, PartitionResponse}:
        topics.name, partitions.partition_index;
    describe_share_group_offsets_response::{
        DescribeShareGroupOffsetsResponseGroup, DescribeShareGroupOffsetsResponsePartition
    }: topics.topic_name, partitions.partition_index;
    elect_leaders_response::{ElectLeadersResponse, PartitionResult}:
        replica_election_results.topic, partition_result.partition_id;
    fetch_response::{FetchResponse, PartitionData}: responses.topic, partitions.partition_index;
    list_offsets_response::{ListOffsetsResponse, ListOffsetsPartitionResponse}:
        topics.name, partitions.partition_index;
    list_partition_reassignments_response::{ListPartitionReassignmentsResponse, OngoingPartitionReassignment}:
        topics.name, partitions.partition_index;
    offset_commit_response::{OffsetCommitResponse, OffsetCommitResponsePartition}:
        topics.name, partitions.partition_index;
    offset_fetch_response::{OffsetFetchResponseGroup, OffsetFetchResponsePartitions}:
        topics.name, partitions.partition_index;
}

/// Decodes the assignment of a member of a classic group. Its version is skipped, because all versions begin with the
/// fields of version 0. An assignment that cannot be decoded counts as empty.
pub fn classic_assignment(member: &DescribedGroupMember) -> Vec<consumer_protocol_assignment::TopicPartition> {
    let mut reader = Reader::new(member.member_assignment.clone());
    let assignment = reader
        .i16()
        .and_then(|_| ConsumerProtocolAssignment::decode(&mut reader, 0));
    assignment.unwrap_or_default().assigned_partitions
}
