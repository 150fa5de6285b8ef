//! DescribeQuorum (key 55, v0–2): the leader of the metadata quorum, and how far its voters and observers have
//! replicated the log (KIP-595, KIP-853).
//!
//! A broker forwards the request to the leader of the quorum, where `raft/replica/describe_quorum.rs` answers it.

use crate::quorum::active_controller::Stopped;
use crate::services::ControllerAccess;
use crate::session::context::Context;
use ottla_decisions::auth::resource::Operation;
use ottla_messages::describe_quorum_request::DescribeQuorumRequest;
use ottla_messages::describe_quorum_response::DescribeQuorumResponse;
use ottla_types::ErrorCode;

pub async fn handle(
    cx: &Context,
    controller: &ControllerAccess,
    request: DescribeQuorumRequest,
) -> Result<DescribeQuorumResponse, Stopped> {
    let refuse = |error: ErrorCode| DescribeQuorumResponse {
        error_code: error.code(),
        error_message: Some(error.text().into()),
        ..DescribeQuorumResponse::default()
    };
    controller.ask_quorum(cx, request, Operation::Describe, refuse).await
}
