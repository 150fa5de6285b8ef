//! Decides which task continues. Besides random switches it suspends tasks for long, as a busy machine does with
//! threads. Many races only appear if another task finishes all of its work meanwhile.

use ottla_types::seeded::SplitMix;
use shuttle::current::TaskId;
use shuttle::scheduler::{Schedule, Scheduler, Task};
use std::collections::HashMap;

/// A shuttle scheduler that draws all decisions from a seed.
pub struct Pace {
    seed: u64,
    has_begun: bool,
    random: SplitMix,
    /// The running task continues with a probability of `1 - 1/stays` at each step.
    stays: u64,
    step: u64,
    /// The step until which each suspended task sleeps.
    asleep: HashMap<TaskId, u64>,
}

/// On average, the running task is suspended once in this many steps.
const SLEEPY: u64 = 100;
/// Maximum length of a suspension in steps, as a power of two.
const MAX_SUSPENSION_LOG2: u64 = 13;

impl Pace {
    pub fn new(seed: u64) -> Pace {
        Pace {
            seed,
            has_begun: false,
            random: SplitMix(seed),
            stays: 1 << (seed % 5),
            step: 0,
            asleep: HashMap::new(),
        }
    }

    /// A random number below `limit` (SplitMix64).
    fn draw(&mut self, limit: u64) -> u64 {
        self.random.draw() % limit
    }
}

impl Scheduler for Pace {
    fn new_execution(&mut self) -> Option<Schedule> {
        let is_first = !std::mem::replace(&mut self.has_begun, true);
        is_first.then(|| Schedule::new(self.seed))
    }

    fn next_task(&mut self, runnable: &[&Task], current: Option<TaskId>, is_yielding: bool) -> Option<TaskId> {
        self.step += 1;
        if let Some(current) = current
            && self.draw(SLEEPY) == 0
        {
            let depth = self.draw(MAX_SUSPENSION_LOG2 + 1);
            let until = self.step + self.draw(1 << depth);
            self.asleep.insert(current, until);
        }
        let is_awake = |task: &TaskId| self.asleep.get(task).is_none_or(|until| *until <= self.step);
        let able: Vec<TaskId> = runnable.iter().map(|task| task.id()).collect();
        let awake: Vec<TaskId> = able.iter().copied().filter(is_awake).collect();
        let able = if awake.is_empty() { able } else { awake };
        let stays = current.filter(|task| !is_yielding && able.contains(task));
        match stays {
            Some(current) if self.draw(self.stays) != 0 => Some(current),
            _ => {
                let chosen = self.draw(able.len() as u64);
                able.get(chosen as usize).copied()
            }
        }
    }

    fn next_u64(&mut self) -> u64 {
        self.draw(u64::MAX)
    }
}
