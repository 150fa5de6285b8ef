//! Checks the wire format with the crate `kafka-protocol`. The codec of the scripts reads the same declarations as the
//! broker, so it would share a mistake in them. This one is generated from Apache Kafka's own files.

use crate::server::Server;
use bytes::{Bytes, BytesMut};
use kafka_protocol::messages::create_topics_request::CreatableTopic;
use kafka_protocol::messages::create_topics_response::CreatableTopicResult;
use kafka_protocol::messages::fetch_request::{FetchPartition, FetchTopic};
use kafka_protocol::messages::produce_request::{PartitionProduceData, TopicProduceData};
use kafka_protocol::messages::{
    ApiKey, ApiVersionsRequest, CreateTopicsRequest, FetchRequest, ProduceRequest, RequestHeader, RequestKind,
    ResponseHeader, ResponseKind, TopicName,
};
use kafka_protocol::protocol::{Decodable, Encodable, Request};
use kafka_protocol::records::{
    Compression, Record, RecordBatchDecoder, RecordBatchEncoder, RecordEncodeOptions, TimestampType,
};
use protocol_tests::codec::to_hex;
use protocol_tests::connection::{Answer, Connection};
use protocol_tests::declarations::Declarations;
use protocol_tests::sample::{self, Plan};
use std::error::Error;

type Result<T> = std::result::Result<T, Box<dyn Error>>;

/// Like Kafka, a broker advertises these without serving them, because librdkafka otherwise turns compression off.
const REMOVED_VERSIONS: [(ApiKey, i16); 3] = [(ApiKey::Produce, 0), (ApiKey::Produce, 1), (ApiKey::Produce, 2)];

#[test]
fn each_version_that_a_broker_advertises_passes_the_independent_codec() {
    let server = Server::with_telemetry();
    create_topic(&server);
    check_advertised_versions(&server, &REMOVED_VERSIONS);
}

#[test]
fn each_version_that_a_controller_advertises_passes_the_independent_codec() {
    check_advertised_versions(&Server::controller(), &[]);
}

#[test]
fn records_from_each_version_of_produce_return_in_each_version_of_fetch() {
    let server = Server::broker();
    let topic = create_topic(&server);
    let mut advertised = advertised(&server);
    advertised.retain(|pair| !REMOVED_VERSIONS.contains(pair));
    let versions = |key| advertised.iter().filter(move |pair| pair.0 == key).map(|pair| pair.1);

    let mut written = Vec::new();
    for (offset, version) in (0..).zip(versions(ApiKey::Produce)) {
        let response = call(&server, version, &produce_request(&topic, &record(offset)));
        let partition = &response.responses[0].partition_responses[0];
        assert_eq!((partition.error_code, partition.base_offset), (0, offset));
        written.push(record(offset));
    }
    assert!(!written.is_empty() && versions(ApiKey::Fetch).count() > 0);

    let request = FetchRequest::default().with_topics(vec![
        FetchTopic::default()
            .with_topic(topic.name)
            .with_topic_id(topic.topic_id)
            .with_partitions(vec![FetchPartition::default().with_partition_max_bytes(1 << 20)]),
    ]);
    for version in versions(ApiKey::Fetch) {
        let response = call(&server, version, &request);
        let mut bytes = response.responses[0].partitions[0].records.clone().unwrap();
        let batches = RecordBatchDecoder::decode_all(&mut bytes).unwrap();
        let read: Vec<Record> = batches.into_iter().flat_map(|batch| batch.records).collect();
        assert_eq!(read, written, "Fetch {version}");
    }
}

#[test]
fn a_response_with_a_missing_byte_an_extra_byte_or_an_unknown_tag_fails_the_check() {
    let passes = |body: &[u8]| check_response(ApiKey::Heartbeat as i16, 4, body).is_ok();
    assert!(passes(&[0; 7]));
    assert!(!passes(&[0; 6]));
    assert!(!passes(&[0; 8]));
    assert!(!passes(&[0, 0, 0, 0, 0, 0, 1, 9, 0]));
}

/// Checks that the body of a response is decoded completely, and is encoded to the same bytes again.
pub fn check_response(key: i16, version: i16, body: &[u8]) -> Result<()> {
    let key = api_key(key);
    let check = || -> Result<()> {
        let mut rest = Bytes::copy_from_slice(body);
        let response = ResponseKind::decode(key, &mut rest, version)?;
        let mut encoded = BytesMut::new();
        response.encode(&mut encoded, version)?;
        if !rest.is_empty() || encoded != body {
            return Err(format!("{} is encoded again as {}", to_hex(body), to_hex(&encoded)).into());
        }
        // The crate preserves unknown tagged fields, so equal bytes alone would hide a wrong tag.
        let text = format!("{response:?}");
        if text
            .split("unknown_tagged_fields: {")
            .skip(1)
            .any(|rest| !rest.starts_with('}'))
        {
            return Err(format!("unknown tagged field in {text}").into());
        }
        Ok(())
    };
    check().map_err(|error| format!("response to {key:?} {version}: {error}").into())
}

/// Sends a request in each advertised version. Exactly the `unknown` ones may be missing from the crate.
fn check_advertised_versions(server: &Server, unknown: &[(ApiKey, i16)]) {
    let declarations = Declarations::load();
    let (known, left_out): (Vec<_>, Vec<_>) = advertised(server).into_iter().partition(|(key, version)| {
        let valid = key.valid_versions();
        (valid.min..=valid.max).contains(version)
    });
    let mut failures = Vec::new();
    for &(key, version) in &known {
        let request = sample_request(&declarations, key, version);
        if let Err(error) = request.and_then(|body| exchange(server, key, version, &body)) {
            failures.push(format!("{key:?} {version}: {error}"));
        }
    }
    assert!(failures.is_empty(), "\n{}", failures.join("\n"));
    assert_eq!(left_out, unknown, "advertised, but unknown to kafka-protocol");
    println!("{} versions checked", known.len());
}

fn advertised(server: &Server) -> Vec<(ApiKey, i16)> {
    let apis = call(server, 0, &ApiVersionsRequest::default()).api_keys;
    assert!(!apis.is_empty());
    apis.iter()
        .flat_map(|api| (api.min_version..=api.max_version).map(|version| (api_key(api.api_key), version)))
        .collect()
}

fn api_key(key: i16) -> ApiKey {
    ApiKey::try_from(key).unwrap_or_else(|()| panic!("kafka-protocol does not know the API key {key}"))
}

/// Encodes a request with an element in each list, so that the response has nested structures, too. The values come
/// from a sample that follows our declarations, which the crate must read to its last byte.
fn sample_request(declarations: &Declarations, key: ApiKey, version: i16) -> Result<BytesMut> {
    let plan = Plan {
        list: ("", ""),
        elements: 1,
        distinct: false,
    };
    let mut sample = Bytes::from(sample::fill(declarations.request(key as i16), version, plan)).slice(4..);
    RequestHeader::decode(&mut sample, key.request_header_version(version))?;
    let mut request = RequestKind::decode(key, &mut sample, version)?;
    if !sample.is_empty() {
        return Err(format!("{} bytes of the request are left", sample.len()).into());
    }
    replace_unanswered_values(&mut request);
    let mut body = BytesMut::new();
    request.encode(&mut body, version)?;
    Ok(body)
}

/// The numbers in a sample are 0. That asks for no response in Produce, and means UNKNOWN in the enums of an ACL, for
/// which the server closes the connection. 3 is valid in all four: GROUP, LITERAL, READ and ALLOW.
fn replace_unanswered_values(request: &mut RequestKind) {
    match request {
        RequestKind::Produce(produce) => produce.acks = 1,
        RequestKind::DescribeAcls(filter) => {
            (filter.resource_type_filter, filter.pattern_type_filter) = (3, 3);
            (filter.operation, filter.permission_type) = (3, 3);
        }
        RequestKind::CreateAcls(create) => {
            let acl = &mut create.creations[0];
            (acl.resource_type, acl.resource_pattern_type) = (3, 3);
            (acl.operation, acl.permission_type) = (3, 3);
        }
        RequestKind::DeleteAcls(delete) => {
            let filter = &mut delete.filters[0];
            (filter.resource_type_filter, filter.pattern_type_filter) = (3, 3);
            (filter.operation, filter.permission_type) = (3, 3);
        }
        _ => {}
    }
}

fn call<R: Request>(server: &Server, version: i16, request: &R) -> R::Response {
    let mut body = BytesMut::new();
    request.encode(&mut body, version).unwrap();
    let mut response = exchange(server, api_key(R::KEY), version, &body).unwrap();
    R::Response::decode(&mut response, version).unwrap()
}

/// Sends a request on a new connection, and returns the checked body of its response.
fn exchange(server: &Server, key: ApiKey, version: i16, body: &[u8]) -> Result<Bytes> {
    let header = RequestHeader::default()
        .with_request_api_key(key as i16)
        .with_request_api_version(version)
        .with_correlation_id(0x0102_0304)
        .with_client_id(Some("independent".into()));
    let mut frame = BytesMut::new();
    header.encode(&mut frame, key.request_header_version(version))?;
    frame.extend_from_slice(body);
    let mut connection = Connection::open(&server.address)?;
    connection.send_frame(&frame)?;
    let Answer::Body(response) = connection.receive()? else {
        return Err("the server closed the connection".into());
    };
    let mut response = Bytes::from(response);
    let response_header = ResponseHeader::decode(&mut response, key.response_header_version(version))?;
    assert_eq!(response_header.correlation_id, header.correlation_id);
    check_response(key as i16, version, &response)?;
    Ok(response)
}

/// Creates the topic that the samples name.
fn create_topic(server: &Server) -> CreatableTopicResult {
    let topic = CreatableTopic::default()
        .with_name(TopicName("t0".into()))
        .with_num_partitions(1)
        .with_replication_factor(1);
    let mut response = call(server, 7, &CreateTopicsRequest::default().with_topics(vec![topic]));
    assert_eq!(response.topics[0].error_code, 0);
    response.topics.remove(0)
}

fn produce_request(topic: &CreatableTopicResult, record: &Record) -> ProduceRequest {
    let options = RecordEncodeOptions {
        version: 2,
        compression: Compression::None,
    };
    let record = Record {
        offset: 0,
        ..record.clone()
    }; // The broker assigns the offset.
    let mut batch = BytesMut::new();
    RecordBatchEncoder::encode(&mut batch, [&record], &options).unwrap();
    let data = TopicProduceData::default()
        .with_name(topic.name.clone())
        .with_topic_id(topic.topic_id)
        .with_partition_data(vec![PartitionProduceData::default().with_records(Some(batch.freeze()))]);
    ProduceRequest::default().with_acks(1).with_topic_data(vec![data])
}

fn record(offset: i64) -> Record {
    Record {
        transactional: false,
        control: false,
        delete_horizon: false,
        partition_leader_epoch: 0,
        producer_id: -1,
        producer_epoch: -1,
        timestamp_type: TimestampType::Creation,
        offset,
        sequence: -1,
        timestamp: 1_700_000_000_000 + offset,
        key: Some(format!("key {offset}").into()),
        value: Some(format!("value {offset}").into()),
        headers: [("origin".into(), Some("test".into()))].into(),
    }
}
