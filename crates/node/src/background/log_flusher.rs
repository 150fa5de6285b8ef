//! Flushes segments soon after they are full, and logs whose `flush.ms` has passed.
//!
//! Each log dir has a task for each, because flushing a large segment takes seconds and nothing else should wait for
//! it. Neither should a flush wait for moves or retention.

use crate::replication::replica_manager::ReplicaManager;
use ottla_config::BrokerConfig;
use ottla_disk::log::Dir;
use ottla_system::spawn_blocking;
use ottla_types::clock::SharedClock;
use std::sync::Arc;
use tokio::sync::watch;
use tokio::time::sleep;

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

#[cfg(test)]
mod tests {
    use super::*;
    use ottla_disk::log::{Choice, FilePool, LogDirs, LogSettings};
    use ottla_records::compress::Compression;
    use ottla_records::{BatchBuilder, BatchSpec};
    use ottla_system::{Instant, Scratch};
    use ottla_types::Uuid;
    use ottla_types::clock::ManualClock;
    use std::time::Duration;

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
