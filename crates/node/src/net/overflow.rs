//! Connections that the listener between brokers accepts beyond its limits, so that clients cannot keep brokers out.
//!
//! Only the first request after the login tells a broker from a client. A broker is served, and keeps its slot here. A
//! client gets no response until there is room within the limits. If the overflow is full, a new connection replaces
//! one that is not a broker's. So the kernel's queue keeps moving, however many clients are in it.

use ottla_system::Instant;
use ottla_system::locks::Mutex;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::Notify;

/// How long a connection is safe from being replaced before its first byte. Brokers send that at once.
const FIRST_BYTE: Duration = Duration::from_millis(20);
/// The same for the TLS handshake, the login and the first request.
pub const FIRST_REQUEST: Duration = Duration::from_secs(1);

/// How the client ids begin with which Ottla's and Kafka's brokers connect to each other.
const BROKER_CLIENT_IDS: [&str; 3] = ["broker-", "AddPartitionsManager", "Persister"];

/// The connections beyond the limits.
#[derive(Default)]
pub struct Overflow {
    /// The keys grow in the order of arrival.
    entries: Mutex<BTreeMap<u64, Entry>>,
    /// Notified when a slot is dropped.
    left: Notify,
}

struct Entry {
    /// From when on a new connection may replace this one; `None` for a broker.
    safe_until: Option<Instant>,
    leave: Arc<Notify>,
}

/// The slot of one connection in the overflow.
pub struct OverflowSlot {
    overflow: Arc<Overflow>,
    key: u64,
    leave: Arc<Notify>,
}

impl Overflow {
    /// Adds a connection. Returns `None` if there are `capacity` already, and none of them may be replaced yet.
    pub async fn enter(self: &Arc<Self>, capacity: usize) -> Option<OverflowSlot> {
        loop {
            let left = self.left.notified();
            let now = Instant::now();
            {
                let mut entries = self.entries.lock();
                if entries.len() < capacity {
                    let key = entries.last_key_value().map_or(0, |(last, _)| last + 1);
                    let safe_until = Some(now + FIRST_BYTE);
                    let leave = Arc::new(Notify::new());
                    let slot = OverflowSlot {
                        overflow: self.clone(),
                        key,
                        leave: leave.clone(),
                    };
                    entries.insert(key, Entry { safe_until, leave });
                    return Some(slot);
                }
                let may_go = |entry: &&Entry| entry.safe_until.is_some_and(|until| until <= now);
                entries.values().find(may_go)?.leave.notify_one();
            }
            left.await;
        }
    }
}

impl OverflowSlot {
    /// Keeps new connections from replacing this one for this time, or with `None` for good.
    pub fn keep_for(&self, time: Option<Duration>) {
        if let Some(entry) = self.overflow.entries.lock().get_mut(&self.key) {
            entry.safe_until = time.map(|time| Instant::now() + time);
        }
    }

    /// Resolves if the connection has to close. The listener waits for that.
    pub async fn taken_back(&self) {
        self.leave.notified().await;
    }
}

impl Drop for OverflowSlot {
    fn drop(&mut self) {
        self.overflow.entries.lock().remove(&self.key);
        self.overflow.left.notify_waiters();
    }
}

/// Whether a request has the client id of a broker.
pub fn claims_to_be_broker(frame: &[u8]) -> bool {
    // The API key, the version, the correlation id and the length of the client id come first.
    let client_id = frame.get(10..).unwrap_or_default();
    BROKER_CLIENT_IDS
        .iter()
        .any(|start| client_id.starts_with(start.as_bytes()))
}
