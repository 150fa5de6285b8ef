//! OffsetCommit and OffsetDelete.

use crate::group::context::CommandContext;
use crate::group::groups::Group;
use crate::group::membership::Committer;
use crate::group::offsets::deleted_topics::check_topics;
use crate::group::offsets::{key, tombstone};
use crate::group::records::Record;
use crate::group::size::MAX_TEXT_LENGTH;
use crate::group::{Client, Groups, consumer_dispatch};
use ottla_config::BrokerConfig;
use ottla_messages::offset_commit_request::{OffsetCommitRequest, OffsetCommitRequestPartition};
use ottla_messages::offset_commit_response::{
    OffsetCommitResponse, OffsetCommitResponsePartition, OffsetCommitResponseTopic,
};
use ottla_messages::offset_commit_value::OffsetCommitValue;
use ottla_messages::offset_delete_request::{OffsetDeleteRequest, OffsetDeleteRequestTopic};
use ottla_messages::offset_delete_response::{
    OffsetDeleteResponse, OffsetDeleteResponsePartition, OffsetDeleteResponseTopic,
};
use ottla_types::rules::{Rule, is_switched_on};
use ottla_types::{ErrorCode, Uuid};
use std::collections::BTreeSet;

/// From this version on, an unknown group has its own error code.
const FIRST_WITH_GROUP_ID_NOT_FOUND: i16 = 9;

impl Groups {
    /// Handles OffsetCommit. The offsets are written all together or not at all, except that those with too much
    /// metadata are skipped.
    pub(in crate::group) fn commit(
        &self,
        context: &mut CommandContext<'_>,
        client: &Client,
        request: &OffsetCommitRequest,
    ) -> Result<(), ErrorCode> {
        if is_switched_on(Rule::FenceMembers) {
            self.check_commit(context, client, request)?;
        }
        check_topics(&context.world.image, request.topics.iter().map(|topic| topic.topic_id))?;
        write(context, request)
    }

    /// Checks that the client may commit for this group, by the rules of the group's protocol.
    fn check_commit(
        &self,
        context: &mut CommandContext<'_>,
        client: &Client,
        request: &OffsetCommitRequest,
    ) -> Result<(), ErrorCode> {
        if request.group_id.len() > MAX_TEXT_LENGTH {
            return Err(ErrorCode::InvalidGroupId);
        }
        let generation = request.generation_id_or_member_epoch;
        let instance = request.group_instance_id.as_deref();
        match self.groups.get(&request.group_id) {
            Some(Group::Classic(group)) => group.check_commit(context, &request.member_id, instance, generation),
            Some(Group::Consumer(group)) => consumer_dispatch::check_commit(group, client, request),
            Some(Group::Streams(group)) => {
                let partitions = request.topics.iter().flat_map(|topic| {
                    let partitions = topic.partitions.iter();
                    partitions.map(|partition| (&topic.name, partition.partition_index))
                });
                group.check_commit(&Committer::of(client, request), partitions)
            }
            Some(Group::Share(_)) => Err(ErrorCode::GroupIdNotFound),
            // A client that stores offsets without being a member of a group.
            None if generation < 0 => Ok(()),
            None if client.version >= FIRST_WITH_GROUP_ID_NOT_FOUND => Err(ErrorCode::GroupIdNotFound),
            None => Err(ErrorCode::IllegalGeneration),
        }
    }

    /// Handles OffsetDelete (KIP-496). Offsets of topics that the group still subscribes to are kept.
    pub(in crate::group) fn delete_offsets(
        &self,
        context: &mut CommandContext<'_>,
        request: OffsetDeleteRequest,
    ) -> OffsetDeleteResponse {
        let refuse = |error: ErrorCode| OffsetDeleteResponse {
            error_code: error.code(),
            ..Default::default()
        };
        if request.group_id.is_empty() {
            return refuse(ErrorCode::InvalidGroupId);
        }
        let group = match self.groups.get(&request.group_id) {
            // If the members do not use the consumer protocol type, their topics are unknown.
            Some(Group::Classic(group)) if !group.is_empty() && !group.uses_consumer_protocol() => {
                return refuse(ErrorCode::NonEmptyGroup);
            }
            Some(Group::Share(_)) | None => return refuse(ErrorCode::GroupIdNotFound),
            Some(group) => group,
        };
        let mut topics = Vec::with_capacity(request.topics.len());
        let mut deleted = BTreeSet::new();
        for OffsetDeleteRequestTopic { name, partitions } in request.topics {
            let error = if group.is_subscribed_to(&name) {
                ErrorCode::GroupSubscribedToTopic
            } else {
                ErrorCode::None
            };
            let indexes = partitions.iter().map(|partition| partition.partition_index);
            for index in indexes.clone().filter(|_| error.is_none()) {
                if self.offsets.has(&request.group_id, &name, index) {
                    deleted.insert((name.clone(), index));
                }
            }
            let partitions = indexes.map(|partition_index| OffsetDeleteResponsePartition {
                partition_index,
                error_code: error.code(),
            });
            topics.push(OffsetDeleteResponseTopic {
                partitions: partitions.collect(),
                name,
            });
        }
        // Each tombstone has a copy of the group id, so none is built beyond those that fit.
        let records = deleted
            .iter()
            .map(|(topic, index)| tombstone(&request.group_id, topic, *index));
        if let Err(error) = context.record_all(records) {
            return refuse(error);
        }
        OffsetDeleteResponse {
            topics,
            ..Default::default()
        }
    }
}

/// Builds the response to a commit. It is as long as the request, so it is built without the coordinator's lock.
pub fn answer_to_commit(
    config: &BrokerConfig,
    request: &OffsetCommitRequest,
    judged: Result<(), ErrorCode>,
) -> OffsetCommitResponse {
    let row = |partition: &OffsetCommitRequestPartition| OffsetCommitResponsePartition {
        partition_index: partition.partition_index,
        error_code: outcome(config, judged, partition.committed_metadata.as_deref()).code(),
    };
    let topics = request.topics.iter().map(|topic| OffsetCommitResponseTopic {
        name: topic.name.clone(),
        topic_id: topic.topic_id,
        partitions: topic.partitions.iter().map(row).collect(),
    });
    OffsetCommitResponse {
        topics: topics.collect(),
        ..Default::default()
    }
}

/// The error code for one partition in the response to a commit.
pub(in crate::group::offsets) fn outcome(
    config: &BrokerConfig,
    judged: Result<(), ErrorCode>,
    metadata: Option<&str>,
) -> ErrorCode {
    match judged {
        Err(error) => error,
        Ok(()) if is_too_long(config, metadata) => ErrorCode::OffsetMetadataTooLarge,
        Ok(()) => ErrorCode::None,
    }
}

/// Whether the metadata of an offset is too long. Java counts UTF-16 units.
pub(in crate::group::offsets) fn is_too_long(config: &BrokerConfig, metadata: Option<&str>) -> bool {
    let text = metadata.unwrap_or_default();
    // Most commits have no metadata.
    if text.is_empty() {
        return false;
    }
    let max = usize::try_from(config.values().int("offset.metadata.max.bytes")).unwrap_or(0);
    text.len() > MAX_TEXT_LENGTH || text.len() > max && text.encode_utf16().count() > max
}

/// Adds a record for each offset of the request. `outcome` reports the error for those that are skipped here.
fn write(context: &mut CommandContext<'_>, request: &OffsetCommitRequest) -> Result<(), ErrorCode> {
    let world = context.world;
    let now = context.now();
    // Only versions 2 to 4 of the request can choose a retention time.
    let expire_timestamp = match request.retention_time_ms {
        -1 => -1,
        retention => now.saturating_add(retention),
    };
    let records = request.topics.iter().flat_map(|topic| {
        let topic_id = match topic.topic_id {
            Uuid::ZERO => world.image.topic_id(&topic.name).unwrap_or(Uuid::ZERO),
            id => id,
        };
        let kept = topic
            .partitions
            .iter()
            .filter(|partition| !is_too_long(&world.config, partition.committed_metadata.as_deref()));
        kept.map(move |partition| {
            let value = OffsetCommitValue {
                offset: partition.committed_offset,
                leader_epoch: partition.committed_leader_epoch,
                metadata: partition.committed_metadata.clone().unwrap_or_default(),
                commit_timestamp: now,
                expire_timestamp,
                topic_id,
            };
            let key = key(&request.group_id, &topic.name, partition.partition_index);
            Record::Offset(key, Some(value))
        })
    });
    context
        .record_all(records)
        .map_err(|_| ErrorCode::InvalidCommitOffsetSize)
}
