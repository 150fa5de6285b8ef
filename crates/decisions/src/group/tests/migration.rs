//! Groups with members of both protocols, and the conversion between them.

use crate::group::consumer::testing::{Cluster, beat, join as enter};
use crate::group::groups::Group;
use crate::group::records::Record;
use crate::group::testing::{Driver, INITIAL_DELAY_MS, REBALANCE_MS, SESSION_MS, client, join, protocols};
use crate::group::{Command, Reply};
use crate::machine::Written;
use compact_str::CompactString;
use ottla_messages::consumer_group_describe_response::DescribedGroup;
use ottla_messages::consumer_group_heartbeat_request::ConsumerGroupHeartbeatRequest;
use ottla_messages::consumer_group_heartbeat_response::ConsumerGroupHeartbeatResponse;
use ottla_messages::join_group_request::JoinGroupRequest;
use ottla_messages::join_group_response::JoinGroupResponse;
use ottla_types::ErrorCode;
use std::sync::Arc;

const CONSUMER_SESSION_MS: i64 = 45_000;

/// A coordinator in a cluster with topic `t`, which has four partitions.
pub(super) fn driver(config: &[(&str, &str)]) -> Driver {
    let mut cluster = Cluster::default();
    cluster.topic("t", 4);
    let config = [&[("group.consumer.assignment.interval.ms", "0")], config].concat();
    let mut driver = Driver::with(&config);
    driver.world.image = Arc::new(cluster.image());
    driver
}

pub(super) fn send(driver: &mut Driver, request: ConsumerGroupHeartbeatRequest) -> ConsumerGroupHeartbeatResponse {
    match driver.run(Command::ConsumerHeartbeat(client(1), request, None)) {
        Reply::ConsumerHeartbeat(response) => response,
        _ => panic!("not a heartbeat"),
    }
}

pub(super) fn error_of(response: &ConsumerGroupHeartbeatResponse) -> ErrorCode {
    ErrorCode::from_code(response.error_code)
}

/// Describes the group, with members sorted by id, because Kafka's order does not matter here.
pub(super) fn describe(driver: &mut Driver) -> DescribedGroup {
    let Reply::DescribeConsumer(mut group) = driver.run(Command::DescribeConsumer("g".into())) else {
        panic!("not a description")
    };
    group.members.sort_by(|one, other| one.member_id.cmp(&other.member_id));
    group
}

/// Joins a group without other members that have to join first.
fn join_at_once(driver: &mut Driver, request: JoinGroupRequest) -> JoinGroupResponse {
    let ticket = driver.join_with(5, request);
    driver.joined(ticket)
}

/// Group `g` as a consumer group, in which `a` has two partitions and the classic member `k` the other two.
fn mixed(config: &[(&str, &str)]) -> Driver {
    let mut driver = driver(config);
    let entered = send(&mut driver, enter("a", &["t"]));
    assert_eq!(error_of(&entered), ErrorCode::None);
    assert_eq!(join_at_once(&mut driver, join("k", None)).generation_id, 3);
    assert_eq!(sync_at_once(&mut driver, "k", 3), ErrorCode::None);
    send(&mut driver, beat("a", 2));
    let owning = crate::group::consumer::testing::owning("a", 2, &[]);
    assert_eq!(send(&mut driver, owning).member_epoch, 3);
    assert_eq!(driver.heartbeat("k", 3), ErrorCode::RebalanceInProgress);
    assert_eq!(join_at_once(&mut driver, join("k", None)).generation_id, 3);
    assert_eq!(sync_at_once(&mut driver, "k", 3), ErrorCode::None);
    assert_eq!(describe(&mut driver).group_state, "Stable");
    driver
}

fn sync_at_once(driver: &mut Driver, id: &str, generation: i32) -> ErrorCode {
    let ticket = driver.sync(id, generation, &[]);
    ErrorCode::from_code(driver.synced(ticket).error_code)
}

fn members(driver: &mut Driver) -> Vec<CompactString> {
    describe(driver)
        .members
        .into_iter()
        .map(|member| member.member_id)
        .collect()
}

/// The types of the records since this position; `-` marks a tombstone.
fn written(driver: &Driver, from: usize) -> Vec<&'static str> {
    let records = driver.log[from..].iter();
    let words = records.map(
        |(key, value)| match Record::decode(key.clone(), value.clone()).unwrap().unwrap() {
            Record::ClassicGroup(_, None) => "-classic",
            Record::ClassicGroup(_, Some(_)) => "classic",
            Record::ConsumerMember(_, None) => "-member",
            Record::ConsumerMember(_, Some(_)) => "member",
            Record::ConsumerGroup(_, None) => "-epoch",
            Record::ConsumerGroup(_, Some(_)) => "epoch",
            Record::ConsumerTargetMember(_, None) => "-target",
            Record::ConsumerTargetMember(_, Some(_)) => "target",
            Record::ConsumerTarget(_, None) => "-targets",
            Record::ConsumerTarget(_, Some(_)) => "targets",
            Record::ConsumerCurrent(_, None) => "-current",
            Record::ConsumerCurrent(_, Some(_)) => "current",
            Record::ConsumerPartitions(..) => "-partitions",
            record => panic!("{record:?}"),
        },
    );
    words.collect()
}

/// Makes group `g` a classic group in generation 1, whose only member has all partitions.
fn classic(driver: &mut Driver) -> CompactString {
    let (id, ticket) = driver.arrive();
    driver.sleep(INITIAL_DELAY_MS);
    assert_eq!(driver.joined(ticket).generation_id, 1);
    let all = "\0\u{1}\0\0\0\u{1}\0\u{1}t\0\0\0\u{4}\0\0\0\0\0\0\0\u{1}\0\0\0\u{2}\0\0\0\u{3}\0\0\0\0";
    let ticket = driver.sync(&id, 1, &[(&id, all)]);
    assert_eq!(driver.synced(ticket).error_code, 0);
    id
}

#[test]
fn group_protocol_upgrades_and_downgrades_write_the_same_records_as_kafka() {
    let mut driver = driver(&[]);
    let id = classic(&mut driver);
    let from = driver.log.len();
    assert_eq!(send(&mut driver, enter("a", &["t"])).member_epoch, 2);
    let upgrade = ["-classic", "member", "epoch", "target", "targets", "current"];
    let join = ["member", "epoch", "target", "target", "targets", "current"];
    assert_eq!(written(&driver, from), [upgrade, join].concat());
    let group = describe(&mut driver);
    let kinds: Vec<i8> = group.members.iter().map(|member| member.member_type).collect();
    assert_eq!(kinds, [1, 0]);
    assert_eq!(group.members[1].assignment.topic_partitions[0].partitions, [0, 1, 2, 3]);

    let from = driver.log.len();
    assert_eq!(send(&mut driver, beat("a", -1)).member_epoch, -1);
    let members = [
        "-current", "-current", "-target", "-target", "-targets", "-member", "-member",
    ];
    assert_eq!(
        written(&driver, from),
        [&members[..], &["-partitions", "-epoch", "classic"]].concat()
    );
    assert_eq!(driver.state(), "PreparingRebalance");
    assert_eq!(driver.heartbeat(&id, 2), ErrorCode::RebalanceInProgress);
    let ticket = driver.join_with(5, crate::group::testing::join(&id, None));
    assert_eq!(driver.joined(ticket).generation_id, 3);
}

#[test]
fn the_migration_policy_limits_protocol_upgrades_and_downgrades() {
    for (policy, upgrades, mixes, downgrades) in [
        ("disabled", false, false, false),
        ("upgrade", true, true, false),
        ("DOWNGRADE", false, true, true),
        ("Bidirectional", true, true, true),
    ] {
        let config = [("group.consumer.migration.policy", policy)];
        let mut driver = self::driver(&config);
        classic(&mut driver);
        let entered = send(&mut driver, enter("a", &["t"]));
        assert_eq!(entered.error_code == 0, upgrades, "{policy}");
        if !upgrades {
            let text = "Cannot upgrade classic group g to consumer group because online upgrade is disabled.";
            assert_eq!(entered.error_message.as_deref(), Some(text));
            assert_eq!(error_of(&entered), ErrorCode::GroupIdNotFound);
            assert_eq!(driver.state(), "Stable");
        }
        let mut driver = self::driver(&config);
        send(&mut driver, enter("a", &["t"]));
        let joined = join_at_once(&mut driver, join("k", None));
        assert_eq!(joined.error_code == 0, mixes, "{policy}");
        send(&mut driver, beat("a", -1));
        assert_eq!(driver.state() == "PreparingRebalance", downgrades, "{policy}");
    }
}

#[test]
fn groups_that_are_too_large_for_the_other_protocol_are_not_migrated() {
    let mut driver = driver(&[("group.consumer.max.size", "1")]);
    let (one, first) = driver.arrive();
    let (_, second) = driver.arrive();
    driver.sleep(2 * INITIAL_DELAY_MS);
    let leader = [driver.joined(first), driver.joined(second)].map(|joined| joined.leader)[0].clone();
    assert!(!one.is_empty() && !leader.is_empty());
    let refused = send(&mut driver, enter("a", &["t"]));
    let text = "Cannot upgrade classic group g to consumer group because the group size exceeds the consumer group maximum size.";
    assert_eq!(refused.error_message.as_deref(), Some(text));

    let mut driver = mixed(&[("group.max.size", "1")]);
    assert_eq!(join_at_once(&mut driver, join("l", None)).error_code, 0);
    send(&mut driver, beat("a", -1));
    assert_eq!(describe(&mut driver).group_state, "Assigning");
}

#[test]
fn waiting_members_must_rejoin_when_a_classic_group_is_upgraded() {
    let mut driver = driver(&[]);
    classic(&mut driver);
    let (other, waiting) = driver.arrive();
    assert_eq!(driver.state(), "PreparingRebalance");
    send(&mut driver, enter("a", &["t"]));
    let refused = driver.joined(waiting);
    assert_eq!(ErrorCode::from_code(refused.error_code), ErrorCode::RebalanceInProgress);
    assert_eq!(refused.member_id, other);
    assert_eq!(members(&mut driver).len(), 3);

    // The leader has not sent its assignment yet.
    let mut driver = self::driver(&[]);
    let (first, joining) = driver.arrive();
    driver.sleep(INITIAL_DELAY_MS);
    driver.joined(joining);
    let (second, joining) = driver.arrive();
    let again = driver.join_with(5, join(&first, None));
    let leader = driver.joined(again).leader;
    driver.joined(joining);
    let follower = if leader == first { &second } else { &first };
    let syncing = driver.sync(follower, 2, &[]);
    let entered = send(&mut driver, enter("a", &["t"]));
    assert_eq!(
        ErrorCode::from_code(driver.synced(syncing).error_code),
        ErrorCode::RebalanceInProgress
    );
    // The interrupted rebalance increases the epoch, and so does the new member.
    assert_eq!(entered.member_epoch, 4);
}

#[test]
fn classic_members_of_consumer_groups_are_removed_after_a_timeout() {
    // The member sends no heartbeat. Its session timeout is shorter than that of the other members.
    let mut driver = mixed(&[]);
    driver.sleep(SESSION_MS - 1);
    assert_eq!(members(&mut driver), ["a", "k"]);
    driver.sleep(1);
    assert_eq!(members(&mut driver), ["a"]);

    // The member joins, but does not send SyncGroup.
    let mut driver = mixed(&[]);
    assert_eq!(join_at_once(&mut driver, join("k", None)).error_code, 0);
    stay(&mut driver, &["a"], REBALANCE_MS, "k", 3);
    assert_eq!(members(&mut driver), ["a"]);
    let mut driver = mixed(&[]);
    join_at_once(&mut driver, join("k", None));
    sync_at_once(&mut driver, "k", 3);
    stay(&mut driver, &["a"], REBALANCE_MS, "k", 3);
    assert_eq!(members(&mut driver), ["a", "k"]);

    // The member is told to join again, but only sends heartbeats.
    let mut driver = mixed(&[]);
    send(&mut driver, enter("b", &["t"]));
    assert_eq!(driver.heartbeat("k", 3), ErrorCode::RebalanceInProgress);
    stay(&mut driver, &["a", "b"], REBALANCE_MS - 1, "k", 3);
    assert!(members(&mut driver).contains(&"k".into()));
    driver.sleep(1);
    assert!(!members(&mut driver).contains(&"k".into()));
}

/// All members send heartbeats for this time.
fn stay(driver: &mut Driver, consumers: &[&str], milliseconds: i64, classic: &str, generation: i32) {
    let until = driver.world.now + milliseconds;
    while driver.world.now < until {
        for id in consumers {
            let group = describe(driver);
            let epoch = group
                .members
                .iter()
                .find(|member| member.member_id == *id)
                .map(|member| member.member_epoch);
            send(driver, beat(id, epoch.unwrap_or(0)));
        }
        driver.heartbeat(classic, generation);
        driver.sleep((until - driver.world.now).min(SESSION_MS / 2));
    }
}

#[test]
fn a_group_is_downgraded_when_its_last_consumer_protocol_member_times_out() {
    let mut driver = mixed(&[]);
    for _ in 0..8 {
        assert_eq!(driver.heartbeat("k", 3), ErrorCode::None);
        driver.sleep(CONSUMER_SESSION_MS / 8);
    }
    driver.sleep(8);
    assert_eq!(driver.state(), "PreparingRebalance");
    // The timers of the former consumer group must be gone.
    assert!(
        !driver
            .timers
            .keys()
            .any(|timer| matches!(timer, crate::group::Timer::Consumer(..)))
    );
    driver.sleep(SESSION_MS);
    assert_eq!(driver.state(), "Empty");
}

#[test]
fn an_administrator_removes_members_of_either_protocol() {
    let mut driver = mixed(&[]);
    let left = driver.leave(5, &[("nobody", None), ("a", None)]);
    let errors: Vec<i16> = left.members.iter().map(|member| member.error_code).collect();
    assert_eq!(errors, [ErrorCode::UnknownMemberId.code(), 0]);
    assert_eq!(driver.state(), "PreparingRebalance");
}

#[test]
fn former_members_of_an_empty_group_must_join_without_their_old_member_id() {
    let mut driver = mixed(&[]);
    driver.leave(5, &[("k", None), ("a", None)]);
    let refused = join_at_once(&mut driver, join("k", None));
    assert_eq!(ErrorCode::from_code(refused.error_code), ErrorCode::UnknownMemberId);
    assert_eq!(describe(&mut driver).group_state, "Empty");
    let asked = join_at_once(&mut driver, join("", None));
    assert_eq!(ErrorCode::from_code(asked.error_code), ErrorCode::MemberIdRequired);
    assert!(matches!(driver.machine.groups.get("g"), Some(Group::Classic(_))));
}

#[test]
fn static_members_can_switch_between_the_group_protocols() {
    let mut driver = driver(&[]);
    let request = || ConsumerGroupHeartbeatRequest {
        instance_id: Some("i".into()),
        ..enter("a", &["t"])
    };
    assert_eq!(send(&mut driver, request()).member_epoch, 2);
    // A classic member can take over the instance id before the other member has left.
    let joined = join_at_once(&mut driver, join("", Some("i")));
    assert_eq!((joined.error_code, joined.generation_id), (0, 2));
    assert_eq!(driver.state(), "Stable");
    let ticket = driver.sync(&joined.member_id, 2, &[]);
    let all = b"\0\x01\0\0\0\x01\0\x01t\0\0\0\x04\0\0\0\0\0\0\0\x01\0\0\0\x02\0\0\0\x03\xff\xff\xff\xff";
    assert_eq!(driver.synced(ticket).assignment[..], all[..]);
    assert_eq!(error_of(&send(&mut driver, beat("a", 2))), ErrorCode::GroupIdNotFound);

    let again = ConsumerGroupHeartbeatRequest {
        member_id: "b".into(),
        ..request()
    };
    assert_eq!(send(&mut driver, again).member_epoch, 2);
    assert_eq!(members(&mut driver), ["b"]);
}

#[test]
fn classic_members_need_readable_metadata_to_join_a_consumer_group() {
    let strange = |metadata: &'static [u8]| JoinGroupRequest {
        protocols: vec![ottla_messages::join_group_request::JoinGroupRequestProtocol {
            name: "range".into(),
            metadata: metadata.into(),
        }],
        ..join("l", None)
    };
    for (case, request, error) in [
        ("no version", strange(b""), ErrorCode::InconsistentGroupProtocol),
        (
            "cut off",
            strange(b"\0\x01\0\0\0\x01"),
            ErrorCode::InconsistentGroupProtocol,
        ),
        (
            "a negative version",
            strange(b"\xff\xff\0\0\0\0"),
            ErrorCode::InconsistentGroupProtocol,
        ),
        (
            "a newer version",
            strange(b"\0\x09\0\0\0\0\xff\xff\xff\xff\0\0\0\0\0\0\0\0\xff\xff"),
            ErrorCode::None,
        ),
        (
            "an assignor that others do not know",
            JoinGroupRequest {
                protocols: protocols(&["sticky"], "t"),
                ..join("l", None)
            },
            ErrorCode::InconsistentGroupProtocol,
        ),
    ] {
        let mut driver = mixed(&[]);
        let joined = join_at_once(&mut driver, request);
        assert_eq!(ErrorCode::from_code(joined.error_code), error, "{case}");
    }
    // An unreadable protocol that is selected only when the last member joins.
    let mut driver = driver(&[]);
    send(&mut driver, enter("a", &["t"]));
    let mut request = join("k", None);
    request.protocols.push(strange(b"\0").protocols.remove(0));
    request.protocols[1].name = "sticky".into();
    join_at_once(&mut driver, request);
    let request = JoinGroupRequest {
        protocols: protocols(&["sticky"], "t"),
        ..join("l", None)
    };
    assert_eq!(join_at_once(&mut driver, request).error_code, 0);
    let left = send(&mut driver, beat("a", -1));
    assert_eq!(error_of(&left), ErrorCode::GroupIdNotFound);
    assert_eq!(members(&mut driver), ["a", "k", "l"]);
}

#[test]
fn mixed_groups_are_restored_from_the_log_with_all_timers() {
    let mut driver = mixed(&[]);
    let before = describe(&mut driver);
    for compacted in [false, true] {
        if compacted {
            driver.compact();
        }
        driver.reload();
        assert_eq!(describe(&mut driver), before);
        assert_eq!(driver.heartbeat("k", 3), ErrorCode::None);
    }
    // Neither member sends heartbeats. The classic member keeps its own session timeout, which is shorter.
    driver.reload();
    driver.sleep(SESSION_MS - 1);
    assert_eq!(members(&mut driver), ["a", "k"]);
    driver.sleep(1);
    assert_eq!(members(&mut driver), ["a"]);
    driver.sleep(CONSUMER_SESSION_MS - SESSION_MS);
    assert!(members(&mut driver).is_empty());

    // The same after the group has become a classic one.
    let mut driver = mixed(&[]);
    send(&mut driver, beat("a", -1));
    for compacted in [false, true] {
        if compacted {
            driver.compact();
        }
        driver.reload();
        assert!(matches!(driver.machine.groups.get("g"), Some(Group::Classic(_))));
        assert_eq!(driver.heartbeat("k", 3), ErrorCode::None);
    }
    driver.sleep(SESSION_MS);
    assert_eq!(driver.state(), "Empty");
}
