//! The sticky assignor: spreads tasks evenly over the members, and moves as few of them as possible.
//!
//! Moving a task is expensive, because its new member has to restore the state from the changelog. So a task stays
//! where it is, or goes to a member that has a standby replica, unless that member has its share already. The rest go
//! to the members with the fewest tasks. Standby replicas are placed afterwards in the same way. A process never gets a
//! task twice.

use crate::group::streams::layout::Layout;
use crate::group::streams::tasks::{Role, Task, TaskId, Tasks};
use compact_str::CompactString;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// A member, as the assignor sees it.
pub struct Candidate {
    pub process: CompactString,
    /// Its part of the last target assignment.
    pub previous: Arc<Tasks>,
}

/// Returns the target of each member, in the order of `members`.
pub fn assign(layout: &Layout, members: &[Candidate], standby_replicas: usize) -> Vec<Tasks> {
    let mut jobs = jobs(layout, members);
    let mut loads = Loads::new(members);
    // Tasks with the same partition number are looked at together. So a member that has too many gives up some of each
    // subtopology, and not all of the last one.
    let mut order: Vec<&mut Job> = jobs.values_mut().collect();
    order.sort_by_key(|job| job.id.partition);

    let mut quota = loads.quota(order.len());
    for role in [Role::Active, Role::Standby] {
        for job in &mut order {
            loads.keep(job, &[role], 1, &mut quota);
        }
    }
    jobs.values_mut().for_each(|job| loads.fill(job, 1));

    let copies = loads.processes.len().min(standby_replicas.saturating_add(1));
    let mut stateful: Vec<&mut Job> = jobs.values_mut().filter(|job| job.is_stateful).collect();
    let mut quota = loads.quota(stateful.len() * copies.saturating_sub(1));
    for job in &mut stateful {
        loads.keep(job, &[Role::Active, Role::Standby], copies, &mut quota);
    }
    stateful.into_iter().for_each(|job| loads.fill(job, copies));

    let mut targets = vec![Vec::new(); members.len()];
    for job in jobs.into_values() {
        for (place, member) in job.members.into_iter().enumerate() {
            let role = if place == 0 { Role::Active } else { Role::Standby };
            let id = job.id.clone();
            targets[member].push(Task { role, id });
        }
    }
    targets.into_iter().map(Tasks::from_iter).collect()
}

/// A task that is being placed. Members are positions in the list of candidates.
struct Job {
    id: TaskId,
    is_stateful: bool,
    /// The members that had it in the last target assignment.
    previous: Vec<(Role, usize)>,
    /// The members that get it. The first one is active, and the others are standbys.
    members: Vec<usize>,
}

fn jobs(layout: &Layout, members: &[Candidate]) -> BTreeMap<TaskId, Job> {
    let jobs = layout.tasks.iter().flat_map(|(subtopology, range)| {
        (0..range.count).map(|partition| Job {
            id: TaskId {
                subtopology: subtopology.clone(),
                partition,
            },
            is_stateful: range.is_stateful,
            previous: Vec::new(),
            members: Vec::new(),
        })
    });
    let mut jobs: BTreeMap<TaskId, Job> = jobs.map(|job| (job.id.clone(), job)).collect();
    for (member, candidate) in members.iter().enumerate() {
        for task in candidate.previous.iter() {
            if let Some(job) = jobs.get_mut(&task.id) {
                job.previous.push((task.role, member));
            }
        }
    }
    jobs
}

/// The even share of tasks: each member may have `min`, and `extras` more members may have one more.
struct Quota {
    min: usize,
    extras: usize,
}

impl Quota {
    /// Whether a member with this many tasks may have another one.
    fn admits(&mut self, load: usize) -> bool {
        let takes_extra = load == self.min && self.extras > 0;
        self.extras -= usize::from(takes_extra);
        load < self.min || takes_extra
    }
}

/// How many tasks each member and each process has so far.
struct Loads {
    /// For each member, its process and its number of tasks.
    members: Vec<(usize, usize)>,
    processes: Vec<Process>,
    /// All processes by `Process::rank`. The first one gets the next task.
    queue: BTreeSet<((usize, usize), usize)>,
}

/// The members of one instance of the application.
#[derive(Default)]
struct Process {
    /// The number of tasks and the position of each member, so that the one with the fewest tasks is first.
    members: BTreeSet<(usize, usize)>,
    tasks: usize,
}

impl Process {
    /// The load of its least loaded member, and then its average load in thousandths. The second number spreads a few
    /// tasks over the processes, instead of filling the threads of the first one.
    fn rank(&self) -> (usize, usize) {
        let min = self.members.first().map_or(0, |(load, _)| *load);
        (min, self.tasks * 1000 / self.members.len().max(1))
    }
}

impl Loads {
    fn new(candidates: &[Candidate]) -> Loads {
        let mut places = BTreeMap::new();
        let mut processes = Vec::new();
        let mut members = Vec::with_capacity(candidates.len());
        for (member, candidate) in candidates.iter().enumerate() {
            let place = *places.entry(&candidate.process).or_insert_with(|| {
                processes.push(Process::default());
                processes.len() - 1
            });
            processes[place].members.insert((0, member));
            members.push((place, 0));
        }
        Loads {
            queue: processes.iter().map(Process::rank).zip(0..).collect(),
            members,
            processes,
        }
    }

    /// The even share once `more` tasks have been added.
    fn quota(&self, more: usize) -> Quota {
        let loads = self.members.iter().map(|(_, load)| *load);
        let count = self.members.len().max(1);
        let total = loads.clone().sum::<usize>() + more;
        let min = total / count;
        let extras = (total % count).saturating_sub(loads.filter(|load| *load > min).count());
        Quota { min, extras }
    }

    /// Gives the job to members that had it in one of these roles and have room, until it has `copies` members.
    fn keep(&mut self, job: &mut Job, roles: &[Role], copies: usize, quota: &mut Quota) {
        let previous = job.previous.iter().filter(|(role, _)| roles.contains(role));
        let mut previous: Vec<usize> = previous.map(|(_, member)| *member).collect();
        previous.sort_by_key(|member| self.members[*member].1);
        for member in previous {
            let (process, load) = self.members[member];
            if job.members.len() < copies && !self.has(process, job) && quota.admits(load) {
                self.give(job, member);
            }
        }
    }

    /// Gives the job to the least loaded members until it has `copies` members, or until every process has it.
    fn fill(&mut self, job: &mut Job, copies: usize) {
        while job.members.len() < copies {
            let process = self.queue.iter().find(|(_, process)| !self.has(*process, job));
            let Some(&(_, member)) = process.and_then(|(_, process)| self.processes[*process].members.first()) else {
                return;
            };
            self.give(job, member);
        }
    }

    fn has(&self, process: usize, job: &Job) -> bool {
        job.members.iter().any(|member| self.members[*member].0 == process)
    }

    fn give(&mut self, job: &mut Job, member: usize) {
        let (place, load) = self.members[member];
        let process = &mut self.processes[place];
        self.queue.remove(&(process.rank(), place));
        process.members.remove(&(load, member));
        process.members.insert((load + 1, member));
        process.tasks += 1;
        self.queue.insert((process.rank(), place));
        self.members[member].1 += 1;
        job.members.push(member);
    }
}
