//! Requests that change the cluster and are too large, too repetitive, or contain invalid UTF-8.

use crate::duration;
use crate::stranger;
use crate::support::client::{Client, create_request, frame, new_topic, quota_request};
use crate::support::log::plain_batch;
use crate::support::random::Random;
use crate::support::roles::CLUSTER;
use crate::support::{Broker, Start, TestFolder, roles};
use ottla_messages::alter_client_quotas_request::AlterClientQuotasRequest;
use ottla_messages::alter_client_quotas_response::AlterClientQuotasResponse;
use ottla_messages::consumer_group_heartbeat_request::ConsumerGroupHeartbeatRequest;
use ottla_messages::consumer_group_heartbeat_response::ConsumerGroupHeartbeatResponse;
use ottla_messages::create_topics_request::CreateTopicsRequest;
use ottla_messages::create_topics_response::CreateTopicsResponse;
use ottla_messages::incremental_alter_configs_request::IncrementalAlterConfigsRequest;
use ottla_messages::incremental_alter_configs_response::IncrementalAlterConfigsResponse;
use ottla_messages::wire::Reader;
use ottla_messages::{Message, incremental_alter_configs_request as alter};
use std::io::Write;
use std::time::{Duration, Instant};

const GROUP: i8 = 32;
const UNKNOWN_SERVER_ERROR: i16 = -1;
/// `ask` replaces this character with a byte that is invalid in UTF-8.
const NOISE: u8 = b'~';

/// A name whose length fits into the protocol's string type, but no longer does once each invalid byte has become a
/// replacement character.
fn noise() -> String {
    "~".repeat(20_000)
}

fn ask<Q: Message, A: Message>(client: &mut Client, version: i16, request: &Q) -> A {
    let mut bytes = frame(request, version, 1);
    let noise = bytes.iter_mut().filter(|byte| **byte == NOISE);
    noise.for_each(|byte| *byte = 0xff);
    client.stream.write_all(&bytes).unwrap();
    let mut reader = Reader::new(client.read_frame().unwrap());
    assert_eq!(reader.i32(), Ok(1));
    if version >= A::FIRST_FLEXIBLE {
        assert_eq!(reader.i8(), Ok(0));
    }
    A::decode(&mut reader, version).unwrap()
}

fn quota(client_id: &str) -> AlterClientQuotasRequest {
    quota_request("client-id", Some(client_id), "producer_byte_rate", 1024.0)
}

/// Sets the same config for each of these groups.
fn configs(groups: impl Iterator<Item = String>) -> IncrementalAlterConfigsRequest {
    let config = alter::AlterableConfig {
        name: "consumer.session.timeout.ms".into(),
        config_operation: 0,
        value: Some("50000".into()),
    };
    let resource = |name: String| alter::AlterConfigsResource {
        resource_type: GROUP,
        resource_name: name.into(),
        configs: vec![config.clone()],
    };
    IncrementalAlterConfigsRequest {
        resources: groups.map(resource).collect(),
        validate_only: false,
    }
}

#[test]
fn names_that_grow_too_long_by_utf8_replacement_are_refused() {
    let folder = TestFolder::make();
    let start = || Start::on(folder.path()).start();
    let broker = start();
    let mut client = broker.client();
    for version in [0, 1] {
        let answer: AlterClientQuotasResponse = ask(&mut client, version, &quota(&noise()));
        assert_eq!(answer.entries[0].error_code, UNKNOWN_SERVER_ERROR);
    }
    let answer: IncrementalAlterConfigsResponse = ask(&mut client, 1, &configs([noise()].into_iter()));
    assert_eq!(answer.responses[0].error_code, UNKNOWN_SERVER_ERROR);
    let heartbeat = |member_id: &str| ConsumerGroupHeartbeatRequest {
        group_id: "g".into(),
        member_id: member_id.into(),
        rebalance_timeout_ms: 60_000,
        subscribed_topic_names: Some(vec!["a".into()]),
        topic_partitions: Some(Vec::new()),
        ..ConsumerGroupHeartbeatRequest::default()
    };
    let join = |client: &mut Client, member: &str| loop {
        let answer: ConsumerGroupHeartbeatResponse = ask(client, 1, &heartbeat(member));
        // The coordinator has to be created first.
        if ![14, 15, 16].contains(&answer.error_code) {
            return answer.error_code;
        }
    };
    assert_eq!(
        client
            .create_topic("__consumer_offsets", 1, &[("cleanup.policy", "compact")])
            .unwrap(),
        0
    );
    assert_eq!(join(&mut client, "sound"), 0);
    assert_eq!(join(&mut client, &noise()), UNKNOWN_SERVER_ERROR);
    assert!(broker.stop().0);

    let broker = start();
    let mut client = broker.client();
    assert_eq!(join(&mut client, "another"), 0);
    let answer: AlterClientQuotasResponse = ask(&mut client, 1, &quota("sound"));
    assert_eq!(answer.entries[0].error_code, 0);
}

#[test]
fn creating_topics_with_many_duplicate_names_does_not_delay_other_clients() {
    let folder = TestFolder::make();
    let broker = Start::on(folder.path()).start();
    let mut client = broker.client();
    let request = create_request((0..100_000).map(|number| new_topic(&format!("topic-{}", number / 2), 1, 1)));
    let (waited, answer) = stranger::beside(broker.address(), || {
        client.call::<_, CreateTopicsResponse>(7, &request).unwrap()
    });
    assert_eq!(answer.topics.len(), 50_000);
    assert!(waited < stranger::TOO_LONG, "{waited:?}");
}

#[test]
fn a_request_too_large_for_the_metadata_log_does_not_affect_later_ones() {
    let folder = TestFolder::make();
    let broker = Start::on(folder.path())
        .set("metadata.log.segment.bytes", "8388608")
        .start();
    let mut client = broker.client();
    let name = |number| format!("{number}{}", "x".repeat(1_400));
    let answer: IncrementalAlterConfigsResponse = client.call(1, &configs((0..9_000).map(name))).unwrap();
    let refused = |row: &&_| {
        (*row as &ottla_messages::incremental_alter_configs_response::AlterConfigsResourceResponse).error_code
            == UNKNOWN_SERVER_ERROR
    };
    assert_eq!(answer.responses.iter().filter(refused).count(), 9_000);
    assert_eq!(client.create_topic("a", 1, &[]).unwrap(), 0);
    assert!(broker.stop().0);
}

#[test]
fn brokers_can_fetch_metadata_changes_larger_than_their_fetch_limit() {
    let folder = TestFolder::make();
    roles::format(folder.path(), 100, CLUSTER, &["controller"]);
    roles::format(folder.path(), 1, CLUSTER, &["data"]);
    let controller = roles::controller(folder.path()).start();
    let broker = roles::broker(Start::on(&folder.join("data")), 1, controller.port)
        .set("controller.quorum.fetch.max.bytes", "100000")
        .start();
    let mut client = broker.client();
    let name = |number| format!("{number}{}", "x".repeat(1_400));
    let answer: IncrementalAlterConfigsResponse = client.call(1, &configs((0..5_500).map(name))).unwrap();
    assert!(
        answer.responses.iter().all(|row| row.error_code == 0),
        "{:?}",
        answer.responses[0].error_code
    );
    assert_eq!(client.create_topic("a", 1, &[]).unwrap(), 0);
    let began = Instant::now();
    client.metadata_when(|metadata| !metadata.topics.is_empty()).unwrap();
    assert!(began.elapsed() < Duration::from_secs(5), "{:?}", began.elapsed());
}

#[test]
fn a_broker_is_not_fenced_while_many_controller_requests_are_queued() {
    let folder = TestFolder::make();
    let broker = Start::on(folder.path())
        .set("broker.session.timeout.ms", "2000")
        .set("broker.heartbeat.interval.ms", "400")
        .start();
    let costly = CreateTopicsRequest {
        validate_only: true,
        ..create_request([new_topic("large", 9_000, 1)])
    };
    let until = Instant::now() + Duration::from_secs(2);
    std::thread::scope(|scope| {
        for _ in 0..40 {
            scope.spawn(|| {
                let mut client = broker.client();
                while Instant::now() < until {
                    let answer: CreateTopicsResponse = client.call(7, &costly).unwrap();
                    assert_eq!(answer.topics[0].error_code, 0, "a live broker is there");
                }
            });
        }
    });
    let (_, said) = broker.stop();
    assert!(!said.contains("is fenced"), "{said}");
}

#[test]
fn error_messages_are_cut_to_the_longest_string_of_the_protocol() {
    let folder = TestFolder::make();
    let broker = Start::on(folder.path()).start();
    let mut client = broker.client();
    let request = create_request([new_topic(&"x".repeat(32_700), 0, 0)]);
    for version in [4, 7] {
        let answer: CreateTopicsResponse = client.call(version, &request).unwrap();
        let row = &answer.topics[0];
        assert_eq!(row.error_code, 17);
        assert_eq!(row.error_message.as_ref().map(|text| text.len()), Some(32_767));
    }
}

#[test]
fn concurrent_topic_changes_by_two_administrators_leave_a_working_cluster() {
    const NAMES: usize = 3;
    const EXISTS: i16 = 36;
    const UNKNOWN: i16 = 3;
    let folder = TestFolder::make();
    let start = || Start::on(&folder.join("data"));
    let broker = start().start();
    let administer = |seed| {
        let mut client = broker.client();
        let mut random = Random::seeded(seed);
        let began = Instant::now();
        while began.elapsed() < duration() {
            let name = format!("t{}", random.below(NAMES));
            let answer = match random.below(4) {
                0 => client.create_topic(&name, 1 + random.below(4) as i32, &[]),
                1 => client.delete_topic(&name),
                2 => client.set_topic_config(&name, "retention.ms", &random.below(1 << 30).to_string()),
                _ => client
                    .produce(&name, 0, plain_batch("r", 1, 100))
                    .map(|answer| answer.error_code),
            };
            let answer = answer.unwrap();
            // A topic that was just created may have no leader yet.
            assert!([0, EXISTS, UNKNOWN, 5, 6].contains(&answer), "{name}: {answer}");
        }
    };
    std::thread::scope(|scope| (1..=2).for_each(|seed| drop(scope.spawn(move || administer(seed)))));
    let check = |broker: &Broker| {
        let mut client = broker.client();
        let found = client.await_leaders().unwrap().topics;
        let names = found
            .into_iter()
            .map(|topic| (topic.name, topic.topic_id, topic.partitions.len()));
        let names: Vec<_> = names.collect();
        for (name, _, partitions) in &names {
            for partition in 0..*partitions as i32 {
                let name = name.as_deref().unwrap();
                client.append(name, partition, plain_batch("r", 1, 100));
            }
        }
        names
    };
    let before = check(&broker);
    let said = broker.kill();
    assert!(!said.contains("ERROR"), "{said}");
    assert_eq!(check(&start().start()), before);
}
