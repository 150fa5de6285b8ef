//! ExpireDelegationToken (key 40, v1–2): sets when a delegation token expires, which may be at once (KIP-48).

use crate::api_common::delegation_tokens::{NO_TIME, may_ask};
use crate::quorum::active_controller::Stopped;
use crate::services::{ControllerAccess, ControllerRequest};
use crate::session::context::Context;
use ottla_decisions::auth::resource::Operation;
use ottla_decisions::controller::{Caller, Controller, Moment, Outcome};
use ottla_messages::expire_delegation_token_request::ExpireDelegationTokenRequest;
use ottla_messages::expire_delegation_token_response::ExpireDelegationTokenResponse;
use ottla_types::ErrorCode;

pub async fn handle(
    cx: &Context,
    controller: &ControllerAccess,
    request: ExpireDelegationTokenRequest,
) -> Result<ExpireDelegationTokenResponse, Stopped> {
    if may_ask(cx) {
        return controller.control(cx, request).await;
    }
    Ok(ExpireDelegationTokenResponse {
        expiry_timestamp_ms: NO_TIME,
        ..request.refuse(ErrorCode::DelegationTokenRequestNotAllowed)
    })
}

impl ControllerRequest for ExpireDelegationTokenRequest {
    /// The token itself names the users who may change it.
    const NEEDS: Option<Operation> = None;

    fn decide(
        &self,
        controller: &Controller,
        moment: &mut Moment<'_>,
        caller: &Caller<'_>,
    ) -> Outcome<ExpireDelegationTokenResponse> {
        controller.expire_token(moment.date, self, caller.principal)
    }

    fn refuse(&self, error: ErrorCode) -> ExpireDelegationTokenResponse {
        ExpireDelegationTokenResponse {
            error_code: error.code(),
            ..ExpireDelegationTokenResponse::default()
        }
    }
}
