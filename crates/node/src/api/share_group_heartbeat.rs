//! ShareGroupHeartbeat (key 76, v1): join, stay in or leave a share group (KIP-932).
//!
//! A partition is assigned only once its state exists in the share coordinator. So a heartbeat that brings new
//! partitions starts a task that creates their states, and a later heartbeat gets them.

use crate::api_common::auto_topics::image_with;
use crate::api_common::share_consumers::check_member;
use crate::services::{ControllerAccess, Coordination, Metadata, only};
use crate::session::context::Context;
use ottla_decisions::auth::resource::{Operation, Resource};
use ottla_decisions::group::{Command, ShareHeartbeat};
use ottla_decisions::share::ShareError;
use ottla_messages::Failing;
use ottla_messages::share_group_heartbeat_request::ShareGroupHeartbeatRequest;
use ottla_messages::share_group_heartbeat_response::ShareGroupHeartbeatResponse;
use ottla_types::ErrorCode;
use ottla_types::topics::SHARE_GROUP_STATE;

pub async fn handle(
    cx: &Context,
    metadata: &Metadata,
    controller: &ControllerAccess,
    coordinators: &Coordination,
    request: ShareGroupHeartbeatRequest,
) -> ShareGroupHeartbeatResponse {
    if let Err(error) = check_member(cx, metadata, Some(&request.group_id), Some(&request.member_id)) {
        return ShareGroupHeartbeatResponse::failed(error.code());
    }
    let mut subscribed = request.subscribed_topic_names.iter().flatten();
    if !subscribed.all(|topic| cx.allows(Operation::Describe, Resource::Topic(topic))) {
        return ShareGroupHeartbeatResponse::failed(ErrorCode::TopicAuthorizationFailed.code());
    }
    let group = request.group_id.clone();
    let answer = coordinators.of_group(
        &group,
        Command::ShareHeartbeat(cx.client(), request),
        only!(ShareHeartbeat),
    );
    match answer.await.unwrap_or_else(|error| Err(error.into())) {
        Ok(ShareHeartbeat {
            response,
            to_initialize,
        }) => {
            if !to_initialize.partitions.is_empty() {
                image_with(metadata, controller, SHARE_GROUP_STATE).await;
                coordinators
                    .sharing
                    .initialize(coordinators.groups.clone(), group, to_initialize);
            }
            response
        }
        Err(ShareError { code, message }) => ShareGroupHeartbeatResponse {
            error_message: Some(message),
            ..ShareGroupHeartbeatResponse::failed(code.code())
        },
    }
}
