//! Scenarios about reads that take so long that the log changes meanwhile. In random seeds, responses are too small to
//! wait for their consumer.

use crate::client::Client;
use crate::cluster::CONTROLLER;
use crate::configs::{TOPIC, set_config};
use crate::damage::{FIRST_SEGMENT, flip_bits_at};
use crate::fault_model::Row;
use crate::readers::{read_past_damage, values};
use crate::scenarios::{CLUSTER, Scenario, Stage, TIMEOUT, scenario};
use crate::topics::{LATEST, LONG, NUMBERS, Partition};
use ottla_messages::fetch_request::{FetchPartition, FetchRequest, FetchTopic};
use ottla_messages::fetch_response::FetchResponse;
use ottla_messages::list_offsets_request::{ListOffsetsPartition, ListOffsetsRequest, ListOffsetsTopic};
use ottla_messages::list_offsets_response::ListOffsetsResponse;
use ottla_system::simulated::net;
use ottla_types::ErrorCode;
use std::sync::atomic::Ordering;
use std::time::Duration;
use tokio::time::sleep;

pub const ALL: &[Scenario] = &[
    scenario("log-is-copied-under-a-response", Row::A5, CLUSTER, |stage| {
        Box::pin(log_is_copied_under_a_response(stage))
    }),
    scenario("log-is-cut-under-a-response", Row::C5, CLUSTER, |stage| {
        Box::pin(log_is_cut_under_a_response(stage))
    }),
    scenario("search-outlasts-its-leader", Row::A1, CLUSTER, |stage| {
        Box::pin(search_outlasts_its_leader(stage))
    }),
];

const BATCH_BYTES: usize = 300;

/// While a response waits for its consumer, the broker finds damage, and copies the log from a replica that has
/// compacted it.
async fn log_is_copied_under_a_response(stage: &Stage) {
    let compacted = LATEST.partition(0);
    stage.create(&LONG).await;
    stage.let_lead(1).await;
    under_a_response(stage, async {
        let segment = stage.cluster.folder(1).join(compacted.to_string()).join(FIRST_SEGMENT);
        flip_bits_at(&segment, BATCH_BYTES - 10, 1).expect("a segment");
        stage.write_sized(compacted, 36, BATCH_BYTES, TIMEOUT).await;
        sleep(Duration::from_secs(5)).await;
        read_past_damage(compacted, 41).await;
        sleep(Duration::from_secs(5)).await;
    })
    .await;
}

/// The same, but an unclean election makes the broker cut its log, and copy other records to the same place.
async fn log_is_cut_under_a_response(stage: &Stage) {
    stage.create(&LONG).await;
    stage.let_lead(1).await;
    for topic in [LONG.name, LATEST.name] {
        set_config(TOPIC, topic, "min.insync.replicas", "1").await;
    }
    set_config(TOPIC, LATEST.name, "unclean.leader.election.enable", "true").await;
    stage.cluster.stop(2).await;
    stage.cluster.stop(3).await;
    under_a_response(stage, async {
        [CONTROLLER, 2].into_iter().for_each(|other| net::cut(1, other));
        sleep(Duration::from_secs(4)).await;
        stage.cluster.start(2);
        sleep(Duration::from_secs(2)).await;
        net::heal_all();
        sleep(Duration::from_secs(4)).await;
        stage.writer(LATEST.partition(0)).write_hastily(&[10; 5]).await;
        sleep(Duration::from_secs(1)).await;
    })
    .await;
}

/// Runs `change` while a response of broker 1 waits for its consumer.
async fn under_a_response(stage: &Stage, change: impl Future<Output = ()>) {
    let large = LONG.partition(0);
    let compacted = LATEST.partition(0);
    stage.write_sized(large, 150, LONG.largest, TIMEOUT).await;
    stage.write_sized(compacted, 5, BATCH_BYTES, TIMEOUT).await;
    let request = FetchRequest {
        topics: vec![part_of(large, 0, 2 << 20), part_of(compacted, 1, 2 * BATCH_BYTES)],
        ..Default::default()
    };
    let mut connection = Client::new("reader", LONG.name).connect(1).await.expect("a connection");
    // The second response fills the connection before its second partition is read from the file.
    let first = connection.send(&request, 12, TIMEOUT).await.expect("a running broker");
    let second = connection.send(&request, 12, TIMEOUT).await.expect("a running broker");
    sleep(Duration::from_millis(500)).await;

    change.await;

    let _ = connection.receive::<FetchResponse>(first, TIMEOUT).await;
    let response = connection.receive::<FetchResponse>(second, TIMEOUT).await;
    let offsets =
        response.map(|response| Vec::from_iter(values(&response.responses[1].partitions[0].records).into_keys()));
    stage.history.note(format_args!("a consumer at 1 got {offsets:?}"));
    // If the connection is closed, the consumer fetches again.
    if offsets.is_ok_and(|offsets| offsets != [1, 2]) {
        stage.history.wrong("the consumer has skipped records");
    }
}

/// A search by time waits for a slow disk until its broker is a follower, which may have cut its log.
async fn search_outlasts_its_leader(stage: &Stage) {
    stage.let_lead(1).await;
    stage.write(NUMBERS.partition(0), 3).await;
    let request = ListOffsetsRequest {
        replica_id: -1,
        topics: vec![ListOffsetsTopic {
            name: NUMBERS.name.into(),
            partitions: vec![ListOffsetsPartition::default()],
        }],
        ..Default::default()
    };
    let mut connection = Client::new("reader", NUMBERS.name)
        .connect(1)
        .await
        .expect("a connection");
    let life = stage.cluster.life(1).expect("a running broker");
    // If other work were slow, too, the broker might not learn that it is a follower.
    *life.slow_module.lock() = "api::list_offsets";
    life.slowness_ms.store(50_000, Ordering::Relaxed);
    let sent = connection.send(&request, 5, TIMEOUT).await.expect("a running broker");
    sleep(Duration::from_millis(100)).await;
    life.slowness_ms.store(0, Ordering::Relaxed);
    stage.let_lead(2).await;
    let response: ListOffsetsResponse = connection.receive(sent, TIMEOUT).await.expect("a response");
    if response.topics[0].partitions[0].error_code != ErrorCode::NotLeaderOrFollower.code() {
        stage
            .history
            .wrong(format_args!("a former leader has answered: {response:?}"));
    }
}

fn part_of(partition: Partition, fetch_offset: i64, bytes: usize) -> FetchTopic {
    FetchTopic {
        topic: partition.topic.name.into(),
        partitions: vec![FetchPartition {
            partition: partition.index,
            fetch_offset,
            partition_max_bytes: bytes as i32,
            ..Default::default()
        }],
        ..Default::default()
    }
}
