use crate::group::streams::assignor::{Candidate, assign};
use crate::group::streams::layout::{Layout, TaskRange};
use crate::group::streams::tasks::{Role, Tasks};
use ottla_types::seeded::SplitMix;
use std::collections::BTreeSet;
use std::sync::Arc;

/// Subtopologies with these numbers of tasks. All except the first one are stateful.
fn layout(counts: &[i32]) -> Layout {
    let ranges = counts.iter().zip(0..).map(|(count, id): (_, i32)| {
        let count = *count;
        let is_stateful = id > 0;
        (id.to_string().into(), TaskRange { count, is_stateful })
    });
    Layout {
        tasks: ranges.collect(),
        ..Layout::default()
    }
}

/// One member for each process id. The first ones have the previous targets.
fn members(processes: &[usize], previous: &[Tasks]) -> Vec<Candidate> {
    let candidates = processes.iter().enumerate().map(|(place, process)| Candidate {
        process: process.to_string().into(),
        previous: Arc::new(previous.get(place).cloned().unwrap_or_default()),
        local_state: Arc::default(),
    });
    candidates.collect()
}

fn active(target: &Tasks) -> Tasks {
    target
        .iter()
        .filter(|task| task.role == Role::Active)
        .cloned()
        .collect()
}

fn active_stateful(target: &Tasks) -> Tasks {
    let tasks = active(target).into_iter();
    tasks.filter(|task| &*task.id.subtopology != "0").collect()
}

/// The difference between the largest and the smallest number of selected tasks that a member has.
fn spread(targets: &[Tasks], select: fn(&Tasks) -> Tasks) -> usize {
    let loads = targets.iter().map(|target| select(target).len());
    loads.clone().max().unwrap() - loads.min().unwrap()
}

#[test]
fn stateful_and_stateless_tasks_are_each_spread_over_the_members() {
    let layout = layout(&[4, 4]);
    let all = assign(&layout, &members(&[0], &[]), 0).remove(0);
    let (stateless, stateful) = all.into_iter().partition(|task| &*task.id.subtopology == "0");
    let after = assign(&layout, &members(&[0, 1], &[stateless, stateful]), 0);
    for target in &after {
        assert_eq!((target.len(), active_stateful(target).len()), (4, 2));
    }
}

#[test]
fn few_tasks_are_spread_over_processes_and_not_over_the_threads_of_one() {
    let targets = assign(&layout(&[2]), &members(&[0, 0, 1, 1], &[]), 0);
    assert_eq!(targets.iter().map(Tasks::len).collect::<Vec<_>>(), [1, 0, 1, 0]);
}

#[test]
fn a_new_member_gets_tasks_of_each_subtopology() {
    let before = assign(&layout(&[2, 2]), &members(&[0], &[]), 0);
    let after = assign(&layout(&[2, 2]), &members(&[0, 1], &before), 0);
    let subtopologies: Vec<&str> = after[1].iter().map(|task| &*task.id.subtopology).collect();
    assert_eq!(subtopologies, ["0", "1"]);
}

#[test]
fn the_tasks_of_a_member_that_has_left_go_to_their_standbys() {
    let before = assign(&layout(&[0, 3]), &members(&[0, 1, 2], &[]), 1);
    let after = assign(&layout(&[0, 3]), &members(&[0, 1], &before), 1);
    for (before, after) in before.iter().zip(&after) {
        assert!(
            active(after)
                .iter()
                .all(|task| before.iter().any(|had| had.id == task.id))
        );
    }
}

#[test]
fn assignments_are_complete_even_and_sticky() {
    let mut random = SplitMix(7);
    for _ in 0..300 {
        let counts = [0; 3].map(|_| random.below(12) as i32);
        let layout = layout(&counts);
        let replicas = random.below(3);
        let mut processes = Vec::new();
        let mut before = Vec::<Tasks>::new();
        for _ in 0..8 {
            processes.push(random.below(4));
            let after = assign(&layout, &members(&processes, &before), replicas);
            assert!(
                spread(&after, active) <= 1 && spread(&after, active_stateful) <= 1,
                "{after:?}"
            );
            let again = assign(&layout, &members(&processes, &after), replicas);
            assert!(again.iter().map(active).eq(after.iter().map(active)));
            let actives: BTreeSet<_> = after.iter().flat_map(active).collect();
            assert_eq!(
                [actives.len(), after.iter().flat_map(active).count()],
                [counts.iter().sum::<i32>() as usize; 2]
            );
            // Only the new member gains stateful tasks.
            for (before, after) in before.iter().zip(&after) {
                assert!(
                    active_stateful(after).iter().all(|task| before.contains(task)),
                    "{before:?} {after:?}"
                );
            }
            let held = after.iter().zip(&processes);
            let held: Vec<_> = held
                .flat_map(|(target, process)| target.iter().map(move |task| (&task.id, process)))
                .collect();
            assert_eq!(
                BTreeSet::from_iter(&held).len(),
                held.len(),
                "a process has a task twice"
            );
            let standbys = replicas.min(BTreeSet::from_iter(&processes).len() - 1);
            assert_eq!(held.len() - actives.len(), (counts[1] + counts[2]) as usize * standbys);
            before = after;
        }
    }
}
