//! UpdateRaftVoter (key 82, v0): a voter of the metadata quorum reports its new endpoints and supported versions
//! (KIP-853).
//!
//! The only voter here is the leader itself, so no other node can send a valid request. Kafka's controller ends its
//! process if another node sends this with the leader's id; this one refuses the request.

use crate::handling::quorum_requests;
use crate::quorum::active_controller::{QuorumHandle, Stopped};
use crate::services::ControllerAccess;
use crate::session::context::Context;
use ottla_base::types::{ErrorCode, Uuid};
use ottla_schema::update_raft_voter_request::{KRaftVersionFeature, UpdateRaftVoterRequest};
use ottla_schema::update_raft_voter_response::{CurrentLeader, UpdateRaftVoterResponse};

pub async fn handle(
    cx: &Context,
    controller: &ControllerAccess,
    request: UpdateRaftVoterRequest,
) -> Result<UpdateRaftVoterResponse, Stopped> {
    let quorum = quorum_requests::led(controller)?;
    let status = quorum.status();
    let mut current_leader = CurrentLeader {
        leader_id: status.leader_id,
        leader_epoch: status.leader_epoch,
        ..CurrentLeader::default()
    };
    if let Some(endpoint) = quorum_requests::leader_endpoint(cx, quorum) {
        current_leader.host = endpoint.host;
        current_leader.port = endpoint.port.into();
    }
    Ok(UpdateRaftVoterResponse {
        error_code: why_not(quorum, &request).code(),
        current_leader,
        ..UpdateRaftVoterResponse::default()
    })
}

/// Why the request is refused. The checks have the same order as in Kafka.
fn why_not(quorum: &QuorumHandle, request: &UpdateRaftVoterRequest) -> ErrorCode {
    if quorum_requests::is_other_cluster(quorum, request.cluster_id.as_ref()) {
        return ErrorCode::InconsistentClusterId;
    }
    if let Err(error) = quorum.check_epoch(request.current_leader_epoch) {
        return error;
    }
    let status = quorum.status();
    let names = request.listeners.iter().map(|listener| &listener.name);
    let is_whole = request.voter_id >= 0
        && request.voter_directory_id != Uuid::ZERO
        && quorum_requests::has_default_listener(quorum, names)
        && knows(&request.k_raft_version_feature, status.kraft_version);
    // With `kraft.version` 0 the voters come from the configuration, which does not contain their directory ids.
    let is_leader = request.voter_id == status.leader_id
        && (status.kraft_version == 0 || request.voter_directory_id == status.voter_directory);
    if is_whole && !is_leader {
        ErrorCode::VoterNotFound
    } else {
        ErrorCode::InvalidRequest
    }
}

/// Whether the voter's range of supported levels includes the quorum's `kraft.version`.
fn knows(range: &KRaftVersionFeature, version: i16) -> bool {
    range.min_supported_version >= 0 && (range.min_supported_version..=range.max_supported_version).contains(&version)
}
