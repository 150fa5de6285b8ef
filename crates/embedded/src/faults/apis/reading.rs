//! The APIs with which consumers find and read records. Their requests are passed on even if all targets get an error,
//! because the rest of the response is needed, or because a session has to move to its next epoch.

use super::{
    FetchRequest, FindCoordinatorRequest, MetadataRequest, OffsetFetchRequest, ShareAcknowledgeRequest,
    ShareFetchRequest, empty_row, name, row,
};
use crate::faults::request::{Faultable, Field, Filter, Target};
use compact_str::CompactString;
use ottla_messages::Failing;
use ottla_node::broker::NodeAccess;
use ottla_types::{ErrorCode, Uuid};
use std::collections::BTreeSet;

impl Faultable for MetadataRequest {
    const FIELDS: &'static [Field] = &[Field::Topic];

    fn remove(&mut self, is_selected: Filter<'_>) {
        if let Some(topics) = &mut self.topics {
            topics.retain(|topic| !is_selected(Target::of_topic(&name(&topic.name), topic.topic_id)));
        }
    }

    fn spare(&mut self, is_hit: Filter<'_>, _: ErrorCode) -> bool {
        self.remove(is_hit);
        true
    }

    fn session(&self, node: &NodeAccess) -> Option<Vec<Target>> {
        let all = || {
            node.image()
                .topics()
                .map(|topic| Target::of_topic(&topic.name, Uuid::ZERO))
                .collect()
        };
        self.topics.is_none().then(all)
    }

    fn fail(&self, response: &mut Self::Answer, target: &Target, error: ErrorCode, _: i16) {
        if error == ErrorCode::RebootstrapRequired {
            response.error_code = error.code();
        } else {
            let row = empty_row(&mut response.topics, |row| {
                target.is_topic(row.name.clone(), row.topic_id)
            });
            (row.name, row.topic_id, row.error_code) = (target.topic.clone(), target.topic_id, error.code());
        }
    }
}

impl Faultable for FindCoordinatorRequest {
    const FIELDS: &'static [Field] = &[Field::Group, Field::TransactionalId];

    fn remove(&mut self, is_selected: Filter<'_>) {
        let is_of_transactions = self.key_type == 1;
        let target = |key: &CompactString| Target {
            group: (!is_of_transactions).then(|| key.clone()),
            transactional_id: is_of_transactions.then(|| key.clone()),
            ..Target::default()
        };
        if self.coordinator_keys.is_empty() {
            is_selected(target(&self.key));
        }
        self.coordinator_keys.retain(|key| !is_selected(target(key)));
    }

    /// Each version has either the fields at the top or the list.
    fn fail(&self, response: &mut Self::Answer, target: &Target, error: ErrorCode, _: i16) {
        (response.error_code, response.node_id, response.port) = (error.code(), -1, -1);
        response.host.clear();
        let key: CompactString = name(&target.group.clone().or(target.transactional_id.clone()));
        let row = empty_row(&mut response.coordinators, |row| row.key == key);
        (row.key, row.error_code, row.node_id, row.port) = (key, error.code(), -1, -1);
    }
}

impl Faultable for OffsetFetchRequest {
    const FIELDS: &'static [Field] = &[Field::Group, Field::Topic, Field::Partition];

    fn remove(&mut self, is_selected: Filter<'_>) {
        let mut visit = |group: &CompactString, partitions: Vec<Target>| {
            let partitions = if partitions.is_empty() {
                vec![Target::default()]
            } else {
                partitions
            };
            partitions.into_iter().for_each(|target| {
                _ = is_selected(Target {
                    group: Some(group.clone()),
                    ..target
                })
            });
        };
        if self.groups.is_empty() {
            let topics = self.topics.iter().flatten();
            visit(
                &self.group_id,
                topics
                    .flat_map(|it| partitions(&it.name, Uuid::ZERO, &it.partition_indexes))
                    .collect(),
            );
        }
        for group in &self.groups {
            let topics = group.topics.iter().flatten();
            visit(
                &group.group_id,
                topics
                    .flat_map(|it| partitions(&it.name, it.topic_id, &it.partition_indexes))
                    .collect(),
            );
        }
    }

    /// Version 1 has no error for the group. From version 8 on, there is a list of groups.
    fn fail(&self, response: &mut Self::Answer, target: &Target, error: ErrorCode, version: i16) {
        use ErrorCode::{TopicAuthorizationFailed, UnknownTopicId, UnknownTopicOrPartition, UnstableOffsetCommit};
        let is_of_partition = matches!(
            error,
            TopicAuthorizationFailed | UnknownTopicId | UnknownTopicOrPartition | UnstableOffsetCommit
        );
        let group = row(&mut response.groups, |row| Some(&row.group_id) == target.group.as_ref());
        group.group_id = name(&target.group);
        let Some(index) = target.partition.filter(|_| is_of_partition || version < 2) else {
            (group.error_code, response.error_code) = (error.code(), error.code());
            (group.topics, response.topics) = Default::default();
            return;
        };
        let topic = row(&mut group.topics, |row| {
            target.is_topic(Some(row.name.clone()), row.topic_id)
        });
        (topic.name, topic.topic_id) = (name(&target.topic), target.topic_id);
        let new = empty_row(&mut topic.partitions, |row| row.partition_index == index);
        (new.partition_index, new.committed_offset, new.error_code) = (index, -1, error.code());
        let topic = row(&mut response.topics, |row| Some(&row.name) == target.topic.as_ref());
        topic.name = name(&target.topic);
        let old = empty_row(&mut topic.partitions, |row| row.partition_index == index);
        (old.partition_index, old.committed_offset, old.error_code) = (index, -1, error.code());
    }
}

fn partitions(name: &CompactString, id: Uuid, indexes: &[i32]) -> impl Iterator<Item = Target> {
    let topic = Target::of_topic(name, id);
    indexes.iter().map(move |index| topic.at(*index))
}

/// Whether an error is about a whole fetch session or share session, and not about partitions.
fn is_of_session(error: ErrorCode) -> bool {
    use ErrorCode::*;
    let of_fetch = [
        FetchSessionIdNotFound,
        InvalidFetchSessionEpoch,
        FetchSessionTopicIdError,
    ];
    let of_share = [
        ShareSessionNotFound,
        InvalidShareSessionEpoch,
        ShareSessionLimitReached,
        GroupAuthorizationFailed,
        UnknownMemberId,
    ];
    of_fetch.contains(&error) || of_share.contains(&error)
}

/// Reading has no effect, so the records of a partition are replaced by the error. They are sent again with the next
/// response.
impl Faultable for FetchRequest {
    const FIELDS: &'static [Field] = &[Field::Topic, Field::Partition];

    fn remove(&mut self, is_selected: Filter<'_>) {
        for topic in &self.topics {
            let of_topic = Target::of_topic(&topic.topic, topic.topic_id);
            topic
                .partitions
                .iter()
                .for_each(|item| _ = is_selected(of_topic.at(item.partition)));
        }
    }

    fn spare(&mut self, _: Filter<'_>, error: ErrorCode) -> bool {
        self.max_wait_ms = 0;
        !is_of_session(error)
    }

    fn session(&self, node: &NodeAccess) -> Option<Vec<Target>> {
        if self.session_epoch <= 0 {
            return None;
        }
        let mut all = BTreeSet::from_iter(node.fetch_session(self.session_id));
        for topic in &self.topics {
            all.extend(
                topic
                    .partitions
                    .iter()
                    .map(|item| (topic.topic.clone(), topic.topic_id, item.partition)),
            );
        }
        for topic in &self.forgotten_topics_data {
            topic
                .partitions
                .iter()
                .for_each(|index| _ = all.remove(&(topic.topic.clone(), topic.topic_id, *index)));
        }
        Some(
            all.iter()
                .map(|(name, id, index)| Target::of_topic(name, *id).at(*index))
                .collect(),
        )
    }

    fn fail(&self, response: &mut Self::Answer, target: &Target, error: ErrorCode, _: i16) {
        if is_of_session(error) {
            *response = Failing::failed(error.code());
        } else if response.error_code == 0 {
            // A topic may have several rows, if other topics came between its partitions.
            let is_topic = |name: &CompactString, id| target.is_topic(Some(name.clone()), id);
            let mut rows = response
                .responses
                .iter()
                .map(|row| is_topic(&row.topic, row.topic_id).then_some(&row.partitions));
            let known = rows.position(|rows| {
                rows.is_some_and(|rows| rows.iter().any(|row| Some(row.partition_index) == target.partition))
            });
            let topic = match known {
                Some(place) => &mut response.responses[place],
                None => row(&mut response.responses, |row| is_topic(&row.topic, row.topic_id)),
            };
            (topic.topic, topic.topic_id) = (name(&target.topic), target.topic_id);
            let row = empty_row(&mut topic.partitions, |row| {
                Some(row.partition_index) == target.partition
            });
            (row.partition_index, row.error_code, row.high_watermark) =
                (target.partition.unwrap_or_default(), error.code(), -1);
        }
    }
}

fn of_share_group(group: &Option<CompactString>, topic_id: Uuid, index: i32) -> Target {
    Target {
        group: group.clone(),
        topic_id,
        partition: Some(index),
        ..Target::default()
    }
}

/// With an error, no records are acquired, and the acknowledgements of the partitions with the error are dropped.
impl Faultable for ShareFetchRequest {
    const FIELDS: &'static [Field] = &[Field::Group, Field::Topic, Field::Partition];

    fn remove(&mut self, is_selected: Filter<'_>) {
        for topic in &mut self.topics {
            let partitions = topic.partitions.iter_mut();
            let selected = partitions
                .filter(|item| is_selected(of_share_group(&self.group_id, topic.topic_id, item.partition_index)));
            selected.for_each(|item| item.acknowledgement_batches.clear());
        }
    }

    fn spare(&mut self, is_hit: Filter<'_>, error: ErrorCode) -> bool {
        self.remove(is_hit);
        (self.max_records, self.max_bytes, self.min_bytes, self.max_wait_ms) = (0, 0, 0, 0);
        !is_of_session(error)
    }

    fn session(&self, node: &NodeAccess) -> Option<Vec<Target>> {
        if self.share_session_epoch <= 0 {
            return None;
        }
        let mut all = BTreeSet::from_iter(node.share_session(self.group_id.clone()?, self.member_id.clone()?));
        for topic in &self.forgotten_topics_data {
            topic
                .partitions
                .iter()
                .for_each(|index| _ = all.remove(&(topic.topic_id, *index)));
        }
        for topic in &self.topics {
            all.extend(
                topic
                    .partitions
                    .iter()
                    .map(|item| (topic.topic_id, item.partition_index)),
            );
        }
        Some(
            all.iter()
                .map(|(id, index)| of_share_group(&self.group_id, *id, *index))
                .collect(),
        )
    }

    fn fail(&self, response: &mut Self::Answer, target: &Target, error: ErrorCode, _: i16) {
        if is_of_session(error) {
            *response = Failing::failed(error.code());
        } else if response.error_code == 0 {
            let named = self
                .topics
                .iter()
                .filter(|topic| topic.topic_id == target.topic_id)
                .flat_map(|topic| &topic.partitions);
            let mut named = named.filter(|item| Some(item.partition_index) == target.partition);
            let acknowledges = named.any(|item| !item.acknowledgement_batches.is_empty());
            let topic = row(&mut response.responses, |row| row.topic_id == target.topic_id);
            topic.topic_id = target.topic_id;
            let row = empty_row(&mut topic.partitions, |row| {
                Some(row.partition_index) == target.partition
            });
            (row.partition_index, row.error_code) = (target.partition.unwrap_or_default(), error.code());
            (row.current_leader.leader_id, row.current_leader.leader_epoch) = (-1, -1);
            row.acknowledge_error_code = if acknowledges { error.code() } else { 0 };
        }
    }
}

impl Faultable for ShareAcknowledgeRequest {
    const FIELDS: &'static [Field] = &[Field::Group, Field::Topic, Field::Partition];

    fn remove(&mut self, is_selected: Filter<'_>) {
        for topic in &mut self.topics {
            (topic.partitions)
                .retain(|item| !is_selected(of_share_group(&self.group_id, topic.topic_id, item.partition_index)));
        }
    }

    fn spare(&mut self, is_hit: Filter<'_>, error: ErrorCode) -> bool {
        self.remove(is_hit);
        !is_of_session(error)
    }

    fn fail(&self, response: &mut Self::Answer, target: &Target, error: ErrorCode, _: i16) {
        if is_of_session(error) {
            *response = Failing::failed(error.code());
        } else if response.error_code == 0 {
            let topic = row(&mut response.responses, |row| row.topic_id == target.topic_id);
            topic.topic_id = target.topic_id;
            let row = empty_row(&mut topic.partitions, |row| {
                Some(row.partition_index) == target.partition
            });
            (row.partition_index, row.error_code) = (target.partition.unwrap_or_default(), error.code());
            (row.current_leader.leader_id, row.current_leader.leader_epoch) = (-1, -1);
        }
    }
}
