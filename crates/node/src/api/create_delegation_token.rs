//! CreateDelegationToken (key 38, v1–3): creates a token with which other clients can log in as a user for a limited
//! time (KIP-48, KIP-373).
//!
//! This node checks who may ask, and the controller creates the token. A token for another user needs CreateTokens on
//! that user.

use crate::api_common::delegation_tokens::{NO_TIME, may_ask};
use crate::quorum::active_controller::Stopped;
use crate::services::{ControllerAccess, ControllerRequest};
use crate::session::context::Context;
use ottla_decisions::auth::resource::{Operation, Resource};
use ottla_decisions::controller::{Caller, Controller, Moment, Outcome};
use ottla_messages::create_delegation_token_request::CreateDelegationTokenRequest;
use ottla_messages::create_delegation_token_response::CreateDelegationTokenResponse;
use ottla_types::ErrorCode;
use ottla_types::protocol::principal::Principal;

pub async fn handle(
    cx: &Context,
    controller: &ControllerAccess,
    request: CreateDelegationTokenRequest,
) -> Result<CreateDelegationTokenResponse, Stopped> {
    let requester = &cx.peer.principal;
    let owner = named_owner(&request).unwrap_or_else(|| requester.clone());
    let own = requester.to_string();
    let owned = owner.to_string();
    let error = if !may_ask(cx) {
        ErrorCode::DelegationTokenRequestNotAllowed
    } else if own != owned && !cx.allows(Operation::CreateTokens, Resource::User(&owned)) {
        ErrorCode::DelegationTokenAuthorizationFailed
    } else if request.renewers.iter().any(|renewer| renewer.principal_type != "User") {
        ErrorCode::InvalidPrincipalType
    } else {
        return controller.control(cx, request).await;
    };
    Ok(refused(error, &owner, requester))
}

/// Since version 3, a token can be created for another user.
fn named_owner(request: &CreateDelegationTokenRequest) -> Option<Principal> {
    let name = request.owner_principal_name.clone().filter(|name| !name.is_empty())?;
    Some(Principal {
        kind: request.owner_principal_type.clone().unwrap_or_default(),
        name,
        by_token: false,
    })
}

fn refused(error: ErrorCode, owner: &Principal, requester: &Principal) -> CreateDelegationTokenResponse {
    CreateDelegationTokenResponse {
        error_code: error.code(),
        principal_type: owner.kind.clone(),
        principal_name: owner.name.clone(),
        token_requester_principal_type: requester.kind.clone(),
        token_requester_principal_name: requester.name.clone(),
        issue_timestamp_ms: NO_TIME,
        expiry_timestamp_ms: NO_TIME,
        max_timestamp_ms: NO_TIME,
        ..CreateDelegationTokenResponse::default()
    }
}

impl ControllerRequest for CreateDelegationTokenRequest {
    /// Every authenticated user may create own tokens.
    const NEEDS: Option<Operation> = None;

    fn decide(
        &self,
        controller: &Controller,
        moment: &mut Moment<'_>,
        caller: &Caller<'_>,
    ) -> Outcome<CreateDelegationTokenResponse> {
        let owner = named_owner(self).map(|owner| owner.to_string());
        let owner = owner.as_deref().unwrap_or(caller.principal);
        controller.create_token(moment, self, (owner, caller.principal))
    }

    fn refuse(&self, error: ErrorCode) -> CreateDelegationTokenResponse {
        refused(error, &Principal::anonymous(), &Principal::anonymous())
    }
}
