//! RemoveRaftVoter (key 81, v0): removes a voter from the metadata quorum (KIP-853).
//!
//! As in Kafka, the last voter cannot be removed. This quorum has only one, so the request is always refused.

use crate::handling::quorum_requests;
use crate::handling::quorum_requests::Change;
use crate::quorum::active_controller::{QuorumHandle, Stopped};
use crate::services::ControllerAccess;
use crate::session::context::Context;
use ottla_base::types::ErrorCode;
use ottla_decisions::auth::resource::Operation;
use ottla_decisions::controller::Refusal;
use ottla_schema::remove_raft_voter_request::RemoveRaftVoterRequest;
use ottla_schema::remove_raft_voter_response::RemoveRaftVoterResponse;

pub async fn handle(
    cx: &Context,
    controller: &ControllerAccess,
    request: RemoveRaftVoterRequest,
) -> Result<RemoveRaftVoterResponse, Stopped> {
    let refuse = |error| refused(Refusal::plain(error));
    let answer = |quorum: &QuorumHandle| refused(why_not(quorum, &request));
    controller
        .ask_quorum(cx, &request, Operation::Alter, refuse, answer)
        .await
}

fn refused(refusal: Refusal) -> RemoveRaftVoterResponse {
    RemoveRaftVoterResponse {
        error_code: refusal.code.code(),
        error_message: refusal.message,
        ..RemoveRaftVoterResponse::default()
    }
}

/// Why the request is refused. A request that passes all checks gets VOTER_NOT_FOUND, whichever voter it names.
fn why_not(quorum: &QuorumHandle, request: &RemoveRaftVoterRequest) -> Refusal {
    let named = (request.voter_id, request.voter_directory_id);
    let cluster = request.cluster_id.as_ref();
    let checked = quorum_requests::check_change(quorum, Change::Removing, cluster, named)
        .and_then(|voters| voters.changeable(Change::Removing).map(|()| voters));
    match checked {
        Ok(voters) => Refusal::new(
            ErrorCode::VoterNotFound,
            format!(
                "Cannot remove voter {} from the set of voters {voters}",
                quorum_requests::replica_key(named)
            ),
        ),
        Err(refusal) => refusal,
    }
}
