//! Stories about consumers that read their responses late. Those of random seeds are so small that they never wait.

use crate::client::Client;
use crate::damage::{FIRST_SEGMENT, flip_bits_at};
use crate::readers::{read_past_damage, values};
use crate::stories::{CLUSTER, PATIENCE, Stage, Story, story};
use crate::topics::{LATEST, LONG, Partition};
use ottla_schema::fetch_request::{FetchPartition, FetchRequest, FetchTopic};
use ottla_schema::fetch_response::FetchResponse;
use std::time::Duration;
use tokio::time::sleep;

pub const ALL: &[Story] = &[story("log-is-copied-under-a-response", CLUSTER, |stage| {
    Box::pin(log_is_copied_under_a_response(stage))
})];

const BATCH_BYTES: usize = 300;

/// While a response waits for its consumer, the broker finds damage, and copies the log from a replica that has compacted it.
async fn log_is_copied_under_a_response(stage: &Stage) {
    let (large, compacted) = (LONG.partition(0), LATEST.partition(0));
    LONG.create().await;
    stage.let_lead(1).await;
    stage.write_sized(large, 150, LONG.largest, PATIENCE).await;
    stage.write_sized(compacted, 5, BATCH_BYTES, PATIENCE).await;
    let request = FetchRequest {
        topics: vec![part_of(large, 0, 2 << 20), part_of(compacted, 1, 2 * BATCH_BYTES)],
        ..Default::default()
    };
    let mut connection = Client::new("reader", LONG.name).connect(1).await.expect("a connection");
    // The second response fills the connection before its second partition is read from the file.
    let first = connection.send(&request, 12, PATIENCE).await.expect("a running broker");
    let second = connection.send(&request, 12, PATIENCE).await.expect("a running broker");
    sleep(Duration::from_millis(500)).await;

    let segment = stage.cluster.folder(1).join(compacted.to_string()).join(FIRST_SEGMENT);
    flip_bits_at(&segment, BATCH_BYTES - 10, 1).expect("a segment");
    stage.write_sized(compacted, 36, BATCH_BYTES, PATIENCE).await;
    sleep(Duration::from_secs(5)).await;
    read_past_damage(compacted, 41).await;
    sleep(Duration::from_secs(5)).await;

    let _ = connection.receive::<FetchResponse>(first, PATIENCE).await;
    let response = connection.receive::<FetchResponse>(second, PATIENCE).await;
    let offsets =
        response.map(|response| Vec::from_iter(values(&response.responses[1].partitions[0].records).into_keys()));
    stage.history.note(format_args!("a consumer at 1 got {offsets:?}"));
    // If the connection is closed, the consumer fetches again.
    if offsets.is_ok_and(|offsets| offsets != [1, 2]) {
        stage.history.wrong("the consumer has skipped records");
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
