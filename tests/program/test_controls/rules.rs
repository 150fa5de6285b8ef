//! Which requests a rule applies to, and when.

use crate::support::client::{Client, fetch_request, produce_request};
use crate::support::embedded::{Controlled, read, record, topic_id, write};
use crate::support::log::{batch, numbered};
use ottla::Cluster;
use ottla_messages::fetch_request::FetchRequest;
use ottla_messages::fetch_response::FetchResponse;
use ottla_messages::produce_response::ProduceResponse;
use serde_json::{Value, json};

fn produce(client: &mut Client, partition: i32) -> i16 {
    client.produce("t", partition, record("k=v")).unwrap().error_code
}

#[test]
fn a_fault_comes_before_or_after_the_effect() {
    let broker = Controlled::single();
    for (effects, answer, is_written) in [
        (json!({"error": "NOT_ENOUGH_REPLICAS"}), Some(19), false),
        (json!({"error": "NOT_ENOUGH_REPLICAS_AFTER_APPEND"}), Some(20), true),
        (json!({"error": 7}), Some(7), true),
        (json!({"error": 7, "when": "before"}), Some(7), false),
        (json!({"error": 6, "when": "after"}), Some(6), true),
        (json!({"disconnect": "before"}), None, false),
        (json!({"disconnect": "after"}), None, true),
        (json!({"delay_ms": 1}), Some(0), true),
    ] {
        let before = read(&mut broker.client(1), "t", 0).len();
        let rule = broker.rule(json!({"api": "Produce", "topic": "t"}), effects.clone());
        let produced = broker.client(1).produce("t", 0, record("k=v"));
        assert_eq!(produced.ok().map(|it| it.error_code), answer, "{effects}");
        assert_eq!(
            read(&mut broker.client(1), "t", 0).len() - before,
            usize::from(is_written),
            "{effects}"
        );
        assert_eq!(broker.get(&rule)["hits"], 1);
    }
}

#[test]
fn a_held_request_and_those_behind_it_go_on_when_the_rule_is_removed() {
    for (effects, written) in [
        (json!({"hold": true}), 0),
        (json!({"hold": true, "when": "after"}), 1),
        (json!({"delay_ms": 600_000}), 0),
    ] {
        let broker = Controlled::single();
        let rule = broker.rule(json!({"api": "Produce"}), effects);
        let mut client = broker.client(1);
        let ids = ["a=1", "b=2"].map(|text| client.ask(9, &produce_request(-1, "t", 0, record(text))).unwrap());
        broker.get(&format!("{rule}?hits=1&wait_ms=60000"));
        assert_eq!(read(&mut broker.client(1), "t", 0).len(), written);
        assert_eq!(broker.get("/requests?api=Produce")["requests"][0]["done"], false);
        broker.call(&format!("DELETE {rule}"), Value::Null);
        ids.into_iter()
            .for_each(|id| drop(client.answer::<ProduceResponse>(9, id).unwrap()));
        assert_eq!(read(&mut client, "t", 0), ["a=1", "b=2"]);
    }
}

#[test]
fn the_oldest_rule_wins_unless_it_skips_is_used_up_or_only_counts() {
    let broker = Controlled::single();
    let counter = broker.rule(json!({"api": "Produce"}), json!({}));
    broker.call(
        "POST /faults",
        json!({"match": {"api": "Produce"}, "do": {"error": 19}, "skip": 1, "times": 2}),
    );
    broker.call(
        "POST /faults",
        json!({"match": {"api": "Produce"}, "do": {"error": 6}, "times": 2}),
    );
    let mut client = broker.client(1);
    assert_eq!([(); 5].map(|()| produce(&mut client, 0)), [6, 19, 19, 6, 0]);
    assert_eq!(broker.get(&counter)["hits"], 5);
}

#[test]
fn the_seed_in_the_answer_repeats_a_rule_with_a_probability() {
    let broker = Controlled::single();
    let run = |seed: Value| {
        let rule = json!({"match": {"api": "Produce"}, "do": {"error": 6}, "times": "always", "probability": 0.5, "seed": seed});
        let seed = broker.call("POST /faults", rule)["seed"].clone();
        let mut client = broker.client(1);
        let errors = [(); 64].map(|()| produce(&mut client, 0));
        broker.call("DELETE /faults", Value::Null);
        (seed, errors)
    };
    let (seed, errors) = run(Value::Null);
    assert!(errors.contains(&0) && errors.contains(&6));
    assert_eq!(run(seed).1, errors);
}

#[test]
fn other_partitions_of_a_request_succeed_even_if_it_names_its_topic_by_id() {
    let broker = Controlled::single();
    let mut client = broker.client(1);
    let mut request = produce_request(-1, "", 0, record("a=1"));
    request.topic_data[0].topic_id = topic_id(&mut client);
    let second = produce_request(-1, "", 1, record("b=2"))
        .topic_data
        .remove(0)
        .partition_data;
    request.topic_data[0].partition_data.extend(second);
    broker.rule(
        json!({"api": "Produce", "topic": "t*", "partition": 0, "client_id": "test"}),
        json!({"error": 10}),
    );
    let response: ProduceResponse = client.call(13, &request).unwrap();
    let rows = Vec::from_iter(
        response.responses[0]
            .partition_responses
            .iter()
            .map(|row| (row.index, row.error_code)),
    );
    assert_eq!((response.responses.len(), rows), (1, vec![(1, 0), (0, 10)]));
    assert_eq!([0, 1].map(|partition| read(&mut client, "t", partition).len()), [0, 1]);
}

/// A partition that does not know the producer would accept the second batch, and then refuse the first one for good.
#[test]
fn a_batch_behind_a_refused_one_is_refused_too() {
    let broker = Controlled::single();
    let mut client = broker.client(1);
    let producer = client.init_producer().unwrap();
    broker.rule(json!({"api": "Produce"}), json!({"error": 6}));
    let send = |sequence| {
        client
            .produce("t", 0, batch("r", 1, 1, numbered(producer, sequence)))
            .unwrap()
            .error_code
    };
    assert_eq!([0, 1, 0, 1].map(send), [6, 6, 0, 0]);
}

#[test]
fn an_error_closes_the_connection_of_a_producer_that_reads_no_responses() {
    let broker = Controlled::single();
    broker.rule(json!({"api": "Produce"}), json!({"error": 6}));
    let mut client = broker.client(1);
    client.ask(9, &produce_request(0, "t", 0, record("a=1"))).unwrap();
    assert!(client.metadata().is_err());
}

#[test]
fn a_partition_that_only_its_fetch_session_names_gets_an_error_and_then_its_records() {
    let broker = Controlled::single();
    let mut client = broker.client(1);
    let mut request = FetchRequest {
        session_epoch: 0,
        ..fetch_request("t", 0, 0)
    };
    request.topics.extend(fetch_request("t", 1, 0).topics);
    let mut fetch = || {
        let response: FetchResponse = client.call(12, &request).unwrap();
        (request.session_id, request.session_epoch, request.topics) =
            (response.session_id, request.session_epoch + 1, Vec::new());
        let rows = response.responses.into_iter().flat_map(|topic| topic.partitions);
        Vec::from_iter(rows.map(|row| (row.partition_index, row.error_code, !row.records.unwrap().is_empty())))
    };
    assert_eq!([fetch().len(), fetch().len()], [2, 0]);
    broker.call(
        "POST /faults",
        json!({"match": {"api": "Fetch", "partition": 1}, "do": {"error": 6}, "times": 2}),
    );
    assert_eq!(fetch(), [(1, 6, false)]);
    produce(&mut broker.client(1), 1);
    assert_eq!([fetch(), fetch()], [[(1, 6, false)], [(1, 0, true)]]);
}

#[test]
fn a_fetch_that_is_waiting_already_meets_a_new_rule() {
    let broker = Controlled::single();
    let waiting = broker.rule(json!({"api": "Fetch"}), json!({}));
    let mut client = broker.client(1);
    client
        .ask(
            12,
            &FetchRequest {
                min_bytes: 1,
                max_wait_ms: 60_000,
                ..fetch_request("t", 0, 0)
            },
        )
        .unwrap();
    broker.get(&format!("{waiting}?wait_ms=60000"));
    broker.rule(json!({"api": "Fetch", "topic": "t"}), json!({"disconnect": "before"}));
    write(&mut broker.client(1), "t", &["a=1"]);
    assert!(client.read_frame().is_err());
}

#[test]
fn a_rule_counts_across_brokers_and_spares_their_own_requests_unless_it_names_them() {
    let cluster = Controlled::start(Cluster::builder().brokers(3).topic("t"));
    let leader = cluster.get("/topics/t")["partitions"][0]["leader"].as_i64().unwrap() as i32;
    let of_clients = cluster.rule(json!({"api": "Fetch", "client_id": "*"}), json!({"hold": true}));
    let of_followers = cluster.rule(json!({"api": "Fetch", "client_id": "broker-*"}), json!({}));
    write(&mut cluster.client(leader), "t", &["a=1", "b=2"]);
    assert_eq!(cluster.get(&of_clients)["hits"], 0);
    assert_ne!(cluster.get(&of_followers)["hits"], 0);
    assert_eq!(cluster.get("/requests?api=Fetch")["requests"], json!([]));
    cluster.call(
        "POST /faults",
        json!({"match": {"api": "Metadata"}, "do": {"disconnect": "before"}, "times": 2}),
    );
    assert_eq!(
        [1, 2, 3].map(|broker| cluster.client(broker).metadata().is_ok()),
        [false, false, true]
    );
}

#[test]
fn a_mistyped_rule_is_refused_with_the_name_of_the_field() {
    let broker = Controlled::single();
    for (rule, field) in [
        (json!({"mach": {}}), "mach"),
        (json!({"match": {"topik": "t"}}), "match.topik"),
        (json!({"match": {"api": "Produse"}}), "match.api"),
        (json!({"match": {"api": "SaslAuthenticate"}}), "match.api"),
        (json!({"match": {"api": "Fetch", "group": "g"}}), "match.group"),
        (json!({"match": {"topic": "a,b"}}), "match.topic"),
        (json!({"match": {"partition": "0"}}), "match.partition"),
        (json!({"match": {"node": 2}}), "match.node"),
        (json!({"do": {"error": 6}}), "match.api"),
        (
            json!({"match": {"api": "Produce"}, "do": {"error": "NOT_LEADER"}}),
            "do.error",
        ),
        (
            json!({"match": {"api": "Produce"}, "do": {"error": "NONE"}}),
            "do.error",
        ),
        (json!({"match": {"api": "CreateAcls"}, "do": {"error": 6}}), "do.error"),
        (json!({"do": {"delay": 5}}), "do.delay"),
        (json!({"do": {"delay_ms": 5, "hold": true}}), "do.hold"),
        (json!({"do": {"disconnect": true}}), "do.disconnect"),
        (json!({"do": "hold"}), "do"),
        (json!({"times": 0}), "times"),
        (json!({"probability": 0}), "probability"),
    ] {
        let (status, refusal) = broker.try_call("POST /faults", rule.clone()).unwrap_err();
        assert_eq!((status, &refusal["field"]), (400, &json!(field)), "{rule}");
    }
    assert_eq!(broker.get("/faults")["faults"], json!([]));
}

#[test]
fn a_wait_that_times_out_shows_the_closest_request_and_where_it_differs() {
    let broker = Controlled::single();
    let rule = broker.rule(json!({"api": "Produce", "topic": "tt"}), json!({"hold": true}));
    let mut client = broker.client(1);
    produce(&mut client, 0);
    client.metadata().unwrap();
    let (status, refusal) = broker
        .try_call(&format!("GET {rule}?hits=1&wait_ms=1"), Value::Null)
        .unwrap_err();
    let closest = &refusal["closest"][0];
    assert_eq!(
        (status, &closest["differs_in"], &closest["request"]["topics"]),
        (408, &json!(["topic"]), &json!(["t"]))
    );
}

#[test]
fn the_journal_has_the_latest_requests_with_their_errors_and_no_records() {
    let broker = Controlled::single();
    let mut client = broker.client(1);
    (0..10_000).for_each(|_| _ = client.offset_for("t", 0, -1).unwrap());
    client.produce("t", 9, record("secret=secret")).unwrap();
    let (all, last) = (broker.get("/requests"), broker.get("/requests?after=10000"));
    assert_eq!(
        (
            all["requests"].as_array().unwrap().len(),
            &all["dropped"],
            &last["dropped"]
        ),
        (10_000, &json!(1), &json!(0))
    );
    let entry = &last["requests"][0];
    assert_eq!(
        [&entry["api"], &entry["client_id"], &entry["error"]],
        ["Produce", "test", "UNKNOWN_TOPIC_OR_PARTITION"]
    );
    assert!(!last.to_string().contains("secret"));
}
