//! Fetch (key 1, v4–18) on a controller's listener: other nodes replicate the metadata log (KIP-595, KIP-630, KIP-853).
//!
//! A follower names its log end offset and the epoch of its last record. It gets one of three answers: the next
//! batches, the offset to which it must truncate, or the id of a snapshot that it must get with FetchSnapshot.
//! `raft/replica/fetch_handler.rs` decides which.

use crate::quorum::active_controller::Stopped;
use crate::services::ControllerAccess;
use crate::session::context::Context;
use ottla_messages::fetch_request::FetchRequest;
use ottla_messages::fetch_response::FetchResponse;

/// First version in which the response names the leader's endpoint. The field is older, but Kafka's leader leaves it
/// empty before.
const FIRST_WITH_ENDPOINTS: i16 = 17;

pub async fn handle(
    cx: &Context,
    controller: &ControllerAccess,
    request: FetchRequest,
) -> Result<FetchResponse, Stopped> {
    cx.peer.note_follower_fetch();
    let node = request.replica_state.replica_id.max(request.replica_id);
    cx.peer.kept(|| controller.quorum.disconnect_guard(node));
    let mut response = controller.quorum.ask(&cx.peer.listener, request).await?;
    if cx.prefix.version < FIRST_WITH_ENDPOINTS {
        response.node_endpoints.clear();
    }
    Ok(response)
}
