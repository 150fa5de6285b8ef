//! UnregisterController (key 94, v0): removes the registration of a controller that will not come back (KIP-1312).

use crate::quorum::active_controller::Stopped;
use crate::services::{ControllerAccess, ControllerRequest};
use crate::session::context::Context;
use ottla_decisions::auth::resource::Operation;
use ottla_decisions::controller::{Caller, Controller, Moment, Outcome};
use ottla_messages::unregister_controller_request::UnregisterControllerRequest;
use ottla_messages::unregister_controller_response::UnregisterControllerResponse;
use ottla_types::ErrorCode;

pub async fn handle(
    cx: &Context,
    controller: &ControllerAccess,
    request: UnregisterControllerRequest,
) -> Result<UnregisterControllerResponse, Stopped> {
    controller.control(cx, request).await
}

impl ControllerRequest for UnregisterControllerRequest {
    const NEEDS: Option<Operation> = Some(Operation::Alter);

    fn decide(
        &self,
        controller: &Controller,
        _: &mut Moment<'_>,
        _: &Caller<'_>,
    ) -> Outcome<UnregisterControllerResponse> {
        controller.unregister_controller(self.controller_id)
    }

    fn refuse(&self, error: ErrorCode) -> UnregisterControllerResponse {
        UnregisterControllerResponse {
            error_code: error.code(),
            error_message: None,
            ..Default::default()
        }
    }
}
