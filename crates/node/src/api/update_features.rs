//! UpdateFeatures (key 57, v0–2): changes the levels of the cluster's features (KIP-584).
//!
//! The controller checks the new levels and writes them to the metadata log. Clients see the result in ApiVersions.

use crate::quorum::active_controller::Stopped;
use crate::services::{ControllerAccess, ControllerRequest};
use crate::session::context::Context;
use ottla_decisions::auth::resource::Operation;
use ottla_decisions::controller::{Caller, Controller, Moment, Outcome};
use ottla_messages::update_features_request::UpdateFeaturesRequest;
use ottla_messages::update_features_response::UpdateFeaturesResponse;
use ottla_types::ErrorCode;

pub async fn handle(
    cx: &Context,
    controller: &ControllerAccess,
    request: UpdateFeaturesRequest,
) -> Result<UpdateFeaturesResponse, Stopped> {
    controller.control(cx, request).await
}

impl ControllerRequest for UpdateFeaturesRequest {
    const NEEDS: Option<Operation> = Some(Operation::Alter);

    fn decide(
        &self,
        controller: &Controller,
        _: &mut Moment<'_>,
        caller: &Caller<'_>,
    ) -> Outcome<UpdateFeaturesResponse> {
        controller.update_features(caller, self)
    }

    fn refuse(&self, error: ErrorCode) -> UpdateFeaturesResponse {
        UpdateFeaturesResponse {
            error_code: error.code(),
            error_message: None,
            ..Default::default()
        }
    }
}
