//! Members join, share partitions, and hand them over to each other.

use crate::group::consumer::testing::{GroupHarness, START, beat, given, join, owning};
use crate::group::consumer::{ConsumerGroup, Timer};
use crate::group::membership::GroupState;
use crate::group::records::Record;
use ottla_messages::consumer_group_heartbeat_request::ConsumerGroupHeartbeatRequest;
use ottla_types::ErrorCode;
use ottla_types::clock::Uptime;

fn kinds(records: &[Record]) -> Vec<&'static str> {
    let kind = |record: &Record| match record {
        Record::ConsumerGroup(_, Some(_)) => "group",
        Record::ConsumerGroup(_, None) => "-group",
        Record::ConsumerPartitions(..) => "-partitions",
        Record::ConsumerMember(_, Some(_)) => "member",
        Record::ConsumerMember(_, None) => "-member",
        Record::ConsumerTarget(_, Some(_)) => "target",
        Record::ConsumerTarget(_, None) => "-target",
        Record::ConsumerTargetMember(_, Some(_)) => "target of member",
        Record::ConsumerTargetMember(_, None) => "-target of member",
        Record::ConsumerCurrent(_, Some(_)) => "current",
        Record::ConsumerCurrent(_, None) => "-current",
        Record::ConsumerRegex(..) => "regex",
        _ => "other",
    };
    records.iter().map(kind).collect()
}

#[test]
fn the_first_member_gets_all_partitions_and_records_follow_kafkas_order() {
    let mut harness = GroupHarness::new(&[]);
    let topic = harness.cluster.topic("t", 3);
    let answer = harness.send(&join("a", &["t"])).unwrap();
    assert_eq!((answer.member_epoch, answer.heartbeat_interval_ms), (2, 5000));
    assert_eq!(answer.member_id.as_deref(), Some("a"));
    assert_eq!(given(&answer), Some(vec![(topic, vec![0, 1, 2])]));
    assert_eq!(
        kinds(&harness.log),
        ["member", "group", "target of member", "target", "current"]
    );
    assert_eq!(
        harness.timers,
        [(Timer::Session("a".into()), Uptime(START + 45_000))].into()
    );
    // A heartbeat without changes writes no record. The response contains the assignment only if the request was a full
    // one.
    harness.now += 5;
    let answer = harness.send(&beat("a", 2)).unwrap();
    assert_eq!((given(&answer), harness.log.len()), (None, 5));
    assert_eq!(harness.timers[&Timer::Session("a".into())], Uptime(START + 45_005));
    let full = ConsumerGroupHeartbeatRequest {
        member_epoch: 2,
        ..join("a", &["t"])
    };
    assert_eq!(given(&harness.send(&full).unwrap()), Some(vec![(topic, vec![0, 1, 2])]));
    assert_eq!(harness.group.state(), GroupState::Stable);
    assert!(harness.group.is_subscribed_to("t"));
}

#[test]
fn a_partition_is_reassigned_only_after_its_owner_has_revoked_it() {
    let mut harness = GroupHarness::new(&[]);
    let topic = harness.cluster.topic("t", 2);
    harness.send(&join("a", &["t"])).unwrap();
    // The second member must wait until the first one has revoked its partition.
    let answer = harness.send(&join("b", &["t"])).unwrap();
    assert_eq!((answer.member_epoch, given(&answer)), (3, Some(vec![])));
    assert_eq!(harness.group.state(), GroupState::Reconciling);
    // The first member is asked to revoke a partition. It keeps its epoch until it has done so.
    let answer = harness.send(&owning("a", 2, &[(topic, &[0, 1])])).unwrap();
    assert_eq!((answer.member_epoch, given(&answer)), (2, Some(vec![(topic, vec![0])])));
    assert_eq!(harness.timers[&Timer::Rebalance("a".into())], Uptime(START + 30_000));
    assert_eq!(given(&harness.send(&beat("b", 3)).unwrap()), None);
    // A member that does not report its partitions may still have all of them.
    assert_eq!(harness.send(&beat("a", 2)).unwrap().member_epoch, 2);
    let answer = harness.send(&owning("a", 2, &[(topic, &[0])])).unwrap();
    assert_eq!((answer.member_epoch, given(&answer)), (3, None));
    assert!(!harness.timers.contains_key(&Timer::Rebalance("a".into())));
    let answer = harness.send(&beat("b", 3)).unwrap();
    assert_eq!(given(&answer), Some(vec![(topic, vec![1])]));
    assert_eq!(harness.group.state(), GroupState::Stable);
}

#[test]
fn members_lose_partitions_of_unsubscribed_topics_immediately() {
    let mut harness = GroupHarness::new(&[("group.consumer.assignment.interval.ms", "5000")]);
    let (one, two) = (harness.cluster.topic("one", 1), harness.cluster.topic("two", 1));
    harness.send(&join("a", &["one", "two"])).unwrap();
    let request = ConsumerGroupHeartbeatRequest {
        subscribed_topic_names: Some(vec!["two".into()]),
        ..owning("a", 2, &[(one, &[0]), (two, &[0])])
    };
    // There is no new target yet, but the member must stop reading the topic that it no longer subscribes to.
    let answer = harness.send(&request).unwrap();
    assert_eq!((answer.member_epoch, given(&answer)), (2, Some(vec![(two, vec![0])])));
    assert_eq!(harness.group.state(), GroupState::Assigning);
    harness.sleep(5000);
    assert_eq!(harness.send(&owning("a", 2, &[(two, &[0])])).unwrap().member_epoch, 3);
    assert_eq!(harness.group.state(), GroupState::Stable);
}

#[test]
fn the_assignment_interval_limits_how_often_targets_are_computed() {
    let mut harness = GroupHarness::new(&[("group.consumer.assignment.interval.ms", "1000")]);
    let topic = harness.cluster.topic("t", 2);
    harness.send(&join("a", &["t"])).unwrap();
    harness.now += 999;
    let answer = harness.send(&join("b", &["t"])).unwrap();
    // The new member is not part of the current target assignment, so it gets no partitions yet.
    assert_eq!((answer.member_epoch, given(&answer)), (2, Some(vec![])));
    assert_eq!(harness.group.state(), GroupState::Assigning);
    harness.now += 1;
    assert_eq!(harness.send(&beat("b", 2)).unwrap().member_epoch, 3);
    assert_eq!(harness.group.state(), GroupState::Reconciling);
    assert_eq!(
        given(&harness.send(&beat("a", 2)).unwrap()),
        Some(vec![(topic, vec![0])])
    );
    // The group's own configuration takes precedence over the broker's.
    harness
        .cluster
        .group_config("g", "consumer.assignment.interval.ms", "0");
    harness
        .cluster
        .group_config("g", "consumer.heartbeat.interval.ms", "7000");
    let answer = harness.send(&join("c", &["t"])).unwrap();
    assert_eq!((answer.member_epoch, answer.heartbeat_interval_ms), (4, 7000));
}

#[test]
fn new_partitions_and_topics_lead_to_a_new_assignment() {
    let mut harness = GroupHarness::new(&[]);
    let topic = harness.cluster.topic("t", 1);
    harness.send(&join("a", &["t", "later"])).unwrap();
    harness.cluster.partition(topic, 1, &[1]);
    let answer = harness.send(&beat("a", 2)).unwrap();
    assert_eq!(
        (answer.member_epoch, given(&answer)),
        (3, Some(vec![(topic, vec![0, 1])]))
    );
    let later = harness.cluster.topic("later", 1);
    let answer = harness.send(&beat("a", 3)).unwrap();
    assert_eq!(given(&answer).unwrap().len(), 2);
    harness.cluster.topic("stranger", 1);
    assert_eq!(harness.send(&beat("a", 4)).unwrap().member_epoch, 4);
    harness.cluster.delete(later);
    let answer = harness
        .send(&owning("a", 4, &[(topic, &[0, 1]), (later, &[0])]))
        .unwrap();
    assert_eq!(
        (answer.member_epoch, given(&answer)),
        (4, Some(vec![(topic, vec![0, 1])]))
    );
    assert_eq!(
        harness.send(&owning("a", 4, &[(topic, &[0, 1])])).unwrap().member_epoch,
        5
    );
}

#[test]
fn consumer_groups_can_be_described_and_deleted() {
    let mut harness = GroupHarness::new(&[]);
    harness.cluster.topic("t", 2);
    let mut request = join("a", &["t"]);
    request.server_assignor = Some("range".into());
    harness.send(&request).unwrap();
    harness.send(&join("b", &["t"])).unwrap();
    harness.send(&owning("a", 2, &[])).unwrap();
    let world = harness.world();
    let row = harness.group.describe(&world);
    assert_eq!(
        (row.group_state.as_str(), row.group_epoch, row.assignment_epoch),
        ("Reconciling", 3, 3)
    );
    assert_eq!((row.assignor_name.as_str(), row.members.len()), ("range", 2));
    let ids: Vec<_> = row.members.iter().map(|member| member.member_id.as_str()).collect();
    assert_eq!(ids, ["b", "a"], "in the order of Kafka's table");
    assert_eq!(row.members[1].member_type, 1);
    assert_eq!(row.members[1].assignment.topic_partitions[0].topic_name, "t");
    assert_eq!(row.members[0].target_assignment.topic_partitions[0].partitions, [1]);
    assert_eq!(harness.group.list().group_state, "Reconciling");
    assert_eq!(harness.group.delete().unwrap_err().error, ErrorCode::NonEmptyGroup);
    harness.send(&beat("a", -1)).unwrap();
    harness.log.clear();
    harness.send(&beat("b", -1)).unwrap();
    assert_eq!(
        kinds(&harness.log),
        ["-current", "-target of member", "-member", "group", "target"]
    );
    assert_eq!(harness.group.state(), GroupState::Empty);
    let records = harness.group.delete().unwrap();
    assert_eq!(kinds(&records), ["-target", "-partitions", "-group"]);
    assert!(!harness.group.is_gone());
    records.iter().for_each(|record| harness.group.apply(record));
    assert!(harness.group.is_gone());
}

#[test]
fn invalid_consumer_group_heartbeats_are_refused() {
    let mut harness = GroupHarness::new(&[("group.consumer.assignors", "range")]);
    let request = || join("a", &["t"]);
    let blank = Some("  ".into());
    for (request, message) in [
        (
            ConsumerGroupHeartbeatRequest {
                member_id: "".into(),
                ..request()
            },
            "MemberId can't be empty.",
        ),
        (
            ConsumerGroupHeartbeatRequest {
                group_id: " ".into(),
                ..request()
            },
            "GroupId can't be empty.",
        ),
        (
            ConsumerGroupHeartbeatRequest {
                instance_id: blank.clone(),
                ..request()
            },
            "InstanceId can't be empty.",
        ),
        (
            ConsumerGroupHeartbeatRequest {
                rack_id: blank,
                ..request()
            },
            "RackId can't be empty.",
        ),
        (
            ConsumerGroupHeartbeatRequest {
                rebalance_timeout_ms: -1,
                ..request()
            },
            "RebalanceTimeoutMs must be provided in first request.",
        ),
        (
            ConsumerGroupHeartbeatRequest {
                topic_partitions: None,
                ..request()
            },
            "TopicPartitions must be empty when (re-)joining.",
        ),
        (
            ConsumerGroupHeartbeatRequest {
                subscribed_topic_names: None,
                ..request()
            },
            "Either SubscribedTopicNames or SubscribedTopicRegex must be non-null when (re-)joining.",
        ),
        (beat("a", -2), "InstanceId can't be null."),
        (beat("a", -3), "MemberEpoch is invalid."),
        (
            ConsumerGroupHeartbeatRequest {
                server_assignor: Some("uniform".into()),
                ..request()
            },
            "ServerAssignor uniform is not supported. Supported assignors: range.",
        ),
    ] {
        assert_eq!(harness.send(&request).unwrap_err().message, message);
    }
    // In version 0, the broker chooses the ids of new members.
    harness.version = 0;
    assert!(
        harness
            .send(&ConsumerGroupHeartbeatRequest {
                member_id: "".into(),
                ..request()
            })
            .is_ok()
    );
    harness.group = ConsumerGroup::new("g".into());
    assert!(harness.group.is_gone());
}

#[test]
fn setting_the_clock_back_does_not_delay_a_new_assignment() {
    let mut harness = GroupHarness::new(&[("group.consumer.assignment.interval.ms", "1000")]);
    harness.cluster.topic("t", 2);
    harness.send(&join("a", &["t"])).unwrap();
    harness.now -= 3_600_000;
    assert_eq!(harness.send(&join("b", &["t"])).unwrap().member_epoch, 3);
}

#[test]
fn the_assignment_interval_does_not_delay_a_member_that_joins_an_empty_group() {
    let mut harness = GroupHarness::new(&[("group.consumer.assignment.interval.ms", "1000")]);
    let topic = harness.cluster.topic("t", 1);
    harness.send(&join("a", &["t"])).unwrap();
    harness.send(&beat("a", -1)).unwrap();
    let world = harness.world();
    let described = harness.group.describe(&world);
    assert_eq!((described.group_epoch, described.assignment_epoch), (3, 3));
    let answer = harness.send(&join("b", &["t"])).unwrap();
    assert_eq!((answer.member_epoch, given(&answer)), (4, Some(vec![(topic, vec![0])])));
}
