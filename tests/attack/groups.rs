//! Requests of consumer groups that are as large and repetitive as possible.

use crate::stranger;
use crate::support::client::Client;
use crate::support::groups::{find_coordinator, offset_fetch_request};
use crate::support::waiting::Deadline;
use crate::support::{Broker, Start, TestFolder};
use ottla_messages::consumer_group_heartbeat_request::ConsumerGroupHeartbeatRequest;
use ottla_messages::consumer_group_heartbeat_response::ConsumerGroupHeartbeatResponse;
use ottla_messages::create_partitions_request::CreatePartitionsRequest;
use ottla_messages::create_partitions_response::CreatePartitionsResponse;
use ottla_messages::offset_commit_request::{
    OffsetCommitRequest, OffsetCommitRequestPartition, OffsetCommitRequestTopic,
};
use ottla_messages::offset_commit_response::OffsetCommitResponse;
use ottla_messages::offset_delete_request::{
    OffsetDeleteRequest, OffsetDeleteRequestPartition, OffsetDeleteRequestTopic,
};
use ottla_messages::offset_delete_response::OffsetDeleteResponse;
use ottla_messages::offset_fetch_response::OffsetFetchResponse;
use ottla_messages::{Message, create_partitions_request as create};
use std::collections::BTreeSet;
use std::time::{Duration, Instant};

const OFFSETS: &str = "__consumer_offsets";
const UNKNOWN_TOPIC_OR_PARTITION: i16 = 3;
const NOT_COORDINATOR: i16 = 16;
const INVALID_COMMIT_OFFSET_SIZE: i16 = 28;
const MAX_DURATION: Duration = Duration::from_secs(20);

/// A broker with a topic `t` of one partition, ready to coordinate groups.
fn start(folder: &TestFolder) -> Broker {
    let broker = Start::on(&folder.join("data"))
        .set("offsets.topic.num.partitions", "1")
        .start();
    let mut client = broker.client();
    assert_eq!(client.create_topic("t", 1, &[]).unwrap(), 0);
    await_coordinator(&mut client);
    broker
}

fn await_coordinator(client: &mut Client) {
    let attempt = || (find_coordinator(client).0, commit(client, &[("t", 1)]));
    Deadline::after(MAX_DURATION).wait_for(attempt, |errors| *errors == (0, vec![0]));
}

/// Commits an offset for the first partition of each topic the given number of times. Returns the distinct error codes.
fn commit(client: &mut Client, topics: &[(&str, usize)]) -> Vec<i16> {
    let topic = |(name, rows): &(&str, usize)| OffsetCommitRequestTopic {
        name: (*name).into(),
        partitions: vec![OffsetCommitRequestPartition::default(); *rows],
        ..Default::default()
    };
    let request = OffsetCommitRequest {
        group_id: "g".into(),
        generation_id_or_member_epoch: -1,
        topics: topics.iter().map(topic).collect(),
        ..Default::default()
    };
    let answer: OffsetCommitResponse = client.call(8, &request).unwrap();
    let partitions = answer.topics.iter().flat_map(|topic| &topic.partitions);
    let mut errors: Vec<i16> = partitions.map(|partition| partition.error_code).collect();
    errors.dedup();
    errors
}

/// Sends the same request on four connections, and returns the responses. Another client must be served meanwhile.
fn from_four<Q: Message + Sync, A: Message + Send>(broker: &Broker, version: i16, request: &Q) -> [A; 4] {
    let call = || {
        let mut client = broker.client();
        client.call::<Q, A>(version, request).unwrap()
    };
    let attack = || std::thread::scope(|scope| [(); 4].map(|()| scope.spawn(call)).map(|call| call.join().unwrap()));
    let began = Instant::now();
    let (waited, answers) = stranger::beside(broker.address(), attack);
    assert!(waited < stranger::TOO_LONG, "{waited:?}");
    assert!(began.elapsed() < MAX_DURATION, "{:?}", began.elapsed());
    answers
}

/// The offset that the group `g` has committed in the topic `t`; -1 if there is none.
fn committed_offset(broker: &Broker) -> i64 {
    let request = offset_fetch_request(vec![0]);
    let answer: OffsetFetchResponse = broker.client().call(7, &request).unwrap();
    assert_eq!(answer.error_code, 0);
    answer.topics[0].partitions[0].committed_offset
}

/// Checks the error codes of a response to `names`: the topic `t` has `expected`, and all others are unknown.
fn assert_errors<'a>(rows: impl Iterator<Item = (&'a str, i16)>, expected: i16) {
    let (known, unknown): (Vec<_>, Vec<_>) = rows.partition(|(topic, _)| *topic == "t");
    let errors: BTreeSet<_> = known.iter().map(|(_, error)| *error).collect();
    assert_eq!(errors, [expected].into());
    assert_eq!(unknown.len(), 100_000);
    assert!(unknown.iter().all(|(_, error)| *error == UNKNOWN_TOPIC_OR_PARTITION));
}

/// Many unknown topic names, followed by one known name many times.
fn names(repeats: usize) -> impl Iterator<Item = String> {
    let unknown = (0..100_000).map(|number| format!("u{number}"));
    unknown.chain((0..repeats).map(|_| "t".to_owned()))
}

/// The commits of this many rows fit into one batch.
const FEW: usize = 100;
/// The commits of this many rows do not fit into one batch, so the coordinator refuses all of them.
const TOO_MANY: usize = 50_000;

#[test]
fn offsets_among_a_hundred_thousand_topics_are_committed_and_deleted_if_they_fit_into_a_batch() {
    let folder = TestFolder::make();
    let broker = start(&folder);
    for (repeats, error, offset) in [(TOO_MANY, INVALID_COMMIT_OFFSET_SIZE, 0), (FEW, 0, 7)] {
        let topics = names(repeats).map(|name| OffsetCommitRequestTopic {
            name: name.into(),
            partitions: vec![OffsetCommitRequestPartition {
                committed_offset: 7,
                ..Default::default()
            }],
            ..Default::default()
        });
        let request = OffsetCommitRequest {
            group_id: "g".into(),
            generation_id_or_member_epoch: -1,
            topics: topics.collect(),
            ..Default::default()
        };
        for answer in from_four::<_, OffsetCommitResponse>(&broker, 8, &request) {
            let rows = answer
                .topics
                .iter()
                .flat_map(|topic| topic.partitions.iter().map(|row| (topic.name.as_str(), row.error_code)));
            assert_errors(rows, error);
        }
        assert_eq!(committed_offset(&broker), offset, "{repeats}");
    }
    // Tombstones are smaller, so even this many of them fit.
    let topics = names(TOO_MANY).map(|name| OffsetDeleteRequestTopic {
        name: name.into(),
        partitions: vec![OffsetDeleteRequestPartition::default()],
    });
    let request = OffsetDeleteRequest {
        group_id: "g".into(),
        topics: topics.collect(),
    };
    for answer in from_four::<_, OffsetDeleteResponse>(&broker, 0, &request) {
        assert_eq!(answer.error_code, 0);
        let rows = answer
            .topics
            .iter()
            .flat_map(|topic| topic.partitions.iter().map(|row| (topic.name.as_str(), row.error_code)));
        assert_errors(rows, 0);
    }
    assert_eq!(committed_offset(&broker), -1);
}

#[test]
fn a_partition_repeated_in_an_offset_fetch_is_returned_once() {
    let folder = TestFolder::make();
    let broker = start(&folder);
    let mut client = broker.client();
    let request = offset_fetch_request(vec![0; 250_000]);
    let answer: OffsetFetchResponse = client.call(7, &request).unwrap();
    let rows: Vec<usize> = answer.topics.iter().map(|topic| topic.partitions.len()).collect();
    assert_eq!(rows, [1]);
}

#[test]
fn concurrent_recreation_of_consumer_offsets_leaves_a_working_coordinator() {
    let folder = TestFolder::make();
    let broker = start(&folder);
    std::thread::scope(|scope| {
        for _ in 0..2 {
            scope.spawn(|| {
                let mut client = broker.client();
                for _ in 0..20 {
                    client.delete_topic(OFFSETS).unwrap();
                    client.create_topic(OFFSETS, 1, &[]).unwrap();
                }
            });
        }
    });
    let mut client = broker.client();
    client.create_topic(OFFSETS, 1, &[]).unwrap();
    assert_ne!(commit(&mut client, &[("t", 1)]), [NOT_COORDINATOR]);
    await_coordinator(&mut client);
}

#[test]
fn groups_keep_their_offsets_when_consumer_offsets_gets_more_partitions() {
    let folder = TestFolder::make();
    let broker = start(&folder);
    let mut client = broker.client();
    // With five partitions, group `g` belongs to another partition than before.
    let more = CreatePartitionsRequest {
        topics: vec![create::CreatePartitionsTopic {
            name: OFFSETS.into(),
            count: 5,
            assignments: None,
        }],
        timeout_ms: 10_000,
        validate_only: false,
    };
    let answer: CreatePartitionsResponse = client.call(3, &more).unwrap();
    assert_eq!(answer.results[0].error_code, 0);
    let request = offset_fetch_request(vec![0]);
    let answer: OffsetFetchResponse = client.call(7, &request).unwrap();
    let found = &answer.topics[0].partitions[0];
    assert_eq!((answer.error_code, found.committed_offset), (0, 0));
}

/// All members join one group, with patterns that are expensive to match.
#[test]
fn costly_subscription_patterns_do_not_delay_other_clients() {
    let folder = TestFolder::make();
    let broker = start(&folder);
    let mut client = broker.client();
    for number in 0..50 {
        let name = format!("{}{number}", "a".repeat(200));
        assert_eq!(client.create_topic(&name, 1, &[]).unwrap(), 0);
    }
    let attack = || {
        for number in 0..300 {
            let request = ConsumerGroupHeartbeatRequest {
                group_id: "patterns".into(),
                member_id: format!("m{number}").into(),
                rebalance_timeout_ms: 30_000,
                subscribed_topic_regex: Some(format!(".*a.{{{}}}b", 500 + number).into()),
                topic_partitions: Some(Vec::new()),
                ..Default::default()
            };
            let answer: ConsumerGroupHeartbeatResponse = client.call(1, &request).unwrap();
            assert_eq!(answer.error_code, 0, "{:?}", answer.error_message);
        }
    };
    let mut other = broker.client();
    let (waited, longest) = stranger::beside(broker.address(), || {
        std::thread::scope(|scope| {
            let attacking = scope.spawn(attack);
            let mut longest = Duration::ZERO;
            while !attacking.is_finished() {
                let began = Instant::now();
                assert_eq!(commit(&mut other, &[("t", 1)]), [0]);
                longest = longest.max(began.elapsed());
            }
            attacking.join().unwrap();
            longest
        })
    });
    assert!(waited.max(longest) < stranger::TOO_LONG, "{waited:?} {longest:?}");
}
