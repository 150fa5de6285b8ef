//! Counts the disk accesses that clients wait for, so that a broker can tell a stalled disk from a slow or idle one.

use crate::log::dirs::flush_times::FlushTimes;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering::Relaxed};

/// A kind of disk access.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Access {
    /// A write to the page cache.
    Write,
    /// A flush, or a step that may include one. On a busy disk that can take seconds.
    Flush,
}

/// The accesses to one log dir.
#[derive(Default)]
pub struct Activity {
    /// By generation and kind. The two generations tell accesses from before a stall from those that begin during it.
    counts: [[Count; 2]; 2],
    /// The generation of new accesses. It changes when a stall begins.
    generation: AtomicUsize,
    is_stalled: AtomicBool,
    pub flush_times: FlushTimes,
}

/// How many accesses have begun and ended.
#[derive(Default)]
struct Count {
    begun: AtomicUsize,
    ended: AtomicUsize,
}

impl Count {
    fn has_pending(&self) -> bool {
        self.ended.load(Relaxed) != self.begun.load(Relaxed)
    }
}

impl Activity {
    /// Counts an access as pending until the result is dropped.
    pub fn begin(&self, access: Access) -> PendingAccess<'_> {
        let count = &self.counts[self.generation.load(Relaxed)][access as usize];
        count.begun.fetch_add(1, Relaxed);
        PendingAccess(&count.ended)
    }

    /// While this holds, new logs go to other dirs, and appends block no worker thread.
    pub fn is_stalled(&self) -> bool {
        self.is_stalled.load(Relaxed)
    }

    pub fn begin_stall(&self) {
        self.generation.fetch_xor(1, Relaxed);
        self.is_stalled.store(true, Relaxed);
    }

    /// Whether all accesses from before the latest stall have ended. Later ones prove nothing, because the page cache
    /// may accept a write to one file while another file waits for the disk.
    pub fn has_recovered(&self) -> bool {
        let earlier = &self.counts[self.generation.load(Relaxed) ^ 1];
        !earlier.iter().any(Count::has_pending)
    }

    pub fn end_stall(&self) {
        self.is_stalled.store(false, Relaxed);
    }

    /// A number that changes whenever an access ends.
    pub fn progress(&self) -> usize {
        let ended = self.counts.iter().flatten().map(|count| count.ended.load(Relaxed));
        ended.fold(0, usize::wrapping_add)
    }

    /// The quickest kind of access that is pending.
    pub fn pending(&self) -> Option<Access> {
        let is_pending = |kind: usize| self.counts.iter().any(|counts| counts[kind].has_pending());
        [Access::Write, Access::Flush]
            .into_iter()
            .find(|access| is_pending(*access as usize))
    }
}

/// See `Activity::begin`.
pub struct PendingAccess<'a>(&'a AtomicUsize);

impl Drop for PendingAccess<'_> {
    fn drop(&mut self) {
        self.0.fetch_add(1, Relaxed);
    }
}
