//! A fetch session with one broker of the source (KIP-227). Requests name only the partitions that have changed.

use crate::calls::{Fetched, NAMED};
use ottla_client::client::failure::ClientError;
use ottla_client::client::partitions::TopicPartition;
use ottla_messages::fetch_request::{FetchPartition, FetchRequest, FetchTopic, ForgottenTopic};
use ottla_messages::fetch_response::FetchResponse;
use ottla_types::{LeaderEpoch, Offset, PartitionKey, Uuid};
use std::collections::{BTreeMap, BTreeSet};

/// The first version of Fetch with topic ids.
const WITH_IDS: i16 = 13;

/// A partition in the source, and the epoch of its leader.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct SourcePartition {
    pub name: TopicPartition,
    /// Zero if the source has no topic ids.
    pub topic_id: Uuid,
    pub leader_epoch: LeaderEpoch,
}

/// Callers name a partition by its index in the list that they have passed to `new`.
pub(crate) struct Session {
    /// Sorted by name.
    partitions: Vec<SourcePartition>,
    by_id: BTreeMap<PartitionKey, usize>,
    /// The partitions that are fetched.
    offsets: BTreeMap<usize, Offset>,
    changed: BTreeSet<usize>,
    /// 0 while the broker has no session.
    id: i32,
    /// 0 makes the next request a full one, which also closes the previous session.
    epoch: i32,
    turn: usize,
}

impl Session {
    pub fn new(partitions: Vec<SourcePartition>) -> Session {
        let ids = partitions
            .iter()
            .map(|partition| (partition.topic_id, partition.name.index));
        Session {
            by_id: ids.zip(0..).filter(|((id, _), _)| *id != Uuid::ZERO).collect(),
            partitions,
            offsets: BTreeMap::new(),
            changed: BTreeSet::new(),
            id: 0,
            epoch: 0,
            turn: 0,
        }
    }

    /// The highest version of Fetch to use.
    pub fn version(&self) -> i16 {
        if self.by_id.len() == self.partitions.len() {
            WITH_IDS
        } else {
            NAMED
        }
    }

    pub fn is_empty(&self) -> bool {
        self.offsets.is_empty()
    }

    pub fn fetch(&mut self, partition: usize, offset: Offset) {
        if self.offsets.insert(partition, offset) != Some(offset) {
            self.changed.insert(partition);
        }
    }

    pub fn remove(&mut self, partition: usize) {
        if self.offsets.remove(&partition).is_some() {
            self.changed.insert(partition);
        }
        if self.offsets.is_empty() {
            self.epoch = 0;
        }
    }

    /// Removes all partitions, and returns them.
    pub fn clear(&mut self) -> Vec<usize> {
        self.epoch = 0;
        std::mem::take(&mut self.offsets).into_keys().collect()
    }

    pub fn request(&mut self, max_bytes: i32, max_wait_ms: i32) -> FetchRequest {
        let mut named = Vec::from_iter(std::mem::take(&mut self.changed));
        if self.epoch == 0 {
            // Without a session, the broker serves partitions in the order of the request.
            named = self.offsets.keys().copied().collect();
            self.turn += 1;
            let first = self.turn % named.len().max(1);
            named.rotate_left(first);
        }
        let mut request = FetchRequest {
            max_wait_ms,
            min_bytes: 1,
            max_bytes,
            session_id: self.id,
            session_epoch: self.epoch,
            ..FetchRequest::default()
        };
        for at in named {
            let SourcePartition {
                name,
                topic_id,
                leader_epoch,
            } = &self.partitions[at];
            let (topic, topic_id) = (name.topic.as_str().into(), *topic_id);
            let Some(&fetch_offset) = self.offsets.get(&at) else {
                request.forgotten_topics_data.push(ForgottenTopic {
                    topic,
                    topic_id,
                    partitions: vec![name.index],
                });
                continue;
            };
            let partition = FetchPartition {
                partition: name.index,
                current_leader_epoch: *leader_epoch,
                fetch_offset,
                partition_max_bytes: max_bytes,
                ..FetchPartition::default()
            };
            match request.topics.last_mut().filter(|last| last.topic == topic) {
                Some(last) => last.partitions.push(partition),
                None => request.topics.push(FetchTopic {
                    topic,
                    topic_id,
                    partitions: vec![partition],
                }),
            }
        }
        request
    }

    /// The partitions that have news.
    pub fn read(&mut self, response: FetchResponse) -> BTreeMap<usize, Result<Fetched, ClientError>> {
        // After an error, such as an evicted session, the next request begins a new one.
        self.id = if response.error_code == 0 {
            response.session_id
        } else {
            0
        };
        self.epoch = if self.id == 0 {
            0
        } else {
            self.epoch.checked_add(1).unwrap_or(1)
        };
        let mut results = BTreeMap::new();
        for topic in response.responses {
            for answer in topic.partitions {
                let by_name = || {
                    let name = TopicPartition::new(topic.topic.as_str(), answer.partition_index);
                    self.partitions
                        .binary_search_by_key(&&name, |partition| &partition.name)
                        .ok()
                };
                let at = self
                    .by_id
                    .get(&(topic.topic_id, answer.partition_index))
                    .copied()
                    .or_else(by_name);
                results.extend(
                    at.filter(|at| self.offsets.contains_key(at))
                        .map(|at| (at, Fetched::new(answer))),
                );
            }
        }
        results
    }
}
