//! LeaveGroup (key 13, v0–5): members leave a group, or an administrator removes them.
//!
//! This belongs to the classic group protocol. Up to v2 a request names one member, and from v3 on a list of them
//! (KIP-345).

use crate::services::{Coordination, only};
use crate::session::context::Context;
use ottla_decisions::auth::resource::{Operation, Resource};
use ottla_decisions::group::Command;
use ottla_messages::leave_group_request::LeaveGroupRequest;
use ottla_messages::leave_group_response::LeaveGroupResponse;
use ottla_types::ErrorCode;

pub async fn handle(cx: &Context, coordinators: &Coordination, request: LeaveGroupRequest) -> LeaveGroupResponse {
    let refuse = |error: ErrorCode| LeaveGroupResponse {
        error_code: error.code(),
        ..LeaveGroupResponse::default()
    };
    if !cx.allows(Operation::Read, Resource::Group(&request.group_id)) {
        return refuse(ErrorCode::GroupAuthorizationFailed);
    }
    let group = request.group_id.clone();
    let command = Command::Leave(cx.client(), request);
    let answer = coordinators.of_group(&group, command, only!(Leave)).await;
    answer.unwrap_or_else(refuse)
}
