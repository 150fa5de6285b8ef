//! Committing, fetching and expiring offsets.

use crate::group::consumer::testing::Cluster;
use crate::group::records::Record;
use crate::group::testing::{Driver, client, commit, join, protocols};
use crate::group::{Command, Reply, Stability};
use crate::machine::{Machine, Written};
use ottla_messages::consumer_group_metadata_key::ConsumerGroupMetadataKey;
use ottla_messages::consumer_group_metadata_value::ConsumerGroupMetadataValue;
use ottla_messages::group_metadata_key::GroupMetadataKey;
use ottla_messages::join_group_request::JoinGroupRequest;
use ottla_messages::offset_commit_request::{OffsetCommitRequest, OffsetCommitRequestPartition};
use ottla_messages::offset_delete_request::{
    OffsetDeleteRequest, OffsetDeleteRequestPartition, OffsetDeleteRequestTopic,
};
use ottla_messages::offset_fetch_request::{OffsetFetchRequestGroup, OffsetFetchRequestTopics};
use ottla_messages::offset_fetch_response::OffsetFetchResponsePartitions;
use ottla_types::{ErrorCode, Uuid};
use std::sync::Arc;

const DAY_MS: i64 = 24 * 60 * 60 * 1000;
const CHECK_MS: i64 = 600_000;

fn fetch(driver: &mut Driver, topic: &str, topic_id: Uuid) -> OffsetFetchResponsePartitions {
    let request = OffsetFetchRequestGroup {
        group_id: "g".into(),
        topics: Some(vec![OffsetFetchRequestTopics {
            name: topic.into(),
            topic_id,
            partition_indexes: vec![0],
        }]),
        ..Default::default()
    };
    let Reply::FetchOffsets(mut response) = driver.run(Command::FetchOffsets(request, Stability::Any)) else {
        panic!("not a fetch");
    };
    assert_eq!((response.error_code, response.topics[0].topic_id), (0, topic_id));
    response.topics.remove(0).partitions.remove(0)
}

fn delete_offsets(driver: &mut Driver, topic: &str) -> (ErrorCode, ErrorCode) {
    let request = OffsetDeleteRequest {
        group_id: "g".into(),
        topics: vec![OffsetDeleteRequestTopic {
            name: topic.into(),
            partitions: vec![OffsetDeleteRequestPartition { partition_index: 0 }],
        }],
    };
    let Reply::DeleteOffsets(response) = driver.run(Command::DeleteOffsets(request)) else {
        panic!("not a deletion");
    };
    let of_partition = response
        .topics
        .first()
        .map_or(0, |topic| topic.partitions[0].error_code);
    (
        ErrorCode::from_code(response.error_code),
        ErrorCode::from_code(of_partition),
    )
}

fn delete_group(driver: &mut Driver) -> ErrorCode {
    match driver.run(Command::Delete("g".into())) {
        Reply::Delete(result) => ErrorCode::from_code(result.error_code),
        _ => panic!("not a deletion"),
    }
}

#[test]
fn simple_consumers_can_commit_offsets_without_an_existing_group() {
    let mut driver = Driver::new();
    for (version, generation, expected) in [
        (9, 3, ErrorCode::GroupIdNotFound),
        (8, 3, ErrorCode::IllegalGeneration),
        (2, -1, ErrorCode::None),
        (9, 3, ErrorCode::UnknownMemberId),
    ] {
        let answer = driver.commit_with(version, commit("", generation, 7));
        assert_eq!(answer, expected, "version {version}, generation {generation}");
    }
    assert_eq!(driver.offsets(), [("t".into(), 0, 7)]);
    assert_eq!(driver.state(), "Empty");
    driver.reload();
    assert_eq!(driver.offsets(), [("t".into(), 0, 7)]);
    assert_eq!(driver.state(), "Empty");
}

#[test]
fn committed_offsets_are_fetched_with_their_metadata_and_leader_epoch() {
    let mut driver = Driver::new();
    let mut cluster = Cluster::default();
    cluster.topic_with_id("t", Uuid::ONE, &[&[1]]);
    driver.world.image = Arc::new(cluster.image());
    let unknown = fetch(&mut driver, "t", Uuid::ZERO);
    assert_eq!((unknown.committed_offset, unknown.committed_leader_epoch), (-1, -1));
    assert_eq!((unknown.metadata.as_deref(), unknown.error_code), (Some(""), 0));
    let mut request = commit("", -1, 7);
    request.topics[0].topic_id = Uuid::ONE;
    request.topics[0].partitions[0].committed_metadata = Some("note".into());
    request.topics[0].partitions[0].committed_leader_epoch = 4;
    assert_eq!(driver.commit_with(10, request), ErrorCode::None);
    driver.reload();
    for (id, offset) in [(Uuid::ZERO, 7), (Uuid::ONE, 7), (Uuid([9; 16]), -1)] {
        assert_eq!(fetch(&mut driver, "t", id).committed_offset, offset, "{id}");
    }
    let told = fetch(&mut driver, "t", Uuid::ONE);
    assert_eq!(
        (told.committed_leader_epoch, told.metadata.as_deref()),
        (4, Some("note"))
    );
    assert_eq!(fetch(&mut driver, "other", Uuid::ZERO).committed_offset, -1);
}

#[test]
fn only_partitions_with_too_long_offset_metadata_are_refused() {
    let mut driver = Driver::new();
    let mut request = commit("", -1, 7);
    // The length is counted as in Java: a character above U+FFFF counts as two.
    for (index, text) in [(1, "é".repeat(4096)), (2, "a".repeat(4097)), (3, "😀".repeat(2049))] {
        request.topics[0].partitions.push(OffsetCommitRequestPartition {
            partition_index: index,
            committed_metadata: Some(text.into()),
            ..Default::default()
        });
    }
    let response = driver.answer_to_commit(9, request);
    let errors = response.topics[0]
        .partitions
        .iter()
        .map(|partition| partition.error_code);
    let long = ErrorCode::OffsetMetadataTooLarge.code();
    assert_eq!(errors.collect::<Vec<_>>(), [0, 0, long, long]);
    assert_eq!(driver.offsets().len(), 2);
}

#[test]
fn offsets_of_subscribed_topics_cannot_be_deleted() {
    let mut driver = Driver::new();
    assert_eq!(delete_offsets(&mut driver, "t").0, ErrorCode::GroupIdNotFound);
    let ids = driver.stable(1);
    driver.commit(&ids[0], 1, 7);
    assert_eq!(
        delete_offsets(&mut driver, "t"),
        (ErrorCode::None, ErrorCode::GroupSubscribedToTopic)
    );
    assert_eq!(delete_offsets(&mut driver, "other"), (ErrorCode::None, ErrorCode::None));
    driver.reload();
    assert_eq!(delete_offsets(&mut driver, "t").1, ErrorCode::GroupSubscribedToTopic);
    driver.leave(3, &[(&ids[0], None)]);
    assert_eq!(delete_offsets(&mut driver, "t"), (ErrorCode::None, ErrorCode::None));
    assert!(driver.offsets().is_empty());
    // The subscriptions of Connect workers are unknown.
    let worker = JoinGroupRequest {
        protocol_type: "connect".into(),
        ..join("", None)
    };
    driver.join_with(3, worker);
    assert_eq!(delete_offsets(&mut driver, "t").0, ErrorCode::NonEmptyGroup);
    // A subscription that cannot be read may be for any topic.
    let mut driver = Driver::new();
    let mut odd = join("", None);
    odd.protocols = protocols(&["range"], "t");
    odd.protocols[0].metadata = bytes::Bytes::from_static(b"?");
    driver.join_with(3, odd);
    driver.sleep(3_000);
    assert_eq!(
        delete_offsets(&mut driver, "other").1,
        ErrorCode::GroupSubscribedToTopic
    );
}

#[test]
fn groups_can_be_deleted_with_their_offsets_only_if_they_are_empty() {
    let mut driver = Driver::new();
    assert_eq!(delete_group(&mut driver), ErrorCode::GroupIdNotFound);
    let ids = driver.stable(1);
    driver.commit(&ids[0], 1, 7);
    assert_eq!(delete_group(&mut driver), ErrorCode::NonEmptyGroup);
    driver.leave(3, &[(&ids[0], None)]);
    assert_eq!(delete_group(&mut driver), ErrorCode::None);
    for _ in 0..2 {
        assert_eq!(driver.state(), "Dead");
        assert!(driver.offsets().is_empty());
        assert_eq!(driver.timers.len(), 1, "only the search for expired offsets goes on");
        driver.compact();
        driver.reload();
    }
    assert_eq!(driver.log.len(), 2, "what is deleted leaves two tombstones");
}

#[test]
fn offsets_do_not_expire_while_their_group_has_members() {
    // Offsets expire after seven days by default.
    let mut simple = Driver::new();
    simple.commit("", -1, 7);
    simple.sleep(7 * DAY_MS - CHECK_MS);
    assert_eq!(simple.offsets().len(), 1);
    simple.sleep(2 * CHECK_MS);
    assert!(simple.offsets().is_empty());
    assert_eq!(simple.state(), "Dead", "a group goes with its last offset");

    // If a group has become empty, the time starts at that moment.
    let mut emptied = Driver::new();
    let ids = emptied.stable(1);
    emptied.commit(&ids[0], 1, 7);
    for _ in 0..8 * DAY_MS / 9_000 {
        emptied.sleep(9_000);
        emptied.heartbeat(&ids[0], 1);
    }
    assert_eq!(emptied.offsets().len(), 1, "it is still subscribed to");
    emptied.leave(3, &[(&ids[0], None)]);
    emptied.reload();
    emptied.sleep(7 * DAY_MS - CHECK_MS);
    assert_eq!(emptied.offsets().len(), 1);
    emptied.sleep(2 * CHECK_MS);
    assert!(emptied.offsets().is_empty());
}

#[test]
fn a_commit_to_a_group_that_has_long_been_empty_is_kept_for_the_full_time() {
    let mut driver = Driver::new();
    let ids = driver.stable(1);
    driver.commit(&ids[0], 1, 7);
    driver.leave(3, &[(&ids[0], None)]);
    driver.sleep(6 * DAY_MS);
    driver.commit("", -1, 8);
    driver.sleep(6 * DAY_MS);
    assert_eq!(driver.offsets().len(), 1);
}

#[test]
fn offset_commit_requests_can_set_their_own_retention_time() {
    for (retention_ms, is_left) in [(-1, true), (60 * 60 * 1000, false)] {
        let mut driver = Driver::new();
        let request = OffsetCommitRequest {
            retention_time_ms: retention_ms,
            ..commit("", -1, 7)
        };
        driver.commit_with(3, request);
        driver.reload();
        driver.sleep(60 * 60 * 1000 - 1);
        assert_eq!(driver.offsets().len(), 1);
        driver.sleep(CHECK_MS);
        assert_eq!(!driver.offsets().is_empty(), is_left);
    }
}

#[test]
fn offsets_of_deleted_topics_are_deleted() {
    let mut driver = Driver::new();
    driver.commit("", -1, 7);
    let reply = driver.run(Command::TopicsDeleted([("other".into(), Uuid::ONE)].into()));
    assert!(matches!(reply, Reply::Done));
    assert_eq!(driver.offsets().len(), 1);
    driver.run(Command::TopicsDeleted(Arc::new([
        ("other".into(), Uuid::ONE),
        ("t".into(), Uuid::ONE),
    ])));
    assert!(driver.offsets().is_empty());
    assert_eq!(driver.state(), "Empty");
    driver.sleep(CHECK_MS);
    assert_eq!(driver.state(), "Dead", "nothing is left of it");
}

#[test]
fn offsets_of_a_topic_are_deleted_even_if_the_metadata_still_contains_it() {
    let mut driver = Driver::new();
    let mut cluster = Cluster::default();
    let id = cluster.topic("t", 1);
    driver.world.image = Arc::new(cluster.image());
    driver.commit("", -1, 7);
    driver.run(Command::TopicsDeleted([("t".into(), Uuid::ONE)].into()));
    assert_eq!(driver.offsets().len(), 1, "of an older topic of that name");
    driver.run(Command::TopicsDeleted([("t".into(), id)].into()));
    assert!(driver.offsets().is_empty());
}

#[test]
fn list_groups_filters_by_state_and_type() {
    let mut driver = Driver::new();
    driver.stable(1);
    let other = OffsetCommitRequest {
        group_id: "simple".into(),
        ..commit("", -1, 7)
    };
    driver.commit_with(9, other);
    let cases: [(&[&str], &[&str], &[&str]); 6] = [
        (&[], &[], &["simple", "g"]),
        (&["stable"], &[], &["g"]),
        (&["stable", "empty"], &["classic"], &["simple", "g"]),
        (&["preparingrebalance"], &[], &[]),
        (&[], &["consumer"], &[]),
        (&[], &["nonsense"], &[]),
    ];
    let owned = |texts: &[&str]| Arc::new(texts.iter().map(|text| (*text).to_owned()).collect());
    for (states, types, expected) in cases {
        let Reply::List(listed) = driver.run(Command::List(owned(states), owned(types))) else {
            panic!("not a list");
        };
        let ids: Vec<&str> = listed.iter().map(|group| group.group_id.as_str()).collect();
        assert_eq!(ids, expected, "{states:?} {types:?}");
        assert!(listed.iter().all(|group| group.group_type == "classic"));
    }
}

#[test]
fn describe_groups_shows_member_metadata_only_in_stable_groups() {
    let mut driver = Driver::new();
    let ids = driver.stable(1);
    let describe = |driver: &mut Driver, version| match driver.run(Command::Describe(client(version), "g".into())) {
        Reply::Describe(group) => group,
        _ => panic!("not a description"),
    };
    let stable = describe(&mut driver, 6);
    assert_eq!(
        (stable.protocol_data.as_str(), &stable.members[0].member_assignment[..]),
        ("range", &b"mine"[..])
    );
    assert!(!stable.members[0].member_metadata.is_empty());
    assert_eq!(stable.members[0].client_host, "/127.0.0.1");
    driver.join_with(5, join(&ids[0], None));
    let moving = describe(&mut driver, 6);
    assert_eq!(
        (moving.group_state.as_str(), moving.protocol_data.as_str()),
        ("CompletingRebalance", "")
    );
    assert!(moving.members[0].member_metadata.is_empty());
    let mut nobody = Driver::new();
    let (before, now) = (describe(&mut nobody, 5), describe(&mut nobody, 6));
    assert_eq!((before.error_code, before.group_state.as_str()), (0, "Dead"));
    assert_eq!(
        (now.error_code, now.group_state.as_str()),
        (ErrorCode::GroupIdNotFound.code(), "Dead")
    );
    assert_eq!(now.error_message.as_deref(), Some("Group g not found."));
}

#[test]
fn offsets_survive_loading_with_unexpected_group_records() {
    let mut driver = Driver::new();
    driver.commit("", -1, 7);
    let key = GroupMetadataKey { group: "g".into() };
    driver.log.push(Record::ClassicGroup(key, None).encode().unwrap());
    driver.log.push((bytes::Bytes::from_static(b"\0\x63?"), None));
    driver.reload();
    assert_eq!(driver.offsets().len(), 1, "offsets always have a group");
    assert_eq!(driver.state(), "Empty");
    // An empty group of one protocol can be replaced by a group of the other protocol. Its offsets stay.
    let key = ConsumerGroupMetadataKey { group_id: "g".into() };
    let value = Some(ConsumerGroupMetadataValue::default());
    driver
        .log
        .push(Record::ConsumerGroup(key.clone(), value).encode().unwrap());
    driver.reload();
    assert_eq!((driver.offsets().len(), driver.state()), (1, "Dead".into()));
    let ticket = driver.join_with(9, join("", None));
    assert_eq!(driver.joined(ticket).error_code, ErrorCode::MemberIdRequired.code());
    assert_eq!((driver.offsets().len(), driver.state()), (1, "Empty".into()));
    driver.machine.apply(&Record::ConsumerGroup(key, None));
    assert_eq!(driver.state(), "Empty", "what is taken back is gone already");
    assert_eq!(delete_group(&mut driver), ErrorCode::None);
}

#[test]
fn too_large_offset_commits_are_refused_and_large_cleanups_are_split() {
    let many = |count: i32, group: &str| {
        let partition = |partition_index| OffsetCommitRequestPartition {
            partition_index,
            ..Default::default()
        };
        let mut request = commit("", -1, 7);
        request.group_id = group.into();
        request.topics[0].partitions = (0..count).map(partition).collect();
        request
    };
    let mut driver = Driver::with(&[("message.max.bytes", "10000")]);
    assert_eq!(
        driver.commit_with(9, many(1_000, "g")),
        ErrorCode::InvalidCommitOffsetSize
    );
    assert!(driver.log.is_empty());
    // The size after compression counts.
    for (count, expected) in [(1_000, ErrorCode::None), (20_000, ErrorCode::InvalidCommitOffsetSize)] {
        let configs = [("message.max.bytes", "10000"), ("offsets.topic.compression.codec", "1")];
        assert_eq!(Driver::with(&configs).commit_with(9, many(count, "g")), expected);
    }
    let mut recompressed = Driver::with(&[("message.max.bytes", "10000"), ("offsets.topic.compression.codec", "1")]);
    let mut cluster = crate::metadata::testing::Cluster::default();
    cluster.topic_with_id("t", Uuid::ONE, &[&[1][..]; 1_000]);
    cluster.topic_with_id("__consumer_offsets", Uuid([9; 16]), &[&[1]]);
    cluster.write(ottla_messages::config_record::ConfigRecord {
        resource_type: 2,
        resource_name: "__consumer_offsets".into(),
        name: "compression.type".into(),
        value: Some("uncompressed".into()),
    });
    recompressed.world.image = cluster.image().into();
    assert_eq!(
        recompressed.commit_with(9, many(1_000, "g")),
        ErrorCode::InvalidCommitOffsetSize
    );
    let wide = Driver::new().world.config;
    let narrow = std::mem::replace(&mut driver.world.config, wide);
    assert_eq!(driver.commit_with(9, many(1_000, "g")), ErrorCode::None);
    assert_eq!(driver.commit_with(9, many(1_000, "h")), ErrorCode::None);
    driver.world.config = narrow;
    assert_eq!(delete_group(&mut driver), ErrorCode::UnknownServerError);
    assert_eq!(driver.offsets().len(), 1_000);
    let mut reloaded = Driver::with(&[("message.max.bytes", "10000")]);
    reloaded.log = driver.log.clone();
    reloaded.reload();
    // Removing expired offsets and the offsets of a deleted topic takes several steps.
    driver.run(Command::TopicsDeleted([("t".into(), Uuid::ONE)].into()));
    assert!(!driver.offsets().is_empty());
    driver.sleep(1_000);
    assert!(driver.offsets().is_empty());
    reloaded.sleep(8 * DAY_MS);
    assert!(reloaded.offsets().is_empty());
    assert_eq!((reloaded.state().as_str(), reloaded.machine.groups.len()), ("Dead", 0));
    let mut tiny = Driver::with(&[("message.max.bytes", "75")]);
    tiny.log = driver.log.get(..1_000).unwrap_or_default().to_vec();
    tiny.reload();
    tiny.sleep(8 * DAY_MS);
    assert_eq!(tiny.offsets().len(), 1_000);
}

/// The limit is the size of one batch, as in Kafka.
#[test]
fn one_request_can_commit_offsets_of_thousands_of_partitions() {
    let mut driver = Driver::new();
    for (count, expected) in [
        (9_000, ErrorCode::None),
        (14_000, ErrorCode::None),
        (25_000, ErrorCode::InvalidCommitOffsetSize),
    ] {
        let mut request = commit("", -1, 7);
        let partition = |partition_index| OffsetCommitRequestPartition {
            partition_index,
            ..Default::default()
        };
        request.topics[0].partitions = (0..count).map(partition).collect();
        assert_eq!(driver.commit_with(9, request), expected, "{count}");
    }
    assert_eq!(driver.offsets().len(), 14_000);
}
