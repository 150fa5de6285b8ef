//! Client metrics subscriptions (KIP-714): which metrics each client should push, and how often.
//!
//! The module `telemetry` exports what they push.

use crate::session::context::Context;
use compact_str::CompactString;
use ottla_config::alter::client_match;
use ottla_decisions::metadata::{Image, ResourceKind};
use ottla_messages::push_telemetry_request::PushTelemetryRequest;
use ottla_system::locks::Mutex;
use ottla_types::clock::Uptime;
use ottla_types::{ErrorCode, Uuid};
use regex::RegexBuilder;
use std::collections::BTreeSet;
use std::sync::{Arc, OnceLock, Weak};

/// Name that stands for all metrics.
const ALL: &str = "*";
/// Kafka's default for `interval.ms`.
const INTERVAL_MS: i64 = 300_000;
/// Size limit for a compiled pattern. Patterns from real subscriptions are smaller, and larger ones would take long to
/// compile.
const MAX_BYTES: usize = 1 << 20;
/// Maximum length of a client's software name and version.
const MAX_NAME_LENGTH: usize = 256;
/// Kafka's compression types, from none to zstd.
const COMPRESSIONS: std::ops::RangeInclusive<i8> = 0..=4;

/// The combined subscription of one client instance.
pub struct Subscription {
    /// The client repeats this id in each push, which shows whether its subscription is still the current one.
    pub id: i32,
    /// Prefixes of the names of the wanted metrics. `*` means all, and an empty list means none.
    pub metrics: Vec<CompactString>,
    pub interval_ms: i64,
}

impl Subscription {
    /// Combines all subscriptions whose `match` patterns fit this client: all their metrics, at the shortest interval.
    pub fn of(cx: &Context, image: &Image, instance: Uuid) -> Subscription {
        let mut metrics = BTreeSet::new();
        let mut interval_ms = INTERVAL_MS;
        for (_, values) in image.configs().filter(|(of, _)| of.kind == ResourceKind::ClientMetrics) {
            let list = |name: &str| {
                let entries = values.get(name).into_iter().flat_map(|text| text.split(','));
                let entries = entries.map(str::trim).filter(|entry| !entry.is_empty());
                entries.map(CompactString::from).collect::<Vec<_>>()
            };
            if list("match").iter().all(|pattern| is_selected(cx, instance, pattern)) {
                metrics.extend(list("metrics"));
                let interval = values.get("interval.ms").and_then(|text| text.parse().ok());
                interval_ms = interval_ms.min(interval.unwrap_or(INTERVAL_MS));
            }
        }
        if metrics.contains(ALL) {
            metrics.retain(|name| name == ALL);
        }
        let metrics: Vec<CompactString> = metrics.into_iter().collect();
        Subscription {
            id: id(&metrics, interval_ms, instance),
            metrics,
            interval_ms,
        }
    }
}

/// The subscription id. It differs between client instances, and changes with the metrics and the interval.
fn id(metrics: &[CompactString], interval_ms: i64, instance: Uuid) -> i32 {
    let text = format!("[{}]{interval_ms}", metrics.join(", "));
    let words = instance.0.as_chunks().0.iter().copied().map(u32::from_be_bytes);
    words
        .fold(crc32c::crc32c(text.as_bytes()), |all, word| all ^ word)
        .cast_signed()
}

/// Whether a pattern of `match` in a subscription fits this client.
fn is_selected(cx: &Context, instance: Uuid, pattern: &str) -> bool {
    let Some((what, expression)) = client_match(pattern) else {
        return false;
    };
    let software = |place: usize| Some(cx.peer.reporter.software.get()?.get(place)?.to_string());
    let is = match what {
        "client_instance_id" => Some(instance.to_string()),
        "client_id" => cx.client_id.as_ref().map(ToString::to_string),
        "client_software_name" => software(0),
        "client_software_version" => software(1),
        "client_source_address" => Some(cx.peer.address.ip().to_string()),
        _ => Some(cx.peer.address.port().to_string()),
    };
    let whole = RegexBuilder::new(&format!("\\A(?:{expression})\\z"))
        .size_limit(MAX_BYTES)
        .build();
    is.is_some_and(|is| whole.is_ok_and(|whole| whole.is_match(&is)))
}

/// Telemetry state of one client connection.
#[derive(Default)]
pub struct Reporter {
    /// Name and version of the client software, from the first ApiVersions request that had them.
    software: OnceLock<[CompactString; 2]>,
    last: Mutex<Instance>,
}

/// The client instance that sent the last telemetry request on this connection.
#[derive(Default)]
struct Instance {
    id: Uuid,
    subscription: i32,
    /// When GetTelemetrySubscriptions was last accepted.
    asked: Option<Uptime>,
    pushed: Option<Uptime>,
    /// Whether an accepted push has said that the client is terminating. No push may follow that one.
    is_last_push: bool,
    /// Whether the client may ask for its subscription again at once, because its last push did not match it.
    is_outdated: bool,
    /// Dropped when the connection ends, or when it is used for another instance.
    presence: Arc<()>,
}

impl Instance {
    /// Whether a whole push interval has passed since `last`, or there was no such request yet.
    fn is_due(last: Option<Uptime>, now: Uptime, subscription: &Subscription) -> bool {
        last.is_none_or(|last| now - last >= subscription.interval_ms)
    }

    /// Resets the state if the client instance or its subscription has changed.
    fn reset_if_changed(&mut self, id: Uuid, subscription: &Subscription) {
        if (self.id, self.subscription) != (id, subscription.id) {
            *self = Instance {
                id,
                subscription: subscription.id,
                ..Instance::default()
            };
        }
    }
}

impl Reporter {
    /// Stores the name and version of the client software, which the client sends with ApiVersions.
    pub fn name_software(&self, name: &str, version: &str) {
        if name.len().max(version.len()) <= MAX_NAME_LENGTH {
            let _ = self.software.set([name.into(), version.into()]);
        }
    }

    /// Checks a GetTelemetrySubscriptions request.
    pub fn ask(&self, now: Uptime, instance: Uuid, subscription: &Subscription) -> Result<(), ErrorCode> {
        let mut last = self.last.lock();
        last.reset_if_changed(instance, subscription);
        let is_due = Instance::is_due(last.asked.max(last.pushed), now, subscription);
        if !is_due && !last.is_outdated {
            return Err(ErrorCode::ThrottlingQuotaExceeded);
        }
        if is_due {
            last.asked = Some(now);
        }
        last.is_outdated = false;
        Ok(())
    }

    /// The client id and the software of the client, by the names that subscriptions use for them.
    pub fn details(&self, client_id: Option<&str>) -> Vec<(&'static str, CompactString)> {
        let client_id = client_id.unwrap_or_default().chars().take(MAX_NAME_LENGTH).collect();
        let software = self.software.get().into_iter().flatten().cloned();
        let software = ["client_software_name", "client_software_version"]
            .into_iter()
            .zip(software);
        [("client_id", client_id)].into_iter().chain(software).collect()
    }

    /// Checks a PushTelemetry request. The result can be upgraded as long as this client instance is connected.
    pub fn push(
        &self,
        now: Uptime,
        request: &PushTelemetryRequest,
        subscription: &Subscription,
        max_bytes: usize,
    ) -> Result<Weak<()>, ErrorCode> {
        if [Uuid::ZERO, Uuid::ONE].contains(&request.client_instance_id) {
            return Err(ErrorCode::InvalidRequest);
        }
        let mut last = self.last.lock();
        last.reset_if_changed(request.client_instance_id, subscription);
        if last.is_last_push {
            return Err(ErrorCode::InvalidRequest);
        }
        // The first push after GetTelemetrySubscriptions may come early.
        let may = last.asked > last.pushed || Instance::is_due(last.pushed, now, subscription);
        if may {
            last.pushed = Some(now);
        }
        let error = if !may && !request.terminating {
            ErrorCode::ThrottlingQuotaExceeded
        } else if request.subscription_id != subscription.id {
            ErrorCode::UnknownSubscriptionId
        } else if !COMPRESSIONS.contains(&request.compression_type) {
            ErrorCode::UnsupportedCompressionType
        } else if request.metrics.len() > max_bytes {
            ErrorCode::TelemetryTooLarge
        } else {
            ErrorCode::None
        };
        last.is_outdated = [ErrorCode::UnknownSubscriptionId, ErrorCode::UnsupportedCompressionType].contains(&error);
        // A terminating client may repeat a push that was rejected (KAFKA-20898).
        last.is_last_push = request.terminating && error.is_none();
        match error {
            ErrorCode::None => Ok(Arc::downgrade(&last.presence)),
            error => Err(error),
        }
    }
}
