//! Limits for connections: `max.connections` and `max.connection.creation.rate` for the node and each listener, and
//! `max.connections.per.ip` with its overrides.
//!
//! At `max.connections`, no connection is accepted until another one closes. Only the listener between brokers may
//! exceed this limit, up to the system's limit of open files. To make room again, the connections on other listeners
//! that were idle for longest are closed.
//!
//! Clients may use the listener between brokers, too, and fill it. It then goes on accepting into `overflow.rs`.

use crate::net::connection_rate::{ConnectionRate, Window};
use crate::net::overflow::{Overflow, OverflowSlot};
use crate::session::peer::ListenerCounts;
use ottla_config::BrokerConfig;
use ottla_config::value::Value;
use ottla_system::Instant;
use ottla_system::locks::{Mutex, MutexGuard};
use std::collections::HashMap;
use std::hash::Hash;
use std::net::IpAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;
use tokio::net::lookup_host;
use tokio::sync::Notify;
use tokio::time::{sleep, timeout};
use tracing::{info, warn};

/// Kafka's default for `max.connection.creation.rate`, which means no limit.
const UNLIMITED: usize = i32::MAX as usize;

/// Time limit for authentication while more than half of the connections of the node or the listener are in use.
const HURRY: Duration = Duration::from_secs(5);

/// Maximum size of the overflow. Each other broker needs about four connections.
const MAX_OVERFLOW: usize = 512;
/// How often a full listener checks whether the overflow has room.
const OVERFLOW_CHECK: Duration = Duration::from_millis(20);
/// Minimum time between two warnings about a full listener.
const WARNING_INTERVAL: Duration = Duration::from_secs(60);

/// How a new connection was let in.
pub enum Admission {
    Within(ConnectionSlot),
    Over(OverflowSlot),
}

/// Counts and limits connections. The listeners of a broker share one instance, and those of a controller share
/// another.
pub struct Quotas {
    began: Instant,
    state: Mutex<State>,
    /// Notified when a connection closes or the limits change.
    changed: Notify,
    overflow: Arc<Overflow>,
}

/// The current connections, counted in each way for which there is a limit.
#[derive(Default)]
struct State {
    limits: Arc<Limits>,
    total: usize,
    by_listener: HashMap<Arc<str>, usize>,
    by_address: HashMap<IpAddr, usize>,
    /// Open connections, without those that were told to close.
    connections: HashMap<u64, Arc<OpenConnection>>,
    /// The key that the latest connection got in `connections`.
    next_id: u64,
    /// Connections that were told to close and are still counted.
    leaving: usize,
    /// The rate of new connections on all listeners except the protected one.
    pace: ConnectionRate,
    pace_by_listener: HashMap<Arc<str>, ConnectionRate>,
    /// See `ListenerCounts::over_limit`.
    over_limit: HashMap<Arc<str>, u64>,
    warned_at: Option<Instant>,
}

/// Limits from the configuration.
#[derive(Clone)]
pub struct Limits {
    /// Maximum number of connections, except that the listener between brokers may exceed it.
    all: usize,
    /// Maximum number of connections including those of the listener between brokers.
    max: usize,
    /// Maximum number of connections in the overflow, in addition to `max`.
    overflow: usize,
    by_listener: HashMap<Arc<str>, usize>,
    /// New connections per second.
    rate: usize,
    rate_by_listener: HashMap<Arc<str>, usize>,
    window: Window,
    /// `max.connections.per.ip`, for addresses that have no entry in `by_address`.
    default_per_address: usize,
    /// `max.connections.per.ip.overrides`, with the host names resolved.
    by_address: HashMap<IpAddr, usize>,
    /// The listener between brokers, whose connections are never closed to make room. `None` if it is the only
    /// listener.
    protected: Option<Arc<str>>,
}

impl Default for Limits {
    fn default() -> Limits {
        Limits {
            all: usize::MAX,
            max: usize::MAX,
            overflow: 0,
            by_listener: HashMap::new(),
            rate: usize::MAX,
            rate_by_listener: HashMap::new(),
            window: Window::default(),
            default_per_address: usize::MAX,
            by_address: HashMap::new(),
            protected: None,
        }
    }
}

/// An open connection, which may have to close if there are too many.
pub struct OpenConnection {
    /// The name is compared each time, because the protected listener may change with the configuration.
    listener: Arc<str>,
    /// Time of the last request, in nanoseconds since `Quotas::began`.
    last_used: AtomicU64,
    /// Notified to make the connection close.
    leave: Notify,
}

impl Limits {
    /// Reads the limits from the configuration. This may wait for DNS, because overrides can name hosts.
    pub async fn of(config: &BrokerConfig) -> Limits {
        let count = |limit: i32| usize::try_from(limit).unwrap_or(0);
        let mut by_address = HashMap::new();
        for (host, max) in config.max_connections_per_ip_overrides() {
            // A host name that cannot be resolved now has no override.
            let addresses = lookup_host((host.as_str(), 0)).await.into_iter().flatten();
            by_address.extend(addresses.map(|address| (address.ip(), count(max))));
        }
        let of_listener = |name: &str, key: &str| match config.listener_value(name, key) {
            Ok(Value::Int(max)) => count(max),
            _ => usize::MAX,
        };
        let names = || {
            config
                .listeners
                .iter()
                .map(|endpoint| Arc::from(endpoint.listener.as_str()))
        };
        let by_listener = |key: &str| {
            names()
                .map(|name: Arc<str>| (name.clone(), of_listener(&name, key)))
                .collect()
        };
        let has_several = config.broker_listeners().count() > 1;
        let step = Duration::from_secs(u64::try_from(config.quota_window_size_seconds()).unwrap_or(0));
        Limits {
            all: count(config.max_connections()),
            max: usize::MAX,
            overflow: 0,
            by_listener: by_listener("max.connections"),
            rate: count(config.max_connection_creation_rate()),
            rate_by_listener: by_listener("max.connection.creation.rate"),
            window: Window {
                whole: step.saturating_mul(u32::try_from(config.quota_window_num() - 1).unwrap_or(0)),
                step,
            },
            default_per_address: count(config.max_connections_per_ip()),
            by_address,
            protected: names().find(|name| has_several && **name == *config.inter_broker_listener),
        }
    }

    /// Applies the system's limit of `max` connections in total. With more, there would be no file descriptors left
    /// for logs.
    pub fn within(self, max: usize) -> Limits {
        // Reserve some connections for other brokers, so that they need not wait until a client's connection is closed.
        let kept = self.protected.as_ref().map_or(0, |_| max / 8);
        let all = self.all.min(max - kept);
        Limits { all, max, ..self }
    }

    /// Like `within`, but a part of `max` is set aside for the overflow.
    pub fn with_overflow_within(self, max: usize) -> Limits {
        let overflow = (max / 8).min(MAX_OVERFLOW);
        Limits { overflow, ..self }.within(max - overflow)
    }
}

impl State {
    /// Whether this is the listener between brokers. It is exempt from the node's limits for the number and the rate of
    /// connections, so that clients cannot keep replication out.
    fn protects(&self, listener: &Arc<str>) -> bool {
        self.limits.protected.as_ref() == Some(listener)
    }

    /// Number of connections of a listener, and its maximum.
    fn of_listener(&self, listener: &Arc<str>) -> (usize, usize) {
        let held = self.by_listener.get(listener).copied().unwrap_or(0);
        let max = self.limits.by_listener.get(listener).copied().unwrap_or(usize::MAX);
        (held, max)
    }

    /// Whether one more connection fits within the limits of its listener and of the node. The limit for its address is
    /// checked separately.
    fn has_room(&self, listener: &Arc<str>) -> bool {
        let (held, max) = self.of_listener(listener);
        let all = if self.protects(listener) {
            self.limits.max
        } else {
            self.limits.all
        };
        held < max && self.total < all
    }

    /// Whether this address may have one more connection. A refusal is logged.
    fn admits(&self, address: IpAddr) -> bool {
        let own = self.limits.by_address.get(&address);
        let allowed = own.copied().unwrap_or(self.limits.default_per_address);
        let held = self.by_address.get(&address).copied().unwrap_or(0);
        if held >= allowed {
            warn!(%address, "too many connections: {held}, the limit is {allowed}");
        }
        held < allowed
    }

    /// Counts a connection for which there is no room.
    fn note_over_limit(&mut self, listener: &Arc<str>) {
        *self.over_limit.entry(listener.clone()).or_default() += 1;
        if self.warned_at.is_none_or(|at| at.elapsed() >= WARNING_INTERVAL) {
            self.warned_at = Some(Instant::now());
            warn!(
                "Listener {listener} has reached the connection limit with {} connections, so new clients have to \
                 wait. Close idle clients, or raise max.connections or the open file limit (ulimit -n), which allows \
                 {} connections.",
                self.of_listener(listener).0,
                self.limits.max
            );
        }
    }

    /// Whether more than half of the connections that this listener may have are in use.
    fn fills(&self, listener: &Arc<str>) -> bool {
        let (held, max) = self.of_listener(listener);
        held > max / 2 || self.total > self.limits.all / 2
    }

    /// How long a connection that arrives `now` has to wait because of the limits on new connections per second.
    fn pause(&mut self, listener: &Arc<str>, now: Duration) -> Duration {
        let limits = self.limits.clone();
        let mut pause = Duration::ZERO;
        if limits.rate < UNLIMITED && !self.protects(listener) {
            pause = self.pace.pause(limits.rate, limits.window, now);
        }
        let rate = limits.rate_by_listener.get(listener).copied().unwrap_or(UNLIMITED);
        if rate < UNLIMITED {
            let pace = self.pace_by_listener.entry(listener.clone()).or_default();
            pause = pause.max(pace.pause(rate, limits.window, now));
        }
        pause
    }
}

impl Quotas {
    pub fn new(limits: Arc<Limits>) -> Arc<Quotas> {
        let state = State {
            limits,
            ..State::default()
        };
        Arc::new(Quotas {
            began: Instant::now(),
            state: Mutex::new(state),
            changed: Notify::new(),
            overflow: Arc::default(),
        })
    }

    /// How many connections each listener has.
    pub fn by_listener(&self) -> Vec<ListenerCounts> {
        let state = self.lock();
        let counts = state.over_limit.iter().map(|(listener, over_limit)| ListenerCounts {
            listener: listener.clone(),
            open: state.of_listener(listener).0,
            over_limit: *over_limit,
        });
        counts.collect()
    }

    /// Makes a listener appear in the metrics.
    pub fn add_listener(&self, listener: Arc<str>) {
        self.lock().over_limit.entry(listener).or_default();
    }

    /// Applies new limits, and closes connections beyond them.
    pub fn limit(&self, limits: Arc<Limits>) {
        let mut state = self.lock();
        state.limits = limits;
        state.close_idle_connections();
        drop(state);
        self.changed.notify_waiters();
    }

    /// Maximum number of connections at which a listener still holds a refused one open for a while. It is a sixteenth
    /// of the system's limit, so that refused connections cannot use up the file descriptors.
    pub fn beside(&self) -> usize {
        self.lock().limits.max / 16
    }

    /// Waits until there is room for a new connection, which may be in the overflow if it `may_be_broker`. Returns
    /// `None` if this address has too many.
    pub async fn admit(
        self: &Arc<Quotas>,
        listener: &Arc<str>,
        address: IpAddr,
        may_be_broker: impl Fn() -> bool,
    ) -> Option<Admission> {
        let pause = self.lock().pause(listener, self.began.elapsed());
        if !pause.is_zero() {
            sleep(pause).await;
        }
        if let Some(place) = self.place_now(listener, address) {
            return place.map(Admission::Within);
        }
        self.lock().note_over_limit(listener);
        loop {
            if may_be_broker() {
                let capacity = self.lock().limits.overflow;
                self.lock().admits(address).then_some(())?;
                if let Some(slot) = self.overflow.enter(capacity).await {
                    return Some(Admission::Over(slot));
                }
            }
            if let Ok(place) = timeout(OVERFLOW_CHECK, self.place(listener, address)).await {
                return place.map(Admission::Within);
            }
        }
    }

    /// Waits until there is room within the limits. Returns `None` if this address has too many connections.
    pub async fn place(self: &Arc<Quotas>, listener: &Arc<str>, address: IpAddr) -> Option<ConnectionSlot> {
        loop {
            // Created before the check, so that a connection that closes in between is not missed.
            let changed = self.changed.notified();
            if let Some(place) = self.place_now(listener, address) {
                return place;
            }
            changed.await;
        }
    }

    /// Tries to add a connection without waiting. Returns `None` if there is no room, and `Some(None)` if this address
    /// has too many.
    fn place_now(self: &Arc<Quotas>, listener: &Arc<str>, address: IpAddr) -> Option<Option<ConnectionSlot>> {
        let mut state = self.lock();
        if !state.has_room(listener) {
            return None;
        }
        if !state.admits(address) {
            return Some(None);
        }
        state.total += 1;
        *state.by_address.entry(address).or_insert(0) += 1;
        *state.by_listener.entry(listener.clone()).or_insert(0) += 1;
        state.close_idle_connections();
        let connection = Arc::new(OpenConnection {
            listener: listener.clone(),
            last_used: AtomicU64::new(self.nanos_at(Instant::now())),
            leave: Notify::new(),
        });
        state.next_id += 1;
        let number = state.next_id;
        state.connections.insert(number, connection.clone());
        drop(state);
        Some(Some(ConnectionSlot {
            quotas: self.clone(),
            address,
            number,
            connection,
        }))
    }

    /// Nanoseconds since `began`, the unit of `OpenConnection::last_used`.
    fn nanos_at(&self, time: Instant) -> u64 {
        u64::try_from(time.duration_since(self.began).as_nanos()).unwrap_or(u64::MAX)
    }

    fn lock(&self) -> MutexGuard<'_, State> {
        self.state.lock()
    }
}

impl State {
    /// If there are more connections than `max.connections`, closes those that were idle for longest.
    fn close_idle_connections(&mut self) {
        let stay = self.total - self.leaving;
        let excess = stay.saturating_sub(self.limits.all);
        if excess == 0 {
            return;
        }
        let may_go = self
            .connections
            .iter()
            .filter(|(_, connection)| !self.protects(&connection.listener));
        let mut may_go: Vec<(u64, u64)> = may_go
            .map(|(number, connection)| (connection.last_used.load(Ordering::Relaxed), *number))
            .collect();
        let excess = excess.min(may_go.len());
        if excess == 0 {
            return;
        }
        may_go.select_nth_unstable(excess - 1);
        for (_, number) in may_go.into_iter().take(excess) {
            if let Some(connection) = self.connections.remove(&number) {
                self.leaving += 1;
                connection.leave.notify_one();
            }
        }
        info!("more than max.connections: closing the {excess} that have been idle longest");
    }
}

/// The slot that a connection occupies within the limits. Dropping it makes room for another connection.
pub struct ConnectionSlot {
    quotas: Arc<Quotas>,
    address: IpAddr,
    /// The key of this connection in `State::connections`.
    number: u64,
    connection: Arc<OpenConnection>,
}

impl Admission {
    /// Records that a request has arrived. Connections that were idle for longest are closed first.
    pub fn used(&self, now: Instant) {
        if let Admission::Within(slot) = self {
            slot.connection
                .last_used
                .store(slot.quotas.nanos_at(now), Ordering::Relaxed);
        }
    }

    /// Time limit for authentication; shorter than `usually` if many connections are in use, so that strangers do not
    /// keep others out.
    pub fn timeout(&self, usually: Duration) -> Duration {
        match self {
            Admission::Within(slot) if !slot.quotas.lock().fills(&slot.connection.listener) => usually,
            _ => usually.min(HURRY),
        }
    }

    /// Resolves if the connection has to close to make room for others.
    pub async fn taken_back(&self) {
        match self {
            Admission::Within(slot) => slot.connection.leave.notified().await,
            Admission::Over(slot) => slot.taken_back().await,
        }
    }
}

impl Drop for ConnectionSlot {
    fn drop(&mut self) {
        let mut state = self.quotas.lock();
        state.total -= 1;
        one_less(&mut state.by_address, &self.address);
        one_less(&mut state.by_listener, &self.connection.listener);
        // The entry is already gone if the connection was closed to make room.
        if state.connections.remove(&self.number).is_none() {
            state.leaving -= 1;
        }
        drop(state);
        self.quotas.changed.notify_waiters();
    }
}

/// Decrements a count, and removes it at zero so that the map does not grow with every address ever seen.
fn one_less<K: Hash + Eq>(counts: &mut HashMap<K, usize>, key: &K) {
    if let Some(count) = counts.get_mut(key) {
        *count -= 1;
        if *count == 0 {
            counts.remove(key);
        }
    }
}
