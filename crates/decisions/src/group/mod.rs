//! The group coordinator: the groups and committed offsets in one partition of `__consumer_offsets`.
//!
//! Its commands and replies contain Kafka's requests and responses, split up by group.

mod classic;
pub mod consumer;
mod consumer_dispatch;
mod describing;
mod embedded;
mod groups;
pub mod hash;
mod migration;
mod offsets;
pub mod records;
mod size;
mod sorted;
#[cfg(test)]
mod testing;
#[cfg(test)]
mod tests;
mod turn;

use crate::group::consumer::matching::Matching;
use crate::group::consumer::target::Targets;
use compact_str::CompactString;
use ottla_base::types::{ErrorCode, Uuid};
use ottla_schema::consumer_group_describe_response::DescribedGroup as DescribedConsumerGroup;
use ottla_schema::consumer_group_heartbeat_request::ConsumerGroupHeartbeatRequest;
use ottla_schema::consumer_group_heartbeat_response::ConsumerGroupHeartbeatResponse;
use ottla_schema::delete_groups_response::DeletableGroupResult;
use ottla_schema::describe_groups_response::DescribedGroup;
use ottla_schema::heartbeat_request::HeartbeatRequest;
use ottla_schema::heartbeat_response::HeartbeatResponse;
use ottla_schema::join_group_request::JoinGroupRequest;
use ottla_schema::join_group_response::JoinGroupResponse;
use ottla_schema::leave_group_request::LeaveGroupRequest;
use ottla_schema::leave_group_response::LeaveGroupResponse;
use ottla_schema::list_groups_response::ListedGroup;
use ottla_schema::offset_commit_request::OffsetCommitRequest;
use ottla_schema::offset_delete_request::OffsetDeleteRequest;
use ottla_schema::offset_delete_response::OffsetDeleteResponse;
use ottla_schema::offset_fetch_request::OffsetFetchRequestGroup;
use ottla_schema::offset_fetch_response::OffsetFetchResponseGroup;
use ottla_schema::sync_group_request::SyncGroupRequest;
use ottla_schema::sync_group_response::SyncGroupResponse;
use ottla_schema::txn_offset_commit_request::TxnOffsetCommitRequest;
use std::collections::HashSet;
use std::fmt;
use std::sync::Arc;

pub use consumer::fault;
pub use groups::{Groups, Timer};
pub use offsets::{answer_to_commit, answer_to_transactional_commit};

/// The client that sent a request, and the version of the request.
#[derive(Clone, Debug)]
pub struct Client {
    pub version: i16,
    pub id: CompactString,
    /// The client's address in Kafka's format, such as `/127.0.0.1`.
    pub host: CompactString,
    pub visible: VisibleTopics,
}

/// The topics that a client is authorized to see. By default it sees all.
#[derive(Clone, Default)]
pub struct VisibleTopics(Option<Arc<Sees>>);

type Sees = dyn Fn(&str) -> bool + Send + Sync;

impl VisibleTopics {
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

pub type DeletedTopics = Arc<[(CompactString, Uuid)]>;

/// Names in lower case. An empty set matches everything.
pub type Filter = Arc<HashSet<String>>;

/// How OffsetFetch handles offsets with pending transactions.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Stability {
    Any,
    /// Such offsets are returned only after the transaction has ended.
    Required,
}

/// A request to the group coordinator.
pub enum Command {
    /// The id becomes the member id if the client has none.
    Join(Client, JoinGroupRequest, Uuid),
    Sync(Client, SyncGroupRequest),
    Heartbeat(Client, HeartbeatRequest),
    Leave(Client, LeaveGroupRequest),
    /// The text is the error in the member's pattern, from `consumer::fault`.
    ConsumerHeartbeat(Client, ConsumerGroupHeartbeatRequest, Option<String>),
    /// Result of a background task: the topics that match the patterns of a group.
    Matched(CompactString, Matching),
    /// Result of a background task: the target assignment of a large group for this epoch.
    Assigned(CompactString, i32, Targets),
    /// The caller keeps the request, because it also builds the response from it.
    Commit(Client, Arc<OffsetCommitRequest>),
    /// Like `Commit`, but in a producer's transaction.
    CommitInTransaction(Arc<TxnOffsetCommitRequest>),
    FetchOffsets(OffsetFetchRequestGroup, Stability),
    DeleteOffsets(OffsetDeleteRequest),
    Describe(Client, CompactString),
    DescribeConsumer(CompactString),
    Delete(CompactString),
    /// Lists the groups of this coordinator with these states and types.
    List(Filter, Filter),
    /// These topics were deleted, so their offsets must be deleted too.
    TopicsDeleted(DeletedTopics),
}

/// The response to a `Command`.
pub enum Reply {
    Join(JoinGroupResponse),
    Sync(SyncGroupResponse),
    Heartbeat(HeartbeatResponse),
    Leave(LeaveGroupResponse),
    ConsumerHeartbeat(ConsumerGroupHeartbeatResponse),
    Commit(Result<(), ErrorCode>),
    FetchOffsets(OffsetFetchResponseGroup),
    DeleteOffsets(OffsetDeleteResponse),
    Describe(DescribedGroup),
    DescribeConsumer(DescribedConsumerGroup),
    Delete(DeletableGroupResult),
    List(Vec<ListedGroup>),
    Done,
}
