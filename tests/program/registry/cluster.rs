//! Several nodes: concurrent writers, failovers, and the clusters for tests.

use super::*;
use crate::support::combined::Nodes;
use crate::support::embedded::Controlled;
use crate::support::{TestFolder, tool};
use ottla_embedded::Cluster;
use std::collections::BTreeSet;
use std::sync::{Arc, Mutex, mpsc};
use std::time::{Duration, Instant};

fn leader(nodes: &Nodes) -> i32 {
    (1..=3).for_each(|node| nodes.until(node, |partition| partition.isr_nodes.len() == 3));
    nodes.client(1).await_leaders().unwrap().topics[0].partitions[0].leader_id
}

#[test]
fn no_id_or_version_is_given_twice_or_lost_while_leaders_die_or_stand_still() {
    let mut nodes = Nodes::start(ON, "");
    let registries = Arc::new(Mutex::new([1, 2, 3].map(|node| Rest::of(nodes.node(node)))));
    let (report, reports) = mpsc::sync_channel(20);
    let writers = Vec::from_iter((0..6).map(|writer| {
        let registries = registries.clone();
        let report = report.clone();
        std::thread::spawn(move || {
            for number in 0.. {
                let (status, body) = eventually(|| {
                    let rest = registries.lock().unwrap()[writer % 3].clone();
                    let response = rest.send("POST /subjects/s/versions", &schema(&format!("w{writer}_{number}")));
                    response.filter(|(status, _)| *status != 500)
                });
                assert_eq!(status, 200, "{body}");
                if report.send(body).is_err() {
                    return;
                }
            }
        })
    }));
    drop(report);
    let mut acknowledged = Vec::new();
    let mut go_on = || acknowledged.extend(reports.iter().take(40));
    go_on();
    for is_killed in [true, false, true] {
        let victim = leader(&nodes);
        go_on();
        if is_killed {
            nodes.kill(&[victim]);
            go_on();
            nodes.run(&[victim]);
            registries.lock().unwrap()[victim as usize - 1] = Rest::of(nodes.node(victim));
        } else {
            nodes.node(victim).suspended(&mut go_on);
        }
    }
    go_on();
    drop(reports);
    writers.into_iter().for_each(|writer| writer.join().unwrap());
    for rest in registries.lock().unwrap().iter() {
        let all = rest.get("/schemas").as_array().unwrap().clone();
        for field in ["id", "schema"] {
            assert_eq!(
                BTreeSet::from_iter(all.iter().map(|it| it[field].to_string())).len(),
                all.len(),
                "{field}"
            );
            for response in &acknowledged {
                assert_eq!(
                    all[response["version"].as_u64().unwrap() as usize - 1][field],
                    response[field]
                );
            }
        }
    }
}

#[test]
fn without_its_topic_a_node_serves_what_it_knows_and_never_says_not_found() {
    let mut nodes = Nodes::start(ON, "");
    nodes.create("_schemas", "3 --config cleanup.policy=compact");
    let rest = Rest::of(nodes.node(1));
    let id = rest.register("s", &schema("a"));
    nodes.kill(&[3]);
    assert_eq!(rest.get(&format!("/schemas/ids/{id}"))["schema"], schema("a")["schema"]);
    assert_eq!(rest.register("s", &schema("a")), id);
    assert_eq!(rest.code("GET /schemas/ids/2", &Value::Null), 50001);
    assert_eq!(rest.code("POST /subjects/s/versions", &schema("b")), 50001);
    assert_eq!(rest.get("/subjects/s/versions/latest")["id"], id);
    nodes.run(&[3]);
    wait_for_value(|| rest.code("POST /subjects/s/versions", &schema("b")), 200);
}

#[test]
fn the_registry_of_a_test_cluster_keeps_its_address_and_follows_reset_and_restore() {
    for brokers in [1, 3] {
        let cluster = Controlled::start(Cluster::builder().brokers(brokers).schema_registry());
        let rest = Rest::at(&cluster.0.schema_registry_url().unwrap());
        rest.register("saved", &schema("a"));
        // The registry's own requests to another broker are not those of the application under test.
        cluster.call(
            "POST /actions/move-leader",
            json!({"topic": "_schemas", "partition": 0, "to": brokers}),
        );
        cluster.rule(json!({"api": "Produce"}), json!({"error": "INVALID_RECORD"}));
        rest.call("PUT /config", &json!({"normalize": true}));
        cluster.call("PUT /snapshots/one", Value::Null);
        cluster.call("POST /reset", Value::Null);
        assert_eq!(rest.get("/subjects"), json!([]));
        // Serializers cache ids, so none is given to another schema.
        assert_eq!(rest.register("later", &schema("b")), 2);
        cluster.call("POST /snapshots/one/restore", Value::Null);
        assert_eq!(rest.get("/subjects"), json!(["saved"]));
        // The brokers forget the registry's producer after a day.
        cluster.call("POST /clock", json!({"advance_ms": 30 * 86_400_000_i64}));
        if brokers > 1 {
            cluster.call("POST /actions/kill", json!({"node": 1}));
        }
        assert_eq!(rest.register("saved", &schema("c")), 3);
        assert_eq!(rest.register("later", &schema("b")), 2);
    }
}

#[test]
fn a_replaced_leader_finds_what_its_successor_has_acknowledged_and_quotas_do_not_apply() {
    let nodes = Nodes::start(ON, "");
    tool::ask(
        nodes.node(1).port,
        "configs --alter --user-defaults --add-config consumer_byte_rate=1,producer_byte_rate=1",
    );
    Rest::of(nodes.node(1)).register("s", &schema("a"));
    assert!(finds_what_it_has_missed(&nodes, leader(&nodes)));
}

#[test]
fn many_clients_that_start_at_once_with_a_large_schema_all_get_its_id() {
    let folder = TestFolder::make();
    let (_broker, rest) = start(Start::on(folder.path()));
    let large = json!({"schema": format!("\"int\"{}", " ".repeat(300_000))});
    let register = || {
        let began = Instant::now();
        let (status, body) = rest.send("POST /subjects/s/versions", &large).unwrap();
        // On a slow machine, a request can reach the time limit of the registry's queue. Clients then try again.
        let has_timed_out = status == 429 && began.elapsed() >= Duration::from_secs(15);
        assert!(status == 200 || has_timed_out, "{body}");
        body["id"].as_i64()
    };
    std::thread::scope(|scope| {
        for _ in 0..60 {
            scope.spawn(|| assert_eq!(eventually(register), 1));
        }
    });
}

#[test]
fn a_broker_that_has_missed_the_creation_of_the_topic_finds_its_first_schema() {
    let nodes = Nodes::start(ON, "");
    assert!(finds_what_it_has_missed(&nodes, 3));
}

/// Pauses a node while another registers a schema. The request for that schema waits when the node resumes.
fn finds_what_it_has_missed(nodes: &Nodes, paused: i32) -> bool {
    let stream = nodes.node(paused).suspended(|| {
        let other = Rest::of(nodes.node(paused % 3 + 1));
        let id = eventually(|| other.send("POST /subjects/s/versions", &schema("b"))?.1["id"].as_i64());
        let address = ("127.0.0.1", Rest::of(nodes.node(paused)).port);
        http::send(address, &format!("GET /schemas/ids/{id} HTTP/1.1\r\n\r\n")).unwrap()
    });
    matches!(http::receive(stream), Ok((200, _)))
}
