//! Stories about disks that fail while no client writes. In random runs the next write finds such a failure at once.

use crate::admins::Admin;
use crate::log_dirs;
use crate::movers::Mover;
use crate::stories::{Stage, Story, TWO_LOG_DIRS, story};
use crate::topics::NUMBERS;
use ottla_base::system::simulated::{chance, disk};
use std::time::Duration;
use tokio::time::sleep;

pub const ALL: &[Story] = &[story("idle-disk-dies", TWO_LOG_DIRS, |stage| {
    Box::pin(idle_disk_dies(stage))
})];

/// A disk dies unnoticed, and a reassignment then keeps only the replica on that disk. The other replicas must not be deleted.
async fn idle_disk_dies(stage: &Stage) {
    let (partition, broker) = (NUMBERS.partition(0), 2);
    let dir = log_dirs::all(broker).pop().expect("a log dir");
    stage.let_lead(1 + chance::below(3) as u8).await;
    stage.write(partition, 10).await;
    let mut mover = Mover::new(stage.history.clone());
    mover.move_to(broker, &dir, 1).await;
    mover.await_moves(broker).await;
    // After that time all checkpoints are up to date, so the broker has no reason to write to this disk.
    sleep(Duration::from_secs(20)).await;
    disk::let_die(&dir).expect("a log dir that works");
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
