//! Compaction in the background: `log.cleaner.threads` cleaners work on one log each, and the dirtiest log comes first.
//!
//! A changed configuration is applied when a cleaner starts its next log.
//!
//! This file only schedules the work and limits its rate. Compaction itself is in `ottla_disk::log::cleaner`.

use crate::background::log_maintenance::wake_readers;
use crate::background::throttle::Throttle;
use crate::quorum::current::CurrentMetadata;
use crate::replication::replica_manager::ReplicaManager;
use ottla_config::BrokerConfig;
use ottla_disk::log::{CleanError, Cleanable, CleanerLimits, CleanerThrottle, Dirty, Log};
use ottla_system as system;
use ottla_system::locks::Mutex;
use ottla_system::{Instant, Tasks, spawn_blocking};
use ottla_types::clock::{SharedClock, milliseconds};
use ottla_types::rules::{Rule, is_switched_on};
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::watch;
use tokio::time::sleep;
use tracing::{info, warn};

/// Upper limit for `log.cleaner.backoff.ms`. With a longer pause, changed settings would take effect too late.
const MAX_PAUSE_MS: i64 = 60_000;
/// How often a throttled cleaner checks whether it must stop.
const STOP_CHECK: Duration = Duration::from_millis(50);
/// Name prefix of the logs that store the outcome of transactions.
const TRANSACTIONS: &str = "__transaction_state-";
/// Minimum read buffer. A smaller one would only make compaction slower.
const MIN_BUFFER: usize = 4096;

/// State that all cleaner threads share.
struct Cleaners<C> {
    replica_manager: Arc<ReplicaManager>,
    config: C,
    clock: SharedClock,
    /// One throttle for all cleaners, because `log.cleaner.io.max.bytes.per.second` limits their sum.
    throttle: Mutex<Throttle>,
    /// The starting point of the times that the throttle gets.
    began: Instant,
    stop: watch::Receiver<bool>,
}

/// Runs until `stop` changes.
pub async fn run<C: Fn() -> Arc<BrokerConfig> + Send + Sync + 'static>(
    replica_manager: Arc<ReplicaManager>,
    metadata: CurrentMetadata,
    config: C,
    clock: SharedClock,
    mut stop: watch::Receiver<bool>,
) {
    let cleaners = Arc::new(Cleaners {
        replica_manager,
        config,
        clock,
        throttle: Mutex::default(),
        began: Instant::now(),
        stop: stop.clone(),
    });
    let mut busy = Tasks::new();
    let mut cleanable = Arc::default();
    let mut next_round = pin!(cleaners.confirm(&metadata, Duration::ZERO));
    loop {
        let config = (cleaners.config)();
        let max = usize::try_from(config.log_cleaner_threads()).unwrap_or(0);
        let max = if config.log_cleaner_enable() { max } else { 0 };
        while busy.len() < max {
            let Some(dirty) = cleaners.clone().next(Arc::clone(&cleanable)).await else {
                break;
            };
            let cleaners = cleaners.clone();
            busy.spawn_blocking(move || (!cleaners.clean(&dirty)).then_some(dirty));
        }
        tokio::select! {
            _ = stop.wait_for(|stopping| *stopping) => break,
            confirmed = &mut next_round => {
                cleanable = Arc::new(confirmed);
                let pause_ms = (cleaners.config)().log_cleaner_backoff_ms().clamp(1, MAX_PAUSE_MS);
                next_round.set(cleaners.confirm(&metadata, milliseconds(pause_ms)));
            }
            // On a full disk, a log that has failed would be chosen again at once.
            Some(cleaned) = busy.join_next() => if let Ok(Some(failed)) = cleaned {
                Arc::make_mut(&mut cleanable).remove(failed.log());
            },
        }
        let dirs = cleaners.replica_manager.dirs.clone();
        // If this panics, the next round writes the checkpoint.
        let _ = spawn_blocking(move || dirs.checkpoint_cleaned()).await;
    }
    // The cleaners have received the stop signal, too.
    while busy.join_next().await.is_some() {}
}

impl<C: Fn() -> Arc<BrokerConfig> + Send + Sync + 'static> Cleaners<C> {
    /// Waits for `pause`, and returns the records that may be compacted. A broker that is cut off from the controllers
    /// goes on fetching, but would not learn that compaction was turned off. So it has to know all configs that are
    /// older than these records.
    async fn confirm(&self, metadata: &CurrentMetadata, pause: Duration) -> Cleanable {
        sleep(pause).await;
        let dirs = self.replica_manager.dirs.clone();
        let now = self.clock.now();
        let cleanable = spawn_blocking(move || dirs.cleanable(now)).await.unwrap_or_default();
        if is_switched_on(Rule::PauseCompaction) {
            metadata.catch_up_with(self.clock.uptime()).await;
        }
        cleanable
    }

    /// Reserves the dirtiest log for a cleaner; `None` if no log needs compaction.
    async fn next(self: Arc<Self>, among: Arc<Cleanable>) -> Option<Dirty> {
        let found = spawn_blocking(move || {
            let found = self.replica_manager.dirs.grab_dirtiest(&among, self.clock.now());
            let mut progress = self.replica_manager.brokers.cleaner.lock();
            progress.looked = Some(Instant::now());
            progress.dirty_ratio = found.as_ref().map_or(0.0, Dirty::ratio);
            found
        });
        found.await.unwrap_or_default()
    }

    /// Compacts one log. This blocks the thread until it is done or the broker stops. Returns `false` after an error.
    fn clean(&self, dirty: &Dirty) -> bool {
        let name = dirty.name();
        let began = self.clock.now();
        if name.starts_with(TRANSACTIONS) {
            // Compaction removes the outcome of earlier transactions. If a power failure destroyed one of their markers
            // after that, it could not be written again. So all markers are flushed first.
            self.replica_manager.dirs.flush_markers(began);
        }
        let start = dirty.log().log_start();
        let round = Instant::now();
        let cleaned = dirty.clean(&limits(&(self.config)()), self, began);
        self.replica_manager.brokers.cleaner.lock().last_round = round.elapsed();
        match &cleaned {
            Ok(done) => info!(
                "compacted {name} from {} to {}: {} keys, {} bytes read, {} written, in {} ms",
                done.first_dirty,
                done.end,
                done.keys,
                done.bytes_read,
                done.bytes_written,
                self.clock.now() - began
            ),
            Err(CleanError::Stopped) => {}
            Err(error) => warn!("{name} cannot be compacted: {error}"),
        }
        if let Err(CleanError::Damaged { .. }) = cleaned {
            self.mark_damage(dirty.log());
        }
        // Retention may have waited for the end of the round.
        if dirty.log().log_start() != start {
            wake_readers(&self.replica_manager, dirty.log());
        }
        matches!(cleaned, Ok(_) | Err(CleanError::Stopped))
    }

    /// Verifies the log as the scrub does, which has it repaired.
    fn mark_damage(&self, log: &Log) -> Option<()> {
        let partition = self.replica_manager.replicas.get(log.topic_id(), log.partition())?;
        let mut rest = log.local_start()..log.end_offset();
        while !rest.is_empty() {
            let checked = partition.check(rest.clone(), 1).ok()?;
            rest.start = self.moved(checked.bytes as u64).then_some(checked.next_offset)?;
        }
        Some(())
    }
}

impl<C: Fn() -> Arc<BrokerConfig> + Send + Sync + 'static> CleanerThrottle for Cleaners<C> {
    /// Pauses the cleaner's thread as long as the rate limit demands, or until that is changed. Returns `false` if the
    /// broker is stopping.
    fn moved(&self, bytes: u64) -> bool {
        let current_rate = || (self.config)().log_cleaner_io_max_bytes_per_second();
        let rate = current_rate();
        let mut rest = {
            let mut throttle = self.throttle.lock();
            throttle.moved(bytes, rate, self.began.elapsed())
        };
        while !rest.is_zero() && !*self.stop.borrow() && current_rate().to_bits() == rate.to_bits() {
            let step = rest.min(STOP_CHECK);
            system::pause(step);
            rest -= step;
        }
        !*self.stop.borrow()
    }
}

/// Limits for one cleaner. The configured memory is divided among all cleaners.
pub(crate) fn limits(config: &BrokerConfig) -> CleanerLimits {
    let threads = i64::from(config.log_cleaner_threads().max(1));
    // Halved, because as in Kafka a cleaner's share is for reading and writing together.
    let buffer = i64::from(config.log_cleaner_io_buffer_size()) / threads / 2;
    let mut maps = usize::try_from(config.log_cleaner_dedupe_buffer_size()).unwrap_or(0);
    if !config.given().contains_key("log.cleaner.dedupe.buffer.size") {
        maps = ottla_system::memory_budget(maps);
    }
    CleanerLimits {
        map_bytes: maps as u64 / threads as u64,
        load_factor: config.log_cleaner_io_buffer_load_factor(),
        buffer_bytes: usize::try_from(buffer).unwrap_or(0).max(MIN_BUFFER),
    }
}
