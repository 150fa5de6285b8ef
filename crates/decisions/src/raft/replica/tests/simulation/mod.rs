//! Whole quorums under random faults. A seed determines everything that happens.
//!
//! `OTTLA_RAFT_SEEDS=1000..2000` tries other seeds, and `OTTLA_RAFT_TRACE=1` prints all events. `faults.rs` decides
//! what happens, `world.rs` lets it happen, and `checks.rs` has the invariants.

mod checks;
mod faults;
mod scenarios;
mod wire;
mod world;

use crate::raft::replica::rules::{Rule, SWITCHED_OFF};
use faults::Plan;
use std::ops::Range;
use world::World;

/// The time with faults in each run.
const RUN_MS: i64 = 60_000;

fn seeds(default: Range<u64>) -> Range<u64> {
    let Ok(text) = std::env::var("OTTLA_RAFT_SEEDS") else {
        return default;
    };
    let (first, end) = text.split_once("..").expect("a range of seeds, such as 0..100");
    first.parse().unwrap()..end.parse().unwrap()
}

fn run(seed: u64) -> Result<World, String> {
    let mut world = World::new(Plan::of_seed(seed), seed);
    let mut play = || {
        while world.now < RUN_MS {
            world.play_round()?;
        }
        world.heal()
    };
    match play() {
        Ok(()) => Ok(world),
        Err(broken) => Err(format!("seed {seed} at {} ms: {broken}", world.now)),
    }
}

#[test]
fn random_faults_break_no_invariant() {
    let (mut seconds, mut steps, mut leaders, mut batches) = (0, 0, 0, 0);
    let (mut truncations, mut snapshots, mut voter_changes) = (0, 0, 0);
    for seed in seeds(0..40) {
        let world = run(seed).unwrap_or_else(|broken| panic!("{broken}\n{:?}", Plan::of_seed(seed)));
        let history = &world.history;
        let committed: Vec<_> = history.committed.values().collect();
        seconds += world.now / 1_000;
        steps += world.steps;
        leaders += history.leaders.len();
        batches += committed.len();
        truncations += history.truncations;
        snapshots += history.installed_snapshots;
        voter_changes += committed
            .windows(2)
            .filter(|pair| pair[0].voters != pair[1].voters)
            .count();
    }
    println!(
        "{seconds} s, {steps} steps, {leaders} leaders, {batches} committed batches, {truncations} truncations, \
         {snapshots} installed snapshots, {voter_changes} changes of voters"
    );
}

#[test]
fn the_same_seed_gives_the_same_run() {
    let [one, other] = [7, 7].map(|seed| run(seed).unwrap());
    assert_eq!(
        (one.steps, one.history.committed),
        (other.steps, other.history.committed)
    );
}

/// `scenarios.rs` has the rules that random faults break too rarely.
#[test]
fn the_invariants_notice_when_a_safety_rule_is_switched_off() {
    for rule in [
        Rule::NeedMajority,
        Rule::VoteOnce,
        Rule::RememberVotes,
        Rule::CompareLogsInVotes,
        Rule::FlushQuorumState,
        Rule::FlushAtStart,
        Rule::FlushBeforeFetching,
        Rule::FlushBeforeCounting,
        Rule::CommitOwnEpoch,
        Rule::CompareEpochsInFetches,
        Rule::CheckDirectoryIds,
        Rule::OneVoterChangeAtATime,
        Rule::TruncateVoterSets,
    ] {
        SWITCHED_OFF.set(Some(rule));
        let noticed = seeds(0..100).find_map(|seed| run(seed).err());
        SWITCHED_OFF.set(None);
        let noticed = noticed.unwrap_or_else(|| panic!("no seed notices that {rule:?} is switched off"));
        println!("without {rule:?}: {}", noticed.lines().next().unwrap());
    }
}
