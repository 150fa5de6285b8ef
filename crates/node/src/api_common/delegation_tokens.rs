//! Shared by the four delegation token APIs (KIP-48).

use crate::session::context::Context;
use ottla_types::protocol::principal::Principal;

/// Timestamp in a response without a token.
pub const NO_TIME: i64 = -1;

/// Whether the client may manage tokens. It must have authenticated, and not with a token.
pub fn may_ask(cx: &Context) -> bool {
    let Principal { by_token, .. } = cx.peer.principal;
    !by_token && (cx.peer.forwarded || cx.peer.principal != Principal::anonymous())
}
