//! Properties that every assignor must have for any input.

use crate::group::consumer::assignor::{Assignor, Candidate, Group};
use crate::group::consumer::member::Partitions;
use crate::group::sorted::SortedSet;
use ottla_types::Uuid;
use ottla_types::seeded::SplitMix;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

fn topic(number: u8) -> Uuid {
    Uuid([number; 16])
}

fn group(members: &[(&str, &[u8])], topics: &[(u8, i32)]) -> Group {
    let exists = |number: &&u8| topics.iter().any(|(topic, _)| topic == *number);
    Group {
        members: members
            .iter()
            .map(|(id, wanted)| Candidate {
                id: (*id).into(),
                instance_id: None,
                topics: Arc::new(wanted.iter().filter(exists).map(|number| topic(*number)).collect()),
                target: Arc::default(),
            })
            .collect(),
        topics: topics.iter().map(|(number, count)| (topic(*number), *count)).collect(),
    }
}

fn sizes(targets: &[Arc<Partitions>]) -> Vec<usize> {
    targets
        .iter()
        .map(|target| target.values().map(SortedSet::len).sum())
        .collect()
}

/// Each subscribed partition has exactly one owner, which is subscribed to it.
fn assert_sound(group: &Group, targets: &[Arc<Partitions>]) {
    let mut owners: BTreeMap<(Uuid, i32), usize> = BTreeMap::new();
    for (place, target) in targets.iter().enumerate() {
        for (topic, partitions) in target.iter() {
            assert!(
                group.members[place].topics.contains(topic),
                "nobody gets what it does not want"
            );
            assert!(!partitions.is_empty());
            for index in partitions {
                assert!(
                    (0..group.topics[topic]).contains(index),
                    "nobody gets what is not there"
                );
                assert_eq!(owners.insert((*topic, *index), place), None, "never two owners");
            }
        }
    }
    for (topic, count) in &group.topics {
        if group.members.iter().any(|member| member.topics.contains(topic)) {
            assert!((0..*count).all(|index| owners.contains_key(&(*topic, index))));
        }
    }
}

/// No member has two partitions more than another member that subscribes to one of its topics.
fn assert_even(group: &Group, targets: &[Arc<Partitions>]) {
    let sizes = sizes(targets);
    for (owner, target) in targets.iter().enumerate() {
        for topic in target.keys() {
            let wants = |member: &usize| group.members[*member].topics.contains(topic);
            let min = (0..sizes.len()).filter(wants).map(|member| sizes[member]).min();
            assert!(sizes[owner] <= min.unwrap_or(0) + 1, "{sizes:?}");
        }
    }
}

fn keep(group: &mut Group, targets: Vec<Arc<Partitions>>) {
    group
        .members
        .iter_mut()
        .zip(targets)
        .for_each(|(member, target)| member.target = target);
}

fn moves(before: &[Arc<Partitions>], after: &[Arc<Partitions>]) -> usize {
    let all = |target: &Partitions| {
        target
            .iter()
            .flat_map(|(id, all)| all.iter().map(|index| (*id, *index)))
            .collect()
    };
    let gained = before.iter().zip(after).map(|(before, after)| {
        let before: BTreeSet<(Uuid, i32)> = all(before);
        all(after).difference(&before).count()
    });
    gained.sum()
}

#[test]
fn the_range_assignor_gives_each_member_consecutive_partitions() {
    let mut three = group(&[("a", &[1, 2]), ("b", &[1, 2]), ("c", &[1])], &[(1, 4), (2, 3)]);
    three.members[2].instance_id = Some("first".into());
    let targets = Assignor::Range.assign(&three);
    assert_sound(&three, &targets);
    let runs = |place: usize, number: u8| {
        targets[place]
            .get(&topic(number))
            .into_iter()
            .flatten()
            .copied()
            .collect::<Vec<_>>()
    };
    // Static members come first.
    assert_eq!((runs(2, 1), runs(0, 1), runs(1, 1)), (vec![0, 1], vec![2], vec![3]));
    assert_eq!((runs(0, 2), runs(1, 2)), (vec![0, 1], vec![2]));
    keep(&mut three, targets.clone());
    assert_eq!(Assignor::Range.assign(&three), targets);
}

#[test]
fn the_uniform_assignor_moves_as_few_partitions_as_possible() {
    let mut two = group(&[("a", &[1, 2]), ("b", &[1, 2])], &[(1, 3), (2, 3)]);
    let first = Assignor::Uniform.assign(&two);
    assert_eq!(sizes(&first), [3, 3]);
    keep(&mut two, first.clone());
    assert_eq!(Assignor::Uniform.assign(&two), first);
    let mut three = group(&[("a", &[1, 2]), ("b", &[1, 2]), ("c", &[1, 2])], &[(1, 3), (2, 4)]);
    keep(&mut three, first.clone());
    let before: Vec<_> = three.members.iter().map(|member| member.target.clone()).collect();
    let second = Assignor::Uniform.assign(&three);
    assert_sound(&three, &second);
    assert_eq!(sizes(&second), [3, 2, 2]);
    assert_eq!(moves(&before, &second), 2);
}

#[test]
fn the_uniform_assignor_balances_members_with_different_subscriptions() {
    let mixed = group(
        &[("a", &[1]), ("b", &[1, 2]), ("c", &[2, 3])],
        &[(1, 4), (2, 4), (3, 1)],
    );
    let targets = Assignor::Uniform.assign(&mixed);
    assert_sound(&mixed, &targets);
    // Moving partitions of a single topic cannot make this more even.
    assert_eq!(sizes(&targets), [2, 3, 4]);
    assert_even(&mixed, &targets);
    let lonely = group(&[("a", &[]), ("b", &[9])], &[(1, 4)]);
    assert_eq!(sizes(&Assignor::Uniform.assign(&lonely)), [0, 0]);
    assert!(Assignor::Uniform.assign(&group(&[], &[])).is_empty());
    assert!(Assignor::Range.assign(&group(&[], &[])).is_empty());
}

#[test]
fn assignments_are_valid_and_stable_whatever_the_previous_assignment() {
    for seed in 0..300 {
        let mut random = SplitMix(seed);
        let topics: Vec<(u8, i32)> = (1..=random.below(5) as u8 + 1)
            .map(|number| (number, random.below(12) as i32))
            .collect();
        let ids: Vec<String> = (0..random.below(9) + 1).map(|number| format!("m{number}")).collect();
        let all: Vec<u8> = topics.iter().map(|(number, _)| *number).collect();
        let alike = random.below(2) == 0;
        let wanted: Vec<Vec<u8>> = ids
            .iter()
            .map(|_| all.iter().copied().filter(|_| alike || random.below(2) == 0).collect())
            .collect();
        let members: Vec<(&str, &[u8])> = ids
            .iter()
            .zip(&wanted)
            .map(|(id, wanted)| (id.as_str(), wanted.as_slice()))
            .collect();
        let mut spec = group(&members, &topics);
        // The old target can be anything: partitions with two owners, deleted topics, partitions that never existed.
        for member in &mut spec.members {
            let any = (0..random.below(6)).map(|_| (topic(random.below(7) as u8), random.below(14) as i32));
            let mut target = Partitions::new();
            any.for_each(|(id, index)| target.change(id, |partitions| partitions.extend([index])));
            member.target = Arc::new(target);
        }
        for assignor in [Assignor::Uniform, Assignor::Range] {
            let targets = assignor.assign(&spec);
            assert_sound(&spec, &targets);
            if assignor == Assignor::Uniform {
                assert_even(&spec, &targets);
            }
            let mut next = group(&members, &topics);
            keep(&mut next, targets.clone());
            assert_eq!(assignor.assign(&next), targets, "seed {seed}: {assignor:?} finds rest");
        }
    }
}
