//! Monitoring over HTTP: `/metrics` for Prometheus, `/health` and `/ready` for probes, and a web page. It has its own
//! listener, which is open only if it is configured.
//!
//! Begin with `answer`, which maps paths to responses. `http` checks and limits the requests.
//!
//! - The metrics are collected for each request, from the state of this node, so they need no login. Each module
//!   writes those of its subject through `exposition`. Only for the lag of groups are other brokers asked.
//! - The page (`crates/page`) shows the whole cluster. It gets its data as an ordinary Kafka client with the viewer's
//!   password, so it shows only what ACLs allow that user to see.

mod broker;
mod clients;
mod controller;
mod exposition;
mod group_states;
mod groups;
mod high_watermarks;
mod http;
mod log_dirs;
mod page_host;
mod process;
mod quotas;
mod readiness;
mod replication;
mod requests;
mod share_groups;
mod tier;
mod topics;
mod transactions;

pub use page_host::PageHost;

use crate::monitoring::exposition::Exposition;
use crate::monitoring::http::{HEALTH, METRICS, READY, Site};
use crate::services::Services;
use crate::session::peer::ListenerCounts;
use ottla_client::hosting::page::WebPage;
use ottla_http::server::{Request, Response};
use ottla_system as system;
use ottla_system::locks::Mutex;
use ottla_system::{Instant, TcpListener};
use ottla_text::percent::decode_leniently;
use ottla_tls::ListenerAccess;
use ottla_types::Timestamp;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicI64, Ordering};
use std::time::Duration;
use tokio::sync::watch;

/// Returns the number of connections of each listener.
pub type Connections = Box<dyn Fn() -> Vec<ListenerCounts> + Send + Sync>;

/// What monitoring needs to know about this node.
pub struct MonitoredNode {
    services: Arc<Services>,
    connections: Connections,
    page: Option<Arc<dyn WebPage>>,
    /// Whether clients are served: false while this node starts, and once it stops.
    pub is_open: Arc<AtomicBool>,
    /// The part of the cluster that `/ready` waits for.
    awaited: Mutex<Option<String>>,
    /// CPU time of the threads at the last request.
    worked: Mutex<(Instant, Duration)>,
    /// Earlier request times, to tell the recent ones.
    window: Mutex<requests::Window>,
    /// When this node started. It is computed once, because alerts take each change for a restart.
    started: Timestamp,
    /// The latest uptime at which, as far as scrapes have seen, this node had all metadata.
    metadata_current_at: AtomicI64,
}

impl MonitoredNode {
    /// The node counts as not open until `is_open` is set, so `/health` fails while it starts.
    pub fn new(
        services: Arc<Services>,
        connections: Connections,
        page: Option<Arc<dyn WebPage>>,
        is_open: Arc<AtomicBool>,
    ) -> MonitoredNode {
        let clock = &services.process.clock;
        MonitoredNode {
            started: clock.now() - clock.uptime().0,
            metadata_current_at: AtomicI64::new(0),
            services,
            connections,
            page,
            is_open,
            awaited: Mutex::new(Some("the quorum".to_owned())),
            worked: Mutex::new((Instant::now(), Duration::ZERO)),
            window: Mutex::default(),
        }
    }

    /// The share of time since the last call in which threads had nothing to do.
    fn idle_share(&self) -> f64 {
        let (worked, threads) = system::worked();
        let mut last = self.worked.lock();
        let (since, before) = std::mem::replace(&mut *last, (Instant::now(), worked));
        let time = since.elapsed().as_secs_f64() * threads as f64;
        let worked = worked.saturating_sub(before).as_secs_f64();
        1.0 - (worked / time.max(f64::MIN_POSITIVE)).clamp(0.0, 1.0)
    }
}

/// Serves until `stop` changes.
pub async fn serve(socket: Arc<TcpListener>, node: Arc<MonitoredNode>, stop: watch::Receiver<bool>) {
    let tls = ottla_security::tls::of_page(&node.services.metadata.config());
    let mut serving = std::pin::pin!(http::serve(socket, tls, Running(node.clone()), stop));
    tokio::select! {
        () = &mut serving => {}
        () = readiness::follow(&node) => serving.await,
    }
}

/// Answers all requests with 503 until `stop` changes or is dropped. A node may wait long for its controllers.
pub async fn serve_while_starting(socket: Arc<TcpListener>, tls: ListenerAccess, stop: watch::Receiver<bool>) {
    http::serve(socket, tls, Starting, stop).await;
}

struct Starting;

impl Site for Starting {
    fn hosts(&self) -> Vec<String> {
        // The response contains nothing that needs protection.
        vec!["*".to_owned()]
    }

    async fn answer(&self, _: Request) -> Response {
        Response::text(503, "The node is starting.\n")
    }
}

struct Running(Arc<MonitoredNode>);

impl Site for Running {
    fn hosts(&self) -> Vec<String> {
        self.0.services.metadata.http_hosts()
    }

    fn answer(&self, request: Request) -> impl Future<Output = Response> + Send {
        answer(self.0.clone(), request)
    }
}

async fn answer(node: Arc<MonitoredNode>, request: Request) -> Response {
    match decode_leniently(&request.path).as_str() {
        METRICS => metrics(node).await,
        HEALTH => health(&node),
        READY => readiness::answer(&node),
        _ => match node.page.clone() {
            Some(page) => page.answer(request).await,
            None => Response::text(
                404,
                "This node has no web UI. The paths are /metrics, /health and /ready\n",
            ),
        },
    }
}

/// A broker is healthy while it serves clients, is not fenced, and all its disks work. With one failed disk of several
/// it still serves, so this must not decide on restarts or on the members of a service.
fn health(node: &MonitoredNode) -> Response {
    let image = node.services.metadata.image();
    let own = node.services.metadata.node_id;
    let is_fenced = || image.broker(own).is_none_or(|broker| broker.fenced);
    let disks = log_dirs::faults(&node.services.partitions.replica_manager);
    if !node.is_open.load(Ordering::Relaxed) {
        Response::text(503, "this node is starting or stopping\n")
    } else if !disks.is_empty() {
        Response::text(503, disks)
    } else if node.services.metadata.config().roles.broker && is_fenced() {
        Response::text(503, "this broker is fenced\n")
    } else {
        Response::text(200, "ok\n")
    }
}

/// The response for `/metrics`, in Prometheus's text format.
async fn metrics(node: Arc<MonitoredNode>) -> Response {
    let (positions, share_groups) = tokio::join!(groups::positions(&node), share_groups::describe(&node.services));
    // This takes long with thousands of partitions, so it runs on a blocking thread.
    let written = system::spawn_blocking(move || {
        let mut exposition = Exposition::new(node.services.metadata.config().max_partition_series);
        if node.services.metadata.config().roles.broker {
            broker::write(&node, &mut exposition);
            quotas::write(
                &node.services.security.usage,
                node.services.process.clock.uptime(),
                &mut exposition,
            );
            log_dirs::write(&node.services, &mut exposition);
            replication::write(&node.services, &mut exposition);
            transactions::write(&node.services, &mut exposition);
            group_states::write(&node, &mut exposition);
            share_groups::write(&share_groups, &mut exposition);
            tier::write(&node, &mut exposition);
            if node.services.metadata.config().has_exporter_metrics {
                groups::write(&positions, &mut exposition);
                topics::write(&node, &mut exposition);
            }
            topics::write_listeners(&node, &mut exposition);
            groups::write_unknown(&positions, &mut exposition);
        }
        controller::write(&node, &mut exposition);
        write_expiries(&node, &mut exposition);
        let process = &node.services.process;
        if let Some(times) = &process.request_times {
            requests::write(times, &mut node.window.lock(), process.clock.uptime(), &mut exposition);
        }
        requests::write_errors(&node.services.request_log, &mut exposition);
        clients::write(&process.client_metrics, process.clock.uptime(), &mut exposition);
        process::write(node.idle_share(), node.started, &mut exposition);
        if let Some(lost) = process.audit_log.lost_entries() {
            let about = "Entries that could not be written to the audit log.";
            exposition.single(
                "ottla_audit_log_lost_entries_total",
                exposition::Kind::Counter,
                about,
                lost,
            );
        }
        let about = "Metrics with omitted series because of ottla.metrics.max.partition.series or a size limit.";
        exposition.single(
            "ottla_metrics_truncated",
            exposition::Kind::Gauge,
            about,
            exposition.truncated,
        );
        exposition.into_text()
    });
    match written.await {
        Ok(text) => Response {
            kind: "text/plain; version=0.0.4; charset=utf-8",
            ..Response::text(200, text)
        },
        Err(_) => Response::text(500, "the metrics could not be collected\n"),
    }
}

fn write_expiries(node: &MonitoredNode, exposition: &mut Exposition) {
    let about = "Expiry time of a listener's certificate.";
    let mut family = exposition.family(
        "ottla_tls_certificate_expiry_timestamp_seconds",
        exposition::Kind::Gauge,
        about,
    );
    for (listener, expiry) in ottla_security::tls::stores(&node.services.metadata.config()).expiries() {
        family.is(&[("listener", &listener)], expiry);
    }
}
