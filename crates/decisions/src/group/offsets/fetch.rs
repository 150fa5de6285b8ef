//! OffsetFetch. An unknown group has no offsets, which is not an error.

use crate::group::context::CommandContext;
use crate::group::groups::Group;
use crate::group::offsets::{ByTopic, Committed, Offsets};
use crate::group::{Groups, Stability};
use crate::metadata::Image;
use ottla_messages::offset_fetch_request::{OffsetFetchRequestGroup, OffsetFetchRequestTopics};
use ottla_messages::offset_fetch_response::{
    CommitProgress, OffsetFetchResponseGroup, OffsetFetchResponsePartitions, OffsetFetchResponseTopics,
};
use ottla_types::{ErrorCode, PartitionId, Timestamp, Uuid};

impl Groups {
    /// Returns each pair of a group id and a topic name, with the offsets that the group has committed in the
    /// partitions of that topic. Offsets of open transactions are left out.
    pub fn committed_offsets<'a>(
        &'a self,
        image: &'a Image,
    ) -> impl Iterator<Item = (&'a str, &'a str, impl Iterator<Item = (PartitionId, i64)> + 'a)> + 'a {
        self.offsets.by_group.iter().flat_map(move |(group, topics)| {
            topics.iter().map(move |(topic, partitions)| {
                let id = image.topic_id(topic);
                let current = partitions
                    .iter()
                    .filter(move |(_, committed)| is_of(committed, id) && committed.offset >= 0);
                let offsets = current.map(|(partition, committed)| (*partition, committed.offset));
                (group.as_str(), topic.as_str(), offsets)
            })
        })
    }

    /// Returns the offsets of one group: those of the requested partitions, or all if the request has no list of
    /// topics.
    pub(in crate::group) fn fetch(
        &self,
        context: &CommandContext<'_>,
        request: OffsetFetchRequestGroup,
        stability: Stability,
    ) -> OffsetFetchResponseGroup {
        let image = &context.world.image;
        let known = self.groups.get(&request.group_id);
        let member = request.member_id.as_deref();
        let epoch = request.member_epoch;
        let allowed = match known {
            Some(Group::Consumer(group)) => group.may_fetch(member, epoch).map_err(|refusal| refusal.error),
            Some(Group::Streams(group)) => group.check_fetch(member, epoch),
            Some(Group::Classic(_) | Group::Share(_)) | None => Ok(()),
        };
        if let Err(error) = allowed {
            return OffsetFetchResponseGroup {
                group_id: request.group_id,
                error_code: error.code(),
                ..Default::default()
            };
        }
        let offsets = known.and_then(|_| self.offsets.of(&request.group_id));
        let topics = match request.topics {
            None => all(image, offsets),
            Some(topics) => topics.into_iter().map(|topic| asked(image, offsets, topic)).collect(),
        };
        let mut response = OffsetFetchResponseGroup {
            group_id: request.group_id,
            topics,
            ..Default::default()
        };
        if request.ottla_include_progress {
            self.offsets.add_progress(&mut response, context.now());
        }
        if stability == Stability::Required {
            self.offsets.hide_unstable(&mut response);
        }
        response
    }
}

impl Offsets {
    /// Adds the times of the commits, from which `ottla doctor` finds stuck consumers.
    fn add_progress(&self, response: &mut OffsetFetchResponseGroup, now: Timestamp) {
        for topic in &mut response.topics {
            for partition in &mut topic.partitions {
                let committed = self.get(&response.group_id, &topic.name, partition.partition_index);
                partition.ottla_progress = committed.map(|committed| {
                    Box::new(CommitProgress {
                        unchanged_ms: now.saturating_sub(committed.changed_timestamp),
                        commit_age_ms: now.saturating_sub(committed.commit_timestamp),
                        commit_interval_ms: committed.commit_interval_ms,
                    })
                });
            }
        }
    }

    /// Hides offsets with pending transactions if the client asked for `require_stable`. The client then retries
    /// until the transactions have ended (KIP-447).
    fn hide_unstable(&self, response: &mut OffsetFetchResponseGroup) {
        if !self.pending.has_group(&response.group_id) {
            return;
        }
        for topic in &mut response.topics {
            for partition in &mut topic.partitions {
                if self
                    .pending
                    .has(&response.group_id, &topic.name, partition.partition_index)
                {
                    *partition = partition_response(partition.partition_index, None);
                    partition.error_code = ErrorCode::UnstableOffsetCommit.code();
                }
            }
        }
    }
}

/// The offsets of the requested partitions of one topic.
fn asked(image: &Image, offsets: Option<&ByTopic>, topic: OffsetFetchRequestTopics) -> OffsetFetchResponseTopics {
    let known = offsets.and_then(|offsets| offsets.get(&topic.name));
    let named = Some(topic.topic_id).filter(|id| *id != Uuid::ZERO);
    let id = named.or_else(|| image.topic_id(&topic.name));
    let partitions = topic.partition_indexes.iter().map(|index| {
        let committed = known.and_then(|known| known.get(index)).map(|committed| &**committed);
        partition_response(*index, committed.filter(|committed| is_of(committed, id)))
    });
    OffsetFetchResponseTopics {
        partitions: partitions.collect(),
        name: topic.name,
        topic_id: topic.topic_id,
    }
}

/// Returns all offsets of the group. The caller fills in the topic ids.
fn all(image: &Image, offsets: Option<&ByTopic>) -> Vec<OffsetFetchResponseTopics> {
    let topics = offsets.into_iter().flatten();
    let responses = topics.map(|(name, partitions)| {
        let id = image.topic_id(name);
        let current = partitions.iter().filter(|(_, committed)| is_of(committed, id));
        OffsetFetchResponseTopics {
            name: name.clone(),
            topic_id: Uuid::ZERO,
            partitions: current
                .map(|(index, committed)| partition_response(*index, Some(committed)))
                .collect(),
        }
    });
    responses.filter(|topic| !topic.partitions.is_empty()).collect()
}

/// Whether an offset may belong to this topic. That of a deleted topic is removed only after a while.
fn is_of(committed: &Committed, topic_id: Option<Uuid>) -> bool {
    committed.topic_id == Uuid::ZERO || topic_id == Some(committed.topic_id)
}

/// The response row of one partition. A partition without an offset gets -1, not an error.
fn partition_response(partition_index: PartitionId, committed: Option<&Committed>) -> OffsetFetchResponsePartitions {
    OffsetFetchResponsePartitions {
        partition_index,
        committed_offset: committed.map_or(-1, |committed| committed.offset),
        committed_leader_epoch: committed.map_or(-1, |committed| committed.leader_epoch),
        metadata: Some(
            committed
                .map(|committed| committed.metadata.clone())
                .unwrap_or_default(),
        ),
        ..Default::default()
    }
}
