//! Committed offsets of a group.

use crate::client::Client;
use crate::client::coordinators::CoordinatorKey;
use crate::client::failure::ClientError;
use crate::client::partitions::{TopicPartition, by_topic};
use ottla_messages::offset_commit_request::{
    OffsetCommitRequest, OffsetCommitRequestPartition, OffsetCommitRequestTopic,
};
use ottla_messages::offset_commit_response::OffsetCommitResponse;
use ottla_messages::offset_fetch_request::{OffsetFetchRequest, OffsetFetchRequestGroup};
use ottla_messages::offset_fetch_response::OffsetFetchResponse;
use std::collections::BTreeMap;

/// Last version of OffsetCommit and OffsetFetch that contains topic names. Later versions contain topic ids.
const NAMED: i16 = 9;

/// A committed offset.
#[derive(Clone, Copy)]
pub struct Committed {
    /// Offset of the next record that the group will read.
    pub offset: i64,
    /// `None` if the consumer did not include it in its commit.
    pub leader_epoch: Option<i32>,
}

/// All committed offsets of a group. Offsets in open transactions are not waited for.
///
/// From version 8 on, OffsetFetch has a list of groups instead of a single one. Both forms are filled in and read, so
/// that any version works.
pub async fn committed(client: &mut Client, group: &str) -> Result<BTreeMap<TopicPartition, Committed>, ClientError> {
    let request = OffsetFetchRequest {
        group_id: group.into(),
        topics: None,
        groups: vec![OffsetFetchRequestGroup {
            group_id: group.into(),
            topics: None,
            ..OffsetFetchRequestGroup::default()
        }],
        require_stable: false,
    };
    let code = |answer: &OffsetFetchResponse| {
        answer
            .groups
            .first()
            .map_or(answer.error_code, |group| group.error_code)
    };
    let of = CoordinatorKey::Group(group);
    let answer = client.ask_coordinator(NAMED, "offsetFetch", of, &request, code).await?;
    ClientError::check(code(&answer), None)?;
    let mut committed = BTreeMap::new();
    let mut add = |topic: &str, index, offset, epoch: i32| {
        if offset >= 0 {
            let leader_epoch = Some(epoch).filter(|epoch| *epoch >= 0);
            committed.insert(TopicPartition::new(topic, index), Committed { offset, leader_epoch });
        }
    };
    for topic in answer.groups.iter().flat_map(|group| &group.topics) {
        let partitions = topic.partitions.iter();
        partitions.for_each(|p| {
            add(
                &topic.name,
                p.partition_index,
                p.committed_offset,
                p.committed_leader_epoch,
            )
        });
    }
    for topic in &answer.topics {
        let partitions = topic.partitions.iter();
        partitions.for_each(|p| {
            add(
                &topic.name,
                p.partition_index,
                p.committed_offset,
                p.committed_leader_epoch,
            )
        });
    }
    Ok(committed)
}

/// Commits offsets for a group without members.
/// The coordinator refuses this while the group has members. The error names all refused partitions.
pub async fn commit(
    client: &mut Client,
    group: &str,
    offsets: &BTreeMap<TopicPartition, i64>,
) -> Result<(), ClientError> {
    let topics = by_topic(offsets).into_iter().map(|(name, partitions)| {
        let partitions = partitions
            .into_iter()
            .map(|(partition_index, offset)| OffsetCommitRequestPartition {
                partition_index,
                committed_offset: *offset,
                committed_leader_epoch: -1,
                committed_metadata: Some("".into()),
            });
        OffsetCommitRequestTopic {
            name: name.into(),
            partitions: partitions.collect(),
            ..OffsetCommitRequestTopic::default()
        }
    });
    let request = OffsetCommitRequest {
        group_id: group.into(),
        topics: topics.collect(),
        ..OffsetCommitRequest::default()
    };
    let code = |answer: &OffsetCommitResponse| {
        let first = answer.topics.first().and_then(|topic| topic.partitions.first());
        first.map_or(0, |partition| partition.error_code)
    };
    let of = CoordinatorKey::Group(group);
    let answer = client
        .ask_coordinator(NAMED, "offsetCommit", of, &request, code)
        .await?;
    let partitions = answer.topics.iter().flat_map(|topic| {
        let partitions = topic.partitions.iter();
        partitions.map(|partition| {
            (
                TopicPartition::new(topic.name.as_str(), partition.partition_index),
                partition.error_code,
            )
        })
    });
    let refused: Vec<(TopicPartition, i16)> = partitions.filter(|(_, code)| *code != 0).collect();
    check_altered(&refused)
}

/// Fails with the error of the first partition whose offset was refused, and names them all.
pub fn check_altered(refused: &[(TopicPartition, i16)]) -> Result<(), ClientError> {
    let names: Vec<String> = refused.iter().map(|(partition, _)| partition.to_string()).collect();
    let message = format!(
        "Failed altering group offsets for the following partitions: [{}]",
        names.join(", ")
    );
    ClientError::check(refused.first().map_or(0, |(_, code)| *code), Some(&message))
}
