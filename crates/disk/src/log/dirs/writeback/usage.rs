//! Counts what a saturated disk writes, and for whom.

use compact_str::CompactString;
use ottla_system::Instant;
use ottla_types::protocol::principal::Principal;
use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

/// The most entries of a `Tally`, and the most clients of a `Period`.
const MAX_COUNTED: usize = 1024;
const MAX_NAME_BYTES: usize = 200;
/// With three replicas and evenly spread leaders, a broker copies this many bytes for each byte of its own producers.
const COPIES_PER_PRODUCED_BYTE: u64 = 2;
/// The shares of a topic's followers, if a client has one. They get more than they need with three replicas, so that
/// they never fall behind their own producers.
pub(super) const FOLLOWER_SHARES: f64 = (COPIES_PER_PRODUCED_BYTE + 1) as f64;

/// Who appends to a log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Writer<'a> {
    Producer {
        principal: &'a Principal,
        client_id: &'a str,
        connection: SocketAddr,
    },
    /// A follower that commits wait for.
    Follower,
    /// A follower that has fallen out of the ISR, or that a reassignment is adding.
    CatchUp,
}

/// Identifies a client as quotas do.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Client {
    pub user: CompactString,
    pub id: CompactString,
}

impl Client {
    pub(super) fn new(principal: &Principal, client_id: &str) -> Client {
        let shortened = |name: &str| name[..name.floor_char_boundary(MAX_NAME_BYTES)].into();
        Client {
            user: shortened(&principal.name),
            id: shortened(client_id),
        }
    }
}

/// What an operator needs to know about a saturated disk.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Saturation {
    /// What this broker writes to the disk.
    pub bytes_per_second: u64,
    /// The client that writes the most, over all topics. `None` if the broker copies more from other brokers.
    pub client: Option<Client>,
    /// The share of that client, or of the copies, in all appended bytes.
    pub percent: u8,
    /// The topic that gets the most of those bytes.
    pub topic: Arc<str>,
}

/// Some seconds of a saturated disk.
pub struct Period {
    pub began: Instant,
    /// What the disk has written, and for how long it has worked.
    pub written_bytes: u64,
    pub busy: Duration,
    pub has_held_writers: bool,
    appended_bytes: u64,
    clients: BTreeMap<Client, ClientUsage>,
    /// The bytes of all kinds of followers, by topic.
    copies: Tally<Arc<str>>,
    /// The part of `copies` that is from `Writer::Follower`.
    followers: Tally<Arc<str>>,
}

#[derive(Default)]
struct ClientUsage {
    topics: Tally<Arc<str>>,
    connections: Tally<SocketAddr>,
}

impl Period {
    pub fn new(began: Instant) -> Period {
        Period {
            began,
            written_bytes: 0,
            busy: Duration::ZERO,
            has_held_writers: false,
            appended_bytes: 0,
            clients: BTreeMap::new(),
            copies: Tally::default(),
            followers: Tally::default(),
        }
    }

    pub fn count(&mut self, topic: &Arc<str>, writer: Writer<'_>, bytes: u64) {
        self.appended_bytes += bytes;
        match writer {
            Writer::Producer {
                principal,
                client_id,
                connection,
            } => {
                keep_largest(&mut self.clients, self.appended_bytes, |usage| usage.topics.total);
                let usage = self.clients.entry(Client::new(principal, client_id)).or_default();
                usage.topics.add(topic.clone(), bytes);
                usage.connections.add(connection, bytes);
            }
            Writer::Follower => {
                self.followers.add(topic.clone(), bytes);
                self.copies.add(topic.clone(), bytes);
            }
            Writer::CatchUp => self.copies.add(topic.clone(), bytes),
        }
    }

    /// How many times as much as its busiest connection a client has written. That is the number of its connections if
    /// all are equally busy, and about 1 if all but one are quiet.
    pub fn busy_connections(&self, client: &Client) -> f64 {
        match self.clients.get(client) {
            Some(ClientUsage { connections, .. }) => connections.total as f64 / connections.largest as f64,
            None => 1.0,
        }
    }

    /// How many shares the producers and the followers in the ISR have used together, but at least 1. The busiest of
    /// them shows how many bytes a share was worth.
    pub fn used_shares(&self) -> f64 {
        let of_client = self.clients.values().map(|usage| usage.topics.total).max();
        let bytes_per_share = (of_client.unwrap_or(0) as f64).max(self.followers.largest as f64 / FOLLOWER_SHARES);
        let produced = self.appended_bytes - self.copies.total;
        ((produced + self.followers.total) as f64 / bytes_per_share.max(1.0)).max(1.0)
    }

    /// `None` while the backlog shrinks. The client that caused it may then be allowed less than the others.
    pub fn summary(&self, now: Instant) -> Option<Saturation> {
        if self.appended_bytes < self.written_bytes / 5 * 4 {
            return None;
        }
        // A client that floods all brokers is also the cause of what this one copies from the others.
        let produced = self.appended_bytes - self.copies.total;
        let other_copies = self.copies.total - self.followers.total.min(COPIES_PER_PRODUCED_BYTE * produced);
        let (client, topics) = match self.clients.iter().max_by_key(|(_, usage)| usage.topics.total) {
            Some((client, usage)) if usage.topics.total >= other_copies => (Some(client.clone()), &usage.topics),
            _ => (None, &self.copies),
        };
        let (topic, _) = topics.bytes.iter().max_by_key(|(_, bytes)| **bytes)?;
        Some(Saturation {
            bytes_per_second: (self.written_bytes as f64 / (now - self.began).as_secs_f64()) as u64,
            client,
            percent: (topics.total * 100).div_ceil(self.appended_bytes) as u8,
            topic: topic.clone(),
        })
    }
}

/// Bytes by key. Keys with few bytes may be forgotten.
struct Tally<K> {
    bytes: BTreeMap<K, u64>,
    total: u64,
    largest: u64,
}

impl<K> Default for Tally<K> {
    fn default() -> Tally<K> {
        Tally {
            bytes: BTreeMap::new(),
            total: 0,
            largest: 0,
        }
    }
}

impl<K: Ord> Tally<K> {
    fn add(&mut self, key: K, bytes: u64) {
        keep_largest(&mut self.bytes, self.total, |bytes| *bytes);
        let of_key = self.bytes.entry(key).or_default();
        *of_key += bytes;
        self.total += bytes;
        self.largest = self.largest.max(*of_key);
    }
}

/// Makes room in a full map. At most half of its entries can have more than twice the average, and only those stay.
fn keep_largest<K: Ord, V>(map: &mut BTreeMap<K, V>, total: u64, bytes: impl Fn(&V) -> u64) {
    if map.len() >= MAX_COUNTED {
        map.retain(|_, value| bytes(value) > 2 * total / MAX_COUNTED as u64);
    }
}
