//! ConsumerGroupHeartbeat: a member joins, stays, changes its subscription, reports revoked partitions, or leaves.
//!
//! A member that joins or stays goes through four steps, which `stay` calls in this order:
//! - `update_member` stores what the member reports about itself.
//! - `update_epoch` increases the group epoch if a new assignment is needed.
//! - `update_target` computes that assignment if it is due.
//! - `reconcile` moves the member towards its part of it.
//!
//! The steps only collect records, which are applied afterwards. So each step gets the member's new data as a
//! `HeartbeatSender`, because the group does not have it yet.

use crate::group::Client;
use crate::group::consumer::assignor::Assignor;
use crate::group::consumer::member::{CurrentAssignment, Member, MemberInfo, PartitionEpochs};
use crate::group::consumer::reconcile::ReconcileInput;
use crate::group::consumer::resolve::RegexChange;
use crate::group::consumer::target::{Goal, HeartbeatSender};
use crate::group::consumer::{Changes, ConsumerGroup, Note, Outcome, Timer};
use crate::group::membership::{JOIN, LEAVE, LEAVE_FOR_NOW, MemberState, Refusal, is_blank};
use crate::group::records::Record;
use crate::metadata::CoordinatorInputs;
use compact_str::CompactString;
use ottla_messages::consumer_group_heartbeat_request::{ConsumerGroupHeartbeatRequest, TopicPartitions};
use ottla_messages::consumer_group_heartbeat_response::{
    Assignment, ConsumerGroupHeartbeatResponse, TopicPartitions as Given,
};
use ottla_types::ErrorCode;
use std::sync::Arc;

/// From this version on, clients choose their own member ids (KIP-1082).
const CLIENT_CHOOSES_ID: i16 = 1;

/// How a heartbeat has changed the member's subscription.
pub struct SubscriptionChange {
    /// Whether the list of subscribed topic names has changed.
    pub topics_changed: bool,
    pub regex: RegexChange,
}

impl SubscriptionChange {
    pub fn subscription_changed(&self) -> bool {
        self.topics_changed || self.regex != RegexChange::None
    }
}

impl ConsumerGroup {
    /// For a member that joins, the group may be new. In version 0, the caller has already generated an id for a
    /// member that joins without one. `fault` is the error in the member's pattern, if any.
    pub fn heartbeat(
        &mut self,
        world: &CoordinatorInputs,
        client: &Client,
        request: &ConsumerGroupHeartbeatRequest,
        fault: Option<&str>,
    ) -> Result<Outcome, Refusal> {
        self.check(world, client, request)?;
        match request.member_epoch {
            LEAVE | LEAVE_FOR_NOW => self.leave(world, request),
            _ => self.stay(world, client, request, fault),
        }
    }

    /// Checks that do not depend on the state of the group.
    pub fn check(
        &mut self,
        world: &CoordinatorInputs,
        client: &Client,
        request: &ConsumerGroupHeartbeatRequest,
    ) -> Result<(), Refusal> {
        check(request, client.version, &self.settings(world).assignors)
    }

    /// Handles the heartbeat of a member that joins or stays in the group.
    fn stay(
        &mut self,
        world: &CoordinatorInputs,
        client: &Client,
        request: &ConsumerGroupHeartbeatRequest,
        fault: Option<&str>,
    ) -> Result<Outcome, Refusal> {
        self.refuse_if_full(world, &request.member_id, request.instance_id.as_deref())?;
        let (member, replaces) = self.sender(request)?;
        let sender = HeartbeatSender {
            member: &member,
            about: &member.about.updated(client, request),
            replaces: replaces.as_ref(),
            fault,
            visible: &client.visible,
        };
        let mut changes = Changes::default();
        let heard = self.update_member(world, &sender, &mut changes)?;
        // A pattern whose topics are not known yet increases the epoch later, when it has been matched.
        let bump = heard.topics_changed || heard.regex == RegexChange::Known || self.changes_assignor(world, &sender);
        let epoch = self.update_epoch(world, &sender, bump, &mut changes.records);
        let goal = self.update_target(world, epoch, &sender, &mut changes);
        let owned = request.topic_partitions.as_deref();
        let standing = self.reconcile(world, &sender, &goal, heard.subscription_changed(), owned)?;
        if standing != member.standing {
            changes.records.push(self.current_record(&member.id, Some(&standing)));
            self.watch_revocation(world, &member.id, sender.about, &standing, &mut changes);
        }
        changes.notes.push(Note::Checked(world.image.offset));
        let session = self.settings(world).session_timeout_ms;
        changes.set_timer(world, Timer::Session(member.id.clone()), session);
        Ok(Outcome {
            response: self.answer(world, request, &member, &standing),
            changes,
        })
    }

    /// Stores what the member reports about itself.
    pub(super) fn update_member(
        &mut self,
        world: &CoordinatorInputs,
        sender: &HeartbeatSender<'_>,
        changes: &mut Changes,
    ) -> Result<SubscriptionChange, Refusal> {
        let HeartbeatSender { member, about, .. } = sender;
        if let Some(old) = sender.replaces {
            self.replace(old, member, &mut changes.records);
        }
        if !Arc::ptr_eq(about, &member.about) && **about != member.about {
            changes.records.push(self.member_record(&member.id, Some(about)));
        }
        Ok(SubscriptionChange {
            topics_changed: about.topics != member.about.topics,
            regex: self.change_regex(world, sender, changes)?,
        })
    }

    /// Moves the member as far towards its target as possible, and returns its new epoch and partitions.
    pub(super) fn reconcile(
        &self,
        world: &CoordinatorInputs,
        sender: &HeartbeatSender<'_>,
        goal: &Goal,
        subscription_changed: bool,
        owned: Option<&[TopicPartitions]>,
    ) -> Result<Arc<CurrentAssignment>, Refusal> {
        let HeartbeatSender { member, replaces, .. } = sender;
        if !subscription_changed && member.reached(goal.epoch) {
            return Ok(member.standing.clone());
        }
        // Partitions of the static member that is being replaced are not taken: they pass to this member.
        let own = |owner: &CompactString| *owner == member.id || Some(owner) == *replaces;
        let step = ReconcileInput {
            target_epoch: goal.epoch,
            target: &goal.target,
            topics: &self.wanted_topics(&world.image, sender.about),
            subscription_changed,
            owned,
            taken: &|topic, index| self.index.owner(topic, index).is_some_and(|owner| !own(owner)),
        };
        Ok(Arc::new(step.from(&member.standing)?))
    }

    /// Returns the member before this heartbeat, and the id of the static member that it replaces.
    fn sender(&self, request: &ConsumerGroupHeartbeatRequest) -> Result<(Member, Option<CompactString>), Refusal> {
        let id = &request.member_id;
        let joins = request.member_epoch == JOIN;
        let Some(instance) = &request.instance_id else {
            let member = match self.membership.members.get(id) {
                None if joins => Member::new(id.clone()),
                known => known.cloned().ok_or_else(|| self.unknown_member(id))?,
            };
            check_epoch(&member.standing, request)?;
            return Ok((member, None));
        };
        if !joins {
            let member = self.static_member(instance, id)?;
            check_epoch(&member.standing, request)?;
            return Ok((member.clone(), None));
        }
        if let Some(known) = self.membership.members.get(id) {
            return Ok((returning(known, instance)?, None));
        }
        // The previous member must have left before another one can take its instance id. Classic members are exempt,
        // because a static one stops without telling the coordinator.
        if let Some(known) = self.with_instance(instance)
            && known.epoch() != LEAVE_FOR_NOW
            && !known.is_classic()
        {
            return Err(Refusal::unreleased_instance(id, instance, &known.id));
        }
        Ok(self.newcomer(id, instance))
    }

    /// Returns the member that joins with an instance id and a new member id, and the id of the previous member with
    /// that instance id, which it replaces.
    pub(super) fn newcomer(&self, id: &CompactString, instance: &str) -> (Member, Option<CompactString>) {
        let Some(known) = self.with_instance(instance) else {
            return (Member::new(id.clone()), None);
        };
        let member = Member {
            id: id.clone(),
            ..restarted(known)
        };
        (member, Some(known.id.clone()))
    }

    /// The static member that has this instance id now.
    pub(super) fn with_instance(&self, instance: &str) -> Option<&Member> {
        self.membership.members.get(self.index.instances.get(instance)?)
    }

    /// The static member with this instance id. If it has another member id by now, the caller was replaced and gets
    /// FENCED_INSTANCE_ID.
    pub(super) fn static_member(&self, instance: &str, id: &str) -> Result<&Member, Refusal> {
        let member = self
            .with_instance(instance)
            .ok_or_else(|| Refusal::unknown_instance(instance))?;
        if member.id != id {
            return Err(Refusal::fenced_instance(id, instance, &member.id));
        }
        Ok(member)
    }

    pub(super) fn unknown_member(&self, id: &str) -> Refusal {
        Refusal::unknown_member(&self.id, id)
    }

    /// Refuses a new member if the group has reached `group.consumer.max.size`. A static member that returns is not
    /// new.
    pub(super) fn refuse_if_full(
        &mut self,
        world: &CoordinatorInputs,
        id: &str,
        instance: Option<&str>,
    ) -> Result<(), Refusal> {
        if instance.is_some_and(|instance| self.with_instance(instance).is_some()) {
            return Ok(());
        }
        let max = self.settings(world).max_size;
        self.membership.check_size("consumer", id, max)
    }

    /// The records that move a static member's metadata, target and partitions from its old member id to the new one.
    fn replace(&self, old: &CompactString, new: &Member, records: &mut Vec<Record>) {
        records.extend(self.member_tombstones(old));
        records.push(self.member_record(&new.id, Some(&new.about)));
        records.push(self.target_member_record(&new.id, Some(&self.target(old))));
        records.push(self.current_record(&new.id, Some(&new.standing)));
    }

    /// Returns the group epoch. It increases if the member's subscription or the metadata of the subscribed topics has
    /// changed.
    pub(super) fn update_epoch(
        &mut self,
        world: &CoordinatorInputs,
        sender: &HeartbeatSender<'_>,
        bump: bool,
        records: &mut Vec<Record>,
    ) -> i32 {
        // Most heartbeats end here: neither the subscription nor the cluster's metadata has changed.
        if !bump && self.soft.checked == Some(world.image.offset) {
            return self.membership.epoch;
        }
        let mut hashes = std::mem::take(&mut self.soft.hashes);
        let hash = if sender.about == &sender.member.about {
            hashes.group_hash(&world.image, self.index.topics.keys())
        } else {
            hashes.group_hash(&world.image, self.topics_with(sender).keys())
        };
        self.soft.hashes = hashes;
        let mut epoch = self.membership.epoch;
        if bump || hash != self.membership.metadata_hash {
            epoch = epoch.saturating_add(1);
            records.push(self.epoch_record(epoch, hash));
        }
        if self.has_partition_record {
            records.push(self.partition_tombstone());
        }
        epoch
    }

    /// Starts the rebalance timeout when a member is asked to revoke partitions, and stops it when it has done so.
    fn watch_revocation(
        &self,
        world: &CoordinatorInputs,
        id: &CompactString,
        about: &MemberInfo,
        standing: &CurrentAssignment,
        changes: &mut Changes,
    ) {
        let timer = Timer::Rebalance(id.clone());
        if standing.state == MemberState::Unrevoked {
            changes.notes.push(Note::Revoking(id.clone(), Some(standing.epoch)));
            let due = world.uptime + i64::from(about.rebalance_timeout_ms.max(0));
            changes.timers.push((timer, Some(due)));
        } else if self.soft.revoking_since.contains_key(id) {
            changes.notes.push(Note::Revoking(id.clone(), None));
            changes.timers.push((timer, None));
        }
    }

    /// The response contains the assignment if the request was a full one, or if the assignment has changed.
    fn answer(
        &mut self,
        world: &CoordinatorInputs,
        request: &ConsumerGroupHeartbeatRequest,
        before: &Member,
        now: &CurrentAssignment,
    ) -> ConsumerGroupHeartbeatResponse {
        let is_full = request.rebalance_timeout_ms != -1
            && (request.subscribed_topic_names.is_some() || request.subscribed_topic_regex.is_some())
            && request.topic_partitions.is_some();
        let told = request.member_epoch == JOIN || is_full || before.standing.assigned != now.assigned;
        ConsumerGroupHeartbeatResponse {
            member_id: Some(before.id.clone()),
            member_epoch: now.epoch,
            heartbeat_interval_ms: self.settings(world).heartbeat_interval_ms,
            assignment: told.then(|| assignment(&now.assigned)),
            ..Default::default()
        }
    }
}

/// Returns a known member that joins again with an instance id: it has missed the response to its join, was fenced, or
/// has left temporarily. It keeps its partitions, as a dynamic member does (Kafka's #23542).
fn returning(known: &Member, instance: &str) -> Result<Member, Refusal> {
    let known_instance = known.about.instance_id.as_deref();
    if known_instance != Some(instance) {
        return Err(Refusal::other_instance(&known.id, instance, known_instance));
    }
    Ok(match known.epoch() {
        LEAVE_FOR_NOW => restarted(known),
        _ => known.clone(),
    })
}

/// Returns a static member with its partitions, but with the epoch of a member that has just joined.
fn restarted(known: &Member) -> Member {
    let standing = CurrentAssignment {
        epoch: JOIN,
        previous_epoch: 0,
        ..(*known.standing).clone()
    };
    Member {
        standing: Arc::new(standing),
        ..known.clone()
    }
}

fn assignment(held: &PartitionEpochs) -> Assignment {
    let topics = held.iter().map(|(topic_id, held)| Given {
        topic_id: *topic_id,
        partitions: held.keys().copied().collect(),
    });
    Assignment {
        topic_partitions: topics.collect(),
    }
}

fn check_epoch(standing: &CurrentAssignment, request: &ConsumerGroupHeartbeatRequest) -> Result<(), Refusal> {
    let owned = request.topic_partitions.as_deref();
    standing.check_epoch("consumer", request.member_epoch, |assigned| {
        owned.is_some_and(|owned| is_within(owned, assigned))
    })
}

/// Whether all partitions that the member reports as owned are assigned to it.
fn is_within(owned: &[TopicPartitions], assigned: &PartitionEpochs) -> bool {
    owned.iter().all(|topic| {
        let held = assigned.get(&topic.topic_id);
        held.is_some_and(|held| topic.partitions.iter().all(|index| held.contains_key(index)))
    })
}

/// Validates the fields of a request. The error messages have Kafka's wording.
fn check(request: &ConsumerGroupHeartbeatRequest, version: i16, assignors: &[Assignor]) -> Result<(), Refusal> {
    let invalid = |message: &str| Err(Refusal::new(ErrorCode::InvalidRequest, message));
    let is_given_blank = |text: &Option<CompactString>| text.as_deref().is_some_and(is_blank);
    let needs_id = version >= CLIENT_CHOOSES_ID || request.member_epoch > 0 || request.member_epoch == LEAVE;
    if needs_id && is_blank(&request.member_id) {
        return invalid("MemberId can't be empty.");
    }
    if is_blank(&request.group_id) {
        return invalid("GroupId can't be empty.");
    }
    if is_given_blank(&request.instance_id) {
        return invalid("InstanceId can't be empty.");
    }
    if is_given_blank(&request.rack_id) {
        return invalid("RackId can't be empty.");
    }
    if request.member_epoch == JOIN {
        if request.rebalance_timeout_ms == -1 {
            return invalid("RebalanceTimeoutMs must be provided in first request.");
        }
        if request.topic_partitions.as_ref().is_none_or(|owned| !owned.is_empty()) {
            return invalid("TopicPartitions must be empty when (re-)joining.");
        }
        if request.subscribed_topic_names.is_none() && request.subscribed_topic_regex.is_none() {
            return invalid("Either SubscribedTopicNames or SubscribedTopicRegex must be non-null when (re-)joining.");
        }
    } else if request.member_epoch == LEAVE_FOR_NOW && request.instance_id.is_none() {
        return invalid("InstanceId can't be null.");
    } else if request.member_epoch < LEAVE_FOR_NOW {
        return invalid("MemberEpoch is invalid.");
    }
    match &request.server_assignor {
        Some(name) if !assignors.iter().any(|assignor| assignor.name() == name) => {
            let known: Vec<&str> = assignors.iter().map(|assignor| assignor.name()).collect();
            let message = format!(
                "ServerAssignor {name} is not supported. Supported assignors: {}.",
                known.join(", ")
            );
            Err(Refusal::new(ErrorCode::UnsupportedAssignor, message))
        }
        _ => Ok(()),
    }
}
