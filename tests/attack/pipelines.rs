//! Clients that send many Produce requests while followers are offline, and read no responses.

use crate::support::client::{frame, produce_request};
use crate::support::cluster::{Cluster, LONG_TIMEOUTS};
use crate::support::log::{FIRST_TIMESTAMP, batch, numbered, plain_batch};
use crate::support::transactional::{Producer, coordinator};
use bytes::Bytes;
use ottla_messages::metadata_request::{MetadataRequest, MetadataRequestTopic};
use ottla_messages::metadata_response::MetadataResponse;
use ottla_messages::produce_request as produce;
use ottla_messages::produce_request::ProduceRequest;
use ottla_messages::produce_response::ProduceResponse;
use ottla_records::build::{BatchBuilder, BatchSpec};
use ottla_records::compress::{Codec, Compression};
use std::io::Write;
use std::time::Duration;

fn small() -> Bytes {
    plain_batch("r", 1, 100)
}

/// A request with one batch that waits for followers, and with many partitions of a topic that does not exist, which
/// make the response long.
fn with_strangers(partitions: usize) -> ProduceRequest {
    let mut request = produce_request(-1, "t", 0, small());
    request.timeout_ms = 60_000;
    request.topic_data.push(produce::TopicProduceData {
        name: "none".into(),
        partition_data: vec![produce::PartitionProduceData::default(); partitions],
        ..produce::TopicProduceData::default()
    });
    request
}

#[test]
fn long_produce_responses_that_wait_for_followers_take_little_memory() {
    let cluster = Cluster::start(&LONG_TIMEOUTS);
    let mut client = cluster.create_first_topic("t", &[1, 2]);
    client.append("t", 0, small());
    let request = frame(&with_strangers(60_000), 8, 1);
    let before = cluster.broker(1).memory();
    cluster.broker(2).suspended(|| {
        client.stream.set_write_timeout(Some(Duration::from_secs(5))).unwrap();
        // Until the broker stops reading.
        let _ = (0..100).try_for_each(|_| client.stream.write_all(&request));
    });
    let grown = cluster.broker(1).memory().zip(before);
    let grown = grown.map(|(now, before)| now.peak - before.now);
    assert!(grown.is_none_or(|grown| grown < 100 << 20), "{grown:?}");
}

#[test]
fn clients_that_read_no_responses_do_not_block_others() {
    /// More clients than may decompress batches at the same time.
    const CLIENTS: usize = 24;
    const ANSWERS: usize = 99;
    let cluster = Cluster::start(&LONG_TIMEOUTS);
    cluster.create_topic("t", &[1, 2]);
    cluster.create_topic("other", &[1]);
    let mut client = cluster.client(1);
    client.metadata_when(|metadata| metadata.topics.len() == 2).unwrap();
    client.append("t", 0, small());
    // Each response repeats the long topic name, so that all together do not fit into the buffers of a connection.
    let mut named = produce_request(-1, "t", 0, small());
    named.timeout_ms = 60_000;
    let stranger = produce::TopicProduceData {
        name: "n".repeat(30_000).into(),
        ..produce::TopicProduceData::default()
    };
    named.topic_data.extend([stranger.clone(), stranger]);
    let mut records = BatchBuilder::new(BatchSpec::default());
    records.push(FIRST_TIMESTAMP, None, Some(&vec![0; 200 << 20]), &[]);
    let large = produce_request(-1, "other", 0, records.finish(Compression::of(Codec::Gzip)));
    // Slow enough that most requests are still queued when the follower returns.
    let mut many = large.clone();
    many.topic_data[0].partition_data = vec![large.topic_data[0].partition_data[0].clone(); 10];
    let all = [frame(&named, 8, 1).repeat(ANSWERS), frame(&many, 8, 2)].concat();
    let silent = cluster.broker(2).suspended(|| {
        let send = |_| {
            let mut client = cluster.client(1);
            client.stream.write_all(&all).unwrap();
            client
        };
        let silent: Vec<_> = (0..CLIENTS).map(send).collect();
        cluster.until_appended(1, "t", (1 + CLIENTS * ANSWERS) * small().len());
        silent
    });
    let answer: ProduceResponse = client.call(8, &large).unwrap();
    assert_eq!(answer.responses[0].partition_responses[0].error_code, 0);
    drop(silent);
}

#[test]
fn requests_queued_behind_a_produce_leave_memory_for_follower_fetches() {
    let max = [
        ("queued.max.request.bytes", "100000"),
        ("socket.request.max.bytes", "100000"),
    ];
    let overrides: Vec<_> = LONG_TIMEOUTS.into_iter().chain(max).collect();
    let cluster = Cluster::start(&overrides);
    let mut client = cluster.create_first_topic("t", &[1, 2]);
    client.append("t", 0, small());
    // Together these names fill the largest allowed request.
    let topics = [32_000, 32_000, 32_000, 3_973].map(|length| MetadataRequestTopic {
        name: Some("t".repeat(length).into()),
        ..Default::default()
    });
    let long = MetadataRequest {
        topics: Some(topics.to_vec()),
        ..Default::default()
    };
    assert_eq!(frame(&long, 4, 0).len(), 4 + 100_000);
    let (produced, known) = cluster.broker(2).suspended(|| {
        let produced = client.ask(8, &produce_request(-1, "t", 0, small())).unwrap();
        let known = client.ask(4, &long).unwrap();
        cluster.until_appended(1, "t", 2 * small().len());
        (produced, known)
    });
    let answer: ProduceResponse = client.answer(8, produced).unwrap();
    assert_eq!(answer.responses[0].partition_responses[0].error_code, 0);
    let _: MetadataResponse = client.answer(4, known).unwrap();
}

#[test]
fn a_large_idempotent_produce_leaves_memory_for_follower_fetches() {
    let spec = BatchSpec {
        producer_id: 7,
        producer_epoch: 0,
        base_sequence: 0,
        ..BatchSpec::default()
    };
    let large = produce_request(-1, "t", 0, batch("r", 1, 90_000, spec));
    let largest = (frame(&large, 8, 0).len() - 4).to_string();
    let max = ["queued.max.request.bytes", "socket.request.max.bytes"].map(|key| (key, largest.as_str()));
    let cluster = Cluster::start(&[LONG_TIMEOUTS, max].concat());
    cluster.create_topic("t", &[1, 2]);
    let answer: ProduceResponse = cluster.client(1).call(8, &large).unwrap();
    assert_eq!(answer.responses[0].partition_responses[0].error_code, 0);
}

#[test]
fn a_large_transactional_produce_leaves_memory_for_the_followers_of_its_coordinator() {
    let large = |identity| {
        let spec = BatchSpec {
            transactional: true,
            ..numbered(identity, 0)
        };
        let mut request = produce_request(-1, "t", 0, batch("r", 1, 90_000, spec));
        request.transactional_id = Some("x".into());
        request
    };
    let largest = (frame(&large((0, 0)), 12, 0).len() - 4).to_string();
    let max = ["queued.max.request.bytes", "socket.request.max.bytes"].map(|key| (key, largest.as_str()));
    let cluster = Cluster::start(&[LONG_TIMEOUTS, max].concat());
    let node = coordinator(&mut cluster.client(1), "x");
    cluster.create_topic("t", &[node]);
    let mut client = cluster.client(node);
    let producer = Producer::begin(&mut client, "x");
    let answer: ProduceResponse = client.call(12, &large(producer.identity)).unwrap();
    assert_eq!(answer.responses[0].partition_responses[0].error_code, 0);
}
