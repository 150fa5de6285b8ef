//! PushTelemetry (key 72, v0): receives metrics of a client (KIP-714) and discards them.
//!
//! The request is still checked against the client's subscription, so that the client gets the errors on which the
//! protocol relies.

use crate::services::{Metadata, Process};
use crate::session::context::Context;
use crate::session::telemetry::Subscription;
use ottla_base::types::ErrorCode;
use ottla_schema::push_telemetry_request::PushTelemetryRequest;
use ottla_schema::push_telemetry_response::PushTelemetryResponse;

pub async fn handle(
    cx: &Context,
    process: &Process,
    metadata: &Metadata,
    request: PushTelemetryRequest,
) -> PushTelemetryResponse {
    let subscription = Subscription::of(cx, &metadata.image(), request.client_instance_id);
    let most_bytes = usize::try_from(metadata.config().telemetry_max_bytes()).unwrap_or(0);
    let now = process.clock.uptime();
    let pushed = cx.peer.reporter.push(now, &request, &subscription, most_bytes);
    PushTelemetryResponse {
        error_code: pushed.err().map_or(0, ErrorCode::code),
        ..PushTelemetryResponse::default()
    }
}
