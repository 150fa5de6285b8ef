//! Fixed sequences of faults in a whole quorum. Those that guard a safety rule are also played without it.

use super::faults::{Fault, Plan};
use super::world::{Checked, SimulationEvent, World};
use crate::raft::replica::rules::{Rule, SWITCHED_OFF};
use crate::raft::replica::tests::{ELECTION_TIMEOUT, FETCH_TIMEOUT, add_voter, key, key_with_new_disk, remove_voter};
use crate::raft::replica::{Event, Request, RoleName};
use ottla_types::NodeId;

fn dynamic(voters: usize) -> Plan {
    Plan {
        is_dynamic: true,
        ..Plan::calm(voters)
    }
}

/// A quorum that has elected a leader, with that leader and the other voters.
fn settled(plan: Plan, seed: u64) -> (World, usize, Vec<usize>) {
    let mut world = World::new(plan, seed);
    world.run_for(10_000).unwrap();
    let leader = world.active().unwrap();
    let others = (0..world.plan.voters).filter(|node| *node != leader).collect();
    (world, leader, others)
}

impl World {
    /// The node whose controller is active in the highest epoch.
    fn active(&self) -> Option<usize> {
        let epoch = |node: usize| self.hosts[node].process.as_ref()?.active_in;
        (0..self.hosts.len())
            .filter(|node| epoch(*node).is_some())
            .max_by_key(|node| epoch(*node))
    }

    /// Returns how long it took. The condition is checked after each millisecond.
    fn run_until(&mut self, is_reached: impl Fn(&World) -> bool) -> Result<i64, String> {
        let began = self.now;
        while !is_reached(self) {
            assert!(self.now - began < 30_000, "the scenario does not go on");
            self.run_for(1)?;
        }
        Ok(self.now - began)
    }

    fn time_to_replace(&mut self, leader: usize) -> i64 {
        self.run_until(|world| world.active().is_some_and(|active| active != leader))
            .unwrap()
    }

    fn tell(&mut self, node: usize, request: Request) -> Checked {
        self.schedule(0, node, SimulationEvent::Request(None, request));
        self.run_for(0)
    }

    fn voter_ids(&self, node: usize) -> Vec<NodeId> {
        self.hosts[node].process.as_ref().unwrap().replica.voters().ids()
    }
}

fn needs_rule(rule: Rule, scenario: fn() -> Checked) {
    assert_eq!(scenario(), Ok(()));
    SWITCHED_OFF.set(Some(rule));
    let broken = scenario();
    SWITCHED_OFF.set(None);
    assert!(
        broken.clone().is_err_and(|broken| broken.contains("commit")),
        "{broken:?}"
    );
}

/// Two leaders each remove another one of four voters. Their majorities would have no voter in common.
#[test]
fn a_new_leader_commits_a_record_before_it_changes_the_voters() {
    needs_rule(Rule::CommitBeforeVoterChange, || {
        let (mut world, first, others) = settled(dynamic(4), 1);
        world.isolate(&[first]);
        world.tell(first, remove_voter(key(others[0] as NodeId)))?;
        world.run_until(|world| world.leaders().iter().any(|leader| *leader != first))?;
        let second = *world.leaders().last().unwrap();
        let behind = others[1..].iter().find(|node| **node != second).unwrap();
        world.isolate(&[*behind]);
        world.tell(second, remove_voter(key(first as NodeId)))?;
        world.run_for(1_000)?;
        world.heal()
    });
}

/// Without the rule, two of five voters would be a majority of the three that remain.
#[test]
fn a_leader_in_a_minority_cannot_remove_the_majority() {
    needs_rule(Rule::OneVoterChangeAtATime, || {
        let (mut world, leader, others) = settled(dynamic(5), 1);
        world.isolate(&[leader, others[0]]);
        for removed in &others[1..3] {
            world.tell(leader, remove_voter(key(*removed as NodeId)))?;
            world.run_for(2_100)?;
        }
        world.heal()
    });
}

#[test]
fn a_killed_leader_is_replaced_long_before_the_fetch_timeout() {
    for seed in 0..10 {
        let (mut world, leader, _) = settled(Plan::calm(3 + 2 * (seed as usize % 2)), seed);
        world.kill(leader);
        let time = world.time_to_replace(leader);
        assert!(time < 250, "seed {seed}: {time} ms");
    }
}

#[test]
fn a_leader_that_lost_power_is_replaced_after_the_fetch_timeout() {
    for seed in 0..10 {
        let (mut world, leader, _) = settled(Plan::calm(3), seed);
        world.lose_power(leader);
        world.isolate(&[leader]);
        let time = world.time_to_replace(leader);
        assert!(time < FETCH_TIMEOUT + ELECTION_TIMEOUT / 4, "seed {seed}: {time} ms");
    }
}

#[test]
fn a_leader_that_shuts_down_hands_over_at_once() {
    for voters in [3, 5] {
        let (mut world, leader, _) = settled(Plan::calm(voters), 1);
        world.step(leader, Event::Shutdown { timeout_ms: 5_000 }).unwrap();
        assert!(world.time_to_replace(leader) < 50);
        assert!(world.run_until(|world| world.status(leader).is_none()).unwrap() < 50);
    }
}

#[test]
fn a_voter_that_was_cut_off_does_not_disturb_the_leader() {
    let (mut world, leader, others) = settled(Plan::calm(3), 1);
    let epochs = world.history.leaders.len();
    world.isolate(&[others[0]]);
    world.run_for(20_000).unwrap();
    world.heal().unwrap();
    assert_eq!((world.active(), world.history.leaders.len()), (Some(leader), epochs));
}

#[test]
fn a_leader_with_a_hanging_disk_is_replaced() {
    let (mut world, leader, _) = settled(Plan::calm(3), 1);
    world.hosts[leader].disk_hangs_until = world.now + 60_000;
    world.append(leader).unwrap();
    assert!(world.time_to_replace(leader) < 2 * FETCH_TIMEOUT);
}

#[test]
fn a_leader_that_crashes_while_it_removes_itself_does_not_block_the_last_voter() {
    let (mut world, leader, others) = settled(dynamic(2), 1);
    world.isolate(&[leader]);
    world.tell(leader, remove_voter(key(leader as NodeId))).unwrap();
    world.run_for(100).unwrap();
    world.inflict(leader, Fault::PowerFailure).unwrap();
    world.heal().unwrap();
    world.run_for(5_000).unwrap();
    assert_eq!(
        (world.active(), world.voter_ids(others[0])),
        (Some(others[0]), vec![others[0] as NodeId])
    );
}

#[test]
fn a_controller_with_a_new_disk_replaces_its_old_entry_by_itself() {
    let plan = Plan {
        auto_join: true,
        ..dynamic(3)
    };
    let (mut world, leader, others) = settled(plan, 1);
    world.inflict(others[0], Fault::LostDisk).unwrap();
    world.heal().unwrap();
    let voters = world.hosts[leader].disk.durable.last().voters.clone().unwrap();
    assert!(voters.contains(key_with_new_disk(others[0] as NodeId)));
    assert_eq!(voters.ids(), [0, 1, 2]);
}

#[test]
fn a_static_quorum_is_upgraded_and_then_replaced_voter_by_voter() {
    let plan = Plan {
        spare_controllers: 3,
        ..Plan::calm(3)
    };
    let (mut world, leader, _) = settled(plan, 1);
    let epoch = world.status(leader).unwrap().epoch;
    world
        .with_replica(leader, |replica, now| Ok(replica.upgrade(now, epoch, 1).unwrap()))
        .unwrap();
    for old in 0..3 {
        for request in [add_voter(key(old + 3)), remove_voter(key(old))] {
            world.run_for(3_000).unwrap();
            world.tell(world.active().unwrap(), request).unwrap();
        }
    }
    world.heal().unwrap();
    world.run_for(3_000).unwrap();
    for node in 0..3 {
        assert_eq!(
            (world.voter_ids(node), world.status(node).unwrap().role),
            (vec![3, 4, 5], RoleName::Observer)
        );
    }
}
