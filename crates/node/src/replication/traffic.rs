//! Counters for the traffic of each topic between clients and this broker. They never decrease.

use compact_str::CompactString;
use ottla_system::locks::Mutex;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

/// The counters of one topic. They survive when partitions of the topic leave this broker and others arrive.
#[derive(Debug, Default)]
pub struct Traffic {
    pub bytes_in: Count,
    pub messages_in: Count,
    /// Bytes sent to consumers. Followers are not counted.
    pub bytes_out: Count,
    /// Produce requests, counted once for each partition that they name.
    pub produced: Count,
    pub failed_to_produce: Count,
    /// Fetches of consumers, counted once for each partition that they read.
    pub fetched: Count,
    pub failed_to_fetch: Count,
    pub remote: RemoteTraffic,
}

/// What this broker has asked of remote storage.
#[derive(Debug, Default)]
pub struct RemoteTraffic {
    pub copies: RemoteCounts,
    pub fetches: RemoteCounts,
    pub deletions: RemoteCounts,
    pub follower_starts: RemoteCounts,
}

/// The counters for one kind of operation.
#[derive(Debug, Default)]
pub struct RemoteCounts {
    pub requests: Count,
    pub errors: Count,
    pub bytes: Count,
}

impl RemoteCounts {
    pub fn count<T, E>(&self, result: &Result<T, E>, bytes: u64) {
        self.requests.add(1);
        if result.is_ok() {
            self.bytes.add(bytes)
        } else {
            self.errors.add(1)
        }
    }
}

#[derive(Debug, Default)]
/// A counter that several threads can increase.
pub struct Count(AtomicU64);

impl Count {
    /// Adds to the counter. Relaxed ordering is enough, because readers accept a slightly older value.
    pub fn add(&self, more: u64) {
        self.0.fetch_add(more, Ordering::Relaxed);
    }

    pub fn get(&self) -> u64 {
        self.0.load(Ordering::Relaxed)
    }
}

/// The counters of all topics.
#[derive(Default)]
pub struct Topics(Mutex<BTreeMap<CompactString, Arc<Traffic>>>);

impl Topics {
    /// The counters of a topic. They start at zero if it has none yet.
    pub fn of(&self, topic: &str) -> Arc<Traffic> {
        let mut topics = self.0.lock();
        match topics.get(topic) {
            Some(traffic) => traffic.clone(),
            None => topics.entry(topic.into()).or_default().clone(),
        }
    }

    /// Drops the counters of a deleted topic.
    pub fn forget(&self, topic: &str) {
        self.0.lock().remove(topic);
    }

    /// Counters of all topics that still have partitions on this broker.
    pub fn all(&self) -> Vec<(CompactString, Arc<Traffic>)> {
        let mut topics = self.0.lock();
        // Each partition holds a reference, so a count of 1 means that none is left.
        topics.retain(|_, traffic| Arc::strong_count(traffic) > 1);
        let topics = topics.iter();
        topics
            .map(|(topic, traffic)| (topic.clone(), traffic.clone()))
            .collect()
    }
}
