//! Clients that connect all at the same time, and clients that never read their responses.

use crate::duration;
use crate::stranger;
use crate::support::client::{BROKER, Client, frame};
use crate::support::log::plain_batch;
use crate::support::waiting::{Deadline, TIMEOUT};
use crate::support::{Broker, Start, TestFolder, free_port, tool, users};
use ottla_disk::storage::limits::OpenFiles;
use ottla_messages::api_versions_request::ApiVersionsRequest;
use ottla_messages::fetch_request as fetch;
use ottla_messages::fetch_request::FetchRequest;
use ottla_messages::fetch_response::FetchResponse;
use rustix::net::sockopt::set_socket_recv_buffer_size;
use std::io::{Read, Write};
use std::net::TcpStream;
use std::sync::Barrier;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

#[test]
fn a_thousand_clients_that_connect_at_once_are_served_at_once() {
    const CLIENTS: usize = 1_000;
    let folder = TestFolder::make();
    let broker = Start::on(&folder.join("data")).start();
    let longest = || {
        let together = Barrier::new(CLIENTS);
        std::thread::scope(|scope| {
            let connect = || {
                together.wait();
                let began = Instant::now();
                broker.client().metadata().unwrap();
                began.elapsed()
            };
            let clients: Vec<_> = (0..CLIENTS).map(|_| scope.spawn(connect)).collect();
            clients.into_iter().map(|client| client.join().unwrap()).max().unwrap()
        })
    };
    // If the kernel refuses a connection, the client retries after a second. On a busy machine a client may wait that
    // long for other reasons, but not in each round.
    let waited: Vec<Duration> = (0..5)
        .map(|_| longest())
        .take_while(|waited| *waited >= Duration::from_secs(1))
        .collect();
    assert!(waited.len() < 5, "{waited:?}");
}

/// A Fetch request for partitions with a batch each.
fn fetch_all(partitions: std::ops::Range<i32>) -> FetchRequest {
    let partitions = partitions.map(|partition| fetch::FetchPartition {
        partition,
        partition_max_bytes: 1 << 20,
        ..fetch::FetchPartition::default()
    });
    let topic = fetch::FetchTopic {
        topic: "t".into(),
        partitions: partitions.collect(),
        ..fetch::FetchTopic::default()
    };
    FetchRequest {
        max_bytes: 50 << 20,
        topics: vec![topic],
        ..FetchRequest::default()
    }
}

#[test]
fn clients_that_read_no_responses_are_disconnected_and_hold_no_files_open() {
    const EACH: i32 = 80;
    const CLIENTS: i32 = 6;
    let folder = TestFolder::make();
    let broker = Start::on(&folder.join("data"))
        .set("connections.max.idle.ms", "3000")
        .open_files(200)
        .start();
    let mut client = broker.client();
    client.create_ready_topic("t", EACH * CLIENTS, &[]);
    let records = plain_batch("r", 1, 100_000);
    for partition in 0..EACH * CLIENTS {
        client.append("t", partition, records.clone());
    }
    let deaf: Vec<TcpStream> = (0..CLIENTS)
        .map(|number| {
            let mut stream = TcpStream::connect(broker.address()).unwrap();
            set_socket_recv_buffer_size(&stream, 4096).unwrap();
            let request = fetch_all(number * EACH..(number + 1) * EACH);
            stream.write_all(&frame(&request, 11, 1)).unwrap();
            stream
        })
        .collect();
    for partition in 0..EACH * CLIENTS {
        let answer = client.produce("t", partition, records.clone()).unwrap();
        assert_eq!((answer.error_code, answer.base_offset), (0, 1), "{partition}");
    }
    // The broker has disconnected these clients, which they notice at the next write. Clients that read their responses
    // stay connected.
    let deadline = Deadline::after(Duration::from_secs(20));
    for mut stream in deaf {
        while stream.write_all(&[0]).is_ok() {
            deadline.check("still connected");
            client.metadata().unwrap();
        }
    }
}

/// Starts a broker with seven megabytes in eight partitions.
fn with_much_to_read(start: Start) -> (Broker, Client) {
    let broker = start.start();
    let mut client = broker.client();
    client.create_ready_topic("t", 8, &[]);
    let records = plain_batch("r", 1, 900_000);
    for partition in 0..8 {
        client.append("t", partition, records.clone());
    }
    (broker, client)
}

/// Connects many clients. Each requests all records and does not read the response.
fn crowd(broker: &Broker, clients: usize) -> Vec<TcpStream> {
    let request = frame(&fetch_all(0..8), 11, 1);
    let ask = |_| {
        let mut stream = TcpStream::connect(broker.address()).unwrap();
        stream.write_all(&request).unwrap();
        stream
    };
    (0..clients).map(ask).collect()
}

/// Unread responses fill socket buffers, whose memory is shared by all connections of the machine.
#[test]
fn many_clients_that_read_no_responses_are_disconnected_before_the_idle_limit() {
    let folder = TestFolder::make();
    let (broker, mut client) = with_much_to_read(Start::on(&folder.join("data")));
    let crowd = crowd(&broker, 500);
    // `connections.max.idle.ms` alone would let each connection stay for ten minutes.
    let deadline = Deadline::after(TIMEOUT);
    while crowd.iter().all(|stream| stream.take_error().unwrap().is_none()) {
        deadline.check("all are still there");
        client.metadata().unwrap();
    }
}

#[test]
fn a_slow_reader_gets_its_whole_answer_beside_many_that_read_nothing() {
    let folder = TestFolder::make();
    let (broker, _client) = with_much_to_read(Start::on(&folder.join("data")));
    let slow = crowd(&broker, 1).remove(0);
    let _crowd = crowd(&broker, 500);
    read_slowly(slow);
}

#[test]
fn a_client_that_reads_slowly_is_not_disconnected_as_idle() {
    let folder = TestFolder::make();
    let start = Start::on(&folder.join("data")).set("connections.max.idle.ms", "3000");
    let (broker, _client) = with_much_to_read(start);
    read_slowly(crowd(&broker, 1).remove(0));
}

/// Reads the first part so slowly that the broker cannot write for many seconds, and the rest at full speed.
fn read_slowly(mut stream: TcpStream) {
    const AT_ONCE: usize = 32 << 10;
    let mut size = [0; 4];
    stream.read_exact(&mut size).unwrap();
    let mut answer = vec![0; u32::from_be_bytes(size) as usize];
    assert!(answer.len() > 7_000_000, "{}", answer.len());
    let (slowly, rest) = answer.split_at_mut(64 * AT_ONCE);
    for piece in slowly.chunks_mut(AT_ONCE) {
        stream.read_exact(piece).expect("he reads all the time");
        std::thread::sleep(Duration::from_millis(250));
    }
    stream.read_exact(rest).unwrap();
}

/// Clients create fetch sessions and then remove all of their partitions, as fast as possible, and more than the cache
/// can hold.
#[test]
fn frequent_changes_of_fetch_sessions_do_not_delay_other_clients() {
    let folder = TestFolder::make();
    let broker = Start::on(&folder.join("data"))
        .set("max.incremental.fetch.session.cache.slots", "20")
        .start();
    let mut client = broker.client();
    client.create_ready_topic("t", 2, &[]);
    let ended = AtomicBool::new(false);
    let full = FetchRequest {
        session_epoch: 0,
        ..fetch_all(0..2)
    };
    let attack = || {
        let mut client = broker.client();
        let mut call = |request: &FetchRequest| -> FetchResponse { client.call(11, request).unwrap() };
        while !ended.load(Ordering::Relaxed) {
            // Until the session cache is full.
            let sessions = std::iter::repeat_with(|| call(&full).session_id).take_while(|id| *id != 0);
            let sessions: Vec<i32> = sessions.take(20).collect();
            for session_id in sessions {
                let forgotten = fetch::ForgottenTopic {
                    topic: "t".into(),
                    partitions: vec![0, 1],
                    ..fetch::ForgottenTopic::default()
                };
                call(&FetchRequest {
                    session_id,
                    session_epoch: 1,
                    forgotten_topics_data: vec![forgotten],
                    ..FetchRequest::default()
                });
            }
        }
    };
    let (waited, ()) = stranger::beside(broker.address(), || {
        std::thread::scope(|scope| {
            let attackers = [(); 4].map(|()| scope.spawn(attack));
            std::thread::sleep(duration());
            ended.store(true, Ordering::Relaxed);
            attackers.into_iter().for_each(|attacker| attacker.join().unwrap());
        });
    });
    assert!(waited < stranger::TOO_LONG, "{waited:?}");
}

/// The broker reserves most of these files for connections, and the clients use all of them.
const FEW_FILES: usize = 64;

#[test]
fn partitions_can_be_created_while_clients_use_all_allowed_connections() {
    let folder = TestFolder::make();
    let start = |name: &str| Start::on(&folder.join(name)).open_files(FEW_FILES);
    let broker = start("data").start();
    make_logs_in_a_crowd(&broker);
    broker.client().metadata().unwrap();
    // With `max.connections` reached, connections on the brokers' listener are still accepted.
    let broker = Start::on(&folder.join("nodes"))
        .set("listeners", "BROKERS://127.0.0.1:0,CLIENTS://127.0.0.1:0")
        .set("listener.security.protocol.map", "BROKERS:PLAINTEXT,CLIENTS:PLAINTEXT")
        .set("inter.broker.listener.name", "BROKERS")
        .open_files(FEW_FILES)
        .start();
    make_logs_in_a_crowd(&broker);
    broker.client().metadata().unwrap();
    // Clients that connect too often are throttled and then disconnected.
    let broker = start("often").start();
    let limit = "configs --alter --entity-type ips --entity-name 127.0.0.1 --add-config connection_creation_rate=1";
    tool::ask(broker.port, limit);
    make_logs_in_a_crowd(&broker);
}

fn make_logs_in_a_crowd(broker: &Broker) {
    let mut client = broker.client();
    client.metadata().unwrap();
    // Connections beyond the limit wait until they are accepted.
    let crowd = (0..2 * FEW_FILES).map(|_| TcpStream::connect(broker.address()).unwrap());
    let crowd: Vec<TcpStream> = crowd.collect();
    let records = plain_batch("r", 1, 100);
    for topic in (0..10).map(|number| format!("t{number}")) {
        client.create_ready_topic(&topic, 3, &[]);
        for partition in 0..3 {
            let answer = client.produce(&topic, partition, records.clone()).unwrap();
            assert_eq!(answer.error_code, 0, "{topic}-{partition}");
        }
    }
    drop(crowd);
}

#[test]
fn connections_that_never_authenticate_do_not_keep_others_out_for_long() {
    let folder = TestFolder::make();
    let by_system = OpenFiles::share(FEW_FILES as u64).connections;
    let broker = || users::broker(folder.path()).open_files(FEW_FILES);
    keep_places(&broker().start(), by_system);
    let of_listener = "listener.name.sasl_plaintext.max.connections";
    keep_places(&broker().set(of_listener, "3").start(), 3);
}

/// Uses up all connections, and checks that a user can still log in soon.
fn keep_places(broker: &Broker, places: usize) {
    let strangers = (0..places).map(|_| TcpStream::connect(broker.address()).unwrap());
    let strangers: Vec<TcpStream> = strangers.collect();
    let came = Instant::now();
    users::come(broker.address(), "alice");
    // Unauthenticated connections normally have a minute to log in.
    assert!(came.elapsed() < Duration::from_secs(30), "{:?}", came.elapsed());
    drop(strangers);
}

/// Sends requests without logging in until the broker disconnects. `hears` says whether the client reads the responses.
fn ask_without_a_name(mut stream: TcpStream, hears: bool) {
    // Sends many requests at once, so that the broker always has the next one in its buffer.
    let requests = frame(&ApiVersionsRequest::default(), 3, 1).repeat(1000);
    std::thread::scope(|scope| {
        let mut reading = stream.try_clone().unwrap();
        if hears {
            scope.spawn(move || while reading.read(&mut [0; 4096]).is_ok_and(|read| read > 0) {});
        }
        while stream.write_all(&requests).is_ok() {}
    });
}

#[test]
fn sending_other_requests_does_not_extend_the_time_for_a_login() {
    let folder = TestFolder::make();
    let broker = users::broker(folder.path()).set("max.connections", "1").start();
    for hears in [true, false] {
        let (ended, has_ended) = std::sync::mpsc::channel();
        let stream = TcpStream::connect(broker.address()).unwrap();
        std::thread::spawn(move || {
            ask_without_a_name(stream, hears);
            let _ = ended.send(());
        });
        // When connections are needed, the limit for a login is five seconds.
        assert!(
            has_ended.recv_timeout(Duration::from_secs(40)).is_ok(),
            "hears: {hears}"
        );
    }
    users::come(broker.address(), "alice");
}

#[test]
fn max_connections_stays_exact_while_it_changes_and_clients_reconnect() {
    let folder = TestFolder::make();
    let clients = free_port();
    let broker = Start::on(&folder.join("data"))
        .set("listeners", &format!("BROKERS://127.0.0.1:0,CLIENTS://[::]:{clients}"))
        .set("listener.security.protocol.map", "BROKERS:PLAINTEXT,CLIENTS:PLAINTEXT")
        .set("inter.broker.listener.name", "BROKERS")
        .start();
    let mut admin = broker.client();
    let mut allow = |max: usize| {
        let changed = admin.set_config(BROKER, "", "max.connections", &max.to_string());
        changed.is_ok_and(|error| error == 0)
    };
    let ended = AtomicBool::new(false);
    let come = |port: u16| {
        while !ended.load(Ordering::Relaxed) {
            let asked = Client::connect(("127.0.0.1", port)).map(|mut client| {
                client
                    .stream
                    .set_read_timeout(Some(Duration::from_millis(100)))
                    .unwrap();
                // The client may be disconnected, or never be accepted.
                let _ = client.metadata();
                client
            });
            drop(asked);
        }
    };
    std::thread::scope(|scope| {
        (0..20).for_each(|_| drop(scope.spawn(|| come(clients))));
        (0..2).for_each(|_| drop(scope.spawn(|| come(broker.port))));
        let until = Instant::now() + duration();
        let mut numbers = [3, 100, 1, 8, 2].into_iter().cycle();
        let refused = numbers.find(|max| !allow(*max) || Instant::now() > until);
        ended.store(true, Ordering::Relaxed);
        assert!(Instant::now() > until, "{refused:?}");
    });
    // One of the connections belongs to the admin.
    assert!(allow(4));
    let is_served = || {
        let mut client = Client::connect(("127.0.0.1", clients)).unwrap();
        client.stream.set_read_timeout(Some(Duration::from_secs(1))).unwrap();
        client.metadata().ok().map(|_| client)
    };
    let served = || Vec::from_iter((0..5).map_while(|_| is_served())).len();
    Deadline::after(Duration::from_secs(30)).wait_for(served, |places| *places == 3);
}
