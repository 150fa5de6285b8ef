//! BrokerRegistration (key 62, v0–4): a broker joins the cluster, or updates its registration (KIP-631).
//!
//! The response has the broker epoch, which the broker must name in its later requests. A broker in the controller's
//! own process does not come this way: it uses `LocalChannel`.

use crate::api_common::quorum_requests;
use crate::quorum::active_controller::Stopped;
use crate::services::{ControllerAccess, Process};
use crate::session::context::Context;
use ottla_messages::broker_registration_request::BrokerRegistrationRequest;
use ottla_messages::broker_registration_response::BrokerRegistrationResponse;
use ottla_system::Instant;

pub async fn handle(
    cx: &Context,
    process: &Process,
    controller: &ControllerAccess,
    request: BrokerRegistrationRequest,
) -> Result<BrokerRegistrationResponse, Stopped> {
    let quorum = &controller.quorum;
    let broker = request.broker_id;
    let incarnation = request.incarnation_id;
    let version = cx.prefix.version;
    let register = quorum
        .submit_for_broker(move |controller, moment| controller.register_broker(moment, version, &request, false));
    let registered = register.await?;
    Ok(registered.unwrap_or_else(|refusal| {
        // After a crash, a broker asks again and again until the session of its previous process has ended.
        if process
            .warnings
            .admit(Instant::now(), broker, (incarnation, refusal.code.code()))
        {
            quorum_requests::note_refusal("the registration", broker, &refusal);
        }
        BrokerRegistrationResponse {
            error_code: refusal.code.code(),
            ..BrokerRegistrationResponse::default()
        }
    }))
}
