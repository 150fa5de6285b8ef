//! SaslAuthenticate (key 36, v0–2) outside of a login, which is an error. Requests that belong to a login are handled
//! in `authentication.rs`.

use crate::session::context::Context;
use ottla_messages::sasl_authenticate_request::SaslAuthenticateRequest;
use ottla_messages::sasl_authenticate_response::SaslAuthenticateResponse;
use ottla_types::ErrorCode;

pub async fn handle(_: &Context, _: SaslAuthenticateRequest) -> SaslAuthenticateResponse {
    SaslAuthenticateResponse {
        error_code: ErrorCode::IllegalSaslState.code(),
        error_message: Some("SaslAuthenticate request received after successful authentication".into()),
        ..SaslAuthenticateResponse::default()
    }
}
