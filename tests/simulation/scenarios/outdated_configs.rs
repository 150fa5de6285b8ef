//! Scenarios about a broker that reaches the others but no controller, and so misses a change of its topic's configs.

use crate::cluster::CONTROLLER;
use crate::configs::{TOPIC, set_config, set_config_at};
use crate::fault_model::Row;
use crate::readers::read_all;
use crate::scenarios::{CLUSTER, Scenario, Stage, TIMEOUT, scenario};
use crate::topics::{LATEST, NUMBERS};
use ottla_system::simulated::net;
use std::time::Duration;
use tokio::time::{sleep, timeout};

pub const ALL: &[Scenario] = &[
    scenario("follower-has-outdated-retention", Row::A1, CLUSTER, |stage| {
        Box::pin(follower_has_outdated_retention(stage))
    }),
    scenario("follower-has-outdated-policy", Row::A1, CLUSTER, |stage| {
        Box::pin(follower_has_outdated_policy(stage))
    }),
    scenario("leader-has-outdated-min-isr", Row::A1, CLUSTER, |stage| {
        Box::pin(leader_has_outdated_min_isr(stage))
    }),
];

/// The retention is lowered to purge a topic. Broker 3 goes on fetching, but does not learn that it was raised again.
async fn follower_has_outdated_retention(stage: &Stage) {
    let partition = NUMBERS.partition(0);
    stage.let_lead(1).await;
    set_config(TOPIC, NUMBERS.name, "retention.bytes", "1").await;
    sleep(Duration::from_secs(1)).await;
    net::cut(3, CONTROLLER);
    set_config(TOPIC, NUMBERS.name, "retention.bytes", "-1").await;
    sleep(Duration::from_secs(1)).await;
    stage.write_sized(partition, 5, NUMBERS.largest, TIMEOUT).await;
    sleep(Duration::from_secs(10)).await;
    net::heal_all();
    stage.let_lead(3).await;
    stage.judge(partition).await;
}

/// Broker 3 does not learn that compaction was turned off.
async fn follower_has_outdated_policy(stage: &Stage) {
    let partition = LATEST.partition(0);
    stage.let_lead(1).await;
    net::cut(3, CONTROLLER);
    // This answers its last fetch of metadata.
    set_config_at(Some(1), TOPIC, LATEST.name, "retention.bytes", "-1").await;
    set_config_at(Some(1), TOPIC, LATEST.name, "cleanup.policy", "delete").await;
    stage.write_sized(partition, 60, 1_000, TIMEOUT).await;
    sleep(Duration::from_secs(10)).await;
    net::heal_all();
    stage.let_lead(3).await;
    let read = timeout(TIMEOUT, read_all(partition, &stage.history)).await;
    if !read.is_ok_and(|all| all.len() == 60) {
        stage.history.wrong("records were compacted after that was turned off");
    }
}

/// The leader learns at once that `min.insync.replicas` was raised and that its follower has stopped. That one is
/// eligible, so the leader must commit nothing alone.
async fn leader_has_outdated_min_isr(stage: &Stage) {
    let partition = NUMBERS.partition(0);
    stage.let_lead(3).await;
    set_config(TOPIC, NUMBERS.name, "min.insync.replicas", "1").await;
    stage.cluster.stop(1).await;
    net::cut(3, CONTROLLER);
    // This answers the leader's last fetch of metadata.
    set_config_at(Some(2), TOPIC, NUMBERS.name, "retention.bytes", "-1").await;
    set_config_at(Some(2), TOPIC, NUMBERS.name, "min.insync.replicas", "2").await;
    stage.cluster.stop(2).await;
    stage.writer(partition).write_hastily(&[1]).await;
    net::heal_all();
    sleep(Duration::from_secs(1)).await;
    let read = timeout(TIMEOUT, read_all(partition, &stage.history)).await;
    if !read.is_ok_and(|all| all.is_empty()) {
        stage
            .history
            .wrong("a record is committed that an eligible replica lacks");
    }
}
