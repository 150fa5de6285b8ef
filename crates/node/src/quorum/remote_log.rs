//! The metadata log of a broker whose controllers run in other processes. It is fetched from the quorum leader, stored
//! as a Kafka broker stores it, and read by this broker's observer.
//!
//! `raft::follow` decides, this task does the I/O. It ends with an error if this release does not understand the log,
//! because metadata must not be guessed.
//!
//! In Kafka's terms this broker is an observer of the quorum (KIP-595): it fetches like a follower, but has no vote.
//! Each round asks the `QuorumObserver` for the next request, sends it, and carries out the `Effect`s that the response has.

use crate::quorum::controller_peer::ControllerPeer;
use crate::quorum::leader::Leader;
use crate::quorum::metadata_log::{MetadataLog, MetadataRead};
use crate::quorum::metadata_store::{StoreError, StoreSettings};
use crate::quorum::observer_store::{Installed, ObserverStore, SnapshotLimits};
use ottla_base::clock::{SharedClock, milliseconds};
use ottla_base::config::BrokerConfig;
use ottla_base::config::voters::Address;
use ottla_base::critical_task;
use ottla_base::system;
use ottla_base::system::{Instant, JoinHandle};
use ottla_base::types::{Offset, Timestamp, Uuid};
use ottla_decisions::raft::follow::{Answer, Effect, ObserverSettings, Question, QuorumObserver, Step};
use ottla_decisions::raft::questions::{Asker, Versions};
use ottla_disk::log::LogLocation;
use ottla_remote::peers::entrance::Entrance;
use ottla_schema::api_versions_response::ApiVersion;
use std::collections::HashSet;
use std::io;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::watch;

/// How often old snapshots are searched and deleted.
const CLEAN_INTERVAL: Duration = Duration::from_secs(60);
/// Appends up to this size are written directly. They only reach the page cache, which costs less than waking a
/// blocking thread.
const SMALL_APPEND: usize = 4096;
/// Maximum number of warnings that are remembered, so that none is repeated.
const COMPLAINTS: usize = 100;

/// How this broker follows its controllers.
#[derive(Clone, Debug)]
pub struct RemoteSettings {
    /// How to connect and log in to controllers.
    entrance: Entrance,
    /// The settings of `QuorumObserver`: where the controllers are, and how long to wait for them.
    rules: ObserverSettings,
    store: StoreSettings,
    snapshots: SnapshotLimits,
    request_timeout: Duration,
}

impl RemoteSettings {
    /// `metadata_directory` is the id of the log dir that holds the metadata log.
    pub fn new(config: &BrokerConfig, cluster_id: &str, metadata_directory: Uuid) -> RemoteSettings {
        let timeout = u64::try_from(config.controller_quorum_request_timeout_ms());
        let patience = config
            .controller_quorum_fetch_timeout_ms()
            .min(config.controller_quorum_request_timeout_ms());
        RemoteSettings {
            entrance: Entrance::to_controllers(config),
            rules: ObserverSettings {
                asker: Asker {
                    node_id: config.node_id,
                    cluster_id: cluster_id.into(),
                    directory: metadata_directory,
                    // Long enough that an idle cluster sends few requests, but well below the fetch timeout, after
                    // which the leader counts as gone.
                    max_wait_ms: patience / 2,
                    fetch_bytes: config.controller_quorum_fetch_max_bytes(),
                    snapshot_bytes: config.controller_quorum_fetch_snapshot_max_bytes(),
                },
                servers: config.quorum_addresses(),
                voters: config.voters.clone(),
                fetch_timeout_ms: config.controller_quorum_fetch_timeout_ms().into(),
                retry_backoff_ms: config.controller_quorum_retry_backoff_ms().into(),
            },
            store: StoreSettings::new(config),
            snapshots: SnapshotLimits {
                bytes: u64::try_from(config.metadata_snapshot_max_new_bytes()).unwrap_or(u64::MAX),
                interval_ms: config.metadata_snapshot_max_interval_ms(),
            },
            request_timeout: Duration::from_millis(timeout.unwrap_or(0)),
        }
    }
}

/// What all clones of a `RemoteHandle` share.
struct Shared {
    store: Arc<ObserverStore>,
    high_watermark: watch::Receiver<Offset>,
    /// The first high watermark that a leader has reported. The start of the node waits until it is reached.
    first_told: watch::Receiver<Option<Offset>>,
    leader: watch::Receiver<Option<Leader>>,
    /// Set if the task has ended with an error. The node cannot go on then.
    failure: watch::Receiver<Option<Arc<StoreError>>>,
}

/// Access to the log. It is cheap to clone; all clones refer to the same log.
#[derive(Clone)]
pub struct RemoteHandle(Arc<Shared>);

impl RemoteHandle {
    /// The current leader of the quorum, as far as this node knows.
    pub fn leader(&self) -> watch::Receiver<Option<Leader>> {
        self.0.leader.clone()
    }

    /// Waits until the log fails, and returns the reason. Never returns if the log is stopped normally.
    pub async fn failed(&self) -> Arc<StoreError> {
        let mut failure = self.0.failure.clone();
        let failed = failure
            .wait_for(Option::is_some)
            .await
            .ok()
            .and_then(|found| found.clone());
        match failed {
            Some(error) => error,
            None => std::future::pending().await,
        }
    }
}

impl MetadataLog for RemoteHandle {
    fn read(&self, from: Offset) -> MetadataRead {
        self.0.store.read(from)
    }

    fn kraft_version(&self) -> i16 {
        self.0.store.kraft_version()
    }

    fn first_end(&self) -> watch::Receiver<Option<Offset>> {
        self.0.first_told.clone()
    }

    /// The high watermark; -1 until a leader has reported it.
    fn news(&self) -> watch::Receiver<Offset> {
        self.0.high_watermark.clone()
    }
}

/// The running follower. If it is dropped without `stop`, it ends as in a power failure.
pub struct RemoteLog {
    handle: RemoteHandle,
    clock: SharedClock,
    stop: watch::Sender<bool>,
    task: JoinHandle<()>,
}

impl RemoteLog {
    /// Opens the local log and begins to follow the quorum leader. Blocks on the disk; must be called within a tokio
    /// runtime.
    pub fn start(place: LogLocation, settings: RemoteSettings, clock: SharedClock) -> Result<RemoteLog, StoreError> {
        let RemoteSettings {
            entrance,
            rules,
            store,
            snapshots,
            request_timeout,
        } = settings;
        let (store, warnings) = ObserverStore::open(place, store, snapshots, clock.now())?;
        warnings.iter().for_each(|warning| tracing::warn!("{warning}"));
        let store = Arc::new(store);
        let client_id = format!("raft-client-{}", rules.asker.node_id);
        let high_watermark = watch::Sender::new(-1);
        let first_told = watch::Sender::new(None);
        let leader = watch::Sender::new(None);
        let failure = watch::Sender::new(None);
        let handle = RemoteHandle(Arc::new(Shared {
            store: store.clone(),
            high_watermark: high_watermark.subscribe(),
            first_told: first_told.subscribe(),
            leader: leader.subscribe(),
            failure: failure.subscribe(),
        }));
        let following = Following {
            follower: QuorumObserver::new(rules, store.greatest_epoch()?, store.floor()),
            peer: ControllerPeer::new(entrance, client_id, request_timeout),
            store,
            clock: clock.clone(),
            began: Instant::now(),
            high_watermark,
            first_told,
            leader,
            complaints: HashSet::new(),
            upkeep: None,
            last_clean: Instant::now(),
        };
        let stop = watch::Sender::new(false);
        let stopped = stop.subscribe();
        let task = system::spawn(async move {
            let ended = critical_task::run(following.run(stopped)).await;
            if let Err(error) = ended.unwrap_or_else(|broken| Err(StoreError::new("its follower failed", broken))) {
                tracing::error!("The metadata log ends: {error}");
                failure.send_replace(Some(Arc::new(error)));
            }
        });
        Ok(RemoteLog {
            handle,
            clock,
            stop,
            task,
        })
    }

    pub fn handle(&self) -> RemoteHandle {
        self.handle.clone()
    }

    /// Stops following and closes the files.
    pub async fn stop(mut self) -> Result<(), StoreError> {
        self.stop.send_replace(true);
        // The task has ended. If it panicked, that was logged.
        let _ = (&mut self.task).await;
        let (store, clock) = (self.handle.0.store.clone(), self.clock.clone());
        let closed = system::spawn_blocking(move || store.close(clock.now())).await;
        closed.unwrap_or_else(|error| Err(StoreError::contradiction(&error)))
    }
}

impl Drop for RemoteLog {
    fn drop(&mut self) {
        self.task.abort();
    }
}

/// State of the task that follows the quorum leader.
struct Following {
    follower: QuorumObserver,
    peer: ControllerPeer,
    store: Arc<ObserverStore>,
    clock: SharedClock,
    began: Instant,
    high_watermark: watch::Sender<Offset>,
    first_told: watch::Sender<Option<Offset>>,
    leader: watch::Sender<Option<Leader>>,
    /// Warnings that were logged since the last useful response.
    complaints: HashSet<String>,
    /// The running job that writes a snapshot or removes old ones, if any.
    upkeep: Option<JoinHandle<()>>,
    last_clean: Instant,
}

impl Following {
    /// Follows the leader until `stop` changes. A request that fails is retried. An error of the local files, or a log
    /// that this release does not understand, ends the task.
    async fn run(mut self, mut stop: watch::Receiver<bool>) -> Result<(), StoreError> {
        loop {
            let step = match self.follower.next(self.now(), &*self.store) {
                Step::WaitUntil(until) => {
                    let wait = milliseconds(until - self.now());
                    tokio::select! {
                        () = tokio::time::sleep(wait) => continue,
                        _ = stop.changed() => break,
                    }
                }
                Step::Ask(address, question) => self.ask(address, question),
            };
            let answered = tokio::select! {
                answered = step => answered,
                _ = stop.changed() => break,
            };
            match answered {
                Ok(answer) => self.take_in(answer).await?,
                Err(complaint) => {
                    self.follower.unanswered(self.now());
                    self.complain(complaint);
                }
            }
            self.keep_up().await;
        }
        self.finish_upkeep().await;
        Ok(())
    }

    /// Time since the start. Unlike the wall clock, it never goes backwards.
    fn now(&self) -> Timestamp {
        i64::try_from(self.began.elapsed().as_millis()).unwrap_or(i64::MAX)
    }

    /// Sends Fetch or FetchSnapshot to a controller. The error is a sentence for the log.
    async fn ask(&mut self, address: Address, question: Question) -> Result<Answer, String> {
        let versions = |served: &[ApiVersion]| {
            Versions::common(served).ok_or_else(|| {
                let why = "it does not serve the metadata log as controllers do from Kafka 3.9 on";
                io::Error::new(io::ErrorKind::Unsupported, why)
            })
        };
        let answer = match question {
            Question::Fetch(request) => {
                let version = |served: &[ApiVersion]| Ok(versions(served)?.fetch);
                self.peer.ask(&address, &version, &request).await.map(Answer::Fetch)
            }
            Question::Snapshot(request) => {
                let version = |served: &[ApiVersion]| Ok(versions(served)?.snapshot);
                self.peer.ask(&address, &version, &request).await.map(Answer::Snapshot)
            }
        };
        answer.map_err(|error| {
            let Address { host, port } = address;
            format!("The controller at {host}:{port} cannot be asked: {error}.")
        })
    }

    /// Logs a warning unless it was logged before. While the controller is away, the same failure recurs with each
    /// retry.
    fn complain(&mut self, complaint: String) {
        if self.complaints.len() < COMPLAINTS && !self.complaints.contains(&complaint) {
            tracing::warn!("{complaint}");
            self.complaints.insert(complaint);
        }
    }

    /// Lets the `QuorumObserver` interpret a response, and carries out the effects in their order.
    async fn take_in(&mut self, answer: Answer) -> Result<(), StoreError> {
        let effects = self.follower.answered(self.now(), answer, &*self.store);
        let effects = effects.map_err(|fatal| StoreError::new("the metadata log cannot go on", fatal))?;
        if self.follower.is_served() {
            self.complaints.clear();
        }
        let mut effects = effects.into_iter().peekable();
        while let Some(effect) = effects.next() {
            // Appended records are nearly always committed already, so both steps run in one blocking call.
            let committed = match (&effect, effects.peek()) {
                (Effect::Append { .. }, Some(Effect::HighWatermark(offset))) => Some(*offset),
                _ => None,
            };
            effects.next_if(|_| committed.is_some());
            self.carry_out(effect, committed).await?;
        }
        let told = self.follower.first_told();
        self.first_told
            .send_if_modified(|known| std::mem::replace(known, told) != told);
        Ok(())
    }

    /// Carries out one effect on the store. `committed` is the new high watermark, if the same response contains it.
    async fn carry_out(&mut self, effect: Effect, committed: Option<Offset>) -> Result<(), StoreError> {
        match effect {
            Effect::Warn(complaint) => self.complain(complaint),
            Effect::Leader { epoch, leader } => {
                let id = leader.as_ref().map(|leader| leader.id);
                self.blocking(move |store, _| Ok(store.remember_leader(id, epoch)?))
                    .await?;
                let leader = leader.and_then(|known| {
                    let id = known.id;
                    known.address.map(|address| Leader { id, epoch, address })
                });
                if let Some(Leader { id, address, .. }) = &leader {
                    tracing::info!(
                        "Controller {id} at {}:{} leads epoch {epoch}.",
                        address.host,
                        address.port
                    );
                }
                self.leader.send_replace(leader);
            }
            Effect::Append { batches, leader_epoch } => {
                let is_small = batches.len() <= SMALL_APPEND;
                let append = move |store: &ObserverStore, now| {
                    store.append(&batches, leader_epoch, now)?;
                    committed.map_or(Ok(()), |offset| store.commit(offset))
                };
                if is_small && self.upkeep.is_none() {
                    append(&self.store, self.clock.now())?
                } else {
                    self.blocking(append).await?
                }
                if let Some(offset) = committed {
                    self.high_watermark.send_replace(offset);
                }
            }
            Effect::Truncate(to) => {
                tracing::info!("The metadata log is cut at offset {to}, from where on its leader has another.");
                self.blocking(move |store, now| store.truncate(to, now)).await?;
            }
            Effect::HighWatermark(offset) => {
                self.blocking(move |store, _| store.commit(offset)).await?;
                self.high_watermark.send_replace(offset);
            }
            Effect::Snapshot { id, position, bytes } => {
                self.blocking(move |store, _| store.extend_snapshot(id, position, &bytes))
                    .await?;
            }
            Effect::SnapshotDropped(_) => self.blocking(|store, _| Ok(store.drop_snapshot()?)).await?,
            Effect::SnapshotComplete(id) => {
                // A running job could otherwise write or delete snapshots while this one replaces them all.
                self.finish_upkeep().await;
                match self.blocking(move |store, now| store.install_snapshot(id, now)).await? {
                    Installed::Yes => {
                        tracing::info!("The metadata begins with snapshot {}.", id.file_name());
                        self.follower.snapshot_installed(id);
                        self.high_watermark.send_replace(id.end_offset);
                    }
                    Installed::Damaged(error) => {
                        self.follower.snapshot_damaged(self.now());
                        self.complain(format!("Snapshot {} is fetched again: {error}.", id.file_name()));
                    }
                }
            }
        }
        Ok(())
    }

    /// Runs `act` on a blocking thread and waits for it, so that the calls of the store keep their order.
    async fn blocking<T: Send + 'static>(
        &self,
        act: impl FnOnce(&ObserverStore, Timestamp) -> Result<T, StoreError> + Send + 'static,
    ) -> Result<T, StoreError> {
        let (store, clock) = (self.store.clone(), self.clock.clone());
        let done = system::spawn_blocking(move || act(&store, clock.now())).await;
        done.unwrap_or_else(|error| Err(StoreError::new("work on the metadata log broke off", error)))
    }

    /// Writes snapshots and removes old ones in the background, one job at a time.
    async fn keep_up(&mut self) {
        match &self.upkeep {
            Some(upkeep) if !upkeep.is_finished() => return,
            _ => self.upkeep = None,
        }
        let cleans = self.last_clean.elapsed() >= CLEAN_INTERVAL;
        if !cleans && !self.store.snapshot_is_due(self.clock.now()) {
            return;
        }
        if cleans {
            self.last_clean = Instant::now();
        }
        let (store, clock) = (self.store.clone(), self.clock.clone());
        self.upkeep = Some(system::spawn_blocking(move || {
            // Without the snapshot, the next start takes longer and the log uses more space. Nothing else depends on
            // it.
            if let Err(error) = store.snapshot_if_due(clock.now()) {
                tracing::warn!("No snapshot of the metadata could be taken: {error}");
            }
            if cleans && let Err(error) = store.clean(clock.now()) {
                tracing::warn!("Old metadata could not be removed: {error}");
            }
        }));
    }

    /// Waits until the job that writes or removes snapshots has ended, if one is running.
    async fn finish_upkeep(&mut self) {
        if let Some(upkeep) = self.upkeep.take() {
            // Errors of this job were logged already.
            let _ = upkeep.await;
        }
    }
}
