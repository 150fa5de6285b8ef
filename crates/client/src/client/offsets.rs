//! Committed offsets of a group.

use crate::client::coordinators::CoordinatorKey;
use crate::client::failure::ClientError;
use crate::client::partitions::{TopicPartition, by_topic};
use crate::client::responses::ByPartition;
use crate::client::{Client, requests};
use ottla_messages::offset_commit_request::{
    OffsetCommitRequest, OffsetCommitRequestPartition, OffsetCommitRequestTopic,
};
use ottla_messages::offset_commit_response::OffsetCommitResponse;
use ottla_messages::offset_fetch_request::OffsetFetchRequest;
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

/// What a group has for a partition, if open transactions are respected.
pub enum GroupOffset {
    /// An offset with its metadata.
    Stable(i64, String),
    /// An open transaction may replace the offset.
    InTransaction,
}

pub type StableOffsets = BTreeMap<TopicPartition, GroupOffset>;

/// One partition of an OffsetFetch response, in any version.
struct Fetched {
    committed: Committed,
    metadata: String,
    error_code: i16,
}

/// All committed offsets of a group. Offsets in open transactions are not waited for.
pub async fn committed(client: &mut Client, group: &str) -> Result<BTreeMap<TopicPartition, Committed>, ClientError> {
    let all = fetch(client, group, false).await?.into_iter();
    let all = all.map(|(partition, fetched)| (partition, fetched.committed));
    Ok(all.filter(|(_, committed)| committed.offset >= 0).collect())
}

pub async fn stable(client: &mut Client, group: &str) -> Result<StableOffsets, ClientError> {
    let all = fetch(client, group, true).await?.into_iter();
    let all = all.filter(|(_, fetched)| fetched.committed.offset >= 0 || fetched.error_code != 0);
    let stable = |fetched: Fetched| match fetched.error_code {
        0 => GroupOffset::Stable(fetched.committed.offset, fetched.metadata),
        _ => GroupOffset::InTransaction,
    };
    Ok(all.map(|(partition, fetched)| (partition, stable(fetched))).collect())
}

/// From version 8 on, OffsetFetch has a list of groups instead of a single one. Both forms are filled in and read, so
/// that any version works.
async fn fetch(
    client: &mut Client,
    group: &str,
    require_stable: bool,
) -> Result<BTreeMap<TopicPartition, Fetched>, ClientError> {
    let request = OffsetFetchRequest {
        group_id: group.into(),
        topics: None,
        require_stable,
        ..requests::group_offsets([group])
    };
    let code = |answer: &OffsetFetchResponse| {
        answer
            .groups
            .first()
            .map_or(answer.error_code, |group| group.error_code)
    };
    let of = CoordinatorKey::Group(group);
    let answer = client
        .ask_coordinator_up_to(NAMED, "offsetFetch", of, &request, code)
        .await?;
    ClientError::check(code(&answer), None)?;
    let mut all = BTreeMap::new();
    // The two forms have different types with the same fields.
    macro_rules! add {
        ($topics:expr) => {
            for topic in $topics {
                for partition in &topic.partitions {
                    let fetched = Fetched {
                        committed: Committed {
                            offset: partition.committed_offset,
                            leader_epoch: Some(partition.committed_leader_epoch).filter(|epoch| *epoch >= 0),
                        },
                        metadata: partition.metadata.as_deref().unwrap_or_default().to_owned(),
                        error_code: partition.error_code,
                    };
                    all.insert(
                        TopicPartition::new(topic.name.as_str(), partition.partition_index),
                        fetched,
                    );
                }
            }
        };
    }
    add!(answer.groups.iter().flat_map(|group| &group.topics));
    add!(&answer.topics);
    Ok(all)
}

/// Commits offsets for a group without members.
/// The coordinator refuses this while the group has members. The error names all refused partitions.
pub async fn commit(
    client: &mut Client,
    group: &str,
    offsets: &BTreeMap<TopicPartition, i64>,
) -> Result<(), ClientError> {
    let offsets = offsets.iter().map(|(partition, offset)| (partition, (*offset, "")));
    commit_with_metadata(client, group, offsets.collect()).await
}

pub async fn commit_with_metadata(
    client: &mut Client,
    group: &str,
    offsets: Vec<(&TopicPartition, (i64, &str))>,
) -> Result<(), ClientError> {
    let topics = by_topic(offsets).into_iter().map(|(name, partitions)| {
        let partitions =
            partitions
                .into_iter()
                .map(|(partition_index, (offset, metadata))| OffsetCommitRequestPartition {
                    partition_index,
                    committed_offset: offset,
                    committed_leader_epoch: -1,
                    committed_metadata: Some(metadata.into()),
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
        .ask_coordinator_up_to(NAMED, "offsetCommit", of, &request, code)
        .await?;
    let codes = answer
        .by_partition()
        .map(|(partition, result)| (partition, result.error_code));
    check_altered(&Vec::from_iter(codes.filter(|(_, code)| *code != 0)))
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
