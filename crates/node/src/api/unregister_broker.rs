//! UnregisterBroker (key 64, v0): removes the registration of a broker that will not come back (KIP-500).

use crate::quorum::active_controller::Stopped;
use crate::services::{ControllerAccess, ControllerRequest};
use crate::session::context::Context;
use ottla_decisions::auth::resource::Operation;
use ottla_decisions::controller::{Caller, Controller, Moment, Outcome};
use ottla_messages::unregister_broker_request::UnregisterBrokerRequest;
use ottla_messages::unregister_broker_response::UnregisterBrokerResponse;
use ottla_types::ErrorCode;

pub async fn handle(
    cx: &Context,
    controller: &ControllerAccess,
    request: UnregisterBrokerRequest,
) -> Result<UnregisterBrokerResponse, Stopped> {
    controller.control(cx, request).await
}

impl ControllerRequest for UnregisterBrokerRequest {
    const NEEDS: Option<Operation> = Some(Operation::Alter);

    fn decide(&self, controller: &Controller, _: &mut Moment<'_>, _: &Caller<'_>) -> Outcome<UnregisterBrokerResponse> {
        controller.unregister_broker(self)
    }

    fn refuse(&self, error: ErrorCode) -> UnregisterBrokerResponse {
        UnregisterBrokerResponse {
            error_code: error.code(),
            error_message: None,
            ..Default::default()
        }
    }
}
