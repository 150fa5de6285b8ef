//! ControllerRegistration (key 70, v0): a controller registers its endpoints and the features that it supports
//! (KIP-919).

use crate::quorum::active_controller::Stopped;
use crate::services::ControllerAccess;
use crate::session::context::Context;
use ottla_messages::controller_registration_request::ControllerRegistrationRequest;
use ottla_messages::controller_registration_response::ControllerRegistrationResponse;

pub async fn handle(
    _: &Context,
    controller: &ControllerAccess,
    request: ControllerRegistrationRequest,
) -> Result<ControllerRegistrationResponse, Stopped> {
    controller.register_here(request).await
}
