//! OffsetForLeaderEpoch (key 23, v2–4): the end offset of a leader epoch, with which followers and consumers find the
//! point where logs diverge (KIP-320).
//!
//! The client names the epoch of the last record that it has. The leader returns the largest epoch of its own that is
//! not above that one, and the offset at which it ends. If the client's position is beyond that offset, it has records
//! that the leader does not have.

use crate::services::{Metadata, Partitions};
use crate::session::context::Context;
use ottla_decisions::auth::resource::{Operation, Resource};
use ottla_decisions::metadata::Image;
use ottla_messages::offset_for_leader_epoch_request::{OffsetForLeaderEpochRequest, OffsetForLeaderPartition};
use ottla_messages::offset_for_leader_epoch_response::{
    EpochEndOffset, OffsetForLeaderEpochResponse, OffsetForLeaderTopicResult,
};
use ottla_types::{ErrorCode, LeaderEpoch, Offset};
use tokio::task::coop::consume_budget;

pub async fn handle(
    cx: &Context,
    metadata: &Metadata,
    partitions: &Partitions,
    request: OffsetForLeaderEpochRequest,
) -> OffsetForLeaderEpochResponse {
    let image = metadata.image();
    let mut topics = Vec::with_capacity(request.topics.len());
    let mut denied = Vec::new();
    // Followers send this request, too. They need ClusterAction on the cluster instead of Describe on each topic.
    let is_broker = cx.would_allow(Operation::ClusterAction, Resource::Cluster);
    if is_broker && request.replica_id >= 0 {
        cx.peer.exempt();
    }
    for topic in request.topics {
        if !is_broker && !cx.allows(Operation::Describe, Resource::Topic(&topic.topic)) {
            let partitions = topic.partitions.iter().map(|asked| EpochEndOffset {
                partition: asked.partition,
                error_code: ErrorCode::TopicAuthorizationFailed.code(),
                ..EpochEndOffset::default()
            });
            denied.push(OffsetForLeaderTopicResult {
                partitions: partitions.collect(),
                topic: topic.topic,
            });
            continue;
        }
        let mut results = Vec::with_capacity(topic.partitions.len());
        for asked in topic.partitions {
            // A request may name hundreds of thousands of partitions, so other clients on this thread get their turn in
            // between.
            consume_budget().await;
            let found = find(partitions, &image, &topic.topic, &asked);
            let nothing = EpochEndOffset {
                partition: asked.partition,
                ..EpochEndOffset::default()
            };
            results.push(match found {
                Ok((leader_epoch, end_offset)) => EpochEndOffset {
                    leader_epoch,
                    end_offset,
                    ..nothing
                },
                Err(error) => EpochEndOffset {
                    error_code: error.code(),
                    ..nothing
                },
            });
        }
        topics.push(OffsetForLeaderTopicResult {
            topic: topic.topic,
            partitions: results,
        });
    }
    topics.append(&mut denied);
    OffsetForLeaderEpochResponse {
        topics,
        ..OffsetForLeaderEpochResponse::default()
    }
}

/// Answers for one partition. Only the leader may, because the log of a follower could itself have diverged.
fn find(
    partitions: &Partitions,
    image: &Image,
    topic: &str,
    asked: &OffsetForLeaderPartition,
) -> Result<(LeaderEpoch, Offset), ErrorCode> {
    let id = image.topic_id(topic).ok_or(ErrorCode::UnknownTopicOrPartition)?;
    let partition = partitions.replicas.find(image, id, asked.partition)?;
    let role = partition.role().check_leadership(asked.current_leader_epoch)?;
    let found = partition.log().epoch_end_offset(asked.leader_epoch).unwrap_or((-1, -1));
    partition.check_role(role).map(|()| found)
}
