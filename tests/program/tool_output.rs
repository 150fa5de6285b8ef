//! Output that Kafka's tools do not have: `--output json`, and progress on a terminal.

use crate::support::cluster::Cluster;
use crate::support::log::plain_batch;
use crate::support::terminal::Terminal;
use crate::support::{Broker, Start, TestFolder, tool};
use serde_json::{Value, json};
use std::io::{BufRead, BufReader, Read};
use std::process::Stdio;

/// Starts a broker with three records in the topic `t`, of which the group `g` has read one.
fn broker(folder: &TestFolder) -> Broker {
    let broker = Start::on(folder.path())
        .set("offsets.topic.num.partitions", "1")
        .start();
    tool::ask(broker.port, "topics --create --topic t --config retention.ms=-1");
    tool::feed(broker.port, "console-producer --topic t", "a\nb\nc\n");
    tool::ask(
        broker.port,
        "consumer-groups --reset-offsets --group g --topic t --to-offset 1 --execute",
    );
    broker
}

#[track_caller]
fn json_of(broker: &Broker, line: &str) -> Value {
    let output = tool::ask(broker.port, &format!("{line} --output json"));
    serde_json::from_str(&output).unwrap_or_else(|error| panic!("{line}: {error}: {output}"))
}

#[test]
fn topics_and_offsets_are_printed_as_json() {
    let folder = TestFolder::make();
    let broker = broker(&folder);
    assert_eq!(json_of(&broker, "topics --list --exclude-internal"), json!(["t"]));
    assert_eq!(
        json_of(&broker, "topics --describe --under-replicated-partitions"),
        json!([])
    );
    let topic = &json_of(&broker, "topics --describe --topic t")[0];
    assert_eq!((&topic["topic"], &topic["replicationFactor"]), (&json!("t"), &json!(1)));
    assert_eq!(topic["configs"]["retention.ms"], "-1");
    let partition = json!({"partition": 0, "leader": 1, "replicas": [1], "isr": [1], "addingReplicas": [],
        "removingReplicas": [], "elr": [], "lastKnownElr": []});
    assert_eq!(topic["partitions"], json!([partition]));
    let offsets = json!([{"topic": "t", "partition": 0, "offset": 3}]);
    assert_eq!(json_of(&broker, "get-offsets --topic t"), offsets);
}

#[test]
fn groups_are_printed_as_json() {
    let folder = TestFolder::make();
    let broker = broker(&folder);
    let listed = json!([{"group": "g", "type": "Classic", "state": "Empty"}]);
    assert_eq!(json_of(&broker, "consumer-groups --list"), listed);
    let offset = json!({"topic": "t", "partition": 0, "currentOffset": 1, "leaderEpoch": null, "logEndOffset": 3,
        "lag": 2, "consumerId": null});
    assert_eq!(
        json_of(&broker, "consumer-groups --describe --group g")[0]["offsets"],
        json!([offset])
    );
    // No record is that new, which causes a warning. It must not end up in the JSON.
    let reset = "consumer-groups --reset-offsets --group g --topic t --to-datetime 2999-01-01T00:00:00.000 --dry-run";
    let new_offsets = json!([{"group": "g", "topic": "t", "partition": 0, "newOffset": 3}]);
    assert_eq!(json_of(&broker, reset), new_offsets);

    let server = format!("--bootstrap-server 127.0.0.1:{}", broker.port);
    let mut consumer = tool::command(&format!(
        "console-consumer --topic t --group g --timeout-ms 60000 {server}"
    ));
    let mut consumer = consumer.stdout(Stdio::piped()).stderr(Stdio::null()).spawn().unwrap();
    let mut records = BufReader::new(consumer.stdout.take().unwrap());
    records.read_line(&mut String::new()).unwrap();
    let group = json_of(&broker, "consumer-groups --describe --group g")[0].clone();
    let refused = tool::run(&format!("{reset} --output json {server}"));
    consumer.kill().unwrap();
    consumer.wait().unwrap();
    assert_eq!(
        group["members"][0]["assignment"],
        json!([{"topic": "t", "partition": 0}])
    );
    assert_eq!(group["members"][0]["consumerId"], group["offsets"][0]["consumerId"]);
    assert_eq!((refused.code, refused.output.trim()), (Some(1), "[]"), "{refused:?}");
    assert!(refused.errors.contains("inactive"), "{refused:?}");
}

#[test]
fn configs_quotas_and_credentials_are_printed_as_json() {
    let folder = TestFolder::make();
    let broker = broker(&folder);
    let topic = &json_of(&broker, "configs --describe --topic t")[0];
    assert_eq!(topic["entity"], json!({"topic": "t"}));
    let config = ["name", "value", "source"].map(|field| &topic["configs"][0][field]);
    assert_eq!(config, ["retention.ms", "-1", "DYNAMIC_TOPIC_CONFIG"]);
    for change in [
        "--user alice --add-config producer_byte_rate=1024",
        "--user alice --add-config SCRAM-SHA-256=[password=secret]",
        "--user-defaults --add-config request_percentage=0.5",
    ] {
        tool::ask(broker.port, &format!("configs --alter {change}"));
    }
    let users = json!([
        {"entity": {"user": null}, "configs": [{"name": "request_percentage", "value": "0.5"}]},
        {"entity": {"user": "alice"}, "configs": [
            {"name": "producer_byte_rate", "value": "1024"}, {"name": "SCRAM-SHA-256", "value": "iterations=4096"}]},
    ]);
    assert_eq!(json_of(&broker, "configs --describe --entity-type users"), users);
}

#[test]
fn with_json_an_error_goes_to_standard_error_and_sets_the_exit_code() {
    let folder = TestFolder::make();
    let broker = broker(&folder);
    for (line, expected) in [
        ("topics --describe --topic none --output json", "does not exist"),
        ("consumer-groups --describe --group none --output json", "not found"),
        ("configs --describe --topic none --output json", "doesn't exist"),
        ("get-offsets --topic none --output json", "Could not match"),
        (
            "topics --delete --topic t --output json",
            "cannot be used with --delete",
        ),
        ("topics --list --output yaml", "must be text or json"),
    ] {
        let ran = tool::run(&format!("{line} --bootstrap-server 127.0.0.1:{}", broker.port));
        assert_eq!((ran.code, ran.output.as_str()), (Some(1), ""), "{line}: {ran:?}");
        assert!(ran.errors.contains(expected), "{line}: {ran:?}");
    }
}

#[test]
fn a_reset_shows_progress_only_on_a_terminal() {
    let folder = TestFolder::make();
    let broker = broker(&folder);
    let reset = "consumer-groups --reset-offsets --group g --group h --topic t --to-latest --execute";
    let line = format!("{reset} --bootstrap-server 127.0.0.1:{}", broker.port);
    let shown = std::io::read_to_string(Terminal::run(&line)).unwrap();
    assert!(
        shown.contains("Group 2 of 2: committing 1 offsets\r\x1b[K\r\nGROUP"),
        "{shown:?}"
    );
    let piped = tool::run(&line);
    assert!(!(piped.output + &piped.errors).contains("Group 2"));
}

#[test]
fn a_reassignment_shows_progress_on_a_terminal_and_can_be_awaited() {
    let cluster = Cluster::start(&[("replica.fetch.max.bytes", "250000")]);
    let folder = TestFolder::make();
    cluster.create_topic("t", &[1]);
    let records = plain_batch("record", 1, 200_000);
    for _ in 0..5 {
        cluster.client(1).append("t", 0, records.clone());
    }
    let plan = folder.join("plan.json");
    std::fs::write(
        &plan,
        r#"{"version":1,"partitions":[{"topic":"t","partition":0,"replicas":[1,2]}]}"#,
    )
    .unwrap();
    // With this throttle, the leader sends the new replica only its first batch.
    let port = cluster.broker(1).port;
    let reassign = format!("reassign-partitions --reassignment-json-file {}", plan.display());
    tool::ask(
        port,
        "configs --alter --broker 1 --add-config leader.replication.throttled.rate=1",
    );
    tool::ask(
        port,
        "configs --alter --topic t --add-config leader.replication.throttled.replicas=*",
    );
    let server = format!("--bootstrap-server 127.0.0.1:{port}");
    assert!(
        !tool::run(&format!("{reassign} --execute {server}"))
            .errors
            .contains("copied")
    );

    let waiting = Terminal::run(&format!("{reassign} --verify --wait {server}"));
    let mut terminal = BufReader::new(waiting);
    let mut shown = Vec::new();
    terminal.read_until(b'%', &mut shown).unwrap();
    let first = String::from_utf8_lossy(&shown).into_owned();
    assert!(
        first.contains("1 move under way: 0.") && first.contains(" of 1.0 MB copied ("),
        "{first:?}"
    );
    tool::ask(
        port,
        "configs --alter --topic t --delete-config leader.replication.throttled.replicas",
    );
    let mut rest = String::new();
    terminal.read_to_string(&mut rest).unwrap();
    assert!(rest.contains("Reassignment of partition t-0 is completed."), "{rest:?}");
}

#[test]
fn waiting_for_a_reassignment_fails_if_its_plan_is_not_reached() {
    let cluster = Cluster::start(&[]);
    let folder = TestFolder::make();
    cluster.create_topic("t", &[1]);
    let plan = folder.join("plan.json");
    let port = cluster.broker(1).port;
    for (broker, is_reached) in [(1, true), (2, false)] {
        let text = format!(r#"{{"version":1,"partitions":[{{"topic":"t","partition":0,"replicas":[{broker}]}}]}}"#);
        std::fs::write(&plan, text).unwrap();
        let options = format!(
            "--reassignment-json-file {} --bootstrap-server 127.0.0.1:{port}",
            plan.display()
        );
        let ran = tool::run(&format!("reassign-partitions --verify --wait {options}"));
        assert_eq!(ran.code == Some(0), is_reached, "{}", ran.output);
    }
}
