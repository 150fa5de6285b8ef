//! Members of a consumer group that use the classic protocol.
//!
//! JoinGroup carries the member's subscription and current partitions, and returns the member epoch as generation.
//! SyncGroup returns the assigned partitions, and Heartbeat tells the member when to join again. Unlike in a classic
//! group, a member does not wait for others, and there is no leader.

use crate::group::classic::{CONSUMER, FIRST_WITH_REQUIRED_ID};
use crate::group::consumer::member::{Member, rebalance_timeout_ms};
use crate::group::consumer::settings::Migration;
use crate::group::consumer::target::HeartbeatSender;
use crate::group::consumer::{Changes, ConsumerGroup, Downgrade, Note, Timer};
use crate::group::membership::MemberState;
use crate::group::{Client, VisibleTopics, embedded};
use crate::metadata::{CoordinatorInputs, Image};
use compact_str::CompactString;
use ottla_messages::consumer_group_heartbeat_request::TopicPartitions;
use ottla_messages::consumer_group_member_metadata_value::ClassicMemberMetadata;
use ottla_messages::consumer_protocol_subscription::ConsumerProtocolSubscription;
use ottla_messages::heartbeat_request::HeartbeatRequest;
use ottla_messages::join_group_request::JoinGroupRequest;
use ottla_messages::join_group_response::JoinGroupResponse;
use ottla_messages::leave_group_request::MemberIdentity;
use ottla_messages::sync_group_request::SyncGroupRequest;
use ottla_messages::sync_group_response::SyncGroupResponse;
use ottla_types::{ErrorCode, Uuid};
use std::collections::BTreeSet;
use std::sync::Arc;

/// The error of a refused join, and the member id for the response.
pub type JoinRefusal = (CompactString, ErrorCode);

impl ConsumerGroup {
    /// Handles JoinGroup and answers at once. `fresh` becomes the member id if the member has none.
    pub fn join(
        &mut self,
        world: &CoordinatorInputs,
        client: &Client,
        request: &JoinGroupRequest,
        fresh: Uuid,
    ) -> Result<(JoinGroupResponse, Changes), JoinRefusal> {
        let id = if request.member_id.is_empty() {
            fresh.to_string().into()
        } else {
            request.member_id.clone()
        };
        let refused = |error| (CompactString::default(), error);
        self.check_join(world, &id, request).map_err(refused)?;
        let brings_instance = request.group_instance_id.is_some();
        // As in a classic group, a new dynamic member first gets its id and then joins again with it (KIP-394).
        if request.member_id.is_empty() && !brings_instance && client.version >= FIRST_WITH_REQUIRED_ID {
            return Err((id, ErrorCode::MemberIdRequired));
        }
        let (member, replaces) = self.joiner(&id, request).map_err(refused)?;
        self.admit_member(world, client, request, (&member, replaces.as_ref()))
            .map_err(refused)
    }

    /// A classic member may join if the migration policy allows it, the group has room, and it is a consumer that
    /// shares an assignor with all other classic members.
    fn check_join(
        &mut self,
        world: &CoordinatorInputs,
        id: &CompactString,
        request: &JoinGroupRequest,
    ) -> Result<(), ErrorCode> {
        if self.settings(world).migration == Migration::Disabled {
            return Err(ErrorCode::InconsistentGroupProtocol);
        }
        self.refuse_if_full(world, id, request.group_instance_id.as_deref())
            .map_err(|refusal| refusal.error)?;
        let of_all = |name| self.index.protocols.get(name).copied().unwrap_or(0) == self.index.classic;
        let works = request.protocol_type == CONSUMER && request.protocols.iter().any(|known| of_all(&known.name));
        works.then_some(()).ok_or(ErrorCode::InconsistentGroupProtocol)
    }

    /// The joining member as it is known so far, and the static member that it replaces. Any member id is accepted,
    /// because ids that were given out are not stored.
    fn joiner(
        &self,
        id: &CompactString,
        request: &JoinGroupRequest,
    ) -> Result<(Member, Option<CompactString>), ErrorCode> {
        match &request.group_instance_id {
            Some(instance) if request.member_id.is_empty() => Ok(self.newcomer(id, instance)),
            Some(instance) => {
                let member = self.static_member(instance, id).map_err(|refusal| refusal.error)?;
                Ok((member.clone(), None))
            }
            None => {
                let known = self.membership.members.get(id).cloned();
                Ok((known.unwrap_or_else(|| Member::new(id.clone())), None))
            }
        }
    }

    /// Takes the same steps as a heartbeat: stores the subscription, updates the group epoch and the target, and moves
    /// the member towards it.
    fn admit_member(
        &mut self,
        world: &CoordinatorInputs,
        client: &Client,
        request: &JoinGroupRequest,
        (member, replaces): (&Member, Option<&CompactString>),
    ) -> Result<(JoinGroupResponse, Changes), ErrorCode> {
        let first = request.protocols.first().ok_or(ErrorCode::InconsistentGroupProtocol)?;
        let subscription = embedded::subscription(&first.metadata).map_err(|_| ErrorCode::InconsistentGroupProtocol)?;
        let sender = HeartbeatSender {
            member,
            about: &Arc::new(member.about.joined(client, request, &subscription)),
            replaces,
            fault: None,
            visible: &client.visible,
        };
        // If this static member replaces the last member with the consumer protocol, the group becomes a classic one.
        let replaced = request.group_instance_id.as_ref();
        let replaced = replaced.and_then(|instance| self.with_instance(instance)).cloned();
        let replaced = replaced.filter(|replaced| self.downgrades_replacing(world, replaced));

        let mut changes = Changes::default();
        let heard = self
            .update_member(world, &sender, &mut changes)
            .map_err(|refusal| refusal.error)?;
        let bump = heard.subscription_changed();
        let epoch = self.update_epoch(world, &sender, bump, &mut changes.records);
        let goal = match &replaced {
            // A member that gets a rebalance after this request can report its partitions there, so no new target is
            // computed now.
            Some(_) => (self.membership.target_epoch >= epoch).then(|| self.last_goal(&sender)),
            None => Some(self.update_target(world, epoch, &sender, &mut changes)),
        };
        let mut standing = member.standing.clone();
        if let Some(goal) = &goal {
            let owned = owned(&world.image, &subscription);
            let reconciled = self.reconcile(world, &sender, goal, bump, Some(&owned));
            standing = reconciled.map_err(|refusal| refusal.error)?;
            if standing != member.standing {
                changes.records.push(self.current_record(&member.id, Some(&standing)));
            }
        }
        changes.notes.push(Note::Checked(world.image.offset));
        let response = JoinGroupResponse {
            generation_id: standing.epoch,
            protocol_type: Some(CONSUMER.into()),
            protocol_name: Some(first.name.clone()),
            member_id: member.id.clone(),
            ..Default::default()
        };
        if let Some(replaced) = replaced {
            let joining = Member {
                id: member.id.clone(),
                about: sender.about.clone(),
                standing,
            };
            changes.downgrade = Some(Downgrade {
                leaving: BTreeSet::new(),
                joining: Some((joining, replaced.id)),
                rebalance: goal.is_none() || !self.have_all_their_targets(),
            });
        } else {
            self.await_sync(world, client, request, &member.id, &mut changes);
        }
        Ok((response, changes))
    }

    /// The member has joined. A timer removes it if it does not send SyncGroup in time.
    fn await_sync(
        &self,
        world: &CoordinatorInputs,
        client: &Client,
        request: &JoinGroupRequest,
        id: &CompactString,
        changes: &mut Changes,
    ) {
        changes.notes.push(Note::ToJoin(id.clone(), false));
        changes.timers.push((Timer::Join(id.clone()), None));
        changes.set_timer(world, Timer::Session(id.clone()), request.session_timeout_ms);
        let timeout_ms = rebalance_timeout_ms(client, request);
        changes.set_timer(world, Timer::Sync(id.clone()), timeout_ms);
    }

    /// Handles SyncGroup: returns the member's current partitions, encoded as the leader of a classic group would.
    pub fn sync(
        &mut self,
        world: &CoordinatorInputs,
        client: &Client,
        request: &SyncGroupRequest,
    ) -> (Result<SyncGroupResponse, ErrorCode>, Changes) {
        let mut changes = Changes::default();
        let instance = request.group_instance_id.as_deref();
        let member = self.classic_member(&request.member_id, instance, request.generation_id);
        let (member, classic) = match member {
            Ok(member) => member,
            Err(error) => return (Err(error), changes),
        };
        let Some(protocol) = classic.supported_protocols.first() else {
            return (Err(ErrorCode::UnknownServerError), changes);
        };
        let differs =
            |claimed: &Option<CompactString>, known: &str| claimed.as_deref().is_some_and(|claimed| claimed != known);
        if differs(&request.protocol_type, CONSUMER) || differs(&request.protocol_name, &protocol.name) {
            return (Err(ErrorCode::InconsistentGroupProtocol), changes);
        }
        // A member that has to revoke partitions joins again anyway once it has done so.
        if self.membership.target_epoch > member.epoch() && member.standing.state != MemberState::Unrevoked {
            let id = member.id.clone();
            let timeout = member.about.rebalance_timeout_ms;
            self.await_join(world, id, timeout, &mut changes);
            return (Err(ErrorCode::RebalanceInProgress), changes);
        }
        changes.timers.push((Timer::Sync(member.id.clone()), None));
        changes.set_timer(world, Timer::Session(member.id.clone()), classic.session_timeout_ms);
        // This request is not authorized for single topics, so the answer must not reveal whether a topic exists.
        let is_seen = |topic| {
            let topic = world.image.topic_by_id(topic);
            topic.is_some_and(|topic| client.visible.has(&topic.name))
        };
        let held = embedded::of_held(&member.standing.assigned).filter(|(topic, _)| is_seen(*topic));
        let written = embedded::version(&protocol.metadata)
            .and_then(|version| embedded::write_assignment(&world.image, held, version));
        let response = written.map(|assignment| SyncGroupResponse {
            protocol_type: request.protocol_type.clone(),
            protocol_name: request.protocol_name.clone(),
            assignment,
            ..Default::default()
        });
        (response.map_err(|_| ErrorCode::UnknownServerError), changes)
    }

    /// Handles Heartbeat. A classic member moves towards its target only by joining again, so it gets
    /// REBALANCE_IN_PROGRESS whenever it can take a step.
    pub fn classic_heartbeat(
        &mut self,
        world: &CoordinatorInputs,
        request: &HeartbeatRequest,
    ) -> (Result<(), ErrorCode>, Changes) {
        let mut changes = Changes::default();
        let instance = request.group_instance_id.as_deref();
        let (member, classic) = match self.classic_member(&request.member_id, instance, request.generation_id) {
            Ok(member) => member,
            Err(error) => return (Err(error), changes),
        };
        changes.set_timer(world, Timer::Session(member.id.clone()), classic.session_timeout_ms);
        let member = member.clone();
        let target_epoch = self.refresh_target(world, &member, &mut changes);
        // The member must join again if there is a newer target, if it has partitions to revoke, or if those that it
        // waits for have become free.
        let joins = match member.standing.state {
            _ if member.epoch() < target_epoch => true,
            MemberState::Unrevoked => true,
            MemberState::Unreleased => !self.awaits_release(&member),
            MemberState::Stable | MemberState::Unknown => false,
        };
        if !joins {
            return (Ok(()), changes);
        }
        let id = member.id.clone();
        let timeout = member.about.rebalance_timeout_ms;
        self.await_join(world, id, timeout, &mut changes);
        (Err(ErrorCode::RebalanceInProgress), changes)
    }

    /// Updates the group epoch and the target assignment if that is due, and returns the epoch of the target. If all
    /// members use the classic protocol, no other request would do it (KAFKA-21431, KAFKA-21458).
    fn refresh_target(&mut self, world: &CoordinatorInputs, member: &Member, changes: &mut Changes) -> i32 {
        let sender = HeartbeatSender {
            member,
            about: &member.about,
            replaces: None,
            fault: None,
            visible: &VisibleTopics::default(),
        };
        let epoch = self.update_epoch(world, &sender, false, &mut changes.records);
        changes.notes.push(Note::Checked(world.image.offset));
        self.update_target(world, epoch, &sender, changes).epoch
    }

    /// LeaveGroup for members of either protocol, because an administrator can remove any member.
    pub fn remove(
        &mut self,
        world: &CoordinatorInputs,
        members: &[MemberIdentity],
    ) -> (Vec<Result<(), ErrorCode>>, Changes) {
        let known: Vec<Result<CompactString, ErrorCode>> = members.iter().map(|member| self.identify(member)).collect();
        let leaving: Vec<CompactString> = known.iter().flatten().cloned().collect();
        let changes = self.fence_all(world, &leaving);
        (known.into_iter().map(|known| known.map(drop)).collect(), changes)
    }

    /// The id of the member that a LeaveGroup entry means. A static member can be named by its instance id alone.
    fn identify(&self, member: &MemberIdentity) -> Result<CompactString, ErrorCode> {
        let id = &member.member_id;
        let Some(instance) = &member.group_instance_id else {
            let known = self.membership.members.get(id).map(|member| member.id.clone());
            return known.ok_or(ErrorCode::UnknownMemberId);
        };
        let known = self.with_instance(instance).ok_or(ErrorCode::UnknownMemberId)?;
        if id.is_empty() || *id == known.id {
            Ok(known.id.clone())
        } else {
            Err(ErrorCode::FencedInstanceId)
        }
    }

    /// Returns the member after checking its instance id, its generation and that it uses the classic protocol.
    fn classic_member(
        &self,
        id: &str,
        instance: Option<&str>,
        generation: i32,
    ) -> Result<(&Member, &ClassicMemberMetadata), ErrorCode> {
        let member = match instance {
            None => self.membership.members.get(id).ok_or(ErrorCode::UnknownMemberId)?,
            Some(instance) => self.static_member(instance, id).map_err(|refusal| refusal.error)?,
        };
        let classic = member.about.classic.as_ref().ok_or(ErrorCode::UnknownMemberId)?;
        if generation == member.epoch() {
            Ok((member, classic))
        } else {
            Err(ErrorCode::IllegalGeneration)
        }
    }

    /// Starts the timer by which the member must have joined again. Repeated calls do not extend it.
    fn await_join(&self, world: &CoordinatorInputs, id: CompactString, timeout_ms: i32, changes: &mut Changes) {
        if !self.soft.to_join.contains(&id) {
            changes.notes.push(Note::ToJoin(id.clone(), true));
            changes.set_timer(world, Timer::Join(id), timeout_ms);
        }
    }

    /// Whether the member waits for partitions that other members have not revoked yet.
    fn awaits_release(&self, member: &Member) -> bool {
        self.target(&member.id).iter().any(|(topic, partitions)| {
            let held = member.standing.assigned.get(topic);
            let has = |index| held.is_some_and(|held| held.contains_key(index));
            let missing = partitions.iter().filter(|index| !has(index));
            missing
                .into_iter()
                .any(|index| self.index.owner(*topic, *index).is_some())
        })
    }
}

/// Partitions that the member reports as owned. Deleted topics are left out.
fn owned(image: &Image, subscription: &ConsumerProtocolSubscription) -> Vec<TopicPartitions> {
    let owned = subscription.owned_partitions.iter();
    owned
        .filter_map(|owned| {
            Some(TopicPartitions {
                topic_id: image.topic_id(&owned.topic)?,
                partitions: owned.partitions.clone(),
            })
        })
        .collect()
}
