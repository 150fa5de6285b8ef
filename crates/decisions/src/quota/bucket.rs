//! A token bucket, as in Kafka's controller mutation quota (KIP-599). It may be overdrawn by one request, because such
//! requests are rare but large.

use crate::quota::Windows;
use ottla_types::clock::Uptime;

/// State of the bucket.
#[derive(Debug, Default)]
pub struct Bucket {
    /// Time of the last change, and the level at that time. `None` means full.
    held: Option<(Uptime, f64)>,
}

impl Bucket {
    /// The content of the bucket now; negative if it is overdrawn. It refills at `per_second`, up to the quota of all
    /// windows together.
    fn level(&self, per_second: f64, windows: Windows, now: Uptime) -> f64 {
        let max = per_second * windows.count as f64 * (windows.length_ms as f64 / 1_000.0);
        let held = self
            .held
            .map(|(since, held)| held + per_second * ((now - since) as f64 / 1_000.0));
        held.unwrap_or(max).min(max)
    }

    /// How much was missing after the last request. Used to compare buckets.
    pub fn missing(&self) -> f64 {
        self.held.map_or(f64::NEG_INFINITY, |(_, held)| -held)
    }

    /// Milliseconds until the bucket is no longer overdrawn. Zero if it is not.
    pub fn pause(&self, per_second: f64, windows: Windows, now: Uptime) -> i64 {
        let level = self.level(per_second, windows, now);
        if level < 0.0 {
            (-level / per_second * 1_000.0).round().min(f64::from(i32::MAX)) as i64
        } else {
            0
        }
    }

    /// Takes the amount even if the bucket does not contain enough. The next request then has to wait.
    pub fn take(&mut self, amount: f64, per_second: f64, windows: Windows, now: Uptime) {
        self.held = Some((now, self.level(per_second, windows, now) - amount));
    }

    pub fn is_full(&self, per_second: f64, windows: Windows, now: Uptime) -> bool {
        self.level(per_second, windows, now) >= self.level(per_second, windows, Uptime(i64::MAX))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn token_buckets_throttle_only_while_they_are_empty() {
        let windows = Windows::new(10, 1);
        let mut bucket = Bucket::default();
        assert_eq!(bucket.pause(2.0, windows, Uptime(7)), 0);
        bucket.take(15.0, 2.0, windows, Uptime(7));
        assert_eq!(bucket.pause(2.0, windows, Uptime(7)), 0);
        bucket.take(15.0, 2.0, windows, Uptime(7));
        assert_eq!(bucket.pause(2.0, windows, Uptime(7)), 5_000);
        assert_eq!(bucket.pause(2.0, windows, Uptime(4_007)), 1_000);
        assert_eq!(bucket.pause(2.0, windows, Uptime(5_007)), 0);
        assert!(!bucket.is_full(2.0, windows, Uptime(15_000)) && bucket.is_full(2.0, windows, Uptime(15_007)));
    }
}
