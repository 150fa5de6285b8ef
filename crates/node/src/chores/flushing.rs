//! Flushes segments soon after they are full, and writes the new recovery point to the checkpoint.
//!
//! Otherwise recovery after a crash would read everything that the broker has written since its start. This has a task
//! of its own, because flushing a large segment takes seconds and nothing else should wait for it.

use crate::chores::housekeeping::tell_failed;
use crate::replication::hosting::Hosting;
use ottla_base::clock::SharedClock;
use ottla_base::system::spawn_blocking;
use ottla_disk::log::FailedDir;
use std::sync::Arc;
use tokio::sync::{mpsc, watch};

/// Runs until `stop` changes. Log dirs that fail are sent to `failed`.
pub async fn run(
    hosting: Arc<Hosting>,
    clock: SharedClock,
    failed: mpsc::Sender<FailedDir>,
    mut stop: watch::Receiver<bool>,
) {
    loop {
        tokio::select! {
            () = hosting.dirs.sealed().notified() => {}
            _ = stop.wait_for(|stopping| *stopping) => return,
        }
        let (dirs, now) = (hosting.dirs.clone(), clock.now());
        let flush = move || {
            let mut broken = dirs.flush(now);
            broken.extend(dirs.checkpoint_recovery_points());
            broken
        };
        // If this panics, the periodic tasks fail at the same log and report it.
        let broken = spawn_blocking(flush).await.unwrap_or_default();
        tell_failed(&hosting, broken, &failed).await;
    }
}
