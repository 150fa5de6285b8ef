//! Tells failures that last from those that end by themselves, so that only the former cause a warning.

use crate::Instant;
use std::time::Duration;

/// Failures are normal for this long, for example while the nodes of a cluster start one after the other.
pub const GRACE_PERIOD: Duration = Duration::from_secs(15);

/// A series of failed attempts at the same thing. Drop it when an attempt succeeds.
pub struct Outage {
    /// `None` once the outage was reported.
    report_at: Option<Instant>,
    last_failure: Instant,
    grace_period: Duration,
    max_pause: Duration,
}

impl Outage {
    /// Starts an outage at the time of its first attempt, with `GRACE_PERIOD` for both limits.
    pub fn new(began: Instant) -> Outage {
        Outage::with_limits(began, GRACE_PERIOD, GRACE_PERIOD)
    }

    /// `max_pause` is the longest time between two attempts of the same outage.
    pub fn with_limits(began: Instant, grace_period: Duration, max_pause: Duration) -> Outage {
        Outage {
            report_at: Some(began + grace_period),
            last_failure: began,
            grace_period,
            max_pause,
        }
    }

    /// Returns true if nothing has failed for so long that the problem may have ended unnoticed.
    pub fn is_over(&self, now: Instant) -> bool {
        now.saturating_duration_since(self.last_failure) > self.max_pause
    }

    /// Notes that the attempt which `began` at that time has failed `now`. Returns true once in each outage, when it
    /// has outlasted its grace period.
    pub fn note_failure(&mut self, began: Instant, now: Instant) -> bool {
        if self.is_over(began) {
            *self = Outage::with_limits(began, self.grace_period, self.max_pause);
        }
        self.last_failure = now;
        self.report_at.take_if(|at| *at <= now).is_some()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_outage_is_reported_once_and_only_if_it_lasts() {
        for (case, attempts, expected) in [
            ("brief", vec![(0, 0), (7, 7), (14, 14)], vec![]),
            ("lasting", vec![(0, 0), (10, 10), (20, 20), (30, 30)], vec![20]),
            ("two brief ones", vec![(0, 0), (100, 100), (110, 110)], vec![]),
            (
                "two lasting ones",
                vec![(0, 0), (15, 15), (50, 50), (65, 65)],
                vec![15, 65],
            ),
            ("slow attempts", vec![(0, 30), (31, 61)], vec![30]),
        ] {
            let start = Instant::now();
            let at = |seconds| start + Duration::from_secs(seconds);
            let mut outage = Outage::new(start);
            let reported = attempts
                .into_iter()
                .filter(|(began, ended)| outage.note_failure(at(*began), at(*ended)));
            assert_eq!(Vec::from_iter(reported.map(|(_, ended)| ended)), expected, "{case}");
        }
    }
}
