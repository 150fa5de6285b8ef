//! Combinations of limits: the largest value that one setting allows must work in all other parts of the broker.

use crate::support::client::{Client, TOPIC, create_request, fetch_request, frame, new_topic, produce_request};
use crate::support::cluster::{Cluster, led_by, reassign};
use crate::support::log::FIRST_TIMESTAMP;
use crate::support::waiting::{wait_for, wait_until};
use crate::support::{Start, TestFolder};
use bytes::Bytes;
use ottla_messages::create_topics_response::CreateTopicsResponse;
use ottla_messages::describe_configs_request::{DescribeConfigsRequest, DescribeConfigsResource};
use ottla_messages::describe_configs_response::DescribeConfigsResponse;
use ottla_messages::fetch_request::FetchPartition;
use ottla_messages::fetch_response::FetchResponse;
use ottla_messages::offset_commit_request::OffsetCommitRequest;
use ottla_messages::offset_commit_response::OffsetCommitResponse;
use ottla_messages::offset_fetch_request::OffsetFetchRequest;
use ottla_messages::offset_fetch_response::OffsetFetchResponse;
use ottla_messages::produce_request::ProduceRequest;
use ottla_messages::produce_response::ProduceResponse;
use ottla_messages::{offset_commit_request as commit, offset_fetch_request as committed};
use ottla_records::build::{BatchBuilder, BatchSpec};
use ottla_records::compress::{Codec, Compression};
use std::thread;

/// The default of `socket.request.max.bytes`.
const MAX_REQUEST_BYTES: usize = 100 << 20;
const MESSAGE_TOO_LARGE: i16 = 10;
const INVALID_TOPIC: i16 = 17;

/// A batch of one record whose value has `size` bytes.
fn record(key: &[u8], size: usize) -> Bytes {
    let mut batch = BatchBuilder::new(BatchSpec::default());
    batch.push(FIRST_TIMESTAMP, Some(key), Some(&vec![b'x'; size]), &[]);
    batch.finish(Compression::of(Codec::None))
}

/// The largest possible batch: a Produce request with it for a topic with a one-letter name has exactly the maximum
/// size.
fn largest_record() -> Bytes {
    const NEARLY: usize = MAX_REQUEST_BYTES - 1_000;
    let request = frame(&produce_request(-1, "t", 0, record(b"k", NEARLY)), 9, 1);
    let around = request.len() - 4 - NEARLY;
    record(b"k", MAX_REQUEST_BYTES - around)
}

fn produce(client: &mut Client, topic: &str, records: Bytes) -> i16 {
    let request = ProduceRequest {
        timeout_ms: 50_000,
        ..produce_request(-1, topic, 0, records)
    };
    let answer: ProduceResponse = client.call(9, &request).unwrap();
    answer.responses[0].partition_responses[0].error_code
}

/// The batch must be acknowledged by all replicas, readable, and copied to a new replica, although the limits for
/// fetches are smaller.
#[test]
fn the_largest_possible_batch_can_be_replicated_and_fetched() {
    let cluster = Cluster::start(&[("message.max.bytes", "2147483647")]);
    let mut client = cluster.create_first_topic("t", &[1, 2]);
    let largest = largest_record();
    assert_eq!(produce(&mut client, "t", largest.clone()), 0);
    // Later records must be replicated, too.
    assert_eq!(produce(&mut client, "t", record(b"k", 10)), 0);
    let read = client.fetch("t", 0, 0).unwrap();
    assert_eq!((read.error_code, read.high_watermark), (0, 2));
    assert!(read.records.is_some_and(|records| records.len() >= largest.len()));
    reassign(&mut client, "t", &[3]);
    cluster.client(3).metadata_when(led_by(3)).unwrap();
    let read = cluster.client(3).fetch("t", 0, 0).unwrap();
    assert_eq!((read.error_code, read.high_watermark), (0, 2));
}

/// A batch may be as large as `max.message.bytes` and `segment.bytes`, but no larger. Compaction must be able to read
/// it even with small buffers.
#[test]
fn the_largest_batch_of_a_topic_is_compacted() {
    const MAX_BYTES: usize = 5 << 20;
    let folder = TestFolder::make();
    let broker = Start::on(folder.path())
        .set("log.cleaner.backoff.ms", "100")
        .set("log.cleaner.io.buffer.size", "1024")
        .start();
    let mut client = broker.client();
    let around = record(b"k", MAX_BYTES).len() - MAX_BYTES;
    for (limit, name) in [("max.message.bytes", "by-message"), ("segment.bytes", "by-segment")] {
        let size = MAX_BYTES.to_string();
        let max = match limit {
            "segment.bytes" => "2147483647",
            _ => size.as_str(),
        };
        let configs = [
            ("cleanup.policy", "compact"),
            ("min.cleanable.dirty.ratio", "0"),
            ("segment.bytes", size.as_str()),
            ("max.message.bytes", max),
        ];
        client.create_ready_topic(name, 1, &configs);
        assert_ne!(
            produce(&mut client, name, record(b"k", MAX_BYTES - around + 1)),
            0,
            "{limit}"
        );
        for _ in 0..3 {
            assert_eq!(
                produce(&mut client, name, record(b"k", MAX_BYTES - around)),
                0,
                "{limit}"
            );
        }
        // Compaction keeps only the last record of the key, plus the records of the active segment.
        let first = |client: &mut Client| {
            let read = client.fetch(name, 0, 0).unwrap().records.unwrap();
            let ottla_messages::writer::Records::Bytes(read) = read else {
                unreachable!()
            };
            i64::from_be_bytes(read[..8].try_into().unwrap())
        };
        wait_until(|| first(&mut client) != 0);
    }
    let default = 1_048_588;
    client.create_ready_topic("usual", 1, &[]);
    let around = record(b"k", default - 100).len() - (default - 100);
    assert_eq!(produce(&mut client, "usual", record(b"k", default - around)), 0);
    assert_eq!(
        produce(&mut client, "usual", record(b"k", default - around + 1)),
        MESSAGE_TOO_LARGE
    );
}

/// Kafka's `kafka-topics --describe` asks for the configs of all topics in one request.
#[test]
fn the_configs_of_very_many_topics_can_be_described() {
    const TOPICS: usize = 16_000;
    let folder = TestFolder::make();
    let broker = Start::on(folder.path()).start();
    let mut client = broker.client();
    let names = Vec::from_iter((0..TOPICS).map(|number| format!("t{number}")));
    for some in names.chunks(TOPICS / 8) {
        let request = create_request(some.iter().map(|name| new_topic(name, 1, 1)));
        let created: CreateTopicsResponse = client.call(4, &request).unwrap();
        assert!(created.topics.iter().all(|topic| topic.error_code == 0));
    }
    let resource = |name: &String| DescribeConfigsResource {
        resource_type: TOPIC,
        resource_name: name.into(),
        configuration_keys: None,
    };
    let request = DescribeConfigsRequest {
        resources: names.iter().map(resource).collect(),
        ..DescribeConfigsRequest::default()
    };
    let described: DescribeConfigsResponse = client.call(4, &request).unwrap();
    let complete = described.results.iter().filter(|result| !result.configs.is_empty());
    assert_eq!(complete.count(), TOPICS);
}

/// Topic names become folder names, with the partition number and a suffix like `-future` or `-delete`. As in Apache
/// Kafka, if a name is too long for the suffix, only moving the log to another log dir fails.
#[test]
fn topics_with_very_long_names_can_be_created_and_deleted() {
    const MAX_LENGTH: usize = 249;
    // The folder name also has a partition number, a random id and `-future`.
    const MAX_MOVED_LENGTH: usize = 255 - "-11.".len() - 32 - "-future".len();
    let folder = TestFolder::make();
    let dirs = ["one", "two"].map(|dir| folder.join(dir));
    let listed = format!("{},{}", dirs[0].display(), dirs[1].display());
    let start = || {
        Start::on(folder.path())
            .set("log.dirs", &listed)
            .set("log.segment.delete.delay.ms", "100")
    };
    let broker = start().start();
    let mut client = broker.client();
    let [longest, name] = [MAX_LENGTH, MAX_MOVED_LENGTH].map(|length| "n".repeat(length));
    for name in [&longest, &name] {
        client.create_ready_topic(name, 12, &[]);
        for partition in 0..12 {
            client.append(name, partition, record(b"k", 10));
        }
    }
    let refused = dirs
        .each_ref()
        .map(|dir| client.move_replica(&longest, 0, dir).unwrap());
    assert_eq!(refused, [INVALID_TOPIC; 2]);
    for dir in &dirs {
        for partition in 0..12 {
            assert_eq!(client.move_replica(&name, partition, dir).unwrap(), 0);
        }
        let is_there = |partition: i32| dir.join(format!("{name}-{partition}")).exists();
        wait_until(|| (0..12).all(is_there));
    }
    let (clean, said) = broker.stop();
    assert!(clean, "{said}");
    let broker = start().start();
    let mut client = broker.client();
    for name in [&longest, &name] {
        assert_eq!(client.fetch(name, 11, 0).unwrap().high_watermark, 1);
        assert_eq!(client.delete_topic(name).unwrap(), 0);
    }
    let is_left = |dir: &std::path::PathBuf| {
        let mut files = std::fs::read_dir(dir).unwrap().flatten();
        files.any(|file| file.file_name().to_string_lossy().starts_with("nnn"))
    };
    wait_until(|| !dirs.iter().any(is_left));
}

/// Uses the longest string that the protocol allows as group id and as offset metadata, which
/// `offset.metadata.max.bytes` can permit.
#[test]
fn offsets_with_the_longest_group_id_and_metadata_are_all_committed_or_refused() {
    const MAX_LENGTH: usize = 32_767;
    let folder = TestFolder::make();
    let start = || {
        Start::on(folder.path())
            .set("offset.metadata.max.bytes", "2147483647")
            .set("offsets.topic.num.partitions", "1")
            .set("offsets.topic.replication.factor", "1")
    };
    let broker = start().start();
    let mut client = broker.client();
    let group = "g".repeat(MAX_LENGTH);
    let topic = "t".repeat(249);
    let note = "m".repeat(MAX_LENGTH);
    assert_eq!(client.create_topic("__consumer_offsets", 1, &[]).unwrap(), 0);
    client.create_ready_topic(&topic, 100, &[]);
    // Together the metadata is three times as large as the default maximum batch of `__consumer_offsets`.
    let partition = |partition| commit::OffsetCommitRequestPartition {
        partition_index: partition,
        committed_offset: i64::from(partition),
        committed_metadata: Some(note.as_str().into()),
        ..Default::default()
    };
    let request = OffsetCommitRequest {
        group_id: group.as_str().into(),
        generation_id_or_member_epoch: -1,
        topics: vec![commit::OffsetCommitRequestTopic {
            name: topic.as_str().into(),
            partitions: (0..100).map(partition).collect(),
            ..Default::default()
        }],
        ..Default::default()
    };
    let commit = || {
        let answer: OffsetCommitResponse = client.call(8, &request).unwrap();
        Vec::from_iter(answer.topics[0].partitions.iter().map(|partition| partition.error_code))
    };
    // Repeats the commit until the coordinator is available.
    let errors = wait_for(commit, |errors| {
        !errors.iter().any(|error| [14, 15, 16].contains(error))
    });
    assert!(errors.iter().all(|error| *error == errors[0]), "{errors:?}");
    broker.stop();
    let broker = start().start();
    let mut client = broker.client();
    let request = OffsetFetchRequest {
        group_id: group.as_str().into(),
        topics: Some(vec![committed::OffsetFetchRequestTopic {
            name: topic.as_str().into(),
            partition_indexes: (0..100).collect(),
        }]),
        ..Default::default()
    };
    let fetch = || client.call::<_, OffsetFetchResponse>(7, &request).unwrap();
    let known = wait_for(fetch, |answer| answer.error_code == 0);
    let offsets = known.topics[0]
        .partitions
        .iter()
        .map(|partition| partition.committed_offset);
    // Either all offsets are committed or none, as the response said.
    let expected = if errors[0] == 0 {
        (0..100).collect()
    } else {
        vec![-1; 100]
    };
    assert_eq!(
        offsets.collect::<Vec<i64>>(),
        expected,
        "the commit was answered {}",
        errors[0]
    );
}

/// Each invalid record has a message of its own, and a small compressed batch can have thousands.
#[test]
fn a_response_to_many_invalid_batches_stays_small() {
    const BATCHES: usize = 4_000;
    let folder = TestFolder::make();
    let broker = Start::on(folder.path()).start();
    let mut client = broker.client();
    assert_eq!(client.create_topic("t", 1, &[]).unwrap(), 0);
    let mut batch = BatchBuilder::new(BatchSpec::default());
    (0..10).for_each(|_| batch.push(i64::MAX, None, None, &[]));
    let mut request = produce_request(1, "t", 0, batch.finish(Compression::of(Codec::Gzip)));
    let partitions = &mut request.topic_data[0].partition_data;
    *partitions = vec![partitions[0].clone(); BATCHES];
    let answer: ProduceResponse = client.call(9, &request).unwrap();
    let named = answer.responses[0]
        .partition_responses
        .iter()
        .map(|batch| batch.record_errors.len());
    // A batch names three invalid records. Once the response has 10,000, each further batch names only one.
    assert_eq!((named.clone().min(), named.sum::<usize>()), (Some(1), 10_666));
    broker.stop();
}

/// Large requests have two threads. Each append wakes the waiting fetches, which take longer to read than the next
/// append to come.
#[test]
fn large_fetches_that_wait_leave_time_for_other_large_requests() {
    let folder = TestFolder::make();
    let broker = Start::on(folder.path()).start();
    let connect = || broker.client();
    let mut producer = connect();
    let mut other = connect();
    let mut waiting = [connect(), connect()];
    assert_eq!(producer.create_topic("t", 1, &[]).unwrap(), 0);
    let mut large = fetch_request("t", 0, 0);
    large.topics[0]
        .partitions
        .extend((1..10_000).map(|partition| FetchPartition {
            partition,
            ..Default::default()
        }));
    let mut endless = large.clone();
    (endless.max_wait_ms, endless.min_bytes, endless.max_bytes) = (i32::MAX, i32::MAX, i32::MAX);
    for client in &mut waiting {
        client.ask(12, &endless).unwrap();
    }
    thread::scope(|scope| {
        let asking = scope.spawn(|| {
            for _ in 0..3 {
                let _: FetchResponse = other.call(12, &large).unwrap();
            }
        });
        while !asking.is_finished() {
            assert_eq!(produce(&mut producer, "t", record(b"", 1)), 0);
        }
    });
    broker.kill();
}

#[test]
fn a_fetch_does_not_wait_for_its_minimum_size_in_a_closed_segment() {
    let folder = TestFolder::make();
    let broker = Start::on(folder.path()).start();
    let mut client = broker.client();
    assert_eq!(client.create_topic("t", 1, &[("segment.bytes", "1048576")]).unwrap(), 0);
    for _ in 0..2 {
        assert_eq!(produce(&mut client, "t", record(b"", 600_000)), 0);
    }
    let mut request = fetch_request("t", 0, 0);
    (request.max_wait_ms, request.min_bytes) = (i32::MAX, 1_000_000);
    let answer: FetchResponse = client.call(12, &request).unwrap();
    assert!(answer.responses[0].partitions[0].records.as_ref().unwrap().len() > 600_000);
    broker.stop();
}
