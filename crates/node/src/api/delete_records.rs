//! DeleteRecords (key 21, v0–2): deletes the records before an offset by moving the log start offset forward.
//!
//! The new log start offset is on disk before the response is sent. It is also written to the checkpoint file in which
//! Kafka looks for it.
//!
//! The request takes three steps: move the log start offset of each partition, write the checkpoint once for all of
//! them, and wait until the followers have moved theirs. The response has the low watermark, which is the lowest log
//! start offset of all live replicas.
//!
//! A request that accepts a loss does something else; see `loss`.

mod loss;

use crate::events::partitions::{self, Kind};
use crate::replication::partition::Partition;
use crate::replication::replica_manager::ReplicaManager;
use crate::services::{Metadata, Partitions};
use crate::session::context::Context;
use compact_str::CompactString;
use ottla_decisions::auth::resource::{Operation, Resource};
use ottla_decisions::controller::events::Transition;
use ottla_decisions::metadata::Image;
use ottla_messages::delete_records_request::DeleteRecordsRequest;
use ottla_messages::delete_records_response::{
    DeleteRecordsPartitionResult, DeleteRecordsResponse, DeleteRecordsTopicResult,
};
use ottla_system::{Instant, spawn_blocking};
use ottla_types::clock::milliseconds;
use ottla_types::{ErrorCode, Offset, PartitionId, topics};
use std::collections::BTreeMap;
use std::sync::Arc;
use tokio::time::timeout_at;

/// Offset that stands for the high watermark.
const ALL: Offset = -1;

/// The indexes of a topic and of its partition in the response.
type ResponseIndex = (usize, usize);

/// What the request says about one topic.
#[derive(Default)]
struct AskedTopic {
    offsets: BTreeMap<PartitionId, Offset>,
    /// Set by `ottla mirror`, which follows the log start of the source.
    mirror_source: Option<CompactString>,
}

/// A partition whose records below `before` are to be deleted.
#[derive(Clone)]
struct Deletion {
    place: ResponseIndex,
    partition: Arc<Partition>,
    before: Offset,
    /// The log start offset so far.
    start: Offset,
}

pub async fn handle(
    cx: &Context,
    metadata: &Metadata,
    partitions: &Partitions,
    request: DeleteRecordsRequest,
) -> DeleteRecordsResponse {
    if loss::is_requested(&request) {
        return loss::handle(cx, &metadata.image(), partitions, request).await;
    }
    let deadline = Instant::now() + milliseconds(request.timeout_ms);
    let (mut response, deletions) = check_all(cx, &metadata.image(), partitions, request);
    let manager = partitions.replica_manager.clone();
    let to_delete = deletions.clone();
    let starts = spawn_blocking(move || delete_all(&manager, &to_delete)).await;
    let starts = starts.unwrap_or_default();
    log_deletions(cx, &deletions, &starts);
    let mut starts = starts.into_iter();
    for Deletion { place, partition, .. } in deletions {
        let start = starts.next().unwrap_or(Err(ErrorCode::UnknownServerError));
        match (start, result_at(&mut response, place)) {
            (Ok(start), Some(result)) => wait_for_followers(&partition, start, deadline, result).await,
            (Err(error), Some(result)) => result.error_code = error.code(),
            (_, None) => {}
        }
    }
    response
}

fn log_deletions(cx: &Context, deletions: &[Deletion], starts: &[Result<Offset, ErrorCode>]) {
    let moved = deletions.iter().zip(starts).filter_map(|(deletion, start)| {
        Some(Transition {
            topic: deletion.partition.topic.clone(),
            partition: deletion.partition.index,
            from: deletion.start,
            to: start.ok().filter(|start| *start > deletion.start)?,
        })
    });
    partitions::log("Records deleted", Kind::Admin(&cx.author()), &Vec::from_iter(moved));
}

/// Returns a response with the errors so far, and the offset below which each other partition is to be deleted. All
/// high watermarks are read before the first flush. Otherwise a slow request could delete records that were written
/// after its retry.
fn check_all(
    cx: &Context,
    image: &Image,
    partitions: &Partitions,
    request: DeleteRecordsRequest,
) -> (DeleteRecordsResponse, Vec<Deletion>) {
    let mut response = DeleteRecordsResponse::default();
    let mut deletions = Vec::new();
    for (place, (name, AskedTopic { offsets, mirror_source })) in by_topic(request).into_iter().enumerate() {
        let is_allowed = cx.allows(Operation::Delete, Resource::Topic(&name))
            && (mirror_source.is_none() || cx.allows(Operation::ClusterAction, Resource::Cluster));
        let mut results = Vec::new();
        for (partition_index, offset) in offsets {
            let found = if is_allowed {
                find(partitions, image, &name, partition_index)
            } else {
                Err(ErrorCode::TopicAuthorizationFailed)
            };
            let checked = found.and_then(|partition| {
                let before = check(&partition, offset, mirror_source.as_deref())?;
                deletions.push(Deletion {
                    place: (place, results.len()),
                    start: partition.log_start(),
                    partition,
                    before,
                });
                Ok(())
            });
            results.push(DeleteRecordsPartitionResult {
                partition_index,
                low_watermark: -1,
                error_code: checked.err().map_or(0, ErrorCode::code),
                ottla_loss: None,
            });
        }
        response.topics.push(DeleteRecordsTopicResult {
            name,
            partitions: results,
        });
    }
    (response, deletions)
}

/// As in Kafka, the response names each partition once, and no topic without partitions. If the request names a
/// partition several times, its last offset counts.
fn by_topic(request: DeleteRecordsRequest) -> BTreeMap<CompactString, AskedTopic> {
    let mut topics: BTreeMap<_, AskedTopic> = BTreeMap::new();
    for topic in request.topics.into_iter().filter(|topic| !topic.partitions.is_empty()) {
        let offsets = topic
            .partitions
            .iter()
            .map(|asked| (asked.partition_index, asked.offset));
        let asked = topics.entry(topic.name).or_default();
        asked.offsets.extend(offsets);
        asked.mirror_source = topic.ottla_mirror_source;
    }
    topics
}

fn result_at(
    response: &mut DeleteRecordsResponse,
    (topic, index): ResponseIndex,
) -> Option<&mut DeleteRecordsPartitionResult> {
    response.topics.get_mut(topic)?.partitions.get_mut(index)
}

/// Waits until the followers have deleted the records, too. Otherwise the records would be back after a change of the
/// leader.
async fn wait_for_followers(
    partition: &Partition,
    start: Offset,
    deadline: Instant,
    result: &mut DeleteRecordsPartitionResult,
) {
    let everywhere = timeout_at(deadline, partition.deleted_everywhere(start)).await;
    let (low_watermark, error) = match everywhere {
        Ok(Ok(lowest)) => (lowest, 0),
        Ok(Err(error)) => (-1, error.code()),
        Err(_) => (
            partition.state().low_watermark().unwrap_or(-1),
            ErrorCode::RequestTimedOut.code(),
        ),
    };
    (result.low_watermark, result.error_code) = (low_watermark, error);
}

/// The partition, if this broker leads it. Records of internal topics cannot be deleted.
fn find(partitions: &Partitions, image: &Image, topic: &str, index: i32) -> Result<Arc<Partition>, ErrorCode> {
    let id = image.topic_id(topic).ok_or(ErrorCode::UnknownTopicOrPartition)?;
    if topics::is_internal(topic) && image.partition(id, index).is_some() {
        return Err(ErrorCode::InvalidTopicException);
    }
    let partition = partitions.replicas.find(image, id, index)?;
    partition.role().check_leadership(-1)?;
    Ok(partition)
}

/// The offset below which records are to be deleted. Only committed records can be deleted, and not if the topic's
/// `cleanup.policy` is only `compact`.
fn check(partition: &Partition, before: Offset, mirror_source: Option<&str>) -> Result<Offset, ErrorCode> {
    let settings = partition.log().settings();
    settings
        .check_mirror_source(mirror_source)
        .map_err(|rejection| rejection.code)?;
    if settings.batches.compacted && !settings.delete && mirror_source.is_none() {
        return Err(ErrorCode::PolicyViolation);
    }
    let high_watermark = partition.log().high_watermark();
    let before = if before == ALL { high_watermark } else { before };
    if before < 0 || before > high_watermark {
        return Err(ErrorCode::OffsetOutOfRange);
    }
    Ok(before)
}

/// Moves the log start offsets, flushes them together, and returns the new ones.
fn delete_all(ReplicaManager { dirs, .. }: &ReplicaManager, deletions: &[Deletion]) -> Vec<Result<Offset, ErrorCode>> {
    let mut logs = Vec::new();
    let starts = Vec::from_iter(deletions.iter().map(|Deletion { partition, before, .. }| {
        // The leader may have changed while earlier partitions were handled.
        partition.role().check_leadership(-1)?;
        let start = partition.move_log_start(*before)?;
        let log = dirs.hosted(&partition.topic, partition.index);
        logs.push(log.ok_or(ErrorCode::KafkaStorageError)?);
        Ok(start)
    }));
    let kept = dirs.keep_log_starts(&logs).or(Err(ErrorCode::KafkaStorageError));
    starts
        .into_iter()
        .map(|start| start.and_then(|start| kept.map(|()| start)))
        .collect()
}
