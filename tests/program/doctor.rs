//! `ottla doctor` on healthy and on broken clusters.

use crate::support::client::{Client, produce_request};
use crate::support::cluster::{Cluster, LONG_TIMEOUTS, reassign};
use crate::support::log::{batch, numbered};
use crate::support::tool::Ran;
use crate::support::transactional::Producer;
use crate::support::waiting::wait_for;
use crate::support::{Start, TestFolder, tool, users};
use ottla_messages::produce_request::ProduceRequest;
use ottla_messages::produce_response::ProduceResponse;
use ottla_records::build::BatchSpec;
use ottla_text::json::Json;
use std::fs;

/// With these options, the speed and the free space of this machine do not matter.
pub const PATIENT: &str = "--timeout-ms 60000 --min-free-percent 0";

pub fn doctor(port: u16, options: &str) -> Ran {
    tool::run(&format!(
        "doctor --bootstrap-server 127.0.0.1:1,127.0.0.1:{port} {options}"
    ))
}

#[track_caller]
pub fn assert_healthy(port: u16) {
    let ran = doctor(port, &format!("{PATIENT} --output json"));
    assert_eq!((ran.code, ran.output.trim()), (Some(0), "[]"), "{ran:?}");
}

/// Waits until the report has all these texts, and returns it.
#[track_caller]
pub fn await_report(port: u16, options: &str, texts: &[&str]) -> String {
    let has_all = |ran: &Ran| ran.code == Some(1) && texts.iter().all(|text| ran.output.contains(text));
    wait_for(|| doctor(port, options), has_all).output
}

/// Runs the command of each finding.
fn follow_advice(port: u16, options: &str) {
    let findings = Json::parse(&doctor(port, &format!("{options} --output json")).output).unwrap();
    for finding in findings.list().unwrap() {
        let command = finding.field("command").unwrap().as_text().unwrap();
        let ran = tool::run(command.strip_prefix("ottla ").unwrap());
        assert_eq!(ran.code, Some(0), "{command}: {ran:?}");
    }
}

#[test]
fn failed_nodes_and_their_partitions_are_reported_on_one_screen() {
    let mut cluster = Cluster::start(&LONG_TIMEOUTS);
    let port = cluster.broker(1).port;
    cluster.client(1).metadata_when(|seen| seen.brokers.len() == 3).unwrap();
    assert_healthy(port);
    cluster.create_topic("moving", &[1]);
    cluster.create_topic("calm", &[2]);
    cluster.create_topic("strict", &[1, 3]);
    assert_eq!(
        cluster
            .client(1)
            .set_topic_config("strict", "min.insync.replicas", "2")
            .unwrap(),
        0
    );
    tool::ask(
        port,
        &format!(
            "topics --create --topic lone --replica-assignment {}",
            ["3"; 30].join(",")
        ),
    );
    let ran = doctor(port, PATIENT);
    let notes = ["OK ", "INFO     topics without a spare replica (1): strict"];
    assert!(
        ran.code == Some(0) && notes.iter().all(|note| ran.output.contains(note)),
        "{ran:?}"
    );

    let frozen = format!(
        "addresses (1): broker 2 at 127.0.0.1:{} (no response",
        cluster.broker(2).port
    );
    cluster
        .broker(2)
        .suspended(|| await_report(port, "--timeout-ms 500", &[&frozen]));
    cluster
        .controller
        .suspended(|| await_report(port, "--timeout-ms 500", &["no quorum leader"]));

    assert!(cluster.take(3).stop().0);
    reassign(&mut cluster.client(1), "moving", &[1, 3]);
    let expected = [
        "fenced brokers (1): broker 3",
        "offline partitions (30): lone-",
        "under min.insync.replicas (1): strict-0",
        "under-replicated partitions (1): strict-0",
    ];
    let report = await_report(port, PATIENT, &expected);
    assert!(
        report.lines().count() < 24 && report.lines().all(|line| line.len() <= 120),
        "{report}"
    );
    follow_advice(port, PATIENT);

    let taken = format!("PLAINTEXT://127.0.0.1:{port}");
    cluster.start_broker_with(3, |start| start.set("advertised.listeners", &taken));
    await_report(
        port,
        PATIENT,
        &["broker 3 at", "this address belongs to another broker"],
    );
}

#[test]
fn a_wrong_advertised_address_differs_from_a_wrong_bootstrap_server() {
    let folder = TestFolder::make();
    let broker = Start::on(folder.path())
        .set("advertised.listeners", "PLAINTEXT://127.0.0.1:2")
        .start();
    await_report(
        broker.port,
        PATIENT,
        &["broker 1 at 127.0.0.1:2 (connection refused", "advertised.listeners"],
    );
    let ran = doctor(2, "--output json");
    assert!(
        ran.code == Some(2) && ran.output.contains("127.0.0.1:2 (connection refused"),
        "{ran:?}"
    );
    assert!(Json::parse(&ran.output).is_some());
    assert_eq!(tool::run("doctor").code, Some(2));
}

#[test]
fn offline_and_nearly_full_log_dirs_are_reported() {
    let folder = TestFolder::make();
    let [one, two] = ["one", "two"].map(|name| folder.join(name).display().to_string());
    let start = || {
        Start::on(folder.path())
            .set("log.dirs", &format!("{one},{two}"))
            .start()
    };
    assert!(start().stop().0);
    fs::remove_dir_all(&two).unwrap();
    fs::write(&two, "").unwrap();
    let broker = start();
    let options = "--timeout-ms 60000 --min-free-percent 100";
    let full = format!("nearly full disks (1): {one}");
    let offline = format!("offline log directories (1): {two}");
    await_report(broker.port, options, &[&full, &offline]);
    follow_advice(broker.port, options);
}

#[test]
fn a_log_dir_below_its_reserve_is_reported_as_refusing_writes() {
    let folder = TestFolder::make();
    let broker = Start::on(folder.path())
        .set("ottla.log.dir.reserved.bytes", "1000000000000000")
        .start();
    await_report(broker.port, PATIENT, &["ERROR    full disks (1)", "rejects writes"]);
}

#[test]
fn a_hanging_transaction_is_reported_with_the_command_that_aborts_it() {
    let folder = TestFolder::make();
    let broker = Start::on(folder.path())
        .set("transaction.partition.verification.enable", "false")
        .set("transaction.state.log.num.partitions", "1")
        .start();
    let mut client = broker.client();
    open_transaction(&mut client);
    assert_healthy(broker.port);
    let unknown = BatchSpec {
        transactional: true,
        ..numbered((7777, 3), 0)
    };
    let request = ProduceRequest {
        transactional_id: Some("unknown".into()),
        ..produce_request(-1, "t", 0, batch("r", 1, 10, unknown))
    };
    let _: ProduceResponse = client.call(9, &request).unwrap();
    await_report(
        broker.port,
        PATIENT,
        &["hanging transactions (1): t-0", "producer 7777"],
    );
    follow_advice(broker.port, PATIENT);
    assert_healthy(broker.port);
}

#[test]
fn checks_without_rights_are_reported_as_skipped_and_raise_no_alarm() {
    let folder = TestFolder::make();
    let broker = users::broker(&folder.join("data"))
        .set("transaction.state.log.num.partitions", "1")
        .start();
    let mut admin = users::come(broker.address(), "admin");
    open_transaction(&mut admin);
    // With Read on the topic, alice sees the transaction there, but not at its coordinator.
    admin.allow("alice", 3, (2, "*"));
    for (user, code, skipped) in [("admin", 0, 0), ("alice", 3, 4), ("bob", 3, 4), ("unknown", 2, 0)] {
        let file = folder.join(user);
        let login = format!(
            "security.protocol=SASL_PLAINTEXT\nsasl.mechanism=PLAIN\nsasl.jaas.config=\
             org.apache.kafka.common.security.plain.PlainLoginModule required \
             username=\"{user}\" password=\"{user}-secret\";"
        );
        fs::write(&file, login).unwrap();
        let ran = doctor(broker.port, &format!("{PATIENT} --command-config {}", file.display()));
        assert_eq!(
            (ran.code, ran.output.matches("Not authorized").count()),
            (Some(code), skipped),
            "{user}: {ran:?}"
        );
    }
}

fn open_transaction(client: &mut Client) {
    client.create_ready_topic("t", 1, &[]);
    let mut producer = Producer::begin(client, "running");
    assert_eq!(producer.add(client, "t", 0), 0);
    assert_eq!(producer.send(client, 9, "t", 0).0, 0);
}
