//! FetchSnapshot (key 59, v0–1): returns a piece of a snapshot of the metadata log (KIP-630).
//!
//! `raft/replica/fetch_handler.rs` decides.

use crate::quorum::active_controller::Stopped;
use crate::services::ControllerAccess;
use crate::session::context::Context;
use ottla_messages::fetch_snapshot_request::FetchSnapshotRequest;
use ottla_messages::fetch_snapshot_response::FetchSnapshotResponse;

pub async fn handle(
    cx: &Context,
    controller: &ControllerAccess,
    request: FetchSnapshotRequest,
) -> Result<FetchSnapshotResponse, Stopped> {
    controller.quorum.ask(&cx.peer.listener, request).await
}
