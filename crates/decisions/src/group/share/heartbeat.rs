//! ShareGroupHeartbeat: members join, stay and leave, and learn their assignments.

use crate::group::context::CommandContext;
use crate::group::groups::Group;
use crate::group::membership::{JOIN, LEAVE, RETRY_MS, Refusal, write};
use crate::group::records::Record;
use crate::group::share::assignor::{Subscriptions, assign};
use crate::group::share::partitions::initialization_deadline;
use crate::group::share::{Member, PartitionSet, ShareGroup, SharePartitions, not_found};
use crate::group::size::MAX_TEXT_LENGTH;
use crate::group::sorted::SortedMap;
use crate::group::{Client, Groups, Timer};
use crate::metadata::Image;
use crate::share::{ShareError, ShareSettings};
use compact_str::{CompactString, format_compact};
use ottla_messages::share_group_heartbeat_request::ShareGroupHeartbeatRequest as Request;
use ottla_messages::share_group_heartbeat_response::{Assignment, ShareGroupHeartbeatResponse, TopicPartitions};
use ottla_messages::share_group_member_metadata_value::ShareGroupMemberMetadataValue;
use ottla_messages::share_group_metadata_value::ShareGroupMetadataValue;
use ottla_messages::share_group_target_assignment_metadata_value::ShareGroupTargetAssignmentMetadataValue;
use ottla_types::ErrorCode;
use std::collections::BTreeSet;

/// Maximum number of topics in the subscriptions of all members together. Each change of the group walks through them.
const MAX_SUBSCRIBED: usize = 200_000;
/// How often the states of a group with members are checked.
const CHECK_INTERVAL_MS: i64 = 300_000;

/// The result of a heartbeat.
pub struct ShareHeartbeat {
    pub response: ShareGroupHeartbeatResponse,
    /// The partitions whose states the broker has to create now, unless they exist.
    pub to_initialize: SharePartitions,
}

/// The changes of a heartbeat that concern the whole group.
#[derive(Default)]
struct Revision {
    records: Vec<Record>,
    /// The new target epoch and the target of the member that sent the heartbeat, if they were computed.
    target: Option<(i32, PartitionSet)>,
    to_initialize: SharePartitions,
}

impl Groups {
    pub(in crate::group) fn share_heartbeat(
        &mut self,
        context: &mut CommandContext<'_>,
        client: &Client,
        request: &Request,
    ) -> Result<ShareHeartbeat, ShareError> {
        check(request)?;
        let id = &request.group_id;
        match (self.share(id)?, request.member_epoch) {
            (Some(group), LEAVE) => group.leave(context, &request.member_id),
            (Some(group), _) => group.heartbeat(context, client, request),
            (None, JOIN) => {
                let mut group = ShareGroup::new(id.clone());
                let outcome = group.heartbeat(context, client, request)?;
                self.groups.insert(id.clone(), Group::Share(Box::new(group)));
                Ok(outcome)
            }
            (None, LEAVE) => Err(not_found(id)),
            (None, _) => Err(ShareError::new(
                ErrorCode::GroupIdNotFound,
                format_compact!("Share group {id} not found."),
            )),
        }
    }

    /// Removes a member whose session has ended.
    pub(in crate::group) fn share_session_ended(
        &mut self,
        context: &mut CommandContext<'_>,
        id: &CompactString,
        member: &CompactString,
    ) {
        if let Ok(Some(group)) = self.share(id)
            && group.membership.members.contains_key(member)
            && group.leave(context, member).is_err()
        {
            context.set_timer(Timer::ShareSession(id.clone(), member.clone()), RETRY_MS);
        }
    }
}

fn check(request: &Request) -> Result<(), ShareError> {
    let is_blank = |text: &str| text.trim().is_empty();
    let topics = request.subscribed_topic_names.as_ref().map_or(0, Vec::len);
    let fault = [
        (is_blank(&request.member_id), "MemberId can't be empty."),
        (is_blank(&request.group_id), "GroupId can't be empty."),
        (
            request.rack_id.as_deref().is_some_and(is_blank),
            "RackId can't be empty.",
        ),
        (
            request.member_epoch == JOIN && topics == 0,
            "SubscribedTopicNames must be set in first request.",
        ),
        (request.member_epoch < LEAVE, "MemberEpoch is invalid."),
        (topics > MAX_SUBSCRIBED, "SubscribedTopicNames is too long."),
    ];
    match fault.into_iter().find(|(applies, _)| *applies) {
        Some((_, message)) => Err(ShareError::new(ErrorCode::InvalidRequest, message)),
        None if request.group_id.len() > MAX_TEXT_LENGTH => Err(ErrorCode::InvalidGroupId.into()),
        None => Ok(()),
    }
}

impl ShareGroup {
    /// Starts the sessions of all members, after the group was loaded.
    pub(in crate::group) fn resume(&self, context: &mut CommandContext<'_>) {
        let settings = ShareSettings::of(&self.id, &context.world.image, &context.world.config);
        for member in self.membership.members.keys() {
            context.set_timer(self.session(member), settings.session_timeout_ms);
        }
    }

    fn session(&self, member: &CompactString) -> Timer {
        Timer::ShareSession(self.id.clone(), member.clone())
    }

    fn heartbeat(
        &mut self,
        context: &mut CommandContext<'_>,
        client: &Client,
        request: &Request,
    ) -> Result<ShareHeartbeat, ShareError> {
        let id = &request.member_id;
        let settings = ShareSettings::of(&self.id, &context.world.image, &context.world.config);
        let before = self.admit(context, request)?;
        // The member is alive, even if nothing can be written now.
        if self.membership.members.contains_key(id) {
            context.set_timer(self.session(id), settings.session_timeout_ms);
        }
        let mut member = updated(&before, client, request);
        self.check_subscription(&before, &member)?;
        let mut records = Vec::from_iter((member != before).then(|| self.member_record(id, Some(&member))));
        let mut revision = Revision::default();
        if member != before || self.settled_at != Some(context.world.image.offset) {
            revision = self.revise(context, id, &member, &settings);
        }
        records.append(&mut revision.records);
        let (epoch, target) = match &revision.target {
            Some((epoch, target)) => (*epoch, Some(target)),
            None => (self.membership.target_epoch, self.membership.targets.get(id)),
        };
        if member.epoch != epoch {
            (member.previous_epoch, member.epoch) = (member.epoch, epoch);
            member.assigned = target.cloned().unwrap_or_default();
        }
        // The target assignment may be older than the subscription.
        let topics = &member.metadata.subscribed_topic_names;
        let name = |topic_id| context.world.image.topic_by_id(topic_id).map(|topic| &topic.name);
        member
            .assigned
            .retain(|topic_id, _| name(*topic_id).is_some_and(|name| topics.binary_search(name).is_ok()));
        let has_news = member.assigned != before.assigned;
        if has_news || member.epoch != before.epoch {
            records.push(self.current_record(id, Some(&member)));
        }
        write(context, records)?;
        if !revision.to_initialize.partitions.is_empty() {
            self.initializing_until = initialization_deadline(context);
            self.next_check = self.initializing_until;
        } else if context.world.uptime >= self.next_check {
            // A former coordinator may have deleted a state too late, or a power failure may have lost it.
            self.next_check = context.world.uptime + CHECK_INTERVAL_MS;
            revision.to_initialize = SharePartitions {
                epoch: self.membership.epoch,
                partitions: self.partitions.initialized.clone(),
                added: PartitionSet::new(),
            };
        }
        context.set_timer(self.session(id), settings.session_timeout_ms);
        let wants_assignment = request.member_epoch == JOIN || request.subscribed_topic_names.is_some();
        Ok(ShareHeartbeat {
            response: ShareGroupHeartbeatResponse {
                member_id: Some(id.clone()),
                member_epoch: member.epoch,
                heartbeat_interval_ms: settings.heartbeat_interval_ms,
                assignment: (has_news || wants_assignment).then(|| assignment(&member.assigned)),
                ..Default::default()
            },
            to_initialize: revision.to_initialize,
        })
    }

    /// The member that sends this heartbeat, or a new one.
    fn admit(&self, context: &CommandContext<'_>, request: &Request) -> Result<Member, ShareError> {
        let epoch = request.member_epoch;
        let max = usize::try_from(context.int("group.share.max.size")).unwrap_or(0);
        self.membership.check_size("share", &request.member_id, max)?;
        let fenced = |text: CompactString| {
            let message = format_compact!(
                "The share group member has {text}. The member must abandon all its partitions and rejoin."
            );
            Err(ShareError::new(ErrorCode::FencedMemberEpoch, message))
        };
        match self.membership.members.get(&request.member_id) {
            None if epoch == JOIN => Ok(Member {
                previous_epoch: -1,
                metadata: ShareGroupMemberMetadataValue {
                    rack_id: None,
                    ..Default::default()
                },
                ..Member::default()
            }),
            None => Err(self.unknown(&request.member_id)),
            Some(member) if [JOIN, member.epoch, member.previous_epoch].contains(&epoch) => Ok(member.clone()),
            Some(Member { epoch: known, .. }) if epoch > *known => fenced(format_compact!(
                "a greater member epoch ({epoch}) than the one known by the group coordinator ({known})"
            )),
            Some(member) => fenced(format_compact!(
                "a smaller member epoch ({epoch}) than the one known by the group coordinator ({}), and it does not match \
                 the previous member epoch ({})",
                member.epoch,
                member.previous_epoch
            )),
        }
    }

    /// Refuses a subscription that grows beyond the limit of the group.
    fn check_subscription(&self, before: &Member, after: &Member) -> Result<(), ShareError> {
        let count = |member: &Member| member.metadata.subscribed_topic_names.len();
        let added = count(after).saturating_sub(count(before));
        if added > 0 && self.membership.members.values().map(count).sum::<usize>() + added > MAX_SUBSCRIBED {
            let message = format_compact!("The members of a share group may name at most {MAX_SUBSCRIBED} topics.");
            return Err(ShareError::new(ErrorCode::InvalidRequest, message));
        }
        Ok(())
    }

    fn unknown(&self, member: &str) -> ShareError {
        Refusal::unknown_member(&self.id, member).into()
    }

    /// Looks at all subscriptions and their topics: raises the group epoch if they have changed, computes the target
    /// assignment if it is due, and finds the partitions that need a state.
    fn revise(
        &mut self,
        context: &CommandContext<'_>,
        id: &CompactString,
        member: &Member,
        settings: &ShareSettings,
    ) -> Revision {
        let image = &context.world.image;
        let mut members = subscriptions(&self.membership.members);
        let subscribed = &member.metadata.subscribed_topic_names[..];
        let is_new_subscription = members.insert(id, subscribed) != Some(subscribed);
        let topics: BTreeSet<&CompactString> = members.values().copied().flatten().collect();
        let metadata_hash = self.hashes.group_hash(image, topics.iter().copied());
        let mut revision = Revision::default();
        let mut epoch = self.membership.epoch;
        let has_unassigned =
            self.membership.target_epoch >= self.membership.epoch && self.has_unassigned(&topics, image);
        if is_new_subscription || has_unassigned || metadata_hash != self.membership.metadata_hash {
            epoch = epoch.saturating_add(1);
            revision
                .records
                .push(self.epoch_record(Some(ShareGroupMetadataValue { epoch, metadata_hash })));
        }
        if self
            .membership
            .is_assignment_due(epoch, context.now(), settings.assignment_interval_ms)
        {
            let mut targets = assign(&members, &self.partitions.initialized, image);
            let changed = targets
                .iter()
                .filter(|(id, target)| self.membership.targets.get(*id) != Some(target));
            revision
                .records
                .extend(changed.map(|(id, target)| self.target_record(id, Some(target))));
            revision
                .records
                .push(self.target_epoch_record(Some(ShareGroupTargetAssignmentMetadataValue {
                    assignment_epoch: epoch,
                    assignment_timestamp: context.now(),
                })));
            revision.target = Some((epoch, targets.remove(id).unwrap_or_default()));
        }
        let partitions = self.without_state(context, &topics);
        if !partitions.is_empty() {
            let mut changed = self.partitions.clone();
            changed.begin_initializing(&partitions);
            revision
                .records
                .push(self.partitions_record(Some(changed.value(image))));
        }
        let added = self.added_among(&partitions);
        revision.to_initialize = SharePartitions {
            epoch,
            partitions,
            added,
        };
        let is_settled = revision.records.is_empty()
            && epoch <= self.membership.target_epoch
            && self.partitions.initializing.is_empty();
        self.settled_at = is_settled.then_some(image.offset);
        revision
    }

    /// Whether a subscribed partition has got its state since the target assignment was computed.
    fn has_unassigned(&self, topics: &BTreeSet<&CompactString>, image: &Image) -> bool {
        let mut assigned = PartitionSet::new();
        for (topic_id, partitions) in self.membership.targets.values().flatten() {
            assigned.entry(*topic_id).or_default().extend(partitions);
        }
        let mut topic_ids = topics.iter().filter_map(|name| image.topic_id(name));
        topic_ids.any(|topic_id| self.partitions.initialized.get(&topic_id) != assigned.get(&topic_id))
    }

    /// The subscribed partitions that have no state, and for which none is being created at the moment.
    fn without_state(&self, context: &CommandContext<'_>, topics: &BTreeSet<&CompactString>) -> PartitionSet {
        let is_waiting = context.world.uptime < self.initializing_until;
        let mut missing = PartitionSet::new();
        for topic in topics.iter().filter_map(|name| context.world.image.topic(name)) {
            let initializing = self.partitions.initializing.get(&topic.id).filter(|_| is_waiting);
            let known = [self.partitions.initialized.get(&topic.id), initializing];
            for index in topic.partitions().iter().map(|partition| partition.index) {
                if !known.iter().flatten().any(|known| known.contains(&index)) {
                    missing.entry(topic.id).or_default().insert(index);
                }
            }
        }
        missing
    }

    fn leave(&mut self, context: &mut CommandContext<'_>, id: &CompactString) -> Result<ShareHeartbeat, ShareError> {
        let mut members = subscriptions(&self.membership.members);
        members.remove(id).ok_or_else(|| self.unknown(id))?;
        let topics: BTreeSet<&CompactString> = members.values().copied().flatten().collect();
        let epoch = self.membership.epoch.saturating_add(1);
        let value = ShareGroupMetadataValue {
            epoch,
            metadata_hash: self.hashes.group_hash(&context.world.image, topics.into_iter()),
        };
        let mut records = vec![
            self.current_record(id, None),
            self.target_record(id, None),
            self.member_record(id, None),
            self.epoch_record(Some(value)),
        ];
        if members.is_empty() {
            // Without a timestamp, the next member does not wait for the assignment interval (KAFKA-20442).
            records.push(self.target_epoch_record(Some(ShareGroupTargetAssignmentMetadataValue {
                assignment_epoch: epoch,
                assignment_timestamp: 0,
            })));
        }
        write(context, records)?;
        context.stop_timer(self.session(id));
        Ok(ShareHeartbeat {
            response: ShareGroupHeartbeatResponse {
                member_id: Some(id.clone()),
                member_epoch: LEAVE,
                ..Default::default()
            },
            to_initialize: SharePartitions::default(),
        })
    }
}

fn subscriptions(members: &SortedMap<CompactString, Member>) -> Subscriptions<'_> {
    let members = members.iter();
    members
        .map(|(id, member)| (id, &member.metadata.subscribed_topic_names[..]))
        .collect()
}

/// The member with what this heartbeat says about it. Fields that are null have not changed.
fn updated(before: &Member, client: &Client, request: &Request) -> Member {
    let mut member = before.clone();
    let metadata = &mut member.metadata;
    (metadata.client_id, metadata.client_host) = (client.id.clone(), client.host.clone());
    metadata.rack_id = request.rack_id.clone().or(metadata.rack_id.take());
    if let Some(topics) = &request.subscribed_topic_names {
        metadata.subscribed_topic_names = BTreeSet::from_iter(topics).into_iter().cloned().collect();
    }
    member
}

fn assignment(assigned: &PartitionSet) -> Assignment {
    let topics = assigned.iter().map(|(topic_id, partitions)| TopicPartitions {
        topic_id: *topic_id,
        partitions: partitions.iter().copied().collect(),
    });
    Assignment {
        topic_partitions: topics.collect(),
    }
}
