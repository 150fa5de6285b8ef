//! A topic is deleted and created again with the same name. The offsets of the old topic are removed, those of the new
//! one stay.

use crate::group::consumer::testing::Cluster;
use crate::group::offsets::tests::transactions::{commit_as, fetch, request};
use crate::group::records::Record;
use crate::group::testing::{Driver, commit};
use crate::group::{Command, Stability};
use crate::machine::{Machine, Written};
use ottla_messages::offset_commit_key::OffsetCommitKey;
use ottla_messages::offset_commit_request::{OffsetCommitRequestPartition, OffsetCommitRequestTopic};
use ottla_messages::offset_commit_value::OffsetCommitValue;
use ottla_types::{ErrorCode, Uuid};
use std::sync::Arc;

/// Longer than the time after which offsets of deleted topics are checked again.
const WHILE_MS: i64 = 20_000;

struct Recreated {
    driver: Driver,
    cluster: Cluster,
    id: Uuid,
}

impl Recreated {
    /// A cluster with topic `t`.
    fn new() -> Recreated {
        let mut cluster = Cluster::default();
        let id = cluster.topic("t", 1);
        let mut driver = Driver::new();
        driver.world.image = Arc::new(cluster.image());
        Recreated { driver, cluster, id }
    }

    /// Deletes topic `t` and creates it again. Returns the command by which the coordinator learns of the deletion.
    fn recreate(&mut self) -> Command {
        let deleted = self.id;
        self.cluster.delete(deleted);
        self.id = self.cluster.topic("t", 1);
        self.driver.world.image = Arc::new(self.cluster.image());
        Command::TopicsDeleted([("t".into(), deleted)].into())
    }

    /// The offset that the coordinator stores, or -1.
    fn offset(&mut self) -> i64 {
        let stored = self.driver.machine.offsets.get("g", "t", 0);
        stored.map_or(-1, |committed| committed.offset)
    }
}

#[test]
fn a_consumer_of_the_new_topic_does_not_get_an_offset_that_is_still_to_be_removed() {
    let mut test = Recreated::new();
    assert_eq!(test.driver.commit("", -1, 3), ErrorCode::None);
    test.recreate();
    assert_eq!((test.offset(), fetch(&mut test.driver, Stability::Any)), (3, Ok(-1)));
    assert_eq!(test.driver.commit("", -1, 4), ErrorCode::None);
    assert_eq!(fetch(&mut test.driver, Stability::Any), Ok(4));
}

#[test]
fn transactional_offsets_for_a_recreated_topic_are_kept() {
    for ends_before in [true, false] {
        let mut test = Recreated::new();
        let deleted = test.recreate();
        assert_eq!(commit_as(&mut test.driver, 5, request("", -1, 8)), ErrorCode::None);
        if ends_before {
            test.driver.machine.transaction_ended(5, true);
        }
        test.driver.run(deleted);
        test.driver.machine.transaction_ended(5, true);
        assert_eq!(test.offset(), 8, "{ends_before}");
    }
}

#[test]
fn deleting_old_offsets_keeps_pending_transactional_offsets() {
    for (is_committed, expected) in [(true, 8), (false, -1)] {
        let mut test = Recreated::new();
        assert_eq!(test.driver.commit("", -1, 3), ErrorCode::None);
        let deleted = test.recreate();
        commit_as(&mut test.driver, 5, request("", -1, 8));
        test.driver.run(deleted);
        test.driver.sleep(WHILE_MS);
        test.driver.machine.transaction_ended(5, is_committed);
        test.driver.sleep(WHILE_MS);
        assert_eq!(test.offset(), expected);
    }
}

#[test]
fn a_commit_that_was_looked_up_before_the_deletion_is_refused() {
    let mut test = Recreated::new();
    let mut plain = commit("", -1, 3);
    let mut transactional = request("", -1, 8);
    (plain.topics[0].topic_id, transactional.topics[0].topic_id) = (test.id, test.id);
    let deleted = test.recreate();
    test.driver.run(deleted);
    let errors = [
        test.driver.commit_with(9, plain),
        commit_as(&mut test.driver, 5, transactional),
    ];
    assert_eq!(errors, [ErrorCode::CoordinatorLoadInProgress; 2]);
    test.driver.machine.transaction_ended(5, true);
    assert_eq!(test.offset(), -1);
}

#[test]
fn deleting_old_pending_offsets_keeps_the_offset_of_the_new_topic() {
    for is_committed in [true, false] {
        let mut test = Recreated::new();
        commit_as(&mut test.driver, 5, request("", -1, 8));
        let deleted = test.recreate();
        assert_eq!(test.driver.commit("", -1, 3), ErrorCode::None);
        test.driver.run(deleted);
        test.driver.machine.transaction_ended(5, is_committed);
        test.driver.sleep(WHILE_MS);
        assert_eq!(test.offset(), 3);
    }
}

#[test]
fn offsets_without_a_topic_id_are_deleted_only_if_older_than_the_deletion() {
    for (age_ms, expected) in [(1, -1), (0, 7)] {
        let mut test = Recreated::new();
        // With this many topics in another group, the coordinator reaches group `g` only in a later step.
        let mut other = commit("", -1, 1);
        other.group_id = "a".into();
        let topic = |number| OffsetCommitRequestTopic {
            name: format!("{number}").into(),
            partitions: vec![OffsetCommitRequestPartition::default()],
            ..Default::default()
        };
        other.topics = (0..6_000).map(topic).collect();
        assert_eq!(test.driver.commit_with(9, other), ErrorCode::None);
        assert_eq!(test.driver.commit("", -1, 3), ErrorCode::None);
        let deleted = test.recreate();
        test.driver.run(deleted);
        assert_eq!(test.offset(), 3, "not yet");
        let key = OffsetCommitKey {
            group: "g".into(),
            topic: "t".into(),
            partition: 0,
        };
        let value = OffsetCommitValue {
            offset: 7,
            commit_timestamp: test.driver.world.now - age_ms,
            expire_timestamp: -1,
            ..Default::default()
        };
        test.driver.machine.apply(&Record::Offset(key, Some(value)));
        assert_eq!(test.offset(), 7);
        test.driver.sleep(WHILE_MS);
        assert_eq!(test.offset(), expected, "{age_ms}");
    }
}

#[test]
fn loading_a_group_removes_offsets_of_topics_deleted_in_the_meantime() {
    let mut test = Recreated::new();
    test.driver.commit("", -1, 7);
    test.driver.reload();
    test.driver.sleep(WHILE_MS);
    assert_eq!(test.offset(), 7, "the topic is still there");
    let log = test.driver.log.clone();
    test.recreate();
    test.driver.reload();
    test.driver.sleep(WHILE_MS);
    assert_eq!(test.offset(), -1, "there is a new topic");
    test.driver.log = log;
    test.cluster.delete(test.id);
    test.driver.world.image = Arc::new(test.cluster.image());
    test.driver.reload();
    test.driver.sleep(WHILE_MS);
    assert_eq!(test.offset(), -1, "there is no topic");
}

#[test]
fn offsets_of_a_deleted_topic_are_removed_only_once_enough_replicas_are_in_sync() {
    let mut test = Recreated::new();
    test.driver.commit("", -1, 7);
    let written = test.driver.log.len();
    test.driver.world.is_writable = false;
    let deleted = test.recreate();
    test.driver.run(deleted);
    test.driver.reload();
    assert_eq!(test.driver.log.len(), written);
    test.driver.world.is_writable = true;
    test.driver.sleep(WHILE_MS);
    assert_eq!(test.offset(), -1);
}

#[test]
fn offsets_without_a_topic_id_are_kept_when_a_group_is_loaded() {
    let mut driver = Driver::new();
    driver.commit("", -1, 7);
    let (key, value) = driver.log.last().cloned().unwrap();
    let Ok(Some(Record::Offset(_, Some(value)))) = Record::decode(key, value) else {
        panic!("not an offset");
    };
    assert_eq!(value.topic_id, Uuid::ZERO, "nobody knows the topic");
    driver.reload();
    driver.sleep(WHILE_MS);
    assert_eq!(fetch(&mut driver, Stability::Any), Ok(7));
}
