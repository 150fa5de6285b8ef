//! Small batches that decompress to a huge size, and requests that name the same partition many times.

use crate::stranger;
use crate::support::client::{frame, produce_request};
use crate::support::log::{FIRST_TIMESTAMP, plain_batch};
use crate::support::waiting::wait_until;
use crate::support::{Start, TestFolder};
use bytes::Bytes;
use ottla_messages::delete_records_request::DeleteRecordsRequest;
use ottla_messages::delete_records_response::DeleteRecordsResponse;
use ottla_messages::describe_producers_request::DescribeProducersRequest;
use ottla_messages::describe_producers_response::DescribeProducersResponse;
use ottla_messages::fetch_request::FetchRequest;
use ottla_messages::fetch_response::FetchResponse;
use ottla_messages::list_offsets_request::ListOffsetsRequest;
use ottla_messages::list_offsets_response::ListOffsetsResponse;
use ottla_messages::produce_response::ProduceResponse;
use ottla_messages::write_txn_markers_request::WriteTxnMarkersRequest;
use ottla_messages::write_txn_markers_response::WriteTxnMarkersResponse;
use ottla_messages::{
    delete_records_request as delete, describe_producers_request as describe, fetch_request as fetch,
    list_offsets_request as list, write_txn_markers_request as end,
};
use ottla_records::build::{BatchBuilder, BatchSpec};
use ottla_records::compress::{Codec, Compression, compress};
use ottla_records::header::{BatchHeader, HEADER_SIZE, LOG_OVERHEAD};
use std::io::Write;
use std::net::TcpStream;
use std::time::{Duration, Instant};

/// A Produce request that waits for all in-sync replicas.
fn produce(topic: &str, records: Bytes) -> Vec<u8> {
    frame(&produce_request(-1, topic, 0, records), 9, 1)
}

#[test]
fn searching_a_highly_compressed_batch_takes_no_memory_and_delays_no_client() {
    const UNPACKED: usize = 100 << 20;
    let folder = TestFolder::make();
    let broker = Start::on(&folder.join("data")).start();
    let mut client = broker.client();
    client.create_ready_topic("t", 1, &[]);
    let mut records = BatchBuilder::new(BatchSpec::default());
    records.push(FIRST_TIMESTAMP, None, Some(&vec![0; UNPACKED]), &[]);
    records.push(FIRST_TIMESTAMP + 1, None, Some(b"later"), &[]);
    let records = records.finish(Compression::of(Codec::Zstd));
    let before = broker.memory();
    let (waited, ()) = stranger::beside(broker.address(), || {
        client.append("t", 0, records);
        std::thread::scope(|scope| {
            let search = || {
                let mut client = broker.client();
                assert_eq!(client.offset_for("t", 0, FIRST_TIMESTAMP + 1).unwrap(), (0, 1));
            };
            (0..16).for_each(|_| drop(scope.spawn(search)));
        });
    });
    assert!(waited < stranger::TOO_LONG, "{waited:?}");
    let grown = broker.memory().zip(before).map(|(now, before)| now.peak - before.now);
    assert!(grown.is_none_or(|grown| grown < UNPACKED), "{grown:?}");
}

#[test]
fn all_batches_of_a_request_that_takes_too_long_for_one_turn_are_appended() {
    let folder = TestFolder::make();
    let broker = Start::on(&folder.join("data")).start();
    let mut client = broker.client();
    client.create_ready_topic("t", 1, &[]);
    let mut records = BatchBuilder::new(BatchSpec::default());
    records.push(FIRST_TIMESTAMP, None, Some(&vec![0; 3_000_000]), &[]);
    let mut request = produce_request(-1, "t", 0, records.finish(Compression::of(Codec::Zstd)));
    let batches = &mut request.topic_data[0].partition_data;
    *batches = vec![batches[0].clone(); 500];
    let (waited, ()) = stranger::beside(broker.address(), || {
        std::thread::scope(|scope| {
            let send = || {
                let mut client = broker.client();
                let answer: ProduceResponse = client.call(9, &request).unwrap();
                let answers = &answer.responses[0].partition_responses;
                assert!(answers.iter().all(|answer| answer.error_code == 0));
            };
            (0..4).for_each(|_| drop(scope.spawn(send)));
        });
    });
    assert!(waited < stranger::TOO_LONG, "{waited:?}");
    assert_eq!(client.offset_for("t", 0, -1).unwrap(), (0, 2_000));
}

/// More clients than the broker has threads for slow work.
const MANY: usize = 600;

#[test]
fn highly_compressed_batches_from_many_clients_do_not_delay_others() {
    for (codec, unpacked, clients) in [
        (Codec::Zstd, 200 << 20, MANY),
        (Codec::Lz4, 200 << 20, 50),
        (Codec::Snappy, 15 << 20, 50),
    ] {
        let folder = TestFolder::make();
        let broker = Start::on(&folder.join("data")).start();
        let mut client = broker.client();
        client.create_ready_topic("t", 2, &[]);
        let mut records = BatchBuilder::new(BatchSpec::default());
        records.push(FIRST_TIMESTAMP, None, Some(&vec![0; unpacked]), &[]);
        let request = produce("t", records.finish(Compression::of(codec)));
        let before = broker.memory();
        let (waited, senders) = stranger::beside(broker.address(), || {
            let send = |_| {
                let mut stream = TcpStream::connect(broker.address()).unwrap();
                stream.write_all(&request).unwrap();
                stream
            };
            let senders: Vec<_> = (0..clients).map(send).collect();
            // The controller and small batches must not be delayed either.
            assert_eq!(client.create_topic("other", 1, &[]).unwrap(), 0);
            let small = plain_batch("r", 1, 100);
            client.append("t", 1, small);
            senders
        });
        let grown = broker.memory().zip(before).map(|(now, before)| now.peak - before.now);
        drop(senders);
        assert!(waited < stranger::TOO_LONG, "{codec:?}: {waited:?}");
        let requests = clients * request.len();
        assert!(
            grown.is_none_or(|grown| grown < requests + (200 << 20)),
            "{codec:?}: {grown:?}"
        );
    }
}

/// A valid batch with less than one byte for each record.
fn with_empty_records(count: i32) -> Bytes {
    let mut records = Vec::with_capacity(10 * count as usize);
    for offset_delta in 0..count {
        let zigzag = 2 * offset_delta;
        let (low, second) = (zigzag as u8 | 128, (zigzag >> 7) as u8 | 128);
        let (third, high) = ((zigzag >> 14) as u8 | 128, (zigzag >> 21) as u8);
        // Length, attributes, timestamp delta, offset delta in four bytes, no key, an empty value, no headers.
        records.extend_from_slice(&[18, 0, 0, low, second, third, high, 1, 0, 0]);
    }
    let fastest = Compression {
        codec: Codec::Zstd,
        level: Some(1),
    };
    let body = compress(fastest, &records).unwrap();
    let mut header = BatchHeader::parse(&plain_batch("r", 1, 10)).unwrap();
    header.set_codec(Codec::Zstd);
    (header.count, header.last_offset_delta) = (count, count - 1);
    header.length = (HEADER_SIZE - LOG_OVERHEAD + body.len()) as i32;
    header.crc = crc32c::crc32c_append(header.crc_of_fields(), &body);
    Bytes::from([&header.to_bytes(), &body[..]].concat())
}

#[test]
fn batches_of_millions_of_records_delay_neither_other_producers_nor_shutdown() {
    let folder = TestFolder::make();
    let broker = Start::on(&folder.join("data")).start();
    let mut client = broker.client();
    client.create_ready_topic("t", 1, &[("max.message.bytes", "20000000")]);
    let mut honest = BatchBuilder::new(BatchSpec::default());
    honest.push(FIRST_TIMESTAMP, None, Some(&vec![0; 5 << 20]), &[]);
    let honest = honest.finish(Compression::of(Codec::Gzip));
    let request = produce("t", with_empty_records(10_000_000));
    let send = |_| {
        let mut stream = TcpStream::connect(broker.address()).unwrap();
        stream.write_all(&request).unwrap();
        stream
    };
    let idle = broker.processor_time();
    let senders: Vec<TcpStream> = (0..16).map(send).collect();
    // Waits until the broker is busy with the batches.
    wait_until(|| broker.processor_time() >= idle + Duration::from_millis(200));
    let began = Instant::now();
    client.append("t", 0, honest);
    assert!(began.elapsed() < stranger::TOO_LONG, "{:?}", began.elapsed());
    let began = Instant::now();
    assert!(broker.stop().0);
    assert!(began.elapsed() < 2 * stranger::TOO_LONG, "{:?}", began.elapsed());
    drop(senders);
}

/// How often a request names the same partition. Other clients must be served meanwhile, and each request must end
/// soon.
const OFTEN: usize = 250_000;

#[test]
fn a_partition_that_is_repeated_in_a_request_is_processed_once() {
    let folder = TestFolder::make();
    let broker = Start::on(&folder.join("data")).start();
    let mut client = broker.client();
    client.create_ready_topic("t", 1, &[]);
    let (waited, ()) = stranger::beside(broker.address(), || {
        let partitions = vec![fetch::FetchPartition::default(); OFTEN];
        let topic = fetch::FetchTopic {
            topic: "t".into(),
            partitions,
            ..fetch::FetchTopic::default()
        };
        let request = FetchRequest {
            max_bytes: 1 << 20,
            topics: vec![topic],
            ..FetchRequest::default()
        };
        let answer: FetchResponse = client.call(11, &request).unwrap();
        assert_eq!(answer.responses[0].partitions.len(), 1);
        let topic = list::ListOffsetsTopic {
            name: "t".into(),
            partitions: vec![list::ListOffsetsPartition::default(); OFTEN],
        };
        let request = ListOffsetsRequest {
            replica_id: -1,
            topics: vec![topic],
            ..ListOffsetsRequest::default()
        };
        let answer: ListOffsetsResponse = client.call(7, &request).unwrap();
        assert_eq!(answer.topics[0].partitions.len(), 1);
        let topic = delete::DeleteRecordsTopic {
            name: "t".into(),
            ottla_mirror_source: None,
            partitions: vec![delete::DeleteRecordsPartition::default(); OFTEN],
        };
        let request = DeleteRecordsRequest {
            topics: vec![topic],
            timeout_ms: 10_000,
        };
        let answer: DeleteRecordsResponse = client.call(2, &request).unwrap();
        assert_eq!(answer.topics[0].partitions.len(), 1);
        let topic = describe::TopicRequest {
            name: "t".into(),
            partition_indexes: vec![0; OFTEN],
        };
        let request = DescribeProducersRequest {
            topics: vec![topic.clone(), topic],
        };
        let answer: DescribeProducersResponse = client.call(0, &request).unwrap();
        let told = answer.topics.iter().flat_map(|topic| &topic.partitions);
        assert_eq!(told.count(), 1);
    });
    assert!(waited < stranger::TOO_LONG, "{waited:?}");
}

#[test]
fn a_partition_repeated_in_write_txn_markers_gets_one_marker() {
    let folder = TestFolder::make();
    let broker = Start::on(&folder.join("data")).start();
    let mut client = broker.client();
    client.create_ready_topic("t", 1, &[]);
    let topic = end::WritableTxnMarkerTopic {
        name: "t".into(),
        partition_indexes: vec![0; 1_000],
    };
    let marker = end::WritableTxnMarker {
        producer_id: 7,
        topics: vec![topic; 2],
        ..Default::default()
    };
    let request = WriteTxnMarkersRequest { markers: vec![marker] };
    let answer: WriteTxnMarkersResponse = client.call(1, &request).unwrap();
    assert_eq!(answer.markers[0].topics[0].partitions[0].error_code, 0, "{answer:?}");
    assert_eq!(client.offset_for("t", 0, -1).unwrap(), (0, 1));
}
