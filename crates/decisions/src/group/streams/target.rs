//! Target assignments: computed when the group epoch has increased, but not during the initial rebalance delay, and not
//! more often than `streams.assignment.interval.ms` allows.
//!
//! A small group gets its new target within the heartbeat that finds it due. For a large one, that heartbeat starts a
//! background task, and members learn of the result with later heartbeats.

use crate::group::Command;
use crate::group::context::CommandContext;
use crate::group::membership::{first_batch, write};
use crate::group::records::Record;
use crate::group::streams::assignor::{Candidate, assign};
use crate::group::streams::layout::{BYTES_OF_TASK, Layout};
use crate::group::streams::task_offsets::TaskOffsets;
use crate::group::streams::tasks::Tasks;
use crate::group::streams::{Member, Settings, StreamsGroup};
use compact_str::CompactString;
use ottla_types::Timestamp;
use std::sync::Arc;
use tracing::warn;

/// Maximum number of members, copies of tasks and reported task offsets that a heartbeat assigns itself. A member
/// counts as `MEMBER_WEIGHT` tasks, because each one needs a record in the heartbeat's batch.
const MAX_AT_ONCE: usize = 5_000;
const MEMBER_WEIGHT: usize = 10;

/// A target assignment that was computed for a group epoch.
pub struct StreamsTargets {
    group: Arc<()>,
    pub(super) epoch: i32,
    /// Sorted by member id.
    members: Vec<(CompactString, Arc<Tasks>)>,
}

impl StreamsTargets {
    pub(super) fn of(&self, member: &CompactString) -> Arc<Tasks> {
        let found = self.members.iter().find(|(id, _)| id == member);
        found.map(|(_, target)| target.clone()).unwrap_or_default()
    }
}

/// The member whose heartbeat causes an assignment. The group has not stored that heartbeat yet.
#[derive(Clone, Copy)]
pub struct Sender<'a> {
    pub member: &'a Member,
    /// The id under which the group knows the member.
    pub stored_id: &'a str,
    pub task_offsets: &'a TaskOffsets,
}

/// Everything that an assignment depends on. It does not borrow from the group, so a background task can take it.
pub struct AssignmentInput {
    group: Arc<()>,
    epoch: i32,
    layout: Arc<Layout>,
    standby_replicas: usize,
    ids: Vec<CompactString>,
    members: Vec<Candidate>,
}

impl AssignmentInput {
    /// Whether computing the assignment would delay other groups.
    pub fn takes_long(&self) -> bool {
        let tasks = self.layout.tasks.iter();
        let tasks = tasks.map(|(id, range)| usize::try_from(range.count).unwrap_or(0) * (1 + id.len() / BYTES_OF_TASK));
        let tasks: usize = tasks.sum();
        let members = self
            .members
            .iter()
            .map(|member| MEMBER_WEIGHT + member.local_state.len());
        tasks.saturating_mul(self.standby_replicas + 1) + members.sum::<usize>() > MAX_AT_ONCE
    }

    /// If the topology is not ready, it has no tasks, and all targets are empty.
    pub fn assign(self) -> StreamsTargets {
        let targets = assign(&self.layout, &self.members, self.standby_replicas);
        StreamsTargets {
            group: self.group,
            epoch: self.epoch,
            members: self.ids.into_iter().zip(targets.into_iter().map(Arc::new)).collect(),
        }
    }
}

impl StreamsGroup {
    /// The member's part of the target assignment; empty if it has none yet.
    pub(super) fn target(&self, member: &str) -> Arc<Tasks> {
        self.membership.targets.get(member).cloned().unwrap_or_default()
    }

    /// Copies the input of an assignment.
    pub(super) fn assignment_input(
        &self,
        epoch: i32,
        layout: &Arc<Layout>,
        settings: &Settings,
        sender: Option<Sender<'_>>,
    ) -> AssignmentInput {
        let stored = self.membership.members.values();
        let others = stored.filter(|member| sender.is_none_or(|sender| sender.stored_id != member.id));
        let mut members = Vec::from_iter(others.map(|member| (member, self.candidate(member, &member.id))));
        if let Some(sender) = sender {
            let mut candidate = self.candidate(sender.member, sender.stored_id);
            candidate.local_state = sender.task_offsets.restored.clone().unwrap_or(candidate.local_state);
            members.push((sender.member, candidate));
        }
        members.sort_by_key(|(member, _)| &member.id);
        let (ids, members) = members
            .into_iter()
            .map(|(member, candidate)| (member.id.clone(), candidate))
            .unzip();
        AssignmentInput {
            group: self.soft.identity.clone(),
            epoch,
            layout: layout.clone(),
            standby_replicas: usize::try_from(settings.standby_replicas).unwrap_or(0),
            ids,
            members,
        }
    }

    fn candidate(&self, member: &Member, stored_id: &str) -> Candidate {
        let reported = self.soft.task_offsets.get(stored_id);
        Candidate {
            process: member.about.process_id.clone(),
            previous: self.target(stored_id),
            local_state: reported
                .and_then(|offsets| offsets.restored.clone())
                .unwrap_or_default(),
        }
    }

    /// The records of the targets that have changed, and then the record with their epoch.
    pub(super) fn target_records(&self, targets: &StreamsTargets, now: Timestamp) -> impl Iterator<Item = Record> {
        let changed = targets.members.iter();
        let changed = changed.filter(|(id, target)| self.membership.targets.get(id) != Some(target));
        let records = changed.map(|(id, target)| self.target_member_record(id, Some(target)));
        records.chain([self.target_record(Some((targets.epoch, now)))])
    }

    /// Starts a background task. Its result comes back to `store_targets`.
    pub(super) fn assign_in_background(&mut self, context: &mut CommandContext<'_>, input: AssignmentInput) {
        self.soft.is_assigning = true;
        let id = self.id.clone();
        let job = move || Command::StreamsAssigned(id, input.assign());
        context.decision.jobs.push(Box::new(job));
    }

    /// Writes one batch of the targets from a background task. If there are more, they come back with another command.
    pub(super) fn store_targets(&mut self, context: &mut CommandContext<'_>, mut targets: StreamsTargets) {
        // The targets may belong to an earlier group with this id, which was deleted meanwhile.
        let is_awaited =
            Arc::ptr_eq(&targets.group, &self.soft.identity) && std::mem::take(&mut self.soft.is_assigning);
        if !is_awaited || targets.epoch <= self.membership.target_epoch {
            return;
        }
        targets
            .members
            .retain(|(id, _)| self.membership.members.contains_key(id));
        let (records, is_all) = first_batch(self.target_records(&targets, context.now()), context.room());
        if let Err(error) = write(context, records) {
            // The next heartbeat starts again.
            warn!("Group {} cannot get a new target assignment: {}", self.id, error.text());
        } else if !is_all {
            self.soft.is_assigning = true;
            let id = self.id.clone();
            let job = move || Command::StreamsAssigned(id, targets);
            context.decision.jobs.push(Box::new(job));
        }
    }

    /// Computes the first target assignment, so that the next heartbeat of each member gets its tasks.
    pub(super) fn end_initial_delay(&mut self, context: &mut CommandContext<'_>) {
        self.soft.is_delayed = false;
        let settings = self.settings(context.world);
        let epoch = self.membership.epoch;
        let is_due = (self.membership).is_assignment_due(epoch, context.now(), settings.assignment_interval_ms);
        // If the topics have changed, the next heartbeat increases the epoch and computes the assignment for that.
        let Some(layout) = self
            .known_layout()
            .filter(|_| is_due && !self.is_empty() && !self.soft.is_assigning)
        else {
            return;
        };
        let input = self.assignment_input(epoch, layout, &settings, None);
        if input.takes_long() {
            return self.assign_in_background(context, input);
        }
        self.soft.is_assigning = true;
        self.store_targets(context, input.assign());
    }
}
