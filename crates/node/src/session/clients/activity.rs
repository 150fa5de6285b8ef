//! The traffic of one connection, and what its requests have revealed about its client.

use crate::session::clients::recent::HeapSize;
use crate::session::clients::{ClientName, Totals, age_ms, shortened};
use compact_str::CompactString;
use ottla_messages::describe_cluster_response::ClientConnection;
use ottla_system::Instant;
use ottla_system::locks::Mutex;
use std::net::IpAddr;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::time::Duration;

/// Produce and Fetch requests update the details at most this often, which keeps the lock off their path.
const SAMPLE_INTERVAL_MS: u64 = 1_000;
/// How many groups, transactional ids and topics are remembered for a client.
const MAX_NAMES: usize = 8;

/// The counters of one connection. Only its own task writes them.
pub struct Activity {
    opened: Instant,
    requests: Counter,
    bytes_in: Counter,
    bytes_out: Counter,
    /// These two are in milliseconds since `opened`.
    last_request_ms: AtomicU64,
    next_sample_ms: AtomicU64,
    client: Mutex<(ClientName, Details)>,
}

/// What is known about a client besides its name.
#[derive(Clone, Default)]
pub struct Details {
    /// Whether the client is another broker.
    pub is_node: bool,
    /// Name and version of the client library. Both are empty if the client has not sent them.
    pub software: [CompactString; 2],
    pub groups: LatestNames,
    pub transactional_ids: LatestNames,
    pub written_topics: LatestNames,
}

/// The most recently added names, without duplicates.
#[derive(Clone, Default)]
pub struct LatestNames(Vec<CompactString>);

/// A counter with a single writer, so an increment needs no atomic read-modify-write.
#[derive(Default)]
struct Counter(AtomicU64);

impl Activity {
    pub fn new(address: IpAddr) -> Activity {
        Activity {
            opened: Instant::now(),
            requests: Counter::default(),
            bytes_in: Counter::default(),
            bytes_out: Counter::default(),
            last_request_ms: AtomicU64::default(),
            next_sample_ms: AtomicU64::default(),
            client: Mutex::new((ClientName::new("", address, None), Details::default())),
        }
    }

    pub fn note_request(&self, bytes: usize, now: Instant) {
        self.requests.add(1);
        self.bytes_in.add(bytes);
        self.last_request_ms.store(age_ms(self.opened, now) as u64, Relaxed);
    }

    pub fn note_response(&self, bytes: usize) {
        self.bytes_out.add(bytes);
    }

    /// Returns true if the current Produce or Fetch request should update the details, and starts the next interval.
    pub fn take_sample(&self) -> bool {
        let now_ms = self.last_request_ms.load(Relaxed);
        let is_due = now_ms >= self.next_sample_ms.load(Relaxed);
        if is_due {
            self.next_sample_ms.store(now_ms + SAMPLE_INTERVAL_MS, Relaxed);
        }
        is_due
    }

    /// A proxy may send several client ids on one connection. All traffic then counts for the latest one.
    pub fn identify(&self, name: ClientName, update: impl FnOnce(&mut Details)) {
        let mut client = self.client.lock();
        client.0 = name;
        update(&mut client.1);
    }

    pub fn set_software(&self, name: &str, version: &str) {
        self.client.lock().1.software = [name, version].map(shortened);
    }

    pub fn name(&self) -> ClientName {
        self.client.lock().0.clone()
    }

    pub(super) fn has_requests(&self) -> bool {
        self.requests.get() > 0
    }

    pub(super) fn add_to(&self, totals: &mut Totals) {
        totals.requests += self.requests.get();
        totals.bytes_in += self.bytes_in.get();
        totals.bytes_out += self.bytes_out.get();
        totals.last_request = totals.last_request.max(Some(self.last_request()));
        totals.last_connect = totals.last_connect.max(Some(self.opened));
        totals.details.add(&self.client.lock().1);
    }

    pub(super) fn describe(&self, now: Instant) -> ClientConnection {
        ClientConnection {
            age_ms: age_ms(self.opened, now),
            idle_ms: age_ms(self.last_request(), now),
        }
    }

    fn last_request(&self) -> Instant {
        self.opened + Duration::from_millis(self.last_request_ms.load(Relaxed))
    }
}

impl Details {
    fn add(&mut self, newer: &Details) {
        self.is_node |= newer.is_node;
        if !newer.software[0].is_empty() {
            self.software.clone_from(&newer.software);
        }
        self.groups.extend(&newer.groups.0);
        self.transactional_ids.extend(&newer.transactional_ids.0);
        self.written_topics.extend(&newer.written_topics.0);
    }
}

impl HeapSize for Details {
    fn heap_size(&self) -> usize {
        let lists = [&self.groups, &self.transactional_ids, &self.written_topics].map(|names| names.0.heap_size());
        lists
            .into_iter()
            .chain(self.software.iter().map(HeapSize::heap_size))
            .sum()
    }
}

impl LatestNames {
    pub fn extend(&mut self, names: impl IntoIterator<Item = impl AsRef<str>>) {
        for name in names {
            let name = shortened(name.as_ref());
            if !self.0.contains(&name) {
                if self.0.len() == MAX_NAMES {
                    self.0.remove(0);
                }
                self.0.push(name);
            }
        }
    }
}

impl From<LatestNames> for Vec<CompactString> {
    fn from(names: LatestNames) -> Self {
        names.0
    }
}

impl Counter {
    fn add(&self, amount: usize) {
        self.0.store(self.get() + amount as u64, Relaxed);
    }

    fn get(&self) -> u64 {
        self.0.load(Relaxed)
    }
}
