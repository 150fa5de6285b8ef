//! Counts the disk accesses that clients wait for, so that a broker can tell a stalled disk from a slow or idle one.

use crate::log::replica::Log;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering::Relaxed};

/// A kind of disk access.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Access {
    /// A write to the page cache.
    Write,
    /// A flush, or a step that may include one. On a busy disk that can take seconds.
    Flush,
}

/// The accesses to one log dir, by their kind.
#[derive(Default)]
pub struct Activity {
    begun: [AtomicUsize; 2],
    ended: [AtomicUsize; 2],
    is_stalled: AtomicBool,
}

impl Activity {
    /// Counts an access as pending until the result is dropped.
    pub fn begin(&self, access: Access) -> PendingAccess<'_> {
        self.begun[access as usize].fetch_add(1, Relaxed);
        PendingAccess(&self.ended[access as usize])
    }

    /// While this holds, new logs go to other dirs, and appends block no worker thread.
    pub fn is_stalled(&self) -> bool {
        self.is_stalled.load(Relaxed)
    }

    pub fn set_stalled(&self, is_stalled: bool) {
        self.is_stalled.store(is_stalled, Relaxed);
    }

    /// A number that changes whenever an access ends.
    pub fn progress(&self) -> usize {
        self.ended[0].load(Relaxed).wrapping_add(self.ended[1].load(Relaxed))
    }

    /// The quickest kind of access that is pending.
    pub fn pending(&self) -> Option<Access> {
        let is_pending = |kind: usize| self.ended[kind].load(Relaxed) != self.begun[kind].load(Relaxed);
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

impl Log {
    /// `Activity::begin` for the dir of this log.
    pub fn begin_access(&self, access: Access) -> Option<PendingAccess<'_>> {
        Some(self.disk_activity()?.begin(access))
    }

    /// `None` for the metadata log.
    pub fn disk_activity(&self) -> Option<&Activity> {
        Some(&self.place.kept.as_ref()?.activity)
    }
}
