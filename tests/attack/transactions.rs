//! Transactional records outside a transaction, and transactions whose producer is gone.

use crate::support::client::frame;
use crate::support::groups::offset_fetch_request;
use crate::support::log::{FIRST_TIMESTAMP, batch, numbered, plain_batch};
use crate::support::transactional::Producer;
use crate::support::waiting::{Deadline, wait_for_value, wait_until};
use crate::support::{Start, TestFolder};
use bytes::Bytes;
use ottla_messages::describe_transactions_request::DescribeTransactionsRequest;
use ottla_messages::describe_transactions_response::DescribeTransactionsResponse;
use ottla_messages::list_transactions_request::ListTransactionsRequest;
use ottla_messages::offset_commit_key::OffsetCommitKey;
use ottla_messages::offset_commit_value::OffsetCommitValue;
use ottla_messages::offset_fetch_response::OffsetFetchResponse;
use ottla_messages::produce_request::ProduceRequest;
use ottla_messages::produce_response::ProduceResponse;
use ottla_messages::transaction_log_key::TransactionLogKey;
use ottla_messages::transaction_log_value::{PartitionsSchema, TransactionLogValue};
use ottla_messages::writer::Records;
use ottla_messages::{Message, produce_request as produce};
use ottla_records::build::{BatchBuilder, BatchSpec};
use ottla_records::compress::Compression;
use std::fs::File;
use std::io::{ErrorKind, Write};
use std::net::TcpStream;
use std::os::unix::fs::FileExt;
use std::time::Duration;

#[test]
fn records_without_an_open_transaction_are_refused_and_block_no_consumers() {
    let folder = TestFolder::make();
    let broker = Start::on(&folder.join("data")).start();
    let mut client = broker.client();
    client.create_ready_topic("t", 3, &[]);
    // This transactional id belongs to another producer.
    Producer::begin(&mut client, "a");
    let producer = client.init_producer().unwrap();
    let spec = |transactional, more| BatchSpec {
        transactional,
        ..numbered((producer.0 + more, producer.1), 0)
    };
    // Same error codes as Kafka: 53 without a transactional id, and 49 if the transaction does not know the producer.
    // If a request has several producers, all partitions fail.
    for (case, id, specs, codes) in [
        ("no id", None, [spec(true, 0), BatchSpec::default()], [53, 53]),
        ("an id", Some("a"), [spec(true, 0), BatchSpec::default()], [49, 0]),
        ("two producers", Some("a"), [spec(true, 0), spec(true, 1)], [49, 49]),
    ] {
        let partitions = (0..).zip(specs).map(|(index, spec)| produce::PartitionProduceData {
            index,
            records: Some(Records::Bytes(batch("r", 1, 10, spec))),
        });
        let topic = produce::TopicProduceData {
            name: "t".into(),
            partition_data: partitions.collect(),
            ..produce::TopicProduceData::default()
        };
        let request = ProduceRequest {
            ottla_is_restore: false,
            ottla_mirror_sources: Vec::new(),
            transactional_id: id.map(Into::into),
            acks: -1,
            timeout_ms: 10_000,
            topic_data: vec![topic],
        };
        for version in [3, 8, 12] {
            let answer: ProduceResponse = client.call(version, &request).unwrap();
            let answers = answer.responses.iter().flat_map(|topic| &topic.partition_responses);
            let found: Vec<_> = answers.map(|answer| answer.error_code).collect();
            assert_eq!(found, codes, "{case}, version {version}");
        }
    }
    client.produce("t", 0, plain_batch("r", 1, 10)).unwrap();
    assert_eq!(client.stable_offset("t", 0).unwrap(), 1);
}

/// A record of an internal topic: key and value are a version followed by the encoded message.
fn stored(key: (i16, &impl Message), value: (i16, &impl Message), spec: BatchSpec) -> Bytes {
    let bytes = |version: i16, message: Bytes| [&version.to_be_bytes(), message.as_ref()].concat();
    let mut builder = BatchBuilder::new(spec);
    let key = bytes(key.0, key.1.to_bytes(0));
    let value = bytes(value.0, value.1.to_bytes(value.0));
    builder.push(FIRST_TIMESTAMP, Some(&key), Some(&value), &[]);
    builder.finish(Compression::NONE)
}

/// Prepares the folder of a broker that was killed while producer 7 had an open transaction with these batches.
fn left_open(folder: &TestFolder, status: i8, batches: &[(&str, Bytes)]) {
    let broker = Start::on(&folder.join("data")).start();
    let mut client = broker.client();
    for topic in ["__consumer_offsets", "__transaction_state", "t"] {
        client.create_ready_topic(topic, 1, &[]);
        assert_eq!(client.offset_for(topic, 0, -1).unwrap(), (0, 0));
    }
    broker.kill();
    let key = TransactionLogKey {
        transactional_id: "a".into(),
    };
    let partitions = batches.iter().map(|(topic, _)| PartitionsSchema {
        topic: (*topic).into(),
        partition_ids: vec![0],
    });
    let value = TransactionLogValue {
        producer_id: 7,
        transaction_timeout_ms: 1,
        transaction_status: status,
        transaction_partitions: Some(partitions.collect()),
        ..TransactionLogValue::default()
    };
    let state = stored((0, &key), (0, &value), BatchSpec::default());
    for (topic, batch) in batches.iter().chain(&[("__transaction_state", state)]) {
        let log = folder.join(&format!("data/{topic}-0/00000000000000000000.log"));
        let log = File::options().write(true).open(log).unwrap();
        log.write_all_at(batch, 0).unwrap();
    }
}

fn open() -> BatchSpec {
    BatchSpec {
        transactional: true,
        ..numbered((7, 0), 0)
    }
}

#[test]
fn a_transaction_left_open_by_a_kafka_broker_is_aborted_after_its_timeout() {
    const ONGOING: i8 = 1;
    let folder = TestFolder::make();
    left_open(&folder, ONGOING, &[("t", batch("r", 1, 10, open()))]);
    let broker = Start::on(&folder.join("data")).start();
    let mut client = broker.client();
    client.await_leaders().unwrap();
    // The log has the record and the marker that aborts it.
    wait_for_value(|| client.stable_offset("t", 0).unwrap(), 2);
}

#[test]
fn offsets_of_a_transaction_in_prepare_commit_are_committed_at_startup() {
    const PREPARE_COMMIT: i8 = 2;
    let folder = TestFolder::make();
    let key = OffsetCommitKey {
        group: "g".into(),
        topic: "t".into(),
        partition: 0,
    };
    let value = OffsetCommitValue {
        offset: 42,
        ..OffsetCommitValue::default()
    };
    let offsets = stored((1, &key), (3, &value), open());
    left_open(&folder, PREPARE_COMMIT, &[("__consumer_offsets", offsets)]);
    let broker = Start::on(&folder.join("data")).start();
    let mut client = broker.client();
    let request = offset_fetch_request(vec![0]);
    let fetch = || client.call::<_, OffsetFetchResponse>(7, &request).unwrap();
    Deadline::after(Duration::from_secs(30)).wait_for(fetch, |answer| {
        answer.topics.first().map(|topic| topic.partitions[0].committed_offset) == Some(42)
    });
}

#[test]
fn costly_patterns_for_transactional_ids_delay_no_other_client() {
    let folder = TestFolder::make();
    let broker = Start::on(folder.path()).start();
    let mut client = broker.client();
    for id in 0..20 {
        Producer::begin(&mut client, &format!("{id}{}", "a".repeat(32_000)));
    }
    let costly = ListTransactionsRequest {
        transactional_id_pattern: Some("(.*a){100}[^a]".into()),
        ..ListTransactionsRequest::default()
    };
    let ask = || {
        let mut requester = TcpStream::connect(broker.address()).unwrap();
        requester.write_all(&frame(&costly, 2, 1)).unwrap();
        requester
    };
    // More requests than the broker has threads.
    let requesters: Vec<TcpStream> = (0..64).map(|_| ask()).collect();
    // Waits until the broker is busy with them.
    let busy = broker.processor_time() + Duration::from_secs(1);
    wait_until(|| broker.processor_time() >= busy);
    client.metadata().unwrap();
    for requester in requesters {
        requester.set_nonblocking(true).unwrap();
        let answer = requester.peek(&mut [0]);
        assert_eq!(answer.map_err(|error| error.kind()), Err(ErrorKind::WouldBlock));
    }
}

/// The description of a transaction can be a hundred thousand times as long as its name.
#[test]
fn a_transactional_id_repeated_in_a_request_is_described_once() {
    let folder = TestFolder::make();
    let broker = Start::on(&folder.join("data")).start();
    let mut client = broker.client();
    Producer::begin(&mut client, "a");
    let request = DescribeTransactionsRequest {
        transactional_ids: vec!["a".into(); 1_000],
    };
    let answer: DescribeTransactionsResponse = client.call(0, &request).unwrap();
    assert_eq!(answer.transaction_states.len(), 1);
}
