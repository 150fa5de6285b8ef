//! Notices a disk that was mounted over a log dir, and one that has died while nothing is written to it.
//!
//! The replicas on a dead disk would stay in sync, and could be elected or be the only ones that a reassignment keeps.
//! Kafka notices such a disk because it always writes the high watermarks. Here, unchanged checkpoints are not written,
//! so that an idle disk may sleep.

use crate::replication::replica_manager::ReplicaManager;
use ottla_config::BrokerConfig;
use ottla_disk::log::Dir;
use ottla_system::spawn_blocking;
use ottla_types::clock::milliseconds;
use ottla_types::rules::{Rule, is_switched_on};
use std::sync::Arc;
use tokio::sync::watch;
use tokio::time::sleep;

/// Probes one log dir until `stop` changes. Each log dir has its own task, because a disk that hangs must not
/// delay the others.
pub async fn run(
    replica_manager: Arc<ReplicaManager>,
    dir: Arc<Dir>,
    config: impl Fn() -> Arc<BrokerConfig>,
    mut stop: watch::Receiver<bool>,
) {
    loop {
        let pause = milliseconds(config().replica_high_watermark_checkpoint_interval_ms().max(1));
        tokio::select! {
            () = sleep(pause) => {}
            _ = stop.wait_for(|stopping| *stopping) => return,
        }
        if dir.is_online() {
            let writes = is_switched_on(Rule::ProbeIdleDisks);
            let dirs = replica_manager.dirs.clone();
            let dir = dir.clone();
            let probe = move || {
                dirs.check_identity(&dir);
                if writes && dir.is_online() && dir.has_replicated_log() {
                    dirs.probe(&dir);
                }
            };
            // The broker closes its logs only after this task has ended, so that must not wait for a disk that hangs.
            tokio::select! {
                _ = spawn_blocking(probe) => {}
                _ = stop.wait_for(|stopping| *stopping) => return,
            }
        }
    }
}
