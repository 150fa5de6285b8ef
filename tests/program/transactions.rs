//! Transactions from the view of partition leaders, tested over sockets with a real process.

use crate::support::client::{Client, produce_request};
use crate::support::cluster::{Cluster, led_by};
use crate::support::groups::offset_fetch_request;
use crate::support::log::{batch, numbered, read_committed};
use crate::support::transactional::{Producer, until_ready};
use crate::support::waiting::{wait_for_value, wait_until};
use crate::support::{Start, TestFolder};
use ottla_messages::metadata_response::MetadataResponse;
use ottla_messages::offset_fetch_request::OffsetFetchRequest;
use ottla_messages::offset_fetch_response::OffsetFetchResponse;
use ottla_messages::produce_request::ProduceRequest;
use ottla_messages::produce_response::ProduceResponse;
use ottla_messages::write_txn_markers_request::{WritableTxnMarker, WritableTxnMarkerTopic, WriteTxnMarkersRequest};
use ottla_messages::write_txn_markers_response::WriteTxnMarkersResponse;
use ottla_records::build::BatchSpec;

const UNKNOWN_TOPIC_OR_PARTITION: i16 = 3;
const REQUEST_TIMED_OUT: i16 = 7;
const NOT_ENOUGH_REPLICAS: i16 = 19;
const INVALID_TXN_STATE: i16 = 48;
const INVALID_PRODUCER_EPOCH: i16 = 47;
const TRANSACTION_COORDINATOR_FENCED: i16 = 52;
const UNSTABLE_OFFSET_COMMIT: i16 = 88;
const TRANSACTION_ABORTABLE: i16 = 120;

/// Writes the end markers of a producer to both partitions of `t` and to one that does not exist. Returns the error
/// codes.
fn end(client: &mut Client, epochs: (i16, i32), transaction_version: i8) -> Vec<i16> {
    let topic = |name: &str, indexes: &[i32]| WritableTxnMarkerTopic {
        name: name.into(),
        partition_indexes: indexes.to_vec(),
    };
    let marker = WritableTxnMarker {
        producer_id: 7,
        producer_epoch: epochs.0,
        transaction_result: false,
        topics: vec![topic("t", &[0, 1]), topic("u", &[0])],
        coordinator_epoch: epochs.1,
        transaction_version,
    };
    let request = WriteTxnMarkersRequest { markers: vec![marker] };
    let answer: WriteTxnMarkersResponse = client.call(2, &request).unwrap();
    let topics = answer.markers.iter().flat_map(|marker| &marker.topics);
    let partitions = topics.flat_map(|topic| &topic.partitions);
    partitions.map(|partition| partition.error_code).collect()
}

#[test]
fn a_marker_ends_a_transaction_and_may_be_repeated() {
    let folder = TestFolder::make();
    let broker = Start::on(folder.path())
        // The test writes markers itself, so no coordinator knows this producer.
        .set("transaction.partition.verification.enable", "false")
        .start();
    let mut client = broker.client();
    client.create_ready_topic("t", 2, &[]);
    for index in 0..2 {
        assert_eq!(client.offset_for("t", index, -1).unwrap(), (0, 0));
    }
    let open = BatchSpec {
        transactional: true,
        ..numbered((7, 3), 0)
    };
    let request = ProduceRequest {
        transactional_id: Some("unknown".into()),
        ..produce_request(-1, "t", 0, batch("r", 1, 10, open))
    };
    let written: ProduceResponse = client.call(9, &request).unwrap();
    assert_eq!(written.responses[0].partition_responses[0].error_code, 0);
    let stable = |client: &mut Client| client.stable_offset("t", 0).unwrap();
    assert_eq!(stable(&mut client), 0);
    let unknown = UNKNOWN_TOPIC_OR_PARTITION;
    assert_eq!(end(&mut client, (2, 5), 0), [INVALID_PRODUCER_EPOCH, 0, unknown]);
    assert_eq!(end(&mut client, (3, 5), 2), [INVALID_PRODUCER_EPOCH, 0, unknown]);
    assert_eq!(stable(&mut client), 0);
    // Each transaction has its own epoch (transaction version 2).
    assert_eq!(end(&mut client, (4, 5), 2), [0, 0, unknown]);
    assert_eq!(stable(&mut client), 2);
    assert_eq!(end(&mut client, (4, 5), 2), [0, 0, unknown], "the answer was lost");
    let fenced = TRANSACTION_COORDINATOR_FENCED;
    assert_eq!(end(&mut client, (4, 4), 0), [fenced, fenced, unknown]);
    assert_eq!(stable(&mut client), client.offset_for("t", 0, -1).unwrap().1);
}

#[test]
fn no_more_markers_are_written_once_their_coordinator_may_have_given_up() {
    let folder = TestFolder::make();
    let broker = Start::on(folder.path()).set("request.timeout.ms", "0").start();
    let mut client = broker.client();
    client.create_ready_topic("t", 2, &[]);
    assert_eq!(end(&mut client, (3, 5), 0), [0, REQUEST_TIMED_OUT, REQUEST_TIMED_OUT]);
    assert_eq!(client.offset_for("t", 1, -1).unwrap(), (0, 0));
}

#[test]
fn write_txn_markers_returns_one_row_per_producer() {
    let folder = TestFolder::make();
    let broker = Start::on(&folder.join("data")).start();
    let mut client = broker.client();
    client.create_ready_topic("t", 2, &[]);
    let marker = |indexes: &[i32]| WritableTxnMarker {
        producer_id: 7,
        producer_epoch: 3,
        topics: vec![WritableTxnMarkerTopic {
            name: "t".into(),
            partition_indexes: indexes.to_vec(),
        }],
        ..WritableTxnMarker::default()
    };
    let request = WriteTxnMarkersRequest {
        markers: vec![marker(&[1]), marker(&[0, 1])],
    };
    let answer: WriteTxnMarkersResponse = client.call(1, &request).unwrap();
    assert_eq!(answer.markers.len(), 1, "{answer:?}");
    let partitions = answer.markers[0].topics.iter().flat_map(|topic| &topic.partitions);
    let partitions: Vec<_> = partitions.map(|partition| partition.partition_index).collect();
    assert_eq!((answer.markers[0].topics.len(), partitions), (1, vec![0, 1]));
}

#[test]
fn transactional_records_are_accepted_only_within_their_transaction() {
    let folder = TestFolder::make();
    let broker = Start::on(&folder.join("data")).start();
    let mut client = broker.client();
    client.create_ready_topic("t", 3, &[]);
    let mut nobody = Producer::of("x", (7, 0));
    assert_eq!(
        nobody.send(&mut client, 9, "t", 0).0,
        NOT_ENOUGH_REPLICAS,
        "no coordinator"
    );

    let mut producer = Producer::begin(&mut client, "a");
    assert_eq!(producer.send(&mut client, 10, "t", 0).0, INVALID_TXN_STATE);
    assert_eq!(producer.send(&mut client, 11, "t", 0).0, TRANSACTION_ABORTABLE);
    assert_eq!(producer.add(&mut client, "t", 0), 0);
    assert_eq!(producer.send(&mut client, 9, "t", 0), (0, 0));
    assert_eq!(producer.send(&mut client, 9, "t", 0), (0, 1));
    assert_eq!(producer.send(&mut client, 12, "t", 1), (0, 0), "it is added by this");
    for (partition, stable, end) in [(0, 0, 2), (1, 0, 1), (2, 0, 0)] {
        assert_eq!(client.stable_offset("t", partition).unwrap(), stable);
        assert_eq!(client.offset_for("t", partition, -1).unwrap(), (0, end));
    }
    // A new producer with the same transactional id fences the old one.
    let fenced = producer.identity;
    let mut next = Producer::begin(&mut client, "a");
    assert!(next.identity.1 > fenced.1);
    assert_eq!(producer.send(&mut client, 9, "t", 0).0, INVALID_PRODUCER_EPOCH);
    assert_eq!(producer.send(&mut client, 12, "t", 2).0, INVALID_PRODUCER_EPOCH);
    assert_eq!(client.stable_offset("t", 0).unwrap(), 3, "two records and the marker");
    assert_eq!(next.send(&mut client, 12, "t", 0), (0, 3));
}

#[test]
fn read_committed_returns_committed_records_but_no_aborted_ones() {
    let folder = TestFolder::make();
    let broker = Start::on(&folder.join("data")).start();
    let mut client = broker.client();
    client.create_ready_topic("t", 1, &[]);
    for (version, ending) in [(11, 3), (12, 5)] {
        let mut producer = Producer::begin(&mut client, "a");
        for committed in [true, false] {
            if version < 12 {
                assert_eq!(producer.add(&mut client, "t", 0), 0);
            }
            let key = format!("{version} {committed}");
            let sent = producer.try_send(&mut client, version, ("t", 0), &key);
            assert_eq!(sent.unwrap().0, 0);
            assert_eq!(producer.end(&mut client, ending, committed), 0);
        }
    }
    wait_for_value(|| client.stable_offset("t", 0).unwrap(), 8);
    assert_eq!(read_committed(&mut client, "t", 0).unwrap(), ["11 true", "12 true"]);
}

#[test]
fn a_waiting_read_committed_fetch_is_answered_when_the_transaction_ends() {
    let folder = TestFolder::make();
    let broker = Start::on(&folder.join("data")).start();
    let mut client = broker.client();
    client.create_ready_topic("t", 1, &[]);
    let mut producer = Producer::begin(&mut client, "a");
    assert_eq!(producer.send(&mut client, 12, "t", 0), (0, 0));
    let mut waiting = broker.client();
    // Waits longer than all timeouts of this test.
    let reader = std::thread::spawn(move || waiting.await_committed("t", 0, 0, i32::MAX));
    for sent in 1..20 {
        assert_eq!(producer.send(&mut client, 12, "t", 0), (0, sent));
    }
    assert_eq!(producer.end(&mut client, 5, true), 0);
    let read = reader.join().unwrap().unwrap();
    assert_eq!((read.error_code, read.last_stable_offset), (0, 21));
}

/// Error code and committed offset of the group `g`.
fn committed(client: &mut Client, require_stable: bool) -> (i16, i64) {
    let request = OffsetFetchRequest {
        require_stable,
        ..offset_fetch_request(vec![0])
    };
    let (code, offset) = until_ready(|| {
        let answer: OffsetFetchResponse = client.call(7, &request).unwrap();
        let partition = answer.topics.first().map(|topic| topic.partitions[0].clone());
        let told = partition.map_or((0, -1), |partition| (partition.error_code, partition.committed_offset));
        (answer.error_code, told)
    });
    assert_eq!(code, 0);
    offset
}

#[test]
fn offsets_of_an_open_transaction_stay_pending_after_a_crash() {
    let folder = TestFolder::make();
    let start = || Start::on(&folder.join("data")).start();
    let mut broker = start();
    let mut client = broker.client();
    for topic in ["t", "__consumer_offsets"] {
        assert_eq!(client.create_topic(topic, 1, &[]).unwrap(), 0);
    }
    client.await_leaders().unwrap();
    let mut producer = Producer::begin(&mut client, "a");
    let mut before = -1;
    for (offset, is_committed) in [(5, true), (7, false), (9, true)] {
        assert_eq!(producer.commit_offset(&mut client, "g", "t", offset), 0);
        for round in ["running", "killed"] {
            assert_eq!(committed(&mut client, false), (0, before), "{round}");
            assert_eq!(committed(&mut client, true), (UNSTABLE_OFFSET_COMMIT, -1), "{round}");
            if round == "running" {
                broker.kill();
                broker = start();
                client = broker.client();
            }
        }
        assert_eq!(producer.end(&mut client, 5, is_committed), 0);
        before = if is_committed { offset } else { before };
        wait_for_value(|| committed(&mut client, true), (0, before));
    }
}

/// The leader of `t` according to the broker `asked`, once it is no longer `gone`.
fn leader(cluster: &Cluster, asked: i32, gone: i32) -> i32 {
    let leads = |metadata: &MetadataResponse| {
        let mut topics = metadata.topics.iter();
        let topic = topics.find(|topic| topic.name.as_deref() == Some("t")).unwrap();
        topic.partitions[0].leader_id
    };
    let metadata = cluster
        .client(asked)
        .metadata_when(|metadata| ![-1, gone].contains(&leads(metadata)));
    leads(&metadata.unwrap())
}

#[test]
fn read_committed_returns_exactly_the_committed_records_after_a_leader_dies() {
    const ROUNDS: usize = 30;
    let mut cluster = Cluster::start(&[
        ("broker.session.timeout.ms", "1000"),
        ("broker.heartbeat.interval.ms", "100"),
    ]);
    // The coordinator runs on another broker than the leader.
    cluster.create_topic("t", &[1, 2, 3]);
    let mut coordinator = cluster.client(3);
    coordinator.metadata_when(led_by(1)).unwrap();
    cluster.create_topic("__transaction_state", &[3, 2]);
    let mut producer = Producer::begin(&mut coordinator, "a");
    let mut leads = 1;
    let mut expected = Vec::new();
    let mut client = cluster.client(leads);
    for round in 0..ROUNDS {
        if round == ROUNDS / 3 {
            // Kills the leader in the middle of a transaction, with an aborted one before it.
            assert_eq!(producer.try_send(&mut client, 12, ("t", 0), "lost").unwrap().0, 0);
            cluster.take(1).kill();
            leads = leader(&cluster, 3, 1);
            client = cluster.client(leads);
        }
        if round == 2 * ROUNDS / 3 {
            cluster.start_broker(1);
            cluster.until_same(leads, 1, "t");
        }
        let key = format!("round {round}");
        let sent = until_ready(|| producer.try_send(&mut client, 12, ("t", 0), &key).unwrap());
        assert_eq!(sent.0, 0, "{key}");
        let committed = round % 3 != ROUNDS / 3 % 3;
        if committed {
            expected.push(key);
        }
        assert_eq!(producer.end(&mut coordinator, 5, committed), 0);
    }
    wait_until(|| client.stable_offset("t", 0).unwrap() == client.offset_for("t", 0, -1).unwrap().1);
    assert_eq!(read_committed(&mut client, "t", 0).unwrap(), expected);
    // The follower that copied the records must have the same log.
    cluster.until_same(leads, 1, "t");
    cluster.take(leads).stop();
    let next = leader(&cluster, 3, leads);
    assert_eq!(read_committed(&mut cluster.client(next), "t", 0).unwrap(), expected);
}
