//! How long the latest flushes of the logs in one log dir took, for metrics.

use std::sync::atomic::{AtomicU32, AtomicUsize, Ordering::Relaxed};
use std::time::Duration;

/// Number of flushes that are remembered.
const KEPT: usize = 256;

/// A ring of durations. A reader that races with a flush may see an older entry in its place, which does no harm.
pub struct FlushTimes {
    count: AtomicUsize,
    microseconds: [AtomicU32; KEPT],
}

impl Default for FlushTimes {
    fn default() -> FlushTimes {
        FlushTimes {
            count: AtomicUsize::new(0),
            microseconds: [const { AtomicU32::new(0) }; KEPT],
        }
    }
}

impl FlushTimes {
    pub(crate) fn add(&self, time: Duration) {
        let entry = &self.microseconds[self.count.fetch_add(1, Relaxed) % KEPT];
        entry.store(u32::try_from(time.as_micros()).unwrap_or(u32::MAX), Relaxed);
    }

    /// Number of flushes since the start.
    pub fn count(&self) -> usize {
        self.count.load(Relaxed)
    }

    pub fn latest(&self) -> impl Iterator<Item = Duration> {
        let used = self.microseconds.iter().take(self.count());
        used.map(|time| Duration::from_micros(time.load(Relaxed).into()))
    }
}
