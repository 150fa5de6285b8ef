//! JoinGroup: decides who becomes a member, and which joins start a rebalance.

use crate::group::classic::member::{Member, PendingJoin, Protocol, protocols_of};
use crate::group::classic::{
    ClassicGroup, ClassicGroupState, MAX_MEMBERS, answer_join, answer_sync, max_members, session,
};
use crate::group::context::CommandContext;
use crate::group::rebalances::Reason;
use crate::group::{Client, Event, Reply};
use crate::machine::Ticket;
use compact_str::{CompactString, format_compact};
use ottla_messages::join_group_request::JoinGroupRequest;
use ottla_messages::join_group_response::{JoinGroupResponse, JoinGroupResponseMember};
use ottla_types::{ErrorCode, Uuid};

/// Session timeout of a new member until its first JoinGroup response, as in Kafka. It cannot send heartbeats before
/// that.
const NEW_MEMBER_TIMEOUT_MS: i32 = 5 * 60 * 1000;

/// From this version on, a new member first gets its member id and then joins again with it (KIP-394).
pub const FIRST_WITH_REQUIRED_ID: i16 = 4;
/// From this version on, the leader can be told to skip the assignment and keep the current one (KIP-814).
const FIRST_WITH_SKIPPED_ASSIGNMENT: i16 = 9;

/// A join that the group has accepted, with the fields of the request that it keeps.
struct Joining {
    waiting: PendingJoin,
    protocols: Vec<Protocol>,
    rebalance_timeout_ms: i32,
    session_timeout_ms: i32,
}

impl ClassicGroup {
    /// Handles JoinGroup. An error is answered at once; otherwise the response usually waits until the join phase ends.
    /// `fresh` is the random part of a new member id.
    pub fn join(
        &mut self,
        context: &mut CommandContext<'_>,
        requester: (Ticket, &Client),
        request: JoinGroupRequest,
        fresh: Uuid,
    ) {
        let (ticket, client) = requester;
        if let Err((id, error)) = self.try_join(context, requester, &request, fresh) {
            context.reply(ticket, Reply::Join(refusal(client.version, &id, error)));
        }
    }

    /// An error is returned with the member id that the response must contain.
    fn try_join(
        &mut self,
        context: &mut CommandContext<'_>,
        (ticket, client): (Ticket, &Client),
        request: &JoinGroupRequest,
        fresh: Uuid,
    ) -> Result<(), (CompactString, ErrorCode)> {
        let id = &request.member_id;
        if !self.has_room_for(context, id) {
            self.remove(context, id);
            // The other members may have been waiting only for this one (KAFKA-21362).
            self.complete_if_all_joined(context);
            return Err((CompactString::default(), ErrorCode::GroupMaxSizeReached));
        }
        if !self.can_work_with(request) {
            return Err((id.clone(), ErrorCode::InconsistentGroupProtocol));
        }
        let joining = Joining {
            waiting: PendingJoin {
                ticket,
                version: client.version,
            },
            protocols: protocols_of(&request.protocols),
            // Version 0 of JoinGroup has no rebalance timeout, so the session timeout is used.
            rebalance_timeout_ms: match client.version {
                0 => request.session_timeout_ms,
                _ => request.rebalance_timeout_ms,
            },
            session_timeout_ms: request.session_timeout_ms,
        };
        if id.is_empty() {
            return self.join_without_id(context, client, request, joining, fresh);
        }
        // The client returns with the member id that it was given.
        if self.pending.contains(id) {
            // Only members without an instance id get a member id first and then join with it.
            if request.group_instance_id.is_some() {
                return Err((CompactString::default(), ErrorCode::UnknownServerError));
            }
            self.add_member(context, client, request, joining, id.clone());
            return Ok(());
        }
        let checked = self.check_member(id, request.group_instance_id.as_deref());
        checked.map_err(|error| (id.clone(), error))?;
        self.join_again(context, id, joining)
    }

    /// During a rebalance only the members that have rejoined count, so that a group that exceeds `group.max.size` can
    /// shrink.
    fn has_room_for(&self, context: &CommandContext<'_>, id: &str) -> bool {
        let member = self.members.get(id);
        let max = max_members(context);
        if member.is_none() && self.members.len() + self.pending.len() >= MAX_MEMBERS && !self.pending.contains(id) {
            return false;
        }
        match self.state {
            ClassicGroupState::Empty => true,
            ClassicGroupState::PreparingRebalance => {
                let waits = member.is_some_and(|member| member.joining.is_some());
                waits || self.members.len() < max || self.awaiting_join() < max
            }
            ClassicGroupState::CompletingRebalance | ClassicGroupState::Stable => {
                member.is_some() || self.members.len() < max
            }
        }
    }

    /// Whether the client has the group's protocol type and supports a protocol that all members support. An empty
    /// group takes any.
    fn can_work_with(&self, request: &JoinGroupRequest) -> bool {
        match self.state {
            ClassicGroupState::Empty => !request.protocol_type.is_empty() && !request.protocols.is_empty(),
            _ => {
                self.protocol_type.as_ref() == Some(&request.protocol_type)
                    && request.protocols.iter().any(|protocol| self.is_common(&protocol.name))
            }
        }
    }

    /// Handles a join without a member id: a new member, or a static member that has restarted (KIP-345).
    fn join_without_id(
        &mut self,
        context: &mut CommandContext<'_>,
        client: &Client,
        request: &JoinGroupRequest,
        joining: Joining,
        fresh: Uuid,
    ) -> Result<(), (CompactString, ErrorCode)> {
        let id = new_id(request.group_instance_id.as_ref().unwrap_or(&client.id), fresh);
        if let Some(instance) = &request.group_instance_id {
            match self.instances.get(instance).cloned() {
                Some(before) => self.replace(context, instance, &before, &id, joining),
                None => self.add_member(context, client, request, joining, id),
            }
            return Ok(());
        }
        // The client becomes a member only when it returns with this id. So a client that times out and retries does
        // not add another member each time.
        if client.version >= FIRST_WITH_REQUIRED_ID {
            self.pending.insert(id.clone());
            context.set_timer(session(&self.id, &id), request.session_timeout_ms);
            return Err((id, ErrorCode::MemberIdRequired));
        }
        self.add_member(context, client, request, joining, id);
        Ok(())
    }

    /// Adds a new member, which always needs a rebalance.
    fn add_member(
        &mut self,
        context: &mut CommandContext<'_>,
        client: &Client,
        request: &JoinGroupRequest,
        joining: Joining,
        id: CompactString,
    ) {
        if let Some(initial) = &mut self.initial {
            initial.has_new_member = true;
        }
        if self.members.is_empty() {
            self.protocol_type = Some(request.protocol_type.clone());
        }
        context.set_timer(session(&self.id, &id), NEW_MEMBER_TIMEOUT_MS);
        self.add(Member {
            id: id.clone(),
            instance: request.group_instance_id.clone(),
            client_id: client.id.clone(),
            client_host: client.host.clone(),
            rebalance_timeout_ms: joining.rebalance_timeout_ms,
            session_timeout_ms: joining.session_timeout_ms,
            protocols: joining.protocols,
            assignment: bytes::Bytes::new(),
            joining: Some(joining.waiting),
            syncing: None,
            is_new: true,
        });
        self.note_cause(context, Reason::Joined, &id);
        self.rebalance_or_complete(context);
    }

    /// Handles the join of a known member. If nothing has changed, it gets the current generation again without a
    /// rebalance.
    fn join_again(
        &mut self,
        context: &mut CommandContext<'_>,
        id: &CompactString,
        joining: Joining,
    ) -> Result<(), (CompactString, ErrorCode)> {
        let same = self
            .members
            .get(id)
            .is_some_and(|member| member.protocols == joining.protocols);
        let informed = match self.state {
            ClassicGroupState::Empty => return Err((id.clone(), ErrorCode::UnknownMemberId)),
            ClassicGroupState::PreparingRebalance => false,
            // The member may have missed the response to its first join.
            ClassicGroupState::CompletingRebalance => same,
            // A leader joins again to request a rebalance, for example because it has found new partitions.
            ClassicGroupState::Stable => same && !self.is_leader(id),
        };
        if informed {
            let leads = self.state == ClassicGroupState::CompletingRebalance && self.is_leader(id);
            let response = self.joined(joining.waiting.version, id, leads);
            context.reply(joining.waiting.ticket, Reply::Join(response));
        } else {
            if self.state != ClassicGroupState::PreparingRebalance {
                let reason = self.reason_to_rejoin(&context.world.image, id, &joining.protocols);
                self.note_cause(context, reason, id);
            }
            self.update(context, id, joining);
            self.rebalance_or_complete(context);
        }
        Ok(())
    }

    /// A known member joins again with new metadata. If an older join of the same member is still waiting, it gets an
    /// error.
    fn update(&mut self, context: &mut CommandContext<'_>, id: &CompactString, joining: Joining) {
        let Some(mut member) = self.members.remove(id) else {
            return;
        };
        self.count_support(&member, false);
        answer_join(context, &mut member, id, ErrorCode::RebalanceInProgress);
        member.protocols = joining.protocols;
        member.rebalance_timeout_ms = joining.rebalance_timeout_ms;
        member.session_timeout_ms = joining.session_timeout_ms;
        member.joining = Some(joining.waiting);
        self.count_support(&member, true);
        self.members.insert(id.clone(), member);
    }

    /// A static member rejoins without its member id. It gets a new one, and a client that still uses the old id is
    /// fenced.
    fn replace(
        &mut self,
        context: &mut CommandContext<'_>,
        instance: &CompactString,
        before: &CompactString,
        id: &CompactString,
        joining: Joining,
    ) {
        let Some(mut member) = self.members.remove(before) else {
            return;
        };
        answer_join(context, &mut member, before, ErrorCode::FencedInstanceId);
        answer_sync(context, &mut member, ErrorCode::FencedInstanceId);
        context.stop_timer(session(&self.id, before));
        context.set_timer(session(&self.id, id), member.session_timeout_ms);
        // The new member id inherits the old one's assignment, and its role if it was the leader.
        let leader_before = self.leader.clone();
        if self.is_leader(before) {
            self.leader = Some(id.clone());
        }
        member.id = id.clone();
        member.is_new = false;
        self.members.insert(id.clone(), member);
        self.instances.insert(instance.clone(), id.clone());
        if self.unsynced.remove(before) {
            self.unsynced.insert(id.clone());
        }
        let waiting = joining.waiting;
        self.update(context, id, joining);
        if !self.is_settled() {
            self.note_cause(context, Reason::Replaced, id);
        }
        match self.state {
            // If the protocol that the group selected is still the best one, no rebalance is needed.
            ClassicGroupState::Stable => {
                let holds = self.select_protocol() == self.protocol;
                if holds && context.record_all([self.record()]).is_ok() {
                    let event = Event::Replaced(self.id.clone(), self.member_summary(id));
                    context.decision.events.push(event);
                    self.replaced(context, id, waiting, leader_before)
                } else {
                    self.note_cause(context, Reason::Replaced, id);
                    self.rebalance_or_complete(context)
                }
            }
            // The leader may be assigning partitions to the old id.
            ClassicGroupState::CompletingRebalance => self.prepare_rebalance(context),
            ClassicGroupState::PreparingRebalance | ClassicGroupState::Empty => self.complete_if_all_joined(context),
        }
    }

    /// Answers a static member that has taken over its predecessor's assignment without a rebalance.
    fn replaced(
        &mut self,
        context: &mut CommandContext<'_>,
        id: &CompactString,
        waiting: PendingJoin,
        leader_before: Option<CompactString>,
    ) {
        let skips = waiting.version >= FIRST_WITH_SKIPPED_ASSIGNMENT;
        let leads = skips && self.is_leader(id);
        let mut response = self.joined(waiting.version, id, leads);
        response.skip_assignment = leads;
        if !skips {
            // A client that does not know `skip_assignment` would compute a new assignment if it found itself to be
            // the leader. So it gets the old leader id.
            response.leader = leader_before.unwrap_or_default();
        }
        if let Some(member) = self.members.get_mut(id) {
            member.joining = None;
        }
        context.reply(waiting.ticket, Reply::Join(response));
    }

    /// The JoinGroup response for a member of the current generation. The leader's response also lists all members.
    pub(super) fn joined(&self, version: i16, id: &CompactString, leads: bool) -> JoinGroupResponse {
        let protocol = self.protocol.as_deref().unwrap_or_default();
        let member = |member: &Member| JoinGroupResponseMember {
            member_id: member.id.clone(),
            group_instance_id: member.instance.clone(),
            metadata: member.metadata(protocol),
        };
        let members = self.members().filter(|_| leads).map(member);
        JoinGroupResponse {
            generation_id: self.generation,
            protocol_type: self.protocol_type.clone(),
            protocol_name: present(version, self.protocol.clone()),
            leader: self.leader.clone().unwrap_or_default(),
            member_id: id.clone(),
            members: members.collect(),
            ..Default::default()
        }
    }
}

/// A member id as Kafka makes it: the client id or instance id, a dash, and a UUID in its usual hexadecimal form.
fn new_id(prefix: &str, fresh: Uuid) -> CompactString {
    let bits = u128::from_be_bytes(fresh.0);
    let a = bits >> 96;
    let b = (bits >> 80) & 0xffff;
    let c = (bits >> 64) & 0xffff;
    let d = (bits >> 48) & 0xffff;
    let e = bits & 0xffff_ffff_ffff;
    format_compact!("{prefix}-{a:08x}-{b:04x}-{c:04x}-{d:04x}-{e:012x}")
}

/// Before version 7, the protocol name could not be null.
fn present(version: i16, protocol: Option<CompactString>) -> Option<CompactString> {
    match version {
        ..=6 => Some(protocol.unwrap_or_default()),
        _ => protocol,
    }
}

/// A JoinGroup response with an error. `id` is the member id that it tells the client.
pub(super) fn refusal(version: i16, id: &str, error: ErrorCode) -> JoinGroupResponse {
    JoinGroupResponse {
        error_code: error.code(),
        member_id: id.into(),
        protocol_name: present(version, None),
        ..Default::default()
    }
}

/// Response to a join that is refused before it reaches a group.
pub fn refused(client: &Client, id: &str, error: ErrorCode) -> JoinGroupResponse {
    refusal(client.version, id, error)
}
