//! SaslHandshake (key 17, v0–1) outside of a login, which is an error. Requests that begin a login are handled in
//! `authentication.rs`.

use crate::session::context::Context;
use ottla_messages::Failing;
use ottla_messages::sasl_handshake_request::SaslHandshakeRequest;
use ottla_messages::sasl_handshake_response::SaslHandshakeResponse;
use ottla_types::ErrorCode;

pub async fn handle(_: &Context, _: SaslHandshakeRequest) -> SaslHandshakeResponse {
    SaslHandshakeResponse::failed(ErrorCode::IllegalSaslState.code())
}
