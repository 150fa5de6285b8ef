//! BrokerHeartbeat (key 63, v0–2): a broker reports that it is alive, and whether it is ready to serve or wants to shut
//! down (KIP-631).
//!
//! A broker that stays silent for `broker.session.timeout.ms` is fenced. `background/lifecycle.rs` is the sending side.

use crate::api_common::quorum_requests;
use crate::quorum::active_controller::Stopped;
use crate::services::ControllerAccess;
use crate::session::context::Context;
use ottla_messages::broker_heartbeat_request::BrokerHeartbeatRequest;
use ottla_messages::broker_heartbeat_response::BrokerHeartbeatResponse;

pub async fn handle(
    cx: &Context,
    controller: &ControllerAccess,
    request: BrokerHeartbeatRequest,
) -> Result<BrokerHeartbeatResponse, Stopped> {
    let quorum = &controller.quorum;
    let broker = request.broker_id;
    cx.peer.kept(|| quorum.disconnect_guard(broker));
    let heard = quorum.heartbeat(request).await?;
    Ok(heard.unwrap_or_else(|refusal| {
        quorum_requests::note_refusal("a heartbeat", broker, &refusal);
        BrokerHeartbeatResponse {
            error_code: refusal.code.code(),
            ..BrokerHeartbeatResponse::default()
        }
    }))
}
