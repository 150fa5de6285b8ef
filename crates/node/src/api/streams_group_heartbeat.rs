//! StreamsGroupHeartbeat (key 88, v0–1): join, stay in or leave the group of a Kafka Streams application (KIP-1071).
//!
//! The member that joins sends the application's topology. If its repartition topics and changelog topics are missing,
//! each heartbeat tries to create them with the rights of its client. A later heartbeat finds them, and gets tasks.

use crate::services::{ControllerAccess, Coordination, Metadata, only};
use crate::session::context::Context;
use ottla_decisions::auth::resource::{Operation, Resource};
use ottla_decisions::controller::check_topic_name;
use ottla_decisions::group::{Command, Refusal, StreamsHeartbeat, StreamsRequest, StreamsStatus};
use ottla_messages::Failing;
use ottla_messages::create_topics_request::CreatableTopic;
use ottla_messages::streams_group_heartbeat_request::{StreamsGroupHeartbeatRequest, Topology};
use ottla_messages::streams_group_heartbeat_response::StreamsGroupHeartbeatResponse;
use ottla_types::ErrorCode;
use ottla_types::topics::is_internal;
use std::collections::HashSet;

/// How many failures of topic creation a status names.
const MAX_FAILURES: usize = 3;

pub async fn handle(
    cx: &Context,
    metadata: &Metadata,
    controller: &ControllerAccess,
    coordinators: &Coordination,
    request: StreamsGroupHeartbeatRequest,
) -> StreamsGroupHeartbeatResponse {
    let StreamsHeartbeat {
        mut response,
        to_create,
    } = match ask_group(cx, metadata, coordinators, request).await {
        Ok(outcome) => outcome,
        Err(Refusal { error, message }) => {
            return StreamsGroupHeartbeatResponse {
                // Kafka leaves out a message that only repeats the error code.
                error_message: (message != error.text()).then(|| message.into()),
                ..StreamsGroupHeartbeatResponse::failed(error.code())
            };
        }
    };
    if !to_create.is_empty()
        && let Err(reason) = create(cx, controller, &to_create).await
    {
        let mut statuses = response.status.iter_mut().flatten();
        if let Some(status) = statuses.find(|status| status.status_code == StreamsStatus::MissingInternalTopics.code())
        {
            status.status_detail += &format!("; {reason}.");
        }
    }
    response
}

async fn ask_group(
    cx: &Context,
    metadata: &Metadata,
    coordinators: &Coordination,
    request: StreamsGroupHeartbeatRequest,
) -> Result<StreamsHeartbeat, Refusal> {
    if !metadata.has_streams_protocol() {
        return Err(ErrorCode::UnsupportedVersion.into());
    }
    if !cx.allows(Operation::Read, Resource::Group(&request.group_id)) {
        return Err(ErrorCode::GroupAuthorizationFailed.into());
    }
    if cx.size > StreamsRequest::MAX_BYTES {
        let message = format!("The request can't be larger than {} bytes.", StreamsRequest::MAX_BYTES);
        return Err(Refusal::new(ErrorCode::InvalidRequest, message));
    }
    if let Some(topology) = &request.topology {
        check_topics(cx, topology)?;
    }
    let group = request.group_id.clone();
    let command = Command::StreamsHeartbeat(cx.client(), Box::new(StreamsRequest::new(request, cx.prefix.version)?));
    coordinators.of_group(&group, command, only!(StreamsHeartbeat)).await?
}

/// All topics of the topology must have valid names, must not be Kafka's own, and must be visible to the client.
fn check_topics(cx: &Context, topology: &Topology) -> Result<(), Refusal> {
    let topics = topology.subtopologies.iter().flat_map(|subtopology| {
        let created = (subtopology.repartition_source_topics.iter()).chain(&subtopology.state_changelog_topics);
        let named = subtopology
            .source_topics
            .iter()
            .chain(&subtopology.repartition_sink_topics);
        named.chain(created.map(|topic| &topic.name))
    });
    let mut seen = HashSet::new();
    let topics: Vec<&str> = topics
        .map(|topic| topic.as_str())
        .filter(|topic| seen.insert(*topic))
        .collect();
    let find = |is_wrong: fn(&str) -> bool| {
        let wrong: Vec<&str> = topics.iter().copied().filter(|topic| is_wrong(topic)).collect();
        (!wrong.is_empty()).then(|| wrong.join(","))
    };
    let message = if let Some(names) = find(is_internal) {
        format!("Use of Kafka internal topics {names} in a Kafka Streams topology is prohibited.")
    } else if let Some(names) = find(|topic| check_topic_name(topic).is_err()) {
        format!("Topic names {names} are not valid topic names.")
    } else if topics
        .iter()
        .all(|topic| cx.allows(Operation::Describe, Resource::Topic(topic)))
    {
        return Ok(());
    } else {
        return Err(ErrorCode::TopicAuthorizationFailed.into());
    };
    Err(Refusal::new(ErrorCode::StreamsInvalidTopology, message))
}

/// Creates all topics, or none if the client lacks a right. The error is a text for the application's log.
async fn create(cx: &Context, controller: &ControllerAccess, topics: &[CreatableTopic]) -> Result<(), String> {
    if !cx.would_allow(Operation::Create, Resource::Cluster) {
        let names = topics.iter().map(|topic| topic.name.as_str());
        let denied: Vec<&str> = names
            .filter(|name| !cx.allows(Operation::Create, Resource::Topic(name)))
            .collect();
        if !denied.is_empty() {
            return Err(format!("Unauthorized to CREATE on topics {}", denied.join(", ")));
        }
    }
    let results = controller.create_topics(cx, topics.to_vec()).await;
    let mut failures = results
        .iter()
        .filter_map(|result| match ErrorCode::from_code(result.error_code) {
            // The heartbeat of another member may have been faster.
            ErrorCode::None | ErrorCode::TopicAlreadyExists => None,
            error => {
                let message = result.error_message.as_deref().filter(|message| !message.is_empty());
                Some(format!("{} ({})", result.name, message.unwrap_or(error.text())))
            }
        });
    let named: Vec<String> = failures.by_ref().take(MAX_FAILURES).collect();
    match failures.count() {
        _ if named.is_empty() => Ok(()),
        0 => Err(format!("Creation failed: {}", named.join(", "))),
        more => Err(format!("Creation failed: {} and {more} more", named.join(", "))),
    }
}
