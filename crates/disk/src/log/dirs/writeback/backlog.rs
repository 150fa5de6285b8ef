//! The unwritten bytes of one disk: when they are written, and when writers have to wait.
//!
//! All limits are times that the disk needs for the backlog:
//!
//! | backlog | what happens |
//! |---|---|
//! | below 1 s | Nothing. Bytes are written once they are `MAX_AGE` old. |
//! | from 1 s | Writeback runs until half of that is left. |
//! | from 2 s, or from 1 s for `MAX_BURST_TIME` | The disk is saturated. Writers are held until a quarter of a second is left, and then keep it there. |
//!
//! A second counts as at most two fifths of what the kernel would leave unwritten, so that it never takes over.

use super::chunk::ChunkSize;
use super::fair_queue::FairQueue;
use super::rate::Rate;
use super::usage::{Period, Saturation, Writer};
use super::{KIB, MAX_HOLD};
use ottla_system::Instant;
use std::collections::{HashMap, VecDeque};
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::oneshot;

/// Bytes are written after this time at the latest, so that the next burst finds room.
const MAX_AGE: Duration = Duration::from_secs(5);
/// A flush of another file waits for about one step.
const STEPS_PER_SECOND: u64 = 20;
const MAX_PIECES_PER_STEP: usize = 256;
/// The limits never assume less than this rate, so that one slow step does not hold back a modest load.
const MIN_RATE: u64 = 8 * 1024 * KIB;
/// For systems that do not tell their limit for unwritten bytes.
const DEFAULT_MAX_DIRTY_BYTES: u64 = 1024 * 1024 * KIB;
/// A disk that writes for this long without gaining on its backlog is the limit, even if other brokers hold its writers.
const MAX_BURST_TIME: Duration = Duration::from_secs(3);
/// The disk is no longer saturated once no writer has waited for this long.
const CALM_TIME: Duration = Duration::from_secs(10);
/// After a saturation, writeback stays as prompt until it has had a pause of this length. Another broker may be the limit
/// for a while, and this disk must not rest meanwhile.
const PROMPT_TIME: Duration = Duration::from_secs(2);
/// How often a saturated disk without work makes room again, because writers may not have used their turn.
const IDLE_INTERVAL: Duration = Duration::from_millis(5);
/// The length of a `Period`, in time that the disk works.
const PERIOD: Duration = Duration::from_secs(2);

/// What to do next.
pub enum Next<F> {
    /// A step: these pieces are written together.
    Write(Vec<Piece<F>>),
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
    /// The size of all ranges in `files`.
    bytes: u64,
    rate: Rate,
    /// See `ottla_system::max_dirty_bytes`.
    pub max_dirty_bytes: u64,
    chunk: ChunkSize,
    state: State,
    /// See `PROMPT_TIME`.
    prompt_until: Instant,
    /// When the step began that is being written.
    step_began: Option<Instant>,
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
    last_wait: Instant,
    period: Period,
    /// Of the last complete period.
    summary: Option<Saturation>,
}

impl<F: Clone> Backlog<F> {
    pub fn new(now: Instant) -> Backlog<F> {
        Backlog {
            files: HashMap::new(),
            queue: VecDeque::new(),
            bytes: 0,
            rate: Rate::new(now),
            max_dirty_bytes: DEFAULT_MAX_DIRTY_BYTES,
            chunk: ChunkSize::default(),
            state: State::Collecting,
            prompt_until: now,
            step_began: None,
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
        let second = self.bytes_per_second(now);
        let limit = match self.state {
            State::Writing { since } if now - since > MAX_BURST_TIME => second,
            State::Collecting | State::Writing { .. } => 2 * second,
            State::Saturated(_) => u64::MAX,
        };
        if self.bytes > limit {
            self.state = State::Saturated(Box::new(Saturated {
                writers: FairQueue::default(),
                last_wait: now,
                period: Period::default(),
                summary: None,
            }));
        }
        was_empty || self.is_due(second, now)
    }

    /// Counts an append. Returns what its writer has to wait for.
    pub fn admit(
        &mut self,
        topic: &Arc<str>,
        writer: Writer<'_>,
        bytes: u64,
        now: Instant,
    ) -> Option<oneshot::Receiver<()>> {
        // Followers go before the producers of their topic, or they would fall out of the ISR if those use `acks=1`.
        let lead = self.bytes_per_second(now)
            / if writer == Writer::Follower {
                2
            } else {
                STEPS_PER_SECOND
            };
        // A disk that hangs must fill up, so that appends block and the broker notices the stall.
        let hangs = self.step_began.is_some_and(|began| now - began > MAX_HOLD);
        let saturated = self.saturated().filter(|_| !hangs)?;
        saturated.period.count(topic, writer, bytes);
        let flow = (writer != Writer::CatchUp).then(|| topic.clone());
        let turn = saturated.writers.admit(flow, bytes, lead)?;
        saturated.last_wait = now;
        Some(turn)
    }

    pub fn next(&mut self, now: Instant) -> Next<F> {
        let is_calm =
            |saturated: &mut Saturated| !saturated.writers.has_waiters() && now - saturated.last_wait >= CALM_TIME;
        if self.saturated().is_some_and(is_calm) {
            self.end_saturation();
        }
        let second = self.bytes_per_second(now);
        let is_due = self.is_due(second, now);
        match self.state {
            State::Collecting if is_due => self.state = State::Writing { since: now },
            State::Writing { .. } if !is_due => self.state = State::Collecting,
            _ => {}
        }
        let pieces = self.take(second / STEPS_PER_SECOND, |since| is_due || now - since >= MAX_AGE);
        if !pieces.is_empty() {
            self.step_began = Some(now);
            if self.is_saturated() || (is_due && now < self.prompt_until) {
                self.prompt_until = now + PROMPT_TIME;
            }
            return Next::Write(pieces);
        }
        self.make_room(0, now);
        if let Some(saturated) = self.saturated() {
            let has_waiters = saturated.writers.has_waiters();
            return Next::Wait(Some(if has_waiters {
                now + IDLE_INTERVAL
            } else {
                saturated.last_wait + CALM_TIME
            }));
        }
        let first = self.queue.front().and_then(|id| self.files.get(id));
        Next::Wait(first.map(|first| first.since + MAX_AGE))
    }

    /// Ends a step. `written` has the bytes of each piece that a flush had not written before.
    pub fn written(&mut self, written: &[u64], now: Instant) {
        let time = self.step_began.take().map_or(Duration::ZERO, |began| now - began);
        let bytes = written.iter().sum();
        // Old bytes do not tell the rate, because their steps are too small and too rare.
        if bytes > 0 && !matches!(self.state, State::Collecting) {
            self.rate.add(bytes, time, now);
        }
        self.make_room(bytes, now);
        let State::Saturated(saturated) = &mut self.state else {
            return;
        };
        let period = &mut saturated.period;
        period.bytes += bytes;
        period.pieces += written.iter().filter(|bytes| **bytes > 0).count() as u64;
        period.time += time;
        if period.time >= PERIOD {
            let period = std::mem::take(period);
            self.chunk.end_period(&period);
            saturated.summary = period.summary().or(saturated.summary.take());
            saturated.writers.forget_idle_flows();
        }
    }

    /// Lets all writers go on.
    pub fn end_saturation(&mut self) {
        self.state = State::Collecting;
        self.chunk.cancel_trial();
    }

    pub fn bytes(&self) -> u64 {
        self.bytes
    }

    /// How many bytes a log collects before it calls `add`.
    pub fn chunk(&self) -> u64 {
        self.chunk.bytes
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

    /// The unit of all limits.
    fn bytes_per_second(&self, now: Instant) -> u64 {
        self.rate
            .per_second(now)
            .min(self.max_dirty_bytes / 5 * 2)
            .max(MIN_RATE)
    }

    /// Whether to write, if the disk takes `second` bytes in a second.
    fn is_due(&self, second: u64, now: Instant) -> bool {
        self.bytes
            > match self.state {
                State::Collecting if now >= self.prompt_until => second,
                State::Writing { .. } if now >= self.prompt_until => second / 2,
                _ => second / 8,
            }
    }

    fn make_room(&mut self, written: u64, now: Instant) {
        let room = (self.bytes_per_second(now) / 4).saturating_sub(self.bytes);
        if let Some(saturated) = self.saturated() {
            saturated.writers.make_room(written, room);
        }
    }

    /// Takes about `wanted` bytes from the first files, as long as `is_wanted` accepts their age.
    fn take(&mut self, wanted: u64, is_wanted: impl Fn(Instant) -> bool) -> Vec<Piece<F>> {
        let (mut pieces, mut taken) = (Vec::new(), 0);
        // No file has two pieces in a step, because the kernel would merge those of a trial.
        for _ in 0..self.queue.len().min(MAX_PIECES_PER_STEP) {
            let first = self.queue.front().and_then(|id| Some((*id, self.files.get_mut(id)?)));
            let Some((id, first)) = first.filter(|(_, first)| taken < wanted && is_wanted(first.since)) else {
                break;
            };
            let (left, max) = (
                length(&first.range),
                wanted.max(self.chunk.bytes).min(self.chunk.max_piece()),
            );
            // A small rest would cost an operation of its own.
            let bytes = if left > max / 2 * 3 { max } else { left };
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

fn length(range: &Range<u64>) -> u64 {
    range.end.saturating_sub(range.start)
}
