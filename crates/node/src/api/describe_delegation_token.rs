//! DescribeDelegationToken (key 41, v1–3): the delegation tokens that the client may see, with their secrets (KIP-48).

use crate::api_common::delegation_tokens::may_ask;
use crate::services::Metadata;
use crate::session::context::Context;
use ottla_decisions::auth::resource::{Operation, Resource};
use ottla_decisions::auth::tokens::{Secret, concerned, parts};
use ottla_decisions::metadata::DelegationToken;
use ottla_messages::describe_delegation_token_request::DescribeDelegationTokenRequest;
use ottla_messages::describe_delegation_token_response::{
    DescribeDelegationTokenResponse, DescribedDelegationToken, DescribedDelegationTokenRenewer,
};
use ottla_types::ErrorCode;
use std::collections::HashSet;

pub async fn handle(
    cx: &Context,
    metadata: &Metadata,
    request: DescribeDelegationTokenRequest,
) -> DescribeDelegationTokenResponse {
    let refused = |error: ErrorCode| DescribeDelegationTokenResponse {
        error_code: error.code(),
        ..DescribeDelegationTokenResponse::default()
    };
    if !may_ask(cx) {
        return refused(ErrorCode::DelegationTokenRequestNotAllowed);
    }
    if cx.peer.controller {
        // Kafka's controllers advertise this request, but do not support it.
        return refused(ErrorCode::UnknownServerError);
    }
    let config = metadata.config();
    let Some(secret) = Secret::of(&config) else {
        return refused(ErrorCode::DelegationTokenAuthDisabled);
    };
    let owners = request.owners.map(|owners| {
        let owners = owners.into_iter();
        let owners = owners.map(|owner| format!("{}:{}", owner.principal_type, owner.principal_name));
        owners.collect::<HashSet<String>>()
    });
    let own = cx.peer.principal.to_string();
    // A client sees the tokens that name it, and those that an ACL on the token or on its owner allows it to see.
    let is_shown = |token: &DelegationToken| {
        let is_wanted = owners
            .as_ref()
            .is_none_or(|owners| concerned(token).any(|name| owners.contains(name)));
        is_wanted
            && (concerned(token).any(|name| name == own)
                || cx.would_allow(Operation::Describe, Resource::DelegationToken(&token.token_id))
                || cx.would_allow(Operation::DescribeTokens, Resource::User(&token.owner)))
    };
    let image = metadata.image();
    let shown = image.delegation_tokens().filter(|token| is_shown(token));
    DescribeDelegationTokenResponse {
        tokens: shown.map(|token| described(token, &secret)).collect(),
        ..DescribeDelegationTokenResponse::default()
    }
}

/// The HMAC is the token's password. It is not stored in the metadata, but computed from the token's id and the secret
/// key in the configuration.
fn described(token: &DelegationToken, secret: &Secret<'_>) -> DescribedDelegationToken {
    let (principal_type, principal_name) = parts(&token.owner);
    let (token_requester_principal_type, token_requester_principal_name) = parts(&token.requester);
    let renewers = token.renewers.iter().map(|renewer| {
        let (principal_type, principal_name) = parts(renewer);
        DescribedDelegationTokenRenewer {
            principal_type,
            principal_name,
        }
    });
    DescribedDelegationToken {
        principal_type,
        principal_name,
        token_requester_principal_type,
        token_requester_principal_name,
        issue_timestamp: token.issue_timestamp,
        expiry_timestamp: token.expiration_timestamp,
        max_timestamp: token.max_timestamp,
        token_id: token.token_id.clone(),
        hmac: secret.sign(&token.token_id).into(),
        renewers: renewers.collect(),
    }
}
