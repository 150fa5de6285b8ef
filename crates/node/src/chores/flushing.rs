//! Flushes segments soon after they are full, and writes the new recovery point to the checkpoint. Also flushes logs whose
//! `flush.ms` has passed.
//!
//! Otherwise recovery after a crash would read everything that the broker has written since its start. This has a task
//! of its own, because flushing a large segment takes seconds and nothing else should wait for it. Neither should a
//! flush wait for moves or retention.

use crate::chores::housekeeping::tell_failed;
use crate::replication::hosting::Hosting;
use ottla_base::clock::SharedClock;
use ottla_base::config::BrokerConfig;
use ottla_base::system::spawn_blocking;
use ottla_disk::log::FailedDir;
use std::sync::Arc;
use tokio::sync::{mpsc, watch};
use tokio::time::sleep;

/// Runs until `stop` changes. Log dirs that fail are sent to `failed`.
pub async fn run(
    hosting: Arc<Hosting>,
    config: Arc<BrokerConfig>,
    clock: SharedClock,
    failed: mpsc::Sender<FailedDir>,
    mut stop: watch::Receiver<bool>,
) {
    let mut due = clock.uptime() + config.log_initial_task_delay_ms();
    loop {
        let has_rolled = tokio::select! {
            () = hosting.dirs.sealed().notified() => true,
            () = sleep(clock.uptime().until(due)) => false,
            _ = stop.wait_for(|stopping| *stopping) => return,
        };
        if !has_rolled {
            due = clock.uptime() + config.log_flush_scheduler_interval_ms().max(1);
        }
        let (dirs, now) = (hosting.dirs.clone(), clock.now());
        let flush = move || {
            let mut broken = dirs.flush(now);
            if has_rolled {
                broken.extend(dirs.checkpoint_recovery_points());
            }
            broken
        };
        // If this panics, the periodic tasks fail at the same log and report it.
        let broken = spawn_blocking(flush).await.unwrap_or_default();
        tell_failed(&hosting, broken, &failed).await;
    }
}
