//! RenewDelegationToken (key 39, v1–2): extends the lifetime of a delegation token (KIP-48).

use crate::api_common::delegation_tokens::{NO_TIME, may_ask};
use crate::quorum::active_controller::Stopped;
use crate::services::{ControllerAccess, ControllerRequest};
use crate::session::context::Context;
use ottla_decisions::auth::resource::Operation;
use ottla_decisions::controller::{Caller, Controller, Moment, Outcome};
use ottla_messages::renew_delegation_token_request::RenewDelegationTokenRequest;
use ottla_messages::renew_delegation_token_response::RenewDelegationTokenResponse;
use ottla_types::ErrorCode;

pub async fn handle(
    cx: &Context,
    controller: &ControllerAccess,
    request: RenewDelegationTokenRequest,
) -> Result<RenewDelegationTokenResponse, Stopped> {
    if may_ask(cx) {
        return controller.control(cx, request).await;
    }
    Ok(RenewDelegationTokenResponse {
        expiry_timestamp_ms: NO_TIME,
        ..request.refuse(ErrorCode::DelegationTokenRequestNotAllowed)
    })
}

impl ControllerRequest for RenewDelegationTokenRequest {
    /// The token itself names the users who may change it.
    const NEEDS: Option<Operation> = None;

    fn decide(
        &self,
        controller: &Controller,
        moment: &mut Moment<'_>,
        caller: &Caller<'_>,
    ) -> Outcome<RenewDelegationTokenResponse> {
        controller.renew_token(moment.date, self, caller.principal)
    }

    fn refuse(&self, error: ErrorCode) -> RenewDelegationTokenResponse {
        RenewDelegationTokenResponse {
            error_code: error.code(),
            ..RenewDelegationTokenResponse::default()
        }
    }
}
