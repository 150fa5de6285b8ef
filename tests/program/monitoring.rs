//! Metrics, with the names that dashboards use, and the health check.

use crate::quotas;
use crate::support::client::{fetch_request, produce_request};
use crate::support::waiting::{Deadline, wait_until};
use crate::support::{Broker, Start, TestFolder, free_port, http, roles, users};
use ottla_messages::fetch_request::FetchRequest;
use ottla_messages::fetch_response::FetchResponse;
use ottla_messages::produce_response::ProduceResponse;
use ottla_records::build::BatchSpec;
use ottla_records::compress::Compression;
use ottla_records::{BatchBuilder, Codec};
use ottla_types::ErrorCode;
use std::collections::BTreeMap;
use std::io::{Read, Write};
use std::net::TcpStream;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

pub struct Watched {
    pub broker: Broker,
    http: u16,
    _folder: TestFolder,
}

pub fn start() -> Watched {
    let folder = TestFolder::make();
    let http = free_port();
    let start = Start::on(folder.path())
        .argument("--http")
        .argument(&format!("127.0.0.1:{http}"));
    Watched {
        broker: start.start(),
        http,
        _folder: folder,
    }
}

impl Watched {
    fn exchange(&self, request: &str) -> http::Response {
        http::exchange(("127.0.0.1", self.http), request).unwrap()
    }

    fn get(&self, path: &str) -> http::Response {
        http::get(("127.0.0.1", self.http), path)
    }

    /// Returns the value of each sample, by name with labels.
    pub fn metrics(&self) -> BTreeMap<String, f64> {
        let (status, text) = self.get("/metrics");
        assert_eq!(status, 200);
        let samples = text.lines().filter(|line| !line.starts_with('#'));
        let samples = samples.map(|line| line.rsplit_once(' ').expect("a name and a value"));
        samples
            .map(|(name, value)| (name.to_owned(), value.parse().unwrap()))
            .collect()
    }
}

/// Metrics that Strimzi's Kafka dashboard queries, except those of Kubernetes itself.
const BOARD: &[&str] = &[
    "jvm_gc_collection_seconds_count",
    "jvm_gc_collection_seconds_sum",
    "jvm_memory_used_bytes",
    "jvm_threads_current",
    "kafka_cluster_partition_atminisr",
    "kafka_cluster_partition_replicascount",
    "kafka_cluster_partition_underminisr",
    "kafka_controller_controllerstats_uncleanleaderelections_total",
    "kafka_controller_kafkacontroller_activecontrollercount",
    "kafka_controller_kafkacontroller_offlinepartitionscount",
    "kafka_log_log_size",
    "kafka_network_socketserver_networkprocessoravgidle_percent",
    "kafka_server_brokertopicmetrics_bytesin_total",
    "kafka_server_brokertopicmetrics_bytesout_total",
    "kafka_server_brokertopicmetrics_failedfetchrequests_total",
    "kafka_server_brokertopicmetrics_failedproducerequests_total",
    "kafka_server_brokertopicmetrics_messagesin_total",
    "kafka_server_brokertopicmetrics_totalfetchrequests_total",
    "kafka_server_brokertopicmetrics_totalproducerequests_total",
    "kafka_server_kafkarequesthandlerpool_requesthandleravgidle_percent",
    "kafka_server_kafkaserver_linux_disk_read_bytes",
    "kafka_server_kafkaserver_linux_disk_write_bytes",
    "kafka_server_replicamanager_leadercount",
    "kafka_server_replicamanager_partitioncount",
    "kafka_server_replicamanager_underreplicatedpartitions",
    "kafka_server_socket_server_metrics_connection_count",
    "process_open_fds",
];

#[test]
#[cfg(all(target_os = "linux", target_env = "gnu"))]
fn the_heap_in_use_rises_and_falls_with_the_number_of_partitions() {
    let watched = start();
    let heap = || watched.metrics()["ottla_heap_used_bytes"];
    let mut client = watched.broker.client();
    let empty = heap();
    client.create_ready_topic("wide", 1000, &[]);
    let full = heap();
    assert!(full > empty + 1e6, "{empty} and {full}");
    assert_eq!(client.delete_topic("wide").unwrap(), 0);
    wait_until(|| heap() < full - 5e5);
}

#[test]
fn metrics_of_the_strimzi_dashboard_exist_and_count_client_traffic() {
    let watched = start();
    let mut client = watched.broker.client();
    client.create_ready_topic("orders", 1, &[]);
    let records = crate::support::log::plain_batch("orders", 3, 10);
    let size = records.len() as f64;
    client.append("orders", 0, records);
    client.fetch("orders", 0, 0).unwrap();
    client.fetch("orders", 0, 99).unwrap();
    let metrics = watched.metrics();
    for name in BOARD {
        let is_there = metrics.keys().any(|sample| sample.split('{').next() == Some(name));
        assert!(is_there, "{name}");
    }
    let of_topic = |name: &str| metrics[&format!("kafka_server_brokertopicmetrics_{name}_total{{topic=\"orders\"}}")];
    assert_eq!(of_topic("messagesin"), 3.0);
    assert_eq!((of_topic("bytesin"), of_topic("bytesout")), (size, size));
    assert_eq!(
        (of_topic("totalproducerequests"), of_topic("failedproducerequests")),
        (1.0, 0.0)
    );
    assert_eq!(
        (of_topic("totalfetchrequests"), of_topic("failedfetchrequests")),
        (2.0, 1.0)
    );
    assert_eq!(metrics["kafka_log_log_size{topic=\"orders\",partition=\"0\"}"], size);
    assert_eq!(metrics["kafka_server_replicamanager_leadercount"], 1.0);
    let connections =
        "kafka_server_socket_server_metrics_connection_count{listener=\"PLAINTEXT\",networkProcessor=\"0\"}";
    assert_eq!(metrics[connections], 1.0);
}

#[test]
fn a_partition_that_takes_acks_all_is_not_reported_as_under_min_isr() {
    let watched = start();
    let mut client = watched.broker.client();
    client.create_ready_topic("t", 1, &[("min.insync.replicas", "2")]);
    let records = crate::support::log::plain_batch("t", 1, 10);
    client.append("t", 0, records);
    assert_eq!(
        watched.metrics()["kafka_server_replicamanager_underminisrpartitioncount"],
        0.0
    );
}

#[test]
fn request_times_tell_waiting_from_work() {
    let watched = start();
    let mut client = watched.broker.client();
    client.create_ready_topic("t", 1, &[]);
    let waiting = FetchRequest {
        max_wait_ms: 300,
        min_bytes: 1,
        ..fetch_request("t", 0, 0)
    };
    let _: FetchResponse = client.call(12, &waiting).unwrap();
    let of_follower = FetchRequest {
        replica_id: 2,
        max_wait_ms: 0,
        ..waiting
    };
    let _: FetchResponse = client.call(12, &of_follower).unwrap();
    let records = || crate::support::log::plain_batch("t", 1, 10);
    client.ask(9, &produce_request(0, "t", 0, records())).unwrap();
    client.produce("t", 0, records()).unwrap();
    // A request is counted after its response is sent, and before the next one is handled.
    client.metadata().unwrap();
    let metrics = watched.metrics();
    for (request, count) in [
        ("Produce", 2.0),
        ("Fetch", 2.0),
        ("FetchConsumer", 1.0),
        ("CreateTopics", 1.0),
    ] {
        let name = format!("kafka_network_requestmetrics_totaltimems_count{{request=\"{request}\"}}");
        assert_eq!(metrics[&name], count, "{request}");
    }
    let median = |step: &str| {
        metrics[&format!("kafka_network_requestmetrics_{step}timems{{request=\"FetchConsumer\",quantile=\"0.50\"}}")]
    };
    let steps = ["requestqueue", "local", "remote", "responsequeue", "responsesend"].map(median);
    assert!(
        median("total") > 280.0 && median("local") > 0.0 && median("remote") > median("local"),
        "{steps:?}"
    );
    assert!(
        (steps.iter().sum::<f64>() / median("total") - 1.0).abs() < 0.15,
        "{steps:?}"
    );
    assert_eq!(median("throttle"), 0.0);
}

#[test]
fn partitions_have_the_metrics_of_the_kafka_exporter() {
    let watched = start();
    let mut client = watched.broker.client();
    client.create_ready_topic("t", 2, &[]);
    let records = crate::support::log::plain_batch("t", 5, 10);
    client.append("t", 1, records);
    assert_eq!(client.delete_records("t", 1, 2).unwrap(), Ok(2));
    let metrics = watched.metrics();
    for (name, value) in [
        ("current_offset", 5.0),
        ("oldest_offset", 2.0),
        ("leader", 1.0),
        ("leader_is_preferred", 1.0),
        ("replicas", 1.0),
        ("in_sync_replica", 1.0),
        ("under_replicated_partition", 0.0),
    ] {
        let name = format!("kafka_topic_partition_{name}{{topic=\"t\",partition=\"1\"}}");
        assert_eq!(metrics[&name], value, "{name}");
    }
    assert_eq!(metrics["kafka_topic_partitions{topic=\"t\"}"], 2.0);
    assert_eq!(metrics["kafka_brokers"], 1.0);
}

/// A batch that unpacks to more than 4 MiB is validated in a second attempt, on another thread.
#[test]
fn a_batch_that_takes_long_to_validate_is_counted_once() {
    let watched = start();
    let mut client = watched.broker.client();
    assert_eq!(client.create_topic("t", 1, &[]).unwrap(), 0);
    let compacted = [("cleanup.policy", "compact")];
    client.create_ready_topic("compacted", 1, &compacted);
    // Only the last record has no key, so the compacted topic cannot refuse the batch before it is unpacked.
    let mut batch = BatchBuilder::new(BatchSpec::default());
    batch.push(1, Some(b"key"), Some(&vec![0; 8 << 20]), &[]);
    batch.push(1, None, Some(b"value"), &[]);
    let batch = batch.finish(Compression::of(Codec::Gzip));
    for (topic, error, failed) in [
        ("t", ErrorCode::None, 0.0),
        ("compacted", ErrorCode::InvalidRecord, 1.0),
    ] {
        assert_eq!(
            client.produce(topic, 0, batch.clone()).unwrap().error_code,
            error.code()
        );
        let metrics = watched.metrics();
        let count = |name| metrics[&format!("kafka_server_brokertopicmetrics_{name}_total{{topic=\"{topic}\"}}")];
        assert_eq!(count("totalproducerequests"), 1.0, "{topic}");
        assert_eq!(count("failedproducerequests"), failed, "{topic}");
    }
}

#[test]
fn quota_metrics_exist_only_for_clients_with_a_quota() {
    let watched = start();
    let mut client = watched.broker.client();
    client.create_ready_topic("orders", 1, &[]);
    let mut send = || {
        let records = crate::support::log::plain_batch("orders", 1, 100_000);
        let answer: ProduceResponse = client.call(9, &produce_request(1, "orders", 0, records)).unwrap();
        answer.throttle_time_ms
    };
    let of_client = |metric: &str| {
        let name = format!("kafka_server_quota_{metric}{{resource=\"Produce\",user=\"ANONYMOUS\"}}");
        watched.metrics().get(&name).copied()
    };
    let limit = |per_second| {
        let mut client = watched.broker.client();
        quotas::alter(&mut client, ("user", "ANONYMOUS"), "producer_byte_rate", per_second);
    };
    assert_eq!(send(), 0);
    assert_eq!(of_client("byte_rate"), None, "nobody has a quota");
    limit(1e9);
    // The rate of a single request drops to zero after eleven seconds, and a busy machine may take that long to read
    // it.
    let mut rates = std::iter::repeat_with(|| {
        assert_eq!(send(), 0);
        of_client("byte_rate").unwrap()
    });
    assert!(rates.any(|rate| rate > 100_000.0 / 11.0));
    assert!(of_client("throttle_time").unwrap().is_nan());
    limit(1.0);
    let told = send();
    assert!(told > 0);
    assert_eq!(of_client("throttle_time"), Some(told.into()));
}

#[test]
fn successful_and_failed_logins_are_counted_per_listener() {
    let folder = TestFolder::make();
    let http = free_port();
    let start = users::broker(folder.path()).argument("--http");
    let watched = Watched {
        broker: start.argument(&format!("127.0.0.1:{http}")).start(),
        http,
        _folder: folder,
    };
    let counts = || {
        let metrics = watched.metrics();
        ["successful", "failed"].map(|how| {
            let labels = "{listener=\"SASL_PLAINTEXT\",networkProcessor=\"0\"}";
            let name = format!("kafka_server_socket_server_metrics_{how}_authentication_total{labels}");
            metrics.get(&name).copied().unwrap_or_default()
        })
    };
    // The count before includes the node's own logins.
    let [before, _] = counts();
    users::come(watched.broker.address(), "alice");
    let wrong = users::name_mechanism(watched.broker.address(), "PLAIN").authenticate("\0alice\0wrong");
    assert_eq!(wrong.error_code, 58);
    let [successful, failed] = counts();
    assert!(successful > before, "{successful}, {before} before");
    assert_eq!(failed, 1.0);
}

#[test]
fn a_running_broker_is_healthy_and_invalid_http_requests_are_refused() {
    let watched = start();
    assert_eq!(watched.get("/health"), (200, "ok\n".to_owned()));
    assert_eq!(watched.get("/nothing").0, 404);
    let from_elsewhere = watched.exchange("GET /metrics HTTP/1.1\r\nHost: evil.example\r\n\r\n");
    assert_eq!(from_elsewhere.0, 403, "{from_elsewhere:?}");
    assert_eq!(watched.exchange("DELETE / HTTP/1.1\r\n\r\n").0, 405);
    assert_eq!(watched.exchange("\0\0\0\u{7}").0, 400);
}

/// Health checks must be answered quickly even if hundreds of connections send nothing and closed ones are replaced at
/// once.
#[test]
fn silent_http_connections_do_not_delay_health_checks() {
    const SILENT: usize = 500;
    let watched = start();
    let has_ended = AtomicBool::new(false);
    let stay = |said: &[u8]| {
        while !has_ended.load(Ordering::Relaxed) {
            let Ok(mut stream) = TcpStream::connect(("127.0.0.1", watched.http)) else {
                continue;
            };
            let _ = stream.write_all(said);
            // Waits until the node closes the connection, but at most a second, so that the test can end.
            stream.set_read_timeout(Some(Duration::from_secs(1))).unwrap();
            let _ = stream.read(&mut [0]);
        }
    };
    std::thread::scope(|scope| {
        for number in 0..SILENT {
            scope.spawn(move || stay([&b""[..], b"GET /hea"][number % 2]));
        }
        let probe = |_| {
            let asked = Instant::now();
            (watched.get("/health").0, asked.elapsed())
        };
        let answers: Vec<_> = (0..30).map(probe).collect();
        has_ended.store(true, Ordering::Relaxed);
        // Kubernetes waits one second by default. On a busy machine a few responses may take longer.
        let well = answers
            .iter()
            .filter(|(status, took)| *status == 200 && *took < Duration::from_secs(1));
        assert!(well.count() > 20, "{answers:?}");
    });
}

#[test]
fn a_probe_may_send_its_request_late_although_many_connections_are_silent() {
    let watched = start();
    let connect = || TcpStream::connect(("127.0.0.1", watched.http)).unwrap();
    let silent: Vec<TcpStream> = (0..100).map(|_| connect()).collect();
    // Now the node has accepted all of them.
    assert_eq!(watched.get("/health").0, 200);
    for mut probe in silent {
        probe.write_all(b"GET /health HTTP/1.1\r\n\r\n").unwrap();
        assert_eq!(http::receive(probe).unwrap().0, 200);
    }
}

/// The page shows the traffic of each topic.
#[test]
fn the_web_page_hides_topics_that_anonymous_users_may_not_describe() {
    let folder = TestFolder::make();
    let http = free_port();
    let start = Start::on(folder.path())
        .set("authorizer.class.name", users::AUTHORIZER)
        .set("super.users", "User:admin")
        .set("allow.everyone.if.no.acl.found", "true");
    let watched = Watched {
        broker: start.argument("--http").argument(&format!("127.0.0.1:{http}")).start(),
        http,
        _folder: folder,
    };
    let mut client = watched.broker.client();
    for topic in ["open", "secret"] {
        client.create_ready_topic(topic, 1, &[]);
        let records = crate::support::log::plain_batch(topic, 1, 10);
        client.append(topic, 0, records);
    }
    let topics = || watched.get("/api/cluster");
    assert!(topics().1.contains("open") && topics().1.contains("secret"));
    // From now on, only bob may describe this topic.
    client.allow("bob", 3, (2, "secret"));
    let (status, shown) = topics();
    assert_eq!(status, 200);
    assert!(shown.contains("open") && !shown.contains("secret"), "{shown}");
}

/// Protects against DNS rebinding: a foreign web page whose host name resolves to this node's address.
#[test]
#[ignore = "needs a network namespace with the address 192.0.2.2: scripts/test -k namespaces"]
fn foreign_web_pages_cannot_read_data_by_dns_rebinding() {
    let own = "192.0.2.2";
    let folder = TestFolder::make();
    let http = free_port();
    let start = Start::on(folder.path()).set("advertised.listeners", "PLAINTEXT://kafka.example:9092");
    let start = start.set("ottla.http.client.listener.name", "PLAINTEXT");
    let broker = start.argument("--http").argument(&format!("{own}:{http}")).start();
    let status =
        |host: &str, path: &str| http::call((own, http), &format!("GET {path}"), &format!("Host: {host}\r\n"), "").0;
    let by_address = format!("{own}:{http}");
    for (host, path, expected) in [
        ("evil.example", "/api/cluster", 403),
        ("evil.example:8080", "/api/traffic", 403),
        ("evil.example", "/", 403),
        ("evil.example", "/health", 200),
        ("kafka.example:8080", "/api/cluster", 200),
        (&by_address, "/api/cluster", 200),
    ] {
        assert_eq!(status(host, path), expected, "{host} {path}");
    }
    drop(broker);
}

#[test]
fn health_checks_may_use_head_requests() {
    let watched = start();
    let answer = watched.exchange("HEAD /health HTTP/1.1\r\nHost: localhost\r\n\r\n");
    assert_eq!(answer, (200, String::new()));
}

#[test]
fn a_broker_that_waits_for_its_controller_is_unhealthy() {
    let folder = TestFolder::make();
    roles::format(folder.path(), 1, roles::CLUSTER, &["data"]);
    let http = free_port();
    let start = roles::broker(Start::on(&folder.join("data")), 1, 1);
    let watched = Watched {
        broker: start.set("ottla.http.listener", &format!("127.0.0.1:{http}")).begin(),
        http,
        _folder: folder,
    };
    Deadline::after(Duration::from_secs(30)).wait_until(|| TcpStream::connect(("127.0.0.1", http)).is_ok());
    assert_eq!(watched.get("/health"), (503, "The node is starting.\n".to_owned()));
}

#[test]
fn a_restarted_broker_is_unhealthy_until_its_old_session_expires() {
    let folder = TestFolder::make();
    roles::format(folder.path(), 100, roles::CLUSTER, &["controller"]);
    let controller = roles::controller(folder.path())
        .set("broker.session.timeout.ms", "3000")
        .set("ottla.fast.failover.enable", "false")
        .start();
    let home = folder.join("broker");
    std::fs::create_dir(&home).unwrap();
    roles::format(&home, 1, roles::CLUSTER, &["data"]);
    let broker = |port: u16| {
        let start = Start::on(&home.join("data")).set("broker.heartbeat.interval.ms", "500");
        roles::broker(start, 1, controller.port)
            .argument("--http")
            .argument(&format!("127.0.0.1:{port}"))
    };
    broker(free_port()).start().kill();
    let dead = Instant::now();
    let http = free_port();
    let restarted = std::thread::spawn({
        let start = broker(http);
        move || start.start()
    });
    let health = || http::exchange(("127.0.0.1", http), "GET /health HTTP/1.1\r\n\r\n");
    let is_well = || matches!(health(), Ok((200, _)));
    while !is_well() {
        assert!(!restarted.is_finished() || is_well(), "it serves, and does not say so");
    }
    // The old session expires three seconds after the last heartbeat, which was sent some time before the broker died.
    let after = dead.elapsed();
    assert!(after >= Duration::from_secs(1), "well after {after:?}");
    let broker = restarted.join().unwrap();
    assert_eq!(health().unwrap().0, 200);
    broker.stop();
    controller.stop();
}

#[test]
fn the_web_page_shows_only_the_first_headers_of_a_record_with_a_million() {
    let watched = start();
    let mut client = watched.broker.client();
    client.create_ready_topic("t", 1, &[]);
    let mut batch = BatchBuilder::new(BatchSpec::default());
    let headers = vec![(&b"h"[..], None); 1_000_000];
    batch.push(1, None, Some(b"value"), &headers);
    let batch = batch.finish(Compression::of(Codec::Gzip));
    client.append("t", 0, batch);
    let (status, shown) = watched.get("/api/messages?topic=t");
    assert_eq!(status, 200);
    assert!(shown.contains("value") && shown.contains("and more"), "{shown:.300}");
    assert!(shown.len() < 10_000, "{} bytes", shown.len());
}
