//! BeginQuorumEpoch (key 53, v0–1): the sender announces that it is the new leader of the metadata quorum (KIP-595).
//!
//! This node is the only voter and always the leader, so no other node can become one.

use crate::handling::quorum_requests;
use crate::handling::quorum_requests::{name_leader, only_partition};
use crate::quorum::active_controller::{QuorumHandle, Stopped};
use crate::services::ControllerAccess;
use crate::session::context::Context;
use ottla_base::types::ErrorCode;
use ottla_schema::begin_quorum_epoch_request as begin;
use ottla_schema::begin_quorum_epoch_request::BeginQuorumEpochRequest;
use ottla_schema::begin_quorum_epoch_response::BeginQuorumEpochResponse;

pub async fn handle(
    cx: &Context,
    controller: &ControllerAccess,
    request: BeginQuorumEpochRequest,
) -> Result<BeginQuorumEpochResponse, Stopped> {
    let quorum = quorum_requests::led(controller)?;
    if quorum_requests::is_other_cluster(quorum, request.cluster_id.as_ref()) {
        return Ok(refused(ErrorCode::InconsistentClusterId));
    }
    let Some(claim) = only_partition!(request) else {
        return Ok(refused(ErrorCode::InvalidRequest));
    };
    let checked = check(quorum, request.voter_id, claim);
    if checked == Err(ErrorCode::UnknownServerError) {
        return Ok(refused(ErrorCode::UnknownServerError));
    }
    Ok(name_leader!(
        begin_quorum_epoch_response::BeginQuorumEpochResponse,
        cx,
        quorum,
        checked
    ))
}

fn refused(error: ErrorCode) -> BeginQuorumEpochResponse {
    BeginQuorumEpochResponse {
        error_code: error.code(),
        ..BeginQuorumEpochResponse::default()
    }
}

/// Accepts only a claim that names this node as the leader, in its current epoch.
fn check(quorum: &QuorumHandle, voter_id: i32, claim: &begin::PartitionData) -> Result<(), ErrorCode> {
    quorum_requests::check_voter_request(quorum, claim.leader_id, claim.leader_epoch)?;
    quorum_requests::check_leader_claim(quorum, claim.leader_id, claim.leader_epoch)?;
    if quorum_requests::is_addressee(quorum, voter_id, claim.voter_directory_id) {
        Ok(())
    } else {
        Err(ErrorCode::InvalidVoterKey)
    }
}
