//! Share groups on real brokers. Apache Kafka's own tests of them run in `compat/kafka-tests`.

use crate::support::client::Client;
use crate::support::cluster::Cluster;
use crate::support::groups::coordinator;
use crate::support::log::plain_batch;
use crate::support::waiting::{eventually, wait_for};
use crate::support::{Start, TestFolder, tool};
use ottla_messages::alter_share_group_offsets_request as alter;
use ottla_messages::alter_share_group_offsets_response::AlterShareGroupOffsetsResponse;
use ottla_messages::describe_share_group_offsets_request::{
    DescribeShareGroupOffsetsRequest, DescribeShareGroupOffsetsRequestGroup,
};
use ottla_messages::describe_share_group_offsets_response::DescribeShareGroupOffsetsResponse;
use ottla_messages::share_acknowledge_request::ShareAcknowledgeRequest;
use ottla_messages::share_acknowledge_response::ShareAcknowledgeResponse;
use ottla_messages::share_fetch_request::{AcknowledgementBatch, FetchPartition, FetchTopic, ShareFetchRequest};
use ottla_messages::share_fetch_response::ShareFetchResponse;
use ottla_messages::share_group_heartbeat_request::ShareGroupHeartbeatRequest;
use ottla_messages::share_group_heartbeat_response::ShareGroupHeartbeatResponse;
use ottla_messages::writer::Records;
use ottla_records::batch::batches;
use ottla_records::build::{BatchBuilder, BatchSpec};
use ottla_records::compress::{Codec, Compression};
use ottla_types::{ErrorCode, Uuid};

const ACCEPT: i8 = 1;
const RELEASE: i8 = 2;
const REJECT: i8 = 3;
/// The resource type of group configs.
const GROUP: i8 = 32;
const NOT_LEADER_OR_FOLLOWER: i16 = 6;

/// First offset, last offset and delivery count.
type Acquired = (i64, i64, i16);

/// A member of the group `g` that reads partition 0 of the topic `t`.
struct Consumer {
    client: Client,
    topic_id: Uuid,
    member: &'static str,
    epoch: i32,
    max_wait_ms: i32,
}

impl Consumer {
    fn new(mut client: Client, member: &'static str) -> Consumer {
        let request = ottla_messages::metadata_request::MetadataRequest {
            topics: None,
            ..Default::default()
        };
        let answer: ottla_messages::metadata_response::MetadataResponse = client.call(12, &request).unwrap();
        let topic = answer
            .topics
            .iter()
            .find(|topic| topic.name.as_deref() == Some("t"))
            .unwrap();
        Consumer {
            client,
            topic_id: topic.topic_id,
            member,
            epoch: 0,
            max_wait_ms: 20_000,
        }
    }

    fn send(&mut self, max_records: i32, acknowledgement_batches: Vec<AcknowledgementBatch>) -> Vec<Acquired> {
        let partition = FetchPartition {
            acknowledgement_batches,
            ..Default::default()
        };
        let request = ShareFetchRequest {
            group_id: Some("g".into()),
            member_id: Some(self.member.into()),
            share_session_epoch: self.epoch,
            max_wait_ms: self.max_wait_ms,
            max_records,
            batch_size: 500,
            topics: vec![FetchTopic {
                topic_id: self.topic_id,
                partitions: vec![partition],
            }],
            ..Default::default()
        };
        self.epoch += 1;
        let answer: ShareFetchResponse = self.client.call(2, &request).unwrap();
        let partition = &answer.responses[0].partitions[0];
        if self.epoch == 1 && partition.error_code == NOT_LEADER_OR_FOLLOWER {
            return self.fetch();
        }
        assert_eq!(
            (partition.error_code, partition.acknowledge_error_code),
            (0, 0),
            "{partition:?}"
        );
        let acquired = partition.acquired_records.iter();
        acquired
            .map(|one| (one.first_offset, one.last_offset, one.delivery_count))
            .collect()
    }

    fn fetch(&mut self) -> Vec<Acquired> {
        self.send(500, Vec::new())
    }

    /// Acknowledges offsets from 0 on.
    fn acknowledge(&mut self, types: &[i8]) {
        let last_offset = types.len() as i64 - 1;
        self.send(
            0,
            vec![AcknowledgementBatch {
                first_offset: 0,
                last_offset,
                acknowledge_types: types.to_vec(),
            }],
        );
    }
}

/// Lets the group begin at offset 0. The client must be connected to its coordinator.
fn rewind(client: &mut Client) {
    rewind_partition(client, 0);
}

fn rewind_partition(client: &mut Client, partition_index: i32) {
    let topic = alter::AlterShareGroupOffsetsRequestTopic {
        topic_name: "t".into(),
        partitions: vec![alter::AlterShareGroupOffsetsRequestPartition {
            partition_index,
            start_offset: 0,
        }],
    };
    let request = alter::AlterShareGroupOffsetsRequest {
        group_id: "g".into(),
        topics: vec![topic],
    };
    let alter = || client.call::<_, AlterShareGroupOffsetsResponse>(0, &request).unwrap();
    wait_for(alter, |answer| {
        answer.error_code == 0 && answer.responses[0].partitions[0].error_code == 0
    });
}

fn fill(client: &mut Client) {
    client.append("t", 0, plain_batch("job", 4, 20));
}

#[test]
fn a_state_topic_with_one_replica_works_although_its_min_isr_is_higher() {
    let folder = TestFolder::make();
    let start = Start::on(folder.path()).set("share.coordinator.state.topic.min.isr", "2");
    let broker = start.start();
    let mut client = broker.client();
    client.create_ready_topic("t", 1, &[]);
    fill(&mut client);
    coordinator(&mut client);
    rewind(&mut client);
    let mut consumer = Consumer::new(client, "a");
    assert_eq!(consumer.fetch(), [(0, 3, 1)]);
    consumer.acknowledge(&[ACCEPT]);
}

#[test]
fn acknowledgements_survive_the_pruning_of_their_log_and_a_kill() {
    let folder = TestFolder::make();
    let start = || {
        let start = Start::on(folder.path()).set("share.coordinator.state.topic.num.partitions", "1");
        start
            .set("share.coordinator.state.topic.prune.interval.ms", "20")
            .start()
    };
    let broker = start();
    let mut client = broker.client();
    client.create_ready_topic("t", 1, &[]);
    fill(&mut client);
    coordinator(&mut client);
    rewind(&mut client);
    let mut consumer = Consumer::new(broker.client(), "a");
    assert_eq!(consumer.fetch(), [(0, 3, 1)]);
    consumer.acknowledge(&[ACCEPT, RELEASE, ACCEPT]);
    let mut offset_for = |timestamp| client.offset_for("__share_group_state", 0, timestamp).unwrap().1;
    let written = offset_for(-1);
    wait_for(|| offset_for(-2), |start| *start >= written - 1);
    broker.kill();

    let broker = start();
    let mut client = broker.client();
    client.await_leaders().unwrap();
    assert_eq!(Consumer::new(client, "b").fetch(), [(1, 1, 2), (3, 3, 1)]);
}

#[test]
fn a_reset_takes_effect_although_an_earlier_consumer_is_still_connected() {
    let folder = TestFolder::make();
    let start = Start::on(folder.path()).set("share.coordinator.state.topic.num.partitions", "1");
    let broker = start.start();
    let mut client = broker.client();
    client.create_ready_topic("t", 1, &[]);
    fill(&mut client);
    coordinator(&mut client);
    let mut consumers = Vec::new();
    for member in ["a", "b"] {
        rewind(&mut client);
        let mut consumer = Consumer::new(broker.client(), member);
        assert_eq!(consumer.fetch(), [(0, 3, 1)]);
        consumer.acknowledge(&[RELEASE, ACCEPT, ACCEPT, ACCEPT]);
        consumers.push(consumer);
    }
}

#[test]
fn metrics_count_the_acknowledged_records_by_type() {
    let watched = crate::monitoring::start();
    let mut client = watched.broker.client();
    client.create_ready_topic("t", 1, &[]);
    fill(&mut client);
    coordinator(&mut client);
    rewind(&mut client);
    let mut consumer = Consumer::new(client, "a");
    assert_eq!(consumer.fetch(), [(0, 3, 1)]);
    consumer.acknowledge(&[RELEASE, ACCEPT, ACCEPT, ACCEPT]);
    let metrics = watched.metrics();
    let count =
        |kind| metrics[&format!("kafka_server_sharegroupmetrics_recordacknowledgements_total{{ackType=\"{kind}\"}}")];
    assert_eq!(["Accept", "Release", "Reject"].map(count), [3.0, 1.0, 0.0]);
}

#[test]
fn a_new_group_of_the_same_name_gets_the_records_that_a_deleted_one_has_accepted() {
    let folder = TestFolder::make();
    let start = Start::on(folder.path()).set("share.coordinator.state.topic.num.partitions", "1");
    let broker = start.start();
    let mut client = broker.client();
    client.create_ready_topic("t", 1, &[]);
    fill(&mut client);
    coordinator(&mut client);
    let mut consumers = Vec::new();
    for member in ["a", "b"] {
        rewind(&mut client);
        let mut consumer = Consumer::new(broker.client(), member);
        assert_eq!(consumer.fetch(), [(0, 3, 1)]);
        consumer.acknowledge(&[RELEASE, ACCEPT, ACCEPT, ACCEPT]);
        consumers.push(consumer);
        let delete = format!(
            "share-groups --bootstrap-server 127.0.0.1:{} --delete --group g",
            broker.port
        );
        assert!(tool::run(&delete).output.contains("was successful"));
    }
}

/// One broker has the group's partition, and the other one its state.
#[test]
fn a_waiting_consumer_gets_the_records_of_one_whose_connection_ends() {
    let one = [
        "offsets.topic.replication.factor",
        "share.coordinator.state.topic.replication.factor",
        "share.coordinator.state.topic.num.partitions",
    ];
    let cluster = Cluster::start(&one.map(|key| (key, "1")));
    cluster.create_topic("__share_group_state", &[1]);
    cluster.create_topic("t", &[2]);
    fill(&mut cluster.client(2));
    let mut admin = cluster.client(coordinator(&mut cluster.client(1)));
    rewind(&mut admin);
    let mut first = Consumer::new(cluster.client(2), "a");
    let mut second = Consumer::new(cluster.client(2), "b");
    assert_eq!(first.fetch(), [(0, 3, 1)]);
    first.acknowledge(&[ACCEPT]);
    let waiting = std::thread::spawn(move || second.fetch());
    drop(first);
    assert_eq!(waiting.join().unwrap(), [(1, 3, 2)]);

    let groups = vec![DescribeShareGroupOffsetsRequestGroup {
        group_id: "g".into(),
        topics: None,
    }];
    let answer: DescribeShareGroupOffsetsResponse =
        admin.call(1, &DescribeShareGroupOffsetsRequest { groups }).unwrap();
    let partition = &answer.groups[0].topics[0].partitions[0];
    assert_eq!((partition.start_offset, partition.lag), (1, 3));
}

/// Lets a member join the group, and waits until it is assigned a partition. The client must be connected to the
/// coordinator.
fn join(client: &mut Client) -> Vec<i32> {
    let mut request = ShareGroupHeartbeatRequest {
        group_id: "g".into(),
        member_id: "a".into(),
        subscribed_topic_names: Some(vec!["t".into()]),
        ..Default::default()
    };
    eventually(|| {
        let answer: ShareGroupHeartbeatResponse = client.call(1, &request).unwrap();
        request.member_epoch = answer.member_epoch;
        Some(answer.assignment?.topic_partitions.into_iter().next()?.partitions)
    })
}

#[test]
fn a_group_that_begins_at_the_end_keeps_that_offset_although_it_has_acknowledged_nothing() {
    let folder = TestFolder::make();
    let start = || Start::on(folder.path()).start();
    let broker = start();
    let mut client = broker.client();
    client.create_ready_topic("t", 1, &[]);
    fill(&mut client);
    coordinator(&mut client);
    join(&mut client);
    let mut consumer = Consumer::new(broker.client(), "a");
    consumer.max_wait_ms = 10;
    // The share partition may still be loading, and would then begin after these records.
    let first = loop {
        let offset = client.offset_for("t", 0, -1).unwrap().1;
        fill(&mut client);
        if let Some((first, ..)) = consumer.fetch().first() {
            assert!((4..=offset).contains(first));
            break *first;
        }
    };
    broker.kill();

    let broker = start();
    let mut client = broker.client();
    client.await_leaders().unwrap();
    assert_eq!(Consumer::new(client, "b").fetch()[0].0, first);
}

#[test]
fn a_request_for_too_many_partitions_is_refused() {
    let folder = TestFolder::make();
    let broker = Start::on(folder.path()).start();
    let partitions = (0..50_001).map(|partition_index| FetchPartition {
        partition_index,
        ..Default::default()
    });
    let request = ShareFetchRequest {
        group_id: Some("g".into()),
        member_id: Some("a".into()),
        topics: vec![FetchTopic {
            topic_id: Uuid::ONE,
            partitions: partitions.collect(),
        }],
        ..Default::default()
    };
    let answer: ShareFetchResponse = broker.client().call(2, &request).unwrap();
    assert_eq!((answer.error_code, answer.responses.len()), (42, 0));
}

#[test]
fn a_share_session_belongs_to_one_connection_and_a_connection_has_one_session() {
    let folder = TestFolder::make();
    let broker = Start::on(folder.path()).start();
    let (mut own, mut other) = (broker.client(), broker.client());
    let not_found = ErrorCode::ShareSessionNotFound;
    assert_eq!(session_error(&mut own, &session_request("a", 0)), ErrorCode::None);
    for share_session_epoch in [1, -1] {
        let fetch = session_request("a", share_session_epoch);
        assert_eq!(session_error(&mut other, &fetch), not_found);
        let acknowledge = ShareAcknowledgeRequest {
            group_id: fetch.group_id,
            member_id: fetch.member_id,
            share_session_epoch,
            ..Default::default()
        };
        let answer: ShareAcknowledgeResponse = other.call(2, &acknowledge).unwrap();
        assert_eq!(answer.error_code, not_found.code());
    }
    assert_eq!(session_error(&mut own, &session_request("b", 0)), not_found);
    assert_eq!(session_error(&mut own, &session_request("a", 1)), ErrorCode::None);

    // A connection is free again once its member has reconnected, or has closed the session.
    assert_eq!(session_error(&mut other, &session_request("a", 0)), ErrorCode::None);
    for (member, epoch) in [("b", 0), ("b", -1), ("c", 0)] {
        assert_eq!(
            session_error(&mut own, &session_request(member, epoch)),
            ErrorCode::None
        );
    }
    assert_eq!(session_error(&mut other, &session_request("a", 1)), ErrorCode::None);
}

#[test]
fn a_fetch_with_a_negative_record_limit_or_an_unknown_acquire_mode_is_rejected() {
    let folder = TestFolder::make();
    let broker = Start::on(folder.path()).start();
    for (max_records, share_acquire_mode) in [(-1, 0), (1, 2), (1, -1)] {
        let request = ShareFetchRequest {
            max_records,
            share_acquire_mode,
            ..session_request("a", 0)
        };
        assert_eq!(session_error(&mut broker.client(), &request), ErrorCode::InvalidRequest);
    }
}

/// A fetch without partitions, which only opens, continues or closes a session.
fn session_request(member: &str, share_session_epoch: i32) -> ShareFetchRequest {
    ShareFetchRequest {
        group_id: Some("g".into()),
        member_id: Some(member.into()),
        share_session_epoch,
        ..Default::default()
    }
}

fn session_error(client: &mut Client, request: &ShareFetchRequest) -> ErrorCode {
    let answer: ShareFetchResponse = client.call(2, request).unwrap();
    ErrorCode::from_code(answer.error_code)
}

/// The value and the headers of the first dead letters in `dlq.g`.
fn dead_letters(client: &mut Client, count: usize) -> Vec<String> {
    let read = || {
        let mut letters = Vec::new();
        let data = client.fetch("dlq.g", 0, 0).unwrap();
        if let Some(Records::Bytes(bytes)) = &data.records {
            for batch in batches(bytes) {
                let read = batch.for_each_record(1 << 20, |record| {
                    let texts = record.headers().map(|(_, text)| String::from_utf8_lossy(text.unwrap()));
                    letters.push(format!(
                        "{} {}",
                        record.value.is_some(),
                        Vec::from_iter(texts).join(" ")
                    ));
                    true
                });
                read.unwrap();
            }
        }
        letters
    };
    wait_for(read, |letters| letters.len() >= count)
}

fn switch_dead_letters_on(client: &mut Client, port: u16) {
    let upgrade = "upgrade --feature metadata.version=31 --feature share.version=2";
    let ran = tool::run(&format!("features --bootstrap-server 127.0.0.1:{port} {upgrade}"));
    assert_eq!(ran.code, Some(0), "{ran:?}");
    for (key, value) in [
        ("share.delivery.count.limit", "2"),
        ("errors.deadletterqueue.topic.name", "dlq.g"),
    ] {
        assert_eq!(client.set_config(GROUP, "g", key, value).unwrap(), 0);
    }
}

#[test]
fn records_that_a_group_gives_up_are_copied_to_a_dead_letter_topic_that_is_created_for_them() {
    let folder = TestFolder::make();
    let start = Start::on(folder.path()).set("errors.deadletterqueue.auto.create.topics.enable", "true");
    let broker = start.start();
    let mut client = broker.client();
    switch_dead_letters_on(&mut client, broker.port);
    let copies = "errors.deadletterqueue.copy.record.enable";
    assert_eq!(client.set_config(GROUP, "g", copies, "true").unwrap(), 0);
    client.create_ready_topic("t", 1, &[]);
    // The second header is left over from an earlier dead letter, and must be replaced.
    let headers = [("trace", "abc"), ("__dlq.errors.topic", "stale")];
    let headers = headers.map(|(name, text)| (name.as_bytes(), Some(text.as_bytes())));
    let mut batch = BatchBuilder::new(BatchSpec::default());
    (0..4).for_each(|_| batch.push(ottla_system::date(), None, Some(b"job"), &headers));
    client.append("t", 0, batch.finish(Compression::of(Codec::None)));
    coordinator(&mut client);
    rewind(&mut client);
    let mut consumer = Consumer::new(broker.client(), "a");
    assert_eq!(consumer.fetch(), [(0, 3, 1)]);
    consumer.acknowledge(&[RELEASE, ACCEPT, REJECT, ACCEPT]);
    let rejected = "true abc t 0 2 g 1 Offset rejected by client.";
    assert_eq!(dead_letters(&mut client, 1), [rejected]);
    assert_eq!(consumer.fetch(), [(0, 0, 2)]);
    consumer.acknowledge(&[RELEASE]);
    let exhausted = "true abc t 0 0 g 2 Offset delivery count exceeded the threshold.";
    assert_eq!(dead_letters(&mut client, 2), [rejected, exhausted]);
}

#[test]
fn a_dead_letter_that_could_not_be_written_before_a_kill_is_written_after_it() {
    let one = [
        "offsets.topic.replication.factor",
        "share.coordinator.state.topic.replication.factor",
        "share.coordinator.state.topic.num.partitions",
    ];
    let mut cluster = Cluster::start(&one.map(|key| (key, "1")));
    switch_dead_letters_on(&mut cluster.client(1), cluster.broker(1).port);
    for (topic, broker) in [("__share_group_state", 1), ("t", 1), ("dlq.g", 2)] {
        cluster.create_topic(topic, &[broker]);
    }
    let allows = "errors.deadletterqueue.group.enable";
    assert_eq!(cluster.client(1).set_topic_config("dlq.g", allows, "true").unwrap(), 0);
    fill(&mut cluster.client(1));
    rewind(&mut cluster.client(coordinator(&mut cluster.client(1))));
    cluster.take(2).stop();
    let mut consumer = Consumer::new(cluster.client(1), "a");
    assert_eq!(consumer.fetch(), [(0, 3, 1)]);
    consumer.acknowledge(&[REJECT]);
    cluster.take(1).kill();

    [1, 2].into_iter().for_each(|node| cluster.start_broker(node));
    let mut client = cluster.client(1);
    client.await_leaders().unwrap();
    let mut consumer = Consumer::new(client, "b");
    assert_eq!(consumer.fetch(), [(1, 3, 1)]);
    let letters = dead_letters(&mut cluster.client(2), 1);
    assert_eq!(letters, ["false t 0 0 g 1 Offset rejected by client."]);
}

#[test]
fn partitions_take_turns_although_every_second_request_is_an_acknowledgement() {
    expect_partitions_to_take_turns(|client, fetch| {
        let acknowledge = ShareAcknowledgeRequest {
            group_id: fetch.group_id,
            member_id: fetch.member_id,
            share_session_epoch: fetch.share_session_epoch + 1,
            ..Default::default()
        };
        let _: ShareAcknowledgeResponse = client.call(2, &acknowledge).unwrap();
    });
}

#[test]
fn partitions_take_turns_although_every_second_fetch_asks_for_no_records() {
    expect_partitions_to_take_turns(|client, mut fetch| {
        fetch.share_session_epoch += 1;
        (fetch.max_records, fetch.max_wait_ms) = (0, 0);
        let _: ShareFetchResponse = client.call(2, &fetch).unwrap();
    });
}

/// Fetches single records from two partitions. `in_between` gets each fetch, and sends the session's next request.
fn expect_partitions_to_take_turns(in_between: impl Fn(&mut Client, ShareFetchRequest)) {
    let folder = TestFolder::make();
    let broker = Start::on(folder.path())
        .set("share.coordinator.state.topic.num.partitions", "1")
        .start();
    let mut client = broker.client();
    client.create_ready_topic("t", 2, &[]);
    coordinator(&mut client);
    for index in 0..2 {
        client.produce("t", index, plain_batch("job", 500, 5)).unwrap();
        rewind_partition(&mut client, index);
    }
    let Consumer {
        mut client, topic_id, ..
    } = Consumer::new(client, "a");
    let partitions = [0, 1].map(|partition_index| FetchPartition {
        partition_index,
        ..Default::default()
    });
    let mut served = [0; 2];
    for round in 0..400 {
        let fetch = ShareFetchRequest {
            group_id: Some("g".into()),
            member_id: Some("a".into()),
            share_session_epoch: 2 * round,
            max_wait_ms: 20_000,
            max_records: 1,
            batch_size: 1,
            share_acquire_mode: 1,
            topics: vec![FetchTopic {
                topic_id,
                partitions: partitions.to_vec(),
            }],
            ..Default::default()
        };
        let answer: ShareFetchResponse = client.call(2, &fetch).unwrap();
        for partition in &answer.responses[0].partitions {
            served[partition.partition_index as usize] += partition.acquired_records.len();
        }
        in_between(&mut client, fetch);
    }
    assert!(served.iter().all(|count| *count > 50), "{served:?}");
}

#[test]
fn a_partition_that_is_idle_in_a_share_session_delivers_released_and_new_records() {
    let folder = TestFolder::make();
    let broker = Start::on(folder.path()).start();
    let connect = || broker.client();
    let mut client = connect();
    client.create_ready_topic("t", 1, &[]);
    coordinator(&mut client);
    rewind(&mut client);
    let mut produce = || client.produce("t", 0, plain_batch("one", 1, 10));
    produce().unwrap();
    let (mut first, mut second) = (Consumer::new(connect(), "a"), Consumer::new(connect(), "b"));
    assert_eq!(first.fetch(), [(0, 0, 1)]);
    second.max_wait_ms = 0;
    assert_eq!(second.fetch(), []);
    // These requests name no partition, so only a wake-up makes it due.
    let mut fetch = |max_wait_ms| {
        let request = ShareFetchRequest {
            group_id: Some("g".into()),
            member_id: Some("b".into()),
            share_session_epoch: second.epoch,
            max_wait_ms,
            max_records: 500,
            batch_size: 500,
            ..Default::default()
        };
        second.epoch += 1;
        let answer: ShareFetchResponse = second.client.call(2, &request).unwrap();
        Some(answer.responses.first()?.partitions[0].acquired_records[0].first_offset)
    };
    assert_eq!(fetch(50), None);
    first.acknowledge(&[RELEASE]);
    assert_eq!((fetch(20_000), fetch(0)), (Some(0), None));
    produce().unwrap();
    assert_eq!(fetch(20_000), Some(1));
}
