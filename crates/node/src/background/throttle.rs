//! Computes the pauses that keep a transfer below a rate limit. Times are durations since any fixed moment.
//!
//! The log cleaners use it for `log.cleaner.io.max.bytes.per.second`.

use std::time::Duration;

/// Unused capacity of this time may be used in one burst.
const BURST: Duration = Duration::from_millis(300);
/// Maximum pause in seconds, for rates close to zero.
const MAX_PAUSE_SECONDS: f64 = 1e9;

/// A rate limit that several threads share.
#[derive(Debug, Default)]
pub struct Throttle {
    /// The time at which all bytes so far would have been transferred at the limited rate.
    paid_at: Duration,
    bytes_per_second: f64,
}

impl Throttle {
    /// Returns how long to pause after transferring `bytes` more. Bytes that were transferred under another rate are
    /// forgotten.
    pub fn moved(&mut self, bytes: u64, bytes_per_second: f64, now: Duration) -> Duration {
        if self.bytes_per_second.to_bits() != bytes_per_second.to_bits() {
            (self.paid_at, self.bytes_per_second) = (Duration::ZERO, bytes_per_second);
        }
        let seconds = (bytes as f64 / bytes_per_second).clamp(0.0, MAX_PAUSE_SECONDS);
        let cost = Duration::try_from_secs_f64(seconds).unwrap_or_default();
        self.paid_at = self.paid_at.max(now.saturating_sub(BURST)).saturating_add(cost);
        self.paid_at.saturating_sub(now)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_throttled_transfer_stays_within_its_rate_limit() {
        for (rate, least_seconds) in [(1_000.0, 49.0), (10_000.0, 4.5), (1e6, 0.0), (f64::MAX, 0.0)] {
            let mut throttle = Throttle::default();
            let mut now = Duration::from_secs(500);
            for _ in 0..100 {
                now += throttle.moved(500, rate, now);
            }
            let took = (now - Duration::from_secs(500)).as_secs_f64();
            assert!((least_seconds..=50_000.0 / rate).contains(&took), "{rate}: {took}");
        }
    }

    #[test]
    fn transfers_that_share_a_throttle_share_its_rate_limit() {
        let mut throttle = Throttle::default();
        let now = Duration::from_secs(500);
        let waits = [(); 3].map(|()| throttle.moved(1_000, 1_000.0, now).as_millis());
        assert_eq!(waits, [700, 1_700, 2_700]);
        assert!(
            throttle.moved(1, 0.0, now).as_secs() > 1_000_000,
            "a rate of 0 stops the transfer"
        );
        assert_eq!(throttle.moved(1, 1_000.0, now), Duration::ZERO, "until it is raised");
    }
}
