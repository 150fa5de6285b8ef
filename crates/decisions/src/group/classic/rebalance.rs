//! Rebalances: members either join the next generation or are removed.

use crate::group::classic::{ClassicGroup, ClassicGroupState, InitialDelay, answer_sync, session};
use crate::group::context::CommandContext;
use crate::group::rebalances::Reason;
use crate::group::{Reply, Timer};
use compact_str::CompactString;
use ottla_types::ErrorCode;

/// Minimum time for static members to return, so that a rebalance timeout of zero does not make the timer fire
/// continuously.
const MIN_TIMEOUT_MS: i32 = 100;

impl ClassicGroup {
    /// Called after the members have changed. Starts a rebalance, or ends the join phase of the current one if no
    /// member is missing any more.
    pub(super) fn rebalance_or_complete(&mut self, context: &mut CommandContext<'_>) {
        match self.state {
            ClassicGroupState::PreparingRebalance => self.complete_if_all_joined(context),
            _ => self.prepare_rebalance(context),
        }
    }

    /// Starts the join phase of a rebalance, and the timer that ends it.
    pub(super) fn prepare_rebalance(&mut self, context: &mut CommandContext<'_>) {
        // The generation that was being completed is given up.
        if self.state == ClassicGroupState::CompletingRebalance {
            self.cancel_syncs(context);
        }
        self.unsynced.clear();
        context.stop_timer(Timer::Sync(self.id.clone()));
        let was_empty = self.state == ClassicGroupState::Empty;
        self.enter(context, ClassicGroupState::PreparingRebalance);
        if was_empty {
            let delay_ms = context.int("group.initial.rebalance.delay.ms");
            self.initial = Some(InitialDelay {
                delay_ms,
                remaining_ms: self.rebalance_timeout_ms().saturating_sub(delay_ms).max(0),
                has_new_member: false,
            });
            context.set_timer(Timer::Join(self.id.clone()), delay_ms);
        } else if self.have_all_joined() {
            self.complete_join(context);
        } else {
            context.set_timer(Timer::Join(self.id.clone()), self.rebalance_timeout_ms());
        }
    }

    /// Members that wait for an assignment must join again. All members keep their previous one, because cooperative
    /// consumers still read those partitions, and an upgrade of the group must know that (KAFKA-21645).
    fn cancel_syncs(&mut self, context: &mut CommandContext<'_>) {
        for member in self.members.values_mut() {
            if member.syncing.is_some() {
                context.set_timer(session(&self.id, &member.id), member.session_timeout_ms);
                answer_sync(context, member, ErrorCode::RebalanceInProgress);
            }
        }
    }

    /// The first rebalance of an empty group does not end early: more members may arrive during the initial delay.
    pub(super) fn complete_if_all_joined(&mut self, context: &mut CommandContext<'_>) {
        if self.state == ClassicGroupState::PreparingRebalance && self.initial.is_none() && self.have_all_joined() {
            self.complete_join(context);
        }
    }

    /// Handles `Timer::Join`. Extends the initial delay if members are still arriving, and otherwise ends the join
    /// phase.
    pub fn joining_ended(&mut self, context: &mut CommandContext<'_>) {
        if self.state != ClassicGroupState::PreparingRebalance {
            return;
        }
        match self.initial {
            Some(initial) if initial.has_new_member && initial.remaining_ms != 0 => {
                let delay_ms = context
                    .int("group.initial.rebalance.delay.ms")
                    .min(initial.remaining_ms);
                self.initial = Some(InitialDelay {
                    delay_ms,
                    remaining_ms: initial.remaining_ms.saturating_sub(initial.delay_ms).max(0),
                    has_new_member: false,
                });
                context.set_timer(Timer::Join(self.id.clone()), delay_ms);
            }
            _ => self.complete_join(context),
        }
    }

    /// Ends the join phase: removes dynamic members that have not joined, begins the next generation, and answers the
    /// waiting JoinGroup requests. Static members stay until their sessions time out.
    fn complete_join(&mut self, context: &mut CommandContext<'_>) {
        context.stop_timer(Timer::Join(self.id.clone()));
        let absent = self.members.values().filter(|member| member.joining.is_none());
        let left_behind: Vec<CompactString> = absent
            .filter(|member| member.instance.is_none())
            .map(|member| member.id.clone())
            .collect();
        for id in &left_behind {
            self.note_cause(context, Reason::RebalanceTimeout, id);
            self.remove(context, id);
        }
        if !self.members.is_empty() && !self.elect_leader() {
            // No member has rejoined, and all that remain are static. Their session timeouts decide when they are
            // removed; until then the group waits for them.
            let timeout_ms = self.rebalance_timeout_ms().max(MIN_TIMEOUT_MS);
            context.set_timer(Timer::Join(self.id.clone()), timeout_ms);
            return;
        }
        self.initial = None;
        self.unsynced.clear();
        // The generation may wrap around, because it is only compared for equality.
        self.generation = self.generation.checked_add(1).unwrap_or(1);
        self.protocol = self.select_protocol();
        self.topics = self.compute_topics();
        // A generation with members is written later, together with the leader's assignment.
        if self.members.is_empty() {
            self.enter(context, ClassicGroupState::Empty);
            context.record(self.record());
        } else {
            self.enter(context, ClassicGroupState::CompletingRebalance);
            self.answer_joins(context);
            context.set_timer(Timer::Sync(self.id.clone()), self.rebalance_timeout_ms());
        }
    }

    /// If the leader has not rejoined, a member that has becomes the leader; `false` if no member has rejoined.
    fn elect_leader(&mut self) -> bool {
        let joined = |id: &CompactString| self.members.get(id).is_some_and(|member| member.joining.is_some());
        if self.leader.as_ref().is_some_and(joined) {
            return true;
        }
        let next = self.members.values().find(|member| member.joining.is_some());
        match next.map(|member| member.id.clone()) {
            Some(id) => {
                self.leader = Some(id);
                true
            }
            None => false,
        }
    }

    /// Sends the new generation to all members that wait for it. Every member starts a new session and must now send
    /// SyncGroup.
    fn answer_joins(&mut self, context: &mut CommandContext<'_>) {
        let ids: Vec<CompactString> = self.members.keys().cloned().collect();
        for id in ids {
            let waiting = self.members.get(&id).and_then(|member| member.joining);
            if let Some(waiting) = waiting {
                let response = self.joined(waiting.version, &id, self.is_leader(&id));
                context.reply(waiting.ticket, Reply::Join(response));
            }
            if let Some(member) = self.members.get_mut(&id) {
                member.joining = None;
                member.is_new = false;
                context.set_timer(session(&self.id, &id), member.session_timeout_ms);
            }
            self.unsynced.insert(id);
        }
    }

    /// The session of a member has timed out, or a client did not return with the member id that it was given.
    pub fn session_ended(&mut self, context: &mut CommandContext<'_>, id: &str) {
        if self.pending.contains(id) {
            self.remove(context, id);
            if self.state == ClassicGroupState::PreparingRebalance && self.have_all_joined() {
                self.complete_join(context);
            }
            return;
        }
        // A member whose request is held back by the coordinator cannot be expected to send heartbeats.
        if self.members.get(id).is_none_or(|member| member.is_waiting()) {
            return;
        }
        self.note_cause(context, Reason::SessionTimeout, id);
        self.remove(context, id);
        match self.state {
            ClassicGroupState::Stable | ClassicGroupState::CompletingRebalance => self.prepare_rebalance(context),
            ClassicGroupState::PreparingRebalance if self.have_all_joined() => self.complete_join(context),
            ClassicGroupState::PreparingRebalance | ClassicGroupState::Empty => {}
        }
    }

    /// Removes members that have joined but have not sent SyncGroup in time, because the other members wait for them.
    /// The others then rebalance without them.
    pub fn syncing_ended(&mut self, context: &mut CommandContext<'_>) {
        let under_way = matches!(
            self.state,
            ClassicGroupState::CompletingRebalance | ClassicGroupState::Stable
        );
        if !under_way || self.unsynced.is_empty() {
            return;
        }
        let silent = std::mem::take(&mut self.unsynced);
        for id in silent.iter() {
            self.note_cause(context, Reason::RebalanceTimeout, id);
            self.remove(context, id);
        }
        self.prepare_rebalance(context);
    }
}
