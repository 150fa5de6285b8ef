//! Followers that have yet to fetch a partition which this broker has begun to lead.
//!
//! A follower can add a partition to its session only after the response to its current fetch. So the leader answers
//! such a follower early. Otherwise the first write with acks=all could take `replica.fetch.wait.max.ms`.

use crate::replication::waiters::Waiters;
use ottla_system::locks::Mutex;
use ottla_types::clock::{Uptime, milliseconds};
use ottla_types::{NodeId, PartitionKey};
use std::collections::HashMap;
use std::time::Duration;

const MIN_WAIT_MS: i64 = 5;

/// The followers that are awaited.
#[derive(Default)]
pub(super) struct AwaitedFollowers {
    /// For each follower the latest such partition, and since when. Once it knows that one, it knows the earlier ones.
    latest: Mutex<HashMap<NodeId, (PartitionKey, Uptime)>>,
    /// The waiting fetches of all followers.
    pub waiters: Waiters,
}

impl AwaitedFollowers {
    pub fn add(&self, follower: NodeId, partition: PartitionKey, now: Uptime) {
        self.latest.lock().insert(follower, (partition, now));
        self.waiters.wake();
    }

    /// Call this for a follower's first fetch of a partition.
    pub fn arrived(&self, follower: NodeId, partition: PartitionKey) {
        let mut latest = self.latest.lock();
        if latest.get(&follower).is_some_and(|(key, _)| *key == partition) {
            latest.remove(&follower);
        }
    }

    /// How long a fetch of an awaited follower may wait. This doubles from fetch to fetch, so a follower that never
    /// adds the partition causes only a few more requests.
    pub fn max_wait(&self, follower: NodeId, now: Uptime) -> Option<Duration> {
        let (_, since) = *self.latest.lock().get(&follower)?;
        Some(milliseconds((now - since).max(MIN_WAIT_MS)))
    }
}
