//! OffsetDelete (key 47, v0): deletes a group's committed offsets for topics that it no longer reads.
//!
//! The client needs Delete on the group and Read on each topic. Partitions that are unknown or forbidden get their
//! errors here, and the coordinator sees only the others.

use crate::api_common::rows::Rows;
use crate::events;
use crate::services::{Coordination, Metadata, only};
use crate::session::context::Context;
use compact_str::CompactString;
use ottla_decisions::auth::resource::{Operation, Resource};
use ottla_decisions::group::Command;
use ottla_messages::offset_delete_request::{OffsetDeleteRequest, OffsetDeleteRequestTopic};
use ottla_messages::offset_delete_response::{
    OffsetDeleteResponse, OffsetDeleteResponsePartition, OffsetDeleteResponseTopic,
};
use ottla_types::ErrorCode;

pub async fn handle(
    cx: &Context,
    metadata: &Metadata,
    coordinators: &Coordination,
    request: OffsetDeleteRequest,
) -> OffsetDeleteResponse {
    if !cx.allows(Operation::Delete, Resource::Group(&request.group_id)) {
        return OffsetDeleteResponse {
            error_code: ErrorCode::GroupAuthorizationFailed.code(),
            ..OffsetDeleteResponse::default()
        };
    }
    let image = metadata.image();
    let mut unknown = Vec::new();
    let mut topics = Vec::with_capacity(request.topics.len());
    for OffsetDeleteRequestTopic { name, partitions } in request.topics {
        let (known, error) = if cx.allows(Operation::Read, Resource::Topic(&name)) {
            (image.topic(&name), ErrorCode::UnknownTopicOrPartition)
        } else {
            (None, ErrorCode::TopicAuthorizationFailed)
        };
        let (here, missing): (Vec<_>, Vec<_>) = partitions
            .into_iter()
            .partition(|partition| known.is_some_and(|known| known.partition(partition.partition_index).is_some()));
        if !missing.is_empty() {
            let missing = missing.into_iter().map(|partition| OffsetDeleteResponsePartition {
                partition_index: partition.partition_index,
                error_code: error.code(),
            });
            unknown.push((name.clone(), missing.collect()));
        }
        if !here.is_empty() {
            topics.push(OffsetDeleteRequestTopic { name, partitions: here });
        }
    }
    let group = request.group_id.clone();
    let command = Command::DeleteOffsets(OffsetDeleteRequest {
        group_id: request.group_id,
        topics,
    });
    let answer = coordinators.of_group(&group, command, only!(DeleteOffsets)).await;
    let mut response = answer.unwrap_or_else(|error| OffsetDeleteResponse {
        error_code: error.code(),
        ..OffsetDeleteResponse::default()
    });
    let deleted = response.topics.iter().flat_map(|topic| {
        let partitions = topic.partitions.iter().filter(|partition| partition.error_code == 0);
        partitions.map(|partition| (topic.name.as_str(), partition.partition_index))
    });
    events::groups::log_deleted_offsets(&cx.author(), &group, &Vec::from_iter(deleted));
    if response.error_code == 0 && !unknown.is_empty() {
        response.topics = with_unknown(response.topics, unknown);
    }
    response
}

type Partitions = Vec<OffsetDeleteResponsePartition>;

/// Adds the unknown partitions, with one row per topic.
fn with_unknown(
    answered: Vec<OffsetDeleteResponseTopic>,
    unknown: Vec<(CompactString, Partitions)>,
) -> Vec<OffsetDeleteResponseTopic> {
    let mut rows: Rows<CompactString, OffsetDeleteResponseTopic> = Rows::default();
    let answered = answered.into_iter().map(|topic| (topic.name, topic.partitions));
    for (name, partitions) in answered.chain(unknown) {
        let empty = || OffsetDeleteResponseTopic {
            name: name.clone(),
            partitions: Vec::new(),
        };
        rows.row(name.clone(), empty).partitions.extend(partitions);
    }
    rows.into_vec()
}
