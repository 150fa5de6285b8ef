//! All groups of one partition of `__consumer_offsets`. Passes commands, records and timers to the right group.
//!
//! A classic group changes while a command is processed, and its record only stores the result. So that record is
//! applied only when the log is loaded. Offsets change, and groups end, when their records are applied.

use crate::group::classic::{ClassicGroup, leave, refused_join};
use crate::group::consumer::ConsumerGroup;
use crate::group::consumer_dispatch::set_timers;
use crate::group::context::CommandContext;
use crate::group::offsets::{Committers, Deletion, Offsets};
use crate::group::rebalances::{Rebalances, Trigger};
use crate::group::records::Record;
use crate::group::share::ShareGroup;
use crate::group::size::MAX_TEXT_LENGTH;
use crate::group::streams::{StreamsGroup, StreamsTimer};
use crate::group::{Client, Command, Event, Reply, consumer};
use crate::machine::{Decision, Machine, Ticket};
use crate::metadata::CoordinatorInputs;
use compact_str::CompactString;
use ottla_messages::heartbeat_request::HeartbeatRequest;
use ottla_messages::heartbeat_response::HeartbeatResponse;
use ottla_messages::join_group_request::JoinGroupRequest;
use ottla_messages::leave_group_request::LeaveGroupRequest;
use ottla_messages::sync_group_request::SyncGroupRequest;
use ottla_messages::sync_group_response::SyncGroupResponse;
use ottla_types::{ErrorCode, ProducerId, Uuid};
use std::collections::BTreeMap;

/// A group with its protocol.
pub enum Group {
    /// A group that uses JoinGroup and SyncGroup, or one that only stores offsets.
    Classic(Box<ClassicGroup>),
    /// A consumer group of KIP-848.
    Consumer(Box<ConsumerGroup>),
    /// A share group of KIP-932. It has no offsets here.
    Share(Box<ShareGroup>),
    /// A streams group of KIP-1071.
    Streams(Box<StreamsGroup>),
}

impl Group {
    /// Whether the group has no members. It may still have offsets.
    pub fn is_empty(&self) -> bool {
        match self {
            Group::Classic(group) => group.is_empty(),
            Group::Consumer(group) => group.is_empty(),
            Group::Share(group) => group.is_empty(),
            Group::Streams(group) => group.is_empty(),
        }
    }
}

/// Timers of the group coordinator. A single string is a group id; `Session` has the group id and the member id.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Timer {
    /// Session timeout of a member of a classic group, or of a client that has not returned with its member id.
    Session(CompactString, CompactString),
    /// The time for the members of a classic group to join is over.
    Join(CompactString),
    /// The time for the members of a classic group to send SyncGroup is over.
    Sync(CompactString),
    /// A timer of a consumer group.
    Consumer(CompactString, consumer::Timer),
    /// Session timeout of a member of a share group.
    ShareSession(CompactString, CompactString),
    /// A timer of a streams group.
    Streams(CompactString, StreamsTimer),
    /// Checks whether the rebalance of a group of any kind is complete, or takes long.
    Rebalance(CompactString),
    /// Looks for expired offsets, starting with this group.
    Expiry(CompactString),
    /// Continues to remove offsets of deleted topics, starting with this group.
    TopicsDeleted(Deletion, CompactString),
}

/// The state machine of the group coordinator, for one partition of `__consumer_offsets`. A group id belongs to
/// only one type of group.
#[derive(Default)]
pub struct Groups {
    pub(in crate::group) groups: BTreeMap<CompactString, Group>,
    /// The committed offsets of all groups. They are kept apart from the groups, so they survive a change of protocol.
    pub(in crate::group) offsets: Offsets,
    pub(in crate::group) rebalances: Rebalances,
    pub(in crate::group) committers: Committers,
    /// `false` while the log is being loaded, `true` afterwards.
    pub(in crate::group) live: bool,
}

impl Groups {
    pub fn new() -> Groups {
        Groups::default()
    }

    pub(in crate::group) fn classic(&self, id: &str) -> Option<&ClassicGroup> {
        match self.groups.get(id) {
            Some(Group::Classic(group)) => Some(group),
            Some(Group::Consumer(_) | Group::Share(_) | Group::Streams(_)) | None => None,
        }
    }

    pub(in crate::group) fn classic_mut(&mut self, id: &str) -> Option<&mut ClassicGroup> {
        match self.groups.get_mut(id) {
            Some(Group::Classic(group)) => Some(group),
            Some(Group::Consumer(_) | Group::Share(_) | Group::Streams(_)) | None => None,
        }
    }

    /// `None` means that the handler replies by itself, possibly with a later command, or that no client waits.
    fn handle(&mut self, context: &mut CommandContext<'_>, ticket: Ticket, command: Command) -> Option<Reply> {
        let now = context.world.uptime;
        match command {
            Command::Join(client, request, fresh) => {
                self.join(context, (ticket, &client), request, fresh);
                None
            }
            Command::Sync(client, request) => {
                self.sync(context, ticket, &client, &request);
                None
            }
            Command::Leave(client, request) => {
                self.leave(context, ticket, &client, request);
                None
            }
            Command::Heartbeat(_, request) => {
                let error = self.heartbeat(context, &request).err().unwrap_or(ErrorCode::None);
                Some(Reply::Heartbeat(HeartbeatResponse {
                    error_code: error.code(),
                    ..Default::default()
                }))
            }
            Command::Commit(client, request) => Some(Reply::Commit(self.commit(context, &client, &request))),
            Command::CommitFromOutside(client, request) => Some(Reply::CommitFromOutside(
                self.commit_from_outside(context, &client, &request),
            )),
            Command::CommitInTransaction(request) => Some(Reply::Commit(self.commit_in_transaction(context, &request))),
            Command::FetchOffsets(request, stability) => {
                Some(Reply::FetchOffsets(self.fetch(context, request, stability)))
            }
            Command::DeleteOffsets(request) => Some(Reply::DeleteOffsets(self.delete_offsets(context, request))),
            Command::TopicsDeleted(topics) => {
                let deletion = Deletion::Of(topics, context.now());
                self.topics_deleted(context, &deletion, "");
                Some(Reply::Done)
            }
            Command::Describe(client, group) => Some(Reply::Describe(self.describe(&client, group))),
            Command::Rebalances(group) => Some(Reply::Rebalances(self.describe_rebalances(now, &group))),
            Command::Delete(group) => Some(Reply::Delete(self.delete(context, group))),
            Command::List(states, types) => Some(Reply::List(self.list(&states, &types))),
            Command::DescribeConsumer(group) => Some(Reply::DescribeConsumer(self.describe_consumer(context, group))),
            Command::ShareHeartbeat(client, request) => {
                Some(Reply::ShareHeartbeat(self.share_heartbeat(context, &client, &request)))
            }
            Command::DescribeShare(group) => Some(Reply::DescribeShare(self.describe_share(context, &group))),
            Command::SharePartitions(group, change) => Some(Reply::SharePartitions(
                self.change_share_partitions(context, &group, change),
            )),
            Command::StreamsHeartbeat(client, request) => Some(Reply::StreamsHeartbeat(
                self.streams_heartbeat(context, &client, &request),
            )),
            Command::DescribeStreams(group) => Some(Reply::DescribeStreams(self.describe_streams(&group))),
            Command::StreamsAssigned(group, targets) => {
                self.streams_assigned(context, &group, targets);
                None
            }
            Command::Matched(group, matching) => {
                self.matched(context, group, matching);
                None
            }
            Command::Assigned(group, epoch, targets) => {
                self.assigned(context, group, epoch, targets);
                None
            }
            Command::ConsumerHeartbeat(client, request, fault) => {
                let response = self.consumer_heartbeat(context, &client, &request, fault.as_deref());
                Some(Reply::ConsumerHeartbeat(response))
            }
        }
    }

    /// Handles JoinGroup: validates the request, creates the group if necessary, and lets it answer now or later.
    fn join(
        &mut self,
        context: &mut CommandContext<'_>,
        requester: (Ticket, &Client),
        request: JoinGroupRequest,
        fresh: Uuid,
    ) {
        let (ticket, client) = requester;
        let refuse = |error| Reply::Join(refused_join(client, &request.member_id, error));
        let session = request.session_timeout_ms;
        let sessions = context.int("group.min.session.timeout.ms")..=context.int("group.max.session.timeout.ms");
        if request.group_id.is_empty() || request.group_id.len() > MAX_TEXT_LENGTH {
            return context.reply(ticket, refuse(ErrorCode::InvalidGroupId));
        }
        if texts(client, &request).any(|text| text.len() > MAX_TEXT_LENGTH) {
            return context.reply(ticket, refuse(ErrorCode::UnknownServerError));
        }
        if !sessions.contains(&session) {
            return context.reply(ticket, refuse(ErrorCode::InvalidSessionTimeout));
        }
        let is_of_other_type = match self.groups.get(&request.group_id) {
            Some(Group::Share(_)) => true,
            Some(Group::Streams(group)) => !group.is_empty(),
            Some(Group::Classic(_) | Group::Consumer(_)) | None => false,
        };
        if is_of_other_type {
            return context.reply(ticket, refuse(ErrorCode::InconsistentGroupProtocol));
        }
        if let Some(response) = self.join_consumer_group(context, client, &request, fresh) {
            return context.reply(ticket, Reply::Join(response));
        }
        // An empty consumer group or streams group is replaced by a classic one.
        if let Some(group @ (Group::Consumer(_) | Group::Streams(_))) = self.groups.get(&request.group_id)
            && group.is_empty()
            && request.member_id.is_empty()
        {
            if let Err(error) = context.record_all(group.tombstones()) {
                return context.reply(ticket, refuse(error));
            }
            group.stop_timers(context);
            self.groups.remove(&request.group_id);
        }
        if self.classic(&request.group_id).is_none() {
            // A client that already has a member id must belong to an existing group.
            if !request.member_id.is_empty() {
                return context.reply(ticket, refuse(ErrorCode::UnknownMemberId));
            }
            let group = ClassicGroup::new(request.group_id.clone(), Some(context.now()));
            context.record(group.record_of_new());
            self.groups
                .insert(request.group_id.clone(), Group::Classic(Box::new(group)));
        }
        if let Some(group) = self.classic_mut(&request.group_id) {
            group.join(context, requester, request, fresh);
        }
    }

    /// Handles SyncGroup for a group of either type.
    fn sync(&mut self, context: &mut CommandContext<'_>, ticket: Ticket, client: &Client, request: &SyncGroupRequest) {
        let refuse = |error: ErrorCode| {
            Reply::Sync(SyncGroupResponse {
                error_code: error.code(),
                ..Default::default()
            })
        };
        // From version 5 on, the request must repeat the protocol that JoinGroup returned (KIP-559).
        if client.version >= 5 && (request.protocol_type.is_none() || request.protocol_name.is_none()) {
            return context.reply(ticket, refuse(ErrorCode::InconsistentGroupProtocol));
        }
        if request.group_id.is_empty() {
            return context.reply(ticket, refuse(ErrorCode::InvalidGroupId));
        }
        match self.groups.get_mut(&request.group_id) {
            Some(Group::Classic(group)) if !group.is_empty() => {
                if let Err(error) = group.sync(context, ticket, request) {
                    context.reply(ticket, refuse(error));
                }
            }
            Some(Group::Consumer(_)) => {
                let response = self.sync_consumer_group(context, client, request);
                context.reply(ticket, response.map_or_else(refuse, Reply::Sync));
            }
            _ => context.reply(ticket, refuse(ErrorCode::UnknownMemberId)),
        }
    }

    /// Handles Heartbeat for a group of either type. A consumer group gets it from members that use the classic
    /// protocol.
    fn heartbeat(&mut self, context: &mut CommandContext<'_>, request: &HeartbeatRequest) -> Result<(), ErrorCode> {
        if request.group_id.is_empty() {
            return Err(ErrorCode::InvalidGroupId);
        }
        match self.groups.get_mut(&request.group_id) {
            Some(Group::Classic(group)) => group.heartbeat(context, request),
            Some(Group::Consumer(_)) => self.heartbeat_of_consumer_group(context, request),
            Some(Group::Share(_) | Group::Streams(_)) | None => Err(ErrorCode::UnknownMemberId),
        }
    }

    /// Creates an empty classic group if none has this id. Clients that assign partitions themselves commit offsets
    /// without ever joining.
    fn create_if_missing(&mut self, id: &CompactString) {
        if !self.groups.contains_key(id) {
            let group = ClassicGroup::new(id.clone(), None);
            self.groups.insert(id.clone(), Group::Classic(Box::new(group)));
        }
    }

    fn leave(&mut self, context: &mut CommandContext<'_>, ticket: Ticket, client: &Client, request: LeaveGroupRequest) {
        let reply = leave(self, context, client, request);
        context.reply(ticket, Reply::Leave(reply));
    }
}

/// All texts from the request that would be written to the log.
fn texts<'a>(client: &'a Client, request: &'a JoinGroupRequest) -> impl Iterator<Item = &'a CompactString> {
    let own = [&client.id, &request.protocol_type].into_iter();
    let names = request.protocols.iter().map(|protocol| &protocol.name);
    own.chain(&request.group_instance_id).chain(names)
}

impl Machine for Groups {
    type Command = Command;
    type Reply = Reply;
    type Record = Record;
    type Timer = Timer;
    type World = CoordinatorInputs;
    type Event = Event;

    fn decide(&mut self, world: &CoordinatorInputs, ticket: Ticket, command: Command) -> Decision<Groups> {
        let context = &mut CommandContext::new(world);
        context.notes.trigger = Trigger::of_command(&command);
        if let Some(reply) = self.handle(context, ticket, command) {
            context.reply(ticket, reply);
        }
        self.follow_rebalances(context);
        std::mem::take(&mut context.decision)
    }

    fn needs_write(&self, command: &Command) -> bool {
        match command {
            Command::Commit(..) | Command::CommitFromOutside(..) | Command::CommitInTransaction(_) => true,
            Command::DeleteOffsets(_) | Command::Delete(_) => true,
            // A new generation must be durable before members use it.
            Command::Join(..) => true,
            // Clients do not repeat it, and it writes nothing if a classic group keeps other members.
            Command::Leave(_, request) => self
                .classic(&request.group_id)
                .is_none_or(|group| group.members().count() <= request.members.len().max(1)),
            // The leader's assignment.
            Command::Sync(_, request) => !request.assignments.is_empty(),
            // A member joins or leaves.
            Command::ConsumerHeartbeat(_, request, _) => request.member_epoch <= 0,
            Command::StreamsHeartbeat(_, request) => request.needs_write(),
            _ => false,
        }
    }

    /// If a new member never learned its id, the next rebalance would wait for it until its session timed out.
    fn is_immediate(reply: &Reply) -> bool {
        matches!(reply, Reply::Join(response) if response.error_code == ErrorCode::MemberIdRequired.code())
    }

    fn expire(&mut self, world: &CoordinatorInputs, timer: Timer) -> Decision<Groups> {
        let context = &mut CommandContext::new(world);
        context.notes.trigger = Trigger::of_timer(&timer);
        match &timer {
            Timer::Session(group, member) => {
                if let Some(group) = self.classic_mut(group) {
                    group.session_ended(context, member);
                }
            }
            Timer::Join(group) => {
                if let Some(group) = self.classic_mut(group) {
                    group.joining_ended(context);
                }
            }
            Timer::Sync(group) => {
                if let Some(group) = self.classic_mut(group) {
                    group.syncing_ended(context);
                }
            }
            Timer::Consumer(group, timer) => self.consumer_timer(context, group, timer),
            Timer::ShareSession(group, member) => self.share_session_ended(context, group, member),
            Timer::Streams(group, timer) => self.streams_timer(context, group, timer),
            Timer::Rebalance(group) => self.check_rebalance(context, group),
            Timer::Expiry(from) => self.expire_offsets(context, from),
            Timer::TopicsDeleted(deletion, from) => self.topics_deleted(context, deletion, from),
        }
        self.follow_rebalances(context);
        std::mem::take(&mut context.decision)
    }

    fn apply(&mut self, record: &Record) {
        match record {
            Record::Offset(key, Some(value)) => {
                // The first offset of an unknown group creates that group.
                self.create_if_missing(&key.group);
                self.offsets.put(key, value);
            }
            Record::Offset(key, None) => self.offsets.remove(key),
            Record::ClassicGroup(key, Some(value)) if !self.live => {
                let group = ClassicGroup::loaded(key.group.clone(), value);
                self.groups.insert(key.group.clone(), Group::Classic(Box::new(group)));
            }
            // The group in memory already has this state, and more that the record does not hold.
            Record::ClassicGroup(_, Some(_)) => {}
            Record::ClassicGroup(key, None) => {
                // After a conversion, a consumer group has this id and must stay.
                if self.classic(&key.group).is_some() {
                    self.groups.remove(&key.group);
                }
            }
            Record::ConsumerGroup(..)
            | Record::ConsumerPartitions(..)
            | Record::ConsumerMember(..)
            | Record::ConsumerTarget(..)
            | Record::ConsumerTargetMember(..)
            | Record::ConsumerCurrent(..)
            | Record::ConsumerRegex(..) => self.apply_to_consumer_group(record),
            Record::ShareGroup(..)
            | Record::ShareMember(..)
            | Record::ShareTarget(..)
            | Record::ShareTargetMember(..)
            | Record::ShareCurrent(..)
            | Record::SharePartitions(..) => self.apply_to_share_group(record),
            Record::StreamsGroup(..)
            | Record::StreamsTopology(..)
            | Record::StreamsMember(..)
            | Record::StreamsTarget(..)
            | Record::StreamsTargetMember(..)
            | Record::StreamsCurrent(..) => self.apply_to_streams_group(record),
        }
        self.forget_rebalances_if_deleted(record);
    }

    fn apply_pending(&mut self, producer: ProducerId, record: &Record) {
        match record {
            Record::Offset(key, Some(value)) => {
                self.create_if_missing(&key.group);
                self.offsets.put_pending(producer, key, value);
            }
            // Kafka's coordinators write nothing else in transactions.
            _ => self.apply(record),
        }
    }

    fn transaction_ended(&mut self, producer: ProducerId, committed: bool) {
        self.offsets.end_transaction(producer, committed);
    }

    fn loaded(&mut self, world: &CoordinatorInputs) -> Decision<Groups> {
        self.live = true;
        // Compaction may have kept the tombstone of a group but not its older records. Groups with offsets must exist.
        for group in self.offsets.groups() {
            let missing = || Group::Classic(Box::new(ClassicGroup::new(group.clone(), None)));
            self.groups.entry(group.clone()).or_insert_with(missing);
        }
        let context = &mut CommandContext::new(world);
        let mut rebalancing = Vec::new();
        for (id, group) in &mut self.groups {
            match group {
                Group::Classic(group) => group.resume(context),
                Group::Share(group) => group.resume(context),
                Group::Streams(group) => group.resume(context),
                Group::Consumer(group) => {
                    let timers = group.loaded(context.world);
                    set_timers(context, id, timers.into_iter());
                }
            }
            if context.notes.group.is_some() {
                rebalancing.push(std::mem::take(&mut context.notes));
            }
        }
        for notes in rebalancing {
            context.notes = notes;
            self.follow_rebalances(context);
        }
        self.watch_offsets(context);
        // Topics may have been deleted while no coordinator was running.
        self.topics_deleted(context, &Deletion::BeforeLoading, "");
        std::mem::take(&mut context.decision)
    }
}
