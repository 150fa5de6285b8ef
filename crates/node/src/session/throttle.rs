//! Client quotas, as in Kafka (KIP-13, KIP-124, KIP-599). A client beyond its quota gets its response at once, with a
//! throttle time. This broker does not read its connection for that time.
//!
//! Each quota is measured as a rate over the last `quota.window.num` windows. Clients that match the same quota entry
//! may share one rate. The arithmetic is in `ottla_decisions::quota`; this file connects it to requests.
//!
//! A client without a quota is not measured at all.

use crate::quorum::observer::Published;
use crate::session::clients::event;
use crate::session::context::Context;
use compact_str::CompactString;
use ottla_config::{BrokerConfig, registry};
use ottla_decisions::auth::resource::{Operation, Resource};
use ottla_decisions::controller::{Permits, Refusal};
use ottla_decisions::quota::Windows;
use ottla_decisions::quota::bucket::Bucket;
use ottla_decisions::quota::clients::{Meter, Quota, Use, Used, of_address, quota};
use ottla_decisions::quota::samples::Samples;
use ottla_messages::Message;
use ottla_messages::describe_cluster_response::{ClientEvent, ExceededQuota, QuotaEntityPart};
use ottla_messages::fetch_request::FetchRequest;
use ottla_messages::produce_request::ProduceRequest;
use ottla_messages::share_fetch_request::ShareFetchRequest;
use ottla_system::Instant;
use ottla_system::locks::Mutex;
use ottla_types::ErrorCode;
use ottla_types::clock::{SharedClock, Uptime, milliseconds};
use ottla_types::protocol::client_event::ClientEventKind;
use std::net::IpAddr;
use std::pin::{Pin, pin};
use std::sync::Arc;
use std::sync::atomic::{AtomicI64, Ordering};
use std::time::Duration;

/// Delays of connections are rounded up to a multiple of this, because Kafka checks delayed connections at this
/// interval.
const STEP_MS: i64 = 500;

/// Resource usage of the clients of this node.
pub struct Usage {
    /// Bytes that clients produce.
    produced: Mutex<Meter<Used>>,
    /// Bytes that consumers fetch.
    fetched: Mutex<Meter<Used>>,
    /// Time spent on requests, in percent of a thread.
    worked: Mutex<Meter<Used>>,
    /// Partitions that clients create or delete (KIP-599).
    changed: Mutex<Meter<Bucket>>,
    /// New connections of each address (KIP-612).
    connected: Mutex<Meter<Used>>,
    /// Time spent on requests that are exempt from quotas, in percent of a thread.
    exempt: Mutex<Samples>,
    /// Time window over which metrics are averaged.
    metric_windows: Windows,
    /// Maximum delay for request time and for the rate of connections.
    max_ms: i64,
    inter_broker_listener: String,
    /// The metadata, which contains the quotas.
    published: Arc<Published>,
    clock: SharedClock,
}

/// Usage that counts towards one quota, for metrics.
pub struct Seen {
    /// Kafka's name of the quota: Produce, Fetch or Request.
    pub resource: &'static str,
    pub user: Option<CompactString>,
    pub client_id: Option<CompactString>,
    pub per_second: f64,
    /// Average throttle time in milliseconds, or NaN if there was none.
    pub pause: f64,
}

impl Usage {
    pub fn new(config: &BrokerConfig, published: Arc<Published>, clock: SharedClock) -> Usage {
        let windows = Windows::new(config.quota_window_num(), config.quota_window_size_seconds());
        let values = config.values();
        let of_controller = Windows::new(
            values.int("controller.quota.window.num"),
            values.int("controller.quota.window.size.seconds"),
        );
        Usage {
            produced: Mutex::new(Meter::new(windows)),
            fetched: Mutex::new(Meter::new(windows)),
            worked: Mutex::new(Meter::new(windows)),
            changed: Mutex::new(Meter::new(of_controller)),
            connected: Mutex::new(Meter::new(windows)),
            exempt: Mutex::default(),
            metric_windows: Windows {
                count: usize::try_from(values.int("metrics.num.samples")).unwrap_or(1),
                length_ms: values.long("metrics.sample.window.ms"),
            },
            max_ms: windows.length_ms,
            inter_broker_listener: config.inter_broker_listener.clone(),
            published,
            clock,
        }
    }

    /// Usage of the quotas for bytes and for request time.
    pub fn seen(&self, now: Uptime) -> Vec<Seen> {
        let meters = [
            ("Produce", &self.produced),
            ("Fetch", &self.fetched),
            ("Request", &self.worked),
        ];
        let of = |(resource, meter): (&'static str, &Mutex<Meter<Used>>)| {
            let seen = meter.lock().seen(self.metric_windows, now).into_iter();
            seen.map(move |recent| Seen {
                resource,
                user: recent.sharers.user,
                client_id: recent.sharers.client_id,
                per_second: recent.per_second,
                pause: recent.pause_ms,
            })
        };
        meters.into_iter().flat_map(of).collect()
    }

    /// Percentage of a thread's time spent on requests that are exempt from quotas.
    pub fn exempt(&self, now: Uptime) -> f64 {
        self.exempt.lock().per_second(self.metric_windows, now)
    }

    /// Counts a new connection. If its address has exceeded its rate, returns how long to hold the connection before it
    /// is closed.
    pub fn too_often(&self, address: IpAddr) -> Option<Duration> {
        let quota = of_address(&self.published.image(), address.to_canonical())?;
        let usage = &self.connected;
        let now = self.clock.uptime();
        let pause = usage.lock().note(&quota, 1.0, now);
        if pause == 0 {
            return None;
        }
        // The connection is refused, so it must not count towards the rate.
        usage.lock().note(&quota, -1.0, now);
        let steps = (pause.min(self.max_ms) + STEP_MS - 1) / STEP_MS;
        Some(milliseconds(steps * STEP_MS))
    }
}

impl Context {
    /// The quota that applies to this user and client id; `None` if there is no limit.
    fn quota(&self, what: Use) -> Option<Quota> {
        let client_id = self.client_id.as_deref().unwrap_or_default();
        quota(
            &self.usage.published.image(),
            what,
            &self.peer.principal.name,
            client_id,
        )
        // Like a follower, the schema registry of a broker has no client quota.
        .filter(|_| !self.is_of_registry())
    }

    fn is_of_registry(&self) -> bool {
        self.client_id.as_deref() == Some(registry::CLIENT_ID)
            && *self.peer.listener == self.usage.inter_broker_listener
            && self.would_allow(Operation::ClusterAction, Resource::Cluster)
    }

    /// Mutes the connection after the current response, and returns the throttle time in milliseconds.
    fn mute(&self, pause_ms: i64) -> i32 {
        let pause_ms = i32::try_from(pause_ms).unwrap_or(i32::MAX);
        self.peer.mute(pause_ms);
        pause_ms
    }

    /// Counts bytes that the client has produced, and returns its throttle time in milliseconds.
    pub fn produced(&self, bytes: usize) -> i32 {
        let Some(quota) = self.quota(Use::Produce) else {
            return 0;
        };
        let usage = &self.usage.produced;
        let now = self.usage.clock.uptime();
        let pause = usage.lock().note(&quota, bytes as f64, now);
        self.mute(pause)
    }

    /// Fetch quota of this consumer.
    pub fn of_consumer(&self) -> Option<Quota> {
        self.quota(Use::Fetch)
    }

    /// Counts a response with this many bytes of records and this many partitions, and returns the consumer's throttle
    /// time in milliseconds. `for_time_ms` is its throttle time for the request quota. If either is above zero, the
    /// consumer gets no records now, so the bytes are not counted.
    pub fn fetched(&self, quota: &Quota, records: usize, partitions: usize, for_time_ms: i32) -> i32 {
        /// Approximate size of the entry for a partition without its records. As in Kafka, it counts towards the quota.
        const WITHOUT_RECORDS: usize = 64;
        // The entries must not make a response so large that it is throttled forever.
        let room = (self.max_fetch_bytes(quota) as usize).saturating_sub(records);
        let bytes = records + room.min(WITHOUT_RECORDS * partitions);
        let usage = &self.usage.fetched;
        let now = self.usage.clock.uptime();
        let pause = usage.lock().note(quota, bytes as f64, now);
        if pause > 0 || for_time_ms > 0 {
            usage.lock().note(quota, -(bytes as f64), now);
        }
        self.mute(pause)
    }

    /// Reads for a consumer, and returns the throttle time that its request quota would require for that, in
    /// milliseconds. The time itself is counted later, by `timed`.
    pub async fn reading<T>(&self, reading: impl Future<Output = T>) -> (T, i32) {
        let Some(quota) = self.quota(Use::Request) else {
            return (reading.await, 0);
        };
        let (read, took) = measured(reading).await;
        let pause = self.note_time(&quota, percent(took));
        self.note_time(&quota, -percent(took));
        (read, pause)
    }

    /// Maximum number of bytes for one response. More would exceed the quota each time and never be sent.
    pub fn max_fetch_bytes(&self, quota: &Quota) -> u32 {
        self.usage.fetched.lock().max_at_once(quota) as u32
    }

    /// Handles a request, counts the time that it took, and returns the throttle time for it in milliseconds.
    ///
    /// All APIs share one copy of this function, so `handler` has to store its response elsewhere.
    pub async fn timed(&self, handler: Pin<&mut (dyn Future<Output = ()> + Send)>) -> i32 {
        // Requests between nodes are not throttled.
        let quota = if self.peer.controller {
            None
        } else {
            self.quota(Use::Request)
        };
        let pause = if quota.is_none() && !self.report.is_timed() {
            handler.await;
            0
        } else {
            let ((), took) = measured(handler).await;
            self.report.note_work(took);
            quota.map_or(0, |quota| self.worked(&quota, took))
        };
        self.note_pause(pause);
        self.mute(pause.into())
    }

    /// Counts the time that a request took, and returns the throttle time for it in milliseconds.
    fn worked(&self, quota: &Quota, took: Duration) -> i32 {
        if self.peer.was_exempt() {
            let usage = &self.usage;
            let now = self.usage.clock.uptime();
            usage.exempt.lock().note(percent(took), usage.metric_windows, now);
            return 0;
        }
        self.note_time(quota, percent(took))
    }

    /// Adds request time to the quota, or takes it back if it is negative. Returns the throttle time in milliseconds.
    fn note_time(&self, quota: &Quota, percent: f64) -> i32 {
        let usage = &self.usage;
        let now = self.usage.clock.uptime();
        usage.worked.lock().note(quota, percent, now).min(usage.max_ms) as i32
    }

    /// Adds the throttle time to the metrics. If two quotas are exceeded, only the one with the longer time is counted,
    /// as in Kafka.
    fn note_pause(&self, for_time_ms: i32) {
        let for_bytes_ms = self.peer.muted_ms();
        let usage = &self.usage;
        let (what, meter) = match self.prefix.key {
            _ if for_bytes_ms.max(for_time_ms) == 0 => return,
            _ if for_time_ms >= for_bytes_ms => (Use::Request, &usage.worked),
            ProduceRequest::KEY => (Use::Produce, &usage.produced),
            FetchRequest::KEY | ShareFetchRequest::KEY => (Use::Fetch, &usage.fetched),
            _ => return,
        };
        if let Some(quota) = self.quota(what) {
            let pause_ms = for_bytes_ms.max(for_time_ms);
            let now = usage.clock.uptime();
            meter.lock().note_pause(&quota, pause_ms, usage.metric_windows, now);
            self.record_throttling(what, &quota, pause_ms);
        }
    }

    fn record_throttling(&self, what: Use, quota: &Quota, pause_ms: i32) {
        let parts = quota.entity.0.iter().cloned();
        let exceeded = ExceededQuota {
            key: what.key().into(),
            limit: quota.limit,
            throttled_ms: pause_ms.into(),
            entity: Vec::from_iter(parts.map(|(entity_type, entity_name)| QuotaEntityPart {
                entity_type,
                entity_name,
            })),
        };
        self.record_event(ClientEvent {
            quota: Some(exceeded),
            ..event(ClientEventKind::Throttled, "")
        });
    }

    /// The client's quota for changes through this controller (KIP-599). From version `strict_since` of a request on,
    /// changes beyond the quota are refused. With older versions they are made, and the client is delayed afterwards.
    pub fn permits(&self, strict_since: i16) -> MutationQuota {
        MutationQuota {
            usage: self.usage.clone(),
            quota: self.quota(Use::Mutation),
            strict: self.prefix.version >= strict_since,
            pause_ms: AtomicI64::new(0),
        }
    }

    /// Delays the client for the changes that it made, and returns for how long.
    pub fn spent(&self, spending: &MutationQuota) -> i32 {
        let pause_ms = self.mute(spending.pause_ms.load(Ordering::Relaxed));
        if let Some(quota) = spending.quota.as_ref().filter(|_| pause_ms > 0) {
            self.record_throttling(Use::Mutation, quota, pause_ms);
        }
        pause_ms
    }
}

/// Converts a duration to percent of a thread's time in one second.
fn percent(took: Duration) -> f64 {
    took.as_secs_f64() * 100.0
}

/// Runs a future, and measures the time that it worked, without the time that it waited.
async fn measured<T>(working: impl Future<Output = T>) -> (T, Duration) {
    let mut working = pin!(working);
    let mut took = Duration::ZERO;
    let done = std::future::poll_fn(|task| {
        let began = Instant::now();
        let polled = working.as_mut().poll(task);
        took += began.elapsed();
        polled
    });
    let done = done.await;
    (done, took)
}

/// The controller mutation quota for one request (KIP-599).
pub struct MutationQuota {
    usage: Arc<Usage>,
    quota: Option<Quota>,
    /// Whether changes beyond the quota are refused. Otherwise they are made, and the client is throttled afterwards.
    strict: bool,
    /// The longest throttle time that a change of this request has caused.
    pause_ms: AtomicI64,
}

impl Permits for MutationQuota {
    fn take(&self, partitions: usize) -> Result<(), Refusal> {
        let Some(quota) = &self.quota else { return Ok(()) };
        let usage = &self.usage.changed;
        let now = self.usage.clock.uptime();
        let pause = usage.lock().take(quota, partitions as f64, !self.strict, now);
        self.pause_ms.fetch_max(pause, Ordering::Relaxed);
        if self.strict && pause > 0 {
            Err(Refusal::bare(ErrorCode::ThrottlingQuotaExceeded))
        } else {
            Ok(())
        }
    }
}
