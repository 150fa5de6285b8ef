use super::*;
use crate::group::consumer::testing::Cluster;
use crate::group::testing::{Driver, client, join};
use crate::group::{Command, Reply};
use ottla_messages::share_group_heartbeat_request::ShareGroupHeartbeatRequest;
use std::sync::Arc;

/// A coordinator in a cluster whose topic `t` has this many partitions.
fn coordinator(partitions: usize) -> Driver {
    let mut driver = Driver::with(&[("group.share.assignment.interval.ms", "0")]);
    let mut cluster = Cluster::default();
    cluster.topic("t", partitions);
    driver.world.image = Arc::new(cluster.image());
    driver
}

fn beat(driver: &mut Driver, member: &str, member_epoch: i32) -> Result<ShareHeartbeat, ErrorCode> {
    let request = ShareGroupHeartbeatRequest {
        group_id: "g".into(),
        member_id: member.into(),
        member_epoch,
        rack_id: None,
        subscribed_topic_names: Some(vec!["t".into()]),
    };
    match driver.run(Command::ShareHeartbeat(client(1), request)) {
        Reply::ShareHeartbeat(result) => result.map_err(|error| error.code),
        _ => panic!("not the reply to a heartbeat"),
    }
}

fn change(driver: &mut Driver, change: PartitionsChange) -> Result<PartitionSet, ErrorCode> {
    match driver.run(Command::SharePartitions("g".into(), change)) {
        Reply::SharePartitions(result) => result.map(|found| found.partitions).map_err(|error| error.code),
        _ => panic!("not the reply to a change"),
    }
}

/// Joins, and returns the assigned partitions. New ones are initialized afterwards.
fn assigned(driver: &mut Driver, member: &str) -> Vec<PartitionId> {
    let outcome = beat(driver, member, 0).unwrap();
    change(driver, PartitionsChange::Initialized(outcome.to_initialize.partitions)).unwrap();
    let topics = outcome.response.assignment.unwrap().topic_partitions;
    topics.into_iter().flat_map(|topic| topic.partitions).collect()
}

fn delete(driver: &mut Driver) -> ErrorCode {
    match driver.run(Command::Delete("g".into())) {
        Reply::Delete(result) => ErrorCode::from_code(result.error_code),
        _ => panic!("not the reply to a deletion"),
    }
}

#[test]
fn the_states_of_a_group_are_checked_again_after_a_while() {
    let mut driver = coordinator(2);
    assigned(&mut driver, "a");
    let checks = |driver: &mut Driver| !beat(driver, "a", 0).unwrap().to_initialize.partitions.is_empty();
    assert!(!checks(&mut driver));
    driver.sleep(30_000);
    assert_eq!([checks(&mut driver), checks(&mut driver)], [true, false]);
}

#[test]
fn only_partitions_that_came_after_the_subscription_count_as_added() {
    let mut driver = coordinator(0);
    let mut cluster = Cluster::default();
    let topic = cluster.topic("t", 2);
    let added = |driver: &mut Driver, cluster: &Cluster| {
        driver.world.image = Arc::new(cluster.image());
        let wanted = beat(driver, "a", 0).unwrap().to_initialize;
        Vec::from_iter(wanted.added[&topic].iter().copied())
    };
    assert!(added(&mut driver, &cluster).is_empty());
    // The state of partition 1 could not be created at the first attempt.
    change(&mut driver, PartitionsChange::Initialized([(topic, [0].into())].into())).unwrap();
    change(&mut driver, PartitionsChange::NotInitialized).unwrap();
    cluster.partition(topic, 2, &[1]);
    assert_eq!(added(&mut driver, &cluster), [2]);
}

#[test]
fn the_subscriptions_of_a_group_are_limited() {
    let mut driver = coordinator(1);
    let codes = ["a", "b", "c"].map(|member| {
        let request = ShareGroupHeartbeatRequest {
            group_id: "g".into(),
            member_id: member.into(),
            subscribed_topic_names: Some((0..70_000).map(|number| number.to_string().into()).collect()),
            ..Default::default()
        };
        match driver.run(Command::ShareHeartbeat(client(1), request)) {
            Reply::ShareHeartbeat(result) => result.err().map(|error| error.code),
            _ => panic!("not the reply to a heartbeat"),
        }
    });
    assert_eq!(codes, [None, None, Some(ErrorCode::InvalidRequest)]);
}

#[test]
fn partitions_are_assigned_once_they_have_a_state_and_shared_if_members_outnumber_them() {
    let mut driver = coordinator(2);
    assert_eq!(assigned(&mut driver, "a"), [0_i32; 0]);
    assert_eq!(assigned(&mut driver, "a"), [0, 1]);
    for member in ["b", "c", "d"] {
        assigned(&mut driver, member);
    }
    driver.compact();
    driver.reload();
    assert_eq!(
        ["a", "b", "c", "d"].map(|member| assigned(&mut driver, member)),
        [[0], [0], [1], [1]]
    );
}

#[test]
fn the_first_member_of_an_emptied_group_does_not_wait_for_the_assignment_interval() {
    let mut driver = Driver::with(&[("group.share.assignment.interval.ms", "1000")]);
    driver.world.image = coordinator(1).world.image;
    assigned(&mut driver, "a");
    beat(&mut driver, "a", -1).unwrap();
    assert_eq!(assigned(&mut driver, "b"), [0]);
}

#[test]
fn an_initialization_is_repeated_only_after_it_has_failed_or_timed_out() {
    let mut driver = coordinator(1);
    let asks = |driver: &mut Driver| !beat(driver, "a", 0).unwrap().to_initialize.partitions.is_empty();
    assert!(asks(&mut driver) && !asks(&mut driver));
    change(&mut driver, PartitionsChange::NotInitialized).unwrap();
    assert!(asks(&mut driver) && !asks(&mut driver));
    driver.sleep(30_000);
    assert!(asks(&mut driver));
}

#[test]
fn a_silent_member_is_removed_even_after_the_coordinator_has_moved() {
    let mut driver = coordinator(1);
    let epoch = beat(&mut driver, "a", 0).unwrap().response.member_epoch;
    assert_eq!(
        beat(&mut driver, "a", epoch + 1).err(),
        Some(ErrorCode::FencedMemberEpoch)
    );
    driver.reload();
    driver.sleep(45_000);
    assert_eq!(beat(&mut driver, "a", epoch).err(), Some(ErrorCode::UnknownMemberId));
}

#[test]
fn a_share_group_is_deleted_only_without_members_and_after_its_states() {
    let mut driver = coordinator(1);
    assigned(&mut driver, "a");
    assert_eq!(
        change(&mut driver, PartitionsChange::BeginDelete(None)),
        Err(ErrorCode::NonEmptyGroup)
    );
    beat(&mut driver, "a", -1).unwrap();
    assert_eq!(delete(&mut driver), ErrorCode::NonEmptyGroup);
    // The second attempt finds the same states, in case the first one has failed.
    for _ in 0..2 {
        assert_eq!(
            change(&mut driver, PartitionsChange::BeginDelete(None)).map(|topics| topics.len()),
            Ok(1)
        );
    }
    assert_eq!(
        delete(&mut driver),
        ErrorCode::NonEmptyGroup,
        "the states are still there"
    );
    let topics = change(&mut driver, PartitionsChange::BeginDelete(None)).unwrap();
    change(&mut driver, PartitionsChange::Deleted(topics.into_keys().collect())).unwrap();
    assert_eq!(delete(&mut driver), ErrorCode::None);
    driver.reload();
    assert_eq!(delete(&mut driver), ErrorCode::GroupIdNotFound);
}

#[test]
fn a_group_id_does_not_change_between_a_share_group_and_another_type() {
    let mut driver = coordinator(1);
    assigned(&mut driver, "a");
    let joining = driver.join_with(5, join("", None));
    assert_eq!(
        driver.joined(joining).error_code,
        ErrorCode::InconsistentGroupProtocol.code()
    );
    assert_eq!(driver.commit("", -1, 7), ErrorCode::GroupIdNotFound);
    let mut driver = coordinator(1);
    assert_eq!(driver.commit("", -1, 7), ErrorCode::None);
    assert_eq!(beat(&mut driver, "a", 0).err(), Some(ErrorCode::GroupIdNotFound));
}
