//! A member with the consumer protocol (KIP-848).

use crate::members::{GROUP_ID, Member, REBALANCE_MS};
use crate::topics::NUMBERS;
use ottla_messages::consumer_group_heartbeat_request::{ConsumerGroupHeartbeatRequest, TopicPartitions};
use ottla_messages::consumer_group_heartbeat_response::ConsumerGroupHeartbeatResponse;
use ottla_types::ErrorCode;

/// Joins if necessary. Returns the error code, or `None` without a response.
pub async fn heartbeat(member: &mut Member, coordinator: i32) -> Option<i16> {
    let owned = TopicPartitions {
        topic_id: member.topic_id,
        partitions: member.owned.keys().copied().collect(),
    };
    let request = ConsumerGroupHeartbeatRequest {
        group_id: GROUP_ID.into(),
        member_id: member.id.clone(),
        member_epoch: member.epoch,
        instance_id: member.instance.clone(),
        rebalance_timeout_ms: REBALANCE_MS,
        subscribed_topic_names: Some(vec![NUMBERS.name.into()]),
        topic_partitions: Some(Vec::from_iter((!member.owned.is_empty()).then_some(owned))),
        ..Default::default()
    };
    let answer: ConsumerGroupHeartbeatResponse = member.client.ask(coordinator, &request, 1).await.ok()?;
    match ErrorCode::from_code(answer.error_code) {
        ErrorCode::None => member.epoch = answer.member_epoch,
        ErrorCode::NotCoordinator | ErrorCode::CoordinatorNotAvailable | ErrorCode::CoordinatorLoadInProgress => {}
        _ => member.prepare_to_join(),
    }
    if let Some(mut assignment) = answer.assignment {
        let topic = assignment.topic_partitions.pop().unwrap_or_default();
        member.topic_id = topic.topic_id;
        member.assign(topic.partitions.into_iter());
    }
    Some(answer.error_code)
}

pub async fn leave(mut member: Member, coordinator: i32) {
    // A static member keeps its partitions for its successor.
    member.epoch = if member.instance.is_some() { -2 } else { -1 };
    heartbeat(&mut member, coordinator).await;
}
