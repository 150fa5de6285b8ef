//! Scenarios about disks whose failure is noticed late. In random runs, a log dir goes offline at once.

use crate::admins::Admin;
use crate::configs::{TOPIC, set_config};
use crate::dir_moves::DirMover;
use crate::fault_model::Row;
use crate::log_dirs;
use crate::scenarios::{CLUSTER, Scenario, Stage, TIMEOUT, TWO_LOG_DIRS, scenario};
use crate::topics::NUMBERS;
use ottla_system::simulated::{disk, random};
use std::sync::atomic::Ordering;
use std::time::Duration;
use tokio::time::sleep;

pub const ALL: &[Scenario] = &[
    scenario("idle-disk-dies", Row::A4, TWO_LOG_DIRS, |stage| {
        Box::pin(idle_disk_dies(stage))
    }),
    scenario("follower-cannot-flush", Row::A3, CLUSTER, |stage| {
        Box::pin(follower_cannot_flush(stage))
    }),
];

/// A disk dies unnoticed, and a reassignment then keeps only the replica on that disk. The other replicas must not be
/// deleted.
async fn idle_disk_dies(stage: &Stage) {
    let partition = NUMBERS.partition(0);
    let broker = 2;
    let dir = log_dirs::all(broker).pop().expect("a log dir");
    stage.let_lead(1 + random::below(3) as u8).await;
    stage.write(partition, 10).await;
    let mut mover = DirMover::new(stage.history.clone());
    mover.move_to(broker, &dir, 1).await;
    mover.await_moves(broker).await;
    // After that time all checkpoints are up to date, so the broker has no reason to write to this disk.
    sleep(Duration::from_secs(20)).await;
    disk::fail_disk(&dir).expect("a log dir that works");
    sleep(Duration::from_secs(10)).await;

    let mut admin = Admin::new(stage.history.clone());
    admin.move_to(partition, &[broker.into()]).await;
    sleep(Duration::from_secs(10)).await;

    stage.cluster.stop(broker).await;
    disk::revive_all();
    log_dirs::empty(&dir).expect("the folder of a node that does not run");
    stage.cluster.format(broker);
    stage.cluster.start(broker);
    stage.let_lead(broker).await;
    stage.judge(partition).await;
}

/// The flush of the only follower fails, and its broker is too busy to take the log offline. The record must not be
/// acknowledged.
async fn follower_cannot_flush(stage: &Stage) {
    let partition = NUMBERS.partition(0);
    set_config(TOPIC, NUMBERS.name, "flush.messages", "1").await;
    set_config(TOPIC, NUMBERS.name, "segment.ms", "600000").await;
    stage.let_lead(1).await;
    stage.cluster.stop(3).await;
    stage.write_sized(partition, 1, 200, TIMEOUT).await;
    let follower = stage.cluster.life(2).expect("a broker that runs");
    *follower.slow_module.lock() = "background::failures";
    follower.slowness_ms.store(3_000, Ordering::Relaxed);
    disk::fail_disk(&stage.cluster.folder(2).join(partition.to_string())).expect("a log that works");
    if stage.write_sized(partition, 1, 200, Duration::from_secs(1)).await {
        stage
            .history
            .wrong("a record was acknowledged that its follower could not flush");
    }
}
