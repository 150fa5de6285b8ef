//! Exports the metrics that clients push (KIP-714). Kafka leaves that to a plugin.
//!
//! Begin with `ClientMetrics::export`. `otlp.rs` reads the format of the metrics, `table.rs` keeps their latest values
//! for `/metrics`, and `exporter.rs` sends them on to a collector. Subscriptions are in `session/telemetry.rs`.

mod exporter;
mod otlp;
mod table;
#[cfg(test)]
mod tests;

use crate::telemetry::exporter::Outbox;
use crate::telemetry::table::{Family, Table};
use compact_str::CompactString;
use ottla_config::BrokerConfig;
use ottla_system::locks::Mutex;
use ottla_types::clock::Uptime;
use ottla_types::{ErrorCode, Uuid};
use std::collections::BTreeMap;
use std::sync::{Arc, Weak};
use tokio::sync::watch;

/// The exporters of this broker.
pub struct ClientMetrics {
    /// `None` without an HTTP listener.
    table: Option<Mutex<Table>>,
    /// `None` without a collector.
    outbox: Option<Arc<Outbox>>,
}

/// The client that has pushed metrics.
pub struct Sender<'a> {
    pub instance: Uuid,
    pub principal: String,
    /// Its client id and its software, by the names of their labels.
    pub details: Vec<(&'static str, CompactString)>,
    /// The prefixes of the metrics that it was asked for. `*` stands for all.
    pub subscribed: &'a [CompactString],
    pub interval_ms: i64,
    /// Can be upgraded while the client is connected.
    pub connection: Weak<()>,
}

impl Sender<'_> {
    /// The labels that the broker adds. A client cannot set them itself.
    fn labels(&self) -> Vec<(&'static str, CompactString)> {
        let identity = [
            ("client_instance_id", self.instance.to_string().into()),
            ("principal", self.principal.as_str().into()),
        ];
        identity.into_iter().chain(self.details.iter().cloned()).collect()
    }

    fn was_asked_for(&self, metric: &str) -> bool {
        let mut prefixes = self.subscribed.iter();
        prefixes.any(|prefix| prefix == "*" || metric.starts_with(prefix.as_str()))
    }
}

impl ClientMetrics {
    pub fn new(config: &BrokerConfig) -> ClientMetrics {
        ClientMetrics {
            // Clients would get two APIs more than from Kafka, although the user has set up no monitoring.
            table: config
                .http_listener()
                .filter(|_| !config.is_http_implicit)
                .map(|_| Mutex::default()),
            outbox: config.otlp_endpoint().map(|url| Arc::new(Outbox::new(url))),
        }
    }

    /// Whether pushed metrics go anywhere.
    pub fn is_on(&self) -> bool {
        self.table.is_some() || self.outbox.is_some()
    }

    /// Takes the decompressed metrics of one push. Those that the client was not asked for are dropped.
    pub fn export(&self, sender: &Sender<'_>, metrics: &[u8], now: Uptime) -> Result<(), ErrorCode> {
        let points = otlp::points(metrics, |name| sender.was_asked_for(name)).ok_or(ErrorCode::InvalidRecord)?;
        if let Some(outbox) = &self.outbox {
            let resource = otlp::resource(metrics).ok_or(ErrorCode::InvalidRecord)?;
            outbox.add(&otlp::encode(&points, &resource, &sender.labels()));
        }
        if let Some(table) = &self.table {
            let updates = table::updates(sender, &points);
            table.lock().update(sender, updates, now);
        }
        Ok(())
    }

    /// The latest values of all clients, by the name of the metric.
    pub fn families(&self, now: Uptime) -> BTreeMap<Arc<str>, Family> {
        let table = self.table.as_ref();
        table.map(|table| table.lock().families(now)).unwrap_or_default()
    }

    /// The task that sends metrics to the collector until `stop` changes, if there is a collector.
    pub fn forwarding(&self, stop: watch::Receiver<bool>) -> Option<impl Future<Output = ()> + use<>> {
        Some(self.outbox.clone()?.run(stop))
    }
}
