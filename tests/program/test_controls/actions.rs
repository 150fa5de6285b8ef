//! Actions, and waits for groups.

use crate::streams_groups;
use crate::support::client::Client;
use crate::support::embedded::{Controlled, commit, read, record, write};
use crate::support::groups::coordinator;
use crate::support::transactional::{Producer, until_ready};
use crate::support::waiting::eventually;
use ottla::Cluster;
use ottla_messages::consumer_group_heartbeat_request::ConsumerGroupHeartbeatRequest;
use ottla_messages::heartbeat_request::HeartbeatRequest;
use ottla_messages::heartbeat_response::HeartbeatResponse;
use ottla_messages::join_group_request::{JoinGroupRequest, JoinGroupRequestProtocol};
use ottla_messages::share_group_describe_request::ShareGroupDescribeRequest;
use ottla_messages::share_group_describe_response::ShareGroupDescribeResponse;
use ottla_messages::share_group_heartbeat_request::ShareGroupHeartbeatRequest;
use ottla_messages::share_group_heartbeat_response::ShareGroupHeartbeatResponse;
use ottla_messages::streams_group_heartbeat_request::{Subtopology, TopicInfo};
use ottla_messages::{Message, Request};
use serde_json::{Value, json};

fn leader(cluster: &Controlled) -> i32 {
    cluster.0.leader("t", 0).unwrap()
}

#[test]
fn a_leader_moves_to_any_broker_with_its_records() {
    let cluster = Controlled::start(Cluster::builder().brokers(4).topic("t"));
    let first = leader(&cluster);
    write(&mut cluster.client(first), "t", &["a=1"]);
    cluster.call("POST /actions/move-leader", json!({"topic": "t"}));
    assert_eq!(
        cluster.client(first).produce("t", 0, record("b=2")).unwrap().error_code,
        6
    );
    for to in 1..=4 {
        cluster.call(
            "POST /actions/move-leader",
            json!({"topic": "t", "partition": 0, "to": to}),
        );
        assert_eq!(
            cluster.client(1).metadata().unwrap().topics[0].partitions[0].leader_id,
            to
        );
        assert_eq!(
            eventually(|| cluster.client(to).offset_for("t", 0, -1).ok().filter(|it| it.0 == 0)),
            (0, 1)
        );
    }
    assert_eq!(
        Controlled::single()
            .try_call("POST /actions/move-leader", json!({"topic": "t"}))
            .unwrap_err()
            .0,
        409
    );
}

#[test]
fn a_coordinator_moves_with_its_offsets() {
    let cluster = Controlled::start(Cluster::builder().brokers(3).topic("t"));
    write(&mut cluster.client(leader(&cluster)), "t", &["a=1", "b=2", "c=3"]);
    let before = coordinator(&mut cluster.client(1));
    commit(&mut cluster.client(before), 2);
    let moved = cluster.call("POST /actions/move-coordinator", json!({"group": "g"}));
    assert!(moved["from"] == before && moved["to"] != before);
    assert_eq!(moved["to"], coordinator(&mut cluster.client(before)));
    assert_eq!(cluster.get("/groups/g")["lag"], 1);
    assert_eq!(
        cluster.call(
            "POST /actions/move-coordinator",
            json!({"transactional_id": "x", "to": 2})
        )["to"],
        2
    );
}

#[test]
fn a_leader_that_is_killed_paused_or_isolated_is_replaced_and_comes_back() {
    let cluster = Controlled::start(Cluster::builder().brokers(3).topic("t"));
    for (count, (away, back)) in (1..).zip([("kill", "restart"), ("pause", "resume"), ("isolate", "heal")]) {
        let node = leader(&cluster);
        write(&mut cluster.client(node), "t", &["a=1"]);
        cluster.call(&format!("POST /actions/{away}"), json!({"node": node}));
        let wait_ms = if away == "kill" { 0 } else { 60_000 };
        cluster.get(&format!("/topics/t?isr=2&wait_ms={wait_ms}"));
        let next = leader(&cluster);
        assert_ne!(next, node);
        cluster.call(&format!("POST /actions/{back}"), json!({"node": node}));
        cluster.get("/topics/t?isr=3&wait_ms=60000");
        assert_eq!(read(&mut cluster.client(next), "t", 0).len(), count, "{away}");
    }
}

fn join<Q: Request>(client: &mut Client, version: i16, request: Q) {
    coordinator(client);
    let send = || {
        (
            client
                .call::<_, Q::Answer>(version, &request)
                .unwrap()
                .first_error()
                .unwrap_or(0),
            (),
        )
    };
    assert_eq!(until_ready(send).0, 0);
}

/// Lets a member join the group `g`, which must not exist.
pub fn join_group(client: &mut Client, kind: &str) {
    let group_id = "g".into();
    let member_id = "m".into();
    let topics = Some(vec!["t".into()]);
    let rebalance_timeout_ms = 600_000;
    let protocols = vec![JoinGroupRequestProtocol {
        name: "p".into(),
        ..Default::default()
    }];
    match kind {
        "classic" => {
            let session_timeout_ms = 600_000;
            let protocol_type = "other".into();
            join(
                client,
                3,
                JoinGroupRequest {
                    group_id,
                    session_timeout_ms,
                    rebalance_timeout_ms,
                    protocol_type,
                    protocols,
                    ..Default::default()
                },
            );
        }
        "consumer" => {
            let request = ConsumerGroupHeartbeatRequest {
                group_id,
                member_id,
                rebalance_timeout_ms,
                topic_partitions: Some(Vec::new()),
                ..Default::default()
            };
            join(
                client,
                1,
                ConsumerGroupHeartbeatRequest {
                    subscribed_topic_names: topics,
                    ..request
                },
            );
        }
        "share" => join(
            client,
            1,
            ShareGroupHeartbeatRequest {
                group_id,
                member_id,
                subscribed_topic_names: topics,
                ..Default::default()
            },
        ),
        _ => join(client, 0, streams_groups::join(Vec::new())),
    }
}

#[test]
fn a_member_of_each_type_of_group_is_evicted() {
    for kind in ["classic", "consumer", "share", "streams"] {
        let broker = Controlled::single();
        join_group(&mut broker.client(1), kind);
        let group = broker.get("/groups/g");
        assert_eq!(group["type"], kind);
        let other = broker.try_call(
            "POST /actions/evict-member",
            json!({"group": "g", "client_id": "other"}),
        );
        assert_eq!(other.unwrap_err().0, 404);
        let evicted = broker.call("POST /actions/evict-member", json!({"group": "g", "client_id": "test"}));
        assert_eq!(evicted["evicted"], json!([group["members"][0]["member_id"]]), "{kind}");
        assert_eq!(broker.get("/groups/g?members=0")["state"], "Empty", "{kind}");
    }
}

#[test]
fn a_member_is_told_that_it_is_unknown_only_by_its_coordinator_and_is_gone_then() {
    let cluster = Controlled::start(Cluster::builder().brokers(2));
    let own = coordinator(&mut cluster.client(1));
    join_group(&mut cluster.client(own), "classic");
    let member_id = cluster.get("/groups/g")["members"][0]["member_id"]
        .as_str()
        .unwrap()
        .into();
    cluster.rule(json!({"api": "Heartbeat"}), json!({"error": "UNKNOWN_MEMBER_ID"}));
    let request = HeartbeatRequest {
        group_id: "g".into(),
        member_id,
        ..Default::default()
    };
    let error = |broker| {
        cluster
            .client(broker)
            .call::<_, HeartbeatResponse>(4, &request)
            .unwrap()
            .error_code
    };
    assert_eq!([3 - own, own].map(error), [16, 25]);
    cluster.get("/groups/g?members=0");
}

#[test]
fn a_share_group_is_ready_only_when_its_partitions_are_assigned() {
    let broker = Controlled::single();
    let mut client = broker.client(1);
    join_group(&mut client, "share");
    assert_eq!(
        broker.try_call("GET /groups/g?members=1", Value::Null).unwrap_err().0,
        408
    );
    let member_epoch = {
        let described: ShareGroupDescribeResponse = client
            .call(
                1,
                &ShareGroupDescribeRequest {
                    group_ids: vec!["g".into()],
                    ..Default::default()
                },
            )
            .unwrap();
        described.groups[0].members[0].member_epoch
    };
    let mut request = ShareGroupHeartbeatRequest {
        group_id: "g".into(),
        member_id: "m".into(),
        member_epoch,
        ..Default::default()
    };
    let group = eventually(|| {
        request.member_epoch = client
            .call::<_, ShareGroupHeartbeatResponse>(1, &request)
            .unwrap()
            .member_epoch;
        broker.try_call("GET /groups/g?members=1", Value::Null).ok()
    });
    assert_eq!(group["members"][0]["partitions"].as_array().unwrap().len(), 2);
}

#[test]
fn the_lag_of_a_streams_group_includes_its_repartition_topics() {
    let broker = Controlled::start(Cluster::builder().topic("t").topic("r"));
    let mut client = broker.client(1);
    let mut request = streams_groups::join(Vec::new());
    let parts = &mut request.topology.as_mut().unwrap().subtopologies;
    parts[0].repartition_sink_topics.push("r".into());
    let repartition_source_topics = vec![TopicInfo {
        name: "r".into(),
        ..Default::default()
    }];
    parts.push(Subtopology {
        subtopology_id: "1".into(),
        repartition_source_topics,
        ..Default::default()
    });
    join(&mut client, 0, request);
    write(&mut client, "r", &["a=1"]);
    assert_eq!(broker.get("/groups/g")["lag_by_partition"], json!({"r-0": 1}));
}

#[test]
fn the_oldest_wait_makes_room_for_a_new_one() {
    let broker = Controlled::single();
    let rule = broker.rule(json!({"api": "Metadata"}), json!({}));
    let (ended, endings) = std::sync::mpsc::channel();
    std::thread::scope(|scope| {
        for _ in 0..49 {
            scope.spawn(|| {
                ended.send(
                    broker
                        .try_call(&format!("GET {rule}?wait_ms=60000"), Value::Null)
                        .err()
                        .map(|it| it.0),
                )
            });
        }
        assert_eq!(endings.recv().unwrap(), Some(429));
        let newest = broker.try_call(&format!("GET {rule}?wait_ms=1"), Value::Null);
        assert_eq!(newest.unwrap_err().0, 408);
        broker.client(1).metadata().unwrap();
    });
}

#[test]
fn a_fenced_producer_cannot_commit_and_its_transaction_is_aborted() {
    let broker = Controlled::single();
    let mut client = broker.client(1);
    let mut producer = Producer::begin(&mut client, "x");
    assert_eq!(
        (
            producer.add(&mut client, "t", 0),
            producer.send(&mut client, 11, "t", 0).0
        ),
        (0, 0)
    );
    broker.call("POST /actions/fence-producer", json!({"transactional_id": "x"}));
    assert_eq!(
        (
            client.stable_offset("t", 0).unwrap(),
            producer.end(&mut client, 4, true)
        ),
        (2, 90)
    );
    assert_eq!(
        broker
            .try_call("POST /actions/fence-producer", json!({"transactional_id": "y"}))
            .unwrap_err()
            .0,
        404
    );
}

#[test]
fn the_lag_counts_partitions_without_a_commit_but_no_markers_or_aborted_records() {
    let broker = Controlled::single();
    let mut client = broker.client(1);
    assert_eq!(
        broker
            .try_call("GET /groups/g?lag=0&wait_ms=1", Value::Null)
            .unwrap_err()
            .0,
        408
    );
    let mut producer = Producer::begin(&mut client, "x");
    for commits in [true, false] {
        assert_eq!(
            (
                producer.add(&mut client, "t", 0),
                producer.send(&mut client, 11, "t", 0).0
            ),
            (0, 0)
        );
        assert_eq!(producer.end(&mut client, 4, commits), 0);
    }
    commit(&mut client, 0);
    assert_eq!(broker.try_call("GET /groups/g?lag=0", Value::Null).unwrap_err().0, 408);
    std::thread::scope(|scope| {
        scope.spawn(|| broker.get("/groups/g?lag=0&wait_ms=60000"));
        commit(&mut client, 1);
    });
    client.produce("t", 1, record("a=1")).unwrap();
    let (status, refusal) = broker
        .try_call("GET /groups/g?lag=0&wait_ms=1", Value::Null)
        .unwrap_err();
    assert_eq!(
        (status, &refusal["group"]["lag_by_partition"]),
        (408, &json!({"t-1": 1}))
    );
}
