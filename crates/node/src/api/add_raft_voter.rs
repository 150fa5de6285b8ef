//! AddRaftVoter (key 80, v0–1): adds a voter to the metadata quorum (KIP-853).
//!
//! This quorum always has exactly one voter, so the request is always refused.

use crate::handling::quorum_requests;
use crate::handling::quorum_requests::Change;
use crate::quorum::active_controller::{QuorumHandle, Stopped};
use crate::services::ControllerAccess;
use crate::session::context::Context;
use ottla_base::types::ErrorCode;
use ottla_decisions::auth::resource::Operation;
use ottla_decisions::controller::Refusal;
use ottla_schema::add_raft_voter_request::{AddRaftVoterRequest, Listener};
use ottla_schema::add_raft_voter_response::AddRaftVoterResponse;

pub async fn handle(
    cx: &Context,
    controller: &ControllerAccess,
    request: AddRaftVoterRequest,
) -> Result<AddRaftVoterResponse, Stopped> {
    let refuse = |error| refused(Refusal::plain(error));
    let answer = |quorum: &QuorumHandle| refused(why_not(quorum, &request));
    controller
        .ask_quorum(cx, &request, Operation::Alter, refuse, answer)
        .await
}

fn refused(refusal: Refusal) -> AddRaftVoterResponse {
    AddRaftVoterResponse {
        error_code: refusal.code.code(),
        error_message: refusal.message,
        ..AddRaftVoterResponse::default()
    }
}

/// Why the request is refused. The checks have the same order as in Kafka.
fn why_not(quorum: &QuorumHandle, request: &AddRaftVoterRequest) -> Refusal {
    let named = (request.voter_id, request.voter_directory_id);
    let voters = match quorum_requests::check_change(quorum, Change::Adding, request.cluster_id.as_ref(), named) {
        Ok(voters) => voters,
        Err(refusal) => return refusal,
    };
    if let Some(missing) = without_default_listener(quorum, &request.listeners) {
        return missing;
    }
    if let Err(refusal) = voters.changeable(Change::Adding) {
        return refusal;
    }
    let voter = quorum_requests::replica_key(named);
    if request.voter_id == voters.id {
        Refusal::new(
            ErrorCode::DuplicateVoter,
            format!("The voter id for {voter} is already part of the set of voters {voters}."),
        )
    } else {
        Refusal::new(
            ErrorCode::UnsupportedVersion,
            format!(
                "Cannot add voter {voter} to the set of voters {voters}: this controller works only as the sole voter."
            ),
        )
    }
}

/// The refusal if the new voter has no endpoint for the listener that controllers use among themselves.
fn without_default_listener(quorum: &QuorumHandle, told: &[Listener]) -> Option<Refusal> {
    if quorum_requests::has_default_listener(quorum, told.iter().map(|listener| &listener.name)) {
        return None;
    }
    let default = &quorum.endpoints().first()?.listener;
    let told = told.iter().map(|listener| {
        let (name, host, port) = (listener.name.to_uppercase(), &listener.host, listener.port);
        format!("ListenerName({name})={host}/<unresolved>:{port}")
    });
    let told = told.collect::<Vec<String>>().join(", ");
    Some(Refusal::new(
        ErrorCode::InvalidRequest,
        format!(
            "Add voter request didn't include the endpoint (Endpoints(endpoints={{{told}}})) for the default listener \
             ListenerName({default})"
        ),
    ))
}
