//! Acknowledged records and offsets must survive a leader crash, and nothing may be acknowledged with too few in-sync
//! replicas.

use crate::support::client::{Client, delete_request};
use crate::support::cluster::{Cluster, DIRS, LONG_TIMEOUTS, led_by, reassign};
use crate::support::groups::{join_request, try_commit};
use crate::support::log::plain_batch;
use crate::support::roles::CLUSTER;
use crate::support::transactional::until_ready;
use crate::support::waiting::{TIMEOUT, wait_for_value};
use crate::support::{roles, tool};
use ottla_messages::delete_records_response::DeleteRecordsResponse;
use ottla_messages::describe_groups_request::DescribeGroupsRequest;
use ottla_messages::describe_groups_response::DescribeGroupsResponse;
use ottla_messages::join_group_response::JoinGroupResponse;
use ottla_messages::metadata_response::MetadataResponse;
use ottla_messages::offset_fetch_request as offsets;
use ottla_messages::offset_fetch_request::OffsetFetchRequest;
use ottla_messages::offset_fetch_response::OffsetFetchResponse;
use std::io::{BufRead, BufReader};
use std::process::Stdio;

const LATEST: i64 = -1;
const EARLIEST: i64 = -2;

const TIMED_OUT: i16 = 7;
const COORDINATOR_NOT_AVAILABLE: i16 = 15;
const NOT_ENOUGH_REPLICAS: i16 = 19;
const OFFSET_NOT_AVAILABLE: i16 = 78;

const SHORT_SESSION: [(&str, &str); 2] = [
    ("broker.session.timeout.ms", "1000"),
    ("broker.heartbeat.interval.ms", "100"),
];

fn write(client: &mut Client, topic: &str, records: usize) -> (i16, i64) {
    let answer = client.produce(topic, 0, plain_batch("r", records, 100));
    let answer = answer.unwrap();
    (answer.error_code, answer.base_offset)
}

/// Whether there are partitions and each has this number of in-sync replicas.
fn in_sync(count: usize) -> impl Fn(&MetadataResponse) -> bool {
    move |metadata| {
        let mut partitions = metadata.topics.iter().flat_map(|topic| &topic.partitions).peekable();
        partitions.peek().is_some() && partitions.all(|partition| partition.isr_nodes.len() == count)
    }
}

/// Returns the error code and the low watermark.
fn delete_records(client: &mut Client, before: i64, timeout_ms: i32) -> (i16, i64) {
    let request = delete_request("t", 0, before, timeout_ms);
    let answer: DeleteRecordsResponse = client.call(2, &request).unwrap();
    let partition = &answer.topics[0].partitions[0];
    (partition.error_code, partition.low_watermark)
}

#[test]
fn delete_records_answers_once_all_replicas_have_deleted_them() {
    let mut cluster = Cluster::start(&[]);
    let mut client = cluster.create_first_topic("t", &[1, 2]);
    assert_eq!(write(&mut client, "t", 20), (0, 0));
    cluster.broker(2).suspended(|| {
        assert_eq!(delete_records(&mut client, 15, 100), (TIMED_OUT, 0));
    });
    assert_eq!(delete_records(&mut client, 15, 60_000), (0, 15));
    cluster.take(1).stop();
    let mut client = cluster.client(2);
    client.metadata_when(led_by(2)).unwrap();
    assert_eq!(client.offset_for("t", 0, EARLIEST).unwrap(), (0, 15));
}

#[test]
fn the_tool_that_deletes_records_waits_for_the_next_leader() {
    let mut cluster = Cluster::start(&SHORT_SESSION);
    let mut client = cluster.create_first_topic("t", &[1, 2]);
    assert_eq!(write(&mut client, "t", 20), (0, 0));
    let wanted = cluster.home(1).join("offsets.json");
    let text = r#"{"partitions": [{"topic": "t", "partition": 0, "offset": 15}], "version": 1}"#;
    std::fs::write(&wanted, text).unwrap();
    cluster.take(1).kill();
    let line = format!("delete-records --offset-json-file {}", wanted.display());
    let said = tool::ask(cluster.broker(2).port, &line);
    assert!(said.contains("partition: t-0\tlow_watermark: 15"), "{said}");
}

#[test]
fn the_console_consumer_reads_the_records_that_replace_truncated_ones() {
    let mut cluster = Cluster::start(&[("unclean.leader.election.enable", "true")]);
    cluster.create_topic("t", &[1, 2]);
    let port = cluster.broker(3).port;
    let produce = |lines| tool::feed(port, "console-producer --topic t", lines);
    let consume = "console-consumer --topic t --timeout-ms 60000";
    let in_group = |count| {
        tool::ask(
            port,
            &format!("{consume} --group g --from-beginning --max-messages {count}"),
        )
    };
    produce("kept\n");
    assert_eq!(in_group(1), "kept\n");
    cluster.take(2).stop();
    produce("lost\n");
    assert_eq!(in_group(1), "lost\n");
    let line = format!("{consume} --partition 0 --offset 1 --max-messages 2 --bootstrap-server 127.0.0.1:{port}");
    let mut running = tool::command(&line).stdout(Stdio::piped()).spawn().unwrap();
    let mut printed = BufReader::new(running.stdout.take().unwrap()).lines();
    assert_eq!(printed.next().unwrap().unwrap(), "lost");

    cluster.take(1).stop();
    cluster.start_broker(2);
    produce("first\nsecond\n");
    assert_eq!(printed.next().unwrap().unwrap(), "first");
    assert!(running.wait().unwrap().success());
    assert_eq!(in_group(1), "first\n");
}

#[test]
fn the_latest_offset_does_not_go_back_after_a_leader_change() {
    let mut cluster = Cluster::start(&SHORT_SESSION);
    let mut client = cluster.create_first_topic("t", &[1, 2, 3]);
    assert_eq!(write(&mut client, "t", 20), (0, 0));
    // The new leader does not know yet that all replicas have the records, and the third replica cannot tell it.
    cluster.take(1).kill();
    let mut client = cluster.client(2);
    cluster.broker(3).suspended(|| {
        client.metadata_when(led_by(2)).unwrap();
        let told = client.offset_for("t", 0, LATEST).unwrap();
        assert!(matches!(told, (OFFSET_NOT_AVAILABLE, _) | (0, 20)), "{told:?}");
    });
    wait_for_value(|| client.offset_for("t", 0, LATEST).unwrap(), (0, 20));
}

/// Sends JoinGroup for another group.
fn join(client: &mut Client) -> i16 {
    let answer: JoinGroupResponse = client.call(3, &join_request("h", 10_000)).unwrap();
    answer.error_code
}

/// Returns the error code of the group and its committed offset.
fn committed(client: &mut Client) -> (i16, Option<i64>) {
    let request = OffsetFetchRequest {
        groups: vec![offsets::OffsetFetchRequestGroup {
            group_id: "g".into(),
            topics: None,
            ..Default::default()
        }],
        ..Default::default()
    };
    let answer: OffsetFetchResponse = client.call(8, &request).unwrap();
    let group = &answer.groups[0];
    let partition = group.topics.first().and_then(|topic| topic.partitions.first());
    (group.error_code, partition.map(|partition| partition.committed_offset))
}

#[test]
fn below_min_insync_replicas_writes_are_refused_but_reads_work() {
    let mut cluster = Cluster::start(&SHORT_SESSION);
    let mut client = cluster.client(1);
    for topic in ["t", "__consumer_offsets"] {
        cluster.create_topic(topic, &[1, 2]);
        client.metadata_when(led_by(1)).unwrap();
        let set = client.set_topic_config(topic, "min.insync.replicas", "2");
        assert_eq!(set.unwrap(), 0);
    }
    client.metadata_when(in_sync(2)).unwrap();
    wait_for_value(|| try_commit(&mut client, 7), 0);
    assert_eq!(write(&mut client, "t", 1), (0, 0));
    cluster.take(2).kill();
    client.metadata_when(in_sync(1)).unwrap();
    for _ in 0..10 {
        assert_eq!(write(&mut client, "t", 1), (NOT_ENOUGH_REPLICAS, -1));
        assert_eq!(try_commit(&mut client, 8), COORDINATOR_NOT_AVAILABLE);
        assert_eq!(join(&mut client), COORDINATOR_NOT_AVAILABLE);
        assert_eq!(committed(&mut client), (0, Some(7)));
    }
    cluster.start_broker(2);
    client.metadata_when(in_sync(2)).unwrap();
    assert_eq!(write(&mut client, "t", 1), (0, 1));
    assert_eq!(try_commit(&mut client, 8), 0);
    assert_eq!(committed(&mut client), (0, Some(8)));
}

#[test]
fn a_rebalance_goes_on_if_its_coordinator_stays_the_leader_in_a_new_epoch() {
    let cluster = Cluster::start(&[("group.initial.rebalance.delay.ms", "0")]);
    cluster.create_topic("__consumer_offsets", &[1, 2, 3]);
    cluster.create_topic("t", &[1, 2]);
    let mut client = cluster.client(1);
    assert_eq!(until_ready(|| (join(&mut client), ())).0, 0);
    reassign(&mut client, "__consumer_offsets", &[1, 2]);
    client.metadata_when(in_sync(2)).unwrap();
    assert_eq!(until_ready(|| (try_commit(&mut client, 7), ())).0, 0);
    let request = DescribeGroupsRequest {
        groups: vec!["h".into()],
        ..Default::default()
    };
    let answer: DescribeGroupsResponse = client.call(5, &request).unwrap();
    assert_eq!(answer.groups[0].group_state, "CompletingRebalance");
}

#[test]
fn a_broker_with_a_new_disk_copies_everything_again() {
    let mut cluster = Cluster::start(&[]);
    cluster.create_topic("t", &[1, 2]);
    let mut client = cluster.client(1);
    client.metadata_when(in_sync(2)).unwrap();
    assert_eq!(write(&mut client, "t", 20), (0, 0));
    cluster.take(2).stop();
    let home = cluster.home(2);
    DIRS.iter()
        .for_each(|dir| std::fs::remove_dir_all(home.join(dir)).unwrap());
    roles::format(&home, 2, CLUSTER, &DIRS);
    cluster.start_broker(2);
    cluster.until_same(1, 2, "t");
    client.metadata_when(in_sync(2)).unwrap();
}

/// Makes broker 1 lose one of its log dirs and waits until it exits. Returns whether it stopped cleanly, and its log.
fn stops_without(dir: &str, hears: bool) -> (bool, String) {
    let mut cluster = Cluster::start(&[
        ("log.dir.failure.timeout.ms", "1000"),
        ("replica.high.watermark.checkpoint.interval.ms", "100"),
    ]);
    // One partition in each log dir.
    ["t", "u"].iter().for_each(|topic| cluster.create_topic(topic, &[1]));
    let broker = cluster.take(1);
    let home = cluster.home(1);
    let lose = || {
        std::fs::rename(home.join(dir), home.join("lost")).unwrap();
        std::fs::write(home.join(dir), "").unwrap();
        broker.ended(TIMEOUT)
    };
    if hears {
        lose()
    } else {
        cluster.controller.suspended(lose)
    }
}

#[test]
fn a_broker_that_cannot_tell_its_controller_of_a_failed_disk_stops() {
    let (in_order, said) = stops_without(DIRS[1], false);
    assert!(
        in_order && said.contains("no controller could be notified in time"),
        "{said}"
    );
}

#[test]
fn a_broker_stops_if_the_disk_with_its_metadata_log_fails() {
    let (in_order, said) = stops_without(DIRS[0], true);
    assert!(!in_order && said.contains("metadata"), "{said}");
    assert!(!said.contains("it goes on"), "{said}");
}

#[test]
fn a_follower_on_a_failed_disk_stays_out_of_the_isr_of_a_quiet_partition() {
    let mut cluster = Cluster::start(&[
        ("replica.high.watermark.checkpoint.interval.ms", "100"),
        ("replica.fetch.wait.max.ms", "20"),
        LONG_TIMEOUTS[0],
    ]);
    // One partition in each log dir of broker 3. Only the second dir can fail without ending the broker.
    let topics = ["t", "u"];
    for topic in topics {
        cluster.create_topic(topic, &[1, 2, 3]);
        assert_eq!(write(&mut cluster.client(1), topic, 1).0, 0);
    }
    let home = cluster.home(3);
    let mut client = cluster.client(1);
    let failing = home.join(DIRS[1]);
    let topic = topics
        .into_iter()
        .find(|topic| cluster.dirs(3, topic)[0] == failing)
        .unwrap();
    std::fs::rename(&failing, home.join("lost")).unwrap();
    std::fs::write(&failing, "").unwrap();
    let has_isr = |isr: &'static [i32]| {
        move |metadata: &MetadataResponse| {
            let mut all = metadata
                .topics
                .iter()
                .filter(|known| known.name.as_deref() == Some(topic));
            all.any(|known| known.partitions[0].offline_replicas.contains(&3) && known.partitions[0].isr_nodes == isr)
        }
    };
    client.metadata_when(has_isr(&[1, 2])).unwrap();
    // Broker 3 fetches many times while broker 2 stops and starts.
    assert!(cluster.take(2).stop().0);
    client.metadata_when(has_isr(&[1])).unwrap();
    cluster.start_broker(2);
    client.metadata_when(has_isr(&[1, 2])).unwrap();
}
