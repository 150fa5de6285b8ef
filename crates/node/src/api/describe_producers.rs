//! DescribeProducers (key 61, v0): the producers that a replica of a partition remembers. Followers can answer this,
//! too (KIP-664).
//!
//! Administrators use this to find hanging transactions: the response shows the offset at which each producer's open
//! transaction begins.

use crate::services::{Metadata, Partitions};
use crate::session::context::Context;
use compact_str::CompactString;
use ottla_decisions::auth::resource::{Operation, Resource};
use ottla_decisions::controller::check_topic_name;
use ottla_decisions::metadata::Image;
use ottla_messages::describe_producers_request::DescribeProducersRequest;
use ottla_messages::describe_producers_response::{
    DescribeProducersResponse, PartitionResponse, ProducerState, TopicResponse,
};
use ottla_types::{ErrorCode, Offset};
use std::collections::HashSet;

/// Start offset of the transaction for a producer that has no open transaction.
const NO_OFFSET: Offset = -1;
/// Only this many partitions of a response get an error message, which may be a hundred times as long as their number.
const MAX_MESSAGES: usize = 10_000;

pub async fn handle(
    cx: &Context,
    metadata: &Metadata,
    partitions: &Partitions,
    request: DescribeProducersRequest,
) -> DescribeProducersResponse {
    let image = metadata.image();
    // A partition that is named several times is described once, because the description may be far longer than the
    // name.
    let mut seen = HashSet::new();
    let mut count = 0;
    let topics = request.topics.into_iter().map(|mut topic| {
        let name = &topic.name;
        topic
            .partition_indexes
            .retain(|index| seen.insert((name.clone(), *index)));
        let describe = |index: &i32| {
            let mut described = describe(cx, partitions, &image, &topic.name, *index);
            count += 1;
            described.error_message.take_if(|_| count > MAX_MESSAGES);
            described
        };
        let partitions = topic.partition_indexes.iter().map(describe).collect();
        TopicResponse {
            name: topic.name,
            partitions,
        }
    });
    let topics = topics.collect();
    DescribeProducersResponse {
        topics,
        ..DescribeProducersResponse::default()
    }
}

fn describe(
    cx: &Context,
    partitions: &Partitions,
    image: &Image,
    topic: &str,
    partition_index: i32,
) -> PartitionResponse {
    let answer = PartitionResponse {
        partition_index,
        ..PartitionResponse::default()
    };
    match find(cx, partitions, image, topic, partition_index) {
        Ok(active_producers) => PartitionResponse {
            active_producers,
            ..answer
        },
        Err((error, error_message)) => PartitionResponse {
            error_code: error.code(),
            error_message,
            ..answer
        },
    }
}

/// An error code, with a message only if the error concerns the whole topic.
type PartitionError = (ErrorCode, Option<CompactString>);

/// The producers of one partition. The client needs Read on the topic.
fn find(
    cx: &Context,
    partitions: &Partitions,
    image: &Image,
    topic: &str,
    index: i32,
) -> Result<Vec<ProducerState>, PartitionError> {
    if let Err(reason) = check_topic_name(topic) {
        return Err((ErrorCode::InvalidTopicException, Some(reason.to_string().into())));
    }
    if !cx.allows(Operation::Read, Resource::Topic(topic)) {
        return Err((
            ErrorCode::TopicAuthorizationFailed,
            Some(ErrorCode::TopicAuthorizationFailed.text().into()),
        ));
    }
    let unknown = ErrorCode::UnknownTopicOrPartition;
    let id = image
        .topic_id(topic)
        .ok_or_else(|| (unknown, Some(unknown.text().into())))?;
    let bare = |error: ErrorCode| (error, None);
    let partition = partitions.replicas.find(image, id, index).map_err(bare)?;
    let producers = partition.log().producers().into_iter().map(|producer| ProducerState {
        producer_id: producer.producer_id,
        producer_epoch: producer.epoch.into(),
        last_sequence: producer.last_sequence,
        last_timestamp: producer.last_timestamp,
        coordinator_epoch: producer.coordinator_epoch,
        current_txn_start_offset: producer.txn_first_offset.unwrap_or(NO_OFFSET),
    });
    Ok(producers.collect())
}
