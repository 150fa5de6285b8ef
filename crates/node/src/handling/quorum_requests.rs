//! Shared by the handlers for the metadata quorum: checks of the cluster id, the sender and the epoch.
//!
//! The quorum here has a single voter, so nothing is ever elected or changed. Its requests are still checked in full,
//! so that Kafka's tools and nodes get the errors that they expect.

use crate::quorum::active_controller::{QuorumHandle, Stopped};
use crate::services::{ControllerAccess, ControllerAt};
use crate::session::context::Context;
use compact_str::CompactString;
use ottla_base::types::{ErrorCode, LeaderEpoch, NodeId, Uuid};
use ottla_decisions::controller::Refusal;
use ottla_decisions::metadata::feature::KRAFT_VERSION;
use std::fmt;

/// The topic name by which requests refer to the metadata log. Its only partition is 0.
pub const METADATA_TOPIC: &str = "__cluster_metadata";

/// The metadata quorum, if this node is its leader.
pub fn led(controller: &ControllerAccess) -> Result<&QuorumHandle, Stopped> {
    match &controller.at {
        ControllerAt::Here(quorum) => Ok(quorum),
        ControllerAt::Elsewhere(_) => Err(Stopped),
    }
}

/// Whether the request is meant for another cluster. A request without a cluster id is accepted.
pub fn is_other_cluster(quorum: &QuorumHandle, named: Option<&CompactString>) -> bool {
    named.is_some_and(|named| named != quorum.cluster_id())
}

/// The leader of the metadata quorum, with its address on the listener that the client uses.
pub struct LeaderEndpoint {
    pub node_id: NodeId,
    pub host: CompactString,
    pub port: u16,
}

/// Returns `None` if the controller advertises no endpoint for the client's listener.
pub fn leader_endpoint(cx: &Context, quorum: &QuorumHandle) -> Option<LeaderEndpoint> {
    let endpoint = quorum.endpoint(&cx.peer.listener)?;
    Some(LeaderEndpoint {
        node_id: quorum.status().leader_id,
        host: endpoint.host.clone(),
        port: endpoint.port,
    })
}

/// The only partition of a request, if it is that of the metadata log.
macro_rules! only_partition {
    ($request:expr) => {
        match &$request.topics[..] {
            [topic] if topic.topic_name == $crate::handling::quorum_requests::METADATA_TOPIC => {
                match &topic.partitions[..] {
                    [partition] if partition.partition_index == 0 => Some(partition),
                    _ => None,
                }
            }
            _ => None,
        }
    };
}

/// A response that names the leader of the metadata quorum and its address. Vote, BeginQuorumEpoch and EndQuorumEpoch
/// have responses of the same shape, but of different types; `$schema` is the module of those types.
macro_rules! name_leader {
    ($schema:ident::$response:ident, $cx:expr, $quorum:expr, $checked:expr) => {{
        use ottla_schema::$schema::{NodeEndpoint, PartitionData, TopicData};
        use $crate::handling::quorum_requests::{METADATA_TOPIC, leader_endpoint};
        let error_code = $checked.err().map_or(0, ottla_base::types::ErrorCode::code);
        let status = $quorum.status();
        let partition = PartitionData {
            error_code,
            leader_id: status.leader_id,
            leader_epoch: status.leader_epoch,
            ..PartitionData::default()
        };
        let endpoint = leader_endpoint($cx, $quorum).map(|endpoint| NodeEndpoint {
            node_id: endpoint.node_id,
            host: endpoint.host,
            port: endpoint.port,
        });
        $response {
            topics: vec![TopicData {
                topic_name: METADATA_TOPIC.into(),
                partitions: vec![partition],
            }],
            node_endpoints: endpoint.into_iter().collect(),
            ..$response::default()
        }
    }};
}

pub(crate) use {name_leader, only_partition};

/// Checks a request between voters: its epoch must not be outdated, and the sender must be named.
pub fn check_voter_request(quorum: &QuorumHandle, sender: NodeId, epoch: LeaderEpoch) -> Result<(), ErrorCode> {
    if epoch < quorum.status().leader_epoch {
        return Err(ErrorCode::FencedLeaderEpoch);
    }
    if sender < 0 {
        return Err(ErrorCode::InvalidRequest);
    }
    Ok(())
}

/// Whether a request is meant for this node and its log dir. Old versions name neither.
pub fn is_addressee(quorum: &QuorumHandle, id: NodeId, directory: Uuid) -> bool {
    let status = quorum.status();
    let same_disk = [directory, status.voter_directory].contains(&Uuid::ZERO) || directory == status.voter_directory;
    id < 0 || (id == status.leader_id && same_disk)
}

/// Checks which leader another node has named. This node is the only voter, so the leader can only be this node, in its
/// own epoch.
pub fn check_leader_claim(quorum: &QuorumHandle, leader: NodeId, epoch: LeaderEpoch) -> Result<(), ErrorCode> {
    let status = quorum.status();
    if (leader, epoch) == (status.leader_id, status.leader_epoch) {
        return Ok(());
    }
    tracing::error!(
        "Node {leader} is said to lead the metadata in epoch {epoch}, but node {} is the only voter and leads in epoch {}.",
        status.leader_id,
        status.leader_epoch
    );
    Err(ErrorCode::UnknownServerError)
}

/// Whether the request names the listener that controllers use among themselves: the first one of this node.
pub fn has_default_listener<'n>(quorum: &QuorumHandle, mut named: impl Iterator<Item = &'n CompactString>) -> bool {
    let default = quorum.endpoints().first().map(|endpoint| endpoint.listener.as_str());
    default.is_none_or(|default| named.any(|name| name.to_uppercase() == default))
}

/// Requested change of the set of voters.
#[derive(Clone, Copy)]
pub enum Change {
    Adding,
    Removing,
}

/// The only voter of the quorum. It is displayed like a set of voters in Kafka.
pub struct Voters {
    pub id: NodeId,
    directory: Uuid,
    kraft_version: i16,
}

impl fmt::Display for Voters {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "[{}]", replica_key((self.id, self.directory)))
    }
}

impl Voters {
    /// Returns an error if the voters cannot be changed. That needs `kraft.version` 1, with which they are stored in
    /// the log.
    pub fn changeable(&self, change: Change) -> Result<(), Refusal> {
        if self.kraft_version > 0 {
            return Ok(());
        }
        let doing = match change {
            Change::Adding => "adding",
            Change::Removing => "removing",
        };
        Err(Refusal::new(
            ErrorCode::UnsupportedVersion,
            format!(
                "Cluster doesn't support {doing} voter because the {KRAFT_VERSION} feature is {}",
                self.kraft_version
            ),
        ))
    }
}

/// A replica of the quorum, as Kafka displays it.
pub fn replica_key((id, directory): (NodeId, Uuid)) -> String {
    match directory {
        Uuid::ZERO => format!("ReplicaKey(id={id}, directoryId=<undefined>)"),
        known => format!("ReplicaKey(id={id}, directoryId={known})"),
    }
}

/// Checks a request that changes the voters: it must be meant for this cluster, and name a node with its directory id.
pub fn check_change(
    quorum: &QuorumHandle,
    change: Change,
    cluster: Option<&CompactString>,
    (id, directory): (NodeId, Uuid),
) -> Result<Voters, Refusal> {
    if let Some(named) = cluster.filter(|_| is_other_cluster(quorum, cluster)) {
        let own = quorum.cluster_id();
        return Err(Refusal::new(
            ErrorCode::InconsistentClusterId,
            format!("The given id \"{named}\" doesn't match the cluster id \"{own}\""),
        ));
    }
    let status = quorum.status();
    quorum.check_epoch(status.leader_epoch).map_err(Refusal::bare)?;
    if id < 0 || directory == Uuid::ZERO {
        let what = match change {
            Change::Adding => "Add",
            Change::Removing => "Remove",
        };
        return Err(Refusal::new(
            ErrorCode::InvalidRequest,
            format!("{what} voter request didn't include a valid voter"),
        ));
    }
    Ok(Voters {
        id: status.leader_id,
        directory: status.voter_directory,
        kraft_version: status.kraft_version,
    })
}

/// Logs why a broker's request was refused, because the response contains only an error code.
pub fn note_refusal(what: &str, broker: NodeId, refusal: &Refusal) {
    let message = refusal.message.as_deref().unwrap_or_default();
    tracing::warn!("Refused {what} of broker {broker}: {:?} {message}", refusal.code);
}
