//! Members join, leave, crash and lose responses at random, while the coordinator moves and its log is compacted.

use super::*;
use crate::group::groups::Group;
use ottla_types::seeded::SplitMix;
use std::collections::BTreeSet;

const PARTITIONS: usize = 5;

/// A task by subtopology and partition.
type Held = BTreeSet<(String, i32)>;

/// A thread of the application, with what it believes.
#[derive(Default)]
struct Thread {
    id: String,
    process: usize,
    epoch: i32,
    /// The active and the standby tasks that it runs.
    running: [Held; 2],
    /// Those of the last response. It switches to them some time later.
    told: [Held; 2],
}

struct Scenario {
    world: World,
    random: SplitMix,
    threads: Vec<Thread>,
    replicas: usize,
}

/// Subtopology `0` writes a repartition topic, which the stateful subtopology `1` reads.
fn word_count() -> Vec<Subtopology> {
    let first = Subtopology {
        repartition_sink_topics: vec!["words".into()],
        ..reading("0", &["t"])
    };
    let second = Subtopology {
        repartition_source_topics: vec![internal("words", 0)],
        state_changelog_topics: vec![internal("log", 0)],
        ..reading("1", &[])
    };
    vec![first, second]
}

impl Thread {
    fn request(&self) -> Request {
        if self.epoch == 0 {
            return Request {
                process_id: Some(self.process.to_string().into()),
                ..join(&self.id, word_count())
            };
        }
        let [active_tasks, standby_tasks] = self.running.each_ref().map(|held| {
            let entries = held.iter().map(|(subtopology, partition)| TaskIds {
                subtopology_id: subtopology.into(),
                partitions: vec![*partition],
            });
            Some(entries.collect())
        });
        Request {
            active_tasks,
            standby_tasks,
            ..owning(&self.id, self.epoch, &[], &[])
        }
    }

    /// New tasks start at once. Revoked ones go on until `revoke`.
    fn hear(&mut self, response: Response) {
        self.epoch = response.member_epoch;
        for (role, tasks) in [response.active_tasks, response.standby_tasks].into_iter().enumerate() {
            let Some(tasks) = tasks else { continue };
            let ids = tasks.iter().flat_map(|entry| {
                entry
                    .partitions
                    .iter()
                    .map(|index| (entry.subtopology_id.to_string(), *index))
            });
            self.told[role] = ids.collect();
            self.running[role].extend(self.told[role].clone());
        }
    }

    fn revoke(&mut self) {
        self.running = self.told.clone();
    }

    fn start_over(&mut self) {
        (self.epoch, self.running, self.told) = Default::default();
    }
}

impl Scenario {
    fn step(&mut self, number: usize) {
        let place = self.random.below(self.threads.len().max(1));
        match self.random.below(40) {
            0..=2 if self.threads.len() < 7 => self.threads.push(Thread {
                id: format!("m{number}"),
                process: self.random.below(3),
                ..Thread::default()
            }),
            _ if self.threads.is_empty() => {}
            3 => drop(self.world.outcome(beat(&self.threads.remove(place).id, -1))),
            4 => drop(self.threads.remove(place)),
            5 => self.set_replicas(),
            6 => self.reload(),
            7..=10 => {
                let time = self.random.below(12_000);
                self.sleep(time as i64);
            }
            11 => self.heartbeat(place, false),
            12..=20 => self.threads[place].revoke(),
            _ => self.heartbeat(place, true),
        }
        self.check();
    }

    /// A thread that misses a response cannot know which tasks it has, so it joins again.
    fn heartbeat(&mut self, place: usize, is_heard: bool) {
        let thread = &mut self.threads[place];
        match self.world.outcome(thread.request()) {
            Ok(outcome) if is_heard => {
                for topic in outcome.to_create.iter() {
                    self.world
                        .change(|cluster| cluster.topic(&topic.name, topic.num_partitions as usize));
                }
                thread.hear(outcome.response);
            }
            Ok(_) => thread.start_over(),
            Err(refusal) => panic!("{}: {refusal:?}", thread.id),
        }
    }

    fn set_replicas(&mut self) {
        self.replicas = self.random.below(3);
        let value = self.replicas.to_string();
        self.world
            .change(|cluster| cluster.group_config("g", "streams.num.standby.replicas", &value));
    }

    /// A thread whose session has ended stops its tasks, as a real one does after its own timeout.
    fn sleep(&mut self, milliseconds: i64) {
        self.world.driver.sleep(milliseconds);
        let members = self.world.describe().map(|group| group.members).unwrap_or_default();
        let removed = |thread: &&mut Thread| members.iter().all(|member| member.member_id != thread.id);
        self.threads.iter_mut().filter(removed).for_each(Thread::start_over);
    }

    fn reload(&mut self) {
        let stored = |world: &World| match world.driver.machine.groups.get("g") {
            Some(Group::Streams(group)) => format!("{:?}", (&group.membership, &group.metadata, &group.topology)),
            _ => String::new(),
        };
        let before = stored(&self.world);
        if self.random.below(2) == 0 {
            self.world.driver.compact();
        }
        self.world.driver.reload();
        assert_eq!(stored(&self.world), before);
    }

    fn check(&self) {
        let (mut active, mut in_process) = (BTreeSet::new(), BTreeSet::new());
        for thread in &self.threads {
            assert!(
                thread.running[0].iter().all(|task| active.insert(task)),
                "a task is active twice"
            );
            let mut tasks = thread.running.iter().flatten();
            assert!(
                tasks.all(|task| in_process.insert((thread.process, task))),
                "a process runs a task twice"
            );
        }
    }

    /// Lets all threads work for longer than a session, so that crashed ones are gone, and checks the result.
    fn settle(&mut self) {
        for _ in 0..30 {
            for place in 0..self.threads.len() {
                self.threads[place].revoke();
                self.heartbeat(place, true);
                self.check();
            }
            self.sleep(2_000);
        }
        let count = |role: usize| {
            self.threads
                .iter()
                .map(|thread| thread.running[role].len())
                .sum::<usize>()
        };
        let processes = BTreeSet::from_iter(self.threads.iter().map(|thread| thread.process)).len();
        assert_eq!(
            (count(0), count(1)),
            (2 * PARTITIONS, PARTITIONS * self.replicas.min(processes - 1))
        );
        assert_eq!(self.world.state(), "Stable");
    }
}

#[test]
fn no_task_is_ever_active_twice_and_in_the_end_all_are_assigned() {
    for seed in 0..60 {
        let delays = [
            ("group.streams.initial.rebalance.delay.ms", "3000"),
            ("group.streams.assignment.interval.ms", "1000"),
        ];
        let mut scenario = Scenario {
            world: World::with(&[("t", PARTITIONS)], &delays[..seed % 3]),
            random: SplitMix(seed as u64),
            threads: Vec::new(),
            replicas: 0,
        };
        println!("seed {seed}");
        (0..400).for_each(|number| scenario.step(number));
        scenario.threads.push(Thread {
            id: "last".into(),
            ..Thread::default()
        });
        scenario.settle();
        scenario.reload();
    }
}
