//! The background work of tiered storage (KIP-405). `ottla_tier` decides, and `replication/tier.rs` serves requests.
//!
//! A partition is visited when its log or its remote segments have changed. The visit tells the log what is copied, and
//! queues the work of a leader: `copy` and `expiry`. `follower` finds out where a replica begins that lacks records
//! which the leader no longer has. Each of these has its own queue, so none waits for another.
//!
//! Jobs keep no state. Each looks at the log and at `metadata_topic` anew, and one that fails is repeated after
//! `remote.log.manager.task.interval.ms`.

mod copy;
mod expiry;
mod follower;
mod metadata_topic;

use crate::replication::partition::Partition;
use crate::replication::quota::Limit;
use crate::replication::tier::Tier;
use crate::services::Services;
use crate::tiering::metadata_topic::MetadataTopic;
use ottla_config::BrokerConfig;
use ottla_disk::log::Log;
use ottla_system::locks::Mutex;
use ottla_system::spawn_blocking;
use ottla_tier::catalog::Listed;
use ottla_tier::health::Operation;
use ottla_tier::jobs::JobQueue;
use ottla_tier::remote_log::{LogState, RemoteLog};
use ottla_tier::retention::Expiry;
use ottla_tier::store::StoreError;
use ottla_types::clock::{SharedClock, Uptime, milliseconds};
use ottla_types::{ErrorCode, PartitionKey};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;
use tokio::sync::watch;
use tokio::time::sleep;
use tracing::debug;

/// Visits are short, unless a disk is slow.
const MAX_VISITS: i32 = 4;
const DEFAULT_FOLLOWER_STARTS: usize = 8;
/// How often unused records and indexes are dropped from memory.
const EVICTION_INTERVAL: Duration = Duration::from_secs(1);

/// Why a job has to be repeated. Failures that need an operator are logged where they are noticed.
#[derive(Debug, thiserror::Error)]
enum JobError {
    #[error(transparent)]
    Store(#[from] StoreError),
    #[error("{}", .0.name())]
    Broker(ErrorCode),
}

impl From<ErrorCode> for JobError {
    fn from(error: ErrorCode) -> JobError {
        JobError::Broker(error)
    }
}

/// Kafka's RemoteLogManager.
struct RemoteLogManager {
    services: Arc<Services>,
    tier: Arc<Tier>,
    clock: SharedClock,
    topic: MetadataTopic,
    copies: JobQueue,
    /// Held by the copy that waits for the quota.
    copy_turn: tokio::sync::Mutex<()>,
    expiries: JobQueue,
    /// The most that each waiting job of `expiries` may delete, and when that was decided.
    proposed: Mutex<BTreeMap<PartitionKey, (Uptime, Expiry)>>,
    /// Partitions that are visited in the next round even if they do not change.
    retries: Mutex<BTreeSet<PartitionKey>>,
    /// Partitions of deleted topics that still have remote segments, and when that was noticed.
    deleted: Mutex<BTreeMap<PartitionKey, Uptime>>,
}

/// A replica and its remote segments at one moment.
struct TieredReplica {
    partition: Arc<Partition>,
    log: Arc<Log>,
    state: LogState,
    listed: Vec<Listed>,
    remote: Arc<RemoteLog>,
    /// The size of the committed records that have no copy yet.
    local_bytes: u64,
    /// Whether this broker has to copy a segment now.
    is_copy_due: bool,
}

/// Runs until `stop` changes. A job that is interrupted leaves what a crash would.
pub async fn run(services: Arc<Services>, tier: Arc<Tier>, mut stop: watch::Receiver<bool>) {
    let manager = Arc::new(RemoteLogManager {
        topic: MetadataTopic::open(services.clone(), tier.clone()),
        clock: services.process.clock.clone(),
        services,
        tier: tier.clone(),
        copies: JobQueue::default(),
        copy_turn: Default::default(),
        expiries: JobQueue::default(),
        proposed: Mutex::default(),
        retries: Mutex::default(),
        deleted: Mutex::default(),
    });
    let working = async {
        tokio::join!(
            manager.follow_limits(),
            manager.topic.follow(),
            manager.check_store(),
            manager.visit_changed(),
            manager.free_memory(),
            manager.work(&tier.visits, |_| MAX_VISITS, RemoteLogManager::visit),
            manager.work(
                &manager.copies,
                BrokerConfig::remote_copier_threads,
                RemoteLogManager::copy_next
            ),
            manager.work(
                &manager.expiries,
                BrokerConfig::remote_expiration_threads,
                RemoteLogManager::expire
            ),
            manager.work(&tier.starts, max_follower_starts, RemoteLogManager::prepare_follower),
        )
    };
    tokio::select! {
        biased;
        _ = stop.wait_for(|stopping| *stopping) => {}
        _ = working => {}
    }
    manager.topic.store_snapshot(1).await;
}

impl RemoteLogManager {
    fn interval_ms(&self) -> i64 {
        self.services.metadata.config().remote_task_interval_ms()
    }

    async fn work<F>(
        self: &Arc<Self>,
        queue: &JobQueue,
        max_jobs: fn(&BrokerConfig) -> i32,
        job: fn(Arc<Self>, PartitionKey) -> F,
    ) where
        F: Future<Output = Result<(), JobError>> + Send + 'static,
    {
        let max_jobs = || max_jobs(&self.services.metadata.config());
        let running = queue.run(max_jobs, |key| {
            let manager = self.clone();
            Box::pin(async move {
                if let Err(error) = job(manager.clone(), key).await {
                    debug!("tiered storage of {}-{} has to wait: {error}", key.0, key.1);
                    manager.retries.lock().insert(key);
                }
            })
        });
        running.await;
    }

    async fn visit_changed(&self) {
        loop {
            let due = self
                .services
                .partitions
                .replica_manager
                .dirs
                .take_due_for_tiering(self.clock.now());
            let changed = due.into_iter().map(|log| (log.topic_id(), log.partition()));
            let retries = std::mem::take(&mut *self.retries.lock());
            changed.chain(retries).for_each(|key| self.tier.visits.push(key));
            sleep(milliseconds(self.interval_ms())).await;
        }
    }

    async fn visit(self: Arc<Self>, key: PartitionKey) -> Result<(), JobError> {
        let replica = self.update(key).await?;
        if replica.as_ref().is_some_and(|replica| replica.is_copy_due) {
            self.copies.push(key);
        }
        if let Some(expiry) = self.due_expiry(key, replica.as_ref()) {
            self.proposed.lock().entry(key).or_insert((self.clock.uptime(), expiry));
            self.expiries.push(key);
        }
        Ok(())
    }

    /// Tells a replica about its remote segments. `None` if this broker has no such replica.
    async fn update(self: &Arc<Self>, key: PartitionKey) -> Result<Option<TieredReplica>, ErrorCode> {
        let replicas = self.services.partitions.replicas.clone();
        if !self.topic.is_loaded(key) || replicas.is_suspended(key) {
            return Err(ErrorCode::ReplicaNotAvailable);
        }
        let Some(partition) = blocking(move || Ok(replicas.get(key.0, key.1))).await? else {
            return Ok(None);
        };
        let is_off = partition.tiered_log().is_none();
        if !is_off && partition.tier.was_off.load(Ordering::Acquire) {
            // The leader may have deleted the copies of segments that are still on this disk.
            self.topic.catch_up(key).await?;
        }
        partition.tier.was_off.store(is_off, Ordering::Release);
        let manager = self.clone();
        blocking(move || manager.update_replica(partition, is_off).map(Some)).await
    }

    fn update_replica(&self, partition: Arc<Partition>, is_off: bool) -> Result<TieredReplica, ErrorCode> {
        let updating = partition.tier.updating.lock();
        let log = partition.log();
        if is_off && log.log_start() < log.local_start() {
            partition.delete_records(log.local_start())?;
        }
        let mut state = LogState {
            log_start: log.log_start(),
            local_start: log.local_start(),
            end: log.end_offset(),
            epochs: log.epochs.entries(),
        };
        let listed = self.topic.segments((partition.topic_id, partition.index));
        let mut remote = Arc::new(RemoteLog::new(&listed, &state));
        if state.lacks_epochs(&remote) {
            let epochs = state.epochs_from(&listed);
            log.correct_epochs(&state.epochs, &epochs)
                .map_err(|rejection| rejection.code)?;
            state.epochs = epochs;
            remote = Arc::new(RemoteLog::new(&listed, &state));
        }
        // Readers must find a segment before retention removes its local records.
        let before = partition.tier.remote.lock().replace(remote.clone());
        if let Some(last) = remote.last_offset() {
            *partition.tier.last_offset.lock() = Some(last);
        }
        let copied_end = if is_off { state.local_start } else { remote.copied_end };
        log.set_copied_end(copied_end, state.epoch_at(copied_end - 1));
        drop(updating);
        if before.is_none_or(|before| before.copied_end < state.local_start) {
            partition.waiters.wake_all();
        }
        let local_bytes = log.committed_bytes_from(remote.copied_end);
        let to_copy = log.next_to_copy().filter(|_| partition.role().leads);
        Ok(TieredReplica {
            is_copy_due: to_copy.is_some_and(|(offsets, _)| !log.delays_copy(offsets.start, self.clock.now())),
            partition,
            log,
            state,
            listed,
            remote,
            local_bytes,
        })
    }

    /// Tells of wrong credentials or a missing bucket at the start, and not only when the first segment is full.
    async fn check_store(&self) {
        while self
            .tier
            .noted(Operation::Check, self.tier.storage.check().await)
            .is_err()
        {
            sleep(milliseconds(self.interval_ms())).await;
        }
    }

    /// Under a missing mount, copies and deletions would succeed in the wrong place.
    async fn claim_store(&self) -> Result<(), StoreError> {
        let has_copied = self.tier.catalog.lock().has_copied;
        self.tier.storage.claim(has_copied).await
    }

    async fn free_memory(&self) {
        loop {
            sleep(EVICTION_INTERVAL).await;
            self.tier.reader.evict_unused();
            let is_starved = self.tier.reader.is_starved();
            self.services
                .process
                .unread
                .starves_remote_reads
                .store(is_starved, Ordering::Relaxed);
        }
    }

    async fn follow_limits(&self) {
        let mut live = self.services.metadata.live.subscribe();
        live.mark_changed();
        while live.changed().await.is_ok() {
            let config = self.services.metadata.config();
            let max_reads = config.limit_if_set("remote.log.reader.threads");
            self.tier.storage.limit_reads(max_reads);
            self.tier.copy_quota.quota.lock().set_limit(Limit {
                bytes_per_second: config.remote_copy_rate(),
                windows: config.remote_copy_quota_window_num(),
                window_seconds: config.remote_copy_quota_window_size_seconds(),
            });
            self.tier.fetch_quota.quota.lock().set_limit(Limit {
                bytes_per_second: config.remote_fetch_rate(),
                windows: config.remote_fetch_quota_window_num(),
                window_seconds: config.remote_fetch_quota_window_size_seconds(),
            });
        }
    }
}

fn max_follower_starts(config: &BrokerConfig) -> i32 {
    let max = config.limit_if_set("remote.log.manager.follower.thread.pool.size");
    max.unwrap_or(DEFAULT_FOLLOWER_STARTS) as i32
}

/// Runs work that may wait for a disk.
async fn blocking<T: Send + 'static>(
    work: impl FnOnce() -> Result<T, ErrorCode> + Send + 'static,
) -> Result<T, ErrorCode> {
    spawn_blocking(work).await.unwrap_or(Err(ErrorCode::UnknownServerError))
}
