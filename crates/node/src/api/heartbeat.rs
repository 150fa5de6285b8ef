//! Heartbeat (key 12, v0–4): a group member reports that it is alive, and learns whether a rebalance has begun.
//!
//! This belongs to the classic group protocol. The error REBALANCE_IN_PROGRESS tells the member to send JoinGroup
//! again.

use crate::services::{Coordination, only};
use crate::session::context::Context;
use ottla_decisions::auth::resource::{Operation, Resource};
use ottla_decisions::group::Command;
use ottla_messages::heartbeat_request::HeartbeatRequest;
use ottla_messages::heartbeat_response::HeartbeatResponse;
use ottla_types::ErrorCode;

pub async fn handle(cx: &Context, coordinators: &Coordination, request: HeartbeatRequest) -> HeartbeatResponse {
    if !cx.allows(Operation::Read, Resource::Group(&request.group_id)) {
        return refuse(ErrorCode::GroupAuthorizationFailed);
    }
    let group = request.group_id.clone();
    let command = Command::Heartbeat(cx.client(), request);
    let answer = coordinators.of_group(&group, command, only!(Heartbeat)).await;
    answer.unwrap_or_else(refuse)
}

/// While the coordinator is loading, a heartbeat succeeds: Java clients would treat the error as a failure.
fn refuse(error: ErrorCode) -> HeartbeatResponse {
    let error = match error {
        ErrorCode::CoordinatorLoadInProgress => ErrorCode::None,
        other => other,
    };
    HeartbeatResponse {
        error_code: error.code(),
        ..HeartbeatResponse::default()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_heartbeat_succeeds_while_the_group_coordinator_is_loading() {
        for (error, code) in [
            (ErrorCode::CoordinatorLoadInProgress, 0),
            (ErrorCode::NotCoordinator, 16),
            (ErrorCode::UnknownMemberId, 25),
        ] {
            assert_eq!(refuse(error).error_code, code, "{error:?}");
        }
    }
}
