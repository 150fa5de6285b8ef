//! Scenarios in which the flushes of one partition take long. Writes to another topic must not wait for them.

use crate::admins::Admin;
use crate::configs::{TOPIC, set_config};
use crate::fault_model::Row;
use crate::scenarios::{CLUSTER, Scenario, Stage, TIMEOUT, scenario};
use crate::topics::{LATEST, NUMBERS};
use ottla_system::simulated::hosts::HostId;
use std::time::Duration;
use tokio::time::sleep;

const FLUSH_TIME: Duration = Duration::from_secs(2);
const MAX_WRITE_TIME: Duration = Duration::from_secs(1);

pub const ALL: &[Scenario] = &[
    scenario("slow-copy", Row::A1, CLUSTER, |stage| Box::pin(slow_copy(stage))),
    scenario("slow-flush-messages", Row::A1, CLUSTER, |stage| {
        Box::pin(slow_flush_messages(stage))
    }),
    scenario("slow-truncation", Row::A1, CLUSTER, |stage| {
        Box::pin(slow_truncation(stage))
    }),
];

/// A reassignment creates a log, and flushes it once it has caught up.
async fn slow_copy(stage: &Stage) {
    let partition = NUMBERS.partition(0);
    let mut admin = Admin::new(stage.history.clone());
    stage.let_lead(1).await;
    stage.write_sized(partition, 5, 200, TIMEOUT).await;
    admin.move_to(partition, &[1, 2]).await;
    sleep(Duration::from_secs(5)).await;
    expect_no_delay(stage, 3, admin.move_to(partition, &[1, 2, 3])).await;
}

async fn slow_flush_messages(stage: &Stage) {
    set_config(TOPIC, NUMBERS.name, "flush.messages", "1").await;
    stage.let_lead(1).await;
    expect_no_delay(stage, 3, stage.write(NUMBERS.partition(0), 3)).await;
}

/// After an election, the old leader cuts off records that its followers have not got.
async fn slow_truncation(stage: &Stage) {
    let partition = NUMBERS.partition(0);
    let mut admin = Admin::new(stage.history.clone());
    stage.let_lead(1).await;
    admin.move_to(partition, &[3, 1, 2]).await;
    admin.elect().await;
    sleep(Duration::from_secs(2)).await;
    admin.move_to(partition, &[1, 2, 3]).await;
    let writer = stage.writer(partition);
    let election = async { tokio::join!(writer.write_hastily(&[1; 100]), admin.elect()) };
    expect_no_delay(stage, 3, election).await;
}

/// Writes to another topic during `maintenance` and for a while afterwards, with slow flushes on this follower.
async fn expect_no_delay(stage: &Stage, follower: HostId, maintenance: impl Future) {
    let other = LATEST.partition(0);
    stage.write_sized(other, 1, 200, TIMEOUT).await;
    let life = stage.cluster.life(follower).expect("a broker that runs");
    *life.slow_flushes.lock() = Some(("numbers-0", FLUSH_TIME));
    let writing = async {
        for _ in 0..60 {
            if !stage.write_sized(other, 1, 200, MAX_WRITE_TIME).await {
                return stage
                    .history
                    .wrong("a write has waited for the flushes of another partition");
            }
            sleep(Duration::from_millis(300)).await;
        }
    };
    tokio::join!(maintenance, writing);
    *life.slow_flushes.lock() = None;
    stage.let_lead(follower).await;
    stage.judge(NUMBERS.partition(0)).await;
}
