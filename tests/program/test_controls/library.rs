//! Brokers inside of the test's own process.

use crate::support::embedded::{Controlled, connect, read, record, write};
use crate::support::groups::coordinator;
use crate::support::waiting::{eventually, wait_until};
use crate::support::{TestFolder, http};
use crate::test_controls::actions::join_group;
use ottla::{Cluster, Error, ErrorCode, Fault, NodeState};
use ottla_system::PortReservation;
use std::collections::BTreeMap;
use std::io::{Read, Write};
use std::net::{TcpListener, TcpStream};
use std::os::unix::process::CommandExt;
use std::process::Command;
use std::time::Duration;

#[test]
fn brokers_in_one_process_are_independent_and_stop_when_dropped() {
    let [one, other] = [(); 2].map(|()| Cluster::builder().topic("t").start().unwrap());
    let address = one.bootstrap_servers();
    write(&mut connect(&address), "t", &["a=1"]);
    drop(one);
    eventually(|| TcpStream::connect(&address).err());
    assert!(read(&mut connect(&other.bootstrap_servers()), "t", 0).is_empty());
}

#[tokio::test]
async fn a_cluster_starts_and_stops_inside_of_a_task() {
    let cluster = Cluster::builder()
        .brokers(3)
        .controllers(3)
        .topic("t:3")
        .start()
        .unwrap();
    for address in cluster.bootstrap_servers().split(',') {
        let metadata = connect(address).metadata().unwrap();
        let mut leaders = Vec::from_iter(
            metadata.topics[0]
                .partitions
                .iter()
                .map(|partition| partition.leader_id),
        );
        leaders.sort();
        assert_eq!((metadata.brokers.len(), leaders), (3, vec![1, 2, 3]));
    }
}

/// The runtime has one thread, so a wait that blocked it would keep the other task from ever producing.
#[tokio::test]
async fn the_other_tasks_of_an_async_test_run_while_it_waits() {
    let cluster = Cluster::builder()
        .topic("t")
        .test_controls()
        .start_async()
        .await
        .unwrap();
    let rule = cluster.inject(Fault::count().api("Produce")).await.unwrap();
    let address = cluster.bootstrap_servers();
    let producing = tokio::spawn(async move { write(&mut connect(&address), "t", &["a=1"]) });
    assert_eq!(rule.wait(1).await.unwrap(), 1);
    producing.await.unwrap();

    let resetting = tokio::spawn(async move { cluster.reset().await.map(|()| cluster) });
    let cluster = resetting.await.unwrap().unwrap();
    assert!(read(&mut connect(&cluster.bootstrap_servers()), "t", 0).is_empty());
}

#[test]
fn a_cluster_tells_the_address_of_its_web_ui() {
    assert_eq!(Cluster::start().unwrap().web_ui_url(), None);
    for brokers in [1, 2] {
        let cluster = Cluster::builder()
            .brokers(brokers)
            .topic("orders")
            .web_ui()
            .start()
            .unwrap();
        let url = cluster.web_ui_url().unwrap();
        cluster.reset().unwrap();
        let port = url.strip_prefix("http://127.0.0.1:").unwrap().parse().unwrap();
        assert!(http::get(("127.0.0.1", port), "/api/cluster").1.contains("orders"));
    }
}

#[test]
fn brokers_get_the_configured_ids_and_ports() {
    let reserved = [(); 2].map(|()| PortReservation::new().unwrap());
    let ports = [reserved[0].port, 0, reserved[1].port];
    let cluster = Cluster::builder()
        .brokers(3)
        .first_broker_id(0)
        .ports(&ports)
        .start()
        .unwrap();
    let brokers = advertised_brokers(&cluster.bootstrap_servers());
    assert_eq!(Vec::from_iter(brokers.keys().copied()), [0, 1, 2]);
    assert_eq!(brokers[&0], format!("localhost:{}", ports[0]));
    assert_eq!(brokers[&2], format!("localhost:{}", ports[2]));
    cluster.kill(0).unwrap();
    assert!(cluster.kill(3).unwrap_err().to_string().contains("brokers are 0 to 2"));
}

#[test]
fn all_brokers_of_a_cluster_get_the_configured_listeners() {
    let reserved = PortReservation::new().unwrap();
    let fixed = format!("127.0.0.1:{}", reserved.port);
    let cluster = Cluster::builder()
        .brokers(3)
        .set(
            "listeners",
            format!("APPS://{fixed},OTHER://localhost:0,QUORUM://localhost:9093"),
        )
        .set("advertised.listeners", format!("APPS://{fixed}"))
        .set("listener.security.protocol.map", "APPS:PLAINTEXT,OTHER:PLAINTEXT")
        .set("controller.listener.names", "QUORUM")
        .set("inter.broker.listener.name", "OTHER")
        .start()
        .unwrap();
    let addresses = Vec::from_iter(advertised_brokers(&fixed).into_values());
    assert_eq!(addresses.join(","), cluster.bootstrap_servers());
    assert!(addresses.len() == 3 && addresses[0] == fixed);
}

/// Returns the address of each broker, as the first of these brokers advertises it.
fn advertised_brokers(bootstrap_servers: &str) -> BTreeMap<i32, String> {
    let metadata = connect(bootstrap_servers.split(',').next().unwrap())
        .metadata()
        .unwrap();
    let brokers = metadata.brokers.iter();
    BTreeMap::from_iter(brokers.map(|broker| (broker.node_id, format!("{}:{}", broker.host, broker.port))))
}

#[test]
fn errors_are_typed() {
    let taken = TcpListener::bind("127.0.0.1:0").unwrap();
    let of_node = |started: Result<Cluster, Error>| match started {
        Err(Error::Node { id: 1, reason }) => reason,
        other => panic!("{other:?}"),
    };
    let start = Cluster::builder;
    assert!(of_node(start().port(taken.local_addr().unwrap().port()).start()).contains("already in use"));
    assert!(of_node(start().topic("a b").start()).contains("topic a b"));
    assert!(matches!(
        start().set("num.partitions", "x").start(),
        Err(Error::Config(_))
    ));
    for builder in [
        start().set("num.partition", 3),
        start().brokers(0),
        start().topic("t:x"),
        start().brokers(3).ports(&[9092, 9093]),
        start().brokers(3).first_broker_id(98),
        start().brokers(3).set("broker.id", 5),
        start().brokers(3).set("log.dirs", "shared"),
        start().brokers(3).port(9092).set("listeners", "PLAINTEXT://:0"),
        start().brokers(3).set("advertised.listeners", "PLAINTEXT://proxy:443"),
    ] {
        assert!(matches!(builder.start(), Err(Error::Option(_))));
    }
    assert!(matches!(start().fixture("no/such").start(), Err(Error::Fixture { .. })));
    assert!(matches!(Cluster::start().unwrap().kill(2), Err(Error::NotFound(_))));
}

#[test]
fn a_node_that_loses_its_log_dir_ends_alone() {
    let folder = TestFolder::make();
    let cluster = Cluster::builder()
        .directory(folder.join("data"))
        .topic("t")
        .start()
        .unwrap();
    // The node may notice the loss by itself, and then accepts no connection.
    let mut client = connect(&cluster.bootstrap_servers());
    std::fs::rename(folder.join("data"), folder.join("gone")).unwrap();
    std::fs::write(folder.join("data"), "").unwrap();
    let _ = (client.create_topic("u", 1, &[]), client.produce("u", 0, record("a=1")));
    wait_until(|| cluster.nodes()[0].state == NodeState::Dead);
    assert!(matches!(eventually(|| cluster.failure()), Error::Node { id: 1, .. }));
}

#[test]
fn the_data_in_a_directory_outlasts_a_kill_and_the_cluster() {
    let folder = TestFolder::make();
    let start = || Cluster::builder().directory(folder.path()).topic("t").start().unwrap();
    let cluster = start();
    write(&mut connect(&cluster.bootstrap_servers()), "t", &["a=1"]);
    cluster.kill(1).unwrap();
    eventually(|| TcpStream::connect(cluster.bootstrap_servers()).err());
    cluster.restart(1).unwrap();
    write(&mut connect(&cluster.bootstrap_servers()), "t", &["b=2"]);
    drop(cluster);
    let again = start();
    assert_eq!(read(&mut connect(&again.bootstrap_servers()), "t", 0), ["a=1", "b=2"]);
}

/// Between `fork` and `exec`, the child has the node's sockets and locks, too.
#[test]
fn a_reset_works_while_the_test_starts_another_program() {
    let cluster = Cluster::start().unwrap();
    let (mut forked, forking) = std::io::pipe().unwrap();
    let mut command = Command::new("true");
    let linger = move || {
        (&forking)
            .write_all(b"!")
            .inspect(|()| std::thread::sleep(Duration::from_millis(200)))
    };
    // SAFETY: the function makes only two system calls.
    unsafe { command.pre_exec(linger) };
    std::thread::scope(|scope| {
        scope.spawn(|| command.status().unwrap());
        forked.read_exact(&mut [0]).unwrap();
        cluster.reset().unwrap();
    });
}

#[test]
fn typed_controls_inject_faults_and_act() {
    let cluster = Controlled::start(Cluster::builder().brokers(2).topic("t:1:cleanup.policy=compact"));
    let kafka = &cluster.0;
    let leader = kafka.leader("t", 0).unwrap();
    let mut client = cluster.client(leader);
    let fault = Fault::error(ErrorCode::MessageTooLarge)
        .api("Produce")
        .topic("t")
        .partition(0)
        .node(leader);
    let rule = kafka.inject(fault.skip(1).times(2).probability(1.0, 7)).unwrap();
    let codes = ["a=1", "a=2", "a=3", "a=4"].map(|text| client.produce("t", 0, record(text)).unwrap().error_code);
    assert_eq!((codes, rule.hits().unwrap()), ([0, 10, 10, 0], 2));
    assert_eq!(kafka.journal().unwrap()[1].error.as_deref(), Some("MESSAGE_TOO_LARGE"));
    rule.remove().unwrap();
    kafka.compact("t").unwrap();
    assert_eq!(read(&mut client, "t", 0), ["a=4"]);
    kafka.move_leader("t", 0, None).unwrap();
    assert_ne!(kafka.leader("t", 0).unwrap(), leader);

    join_group(&mut cluster.client(coordinator(&mut client)), "consumer");
    kafka.move_group_coordinator("g").unwrap();
    assert!(kafka.group("g").members(0).wait_within(Duration::ZERO).is_err());
    kafka.evict_members("g", None).unwrap();
    kafka.group("g").state("Empty").wait().unwrap();
}
