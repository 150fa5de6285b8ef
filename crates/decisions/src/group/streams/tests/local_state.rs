//! Tasks follow the state that members report to have on their disks.

use super::*;
use ottla_messages::streams_group_heartbeat_request::TaskOffset;

/// Joins with local state for these partitions, each with the sum of its offsets.
fn join_with_state(member: &str, process: &str, state: &[(i32, i64)]) -> Request {
    let offsets = state.iter().map(|&(partition, offset)| TaskOffset {
        subtopology_id: "0".into(),
        partition,
        offset,
    });
    Request {
        process_id: Some(process.into()),
        task_offsets: Some(offsets.collect()),
        ..join(member, stateful())
    }
}

/// The active tasks in the target assignment of this member.
fn target(world: &mut World, id: &str) -> Vec<i32> {
    let members = world.describe().unwrap().members;
    let member = members.into_iter().find(|member| member.member_id == id).unwrap();
    let tasks = member.target_assignment.active_tasks.into_iter();
    tasks.flat_map(|entry| entry.partitions).collect()
}

/// A group with four stateful tasks that waits for its members before it assigns them.
fn starting_group() -> World {
    World::with(
        &[("t", 4), ("log", 4)],
        &[("group.streams.initial.rebalance.delay.ms", "1")],
    )
}

#[test]
fn after_a_restart_of_all_instances_tasks_return_to_their_newest_state() {
    let mut world = starting_group();
    world.send(join_with_state("a", "a", &[(0, 10), (1, 50), (2, 50), (9, 50)]));
    world.send(join_with_state("b", "b", &[(0, 50), (1, 10), (3, 50)]));
    world.driver.sleep(1);
    assert_eq!(["a", "b"].map(|id| target(&mut world, id)), [[1, 2], [0, 3]]);
}

#[test]
fn the_threads_of_a_process_share_the_tasks_of_its_state_directory() {
    let mut world = starting_group();
    for (process, state) in [("a", [(1, 5), (3, 5)]), ("b", [(0, 5), (2, 5)])] {
        for thread in 0..2 {
            world.send(join_with_state(&format!("{process}{thread}"), process, &state));
        }
    }
    world.driver.sleep(1);
    let targets = ["a0", "a1", "b0", "b1"].map(|id| target(&mut world, id));
    assert_eq!(targets, [[1], [3], [0], [2]]);
}

#[test]
fn a_running_task_does_not_move_to_a_member_that_has_its_state() {
    let mut world = World::new(&[("t", 2), ("log", 2)]);
    world.send(join("a", stateful()));
    world.send(join_with_state("b", "b", &[(0, i64::MAX)]));
    assert_eq!(target(&mut world, "b"), [1]);
}

#[test]
fn local_state_counts_in_the_assignment_that_its_own_heartbeat_causes() {
    let interval = ("group.streams.assignment.interval.ms", "1000");
    let mut world = World::with(&[("t", 2), ("log", 2)], &[interval]);
    world.send(join("a", stateful()));
    world.send(join("b", stateful()));
    world.send(beat("a", -1));
    world.driver.sleep(1_000);
    world.send(join_with_state("c", "c", &[(0, 99)]));
    assert_eq!(target(&mut world, "c"), [0]);
}
