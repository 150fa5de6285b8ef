//! The `Clock` of a running node.

use crate::locks::Mutex;
use crate::{Instant, Next, Worker};
use ottla_types::Timestamp;
use ottla_types::clock::{Clock, ClockAdvances, Uptime};
use std::sync::atomic::{AtomicI64, Ordering};
use std::sync::{Arc, OnceLock, Weak};
use std::time::Duration;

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
        let counted = looked - self.lost.load(Ordering::Acquire);
        let min = self.min.load(Ordering::Acquire);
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
        crate::date()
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

#[cfg(test)]
mod tests {
    use super::*;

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
