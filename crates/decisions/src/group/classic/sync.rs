//! SyncGroup distributes the leader's assignment, and Heartbeat keeps members in the group.

use crate::group::classic::{ClassicGroup, ClassicGroupState, answer_sync, session};
use crate::group::context::CommandContext;
use crate::group::rebalances::Reason;
use crate::group::{Reply, Timer};
use crate::machine::Ticket;
use bytes::Bytes;
use compact_str::CompactString;
use ottla_messages::heartbeat_request::HeartbeatRequest;
use ottla_messages::sync_group_request::SyncGroupRequest;
use ottla_messages::sync_group_response::SyncGroupResponse;
use ottla_types::ErrorCode;
use std::collections::HashMap;

impl ClassicGroup {
    /// Handles SyncGroup. The member gets its assignment at once if the group is stable, and otherwise when the leader
    /// has sent it. If this returns an error, the caller must reply with it.
    pub fn sync(
        &mut self,
        context: &mut CommandContext<'_>,
        ticket: Ticket,
        request: &SyncGroupRequest,
    ) -> Result<(), ErrorCode> {
        let id = &request.member_id;
        self.check_member(id, request.group_instance_id.as_deref())?;
        if request.generation_id != self.generation {
            return Err(ErrorCode::IllegalGeneration);
        }
        let differs =
            |claimed: &Option<CompactString>, known: &Option<CompactString>| claimed.is_some() && claimed != known;
        if differs(&request.protocol_type, &self.protocol_type) || differs(&request.protocol_name, &self.protocol) {
            return Err(ErrorCode::InconsistentGroupProtocol);
        }
        match self.state {
            ClassicGroupState::Empty => return Err(ErrorCode::UnknownMemberId),
            ClassicGroupState::PreparingRebalance => return Err(ErrorCode::RebalanceInProgress),
            ClassicGroupState::CompletingRebalance | ClassicGroupState::Stable => {}
        }
        self.unsynced.remove(id);
        if self.unsynced.is_empty() {
            context.stop_timer(Timer::Sync(self.id.clone()));
        }
        let Some(member) = self.members.get_mut(id) else {
            return Err(ErrorCode::UnknownMemberId);
        };
        // The member has sent the request again, so the first one is ended with an error.
        answer_sync(context, member, ErrorCode::RebalanceInProgress);
        member.syncing = Some(ticket);
        if self.state == ClassicGroupState::Stable {
            self.answer_sync_of(context, id);
        } else if self.is_leader(id) {
            self.assign(context, request);
        }
        Ok(())
    }

    /// Takes the leader's assignment. The group is stable as soon as its record is written.
    fn assign(&mut self, context: &mut CommandContext<'_>, request: &SyncGroupRequest) {
        let given = request.assignments.iter();
        let given: HashMap<&CompactString, &Bytes> = given.map(|given| (&given.member_id, &given.assignment)).collect();
        let mut previous = Vec::with_capacity(self.members.len());
        for (id, member) in self.members.iter_mut() {
            // A member that the leader has left out gets an empty assignment.
            let assignment = given.get(id).map(|bytes| Bytes::copy_from_slice(bytes));
            previous.push(std::mem::replace(
                &mut member.assignment,
                assignment.unwrap_or_default(),
            ));
        }
        if context.record_all([self.record()]).is_err() {
            for (member, assignment) in self.members.values_mut().zip(previous) {
                member.assignment = assignment;
            }
            return self.refuse_assignment(context);
        }
        self.enter(context, ClassicGroupState::Stable);
        self.partitions = Some(self.count_partitions(&context.world.image));
        let waiting = self.members.values().filter(|member| member.syncing.is_some());
        let waiting: Vec<CompactString> = waiting.map(|member| member.id.clone()).collect();
        for id in waiting {
            self.answer_sync_of(context, &id);
            // The session timer may have expired without effect while the member waited.
            if let Some(member) = self.members.get(&id) {
                context.set_timer(session(&self.id, &id), member.session_timeout_ms);
            }
        }
    }

    /// The assignment is too large for a record. Members get an error and rebalance, as after any failed write.
    fn refuse_assignment(&mut self, context: &mut CommandContext<'_>) {
        for member in self.members.values_mut() {
            answer_sync(context, member, ErrorCode::UnknownServerError);
            context.set_timer(session(&self.id, &member.id), member.session_timeout_ms);
        }
        self.note_cause(
            context,
            Reason::AssignmentTooLarge,
            self.leader.as_deref().unwrap_or_default(),
        );
        self.prepare_rebalance(context);
    }

    /// Sends the member its assignment, if it waits for it.
    fn answer_sync_of(&mut self, context: &mut CommandContext<'_>, id: &str) {
        let Some(member) = self.members.get_mut(id) else {
            return;
        };
        if let Some(ticket) = member.syncing.take() {
            let response = SyncGroupResponse {
                protocol_type: self.protocol_type.clone(),
                protocol_name: self.protocol.clone(),
                assignment: member.assignment.clone(),
                ..Default::default()
            };
            context.reply(ticket, Reply::Sync(response));
        }
    }

    /// Renews the member's session. REBALANCE_IN_PROGRESS is how the member learns that it must join again.
    pub fn heartbeat(&mut self, context: &mut CommandContext<'_>, request: &HeartbeatRequest) -> Result<(), ErrorCode> {
        self.check_member(&request.member_id, request.group_instance_id.as_deref())?;
        if request.generation_id != self.generation {
            return Err(ErrorCode::IllegalGeneration);
        }
        self.keep_alive(context, &request.member_id);
        match self.state {
            ClassicGroupState::Empty => Err(ErrorCode::UnknownMemberId),
            ClassicGroupState::PreparingRebalance => Err(ErrorCode::RebalanceInProgress),
            ClassicGroupState::CompletingRebalance | ClassicGroupState::Stable => Ok(()),
        }
    }

    fn keep_alive(&self, context: &mut CommandContext<'_>, id: &str) {
        if let Some(member) = self.members.get(id) {
            context.set_timer(session(&self.id, id), member.session_timeout_ms);
        }
    }

    /// Checks whether this member may commit offsets. A commit also renews the member's session.
    pub fn check_commit(
        &self,
        context: &mut CommandContext<'_>,
        member: &str,
        instance: Option<&str>,
        generation: i32,
    ) -> Result<(), ErrorCode> {
        // A client that is no member, such as an admin tool, may commit only while the group is empty.
        if generation < 0 && self.is_empty() {
            return Ok(());
        }
        if generation < 0 && member.is_empty() && instance.is_none() {
            return Err(ErrorCode::UnknownMemberId);
        }
        self.check_member(member, instance)?;
        if generation != self.generation {
            return Err(ErrorCode::IllegalGeneration);
        }
        // Members may commit during the join phase, to save their progress before they give up partitions. After it,
        // they must wait for their new assignment.
        match self.state {
            ClassicGroupState::CompletingRebalance => Err(ErrorCode::RebalanceInProgress),
            ClassicGroupState::Stable | ClassicGroupState::PreparingRebalance | ClassicGroupState::Empty => {
                self.keep_alive(context, member);
                Ok(())
            }
        }
    }

    /// Like `check_commit`, for offsets in a transaction. Producers before KIP-447 do not send a member id, so their
    /// commits are accepted.
    pub fn check_transactional_commit(
        &self,
        member: &str,
        instance: Option<&str>,
        generation: i32,
    ) -> Result<(), ErrorCode> {
        let says_nothing = member.is_empty() && instance.is_none();
        if generation < 0 && (self.is_empty() || says_nothing) {
            return Ok(());
        }
        self.check_member(member, instance)?;
        if generation == self.generation {
            Ok(())
        } else {
            Err(ErrorCode::IllegalGeneration)
        }
    }
}
