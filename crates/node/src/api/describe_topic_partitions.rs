//! DescribeTopicPartitions (key 75, v0): describes topics page by page, so that the size of a response is limited
//! (KIP-966).
//!
//! Topics are sorted by name. The cursor names the topic and the partition with which a page begins, and the response
//! has the cursor for the next page if there is one. The broker remembers nothing between pages. Unlike Metadata, this
//! request never creates topics, and it shows the eligible leader replicas.

use crate::services::Metadata;
use crate::session::context::Context;
use crate::session::outcome::Reply;
use compact_str::CompactString;
use ottla_decisions::auth::resource::{Operation, Resource};
use ottla_decisions::controller::check_topic_name;
use ottla_decisions::metadata::{Image, Topic};
use ottla_messages::describe_topic_partitions_request::DescribeTopicPartitionsRequest;
use ottla_messages::describe_topic_partitions_response::{
    Cursor, DescribeTopicPartitionsResponse, DescribeTopicPartitionsResponsePartition,
    DescribeTopicPartitionsResponseTopic,
};
use ottla_types::{ErrorCode, topics};
use std::collections::BTreeSet;

type Response = DescribeTopicPartitionsResponse;

pub async fn handle(cx: &Context, metadata: &Metadata, request: DescribeTopicPartitionsRequest) -> Reply<Response> {
    let image = metadata.image();
    let (first, first_partition) = match &request.cursor {
        Some(cursor) => (cursor.topic_name.clone(), cursor.partition_index),
        None => (CompactString::default(), 0),
    };
    let all = request.topics.is_empty();
    let names: BTreeSet<CompactString> = if all {
        image.topics_from(&first).map(|topic| topic.name.clone()).collect()
    } else {
        request
            .topics
            .iter()
            .map(|topic| topic.name.clone())
            .filter(|name| *name >= first)
            .collect()
    };
    // If the request names topics, its cursor must point to one of them.
    let cursor_is_listed = all || request.cursor.is_none() || names.contains(&first);
    if !cursor_is_listed || first_partition < 0 {
        return Reply::Send(refused(&request));
    }
    let max = metadata.config().max_request_partition_size_limit();
    let mut left = request.response_partition_limit.min(max).max(1) as usize;
    let mut answer = Response::default();
    let mut denied = Vec::new();
    for name in names {
        let topic = Resource::Topic(&name);
        let is_seen = if all {
            cx.would_allow(Operation::Describe, topic)
        } else {
            cx.allows(Operation::Describe, topic)
        };
        if !is_seen {
            // A topic that the client may not see gets an error only if the request names it. In a list of all topics
            // it is left out.
            denied.extend((!all).then(|| hidden(name)));
            continue;
        }
        if left == 0 {
            answer.next_cursor = Some(Cursor {
                topic_name: name,
                partition_index: 0,
            });
            break;
        }
        let from = if name == first { first_partition as usize } else { 0 };
        match image.topic(&name) {
            Some(topic) => {
                let (described, next) = describe(cx, &image, topic, from, left);
                left -= described.partitions.len();
                answer.topics.push(described);
                if let Some(partition_index) = next {
                    answer.next_cursor = Some(Cursor {
                        topic_name: name,
                        partition_index,
                    });
                    break;
                }
            }
            None if all => {}
            None => answer.topics.push(unknown(cx, name)),
        }
    }
    answer.topics.append(&mut denied);
    Reply::Send(answer)
}

/// The entry for a topic that the client may not see. It does not reveal whether the topic exists.
fn hidden(name: CompactString) -> DescribeTopicPartitionsResponseTopic {
    DescribeTopicPartitionsResponseTopic {
        error_code: ErrorCode::TopicAuthorizationFailed.code(),
        name: Some(name),
        ..DescribeTopicPartitionsResponseTopic::default()
    }
}

/// The response to an invalid cursor: every topic of the request gets the error.
fn refused(request: &DescribeTopicPartitionsRequest) -> Response {
    let topics = request.topics.iter().map(|topic| DescribeTopicPartitionsResponseTopic {
        error_code: ErrorCode::InvalidRequest.code(),
        name: Some(topic.name.clone()),
        ..DescribeTopicPartitionsResponseTopic::default()
    });
    Response {
        topics: topics.collect(),
        ..Response::default()
    }
}

/// The entry for a requested topic that does not exist, or whose name is not valid.
fn unknown(cx: &Context, name: CompactString) -> DescribeTopicPartitionsResponseTopic {
    let error = match check_topic_name(&name) {
        Ok(()) => ErrorCode::UnknownTopicOrPartition,
        Err(_) => ErrorCode::InvalidTopicException,
    };
    DescribeTopicPartitionsResponseTopic {
        error_code: error.code(),
        is_internal: topics::is_internal(&name),
        topic_authorized_operations: cx.allowed_operations(Resource::Topic(&name)),
        name: Some(name),
        ..DescribeTopicPartitionsResponseTopic::default()
    }
}

/// At most `max` partitions of a topic, and where the next page begins if there is more.
fn describe(
    cx: &Context,
    image: &Image,
    topic: &Topic,
    from: usize,
    max: usize,
) -> (DescribeTopicPartitionsResponseTopic, Option<i32>) {
    let listener = &cx.peer.listener;
    let end = topic.partitions().len().min(from.saturating_add(max));
    let page = (from..end).filter_map(|place| topic.partitions().get(place));
    let partitions = page.map(|partition| DescribeTopicPartitionsResponsePartition {
        partition_index: partition.index,
        leader_id: image
            .reachable(partition.leader, listener)
            .map_or(-1, |(broker, _)| broker.id),
        leader_epoch: partition.leader_epoch,
        replica_nodes: partition.replicas.clone(),
        isr_nodes: partition.isr.clone(),
        eligible_leader_replicas: Some(partition.eligible_leaders.clone()),
        last_known_elr: Some(partition.last_known_leaders.clone()),
        offline_replicas: image.offline_replicas(partition, listener),
        ..DescribeTopicPartitionsResponsePartition::default()
    });
    let described = DescribeTopicPartitionsResponseTopic {
        name: Some(topic.name.clone()),
        topic_id: topic.id,
        is_internal: topics::is_internal(&topic.name),
        partitions: partitions.collect(),
        topic_authorized_operations: cx.allowed_operations(Resource::Topic(&topic.name)),
        ..DescribeTopicPartitionsResponseTopic::default()
    };
    (described, (end < topic.partitions().len()).then_some(end as i32))
}
