//! Tests our own consumer.

use crate::support::cluster::{Cluster, reassign};
use crate::support::waiting::{TIMEOUT, wait_for};
use crate::support::{Broker, Start, TestFolder, tool};
use ottla_client::client::consumer::Consumer;
use ottla_client::client::consumer::settings::ConsumerSettings;
use ottla_messages::metadata_response::MetadataResponseTopic;
use ottla_system::Instant;
use tokio::task::spawn_blocking;

fn broker(folder: &TestFolder) -> Broker {
    let start = Start::on(folder.path()).set("offsets.topic.num.partitions", "1");
    start.set("group.initial.rebalance.delay.ms", "0").start()
}

/// A member of the group `g` that reads this topic from its beginning.
fn member(broker: &Broker, topic: &str) -> Consumer {
    let given = [
        ("group.id", "g"),
        ("auto.offset.reset", "earliest"),
        ("metadata.max.age.ms", "100"),
        ("heartbeat.interval.ms", "100"),
        ("max.poll.records", "3"),
        ("auto.commit.interval.ms", "100"),
        ("allow.auto.create.topics", "false"),
    ];
    let given = given.into_iter().map(|(key, value)| (key.to_owned(), value.to_owned()));
    let settings = ConsumerSettings::new(&format!("127.0.0.1:{}", broker.port), &given.collect());
    let mut consumer = Consumer::new(settings.unwrap());
    consumer.subscribe(&[topic]).unwrap();
    consumer
}

/// The partitions and offsets of the records of one poll.
async fn poll(consumer: &mut Consumer) -> Vec<(i32, i64)> {
    let mut found = Vec::new();
    let polled = consumer
        .poll(Instant::now() + TIMEOUT, &mut |arrived| {
            found.push((arrived.partition, arrived.record.offset));
            true
        })
        .await;
    polled.unwrap();
    found
}

/// Waits until the description of the group `g` has these columns next to each other.
#[track_caller]
fn until_group_shows(port: u16, option: &str, columns: &[&str]) {
    let describe = || tool::ask(port, &format!("consumer-groups --describe --group g {option}"));
    wait_for(describe, |shown| {
        let words = Vec::from_iter(shown.split_whitespace());
        words.windows(columns.len()).any(|found| found == columns)
    });
}

/// Polls until this offset is committed for the topic `t`. No records may arrive meanwhile.
async fn poll_until_committed(consumer: &mut Consumer, port: u16, offset: &'static str) {
    tokio::select! {
        shown = spawn_blocking(move || until_group_shows(port, "--offsets", &["t", "0", offset])) => shown.unwrap(),
        read = poll(consumer) => panic!("nothing was committed: {read:?}"),
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_poll_ends_after_max_poll_records() {
    let folder = TestFolder::make();
    let broker = broker(&folder);
    tool::feed(broker.port, "console-producer --topic t", "a\nb\nc\nd\n");
    let mut consumer = member(&broker, "t");
    assert_eq!(poll(&mut consumer).await, [(0, 0), (0, 1), (0, 2)]);
    assert_eq!(poll(&mut consumer).await, [(0, 3)]);
}

#[tokio::test(flavor = "multi_thread")]
async fn the_group_leader_notices_new_partitions_of_another_members_topic() {
    let folder = TestFolder::make();
    let broker = broker(&folder);
    for topic in ["own", "other"] {
        tool::feed(broker.port, &format!("console-producer --topic {topic}"), "a\n");
    }
    let (mut leader, mut other) = (member(&broker, "own"), member(&broker, "other"));
    assert_eq!(poll(&mut leader).await, [(0, 0)]);
    let reading = async {
        assert_eq!(poll(&mut other).await, [(0, 0)]);
        tool::ask(broker.port, "topics --alter --topic other --partitions 2");
        let in_new_partition = "console-producer --topic other --reader-property parse.key=true";
        tool::feed(broker.port, in_new_partition, "d\tb\n");
        poll(&mut other).await
    };
    tokio::select! {
        read = reading => assert_eq!(read, [(1, 0)]),
        read = poll(&mut leader) => panic!("the new partition was not assigned: {read:?}"),
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn the_group_leader_notices_when_another_members_topic_is_created() {
    let folder = TestFolder::make();
    let broker = broker(&folder);
    tool::feed(broker.port, "console-producer --topic own", "a\n");
    let (mut leader, mut other) = (member(&broker, "own"), member(&broker, "other"));
    assert_eq!(poll(&mut leader).await, [(0, 0)]);
    let port = broker.port;
    let creating = spawn_blocking(move || {
        until_group_shows(port, "--state", &["Stable", "2"]);
        tool::feed(port, "console-producer --topic other", "a\n");
    });
    tokio::select! {
        read = poll(&mut other) => assert_eq!(read, [(0, 0)]),
        read = poll(&mut leader) => panic!("the new topic was not assigned: {read:?}"),
    }
    creating.await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_consumer_commits_while_it_waits_for_records() {
    let folder = TestFolder::make();
    let broker = broker(&folder);
    let port = broker.port;
    tool::feed(port, "console-producer --topic t", "a\n");
    let mut consumer = member(&broker, "t");
    // The second commit shows that the first one has ended.
    for committed in ["1", "2"] {
        assert_eq!(poll(&mut consumer).await.len(), 1);
        poll_until_committed(&mut consumer, port, committed).await;
        tool::feed(port, "console-producer --topic t", "b\n");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_commit_goes_to_the_coordinator_that_the_heartbeats_have_found() {
    let cluster = Cluster::start(&[("group.initial.rebalance.delay.ms", "0")]);
    cluster.create_topic("__consumer_offsets", &[1]);
    cluster.create_topic("t", &[3]);
    let port = cluster.broker(3).port;
    tool::feed(port, "console-producer --topic t", "a\n");
    let mut consumer = member(cluster.broker(3), "t");
    assert_eq!(poll(&mut consumer).await, [(0, 0)]);

    reassign(&mut cluster.client(3), "__consumer_offsets", &[2]);
    let has_moved = |topic: &MetadataResponseTopic| topic.partitions.iter().all(|partition| partition.leader_id != 1);
    cluster
        .client(1)
        .metadata_when(|metadata| metadata.topics.iter().all(has_moved))
        .unwrap();
    tool::feed(port, "console-producer --topic t", "b\n");
    assert_eq!(poll(&mut consumer).await, [(0, 1)]);
    poll_until_committed(&mut consumer, port, "2").await;
    consumer.commit().await.unwrap();
}
