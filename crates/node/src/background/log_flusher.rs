//! Flushes segments soon after they are full, logs whose `flush.ms` has passed, and logs that need a resume point.
//!
//! Each log dir has a task for each, because flushing a large segment takes seconds and nothing else should wait for
//! it. Neither should a flush wait for moves or retention.

use crate::replication::replica_manager::ReplicaManager;
use ottla_config::BrokerConfig;
use ottla_disk::log::{Dir, Log};
use ottla_system::{Instant, spawn_blocking};
use ottla_types::clock::{SharedClock, milliseconds};
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::watch;
use tokio::time::sleep;

/// The time between two searches for logs that need a resume point.
const SEARCH_INTERVAL: Duration = Duration::from_secs(1);
/// Each log that a search has looked at delays the next search by this much, so that searches take a small share of a
/// core however many logs are written.
const DELAY_PER_LOG: Duration = Duration::from_millis(1);
/// A point mostly waits for its flushes if the disk is saturated or has a high latency, so several are stored at once.
/// Together they send the unwritten bytes of this many logs to the disk, which delays other flushes.
const POINTS_PER_GROUP: usize = 4;
/// After this many groups the search is repeated, so that a busy log does not wait for thousands of others.
const GROUPS_PER_SEARCH: usize = 16;
/// Limits a log dir to 20 points a second.
const MIN_PAUSE_PER_POINT: Duration = Duration::from_millis(50);

/// Flushes full segments, and writes the new recovery points to the checkpoint. Otherwise recovery after a crash would
/// read everything that the broker has written since its start.
///
/// Runs until `stop` changes.
pub async fn full_segments(
    replica_manager: Arc<ReplicaManager>,
    dir: Arc<Dir>,
    clock: SharedClock,
    mut stop: watch::Receiver<bool>,
) {
    // A crash may have left full segments unflushed.
    dir.sealed.notify_one();
    loop {
        tokio::select! {
            () = dir.sealed.notified() => {}
            _ = stop.wait_for(|stopping| *stopping) => return,
        };
        let dirs = replica_manager.dirs.clone();
        let now = clock.now();
        let dir = dir.clone();
        let flush = move || {
            dirs.flush(&dir, now);
            dirs.checkpoint_flushed_segments(&dir);
        };
        // If this panics, the periodic tasks fail at the same log and report it.
        let _ = spawn_blocking(flush).await;
    }
}

/// Flushes the logs of one log dir whose `flush.ms` has passed. A slow disk does not delay the others.
///
/// This runs until it is aborted, because a broker still accepts records while it hands over its partitions.
pub async fn by_time(
    replica_manager: Arc<ReplicaManager>,
    dir: Arc<Dir>,
    config: Arc<BrokerConfig>,
    clock: SharedClock,
) {
    let mut due = clock.uptime() + config.log_initial_task_delay_ms();
    loop {
        sleep(clock.uptime().until(due)).await;
        due = clock.uptime() + config.log_flush_scheduler_interval_ms().max(1);
        let dirs = replica_manager.dirs.clone();
        let dir = dir.clone();
        let now = clock.now();
        // If this panics, the next round tries again.
        let _ = spawn_blocking(move || dirs.flush_by_time(&dir, now)).await;
    }
}

/// Stores resume points for the logs of one log dir. If more are due than the pace allows, the logs with the most new
/// bytes come first.
///
/// Runs until `stop` changes.
pub async fn resume_points(
    replica_manager: Arc<ReplicaManager>,
    dir: Arc<Dir>,
    config: Arc<BrokerConfig>,
    clock: SharedClock,
    mut stop: watch::Receiver<bool>,
) {
    let interval = milliseconds(config.recovery_point_interval_ms()).min(SEARCH_INTERVAL);
    if interval.is_zero() {
        return;
    }
    let mut until_search = interval;
    while pause(until_search, &mut stop).await {
        let (began, now) = (Instant::now(), clock.now());
        until_search = interval;
        if !dir.may_need_resume_points(now) {
            continue;
        }
        let (dirs, searched) = (replica_manager.dirs.clone(), dir.clone());
        // If this panics, the periodic tasks fail at the same log and report it.
        let found = spawn_blocking(move || dirs.awaiting_resume_points(&searched, now)).await;
        let (logs, visited) = found.unwrap_or_default();
        for group in logs.chunks(POINTS_PER_GROUP).take(GROUPS_PER_SEARCH) {
            if dir.writeback.is_behind() {
                // A flush could now block all appends for seconds. The next search finds these logs again.
                break;
            }
            let (began, now) = (Instant::now(), clock.now());
            let store = |log: Arc<Log>| spawn_blocking(move || log.store_resume_point(now));
            for storing in Vec::from_iter(group.iter().cloned().map(store)) {
                // The log reports a failed disk itself. After any other error it is still due.
                let _ = storing.await;
            }
            if !pause(pause_after(group.len(), began.elapsed()), &mut stop).await {
                return;
            }
        }
        until_search = (interval + DELAY_PER_LOG * visited as u32).saturating_sub(began.elapsed());
    }
}

/// Returns the pause after a group of resume points that has taken this long. It limits their flushes to a fifth of the
/// time, or to half of it if they are slow. A slow group has mostly waited for the disk's queue or written records,
/// which the disk must write anyway.
fn pause_after(points: usize, took: Duration) -> Duration {
    let longest = took.max(Duration::from_secs(1));
    (4 * took).clamp(MIN_PAUSE_PER_POINT * points as u32, longest)
}

/// Sleeps, and returns false as soon as `stop` changes.
async fn pause(time: Duration, stop: &mut watch::Receiver<bool>) -> bool {
    tokio::select! {
        biased;
        _ = stop.wait_for(|stopping| *stopping) => false,
        () = sleep(time) => true,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use ottla_disk::log::{Choice, FilePool, LogDirs, LogSettings};
    use ottla_records::compress::Compression;
    use ottla_records::{BatchBuilder, BatchSpec};
    use ottla_system::Scratch;
    use ottla_types::Uuid;
    use ottla_types::clock::ManualClock;

    #[tokio::test]
    async fn flushing_by_time_starts_after_log_initial_task_delay_ms() {
        let folder = Scratch::make().unwrap();
        let dirs = LogDirs::lock(&[folder.path().join("one")], FilePool::new(50), Box::new(|| [1; 16])).unwrap();
        let settings = Arc::new(LogSettings {
            flush_ms: 0,
            ..LogSettings::default()
        });
        let log = dirs
            .get_or_create(("t", 0), Uuid::ONE, Choice::FewestLogs, settings, 0)
            .unwrap();
        let mut batch = BatchBuilder::new(BatchSpec::default());
        batch.push(0, None, None, &[]);
        log.append_as_follower(&batch.finish(Compression::NONE), 0, 0).unwrap();
        let clock = Arc::new(ManualClock::at(1));
        let replica_manager = Arc::new(ReplicaManager::new(1, Arc::new(dirs), clock.clone()));
        let config = Arc::new(crate::quorum::testing::config(&[("log.initial.task.delay.ms", "50")]));
        let began = Instant::now();
        let dir = replica_manager.dirs.dirs()[0].clone();
        tokio::spawn(by_time(replica_manager, dir, config, clock));
        while log.recovery_point() == 0 {
            assert!(began.elapsed() < Duration::from_secs(60), "the log is not flushed");
            sleep(Duration::from_millis(1)).await;
        }
        assert!(began.elapsed() >= Duration::from_millis(50));
    }
}
