//! TxnOffsetCommit: offsets that take effect when their transaction commits. The group checks that the producer's
//! consumer is still a member (KIP-447).

use crate::group::Groups;
use crate::group::consumer::commit::Permit;
use crate::group::context::CommandContext;
use crate::group::groups::Group;
use crate::group::membership::Committer;
use crate::group::offsets::commit::{is_too_long, outcome};
use crate::group::offsets::deleted_topics::check_topics;
use crate::group::offsets::key;
use crate::group::records::Record;
use crate::group::size::MAX_TEXT_LENGTH;
use ottla_config::BrokerConfig;
use ottla_messages::offset_commit_value::OffsetCommitValue;
use ottla_messages::txn_offset_commit_request::{TxnOffsetCommitRequest, TxnOffsetCommitRequestPartition};
use ottla_messages::txn_offset_commit_response::{
    TxnOffsetCommitResponse, TxnOffsetCommitResponsePartition, TxnOffsetCommitResponseTopic,
};
use ottla_types::ErrorCode;

impl Groups {
    /// Handles TxnOffsetCommit. The records become pending offsets when they are applied as part of the producer's
    /// transaction. Each topic of the request must have both its name and its id.
    pub(in crate::group) fn commit_in_transaction(
        &self,
        context: &mut CommandContext<'_>,
        request: &TxnOffsetCommitRequest,
    ) -> Result<(), ErrorCode> {
        if request.group_id.len() > MAX_TEXT_LENGTH {
            return Err(ErrorCode::InvalidGroupId);
        }
        let member = &*request.member_id;
        let generation = request.generation_id_or_member_epoch;
        let instance = request.group_instance_id.as_deref();
        match self.groups.get(&request.group_id) {
            Some(Group::Classic(group)) => group.check_transactional_commit(member, instance, generation)?,
            Some(Group::Consumer(group)) => {
                let committer = Committer::in_transaction(request);
                let permit = group.may_commit(&committer).map_err(|refusal| refusal.error)?;
                check_partitions(&permit, request)?;
            }
            Some(Group::Streams(group)) => {
                let partitions = request.topics.iter().flat_map(|topic| {
                    let partitions = topic.partitions.iter();
                    partitions.map(|partition| (&topic.name, partition.partition_index))
                });
                group.check_commit(&Committer::in_transaction(request), partitions)?;
            }
            None if generation < 0 => {}
            Some(Group::Share(_)) | None => return Err(ErrorCode::GroupIdNotFound),
        }
        write(context, request)
    }
}

/// Checks that the member may commit for each partition.
fn check_partitions(permit: &Permit<'_>, request: &TxnOffsetCommitRequest) -> Result<(), ErrorCode> {
    for topic in &request.topics {
        for partition in &topic.partitions {
            let checked = permit.check(&topic.name, topic.topic_id, partition.partition_index);
            checked.map_err(|refusal| refusal.error)?;
        }
    }
    Ok(())
}

/// Adds a record for each offset of the request, except those with too much metadata.
fn write(context: &mut CommandContext<'_>, request: &TxnOffsetCommitRequest) -> Result<(), ErrorCode> {
    let world = context.world;
    let now = context.now();
    check_topics(&world.image, request.topics.iter().map(|topic| topic.topic_id))?;
    let records = request.topics.iter().flat_map(|topic| {
        let partitions = topic.partitions.iter();
        let kept = partitions.filter(|partition| !is_too_long(&world.config, partition.committed_metadata.as_deref()));
        kept.map(move |partition| {
            let value = OffsetCommitValue {
                offset: partition.committed_offset,
                leader_epoch: partition.committed_leader_epoch,
                metadata: partition.committed_metadata.clone().unwrap_or_default(),
                commit_timestamp: now,
                expire_timestamp: -1,
                topic_id: topic.topic_id,
            };
            let key = key(&request.group_id, &topic.name, partition.partition_index);
            Record::Offset(key, Some(value))
        })
    });
    context
        .record_all(records)
        .map_err(|_| ErrorCode::InvalidCommitOffsetSize)
}

/// Builds the response after the group has accepted or refused the commit.
pub fn answer_to_transactional_commit(
    config: &BrokerConfig,
    request: &TxnOffsetCommitRequest,
    judged: Result<(), ErrorCode>,
) -> TxnOffsetCommitResponse {
    let row = |partition: &TxnOffsetCommitRequestPartition| TxnOffsetCommitResponsePartition {
        partition_index: partition.partition_index,
        error_code: outcome(config, judged, partition.committed_metadata.as_deref()).code(),
    };
    let topics = request.topics.iter().map(|topic| TxnOffsetCommitResponseTopic {
        name: topic.name.clone(),
        topic_id: topic.topic_id,
        partitions: topic.partitions.iter().map(row).collect(),
    });
    TxnOffsetCommitResponse {
        topics: topics.collect(),
        ..Default::default()
    }
}
