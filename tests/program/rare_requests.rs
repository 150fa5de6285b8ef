//! Rare requests that Ottla answers differently from Apache Kafka 4.3.1, each with the reason. Those with the same
//! answer are in `protocol-tests/exchanges/80-rare-requests.txt`.

use crate::support::client::{Client, fetch_request, produce_request, quota_request};
use crate::support::log::plain_batch;
use crate::support::{Broker, Start, TestFolder};
use bytes::Bytes;
use ottla_messages::alter_client_quotas_response::AlterClientQuotasResponse;
use ottla_messages::describe_groups_request::DescribeGroupsRequest;
use ottla_messages::describe_groups_response::DescribeGroupsResponse;
use ottla_messages::fetch_response::FetchResponse;
use ottla_messages::produce_response::ProduceResponse;
use ottla_messages::writer::Records;
use ottla_types::ErrorCode;

fn broker_with_topic(folder: &TestFolder) -> (Broker, Client) {
    let broker = Start::on(folder.path()).start();
    let mut client = broker.client();
    client.create_ready_topic("t", 1, &[]);
    (broker, client)
}

fn one_record() -> Bytes {
    plain_batch("record", 1, 10)
}

/// Kafka appends only the last batch of a partition, and reports success once. The other batches are lost unnoticed.
#[test]
fn each_batch_is_appended_and_answered_if_a_produce_names_a_partition_twice() {
    let folder = TestFolder::make();
    let (_broker, mut client) = broker_with_topic(&folder);
    let mut request = produce_request(1, "t", 0, one_record());
    request.topic_data.extend_from_within(..);
    request.topic_data[0].partition_data.extend_from_within(..);
    let answer: ProduceResponse = client.call(9, &request).unwrap();
    let offsets = answer.responses.iter().map(|topic| {
        let partitions = topic.partition_responses.iter();
        partitions.map(|partition| partition.base_offset).collect::<Vec<_>>()
    });
    assert_eq!(offsets.collect::<Vec<_>>(), [vec![0, 1], vec![2]]);
}

/// Kafka fails with an exception, and answers UNKNOWN_SERVER_ERROR for the partitions at which that happens. No client
/// can rely on that.
#[test]
fn a_negative_size_limit_of_a_fetch_counts_as_zero() {
    let folder = TestFolder::make();
    let (_broker, mut client) = broker_with_topic(&folder);
    for _ in 0..2 {
        client.produce("t", 0, one_record()).unwrap();
    }
    for (of_request, of_partition) in [(-1, 1 << 20), (1 << 20, -1)] {
        let mut request = fetch_request("t", 0, 0);
        (request.max_bytes, request.topics[0].partitions[0].partition_max_bytes) = (of_request, of_partition);
        let answer: FetchResponse = client.call(12, &request).unwrap();
        let partition = &answer.responses[0].partitions[0];
        let size = partition.records.as_ref().map(Records::len);
        assert_eq!((partition.error_code, size), (0, Some(one_record().len())));
    }
}

/// Kafka describes the group each time. A small request could then make the broker copy a large group thousands of
/// times.
#[test]
fn a_group_that_is_named_twice_is_described_once() {
    let folder = TestFolder::make();
    let (_broker, mut client) = broker_with_topic(&folder);
    let request = DescribeGroupsRequest {
        groups: vec!["g".into(), "g".into()],
        ..DescribeGroupsRequest::default()
    };
    let answer: DescribeGroupsResponse = client.call(6, &request).unwrap();
    assert_eq!(answer.groups.len(), 1);
}

/// Kafka accepts it. No rate compares as larger than NaN, so the quota would seem to be set and limit nothing.
#[test]
fn a_quota_that_is_not_a_number_is_refused() {
    let folder = TestFolder::make();
    let (_broker, mut client) = broker_with_topic(&folder);
    let request = quota_request("client-id", None, "request_percentage", f64::NAN);
    let answer: AlterClientQuotasResponse = client.call(1, &request).unwrap();
    assert_eq!(answer.entries[0].error_code, ErrorCode::InvalidRequest.code());
}
