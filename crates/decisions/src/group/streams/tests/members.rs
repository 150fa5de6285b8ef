use super::*;
use crate::group::testing::join as classic_join;
use ottla_messages::streams_group_heartbeat_request::Endpoint;

/// Member `a` has all four tasks at epoch 2, and `b` has just joined.
fn two_members() -> World {
    let mut world = World::new(&[("t", 4)]);
    assert_eq!(given(&world.send(join("a", stateless()))), (2, Some(vec![0, 1, 2, 3])));
    assert_eq!(given(&world.send(join("b", stateless()))), (3, Some(vec![])));
    world
}

#[test]
fn a_task_moves_only_after_its_owner_has_revoked_it() {
    let mut world = two_members();
    assert_eq!(given(&world.send(beat("a", 2))), (2, Some(vec![0, 1])));
    assert_eq!(
        given(&world.send(owning("a", 2, &[0, 1, 2], &[]))),
        (2, Some(vec![0, 1]))
    );
    assert_eq!(given(&world.send(beat("b", 3))), (3, None));
    assert_eq!(world.state(), "Reconciling");
    assert_eq!(given(&world.send(owning("a", 2, &[0, 1], &[]))), (3, Some(vec![0, 1])));
    assert_eq!(given(&world.send(beat("b", 3))), (3, Some(vec![2, 3])));
    assert_eq!(world.state(), "Stable");
}

#[test]
fn each_heartbeat_that_reports_tasks_is_answered_with_the_assigned_tasks() {
    let mut world = two_members();
    world.send(beat("a", 2));
    world.send(owning("a", 2, &[0, 1], &[]));
    assert_eq!(given(&world.send(beat("b", 3))), (3, Some(vec![2, 3])));
    for reported in [&[][..], &[2, 3]] {
        let response = world.send(owning("b", 3, reported, &[]));
        assert_eq!(given(&response), (3, Some(vec![2, 3])));
    }
    assert_eq!(given(&world.send(beat("b", 3))), (3, None));
}

#[test]
fn a_member_is_described_with_the_tasks_that_it_has_yet_to_revoke() {
    let mut world = two_members();
    let described = |world: &mut World| {
        let members = world.describe().unwrap().members;
        let member = members.iter().find(|member| member.member_id == "a").unwrap();
        member.assignment.active_tasks[0].partitions.clone()
    };
    world.send(beat("a", 2));
    assert_eq!(described(&mut world), [0, 1, 2, 3]);
    world.send(owning("a", 2, &[0, 1], &[]));
    assert_eq!(described(&mut world), [0, 1]);
}

#[test]
fn the_first_member_of_an_emptied_group_does_not_wait_for_the_assignment_interval() {
    let mut world = World::with(&[("t", 2)], &[("group.streams.assignment.interval.ms", "1000")]);
    world.send(join("a", stateless()));
    world.send(beat("a", -1));
    let group = world.describe().unwrap();
    assert_eq!((group.group_epoch, group.assignment_epoch), (3, 3));
    assert_eq!(given(&world.send(join("b", stateless()))), (4, Some(vec![0, 1])));
}

#[test]
fn the_previous_epoch_is_accepted_only_from_a_member_without_revoked_tasks() {
    let mut world = two_members();
    world.send(beat("a", 2));
    world.send(owning("a", 2, &[0, 1], &[]));
    for (case, request, expected) in [
        ("lost response", owning("a", 2, &[0, 1], &[]), ErrorCode::None),
        (
            "revoked task",
            owning("a", 2, &[0, 2], &[]),
            ErrorCode::FencedMemberEpoch,
        ),
        ("no tasks named", beat("a", 2), ErrorCode::FencedMemberEpoch),
        ("too old", owning("a", 1, &[], &[]), ErrorCode::FencedMemberEpoch),
        ("ahead", beat("a", 4), ErrorCode::FencedMemberEpoch),
        ("unknown member", beat("z", 3), ErrorCode::UnknownMemberId),
        ("unknown task", owning("a", 3, &[4], &[]), ErrorCode::InvalidRequest),
    ] {
        assert_eq!(world.error(request), expected, "{case}");
    }
}

#[test]
fn a_member_that_does_not_revoke_in_time_is_removed_even_after_the_coordinator_has_moved() {
    for moves in [false, true] {
        let mut world = two_members();
        world.send(beat("a", 2));
        if moves {
            world.driver.reload();
        }
        world.driver.sleep(REBALANCE_MS - 1);
        assert_eq!(world.error(beat("a", 2)), ErrorCode::None);
        world.driver.sleep(1);
        assert_eq!(world.error(beat("a", 2)), ErrorCode::UnknownMemberId);
        assert_eq!(given(&world.send(beat("b", 3))), (4, Some(vec![0, 1, 2, 3])));
    }
}

#[test]
fn a_silent_member_is_removed_after_the_session_timeout_of_its_group() {
    let mut world = World::new(&[("t", 1)]);
    world.change(|cluster| cluster.group_config("g", "streams.session.timeout.ms", "50000"));
    world.change(|cluster| cluster.group_config("g", "streams.heartbeat.interval.ms", "6000"));
    assert_eq!(world.send(join("a", stateless())).heartbeat_interval_ms, 6_000);
    world.driver.sleep(SESSION_MS);
    assert_eq!(world.state(), "Stable");
    world.driver.sleep(5_000);
    assert_eq!(world.state(), "Empty");
}

#[test]
fn nothing_changes_but_the_session_while_records_cannot_be_written() {
    let mut world = two_members();
    let written = world.driver.log.len();
    world.driver.sleep(SESSION_MS - 1);
    world.driver.world.is_writable = false;
    assert_eq!(world.error(beat("a", 2)), ErrorCode::CoordinatorNotAvailable);
    assert_eq!(world.driver.log.len(), written);
    world.driver.world.is_writable = true;
    world.driver.sleep(SESSION_MS - 1);
    assert_eq!(world.error(beat("a", 2)), ErrorCode::None);
}

#[test]
fn the_first_assignment_waits_for_more_members() {
    let mut world = World::with(&[("t", 2)], &[("group.streams.initial.rebalance.delay.ms", "3000")]);
    for member in ["a", "b"] {
        let response = world.send(join(member, stateless()));
        assert_eq!(given(&response), (1, Some(vec![])));
        assert!(detail(&response, StreamsStatus::AssignmentDelayed).is_some_and(|text| text.contains("initial")));
        world.driver.sleep(1_499);
    }
    assert_eq!(world.state(), "Assigning");
    world.driver.sleep(2);
    assert_eq!(world.state(), "Reconciling");
    assert_eq!(given(&world.send(beat("a", 1))), (3, Some(vec![0])));
    assert_eq!(given(&world.send(beat("b", 1))), (3, Some(vec![1])));
}

#[test]
fn assignments_are_not_computed_more_often_than_the_interval_allows() {
    let mut world = World::with(&[("t", 2)], &[("group.streams.assignment.interval.ms", "1000")]);
    world.send(join("a", stateless()));
    let response = world.send(join("b", stateless()));
    assert!(response.member_epoch == 2 && detail(&response, StreamsStatus::AssignmentDelayed).is_some());
    world.driver.sleep(1_000);
    let response = world.send(beat("b", 2));
    assert_eq!((response.member_epoch, response.status), (3, Some(vec![])));
}

#[test]
fn a_full_group_refuses_only_new_members() {
    let mut world = World::with(&[("t", 1)], &[("group.streams.max.size", "1")]);
    world.send(join("a", stateless()));
    assert_eq!(world.error(join("b", stateless())), ErrorCode::GroupMaxSizeReached);
    assert_eq!(given(&world.send(join("a", stateless()))), (2, Some(vec![0])));
}

#[test]
fn a_change_of_the_standby_replicas_takes_effect_and_a_standby_takes_over() {
    let mut world = World::new(&[("t", 1), ("log", 1)]);
    for member in ["a", "b", "c"] {
        world.send(join(member, stateful()));
    }
    world.change(|cluster| cluster.group_config("g", "streams.num.standby.replicas", "1"));
    assert_eq!(partitions(&world.send(beat("b", 3)).standby_tasks), Some(vec![0]));
    world.send(beat("a", -1));
    // The member gives up the standby task before it gets the active one.
    assert_eq!(partitions(&world.send(beat("b", 5)).standby_tasks), Some(vec![]));
    world.send(owning("b", 5, &[], &[]));
    assert_eq!(given(&world.send(beat("b", 6))), (6, Some(vec![0])));
    assert_eq!(partitions(&world.send(beat("c", 4)).standby_tasks), Some(vec![0]));
}

#[test]
fn a_shutdown_request_reaches_all_members_until_the_group_is_empty() {
    let mut world = two_members();
    world.send(Request {
        shutdown_application: true,
        ..beat("b", -1)
    });
    let told = |response: Response| detail(&response, StreamsStatus::ShutdownApplication);
    assert!(told(world.send(beat("a", 2))).is_some_and(|text| text.contains("member b ")));
    assert!(told(world.send(join("c", stateless()))).is_some());
    world.send(beat("a", -1));
    world.send(beat("c", -1));
    assert_eq!(told(world.send(join("d", stateless()))), None);
}

#[test]
fn endpoints_are_sent_when_the_tasks_behind_one_have_changed() {
    let mut world = World::new(&[("t", 2), ("short", 1)]);
    let at = |member: &str| Request {
        user_endpoint: Some(Endpoint {
            host: member.into(),
            port: 80,
        }),
        ..join(member, vec![reading("0", &["t", "short"])])
    };
    let endpoints = |response: &Response| {
        let entries = response.partitions_by_user_endpoint.as_ref()?.iter().map(|entry| {
            let read = entry.active_partitions.iter();
            let read = read.map(|topic| format!(" {}{:?}", topic.topic, topic.partitions));
            format!("{}:{}", entry.user_endpoint.host, read.collect::<String>())
        });
        Some(entries.collect::<Vec<_>>().join(", "))
    };
    assert_eq!(endpoints(&world.send(at("a"))).unwrap(), "a: short[0] t[0, 1]");
    assert_eq!(endpoints(&world.send(beat("a", 2))), None);
    world.send(at("b"));
    world.send(owning("a", 2, &[0], &[]));
    let response = world.send(beat("b", 3));
    assert_eq!(endpoints(&response).unwrap(), "a: short[0] t[0], b: short[] t[1]");
    let informed = Request {
        endpoint_information_epoch: response.endpoint_information_epoch,
        ..beat("b", 3)
    };
    assert_eq!(endpoints(&world.send(informed)), None);
}

#[test]
fn a_large_group_is_assigned_in_the_background_and_stored_in_several_batches() {
    let mut world = World::with(
        &[("t", 6_000)],
        &[
            ("message.max.bytes", "13000"),
            ("group.streams.initial.rebalance.delay.ms", "1"),
        ],
    );
    let members = ["a", "b", "c", "d", "e"];
    for member in members {
        world.send(join(member, stateless()));
    }
    world.driver.sleep(1);
    for member in members {
        assert_eq!(
            partitions(&world.send(beat(member, 1)).active_tasks).unwrap().len(),
            1_200
        );
    }
    // The heartbeat that finds the assignment due does not wait for it.
    assert_eq!(world.send(join("f", stateless())).member_epoch, 6);
    assert_eq!(world.send(beat("f", 6)).member_epoch, 7);
}

#[test]
fn only_an_empty_group_changes_between_the_classic_and_the_streams_protocol() {
    let mut world = World::new(&[("t", 1)]);
    let classic = world.driver.stable(1);
    assert_eq!(world.driver.commit(&classic[0], 1, 7), ErrorCode::None);
    assert_eq!(world.error(join("a", stateless())), ErrorCode::GroupIdNotFound);
    world.driver.leave(3, &[(&classic[0], None)]);
    world.send(join("a", stateless()));
    let refused = world.driver.join_with(5, classic_join("", None));
    assert_eq!(
        world.driver.joined(refused).error_code,
        ErrorCode::InconsistentGroupProtocol.code()
    );
    world.driver.compact();
    world.driver.reload();
    world.send(beat("a", -1));
    world.driver.stable(1);
    for _ in 0..2 {
        assert_eq!(world.describe().err(), Some(ErrorCode::GroupIdNotFound));
        assert_eq!(world.driver.state(), "Stable");
        assert_eq!(world.driver.offsets(), [("t".into(), 0, 7)]);
        world.driver.reload();
    }
}

#[test]
fn each_rebalance_is_reported_with_its_reason() {
    let mut world = World::new(&[("t", 2)]);
    world.send(join("a", stateless()));
    world.driver.sleep(SESSION_MS);
    let reported = world.driver.events.iter().map(|event| match event {
        crate::group::Event::Rebalanced(report) => (report.rebalance.causes[0].reason.name(), report.rebalance.members),
        other => panic!("{other:?}"),
    });
    assert_eq!(
        Vec::from_iter(reported),
        [("member joined", 1), ("session timed out", 0)]
    );
}
