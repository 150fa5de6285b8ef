//! Remembers where a segment was truncated. A response to a slow client refers to positions in the file, and other
//! records may have been written there by the time it is sent.

use ottla_system::locks::Mutex;
use ottla_system::locks::atomic::{AtomicU32, Ordering};

/// The truncations of one segment by this process. Most segments have none, and each takes a change of the leader or a
/// repair.
#[derive(Default)]
pub struct Truncations {
    /// The length of `positions`, so that readers usually need no lock.
    count: AtomicU32,
    positions: Mutex<Vec<u64>>,
}

impl Truncations {
    pub fn count(&self) -> u32 {
        self.count.load(Ordering::Acquire)
    }

    /// Call this before the file is changed.
    pub fn note(&self, position: u64) {
        let mut positions = self.positions.lock();
        positions.push(position);
        self.count.fetch_add(1, Ordering::Release);
    }

    /// Whether a truncation after the first `known` ones has removed bytes below `end`.
    pub fn any_below(&self, end: u64, known: u32) -> bool {
        self.count() != known && self.positions.lock().iter().skip(known as usize).any(|cut| *cut < end)
    }
}
