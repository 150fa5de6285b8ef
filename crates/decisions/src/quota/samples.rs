//! Recent usage, measured as in Kafka: one sum for each of the latest time windows.
//!
//! The rate is the sum of these windows divided by the time that they cover. So a client may exceed its limit for a
//! moment, as long as its average over all windows stays below it.

use crate::quota::Windows;
use ottla_types::clock::Uptime;
use std::collections::VecDeque;

/// The sums of the latest windows.
#[derive(Debug, Default)]
pub struct Samples {
    /// Sorted by age, the oldest first.
    used: VecDeque<Window>,
}

/// The usage in one time window. A window begins with its first amount, not at a fixed time.
#[derive(Debug)]
struct Window {
    began: Uptime,
    latest: Uptime,
    sum: f64,
    /// Number of amounts in `sum`.
    count: u32,
}

impl Samples {
    /// Adds an amount; a negative one corrects an earlier entry.
    pub fn note(&mut self, amount: f64, windows: Windows, now: Uptime) {
        let is_over = |window: &Window| now - window.began >= windows.length_ms;
        if self.used.back().is_none_or(is_over) {
            // Keep one window more than is measured, because the oldest may have begun before the measured time.
            while self.used.len() > windows.count {
                self.used.pop_front();
            }
            self.used.push_back(Window {
                began: now,
                latest: now,
                sum: 0.0,
                count: 0,
            });
        }
        if let Some(window) = self.used.back_mut() {
            window.latest = now;
            window.sum += amount;
            window.count = window.count.saturating_add(1);
        }
    }

    /// Sum of all windows that have not expired.
    fn sum(&mut self, windows: Windows, now: Uptime) -> f64 {
        let remembered = windows.length_ms.saturating_mul(windows.count as i64);
        self.used.retain(|window| now - window.latest < remembered);
        // Start with 0.0, because Rust's `sum` of no floats is -0.0.
        self.used.iter().fold(0.0, |sum, window| sum + window.sum)
    }

    /// Sum of all stored windows, including expired ones.
    pub(crate) fn noted(&self) -> f64 {
        self.used.iter().map(|window| window.sum).sum()
    }

    /// Measured time in milliseconds, since the oldest window began.
    fn span(&self, windows: Windows, now: Uptime) -> f64 {
        let elapsed = self.used.front().map_or(0, |oldest| now - oldest.began);
        // As in Kafka, the measured time has a minimum, so that a short burst at the beginning does not look like a
        // high rate.
        let missing = (windows.count as i64 - 1 - elapsed / windows.length_ms).max(0);
        (elapsed + missing * windows.length_ms).max(1) as f64
    }

    pub fn per_second(&mut self, windows: Windows, now: Uptime) -> f64 {
        self.sum(windows, now) / (self.span(windows, now) / 1_000.0)
    }

    /// Average of all amounts; NaN if there are none.
    pub fn average(&mut self, windows: Windows, now: Uptime) -> f64 {
        let sum = self.sum(windows, now);
        let counts = self.used.iter().map(|window| f64::from(window.count));
        sum / counts.sum::<f64>()
    }

    /// Time in milliseconds without any usage until the rate is down to `limit` per second. Zero if the rate is not
    /// above it.
    pub fn pause(&mut self, limit: f64, windows: Windows, now: Uptime) -> i64 {
        let rate = self.per_second(windows, now);
        if rate > limit {
            // The division can give infinity if the quota is 0, so limit the delay.
            let wait = ((rate - limit) / limit * self.span(windows, now)).round();
            wait.min(f64::from(i32::MAX)) as i64
        } else {
            0
        }
    }

    /// Whether all windows have expired, so that the samples can be dropped.
    pub(crate) fn is_idle(&self, windows: Windows, now: Uptime) -> bool {
        let remembered = windows.length_ms.saturating_mul(windows.count as i64);
        self.used.back().is_none_or(|window| now - window.latest >= remembered)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const WINDOWS: Windows = Windows {
        count: 11,
        length_ms: 1_000,
    };

    #[test]
    fn clients_are_throttled_once_they_exceed_the_quota_of_all_windows() {
        let mut rate = Samples::default();
        rate.note(10_000.0, WINDOWS, Uptime(0));
        assert_eq!(rate.pause(1_000.0, WINDOWS, Uptime(0)), 0);
        rate.note(1_000.0, WINDOWS, Uptime(0));
        assert_eq!(rate.pause(1_000.0, WINDOWS, Uptime(0)), 1_000);
        assert_eq!(
            rate.pause(1_000.0, WINDOWS, Uptime(500)),
            500,
            "a window that is not over counts as a whole one"
        );
        rate.note(-1_000.0, WINDOWS, Uptime(500));
        assert_eq!(rate.pause(1_000.0, WINDOWS, Uptime(500)), 0);
    }

    #[test]
    fn a_client_that_obeys_its_throttle_time_uses_its_whole_quota() {
        let mut rate = Samples::default();
        let mut now = 0;
        let mut used = 0.0;
        while now < 600_000 {
            rate.note(50.0, WINDOWS, Uptime(now));
            used += 50.0;
            now += rate.pause(100.0, WINDOWS, Uptime(now)).max(1);
        }
        let per_second = used / (now as f64 / 1_000.0);
        assert!((99.0..102.0).contains(&per_second), "{per_second}");
    }

    #[test]
    fn averages_include_only_samples_from_recent_windows() {
        let windows = Windows {
            count: 2,
            length_ms: 30_000,
        };
        let mut pauses = Samples::default();
        assert!(pauses.average(windows, Uptime(0)).is_nan());
        pauses.note(100.0, windows, Uptime(0));
        pauses.note(200.0, windows, Uptime(10_000));
        pauses.note(600.0, windows, Uptime(30_000));
        assert_eq!(pauses.average(windows, Uptime(69_999)), 300.0);
        assert_eq!(pauses.average(windows, Uptime(70_000)), 600.0);
        assert!(pauses.average(windows, Uptime(90_000)).is_nan());
    }

    #[test]
    fn samples_older_than_all_windows_are_dropped() {
        let mut rate = Samples::default();
        rate.note(1e12, WINDOWS, Uptime(5));
        assert!(rate.pause(1.0, WINDOWS, Uptime(11_004)) > 0 && !rate.is_idle(WINDOWS, Uptime(11_004)));
        assert!(rate.pause(1.0, WINDOWS, Uptime(11_005)) == 0 && rate.is_idle(WINDOWS, Uptime(11_005)));
        rate.note(1.0, WINDOWS, Uptime(20_000));
        assert_eq!(rate.pause(0.0, WINDOWS, Uptime(20_000)), i64::from(i32::MAX));
        assert_eq!(rate.per_second(WINDOWS, Uptime(40_000)).to_string(), "0");
    }
}
