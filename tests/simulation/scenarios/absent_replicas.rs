//! A replica stays away after a power failure. The others go on only if that gives up nothing but unflushed records.

use crate::cluster::HAS_DEFAULT_LAG;
use crate::configs::{TOPIC, set_config};
use crate::damage::{Damage, FIRST_SEGMENT, take_copy};
use crate::fault_model::Row;
use crate::scenarios::{CLUSTER, Scenario, Stage, scenario};
use crate::topics::{LONG, Partition};
use std::fs;
use std::sync::atomic::Ordering;
use std::time::Duration;
use tokio::time::sleep;

pub const ALL: &[Scenario] = &[
    scenario("two-return-after-blackout", Row::A2, CLUSTER, |stage| {
        Box::pin(two_return(stage))
    }),
    scenario("sole-isr-member-is-awaited", Row::A2, CLUSTER, |stage| {
        Box::pin(sole_member_is_awaited(stage))
    }),
    scenario("killed-leader-is-awaited", Row::A2, CLUSTER, |stage| {
        Box::pin(killed_leader_is_awaited(stage))
    }),
    scenario("backup-after-blackout", Row::A6, CLUSTER, |stage| {
        Box::pin(backup_after_blackout(stage))
    }),
];

/// The absent broker is the last leader, then the other eligible replica, then neither.
async fn two_return(stage: &Stage) {
    let partition = prepare(stage).await;
    HAS_DEFAULT_LAG.store(true, Ordering::Relaxed);
    for (round, [shorter, longer, absent]) in (1..).zip([[1, 2, 3], [3, 1, 2], [3, 2, 1]]) {
        stage.commit(round).await;
        let segment = stage
            .cluster
            .folder(shorter)
            .join(partition.to_string())
            .join(FIRST_SEGMENT);
        let flushed = fs::read(&segment).expect("a segment");
        stage.write(partition, 5).await;
        stage.fail_in_turn([1, 2, 3]).await;
        fs::write(&segment, flushed).expect("the folder of a node that does not run");
        stage.cluster.start(shorter);
        stage.cluster.start(longer);
        if !stage.write_sized(partition, 1, 200, Duration::from_secs(45)).await {
            stage
                .history
                .wrong(format_args!("without broker {absent}, no log leads within 45 s"));
        }
        // The preferred replica may take over now. As in Kafka, its high watermark lags until a follower has fetched.
        sleep(Duration::from_secs(5)).await;
        stage.judge(partition).await;
        stage.expect_commit(round).await;
        stage.cluster.start(absent);
        stage.let_lead(3).await;
    }
    stage.judge(partition).await;
}

async fn sole_member_is_awaited(stage: &Stage) {
    let partition = prepare(stage).await;
    set_config(TOPIC, LONG.name, "min.insync.replicas", "1").await;
    stage.fail_in_turn([1, 2]).await;
    stage.write(partition, 5).await;
    stage.fail_in_turn([3]).await;
    return_late(stage, partition).await;
}

/// Only broker 2 loses power, and broker 1 is behind.
async fn killed_leader_is_awaited(stage: &Stage) {
    let partition = prepare(stage).await;
    stage.cluster.kill(1).await;
    let segment = stage.cluster.folder(2).join(partition.to_string()).join(FIRST_SEGMENT);
    let flushed = fs::read(&segment).expect("a segment");
    stage.write(partition, 5).await;
    stage.fail_in_turn([2]).await;
    stage.cluster.kill(3).await;
    fs::write(&segment, flushed).expect("the folder of a node that does not run");
    return_late(stage, partition).await;
}

/// Broker 1 is behind, and broker 2 is restored from a copy.
async fn backup_after_blackout(stage: &Stage) {
    let partition = prepare(stage).await;
    take_copy(2).await.expect("a copy");
    stage.fail_in_turn([1]).await;
    stage.write(partition, 5).await;
    stage.fail_in_turn([2, 3]).await;
    stage.damage(Damage::OldFolder, 2, "");
    return_late(stage, partition).await;
}

async fn prepare(stage: &Stage) -> Partition {
    stage.create(&LONG).await;
    stage.let_lead(3).await;
    stage.write(LONG.partition(0), 5).await;
    LONG.partition(0)
}

/// Broker 3 has the only copy of some records, and returns long after `replica.lag.time.max.ms`.
async fn return_late(stage: &Stage, partition: Partition) {
    stage.cluster.start(1);
    stage.cluster.start(2);
    sleep(Duration::from_secs(20)).await;
    stage.cluster.start(3);
    stage.write(partition, 1).await;
    stage.judge(partition).await;
}
