//! Measures the free space of a log dir (`log/space.rs`), and frees what it can while that is full.

use crate::background::log_maintenance::wake_readers;
use crate::replication::replica_manager::ReplicaManager;
use ottla_base::system::{Instant, spawn_blocking};
use ottla_disk::log::Dir;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::watch;
use tokio::time::sleep;
use tracing::warn;

const INTERVAL: Duration = Duration::from_secs(1);
/// How long a disk counts as full that has refused a write although it reports free space.
const AFTER_REFUSAL: Duration = Duration::from_secs(15);

/// Runs until `stop` changes. Each log dir has its own task, because a disk that hangs must not delay the others.
pub async fn run(
    replica_manager: Arc<ReplicaManager>,
    dir: Arc<Dir>,
    reserve: Option<u64>,
    mut stop: watch::Receiver<bool>,
) {
    let (mut was_full, mut refused_at) = (false, None);
    while dir.is_online() {
        let (measured, was_low) = (dir.clone(), dir.space.is_low());
        let measuring = async {
            tokio::select! {
                biased;
                () = dir.space.outdated.notified() => {}
                () = sleep(INTERVAL) => {}
            }
            spawn_blocking(move || measured.space.measure(measured.path(), reserve)).await
        };
        tokio::select! {
            biased;
            _ = stop.wait_for(|stopping| *stopping) => return,
            _ = measuring => {}
        }
        if dir.space.take_refused_write() && !was_low && !dir.space.is_low() {
            refused_at = Some(Instant::now());
        }
        let is_full = dir.space.is_low() || refused_at.is_some_and(|at| at.elapsed() < AFTER_REFUSAL);
        if std::mem::replace(&mut was_full, is_full) != is_full {
            report(&dir, is_full);
        }
        if is_full {
            let (manager, dir) = (replica_manager.clone(), dir.clone());
            let reclaim = move || {
                let moved = manager.dirs.reclaim_space(&dir, manager.brokers.date());
                moved.iter().for_each(|log| wake_readers(&manager, log));
            };
            // If this panics, the periodic retention fails at the same log and reports it.
            let _ = spawn_blocking(reclaim).await;
        }
    }
}

fn report(dir: &Dir, is_full: bool) {
    let (path, free, reserve) = (dir.path().display(), dir.space.free().max(0), dir.space.reserve());
    if is_full {
        warn!(
            "The disk of log dir {path} is full: {free} bytes are free, and ottla.log.dir.reserved.bytes is {reserve}. \
             Producers get KAFKA_STORAGE_ERROR until there is room. Delete topics or records, lower the retention, or \
             enlarge the disk. Do not delete segment files by hand."
        );
    } else {
        warn!("The disk of log dir {path} has room again: {free} bytes are free.");
    }
}
