//! How a member gets from its current tasks to its target.
//!
//! The member first revokes the tasks that it must give up, and keeps its epoch until then. Then it moves to the new
//! epoch and gets the tasks that are free. An active task is free if no member has it active. In any role, a task is
//! not free while the member's own process has it, because the threads of a process share the task's state directory.

use crate::group::membership::{MemberState, Refusal};
use crate::group::sorted::SortedMap;
use crate::group::streams::tasks::{Role, Task, TaskEpochs, TaskId, Tasks};
use crate::group::streams::{CurrentTasks, Member, StreamsGroup, StreamsRequest};
use ottla_types::ErrorCode;
use std::sync::Arc;

/// For each task, the members that have it or still have to revoke it, with their roles.
#[derive(Debug, Default)]
pub struct Holders(SortedMap<TaskId, Vec<(Role, Arc<str>)>>);

impl Holders {
    /// Replaces the tasks of a member. While a compacted log is loaded, a task may have several active members for a
    /// moment.
    pub fn moved(&mut self, member: &str, before: &CurrentTasks, now: &CurrentTasks) {
        for task in before.assigned.keys().chain(before.revoking.keys()) {
            let Some(holders) = self.0.get_mut(&task.id) else {
                continue;
            };
            holders.retain(|(_, holder)| **holder != *member);
            if holders.is_empty() {
                self.0.remove(&task.id);
            }
        }
        let member: Arc<str> = member.into();
        for task in now.assigned.keys().chain(now.revoking.keys()) {
            self.0
                .change(task.id.clone(), |holders| holders.push((task.role, member.clone())));
        }
    }
}

/// The target of one member, with the epoch of the target assignment.
pub struct Goal {
    pub epoch: i32,
    pub target: Arc<Tasks>,
}

impl StreamsGroup {
    /// Returns the member's epoch and tasks after this heartbeat. They are unchanged if it cannot move yet.
    pub(super) fn reconcile(
        &self,
        member: &Member,
        goal: &Goal,
        request: &StreamsRequest,
    ) -> Result<Arc<CurrentTasks>, Refusal> {
        let standing = &member.standing;
        // The epoch that the member has if it must revoke tasks in this step.
        let epoch = match standing.state {
            MemberState::Stable if standing.epoch == goal.epoch => return Ok(standing.clone()),
            MemberState::Unrevoked if still_owns(request, &standing.revoking) => return Ok(standing.clone()),
            MemberState::Unrevoked if standing.epoch < goal.epoch => standing.epoch + 1,
            MemberState::Stable | MemberState::Unrevoked | MemberState::Unreleased => standing.epoch,
            // A later release wrote this state. The member can start over once it owns nothing.
            MemberState::Unknown if request.owned().is_some_and(|mut owned| owned.next().is_none()) => goal.epoch,
            MemberState::Unknown => {
                let message =
                    "The streams group member is in a unknown state. The member must abandon all its tasks and rejoin.";
                return Err(Refusal::new(ErrorCode::FencedMemberEpoch, message));
            }
        };
        let held = standing.assigned.iter().map(|(task, since)| (task.clone(), *since));
        let (mut assigned, revoking): (TaskEpochs, TaskEpochs) = held.partition(|(task, _)| goal.target.contains(task));
        let previous_epoch = standing.epoch;
        if !revoking.is_empty() && still_owns(request, &revoking) {
            return Ok(Arc::new(CurrentTasks {
                epoch,
                previous_epoch,
                state: MemberState::Unrevoked,
                assigned,
                revoking,
            }));
        }
        let mut state = MemberState::Stable;
        for task in goal.target.iter().filter(|task| !standing.assigned.contains_key(*task)) {
            if self.is_free(task, member) {
                assigned.insert(task.clone(), if task.role == Role::Active { goal.epoch } else { 0 });
            } else {
                state = MemberState::Unreleased;
            }
        }
        Ok(Arc::new(CurrentTasks {
            epoch: goal.epoch,
            previous_epoch,
            state,
            assigned,
            revoking: TaskEpochs::new(),
        }))
    }

    fn is_free(&self, task: &Task, member: &Member) -> bool {
        let mut holders = self.holders.0.get(&task.id).into_iter().flatten();
        !holders.any(|(role, holder)| {
            let is_neighbour = |other: &Member| other.about.process_id == member.about.process_id;
            (*role == Role::Active && task.role == Role::Active)
                || **holder == *member.id
                || self.membership.members.get(&**holder).is_some_and(is_neighbour)
        })
    }
}

/// Whether the member still owns one of these tasks. A member that reports nothing may still have all of them.
fn still_owns(request: &StreamsRequest, tasks: &TaskEpochs) -> bool {
    let owned = request.owned();
    owned.is_none_or(|mut owned| owned.any(|task| tasks.contains_key(&task)))
}
