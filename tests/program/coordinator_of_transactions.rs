//! Transactions in real processes: consumers with `read_committed` see committed records and no aborted ones, and a
//! coordinator that crashes leaves no transaction half finished.

use crate::support::client::{Client, produce_request};
use crate::support::cluster::Cluster;
use crate::support::log::{batch, numbered};
use crate::support::waiting::{Deadline, TIMEOUT, wait_for, wait_for_value};
use crate::support::{Broker, Start, TestFolder};
use ottla_messages::add_partitions_to_txn_request::{AddPartitionsToTxnRequest, AddPartitionsToTxnTopic};
use ottla_messages::add_partitions_to_txn_response::AddPartitionsToTxnResponse;
use ottla_messages::describe_transactions_request::DescribeTransactionsRequest;
use ottla_messages::describe_transactions_response::DescribeTransactionsResponse;
use ottla_messages::end_txn_request::EndTxnRequest;
use ottla_messages::end_txn_response::EndTxnResponse;
use ottla_messages::fetch_request as fetch;
use ottla_messages::fetch_request::FetchRequest;
use ottla_messages::fetch_response::{FetchResponse, PartitionData};
use ottla_messages::find_coordinator_request::FindCoordinatorRequest;
use ottla_messages::find_coordinator_response::FindCoordinatorResponse;
use ottla_messages::init_producer_id_request::InitProducerIdRequest;
use ottla_messages::init_producer_id_response::InitProducerIdResponse;
use ottla_messages::produce_request::ProduceRequest;
use ottla_messages::produce_response::ProduceResponse;
use ottla_records::build::BatchSpec;
use std::collections::BTreeSet;
use std::fmt::Debug;

const TOPIC: &str = "t";
const ID: &str = "x";
const TRANSACTION: i8 = 1;
const CONCURRENT_TRANSACTIONS: i16 = 51;
const PRODUCER_FENCED: i16 = 90;
const NOT_LEADER: i16 = 6;
const NOT_ENOUGH_REPLICAS: i16 = 19;
const INVALID_PRODUCER_EPOCH: i16 = 47;

type Producer = (i64, i16);

/// Repeats a request while the coordinator is not ready or the previous transaction is still ending.
#[track_caller]
fn settled<A: Debug>(ask: impl FnMut() -> A, error: impl Fn(&A) -> i16) -> A {
    wait_for(ask, |answer| {
        ![14, 15, 16, CONCURRENT_TRANSACTIONS].contains(&error(answer))
    })
}

fn start(folder: &TestFolder) -> (Broker, Client) {
    let broker = Start::on(folder.path())
        .set("transaction.state.log.num.partitions", "2")
        .start();
    let mut client = broker.client();
    coordinator(&mut client);
    (broker, client)
}

/// Finds the coordinator of the transactional id.
fn coordinator(client: &mut Client) -> i32 {
    let find = FindCoordinatorRequest {
        key: ID.into(),
        key_type: TRANSACTION,
        ..FindCoordinatorRequest::default()
    };
    let found: FindCoordinatorResponse = settled(
        || client.call(3, &find).unwrap(),
        |found: &FindCoordinatorResponse| found.error_code,
    );
    assert_eq!(found.error_code, 0);
    found.node_id
}

fn init(client: &mut Client, timeout_ms: i32) -> Producer {
    let request = InitProducerIdRequest {
        transactional_id: Some(ID.into()),
        transaction_timeout_ms: timeout_ms,
        producer_epoch: -1,
        ..InitProducerIdRequest::default()
    };
    let ask = || client.call::<_, InitProducerIdResponse>(4, &request).unwrap();
    let answer = settled(ask, |answer| answer.error_code);
    assert_eq!(answer.error_code, 0);
    (answer.producer_id, answer.producer_epoch)
}

fn add(client: &mut Client, producer: Producer) -> i16 {
    add_topics(client, producer, &[TOPIC])
}

fn add_topics(client: &mut Client, (producer, epoch): Producer, topics: &[&str]) -> i16 {
    let topics = topics.iter().map(|topic| AddPartitionsToTxnTopic {
        name: (*topic).into(),
        partitions: vec![0],
    });
    let request = AddPartitionsToTxnRequest {
        v3_and_below_transactional_id: ID.into(),
        v3_and_below_producer_id: producer,
        v3_and_below_producer_epoch: epoch,
        v3_and_below_topics: topics.collect(),
        ..AddPartitionsToTxnRequest::default()
    };
    let error = |answer: &AddPartitionsToTxnResponse| {
        answer.results_by_topic_v3_and_below[0].results_by_partition[0].partition_error_code
    };
    error(&settled(|| client.call(3, &request).unwrap(), error))
}

fn produce(client: &mut Client, producer: Producer, sequence: i32, name: &str) -> i16 {
    produce_to(client, TOPIC, producer, sequence, name)
}

fn produce_to(client: &mut Client, topic: &str, producer: Producer, sequence: i32, name: &str) -> i16 {
    let spec = BatchSpec {
        transactional: true,
        ..numbered(producer, sequence)
    };
    let request = ProduceRequest {
        transactional_id: Some(ID.into()),
        ..produce_request(-1, topic, 0, batch(name, 1, 10, spec))
    };
    let answer: ProduceResponse = client.call(9, &request).unwrap();
    answer.responses[0].partition_responses[0].error_code
}

fn end(client: &mut Client, (producer_id, producer_epoch): Producer, committed: bool) -> i16 {
    let request = EndTxnRequest {
        transactional_id: ID.into(),
        producer_id,
        producer_epoch,
        committed,
    };
    let ask = || client.call::<_, EndTxnResponse>(3, &request).unwrap();
    settled(ask, |answer| answer.error_code).error_code
}

fn state(client: &mut Client) -> String {
    let request = DescribeTransactionsRequest {
        transactional_ids: vec![ID.into()],
    };
    let ask = || client.call::<_, DescribeTransactionsResponse>(0, &request).unwrap();
    let answer = settled(ask, |answer| answer.transaction_states[0].error_code);
    answer.transaction_states[0].transaction_state.to_string()
}

/// The last stable offset and the number of aborted transactions.
fn committed(client: &mut Client) -> (i64, usize) {
    let (stable, _, aborted) = read(client, TOPIC);
    (stable, aborted)
}

/// The number of aborted transactions, or `None` while one is open. After a coordinator crash a marker may be written
/// twice.
fn ended(client: &mut Client, topic: &str) -> Option<usize> {
    let (stable, end, aborted) = read(client, topic);
    (stable == end).then_some(aborted)
}

/// The last stable offset, the log end offset, and the number of aborted transactions reported to a consumer that reads
/// the whole log.
fn read(client: &mut Client, topic: &str) -> (i64, i64, usize) {
    let mut at = 0;
    let mut aborted = BTreeSet::new();
    loop {
        let found = read_from(client, topic, at);
        let named = found.aborted_transactions.into_iter().flatten();
        aborted.extend(named.map(|transaction| transaction.first_offset));
        at += 1;
        if at >= found.last_stable_offset {
            return (found.last_stable_offset, found.high_watermark, aborted.len());
        }
    }
}

fn read_from(client: &mut Client, topic: &str, fetch_offset: i64) -> PartitionData {
    let partition = fetch::FetchPartition {
        fetch_offset,
        partition_max_bytes: 1 << 20,
        ..fetch::FetchPartition::default()
    };
    let request = FetchRequest {
        max_bytes: 1 << 20,
        isolation_level: 1,
        topics: vec![fetch::FetchTopic {
            topic: topic.into(),
            partitions: vec![partition],
            ..fetch::FetchTopic::default()
        }],
        ..FetchRequest::default()
    };
    let mut answer: FetchResponse = client.call(11, &request).unwrap();
    answer.responses.remove(0).partitions.remove(0)
}

#[test]
fn the_last_stable_offset_advances_only_when_a_transaction_ends() {
    let folder = TestFolder::make();
    let (_broker, mut client) = start(&folder);
    client.create_ready_topic(TOPIC, 1, &[]);
    let producer = init(&mut client, 60_000);
    for (sequence, commit, completed, seen) in
        [(0, true, "CompleteCommit", (2, 0)), (1, false, "CompleteAbort", (4, 1))]
    {
        let before = committed(&mut client).0;
        assert_eq!(add(&mut client, producer), 0);
        assert_eq!(produce(&mut client, producer, sequence, "r"), 0);
        assert_eq!(committed(&mut client).0, before, "nobody knows yet how it ends");
        assert_eq!(end(&mut client, producer, commit), 0);
        wait_for_value(|| state(&mut client), completed);
        assert_eq!(committed(&mut client), seen);
    }
}

#[test]
fn a_new_producer_fences_the_old_one_and_aborts_its_transaction() {
    let folder = TestFolder::make();
    let (_broker, mut client) = start(&folder);
    client.create_ready_topic(TOPIC, 1, &[]);
    let old = init(&mut client, 60_000);
    assert_eq!(add(&mut client, old), 0);
    assert_eq!(produce(&mut client, old, 0, "old"), 0);
    let new = init(&mut client, 60_000);
    assert!(new.0 == old.0 && new.1 > old.1);
    assert_eq!(
        committed(&mut client),
        (2, 1),
        "the old one's record, and that it does not count"
    );
    assert_eq!(produce(&mut client, old, 1, "old"), INVALID_PRODUCER_EPOCH);
    assert_eq!(add(&mut client, old), PRODUCER_FENCED);
    assert_eq!(end(&mut client, old, true), PRODUCER_FENCED);
    assert_eq!(add(&mut client, new), 0);
    assert_eq!(produce(&mut client, new, 0, "new"), 0);
    assert_eq!(end(&mut client, new, true), 0);
    wait_for_value(|| state(&mut client), "CompleteCommit");
}

#[test]
fn a_transaction_that_is_open_for_too_long_is_aborted() {
    let folder = TestFolder::make();
    let (_broker, mut client) = start(&folder);
    client.create_ready_topic(TOPIC, 1, &[]);
    let producer = init(&mut client, 1);
    assert_eq!(add(&mut client, producer), 0);
    wait_for_value(|| state(&mut client), "CompleteAbort");
    assert_eq!(end(&mut client, producer, true), PRODUCER_FENCED);
}

#[test]
fn a_prepared_commit_is_completed_after_the_coordinator_was_killed() {
    let folder = TestFolder::make();
    let (mut broker, mut client) = start(&folder);
    client.create_ready_topic(TOPIC, 1, &[]);
    let producer = init(&mut client, 60_000);
    for round in 0..5 {
        assert_eq!(add(&mut client, producer), 0);
        assert_eq!(produce(&mut client, producer, round, "r"), 0);
        assert_eq!(end(&mut client, producer, true), 0);
        // The partition may not have the marker yet.
        broker.kill();
        (broker, client) = start(&folder);
        client.await_leaders().unwrap();
        wait_for_value(|| state(&mut client), "CompleteCommit");
        assert_eq!(ended(&mut client, TOPIC), Some(0));
    }
    // An undecided transaction stays open, so the producer can still commit or abort it.
    assert_eq!(add(&mut client, producer), 0);
    assert_eq!(produce(&mut client, producer, 5, "r"), 0);
    broker.kill();
    let (_broker, mut client) = start(&folder);
    assert_eq!(state(&mut client), "Ongoing");
    assert_eq!(end(&mut client, producer, false), 0);
    wait_for_value(|| state(&mut client), "CompleteAbort");
    assert_eq!(ended(&mut client, TOPIC), Some(1));
}

#[test]
fn all_partition_leaders_get_transaction_markers_even_if_the_coordinator_dies() {
    let topics = ["on-1", "on-2", "on-3"];
    let mut cluster = Cluster::start(&[
        ("broker.session.timeout.ms", "1000"),
        ("broker.heartbeat.interval.ms", "100"),
        ("transaction.state.log.num.partitions", "1"),
    ]);
    for (node, topic) in (1..).zip(topics) {
        cluster.create_topic(topic, &[node]);
    }
    let home = coordinator(&mut cluster.client(1));
    let mut client = cluster.client(home);
    let producer = init(&mut client, 60_000);
    let write = |cluster: &Cluster, client: &mut Client, sequence| {
        assert_eq!(add_topics(client, producer, &topics), 0);
        for (node, topic) in (1..).zip(topics) {
            let mut leader = cluster.client(node);
            let wrote = settled(
                || produce_to(&mut leader, topic, producer, sequence, "r"),
                // The broker may have to register again first, because its session is short.
                |error| match *error {
                    NOT_LEADER | NOT_ENOUGH_REPLICAS => CONCURRENT_TRANSACTIONS,
                    error => error,
                },
            );
            assert_eq!(wrote, 0);
        }
    };
    write(&cluster, &mut client, 0);
    assert_eq!(end(&mut client, producer, true), 0);
    wait_for_value(|| state(&mut client), "CompleteCommit");
    for (node, topic) in (1..).zip(topics) {
        assert_eq!(ended(&mut cluster.client(node), topic), Some(0));
    }

    write(&cluster, &mut client, 1);
    let away = home % 3 + 1;
    let other = (home + 1) % 3 + 1;
    cluster.take(away).kill();
    assert_eq!(end(&mut client, producer, false), 0);
    // The transaction cannot complete without the killed broker's partition. The next coordinator has to wait for it,
    // too.
    assert_eq!(state(&mut client), "PrepareAbort");
    cluster.take(home).kill();
    cluster.start_broker(away);
    let deadline = Deadline::after(TIMEOUT);
    for node in [away, other] {
        deadline.wait_until(|| ended(&mut cluster.client(node), topics[node as usize - 1]) == Some(1));
    }
    cluster.start_broker(home);
    let successor = deadline.wait_for(|| coordinator(&mut cluster.client(other)), |node| *node != home);
    let mut client = cluster.client(successor);
    wait_for_value(|| state(&mut client), "CompleteAbort");
    assert_eq!(ended(&mut cluster.client(home), topics[home as usize - 1]), Some(1));
}

#[test]
fn internal_topics_cannot_be_added_to_a_transaction() {
    let folder = TestFolder::make();
    let (_broker, mut client) = start(&folder);
    let producer = init(&mut client, 60_000);
    const TOPIC_AUTHORIZATION_FAILED: i16 = 29;
    assert_eq!(
        add_topics(&mut client, producer, &["__transaction_state"]),
        TOPIC_AUTHORIZATION_FAILED
    );
    assert_eq!(state(&mut client), "Empty");
}
