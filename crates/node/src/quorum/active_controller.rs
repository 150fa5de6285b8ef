//! The metadata quorum with a single voter: makes the decisions of the controller durable, in order.
//!
//! Each command is decided, applied to the controller, appended, flushed and then answered. The high watermark moves
//! after the flush. No response, not even a refusal, is sent before everything that it depends on is on disk. Many
//! commands share one flush.
//!
//! `Quorum` owns the background tasks, and `QuorumHandle` is what all other code uses. The steps of a decision are in
//! `deciding.rs`, and the thread that flushes is in `controller_tasks.rs`.

use crate::quorum::deciding::{ExclusiveController, level};
use crate::quorum::metadata_log::MetadataBatch;
use crate::quorum::metadata_store::{MetadataStore, Opened, StoreError};
use crate::quorum::tail::Tail;
use crate::quorum::{controller_tasks, tail};
use compact_str::CompactString;
use ottla_base::clock::{SharedClock, Uptime};
use ottla_base::config::BrokerConfig;
use ottla_base::locks::{Mutex, MutexGuard};
use ottla_base::system;
use ottla_base::system::{JoinHandle, Worker};
use ottla_base::types::{ErrorCode, LeaderEpoch, NodeId, Offset, Timestamp, Uuid};
use ottla_decisions::controller::{Controller, ControllerSettings, Moment, Outcome, Random, Refusal};
use ottla_decisions::metadata::{Endpoint, Image, VersionRange};
use ottla_decisions::raft::observers::Observers;
use std::collections::{BTreeMap, VecDeque};
use std::fmt;
use std::sync::{Arc, OnceLock};
use tokio::sync::{Notify, watch};

/// How many no-op records are flushed together, if nothing else is decided meanwhile.
const SIGNS_PER_FLUSH: usize = 4;

/// Identity of this node in its cluster.
pub struct Identity {
    pub cluster_id: CompactString,
    /// Supported feature levels, including `metadata.version` and `kraft.version`.
    pub features: BTreeMap<CompactString, VersionRange>,
    /// Addresses of this controller, one for each listener.
    pub endpoints: Vec<Endpoint>,
    /// Id of the log dir that holds the metadata log.
    pub directory: Uuid,
    /// Seeds the random numbers that the controller's decisions use.
    pub seed: [u8; 32],
}

/// The quorum has stopped. It makes no more decisions, and commands that were not answered may or may not have taken
/// effect.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Stopped;

impl fmt::Display for Stopped {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("the metadata quorum has stopped")
    }
}

impl std::error::Error for Stopped {}

/// Why a command has no reply.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Undecided {
    /// The quorum has stopped. The command may or may not have taken effect.
    Stopped,
    /// The command has failed and changed nothing.
    Refused,
}

impl fmt::Display for Undecided {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Undecided::Stopped => Stopped.fmt(f),
            Undecided::Refused => f.write_str("the controller cannot do or write it"),
        }
    }
}

impl From<Undecided> for Stopped {
    fn from(_: Undecided) -> Stopped {
        Stopped
    }
}

/// A reply, and the last offset that it depends on. An image that includes this offset contains the change.
#[derive(Debug)]
pub struct Done<R> {
    pub reply: R,
    pub offset: Offset,
}

/// State of the quorum for DescribeQuorum.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct QuorumStatus {
    pub leader_id: NodeId,
    pub leader_epoch: LeaderEpoch,
    pub high_watermark: Offset,
    /// Log end offset, without no-op records that are not flushed yet. Otherwise followers would seem to lag because of
    /// them.
    pub log_end: Offset,
    pub voter_directory: Uuid,
    pub kraft_version: i16,
    /// Time that the latest decision needed until it was on disk.
    pub commit_ms: i64,
}

/// State under a lock that is only held for a moment.
pub(super) struct State {
    /// Batches that are appended but not flushed yet, each with the resulting image.
    pending: VecDeque<(Arc<MetadataBatch>, Arc<Image>)>,
    /// End offset of all decisions.
    pub end: Offset,
    /// The same without no-op records at the end. Replies never depend on those.
    pub news_end: Offset,
    /// The latest committed batches, from which the observer in this process reads.
    pub tail: Tail,
    /// The metadata up to the high watermark. Snapshots are written from it.
    pub committed: Arc<Image>,
    pub last_append: Timestamp,
    /// Bytes that were appended since the latest snapshot.
    pub unsnapped_bytes: u64,
    pub last_snapshot: Uptime,
    /// Time that the latest flush took.
    pub commit_ms: i64,
    pub stopped: bool,
}

/// Identity of this node, for the followers of its log.
pub(super) struct LeaderIdentity {
    pub cluster_id: CompactString,
    pub endpoints: Vec<Endpoint>,
    pub directory: Uuid,
}

/// What all clones of a `QuorumHandle` share.
pub(super) struct Shared {
    pub store: MetadataStore,
    pub clock: SharedClock,
    pub identity: LeaderIdentity,
    /// The progress of the nodes that fetch this log, for DescribeQuorum.
    pub observers: Mutex<Observers>,
    /// Notified when a follower fetches again. That shows that it has received the previous response.
    pub observed: Notify,
    /// The controller. It is locked for the length of one decision, but not for the flush.
    pub exclusive: Arc<tokio::sync::Mutex<ExclusiveController>>,
    /// Held by the client command that may wait for `exclusive`. All others queue here, so that a broker's request
    /// waits for at most one of them.
    commands: tokio::sync::Mutex<()>,
    state: Mutex<State>,
    /// The end of the flushed records. With a single voter, a record is committed as soon as it is flushed.
    pub high_watermark: watch::Sender<Offset>,
    /// The offset up to which observers were woken. No-op records alone seldom wake them.
    pub news: watch::Sender<Offset>,
    ended: watch::Sender<bool>,
    /// The thread that flushes the log. Wake it after an append.
    pub writer: OnceLock<Worker>,
    /// Notified after each decision, for the task that waits for the first broker session.
    pub decided: Notify,
}

/// Access to the quorum. It is cheap to clone; all clones refer to the same quorum.
#[derive(Clone)]
pub struct QuorumHandle(pub(super) Arc<Shared>);

/// The running quorum. Call `stop` to end it cleanly.
pub struct Quorum {
    handle: QuorumHandle,
    tasks: Vec<JoinHandle<()>>,
}

impl Quorum {
    /// Becomes leader and finishes what an earlier controller may have left undone. Blocks on the disk; must be called
    /// within a tokio runtime.
    pub fn start(
        opened: Opened,
        identity: Identity,
        config: &BrokerConfig,
        clock: SharedClock,
    ) -> Result<Quorum, StoreError> {
        let Opened {
            mut store,
            replay,
            bootstrap,
            ..
        } = opened;
        let now = clock.now();
        store.begin_epoch(&identity.endpoints, now)?;
        let end = store.log().end_offset();
        let told = LeaderIdentity {
            cluster_id: identity.cluster_id.clone(),
            endpoints: identity.endpoints,
            directory: identity.directory,
        };
        let settings = ControllerSettings {
            cluster_id: identity.cluster_id,
            features: identity.features,
            kraft_version: store.kraft_version(end - 1),
            directory: identity.directory,
        };
        let mut controller = Controller::new(settings, config.clone(), replay, (end, clock.uptime()));
        controller.passed(end - 1, store.epoch());
        // A new cluster gets its bootstrap records here. They are flushed before any request is served.
        let records = controller.activation_records(&bootstrap);
        if !records.is_empty() {
            let level = level(&controller, &records);
            let applied = controller.apply(controller.end(), store.epoch(), &records);
            applied.map_err(|error| StoreError::contradiction(&error))?;
            let drafts = store.draft(records, level, false);
            for draft in drafts.map_err(|error| StoreError::contradiction(&error))? {
                store.append(&draft, now)?;
            }
        }
        store.flush(controller.end(), now)?;
        let (committed, _) = controller.publish();
        let handle = QuorumHandle(Arc::new(Shared {
            high_watermark: watch::Sender::new(controller.end()),
            news: watch::Sender::new(controller.end()),
            state: Mutex::new(State {
                pending: VecDeque::new(),
                end: controller.end(),
                news_end: controller.end(),
                tail: Tail::beginning_with(committed.clone()),
                committed,
                last_append: now,
                unsnapped_bytes: 0,
                last_snapshot: clock.uptime(),
                commit_ms: 0,
                stopped: false,
            }),
            commands: tokio::sync::Mutex::default(),
            exclusive: Arc::new(tokio::sync::Mutex::new(ExclusiveController {
                controller,
                random: Random::new(identity.seed),
            })),
            store,
            clock,
            identity: told,
            observers: Mutex::default(),
            observed: Notify::new(),
            ended: watch::Sender::new(false),
            writer: OnceLock::new(),
            decided: Notify::new(),
        }));
        controller_tasks::start_writer(&handle, config)?;
        let tasks = controller_tasks::spawn(&handle, config);
        Ok(Quorum { handle, tasks })
    }

    pub fn handle(&self) -> QuorumHandle {
        self.handle.clone()
    }

    /// Makes no more decisions, flushes the log and closes it.
    pub async fn stop(mut self) -> Result<(), StoreError> {
        let shared = self.handle.0.clone();
        shared.decide_nothing_more();
        // Wait until the current decision is complete.
        let exclusive = shared.exclusive.lock().await;
        let end = shared.lock().end;
        drop(exclusive);
        for task in std::mem::take(&mut self.tasks) {
            task.abort();
            // The error only says that the task was aborted. It does not use the log any more.
            let _ = task.await;
        }
        if let Some(writer) = shared.writer.get() {
            writer.ended().await;
        }
        let closing = shared.clone();
        let closed = system::spawn_blocking(move || {
            let now = closing.clock.now();
            closing.store.flush(end, now)?;
            closing.store.close(now)
        });
        let closed = closed
            .await
            .unwrap_or_else(|error| Err(StoreError::contradiction(&error)));
        if closed.is_ok() {
            shared.commit(end);
        }
        closed
    }
}

/// If the quorum is dropped without `stop`, it ends as in a power failure: nothing more is flushed.
impl Drop for Quorum {
    fn drop(&mut self) {
        self.tasks.iter().for_each(|task| task.abort());
        self.handle.0.decide_nothing_more();
    }
}

impl State {
    /// Notes an appended batch. It becomes visible once it is flushed.
    pub fn appended(&mut self, batch: Arc<MetadataBatch>, image: Arc<Image>, size: usize) {
        self.end = batch.last_offset + 1;
        if !batch.is_sign_of_life() {
            self.news_end = self.end;
        }
        self.last_append = batch.timestamp;
        self.unsnapped_bytes += size as u64;
        self.pending.push_back((batch, image));
    }
}

impl Shared {
    /// Locks the state. Hold it only for a moment, and never during file access: readers of the log need it, too.
    pub fn lock(&self) -> MutexGuard<'_, State> {
        self.state.lock()
    }

    /// Refuses all further commands, and lets the flushing thread end.
    fn decide_nothing_more(&self) {
        self.lock().stopped = true;
        self.ended.send_replace(true);
        self.wake_writer();
    }

    /// Wakes the thread that flushes the log. Before that thread is registered, this does nothing.
    pub(crate) fn wake_writer(&self) {
        if let Some(writer) = self.writer.get() {
            writer.wake();
        }
    }

    /// Makes all batches below `end` visible, after they were flushed.
    pub fn commit(&self, end: Offset) {
        let news_end = {
            let mut state = self.lock();
            while state.pending.front().is_some_and(|(batch, _)| batch.last_offset < end) {
                let Some((batch, image)) = state.pending.pop_front() else {
                    break;
                };
                state.committed = image.clone();
                state.tail.push(batch, Some(image));
            }
            state.news_end.min(end)
        };
        advance(&self.high_watermark, end);
        // Wakes followers before the records that they need leave the memory. Otherwise they would have to load the
        // whole image.
        let slept_long = end - *self.news.borrow() > tail::RECORDS as Offset / 2;
        advance(&self.news, if slept_long { end } else { news_end });
    }

    /// The offset up to which the log must be flushed now; `None` if nothing is urgent.
    pub fn flush_due(&self) -> Option<Offset> {
        let state = self.lock();
        let due = *self.high_watermark.borrow() < state.news_end || state.pending.len() >= SIGNS_PER_FLUSH;
        due.then_some(state.end)
    }

    /// Stops the quorum after a disk error, because the content of the log is uncertain.
    pub fn fail(&self, error: &StoreError) {
        if !self.lock().stopped {
            tracing::error!("The metadata log failed, and the controller stops: {error}");
        }
        self.decide_nothing_more();
        // Wakes all waiting tasks, so that they notice the end.
        self.high_watermark.send_modify(|_| {});
        self.news.send_modify(|_| {});
    }
}

impl QuorumHandle {
    /// Runs a client's command on the controller. Returns once everything that the reply depends on is flushed.
    pub async fn submit<R: Send + 'static>(
        &self,
        decide: impl FnOnce(&Controller, &mut Moment<'_>) -> Outcome<R> + Send + 'static,
    ) -> Result<Done<R>, Undecided> {
        let turn = self.0.commands.lock().await;
        let decided = self.decide(decide).await;
        drop(turn);
        self.done(decided?).await
    }

    /// Waits until the log is committed up to the end offset that the reply depends on.
    async fn done<R>(&self, (reply, end): (R, Offset)) -> Result<Done<R>, Undecided> {
        self.committed(end).await.map_err(|Stopped| Undecided::Stopped)?;
        Ok(Done { reply, offset: end - 1 })
    }

    /// Like `submit`, for requests of brokers. They do not queue behind the commands of clients.
    pub async fn judge<R: Send + 'static>(
        &self,
        decide: impl FnOnce(&Controller, &mut Moment<'_>) -> Outcome<Result<R, Refusal>> + Send + 'static,
    ) -> Result<Result<R, Refusal>, Stopped> {
        let decided = self.decide(decide).await;
        self.judged(decided).await
    }

    /// Waits for the commit like `done`. A command that has failed becomes a refusal with UNKNOWN_SERVER_ERROR.
    pub(super) async fn judged<R>(
        &self,
        decided: Result<(Result<R, Refusal>, Offset), Undecided>,
    ) -> Result<Result<R, Refusal>, Stopped> {
        let answered = match decided {
            Ok(decided) => self.done(decided).await,
            Err(undecided) => Err(undecided),
        };
        match answered {
            Ok(done) => Ok(done.reply),
            Err(Undecided::Refused) => Ok(Err(Refusal::plain(ErrorCode::UnknownServerError))),
            Err(Undecided::Stopped) => Err(Stopped),
        }
    }

    /// The cluster metadata up to the high watermark.
    #[cfg(test)]
    pub(crate) fn committed_image(&self) -> Arc<Image> {
        self.0.lock().committed.clone()
    }

    /// The offset up to which the log is really on disk. Tests compare it with what clients and followers were told.
    #[cfg(feature = "schedules")]
    pub fn flushed_end(&self) -> Offset {
        self.0.store.log().recovery_point()
    }

    /// The current state of the quorum. This does not wait for a running decision.
    pub fn status(&self) -> QuorumStatus {
        let high_watermark = *self.0.high_watermark.borrow();
        let (news_end, commit_ms) = {
            let state = self.0.lock();
            (state.news_end, state.commit_ms)
        };
        QuorumStatus {
            leader_id: self.0.store.node_id(),
            leader_epoch: self.0.store.epoch(),
            high_watermark,
            log_end: news_end.max(high_watermark),
            voter_directory: self.0.store.voter_directory(high_watermark - 1),
            kraft_version: self.0.store.kraft_version(high_watermark - 1),
            commit_ms,
        }
    }

    /// Waits until the quorum has stopped, either by request or because its log has failed.
    pub async fn failed(&self) {
        // The sender cannot be dropped, because this handle keeps it.
        let _ = self.0.ended.subscribe().wait_for(|ended| *ended).await;
    }

    /// Waits until the high watermark has reached `end`. Fails if the quorum stops before.
    async fn committed(&self, end: Offset) -> Result<(), Stopped> {
        let mut high_watermark = self.0.high_watermark.subscribe();
        loop {
            if *high_watermark.borrow_and_update() >= end {
                return Ok(());
            }
            if self.0.lock().stopped {
                return Err(Stopped);
            }
            high_watermark.changed().await.map_err(|_| Stopped)?;
        }
    }
}

/// Raises the offset, and notifies the receivers only if it is new.
fn advance(told: &watch::Sender<Offset>, end: Offset) {
    told.send_if_modified(|known| {
        let moved = *known < end;
        *known = end.max(*known);
        moved
    });
}

#[cfg(test)]
mod tests;
