//! Client quotas: the response tells a client over its quota how long it is throttled, and the broker reads no more
//! requests from it until then.

use crate::support::client::{Client, fetch_request, frame, produce_request, quota_request};
use crate::support::cluster::Cluster;
use crate::support::log::plain_batch;
use crate::support::{Broker, Start, TestFolder};
use bytes::Bytes;
use ottla_messages::alter_client_quotas_response::AlterClientQuotasResponse;
use ottla_messages::fetch_request::{FetchPartition, FetchRequest};
use ottla_messages::fetch_response::FetchResponse;
use ottla_messages::produce_response::ProduceResponse;
use std::io::Write;
use std::time::{Duration, Instant};

const TOPIC: &str = "limited";

fn start(folder: &TestFolder) -> Broker {
    // Allows bursts of two seconds' worth of the quota.
    let broker = Start::on(folder.path()).set("quota.window.num", "3").start();
    let mut client = broker.client();
    client.create_ready_topic(TOPIC, 1, &[]);
    broker
}

/// Sets a quota for anonymous clients.
fn limit(broker: &Broker, key: &str, per_second: f64) {
    limit_of(broker, ("user", "ANONYMOUS"), key, per_second);
}

fn limit_of(broker: &Broker, entity: (&str, &str), key: &str, per_second: f64) {
    alter(&mut broker.client(), entity, key, per_second);
}

pub fn alter(client: &mut Client, (kind, name): (&str, &str), key: &str, per_second: f64) {
    let request = quota_request(kind, Some(name), key, per_second);
    let answer: AlterClientQuotasResponse = client.call(1, &request).unwrap();
    assert_eq!(answer.entries[0].error_code, 0);
}

fn records(bytes: usize) -> Bytes {
    plain_batch("limited", 1, bytes)
}

/// Measures the time until a request is answered and the next one, too. The throttling begins with the response, which
/// may arrive late.
fn until_heard<T>(client: &mut Client, ask: impl FnOnce(&mut Client) -> T) -> (T, Duration) {
    let began = Instant::now();
    let answer = ask(client);
    client.metadata().unwrap();
    (answer, began.elapsed())
}

#[test]
fn a_producer_over_its_quota_gets_its_response_and_is_then_muted() {
    let folder = TestFolder::make();
    let broker = start(&folder);
    limit(&broker, "producer_byte_rate", 100_000.0);
    let mut client = broker.client();
    let send = |client: &mut Client, bytes| -> ProduceResponse {
        client.call(9, &produce_request(1, TOPIC, 0, records(bytes))).unwrap()
    };
    assert_eq!(send(&mut client, 100).throttle_time_ms, 0);
    // More than three seconds' worth of the quota.
    let (answer, took) = until_heard(&mut client, |client| send(client, 400_000));
    assert_eq!(answer.responses[0].partition_responses[0].error_code, 0);
    let told = Duration::from_millis(u64::try_from(answer.throttle_time_ms).unwrap());
    assert!(!told.is_zero());
    assert!(took >= told, "{took:?}");
}

#[test]
fn a_consumer_over_its_quota_gets_no_records_until_the_throttle_time_is_over() {
    let folder = TestFolder::make();
    let broker = start(&folder);
    let mut client = broker.client();
    client.append(TOPIC, 0, records(150_000));
    limit(&broker, "consumer_byte_rate", 100_000.0);
    let mut fetch = || -> FetchResponse { client.call(11, &fetch_request(TOPIC, 0, 0)).unwrap() };
    let first = fetch();
    assert_eq!((first.throttle_time_ms, first.responses.len()), (0, 1));
    // The next fetch is throttled, unless the machine was too slow for both.
    let held_back = (0..1_000).map(|_| fetch()).find(|answer| answer.throttle_time_ms > 0);
    assert!(held_back.unwrap().responses.is_empty());
    // The client retries until it gets the records.
    let answers = std::iter::repeat_with(fetch);
    let mut answers = answers.skip_while(|answer| answer.throttle_time_ms > 0);
    assert_eq!(answers.next().unwrap().responses.len(), 1);
}

#[test]
fn a_consumer_with_many_partitions_is_charged_only_for_those_in_its_responses() {
    let folder = TestFolder::make();
    let broker = start(&folder);
    let mut client = broker.client();
    client.create_ready_topic("wide", 100, &[]);
    let mut request = fetch_request("wide", 0, 0);
    let first = request.topics[0].partitions[0].clone();
    let wanted = |partition| FetchPartition {
        partition,
        ..first.clone()
    };
    request.topics[0].partitions = (0..100).map(wanted).collect();
    (request.max_wait_ms, request.session_epoch) = (0, 0);
    // The entries of all partitions exceed what this quota allows at once. The first response must be sent
    // nevertheless.
    limit(&broker, "consumer_byte_rate", 1_000.0);
    let full: FetchResponse = client.call(11, &request).unwrap();
    assert_eq!((full.throttle_time_ms, full.responses.len()), (0, 1));
    (request.session_id, request.topics) = (full.session_id, Vec::new());
    for epoch in 1..=20 {
        request.session_epoch = epoch;
        let idle: FetchResponse = client.call(11, &request).unwrap();
        assert_eq!((idle.error_code, idle.throttle_time_ms), (0, 0));
    }
}

#[test]
fn the_request_quota_throttles_a_client_for_at_most_one_second() {
    let folder = TestFolder::make();
    let broker = start(&folder);
    limit(&broker, "request_percentage", 0.000_001);
    let mut client = broker.client();
    let (answer, took) = until_heard(&mut client, |client| client.metadata().unwrap());
    assert_eq!(answer.throttle_time_ms, 1_000);
    assert!(took >= Duration::from_secs(1), "{took:?}");
}

#[test]
fn a_consumer_over_its_request_quota_gets_no_records() {
    let folder = TestFolder::make();
    let broker = start(&folder);
    let mut client = broker.client();
    client.append(TOPIC, 0, records(100));
    limit(&broker, "request_percentage", 0.000_001);
    let answer: FetchResponse = client.call(11, &fetch_request(TOPIC, 0, 0)).unwrap();
    assert_eq!((answer.throttle_time_ms, answer.responses.len()), (1_000, 0));
}

#[test]
fn the_request_quota_applies_to_producers_with_acks_all() {
    let cluster = Cluster::start(&[]);
    cluster.create_topic(TOPIC, &[1, 2]);
    limit(cluster.broker(1), "request_percentage", 0.000_001);
    let mut client = cluster.client(1);
    // The broker learns of the quota from the controller.
    client.metadata_when(|metadata| metadata.throttle_time_ms > 0).unwrap();
    let request = produce_request(-1, TOPIC, 0, records(100));
    let answer: ProduceResponse = client.call(9, &request).unwrap();
    assert_eq!(answer.responses[0].partition_responses[0].error_code, 0);
    assert_eq!(answer.throttle_time_ms, 1_000);
}

#[test]
fn follower_fetches_are_not_throttled_by_the_request_quota() {
    let folder = TestFolder::make();
    let broker = start(&folder);
    limit(&broker, "request_percentage", 0.000_001);
    let mut follower = broker.client();
    let request = FetchRequest {
        replica_id: 2,
        ..fetch_request(TOPIC, 0, 0)
    };
    let began = Instant::now();
    for _ in 0..10 {
        let answer: FetchResponse = follower.call(11, &request).unwrap();
        assert_eq!(answer.throttle_time_ms, 0);
    }
    assert!(began.elapsed() < Duration::from_secs(9));
}

#[test]
fn produce_without_acks_is_not_delayed_by_the_request_quota() {
    let folder = TestFolder::make();
    let broker = start(&folder);
    limit(&broker, "request_percentage", 0.000_001);
    let mut client = broker.client();
    let began = Instant::now();
    for _ in 0..10 {
        let request = produce_request(0, TOPIC, 0, records(100));
        client.stream.write_all(&frame(&request, 9, 0)).unwrap();
    }
    client.metadata().unwrap();
    assert!(began.elapsed() < Duration::from_secs(9));
}

#[test]
fn a_client_over_its_connection_quota_is_disconnected_after_half_a_second_or_more() {
    let folder = TestFolder::make();
    let broker = start(&folder);
    limit_of(&broker, ("ip", "127.0.0.1"), "connection_creation_rate", 5.0);
    let come = || {
        let began = Instant::now();
        let served = Client::connect(broker.address()).and_then(|mut client| client.metadata());
        let took = began.elapsed();
        assert!(
            served.is_ok() || took >= Duration::from_millis(500),
            "back after {took:?}"
        );
        served.is_ok()
    };
    let served = (0..1_000).take_while(|_| come()).count();
    assert!(
        (10..1_000).contains(&served),
        "{served}: two seconds' worth may come at once"
    );
    while !come() {}
}

#[test]
fn a_throttled_client_that_disconnects_no_longer_counts_as_a_connection() {
    let folder = TestFolder::make();
    let start = Start::on(folder.path());
    let broker = start
        .set("connections.max.idle.ms", "1000")
        .set("max.connections.per.ip", "1")
        .start();
    let come = || {
        let came = Client::connect(broker.address()).and_then(|mut client| client.metadata().map(|_| client));
        came.ok()
    };
    let come = || std::iter::repeat_with(come).flatten().next().unwrap();
    let mut client = come();
    client.create_ready_topic(TOPIC, 1, &[]);
    drop(client);
    alter(&mut come(), ("user", "ANONYMOUS"), "producer_byte_rate", 1.0);
    let answer: ProduceResponse = come().call(9, &produce_request(1, TOPIC, 0, records(150_000))).unwrap();
    assert!(answer.throttle_time_ms > 3_600_000);
    come();
}
