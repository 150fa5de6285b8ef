//! Tracks how long a disk takes for a write that is not queued behind the broker's own steps.
//!
//! That time is the disk's own latency plus the queue of other programs. Steps cannot measure it, because a step also
//! takes long on a disk with a low throughput. So a *probe*, a write of one page, runs between steps.

use super::MAX_HOLD;
use ottla_system::Instant;
use std::collections::VecDeque;
use std::time::Duration;

/// A probe that takes longer is *slow*. Keeping such a disk busy would take a queue of more than a second, so
/// throttling could not protect an fsync.
const MAX_LATENCY: Duration = Duration::from_millis(60);
/// This many probes cover about four seconds or more, so some of them are likely to run while no flush is in progress.
const REMEMBERED_PROBES: usize = 16;
/// No step is in flight during a probe, so probes are this many latencies apart.
const LATENCIES_PER_PROBE: u32 = 50;
const MIN_PROBE_INTERVAL: Duration = Duration::from_millis(250);
/// The limits of `Latency::slow_time` for `Responsiveness::Quick` and `Responsiveness::Slow`.
const MAX_QUICK_TIME: Duration = Duration::from_millis(500);
const MAX_SLOW_TIME: Duration = Duration::from_secs(3);

/// How a disk responds when the broker's own steps are not in its queue.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Responsiveness {
    /// The last probe was quick, and the broker has hardly waited for the disk since it was last slow.
    Quick,
    /// The disk has only just become slow or quick. A short disturbance looks the same.
    Uncertain,
    /// The disk has been slow for seconds, or it hangs.
    Slow,
}

pub struct Latency {
    /// The durations of the last probes, beginning with the latest.
    probes: VecDeque<Duration>,
    /// How many of the latest probes were slow, without those that were discounted.
    slow_probes_in_a_row: u32,
    estimate: Duration,
    next_probe: Instant,
    /// Whether the broker waits for a step or a probe, and since when that is so.
    is_waiting: bool,
    since: Instant,
    /// The value of `slow_time` at `since`.
    slow_time: Duration,
}

impl Latency {
    pub fn new(now: Instant) -> Latency {
        Latency {
            probes: VecDeque::new(),
            slow_probes_in_a_row: 0,
            estimate: Duration::ZERO,
            next_probe: now,
            is_waiting: false,
            since: now,
            slow_time: Duration::ZERO,
        }
    }

    pub fn responsiveness(&self, now: Instant) -> Responsiveness {
        // Appends must be able to fill up a disk that hangs, so that they block and the broker notices the stall.
        if self.is_waiting && now - self.since > MAX_HOLD {
            return Responsiveness::Slow;
        }
        match self.slow_probes_in_a_row {
            0 if self.slow_time(now) <= MAX_QUICK_TIME => Responsiveness::Quick,
            // A single probe may take seconds if the kernel has just sent the broker's whole backlog to the disk.
            2.. if self.slow_time(now) >= MAX_SLOW_TIME => Responsiveness::Slow,
            _ => Responsiveness::Uncertain,
        }
    }

    /// Returns the latency from which the size of a step is derived.
    ///
    /// This is the `median`, or a `short_probe` on a saturated disk. Many probes wait behind fsyncs there, and that
    /// delay would sustain itself: longer steps delay the fsyncs, and those delay the next probes.
    pub fn estimate(&self) -> Duration {
        self.estimate
    }

    /// Returns the median of the last three probes. A single probe may meet an fsync of the broker, or a gap in
    /// another program's writes.
    fn median(&self) -> Duration {
        let mut sorted = [0, 1, 2].map(|age| self.probes.get(age).copied().unwrap_or_default());
        sorted.sort();
        sorted[1]
    }

    /// Skips the shortest eighth of the remembered probes, which may have met gaps in another program's writes.
    fn short_probe(&self) -> Duration {
        let mut sorted = Vec::from(self.probes.clone());
        sorted.sort();
        sorted.get(sorted.len() / 8).copied().unwrap_or_default()
    }

    pub fn is_probe_due(&self, now: Instant) -> bool {
        now >= self.next_probe
    }

    /// Begins the wait for a step or a probe.
    pub fn begin_wait(&mut self, now: Instant) {
        (self.slow_time, self.since, self.is_waiting) = (self.slow_time(now), now, true);
    }

    /// Returns the duration of the wait.
    pub fn end_wait(&mut self, now: Instant) -> Duration {
        let wait = now - self.since;
        self.slow_time = if self.slow_probes_in_a_row > 0 {
            MAX_SLOW_TIME.min(self.slow_time + wait)
        } else {
            self.slow_time.saturating_sub(wait)
        };
        (self.since, self.is_waiting) = (now, false);
        wait
    }

    /// Ends the wait for a probe. Delays in the broker, such as a wait for a thread, count because steps have them too.
    pub fn end_probe(&mut self, is_saturated: bool, now: Instant) {
        let duration = now - self.since;
        self.probes.truncate(REMEMBERED_PROBES - 1);
        self.probes.push_front(duration);
        self.slow_probes_in_a_row = if duration > MAX_LATENCY {
            self.slow_probes_in_a_row.saturating_add(1)
        } else {
            0
        };
        self.estimate = if is_saturated {
            self.short_probe()
        } else {
            self.median()
        };
        // While the disk is slow or gets slower, it matters more to learn quickly whether it stays so.
        let pause = if duration > MAX_LATENCY || self.median() > 2 * self.estimate {
            Duration::ZERO
        } else {
            duration.min(self.estimate) * LATENCIES_PER_PROBE
        };
        self.next_probe = now + pause.max(MIN_PROBE_INTERVAL);
        self.end_wait(now);
    }

    /// Call this if the broker itself may have made the disk slow. It takes a new probe to show that it is `Slow`.
    pub fn discount_slow_probes(&mut self) {
        self.slow_probes_in_a_row = self.slow_probes_in_a_row.min(1);
        self.slow_time = Duration::ZERO;
    }

    /// A leaky bucket: it fills while the broker waits after a slow probe, up to `MAX_SLOW_TIME`, and drains at all
    /// other times. The current wait is always added, because the disk may have become slow since the last probe.
    fn slow_time(&self, now: Instant) -> Duration {
        if self.is_waiting {
            self.slow_time + (now - self.since)
        } else {
            self.slow_time.saturating_sub(now - self.since)
        }
    }
}
