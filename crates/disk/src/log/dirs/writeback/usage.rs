//! Counts what a saturated disk writes, and for whom.

use ottla_system::Instant;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

/// Further topics and clients of a period are not counted. Those who write most are rarely the last to appear.
const MAX_COUNTED: usize = 1024;
const MAX_CLIENT_ID_CHARS: usize = 200;

/// Who appends to a log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Writer<'a> {
    Producer {
        client_id: &'a str,
    },
    /// A follower that commits wait for.
    Follower,
    /// A follower that is behind, or that a reassignment adds.
    CatchUp,
}

/// What an operator needs to know about a saturated disk.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Saturation {
    pub bytes_per_second: u64,
    /// The topic that gets most bytes, and its share of all in percent.
    pub topic: Arc<str>,
    pub percent: u8,
    /// The producer that writes most to that topic. `None` if this broker only copies it from others.
    pub client_id: Option<String>,
}

/// Some seconds of a saturated disk.
pub struct Period {
    pub began: Instant,
    /// What the disk has written, and for how long it has worked.
    pub bytes: u64,
    pub busy: Duration,
    pub has_held_writers: bool,
    topics: BTreeMap<Arc<str>, u64>,
    clients: BTreeMap<(Arc<str>, String), u64>,
}

impl Period {
    pub fn new(began: Instant) -> Period {
        Period {
            began,
            bytes: 0,
            busy: Duration::ZERO,
            has_held_writers: false,
            topics: BTreeMap::new(),
            clients: BTreeMap::new(),
        }
    }

    pub fn count(&mut self, topic: &Arc<str>, writer: Writer<'_>, bytes: u64) {
        count(&mut self.topics, topic.clone(), bytes);
        if let Writer::Producer { client_id } = writer {
            let client_id = client_id.chars().take(MAX_CLIENT_ID_CHARS).collect();
            count(&mut self.clients, (topic.clone(), client_id), bytes);
        }
    }

    /// `None` if nothing was appended.
    pub fn summary(&self, now: Instant) -> Option<Saturation> {
        let (topic, bytes) = self.topics.iter().max_by_key(|(_, bytes)| **bytes)?;
        let clients = self.clients.iter().filter(|((of, _), _)| of == topic);
        let client = clients.max_by_key(|(_, bytes)| **bytes);
        Some(Saturation {
            bytes_per_second: (self.bytes as f64 / (now - self.began).as_secs_f64()) as u64,
            topic: topic.clone(),
            percent: (bytes * 100).div_ceil(self.topics.values().sum::<u64>().max(1)) as u8,
            client_id: client.map(|((_, client_id), _)| client_id.clone()),
        })
    }
}

fn count<K: Ord>(counts: &mut BTreeMap<K, u64>, key: K, bytes: u64) {
    if counts.len() < MAX_COUNTED || counts.contains_key(&key) {
        *counts.entry(key).or_default() += bytes;
    }
}
