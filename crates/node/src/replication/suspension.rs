//! Keeps requests and metadata away from a replica whose disk has stalled (`broker/stalled_disks.rs`).
//!
//! A thread that waits for the disk may hold any lock of the partition. So requests no longer find a suspended replica,
//! and its metadata is kept until the disk works again.

use crate::replication::partition::Partition;
use ottla_decisions::metadata;
use ottla_system::locks::Mutex;
use ottla_system::{are_threads_scarce, pause};
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;
use tokio::sync::Notify;

/// Pause of a request that waits for its disk without a thread.
const DISK_POLL_INTERVAL: Duration = Duration::from_millis(20);
const LOCK_POLL_INTERVAL: Duration = Duration::from_micros(200);

/// Whether a replica is suspended, and what it has missed.
#[derive(Default)]
pub(crate) struct Suspension {
    is_suspended: AtomicBool,
    began: Notify,
    /// The latest metadata that was not applied. The lock is taken before the partition's.
    deferred: Mutex<Option<Box<metadata::Partition>>>,
}

impl Suspension {
    /// Waits until the replica is suspended.
    pub async fn wait(&self) {
        let began = self.began.notified();
        if !self.is_suspended.load(Ordering::Acquire) {
            began.await;
        }
    }
}

impl Partition {
    /// Applies the metadata of this partition, now or when it is resumed.
    pub fn follow_metadata(&self, known: &metadata::Partition) {
        self.wait_for_stalled_append();
        let mut deferred = self.suspension.deferred.lock();
        if self.is_suspended() {
            *deferred = Some(Box::new(known.clone()));
        } else {
            self.apply_metadata(known);
        }
    }

    /// The disk may have stalled unnoticed so far, with an append under the partition's lock. A thread that waits for
    /// that lock could not give up, and would hold up all later metadata.
    fn wait_for_stalled_append(&self) {
        // Under a chosen schedule, the append might never get its turn.
        let is_locked = || !cfg!(schedules) && !self.is_suspended() && self.state.is_locked();
        if is_locked()
            && let Some(activity) = self.log().dir.activity()
        {
            let progress = activity.progress();
            while is_locked() && activity.progress() == progress {
                pause(LOCK_POLL_INTERVAL);
            }
        }
    }

    pub(crate) fn is_suspended(&self) -> bool {
        self.suspension.is_suspended.load(Ordering::Acquire)
    }

    /// Ends the requests that wait for this partition, and refuses new ones. This takes none of its locks.
    pub(crate) fn suspend(&self) {
        self.suspension.is_suspended.store(true, Ordering::Release);
        self.suspension.began.notify_waiters();
        self.waiters.wake_all();
    }

    /// This may wait for the disk.
    pub(crate) fn resume(&self) {
        let mut deferred = self.suspension.deferred.lock();
        if let Some(known) = deferred.take().filter(|_| !self.waiters.is_closed()) {
            self.apply_metadata(&known);
        }
        self.suspension.is_suspended.store(false, Ordering::Release);
        drop(deferred);
        // The task for ISR changes has skipped this partition meanwhile.
        self.brokers.to_check.lock().insert((self.topic_id, self.index));
        self.brokers.want_isr(self.topic_id, self.index);
        self.waiters.wake_all();
    }

    /// Whether a request that may write must call `wait_for_disk` first. Each client of a stalled disk would block a
    /// thread otherwise, until none is left for the other disks.
    pub(crate) fn must_wait_for_disk(&self) -> bool {
        are_threads_scarce()
            && !self.is_suspended()
            && self.log().dir.activity().is_some_and(|disk| disk.pending().is_some())
    }

    pub(crate) async fn wait_for_disk(&self) {
        while self.must_wait_for_disk() {
            // Boxed, so that the futures of all requests stay small.
            Box::pin(tokio::time::sleep(DISK_POLL_INTERVAL)).await;
        }
    }
}
