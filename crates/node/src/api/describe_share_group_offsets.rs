//! DescribeShareGroupOffsets (key 90, v0–1): the start offsets of a share group's partitions, and from v1 on their lag.

use crate::api_common::duplicates::each_once;
use crate::api_common::share_consumers::MAX_PARTITIONS;
use crate::api_common::share_states::change_partitions;
use crate::services::{Coordination, Metadata};
use crate::session::context::Context;
use compact_str::CompactString;
use ottla_decisions::auth::resource::{Operation, Resource};
use ottla_decisions::group::PartitionsChange;
use ottla_decisions::share::{ShareError, ShareKey, StateOperation};
use ottla_messages::describe_share_group_offsets_request::{
    DescribeShareGroupOffsetsRequest, DescribeShareGroupOffsetsRequestGroup as WantedGroup,
};
use ottla_messages::describe_share_group_offsets_response::{
    DescribeShareGroupOffsetsResponse, DescribeShareGroupOffsetsResponseGroup as DescribedGroup,
    DescribeShareGroupOffsetsResponsePartition as DescribedPartition,
    DescribeShareGroupOffsetsResponseTopic as DescribedTopic,
};
use ottla_system::Instant;
use ottla_types::{ErrorCode, PartitionId};
use std::collections::HashSet;

pub async fn handle(
    cx: &Context,
    metadata: &Metadata,
    coordinators: &Coordination,
    request: DescribeShareGroupOffsetsRequest,
) -> DescribeShareGroupOffsetsResponse {
    let mut groups = Vec::new();
    let mut seen = HashSet::new();
    let began = Instant::now();
    let topics = request.groups.iter().flat_map(|group| group.topics.iter().flatten());
    let is_too_large = topics.map(|topic| topic.partitions.len()).sum::<usize>() > MAX_PARTITIONS;
    for group in request
        .groups
        .into_iter()
        .filter(|group| seen.insert(group.group_id.clone()))
    {
        let group_id = group.group_id.clone();
        let topics = if is_too_large {
            Err(ErrorCode::InvalidRequest)
        } else {
            describe(cx, metadata, coordinators, group, began).await
        };
        groups.push(DescribedGroup {
            group_id,
            error_code: topics.as_ref().err().map_or(0, |error| error.code()),
            error_message: None,
            topics: topics.unwrap_or_default(),
        });
    }
    DescribeShareGroupOffsetsResponse {
        groups,
        ..Default::default()
    }
}

async fn describe(
    cx: &Context,
    metadata: &Metadata,
    coordinators: &Coordination,
    group: WantedGroup,
    began: Instant,
) -> Result<Vec<DescribedTopic>, ErrorCode> {
    metadata.check_share_groups()?;
    if !cx.allows(Operation::Describe, Resource::Group(&group.group_id)) {
        return Err(ErrorCode::GroupAuthorizationFailed);
    }
    let image = metadata.image();
    let id = &group.group_id;
    let may_see = |topic: &str| cx.allows(Operation::Describe, Resource::Topic(topic));
    let wanted: Vec<(CompactString, Vec<PartitionId>)> = match group.topics {
        Some(topics) => topics
            .into_iter()
            .map(|topic| (topic.topic_name, topic.partitions))
            .collect(),
        None => {
            let all = change_partitions(coordinators, id, PartitionsChange::List)
                .await
                .map_err(|error| error.code)?;
            let named = all.partitions.into_iter().filter_map(|(topic_id, partitions)| {
                Some((image.topic_by_id(topic_id)?.name.clone(), Vec::from_iter(partitions)))
            });
            named.filter(|(name, _)| may_see(name)).collect()
        }
    };
    let mut topics = Vec::new();
    let mut seen = HashSet::new();
    for (topic_name, indexes) in wanted.into_iter().filter(|(name, _)| seen.insert(name.clone())) {
        let is_visible = may_see(&topic_name);
        let mut partitions = Vec::new();
        let topic = image.topic(&topic_name).filter(|_| is_visible);
        for index in each_once(indexes) {
            partitions.push(match topic.filter(|topic| topic.partition(index).is_some()) {
                Some(topic) => offsets(coordinators, ShareKey::new(id, topic.id, index), began).await,
                None if is_visible => unknown(index, Ok(())),
                None => unknown(index, Err(ErrorCode::TopicAuthorizationFailed.into())),
            });
        }
        topics.push(DescribedTopic {
            topic_name,
            topic_id: topic.map(|topic| topic.id).unwrap_or_default(),
            partitions,
        });
    }
    Ok(topics)
}

async fn offsets(coordinators: &Coordination, key: ShareKey, began: Instant) -> DescribedPartition {
    let states = &coordinators.sharing.states;
    let state = match states.ask_since(began, &key, StateOperation::ReadSummary).await {
        Ok(state) => state,
        // Kafka hides this error, which makes the partition look as if it had never been read.
        Err(error) => return unknown(key.partition, Err(error)),
    };
    let mut lag = -1;
    if state.start_offset >= 0 && state.delivery_complete_count >= 0 {
        match states.high_watermark(&key).await {
            Ok(end) => {
                lag = end
                    .saturating_sub(state.start_offset)
                    .saturating_sub(state.delivery_complete_count.into())
            }
            Err(error) => return unknown(key.partition, Err(error.into())),
        }
    }
    DescribedPartition {
        partition_index: key.partition,
        start_offset: state.start_offset,
        leader_epoch: state.leader_epoch,
        lag,
        ..Default::default()
    }
}

fn unknown(partition_index: PartitionId, result: Result<(), ShareError>) -> DescribedPartition {
    let (error_code, error_message) = ShareError::fields(&result);
    DescribedPartition {
        partition_index,
        start_offset: -1,
        error_code,
        error_message,
        ..Default::default()
    }
}
