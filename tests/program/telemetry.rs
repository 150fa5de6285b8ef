//! The export of the metrics that clients push. `compat/tests/test_telemetry.py` has real clients.

use crate::support::client::Client;
use crate::support::{Start, TestFolder, free_address, http};
use ottla_messages::api_versions_request::ApiVersionsRequest;
use ottla_messages::api_versions_response::ApiVersionsResponse;
use ottla_messages::get_telemetry_subscriptions_request::GetTelemetrySubscriptionsRequest;
use ottla_messages::get_telemetry_subscriptions_response::GetTelemetrySubscriptionsResponse;
use ottla_messages::push_telemetry_request::PushTelemetryRequest;
use ottla_messages::push_telemetry_response::PushTelemetryResponse;
use ottla_records::compress::{Codec, Compression, compress};
use ottla_types::{ErrorCode, Uuid};
use std::io::{BufRead, BufReader, Read};
use std::net::TcpListener;

/// The resource type of subscriptions.
const CLIENT_METRICS: i8 = 16;
const PUSH_TELEMETRY: i16 = 72;

/// A short field of Protocol Buffers with a string or a message.
fn field(number: u8, content: &[u8]) -> Vec<u8> {
    [&[number << 3 | 2, content.len() as u8], content].concat()
}

fn gauge(name: &str, value: f64) -> Vec<u8> {
    let point = [&[4 << 3 | 1][..], &value.to_le_bytes()].concat();
    let metric = [field(1, name.as_bytes()), field(5, &field(1, &point))].concat();
    field(1, &field(2, &field(2, &metric)))
}

/// Pushes metrics as a new client instance, and returns the error code.
fn push(client: &mut Client, metrics: &[u8]) -> i16 {
    let asked: GetTelemetrySubscriptionsResponse =
        client.call(0, &GetTelemetrySubscriptionsRequest::default()).unwrap();
    let request = PushTelemetryRequest {
        client_instance_id: asked.client_instance_id,
        subscription_id: asked.subscription_id,
        terminating: false,
        compression_type: Codec::Zstd.id() as i8,
        metrics: compress(Compression::of(Codec::Zstd), metrics).unwrap().into(),
    };
    let answer: PushTelemetryResponse = client.call(0, &request).unwrap();
    answer.error_code
}

fn is_advertised(client: &mut Client) -> bool {
    let answer: ApiVersionsResponse = client.call(0, &ApiVersionsRequest::default()).unwrap();
    answer.api_keys.iter().any(|api| api.api_key == PUSH_TELEMETRY)
}

#[test]
fn subscribed_metrics_are_shown_to_prometheus_and_sent_to_the_collector() {
    let folder = TestFolder::make();
    let http = free_address();
    let collector = TcpListener::bind("127.0.0.1:0").unwrap();
    let url = format!("http://{}/v1/metrics", collector.local_addr().unwrap());
    let start = Start::on(folder.path()).set("ottla.telemetry.otlp.endpoint", &url);
    let broker = start.set("ottla.http.listener", &http).start();
    let mut client = broker.client();
    assert!(is_advertised(&mut client));
    assert_eq!(
        client
            .set_config(CLIENT_METRICS, "s", "metrics", "org.apache.kafka.")
            .unwrap(),
        0
    );
    let metrics = [gauge("org.apache.kafka.wanted", 2.5), gauge("other", 1.0)].concat();
    assert_eq!(push(&mut client, &metrics), 0);

    let (_, page) = http::get(&http, "/metrics");
    let sample = page.lines().find(|line| line.starts_with("org_apache_kafka_wanted{"));
    assert!(
        sample.is_some_and(|line| line.contains("User:ANONYMOUS") && line.ends_with(" 2.5")),
        "{page}"
    );
    assert!(!page.contains("client_other"), "{page}");

    let mut request = BufReader::new(collector.accept().unwrap().0);
    let lines = request.by_ref().lines().map(Result::unwrap);
    let head = Vec::from_iter(lines.take_while(|line| !line.is_empty()));
    assert_eq!(head[0], "POST /v1/metrics HTTP/1.1");
    let length = head.iter().find_map(|line| line.strip_prefix("content-length: "));
    let mut body = vec![0; length.unwrap().parse().unwrap()];
    request.read_exact(&mut body).unwrap();
    let body = String::from_utf8_lossy(&body);
    assert!(
        body.contains("kafka.wanted") && body.contains("User:ANONYMOUS") && !body.contains("other"),
        "{body}"
    );
}

#[test]
fn metrics_that_are_too_large_when_decompressed_are_refused() {
    let folder = TestFolder::make();
    let http = free_address();
    let start = Start::on(folder.path()).set("telemetry.max.bytes", "1000");
    let broker = start.set("ottla.http.listener", &http).start();
    let mut client = broker.client();
    assert_eq!(push(&mut client, &gauge("m", 1.0).repeat(10)), 0);
    let too_large = push(&mut client, &gauge("m", 1.0).repeat(100));
    assert_eq!(too_large, ErrorCode::TelemetryTooLarge.code());
}

#[test]
fn a_reserved_client_instance_id_gets_no_subscription() {
    let folder = TestFolder::make();
    let broker = Start::on(folder.path())
        .set("ottla.http.listener", &free_address())
        .start();
    let request = GetTelemetrySubscriptionsRequest {
        client_instance_id: Uuid::ONE,
    };
    let response: GetTelemetrySubscriptionsResponse = broker.client().call(0, &request).unwrap();
    assert_eq!(response.error_code, ErrorCode::InvalidRequest.code());
}

#[test]
fn without_an_exporter_the_telemetry_apis_are_neither_advertised_nor_served() {
    let folder = TestFolder::make();
    let broker = Start::on(folder.path()).start();
    assert!(!is_advertised(&mut broker.client()));
    assert_eq!(push(&mut broker.client(), &[]), ErrorCode::UnsupportedVersion.code());
}
