//! JoinGroup (key 11, v0–9): a member joins a group, or takes part in a rebalance.
//!
//! This is the first phase of a rebalance in the classic protocol. The response may take as long as the rebalance
//! timeout, because the coordinator waits for the other members. One member becomes the leader and gets the
//! subscriptions of all. SyncGroup is the second phase.

use crate::services::{Coordination, Process, only};
use crate::session::context::Context;
use compact_str::CompactString;
use ottla_decisions::auth::resource::{Operation, Resource};
use ottla_decisions::group::Command;
use ottla_messages::join_group_request::JoinGroupRequest;
use ottla_messages::join_group_response::JoinGroupResponse;
use ottla_types::ErrorCode;

/// Clients offer a few protocols. Millions would delay all other groups of the coordinator.
const MAX_PROTOCOLS: usize = 100_000;

pub async fn handle(
    cx: &Context,
    process: &Process,
    coordinators: &Coordination,
    request: JoinGroupRequest,
) -> JoinGroupResponse {
    let refuse = |error: ErrorCode| JoinGroupResponse {
        error_code: error.code(),
        // The protocol name may be null only from v7 on.
        protocol_name: (cx.prefix.version < 7).then(CompactString::default),
        ..JoinGroupResponse::default()
    };
    if !cx.allows(Operation::Read, Resource::Group(&request.group_id)) {
        return refuse(ErrorCode::GroupAuthorizationFailed);
    }
    if request.protocols.len() > MAX_PROTOCOLS {
        return refuse(ErrorCode::InconsistentGroupProtocol);
    }
    // Used for the member id if the member is new. It is generated here, because the group's state machine must stay
    // deterministic.
    let fresh = (process.fresh_id)();
    let group = request.group_id.clone();
    let command = Command::Join(cx.client(), request, fresh);
    let answer = coordinators.of_group(&group, command, only!(Join)).await;
    answer.unwrap_or_else(refuse)
}
