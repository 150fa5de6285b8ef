//! The unwritten bytes of one disk: when they are written, and when writers have to wait.
//!
//! The backlog goes to the disk in *steps*. Two steps are in flight, so that the disk has work while the broker
//! prepares the next one. The size of a step follows the disk's rate and latency.
//!
//! The limits are counted in units. A unit is what the disk writes in a second, or half of the target if that is more.
//! It is at most two fifths of what the kernel would leave unwritten, so that the kernel does not take over.
//!
//! | backlog | what happens |
//! |---|---|
//! | below 1 unit | Nothing. Bytes are written once they are `MAX_AGE` old. |
//! | from 1 unit | Writeback runs until half of that is left. |
//! | from 2 units, or from 1 for `MAX_BURST_TIME` | The disk is saturated. Writers keep the backlog at its target. |
//!
//! Holding writers helps only if it keeps the disk's queue short. It cannot do so if the disk is slow to respond
//! regardless, for example because another program fills its queue.
//!
//! | `Responsiveness` | throttling |
//! |---|---|
//! | `Quick` | May begin. |
//! | `Uncertain` | Continues, but does not begin. |
//! | `Slow` | Is *suspended*, so that only the kernel limits the writers. |
//!
//! There is one exception. A backlog above the kernel's threshold makes any disk slow, and only throttling cures that.
//! So the broker makes an *attempt*: it throttles regardless, and judges the disk anew once the backlog has shrunk.

use super::KIB;
use super::fair_queue::FairQueue;
use super::latency::{Latency, Responsiveness};
use super::rate::Rate;
use super::usage::{Period, Saturation, Writer};
use ottla_system::Instant;
use ottla_types::Backoff;
use std::collections::{HashMap, VecDeque};
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::oneshot;

/// Bytes are written after this time at the latest, so that the next burst finds room.
const MAX_AGE: Duration = Duration::from_secs(5);
/// A flush of another file waits for about two steps.
const MIN_STEP_TIME: Duration = Duration::from_millis(25);
/// A disk has *run dry* if it delayed one reply for so long that it finished both steps meanwhile. Probes rarely meet
/// such delays. For `DRY_MEMORY` afterwards, steps are this long, so that the disk has work during the next delay.
/// The I/O limit of a cgroup looks the same, so these steps must still be short enough for an election's fsyncs.
const STEP_TIME_AFTER_DRY: Duration = Duration::from_millis(75);
const DRY_MEMORY: Duration = Duration::from_secs(15);
/// With this, the broker's steps are over 90 % of the disk's queue, whatever other programs add to it. The disk then
/// spends about as much of its time on them as it would with the kernel's own writeback.
const LATENCIES_PER_STEP: u32 = 8;
const MAX_PIECES_PER_STEP: usize = 256;
/// The limits never assume less than this rate, so that one slow step does not hold back a modest load.
const MIN_RATE: u64 = 8 * 1024 * KIB;
/// On a saturated disk, the flush of one file delays others by about this time, or by two steps if they take longer.
const MAX_TIME_PER_FILE: Duration = Duration::from_millis(250);
/// A cloud volume reaches its throughput with writes of this size, despite its limit on operations.
const MIN_TARGET_PER_FILE: u64 = 128 * KIB;
/// Linux writes all bytes at once that are 30 s old.
const MAX_TARGET_SECONDS: u64 = 10;
/// For systems that do not tell their limit for unwritten bytes.
const DEFAULT_MAX_DIRTY_BYTES: u64 = 1024 * 1024 * KIB;
/// A disk that writes for this long without gaining on its backlog is the limit, even if other brokers hold its
/// writers.
const MAX_BURST_TIME: Duration = Duration::from_secs(3);
/// The disk is no longer saturated once it has been the limit in no `Period` for this long.
const CALM_TIME: Duration = Duration::from_secs(10);
/// On a saturated or slow disk, writeback is *prompt*: it starts early, to avoid adding a burst to a long queue.
/// It stays so until it has had a pause of this length, because another broker may be the limit for a while, and this
/// disk must not rest meanwhile.
const PROMPT_TIME: Duration = Duration::from_secs(2);
/// How often a saturated disk without work makes room again, because writers may not have used their turn.
const IDLE_INTERVAL: Duration = Duration::from_millis(5);
const PERIOD: Duration = Duration::from_secs(2);
/// On a disk that really is slow, each attempt to throttle delays producers for seconds, so failed attempts back off.
const ATTEMPT_BACKOFF: Backoff = Backoff::from_millis(30_000, 240_000);

/// What to do next.
pub enum Next<F> {
    /// Start to write one step, and then wait for the step before it. One of them may be empty.
    Write {
        start: Vec<Piece<F>>,
        finish: Vec<Piece<F>>,
    },
    /// Measure the disk's latency.
    Probe,
    /// Nothing until this time, or until more is appended.
    Wait(Option<Instant>),
}

/// A range of a file.
pub type Piece<F> = (F, Range<u64>);

/// The backlog of one disk. `F` refers to a file.
pub struct Backlog<F> {
    files: HashMap<usize, Unwritten<F>>,
    /// The keys of `files`, in the order of their turns.
    queue: VecDeque<usize>,
    /// Alternates with each step. See `take_from_longest`.
    is_turn_of_longest: bool,
    /// The size of all ranges in `files`.
    bytes: u64,
    /// The step that was started last.
    in_flight: Vec<Piece<F>>,
    rate: Rate,
    latency: Latency,
    /// See `ottla_system::max_dirty_bytes`.
    pub max_dirty_bytes: u64,
    /// How long the task has waited for the step that finished last.
    last_wait: Duration,
    /// See `STEP_TIME_AFTER_DRY`.
    long_steps_until: Instant,
    state: State,
    /// See `PROMPT_TIME`.
    prompt_until: Instant,
    is_suspended: bool,
    /// The number of attempts since the disk was last quick, and the earliest time for another one.
    attempts: u32,
    next_attempt: Instant,
}

struct Unwritten<F> {
    file: F,
    range: Range<u64>,
    since: Instant,
}

enum State {
    Collecting,
    Writing { since: Instant },
    Saturated(Box<Saturated>),
}

struct Saturated {
    writers: FairQueue,
    period: Period,
    /// The end and the summary of the last period in which the disk was the limit.
    last_limit: Instant,
    summary: Option<Saturation>,
}

impl<F: Clone> Backlog<F> {
    pub fn new(now: Instant) -> Backlog<F> {
        Backlog {
            files: HashMap::new(),
            queue: VecDeque::new(),
            is_turn_of_longest: false,
            bytes: 0,
            in_flight: Vec::new(),
            rate: Rate::new(now),
            latency: Latency::new(now),
            max_dirty_bytes: DEFAULT_MAX_DIRTY_BYTES,
            last_wait: Duration::ZERO,
            long_steps_until: now,
            state: State::Collecting,
            prompt_until: now,
            is_suspended: false,
            attempts: 0,
            next_attempt: now,
        }
    }

    /// Notes appended bytes of the file with this id. Returns whether the result of `next` may have changed.
    pub fn add(&mut self, id: usize, file: F, range: Range<u64>, now: Instant) -> bool {
        let was_empty = self.queue.is_empty();
        let unwritten = self.files.entry(id).or_insert_with(|| {
            self.queue.push_back(id);
            let range = range.start..range.start;
            Unwritten {
                file,
                range,
                since: now,
            }
        });
        // After a truncation, the new range begins before the end of the old one.
        let joined = unwritten.range.start.min(range.start)..range.end;
        self.bytes = self.bytes + length(&joined) - length(&unwritten.range);
        unwritten.range = joined;
        self.update_suspension(now);
        let unit = self.unit(now);
        let limit = match self.state {
            State::Writing { since } if now - since > MAX_BURST_TIME => unit,
            State::Collecting | State::Writing { .. } => 2 * unit,
            State::Saturated(_) => u64::MAX,
        };
        if self.bytes > limit && self.is_quick(now) {
            self.begin_saturation(now);
        }
        was_empty || self.is_due(now)
    }

    /// Counts an append. Returns what its writer has to wait for.
    pub fn admit(
        &mut self,
        topic: &Arc<str>,
        writer: Writer<'_>,
        bytes: u64,
        now: Instant,
    ) -> Option<oneshot::Receiver<()>> {
        // The steps of a slow disk are so long that an attempt would hold nobody.
        let lead = (2 * self.step_bytes(now)).min(self.bytes_per_second(now));
        let saturated = self.saturated()?;
        saturated.period.count(topic, writer, bytes);
        let turn = saturated.writers.admit(topic, writer, bytes, lead)?;
        saturated.period.has_held_writers = true;
        Some(turn)
    }

    /// After a `Write`, call `written`. After a `Probe`, call `probed`.
    pub fn next(&mut self, now: Instant) -> Next<F> {
        self.update_suspension(now);
        self.end_period_if_due(now);
        let is_due = self.is_due(now);
        match self.state {
            State::Collecting if is_due => self.state = State::Writing { since: now },
            State::Writing { .. } if !is_due && self.in_flight.is_empty() => self.state = State::Collecting,
            _ => {}
        }
        let is_probe_due = is_due && self.latency.is_probe_due(now);
        // A probe must not wait behind a step.
        let start = if is_probe_due {
            Vec::new()
        } else {
            self.take_step(is_due, now)
        };
        self.make_room(total_length(&start), now);
        let finish = std::mem::replace(&mut self.in_flight, start.clone());
        let next = if !start.is_empty() || !finish.is_empty() {
            Next::Write { start, finish }
        } else if is_probe_due {
            Next::Probe
        } else {
            return Next::Wait(self.next_wakeup(now));
        };
        if self.is_saturated() || !self.is_quick(now) || (is_due && now < self.prompt_until) {
            self.prompt_until = now + PROMPT_TIME;
        }
        self.latency.begin_wait(now);
        next
    }

    fn next_wakeup(&self, now: Instant) -> Option<Instant> {
        match &self.state {
            State::Saturated(saturated) if saturated.writers.has_waiters() => Some(now + IDLE_INTERVAL),
            State::Saturated(saturated) => Some(saturated.period.began + PERIOD),
            State::Collecting | State::Writing { .. } => Some(self.files.get(self.queue.front()?)?.since + MAX_AGE),
        }
    }

    /// Ends a `Next::Write`. `bytes` are those of the finished step that a flush had not written before.
    pub fn written(&mut self, bytes: u64, now: Instant) {
        let time = self.latency.end_wait(now);
        let wait_before = std::mem::replace(&mut self.last_wait, time);
        let previous_was_late = self.bytes_in(wait_before, now) > 3 * self.step_bytes(now);
        // A step is also late if the disk is busy with a flush. Longer steps help only if the disk was idle.
        let was_done_meanwhile = 4 * self.bytes_in(time, now) < bytes;
        if previous_was_late && was_done_meanwhile {
            self.long_steps_until = now + DRY_MEMORY;
        }
        // Steps of old bytes are too small and too rare to tell the rate. During a suspension, the kernel may have
        // written the bytes already.
        if !matches!(self.state, State::Collecting) && !self.is_suspended {
            self.rate.add(bytes, time, now);
        }
        if let Some(saturated) = self.saturated() {
            saturated.period.written_bytes += bytes;
            saturated.period.busy += time;
        }
    }

    /// Ends a `Next::Probe`.
    pub fn probed(&mut self, now: Instant) {
        self.latency.end_probe(self.is_saturated(), now);
    }

    fn update_suspension(&mut self, now: Instant) {
        if self.bytes() > self.max_dirty_bytes && (self.is_saturated() || now >= self.next_attempt) {
            self.latency.discount_slow_probes();
            self.attempts += u32::from(!self.is_saturated());
            self.next_attempt = now + ATTEMPT_BACKOFF.pause(self.attempts.saturating_sub(1));
            self.begin_saturation(now);
        }
        match self.latency.responsiveness(now) {
            Responsiveness::Quick => (self.is_suspended, self.attempts, self.next_attempt) = (false, 0, now),
            Responsiveness::Uncertain => {}
            Responsiveness::Slow => {
                self.is_suspended = true;
                self.end_saturation();
            }
        }
    }

    fn is_quick(&self, now: Instant) -> bool {
        self.latency.responsiveness(now) == Responsiveness::Quick
    }

    pub fn is_suspended(&self) -> bool {
        self.is_suspended
    }

    /// Returns true if the disk is slow to respond, and the steps do not keep up with the writers.
    pub fn is_behind(&self, now: Instant) -> bool {
        !self.is_quick(now) && self.bytes() > self.bytes_per_second(now)
    }

    fn end_period_if_due(&mut self, now: Instant) {
        let is_quick = self.is_quick(now);
        let Some(saturated) = self.saturated() else { return };
        if now - saturated.period.began < PERIOD {
            return;
        }
        let period = std::mem::replace(&mut saturated.period, Period::new(now));
        if period.busy.div_duration_f64(now - period.began) > 0.5 && period.has_held_writers {
            saturated.last_limit = now;
            // On a disk that others keep busy, the broker's writes show neither its rate nor who is at fault.
            if is_quick && let Some(summary) = period.summary(now) {
                saturated.summary = Some(summary);
            }
        }
        saturated.writers.end_period(period);
        if now - saturated.last_limit >= CALM_TIME {
            self.end_saturation();
        }
    }

    fn begin_saturation(&mut self, now: Instant) {
        self.is_suspended = false;
        if !self.is_saturated() {
            self.state = State::Saturated(Box::new(Saturated {
                writers: FairQueue::default(),
                period: Period::new(now),
                last_limit: now,
                summary: None,
            }));
        }
    }

    /// Lets all writers go on.
    pub fn end_saturation(&mut self) {
        self.state = State::Collecting;
    }

    pub fn bytes(&self) -> u64 {
        self.bytes + total_length(&self.in_flight)
    }

    pub fn is_saturated(&self) -> bool {
        matches!(self.state, State::Saturated(_))
    }

    pub fn saturation(&self) -> Option<&Saturation> {
        match &self.state {
            State::Saturated(saturated) => saturated.summary.as_ref(),
            State::Collecting | State::Writing { .. } => None,
        }
    }

    fn saturated(&mut self) -> Option<&mut Saturated> {
        match &mut self.state {
            State::Saturated(saturated) => Some(saturated),
            State::Collecting | State::Writing { .. } => None,
        }
    }

    fn bytes_per_second(&self, now: Instant) -> u64 {
        self.rate.per_second(now).max(MIN_RATE)
    }

    pub fn step_bytes(&self, now: Instant) -> u64 {
        let min_time = if now < self.long_steps_until {
            STEP_TIME_AFTER_DRY
        } else {
            MIN_STEP_TIME
        };
        let bytes = self.efficient_write_bytes(now).max(self.bytes_in(min_time, now));
        bytes.min(self.max_target(now))
    }

    /// Returns the size of a write for which the disk's latency hardly matters.
    fn efficient_write_bytes(&self, now: Instant) -> u64 {
        self.bytes_in(self.latency.estimate() * LATENCIES_PER_STEP, now)
    }

    fn bytes_in(&self, time: Duration, now: Instant) -> u64 {
        (self.bytes_per_second(now) as f64 * time.as_secs_f64()) as u64
    }

    /// Returns the backlog that a saturated disk keeps.
    ///
    /// A larger one lets each file collect bytes for a larger write. But the kernel may send all of it to the disk at
    /// once, and a controller resigns if its fsync waits for two seconds. So the target exceeds one second only if the
    /// writes would otherwise be too small for this disk.
    fn target(&self, now: Instant) -> u64 {
        let files = self.files.len() as u64;
        let useful = (files * 2 * self.step_bytes(now)).min(self.bytes_per_second(now));
        let needed = files * self.efficient_write_bytes(now).max(MIN_TARGET_PER_FILE);
        let target = useful.max(needed).max(self.max_file_bytes(now));
        target.min(self.max_target(now))
    }

    fn max_file_bytes(&self, now: Instant) -> u64 {
        self.bytes_in(MAX_TIME_PER_FILE, now).max(2 * self.step_bytes(now))
    }

    fn max_target(&self, now: Instant) -> u64 {
        // Many files also have many bytes that they have not reported yet.
        (MAX_TARGET_SECONDS * self.bytes_per_second(now)).min(self.max_dirty_bytes / 5 * 3)
    }

    fn unit(&self, now: Instant) -> u64 {
        let unit = self.bytes_per_second(now).max(self.target(now) / 2);
        unit.min(self.max_dirty_bytes / 5 * 2)
    }

    fn is_due(&self, now: Instant) -> bool {
        let threshold = match self.state {
            State::Collecting if now >= self.prompt_until => self.unit(now),
            State::Writing { .. } if now >= self.prompt_until => self.unit(now) / 2,
            _ => self.bytes_per_second(now).min(self.unit(now)) / 8,
        };
        self.bytes > threshold
    }

    fn make_room(&mut self, taken: u64, now: Instant) {
        if !self.is_saturated() {
            return;
        }
        let longest = self.files.values().map(|file| length(&file.range)).max();
        let room_in_files = self.max_file_bytes(now).saturating_sub(longest.unwrap_or(0));
        let room = room_in_files.min(self.target(now).saturating_sub(self.bytes));
        if let Some(saturated) = self.saturated() {
            saturated.writers.make_room(taken, room);
        }
    }

    fn take_step(&mut self, is_due: bool, now: Instant) -> Vec<Piece<F>> {
        let mut wanted = self.step_bytes(now);
        if is_due && self.in_flight.is_empty() {
            // The second step needs bytes, too.
            wanted = wanted.min(self.bytes.div_ceil(2));
        }
        self.is_turn_of_longest ^= true;
        if self.is_turn_of_longest
            && self.is_saturated()
            && let Some(piece) = self.take_from_longest(wanted, now)
        {
            return vec![piece];
        }
        self.take(wanted, |since| is_due || now - since >= MAX_AGE)
    }

    /// One busy file among many would get its turn too rarely. It would reach `max_file_bytes`, at which all
    /// writers are slowed. So a file that is halfway there may take every second step.
    fn take_from_longest(&mut self, bytes: u64, now: Instant) -> Option<Piece<F>> {
        // This is at least a step.
        let halfway = self.max_file_bytes(now) / 2;
        let id = self
            .queue
            .iter()
            .max_by_key(|id| self.files.get(id).map(|file| length(&file.range)))?;
        let longest = self.files.get_mut(id)?;
        if length(&longest.range) <= halfway {
            return None;
        }
        let start = longest.range.start;
        longest.range.start += bytes;
        self.bytes -= bytes;
        Some((longest.file.clone(), start..start + bytes))
    }

    /// Takes about `wanted` bytes from the first files, as long as `is_wanted` accepts their age.
    fn take(&mut self, wanted: u64, is_wanted: impl Fn(Instant) -> bool) -> Vec<Piece<F>> {
        let (mut pieces, mut taken) = (Vec::new(), 0);
        while pieces.len() < MAX_PIECES_PER_STEP {
            let first = self.queue.front().and_then(|id| Some((*id, self.files.get_mut(id)?)));
            let Some((id, first)) = first.filter(|(_, first)| taken < wanted && is_wanted(first.since)) else {
                break;
            };
            let left = length(&first.range);
            // A small rest would cost an operation of its own.
            let bytes = if left > wanted / 2 * 3 { wanted } else { left };
            pieces.push((first.file.clone(), first.range.start..first.range.start + bytes));
            first.range.start += bytes;
            taken += bytes;
            self.queue.pop_front();
            if first.range.is_empty() {
                self.files.remove(&id);
            } else {
                self.queue.push_back(id);
            }
        }
        self.bytes -= taken;
        pieces
    }
}

fn total_length<F>(pieces: &[Piece<F>]) -> u64 {
    pieces.iter().map(|(_, range)| length(range)).sum()
}

fn length(range: &Range<u64>) -> u64 {
    range.end.saturating_sub(range.start)
}
