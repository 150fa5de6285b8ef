//! Types that connect the observer's state machine with the code that does its network and file access.

use crate::raft::questions::Asker;
use crate::raft::snapshot::SnapshotId;
use bytes::Bytes;
use ottla_base::config::voters::Address;
use ottla_base::types::{LeaderEpoch, NodeId, Offset, Timestamp};
use ottla_schema::fetch_request::FetchRequest;
use ottla_schema::fetch_response::FetchResponse;
use ottla_schema::fetch_snapshot_request::FetchSnapshotRequest;
use ottla_schema::fetch_snapshot_response::FetchSnapshotResponse;
use std::fmt;

/// End offset of a log, and the epoch of its last batch; 0 if the log is empty.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LogEnd {
    pub offset: Offset,
    pub epoch: LeaderEpoch,
}

/// The local copy of the metadata log. The observer only reads it through this trait, and asks for changes with an
/// `Effect`.
pub trait LocalLog {
    fn end(&self) -> LogEnd;
    /// Returns the end of this epoch. If the log does not contain it, returns the end of the highest lower epoch.
    fn end_of_epoch(&self, epoch: LeaderEpoch) -> LogEnd;
}

/// Settings that do not change while a node runs.
#[derive(Clone, Debug)]
pub struct ObserverSettings {
    pub asker: Asker,
    /// The configured controllers, asked in turn if no leader is known or the leader does not answer. Never empty.
    pub servers: Vec<Address>,
    /// From `controller.quorum.voters`: the leader's address, if a response names the leader without one.
    pub voters: Vec<(NodeId, Address)>,
    /// After this long without a good response from the leader, the observer asks the configured servers again.
    pub fetch_timeout_ms: i64,
    /// Delay after the first failed request. It doubles with each further failure.
    pub retry_backoff_ms: i64,
}

/// The current leader, as far as this node knows.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct KnownLeader {
    pub id: NodeId,
    /// `None` if only the leader's id is known so far.
    pub address: Option<Address>,
}

/// The result of `QuorumObserver::next`: send a request to this address, or call `next` again at this time.
#[derive(Debug, PartialEq)]
pub enum Step {
    Ask(Address, Question),
    WaitUntil(Timestamp),
}

/// A request to send.
#[derive(Debug, PartialEq)]
pub enum Question {
    Fetch(FetchRequest),
    Snapshot(FetchSnapshotRequest),
}

/// The response to a `Question`.
#[derive(Debug)]
pub enum Answer {
    Fetch(FetchResponse),
    Snapshot(FetchSnapshotResponse),
}

/// An action that the caller of `QuorumObserver::answered` must carry out before the next request. Several effects must
/// be carried out in their order. `Truncate` removes all records from its offset on, because the leader does not have
/// them.
#[derive(Debug, PartialEq)]
pub enum Effect {
    /// The leader or the epoch has changed. Store it on disk before telling the rest of the node.
    Leader {
        epoch: LeaderEpoch,
        leader: Option<KnownLeader>,
    },
    /// Complete batches that follow the end of the log.
    Append {
        batches: Bytes,
        leader_epoch: LeaderEpoch,
    },
    Truncate(Offset),
    /// A part of a snapshot. Position 0 starts a new download, which replaces any earlier one.
    Snapshot {
        id: SnapshotId,
        position: i64,
        bytes: Bytes,
    },
    /// The snapshot has been fetched completely and must replace the log. Then call `snapshot_installed`, or
    /// `snapshot_damaged` if it cannot be read.
    SnapshotComplete(SnapshotId),
    /// The download of this snapshot was given up. Discard its parts.
    SnapshotDropped(SnapshotId),
    /// Everything below this offset is committed.
    HighWatermark(Offset),
    /// Message for the operator's log.
    Warn(String),
}

/// The leader demands something that would remove committed records. The node must stop.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Fatal {
    /// The leader's log diverges from the local one below the committed offset.
    Truncation { to: Offset, committed: Offset },
    /// The leader offers a snapshot that ends below the committed offset.
    Snapshot { end: Offset, committed: Offset },
}

impl fmt::Display for Fatal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (what, to, committed) = match self {
            Fatal::Truncation { to, committed } => ("the log cut at", to, committed),
            Fatal::Snapshot { end, committed } => ("a snapshot taken in that ends at", end, committed),
        };
        write!(
            f,
            "the controller wants {what} offset {to}, yet everything below offset {committed} was committed"
        )
    }
}

impl std::error::Error for Fatal {}
