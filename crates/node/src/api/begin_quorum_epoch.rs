//! BeginQuorumEpoch (key 53, v0–1): the sender announces that it is the new leader of the metadata quorum (KIP-595).
//!
//! `raft/replica/quorum_epoch.rs` decides.

use crate::quorum::active_controller::Stopped;
use crate::services::ControllerAccess;
use crate::session::context::Context;
use ottla_messages::begin_quorum_epoch_request::BeginQuorumEpochRequest;
use ottla_messages::begin_quorum_epoch_response::BeginQuorumEpochResponse;

pub async fn handle(
    cx: &Context,
    controller: &ControllerAccess,
    request: BeginQuorumEpochRequest,
) -> Result<BeginQuorumEpochResponse, Stopped> {
    controller.quorum.ask(&cx.peer.listener, request).await
}
