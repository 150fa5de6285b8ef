//! Subscriptions by pattern.

use crate::group::consumer::testing::{GroupHarness, beat, given, join};
use crate::group::records::Record;
use ottla_messages::consumer_group_heartbeat_request::ConsumerGroupHeartbeatRequest;
use ottla_types::ErrorCode;

fn pattern(member: &str, epoch: i32, regex: &str) -> ConsumerGroupHeartbeatRequest {
    ConsumerGroupHeartbeatRequest {
        member_epoch: epoch,
        subscribed_topic_names: None,
        subscribed_topic_regex: Some(regex.into()),
        ..join(member, &[])
    }
}

fn regexes(harness: &GroupHarness) -> Vec<(String, Option<Vec<String>>)> {
    let found = harness.log.iter().filter_map(|record| match record {
        Record::ConsumerRegex(key, value) => {
            let topics = |topics: &Vec<_>| topics.iter().map(ToString::to_string).collect();
            Some((
                key.regular_expression.to_string(),
                value.as_ref().map(|value| topics(&value.topics)),
            ))
        }
        _ => None,
    });
    found.collect()
}

#[test]
fn regex_subscriptions_include_existing_and_future_topics() {
    let mut harness = GroupHarness::new(&[]);
    let (one, other) = (harness.cluster.topic("foo-1", 1), harness.cluster.topic("bar", 1));
    let answer = harness.send(&pattern("a", 0, "foo.*")).unwrap();
    // The pattern is matched only after the heartbeat that contains it.
    assert_eq!((answer.member_epoch, given(&answer)), (1, Some(vec![])));
    assert_eq!(
        regexes(&harness),
        [("foo.*".to_owned(), Some(vec!["foo-1".to_owned()]))]
    );
    let is_target = |record: &Record| matches!(record, Record::ConsumerTarget(..) | Record::ConsumerTargetMember(..));
    assert!(!harness.log.iter().any(is_target), "there is nothing to give yet");
    let answer = harness.send(&beat("a", 1)).unwrap();
    assert_eq!((answer.member_epoch, given(&answer)), (2, Some(vec![(one, vec![0])])));
    assert!(harness.group.is_subscribed_to("foo-1"));
    let two = harness.cluster.topic("foo-2", 1);
    harness.send(&beat("a", 2)).unwrap();
    assert_eq!(regexes(&harness).len(), 1, "not so soon again");
    harness.sleep(10_001);
    harness.send(&beat("a", 2)).unwrap();
    let answer = harness.send(&beat("a", 2)).unwrap();
    assert_eq!(
        (answer.member_epoch, given(&answer)),
        (3, Some(vec![(one, vec![0]), (two, vec![0])]))
    );
    // A member can subscribe to names and a pattern at the same time.
    harness.sleep(10_001);
    let mixed = ConsumerGroupHeartbeatRequest {
        subscribed_topic_names: Some(vec!["bar".into()]),
        member_epoch: 0,
        ..pattern("b", 0, "foo-2")
    };
    harness.send(&mixed).unwrap();
    assert_eq!(harness.group.subscribed_topics().count(), 3);
    harness.send(&beat("a", 3)).unwrap();
    let answer = harness.send(&pattern("b", 4, "foo-2")).unwrap();
    assert_eq!(given(&answer).unwrap()[0].0, other);
    // When the last member with a pattern leaves, the pattern is deleted.
    harness.send(&beat("b", -1)).unwrap();
    assert_eq!(regexes(&harness).last(), Some(&("foo-2".to_owned(), None)));
}

#[test]
fn a_member_with_an_already_resolved_regex_gets_partitions_immediately() {
    let mut harness = GroupHarness::new(&[]);
    let topic = harness.cluster.topic("foo", 2);
    harness.send(&pattern("a", 0, "foo")).unwrap();
    let answer = harness.send(&pattern("b", 0, "foo")).unwrap();
    assert_eq!((answer.member_epoch, given(&answer)), (3, Some(vec![(topic, vec![1])])));
    assert_eq!(
        given(&harness.send(&beat("a", 1)).unwrap()),
        Some(vec![(topic, vec![0])])
    );
    // An empty pattern means no pattern.
    let answer = harness.send(&pattern("b", 3, "")).unwrap();
    assert_eq!(given(&answer), Some(vec![]));
}

#[test]
fn a_member_with_a_new_regex_gets_partitions_even_if_the_coordinator_is_killed_after_matching_it() {
    let mut harness = GroupHarness::new(&[]);
    let topic = harness.cluster.topic("foo", 2);
    harness.send(&pattern("a", 0, "foo")).unwrap();
    harness.sleep(10_001);
    harness.is_killed_while_resolving = true;
    let epoch = harness.send(&pattern("b", 0, "fo+")).unwrap().member_epoch;
    harness.is_killed_while_resolving = false;
    let answer = harness.send(&beat("b", epoch)).unwrap();
    assert_eq!(given(&answer), Some(vec![(topic, vec![1])]));
}

#[test]
fn deleting_a_regex_does_not_delay_the_resolution_of_a_new_one() {
    let mut harness = GroupHarness::new(&[]);
    harness.cluster.topic("foo", 1);
    harness.cluster.topic("bar", 1);
    let known = |harness: &GroupHarness| regexes(harness).pop().unwrap();
    harness.send(&pattern("a", 0, "foo")).unwrap();
    harness.send(&beat("a", -1)).unwrap();
    let epoch = harness.send(&pattern("a", 0, "foo|bar")).unwrap().member_epoch;
    let both = vec!["bar".to_owned(), "foo".to_owned()];
    assert_eq!(known(&harness), ("foo|bar".to_owned(), Some(both)));
    // The remaining member learns of the change with its next heartbeat.
    let epoch = harness.send(&beat("a", epoch)).unwrap().member_epoch;
    harness.send(&pattern("a", epoch, "bar")).unwrap();
    assert_eq!(known(&harness), ("foo|bar".to_owned(), None));
    harness.send(&beat("a", epoch)).unwrap();
    assert_eq!(known(&harness), ("bar".to_owned(), Some(vec!["bar".to_owned()])));
}

#[test]
fn a_regex_is_deleted_when_all_its_members_are_removed_at_once() {
    let mut harness = GroupHarness::new(&[]);
    harness.cluster.topic("foo", 2);
    harness.send(&pattern("a", 0, "foo")).unwrap();
    harness.send(&pattern("b", 0, "foo")).unwrap();
    harness.send(&join("c", &["foo"])).unwrap();
    let world = harness.world();
    let before = harness.log.len();
    let changes = harness
        .group
        .fence_all(&world, &["a".into(), "nobody".into(), "b".into(), "a".into()]);
    assert_eq!(changes.records.len(), 3 + 3 + 1 + 1);
    harness.carry_out(changes);
    assert_eq!(regexes(&harness).last(), Some(&("foo".to_owned(), None)));
    assert!(harness.group.is_subscribed_to("foo"));
    assert_eq!((harness.group.members().count(), harness.log.len()), (1, before + 8));
    let changes = harness.group.fence_all(&world, &["nobody".into()]);
    assert!(changes.records.is_empty());
    // The compacted log gives the same state.
    assert_eq!(
        GroupHarness::loaded(&harness.compacted(harness.log.len())).hard_state(),
        harness.group.hard_state()
    );
}

#[test]
fn invalid_regex_subscriptions_are_refused() {
    let mut harness = GroupHarness::new(&[]);
    let refused = harness.send(&pattern("a", 0, "foo[")).unwrap_err();
    assert_eq!(refused.error, ErrorCode::InvalidRegularExpression);
    assert_eq!(
        refused.message,
        "SubscribedTopicRegex `foo[` is not a valid regular expression: missing closing ]."
    );
    assert!(harness.group.is_gone());
}

#[test]
fn others_get_the_partitions_of_a_member_whose_new_regex_matches_nothing() {
    let mut harness = GroupHarness::new(&[]);
    let topic = harness.cluster.topic("foo", 2);
    harness.send(&join("a", &["foo"])).unwrap();
    harness.send(&pattern("b", 0, "foo")).unwrap();
    for request in [join("a", &["foo"]), pattern("b", 0, "foo")] {
        let answer = harness.send(&request).unwrap();
        assert_eq!(given(&answer).unwrap()[0].1.len(), 1);
    }
    harness.sleep(10_001);
    harness.send(&pattern("b", 0, "nothing")).unwrap();
    let answer = harness.send(&join("a", &["foo"])).unwrap();
    assert_eq!(given(&answer), Some(vec![(topic, vec![0, 1])]));
}
