//! Clocks. All other modules get the time from a `Clock`, which tests can set.
//!
//! There are two kinds of time. The wall clock is only for timestamps, because it jumps when it is set, when a laptop
//! wakes up, or when a virtual machine is restored. All durations are differences of uptimes, which do not jump.

use crate::locks::Mutex;
use crate::system;
use crate::system::{Instant, Next, Worker};
use crate::types::Timestamp;
use std::ops::{Add, Sub};
use std::sync::atomic::{AtomicI64, Ordering};
use std::sync::{Arc, OnceLock, Weak};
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
/// for `GRACE` after that.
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

/// Maximum time between two readings of the clock, in milliseconds. A thread reads it at least this often.
const TICK: i64 = 2_000;
/// If the clock was not read for this time, the process or its machine was suspended.
const SUSPENDED: i64 = 2_500;
/// Time that members and brokers get after a suspension to send a heartbeat before their sessions end. They send one
/// every five seconds or sooner.
const GRACE: i64 = 5_000;

/// The clock of the operating system.
///
/// A long gap between two readings means that the process was suspended. The gap is left out of the uptime, because
/// otherwise all sessions would expire at once when the process continues.
pub struct SystemClock {
    began: Instant,
    /// Time of the last reading, in milliseconds since the start.
    looked: AtomicI64,
    /// Time since the start that was spent suspended.
    lost: AtomicI64,
    /// The uptime at the latest suspension. The uptime never falls below this value.
    min: AtomicI64,
    /// Held while a suspension is subtracted, so that two threads do not subtract the same one.
    waking: Mutex<()>,
    advances: Mutex<ClockAdvances>,
    thread: OnceLock<Worker>,
}

/// Ends the thread at once.
impl Drop for SystemClock {
    fn drop(&mut self) {
        self.thread.get().inspect(|thread| thread.wake());
    }
}

impl SystemClock {
    fn new() -> SystemClock {
        SystemClock {
            began: Instant::now(),
            looked: AtomicI64::new(0),
            lost: AtomicI64::new(0),
            min: AtomicI64::new(-GRACE),
            waking: Mutex::new(()),
            advances: Mutex::default(),
            thread: OnceLock::new(),
        }
    }

    /// Starts a thread that reads the clock regularly, as long as the clock is in use.
    pub fn start() -> std::io::Result<Arc<SystemClock>> {
        let clock = Arc::new(SystemClock::new());
        let watched: Weak<SystemClock> = Arc::downgrade(&clock);
        let watch = move || match watched.upgrade() {
            Some(clock) => Next::After(clock.look()),
            None => Next::Ends,
        };
        let _ = clock.thread.set(Worker::start("clock", watch)?);
        Ok(clock)
    }

    /// Reads the clock if necessary. Returns the time until the next reading.
    fn look(&self) -> Duration {
        let passed = self.passed();
        let mut rest = TICK - (passed - self.looked.load(Ordering::Acquire));
        if rest <= 0 {
            self.uptime_at(passed);
            rest = TICK;
        }
        Duration::from_millis(rest.unsigned_abs())
    }

    /// Milliseconds since the start, including suspensions.
    fn passed(&self) -> i64 {
        self.began.elapsed().as_millis() as i64
    }

    /// Records a reading at `passed` milliseconds since the start, and converts it to an uptime.
    fn uptime_at(&self, passed: i64) -> Uptime {
        let looked = self.looked.load(Ordering::Acquire);
        if passed - looked > SUSPENDED {
            self.wake(passed);
        } else if passed > looked {
            self.looked.fetch_max(passed, Ordering::AcqRel);
        }
        let counted = passed - self.lost.load(Ordering::Acquire);
        Uptime(counted.max(self.min.load(Ordering::Acquire)))
    }

    /// Removes the time of a suspension from the uptime. The first thread that reads the clock after a suspension does
    /// this.
    fn wake(&self, passed: i64) {
        // Check again under the lock, because another thread may have handled this suspension meanwhile.
        let _waking = self.waking.lock();
        let looked = self.looked.load(Ordering::Acquire);
        if passed - looked <= SUSPENDED {
            return;
        }
        let (counted, min) = (
            looked - self.lost.load(Ordering::Acquire),
            self.min.load(Ordering::Acquire),
        );
        let before = counted.max(min);
        // Even if the process is suspended again and again, the uptime advances for at least half of the time that it
        // runs.
        let grace = (before - min).min(GRACE).max(min - counted);
        self.min.store(before, Ordering::Release);
        self.lost.store(passed + grace - before, Ordering::Release);
        // Stored last, so that a thread that sees this value also sees the others.
        self.looked.fetch_max(passed, Ordering::AcqRel);
    }
}

impl Clock for SystemClock {
    fn now(&self) -> Timestamp {
        system::date()
    }

    fn uptime(&self) -> Uptime {
        self.uptime_at(self.passed())
    }

    fn suspended_ms(&self) -> i64 {
        self.lost.load(Ordering::Acquire)
    }

    fn advances(&self) -> ClockAdvances {
        self.advances.lock().clone()
    }

    fn set_advances(&self, advances: ClockAdvances) {
        *self.advances.lock() = advances;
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

    #[test]
    fn a_suspension_does_not_count_towards_timeouts() {
        let clock = SystemClock::new();
        let mut passed = 0;
        // Reads the clock like the clock's thread, after a suspension of this many milliseconds.
        let mut run = |suspended: i64, milliseconds: i64| {
            passed += suspended;
            for _ in 0..milliseconds / 500 {
                clock.uptime_at(passed);
                passed += 500;
            }
            clock.uptime_at(passed)
        };
        for (case, suspended, runs, uptime) in [
            ("it runs", 0, 3_000, 3_000),
            ("nobody looked for a moment", 2_000, 0, 5_000),
            ("suspended for a minute, then the time to speak", 60_000, GRACE, 5_000),
            ("it runs on", 0, 2_000, 7_000),
            ("suspended again", 600_000, 1_000, 7_000),
            (
                "and at once again: what is left of the time to speak",
                600_000,
                GRACE,
                11_000,
            ),
            ("it runs on", 0, 1_000, 12_000),
        ] {
            assert_eq!(run(suspended, runs), Uptime(uptime), "{case}");
        }
        let before = run(0, 0);
        let after = (0..50).map(|_| run(3_000, 4_500)).last().unwrap();
        assert!(
            after - before > 50 * 4_500 / 3,
            "it goes on, however often it is suspended"
        );
    }
}
