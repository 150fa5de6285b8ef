//! AlterShareGroupOffsets (key 91, v0): sets the start offsets of a share group without members. All records from there
//! on are delivered again, with new delivery counts.

use crate::api_common::auto_topics::image_with;
use crate::api_common::share_states::change_partitions;
use crate::events;
use crate::services::{ControllerAccess, Coordination, Metadata};
use crate::session::context::Context;
use compact_str::CompactString;
use ottla_decisions::auth::resource::{Operation, Resource};
use ottla_decisions::group::{OffsetReset, PartitionSet, PartitionsChange};
use ottla_decisions::share::{ShareError, ShareKey, StateOperation};
use ottla_messages::alter_share_group_offsets_request::AlterShareGroupOffsetsRequest;
use ottla_messages::alter_share_group_offsets_response::{
    AlterShareGroupOffsetsResponse, AlterShareGroupOffsetsResponsePartition as PartitionResult,
    AlterShareGroupOffsetsResponseTopic as TopicResult,
};
use ottla_system::{Instant, spawn};
use ottla_types::rules::{Rule, is_switched_on};
use ottla_types::topics::SHARE_GROUP_STATE;
use ottla_types::{ErrorCode, Offset, PartitionId, Uuid};
use std::collections::BTreeMap;

/// How many partitions are reset at the same time. They share their writes and flushes.
const AT_ONCE: usize = 32;

/// The wanted start offsets by topic name and partition. An error replaces an offset that is not set.
type Offsets = BTreeMap<CompactString, (Uuid, BTreeMap<PartitionId, Result<Offset, ShareError>>)>;

pub async fn handle(
    cx: &Context,
    metadata: &Metadata,
    controller: &ControllerAccess,
    coordinators: &Coordination,
    request: AlterShareGroupOffsetsRequest,
) -> AlterShareGroupOffsetsResponse {
    let altering = async {
        metadata.check_share_groups()?;
        if !cx.allows(Operation::Read, Resource::Group(&request.group_id)) {
            return Err(ErrorCode::GroupAuthorizationFailed.into());
        }
        let mut offsets = checked(cx, metadata, &request);
        if !partitions_of(&offsets).is_empty() {
            image_with(metadata, controller, SHARE_GROUP_STATE).await;
        }
        reset(coordinators, &request.group_id, &mut offsets).await?;
        events::groups::log_reset(&cx.author(), &request.group_id, &resets_of(&offsets));
        Ok(offsets)
    };
    let altered = altering.await;
    let (error_code, error_message) = ShareError::fields(&altered);
    let topics = altered
        .unwrap_or_default()
        .into_iter()
        .map(|(topic_name, (topic_id, partitions))| {
            let partitions = partitions.into_iter().map(|(partition_index, result)| {
                let (error_code, error_message) = ShareError::fields(&result);
                PartitionResult {
                    partition_index,
                    error_code,
                    error_message,
                }
            });
            TopicResult {
                topic_name,
                topic_id,
                partitions: partitions.collect(),
            }
        });
    AlterShareGroupOffsetsResponse {
        error_code,
        error_message,
        responses: topics.collect(),
        ..Default::default()
    }
}

fn checked(cx: &Context, metadata: &Metadata, request: &AlterShareGroupOffsetsRequest) -> Offsets {
    let image = metadata.image();
    let mut offsets = Offsets::new();
    for topic in &request.topics {
        let may_read = cx.allows(Operation::Read, Resource::Topic(&topic.topic_name));
        let known = image.topic(&topic.topic_name).filter(|_| may_read);
        let (topic_id, partitions) = offsets.entry(topic.topic_name.clone()).or_default();
        *topic_id = known.map(|known| known.id).unwrap_or_default();
        for wanted in &topic.partitions {
            let offset = match known.and_then(|known| known.partition(wanted.partition_index)) {
                Some(_) => Ok(wanted.start_offset),
                None if may_read => Err(ErrorCode::UnknownTopicOrPartition.into()),
                None => Err(ErrorCode::TopicAuthorizationFailed.into()),
            };
            partitions.insert(wanted.partition_index, offset);
        }
    }
    offsets
}

/// The partitions without errors.
fn partitions_of(offsets: &Offsets) -> PartitionSet {
    let mut set = PartitionSet::new();
    for (topic_id, partitions) in offsets.values() {
        for (index, _) in partitions.iter().filter(|(_, offset)| offset.is_ok()) {
            set.entry(*topic_id).or_default().insert(*index);
        }
    }
    set
}

fn resets_of(offsets: &Offsets) -> Vec<OffsetReset> {
    let resets = offsets.iter().flat_map(|(topic, (_, partitions))| {
        partitions.iter().filter_map(|(partition, offset)| {
            Some(OffsetReset {
                topic: topic.clone(),
                partition: *partition,
                from: None,
                to: *offset.as_ref().ok()?,
            })
        })
    });
    resets.collect()
}

async fn reset(coordinators: &Coordination, group: &CompactString, offsets: &mut Offsets) -> Result<(), ShareError> {
    let wanted = partitions_of(offsets);
    let _reservation = (!wanted.is_empty())
        .then(|| coordinators.sharing.reserve(group))
        .transpose()?;
    let term = coordinators.sharing.term(&coordinators.groups, group);
    let state_epoch = change_partitions(coordinators, group, PartitionsChange::BeginReset(wanted))
        .await?
        .epoch;
    // The states are flushed. If a power failure took the group's epoch, they would refuse its next reset, or take it
    // for this one.
    if is_switched_on(Rule::FlushShareEpoch) {
        coordinators.groups.flush_if_alone(&coordinators.image(), group).await?;
    }
    let began = Instant::now();
    for (topic_id, partitions) in offsets.values_mut() {
        for some in Vec::from_iter(partitions).chunks_mut(AT_ONCE) {
            let mut running = Vec::new();
            for (index, offset) in some {
                let Ok(start_offset) = **offset else { continue };
                let sharing = coordinators.sharing.clone();
                let key = ShareKey::new(group, *topic_id, **index);
                let operation = StateOperation::Initialize {
                    state_epoch,
                    start_offset,
                };
                let asking = async move { sharing.states.ask_since(began, &key, operation).await };
                running.push((offset, spawn(term.clone().limit(asking))));
            }
            for (offset, task) in running {
                if let Err(error) = task.await.unwrap_or_else(|_| Err(ErrorCode::UnknownServerError.into())) {
                    **offset = Err(error);
                }
            }
        }
    }
    let done = PartitionsChange::Initialized(partitions_of(offsets));
    term.limit(change_partitions(coordinators, group, done)).await.map(drop)
}
