//! Runs a coordinator (a state machine, `Machine`) for each partition of an internal topic that this broker leads.
//!
//! Records of commands that arrive close together share a batch. A reply is sent only once everything that it depends
//! on is appended and committed, even for commands that only read. If a coordinator has applied records that cannot be
//! appended, or if it panics, it is discarded and loaded again from the log. Waiting clients are told to retry.
//!
//! The lock of a coordinator is held briefly: expired timers are handled in short steps, and expensive work runs as a
//! background task.
//!
//! A command takes this way: `run` locks the coordinator, `execute` lets it decide, `write` adds the records to the
//! open batch and applies them, `close` appends the batch, and `watch_commits` sends the replies.

use crate::coordinator::loader;
use crate::coordinator::shard::{Part, Shard, State, Unclosed};
use crate::replication::in_sync::Uncommitted;
use crate::replication::partition::Partition;
use ottla_decisions::machine::{BackgroundJob, Decision, Machine, Ticket, Written};
use ottla_disk::log::AppendOptions;
use ottla_records::compress::{Codec, Compression, room_before_compression};
use ottla_system as system;
use ottla_system::locks::RwLock;
use ottla_system::{Instant, RuntimeHandle};
use ottla_types::clock::SharedClock;
use ottla_types::{ErrorCode, LeaderEpoch, PartitionId};
use std::any::Any;
use std::collections::HashMap;
use std::panic;
use std::panic::AssertUnwindSafe;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::Semaphore;
use tokio::time::timeout;
use tracing::{debug, error, warn};

/// How to create a coordinator, and the settings that it runs with.
pub struct CoordinatorFactory<M: Machine> {
    /// Creates an empty state machine. It is called again for each load.
    pub machine: Box<dyn Fn() -> M + Send + Sync>,
    pub world: MakeWorld<M>,
    /// Logs an event. It runs under the coordinator's lock.
    pub report: Box<dyn Fn(M::Event) + Send + Sync>,
    pub compression: Compression,
    pub linger: Linger,
    /// Maximum time that a reply waits for other replicas.
    pub time_limit: Duration,
    /// How many background tasks (`BackgroundJob`) run at the same time.
    pub jobs: usize,
    /// The size of one read while a coordinator is loaded. A larger batch is read alone.
    pub load_bytes: u32,
}

/// Builds the input of one decision, for the coordinator of this partition.
pub type MakeWorld<M> = Box<dyn Fn(&Partition) -> <M as Machine>::World + Send + Sync>;

/// How long a batch stays open for more records.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Linger {
    /// Until all tasks that are ready have run. On an idle broker this causes no delay.
    WhileBusy,
    /// For a fixed time. With zero, the batch is closed after each command.
    For(Duration),
}

impl Linger {
    /// Converts a value of the configs `….append.linger.ms`. A negative one means `WhileBusy`.
    pub(crate) fn of_ms(ms: i32) -> Linger {
        u64::try_from(ms).map_or(Linger::WhileBusy, |ms| Linger::For(Duration::from_millis(ms)))
    }
}

/// The coordinators of one internal topic on this broker.
pub struct Coordinators<M: Machine> {
    pub(super) maker: CoordinatorFactory<M>,
    pub(super) clock: SharedClock,
    /// The runtime on which background tasks are started, even if a request is handled on another one.
    pub(super) runtime: RuntimeHandle,
    /// Limits how many background tasks run at once, for all coordinators of the topic together.
    jobs: Semaphore,
    shards: RwLock<HashMap<PartitionId, Arc<Shard<M>>>>,
}

/// How long expired timers are handled before other tasks get the coordinator.
const PIECE: Duration = Duration::from_millis(1);
/// Pause before the next expired timers are handled, in which other tasks get the coordinator.
const TIMER_PAUSE: Duration = Duration::from_millis(1);
/// How often postponed timers check whether the partition has enough in-sync replicas again.
const UNTIL_IN_SYNC: Duration = Duration::from_millis(100);

impl<M: Machine<Record: Written>> Coordinators<M> {
    /// Must be called within a tokio runtime.
    pub fn new(maker: CoordinatorFactory<M>, clock: SharedClock) -> Arc<Coordinators<M>> {
        Arc::new(Coordinators {
            jobs: Semaphore::new(maker.jobs),
            maker,
            clock,
            runtime: RuntimeHandle::current(),
            shards: RwLock::default(),
        })
    }

    /// Passes a command to the coordinator of a partition. Returns its reply once everything that the reply depends on
    /// is committed.
    pub async fn run(self: &Arc<Self>, partition: PartitionId, command: M::Command) -> Result<M::Reply, ErrorCode> {
        let shard = self.shard(partition).ok_or(ErrorCode::NotCoordinator)?;
        self.run_in(shard, command).await
    }

    /// Like `run`, but also returns the leader epoch of the coordinator that has replied. There may be a newer one by
    /// then.
    pub async fn run_with_epoch(
        self: &Arc<Self>,
        partition: PartitionId,
        command: M::Command,
    ) -> Result<(LeaderEpoch, M::Reply), ErrorCode> {
        let shard = self.shard(partition).ok_or(ErrorCode::NotCoordinator)?;
        Ok((shard.epoch(), self.run_in(shard, command).await?))
    }

    async fn run_in(self: &Arc<Self>, shard: Arc<Shard<M>>, command: M::Command) -> Result<M::Reply, ErrorCode> {
        shard.partition.wait_for_disk().await;
        if shard.partition.is_suspended() {
            return Err(ErrorCode::NotCoordinator);
        }
        let can_commit = shard.partition.state().has_enough_in_sync();
        // Refused before the decision: if its records could not be appended, the coordinator would have to be loaded
        // again.
        if !can_commit && shard.lock().machine()?.needs_write(&command) {
            return Err(ErrorCode::CoordinatorNotAvailable);
        }
        let (answer, begins) = {
            let mut state = shard.lock();
            let (ticket, answer) = state.admit()?;
            let decide = |machine: &mut M, world: &M::World| machine.decide(world, ticket, command);
            let begins = self.execute(&shard, &mut state, decide)?;
            if !can_commit {
                // The wait would be in vain. Other brokers send one request at a time, so it would delay other
                // partitions, too.
                state.refuse_uncommitted(ErrorCode::CoordinatorNotAvailable);
            }
            (answer, begins)
        };
        if begins {
            // On the runtime for expensive requests this task may be delayed, which would delay all commands in the
            // batch. So the background task closes the batch in that case.
            let at_home = RuntimeHandle::current().id() == self.runtime.id();
            match self.maker.linger {
                Linger::WhileBusy if at_home => self.close_own(&shard).await,
                _ => shard.batch_begun.notify_one(),
            }
        }
        shard.reply(answer).await
    }

    /// The partitions that have a coordinator on this broker.
    pub fn partitions(&self) -> Vec<PartitionId> {
        let mut partitions: Vec<PartitionId> = self.shards().keys().copied().collect();
        partitions.sort_unstable();
        partitions
    }

    /// The leader epoch in which this broker coordinates the partition.
    pub fn epoch(&self, partition: PartitionId) -> Option<LeaderEpoch> {
        self.shard(partition).map(|shard| shard.epoch())
    }

    /// Passes a command to all coordinators. A coordinator that is not ready returns an error.
    pub(crate) async fn run_all(
        self: &Arc<Self>,
        mut command: impl FnMut() -> M::Command,
    ) -> Vec<Result<M::Reply, ErrorCode>> {
        let partitions = self.partitions();
        let mut replies = Vec::with_capacity(partitions.len());
        for partition in partitions {
            replies.push(self.run(partition, command()).await);
        }
        replies
    }

    /// Shows each coordinator that is loaded to `visit`, without waiting for its followers. The state may never be
    /// committed, so this is only for metrics.
    pub(crate) fn inspect_all(&self, mut visit: impl FnMut(PartitionId, &M)) {
        let shards = self.partitions().into_iter().filter_map(|index| self.shard(index));
        for shard in shards.filter(|shard| !shard.partition.is_suspended()) {
            if let Ok(machine) = shard.lock().machine() {
                visit(shard.partition.index, machine);
            }
        }
    }

    /// Like `run_all`, without waiting for the replies. A coordinator that waits for its followers does not delay the
    /// others.
    pub(crate) fn submit_to_all(self: &Arc<Self>, mut command: impl FnMut() -> M::Command) {
        for partition in self.partitions() {
            let this = self.clone();
            let command = command();
            self.runtime.spawn(async move { this.run(partition, command).await });
        }
    }

    /// Waits until the current coordinators have finished loading.
    pub(crate) async fn until_loaded(&self) {
        let shards = Vec::from_iter(self.shards().values().cloned());
        for shard in shards {
            let is_loading = || shard.lock().machine().err() == Some(ErrorCode::CoordinatorLoadInProgress);
            while is_loading() {
                tokio::time::sleep(TIMER_PAUSE).await;
            }
        }
    }

    /// Changes the time that the timers have left, because a test has advanced the clock. Returns when the work that
    /// is due then is committed.
    pub(crate) async fn move_timers(&self, left: impl Fn(&M::Timer, i64) -> i64) {
        self.until_loaded().await;
        let shards = Vec::from_iter(self.shards().values().cloned());
        for shard in &shards {
            shard.lock().move_timers(self.clock.uptime(), &left);
            shard.timers_changed.notify_one();
        }
        for shard in &shards {
            while shard.partition.state().has_enough_in_sync() && !shard.lock().is_idle(self.clock.uptime()) {
                tokio::time::sleep(TIMER_PAUSE).await;
            }
        }
    }

    /// Call this when this broker becomes leader of the partition. Starts to load its coordinator.
    pub fn elected(self: &Arc<Self>, partition: Arc<Partition>, epoch: LeaderEpoch) {
        let mut shards = self.shards.write();
        // Leader epochs are comparable only within one topic id, because a topic that is created again starts over.
        let is_known = |known: &Arc<Shard<M>>| known.partition.topic_id == partition.topic_id && known.epoch() >= epoch;
        if shards.get(&partition.index).is_some_and(is_known) {
            return;
        }
        let shard = Arc::new(Shard::new(partition, epoch));
        let before = shards.insert(shard.partition.index, shard.clone());
        drop(shards);
        before.iter().for_each(|shard| shard.give_up());
        self.begin(shard);
    }

    /// Starts the two tasks of a coordinator: one loads it and runs its timers, and the other closes its batches.
    fn begin(self: &Arc<Self>, shard: Arc<Shard<M>>) {
        let this = self.clone();
        let served = shard.clone();
        self.runtime.spawn(async move { this.serve(served).await });
        let this = self.clone();
        self.runtime.spawn(async move { this.close_batches(shard).await });
    }

    /// Replaces a coordinator whose state cannot be trusted any more.
    fn start_over(self: &Arc<Self>, shard: &Arc<Shard<M>>, successor: Shard<M>) {
        let this = self.clone();
        let shard = shard.clone();
        let successor = Arc::new(successor);
        // This needs a task of its own, because the caller holds the coordinator's lock.
        self.runtime.spawn(async move {
            match this.shards.write().get_mut(&shard.partition.index) {
                Some(known) if Arc::ptr_eq(known, &shard) => *known = successor.clone(),
                // Another broker leads the partition now, or a newer coordinator has already taken over.
                _ => return,
            }
            shard.give_up();
            this.begin(successor);
        });
    }

    /// Call this when this broker stops leading the partition.
    pub(crate) fn resigned(&self, partition: PartitionId) {
        let mut shards = self.shards.write();
        let known = shards.remove(&partition);
        drop(shards);
        if let Some(shard) = known {
            shard.give_up();
        }
    }

    /// Discards all coordinators, because the topic was deleted or the broker stops.
    pub fn resign_all(&self) {
        let partitions = self.partitions();
        partitions.into_iter().for_each(|partition| self.resigned(partition));
    }

    fn shards(&self) -> ottla_system::locks::RwLockReadGuard<'_, HashMap<PartitionId, Arc<Shard<M>>>> {
        self.shards.read()
    }

    /// The coordinator of a partition; `None` if this broker does not lead it. It may still be loading.
    pub(super) fn shard(&self, partition: PartitionId) -> Option<Arc<Shard<M>>> {
        self.shards().get(&partition).cloned()
    }

    /// Loads the coordinator, then handles its timers until it is discarded.
    async fn serve(self: Arc<Self>, shard: Arc<Shard<M>>) {
        tokio::time::sleep(shard.pause()).await;
        // Until then the log may lack records, and takes no new ones.
        shard.partition.compared().await;
        if !self.load(&shard).await {
            return;
        }
        let next = || shard.lock().next_timer(self.clock.uptime());
        while let Some(wait) = next() {
            // Timers that are due are handled without a sleep, because even the shortest one takes a millisecond.
            if wait.is_zero() {
                // Most timers write a record. If that is refused, the coordinator must be loaded again and cannot even
                // answer reads.
                if !shard.partition.state().has_enough_in_sync() {
                    tokio::time::sleep(UNTIL_IN_SYNC).await;
                } else if !self.expire(&shard) {
                    tokio::time::sleep(TIMER_PAUSE).await;
                }
                continue;
            }
            tokio::select! {
                () = tokio::time::sleep(wait) => {}
                () = shard.timers_changed.notified() => {}
            }
        }
    }

    /// Closes each open batch after the linger time, until the coordinator is discarded.
    async fn close_batches(self: Arc<Self>, shard: Arc<Shard<M>>) {
        loop {
            shard.batch_begun.notified().await;
            match self.maker.linger {
                Linger::WhileBusy => system::yield_briefly().await,
                Linger::For(time) => tokio::time::sleep(time).await,
            }
            let mut state = shard.lock();
            if state.is_gone() {
                return;
            }
            self.close(&shard, &mut state);
        }
    }

    /// The task that began a batch also closes it, which saves waking another task. If it is cancelled before, the
    /// background task closes the batch.
    async fn close_own(self: &Arc<Self>, shard: &Arc<Shard<M>>) {
        let unclosed = Unclosed(shard);
        tokio::task::yield_now().await;
        std::mem::forget(unclosed);
        self.close(shard, &mut shard.lock());
    }

    /// Replays the partition on a blocking thread, and activates the coordinator. Returns `false` if that failed or the
    /// coordinator was discarded meanwhile.
    async fn load(self: &Arc<Self>, shard: &Arc<Shard<M>>) -> bool {
        if shard.lock().is_gone() {
            return false;
        }
        let this = self.clone();
        let partition = shard.partition.clone();
        let loaded =
            system::spawn_blocking(move || loader::load(&partition, this.maker.load_bytes, &this.maker.machine));
        let loaded = loaded.await;
        let mut state = shard.lock();
        let machine = match loaded {
            _ if state.is_gone() => return false,
            Ok(Ok(machine)) => machine,
            Ok(Err(why)) => {
                self.fail(shard, &mut state, &why);
                return false;
            }
            Err(error) => {
                // Without a panic, the task was cancelled because the runtime is shutting down.
                if let Ok(panic) = error.try_into_panic() {
                    self.fail(shard, &mut state, text_of(&*panic));
                }
                return false;
            }
        };
        state.activate(machine);
        // The log may end with records of the previous leader that are not committed yet. They are applied, too, so
        // replies must wait for them.
        let uncommitted = shard.partition.state().uncommitted_end();
        if let Some(end) = uncommitted {
            self.answer_once_committed(shard, &mut state, end, Vec::new());
        }
        self.execute_in_background(shard, &mut state, M::loaded);
        true
    }

    /// Handles the timers that are due. Returns `false` if some are left, because other tasks should get the
    /// coordinator first.
    fn expire(self: &Arc<Self>, shard: &Arc<Shard<M>>) -> bool {
        let began = Instant::now();
        let mut state = shard.lock();
        let now = self.clock.uptime();
        while let Some(timer) = state.take_due(now) {
            // Timers that are set for now run in the next millisecond at the earliest, so that a coordinator cannot
            // loop.
            let expire = |machine: &mut M, world: &M::World| machine.expire(world, timer).not_before(now + 1);
            self.execute_in_background(shard, &mut state, expire);
            if began.elapsed() > PIECE {
                return false;
            }
        }
        true
    }

    /// Runs one command and carries out its decision. Returns whether it began a batch, which the caller has to close.
    ///
    /// After a panic the coordinator's state may be inconsistent. The command that caused it fails with
    /// UNKNOWN_SERVER_ERROR; other clients are told to retry.
    pub(super) fn execute(
        self: &Arc<Self>,
        shard: &Arc<Shard<M>>,
        state: &mut State<M>,
        ask: impl FnOnce(&mut M, &M::World) -> Decision<M>,
    ) -> Result<bool, ErrorCode> {
        let judged = panic::catch_unwind(AssertUnwindSafe(|| {
            let world = (self.maker.world)(&shard.partition);
            let decision = ask(state.machine()?, &world);
            Ok(self.carry_out(shard, state, decision))
        }));
        judged.unwrap_or_else(|panic| {
            self.fail(shard, state, text_of(&*panic));
            Err(ErrorCode::UnknownServerError)
        })
    }

    /// Like `execute`, for timers and background work. No caller closes the batch, so the background task does.
    fn execute_in_background(
        self: &Arc<Self>,
        shard: &Arc<Shard<M>>,
        state: &mut State<M>,
        ask: impl FnOnce(&mut M, &M::World) -> Decision<M>,
    ) {
        if self.execute(shard, state, ask) == Ok(true) {
            shard.batch_begun.notify_one();
        }
    }

    /// Discards a coordinator after a panic or an error of its log, and starts a successor that loads the partition
    /// again.
    fn fail(self: &Arc<Self>, shard: &Arc<Shard<M>>, state: &mut State<M>, why: &str) {
        let (topic, index) = (&shard.partition.topic, shard.partition.index);
        error!("the coordinator of {topic}-{index} has failed and will be reloaded: {why}");
        state.give_up();
        self.start_over(shard, shard.successor());
    }

    /// Runs expensive work on a blocking thread, without the coordinator's lock. The result comes back as a command.
    fn run_job(self: &Arc<Self>, shard: &Arc<Shard<M>>, job: BackgroundJob<M>) {
        let this = self.clone();
        let shard = shard.clone();
        self.runtime.spawn(async move {
            let Ok(permit) = this.jobs.acquire().await else {
                return;
            };
            let done = system::spawn_blocking(job).await;
            drop(permit);
            let mut state = shard.lock();
            match done {
                Ok(command) => {
                    let decide = |machine: &mut M, world: &M::World| machine.decide(world, Ticket::NOBODY, command);
                    this.execute_in_background(&shard, &mut state, decide);
                }
                Err(error) => {
                    if let Ok(panic) = error.try_into_panic()
                        && !state.is_gone()
                    {
                        this.fail(&shard, &mut state, text_of(&*panic));
                    }
                }
            }
        });
    }

    /// Carries out a decision. Returns whether it began a batch, which the caller must close.
    fn carry_out(self: &Arc<Self>, shard: &Arc<Shard<M>>, state: &mut State<M>, decision: Decision<M>) -> bool {
        let mut begins = false;
        if !decision.records.is_empty() {
            match self.write(shard, state, &decision.records) {
                Some(begun) => begins = begun,
                None => return false,
            }
        }
        let next = state.first_due();
        for (timer, at) in decision.timers {
            state.set_timer(timer, at);
        }
        // Wake the timer task only if the next timer is earlier than before. Heartbeats that prolong a session move it
        // later.
        if state.first_due().is_some_and(|due| next.is_none_or(|next| due < next)) {
            shard.timers_changed.notify_one();
        }
        decision.events.into_iter().for_each(&self.maker.report);
        state.answer_in_order(decision.replies);
        decision.jobs.into_iter().for_each(|job| self.run_job(shard, job));
        begins
    }

    /// Adds records to the open batch and applies them. Returns whether the caller must close the batch, or `None` if
    /// the coordinator was discarded.
    fn write(self: &Arc<Self>, shard: &Arc<Shard<M>>, state: &mut State<M>, records: &[M::Record]) -> Option<bool> {
        let part = match Part::of(records, self.clock.now()) {
            Ok(part) => part,
            Err(error) => {
                self.fail(shard, state, &error.to_string());
                return None;
            }
        };
        let settings = shard.partition.log().settings();
        let mut max = settings.batches.max_message_bytes.min(settings.segment_bytes) as usize;
        if settings.batches.compression.unwrap_or(self.maker.compression).codec != Codec::None {
            max = room_before_compression(max);
        }
        if !state.has_room_for(&part, max) && !self.close(shard, state) {
            return None;
        }
        let is_large = part.size() > max;
        let begins = state.add(part);
        if let Ok(machine) = state.machine() {
            records.iter().for_each(|record| machine.apply(record));
        }
        // A record that may be too large for any batch gets a batch of its own, so that no other command fails with it.
        if self.maker.linger == Linger::For(Duration::ZERO) || is_large {
            self.close(shard, state).then_some(false)
        } else {
            Some(begins)
        }
    }

    /// Appends the open batch, if there is one, and sends the replies that waited for it. Returns `false` if the
    /// coordinator was discarded.
    pub(super) fn close(self: &Arc<Self>, shard: &Arc<Shard<M>>, state: &mut State<M>) -> bool {
        let Some(batch) = state.take_batch() else {
            return true;
        };
        let partition = &shard.partition;
        let bytes = batch.builder.finish(self.maker.compression);
        let still_leads = || partition.role().check_leadership(shard.epoch()).is_ok();
        match partition.append_own(&bytes, &AppendOptions::coordinator(shard.epoch()), self.clock.now()) {
            Ok(None) => {
                state.answer(batch.replies);
                true
            }
            Ok(Some(end)) => {
                self.answer_once_committed(shard, state, end, batch.replies);
                true
            }
            Err(rejection) if rejection.code == ErrorCode::NotLeaderOrFollower && !still_leads() => {
                let why = rejection.message;
                debug!(topic = %partition.topic, partition = partition.index, "it is coordinated elsewhere: {why}");
                state.give_up();
                false
            }
            // The leader refuses writes for a while, because it has too few followers or waits for a repair of its log.
            Err(rejection)
                if matches!(
                    rejection.code,
                    ErrorCode::NotEnoughReplicas | ErrorCode::NotLeaderOrFollower
                ) =>
            {
                warn!("the coordinator is reloading: {}", rejection.message);
                state.give_up();
                self.start_over(shard, shard.early_successor());
                false
            }
            // The coordinator has applied records that are not in the log, so it must be loaded again.
            Err(rejection) => {
                self.fail(shard, state, &rejection.message);
                false
            }
        }
    }

    /// Holds replies back until the log is committed up to `end`, and starts the task that waits for that if none runs.
    pub(super) fn answer_once_committed(
        self: &Arc<Self>,
        shard: &Arc<Shard<M>>,
        state: &mut State<M>,
        end: Uncommitted,
        replies: Vec<(Ticket, M::Reply)>,
    ) {
        if state.answer_once_committed(end, replies) {
            let this = self.clone();
            let shard = shard.clone();
            self.runtime.spawn(async move { this.watch_commits(&shard).await });
        }
    }

    /// Sends the replies that wait for records to be committed, batch by batch, until none is left.
    async fn watch_commits(self: &Arc<Self>, shard: &Arc<Shard<M>>) {
        let next = || shard.lock().next_to_watch();
        while let Some(end) = next() {
            let mut committed = pin!(shard.partition.committed(end));
            let outcome = loop {
                match timeout(self.maker.time_limit, committed.as_mut()).await {
                    Ok(outcome) => break outcome,
                    // The clients get an error, but the wait goes on: the records are applied, and later replies depend
                    // on them.
                    Err(_) => shard.lock().refuse_uncommitted(ErrorCode::CoordinatorNotAvailable),
                }
            };
            match outcome {
                // The ISR has shrunk since the append, but the records are committed.
                Ok(()) | Err(ErrorCode::NotEnoughReplicasAfterAppend) => shard.lock().is_committed(end),
                // Its disk has stalled, and this broker may still lead afterwards.
                Err(ErrorCode::KafkaStorageError) => return self.start_over(shard, shard.early_successor()),
                Err(_) => return shard.lock().give_up(),
            }
        }
    }
}

/// The message of a panic, for the log.
fn text_of(panic: &(dyn Any + Send)) -> &str {
    let text = panic.downcast_ref::<&str>().copied();
    text.or_else(|| panic.downcast_ref::<String>().map(String::as_str))
        .unwrap_or("it panicked")
}

#[cfg(test)]
mod tests;
