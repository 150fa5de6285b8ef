//! ShareAcknowledge (key 79, v1–2): accepts, releases or rejects records that a member of a share group has acquired,
//! or renews their locks. The response comes once that is stored in the share coordinator.

use crate::api_common::leaders::Leaders;
use crate::api_common::share_consumers::{
    ShareConsumer, acknowledgements, by_topic, check_member, connection, leader_hint,
};
use crate::services::{Coordination, Metadata};
use crate::session::context::Context;
use crate::share_fetch::CLOSE;
use ottla_decisions::share::ShareError;
use ottla_messages::Failing;
use ottla_messages::share_acknowledge_request::ShareAcknowledgeRequest;
use ottla_messages::share_acknowledge_response::{
    LeaderIdAndEpoch, NodeEndpoint, PartitionData, ShareAcknowledgeResponse, ShareAcknowledgeTopicResponse,
};

pub async fn handle(
    cx: &Context,
    metadata: &Metadata,
    coordinators: &Coordination,
    request: ShareAcknowledgeRequest,
) -> ShareAcknowledgeResponse {
    let sharing = &coordinators.sharing;
    let image = metadata.image();
    let epoch = request.share_session_epoch;
    let key = check_member(cx, metadata, request.group_id.as_deref(), request.member_id.as_deref());
    let checked = key.and_then(|key| {
        let acknowledgements = acknowledgements!(request)?;
        let connection = connection(cx, sharing)?;
        sharing.continue_session(&key, epoch, connection)?;
        Ok((key, acknowledgements, connection))
    });
    let (key, acknowledgements, connection) = match checked {
        Ok(checked) => checked,
        Err(error) => return ShareAcknowledgeResponse::failed(error.code()),
    };
    let mut consumer = ShareConsumer::new(cx, &image, sharing, key);
    let results = consumer.acknowledge(sharing, acknowledgements).await;
    if epoch == CLOSE {
        sharing.close_session(connection);
    }
    let image = metadata.image();
    let mut leaders = Leaders::new(metadata, &cx.peer, &image);
    let partitions = results.into_iter().map(|(at, result)| {
        let (error_code, error_message) = ShareError::fields(&result);
        let (leader_id, leader_epoch) = leader_hint(&mut leaders, at, error_code);
        let partition = PartitionData {
            partition_index: at.1,
            error_code,
            error_message,
            current_leader: LeaderIdAndEpoch {
                leader_id,
                leader_epoch,
            },
        };
        (at, partition)
    });
    let topics = by_topic(partitions).into_iter();
    ShareAcknowledgeResponse {
        acquisition_lock_timeout_ms: consumer.settings.lock_duration_ms,
        responses: topics
            .map(|(topic_id, partitions)| ShareAcknowledgeTopicResponse { topic_id, partitions })
            .collect(),
        node_endpoints: leaders.endpoints(|broker, endpoint| NodeEndpoint {
            node_id: broker.id,
            host: endpoint.host.clone(),
            port: endpoint.port.into(),
            rack: broker.rack.clone(),
        }),
        ..Default::default()
    }
}
