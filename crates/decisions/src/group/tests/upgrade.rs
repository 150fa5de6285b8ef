//! The upgrade of a running classic group to the consumer protocol leaves each partition with exactly one owner.

use crate::group::consumer::testing::{Cluster, beat, given, join as enter, owning};
use crate::group::testing::{Driver, INITIAL_DELAY_MS, client, join};
use crate::group::tests::migration::{describe, driver, error_of, send};
use crate::group::{Command, embedded};
use crate::machine::Ticket;
use bytes::Bytes;
use compact_str::CompactString;
use ottla_messages::Message;
use ottla_messages::consumer_group_heartbeat_request::ConsumerGroupHeartbeatRequest;
use ottla_messages::consumer_group_heartbeat_response::ConsumerGroupHeartbeatResponse;
use ottla_messages::consumer_protocol_subscription::{ConsumerProtocolSubscription, TopicPartition};
use ottla_messages::join_group_request::{JoinGroupRequest, JoinGroupRequestProtocol};
use ottla_messages::sync_group_request::{SyncGroupRequest, SyncGroupRequestAssignment};
use ottla_messages::writer::Writer;
use ottla_types::ErrorCode;
use std::sync::Arc;

const ALL: &[i32] = &[0, 1, 2, 3];
const NONE: &[i32] = &[];

/// A JoinGroup request of a cooperative member that subscribes to `t`, and still reads the `owned` partitions.
fn join_owning(id: &str, instance: Option<&str>, owned: &[i32]) -> JoinGroupRequest {
    let subscription = ConsumerProtocolSubscription {
        topics: vec!["t".into()],
        owned_partitions: vec![TopicPartition {
            topic: "t".into(),
            partitions: owned.to_vec(),
        }],
        ..Default::default()
    };
    let mut writer = Writer::with_capacity(64);
    writer.i16(1);
    subscription.encode(&mut writer, 1);
    JoinGroupRequest {
        protocols: vec![JoinGroupRequestProtocol {
            name: "range".into(),
            metadata: writer.into_bytes().unwrap(),
        }],
        ..join(id, instance)
    }
}

/// The leader sends the partitions of `t` for each member.
fn assign(driver: &mut Driver, leader: &str, generation_id: i32, shares: &[(&str, &[i32])]) -> Ticket {
    let image = &driver.world.image;
    let assignments = shares.iter().map(|(id, partitions)| {
        let share = [(image.topic_id("t").unwrap(), partitions.to_vec())];
        SyncGroupRequestAssignment {
            member_id: (*id).into(),
            assignment: embedded::write_assignment(image, share.into_iter(), 1).unwrap(),
        }
    });
    let request = SyncGroupRequest {
        group_id: "g".into(),
        generation_id,
        member_id: leader.into(),
        assignments: assignments.collect(),
        ..Default::default()
    };
    driver.ask(Command::Sync(client(3), request))
}

/// Makes a stable classic group in generation 1. Its only member is static, and is assigned these partitions.
fn group_with_leader(driver: &mut Driver, partitions: &[i32]) -> CompactString {
    let ticket = driver.join_with(5, join_owning("", Some("leader"), &[]));
    driver.sleep(INITIAL_DELAY_MS);
    let id = driver.joined(ticket).member_id;
    assign(driver, &id, 1, &[(&id, partitions)]);
    assert_eq!(driver.state(), "Stable");
    id
}

/// A second member joins, and the leader joins again with all partitions. Generation 2 then awaits its assignment.
fn add_follower(driver: &mut Driver, leader: &str) -> CompactString {
    let (follower, _) = driver.arrive();
    driver.join_with(5, join_owning(leader, Some("leader"), ALL));
    assert_eq!(driver.state(), "CompletingRebalance");
    follower
}

/// The static leader restarts with the consumer protocol and the same subscription.
fn restart_leader(driver: &mut Driver) -> ConsumerGroupHeartbeatResponse {
    let request = ConsumerGroupHeartbeatRequest {
        instance_id: Some("leader".into()),
        ..enter("new", &["t"])
    };
    send(driver, request)
}

fn partitions(response: &ConsumerGroupHeartbeatResponse) -> Vec<i32> {
    assert_eq!(error_of(response), ErrorCode::None);
    let topics = given(response).unwrap_or_default().into_iter();
    topics.flat_map(|(_, partitions)| partitions).collect()
}

/// A classic member joins the consumer group again, and returns its assignment.
fn rejoin(driver: &mut Driver, id: &str, instance: Option<&str>, owned: &[i32]) -> Vec<i32> {
    let ticket = driver.join_with(5, join_owning(id, instance, owned));
    let generation = driver.joined(ticket).generation_id;
    let ticket = driver.sync(id, generation, &[]);
    let topics = embedded::assignment(&driver.synced(ticket).assignment).unwrap();
    let topics = topics.assigned_partitions.into_iter();
    topics.flat_map(|topic| topic.partitions).collect()
}

#[test]
fn a_moving_partition_stays_with_its_owner_until_it_is_revoked() {
    for is_reloaded in [false, true] {
        let mut driver = driver(&[]);
        let leader = group_with_leader(&mut driver, ALL);
        let follower = add_follower(&mut driver, &leader);
        // Partitions 2 and 3 are on their way to the follower, and the leader has not revoked them yet.
        assign(&mut driver, &leader, 2, &[(&leader, &[0, 1]), (&follower, &[])]);
        if is_reloaded {
            driver.reload();
        }
        let entered = send(&mut driver, enter("new", &["t"]));
        assert_eq!(partitions(&entered), NONE);
        assert_eq!(rejoin(&mut driver, &follower, None, &[]), NONE);

        assert_eq!(driver.heartbeat(&leader, 2), ErrorCode::RebalanceInProgress);
        let mut read = rejoin(&mut driver, &leader, Some("leader"), &[0, 1]);
        read.extend(rejoin(&mut driver, &follower, None, &[]));
        read.extend(partitions(&send(&mut driver, beat("new", entered.member_epoch))));
        read.sort_unstable();
        assert_eq!(read, ALL);
    }
}

#[test]
fn members_keep_their_partitions_through_an_interrupted_rebalance() {
    let mut driver = driver(&[]);
    let leader = group_with_leader(&mut driver, ALL);
    add_follower(&mut driver, &leader);
    driver.arrive();
    assert_eq!(driver.state(), "PreparingRebalance");
    assert_eq!(partitions(&send(&mut driver, enter("new", &["t"]))), NONE);
    let members = describe(&mut driver).members;
    let leader = members.iter().find(|member| member.member_id == leader).unwrap();
    assert_eq!(leader.assignment.topic_partitions[0].partitions, ALL);
}

#[test]
fn an_assignment_that_is_too_large_to_store_does_not_replace_the_previous_one() {
    let mut driver = driver(&[("message.max.bytes", "5000")]);
    let leader = group_with_leader(&mut driver, ALL);
    let follower = add_follower(&mut driver, &leader);
    let ticket = assign(&mut driver, &leader, 2, &[(&follower, &[0; 2_000])]);
    assert_eq!(driver.synced(ticket).error_code, ErrorCode::UnknownServerError.code());
    send(&mut driver, enter("new", &["t"]));
    let members = describe(&mut driver).members;
    let leader = members.iter().find(|member| member.member_id == leader).unwrap();
    assert_eq!(leader.assignment.topic_partitions[0].partitions, ALL);
}

#[test]
fn a_partition_that_was_assigned_twice_keeps_one_owner() {
    let mut driver = driver(&[]);
    let leader = group_with_leader(&mut driver, ALL);
    let follower = add_follower(&mut driver, &leader);
    assign(&mut driver, &leader, 2, &[(&leader, ALL), (&follower, &[2, 3])]);
    let mut read = partitions(&restart_leader(&mut driver));
    assert_eq!(driver.heartbeat(&follower, 2), ErrorCode::RebalanceInProgress);
    read.extend(rejoin(&mut driver, &follower, None, &[2, 3]));
    read.sort_unstable();
    assert_eq!(read, ALL);
}

#[test]
fn a_stable_group_gets_a_new_assignment_only_if_a_partition_has_no_owner() {
    // The last assignment has a partition that the topic no longer has.
    for (assigned, epoch) in [(ALL, 1), (&[0, 1], 2), (&[0, 1, 2, 3, 4], 1)] {
        let mut driver = driver(&[]);
        group_with_leader(&mut driver, assigned);
        let entered = restart_leader(&mut driver);
        assert_eq!((entered.member_epoch, &partitions(&entered)[..]), (epoch, ALL));
    }
}

#[test]
fn a_group_that_was_rebalancing_gets_a_new_assignment() {
    let mut driver = driver(&[]);
    let leader = group_with_leader(&mut driver, ALL);
    let follower = add_follower(&mut driver, &leader);
    assign(&mut driver, &leader, 2, &[(&leader, &[0, 1]), (&follower, &[2, 3])]);
    driver.leave(5, &[(&follower, None)]);
    assert_eq!(partitions(&restart_leader(&mut driver)), ALL);

    // All partitions have an owner, but a new member waits for its share.
    let mut driver = self::driver(&[]);
    group_with_leader(&mut driver, ALL);
    driver.arrive();
    let entered = restart_leader(&mut driver);
    assert_eq!((entered.member_epoch, partitions(&entered).len()), (2, 2));
}

#[test]
fn a_group_can_be_upgraded_during_its_first_rebalance() {
    let mut driver = driver(&[]);
    let (id, waiting) = driver.arrive();
    let entered = send(&mut driver, enter("new", &["t"]));
    assert_eq!((entered.member_epoch, partitions(&entered).len()), (3, 2));
    assert_eq!(driver.joined(waiting).error_code, ErrorCode::RebalanceInProgress.code());
    assert_eq!(rejoin(&mut driver, &id, None, &[]).len(), 2);

    // Epoch 0 is reserved for members that join.
    let mut driver = self::driver(&[]);
    driver.join_with(5, join_owning("", Some("leader"), &[]));
    let entered = restart_leader(&mut driver);
    assert_eq!((entered.member_epoch, &partitions(&entered)[..]), (2, ALL));
}

#[test]
fn a_member_can_sync_with_the_selected_protocol_after_the_upgrade() {
    let mut driver = driver(&[]);
    let with = |instance, names| JoinGroupRequest {
        protocols: crate::group::testing::protocols(names, "t"),
        ..join("", Some(instance))
    };
    let first = driver.join_with(5, with("leader", &["sticky"]));
    let second = driver.join_with(5, with("follower", &["range", "sticky"]));
    driver.sleep(2 * INITIAL_DELAY_MS);
    let (leader, follower) = (driver.joined(first).member_id, driver.joined(second).member_id);
    assign(&mut driver, &leader, 1, &[(&leader, &[0, 1]), (&follower, &[2, 3])]);
    restart_leader(&mut driver);
    let request = SyncGroupRequest {
        group_id: "g".into(),
        generation_id: 1,
        member_id: follower,
        protocol_type: Some("consumer".into()),
        protocol_name: Some("sticky".into()),
        ..Default::default()
    };
    let ticket = driver.ask(Command::Sync(client(5), request));
    assert_eq!(driver.synced(ticket).error_code, 0);
}

#[test]
fn a_malformed_subscription_prevents_the_upgrade_with_a_named_error() {
    // The first ends within a number, and the second has a negative length.
    for metadata in [&b"\0\x01\0"[..], b"\0\x01\xff\xff\xff\xf0"] {
        let mut driver = driver(&[]);
        let mut request = join("", Some("leader"));
        request.protocols[0].metadata = Bytes::from_static(metadata);
        driver.join_with(5, request);
        driver.sleep(INITIAL_DELAY_MS);
        let refused = send(&mut driver, enter("new", &["t"]));
        let text =
            "Cannot upgrade classic group g to consumer group because the embedded consumer protocol is malformed.";
        assert_eq!(error_of(&refused), ErrorCode::GroupIdNotFound);
        assert_eq!(refused.error_message.as_deref(), Some(text));
    }
}

/// In a rolling restart, the only member with the consumer protocol may leave again before it has got its partitions.
#[test]
fn members_keep_their_partitions_through_a_downgrade_and_a_second_upgrade() {
    let mut driver = driver(&[]);
    group_with_leader(&mut driver, ALL);
    assert_eq!(partitions(&send(&mut driver, enter("new", &["t"]))), NONE);
    send(&mut driver, beat("new", -1));
    assert_eq!(driver.state(), "PreparingRebalance");
    assert_eq!(partitions(&send(&mut driver, enter("newer", &["t"]))), NONE);
}

#[test]
fn classic_members_get_the_free_partitions_of_a_group_that_is_not_downgraded() {
    let mut driver = driver(&[("group.consumer.migration.policy", "upgrade")]);
    let leader = group_with_leader(&mut driver, ALL);
    send(&mut driver, enter("new", &["t"]));
    assert_eq!(rejoin(&mut driver, &leader, Some("leader"), &[]).len(), 2);
    send(&mut driver, owning("new", -1, &[]));
    assert_eq!(driver.heartbeat(&leader, 2), ErrorCode::RebalanceInProgress);
    assert_eq!(rejoin(&mut driver, &leader, Some("leader"), &[]), ALL);
    assert_eq!(driver.heartbeat(&leader, 3), ErrorCode::None);

    // Without a leader, only the coordinator can notice new partitions.
    let mut cluster = Cluster::default();
    cluster.topic("t", 5);
    driver.world.image = Arc::new(cluster.image());
    assert_eq!(driver.heartbeat(&leader, 3), ErrorCode::RebalanceInProgress);
    assert_eq!(rejoin(&mut driver, &leader, Some("leader"), ALL), [0, 1, 2, 3, 4]);
}
