//! Bugs that Kafka has fixed in its tools since 4.3.1. The comparisons in `compat/tools` cannot check these.

use crate::streams_groups::{has_tasks, join, repeat};
use crate::support::groups::{coordinator, join_request};
use crate::support::log::plain_batch;
use crate::support::tool::{self, Ran};
use crate::support::waiting::wait_for;
use crate::support::{Broker, Start, TestFolder};
use ottla_messages::join_group_response::JoinGroupResponse;
use ottla_messages::streams_group_heartbeat_request::StreamsGroupHeartbeatRequest;
use ottla_messages::sync_group_request::{SyncGroupRequest, SyncGroupRequestAssignment};
use ottla_messages::sync_group_response::SyncGroupResponse;

/// Starts a broker whose topic `t` has two partitions, with three records in the first one.
fn broker(folder: &TestFolder) -> Broker {
    let broker = Start::on(folder.path())
        .set("offsets.topic.num.partitions", "1")
        .set("group.initial.rebalance.delay.ms", "0")
        .set("group.streams.initial.rebalance.delay.ms", "0")
        .start();
    let mut client = broker.client();
    client.create_ready_topic("t", 2, &[]);
    client.append("t", 0, plain_batch("record", 3, 20));
    broker
}

/// Creates the streams group `g`, which reads `t`, has no members, and has committed offset 1 for partition 0 only.
fn stop_application(broker: &Broker) {
    let commit = "consumer-groups --reset-offsets --group g --topic t:0 --to-offset 1 --execute";
    tool::ask(broker.port, commit);
    let mut client = broker.client();
    coordinator(&mut client);
    let member_id = repeat(&mut client, &join(Vec::new()), has_tasks).member_id;
    let leave = StreamsGroupHeartbeatRequest {
        group_id: "g".into(),
        member_id,
        member_epoch: -1,
        ..Default::default()
    };
    repeat(&mut client, &leave, |response| response.error_code == 0);
}

/// Runs a tool under Kafka's name.
fn run(broker: &Broker, line: &str) -> Ran {
    tool::run(&format!("kafka-{line} --bootstrap-server 127.0.0.1:{}", broker.port))
}

/// The rows of a table below its titles, with one blank between the columns.
fn rows(table: &str) -> Vec<String> {
    let lines = table.lines().skip_while(|line| !line.starts_with("GROUP")).skip(1);
    let rows = lines.map(|line| line.split_whitespace().collect::<Vec<_>>().join(" "));
    let mut rows: Vec<String> = rows.filter(|row| !row.is_empty()).collect();
    rows.sort();
    rows
}

#[test]
fn a_consumer_group_is_described_although_a_member_is_assigned_a_deleted_topic() {
    let folder = TestFolder::make();
    let broker = broker(&folder);
    let mut client = broker.client();
    coordinator(&mut client);
    let joined: JoinGroupResponse = wait_for(
        || client.call(3, &join_request("g", 300_000)).unwrap(),
        |joined: &JoinGroupResponse| joined.error_code == 0,
    );
    // Version 0 of a consumer's assignment, with partition 0 of the topics `gone` and `t`.
    let assignment = b"\0\0\0\0\0\x02\0\x04gone\0\0\0\x01\0\0\0\0\0\x01t\0\0\0\x01\0\0\0\0\0\0\0\0";
    let sync = SyncGroupRequest {
        group_id: "g".into(),
        generation_id: joined.generation_id,
        member_id: joined.member_id.clone(),
        assignments: vec![SyncGroupRequestAssignment {
            member_id: joined.member_id,
            assignment: assignment.to_vec().into(),
        }],
        ..Default::default()
    };
    assert_eq!(client.call::<_, SyncGroupResponse>(3, &sync).unwrap().error_code, 0);
    let table = tool::ask(broker.port, "consumer-groups --describe --group g");
    let [gone, kept] = &rows(&table)[..] else {
        panic!("{table}")
    };
    assert!(
        gone.starts_with("g gone 0 - - - ") && kept.starts_with("g t 0 - 3 - "),
        "{table}"
    );
}

#[test]
fn the_min_isr_filters_cap_the_minimum_at_the_number_of_replicas() {
    let folder = TestFolder::make();
    let broker = broker(&folder);
    broker
        .client()
        .create_ready_topic("few", 1, &[("min.insync.replicas", "2")]);
    let listed = |filter| {
        tool::ask(
            broker.port,
            &format!("topics --describe --topic few --{filter}-min-isr-partitions"),
        )
    };
    assert_eq!(listed("under"), "");
    assert!(listed("at").contains("Topic: few"));
}

#[test]
fn a_topic_can_be_created_with_an_empty_config_value() {
    let folder = TestFolder::make();
    let broker = broker(&folder);
    tool::ask(broker.port, "topics --create --topic kept --config cleanup.policy=");
    assert!(tool::ask(broker.port, "configs --describe --topic kept").contains("cleanup.policy= "));
}

#[test]
fn delete_records_fails_if_any_partition_fails() {
    let folder = TestFolder::make();
    let broker = broker(&folder);
    let files = TestFolder::make();
    let file = files.path().join("offsets.json");
    let entry = |partition| format!(r#"{{"topic": "t", "partition": {partition}, "offset": 2}}"#);
    std::fs::write(&file, format!(r#"{{"partitions": [{}, {}]}}"#, entry(0), entry(1))).unwrap();
    let ran = run(
        &broker,
        &format!("delete-records --offset-json-file {}", file.display()),
    );
    assert!(ran.output.contains("t-0\tlow_watermark: 2"), "{ran:?}");
    let failure = "Failed to delete records for partitions [t-1]";
    assert_eq!((ran.code, ran.errors.trim()), (Some(1), failure));
}

#[test]
fn the_offsets_of_a_stopped_streams_application_are_described() {
    let folder = TestFolder::make();
    let broker = broker(&folder);
    stop_application(&broker);
    let ran = run(&broker, "streams-groups --describe --group g");
    assert_eq!(rows(&ran.output), ["g t 0 2"]);
    assert_eq!(ran.errors.trim(), "Streams group 'g' has no active members.");
}

#[test]
fn a_streams_reset_selects_partitions_by_the_topology_and_fails_without_a_plan() {
    let folder = TestFolder::make();
    let broker = broker(&folder);
    stop_application(&broker);
    broker.client().create_ready_topic("other", 1, &[]);
    tool::ask(
        broker.port,
        "consumer-groups --reset-offsets --group plain --topic t --to-earliest --execute",
    );
    let cases: [(&str, i32, &[&str], &str); 10] = [
        ("g --input-topic t --to-latest", 0, &["g t 0 3", "g t 1 0"], ""),
        ("g --all-input-topics --to-latest", 0, &["g t 0 3", "g t 1 0"], ""),
        (
            "g --input-topic t --shift-by 1",
            0,
            &["g t 0 2"],
            "Skipping partition t-1",
        ),
        ("g --all-input-topics --to-current", 0, &["g t 0 1"], ""),
        ("g --input-topic other --to-latest", 1, &[], "not part of the group"),
        ("new --input-topic t:0 --to-latest", 0, &["new t 0 3"], ""),
        (
            "new --input-topic t:0 --to-current",
            1,
            &[],
            "no current committed offset",
        ),
        ("new --all-input-topics --to-latest", 1, &[], "before its first start"),
        ("plain --input-topic t --to-latest", 1, &[], "is not a streams group"),
        (
            "g --group plain --input-topic t:0 --to-latest",
            1,
            &["g t 0 3"],
            "is not a streams group",
        ),
    ];
    for (options, code, planned, message) in cases {
        let ran = run(
            &broker,
            &format!("streams-groups --reset-offsets --dry-run --group {options}"),
        );
        assert_eq!(ran.code, Some(code), "{options}: {ran:?}");
        assert_eq!(rows(&ran.output), planned, "{options}");
        assert!(
            ran.output.contains(message) || ran.errors.contains(message),
            "{options}: {ran:?}"
        );
    }
}

#[test]
fn consumer_groups_does_not_reset_the_offsets_of_a_streams_group() {
    let folder = TestFolder::make();
    let broker = broker(&folder);
    stop_application(&broker);
    let ran = run(
        &broker,
        "consumer-groups --reset-offsets --group g --topic t:0 --to-latest --execute",
    );
    assert!(ran.output.contains("Group 'g' is a streams group."), "{ran:?}");
    assert_eq!(ran.code, Some(1));
    let current = "streams-groups --reset-offsets --dry-run --group g --input-topic t:0 --to-current";
    assert_eq!(rows(&tool::ask(broker.port, current)), ["g t 0 1"]);
}

#[test]
fn the_formatters_of_internal_topics_print_one_record_per_line() {
    let folder = TestFolder::make();
    let broker = broker(&folder);
    tool::ask(
        broker.port,
        "consumer-groups --reset-offsets --group g --topic t --to-earliest --execute",
    );
    let consume = "console-consumer --topic __consumer_offsets --partition 0 --offset earliest --max-messages 2 \
                   --formatter org.apache.kafka.tools.consumer.OffsetsMessageFormatter";
    assert_eq!(tool::ask(broker.port, consume).lines().count(), 2);
}
