//! A process dies or a disk stalls, and the rest of the cluster goes on. Sessions and lag times are ten minutes here,
//! so a test fails if the cluster waits for one of them.

use crate::faults::Faults;
use crate::silence::Wire;
use crate::support::client::{Client, produce_request};
use crate::support::cluster::{Cluster, LONG_TIMEOUTS, reassign};
use crate::support::combined::Nodes;
use crate::support::log::plain_batch;
use crate::support::roles::CLUSTER;
use crate::support::transactional::{Producer, coordinator, until_ready};
use crate::support::waiting::{eventually, wait_until};
use crate::support::{Start, TestFolder, roles, tool};
use bytes::Bytes;
use ottla_messages::add_partitions_to_txn_request::{
    AddPartitionsToTxnRequest, AddPartitionsToTxnTopic, AddPartitionsToTxnTransaction,
};
use ottla_messages::describe_quorum_request::{DescribeQuorumRequest, PartitionData, TopicData};
use ottla_messages::describe_quorum_response::DescribeQuorumResponse;
use ottla_messages::metadata_response::{MetadataResponse, MetadataResponsePartition};
use std::io::ErrorKind;
use std::time::{Duration, Instant};

fn records() -> Bytes {
    plain_batch("r", 1, 100)
}

fn write(client: &mut Client, topic: &str) -> i16 {
    client.produce(topic, 0, records()).unwrap().error_code
}

/// Waits until all partitions of the topic are as expected.
fn await_topic(
    client: &mut Client,
    name: &str,
    expected: impl Fn(&MetadataResponsePartition) -> bool,
) -> MetadataResponse {
    let is_expected = |metadata: &MetadataResponse| {
        let topic = metadata.topics.iter().find(|topic| topic.name.as_deref() == Some(name));
        topic.is_some_and(|topic| topic.partitions.iter().all(&expected))
    };
    client.metadata_when(is_expected).unwrap()
}

fn with_stalls(faults: &Faults, start: Start) -> Start {
    faults.under(start).environment("OTTLA_PORTABLE_IO", "1")
}

/// A cluster whose broker 1 is subject to the faults.
fn cluster_with_faults(settings: &[(&str, &str)]) -> (Cluster, Faults) {
    let mut cluster = Cluster::start(&[&LONG_TIMEOUTS, settings].concat());
    let faults = Faults::new(&cluster.home(1));
    cluster.take(1).stop();
    cluster.start_broker_with(1, |start| with_stalls(&faults, start));
    (cluster, faults)
}

#[test]
fn leaders_leave_a_stalled_disk_while_the_other_disk_goes_on() {
    let (cluster, faults) = cluster_with_faults(&[]);
    // New logs take turns between the two log dirs.
    let topics = [
        ("led", [1, 2]),
        ("led-stalled", [1, 2]),
        ("copy", [2, 1]),
        ("copy-stalled", [2, 1]),
    ];
    for (topic, replicas) in topics {
        cluster.create_topic(topic, &replicas);
        assert_eq!(write(&mut cluster.client(replicas[0]), topic), 0);
        assert_eq!(cluster.dirs(1, topic)[0].ends_with("more"), topic.ends_with("stalled"));
    }
    let (mut one, mut two) = (cluster.client(1), cluster.client(2));
    let mut blocked = Vec::from_iter((0..20).map(|_| cluster.client(1)));
    faults.only_in("/more/");
    faults.writes_stall(true);
    for client in &mut blocked {
        client.ask(9, &produce_request(1, "led-stalled", 0, records())).unwrap();
    }
    // This change arrives before the stall is noticed.
    wait_until(|| faults.stalled() > 0);
    reassign(&mut two, "led-stalled", &[2, 1]);
    assert_eq!(write(&mut two, "copy-stalled"), 0);
    assert_eq!((write(&mut one, "led"), write(&mut two, "copy")), (0, 0));
    for client in [&mut one, &mut two] {
        await_topic(client, "led-stalled", |partition| partition.leader_id == 2);
    }
    assert_eq!(write(&mut two, "led-stalled"), 0);
    for client in &mut blocked {
        let ended = client.read_frame().map_err(|error| error.kind());
        assert_ne!(
            ended,
            Err(ErrorKind::WouldBlock),
            "it gets an error, or its connection is closed"
        );
    }
    let doctor = tool::run(&format!(
        "doctor --bootstrap-server 127.0.0.1:{}",
        cluster.broker(2).port
    ));
    assert!(doctor.output.contains("stalled disks"), "{}", doctor.output);
    for topic in ["new", "newer"] {
        cluster.create_topic(topic, &[1, 2]);
        assert_eq!(write(&mut one, topic), 0);
    }

    faults.writes_stall(false);
    for (topic, _) in topics {
        await_topic(&mut one, topic, |partition| {
            partition.isr_nodes.len() == 2 && partition.offline_replicas.is_empty()
        });
        cluster.until_same(2, 1, topic);
    }
}

/// Broker 1 leads "working" from the disk that has its metadata log, and "stalled" from the other one.
fn cluster_with_two_topics(settings: &[(&str, &str)]) -> (Cluster, Faults) {
    let (cluster, faults) = cluster_with_faults(settings);
    for topic in ["working", "stalled"] {
        cluster.create_topic(topic, &[1, 2]);
        assert_eq!(write(&mut cluster.client(1), topic), 0);
    }
    faults.only_in("/more/");
    (cluster, faults)
}

/// Makes an append of broker 1 to this topic wait.
fn block_append(cluster: &Cluster, faults: &Faults, topic: &str) -> Client {
    let mut blocked = cluster.client(1);
    faults.writes_stall(true);
    blocked.ask(9, &produce_request(1, topic, 0, records())).unwrap();
    wait_until(|| faults.stalled() > 0);
    blocked
}

fn expect_withdrawal_until_the_stall_ends(cluster: &Cluster, faults: &Faults) {
    let mut two = cluster.client(2);
    two.metadata_when(|metadata| metadata.brokers.len() == 2).unwrap();
    wait_until(|| cluster.client(1).metadata().is_err());
    wait_until(|| write(&mut two, "working") == 0);
    faults.writes_stall(false);
    await_topic(&mut two, "working", |partition| partition.isr_nodes.len() == 2);
    cluster.client(1).metadata().unwrap();
}

#[test]
fn a_broker_withdraws_while_the_disk_of_its_metadata_log_stalls() {
    let (cluster, faults) = cluster_with_two_topics(&[]);
    faults.only_in("/data/");
    let _blocked = block_append(&cluster, &faults, "working");
    expect_withdrawal_until_the_stall_ends(&cluster, &faults);
}

#[test]
fn a_broker_withdraws_while_the_deletion_of_a_topic_waits_for_a_stalled_disk() {
    let (cluster, faults) = cluster_with_two_topics(&[]);
    let _blocked = block_append(&cluster, &faults, "stalled");
    await_topic(&mut cluster.client(1), "stalled", |partition| partition.leader_id == 2);
    assert_eq!(cluster.client(2).delete_topic("stalled").unwrap(), 0);
    expect_withdrawal_until_the_stall_ends(&cluster, &faults);
}

#[test]
fn a_write_that_succeeds_beside_a_blocked_one_does_not_end_the_stall() {
    let (cluster, faults) = cluster_with_two_topics(&[]);
    for topic in ["third", "alone"] {
        cluster.create_topic(topic, &[1]);
        assert_eq!(write(&mut cluster.client(1), topic), 0);
    }
    assert!(cluster.dirs(1, "alone")[0].ends_with("more"));
    faults.only_in("/stalled-0/");
    let _blocked = block_append(&cluster, &faults, "stalled");
    await_topic(&mut cluster.client(1), "stalled", |partition| partition.leader_id == 2);
    assert_eq!(write(&mut cluster.client(1), "alone"), 0);
    assert_eq!(cluster.client(2).delete_topic("stalled").unwrap(), 0);
    expect_withdrawal_until_the_stall_ends(&cluster, &faults);
}

#[test]
fn a_broker_withdraws_while_the_creation_of_a_log_waits_for_a_stalled_disk() {
    let (cluster, faults) = cluster_with_two_topics(&[]);
    cluster.create_topic("third", &[1, 2]);
    assert_eq!(write(&mut cluster.client(1), "third"), 0);
    faults.writes_stall(true);
    cluster.create_topic("new", &[2, 1]);
    wait_until(|| faults.stalled() > 0);
    let _blocked = block_append(&cluster, &faults, "stalled");
    assert_eq!(write(&mut cluster.client(2), "new"), 0);
    expect_withdrawal_until_the_stall_ends(&cluster, &faults);
}

const TRANSACTIONS: [(&str, &str); 3] = [
    ("transaction.state.log.num.partitions", "1"),
    ("transaction.state.log.min.isr", "1"),
    ("request.timeout.ms", "600000"),
];

/// A producer whose coordinator is broker 1. Its state is in the next log that this broker creates.
fn producer_of_broker_one(cluster: &Cluster) -> Producer {
    cluster.create_topic("__transaction_state", &[1, 2]);
    Producer::begin(&mut cluster.client(1), "p")
}

#[test]
fn a_marker_that_waits_for_the_stalled_disk_of_its_coordinator_goes_to_the_next_leader() {
    let (cluster, faults) = cluster_with_two_topics(&TRANSACTIONS);
    let mut producer = producer_of_broker_one(&cluster);
    let mut one = cluster.client(1);
    assert_eq!(producer.send(&mut one, 12, "stalled", 0), (0, 1));
    faults.writes_stall(true);
    assert_eq!(producer.end(&mut one, 5, true), 0);
    assert_eq!(
        until_ready(|| producer.send(&mut cluster.client(2), 12, "stalled", 0)),
        (0, 3)
    );
}

#[test]
fn a_transaction_goes_on_when_the_disk_of_its_coordinator_stalls() {
    let (cluster, faults) = cluster_with_two_topics(&TRANSACTIONS);
    let mut two = cluster.client(2);
    cluster.create_topic("t", &[2, 1]);
    assert_eq!(write(&mut two, "t"), 0);
    let mut producer = producer_of_broker_one(&cluster);
    // Another broker would send this, and would hold back its next request until it has the response.
    let transactions = vec![AddPartitionsToTxnTransaction {
        transactional_id: "p".into(),
        producer_id: producer.identity.0,
        producer_epoch: producer.identity.1,
        verify_only: false,
        topics: vec![AddPartitionsToTxnTopic {
            name: "t".into(),
            partitions: vec![0],
        }],
    }];
    let mut one = cluster.client(1);
    let request = AddPartitionsToTxnRequest {
        transactions,
        ..Default::default()
    };
    faults.writes_stall(true);
    one.ask(5, &request).unwrap();
    assert_ne!(
        one.read_frame().map_err(|error| error.kind()),
        Err(ErrorKind::WouldBlock)
    );
    assert_eq!(until_ready(|| producer.send(&mut two, 12, "t", 0)), (0, 1));
    assert_eq!(coordinator(&mut two, "p"), 2);
    assert_eq!(producer.end(&mut two, 5, true), 0);
}

#[test]
fn more_clients_than_threads_can_wait_for_the_stalled_disk_of_a_single_node() {
    let folder = TestFolder::make();
    let faults = Faults::new(folder.path());
    let home = folder.path().display();
    let start = Start::on(folder.path()).set("log.dirs", &format!("{home}/data,{home}/more"));
    let broker = with_stalls(&faults, start).start();
    let connect = || broker.client();
    for topic in ["working", "stalled"] {
        assert_eq!(connect().create_topic(topic, 1, &[]).unwrap(), 0);
        assert_eq!(write(&mut connect(), topic), 0);
    }
    faults.only_in("/more/");
    faults.writes_stall(true);
    let mut blocked = Vec::from_iter((0..600).map(|_| connect()));
    for client in &mut blocked {
        client.metadata().unwrap();
        client.ask(9, &produce_request(1, "stalled", 0, records())).unwrap();
    }
    assert_eq!(write(&mut connect(), "working"), 0);
    assert!(faults.stalled() > 0);
    faults.writes_stall(false);
    blocked.iter_mut().for_each(|client| drop(client.read_frame().unwrap()));
    assert_eq!(connect().offset_for("stalled", 0, -1).unwrap(), (0, 601));
}

#[test]
fn a_leader_that_is_busy_with_older_metadata_does_not_wait_for_a_follower_that_has_left() {
    let (cluster, faults) = cluster_with_faults(&[("replica.lag.time.max.ms", "2000")]);
    let (mut client, mut blocked) = (cluster.client(1), cluster.client(1));
    for (topic, replicas) in [("t", &[1, 2][..]), ("deleted", &[1])] {
        cluster.create_topic(topic, replicas);
        assert_eq!(write(&mut client, topic), 0);
    }
    // The deletion waits for this append.
    faults.only_in("/deleted-0/");
    faults.writes_stall(true);
    blocked.ask(9, &produce_request(1, "deleted", 0, records())).unwrap();
    wait_until(|| faults.stalled() > 0);
    assert_eq!(cluster.client(3).delete_topic("deleted").unwrap(), 0);
    cluster.broker(2).suspended(|| assert_eq!(write(&mut client, "t"), 0));
}

#[test]
fn a_killed_broker_is_replaced_and_can_return_before_its_session_ends() {
    let mut cluster = Cluster::start(&LONG_TIMEOUTS);
    cluster.create_topic("t", &[1, 2]);
    assert_eq!(write(&mut cluster.client(1), "t"), 0);
    cluster.take(1).kill();
    let mut client = cluster.client(2);
    await_topic(&mut client, "t", |partition| partition.leader_id == 2);
    assert_eq!(write(&mut client, "t"), 0);
    cluster.start_broker(1);
    await_topic(&mut client, "t", |partition| partition.isr_nodes.len() == 2);
}

#[test]
fn a_killed_broker_keeps_its_session_if_fast_failover_is_off() {
    let mut cluster = Cluster::start(&[
        ("ottla.fast.failover.enable", "false"),
        ("broker.session.timeout.ms", "2000"),
        ("broker.heartbeat.interval.ms", "100"),
    ]);
    cluster.take(1).kill();
    let is_gone = |metadata: &MetadataResponse| metadata.brokers.iter().all(|broker| broker.node_id != 1);
    cluster.client(2).metadata_when(is_gone).unwrap();
    let (_, log) = cluster.controller.stop();
    assert!(log.contains("Broker 1 is fenced: it sent no heartbeat"), "{log}");
}

#[test]
fn closed_connections_fence_neither_a_paused_broker_nor_one_whose_address_the_controller_cannot_reach() {
    let folder = TestFolder::make();
    let wire = Wire::new();
    roles::format(folder.path(), 100, CLUSTER, &["controller"]);
    let controller = roles::controller(folder.path())
        .set("broker.session.timeout.ms", "600000")
        .set("advertised.listeners", &format!("CONTROLLER://127.0.0.1:{}", wire.port))
        .start();
    wire.leads_to(controller.port);
    let [killed, paused, hidden, witness] = [(1, 0), (2, 0), (3, 1), (4, 0)].map(|(node, port)| {
        roles::format(folder.path(), node, CLUSTER, &[&node.to_string()]);
        let start = roles::broker(Start::on(&folder.join(&node.to_string())), node, wire.port);
        start
            .set("advertised.listeners", &format!("PLAINTEXT://127.0.0.1:{port}"))
            .start()
    });
    let mut client = witness.client();
    paused.suspended(|| {
        hidden.suspended(|| {
            killed.kill();
            wire.close_all();
            client.metadata_when(|metadata| metadata.brokers.len() < 4).unwrap();
            // Longer than the controller checks a port.
            let deadline = Instant::now() + Duration::from_secs(2);
            wait_until(|| {
                assert_eq!(client.metadata().unwrap().brokers.len(), 3);
                Instant::now() > deadline
            });
        })
    });
}

/// Combined nodes, each of which leads a partition of the topic "t".
struct Combined {
    nodes: Nodes,
    /// The active controller at the start, and another node.
    active: i32,
    other: i32,
    /// The faults of the former.
    faults: Faults,
}

impl Combined {
    fn start() -> Combined {
        let folders = [(); 3].map(|()| TestFolder::make());
        let mut faults = Vec::from_iter(folders.iter().map(|folder| Faults::new(folder.path())));
        let environment = (1..).zip(&faults).flat_map(|(node, faults)| {
            let variables = faults
                .variables()
                .into_iter()
                .chain([("OTTLA_PORTABLE_IO", "1".into())]);
            variables.map(move |(name, value)| (node, name, value))
        });
        let settings = "broker.session.timeout.ms=600000\nreplica.lag.time.max.ms=600000\n\
                        controller.quorum.fetch.timeout.ms=2000";
        let nodes = Nodes::start_with(settings, "", environment.collect());
        nodes.create("t", "1:2:3,2:3:1,3:1:2");
        let active = active_controller(&nodes, 1);
        let other = active % 3 + 1;
        let faults = faults.remove(active as usize - 1);
        let cluster = Combined {
            nodes,
            active,
            other,
            faults,
        };
        cluster.write_to_all(3);
        cluster
    }

    /// Writes to each partition once it has this many replicas in sync.
    fn write_to_all(&self, in_sync: usize) {
        self.nodes
            .until(self.other, |partition| partition.isr_nodes.len() == in_sync);
        (0..3).for_each(|index| _ = self.nodes.write(index, &records()));
    }
}

fn active_controller(nodes: &Nodes, asked: i32) -> i32 {
    let topics = vec![TopicData {
        topic_name: "__cluster_metadata".into(),
        partitions: vec![PartitionData::default()],
    }];
    let request = DescribeQuorumRequest { topics };
    eventually(|| {
        let response: DescribeQuorumResponse = nodes.client(asked).call(2, &request).unwrap();
        let partition = &response.topics.first()?.partitions[0];
        (partition.error_code == 0).then_some(partition.leader_id)
    })
}

#[test]
fn a_killed_node_is_replaced_before_its_session_ends_even_if_it_was_the_active_controller() {
    let mut cluster = Combined::start();
    cluster.nodes.kill(&[cluster.active]);
    cluster.write_to_all(2);
}

#[test]
fn the_active_controller_and_its_leaders_leave_their_only_disk_when_it_stalls() {
    let cluster = Combined::start();
    let Combined {
        nodes, active, faults, ..
    } = &cluster;
    faults.only_in(nodes.dir(*active).to_str().unwrap());
    faults.writes_stall(true);
    let mut blocked = nodes.client(*active);
    blocked
        .ask(9, &produce_request(-1, "t", active - 1, records()))
        .unwrap();
    cluster.write_to_all(2);
    faults.writes_stall(false);
    cluster.write_to_all(3);
}

#[test]
fn an_active_controller_whose_flushes_outlast_the_fetch_timeout_is_replaced() {
    let Combined {
        nodes,
        active,
        other,
        faults,
    } = Combined::start();
    faults.only_in("__cluster_metadata-0/00000000000000000000.log");
    faults.syncs_take(Duration::from_millis(2_300));
    wait_until(|| active_controller(&nodes, other) != active);
}
