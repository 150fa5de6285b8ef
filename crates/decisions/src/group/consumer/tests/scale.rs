//! Measures a group of 10,000 members: `cargo test --release -- --ignored --nocapture a_group_with_10000_members`.

use crate::group::consumer::testing::{GroupHarness, beat, join, owning};
use crate::group::membership::GroupState;
use std::time::Instant;

/// Measures joins, heartbeats without news, and a member that leaves.
fn measure(members: usize, partitions: usize, mixed: bool) {
    let mut harness = GroupHarness::new(&[("group.consumer.assignment.interval.ms", "1000")]);
    for topic in 0..10 {
        harness.cluster.topic(&format!("t{topic}"), partitions / 10);
    }
    let ids: Vec<String> = (0..members)
        .map(|number| format!("consumer-member-with-a-long-id-{number:06}"))
        .collect();
    let names: Vec<String> = (0..10).map(|topic| format!("t{topic}")).collect();
    let wanted = |place: usize| -> Vec<&str> {
        let some = names
            .iter()
            .enumerate()
            .filter(|(topic, _)| !mixed || (place + topic).is_multiple_of(2));
        some.map(|(_, name)| name.as_str()).collect()
    };
    let started = Instant::now();
    for (place, id) in ids.iter().enumerate() {
        harness.send(&join(id, &wanted(place))).unwrap();
    }
    let joined = started.elapsed();
    harness.now += 1000;
    let started = Instant::now();
    let epoch = harness.group.member(&ids[0]).unwrap().epoch();
    harness.send(&owning(&ids[0], epoch, &[])).unwrap();
    let assigned = started.elapsed();
    let started = Instant::now();
    for _ in 0..3 {
        for id in &ids {
            let epoch = harness.group.member(id).unwrap().epoch();
            harness.send(&owning(id, epoch, &[])).unwrap();
        }
    }
    let settled = started.elapsed();
    assert_eq!(harness.group.state(), GroupState::Stable);
    let started = Instant::now();
    for id in &ids {
        let epoch = harness.group.member(id).unwrap().epoch();
        harness.send(&beat(id, epoch)).unwrap();
    }
    let quiet = started.elapsed();
    let started = Instant::now();
    let loaded = GroupHarness::loaded(&harness.compacted(harness.log.len()));
    let loading = started.elapsed();
    assert_eq!(loaded.members().count(), members);
    let started = Instant::now();
    for id in &ids {
        harness.send(&beat(id, -1)).unwrap();
    }
    let left = started.elapsed();
    println!(
        "{members} members, {partitions} partitions, mixed {mixed}: joins {joined:?}, one assignment {assigned:?}, \
         three rounds to rest {settled:?}, a round at rest {quiet:?}, load {loading:?}, all leave {left:?}"
    );
}

#[test]
fn a_group_with_300_members_becomes_stable() {
    measure(300, 100, false);
    measure(300, 100, true);
}

#[test]
#[ignore = "a measurement"]
fn a_group_with_10000_members() {
    measure(10_000, 1_000, false);
    measure(10_000, 1_000, true);
}
