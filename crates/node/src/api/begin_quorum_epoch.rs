//! BeginQuorumEpoch (key 53, v0–1): the sender announces that it is the new leader of the metadata quorum (KIP-595).
//!
//! This node is the only voter and always the leader, so no other node can become one.

use crate::handling::quorum_requests;
use crate::quorum::active_controller::{QuorumHandle, Stopped};
use crate::services::ControllerAccess;
use crate::session::context::Context;
use ottla_base::types::ErrorCode;
use ottla_schema::begin_quorum_epoch_request as begin;
use ottla_schema::begin_quorum_epoch_request::BeginQuorumEpochRequest;
use ottla_schema::begin_quorum_epoch_response::{BeginQuorumEpochResponse, NodeEndpoint, PartitionData, TopicData};

pub async fn handle(
    cx: &Context,
    controller: &ControllerAccess,
    request: BeginQuorumEpochRequest,
) -> Result<BeginQuorumEpochResponse, Stopped> {
    let quorum = quorum_requests::led(controller)?;
    if quorum_requests::is_other_cluster(quorum, request.cluster_id.as_ref()) {
        return Ok(refused(ErrorCode::InconsistentClusterId));
    }
    let Some(claim) = only_partition(&request) else {
        return Ok(refused(ErrorCode::InvalidRequest));
    };
    let error = match check(quorum, request.voter_id, claim) {
        Err(ErrorCode::UnknownServerError) => return Ok(refused(ErrorCode::UnknownServerError)),
        checked => checked.err().map_or(0, ErrorCode::code),
    };
    let status = quorum.status();
    let partition = PartitionData {
        error_code: error,
        leader_id: status.leader_id,
        leader_epoch: status.leader_epoch,
        ..PartitionData::default()
    };
    let endpoint = quorum_requests::leader_endpoint(cx, quorum).map(|endpoint| NodeEndpoint {
        node_id: endpoint.node_id,
        host: endpoint.host,
        port: endpoint.port,
    });
    Ok(BeginQuorumEpochResponse {
        topics: vec![TopicData {
            topic_name: quorum_requests::METADATA_TOPIC.into(),
            partitions: vec![partition],
        }],
        node_endpoints: endpoint.into_iter().collect(),
        ..BeginQuorumEpochResponse::default()
    })
}

fn refused(error: ErrorCode) -> BeginQuorumEpochResponse {
    BeginQuorumEpochResponse {
        error_code: error.code(),
        ..BeginQuorumEpochResponse::default()
    }
}

fn only_partition(request: &BeginQuorumEpochRequest) -> Option<&begin::PartitionData> {
    let [topic] = &request.topics[..] else { return None };
    let [partition] = &topic.partitions[..] else {
        return None;
    };
    (topic.topic_name == quorum_requests::METADATA_TOPIC && partition.partition_index == 0).then_some(partition)
}

fn check(quorum: &QuorumHandle, voter_id: i32, claim: &begin::PartitionData) -> Result<(), ErrorCode> {
    quorum_requests::check_voter_request(quorum, claim.leader_id, claim.leader_epoch)?;
    quorum_requests::check_leader_claim(quorum, claim.leader_id, claim.leader_epoch)?;
    if quorum_requests::is_addressee(quorum, voter_id, claim.voter_directory_id) {
        Ok(())
    } else {
        Err(ErrorCode::InvalidVoterKey)
    }
}
