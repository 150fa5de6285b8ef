//! PushTelemetry (key 72, v0): receives metrics of a client (KIP-714), and exports them.

use crate::services::{Metadata, Process};
use crate::session::context::Context;
use crate::session::memory::LARGE_FRAME;
use crate::session::telemetry::Subscription;
use crate::telemetry::Sender;
use ottla_messages::push_telemetry_request::PushTelemetryRequest;
use ottla_messages::push_telemetry_response::PushTelemetryResponse;
use ottla_records::compress::{Codec, decompress};
use ottla_system::blocking::may_take_long;
use ottla_types::ErrorCode;
use std::io::ErrorKind;

pub async fn handle(
    cx: &Context,
    process: &Process,
    metadata: &Metadata,
    request: PushTelemetryRequest,
) -> PushTelemetryResponse {
    PushTelemetryResponse {
        error_code: push(cx, process, metadata, &request)
            .await
            .err()
            .map_or(0, ErrorCode::code),
        ..PushTelemetryResponse::default()
    }
}

async fn push(
    cx: &Context,
    process: &Process,
    metadata: &Metadata,
    request: &PushTelemetryRequest,
) -> Result<(), ErrorCode> {
    if !process.client_metrics.is_on() {
        return Err(ErrorCode::UnsupportedVersion);
    }
    let subscription = Subscription::of(cx, &metadata.image(), request.client_instance_id);
    let max_bytes = usize::try_from(metadata.config().telemetry_max_bytes()).unwrap_or(0);
    let reporter = &cx.peer.reporter;
    let now = process.clock.uptime();
    let connection = reporter.push(now, request, &subscription, max_bytes)?;
    if request.metrics.is_empty() {
        return Ok(());
    }
    let codec = Codec::from_id(request.compression_type.into()).ok_or(ErrorCode::UnsupportedCompressionType)?;
    let metrics = decompress(codec, &request.metrics, max_bytes).map_err(|error| match error.kind() {
        // After INVALID_RECORD, Java's client never pushes again (KAFKA-21076).
        ErrorKind::FileTooLarge => ErrorCode::TelemetryTooLarge,
        _ => ErrorCode::InvalidRecord,
    })?;
    let sender = Sender {
        instance: request.client_instance_id,
        principal: cx.peer.principal.to_string(),
        details: reporter.details(cx.client_id.as_deref()),
        subscribed: &subscription.metrics,
        interval_ms: subscription.interval_ms,
        connection,
    };
    let export = || process.client_metrics.export(&sender, &metrics, now);
    if metrics.len() <= LARGE_FRAME {
        return export();
    }
    let _turn = process.large_push.acquire().await;
    may_take_long(export)
}
