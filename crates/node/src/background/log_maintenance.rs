//! Periodic work on logs: retention, checkpoints and deletion of old files.
//!
//! The work itself is in `log`. This file decides when it runs, on threads that may block.

use crate::replication::quota::{Limit, Quota};
use crate::replication::replica_manager::ReplicaManager;
use ottla_config::BrokerConfig;
use ottla_disk::log::Log;
use ottla_system::spawn_blocking;
use ottla_types::Timestamp;
use ottla_types::clock::{SharedClock, Uptime, WallWatch};
use std::sync::Arc;
use tokio::sync::watch;
use tokio::time::sleep;

/// A periodic task and the time at which it is next due.
struct PeriodicTask {
    /// The interval. It is read anew after each run, so that a changed configuration takes effect.
    every_ms: fn(&BrokerConfig) -> i64,
    run: fn(&ReplicaManager, Timestamp),
    due: Uptime,
}

/// Pause of moves between log dirs after a round in which nothing was copied.
const BETWEEN_LOOKS_MS: i64 = 100;
/// How often expired files are deleted. `file.delete.delay.ms` needs no higher precision.
const LOOK_ROUND_MS: i64 = 1000;
const NEVER: Uptime = Uptime(i64::MAX);

/// The periodic tasks, each with the time of its first run.
fn tasks(now: Uptime, config: &BrokerConfig) -> Vec<PeriodicTask> {
    // Delayed, because the broker is busy with opening its logs at first.
    let later = now + config.log_initial_task_delay_ms();
    vec![
        PeriodicTask {
            every_ms: |config| config.log_retention_check_interval_ms(),
            run: apply_retention,
            due: later,
        },
        PeriodicTask {
            every_ms: |config| config.log_flush_offset_checkpoint_interval_ms().into(),
            run: |manager, _| manager.dirs.checkpoint_recovery_points(),
            due: later,
        },
        PeriodicTask {
            every_ms: |config| config.log_flush_start_offset_checkpoint_interval_ms().into(),
            run: |manager, _| manager.dirs.checkpoint_log_starts(),
            due: later,
        },
        PeriodicTask {
            every_ms: |config| config.replica_high_watermark_checkpoint_interval_ms(),
            run: |manager, _| manager.dirs.checkpoint_high_watermarks(),
            due: now + config.replica_high_watermark_checkpoint_interval_ms(),
        },
        PeriodicTask {
            every_ms: |config| config.producer_id_expiration_check_interval_ms().into(),
            run: |manager, now| manager.dirs.expire_producers(now),
            due: now + i64::from(config.producer_id_expiration_check_interval_ms()),
        },
    ]
}

pub(crate) fn apply_retention(replica_manager: &ReplicaManager, now: Timestamp) {
    for log in replica_manager.dirs.apply_retention(now) {
        wake_readers(replica_manager, &log);
    }
}

/// Lets followers and consumers learn that the log start offset has moved.
pub(crate) fn wake_readers(replica_manager: &ReplicaManager, log: &Log) {
    if let Some(partition) = replica_manager.replicas.get(log.topic_id(), log.partition()) {
        partition.waiters.wake_all();
    }
}

/// Rate limit for moves between log dirs.
fn limit_of_moves(config: &BrokerConfig) -> Limit {
    Limit {
        bytes_per_second: config.alter_log_dirs_rate(),
        windows: config.alter_log_dirs_quota_window_num(),
        window_seconds: config.alter_log_dirs_quota_window_size_seconds(),
    }
}

/// Runs until `stop` changes.
pub async fn run(
    replica_manager: Arc<ReplicaManager>,
    config: impl Fn() -> Arc<BrokerConfig>,
    clock: SharedClock,
    mut stop: watch::Receiver<bool>,
) {
    let mut tasks = tasks(clock.uptime(), &config());
    let mut moves = Quota::default();
    // A complete copy may have to wait, for example until the controller knows its log dir.
    let mut moves_rest_until = clock.uptime();
    let mut wall = WallWatch::new(&*clock);
    // When deleted files are checked next. `NEVER` if there are none, because an idle broker should wake as few
    // threads as possible.
    let mut look_round = clock.uptime();
    loop {
        let moving = replica_manager.is_moving();
        let next = tasks.iter().map(|task| task.due).fold(look_round, Uptime::min);
        let mut wait = clock.uptime().until(next);
        if moving {
            // Waits no longer than a second, because a higher rate limit may be configured meanwhile.
            let now = clock.uptime();
            let free_at = moves.free_at(now).max(moves_rest_until);
            wait = wait.min(now.until(free_at.min(now + LOOK_ROUND_MS)));
        }
        tokio::select! {
            _ = stop.wait_for(|stopping| *stopping) => return,
            () = replica_manager.dirs.attention().notified() => look_round = Uptime::default(),
            () = sleep(wait) => {}
        }
        // Logs remember some times by the wall clock, so they are told when it was set.
        if let Some(step) = wall.step(&*clock) {
            let dirs = replica_manager.dirs.clone();
            // If this panics, the tasks below fail at the same log and report it.
            let _ = spawn_blocking(move || dirs.clock_was_set(step)).await;
        }
        let now = clock.now();
        let uptime = clock.uptime();
        let current = config();
        moves.set_limit(limit_of_moves(&current));
        if moving && moves.free_at(uptime) == uptime && moves_rest_until <= uptime {
            let moved = replica_manager.clone();
            // If a move fails, the log stays in its log dir, and the next round does not continue the move.
            let copied = spawn_blocking(move || moved.move_on(now)).await.unwrap_or(0);
            moves.copied(copied, clock.uptime());
            if copied == 0 {
                moves_rest_until = clock.uptime() + BETWEEN_LOOKS_MS;
            }
        }
        let mut due = Vec::new();
        for task in tasks.iter_mut().filter(|task| task.due <= uptime) {
            task.due = uptime + (task.every_ms)(&current).max(1);
            due.push(task.run);
        }
        let looks = look_round <= uptime;
        if due.is_empty() && !looks {
            continue;
        }
        let manager = replica_manager.clone();
        // All tasks that are due run on one thread.
        let done = spawn_blocking(move || {
            due.into_iter().for_each(|run| run(&manager, now));
            if looks {
                manager.dirs.delete_expired(now);
            }
            looks && manager.dirs.awaits_deletion()
        });
        let awaits_deletion = done.await.unwrap_or_default();
        if looks {
            look_round = if awaits_deletion { uptime + LOOK_ROUND_MS } else { NEVER };
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use ottla_disk::log::{Choice, FilePool, LogDirs};
    use ottla_system::{Instant, Scratch};
    use ottla_types::Uuid;
    use ottla_types::clock::ManualClock;
    use std::sync::atomic::{AtomicUsize, Ordering};

    #[tokio::test]
    async fn a_complete_copy_that_cannot_replace_its_log_yet_does_not_keep_a_core_busy() {
        let folder = Scratch::make().unwrap();
        let paths = ["one", "two"].map(|name| folder.path().join(name));
        let dirs = LogDirs::lock(&paths, FilePool::new(50), Box::new(|| [1; 16])).unwrap();
        let log = dirs.get_or_create(("t", 0), Uuid::ONE, Choice::FewestLogs, Arc::default(), 0);
        log.unwrap();
        dirs.begin_move(("t", 0), &paths[1], 0).unwrap();
        // The partition has no role, so the copy waits although no report to the controller is due.
        let clock = Arc::new(ManualClock::at(0));
        let replica_manager = Arc::new(ReplicaManager::new(1, Arc::new(dirs), clock.clone()));
        let rounds = AtomicUsize::new(0);
        let config = Arc::new(crate::quorum::testing::config(&[]));
        let (stop, stopping) = watch::channel(false);
        // Each round reads the config once.
        let config = || {
            if rounds.fetch_add(1, Ordering::Relaxed) == 4 {
                stop.send_replace(true);
            }
            config.clone()
        };
        let began = Instant::now();
        run(replica_manager, config, clock, stopping).await;
        assert!(began.elapsed().as_millis() >= BETWEEN_LOOKS_MS as u128);
    }

    #[test]
    fn log_maintenance_starts_after_log_initial_task_delay_ms() {
        let given = [
            ("log.initial.task.delay.ms", "7"),
            ("log.retention.check.interval.ms", "1000"),
        ];
        let config = crate::quorum::testing::config(&given);
        let due: Vec<_> = tasks(Uptime(100), &config).iter().map(|task| task.due.0).collect();
        assert_eq!(due, [107, 107, 107, 5_100, 600_100]);
    }
}
