//! Advances of the clock, and compaction on request.

use crate::support::embedded::{Controlled, commit, read, write};
use crate::support::transactional::Producer;
use crate::test_controls::actions::join_group;
use ottla::Cluster;
use ottla_records::build::{BatchBuilder, BatchSpec};
use ottla_records::compress::Compression;
use ottla_system as system;
use serde_json::{Value, json};

const HOUR: i64 = 3_600_000;
const DAY: i64 = 24 * HOUR;

fn advance(cluster: &Controlled, advance_ms: i64) {
    cluster.call("POST /clock", json!({"advance_ms": advance_ms}));
}

#[test]
fn records_expire_by_the_time_that_has_passed_since_they_were_written() {
    for brokers in [1, 3] {
        let cluster = Controlled::start(Cluster::builder().brokers(brokers).topic("t:1:segment.ms=86400000"));
        let mut client = cluster.client(cluster.get("/topics/t")["partitions"][0]["leader"].as_i64().unwrap() as i32);
        write(&mut client, "t", &["old=1"]);
        advance(&cluster, 6 * DAY);
        write(&mut client, "t", &["new=1"]);
        assert_eq!(read(&mut client, "t", 0), ["old=1", "new=1"]);
        advance(&cluster, DAY);
        assert_eq!(read(&mut client, "t", 0), ["new=1"]);
        advance(&cluster, 5 * DAY);
        assert_eq!(read(&mut client, "t", 0), ["new=1"]);
        advance(&cluster, DAY);
        assert!(read(&mut client, "t", 0).is_empty());
    }
}

#[test]
fn an_advance_ages_the_records_that_exist_even_if_the_clock_of_their_client_differs() {
    let broker = Controlled::single();
    let mut client = broker.client(1);
    let mut write = |ahead_ms| {
        let mut batch = BatchBuilder::new(BatchSpec::default());
        batch.push(system::date() + ahead_ms, Some(b"k"), None, &[]);
        client.append("t", 0, batch.finish(Compression::NONE));
    };
    write(60_000);
    advance(&broker, 8 * DAY);
    assert!(read(&mut broker.client(1), "t", 0).is_empty());
    write(-60_000);
    advance(&broker, 6 * DAY);
    assert_eq!(read(&mut broker.client(1), "t", 0), ["k"]);
}

#[test]
fn an_advance_outlasts_a_restart_but_not_a_reset() {
    let broker = Controlled::single();
    write(&mut broker.client(1), "t", &["a=1"]);
    advance(&broker, 4 * DAY);
    broker.0.restart(1).unwrap();
    advance(&broker, 4 * DAY);
    assert!(read(&mut broker.client(1), "t", 0).is_empty());
    assert_eq!(broker.get("/clock")["advanced_ms"], 8 * DAY);
    broker.0.reset().unwrap();
    assert_eq!(broker.get("/clock")["advanced_ms"], 0);
}

#[test]
fn compaction_keeps_to_the_lag_and_a_tombstone_lasts_for_its_retention() {
    let broker = Controlled::start(
        Cluster::builder()
            .topic("t:1:cleanup.policy=compact:min.compaction.lag.ms=3600000")
            .topic("plain"),
    );
    let mut client = broker.client(1);
    write(&mut client, "t", &["a=1", "b=1", "b", "a=2"]);
    broker.call("POST /actions/compact", json!({"topic": "t"}));
    assert_eq!(read(&mut client, "t", 0).len(), 4);
    advance(&broker, 2 * HOUR);
    assert_eq!(read(&mut client, "t", 0), ["b", "a=2"]);
    advance(&broker, 20 * HOUR);
    assert_eq!(read(&mut client, "t", 0), ["b", "a=2"]);
    advance(&broker, 4 * HOUR);
    assert_eq!(read(&mut client, "t", 0), ["a=2"]);
    assert_eq!(
        broker
            .try_call("POST /actions/compact", json!({"topic": "plain"}))
            .unwrap_err()
            .0,
        409
    );
}

#[test]
fn the_active_segment_is_compacted_on_request_or_when_it_is_old() {
    let broker = Controlled::start(Cluster::builder().topic("t:1:cleanup.policy=compact"));
    let mut client = broker.client(1);
    write(&mut client, "t", &["a=1", "a=2"]);
    broker.call("POST /actions/compact", json!({"topic": "t"}));
    assert_eq!(read(&mut client, "t", 0), ["a=2"]);
    write(&mut client, "t", &["a", "b=1"]);
    advance(&broker, 30 * DAY);
    assert_eq!(read(&mut client, "t", 0), ["b=1"]);
}

#[test]
fn a_transaction_is_aborted_when_its_timeout_has_passed_even_across_a_restart() {
    let broker = Controlled::start(Cluster::builder().topic("t:1:retention.ms=-1"));
    let mut client = broker.client(1);
    let mut producer = Producer::with_timeout(&mut client, "x", 900_000);
    assert_eq!(
        (
            producer.add(&mut client, "t", 0),
            producer.send(&mut client, 11, "t", 0).0
        ),
        (0, 0)
    );
    advance(&broker, 300_000);
    broker.0.restart(1).unwrap();
    advance(&broker, 300_000);
    assert_eq!(broker.client(1).stable_offset("t", 0).unwrap(), 0);
    advance(&broker, 300_000);
    assert_eq!(broker.client(1).stable_offset("t", 0).unwrap(), 2);
}

#[test]
fn offsets_expire_a_week_after_their_commit() {
    let broker = Controlled::single();
    advance(&broker, 30 * DAY);
    commit(&mut broker.client(1), 0);
    advance(&broker, 6 * DAY);
    broker.get("/groups/g");
    advance(&broker, DAY);
    assert_eq!(broker.try_call("GET /groups/g", Value::Null).unwrap_err().0, 404);
}

#[test]
fn members_expire_only_on_request() {
    for kind in ["classic", "consumer", "share", "streams"] {
        let broker = Controlled::single();
        join_group(&mut broker.client(1), kind);
        advance(&broker, DAY);
        assert_eq!(
            broker.get("/groups/g")["members"].as_array().unwrap().len(),
            1,
            "{kind}"
        );
        broker.call("POST /clock", json!({"advance_ms": HOUR, "expire_sessions": true}));
        broker.get("/groups/g?members=0");
    }
}
