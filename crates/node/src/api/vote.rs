//! Vote (key 52, v0–2): a candidate asks for this node's vote, to become the leader of the metadata quorum (KIP-595, with pre-votes of KIP-996).
//!
//! This node is the only voter and always leads, so it grants no vote and names itself as the leader. A later epoch does not change that, because no
//! node can win it without this vote.

use crate::handling::quorum_requests;
use crate::quorum::active_controller::{QuorumHandle, Stopped};
use crate::services::ControllerAccess;
use crate::session::context::Context;
use ottla_base::types::ErrorCode;
use ottla_schema::vote_request;
use ottla_schema::vote_request::VoteRequest;
use ottla_schema::vote_response::{NodeEndpoint, PartitionData, TopicData, VoteResponse};

pub async fn handle(
    cx: &Context,
    controller: &ControllerAccess,
    request: VoteRequest,
) -> Result<VoteResponse, Stopped> {
    let quorum = quorum_requests::led(controller)?;
    if quorum_requests::is_other_cluster(quorum, request.cluster_id.as_ref()) {
        return Ok(refused(ErrorCode::InconsistentClusterId));
    }
    let Some(candidacy) = only_partition(&request) else {
        return Ok(refused(ErrorCode::InvalidRequest));
    };
    let status = quorum.status();
    let partition = PartitionData {
        error_code: check(quorum, request.voter_id, candidacy)
            .err()
            .map_or(0, ErrorCode::code),
        leader_id: status.leader_id,
        leader_epoch: status.leader_epoch,
        vote_granted: false,
        ..PartitionData::default()
    };
    let endpoint = quorum_requests::leader_endpoint(cx, quorum).map(|endpoint| NodeEndpoint {
        node_id: endpoint.node_id,
        host: endpoint.host,
        port: endpoint.port,
    });
    Ok(VoteResponse {
        topics: vec![TopicData {
            topic_name: quorum_requests::METADATA_TOPIC.into(),
            partitions: vec![partition],
        }],
        node_endpoints: endpoint.into_iter().collect(),
        ..VoteResponse::default()
    })
}

fn refused(error: ErrorCode) -> VoteResponse {
    VoteResponse {
        error_code: error.code(),
        ..VoteResponse::default()
    }
}

fn only_partition(request: &VoteRequest) -> Option<&vote_request::PartitionData> {
    let [topic] = &request.topics[..] else { return None };
    let [partition] = &topic.partitions[..] else {
        return None;
    };
    (topic.topic_name == quorum_requests::METADATA_TOPIC && partition.partition_index == 0).then_some(partition)
}

fn check(quorum: &QuorumHandle, voter_id: i32, candidacy: &vote_request::PartitionData) -> Result<(), ErrorCode> {
    let (last, epoch) = (candidacy.last_offset_epoch, candidacy.replica_epoch);
    // A pre-vote keeps the sender's current epoch, which may have records; the epoch of a real candidate is new.
    let impossible = if candidacy.pre_vote {
        last > epoch
    } else {
        last >= epoch
    };
    if candidacy.last_offset < 0 || last < 0 || impossible {
        return Err(ErrorCode::InvalidRequest);
    }
    quorum_requests::check_voter_request(quorum, candidacy.replica_id, epoch)?;
    if quorum_requests::is_addressee(quorum, voter_id, candidacy.voter_directory_id) {
        Ok(())
    } else {
        Err(ErrorCode::InvalidVoterKey)
    }
}
