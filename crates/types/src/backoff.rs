//! The pauses between attempts that keep failing.

use std::time::Duration;

/// An exponential backoff: each pause is twice as long as the one before, up to a maximum. It has no jitter, so that a
/// simulated run can be repeated. The caller does the waiting.
#[derive(Clone, Copy, Debug)]
pub struct Backoff {
    first: Duration,
    max: Duration,
    /// How often `next_pause` was called since the last reset.
    pauses: u32,
}

impl Backoff {
    pub const fn new(first: Duration, max: Duration) -> Backoff {
        Backoff { first, max, pauses: 0 }
    }

    pub const fn from_millis(first: u64, max: u64) -> Backoff {
        Backoff::new(Duration::from_millis(first), Duration::from_millis(max))
    }

    /// Counts a failure, and returns the pause after it.
    pub fn next_pause(&mut self) -> Duration {
        let pause = self.pause(self.pauses);
        self.pauses = self.pauses.saturating_add(1);
        pause
    }

    /// Begins with the first pause again.
    pub fn reset(&mut self) {
        self.pauses = 0;
    }

    /// The pause that follows this many earlier ones, for callers that count the failures themselves.
    pub fn pause(&self, earlier: u32) -> Duration {
        self.first.saturating_mul(2_u32.saturating_pow(earlier)).min(self.max)
    }

    pub fn max_pause(&self) -> Duration {
        self.max
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn pauses_double_up_to_the_maximum_until_a_reset() {
        let mut backoff = Backoff::from_millis(100, 500);
        assert_eq!(
            [(); 5].map(|()| backoff.next_pause().as_millis()),
            [100, 200, 400, 500, 500]
        );
        backoff.reset();
        assert_eq!(backoff.next_pause().as_millis(), 100);
    }

    #[test]
    fn no_pause_exceeds_the_maximum() {
        assert_eq!(Backoff::from_millis(100, 30).pause(0).as_millis(), 30);
        assert_eq!(Backoff::from_millis(100, 500).pause(u32::MAX).as_millis(), 500);
    }
}
