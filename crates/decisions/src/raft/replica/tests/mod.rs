//! Tests of the replica. `simulation/` runs whole quorums under random faults. The other files test one replica, whose
//! peers the test plays (`node.rs`).

mod disk;
mod elections;
mod following;
mod hostile;
mod leading;
mod membership;
mod messages;
mod node;
mod simulation;
mod voting;

use crate::raft::epoch::voter;
use crate::raft::observers::ReplicaKey;
use crate::raft::replica::messages::convert_endpoints;
use crate::raft::replica::{Request, Settings, Voters};
use crate::raft::requests::Requester;
use ottla_config::voters::Address;
use ottla_messages::add_raft_voter_request::{AddRaftVoterRequest, Listener};
use ottla_messages::api_versions_response::{ApiVersionsResponse, SupportedFeatureKey};
use ottla_messages::remove_raft_voter_request::RemoveRaftVoterRequest;
use ottla_messages::voters_record::Endpoint;
use ottla_types::{NodeId, Uuid};

const CLUSTER: &str = "cluster";
const LISTENER: &str = "CONTROLLER";
const ELECTION_TIMEOUT: i64 = 1_000;
const FETCH_TIMEOUT: i64 = 2_000;
const REQUEST_TIMEOUT: i64 = 2_000;

/// The key of a node with its first disk.
fn key(id: NodeId) -> ReplicaKey {
    (id, Uuid([id as u8 + 1; 16]))
}

/// The key of a node that has lost its first disk.
fn key_with_new_disk(id: NodeId) -> ReplicaKey {
    (id, Uuid([id as u8 + 101; 16]))
}

/// The host name of a node is its id.
fn address(id: NodeId) -> Address {
    Address {
        host: id.to_string(),
        port: 9093,
    }
}

fn endpoints(id: NodeId) -> Vec<Endpoint> {
    vec![Endpoint {
        name: LISTENER.into(),
        host: id.to_string().into(),
        port: 9093,
    }]
}

fn voters(ids: &[NodeId]) -> Voters {
    Voters::new(ids.iter().map(|id| voter(*id, key(*id).1, endpoints(*id))))
}

/// The settings of a controller, with Kafka's default times.
fn settings(id: NodeId, static_voters: &[NodeId]) -> Settings {
    Settings {
        requester: Requester {
            node_id: id,
            cluster_id: CLUSTER.into(),
            directory: key(id).1,
            max_wait_ms: 500,
            fetch_bytes: 1 << 20,
            snapshot_bytes: 1 << 20,
        },
        listener: LISTENER.into(),
        endpoints: endpoints(id),
        static_voters: static_voters.iter().map(|id| (*id, address(*id))).collect(),
        servers: Vec::new(),
        auto_join: false,
        election_timeout_ms: ELECTION_TIMEOUT,
        election_backoff_max_ms: 1_000,
        fetch_timeout_ms: FETCH_TIMEOUT,
        request_timeout_ms: REQUEST_TIMEOUT,
        retry_backoff_ms: 20,
    }
}

fn add_voter((voter_id, voter_directory_id): ReplicaKey) -> Request {
    Request::AddRaftVoter(AddRaftVoterRequest {
        cluster_id: Some(CLUSTER.into()),
        timeout_ms: 30_000,
        voter_id,
        voter_directory_id,
        listeners: convert_endpoints!(endpoints(voter_id), Listener),
        ack_when_committed: true,
    })
}

fn remove_voter((voter_id, voter_directory_id): ReplicaKey) -> Request {
    Request::RemoveRaftVoter(RemoveRaftVoterRequest {
        cluster_id: Some(CLUSTER.into()),
        voter_id,
        voter_directory_id,
    })
}

/// The ApiVersions response of a controller that supports kraft.version up to this level.
fn supporting(max_version: i16) -> ApiVersionsResponse {
    ApiVersionsResponse {
        supported_features: vec![SupportedFeatureKey {
            name: "kraft.version".into(),
            min_version: 0,
            max_version,
        }],
        ..ApiVersionsResponse::default()
    }
}
