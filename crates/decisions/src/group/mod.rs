//! The group coordinator: the groups and committed offsets in one partition of `__consumer_offsets`.
//!
//! Its commands and replies contain Kafka's requests and responses, split up by group.
//!
//! Begin with `groups.rs`, which passes each `Command` on. `classic/` has the protocol of JoinGroup and SyncGroup, in
//! which a member computes the assignment. `consumer/` has the protocol of KIP-848, in which the coordinator does.
//! `upgrade.rs` and `migration.rs` convert groups between the two, and `offsets/` keeps the committed offsets of both.
//! `share/` has the members of share groups, and `streams/` the groups of Kafka Streams (KIP-1071).
//! `membership/` has what the groups with member epochs have in common. `rebalances/` explains rebalances to operators.

mod classic;
pub mod consumer;
mod consumer_dispatch;
mod context;
mod describe;
mod embedded;
mod groups;
pub mod hash;
mod membership;
mod migration;
mod offsets;
mod rebalances;
pub(crate) mod records;
mod share;
mod size;
mod sorted;
mod streams;
mod summary;
#[cfg(test)]
mod testing;
#[cfg(test)]
mod tests;
mod upgrade;

use crate::group::consumer::regex_resolution::RegexResolution;
use crate::group::consumer::target::Targets;
use crate::group::streams::StreamsTargets;
use crate::share::ShareError;
use compact_str::CompactString;
use ottla_messages::consumer_group_describe_response::DescribedGroup as DescribedConsumerGroup;
use ottla_messages::consumer_group_heartbeat_request::ConsumerGroupHeartbeatRequest;
use ottla_messages::consumer_group_heartbeat_response::ConsumerGroupHeartbeatResponse;
use ottla_messages::delete_groups_response::DeletableGroupResult;
use ottla_messages::describe_groups_response::{DescribedGroup, GroupRebalance};
use ottla_messages::heartbeat_request::HeartbeatRequest;
use ottla_messages::heartbeat_response::HeartbeatResponse;
use ottla_messages::join_group_request::JoinGroupRequest;
use ottla_messages::join_group_response::JoinGroupResponse;
use ottla_messages::leave_group_request::LeaveGroupRequest;
use ottla_messages::leave_group_response::LeaveGroupResponse;
use ottla_messages::list_groups_response::ListedGroup;
use ottla_messages::offset_commit_request::OffsetCommitRequest;
use ottla_messages::offset_delete_request::OffsetDeleteRequest;
use ottla_messages::offset_delete_response::OffsetDeleteResponse;
use ottla_messages::offset_fetch_request::OffsetFetchRequestGroup;
use ottla_messages::offset_fetch_response::OffsetFetchResponseGroup;
use ottla_messages::share_group_describe_response::DescribedGroup as DescribedShareGroup;
use ottla_messages::share_group_heartbeat_request::ShareGroupHeartbeatRequest;
use ottla_messages::streams_group_describe_response::DescribedGroup as DescribedStreamsGroup;
use ottla_messages::sync_group_request::SyncGroupRequest;
use ottla_messages::sync_group_response::SyncGroupResponse;
use ottla_messages::txn_offset_commit_request::TxnOffsetCommitRequest;
use ottla_types::{ErrorCode, Uuid};
use std::collections::{BTreeMap, HashSet};
use std::fmt;
use std::sync::Arc;

pub use consumer::fault;
pub use groups::{Groups, Timer};
pub use membership::Refusal;
pub use offsets::OffsetReset;
pub use offsets::{answer_to_commit, answer_to_transactional_commit};
pub use rebalances::{Cause, MemberSummary, Reason, Rebalance, RebalanceReport};
pub use share::{PartitionSet, PartitionsChange, ShareHeartbeat, SharePartitions};
pub use streams::{StreamsHeartbeat, StreamsRequest, StreamsStatus};
pub use summary::{GroupKind, GroupSummary};

/// The client that sent a request, and the version of the request.
#[derive(Clone, Debug)]
pub struct Client {
    pub version: i16,
    /// The `client.id` from the request header.
    pub id: CompactString,
    /// The client's address in Kafka's format, such as `/127.0.0.1`.
    pub host: CompactString,
    /// Tells the connections of one host apart.
    pub port: u16,
    /// Limits the topics that a subscription by regular expression can match.
    pub visible: VisibleTopics,
}

/// The topics that a client is authorized to see. By default it sees all.
#[derive(Clone, Default)]
pub struct VisibleTopics(Option<Arc<TopicFilter>>);

type TopicFilter = dyn Fn(&str) -> bool + Send + Sync;

impl VisibleTopics {
    /// Only the topics for whose names `sees` returns `true`.
    pub fn of(sees: impl Fn(&str) -> bool + Send + Sync + 'static) -> VisibleTopics {
        VisibleTopics(Some(Arc::new(sees)))
    }

    pub fn has(&self, topic: &str) -> bool {
        self.0.as_ref().is_none_or(|sees| sees(topic))
    }
}

impl fmt::Debug for VisibleTopics {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(if self.0.is_some() {
            "VisibleTopics(some)"
        } else {
            "VisibleTopics(all)"
        })
    }
}

/// Name and id of each deleted topic.
pub type DeletedTopics = Arc<[(CompactString, Uuid)]>;

/// The group states or group types that ListGroups asks for, in lower case. An empty set matches everything.
pub type Filter = Arc<HashSet<String>>;

/// How OffsetFetch handles a partition for which an open transaction has committed an offset (KIP-447).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Stability {
    /// Returns the last committed offset and ignores the open transaction.
    Any,
    /// Such offsets are returned only after the transaction has ended.
    Required,
}

/// A request to the group coordinator. Each one concerns a single group, except for `List` and `TopicsDeleted`; the
/// caller splits requests that name several groups.
pub enum Command {
    /// JoinGroup, with a random id from which a member id is made if the client has none. The reply may have to wait
    /// for the other members.
    Join(Client, JoinGroupRequest, Uuid),
    /// SyncGroup. The reply may have to wait for the leader's assignment.
    Sync(Client, SyncGroupRequest),
    /// Heartbeat of the classic protocol.
    Heartbeat(Client, HeartbeatRequest),
    /// LeaveGroup. It can also remove members of a consumer group.
    Leave(Client, LeaveGroupRequest),
    /// ConsumerGroupHeartbeat. If the member's regular expression is invalid, the text says why; the caller gets it
    /// from `consumer::fault`.
    ConsumerHeartbeat(Client, ConsumerGroupHeartbeatRequest, Option<String>),
    /// Result of a background task: the topics that match the patterns of a group.
    Matched(CompactString, RegexResolution),
    /// Result of a background task: the target assignment of a large group for this epoch.
    Assigned(CompactString, i32, Targets),
    /// OffsetCommit. The request is shared, because the caller also builds the response from it.
    Commit(Client, Arc<OffsetCommitRequest>),
    /// Like `Commit`, from a tool or a consumer that is no member of the group.
    CommitFromOutside(Client, Arc<OffsetCommitRequest>),
    /// Like `Commit`, but in a producer's transaction.
    CommitInTransaction(Arc<TxnOffsetCommitRequest>),
    /// OffsetFetch for one group.
    FetchOffsets(OffsetFetchRequestGroup, Stability),
    /// OffsetDelete: removes the offsets of single partitions and keeps the group.
    DeleteOffsets(OffsetDeleteRequest),
    /// DescribeGroups for one group id. It describes only classic groups.
    Describe(Client, CompactString),
    /// The last rebalances of a group of any kind.
    Rebalances(CompactString),
    /// ConsumerGroupDescribe for one group id.
    DescribeConsumer(CompactString),
    ShareHeartbeat(Client, ShareGroupHeartbeatRequest),
    /// ShareGroupDescribe for one group id.
    DescribeShare(CompactString),
    /// A step in creating, resetting or deleting the states of a share group's partitions.
    SharePartitions(CompactString, PartitionsChange),
    StreamsHeartbeat(Client, Box<StreamsRequest>),
    /// Result of a background task: the target assignment of a large streams group.
    StreamsAssigned(CompactString, StreamsTargets),
    /// StreamsGroupDescribe for one group id.
    DescribeStreams(CompactString),
    /// DeleteGroups for one group id. The states of a share group must be deleted first.
    Delete(CompactString),
    /// Lists the groups of this coordinator with these states and types.
    List(Filter, Filter),
    /// These topics were deleted, so their offsets must be deleted too.
    TopicsDeleted(DeletedTopics),
}

/// Something that has happened to a group, for the log. A text is the group id.
#[derive(Clone, Debug, PartialEq)]
pub enum Event {
    /// Every member has its assignment, or the last one has left.
    Rebalanced(RebalanceReport),
    /// A rebalance is still not complete, and waits for this member.
    SlowRebalance(RebalanceReport, Option<MemberSummary>),
    /// A member has timed out while a rebalance was running.
    DroppedOut(CompactString, Cause),
    /// A static member has taken the place of its predecessor, without a rebalance.
    Replaced(CompactString, MemberSummary),
    OffsetsExpired {
        group: CompactString,
        /// The number of offsets by topic.
        topics: BTreeMap<CompactString, usize>,
        is_group_deleted: bool,
    },
}

/// The response to a `Command`, in the variant with the same name. The results of background tasks get no reply.
pub enum Reply {
    Join(JoinGroupResponse),
    Sync(SyncGroupResponse),
    Heartbeat(HeartbeatResponse),
    Leave(LeaveGroupResponse),
    ConsumerHeartbeat(ConsumerGroupHeartbeatResponse),
    /// The result for all partitions of the commit. `answer_to_commit` and `answer_to_transactional_commit` build the
    /// responses.
    Commit(Result<(), ErrorCode>),
    /// Has the offsets if the commit looks like a reset.
    CommitFromOutside(Result<Vec<OffsetReset>, ErrorCode>),
    FetchOffsets(OffsetFetchResponseGroup),
    DeleteOffsets(OffsetDeleteResponse),
    Describe(DescribedGroup),
    Rebalances(Vec<GroupRebalance>),
    DescribeConsumer(DescribedConsumerGroup),
    ShareHeartbeat(Result<ShareHeartbeat, ShareError>),
    DescribeShare(Result<DescribedShareGroup, ShareError>),
    SharePartitions(Result<SharePartitions, ShareError>),
    StreamsHeartbeat(Result<StreamsHeartbeat, Refusal>),
    DescribeStreams(Result<DescribedStreamsGroup, Refusal>),
    Delete(DeletableGroupResult),
    List(Vec<ListedGroup>),
    /// The reply to `Command::TopicsDeleted`.
    Done,
}
