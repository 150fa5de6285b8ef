//! StreamsGroupHeartbeat of a member that joins or stays in the group.
//!
//! `plan` goes through these steps, which only collect records:
//! - It stores what the member reports about itself, and the topology if the group has none.
//! - It matches the topology with the cluster's topics.
//! - It increases the group epoch if the members, the topics or the configs of the assignor have changed.
//! - It computes the target assignment if that is due, and moves the member towards its part of it.
//!
//! Timers and soft state change only after the records were accepted, so a refused heartbeat leaves no trace.

use crate::group::Client;
use crate::group::context::CommandContext;
use crate::group::membership::{JOIN, LEAVE_FOR_NOW, MemberState, Refusal, write};
use crate::group::records::Record;
use crate::group::streams::admission::Admitted;
use crate::group::streams::layout::Layout;
use crate::group::streams::reconcile::Goal;
use crate::group::streams::target::{AssignmentInput, Sender};
use crate::group::streams::tasks::{ROLES, list};
use crate::group::streams::topology::Topology;
use crate::group::streams::{
    CachedLayout, Member, Settings, StreamsGroup, StreamsRequest, StreamsStatus, StreamsTimer,
};
use crate::metadata::Image;
use compact_str::ToCompactString;
use ottla_messages::create_topics_request::CreatableTopic;
use ottla_messages::streams_group_heartbeat_response::{Status, StreamsGroupHeartbeatResponse, TaskIds};
use ottla_messages::streams_group_member_metadata_value::StreamsGroupMemberMetadataValue;
use ottla_messages::streams_group_metadata_value::{LastAssignmentConfig, StreamsGroupMetadataValue};
use ottla_types::ErrorCode;
use std::sync::Arc;

/// The result of a heartbeat.
pub struct StreamsHeartbeat {
    pub response: StreamsGroupHeartbeatResponse,
    /// The internal topics that the broker has to create, with the rights of the member.
    pub to_create: Arc<[CreatableTopic]>,
}

/// The changes of a heartbeat, before its records are accepted.
struct Plan {
    records: Vec<Record>,
    /// The member with its new metadata. In the end it also has its new tasks.
    member: Member,
    topology: Arc<Topology>,
    layout: Arc<Layout>,
    statuses: Vec<Status>,
    /// The input for a background task, if the assignment is due and takes long.
    to_assign: Option<AssignmentInput>,
}

impl StreamsGroup {
    /// `records` go into the batch first.
    pub(super) fn stay(
        &mut self,
        context: &mut CommandContext<'_>,
        client: &Client,
        request: &StreamsRequest,
        mut records: Vec<Record>,
    ) -> Result<StreamsHeartbeat, Refusal> {
        let settings = self.settings(context.world);
        let admitted = self.admit(request, &settings)?;
        let before = &admitted.member;
        let session = self.timer(StreamsTimer::Session(before.id.clone()));
        let mut plan = self.plan(context, client, request, &admitted)?;
        records.append(&mut plan.records);
        let written = write(context, records);
        if let (Ok(()), Some(old)) = (written, &admitted.replaces) {
            self.forget_predecessor(context, old);
        }
        // A known member is alive, even if nothing can be written now.
        if written.is_ok() || self.membership.members.contains_key(&before.id) {
            context.set_timer(session, settings.session_timeout_ms);
        }
        written?;
        if self.begins_delay(&settings) {
            self.soft.is_delayed = true;
            context.set_timer(self.timer(StreamsTimer::InitialDelay), settings.initial_delay_ms);
        }
        if let Some(input) = plan.to_assign.take() {
            self.assign_in_background(context, input);
        }
        if plan.member.standing != before.standing {
            self.watch_revocation(context, &plan.member);
        }
        if request.fields.shutdown_application {
            self.soft.shutdown_by.get_or_insert_with(|| before.id.clone());
        }
        if !request.task_offsets.is_empty() {
            let known = self.soft.task_offsets.entry(before.id.clone()).or_default();
            known.update(&request.task_offsets);
        }
        Ok(self.answer(context, request, &admitted, plan))
    }

    fn plan(
        &mut self,
        context: &CommandContext<'_>,
        client: &Client,
        request: &StreamsRequest,
        admitted: &Admitted,
    ) -> Result<Plan, Refusal> {
        let before = &admitted.member;
        let settings = self.settings(context.world);
        let member = Member {
            about: Arc::new(request.updated(client, &before.about)),
            ..before.clone()
        };
        let mut records = self.succession_records(admitted);
        if member.about != before.about {
            records.push(self.member_record(&member.id, Some(&member.about)));
        }
        let has_changed = needs_rebalance(&before.about, &member.about);
        let topology = self.agree_on_topology(request, &mut records)?;
        let (metadata_hash, layout) = self.layout(&topology, &context.world.image)?;
        check_owned(request, &layout)?;
        let mut metadata = StreamsGroupMetadataValue {
            metadata_hash,
            validated_topology_epoch: if layout.is_ready() { topology.epoch } else { -1 },
            last_assignment_configs: Some(assignment_configs(&settings)),
            ..self.metadata.clone()
        };
        let mut epoch = self.membership.epoch;
        if has_changed || metadata != self.metadata {
            epoch = epoch.saturating_add(1);
            metadata.epoch = epoch;
            records.push(self.epoch_record(Some(metadata)));
        }
        let mut plan = Plan {
            records,
            statuses: Vec::from_iter(stale_topology(&member, &topology)),
            member,
            topology,
            layout,
            to_assign: None,
        };
        let goal = self.update_target(context, epoch, &settings, (request, admitted), &mut plan);
        plan.member.standing = self.reconcile(&plan.member, &goal, request)?;
        if plan.member.standing != before.standing {
            plan.records
                .push(self.current_record(&before.id, Some(&plan.member.standing)));
        }
        Ok(plan)
    }

    /// Returns the group's topology, which the first member sets. Later ones must have the same topology, or an older
    /// epoch.
    fn agree_on_topology(&self, request: &StreamsRequest, records: &mut Vec<Record>) -> Result<Arc<Topology>, Refusal> {
        match (&self.topology, &request.topology) {
            (Some(known), Some((brought, _))) if brought.epoch > known.epoch => Err(Refusal::new(
                ErrorCode::InvalidRequest,
                "Topology updates are not supported yet.",
            )),
            (Some(known), Some((brought, _))) if brought.epoch == known.epoch && brought != known => {
                let message = format!(
                    "The topology sent by the member differs from the group's topology with the same epoch {}. Make \
                     sure all members of the group run the same topology.",
                    known.epoch
                );
                Err(Refusal::new(ErrorCode::StreamsInvalidTopologyEpoch, message))
            }
            (Some(known), _) => Ok(known.clone()),
            (None, Some((brought, value))) => {
                records.push(self.topology_record(Some(value.clone())));
                Ok(brought.clone())
            }
            // The record was lost. A member that joins again brings the topology.
            (None, None) => Err(ErrorCode::FencedMemberEpoch.into()),
        }
    }

    /// Returns the hash of the topology's topics, and its layout. Most heartbeats find both in the cache.
    fn layout(&mut self, topology: &Topology, image: &Image) -> Result<(i64, Arc<Layout>), Refusal> {
        let cached = self.soft.layout.take();
        let metadata_hash = match &cached {
            Some(cached) if cached.checked == image.offset => cached.metadata_hash,
            _ => self.soft.hashes.group_hash(image, topology.required.iter()),
        };
        let layout = match cached {
            Some(cached) if cached.metadata_hash == metadata_hash => cached.layout,
            _ => Layout::of(topology, image).map(Arc::new),
        };
        // A topology that is not stored yet may still be refused.
        self.soft.layout = self.topology.is_some().then(|| CachedLayout {
            checked: image.offset,
            metadata_hash,
            layout: layout.clone(),
        });
        Ok((metadata_hash, layout?))
    }

    /// The layout that belongs to the group epoch, if a heartbeat has computed it since the topology was stored or
    /// loaded.
    pub(super) fn known_layout(&self) -> Option<&Arc<Layout>> {
        let cached = self.soft.layout.as_ref();
        let cached = cached.filter(|cached| cached.metadata_hash == self.membership.metadata_hash)?;
        cached.layout.as_ref().ok()
    }

    /// Whether this heartbeat starts the initial rebalance delay. The delay lets the threads of an application join
    /// before any of them begins to restore state that it would have to give up again.
    fn begins_delay(&self, settings: &Settings) -> bool {
        self.is_empty() && !self.soft.is_delayed && settings.initial_delay_ms > 0
    }

    /// Returns the member's target. If a new assignment is due, it is computed for all members.
    fn update_target(
        &self,
        context: &CommandContext<'_>,
        epoch: i32,
        settings: &Settings,
        (request, admitted): (&StreamsRequest, &Admitted),
        plan: &mut Plan,
    ) -> Goal {
        let stored_id = admitted.stored_id();
        let last = Goal {
            epoch: self.membership.target_epoch,
            target: self.target(stored_id),
        };
        let delayed =
            |why| StreamsStatus::AssignmentDelayed.with(format!("Assignment delayed due to the configured {why}."));
        if self.soft.is_delayed || self.begins_delay(settings) {
            plan.statuses.push(delayed("initial rebalance delay"));
        } else if last.epoch >= epoch || self.soft.is_assigning {
            return last;
        } else if !(self.membership).is_assignment_due(epoch, context.now(), settings.assignment_interval_ms) {
            plan.statuses.push(delayed("assignment interval"));
        } else {
            let sender = Sender {
                member: &plan.member,
                stored_id,
                task_offsets: &request.task_offsets,
            };
            let input = self.assignment_input(epoch, &plan.layout, settings, Some(sender));
            if !input.takes_long() {
                let targets = input.assign();
                plan.records.extend(self.target_records(&targets, context.now()));
                let target = targets.of(&plan.member.id);
                return Goal { epoch, target };
            }
            plan.to_assign = Some(input);
        }
        last
    }

    /// Starts the rebalance timeout when a member is asked to revoke tasks, and stops it when it has done so.
    pub(super) fn watch_revocation(&self, context: &mut CommandContext<'_>, member: &Member) {
        let timer = self.timer(StreamsTimer::Rebalance(member.id.clone()));
        if member.standing.state == MemberState::Unrevoked && member.epoch() != LEAVE_FOR_NOW {
            context.set_timer(timer, member.about.rebalance_timeout_ms);
        } else {
            context.stop_timer(timer);
        }
    }

    /// The response has the member's tasks if it needs them. It always has all statuses.
    fn answer(
        &mut self,
        context: &CommandContext<'_>,
        request: &StreamsRequest,
        admitted: &Admitted,
        mut plan: Plan,
    ) -> StreamsHeartbeat {
        let (before, member) = (&admitted.member, &plan.member);
        let settings = self.settings(context.world);
        let assigned = &member.standing.assigned;
        let has_news = request.fields.member_epoch == JOIN || *assigned != before.standing.assigned;
        // A member that has missed a response reports its tasks again, and must learn of its new ones (KAFKA-21255).
        let is_told = has_news || request.owned_lists().is_some();
        let [active_tasks, standby_tasks, warmup_tasks] = ROLES.map(|role| {
            let entry = |subtopology_id, partitions| TaskIds {
                subtopology_id,
                partitions,
            };
            is_told.then(|| list(assigned.keys(), role, entry))
        });
        let endpoint = &member.about.user_endpoint;
        if *endpoint != before.about.user_endpoint || (endpoint.is_some() && has_news) {
            self.soft.endpoint_epoch = self.soft.endpoint_epoch.wrapping_add(1);
        }
        let knows_endpoints = request.fields.endpoint_information_epoch == self.soft.endpoint_epoch;
        plan.statuses.extend(plan.layout.obstacle.clone());
        plan.statuses.extend(self.soft.shutdown_by.as_ref().map(|member| {
            StreamsStatus::ShutdownApplication.with(format!(
                "Streams group member {member} encountered a fatal error and requested a shutdown for the entire application."
            ))
        }));
        plan.statuses
            .extend(missing_tags(member, &settings).filter(|_| request.is_of_4_4));
        let response = StreamsGroupHeartbeatResponse {
            member_id: member.id.clone(),
            member_epoch: member.epoch(),
            heartbeat_interval_ms: settings.heartbeat_interval_ms,
            task_offset_interval_ms: if request.is_of_4_4 {
                settings.task_offset_interval_ms
            } else {
                0
            },
            acceptable_recovery_lag: settings.acceptable_recovery_lag,
            status: Some(plan.statuses),
            active_tasks,
            standby_tasks,
            warmup_tasks,
            endpoint_information_epoch: self.soft.endpoint_epoch,
            partitions_by_user_endpoint: (!knows_endpoints)
                .then(|| self.endpoints(&plan.topology, &context.world.image, member, admitted.stored_id())),
            ..Default::default()
        };
        let to_create = plan.layout.missing.clone();
        StreamsHeartbeat { response, to_create }
    }
}

/// A static member may change what the assignment does not depend on, such as its address.
fn needs_rebalance(before: &StreamsGroupMemberMetadataValue, now: &StreamsGroupMemberMetadataValue) -> bool {
    if now.instance_id.is_none() {
        return before != now;
    }
    (
        before.topology_epoch,
        &before.rack_id,
        &before.client_tags,
        &before.process_id,
    ) != (now.topology_epoch, &now.rack_id, &now.client_tags, &now.process_id)
}

fn assignment_configs(settings: &Settings) -> Vec<LastAssignmentConfig> {
    let configs = [
        ("num.standby.replicas", settings.standby_replicas.to_compact_string()),
        ("rack.aware.assignment.tags", settings.rack_tags.join(",").into()),
    ];
    let set = configs.into_iter().filter(|(_, value)| !value.is_empty());
    set.map(|(key, value)| LastAssignmentConfig { key: key.into(), value })
        .collect()
}

fn missing_tags(member: &Member, settings: &Settings) -> Option<Status> {
    let tags = &member.about.client_tags;
    let is_missing = |name: &&str| tags.binary_search_by_key(name, |tag| &tag.key).is_err();
    let missing = Vec::from_iter(settings.rack_tags.iter().map(String::as_str).filter(is_missing));
    (!missing.is_empty()).then(|| {
        StreamsStatus::MissingClientTags.with(format!(
            "Missing required client tags for rack-aware standby assignment: [{}]. Configure them via \
             'client.tag.<tagKey>' in your Streams config.",
            missing.join(", ")
        ))
    })
}

fn stale_topology(member: &Member, topology: &Topology) -> Option<Status> {
    let own = member.about.topology_epoch;
    let known = topology.epoch;
    let detail = || format!("The member's topology epoch {own} is behind the group's topology epoch {known}.");
    (own < known).then(|| StreamsStatus::StaleTopology.with(detail()))
}

/// Refuses a member that claims a task which does not exist. That is known only while the topology is ready.
fn check_owned(request: &StreamsRequest, layout: &Layout) -> Result<(), Refusal> {
    let invalid = |message| Err(Refusal::new(ErrorCode::InvalidRequest, message));
    let owned = request.owned_lists().filter(|_| layout.is_ready());
    for (_, entry) in owned.into_iter().flatten() {
        let id = &entry.subtopology_id;
        let Some(count) = layout.tasks.get(id.as_str()).map(|range| range.count) else {
            return invalid(format!("Subtopology {id} does not exist in the topology."));
        };
        if let Some(task) = entry.partitions.iter().find(|task| !(0..count).contains(*task)) {
            return invalid(format!(
                "Task {task} for subtopology {id} is invalid. Number of tasks for this subtopology: {count}"
            ));
        }
    }
    Ok(())
}
