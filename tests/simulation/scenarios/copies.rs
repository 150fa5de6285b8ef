//! An administrator moves the data to new disks: one copy while the brokers run, and a second one after they have
//! stopped. The second copy deletes nothing, so the files that were removed in between are back.

use crate::cluster::brokers;
use crate::damage::{Damage, take_copy};
use crate::fault_model::Row;
use crate::readers::read_all;
use crate::scenarios::full_stop::Clients;
use crate::scenarios::{ALONE, CLUSTER, Scenario, Stage, TIMEOUT, scenario};
use crate::topics::{LATEST, LONG, PARTS};
use crate::transactions::Transactional;
use std::time::Duration;
use tokio::time::{sleep, timeout};

pub const ALL: &[Scenario] = &[
    scenario("node-is-copied-twice", Row::C3, ALONE, |stage| {
        Box::pin(copied_twice(stage))
    }),
    scenario("cluster-is-copied-twice", Row::C3, CLUSTER, |stage| {
        Box::pin(copied_twice(stage))
    }),
    scenario("transaction-index-is-restored", Row::C3, ALONE, |stage| {
        Box::pin(transaction_index_is_restored(stage, false))
    }),
    scenario("transaction-index-is-restored-after-a-kill", Row::C3, ALONE, |stage| {
        Box::pin(transaction_index_is_restored(stage, true))
    }),
];

async fn copied_twice(stage: &Stage) {
    stage.create(&LONG).await;
    let mut clients = Clients::new(stage);
    clients.work().await;
    for broker in brokers() {
        // The copy has segments that were not compacted yet.
        stage.write(LATEST.partition(0), 100).await;
        take_copy(*broker).await.expect("a copy");
    }
    for _ in 0..3 {
        clients.work().await;
    }
    for broker in brokers() {
        stage.cluster.stop(*broker).await;
    }
    for broker in brokers() {
        stage.damage(Damage::OldFilesAdded, *broker, "");
        stage.cluster.start(*broker);
    }
    for broker in brokers() {
        stage.let_lead(*broker).await;
        clients.judge().await;
    }
    stage.expect_all_to_run().await;
}

/// The first copy lists an aborted transaction whose marker is compacted away before the second one.
async fn transaction_index_is_restored(stage: &Stage, is_killed: bool) {
    let partition = PARTS.partition(0);
    let name = "producer".into();
    let history = stage.history.clone();
    let copy = async {
        // The marker is written after the response.
        sleep(Duration::from_millis(200)).await;
        take_copy(1).await.expect("a copy");
    };
    // A consumer is told of the aborted transaction only if its response begins before the marker.
    stage.write(partition, 1).await;
    let producer = Transactional { name, history };
    let is_committed = producer.abort_then_commit(partition, async {}, copy, async {}).await;
    let index = stage.cluster.folder(1).join(format!("{partition}/{:020}.txnindex", 0));
    for _ in 0..20 {
        stage.write(partition, 5).await;
        sleep(Duration::from_secs(3)).await;
    }
    if !is_committed || index.exists() {
        return stage.history.wrong("the marker was not compacted away");
    }
    if is_killed {
        stage.cluster.kill(1).await;
    } else {
        stage.cluster.stop(1).await;
    }
    stage.damage(Damage::OldFilesAdded, 1, "");
    stage.cluster.start(1);
    let read = timeout(TIMEOUT, read_all(partition, &stage.history)).await;
    if !read.is_ok_and(|all| all.values().any(|value| value == "committed")) {
        stage.history.wrong("the committed transaction is not visible");
    }
}
