//! EndQuorumEpoch (key 54, v0–1): the sender announces that it no longer leads the metadata quorum (KIP-595).
//!
//! This node is the only voter, so no other node can have been the leader.

use crate::handling::quorum_requests;
use crate::handling::quorum_requests::{name_leader, only_partition};
use crate::quorum::active_controller::{QuorumHandle, Stopped};
use crate::services::ControllerAccess;
use crate::session::context::Context;
use ottla_base::types::ErrorCode;
use ottla_schema::end_quorum_epoch_request as end;
use ottla_schema::end_quorum_epoch_request::EndQuorumEpochRequest;
use ottla_schema::end_quorum_epoch_response::EndQuorumEpochResponse;

pub async fn handle(
    cx: &Context,
    controller: &ControllerAccess,
    request: EndQuorumEpochRequest,
) -> Result<EndQuorumEpochResponse, Stopped> {
    let quorum = quorum_requests::led(controller)?;
    if quorum_requests::is_other_cluster(quorum, request.cluster_id.as_ref()) {
        return Ok(refused(ErrorCode::InconsistentClusterId));
    }
    let Some(claim) = only_partition!(request) else {
        return Ok(refused(ErrorCode::InvalidRequest));
    };
    let checked = check(quorum, claim);
    if checked == Err(ErrorCode::UnknownServerError) {
        return Ok(refused(ErrorCode::UnknownServerError));
    }
    Ok(name_leader!(
        end_quorum_epoch_response::EndQuorumEpochResponse,
        cx,
        quorum,
        checked
    ))
}

fn refused(error: ErrorCode) -> EndQuorumEpochResponse {
    EndQuorumEpochResponse {
        error_code: error.code(),
        ..EndQuorumEpochResponse::default()
    }
}

/// Accepts only a request that names this node as the leader, in its current epoch. Even then the node goes on leading.
fn check(quorum: &QuorumHandle, claim: &end::PartitionData) -> Result<(), ErrorCode> {
    quorum_requests::check_voter_request(quorum, claim.leader_id, claim.leader_epoch)?;
    quorum_requests::check_leader_claim(quorum, claim.leader_id, claim.leader_epoch)
}
