//! Target assignments: computed when the group epoch has increased, but not more often than
//! `group.consumer.assignment.interval.ms` allows.
//!
//! A small group gets its new target within the heartbeat that finds it due. For a large one, that heartbeat only
//! starts a background task (`begin_assigning`), and members keep their old targets until `finish_assigning` has
//! written the new ones.

use crate::group::VisibleTopics;
use crate::group::consumer::assignment_input::{AssignableMember, AssignmentInput};
use crate::group::consumer::assignor::Assignor;
use crate::group::consumer::index::{decrease, increase};
use crate::group::consumer::member::{Member, MemberInfo, Partitions, topic_ids};
use crate::group::consumer::{Changes, ConsumerGroup, Timer};
use crate::group::membership::first_batch;
use crate::group::records::Record;
use crate::group::sorted::SortedMap;
use crate::metadata::{CoordinatorInputs, Image};
use compact_str::CompactString;
use ottla_types::Uuid;
use std::collections::BTreeSet;
use std::sync::Arc;

/// The member that sends a heartbeat: its state before, and its new data.
pub struct HeartbeatSender<'a> {
    /// The member as the group knows it, or a new one if it joins.
    pub member: &'a Member,
    /// The member's metadata including this request. The group does not have it until the records are applied.
    pub about: &'a Arc<MemberInfo>,
    /// The static member that it replaces.
    pub replaces: Option<&'a CompactString>,
    /// Error in the member's pattern.
    pub fault: Option<&'a str>,
    pub visible: &'a VisibleTopics,
}

/// The target assignment of a member, with its epoch.
pub struct Goal {
    pub epoch: i32,
    pub target: Arc<Partitions>,
}

/// The target assignment of each member.
pub type Targets = Vec<(CompactString, Arc<Partitions>)>;

/// Above this number of members, the targets may need more than one batch.
const MAX_IN_A_BATCH: usize = 2_000;
/// Maximum number of subscriptions that a heartbeat handles itself. A larger group is left to a background task.
const MAX_AT_ONCE: usize = 20_000;

impl ConsumerGroup {
    /// The member's part of the current target assignment.
    pub(super) fn last_goal(&self, sender: &HeartbeatSender<'_>) -> Goal {
        Goal {
            epoch: self.membership.target_epoch,
            target: self.target(sender.replaces.unwrap_or(&sender.member.id)),
        }
    }

    /// Returns the target of the member that sent the heartbeat. If a new assignment is due, it is computed for all
    /// members.
    pub(super) fn update_target(
        &mut self,
        world: &CoordinatorInputs,
        epoch: i32,
        sender: &HeartbeatSender<'_>,
        changes: &mut Changes,
    ) -> Goal {
        let interval = self.settings(world).assignment_interval_ms;
        if !self.membership.is_assignment_due(epoch, world.now, interval) {
            return self.last_goal(sender);
        }
        let assignor = self.preferred_assignor(world, sender);
        if self.takes_long_to_assign(assignor) {
            if !self.soft.is_assigning {
                changes.timers.push((Timer::Assign, Some(world.uptime)));
            }
            return self.last_goal(sender);
        }
        // The group does not have this heartbeat's changes yet, so the member is added to the input separately.
        let others = |id: &CompactString| *id != sender.member.id && Some(id) != sender.replaces;
        let mut input = self.assignment_input(world, epoch, assignor, others);
        let own = AssignableMember {
            id: sender.member.id.clone(),
            about: sender.about.clone(),
            target: self.target(sender.replaces.unwrap_or(&sender.member.id)),
        };
        let place = input.members.partition_point(|member| member.id < own.id);
        input.members.insert(place, own);
        let mut own = Arc::default();
        for (id, target) in input.assign() {
            let known_as = sender.replaces.filter(|_| id == sender.member.id);
            changes.records.extend(self.new_target(&id, known_as, &target));
            if id == sender.member.id {
                own = target;
            }
        }
        changes.records.push(self.target_record(Some((epoch, world.now))));
        Goal { epoch, target: own }
    }

    /// Whether computing the assignment would delay other groups. If so, a background task computes it and members
    /// learn of it with a later heartbeat.
    fn takes_long_to_assign(&self, assignor: Assignor) -> bool {
        let members = self.membership.members.len();
        let topics = &self.index.topics;
        if members > MAX_IN_A_BATCH || members * topics.len() <= MAX_AT_ONCE {
            return members > MAX_IN_A_BATCH;
        }
        // If all members have the same subscription, the cost does not depend on the topics of each member.
        let same = |wanted: usize| topics.values().all(|count| *count == wanted);
        let is_uniform = match self.index.regexes.values().next() {
            None => same(members),
            Some(count) => *count == members && same(1),
        };
        assignor != Assignor::Uniform || !is_uniform
    }

    /// Copies the input of an assignment, with those members that `among` accepts.
    fn assignment_input(
        &self,
        world: &CoordinatorInputs,
        epoch: i32,
        assignor: Assignor,
        among: impl Fn(&CompactString) -> bool,
    ) -> AssignmentInput {
        let members = self.membership.members.values().filter(|member| among(&member.id));
        let members = members.map(|member| AssignableMember {
            id: member.id.clone(),
            about: member.about.clone(),
            target: self.target(&member.id),
        });
        let resolved = self.resolved.iter();
        AssignmentInput {
            epoch,
            assignor,
            image: world.image.clone(),
            resolved_regexes: resolved
                .map(|(regex, resolved)| (regex.clone(), resolved.topics.clone()))
                .collect(),
            members: members.collect(),
        }
    }

    /// Returns a record if the target has changed. `known_as` is the static member that this member replaces, whose
    /// target is compared.
    fn new_target(
        &self,
        id: &CompactString,
        known_as: Option<&CompactString>,
        target: &Arc<Partitions>,
    ) -> Option<Record> {
        let written = self.membership.targets.get(known_as.unwrap_or(id));
        let is_new = written.is_none_or(|written| !Arc::ptr_eq(written, target) && **written != **target);
        is_new.then(|| self.target_member_record(id, Some(target)))
    }

    /// Copies what a background task needs to compute an assignment for the current state of the group.
    pub fn begin_assigning(&mut self, world: &CoordinatorInputs) -> AssignmentInput {
        self.soft.is_assigning = true;
        let asked = self.index.assignors.clone();
        let assignor = self.max_requested(world, &asked);
        self.assignment_input(world, self.membership.epoch, assignor, |_| true)
    }

    /// Writes as many of the computed targets as fit into `room` bytes, and returns whether that was all.
    ///
    /// Members that have left meanwhile get none. If a member has joined without a new epoch, by replacing a static
    /// member, the next heartbeat starts again.
    pub fn finish_assigning(
        &mut self,
        world: &CoordinatorInputs,
        epoch: i32,
        targets: &Targets,
        room: usize,
    ) -> (Changes, bool) {
        let mut changes = Changes::default();
        let here = targets
            .iter()
            .filter(|(id, _)| self.membership.members.contains_key(id));
        let has_all = here.clone().count() == self.membership.members.len();
        if epoch > self.membership.target_epoch && (has_all || self.membership.epoch > epoch) {
            let changed = here.filter_map(|(id, target)| self.new_target(id, None, target));
            // The record with the epoch comes last. Until it is written, members keep their old targets.
            let records = changed.chain([self.target_record(Some((epoch, world.now)))]);
            let is_all;
            (changes.records, is_all) = first_batch(records, room);
            if !is_all {
                return (changes, false);
            }
        }
        self.soft.is_assigning = false;
        (changes, true)
    }

    /// Whether most members ask for another assignor after this heartbeat than before.
    pub(super) fn changes_assignor(&mut self, world: &CoordinatorInputs, sender: &HeartbeatSender<'_>) -> bool {
        if sender.about.server_assignor == sender.member.about.server_assignor {
            return false;
        }
        let asked = self.index.assignors.clone();
        self.max_requested(world, &asked) != self.preferred_assignor(world, sender)
    }

    /// The assignor that most members ask for; in a tie, the one that comes first in the configuration.
    fn preferred_assignor(&mut self, world: &CoordinatorInputs, sender: &HeartbeatSender<'_>) -> Assignor {
        let mut asked = self.index.assignors.clone();
        let before = sender.member.about.server_assignor.iter();
        before.for_each(|name| decrease(&mut asked, name));
        sender
            .about
            .server_assignor
            .iter()
            .for_each(|name| increase(&mut asked, name));
        self.max_requested(world, &asked)
    }

    /// The configured assignor with the most votes in `asked`. Without any votes, that is the first one.
    pub(super) fn max_requested(
        &mut self,
        world: &CoordinatorInputs,
        asked: &SortedMap<CompactString, usize>,
    ) -> Assignor {
        let settings = self.settings(world);
        let votes = |assignor: &Assignor| -> usize {
            let for_it = asked
                .iter()
                .filter(|(name, _)| Assignor::named(name) == Some(*assignor));
            for_it.map(|(_, count)| count).sum()
        };
        // `max_by_key` returns the last of several maxima, so iterate in reverse.
        let max = settings.assignors.iter().rev().copied().max_by_key(votes);
        max.unwrap_or_else(|| settings.default_assignor())
    }

    /// Topics that the member subscribes to by name or by pattern.
    pub(super) fn wanted_topics(&self, image: &Image, about: &MemberInfo) -> BTreeSet<Uuid> {
        let resolved = about.regex().and_then(|regex| self.resolved.get(regex));
        let matched = resolved.iter().flat_map(|resolved| resolved.topics.iter());
        topic_ids(image, about.topics.iter().chain(matched))
    }
}
