//! OffsetCommit (key 8, v2–10): commits offsets of a group. From v10 on, topics are named by id.
//!
//! This handler removes the topics that the client may not read and the partitions that do not exist. The group
//! coordinator gets the rest, and replies once the offsets are committed in `__consumer_offsets`. So one request can
//! succeed for some partitions and fail for others.

use crate::api_common::rows::Rows;
use crate::events;
use crate::services::{Coordination, Metadata, only};
use crate::session::context::Context;
use compact_str::CompactString;
use ottla_decisions::auth::resource::{Operation, Resource};
use ottla_decisions::group::{Command, answer_to_commit};
use ottla_decisions::metadata::Image;
use ottla_messages::offset_commit_request::{
    OffsetCommitRequest, OffsetCommitRequestPartition, OffsetCommitRequestTopic,
};
use ottla_messages::offset_commit_response::{
    OffsetCommitResponse, OffsetCommitResponsePartition, OffsetCommitResponseTopic,
};
use ottla_types::{ErrorCode, Uuid};
use std::sync::Arc;

const FIRST_VERSION_WITH_IDS: i16 = 10;

pub async fn handle(
    cx: &Context,
    metadata: &Metadata,
    coordinators: &Coordination,
    mut request: OffsetCommitRequest,
) -> OffsetCommitResponse {
    if !cx.allows(Operation::Read, Resource::Group(&request.group_id)) {
        let denied = |topic| refused(topic, &topic.partitions, ErrorCode::GroupAuthorizationFailed);
        return OffsetCommitResponse {
            topics: request.topics.iter().map(denied).collect(),
            ..OffsetCommitResponse::default()
        };
    }
    // The image of the coordinators. With an older one, a topic that is being deleted would make the whole commit fail.
    let image = metadata.published.newest();
    let asked = std::mem::take(&mut request.topics);
    let mut answered = Answered::default();
    for topic in asked {
        match known(cx, &image, topic) {
            Ok((topic, missing)) => {
                if !missing.is_empty() {
                    merge(
                        &mut answered,
                        refused(&topic, &missing, ErrorCode::UnknownTopicOrPartition),
                    );
                }
                if !topic.partitions.is_empty() {
                    request.topics.push(topic);
                }
            }
            Err((topic, error)) => merge(&mut answered, refused(&topic, &topic.partitions, error)),
        }
    }
    if !request.topics.is_empty() {
        let request = Arc::new(request);
        let outcome = commit(cx, coordinators, &request).await;
        let response = answer_to_commit(&metadata.config(), &request, outcome);
        // If nothing was refused before, the coordinator's response is complete. Otherwise both are merged into one row
        // per topic.
        if answered.is_empty() {
            return response;
        }
        let topics = response.topics.into_iter();
        topics.for_each(|topic| merge(&mut answered, topic));
    }
    OffsetCommitResponse {
        topics: answered.into_vec(),
        ..OffsetCommitResponse::default()
    }
}

async fn commit(
    cx: &Context,
    coordinators: &Coordination,
    request: &Arc<OffsetCommitRequest>,
) -> Result<(), ErrorCode> {
    let group = &request.group_id;
    if request.generation_id_or_member_epoch >= 0 {
        let command = Command::Commit(cx.client(), request.clone());
        return coordinators.of_group(group, command, only!(Commit)).await?;
    }
    let command = Command::CommitFromOutside(cx.client(), request.clone());
    let resets = coordinators
        .of_group(group, command, only!(CommitFromOutside))
        .await??;
    if !resets.is_empty() {
        events::groups::log_reset(&cx.author(), group, &resets);
    }
    Ok(())
}

/// The partitions of a request that their topic does not have.
type Missing = Vec<OffsetCommitRequestPartition>;

/// Returns the topic with its name, its id and its existing partitions, and separately the partitions that do not
/// exist.
fn known(
    cx: &Context,
    image: &Image,
    mut topic: OffsetCommitRequestTopic,
) -> Result<(OffsetCommitRequestTopic, Missing), (OffsetCommitRequestTopic, ErrorCode)> {
    let by_id = cx.prefix.version >= FIRST_VERSION_WITH_IDS;
    let found = if by_id {
        image.topic_by_id(topic.topic_id)
    } else {
        image.topic(&topic.name)
    };
    let name = found.map_or(&topic.name, |found| &found.name);
    // An unknown topic id has no name to authorize.
    if (found.is_some() || !by_id) && !cx.allows(Operation::Read, Resource::Topic(name)) {
        return Err((topic, ErrorCode::TopicAuthorizationFailed));
    }
    let Some(found) = found else {
        let error = if by_id {
            ErrorCode::UnknownTopicId
        } else {
            ErrorCode::UnknownTopicOrPartition
        };
        return Err((topic, error));
    };
    (topic.name, topic.topic_id) = (found.name.clone(), found.id);
    let exists = |partition: &OffsetCommitRequestPartition| found.partition(partition.partition_index).is_some();
    let (here, missing) = std::mem::take(&mut topic.partitions).into_iter().partition(exists);
    topic.partitions = here;
    Ok((topic, missing))
}

fn refused(
    topic: &OffsetCommitRequestTopic,
    partitions: &[OffsetCommitRequestPartition],
    error: ErrorCode,
) -> OffsetCommitResponseTopic {
    let row = |partition: &OffsetCommitRequestPartition| OffsetCommitResponsePartition {
        partition_index: partition.partition_index,
        error_code: error.code(),
    };
    OffsetCommitResponseTopic {
        name: topic.name.clone(),
        topic_id: topic.topic_id,
        partitions: partitions.iter().map(row).collect(),
    }
}

/// Rows by name and id, because an unknown topic has only one of them.
type Answered = Rows<(CompactString, Uuid), OffsetCommitResponseTopic>;

/// Adds results to the row of their topic.
fn merge(answered: &mut Answered, topic: OffsetCommitResponseTopic) {
    let key = (topic.name.clone(), topic.topic_id);
    let empty = || OffsetCommitResponseTopic {
        name: topic.name.clone(),
        topic_id: topic.topic_id,
        partitions: Vec::new(),
    };
    answered.row(key, empty).partitions.extend(topic.partitions);
}
