//! Builds the messages of other nodes, and picks the interesting fields out of the replica's.

use super::{CLUSTER, endpoints, key, settings};
use crate::raft::observers::ReplicaKey;
use crate::raft::replica::messages::{LeaderHint, convert_endpoints, metadata_topic, name_leader};
use crate::raft::replica::{Request, Response};
use crate::raft::requests::{self, Requester};
use crate::raft::snapshot::SnapshotId;
use bytes::Bytes;
use ottla_messages::fetch_response::{FetchResponse, FetchableTopicResponse, NodeEndpoint, PartitionData};
use ottla_messages::writer::Records;
use ottla_messages::{begin_quorum_epoch_request as begin, end_quorum_epoch_request as end, vote_request};
use ottla_types::{ErrorCode, LeaderEpoch, NodeId, Offset, Uuid};

/// The epoch of a log's last record, and its end offset.
pub type Position = (LeaderEpoch, Offset);

pub fn vote(candidate: NodeId, epoch: LeaderEpoch, end: Position) -> Request {
    vote_with(candidate, epoch, end, |_| {})
}

pub fn pre_vote(candidate: NodeId, epoch: LeaderEpoch, end: Position) -> Request {
    vote_with(candidate, epoch, end, |request| {
        request.topics[0].partitions[0].pre_vote = true
    })
}

pub fn vote_with(
    candidate: NodeId,
    epoch: LeaderEpoch,
    (last_offset_epoch, last_offset): Position,
    change: impl FnOnce(&mut vote_request::VoteRequest),
) -> Request {
    let candidacy = vote_request::PartitionData {
        replica_epoch: epoch,
        replica_id: candidate,
        replica_directory_id: key(candidate.max(0)).1,
        voter_directory_id: key(0).1,
        last_offset_epoch,
        last_offset,
        ..Default::default()
    };
    let mut request = vote_request::VoteRequest {
        cluster_id: Some(CLUSTER.into()),
        voter_id: 0,
        topics: metadata_topic!(vote_request, candidacy),
    };
    change(&mut request);
    Request::Vote(request)
}

fn hint(epoch: LeaderEpoch, leader_id: NodeId) -> LeaderHint {
    LeaderHint {
        epoch,
        leader_id,
        endpoints: if leader_id >= 0 {
            endpoints(leader_id)
        } else {
            Vec::new()
        },
    }
}

pub fn voted(granted: bool, epoch: LeaderEpoch, leader: NodeId) -> Response {
    Response::Vote(name_leader!(vote_response::VoteResponse, hint(epoch, leader), None, vote_granted: granted))
}

pub fn begin(leader_id: NodeId, leader_epoch: LeaderEpoch) -> Request {
    use begin::LeaderEndpoint;
    let claim = begin::PartitionData {
        leader_id,
        leader_epoch,
        ..Default::default()
    };
    Request::BeginQuorumEpoch(begin::BeginQuorumEpochRequest {
        cluster_id: Some(CLUSTER.into()),
        voter_id: 0,
        topics: metadata_topic!(begin_quorum_epoch_request, claim),
        leader_endpoints: convert_endpoints!(endpoints(leader_id), LeaderEndpoint),
    })
}

pub fn begun(epoch: LeaderEpoch, leader: NodeId) -> Response {
    let hint = hint(epoch, leader);
    Response::BeginQuorumEpoch(name_leader!(
        begin_quorum_epoch_response::BeginQuorumEpochResponse,
        hint,
        None
    ))
}

/// Has the successors as in version 0.
pub fn end(leader_id: NodeId, leader_epoch: LeaderEpoch, successors: &[NodeId]) -> Request {
    let resignation = end::PartitionData {
        leader_id,
        leader_epoch,
        preferred_successors: successors.to_vec(),
        ..Default::default()
    };
    Request::EndQuorumEpoch(end::EndQuorumEpochRequest {
        cluster_id: Some(CLUSTER.into()),
        topics: metadata_topic!(end_quorum_epoch_request, resignation),
        leader_endpoints: Vec::new(),
    })
}

pub fn ended(epoch: LeaderEpoch, leader: NodeId) -> Response {
    Response::EndQuorumEpoch(name_leader!(
        end_quorum_epoch_response::EndQuorumEpochResponse,
        hint(epoch, leader),
        None
    ))
}

fn requester((node_id, directory): ReplicaKey, max_wait_ms: i32) -> Requester {
    Requester {
        node_id,
        directory,
        max_wait_ms,
        snapshot_bytes: 100,
        ..settings(0, &[]).requester
    }
}

/// A fetch that does not wait.
pub fn fetch(replica: ReplicaKey, epoch: LeaderEpoch, end: Position) -> Request {
    waiting_fetch(replica, epoch, end, -1, 0)
}

pub fn waiting_fetch(
    replica: ReplicaKey,
    leader_epoch: LeaderEpoch,
    (last_epoch, offset): Position,
    high_watermark: Offset,
    max_wait_ms: i32,
) -> Request {
    Request::Fetch(requester(replica, max_wait_ms).fetch(requests::Position {
        leader_epoch,
        offset,
        last_epoch,
        high_watermark,
    }))
}

/// Asks for at most 100 bytes.
pub fn fetch_snapshot(id: NodeId, epoch: LeaderEpoch, snapshot: SnapshotId, position: i64) -> Request {
    Request::FetchSnapshot(requester(key(id), 0).snapshot(epoch, snapshot, position))
}

/// A Fetch response that names this leader, and has no records unless `change` adds them.
pub fn fetched(leader: NodeId, epoch: LeaderEpoch, change: impl FnOnce(&mut PartitionData)) -> Response {
    let mut partition = PartitionData {
        high_watermark: -1,
        ..PartitionData::default()
    };
    partition.current_leader.leader_id = leader;
    partition.current_leader.leader_epoch = epoch;
    change(&mut partition);
    let endpoints = hint(epoch, leader).endpoints.into_iter().map(|endpoint| NodeEndpoint {
        node_id: leader,
        host: endpoint.host,
        port: endpoint.port.into(),
        rack: None,
    });
    Response::Fetch(FetchResponse {
        responses: vec![FetchableTopicResponse {
            topic_id: Uuid::ONE,
            partitions: vec![partition],
            ..FetchableTopicResponse::default()
        }],
        node_endpoints: endpoints.collect(),
        ..FetchResponse::default()
    })
}

pub fn records(leader: NodeId, epoch: LeaderEpoch, batches: &[Bytes], high_watermark: Offset) -> Response {
    fetched(leader, epoch, |partition| {
        partition.records = Some(Records::Bytes(batches.concat().into()));
        partition.high_watermark = high_watermark;
    })
}

/// The error of the whole response, or else that of its partition.
pub fn error(response: Option<Response>) -> ErrorCode {
    let response = response.expect("a response");
    ErrorCode::from_code(match &response {
        _ if !response.error().is_none() => return response.error(),
        Response::Vote(response) => response.topics[0].partitions[0].error_code,
        Response::BeginQuorumEpoch(response) => response.topics[0].partitions[0].error_code,
        Response::EndQuorumEpoch(response) => response.topics[0].partitions[0].error_code,
        Response::Fetch(response) => response.responses[0].partitions[0].error_code,
        Response::FetchSnapshot(response) => response.topics[0].partitions[0].error_code,
        Response::DescribeQuorum(response) => response.topics[0].partitions[0].error_code,
        _ => 0,
    })
}

pub fn is_granted(response: Option<Response>) -> bool {
    let Some(Response::Vote(response)) = response else {
        panic!("{response:?}")
    };
    response.topics[0].partitions[0].vote_granted
}

pub fn partition(response: Option<Response>) -> PartitionData {
    let Some(Response::Fetch(mut response)) = response else {
        panic!("{response:?}")
    };
    response.responses.remove(0).partitions.remove(0)
}

pub fn position(request: &Request) -> Position {
    let Request::Fetch(fetch) = request else {
        panic!("{request:?}")
    };
    let partition = &fetch.topics[0].partitions[0];
    (partition.last_fetched_epoch, partition.fetch_offset)
}

pub fn candidacy(request: &Request) -> &vote_request::PartitionData {
    let Request::Vote(vote) = request else {
        panic!("{request:?}")
    };
    &vote.topics[0].partitions[0]
}

impl Request {
    pub fn is_fetch(&self) -> bool {
        matches!(self, Request::Fetch(_) | Request::FetchSnapshot(_))
    }
}
