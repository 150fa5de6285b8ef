//! OffsetFetch (key 9, v1–10): the committed offsets of groups. Up to v7 a request names one group, later versions
//! several. From v10 on, topics are named by id.
//!
//! A partition without a committed offset gets -1 and no error. With `require_stable`, one with an offset in an open
//! transaction gets UNSTABLE_OFFSET_COMMIT, and the consumer retries (KIP-447).
//!
//! Older requests are converted to the format with several groups, and their responses are converted back.

use crate::services::{Coordination, Metadata, only};
use crate::session::context::Context;
use compact_str::CompactString;
use ottla_decisions::auth::resource::{Operation, Resource};
use ottla_decisions::group::{Command, Stability};
use ottla_decisions::metadata::Image;
use ottla_messages::offset_fetch_request::{
    OffsetFetchRequest, OffsetFetchRequestGroup, OffsetFetchRequestTopic, OffsetFetchRequestTopics,
};
use ottla_messages::offset_fetch_response::{
    OffsetFetchResponse, OffsetFetchResponseGroup, OffsetFetchResponsePartition, OffsetFetchResponsePartitions,
    OffsetFetchResponseTopic, OffsetFetchResponseTopics,
};
use ottla_types::{ErrorCode, PartitionId, Uuid};
use std::collections::{HashMap, HashSet};

/// First version that can ask for several groups at once (KIP-709).
const FIRST_VERSION_WITH_GROUPS: i16 = 8;
const FIRST_VERSION_WITH_IDS: i16 = 10;
/// First version with an error code for the whole response. Older ones report errors only for each partition.
const FIRST_VERSION_WITH_ERROR: i16 = 2;

/// A small request for several groups may collect most of the state of their coordinators. So only a few responses at a
/// time may grow beyond this size.
const LARGE_RESPONSE: usize = 1 << 20;

pub async fn handle(
    cx: &Context,
    metadata: &Metadata,
    coordinators: &Coordination,
    request: OffsetFetchRequest,
) -> OffsetFetchResponse {
    let stability = if request.require_stable {
        Stability::Required
    } else {
        Stability::Any
    };
    if cx.prefix.version < FIRST_VERSION_WITH_GROUPS {
        let mut asked = OffsetFetchRequestGroup {
            group_id: request.group_id,
            topics: request.topics.map(|topics| topics.into_iter().map(named).collect()),
            ..OffsetFetchRequestGroup::default()
        };
        RequestedOffsets::default().is_new(&mut asked);
        return alone(
            cx.prefix.version,
            fetch(cx, metadata, coordinators, asked, stability).await,
        );
    }
    let mut asked = RequestedOffsets::default();
    let mut groups = Vec::with_capacity(request.groups.len());
    let mut bytes = 0;
    let mut turn = None;
    for mut group in request.groups {
        if bytes > LARGE_RESPONSE && turn.is_none() {
            turn = coordinators.limits.large_responses.acquire().await.ok();
        }
        if asked.is_new(&mut group) {
            let found = fetch(cx, metadata, coordinators, group, stability).await;
            bytes += size_of_offsets(&found);
            groups.push(found);
        }
    }
    OffsetFetchResponse {
        groups,
        ..OffsetFetchResponse::default()
    }
}

fn size_of_offsets(group: &OffsetFetchResponseGroup) -> usize {
    let offsets = group.topics.iter().flat_map(|topic| &topic.partitions);
    offsets
        .map(|offset| size_of_val(offset) + offset.metadata.as_ref().map_or(0, CompactString::len))
        .sum()
}

/// Offsets that a request has asked for so far. Each is returned only once, because its metadata can be a thousand
/// times as long as the part of the request that names it.
#[derive(Default)]
struct RequestedOffsets {
    /// Groups for which all offsets were requested.
    whole: HashSet<CompactString>,
    /// The partitions that were requested, by group and by the name and id of their topic.
    partitions: HashMap<CompactString, HashMap<(CompactString, Uuid), HashSet<PartitionId>>>,
}

impl RequestedOffsets {
    /// Removes partitions that were already requested. Returns whether anything is left.
    fn is_new(&mut self, group: &mut OffsetFetchRequestGroup) -> bool {
        let Some(topics) = &mut group.topics else {
            return self.whole.insert(group.group_id.clone());
        };
        let before = self.partitions.entry(group.group_id.clone()).or_default();
        let was_empty = topics.is_empty();
        topics.retain_mut(|topic| {
            let known = before.entry((topic.name.clone(), topic.topic_id)).or_default();
            let had_none = topic.partition_indexes.is_empty();
            topic.partition_indexes.retain(|index| known.insert(*index));
            had_none || !topic.partition_indexes.is_empty()
        });
        was_empty || !topics.is_empty()
    }
}

fn named(topic: OffsetFetchRequestTopic) -> OffsetFetchRequestTopics {
    OffsetFetchRequestTopics {
        name: topic.name,
        partition_indexes: topic.partition_indexes,
        ..OffsetFetchRequestTopics::default()
    }
}

/// The offsets of one group. If the request asks for all of them, topics that the client may not describe are left out.
/// If it names such a topic, that topic gets an error.
async fn fetch(
    cx: &Context,
    metadata: &Metadata,
    coordinators: &Coordination,
    mut asked: OffsetFetchRequestGroup,
    stability: Stability,
) -> OffsetFetchResponseGroup {
    let image = metadata.image();
    let by_id = cx.prefix.version >= FIRST_VERSION_WITH_IDS;
    // Only the oldest version needs the topics for an error response.
    let topics = if cx.prefix.version < FIRST_VERSION_WITH_ERROR {
        asked.topics.clone()
    } else {
        None
    };
    let group_id = asked.group_id.clone();
    if !cx.allows(Operation::Describe, Resource::Group(&group_id)) {
        return group_error(group_id, topics, ErrorCode::GroupAuthorizationFailed);
    }
    let mut unknown = Vec::new();
    let wants_all = asked.topics.is_none();
    // A consumer names its partitions, even if it does not join the group. Tools ask for all offsets.
    if !wants_all {
        cx.record_group(&group_id);
    }
    if let Some(topics) = &mut asked.topics {
        if by_id {
            unknown = without_unknown(&image, topics);
        }
        let denied = topics.extract_if(.., |topic| {
            !cx.allows(Operation::Describe, Resource::Topic(&topic.name))
        });
        unknown.extend(denied.map(|topic| failed(topic, ErrorCode::TopicAuthorizationFailed)));
    }
    let command = Command::FetchOffsets(asked, stability);
    let mut answer = match coordinators.of_group(&group_id, command, only!(FetchOffsets)).await {
        Ok(answer) => answer,
        Err(error) => return group_error(group_id, topics, error),
    };
    if answer.error_code != 0 {
        return answer;
    }
    if wants_all {
        let topics = &mut answer.topics;
        topics.retain(|topic| cx.would_allow(Operation::Describe, Resource::Topic(&topic.name)));
    }
    if by_id {
        for topic in answer.topics.iter_mut().filter(|topic| topic.topic_id == Uuid::ZERO) {
            topic.topic_id = image.topic(&topic.name).map_or(Uuid::ZERO, |known| known.id);
        }
        // A topic without an id has been deleted, and this version of the response cannot name it.
        answer.topics.retain(|topic| topic.topic_id != Uuid::ZERO);
    }
    answer.topics.extend(unknown);
    answer
}

/// Fills in the names of topics. Those with an unknown id are removed and returned with their error.
fn without_unknown(image: &Image, topics: &mut Vec<OffsetFetchRequestTopics>) -> Vec<OffsetFetchResponseTopics> {
    for topic in topics.iter_mut() {
        if let Some(known) = image.topic_by_id(topic.topic_id) {
            topic.name = known.name.clone();
        }
    }
    let unknown = topics.extract_if(.., |topic| topic.name.is_empty());
    unknown.map(|topic| failed(topic, ErrorCode::UnknownTopicId)).collect()
}

/// The entry for a topic whose offsets cannot be returned: -1 and the error for each partition.
fn failed(topic: OffsetFetchRequestTopics, error: ErrorCode) -> OffsetFetchResponseTopics {
    let row = |partition_index: &i32| OffsetFetchResponsePartitions {
        partition_index: *partition_index,
        committed_offset: -1,
        metadata: Some("".into()),
        error_code: error.code(),
        ..OffsetFetchResponsePartitions::default()
    };
    OffsetFetchResponseTopics {
        partitions: topic.partition_indexes.iter().map(row).collect(),
        name: topic.name,
        topic_id: topic.topic_id,
    }
}

/// The result for a group that fails as a whole. `topics` is given only for v1, which needs the error in each
/// partition.
fn group_error(
    group_id: CompactString,
    topics: Option<Vec<OffsetFetchRequestTopics>>,
    error: ErrorCode,
) -> OffsetFetchResponseGroup {
    let topics = topics.into_iter().flatten();
    OffsetFetchResponseGroup {
        group_id,
        topics: topics.map(|topic| failed(topic, error)).collect(),
        error_code: error.code(),
    }
}

/// The response in the format of versions that request only one group.
fn alone(version: i16, group: OffsetFetchResponseGroup) -> OffsetFetchResponse {
    let topics = group.topics.into_iter().map(|topic| OffsetFetchResponseTopic {
        name: topic.name,
        partitions: topic
            .partitions
            .into_iter()
            .map(|partition| OffsetFetchResponsePartition {
                partition_index: partition.partition_index,
                committed_offset: partition.committed_offset,
                committed_leader_epoch: partition.committed_leader_epoch,
                metadata: partition.metadata,
                error_code: partition.error_code,
            })
            .collect(),
    });
    OffsetFetchResponse {
        topics: topics.collect(),
        error_code: if version >= FIRST_VERSION_WITH_ERROR {
            group.error_code
        } else {
            0
        },
        ..OffsetFetchResponse::default()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn repeated_partitions_in_an_offset_fetch_request_are_ignored() {
        let topic = |name: &str, partition_indexes: &[i32]| OffsetFetchRequestTopics {
            name: name.into(),
            partition_indexes: partition_indexes.to_vec(),
            ..OffsetFetchRequestTopics::default()
        };
        let group = |id: &str, topics| OffsetFetchRequestGroup {
            group_id: id.into(),
            topics,
            ..OffsetFetchRequestGroup::default()
        };
        let mut asked = RequestedOffsets::default();
        let mut left = |id, topics| {
            let mut group = group(id, topics);
            asked.is_new(&mut group).then_some(group.topics)
        };
        let often = vec![
            topic("a", &[1, 0, 1]),
            topic("a", &[0, 2]),
            topic("a", &[1]),
            topic("b", &[]),
        ];
        let once = vec![topic("a", &[1, 0]), topic("a", &[2]), topic("b", &[])];
        assert_eq!(left("g", Some(often.clone())), Some(Some(once.clone())));
        assert_eq!(left("g", Some(vec![topic("a", &[2])])), None);
        assert_eq!(left("h", Some(often)), Some(Some(once)));
        assert_eq!(left("g", None), Some(None));
        assert_eq!(left("g", None), None);
        assert_eq!(left("i", Some(Vec::new())), Some(Some(Vec::new())));
    }
}
