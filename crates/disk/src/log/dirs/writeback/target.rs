//! Finds the shortest backlog with which a saturated disk reaches its rate.
//!
//! A short backlog delays other flushes least. But the longer it is, the more each file collects until its turn, and
//! the fewer operations the disk needs. So the target begins long, and grows while the rate rises. Then it shrinks for
//! as long as the rate holds, and grows again when the rate falls.

use std::ops::RangeInclusive;

/// The rate has fallen if it is below this share of the best one.
const SLOWDOWN: f64 = 0.88;
/// A longer backlog may help still more if the rate has risen by this factor.
const SPEEDUP: f64 = 1.06;

/// The size at which writers keep the backlog.
pub struct Target {
    pub bytes: u64,
    /// The highest limit so far. The present one falls with the rate, which a short backlog may have lowered.
    max_bytes: u64,
    best_rate: f64,
    /// From then on it shrinks slowly, because it is close to the size that the disk needs.
    has_grown: bool,
}

impl Target {
    pub fn new(bytes: u64) -> Target {
        Target {
            bytes,
            max_bytes: bytes,
            best_rate: 0.0,
            has_grown: false,
        }
    }

    /// Call this after each period in which the disk has worked all the time.
    pub fn adjust(&mut self, rate: f64, limits: RangeInclusive<u64>) {
        self.max_bytes = self.max_bytes.max(*limits.end());
        let has_risen = rate > self.best_rate * SPEEDUP;
        // If not even the longest backlog brings the best rate back, the disk has become slower.
        let is_longest = self.bytes >= self.max_bytes / 10 * 9;
        self.best_rate = if is_longest { rate } else { rate.max(self.best_rate) };
        let factor = if rate < self.best_rate * SLOWDOWN {
            self.has_grown = true;
            1.5
        } else if has_risen {
            1.5
        } else if self.has_grown {
            0.93
        } else {
            0.7
        };
        self.bytes = ((self.bytes as f64 * factor) as u64).clamp(*limits.start(), self.max_bytes);
    }
}
