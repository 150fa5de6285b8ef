//! Background work of a quorum: flushes, snapshots, no-op records, fencing of silent brokers, preferred leader
//! elections.

use crate::quorum::active_controller::{QuorumHandle, Shared, Undecided};
use crate::quorum::metadata_store::StoreError;
use ottla_base::clock::milliseconds;
use ottla_base::config::BrokerConfig;
use ottla_base::critical_task;
use ottla_base::system;
use ottla_base::system::{Instant, JoinHandle, Next, Worker};
use ottla_base::types::Timestamp;
use ottla_decisions::controller::{Controller, Outcome};
use ottla_schema::no_op_record::NoOpRecord;
use std::panic::AssertUnwindSafe;
use std::sync::Arc;
use std::time::Duration;
use std::{io, panic};

/// How often old snapshots are searched and deleted.
const CLEAN_INTERVAL: Duration = Duration::from_secs(60);
/// Sleep time if no broker session is about to end.
const LONG_TIME: Duration = Duration::from_secs(3600);

/// Starts the periodic tasks of the controller. The caller aborts them when the quorum stops.
pub(super) fn spawn(handle: &QuorumHandle, config: &BrokerConfig) -> Vec<JoinHandle<()>> {
    let mut tasks = vec![
        critical_task::spawn("fencing silent brokers", fence_silent(handle.clone())),
        critical_task::spawn("removing old metadata", clean(handle.0.clone())),
    ];
    if config.auto_leader_rebalance_enable() {
        let interval = milliseconds(config.leader_imbalance_check_interval_seconds().saturating_mul(1000));
        let balance = repeat(handle.clone(), interval, |controller, _| controller.balance_leaders());
        tasks.push(critical_task::spawn("balancing leaders", balance));
    }
    let interval = milliseconds(config.unclean_leader_election_interval_ms());
    let elect = repeat(handle.clone(), interval, |controller, _| {
        controller.elect_unclean_leaders()
    });
    tasks.push(critical_task::spawn("electing leaders", elect));
    let interval = milliseconds(config.values().long("delegation.token.expiry.check.interval.ms"));
    let remove = repeat(handle.clone(), interval, |controller, now| {
        controller.remove_expired_tokens(now)
    });
    tasks.push(critical_task::spawn("removing expired tokens", remove));
    tasks
}

/// When a snapshot is written.
struct SnapshotLimits {
    /// `metadata.log.max.record.bytes.between.snapshots`.
    bytes: u64,
    /// `metadata.log.max.snapshot.interval.ms`; 0 if time alone causes no snapshot.
    interval_ms: i64,
}

/// Flushes the log, writes snapshots, and adds no-op records. One thread does all of this, because an idle controller
/// does little else.
struct Writer {
    handle: QuorumHandle,
    limits: SnapshotLimits,
    /// Interval of no-op records (`metadata.max.idle.interval.ms`); zero for none.
    idle: Duration,
    /// When a no-op record was last due.
    last_sign: Instant,
}

/// Starts the thread `metadata-log`. No decision is answered without it.
pub(super) fn start_writer(handle: &QuorumHandle, config: &BrokerConfig) -> io::Result<()> {
    let mut writer = Writer {
        handle: handle.clone(),
        limits: SnapshotLimits {
            bytes: u64::try_from(config.metadata_snapshot_max_new_bytes()).unwrap_or(u64::MAX),
            interval_ms: config.metadata_snapshot_max_interval_ms(),
        },
        idle: milliseconds(config.metadata_max_idle_interval_ms()),
        last_sign: Instant::now(),
    };
    let worker = Worker::start("metadata-log", move || {
        // If this thread panics, the quorum must stop, because nothing would be flushed or answered any more.
        let done = panic::catch_unwind(AssertUnwindSafe(|| writer.step()));
        let done = done.unwrap_or_else(|_| Err(StoreError::contradiction(&"its writer broke off")));
        done.unwrap_or_else(|error| {
            writer.handle.0.fail(&error);
            Next::Ends
        })
    })?;
    // Woken at once, because records may have been appended before the worker was registered.
    handle.0.writer.get_or_init(|| worker).wake();
    Ok(())
}

impl Writer {
    /// One flush covers everything that was appended during the previous one.
    fn step(&mut self) -> Result<Next, StoreError> {
        let shared = &self.handle.0;
        if !self.idle.is_zero() && self.last_sign.elapsed() >= self.idle {
            self.last_sign = Instant::now();
            let sign = Outcome::of(vec![NoOpRecord::default().into()], ());
            // If another decision is running, it writes records anyway, and no no-op record is needed. If the quorum
            // has stopped, the check below notices it.
            if let Ok(exclusive) = shared.exclusive.clone().try_lock_owned() {
                let _ = shared.decide(exclusive, |_, _| sign);
            }
        }
        if shared.lock().stopped {
            return Ok(Next::Ends);
        }
        if let Some(end) = shared.flush_due() {
            let began = shared.clock.uptime();
            shared.store.flush(end, shared.clock.now())?;
            shared.commit(end);
            shared.lock().commit_ms = shared.clock.uptime() - began;
        }
        if shared.snapshot_due(&self.limits) {
            shared.take_snapshot();
        }
        Ok(if self.idle.is_zero() {
            Next::WhenWoken
        } else {
            Next::After(self.idle.saturating_sub(self.last_sign.elapsed()))
        })
    }
}

impl Shared {
    /// Whether enough bytes were written since the last snapshot, or enough time has passed and there is anything new.
    fn snapshot_due(&self, limits: &SnapshotLimits) -> bool {
        let now = self.clock.uptime();
        let state = self.lock();
        let late = limits.interval_ms > 0 && now - state.last_snapshot >= limits.interval_ms;
        state.unsnapped_bytes >= limits.bytes || (late && state.unsnapped_bytes > 0)
    }

    /// Writes a snapshot. If that fails, the next start only takes longer.
    pub(super) fn take_snapshot(&self) {
        let now = self.clock.now();
        let (image, last_contained): (_, Timestamp) = {
            let mut state = self.lock();
            state.unsnapped_bytes = 0;
            state.last_snapshot = self.clock.uptime();
            (state.committed.clone(), state.last_append)
        };
        if let Err(error) = self.store.take_snapshot(&image, last_contained, now) {
            tracing::warn!("No snapshot of the metadata could be taken: {error}");
        }
    }
}

/// Fences brokers whose session has expired, one in each decision. It sleeps until the earliest session ends.
async fn fence_silent(handle: QuorumHandle) {
    loop {
        let next = handle.0.exclusive.lock().await.controller.next_session_end();
        let wait = next.map_or(LONG_TIME, |at| handle.0.clock.uptime().until(at));
        tokio::select! {
            () = tokio::time::sleep(wait) => {}
            // Without any session, waits for the next decision, which may be a new registration.
            () = handle.0.decided.notified(), if next.is_none() => continue,
        }
        let fenced = handle.decide(|controller, moment| controller.fence_one_silent(moment.now));
        match fenced.await {
            Ok((Some((broker, true)), _)) => {
                tracing::warn!("Broker {broker} is fenced: it was silent for a whole session.")
            }
            Ok(_) => {}
            Err(Undecided::Refused) => {}
            Err(Undecided::Stopped) => return,
        }
    }
}

/// Applies the retention of the metadata log, once in each `CLEAN_INTERVAL`.
async fn clean(shared: Arc<Shared>) {
    loop {
        tokio::time::sleep(CLEAN_INTERVAL).await;
        let cleaning = shared.clone();
        let cleaned = system::spawn_blocking(move || cleaning.store.clean(cleaning.clock.now())).await;
        match cleaned {
            Ok(Ok(_)) => {}
            Ok(Err(error)) => tracing::warn!("Old metadata could not be removed: {error}"),
            Err(_) => return,
        }
    }
}

/// Runs a decision at each interval, and repeats it immediately as long as there is more to do.
async fn repeat(handle: QuorumHandle, interval: Duration, decide: fn(&Controller, Timestamp) -> Outcome<bool>) {
    loop {
        tokio::time::sleep(interval).await;
        while let Ok((more, _)) = handle
            .decide(move |controller, moment| decide(controller, moment.date))
            .await
        {
            if !more {
                break;
            }
        }
    }
}
