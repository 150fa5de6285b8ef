//! A Produce request of `ottla restore` or `ottla mirror`: batches that keep their offsets, timestamps and markers.
//!
//! They bypass the checks for producers, so the client needs ClusterAction, like a broker that writes markers. A
//! partition with null records gets the end of its log as its base offset, once all of that is committed.
//! `ottla_mirror_sources` has one entry for each topic, which is empty unless the topic is a mirror.
//!
//! Kafka skips the tagged fields, and would append at other offsets. So the tools first send a request with empty
//! records. Kafka refuses that; here it only checks the client's rights.

use super::disk_waits::DiskWaits;
use super::{ALL, Refusal, encode, find_topic, refuse_whole};
use crate::replication::in_sync::Uncommitted;
use crate::replication::partition::{Appended, Partition};
use crate::services::Partitions;
use crate::session::context::Context;
use crate::session::outcome::Reply;
use ottla_decisions::auth::resource::{Operation, Resource};
use ottla_decisions::metadata::Image;
use ottla_messages::produce_request::{PartitionProduceData, ProduceRequest, TopicProduceData};
use ottla_messages::produce_response::{PartitionProduceResponse, ProduceResponse, TopicProduceResponse};
use ottla_messages::writer::Records;
use ottla_records::validate::Rejection;
use ottla_system::Instant;
use ottla_system::blocking::may_take_long;
use ottla_types::clock::milliseconds;
use ottla_types::{ErrorCode, topics};
use std::sync::Arc;
use tokio::time::timeout_at;

/// Batches that are in a log, but perhaps not committed yet.
struct Written {
    partition: Arc<Partition>,
    appended: Appended,
    uncommitted: Option<Uncommitted>,
    bytes: usize,
}

pub async fn handle(
    cx: &Context,
    image: &Image,
    partitions: &Partitions,
    request: &ProduceRequest,
) -> Reply<ProduceResponse> {
    if request.acks != ALL {
        return refuse_whole(cx, request, &Rejection::new(ErrorCode::InvalidRequest, ""));
    }
    if !cx.allows(Operation::ClusterAction, Resource::Cluster) {
        return refuse_whole(cx, request, &Rejection::new(ErrorCode::ClusterAuthorizationFailed, ""));
    }
    let deadline = Instant::now() + milliseconds(request.timeout_ms);
    let timed_out = || Refusal::from(ErrorCode::RequestTimedOut);
    // All partitions are written before the first wait, so that their followers copy them together.
    let mut written = Vec::new();
    for (at, topic) in request.topic_data.iter().enumerate() {
        let source = request
            .ottla_mirror_sources
            .get(at)
            .map(|source| source.as_str())
            .filter(|source| !source.is_empty());
        let allowed = check_topic(cx, image, topic);
        for data in &topic.partition_data {
            let appending = async {
                allowed?;
                append(image, partitions, topic, source, data).await
            };
            written.push(
                timeout_at(deadline, appending)
                    .await
                    .unwrap_or_else(|_| Err(timed_out())),
            );
        }
    }
    let mut disk_waits = DiskWaits::default();
    for written in written.iter().flatten().flatten() {
        disk_waits.note_append(cx, &written.partition, written.bytes);
    }
    let mut written = written.into_iter();
    let mut response = ProduceResponse {
        throttle_time_ms: cx.produced(cx.size),
        ..ProduceResponse::default()
    };
    for topic in &request.topic_data {
        let mut partition_responses = Vec::new();
        for (&PartitionProduceData { index, .. }, written) in topic.partition_data.iter().zip(&mut written) {
            partition_responses.push(match written {
                Ok(Some(written)) => {
                    let committed = timeout_at(deadline, commit(partitions, written)).await;
                    encode(index, committed.unwrap_or_else(|_| Err(timed_out())))
                }
                Ok(None) => PartitionProduceResponse {
                    index,
                    ..PartitionProduceResponse::default()
                },
                Err(refusal) => encode(index, Err(refusal)),
            });
        }
        response.responses.push(TopicProduceResponse {
            name: topic.name.clone(),
            topic_id: topic.topic_id,
            partition_responses,
        });
    }
    disk_waits.wait(partitions, &mut response).await;
    Reply::Send(response)
}

fn check_topic(cx: &Context, image: &Image, topic: &TopicProduceData) -> Result<(), ErrorCode> {
    let name = find_topic(image, topic).map_or(&topic.name, |found| &found.name);
    if !cx.allows(Operation::Write, Resource::Topic(name)) {
        Err(ErrorCode::TopicAuthorizationFailed)
    } else if topics::is_internal(name) {
        Err(ErrorCode::InvalidTopicException)
    } else {
        Ok(())
    }
}

/// Returns `None` if the records are empty.
async fn append(
    image: &Image,
    partitions: &Partitions,
    topic: &TopicProduceData,
    source: Option<&str>,
    data: &PartitionProduceData,
) -> Result<Option<Written>, Refusal> {
    let records = match &data.records {
        None => &[][..],
        Some(Records::Bytes(records)) if !records.is_empty() => records,
        Some(_) => return Ok(None),
    };
    let id = find_topic(image, topic).ok_or(ErrorCode::UnknownTopicOrPartition)?.id;
    let partition = partitions.replicas.find(image, id, data.index)?;
    partition.wait_for_disk().await;
    let appended = may_take_long(|| partition.append_restored(records, source, partitions.clock.now()));
    let (appended, uncommitted) = appended.map_err(|rejection| Refusal {
        message: Some(rejection.message.as_str().into()),
        ..rejection.code.into()
    })?;
    Ok(Some(Written {
        partition,
        appended,
        uncommitted,
        bytes: records.len(),
    }))
}

async fn commit(partitions: &Partitions, written: Written) -> Result<Appended, Refusal> {
    if written.appended.flush_due {
        written.partition.flush_together(partitions.clock.now()).await?;
    }
    if let Some(uncommitted) = written.uncommitted {
        written.partition.committed(uncommitted).await?;
    }
    Ok(written.appended)
}
