//! Brokers inside of the test's own process.

use crate::support::TestFolder;
use crate::support::embedded::{Controlled, connect, read, record, write};
use crate::support::groups::coordinator;
use crate::support::waiting::{eventually, wait_until};
use crate::test_controls::actions::join_group;
use ottla::{Cluster, Error, ErrorCode, Fault, NodeError, NodeState};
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

#[test]
fn errors_are_typed() {
    let taken = TcpListener::bind("127.0.0.1:0").unwrap();
    let of_node = |started: Result<Cluster, Error>| match started {
        Err(Error::Node { id: 1, error }) => error,
        other => panic!("{other:?}"),
    };
    let start = Cluster::builder;
    assert!(matches!(
        *of_node(start().port(taken.local_addr().unwrap().port()).start()),
        NodeError::Bind { .. }
    ));
    assert!(matches!(
        *of_node(start().topic("a b").start()),
        NodeError::Topic { .. }
    ));
    assert!(matches!(
        start().set("num.partitions", "x").start(),
        Err(Error::Config(_))
    ));
    for builder in [
        start().set("num.partition", 3),
        start().brokers(0),
        start().topic("t:x"),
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
