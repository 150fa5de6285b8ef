//! SyncGroup (key 14, v0–5): the leader sends the assignment, and each member receives its part.
//!
//! This is the second phase of a rebalance in the classic protocol, after JoinGroup. The responses to the other members
//! wait until the leader's request has arrived.

use crate::services::{Coordination, only};
use crate::session::context::Context;
use ottla_decisions::auth::resource::{Operation, Resource};
use ottla_decisions::group::Command;
use ottla_messages::sync_group_request::SyncGroupRequest;
use ottla_messages::sync_group_response::SyncGroupResponse;
use ottla_types::ErrorCode;

pub async fn handle(cx: &Context, coordinators: &Coordination, request: SyncGroupRequest) -> SyncGroupResponse {
    // Both fields are required from v5 on.
    if cx.prefix.version >= 5 && (request.protocol_type.is_none() || request.protocol_name.is_none()) {
        return refuse(ErrorCode::InconsistentGroupProtocol);
    }
    if !cx.allows(Operation::Read, Resource::Group(&request.group_id)) {
        return refuse(ErrorCode::GroupAuthorizationFailed);
    }
    let group = request.group_id.clone();
    let command = Command::Sync(cx.client(), request);
    let answer = coordinators.of_group(&group, command, only!(Sync)).await;
    answer.unwrap_or_else(refuse)
}

/// While the coordinator is loading, the member is told to join again: Java clients would treat the error as a failure
/// (KAFKA-21468).
fn refuse(error: ErrorCode) -> SyncGroupResponse {
    let error = match error {
        ErrorCode::CoordinatorLoadInProgress => ErrorCode::RebalanceInProgress,
        other => other,
    };
    SyncGroupResponse {
        error_code: error.code(),
        ..SyncGroupResponse::default()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_member_must_join_again_if_the_group_coordinator_is_loading() {
        let response = refuse(ErrorCode::CoordinatorLoadInProgress);
        assert_eq!(response.error_code, ErrorCode::RebalanceInProgress.code());
    }
}
