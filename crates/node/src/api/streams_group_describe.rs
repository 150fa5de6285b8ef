//! StreamsGroupDescribe (key 89, v0–1): describes streams groups, with their topology and the tasks of each member
//! (KIP-1071).

use crate::api_common::duplicates::each_once;
use crate::services::{Coordination, Metadata, only};
use crate::session::context::Context;
use compact_str::CompactString;
use ottla_decisions::auth::resource::{Operation, Resource};
use ottla_decisions::group::{Command, Refusal};
use ottla_messages::streams_group_describe_request::StreamsGroupDescribeRequest;
use ottla_messages::streams_group_describe_response::{DescribedGroup, StreamsGroupDescribeResponse};
use ottla_types::ErrorCode;
use std::collections::BTreeSet;

/// Only a Java plugin could store the description of a topology (KIP-1331).
const NOT_STORED: i8 = 1;

pub async fn handle(
    cx: &Context,
    metadata: &Metadata,
    coordinators: &Coordination,
    request: StreamsGroupDescribeRequest,
) -> StreamsGroupDescribeResponse {
    let mut groups = Vec::new();
    let is_served = metadata.has_streams_protocol();
    for group_id in each_once(request.group_ids) {
        let described = if is_served {
            describe(cx, coordinators, &group_id).await
        } else {
            Err(ErrorCode::UnsupportedVersion.into())
        };
        groups.push(match described {
            Ok(mut group) => {
                if request.include_authorized_operations {
                    group.authorized_operations = cx.allowed_operations(Resource::Group(&group_id));
                }
                if request.include_topology_description {
                    group.topology_description_status = NOT_STORED;
                }
                group
            }
            Err(Refusal { error, message }) => DescribedGroup {
                error_code: error.code(),
                error_message: (message != error.text()).then(|| message.into()),
                group_id,
                ..Default::default()
            },
        });
    }
    // Groups that the client may not see come first in the response, and then the empty group id.
    groups.sort_by_key(|group| {
        let error = ErrorCode::from_code(group.error_code);
        (
            error != ErrorCode::GroupAuthorizationFailed,
            error != ErrorCode::InvalidGroupId,
        )
    });
    StreamsGroupDescribeResponse {
        groups,
        ..Default::default()
    }
}

async fn describe(cx: &Context, coordinators: &Coordination, id: &CompactString) -> Result<DescribedGroup, Refusal> {
    if !cx.allows(Operation::Describe, Resource::Group(id)) {
        return Err(ErrorCode::GroupAuthorizationFailed.into());
    }
    if id.is_empty() {
        return Err(ErrorCode::InvalidGroupId.into());
    }
    let command = Command::DescribeStreams(id.clone());
    let group = coordinators.of_group(id, command, only!(DescribeStreams)).await??;
    if topics(&group)
        .into_iter()
        .all(|topic| cx.allows(Operation::Describe, Resource::Topic(topic)))
    {
        return Ok(group);
    }
    let message = "The described group uses topics that the client is not authorized to describe.";
    Err(Refusal::new(ErrorCode::TopicAuthorizationFailed, message))
}

fn topics(group: &DescribedGroup) -> BTreeSet<&CompactString> {
    let subtopologies = group
        .topology
        .iter()
        .flat_map(|topology| topology.subtopologies.iter().flatten());
    let topics = subtopologies.flat_map(|subtopology| {
        let created = (subtopology.repartition_source_topics.iter()).chain(&subtopology.state_changelog_topics);
        let named = subtopology
            .source_topics
            .iter()
            .chain(&subtopology.repartition_sink_topics);
        named.chain(created.map(|topic| &topic.name))
    });
    topics.collect()
}
