//! Numbers for metrics: the traffic of each topic between clients and this broker, replication, and compaction.

use compact_str::CompactString;
use ottla_system::Instant;
use ottla_system::locks::Mutex;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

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

/// The counters of replication on this broker.
#[derive(Debug, Default)]
pub struct ReplicationCounts {
    /// Bytes that this broker has fetched as a follower.
    pub bytes_in: Count,
    /// Bytes sent to followers.
    pub bytes_out: Count,
    /// Changes of the ISR of partitions that this broker leads, whether it or the controller has made them.
    pub isr_shrinks: Count,
    pub isr_expands: Count,
    /// Changes of an ISR that the controller has refused.
    pub failed_isr_updates: Count,
}

/// What the log cleaner has last done.
#[derive(Clone, Copy, Debug, Default)]
pub struct CleanerProgress {
    /// When a cleaner last looked for a log; `None` before the first time.
    pub looked: Option<Instant>,
    /// The dirty ratio of the log that it has chosen then; 0 if none was dirty enough.
    pub dirty_ratio: f64,
    pub last_round: Duration,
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
