//! Waits for something that happens in another process or thread. A wait that times out panics at the line of its
//! caller.

use std::fmt::Debug;
use std::time::{Duration, Instant};

/// Long enough that only something that never happens fails a test.
pub const TIMEOUT: Duration = Duration::from_secs(60);

#[track_caller]
pub fn wait_until(condition: impl FnMut() -> bool) {
    Deadline::after(TIMEOUT).wait_until(condition);
}

/// Calls `read` until its result is as expected, and returns that result. A failure shows the last one.
#[track_caller]
pub fn wait_for<T: Debug>(read: impl FnMut() -> T, is_expected: impl FnMut(&T) -> bool) -> T {
    Deadline::after(TIMEOUT).wait_for(read, is_expected)
}

#[track_caller]
pub fn wait_for_value<T: Debug + PartialEq<E>, E>(read: impl FnMut() -> T, expected: E) {
    wait_for(read, |value| *value == expected);
}

/// Repeats an attempt until it has a result.
#[track_caller]
pub fn eventually<T>(attempt: impl FnMut() -> Option<T>) -> T {
    let last = Deadline::after(TIMEOUT).poll(attempt, Option::is_some);
    last.ok().flatten().expect("no attempt has succeeded in time")
}

/// The end of a wait that has a timeout of its own, or of several waits that share one.
#[derive(Clone, Copy)]
pub struct Deadline {
    began: Instant,
    timeout: Duration,
}

impl Deadline {
    pub fn after(timeout: Duration) -> Deadline {
        let began = Instant::now();
        Deadline { began, timeout }
    }

    #[track_caller]
    pub fn wait_until(self, condition: impl FnMut() -> bool) {
        self.wait_for(condition, |holds| *holds);
    }

    #[track_caller]
    pub fn wait_for<T: Debug>(self, read: impl FnMut() -> T, is_expected: impl FnMut(&T) -> bool) -> T {
        match self.poll(read, is_expected) {
            Ok(value) => value,
            Err(last) => panic!("after {:?}, the value is still {last:?}", self.timeout),
        }
    }

    /// Like `wait_for`, but returns the last value as an error instead of panicking.
    pub fn poll<T>(self, mut read: impl FnMut() -> T, mut is_expected: impl FnMut(&T) -> bool) -> Result<T, T> {
        loop {
            let value = read();
            if is_expected(&value) {
                return Ok(value);
            }
            let waited = self.began.elapsed();
            if waited >= self.timeout {
                return Err(value);
            }
            // Without a pause, a test that waits would take a core from its brokers.
            std::thread::sleep((waited / 10).clamp(Duration::from_millis(5), Duration::from_millis(20)));
        }
    }

    /// For a loop that is asynchronous, or that must not pause because it keeps a broker busy.
    #[track_caller]
    pub fn check(self, failure: &str) {
        assert!(
            self.began.elapsed() < self.timeout,
            "after {:?}: {failure}",
            self.timeout
        );
    }
}
