//! Estimates how many bytes a disk writes per second.

use super::KIB;
use ottla_system::Instant;
use std::time::Duration;

/// Without measurements, a disk counts as slow. That is safe, and a fast one soon shows what it can do.
const ASSUMED_RATE: f64 = (32 * 1024 * KIB) as f64;
/// The assumption counts like a measurement of this length, because a throttled disk that was idle takes its first
/// bytes at once. With more weight, a fast disk would have to write much of each burst only to prove itself.
const ASSUMED_SECONDS: f64 = 0.1;
/// Measurements fade within a few times this, because a disk may get slower: its credits run out, or others use it.
const MEMORY_SECONDS: f64 = 2.0;

/// The recent bytes, and the time that they took.
pub struct Rate {
    bytes: f64,
    seconds: f64,
    at: Instant,
}

impl Rate {
    pub fn new(now: Instant) -> Rate {
        Rate {
            bytes: 0.0,
            seconds: 0.0,
            at: now,
        }
    }

    pub fn add(&mut self, bytes: u64, time: Duration, now: Instant) {
        let weight = self.weight(now);
        *self = Rate {
            bytes: self.bytes * weight + bytes as f64,
            seconds: self.seconds * weight + time.as_secs_f64(),
            at: now,
        };
    }

    pub fn per_second(&self, now: Instant) -> u64 {
        let weight = self.weight(now);
        ((self.bytes * weight + ASSUMED_RATE * ASSUMED_SECONDS) / (self.seconds * weight + ASSUMED_SECONDS)) as u64
    }

    fn weight(&self, now: Instant) -> f64 {
        (-(now - self.at).as_secs_f64() / MEMORY_SECONDS).exp()
    }
}
