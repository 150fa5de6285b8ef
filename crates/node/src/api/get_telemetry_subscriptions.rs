//! GetTelemetrySubscriptions (key 71, v0): tells a client which of its metrics it should push (KIP-714).

use crate::services::{Metadata, Process};
use crate::session::context::Context;
use crate::session::telemetry::Subscription;
use ottla_messages::Failing;
use ottla_messages::get_telemetry_subscriptions_request::GetTelemetrySubscriptionsRequest;
use ottla_messages::get_telemetry_subscriptions_response::GetTelemetrySubscriptionsResponse;
use ottla_types::{ErrorCode, Uuid};

/// The accepted compression types: zstd, lz4, gzip and snappy.
const COMPRESSIONS: [i8; 4] = [4, 3, 1, 2];

pub async fn handle(
    cx: &Context,
    process: &Process,
    metadata: &Metadata,
    request: GetTelemetrySubscriptionsRequest,
) -> GetTelemetrySubscriptionsResponse {
    if !process.client_metrics.is_on() {
        return GetTelemetrySubscriptionsResponse::failed(ErrorCode::UnsupportedVersion.code());
    }
    // A client that has no instance id yet sends zero, and gets one with this response.
    let instance = match request.client_instance_id {
        Uuid::ZERO => (process.fresh_id)(),
        // This id is reserved, so no push with it would be accepted.
        Uuid::ONE => return GetTelemetrySubscriptionsResponse::failed(ErrorCode::InvalidRequest.code()),
        known => known,
    };
    let subscription = Subscription::of(cx, &metadata.image(), instance);
    match cx.peer.reporter.ask(process.clock.uptime(), instance, &subscription) {
        Ok(()) => GetTelemetrySubscriptionsResponse {
            client_instance_id: instance,
            subscription_id: subscription.id,
            accepted_compression_types: COMPRESSIONS.to_vec(),
            push_interval_ms: i32::try_from(subscription.interval_ms).unwrap_or(i32::MAX),
            telemetry_max_bytes: metadata.config().telemetry_max_bytes(),
            delta_temporality: true,
            requested_metrics: subscription.metrics,
            ..GetTelemetrySubscriptionsResponse::default()
        },
        Err(error) => GetTelemetrySubscriptionsResponse::failed(error.code()),
    }
}
