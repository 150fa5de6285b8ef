//! Topics and partitions: their leaders, and the first and last offsets of their logs.

use crate::client::failure::ClientError;
use crate::client::{BACKOFF, Client};
use ottla_messages::Message;
use ottla_messages::list_offsets_request::{ListOffsetsPartition, ListOffsetsRequest, ListOffsetsTopic};
use ottla_messages::metadata_response::MetadataResponse;
use ottla_system::Instant;
use ottla_types::{ErrorCode, NodeId};
use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use tokio::time::sleep;

/// Special timestamps in ListOffsets requests.
pub const LATEST: i64 = -1;
pub const EARLIEST: i64 = -2;
pub const EARLIEST_LOCAL: i64 = -4;

/// A partition with the name of its topic.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct TopicPartition {
    pub topic: String,
    pub index: i32,
}

impl TopicPartition {
    pub fn new(topic: impl Into<String>, index: i32) -> TopicPartition {
        TopicPartition {
            topic: topic.into(),
            index,
        }
    }
}

impl fmt::Display for TopicPartition {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}-{}", self.topic, self.index)
    }
}

/// The leader of each partition, if it has one.
pub type Leaders = BTreeMap<TopicPartition, Option<NodeId>>;

/// Groups values by topic, as requests need them.
pub fn by_topic<'a, T>(
    partitions: impl IntoIterator<Item = (&'a TopicPartition, T)>,
) -> BTreeMap<&'a str, Vec<(i32, T)>> {
    let mut topics: BTreeMap<&str, Vec<(i32, T)>> = BTreeMap::new();
    for (partition, value) in partitions {
        let TopicPartition { topic, index } = partition;
        topics.entry(topic).or_default().push((*index, value));
    }
    topics
}

impl Client {
    /// Returns the metadata of these topics, or of all topics. Each topic has its own error code.
    pub async fn topics(
        &mut self,
        call: &str,
        names: Option<&BTreeSet<&str>>,
    ) -> Result<MetadataResponse, ClientError> {
        let names = names.map(|names| names.iter().map(|name| (*name).into()).collect());
        self.metadata(call, names, false).await
    }

    /// Returns all partitions of these topics with their leaders. Fails if one of the topics does not exist.
    pub async fn leaders(&mut self, topics: &BTreeSet<&str>) -> Result<Leaders, ClientError> {
        let mut leaders = Leaders::new();
        if topics.is_empty() {
            return Ok(leaders);
        }
        for topic in self.topics("describeTopics", Some(topics)).await?.topics {
            ClientError::check(topic.error_code, None)?;
            let name = topic.name.unwrap_or_default();
            for partition in topic.partitions {
                let leader = Some(partition.leader_id).filter(|leader| *leader >= 0);
                leaders.insert(TopicPartition::new(name.as_str(), partition.partition_index), leader);
            }
        }
        Ok(leaders)
    }

    /// Asks the leader of each partition for an offset. The value is a timestamp or one of the special values, such
    /// as `LATEST`. If a leader has changed, asks the new one. The result is -1 if there is no such offset.
    pub async fn offsets(
        &mut self,
        wanted: &BTreeMap<TopicPartition, i64>,
    ) -> Result<BTreeMap<TopicPartition, Result<i64, ClientError>>, ClientError> {
        self.visible_offsets(wanted, false).await
    }

    /// Like `offsets`. With `read_committed`, a partition ends before its first open transaction.
    pub async fn visible_offsets(
        &mut self,
        wanted: &BTreeMap<TopicPartition, i64>,
        read_committed: bool,
    ) -> Result<BTreeMap<TopicPartition, Result<i64, ClientError>>, ClientError> {
        let until = Instant::now() + self.settings.timeout;
        let mut found = BTreeMap::new();
        let mut attempts = 0;
        loop {
            let missing = wanted.iter().filter(|(partition, _)| !found.contains_key(*partition));
            let missing: BTreeMap<&TopicPartition, i64> = missing.map(|(partition, time)| (partition, *time)).collect();
            if missing.is_empty() {
                return Ok(found);
            }
            if Instant::now() >= until {
                return Err(ClientError::timeout("listOffsets"));
            }
            if attempts > 0 {
                sleep(BACKOFF).await;
            }
            attempts += 1;
            self.offsets_once(&missing, read_committed, &mut found).await?;
        }
    }

    /// One attempt of `offsets`. Partitions whose leader is missing, unreachable, new or has changed are not added to
    /// `found`.
    async fn offsets_once(
        &mut self,
        wanted: &BTreeMap<&TopicPartition, i64>,
        read_committed: bool,
        found: &mut BTreeMap<TopicPartition, Result<i64, ClientError>>,
    ) -> Result<(), ClientError> {
        let topics = wanted.keys().map(|partition| partition.topic.as_str()).collect();
        let mut leaders = Leaders::new();
        for topic in self.topics("listOffsets(api=METADATA)", Some(&topics)).await?.topics {
            let name = topic.name.unwrap_or_default();
            leaders.extend(topic.partitions.iter().map(|partition| {
                let leader = Some(partition.leader_id).filter(|leader| *leader >= 0);
                (TopicPartition::new(name.as_str(), partition.partition_index), leader)
            }));
        }
        let mut by_leader: BTreeMap<NodeId, Vec<(&TopicPartition, i64)>> = BTreeMap::new();
        for (partition, time) in wanted {
            match leaders.get(*partition) {
                None => {
                    let topic = &partition.topic;
                    let text = format!(
                        "Failed to fetch metadata for partition {partition} because metadata for topic `{topic}` could not be found"
                    );
                    let unknown = ClientError::check(ErrorCode::UnknownTopicOrPartition.code(), Some(&text));
                    found.insert((*partition).clone(), unknown.map(|()| -1));
                }
                Some(None) => {}
                Some(Some(leader)) => by_leader.entry(*leader).or_default().push((partition, *time)),
            }
        }
        for (leader, partitions) in by_leader {
            let request = ListOffsetsRequest {
                isolation_level: read_committed.into(),
                ..list_offsets(partitions)
            };
            let answer = self.ask_leader(ListOffsetsRequest::LAST_VERSION, "listOffsets", leader, &request);
            let answer = match answer.await {
                Err(failure) if failure.code == ErrorCode::NetworkException => continue,
                answer => answer?,
            };
            for topic in answer.topics {
                for partition in topic.partitions {
                    let passing = [
                        ErrorCode::NotLeaderOrFollower,
                        ErrorCode::LeaderNotAvailable,
                        ErrorCode::OffsetNotAvailable,
                    ];
                    if !passing.contains(&ErrorCode::from_code(partition.error_code)) {
                        let offset = ClientError::check(partition.error_code, None).map(|()| partition.offset);
                        found.insert(
                            TopicPartition::new(topic.name.as_str(), partition.partition_index),
                            offset,
                        );
                    }
                }
            }
        }
        Ok(())
    }
}

/// A request for the offset at a timestamp in each of these partitions.
pub fn list_offsets(partitions: Vec<(&TopicPartition, i64)>) -> ListOffsetsRequest {
    let topics = by_topic(partitions)
        .into_iter()
        .map(|(topic, partitions)| ListOffsetsTopic {
            name: topic.into(),
            partitions: partitions
                .into_iter()
                .map(|(partition_index, timestamp)| ListOffsetsPartition {
                    partition_index,
                    timestamp,
                    ..ListOffsetsPartition::default()
                })
                .collect(),
        });
    ListOffsetsRequest {
        replica_id: -1,
        topics: topics.collect(),
        timeout_ms: 30_000,
        ..ListOffsetsRequest::default()
    }
}
