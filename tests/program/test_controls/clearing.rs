//! The light reset. Real clients live through it in `compat/tests/test_resets.py`.

use crate::support::client::{Client, fetch_request, produce_request};
use crate::support::embedded::{Controlled, read, record, write};
use crate::support::groups::coordinator;
use crate::support::transactional::Producer;
use crate::test_controls::actions::join_group;
use ottla::{Cluster, Fault, NodeState};
use ottla_messages::fetch_request::FetchRequest;
use ottla_messages::fetch_response::FetchResponse;
use ottla_messages::writer::Records;
use ottla_records::batch::Batch;

/// The offset of the first batch in the response to this Fetch request.
fn first_offset(client: &mut Client, request: i32) -> Option<i64> {
    let response: FetchResponse = client.answer(11, request).unwrap();
    match &response.responses[0].partitions[0].records {
        Some(Records::Bytes(bytes)) => Batch::parse(bytes).map(|batch| batch.header.base_offset),
        _ => None,
    }
}

#[test]
fn records_and_rules_go_while_connections_and_members_stay() {
    for brokers in [1, 3] {
        let cluster = Controlled::start(Cluster::builder().brokers(brokers).topic("t:1:cleanup.policy=compact"));
        let mut client = cluster.client(cluster.0.leader("t", 0).unwrap());
        join_group(&mut cluster.client(coordinator(&mut client)), "consumer");
        write(&mut client, "t", &["a=1", "b=2"]);
        cluster.0.inject(Fault::disconnect_before().always()).unwrap();
        cluster.0.clear().unwrap();
        assert!(cluster.0.journal().unwrap().is_empty());
        write(&mut client, "t", &["c=3"]);
        assert_eq!(read(&mut client, "t", 0), ["c=3"]);
        let group = cluster.0.group("g").wait().unwrap();
        assert_eq!((group.members.len(), group.lag), (1, Some(1)));
    }
}

#[test]
fn a_consumer_that_was_behind_waits_for_the_first_new_record() {
    let broker = Controlled::single();
    let (mut producer, mut consumer) = (broker.client(1), broker.client(1));
    write(&mut producer, "t", &["a=1", "b=2"]);
    broker.0.clear().unwrap();
    let fetches = broker.0.inject(Fault::count().api("Fetch")).unwrap();
    let fetch = FetchRequest {
        min_bytes: 1,
        max_wait_ms: 600_000,
        ..fetch_request("t", 0, 0)
    };
    let request = consumer.ask(11, &fetch).unwrap();
    fetches.wait(1).unwrap();
    write(&mut producer, "t", &["c=3"]);
    assert_eq!(first_offset(&mut consumer, request), Some(2));
}

#[test]
fn held_requests_carry_no_record_into_the_next_test() {
    let broker = Controlled::single();
    let (mut producer, mut consumer) = (broker.client(1), broker.client(1));
    write(&mut producer, "t", &["a=1"]);
    let holds = [Fault::hold().api("Fetch").after_effect(), Fault::hold().api("Produce")];
    let holds = holds.map(|fault| broker.0.inject(fault).unwrap());
    let request = consumer.ask(11, &fetch_request("t", 0, 0)).unwrap();
    producer.ask(9, &produce_request(-1, "t", 0, record("b=2"))).unwrap();
    assert_eq!(holds.map(|rule| rule.wait(1).unwrap()), [1, 1]);
    broker.0.clear().unwrap();
    producer.read_frame().unwrap();
    assert_eq!(first_offset(&mut consumer, request), None);
    assert!(read(&mut consumer, "t", 0).is_empty());
}

#[test]
fn an_open_transaction_blocks_no_consumer_and_its_producer_goes_on() {
    let broker = Controlled::single();
    let client = &mut broker.client(1);
    let mut producer = Producer::begin(client, "x");
    assert_eq!(producer.send(client, 12, "t", 0).0, 0);
    broker.0.clear().unwrap();
    write(client, "t", &["a=1"]);
    assert_eq!(
        client.stable_offset("t", 0).unwrap(),
        client.offset_for("t", 0, -1).unwrap().1
    );
    assert_eq!(read(client, "t", 0), ["a=1"]);
    assert_eq!(
        (producer.send(client, 12, "t", 0).0, producer.end(client, 5, true)),
        (0, 0)
    );
}

#[test]
fn a_killed_leader_comes_back_without_its_records() {
    let cluster = Controlled::start(Cluster::builder().brokers(3).topic("t"));
    let leader = cluster.0.leader("t", 0).unwrap();
    write(&mut cluster.client(leader), "t", &["a=1"]);
    cluster.0.kill(leader).unwrap();
    cluster.0.clear().unwrap();
    assert!(cluster.0.nodes().iter().all(|node| node.state == NodeState::Running));
    cluster.0.wait_for_isr("t", 3).unwrap();
    cluster.0.move_leader("t", 0, Some(leader)).unwrap();
    assert!(read(&mut cluster.client(leader), "t", 0).is_empty());
}

#[test]
fn a_consumer_that_was_behind_reaches_the_end_without_new_records() {
    let broker = Controlled::single();
    let client = &mut broker.client(1);
    write(client, "t", &["a=1", "b=2"]);
    broker.0.clear().unwrap();
    let Some(Records::Bytes(bytes)) = client.fetch("t", 0, 0).unwrap().records else {
        panic!("no records")
    };
    let header = Batch::parse(&bytes).unwrap().header;
    assert_eq!((header.is_control(), header.next_offset()), (true, 2));
}
