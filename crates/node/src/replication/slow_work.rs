//! Runs work that waits for the disk of one partition, so that a task which serves many partitions need not wait.
//!
//! Each job has a blocking thread. The threads are limited for each kind of work, so that a flush which producers wait
//! for never queues up behind the copies of a reassignment.

use ottla_system::{cores, spawn_blocking};
use tokio::sync::Semaphore;

/// A quarter of the blocking threads. Some must remain for other work, such as the controller's.
const MAX_AWAITED: usize = 128;
/// For each of the other kinds. More would only make the queue of a disk longer for producers.
const THREADS_PER_DISK: usize = 8;
const MAX_THREADS: usize = 64;

/// The kinds of slow work. Each has its own queue.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Queue {
    /// Producers may wait for it.
    Awaited,
    /// The log of a new partition is created for its first records. Thousands may come at once.
    Creation,
    /// The replica is catching up.
    CatchUp,
}

/// The threads that are free for each `Queue`.
pub(crate) struct SlowWork([Semaphore; 3]);

impl SlowWork {
    pub fn new(disks: usize) -> SlowWork {
        let threads = (THREADS_PER_DISK * disks).max(cores()).min(MAX_THREADS);
        SlowWork([MAX_AWAITED, threads, threads].map(Semaphore::new))
    }

    /// Returns `None` after a panic. A job whose caller stops waiting makes room for the next, because its disk may
    /// have stalled.
    pub async fn run<T: Send + 'static>(&self, queue: Queue, job: impl FnOnce() -> T + Send + 'static) -> Option<T> {
        let _thread = self.0[queue as usize].acquire().await.ok()?;
        spawn_blocking(job).await.ok()
    }
}
