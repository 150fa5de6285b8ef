use super::*;

fn of_instance(request: Request) -> Request {
    Request {
        instance_id: Some("instance".into()),
        process_id: Some("process".into()),
        ..request
    }
}

/// Static member `a` was asked to revoke two of its four tasks for `b`, and has left for now.
fn away_during_a_rebalance() -> World {
    let mut world = World::new(&[("t", 4)]);
    world.send(of_instance(join("a", stateless())));
    world.send(join("b", stateless()));
    assert_eq!(given(&world.send(of_instance(beat("a", 2)))), (2, Some(vec![0, 1])));
    world.send(of_instance(beat("a", -2)));
    world
}

#[test]
fn a_static_member_that_leaves_frees_revoked_tasks_and_keeps_the_others() {
    let mut world = away_during_a_rebalance();
    assert_eq!(given(&world.send(beat("b", 3))), (3, Some(vec![2, 3])));
    world.driver.sleep(REBALANCE_MS);
    assert_eq!(
        given(&world.send(of_instance(join("c", stateless())))),
        (3, Some(vec![0, 1]))
    );
    assert_eq!(world.state(), "Stable");
    assert_eq!(world.error(of_instance(beat("a", 2))), ErrorCode::FencedInstanceId);
}

#[test]
fn the_tasks_of_a_static_member_move_once_its_session_ends() {
    let mut world = away_during_a_rebalance();
    world.driver.sleep(SESSION_MS - 1);
    world.send(beat("b", 3));
    world.driver.sleep(1);
    assert_eq!(given(&world.send(beat("b", 3))), (4, Some(vec![0, 1, 2, 3])));
}

#[test]
fn a_static_member_may_return_with_its_old_id() {
    let mut world = away_during_a_rebalance();
    let response = world.send(of_instance(join("a", stateless())));
    assert_eq!(given(&response), (3, Some(vec![0, 1])));
    world.driver.reload();
    assert_eq!(given(&world.send(of_instance(beat("a", 3)))), (3, None));
}

#[test]
fn a_static_member_that_repeats_its_join_gets_its_tasks_again() {
    let mut world = World::new(&[("t", 2)]);
    for _ in 0..2 {
        let response = world.send(of_instance(join("a", stateless())));
        assert_eq!(given(&response), (2, Some(vec![0, 1])));
    }
    let other = of_instance(join("b", stateless()));
    assert_eq!(world.error(other), ErrorCode::UnreleasedInstanceId);
}

#[test]
fn a_member_id_never_gets_another_instance_id() {
    let mut world = away_during_a_rebalance();
    for (id, instance, owner) in [
        ("b", "instance", "a dynamic member"),
        ("a", "other", "a static member with instance id instance"),
    ] {
        let request = Request {
            instance_id: Some(instance.into()),
            ..join(id, stateless())
        };
        let refusal = world.outcome(request).err().unwrap();
        assert_eq!(refusal.error, ErrorCode::InvalidRequest);
        assert!(refusal.message.ends_with(&format!("already used by {owner}.")));
    }
}

#[test]
fn a_static_member_that_returns_without_a_rack_loses_its_old_one() {
    let mut world = World::new(&[("t", 1)]);
    let rack = |world: &mut World| world.describe().unwrap().members[0].rack_id.clone();
    world.send(Request {
        rack_id: Some("east".into()),
        ..of_instance(join("a", stateless()))
    });
    world.send(of_instance(beat("a", 2)));
    assert_eq!(rack(&mut world).as_deref(), Some("east"));
    world.send(of_instance(beat("a", -2)));
    world.send(of_instance(join("b", stateless())));
    assert_eq!(rack(&mut world), None);
}
