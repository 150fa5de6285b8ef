//! Vote (key 52, v0–2): a candidate asks for this node's vote, to become the leader of the metadata quorum (KIP-595,
//! with pre-votes of KIP-996).
//!
//! This node is the only voter and always leads, so it grants no vote and names itself as the leader. A later epoch
//! does not change that, because no node can win it without this vote.

use crate::handling::quorum_requests;
use crate::handling::quorum_requests::{name_leader, only_partition};
use crate::quorum::active_controller::{QuorumHandle, Stopped};
use crate::services::ControllerAccess;
use crate::session::context::Context;
use ottla_base::types::ErrorCode;
use ottla_schema::vote_request;
use ottla_schema::vote_request::VoteRequest;
use ottla_schema::vote_response::VoteResponse;

pub async fn handle(
    cx: &Context,
    controller: &ControllerAccess,
    request: VoteRequest,
) -> Result<VoteResponse, Stopped> {
    let quorum = quorum_requests::led(controller)?;
    if quorum_requests::is_other_cluster(quorum, request.cluster_id.as_ref()) {
        return Ok(refused(ErrorCode::InconsistentClusterId));
    }
    let Some(candidacy) = only_partition!(request) else {
        return Ok(refused(ErrorCode::InvalidRequest));
    };
    let checked = check(quorum, request.voter_id, candidacy);
    Ok(name_leader!(vote_response::VoteResponse, cx, quorum, checked))
}

fn refused(error: ErrorCode) -> VoteResponse {
    VoteResponse {
        error_code: error.code(),
        ..VoteResponse::default()
    }
}

/// Checks that the request is valid and meant for this node. Even a valid one gets no vote, only no error.
fn check(quorum: &QuorumHandle, voter_id: i32, candidacy: &vote_request::PartitionData) -> Result<(), ErrorCode> {
    let (last, epoch) = (candidacy.last_offset_epoch, candidacy.replica_epoch);
    // A pre-vote keeps the sender's current epoch, which may have records; the epoch of a real candidate is new.
    let impossible = if candidacy.pre_vote {
        last > epoch
    } else {
        last >= epoch
    };
    if candidacy.last_offset < 0 || last < 0 || impossible {
        return Err(ErrorCode::InvalidRequest);
    }
    quorum_requests::check_voter_request(quorum, candidacy.replica_id, epoch)?;
    if quorum_requests::is_addressee(quorum, voter_id, candidacy.voter_directory_id) {
        Ok(())
    } else {
        Err(ErrorCode::InvalidVoterKey)
    }
}
