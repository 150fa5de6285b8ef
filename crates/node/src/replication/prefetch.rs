//! Keeps reads from the disk out of the responses to a follower.
//!
//! One response serves the partitions that catch up, and those whose commits wait for it. So old records that are not
//! in the page cache are left out, and loaded in the background. Until that is done, no partition of this follower that
//! catches up is read, because even its index would wait behind that load.

use crate::replication::partition::{Partition, ReadRequest};
use ottla_messages::fetch_response::PartitionData;
use ottla_messages::file_range::FileRange;
use ottla_messages::writer::Records;
use ottla_system::{is_cold, load_into_cache, spawn_blocking};
use ottla_types::{ErrorCode, PartitionKey};
use tokio::sync::oneshot;
use tokio::sync::oneshot::error::TryRecvError;

/// The background load of one fetch session.
#[derive(Default)]
pub(super) struct Prefetch {
    /// Its sender is dropped when the load has ended.
    running: Option<oneshot::Receiver<()>>,
    /// The partition of the latest load. It is sent next, even if it still seems to be cold.
    latest: Option<PartitionKey>,
}

impl Prefetch {
    /// Call this before the partitions are read.
    pub fn update(&mut self) {
        self.running
            .take_if(|running| running.try_recv() != Err(TryRecvError::Empty));
    }

    /// Reads a partition. A follower that catches up gets only records that are in the page cache.
    pub fn read(&mut self, partition: &Partition, request: &ReadRequest) -> Result<PartitionData, ErrorCode> {
        let catches_up = |high_watermark| {
            let follower = request.follower.filter(|_| request.wanted.offset < high_watermark);
            follower.is_some_and(|follower| partition.state().is_catching_up(follower.id))
        };
        if self.running.is_some() && catches_up(partition.log().high_watermark()) {
            return partition.read(&ReadRequest {
                max_bytes: 0,
                at_least_one: false,
                ..request.clone()
            });
        }
        let mut answer = partition.read(request)?;
        if catches_up(answer.high_watermark) {
            self.defer_if_cold(partition, &mut answer.records);
        }
        Ok(answer)
    }

    /// Resolves if a load was running at the last `update`, and has ended.
    pub async fn ended(&mut self) {
        match &mut self.running {
            Some(running) => _ = running.await,
            None => std::future::pending().await,
        }
        self.running = None;
    }

    /// Takes the records out and begins to load them, unless they are in the page cache.
    fn defer_if_cold(&mut self, partition: &Partition, records: &mut Option<Records>) {
        let key = (partition.topic_id, partition.index);
        let Some(Records::Files(ranges)) = records else { return };
        if ranges.is_empty() || self.latest.take_if(|latest| *latest == key).is_some() {
            return;
        }
        // Errors are left to the code that sends the records.
        let is_cold = |range: &FileRange| is_cold(&*range.open()?, range.position, range.length);
        let Some(cold) = ranges.pop_if(|range| is_cold(range).unwrap_or(false)) else {
            return;
        };
        let (end, running) = oneshot::channel();
        (self.running, self.latest) = (Some(running), Some(key));
        spawn_blocking(move || {
            let _end = end;
            load_into_cache(&*cold.open()?, cold.position, cold.length)
        });
    }
}
