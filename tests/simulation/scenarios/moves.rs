//! Scenarios about only replicas that move between log dirs.

use crate::configs::{TOPIC, set_config};
use crate::dir_moves::DirMover;
use crate::fault_model::Row;
use crate::log_dirs;
use crate::scenarios::{ALONE, Layout, Scenario, Stage, TIMEOUT, scenario};
use crate::topics::NUMBERS;
use ottla_system::simulated::disk;
use std::time::Duration;
use tokio::time::{sleep, timeout};

pub const ALL: &[Scenario] = &[scenario(
    "old-folder-returns",
    Row::A3,
    Layout { log_dirs: 2, ..ALONE },
    |stage| Box::pin(old_folder_returns(stage)),
)];

/// The power fails just after a move, and the new disk is offline at the next start. The old folder must not be served.
async fn old_folder_returns(stage: &Stage) {
    let dirs = log_dirs::all(1);
    set_config(TOPIC, NUMBERS.name, "flush.messages", "1").await;
    // Each roll would write a checkpoint, and so flush the old log dir.
    set_config(TOPIC, NUMBERS.name, "segment.ms", "600000").await;
    for _ in 0..8 {
        for dir in &dirs {
            sleep(Duration::from_secs(5)).await;
            disk::flush_all(&stage.cluster.folder(1)).expect("a folder in memory can be read");
            DirMover::new(stage.history.clone()).move_to(1, dir, 1).await;
            for partition in NUMBERS.all_partitions() {
                // The next checkpoint would flush the old log dir, so there is no time to ask the broker.
                let moving = async {
                    while !dir.join(partition.to_string()).is_dir() {
                        sleep(Duration::from_millis(1)).await;
                    }
                };
                if timeout(TIMEOUT, moving).await.is_err() {
                    return stage.history.waited_for(format_args!("{partition} does not move"));
                }
                stage.write_sized(partition, 1, 200, TIMEOUT).await;
            }
        }
        stage.cluster.lose_power(1).await;
        // Without this file, only its mark tells the old folder from one that an administrator has rescued.
        std::fs::remove_file(dirs[0].join("recovery-point-offset-checkpoint")).expect("a checkpoint");
        log_dirs::fail(&dirs[1]).expect("a log dir that works");
        stage.cluster.start(1);
        for partition in NUMBERS.all_partitions() {
            // The partition may be offline. If it accepts records, they must not replace earlier ones.
            stage.write_sized(partition, 1, 200, Duration::from_secs(3)).await;
        }
        stage.cluster.stop(1).await;
        log_dirs::put_back(&dirs[1]).expect("a log dir that has failed");
        stage.cluster.start(1);
        for partition in NUMBERS.all_partitions() {
            stage.judge(partition).await;
        }
    }
}
