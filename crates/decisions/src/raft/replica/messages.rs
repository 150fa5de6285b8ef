//! The requests and responses of the quorum, and the parts that several of them have in common.

use crate::raft::requests::{FIRST_FETCH, LAST_FETCH, LAST_SNAPSHOT};
use crate::raft::snapshot::SnapshotId;
use ottla_messages::add_raft_voter_request::AddRaftVoterRequest;
use ottla_messages::add_raft_voter_response::AddRaftVoterResponse;
use ottla_messages::api_versions_request::ApiVersionsRequest;
use ottla_messages::api_versions_response::ApiVersionsResponse;
use ottla_messages::begin_quorum_epoch_request::BeginQuorumEpochRequest;
use ottla_messages::begin_quorum_epoch_response::BeginQuorumEpochResponse;
use ottla_messages::describe_quorum_request::DescribeQuorumRequest;
use ottla_messages::describe_quorum_response::DescribeQuorumResponse;
use ottla_messages::end_quorum_epoch_request::EndQuorumEpochRequest;
use ottla_messages::end_quorum_epoch_response::EndQuorumEpochResponse;
use ottla_messages::fetch_request::FetchRequest;
use ottla_messages::fetch_response::FetchResponse;
use ottla_messages::fetch_snapshot_request::FetchSnapshotRequest;
use ottla_messages::fetch_snapshot_response::FetchSnapshotResponse;
use ottla_messages::remove_raft_voter_request::RemoveRaftVoterRequest;
use ottla_messages::remove_raft_voter_response::RemoveRaftVoterResponse;
use ottla_messages::update_raft_voter_request::UpdateRaftVoterRequest;
use ottla_messages::update_raft_voter_response::UpdateRaftVoterResponse;
use ottla_messages::vote_request::VoteRequest;
use ottla_messages::vote_response::VoteResponse;
use ottla_messages::voters_record::Endpoint;
use ottla_messages::writer::Records;
use ottla_messages::{Failing, Message};
use ottla_types::{ErrorCode, LeaderEpoch, NodeId, Offset};

/// Declares `Request` and `Response` with one variant for each API.
macro_rules! apis {
    ($($api:ident($request:ident, $response:ident),)*) => {
        /// A request between the nodes of a quorum, or from an admin client.
        #[derive(Clone, Debug, PartialEq)]
        pub enum Request {
            $($api($request),)*
        }

        /// The response to the `Request` of the same name.
        #[derive(Clone, Debug, PartialEq)]
        pub enum Response {
            $($api($response),)*
        }

        impl Request {
            pub fn api_key(&self) -> i16 {
                match self {
                    $(Request::$api(_) => $request::KEY,)*
                }
            }

            /// A response that contains nothing but this error.
            pub fn failed(&self, error: ErrorCode) -> Response {
                match self {
                    $(Request::$api(_) => Response::$api($response::failed(error.code())),)*
                }
            }
        }

        $(impl From<$request> for Request {
            fn from(request: $request) -> Request {
                Request::$api(request)
            }
        })*

        $(impl TryFrom<Response> for $response {
            type Error = ();

            fn try_from(response: Response) -> Result<$response, ()> {
                match response {
                    Response::$api(response) => Ok(response),
                    _ => Err(()),
                }
            }
        })*

        impl Response {
            /// The error that concerns the whole request.
            pub fn error(&self) -> ErrorCode {
                match self {
                    $(Response::$api(response) => ErrorCode::from_code(response.error_code),)*
                }
            }
        }
    };
}

apis! {
    Vote(VoteRequest, VoteResponse),
    BeginQuorumEpoch(BeginQuorumEpochRequest, BeginQuorumEpochResponse),
    EndQuorumEpoch(EndQuorumEpochRequest, EndQuorumEpochResponse),
    Fetch(FetchRequest, FetchResponse),
    FetchSnapshot(FetchSnapshotRequest, FetchSnapshotResponse),
    DescribeQuorum(DescribeQuorumRequest, DescribeQuorumResponse),
    AddRaftVoter(AddRaftVoterRequest, AddRaftVoterResponse),
    RemoveRaftVoter(RemoveRaftVoterRequest, RemoveRaftVoterResponse),
    UpdateRaftVoter(UpdateRaftVoterRequest, UpdateRaftVoterResponse),
    ApiVersions(ApiVersionsRequest, ApiVersionsResponse),
}

impl Request {
    /// The lowest and the highest version in which this request may be sent. Kafka 3.9 supports one of them, except for
    /// a pre-vote.
    pub fn versions(&self) -> (i16, i16) {
        match self {
            // In an earlier version the flag would be left out, and the receiver would cast a real vote.
            Request::Vote(vote) if only_partition!(vote).is_some_and(|asked| asked.pre_vote) => (2, 2),
            Request::Vote(_) => (1, 2),
            Request::BeginQuorumEpoch(_) | Request::EndQuorumEpoch(_) => (1, 1),
            Request::Fetch(_) => (FIRST_FETCH, LAST_FETCH),
            Request::FetchSnapshot(_) => (0, LAST_SNAPSHOT),
            Request::DescribeQuorum(_) => (0, 2),
            Request::AddRaftVoter(_) => (0, 1),
            Request::RemoveRaftVoter(_) | Request::UpdateRaftVoter(_) => (0, 0),
            // Earlier versions leave out features whose lowest level is 0, such as kraft.version.
            Request::ApiVersions(_) => (4, 4),
        }
    }

    /// Whether a leader may append a voter set in the step that handles this request.
    pub fn may_change_voters(&self) -> bool {
        matches!(self, Request::RemoveRaftVoter(_) | Request::UpdateRaftVoter(_))
    }
}

/// A Fetch or FetchSnapshot response that still lacks its bytes.
#[derive(Debug, PartialEq)]
pub struct Unfilled {
    pub source: Source,
    pub(super) response: Response,
}

/// Where the bytes of a response are.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Source {
    /// The batches from offset `from` on that end at `to` or before. The first one is sent even if it is larger than
    /// `max_bytes`.
    Log { from: Offset, to: Offset, max_bytes: u32 },
    /// A range of a snapshot file.
    Snapshot { id: SnapshotId, position: i64, length: u32 },
}

impl Unfilled {
    /// Completes the response. `None` means that retention has deleted the bytes; the follower then asks again.
    pub fn fill(mut self, bytes: Option<Records>) -> Response {
        match &mut self.response {
            Response::Fetch(response) => {
                if let Some(partition) = response
                    .responses
                    .iter_mut()
                    .flat_map(|topic| &mut topic.partitions)
                    .next()
                {
                    partition.records = Some(bytes.unwrap_or_default());
                }
            }
            Response::FetchSnapshot(response) => {
                if let Some(partition) = response
                    .topics
                    .iter_mut()
                    .flat_map(|topic| &mut topic.partitions)
                    .next()
                {
                    match bytes {
                        Some(bytes) => partition.unaligned_records = bytes,
                        None => partition.error_code = ErrorCode::SnapshotNotFound.code(),
                    }
                }
            }
            _ => {}
        }
        self.response
    }
}

/// The epoch and its leader according to a message.
pub(super) struct LeaderHint {
    pub epoch: LeaderEpoch,
    /// -1 if the sender knows no leader.
    pub leader_id: NodeId,
    /// A response has at most the endpoint for the listener on which the request arrived.
    pub endpoints: Vec<Endpoint>,
}

/// The only partition of a message that names its topics, if it is that of the metadata log.
macro_rules! only_partition {
    ($message:expr) => {
        match &$message.topics[..] {
            [topic] if topic.topic_name == $crate::raft::requests::TOPIC => match &topic.partitions[..] {
                [partition] if partition.partition_index == 0 => Some(partition),
                _ => None,
            },
            _ => None,
        }
    };
}

/// The list of topics for a message of the module `$schema` that has only this partition of the metadata log.
macro_rules! metadata_topic {
    ($schema:ident, $partition:expr) => {
        vec![ottla_messages::$schema::TopicData {
            topic_name: $crate::raft::requests::TOPIC.into(),
            partitions: vec![$partition],
        }]
    };
}

/// Converts endpoints from one message's type into another's. Kafka keeps the names of listeners in capitals.
macro_rules! convert_endpoints {
    ($endpoints:expr, $target:ident) => {
        $endpoints
            .iter()
            .map(|endpoint| $target {
                name: endpoint.name.to_uppercase(),
                host: endpoint.host.clone(),
                port: endpoint.port,
            })
            .collect::<Vec<$target>>()
    };
}

/// A response to Vote, BeginQuorumEpoch or EndQuorumEpoch. They have the same shape, but different types.
macro_rules! name_leader {
    ($schema:ident::$response:ident, $hint:expr, $error:expr $(, $field:ident: $value:expr)?) => {{
        use ottla_messages::$schema::{NodeEndpoint, PartitionData, $response};
        let hint = $hint;
        let partition = PartitionData {
            partition_index: 0,
            error_code: $error.map_or(0, ottla_types::ErrorCode::code),
            leader_id: hint.leader_id,
            leader_epoch: hint.epoch,
            $($field: $value,)?
        };
        let endpoints = hint.endpoints.into_iter().map(|endpoint| NodeEndpoint {
            node_id: hint.leader_id,
            host: endpoint.host,
            port: endpoint.port,
        });
        $response {
            error_code: 0,
            topics: $crate::raft::replica::messages::metadata_topic!($schema, partition),
            node_endpoints: endpoints.collect(),
        }
    }};
}

/// The `LeaderHint` in a response. `$current` is the part of it with the leader's id and epoch.
macro_rules! hint_in {
    ($response:expr, $current:expr, $listener:expr) => {{
        let leader_id = $current.leader_id;
        let named = $response.node_endpoints.iter().find(|node| node.node_id == leader_id);
        let endpoint =
            named.and_then(|node| $crate::raft::replica::voters::endpoint($listener, &node.host, node.port.into()));
        $crate::raft::replica::messages::LeaderHint {
            epoch: $current.leader_epoch,
            leader_id,
            endpoints: endpoint.into_iter().collect(),
        }
    }};
}

pub(super) use {convert_endpoints, hint_in, metadata_topic, name_leader, only_partition};
