//! Console producer and consumer while brokers are killed and users interrupt them.

use crate::support::cluster::Cluster;
use crate::support::log::plain_batch;
use crate::support::waiting::{TIMEOUT, wait_until};
use crate::support::{Start, TestFolder};
use ottla_messages::metadata_response::MetadataResponse;
use ottla_records::header::{BatchHeader, CRC_START, HEADER_SIZE};
use ottla_types::ErrorCode;
use rustix::process::Signal;
use std::io::{BufRead, BufReader, Read, Write};
use std::process::{Command, Stdio};
use std::time::Instant;
use tokio::signal::unix::SignalKind;

/// With these settings, another broker takes over three seconds after a crash.
const QUICK: [(&str, &str); 4] = [
    ("broker.session.timeout.ms", "3000"),
    ("broker.heartbeat.interval.ms", "500"),
    ("offsets.topic.num.partitions", "1"),
    ("group.initial.rebalance.delay.ms", "0"),
];

fn tool(name: &str, port: u16, words: &[&str]) -> Command {
    let mut command = Command::new(env!("CARGO_BIN_EXE_ottla"));
    command
        .args([name, "--topic", "t", "--bootstrap-server", &format!("127.0.0.1:{port}")])
        .args(words)
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .stderr(Stdio::piped());
    command
}

/// Checks that a producer has succeeded and lost no record. It may have warned about a broker that was down or slow.
#[track_caller]
fn assert_delivered(sent: &std::process::Output) {
    let errors = String::from_utf8_lossy(&sent.stderr);
    let only_warned = errors
        .lines()
        .all(|line| line.starts_with("ottla: warning: cannot connect"));
    assert!(sent.status.success() && only_warned, "{sent:?}");
}

#[test]
fn killing_a_broker_causes_no_lost_or_duplicate_records() {
    const ROUNDS: usize = 4;
    // More than fits into a pipe, so that some lines are in flight when the broker is killed.
    const LINES: usize = 10_000;
    let folder = TestFolder::make();
    let mut broker = Start::on(folder.path()).start();
    let port = broker.port;
    let long_timeouts = ["--message-send-max-retries", "1000000", "--timeout", "0"];
    let mut producer = tool("console-producer", port, &long_timeouts).spawn().unwrap();
    let mut input = producer.stdin.take().unwrap();
    let line = |number| format!("line number {number}");
    for round in 0..ROUNDS {
        for number in round * LINES..(round + 1) * LINES {
            writeln!(input, "{}", line(number)).unwrap();
        }
        broker.kill();
        let listeners = format!("PLAINTEXT://127.0.0.1:{port}");
        broker = Start::on(folder.path()).set("listeners", &listeners).start();
    }
    drop(input);
    let sent = producer.wait_with_output().unwrap();
    assert_delivered(&sent);
    let all = (ROUNDS * LINES).to_string();
    let from_beginning = ["--partition", "0", "--offset", "earliest", "--max-messages", &all];
    let read = tool("console-consumer", port, &from_beginning).output().unwrap();
    let read = String::from_utf8(read.stdout).unwrap();
    assert_eq!(read.lines().count(), ROUNDS * LINES);
    let wrong = read.lines().enumerate().find(|(number, read)| *read != line(*number));
    assert_eq!(wrong, None);
    broker.stop();
}

#[test]
fn a_producer_refuses_a_transactional_id_because_it_would_never_commit() {
    let folder = TestFolder::make();
    let broker = Start::on(folder.path()).start();
    let words = ["--command-property", "transactional.id=app"];
    let sent = tool("console-producer", broker.port, &words).output().unwrap();
    let names_the_key = String::from_utf8_lossy(&sent.stderr).contains("transactional.id");
    assert!(sent.status.code() == Some(1) && names_the_key, "{sent:?}");
    broker.stop();
}

/// Many lines that end with `\r` instead of `\n`, more than fit into a request.
#[test]
fn the_console_producer_accepts_lines_that_end_with_a_carriage_return() {
    const LINES: usize = 50_000;
    let folder = TestFolder::make();
    let broker = Start::on(folder.path()).start();
    let line = |number: usize| format!("{number:0>40}");
    let lines: String = (0..LINES).map(|number| line(number) + "\r").collect();
    let mut producer = tool("console-producer", broker.port, &[]).spawn().unwrap();
    producer.stdin.take().unwrap().write_all(lines.as_bytes()).unwrap();
    assert!(producer.wait().unwrap().success());
    let all = LINES.to_string();
    let from_beginning = ["--partition", "0", "--offset", "earliest", "--max-messages", &all];
    let long_timeouts = from_beginning.into_iter().chain(["--timeout-ms", "20000"]);
    let read = tool("console-consumer", broker.port, &long_timeouts.collect::<Vec<_>>())
        .output()
        .unwrap();
    let read = String::from_utf8(read.stdout).unwrap();
    assert!(read.lines().eq((0..LINES).map(line)), "{} lines", read.lines().count());
    broker.stop();
}

#[test]
fn an_interrupted_console_consumer_commits_its_offsets() {
    commits_its_offsets_after(Signal::INT, 130);
}

#[tokio::test]
async fn a_console_consumer_commits_its_offsets_when_its_terminal_is_closed() {
    // The tests may run under `nohup`. A child inherits that a signal is ignored, but not a handler.
    let _handler = tokio::signal::unix::signal(SignalKind::hangup()).unwrap();
    commits_its_offsets_after(Signal::HUP, 129);
}

fn commits_its_offsets_after(signal: Signal, exit_code: i32) {
    let folder = TestFolder::make();
    let broker = Start::on(folder.path())
        .set("offsets.topic.replication.factor", "1")
        .start();
    let mut producer = tool("console-producer", broker.port, &[]).spawn().unwrap();
    producer.stdin.take().unwrap().write_all(b"a\nb\n").unwrap();
    assert!(producer.wait().unwrap().success());
    let member = ["--group", "g", "--from-beginning"];
    let mut consumer = tool("kafka-console-consumer", broker.port, &member).spawn().unwrap();
    let mut lines = BufReader::new(consumer.stdout.take().unwrap()).lines();
    assert_eq!(
        [lines.next(), lines.next()].map(|line| line.unwrap().unwrap()),
        ["a", "b"]
    );
    let process = rustix::process::Pid::from_child(&consumer);
    rustix::process::kill_process(process, signal).unwrap();
    let mut said = String::new();
    consumer.stderr.take().unwrap().read_to_string(&mut said).unwrap();
    assert!(said.ends_with("Processed a total of 2 messages\n"), "{said}");
    assert_eq!(consumer.wait().unwrap().code(), Some(exit_code));
    // The consumer has left the group and committed its offsets.
    let next = ["--group", "g", "--from-beginning", "--timeout-ms", "1000"];
    let again = tool("console-consumer", broker.port, &next).output().unwrap();
    assert!(again.stdout.is_empty(), "{again:?}");
    broker.stop();
}

#[test]
fn a_consumer_with_closed_output_reports_it_once_and_commits_nothing_that_it_has_not_written() {
    let folder = TestFolder::make();
    let start = Start::on(folder.path()).set("offsets.topic.replication.factor", "1");
    let broker = start.set("group.initial.rebalance.delay.ms", "0").start();
    let mut producer = tool("console-producer", broker.port, &[]).spawn().unwrap();
    // More than fits into a pipe.
    let lines = "line\n".repeat(100_000);
    producer.stdin.take().unwrap().write_all(lines.as_bytes()).unwrap();
    assert!(producer.wait().unwrap().success());
    let member = ["--group", "g", "--from-beginning"];
    let mut consumer = tool("kafka-console-consumer", broker.port, &member).spawn().unwrap();
    drop(consumer.stdout.take());
    let ended = consumer.wait_with_output().unwrap();
    let said = String::from_utf8(ended.stderr).unwrap();
    assert!(ended.status.success(), "{said}");
    assert_eq!(said.matches("Unable to write to standard out").count(), 1, "{said}");
    let rest = [&member[..], &["--max-messages", "100000", "--timeout-ms", "20000"]].concat();
    let again = tool("console-consumer", broker.port, &rest).output().unwrap();
    assert_eq!(again.stdout.len(), lines.len());
    broker.stop();
}

#[test]
fn clients_keep_working_after_their_only_bootstrap_server_is_killed() {
    let mut cluster = Cluster::start(&QUICK);
    cluster.create_topic("t", &[2, 3]);
    let first = cluster.broker(1).port;
    let mut producer = tool("console-producer", first, &["--timeout", "0"]).spawn().unwrap();
    let all = ["--partition", "0", "--offset", "earliest"];
    let mut consumer = tool("console-consumer", first, &all).spawn().unwrap();
    let mut lines = BufReader::new(consumer.stdout.take().unwrap()).lines();
    let mut input = producer.stdin.take().unwrap();
    writeln!(input, "before").unwrap();
    assert_eq!(lines.next().unwrap().unwrap(), "before");
    cluster.take(1).kill();
    cluster.take(2).kill();
    writeln!(input, "after").unwrap();
    drop(input);
    let read = lines.next().map(|line| line.unwrap());
    let sent = producer.wait_with_output().unwrap();
    assert_delivered(&sent);
    assert_eq!(read.as_deref(), Some("after"));
    consumer.kill().unwrap();
    consumer.wait().unwrap();
}

#[test]
fn a_producer_finds_a_broker_that_comes_back_with_another_address() {
    let mut cluster = Cluster::start(&QUICK);
    cluster.create_topic("t", &[2]);
    let short_timeouts = ["--command-property", "delivery.timeout.ms=30000", "--timeout", "0"];
    let first = cluster.broker(1).port;
    let mut producer = tool("console-producer", first, &short_timeouts).spawn().unwrap();
    let mut input = producer.stdin.take().unwrap();
    let all = ["--partition", "0", "--offset", "earliest", "--max-messages", "2"];
    let mut consumer = tool("console-consumer", first, &all).spawn().unwrap();
    let mut lines = BufReader::new(consumer.stdout.take().unwrap()).lines();
    writeln!(input, "before").unwrap();
    assert_eq!(lines.next().unwrap().unwrap(), "before");
    cluster.take(2).kill();
    cluster.start_broker(2);
    writeln!(input, "after").unwrap();
    drop(input);
    let sent = producer.wait_with_output().unwrap();
    assert_delivered(&sent);
    assert_eq!(lines.next().unwrap().unwrap(), "after");
    assert!(consumer.wait().unwrap().success());
}

#[test]
fn a_consumer_continues_at_its_position_when_the_coordinator_dies() {
    let mut cluster = Cluster::start(&QUICK);
    cluster.create_topic("t", &[1, 2, 3]);
    let servers = [1, 2, 3].map(|node| format!("127.0.0.1:{}", cluster.broker(node).port));
    let servers = ["--bootstrap-server", &servers.join(",")];
    let run = |name: &str, words: &[&str]| {
        let mut command = Command::new(env!("CARGO_BIN_EXE_ottla"));
        command.arg(name).args(servers).args(words);
        command
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .stderr(Stdio::null());
        command
    };
    let mut producer = run("console-producer", &["--topic", "t", "--timeout", "0"])
        .spawn()
        .unwrap();
    let member = ["--topic", "t", "--group", "g", "--from-beginning"];
    // The consumer commits constantly, even while there is no coordinator.
    let often = ["--command-property", "auto.commit.interval.ms=50"];
    let mut consumer = run("console-consumer", &[&member[..], &often].concat())
        .spawn()
        .unwrap();
    let mut lines = BufReader::new(consumer.stdout.take().unwrap()).lines();
    let mut next = || lines.next().unwrap().unwrap();
    let mut input = producer.stdin.take().unwrap();
    writeln!(input, "a").unwrap();
    assert_eq!(next(), "a");
    let offsets = |metadata: &MetadataResponse| {
        let mut topics = metadata.topics.iter();
        topics
            .find(|topic| topic.name.as_deref() == Some("__consumer_offsets"))
            .map(|topic| topic.partitions[0].leader_id)
    };
    let known = cluster
        .client(1)
        .metadata_when(|known| offsets(known).is_some())
        .unwrap();
    cluster.take(offsets(&known).unwrap()).kill();
    let dead = Instant::now();
    writeln!(input, "b").unwrap();
    assert_eq!(next(), "b");
    assert!(dead.elapsed() < TIMEOUT / 2, "it waited for the dead one");
    // Waits until the new coordinator has the consumer's latest offset.
    let described = || {
        run("consumer-groups", &["--describe", "--group", "g"])
            .output()
            .unwrap()
            .stdout
    };
    let is_known = |said: Vec<u8>| {
        let said = String::from_utf8(said).unwrap();
        said.lines().any(|line| line.split_whitespace().nth(3) == Some("2"))
    };
    wait_until(|| is_known(described()));
    writeln!(input, "c").unwrap();
    assert_eq!(next(), "c");
    drop(input);
    assert!(producer.wait().unwrap().success());
    consumer.kill().unwrap();
    consumer.wait().unwrap();
}

/// A consumer continues after the offset of the last record that it has read. So if this batch were stored, consumers
/// would skip the records of other producers up to offset 51.
#[test]
fn a_batch_with_a_wrong_offset_delta_is_rejected_and_hides_no_other_records() {
    let folder = TestFolder::make();
    let broker = Start::on(folder.path()).start();
    let mut client = broker.client();
    client.create_ready_topic("t", 1, &[]);
    client.append("t", 0, plain_batch("before", 1, 1));

    let mut bytes = plain_batch("wrong", 1, 1).to_vec();
    // The delta follows the record's length, attributes and timestamp. As a zigzag varint, 100 means 50.
    bytes[HEADER_SIZE + 3] = 100;
    let mut header = BatchHeader::parse(&bytes).unwrap();
    header.crc = crc32c::crc32c(&bytes[CRC_START..]);
    bytes[..HEADER_SIZE].copy_from_slice(&header.to_bytes());
    let rejected = client.produce("t", 0, bytes.into()).unwrap();
    assert_eq!(rejected.error_code, ErrorCode::InvalidRecord.code());
    assert_eq!(
        rejected.record_errors[0].batch_index_error_message.as_deref(),
        Some("Record 0 has offset delta 50 but expected 0 in topic partition t-0")
    );

    client.append("t", 0, plain_batch("after", 2, 1));
    let all = ["--partition", "0", "--offset", "earliest", "--max-messages", "3"];
    let read = tool("console-consumer", broker.port, &all).output().unwrap();
    assert_eq!(String::from_utf8_lossy(&read.stdout), "before/0/\nafter/0/\nafter/1/\n");
}
