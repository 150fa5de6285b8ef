//! Ottla's tagged fields in DeleteRecords, with which `ottla partitions accept-loss` shows and gives up lost records.
//!
//! The request names what to give up, which may be nothing. The response has what was at stake before. Such a request
//! never moves the log start offset, so it is also allowed for compacted and internal topics.

use crate::events::{Author, admin};
use crate::replication::loss::Loss;
use crate::replication::partition::Partition;
use crate::services::Partitions;
use crate::session::context::Context;
use ottla_decisions::auth::resource::{Operation, Resource};
use ottla_decisions::metadata::Image;
use ottla_messages::delete_records_request::{AcceptedLoss, DeleteRecordsRequest};
use ottla_messages::delete_records_response::{
    AffectedTransaction, DeleteRecordsPartitionResult, DeleteRecordsResponse, DeleteRecordsTopicResult, LossAtStake,
    LostRange,
};
use ottla_system::spawn_blocking;
use ottla_types::{ErrorCode, PartitionId};
use std::sync::Arc;

/// Maximum number of ranges in a request. A leader never shows more.
const MAX_RANGES: usize = 1_000;

pub fn is_requested(request: &DeleteRecordsRequest) -> bool {
    let mut partitions = request.topics.iter().flat_map(|topic| &topic.partitions);
    partitions.any(|partition| partition.ottla_accepted_loss.is_some())
}

pub async fn handle(
    cx: &Context,
    image: &Image,
    partitions: &Partitions,
    request: DeleteRecordsRequest,
) -> DeleteRecordsResponse {
    // Finding the transactions reads the log, so a request may name only one partition.
    let is_single = matches!(&request.topics[..], [topic] if topic.partitions.len() == 1);
    let mut response = DeleteRecordsResponse::default();
    for topic in request.topics {
        let mut results = Vec::new();
        for asked in topic.partitions {
            let loss = match asked.ottla_accepted_loss {
                Some(accepted) if is_single && accepted.damaged.len() <= MAX_RANGES => {
                    let found = find(cx, image, partitions, &topic.name, asked.partition_index);
                    let author = cx.author();
                    let accepting = spawn_blocking(move || accept(&*found?, &accepted, &author));
                    accepting.await.unwrap_or(Err(ErrorCode::UnknownServerError))
                }
                _ => Err(ErrorCode::InvalidRequest),
            };
            results.push(DeleteRecordsPartitionResult {
                partition_index: asked.partition_index,
                low_watermark: -1,
                error_code: loss.as_ref().err().map_or(0, |error| error.code()),
                ottla_loss: loss.ok().map(encode).map(Box::new),
            });
        }
        response.topics.push(DeleteRecordsTopicResult {
            name: topic.name,
            partitions: results,
        });
    }
    response
}

fn find(
    cx: &Context,
    image: &Image,
    partitions: &Partitions,
    topic: &str,
    index: PartitionId,
) -> Result<Arc<Partition>, ErrorCode> {
    if !cx.allows(Operation::Delete, Resource::Topic(topic)) {
        return Err(ErrorCode::TopicAuthorizationFailed);
    }
    let id = image.topic_id(topic).ok_or(ErrorCode::UnknownTopicOrPartition)?;
    partitions.replicas.find(image, id, index)
}

fn accept(partition: &Partition, accepted: &AcceptedLoss, author: &Author) -> Result<Loss, ErrorCode> {
    let loss = partition.loss_at_stake()?;
    let damaged = accepted.damaged.iter().map(|range| range.start..range.end);
    let damaged = Vec::from_iter(damaged.filter(|range| range.start >= 0 && !range.is_empty()));
    // While the administrator was deciding, a leader that lacks other records may have been elected.
    let lost_end = loss.lost_end == Some(accepted.lost_end_from..accepted.lost_end_until);
    if lost_end || !damaged.is_empty() {
        let ranges = damaged.iter().chain(loss.lost_end.iter().filter(|_| lost_end));
        let offsets = Vec::from_iter(ranges.map(|range| format!("{range:?}"))).join(",");
        partition.accept_loss(damaged, lost_end)?;
        admin!(
            author,
            "Loss of records accepted",
            topic = partition.topic.as_str(),
            partition = partition.index,
            offsets
        );
    }
    Ok(loss)
}

fn encode(loss: Loss) -> LossAtStake {
    let damaged = loss.damaged.iter().map(|range| LostRange {
        start: range.start,
        end: range.end,
    });
    let transaction = |(first_offset, producer_id)| AffectedTransaction {
        first_offset,
        producer_id,
    };
    let lost_end = loss.lost_end.unwrap_or(-1..-1);
    LossAtStake {
        damaged: damaged.collect(),
        lost_end_from: lost_end.start,
        lost_end_until: lost_end.end,
        transactions: loss.transactions.into_iter().map(transaction).collect(),
        awaited_broker: loss.awaited.unwrap_or(-1),
    }
}
