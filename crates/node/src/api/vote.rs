//! Vote (key 52, v0–2): a candidate asks for this node's vote, to become the leader of the metadata quorum (KIP-595,
//! with pre-votes of KIP-996).
//!
//! `raft/replica/election.rs` decides.

use crate::quorum::active_controller::Stopped;
use crate::services::ControllerAccess;
use crate::session::context::Context;
use ottla_messages::vote_request::VoteRequest;
use ottla_messages::vote_response::VoteResponse;

pub async fn handle(
    cx: &Context,
    controller: &ControllerAccess,
    request: VoteRequest,
) -> Result<VoteResponse, Stopped> {
    controller.quorum.ask(&cx.peer.listener, request).await
}
