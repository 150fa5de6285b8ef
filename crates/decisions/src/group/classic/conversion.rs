//! Conversion of a consumer group to a classic group, and the other way round.

use crate::group::classic::member::{Member, Protocol};
use crate::group::classic::{ClassicGroup, ClassicGroupState, answer_join, answer_sync, session};
use crate::group::consumer;
use crate::group::context::CommandContext;
use bytes::Bytes;
use compact_str::CompactString;
use ottla_types::{ErrorCode, Timestamp};

impl Member {
    /// Returns `None` if the member does not use the classic protocol.
    pub fn downgraded(member: &consumer::member::Member) -> Option<Member> {
        let about = &member.about;
        let classic = about.classic.as_ref()?;
        let protocols = classic.supported_protocols.iter().map(|protocol| Protocol {
            name: protocol.name.clone(),
            metadata: protocol.metadata.clone(),
        });
        Some(Member {
            id: member.id.clone(),
            instance: about.instance_id.clone(),
            client_id: about.client_id.clone(),
            client_host: about.client_host.clone(),
            rebalance_timeout_ms: about.rebalance_timeout_ms,
            session_timeout_ms: classic.session_timeout_ms,
            protocols: protocols.collect(),
            assignment: Bytes::new(),
            joining: None,
            syncing: None,
            is_new: false,
        })
    }
}

impl ClassicGroup {
    pub fn generation(&self) -> i32 {
        self.generation
    }

    /// Makes a stable classic group from the members of a consumer group. `set_assignments` adds the assignments.
    pub fn of_members(id: CompactString, generation: i32, members: Vec<Member>, now: Timestamp) -> ClassicGroup {
        let mut group = ClassicGroup::new(id, Some(now));
        group.state = ClassicGroupState::Stable;
        group.generation = generation;
        group.protocol_type = Some(super::CONSUMER.into());
        members.into_iter().for_each(|member| group.add(member));
        group.protocol = group.select_protocol();
        group.topics = group.compute_topics();
        group
    }

    /// Sets each member's assignment. `assignment` computes it from the member id and the member's metadata for the
    /// selected protocol.
    pub fn set_assignments<E>(
        &mut self,
        assignment: impl Fn(&CompactString, &Bytes) -> Result<Bytes, E>,
    ) -> Result<(), E> {
        let protocol = self.protocol.as_deref().unwrap_or_default();
        for member in self.members.values_mut() {
            member.assignment = assignment(&member.id, &member.metadata(protocol))?;
        }
        Ok(())
    }

    /// Starts the sessions of a group that was just converted to a classic one, and a rebalance if it needs one.
    pub fn go_on(&mut self, context: &mut CommandContext<'_>, rebalance: bool) {
        for member in self.members.values() {
            context.set_timer(session(&self.id, &member.id), member.session_timeout_ms);
        }
        if rebalance {
            self.prepare_rebalance(context);
        }
    }

    /// Members that wait in JoinGroup or SyncGroup are told to join again, because the group changes its protocol.
    pub fn interrupt(&mut self, context: &mut CommandContext<'_>) {
        for member in self.members.values_mut() {
            if member.joining.is_some() || member.syncing.is_some() {
                context.set_timer(session(&self.id, &member.id), member.session_timeout_ms);
            }
            let id = member.id.clone();
            answer_join(context, member, &id, ErrorCode::RebalanceInProgress);
            answer_sync(context, member, ErrorCode::RebalanceInProgress);
        }
    }
}
