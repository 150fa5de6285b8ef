//! DescribeQuorum (key 55, v0–2): the leader of the metadata quorum, and how far its voters and observers have
//! replicated the log (KIP-595, KIP-853).
//!
//! A broker whose controller is in another process forwards the request, because only the leader knows the progress of
//! the other nodes.

use crate::handling::quorum_requests;
use crate::quorum::active_controller::{QuorumHandle, Stopped};
use crate::quorum::serving::{Progress, ReplicaKey};
use crate::services::{ControllerAccess, Process};
use crate::session::context::Context;
use ottla_base::clock::Uptime;
use ottla_base::types::{ErrorCode, Timestamp};
use ottla_decisions::auth::resource::Operation;
use ottla_schema::describe_quorum_request::DescribeQuorumRequest;
use ottla_schema::describe_quorum_response::{
    DescribeQuorumResponse, Listener, Node, PartitionData, ReplicaState, TopicData,
};

pub async fn handle(
    cx: &Context,
    process: &Process,
    controller: &ControllerAccess,
    request: DescribeQuorumRequest,
) -> Result<DescribeQuorumResponse, Stopped> {
    let refuse = |error: ErrorCode| DescribeQuorumResponse {
        error_code: error.code(),
        error_message: Some(error.text().into()),
        ..DescribeQuorumResponse::default()
    };
    let answer = |quorum: &QuorumHandle| answer(process, quorum, &request);
    controller
        .ask_quorum(cx, &request, Operation::Describe, refuse, answer)
        .await
}

fn answer(process: &Process, quorum: &QuorumHandle, request: &DescribeQuorumRequest) -> DescribeQuorumResponse {
    let topics = request.topics.iter().map(|topic| {
        let describe = |index: i32| match (topic.topic_name.as_str(), index) {
            (quorum_requests::METADATA_TOPIC, 0) => describe(process, quorum),
            _ => PartitionData {
                partition_index: index,
                error_code: ErrorCode::UnknownTopicOrPartition.code(),
                error_message: Some(ErrorCode::UnknownTopicOrPartition.text().into()),
                ..PartitionData::default()
            },
        };
        let partitions = topic
            .partitions
            .iter()
            .map(|partition| describe(partition.partition_index));
        TopicData {
            topic_name: topic.topic_name.clone(),
            partitions: partitions.collect(),
        }
    });
    let topics: Vec<TopicData> = topics.collect();
    let described = topics
        .iter()
        .flat_map(|topic| &topic.partitions)
        .any(|partition| partition.error_code == 0);
    let nodes = if described { nodes(quorum) } else { Vec::new() };
    DescribeQuorumResponse {
        topics,
        nodes,
        ..DescribeQuorumResponse::default()
    }
}

/// The state of the metadata log. The leader is the only voter, and counts as caught up at this moment.
fn describe(process: &Process, quorum: &QuorumHandle) -> PartitionData {
    let status = quorum.status();
    let (now, uptime) = (process.clock.now(), process.clock.uptime());
    // Progress is measured in uptime, but the response needs wall clock times.
    let date = |at: Uptime| now - (uptime - at);
    let leader = ReplicaState {
        replica_id: status.leader_id,
        replica_directory_id: status.voter_directory,
        log_end_offset: status.log_end,
        last_fetch_timestamp: now,
        last_caught_up_timestamp: now,
    };
    PartitionData {
        leader_id: status.leader_id,
        leader_epoch: status.leader_epoch,
        high_watermark: status.high_watermark,
        current_voters: vec![leader],
        observers: quorum
            .observers()
            .into_iter()
            .map(|known| observer(known, date))
            .collect(),
        ..PartitionData::default()
    }
}

/// The progress of a node that fetches the log without a vote. A time of -1 means that it has never caught up.
fn observer(
    ((replica_id, replica_directory_id), progress): (ReplicaKey, Progress),
    date: impl Fn(Uptime) -> Timestamp,
) -> ReplicaState {
    ReplicaState {
        replica_id,
        replica_directory_id,
        log_end_offset: progress.end_offset,
        last_fetch_timestamp: date(progress.last_fetch),
        last_caught_up_timestamp: progress.last_caught_up.map_or(-1, date),
    }
}

/// The endpoints of the voters. This quorum has only one. Observers are not included, because other nodes do not
/// connect to them.
fn nodes(quorum: &QuorumHandle) -> Vec<Node> {
    let listeners = quorum.endpoints().iter().map(|endpoint| Listener {
        name: endpoint.listener.clone(),
        host: endpoint.host.clone(),
        port: endpoint.port,
    });
    vec![Node {
        node_id: quorum.status().leader_id,
        listeners: listeners.collect(),
    }]
}
