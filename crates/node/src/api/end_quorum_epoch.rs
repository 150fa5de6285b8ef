//! EndQuorumEpoch (key 54, v0–1): the sender announces that it no longer leads the metadata quorum (KIP-595).
//!
//! `raft/replica/quorum_epoch.rs` decides.

use crate::quorum::active_controller::Stopped;
use crate::services::ControllerAccess;
use crate::session::context::Context;
use ottla_messages::end_quorum_epoch_request::EndQuorumEpochRequest;
use ottla_messages::end_quorum_epoch_response::EndQuorumEpochResponse;

pub async fn handle(
    cx: &Context,
    controller: &ControllerAccess,
    request: EndQuorumEpochRequest,
) -> Result<EndQuorumEpochResponse, Stopped> {
    controller.quorum.ask(&cx.peer.listener, request).await
}
