//! Decides goals that depend on each other, without recursion.
//!
//! A goal holds if all its needs are met, and a need is met if one of its options, which are goals again, holds. Each
//! goal is assumed to hold until it is disproved, which is the right answer for recursive schemas. A need relies on
//! one option at a time, and moves on to the next if that fails. So no goal is examined twice.

use super::comparison::{Comparison, Goal};
use super::report::{Reason, Step};
use crate::Error;
use std::collections::HashMap;

/// These are high because goals and needs stay in memory until the end.
const STEPS_PER_GOAL: usize = 12;
const STEPS_PER_NEED: usize = 8;

/// Something that must be true for a goal to hold.
pub(super) struct Need<'a> {
    /// The most promising option is the last. Without any, the need is not met.
    options: Vec<Goal>,
    pub step: Step<'a>,
    /// What to report if it is not met. `None` leaves that to the first option that was tried.
    pub reason: Option<Reason<'a>>,
}

impl<'a> Need<'a> {
    pub fn of(goal: Goal) -> Self {
        Need::any(vec![goal])
    }

    /// The options are tried in the given order.
    pub fn any(mut options: Vec<Goal>) -> Self {
        options.reverse();
        Need {
            options,
            step: Step::Here,
            reason: None,
        }
    }

    pub fn unmet(reason: Reason<'a>) -> Self {
        Need::any(Vec::new()).because(Some(reason))
    }

    pub fn at(self, step: Step<'a>) -> Self {
        Need { step, ..self }
    }

    pub fn because(self, reason: Option<Reason<'a>>) -> Self {
        Need { reason, ..self }
    }
}

/// All goals that were examined, starting with the one for the two whole schemas, and their needs.
#[derive(Default)]
pub(super) struct Solution<'a> {
    pub goals: Vec<GoalState>,
    pub needs: Vec<NeedState<'a>>,
}

/// What is known about a goal. The numbers are indexes of needs.
#[derive(Default)]
pub(super) struct GoalState {
    /// Empty as long as the goal holds.
    pub unmet: Vec<usize>,
    relying: Vec<usize>,
}

/// What is known about a need. The numbers are indexes of goals.
pub(super) struct NeedState<'a> {
    pub need: Need<'a>,
    pub first_tried: Option<usize>,
    owner: usize,
}

pub(super) fn solve(comparison: Comparison) -> Result<Solution, Error> {
    let mut solver = Solver {
        comparison,
        solution: Solution::default(),
        indexes: HashMap::new(),
        pending: Vec::new(),
    };
    solver.examine(comparison.goal(comparison.reader.root, &[comparison.writer.root])?)?;
    while let Some(need) = solver.pending.pop() {
        solver.try_next_option(need)?;
    }
    Ok(solver.solution)
}

struct Solver<'a> {
    comparison: Comparison<'a>,
    solution: Solution<'a>,
    indexes: HashMap<Goal, usize>,
    /// The needs that are new, or whose option has failed.
    pending: Vec<usize>,
}

impl Solver<'_> {
    fn try_next_option(&mut self, need: usize) -> Result<(), Error> {
        while let Some(option) = self.solution.needs[need].need.options.pop() {
            if self.comparison.is_obvious(&option) {
                return Ok(());
            }
            let index = self.examine(option)?;
            self.solution.needs[need].first_tried.get_or_insert(index);
            let goal = &mut self.solution.goals[index];
            if goal.unmet.is_empty() {
                goal.relying.push(need);
                return Ok(());
            }
        }
        let owner = &mut self.solution.goals[self.solution.needs[need].owner];
        owner.unmet.push(need);
        self.pending.append(&mut owner.relying);
        Ok(())
    }

    /// Returns the index of a goal. If the goal is new, its needs become pending.
    fn examine(&mut self, goal: Goal) -> Result<usize, Error> {
        if let Some(&known) = self.indexes.get(&goal) {
            return Ok(known);
        }
        let needs = self.comparison.needs(&goal)?;
        self.comparison
            .budget
            .spend(STEPS_PER_GOAL + needs.len() * STEPS_PER_NEED)?;
        let owner = self.solution.goals.len();
        self.solution.goals.push(GoalState::default());
        self.indexes.insert(goal, owner);
        for need in needs.into_iter().rev() {
            self.pending.push(self.solution.needs.len());
            self.solution.needs.push(NeedState {
                need,
                first_tried: None,
                owner,
            });
        }
        Ok(owner)
    }
}
