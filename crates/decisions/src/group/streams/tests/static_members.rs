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
fn a_static_member_may_return_with_any_id() {
    for (id, tasks) in [("a", vec![0, 1]), ("b", vec![0, 1, 2, 3])] {
        let mut world = away_during_a_rebalance();
        assert_eq!(
            given(&world.send(of_instance(join(id, stateless())))).1,
            Some(tasks),
            "{id}"
        );
    }
}
