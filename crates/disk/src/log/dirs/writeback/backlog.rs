//! The unwritten bytes of one disk: when they are written, and when writers have to wait.
//!
//! The limits are counted in units. A unit is what the disk writes in a second, or half of the target if that is more.
//! It is at most two fifths of what the kernel would leave unwritten, so that the kernel never takes over.
//!
//! | backlog | what happens |
//! |---|---|
//! | below 1 unit | Nothing. Bytes are written once they are `MAX_AGE` old. |
//! | from 1 unit | Writeback runs until half of that is left. |
//! | from 2 units, or from 1 for `MAX_BURST_TIME` | The disk is saturated. Writers keep the backlog at its target. |

use super::fair_queue::{FairQueue, Flow};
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
/// On a saturated disk, the flush of one file delays others by about this many steps.
const MAX_STEPS_PER_FILE: u64 = 5;
/// Linux writes all bytes at once that are 30 s old.
const MAX_TARGET_STEPS: u64 = 10 * STEPS_PER_SECOND;
/// For systems that do not tell their limit for unwritten bytes.
const DEFAULT_MAX_DIRTY_BYTES: u64 = 1024 * 1024 * KIB;
/// A disk that writes for this long without gaining on its backlog is the limit, even if other brokers hold its
/// writers.
const MAX_BURST_TIME: Duration = Duration::from_secs(3);
/// The disk is no longer saturated once it has been the limit in no `Period` for this long.
const CALM_TIME: Duration = Duration::from_secs(10);
/// After a saturation, writeback stays as prompt until it has had a pause of this length. Another broker may be the
/// limit for a while, and this disk must not rest meanwhile.
const PROMPT_TIME: Duration = Duration::from_secs(2);
/// How often a saturated disk without work makes room again, because writers may not have used their turn.
const IDLE_INTERVAL: Duration = Duration::from_millis(5);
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
            bytes: 0,
            rate: Rate::new(now),
            max_dirty_bytes: DEFAULT_MAX_DIRTY_BYTES,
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
        let unit = self.unit(now);
        let limit = match self.state {
            State::Writing { since } if now - since > MAX_BURST_TIME => unit,
            State::Collecting | State::Writing { .. } => 2 * unit,
            State::Saturated(_) => u64::MAX,
        };
        if self.bytes > limit {
            self.state = State::Saturated(Box::new(Saturated {
                writers: FairQueue::default(),
                period: Period::new(now),
                last_limit: now,
                summary: None,
            }));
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
        let lead = self.step_bytes(now);
        // A disk that hangs must fill up, so that appends block and the broker notices the stall.
        let hangs = self.step_began.is_some_and(|began| now - began > MAX_HOLD);
        let saturated = self.saturated().filter(|_| !hangs)?;
        saturated.period.count(topic, writer, bytes);
        let turn = saturated.writers.admit(Flow::of(topic, writer), bytes, lead)?;
        saturated.period.has_held_writers = true;
        Some(turn)
    }

    pub fn next(&mut self, now: Instant) -> Next<F> {
        self.end_period_if_due(now);
        let is_due = self.is_due(now);
        match self.state {
            State::Collecting if is_due => self.state = State::Writing { since: now },
            State::Writing { .. } if !is_due => self.state = State::Collecting,
            _ => {}
        }
        let pieces = self.take(self.step_bytes(now), |since| is_due || now - since >= MAX_AGE);
        if !pieces.is_empty() {
            self.step_began = Some(now);
            if self.is_saturated() || (is_due && now < self.prompt_until) {
                self.prompt_until = now + PROMPT_TIME;
            }
            return Next::Write(pieces);
        }
        self.make_room(0, now);
        match self.saturated() {
            Some(saturated) if saturated.writers.has_waiters() => Next::Wait(Some(now + IDLE_INTERVAL)),
            Some(saturated) => Next::Wait(Some(saturated.period.began + PERIOD)),
            None => {
                let first = self.queue.front().and_then(|id| self.files.get(id));
                Next::Wait(first.map(|first| first.since + MAX_AGE))
            }
        }
    }

    /// Ends a step. `bytes` are those that a flush had not written before.
    pub fn written(&mut self, bytes: u64, now: Instant) {
        let time = self.step_began.take().map_or(Duration::ZERO, |began| now - began);
        // Old bytes do not tell the rate, because their steps are too small and too rare.
        if bytes > 0 && !matches!(self.state, State::Collecting) {
            self.rate.add(bytes, time, now);
        }
        self.make_room(bytes, now);
        if let Some(saturated) = self.saturated() {
            saturated.period.bytes += bytes;
            saturated.period.busy += time;
        }
    }

    fn end_period_if_due(&mut self, now: Instant) {
        let Some(saturated) = self
            .saturated()
            .filter(|saturated| now - saturated.period.began >= PERIOD)
        else {
            return;
        };
        let period = std::mem::replace(&mut saturated.period, Period::new(now));
        let busy_share = period.busy.div_duration_f64(now - period.began);
        saturated.writers.forget_idle_flows();
        if busy_share > 0.5 && period.has_held_writers {
            (saturated.last_limit, saturated.summary) = (now, period.summary(now));
        } else if now - saturated.last_limit >= CALM_TIME {
            self.end_saturation();
        }
    }

    /// Lets all writers go on.
    pub fn end_saturation(&mut self) {
        self.state = State::Collecting;
    }

    pub fn bytes(&self) -> u64 {
        self.bytes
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
        self.rate
            .per_second(now)
            .min(self.max_dirty_bytes / 5 * 2)
            .max(MIN_RATE)
    }

    fn step_bytes(&self, now: Instant) -> u64 {
        self.bytes_per_second(now) / STEPS_PER_SECOND
    }

    /// About a step for each file, so that the disk needs few operations.
    fn target(&self, now: Instant) -> u64 {
        let steps = (self.files.len() as u64).clamp(MAX_STEPS_PER_FILE, MAX_TARGET_STEPS);
        // Many files also have many bytes that they have not reported yet.
        (steps * self.step_bytes(now)).min(self.max_dirty_bytes / 5 * 3)
    }

    fn unit(&self, now: Instant) -> u64 {
        self.bytes_per_second(now).max(self.target(now) / 2)
    }

    fn is_due(&self, now: Instant) -> bool {
        let threshold = match self.state {
            State::Collecting if now >= self.prompt_until => self.unit(now),
            State::Writing { .. } if now >= self.prompt_until => self.unit(now) / 2,
            _ => self.bytes_per_second(now) / 8,
        };
        self.bytes > threshold
    }

    fn make_room(&mut self, written: u64, now: Instant) {
        if !self.is_saturated() {
            return;
        }
        let longest = self.files.values().map(|file| length(&file.range)).max();
        let room_in_files = (MAX_STEPS_PER_FILE * self.step_bytes(now)).saturating_sub(longest.unwrap_or(0));
        let room = room_in_files.min(self.target(now).saturating_sub(self.bytes));
        if let Some(saturated) = self.saturated() {
            saturated.writers.make_room(written, room);
        }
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

fn length(range: &Range<u64>) -> u64 {
    range.end.saturating_sub(range.start)
}
