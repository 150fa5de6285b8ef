//! RemoveRaftVoter (key 81, v0): removes a voter from the metadata quorum (KIP-853).
//!
//! A broker forwards the request to the leader of the quorum, where `raft/replica/membership.rs` answers it.

use crate::events::admin;
use crate::quorum::active_controller::Stopped;
use crate::services::ControllerAccess;
use crate::session::context::Context;
use ottla_decisions::auth::resource::Operation;
use ottla_decisions::controller::Refusal;
use ottla_messages::remove_raft_voter_request::RemoveRaftVoterRequest;
use ottla_messages::remove_raft_voter_response::RemoveRaftVoterResponse;
use ottla_types::ErrorCode;

pub async fn handle(
    cx: &Context,
    controller: &ControllerAccess,
    request: RemoveRaftVoterRequest,
) -> Result<RemoveRaftVoterResponse, Stopped> {
    let refuse = |error: ErrorCode| RemoveRaftVoterResponse {
        error_code: error.code(),
        error_message: Refusal::plain(error).message,
        ..RemoveRaftVoterResponse::default()
    };
    let (voter, is_forwarded) = (request.voter_id, controller.forwards(cx));
    let response = controller.ask_quorum(cx, request, Operation::Alter, refuse).await?;
    if response.error_code == 0 && !is_forwarded {
        admin!(&cx.author(), "Voter removed", voter);
    }
    Ok(response)
}
