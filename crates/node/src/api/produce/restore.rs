//! A Produce request of `ottla restore`: batches for one partition that keep their offsets, timestamps and markers.
//!
//! They bypass the checks for producers, so the client needs ClusterAction, like a broker that writes markers.
//!
//! Kafka skips the tagged field, and would append at other offsets. So the tool first sends a request without records.
//! Kafka refuses that; here it only checks the client's rights.

use super::{ALL, Refusal, encode, find_topic, refuse_whole};
use crate::replication::partition::Appended;
use crate::services::Partitions;
use crate::session::context::Context;
use crate::session::outcome::Reply;
use ottla_decisions::auth::resource::{Operation, Resource};
use ottla_decisions::metadata::Image;
use ottla_messages::produce_request::{ProduceRequest, TopicProduceData};
use ottla_messages::produce_response::{PartitionProduceResponse, ProduceResponse, TopicProduceResponse};
use ottla_messages::writer::Records;
use ottla_records::validate::Rejection;
use ottla_system::blocking::may_take_long;
use ottla_types::clock::milliseconds;
use ottla_types::{ErrorCode, topics};
use tokio::time::timeout;

pub async fn handle(
    cx: &Context,
    image: &Image,
    partitions: &Partitions,
    request: &ProduceRequest,
) -> Reply<ProduceResponse> {
    let topic = match &request.topic_data[..] {
        [topic] if topic.partition_data.len() == 1 && request.acks == ALL => topic,
        _ => return refuse_whole(request, &Rejection::new(ErrorCode::InvalidRequest, "")),
    };
    let index = topic.partition_data[0].index;
    let appended = timeout(milliseconds(request.timeout_ms), append(cx, image, partitions, topic)).await;
    let answer = match appended.unwrap_or(Err(ErrorCode::RequestTimedOut.into())).transpose() {
        Some(appended) => encode(index, appended),
        None => PartitionProduceResponse {
            index,
            ..PartitionProduceResponse::default()
        },
    };
    Reply::Send(ProduceResponse {
        responses: vec![TopicProduceResponse {
            name: topic.name.clone(),
            topic_id: topic.topic_id,
            partition_responses: vec![answer],
        }],
        throttle_time_ms: cx.produced(cx.size),
        ..ProduceResponse::default()
    })
}

/// Returns once the batches are committed, or `None` if there are none.
async fn append(
    cx: &Context,
    image: &Image,
    partitions: &Partitions,
    topic: &TopicProduceData,
) -> Result<Option<Appended>, Refusal> {
    let found = find_topic(image, topic);
    let data = &topic.partition_data[0];
    let name = found.map_or(&topic.name, |found| &found.name);
    if !cx.allows(Operation::ClusterAction, Resource::Cluster) {
        return Err(ErrorCode::ClusterAuthorizationFailed.into());
    }
    if !cx.allows(Operation::Write, Resource::Topic(name)) {
        return Err(ErrorCode::TopicAuthorizationFailed.into());
    }
    if topics::is_internal(name) {
        return Err(ErrorCode::InvalidTopicException.into());
    }
    let records = match &data.records {
        Some(Records::Bytes(records)) if !records.is_empty() => records,
        _ => return Ok(None),
    };
    let id = found.ok_or(ErrorCode::UnknownTopicOrPartition)?.id;
    let partition = partitions.replicas.find(image, id, data.index)?;
    partition.wait_for_disk().await;
    let now = partitions.clock.now();
    let (appended, uncommitted) =
        may_take_long(|| partition.append_restored(records, now)).map_err(|rejection| Refusal {
            message: Some(rejection.message.as_str().into()),
            ..rejection.code.into()
        })?;
    if appended.flush_due {
        partition.flush_together(now).await?;
    }
    if let Some(uncommitted) = uncommitted {
        partition.committed(uncommitted).await?;
    }
    Ok(Some(appended))
}
