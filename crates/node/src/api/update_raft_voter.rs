//! UpdateRaftVoter (key 82, v0): a voter of the metadata quorum reports its new endpoints and supported versions
//! (KIP-853).
//!
//! `raft/replica/update_voter.rs` decides.

use crate::quorum::active_controller::Stopped;
use crate::services::ControllerAccess;
use crate::session::context::Context;
use ottla_messages::update_raft_voter_request::UpdateRaftVoterRequest;
use ottla_messages::update_raft_voter_response::UpdateRaftVoterResponse;

pub async fn handle(
    cx: &Context,
    controller: &ControllerAccess,
    request: UpdateRaftVoterRequest,
) -> Result<UpdateRaftVoterResponse, Stopped> {
    controller.quorum.ask(&cx.peer.listener, request).await
}
