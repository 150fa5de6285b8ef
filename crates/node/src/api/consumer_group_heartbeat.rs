//! ConsumerGroupHeartbeat (key 68, v0–1): join, stay in or leave a group that uses the consumer protocol (KIP-848).
//!
//! This one request replaces JoinGroup, SyncGroup, Heartbeat and LeaveGroup. Member epoch 0 joins the group, and a
//! negative one leaves it. The coordinator computes the assignment, and each member learns its part from the responses.

use crate::services::{Coordination, Metadata, Process, only};
use crate::session::context::Context;
use ottla_decisions::auth::resource::{Operation, Resource};
use ottla_decisions::group;
use ottla_decisions::group::Command;
use ottla_messages::consumer_group_heartbeat_request::ConsumerGroupHeartbeatRequest;
use ottla_messages::consumer_group_heartbeat_response::ConsumerGroupHeartbeatResponse;
use ottla_system::blocking::may_take_long;
use ottla_types::ErrorCode;

/// From this version on, members choose their ids.
const CLIENT_CHOOSES_ID: i16 = 1;

pub async fn handle(
    cx: &Context,
    process: &Process,
    metadata: &Metadata,
    coordinators: &Coordination,
    mut request: ConsumerGroupHeartbeatRequest,
) -> ConsumerGroupHeartbeatResponse {
    if !metadata.has_consumer_protocol() {
        return denied(ErrorCode::UnsupportedVersion);
    }
    if !cx.allows(Operation::Read, Resource::Group(&request.group_id)) {
        return denied(ErrorCode::GroupAuthorizationFailed);
    }
    let mut subscribed = request.subscribed_topic_names.iter().flatten();
    if !subscribed.all(|topic| cx.allows(Operation::Describe, Resource::Topic(topic))) {
        return denied(ErrorCode::TopicAuthorizationFailed);
    }
    // The id is generated here, because the group's state machine must stay deterministic.
    if cx.prefix.version < CLIENT_CHOOSES_ID && request.member_epoch == 0 && request.member_id.is_empty() {
        request.member_id = (process.fresh_id)().to_string().into();
    }
    let group_id = request.group_id.clone();
    // A topic pattern is checked here and not in the coordinator, because compiling it may take long.
    let fault = match request.subscribed_topic_regex {
        Some(_) => may_take_long(|| group::fault(&request)),
        None => None,
    };
    let command = Command::ConsumerHeartbeat(cx.client(), request, fault);
    let answer = coordinators
        .of_group(&group_id, command, only!(ConsumerHeartbeat))
        .await;
    answer.unwrap_or_else(refuse)
}

/// The response for errors that Kafka reports without a message.
fn denied(error: ErrorCode) -> ConsumerGroupHeartbeatResponse {
    ConsumerGroupHeartbeatResponse {
        error_code: error.code(),
        ..ConsumerGroupHeartbeatResponse::default()
    }
}

/// The response for an error of the coordinator, with the standard message of that error.
fn refuse(error: ErrorCode) -> ConsumerGroupHeartbeatResponse {
    ConsumerGroupHeartbeatResponse {
        error_code: error.code(),
        error_message: Some(error.text().into()),
        ..ConsumerGroupHeartbeatResponse::default()
    }
}
