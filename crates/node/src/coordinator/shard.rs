//! One partition of an internal topic, with its coordinator, timers, open batch and waiting clients.
//!
//! This file only keeps the state. `runtime.rs` decides what happens to it.

use crate::replication::in_sync::Uncommitted;
use crate::replication::partition::Partition;
use bytes::Bytes;
use ottla_decisions::machine::{Machine, Ticket, Written};
use ottla_messages::writer::{TooLong, Writer};
use ottla_records::build::{BatchBuilder, BatchSpec};
use ottla_system::blocking::may_take_long;
use ottla_system::locks::{Mutex, MutexGuard};
use ottla_system::{Instant, spawn_blocking};
use ottla_types::clock::Uptime;
use ottla_types::{Backoff, ErrorCode, LeaderEpoch, Timestamp};
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;
use std::sync::atomic::{AtomicI32, Ordering};
use std::time::Duration;
use tokio::sync::{Notify, oneshot};

/// One partition of an internal topic and its coordinator.
pub struct Shard<M: Machine> {
    pub partition: Arc<Partition>,
    /// The leader epoch in which this broker was last elected. Appends fail once the partition has another one.
    epoch: AtomicI32,
    state: Mutex<State<M>>,
    /// Wakes the task that runs the timers, because one is due earlier than it expects.
    pub timers_changed: Notify,
    /// Wakes the task that closes batches.
    pub batch_begun: Notify,
    /// How many coordinators of this partition have failed in a row.
    failures: u32,
    since: Instant,
}

impl<M: Machine> Shard<M> {
    /// A coordinator that is not loaded yet. It refuses commands until `State::activate` is called.
    pub fn new(partition: Arc<Partition>, epoch: LeaderEpoch) -> Shard<M> {
        Shard {
            partition,
            epoch: AtomicI32::new(epoch),
            state: Mutex::new(State::default()),
            timers_changed: Notify::new(),
            batch_begun: Notify::new(),
            failures: 0,
            since: Instant::now(),
        }
    }

    pub fn epoch(&self) -> LeaderEpoch {
        self.epoch.load(Ordering::Relaxed)
    }

    /// Lets an active coordinator go on in `epoch` if that is the next one, because no other leader can have written
    /// then.
    pub fn continue_in(&self, epoch: LeaderEpoch) {
        if epoch.checked_sub(1) == Some(self.epoch()) && !self.partition.is_suspended() {
            // Appends run under this lock. One that has failed with the old epoch has discarded the coordinator by now.
            let mut state = self.lock();
            if state.machine().is_ok() {
                self.epoch.store(epoch, Ordering::Relaxed);
            }
        }
    }

    /// A new coordinator for the same partition, after this one has failed.
    pub fn successor(&self) -> Shard<M> {
        let failures = if self.since.elapsed() > CALM {
            1
        } else {
            self.failures.saturating_add(1)
        };
        Shard {
            failures,
            ..Shard::new(self.partition.clone(), self.epoch())
        }
    }

    /// Like `successor`, after a failure that other brokers have caused. They may recover at any moment, so the pause
    /// stays short.
    pub fn early_successor(&self) -> Shard<M> {
        Shard {
            failures: 2,
            ..Shard::new(self.partition.clone(), self.epoch())
        }
    }

    /// Pause before the coordinator is loaded. It grows with each failure, so that a permanent fault does not keep the
    /// broker busy.
    pub fn pause(&self) -> Duration {
        match self.failures {
            0 | 1 => Duration::ZERO,
            failures => BACKOFF.pause(failures - 2),
        }
    }

    /// Discards the coordinator: waiting clients get NOT_COORDINATOR, and its tasks end.
    pub fn give_up(self: &Arc<Self>) {
        let this = self.clone();
        let give_up = move || {
            this.lock().give_up();
            this.timers_changed.notify_one();
            this.batch_begun.notify_one();
        };
        // A thread that waits for the stalled disk may hold the lock.
        if self.partition.is_suspended() {
            drop(spawn_blocking(give_up))
        } else {
            give_up()
        }
    }

    /// Waits for the reply to a command.
    pub async fn reply(&self, pending: PendingReply<M>) -> Result<M::Reply, ErrorCode> {
        tokio::select! {
            biased;
            // The sender is dropped when the coordinator is discarded.
            reply = pending => reply.unwrap_or(Err(ErrorCode::NotCoordinator)),
            // A thread that waits for the disk may hold the sender.
            () = self.partition.suspension.wait() => Err(ErrorCode::NotCoordinator),
        }
    }

    /// Locks the state. Spins for a moment first. If another thread holds the lock for longer, the other tasks of this
    /// thread move to another thread.
    pub fn lock(&self) -> MutexGuard<'_, State<M>> {
        for _ in 0..SPINS {
            if let Some(state) = self.state.try_lock() {
                return state;
            }
            std::hint::spin_loop();
        }
        may_take_long(|| self.state.lock())
    }
}

/// Has the background task close the batch if the task that began it is cancelled.
pub struct Unclosed<'a, M: Machine>(pub &'a Shard<M>);

impl<M: Machine> Drop for Unclosed<'_, M> {
    fn drop(&mut self) {
        self.0.batch_begun.notify_one();
    }
}

/// State of a coordinator.
enum Phase<M> {
    /// The partition is being replayed. Commands get COORDINATOR_LOAD_IN_PROGRESS.
    Loading,
    Active(M),
    /// The coordinator was discarded for good. Commands get NOT_COORDINATOR.
    Gone,
}

/// The encoded records of one decision.
pub struct Part {
    /// Keys and values, one after the other.
    bytes: Bytes,
    ends: Vec<RecordEnds>,
    /// The timestamp that the records get in their batch.
    now: Timestamp,
}

/// Where the key and the value of a record end in the bytes of a `Part`.
struct RecordEnds {
    key: usize,
    value: usize,
    /// False for a tombstone.
    has_value: bool,
}

impl Part {
    /// Encodes the records. Fails if a field is too long for its format.
    pub fn of<R: Written>(records: &[R], now: Timestamp) -> Result<Part, TooLong> {
        let mut writer = Writer::with_capacity(records.len() * TYPICAL_RECORD_BYTES);
        let one = |record| {
            let (key_end, has_value) = Written::write(record, &mut writer);
            RecordEnds {
                key: key_end,
                value: writer.len(),
                has_value,
            }
        };
        let ends = records.iter().map(one).collect();
        let part = Part {
            bytes: writer.into_bytes()?,
            ends,
            now,
        };
        debug_assert!(part.can_be_read::<R>(), "what is written can be read");
        Ok(part)
    }

    /// Whether each record, when decoded, would be encoded in the same way.
    fn can_be_read<R: Written>(&self) -> bool {
        self.records().all(|(key, value)| {
            let written = (Bytes::copy_from_slice(key), value.map(Bytes::copy_from_slice));
            let read = R::decode(written.0.clone(), written.1.clone());
            read.is_ok_and(|read| read.is_some_and(|read| read.encode() == Ok(written)))
        })
    }

    /// Upper limit of the size in a batch.
    pub fn size(&self) -> usize {
        self.bytes.len() + self.ends.len() * FRAME
    }

    pub fn put_into(&self, builder: &mut BatchBuilder) {
        builder.reserve(self.size());
        for (key, value) in self.records() {
            builder.push(self.now, Some(key), value, &[]);
        }
    }

    /// The key and the value of each record. The value is `None` for a tombstone.
    fn records(&self) -> impl Iterator<Item = (&[u8], Option<&[u8]>)> {
        let mut begin = 0;
        self.ends.iter().map(move |ends| {
            let key = self.bytes.get(begin..ends.key).unwrap_or_default();
            begin = ends.value;
            let value = self.bytes.get(ends.key..ends.value).filter(|_| ends.has_value);
            (key, value)
        })
    }
}

/// Records that are applied but not appended yet, and the replies that depend on them.
pub struct Batch<M: Machine> {
    pub builder: BatchBuilder,
    pub replies: Vec<(Ticket, M::Reply)>,
}

/// Replies that wait until the log is committed up to `end`.
struct Waiting<M: Machine> {
    end: Uncommitted,
    replies: Vec<(Ticket, M::Reply)>,
}

/// The reply to a command, once it is sent.
pub type PendingReply<M> = oneshot::Receiver<Result<<M as Machine>::Reply, ErrorCode>>;

/// Everything that the lock of a coordinator protects.
pub struct State<M: Machine> {
    phase: Phase<M>,
    /// Tickets number the commands. A state machine names the ticket when it replies, which may be much later, as for
    /// JoinGroup.
    last_ticket: u64,
    /// Clients that wait for a reply.
    asked: BTreeMap<Ticket, oneshot::Sender<Result<M::Reply, ErrorCode>>>,
    batch: Option<Batch<M>>,
    /// Replies whose records are appended but not committed yet.
    uncommitted: VecDeque<Waiting<M>>,
    /// Whether a task waits for the first entry of `uncommitted`. There must be only one, because each removes the
    /// entry that it has waited for.
    is_watched: bool,
    /// When each timer is due. `by_time` has the same entries in the order of their times.
    timers: BTreeMap<M::Timer, Uptime>,
    by_time: BTreeSet<(Uptime, M::Timer)>,
}

impl<M: Machine> Default for State<M> {
    fn default() -> State<M> {
        State {
            phase: Phase::Loading,
            last_ticket: 0,
            asked: BTreeMap::new(),
            batch: None,
            uncommitted: VecDeque::new(),
            is_watched: false,
            timers: BTreeMap::new(),
            by_time: BTreeSet::new(),
        }
    }
}

impl<M: Machine> State<M> {
    /// The state machine, or the error for clients if it is still loading or was discarded.
    pub fn machine(&mut self) -> Result<&mut M, ErrorCode> {
        match &mut self.phase {
            Phase::Loading => Err(ErrorCode::CoordinatorLoadInProgress),
            Phase::Active(machine) => Ok(machine),
            Phase::Gone => Err(ErrorCode::NotCoordinator),
        }
    }

    pub fn is_gone(&self) -> bool {
        matches!(self.phase, Phase::Gone)
    }

    /// Registers a new command. Returns its ticket, and the channel on which its reply will arrive.
    pub fn admit(&mut self) -> Result<(Ticket, PendingReply<M>), ErrorCode> {
        self.machine()?;
        // Removes clients that have disconnected.
        if self.last_ticket.is_multiple_of(SWEEP_EVERY) {
            self.asked.retain(|_, requester| !requester.is_closed());
        }
        self.last_ticket += 1;
        let ticket = Ticket(self.last_ticket);
        let (requester, answer) = oneshot::channel();
        self.asked.insert(ticket, requester);
        Ok((ticket, answer))
    }

    /// Whether the records fit into the open batch. If none is open, the answer is yes, because a new one accepts any
    /// size.
    pub fn has_room_for(&self, part: &Part, max: usize) -> bool {
        let open = self.batch.as_ref();
        open.is_none_or(|batch| batch.builder.size().saturating_add(part.size()) <= max)
    }

    /// Adds records to the open batch. Returns whether that began a new one.
    pub fn add(&mut self, part: Part) -> bool {
        let begins = self.batch.is_none();
        let batch = self.batch.get_or_insert_with(|| Batch {
            builder: BatchBuilder::new(BatchSpec::default()),
            replies: Vec::new(),
        });
        part.put_into(&mut batch.builder);
        begins
    }

    /// Removes the open batch. The caller has to append it and send its replies, or discard the coordinator.
    pub fn take_batch(&mut self) -> Option<Batch<M>> {
        self.batch.take()
    }

    /// Replies depend on everything that was applied so far. So they wait for the open batch or, if there is none, for
    /// the last uncommitted one.
    pub fn answer_in_order(&mut self, mut replies: Vec<(Ticket, M::Reply)>) {
        self.answer(replies.extract_if(.., |(_, reply)| M::is_immediate(reply)).collect());
        match (&mut self.batch, self.uncommitted.back_mut()) {
            (Some(batch), _) => batch.replies.extend(replies),
            (None, Some(last)) => last.replies.extend(replies),
            (None, None) => self.answer(replies),
        }
    }

    /// Holds replies back until the log is committed up to `end`. Returns whether the caller must start the task that
    /// waits for that.
    pub fn answer_once_committed(&mut self, end: Uncommitted, replies: Vec<(Ticket, M::Reply)>) -> bool {
        self.uncommitted.push_back(Waiting { end, replies });
        !std::mem::replace(&mut self.is_watched, true)
    }

    /// The next records whose commit the task waits for. After `None` the task must end; the next waiting record starts
    /// a new one.
    pub fn next_to_watch(&mut self) -> Option<Uncommitted> {
        let next = self.uncommitted.front().map(|first| first.end);
        self.is_watched = next.is_some();
        next
    }

    /// Sends the replies that waited for `end`.
    pub fn is_committed(&mut self, end: Uncommitted) {
        if self.uncommitted.front().is_some_and(|first| first.end == end)
            && let Some(first) = self.uncommitted.pop_front()
        {
            self.answer(first.replies);
        }
    }

    /// Fails all waiting commands after the time limit, although their records may still be committed.
    pub fn refuse_uncommitted(&mut self, why: ErrorCode) {
        let waiting = self.uncommitted.iter_mut();
        let replies: Vec<_> = waiting
            .flat_map(|waiting| std::mem::take(&mut waiting.replies))
            .collect();
        for (ticket, _) in replies {
            self.send_reply(ticket, Err(why));
        }
    }

    /// Sends replies now. Everything that they depend on must be committed.
    pub fn answer(&mut self, replies: Vec<(Ticket, M::Reply)>) {
        for (ticket, reply) in replies {
            self.send_reply(ticket, Ok(reply));
        }
    }

    /// Sends the reply for a ticket. Only the first reply counts, and a ticket whose client is gone is ignored.
    fn send_reply(&mut self, ticket: Ticket, answer: Result<M::Reply, ErrorCode>) {
        if let Some(requester) = self.asked.remove(&ticket) {
            // The client may have disconnected.
            let _ = requester.send(answer);
        }
    }

    /// Ends the loading. From now on commands are admitted.
    pub fn activate(&mut self, machine: M) {
        self.phase = Phase::Active(machine);
    }

    /// Drops the state machine, its timers and the open batch. This closes the channels of all waiting clients, which
    /// then get NOT_COORDINATOR.
    pub fn give_up(&mut self) {
        *self = State {
            phase: Phase::Gone,
            last_ticket: self.last_ticket,
            ..State::default()
        };
    }

    /// Sets a timer, replacing its earlier time. `None` cancels it.
    pub fn set_timer(&mut self, timer: M::Timer, at: Option<Uptime>) {
        if let Some(before) = self.timers.remove(&timer) {
            self.by_time.remove(&(before, timer.clone()));
        }
        if let Some(at) = at {
            self.timers.insert(timer.clone(), at);
            self.by_time.insert((at, timer));
        }
    }

    /// Gives each timer the number of milliseconds that `left` returns for those that it has left.
    pub fn move_timers(&mut self, now: Uptime, left: &impl Fn(&M::Timer, i64) -> i64) {
        for (timer, at) in self.timers.clone() {
            let at = now + left(&timer, at - now).max(0);
            self.set_timer(timer, Some(at));
        }
    }

    /// Whether no timer is due, or about to continue its work, and all records are committed.
    pub fn is_idle(&self, now: Uptime) -> bool {
        self.first_due().is_none_or(|due| due > now + 1) && self.batch.is_none() && self.uncommitted.is_empty()
    }

    /// When the earliest timer is due; `None` if none is set.
    pub fn first_due(&self) -> Option<Uptime> {
        self.by_time.first().map(|(at, _)| *at)
    }

    /// Removes and returns the earliest timer, if it is due.
    pub fn take_due(&mut self, now: Uptime) -> Option<M::Timer> {
        if self.by_time.first().is_none_or(|(at, _)| *at > now) {
            return None;
        }
        let (_, timer) = self.by_time.pop_first()?;
        self.timers.remove(&timer);
        Some(timer)
    }

    /// Time until the next timer is due; `None` if the coordinator was discarded.
    pub fn next_timer(&self, now: Uptime) -> Option<Duration> {
        if self.is_gone() {
            return None;
        }
        Some(self.first_due().map_or(LONG_TIME, |at| now.until(at)))
    }
}

/// Attempts to get the lock without blocking. They take some microseconds, longer than the lock is usually held.
const SPINS: usize = 200;
/// Upper limit of a record's size in a batch, without its key and value.
const FRAME: usize = 40;
/// Typical size of a committed offset with its key.
const TYPICAL_RECORD_BYTES: usize = 128;
/// How many commands arrive between two searches for disconnected clients.
const SWEEP_EVERY: u64 = 1024;
/// If a coordinator has run for this long, its failure is not counted together with earlier ones.
const CALM: Duration = Duration::from_secs(60);
/// The pauses before a coordinator is loaded that has failed at least twice in a row.
const BACKOFF: Backoff = Backoff::from_millis(100, 10_000);
/// Sleep time if no timer is set.
const LONG_TIME: Duration = Duration::from_secs(3600);
