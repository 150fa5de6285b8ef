//! The sticky assignor: spreads tasks evenly over the members, and moves as few of them as possible.
//!
//! Moving a task is expensive, because its new member has to restore the state from the changelog. So a task goes to
//! the member with the strongest `Claim` on it, unless that member has its share already. The remaining tasks go to the
//! members with the fewest tasks. A process never gets a task twice.
//!
//! This happens three times: for stateful tasks, for stateless tasks, and for standby replicas. Stateful tasks are
//! usually the expensive ones, so they come first and are spread evenly on their own (KAFKA-21060).

use crate::group::streams::layout::Layout;
use crate::group::streams::tasks::{Role, Task, TaskId, Tasks};
use compact_str::CompactString;
use ottla_messages::streams_group_describe_response::TaskOffset;
use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// A member, as the assignor sees it.
pub struct Candidate {
    pub process: CompactString,
    /// Its part of the last target assignment.
    pub previous: Arc<Tasks>,
    /// The tasks whose state it has on its disk, sorted by task. Only clients of Kafka 4.4 or later report them.
    pub local_state: Arc<[TaskOffset]>,
}

impl Candidate {
    /// How far the member's state of this task has been restored; 0 if it has not reported that.
    fn offset(&self, id: &TaskId) -> i64 {
        let wanted = (&*id.subtopology, id.partition);
        let found = (self.local_state).binary_search_by_key(&wanted, |state| (&state.subtopology_id, state.partition));
        found.map_or(0, |index| self.local_state[index].offset)
    }
}

/// Returns the target of each member, in the order of `members`.
pub fn assign(layout: &Layout, members: &[Candidate], standby_replicas: usize) -> Vec<Tasks> {
    let mut jobs = jobs(layout, members);
    let mut loads = Loads::new(members);
    let (mut stateful, mut stateless): (Vec<&mut Job>, Vec<&mut Job>) =
        jobs.values_mut().partition(|job| job.is_stateful);
    loads.place(&mut stateful, 1);
    loads.place(&mut stateless, 1);
    loads.place(
        &mut stateful,
        loads.processes.len().min(standby_replicas.saturating_add(1)),
    );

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

/// Why a member can run a task without restoring all of its state, from the strongest reason to the weakest.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Claim {
    /// It has the active task in the last target assignment.
    Active,
    /// It has a replica in the last target assignment.
    Standby,
    /// It has the state on its disk. After a restart this is the only claim, because member ids are new (KAFKA-20719).
    LocalState,
}

/// A member with a claim on a task.
struct Claimant {
    claim: Claim,
    /// The sum of the changelog offsets that the member's state has reached.
    offset: i64,
    member: usize,
}

/// A task that is being placed. Members are positions in the list of candidates.
struct Job {
    id: TaskId,
    is_stateful: bool,
    claimants: Vec<Claimant>,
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
            claimants: Vec::new(),
            members: Vec::new(),
        })
    });
    let mut jobs: BTreeMap<TaskId, Job> = jobs.map(|job| (job.id.clone(), job)).collect();
    for (member, candidate) in members.iter().enumerate() {
        let mut add = |id: &TaskId, claim, offset| {
            if let Some(job) = jobs.get_mut(id) {
                job.claimants.push(Claimant { claim, offset, member });
            }
        };
        for task in candidate.previous.iter() {
            let claim = if task.role == Role::Active {
                Claim::Active
            } else {
                Claim::Standby
            };
            add(&task.id, claim, candidate.offset(&task.id));
        }
        for state in candidate.local_state.iter() {
            let id = TaskId {
                subtopology: state.subtopology_id.as_str().into(),
                partition: state.partition,
            };
            add(&id, Claim::LocalState, state.offset);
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

/// The tasks of one member. The member with the smallest load gets the next task, so among members with equally many
/// tasks, the one with fewer stateless tasks does.
#[derive(Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
struct Load {
    tasks: usize,
    stateless: usize,
}

/// How many tasks each member and each process has so far.
struct Loads {
    /// For each member, its process and its load.
    members: Vec<(usize, Load)>,
    processes: Vec<Process>,
    /// All processes by `Process::rank`. The first one gets the next task.
    queue: BTreeSet<((Load, usize), usize)>,
}

/// The members of one instance of the application.
#[derive(Default)]
struct Process {
    /// The load and the position of each member, so that the one with the fewest tasks is first.
    members: BTreeSet<(Load, usize)>,
    tasks: usize,
}

impl Process {
    /// The load of its least loaded member, and then its average load in thousandths. The second number spreads a few
    /// tasks over the processes, instead of filling the threads of the first one.
    fn rank(&self) -> (Load, usize) {
        let min = self.members.first().map_or_else(Load::default, |(load, _)| *load);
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
            processes[place].members.insert((Load::default(), member));
            members.push((place, Load::default()));
        }
        Loads {
            queue: processes.iter().map(Process::rank).zip(0..).collect(),
            members,
            processes,
        }
    }

    /// Gives each job to members until it has `copies` of them.
    fn place(&mut self, jobs: &mut [&mut Job], copies: usize) {
        let missing = jobs.iter().map(|job| copies.saturating_sub(job.members.len()));
        let mut quota = self.quota(missing.sum());
        // Tasks with the same partition number are looked at together. So a member that has too many gives up some of
        // each subtopology, and not all of the last one.
        jobs.sort_by_key(|job| job.id.partition);
        for claim in [Claim::Active, Claim::Standby, Claim::LocalState] {
            for job in jobs.iter_mut().filter(|job| job.members.len() < copies) {
                self.keep(job, claim, copies, &mut quota);
            }
        }
        jobs.sort_by(|one, other| one.id.cmp(&other.id));
        jobs.iter_mut().for_each(|job| self.fill(job, copies));
    }

    /// The even share once `more` tasks have been added.
    fn quota(&self, more: usize) -> Quota {
        let loads = self.members.iter().map(|(_, load)| load.tasks);
        let count = self.members.len().max(1);
        let total = loads.clone().sum::<usize>() + more;
        let min = total / count;
        let extras = (total % count).saturating_sub(loads.filter(|load| *load > min).count());
        Quota { min, extras }
    }

    /// Gives the job to members that have this claim on it and have room, until it has `copies` members. The member
    /// with the newest state comes first. The threads of a process report the same state, so their load decides.
    fn keep(&mut self, job: &mut Job, claim: Claim, copies: usize, quota: &mut Quota) {
        let claimants = job.claimants.iter().filter(|claimant| claimant.claim == claim);
        let rank = |claimant: &Claimant| {
            (
                Reverse(claimant.offset),
                self.members[claimant.member].1,
                claimant.member,
            )
        };
        let mut ranked = Vec::from_iter(claimants.map(rank));
        ranked.sort_unstable();
        for (_, load, member) in ranked {
            if job.members.len() < copies && !self.has(self.members[member].0, job) && quota.admits(load.tasks) {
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
        let raised = Load {
            tasks: load.tasks + 1,
            stateless: load.stateless + usize::from(!job.is_stateful),
        };
        let process = &mut self.processes[place];
        self.queue.remove(&(process.rank(), place));
        process.members.remove(&(load, member));
        process.members.insert((raised, member));
        process.tasks += 1;
        self.queue.insert((process.rank(), place));
        self.members[member].1 = raised;
        job.members.push(member);
    }
}
