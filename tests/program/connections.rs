//! Connection limits: the number and rate of connections for the whole broker, a listener or an address, and which
//! connection is closed to make room for a broker. Also pipelined requests.

use crate::support::client::{BROKER, Client, fetch_request, frame, produce_request};
use crate::support::log::{batch, numbered, plain_batch};
use crate::support::transactional::Producer;
use crate::support::{Start, TestFolder, free_port, tool};
use ottla_messages::api_versions_request::ApiVersionsRequest;
use ottla_messages::end_txn_request::EndTxnRequest;
use ottla_messages::fetch_request::{FetchPartition, FetchRequest, FetchTopic};
use ottla_messages::offset_commit_request::OffsetCommitRequest;
use ottla_records::BatchSpec;
use std::io;
use std::io::Write;
use std::net::Shutdown;
use std::time::Duration;

/// How long to wait for a response that should not come.
const SHORT: Duration = Duration::from_millis(200);

/// Sends a request without waiting for the response.
fn ask(client: &mut Client) {
    let request = ApiVersionsRequest::default();
    client.stream.write_all(&frame(&request, 0, 1)).unwrap();
}

fn is_answered(client: &mut Client) -> bool {
    client.read_frame().is_ok()
}

fn is_left_waiting(client: &mut Client) -> bool {
    let default = client.stream.read_timeout().unwrap();
    client.stream.set_read_timeout(Some(SHORT)).unwrap();
    let read = client.read_frame();
    client.stream.set_read_timeout(default).unwrap();
    read.is_err_and(|error| matches!(error.kind(), io::ErrorKind::WouldBlock | io::ErrorKind::TimedOut))
}

fn is_closed(client: &mut Client) -> bool {
    let closed = [io::ErrorKind::UnexpectedEof, io::ErrorKind::ConnectionReset];
    client.read_frame().is_err_and(|error| closed.contains(&error.kind()))
}

fn guest(address: (&str, u16)) -> Client {
    let mut client = Client::connect(address).unwrap();
    ask(&mut client);
    client
}

#[test]
fn clients_beyond_max_connections_have_to_wait() {
    let folder = TestFolder::make();
    for key in ["max.connections", "listener.name.plaintext.max.connections"] {
        let broker = Start::on(&folder.join(key)).set(key, "2").start();
        let (mut one, mut two) = (guest(broker.address()), guest(broker.address()));
        assert!(is_answered(&mut one) && is_answered(&mut two), "{key}");
        let mut three = guest(broker.address());
        assert!(is_left_waiting(&mut three), "{key}");
        drop(one);
        assert!(is_answered(&mut three), "{key}: a place was given back");
        let mut four = guest(broker.address());
        assert!(is_left_waiting(&mut four), "{key}");
        assert_eq!(two.set_config(BROKER, "", key, "3").unwrap(), 0, "{key}");
        assert!(is_answered(&mut four), "{key}: there is room for one more");
    }
}

#[test]
fn lowering_max_connections_closes_the_connections_that_were_idle_longest() {
    let folder = TestFolder::make();
    let broker = Start::on(&folder.join("data")).start();
    let mut clients: Vec<Client> = (0..4).map(|_| guest(broker.address())).collect();
    assert!(clients.iter_mut().all(is_answered));
    ask(&mut clients[0]);
    assert!(is_answered(&mut clients[0]));
    assert_eq!(clients[3].set_config(BROKER, "", "max.connections", "2").unwrap(), 0);
    assert!(is_closed(&mut clients[1]) && is_closed(&mut clients[2]));
    assert!(clients[0].metadata().is_ok() && clients[3].metadata().is_ok());
}

#[test]
fn max_connections_per_ip_overrides_apply_to_ipv4_clients_on_ipv6_listeners() {
    let folder = TestFolder::make();
    let port = free_port();
    let _broker = Start::on(&folder.join("data"))
        .set("listeners", &format!("PLAINTEXT://127.0.0.1:0,WIDE://[::]:{port}"))
        .set("listener.security.protocol.map", "PLAINTEXT:PLAINTEXT,WIDE:PLAINTEXT")
        .set("max.connections.per.ip.overrides", "127.0.0.1:1")
        .start();
    let mut one = guest(("127.0.0.1", port));
    assert!(is_answered(&mut one));
    assert!(is_closed(&mut guest(("127.0.0.1", port))));
}

#[test]
fn connections_beyond_max_connections_per_ip_are_closed() {
    let folder = TestFolder::make();
    let broker = Start::on(&folder.join("data"))
        .set("max.connections.per.ip", "1")
        .start();
    let mut one = guest(broker.address());
    assert!(is_answered(&mut one));
    assert!(is_closed(&mut guest(broker.address())));
    assert!(one.metadata().is_ok(), "the first notices nothing");
    let overrides = "max.connections.per.ip.overrides";
    assert_eq!(one.set_config(BROKER, "", overrides, "127.0.0.1:2").unwrap(), 0);
    // The broker answers before the change takes effect.
    let _two =
        std::iter::repeat_with(|| guest(broker.address())).find_map(|mut two| is_answered(&mut two).then_some(two));
    assert!(is_closed(&mut guest(broker.address())));
}

#[test]
fn connections_over_the_creation_rate_are_delayed() {
    let folder = TestFolder::make();
    let name = "max.connection.creation.rate";
    for key in [name.to_owned(), format!("listener.name.plaintext.{name}")] {
        let broker = Start::on(&folder.join(&key))
            .set(&key, "1")
            .set("quota.window.num", "2")
            .start();
        let mut one = guest(broker.address());
        assert!(is_answered(&mut one), "{key}");
        // The next connection has to wait, unless a second has already passed.
        let mut others = std::iter::repeat_with(|| guest(broker.address())).take(100);
        let waits = others.find_map(|mut other| is_left_waiting(&mut other).then_some(other));
        assert!(is_answered(&mut waits.expect(&key)), "{key}");
    }
}

#[test]
fn the_broker_stops_reading_requests_at_queued_max_request_bytes() {
    let folder = TestFolder::make();
    let broker = Start::on(&folder.join("data"))
        .set("socket.request.max.bytes", "100000")
        .set("queued.max.request.bytes", "100000")
        .start();
    let mut greedy = broker.client();
    greedy.create_ready_topic("t", 1, &[]);
    let max = || plain_batch("a", 1, 99_000);
    for _ in 0..3 {
        assert_eq!(
            greedy.produce("t", 0, max()).unwrap().error_code,
            0,
            "it has room alone"
        );
    }
    greedy.stream.write_all(&100_000u32.to_be_bytes()).unwrap();
    greedy.stream.write_all(&[0; 20_000]).unwrap();
    // Clients are served until the broker has read the greedy request.
    let mut others = std::iter::repeat_with(|| guest(broker.address())).take(1_000);
    let mut modest = others
        .find_map(|mut other| is_left_waiting(&mut other).then_some(other))
        .unwrap();
    drop(greedy);
    assert!(is_answered(&mut modest));
    modest.append("t", 0, max());
}

#[test]
fn stored_passwords_do_not_count_towards_queued_max_request_bytes() {
    let folder = TestFolder::make();
    let broker = Start::on(&folder.join("data"))
        .set("socket.request.max.bytes", "100000")
        .set("queued.max.request.bytes", "100000")
        .start();
    let user = "u".repeat(2_000);
    tool::ask(
        broker.port,
        &format!("configs --alter --user {user} --add-config SCRAM-SHA-256=[password=p]"),
    );
    let mut client = broker.client();
    client.create_ready_topic("t", 1, &[]);
    let max = plain_batch("a", 1, 99_000);
    client.append("t", 0, max);
}

#[test]
fn inter_broker_connections_replace_the_client_that_was_idle_longest() {
    let folder = TestFolder::make();
    let (clients, brokers) = (free_port(), free_port());
    let _broker = Start::bare()
        .set("process.roles", "broker,controller")
        .set("node.id", "1")
        .set("controller.listener.names", "CONTROLLER")
        .set("controller.quorum.bootstrap.servers", "127.0.0.1:0")
        .set(
            "listeners",
            &format!("CLIENTS://127.0.0.1:{clients},BROKERS://127.0.0.1:{brokers},CONTROLLER://127.0.0.1:0"),
        )
        .set("inter.broker.listener.name", "BROKERS")
        .set(
            "listener.security.protocol.map",
            "CLIENTS:PLAINTEXT,BROKERS:PLAINTEXT,CONTROLLER:PLAINTEXT",
        )
        .set("max.connections", "2")
        .set("log.dirs", &folder.join("data").display().to_string())
        .start();
    let local = |port| ("127.0.0.1", port);
    let mut silent = guest(local(clients));
    assert!(is_answered(&mut silent));
    let mut busy = guest(local(clients));
    assert!(is_answered(&mut busy));
    let mut broker = guest(local(brokers));
    assert!(is_answered(&mut broker));
    assert!(is_closed(&mut silent));
    assert!(busy.metadata().is_ok());
}

#[test]
fn inter_broker_connections_are_kept_after_a_client_listener_is_added() {
    let folder = TestFolder::make();
    let brokers = free_port();
    let clients = free_port();
    let first = format!("PLAINTEXT://127.0.0.1:{brokers}");
    let broker = Start::on(folder.path())
        .set("listeners", &first)
        .set(
            "listener.security.protocol.map",
            "PLAINTEXT:PLAINTEXT,CLIENTS:PLAINTEXT",
        )
        .set("max.connections", "3")
        .start();
    let mut silent = guest(broker.address());
    assert!(is_answered(&mut silent));
    let mut busy = guest(broker.address());
    let both = format!("{first},CLIENTS://127.0.0.1:{clients}");
    assert!(is_answered(&mut busy) && busy.set_config(BROKER, "1", "listeners", &both).unwrap() == 0);
    // The broker answers before the change takes effect.
    let mut clients = std::iter::repeat_with(|| Client::connect(("127.0.0.1", clients)));
    let mut client = clients.find_map(Result::ok).unwrap();
    assert!(client.metadata().is_ok());
    let mut another = guest(broker.address());
    assert!(is_answered(&mut another) && is_closed(&mut client));
    assert!(silent.metadata().is_ok());
}

#[test]
fn a_waiting_fetch_does_not_extend_connections_max_idle_ms() {
    let folder = TestFolder::make();
    let broker = Start::on(&folder.join("data"))
        .set("connections.max.idle.ms", "3000")
        .start();
    let mut client = broker.client();
    client.create_ready_topic("quiet", 1, &[]);
    let fetch = FetchRequest {
        min_bytes: 1,
        max_wait_ms: i32::MAX,
        ..fetch_request("quiet", 0, 0)
    };
    client.ask(11, &fetch).unwrap();
    assert!(is_closed(&mut client));
}

/// Reads the next response and returns its correlation id.
fn next_answered(client: &mut Client) -> i32 {
    let answer = client.read_frame().unwrap();
    i32::from_be_bytes(*answer.first_chunk().unwrap())
}

#[test]
fn responses_are_sent_in_order_without_waiting_for_later_requests() {
    let folder = TestFolder::make();
    let broker = Start::on(&folder.join("data")).start();
    let mut writer = broker.client();
    writer.create_ready_topic("quiet", 1, &[]);
    let partition = FetchPartition {
        partition_max_bytes: 1 << 20,
        ..FetchPartition::default()
    };
    let waits = FetchRequest {
        min_bytes: 1,
        max_wait_ms: i32::MAX,
        max_bytes: 1 << 20,
        topics: vec![FetchTopic {
            topic: "quiet".into(),
            partitions: vec![partition],
            ..FetchTopic::default()
        }],
        ..FetchRequest::default()
    };
    let quick = ApiVersionsRequest::default();
    let together = [
        frame(&quick, 0, 1),
        frame(&quick, 0, 2),
        frame(&waits, 11, 3),
        frame(&quick, 0, 4),
    ];
    let mut client = broker.client();
    client.stream.write_all(&together.concat()).unwrap();
    assert_eq!([next_answered(&mut client), next_answered(&mut client)], [1, 2]);
    writer.produce("quiet", 0, plain_batch("quiet", 1, 50)).unwrap();
    assert_eq!([next_answered(&mut client), next_answered(&mut client)], [3, 4]);
}

#[test]
fn many_connections_do_not_use_up_the_open_files_for_logs() {
    const OPEN_FILES: usize = 400;
    let folder = TestFolder::make();
    let broker = Start::on(&folder.join("data"))
        .set("socket.listen.backlog.size", "1000")
        .open_files(OPEN_FILES)
        .start();
    let mut client = broker.client();
    let all: Vec<Client> = (0..300).map(|_| guest(broker.address())).collect();
    client.create_ready_topic("t", OPEN_FILES as i32, &[]);
    for partition in 0..OPEN_FILES as i32 {
        let answer = client.produce("t", partition, plain_batch("a", 1, 10));
        assert_eq!(answer.unwrap().error_code, 0, "partition {partition}");
    }
    drop(all);
}

#[test]
fn a_request_that_arrives_with_the_end_of_its_connection_does_not_change_a_transaction() {
    let folder = TestFolder::make();
    let broker = Start::on(folder.path()).start();
    let mut client = broker.client();
    client.create_ready_topic("t", 1, &[]);
    let mut producer = Producer::begin(&mut client, "x");
    assert_eq!(producer.add(&mut client, "t", 0), 0);
    let late = EndTxnRequest {
        transactional_id: "x".into(),
        producer_id: producer.identity.0,
        producer_epoch: producer.identity.1,
        committed: true,
    };
    let is_dropped = |request: &[u8]| {
        let mut old = broker.client();
        broker.suspended(|| {
            old.stream.write_all(request).unwrap();
            old.stream.shutdown(Shutdown::Write).unwrap();
        });
        is_closed(&mut old)
    };
    assert!(is_dropped(&frame(&late, 1, 1)));
    let spec = BatchSpec {
        transactional: true,
        ..numbered(producer.identity, 0)
    };
    let [plain, mut transactional] =
        [BatchSpec::default(), spec].map(|spec| produce_request(-1, "t", 0, batch("a", 1, 10, spec)));
    transactional.transactional_id = Some("x".into());
    for version in [3, 8, 9, 11] {
        assert!(is_dropped(&frame(&transactional, version, 1)), "{version}");
        assert!(!is_dropped(&frame(&plain, version, 1)), "{version}");
    }
    assert_eq!(client.offset_for("t", 0, -1).unwrap(), (0, 4));
    assert_eq!(producer.end(&mut client, 1, false), 0);
}

#[test]
fn a_huge_fetch_stops_waiting_when_its_client_has_left() {
    let folder = TestFolder::make();
    let broker = Start::on(folder.path()).start();
    let mut client = broker.client();
    client.create_ready_topic("t", 1, &[]);
    let mut request = fetch_request("t", 0, 0);
    (request.max_wait_ms, request.min_bytes) = (i32::MAX, 1);
    request.topics[0].partitions.resize(40_000, FetchPartition::default());
    client.stream.write_all(&frame(&request, 4, 1)).unwrap();
    client.stream.shutdown(Shutdown::Write).unwrap();
    assert!(is_closed(&mut client));
}

#[test]
fn a_commit_is_dropped_even_if_most_of_its_delay_was_before_its_client_left() {
    let folder = TestFolder::make();
    let broker = Start::on(folder.path()).start();
    let mut producer = broker.client();
    producer.create_ready_topic("t", 1, &[]);
    let fetch = |max_wait_ms| {
        let request = FetchRequest {
            max_wait_ms,
            min_bytes: 1,
            ..fetch_request("t", 0, 0)
        };
        frame(&request, 4, 1)
    };
    let requests = [
        fetch(1_100),
        fetch(60_000),
        frame(&OffsetCommitRequest::default(), 8, 1),
    ];
    let mut leaving = broker.client();
    leaving.stream.write_all(&requests.concat()).unwrap();
    assert!(is_answered(&mut leaving));
    leaving.stream.shutdown(Shutdown::Write).unwrap();
    producer.produce("t", 0, plain_batch("a", 1, 10)).unwrap();
    assert!(is_answered(&mut leaving));
    assert!(is_closed(&mut leaving));
}
