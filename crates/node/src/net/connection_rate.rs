//! `max.connection.creation.rate`: how long a new connection waits before it is accepted. All times are durations since
//! the same arbitrary starting point.
//!
//! Each connection moves a virtual clock forward by its share of a second. While that clock is ahead of the real one,
//! connections wait. It is never more than one window behind or ahead, which limits both a burst and the delay after
//! it.

use std::time::Duration;

/// The window over which Kafka measures rates. `whole` is its length. `step` is the length of one of its parts, and
/// also the longest wait.
#[derive(Clone, Copy, Debug, Default)]
pub struct Window {
    pub whole: Duration,
    pub step: Duration,
}

/// Keeps new connections within a rate.
#[derive(Debug, Default)]
pub struct ConnectionRate {
    /// When all connections so far would have arrived at the allowed rate.
    paid_at: Duration,
}

impl ConnectionRate {
    /// Counts a connection that arrives at `now`, and returns how long it has to wait.
    pub fn pause(&mut self, per_second: usize, window: Window, now: Duration) -> Duration {
        let share = Duration::from_secs(1).checked_div(u32::try_from(per_second).unwrap_or(u32::MAX));
        let share = share.unwrap_or(window.whole);
        // Shifted by one window, so that the first window has its full length, too.
        let now = now + window.whole;
        let from = self.paid_at.max(now.saturating_sub(window.whole));
        self.paid_at = (from + share).min(now + window.whole);
        self.paid_at.saturating_sub(now).min(window.step)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const WINDOW: Window = Window {
        whole: Duration::from_secs(10),
        step: Duration::from_secs(1),
    };

    #[test]
    fn connections_are_delayed_only_after_the_quota_window_is_used_up() {
        let mut pace = ConnectionRate::default();
        let mut now = Duration::ZERO;
        let waits: Vec<u128> = (0..53)
            .map(|_| {
                let wait = pace.pause(5, WINDOW, now);
                now += wait;
                wait.as_millis()
            })
            .collect();
        assert_eq!(waits[..50], [0; 50]);
        assert_eq!(waits[50..], [200; 3]);
    }

    #[test]
    fn a_new_connection_is_delayed_by_at_most_one_quota_window_sample() {
        let mut pace = ConnectionRate::default();
        let now = Duration::from_secs(100);
        let waits: Vec<u64> = (0..4).map(|_| pace.pause(0, WINDOW, now).as_secs()).collect();
        assert_eq!(waits, [0, 1, 1, 1]);
    }
}
