//! Clocks. All other modules get the time from a `Clock`, which tests can set.
//!
//! There are two kinds of time. The wall clock is only for timestamps, because it jumps when it is set, when a laptop
//! wakes up, or when a virtual machine is restored. All durations are differences of uptimes, which do not jump.

use crate::Timestamp;
use std::ops::{Add, Sub};
use std::sync::Arc;
use std::sync::atomic::{AtomicI64, Ordering};
use std::time::Duration;

/// Source of the time.
pub trait Clock: Send + Sync {
    /// Milliseconds since 1970.
    fn now(&self) -> Timestamp;

    /// Time that never goes backwards. Use it for timeouts, deadlines and all other durations.
    fn uptime(&self) -> Uptime;

    /// The milliseconds that `uptime` has left out so far, because the process was suspended.
    fn suspended_ms(&self) -> i64;

    /// Like `suspended_ms`, but reads the clock first, and so includes a suspension that has ended just now.
    fn suspended_ms_now(&self) -> i64 {
        self.uptime();
        self.suspended_ms()
    }

    /// How far tests have advanced the time of data.
    fn advances(&self) -> ClockAdvances {
        ClockAdvances::default()
    }

    fn set_advances(&self, _: ClockAdvances) {}
}

/// The clock of a node, which all its parts share.
pub type SharedClock = Arc<dyn Clock>;

/// Converts milliseconds from a configuration or request to a duration. Negative values become zero.
pub fn milliseconds(count: impl Into<i64>) -> Duration {
    Duration::from_millis(u64::try_from(count.into()).unwrap_or(0))
}

/// Milliseconds for which this process has been running. The uptime stands still while the process is suspended, and
/// for a few seconds after that.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Uptime(pub i64);

impl Uptime {
    /// Time until `later`; zero if that has passed.
    pub fn until(self, later: Uptime) -> Duration {
        milliseconds(later - self)
    }
}

impl Add<i64> for Uptime {
    type Output = Uptime;

    fn add(self, milliseconds: i64) -> Uptime {
        Uptime(self.0.saturating_add(milliseconds))
    }
}

impl Sub for Uptime {
    type Output = i64;

    fn sub(self, earlier: Uptime) -> i64 {
        self.0.saturating_sub(earlier.0)
    }
}

/// A jump of the wall clock. Its methods correct timestamps that were taken before the jump. Later ones do not change.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ClockStep {
    /// Size of the jump: positive if the clock was set forward, negative if it was set back.
    pub by_ms: i64,
    /// The wall clock after the jump.
    pub now: Timestamp,
}

impl ClockStep {
    /// Corrects the start of a period, so that the period is not longer than before.
    pub fn since(self, at: Timestamp) -> Timestamp {
        at.saturating_add(self.by_ms.max(0)).min(self.now)
    }

    /// Corrects a deadline, so that it is not later than before.
    pub fn due(self, at: Timestamp) -> Timestamp {
        at.saturating_add(self.by_ms.min(0))
    }
}

/// The times at which a test has advanced the clock, and by how many milliseconds.
///
/// No clock really moves, because those of clients would not follow, and their next records would look old. Instead,
/// everything that is older than an advance counts as older by that much.
#[derive(Clone, Debug, Default)]
pub struct ClockAdvances(Option<Arc<[(Timestamp, i64)]>>);

/// Beyond this number, the oldest advances are joined.
const MAX_ADVANCES: usize = 4_096;

impl ClockAdvances {
    /// Adds an advance, which is not earlier than the others. A negative one takes time back.
    pub fn with(&self, at: Timestamp, by_ms: i64) -> ClockAdvances {
        let mut all = Vec::from_iter(self.iter().chain([(at, by_ms)]));
        if all.len() > MAX_ADVANCES {
            let (_, oldest) = all.remove(0);
            all[0].1 = all[0].1.saturating_add(oldest);
        }
        ClockAdvances(Some(all.into()))
    }

    pub fn iter(&self) -> impl DoubleEndedIterator<Item = (Timestamp, i64)> {
        self.0.as_deref().unwrap_or_default().iter().copied()
    }

    /// The time from which the age of something counts that was created at this time.
    pub fn backdate(&self, time: Timestamp) -> Timestamp {
        time.saturating_sub(self.since(time))
    }

    /// The sum of the advances from this time on.
    pub fn since(&self, time: Timestamp) -> i64 {
        let later = self.iter().rev().take_while(|(at, _)| *at >= time);
        later.fold(0, |sum, (_, by_ms)| sum.saturating_add(by_ms))
    }
}

/// Detects jumps of the wall clock.
pub struct WallWatch {
    /// The wall clock at uptime 0.
    began: Timestamp,
}

/// Smaller steps are ignored, because time synchronization causes them regularly.
const JUMP_MS: i64 = 1_000;

impl WallWatch {
    pub fn new(clock: &dyn Clock) -> WallWatch {
        let began = clock.now() - clock.uptime().0;
        WallWatch { began }
    }

    /// Returns the jump of the wall clock since the last call, if any.
    pub fn step(&mut self, clock: &dyn Clock) -> Option<ClockStep> {
        let now = clock.now();
        let began = now - clock.uptime().0;
        let by_ms = began - self.began;
        (by_ms.abs() > JUMP_MS).then(|| {
            self.began = began;
            ClockStep { by_ms, now }
        })
    }
}

/// A clock for tests. Both times change only when a test sets them.
pub struct ManualClock {
    now: AtomicI64,
    uptime: AtomicI64,
}

impl ManualClock {
    pub fn at(now: Timestamp) -> ManualClock {
        ManualClock {
            now: AtomicI64::new(now),
            uptime: AtomicI64::new(0),
        }
    }

    /// Lets time pass on both the wall clock and the uptime.
    pub fn advance(&self, milliseconds: i64) {
        self.now.fetch_add(milliseconds, Ordering::SeqCst);
        self.uptime.fetch_add(milliseconds, Ordering::SeqCst);
    }

    /// Makes the wall clock jump. The uptime stays the same.
    pub fn set(&self, now: Timestamp) {
        self.now.store(now, Ordering::SeqCst);
    }
}

impl Clock for ManualClock {
    fn now(&self) -> Timestamp {
        self.now.load(Ordering::SeqCst)
    }

    fn uptime(&self) -> Uptime {
        Uptime(self.uptime.load(Ordering::SeqCst))
    }

    fn suspended_ms(&self) -> i64 {
        0
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn timestamps_are_adjusted_when_the_wall_clock_jumps() {
        let clock = ManualClock::at(1_000_000);
        let mut watch = WallWatch::new(&clock);
        clock.advance(50_000);
        assert_eq!(watch.step(&clock), None);
        for (case, now, since, due) in [
            ("a day later", 87_450_000, 87_440_000, 1_060_000),
            ("and back", 1_050_000, 1_040_000, -85_340_000),
        ] {
            clock.set(now);
            let step = watch.step(&clock).expect(case);
            assert_eq!((step.since(1_040_000), step.due(1_060_000)), (since, due), "{case}");
            assert_eq!(step.since(now + 5), now, "{case}: nothing began in the future");
            assert_eq!(watch.step(&clock), None, "{case}");
        }
    }

    #[test]
    fn an_advance_ages_only_what_is_older() {
        let advances = ClockAdvances::default().with(1_000, 500).with(2_000, 30);
        let backdated = [900, 1_000, 1_001, 2_000, 2_001].map(|time| advances.backdate(time));
        assert_eq!(backdated, [370, 470, 971, 1_970, 2_001]);
    }
}
