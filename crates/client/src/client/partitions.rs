//! Topics and partitions: their leaders, and the first and last offsets of their logs.

use crate::client::failure::ClientError;
use crate::client::responses::ByPartition;
use crate::client::{BACKOFF, Client, requests};
use compact_str::CompactString;
use ottla_messages::Message;
use ottla_messages::create_topics_request::CreatableTopic;
use ottla_messages::create_topics_response::CreatableTopicResult;
use ottla_messages::list_offsets_request::ListOffsetsRequest;
use ottla_messages::metadata_response::{MetadataResponse, MetadataResponseTopic};
use ottla_system::Instant;
use ottla_types::{ErrorCode, NodeId};
use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use tokio::time::sleep;

/// Special timestamps in ListOffsets requests.
pub const LATEST: i64 = -1;
pub const EARLIEST: i64 = -2;
pub const EARLIEST_LOCAL: i64 = -4;
pub const EARLIEST_PENDING_UPLOAD: i64 = -6;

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

/// Like `by_topic`, for partitions without values.
pub fn indexes_by_topic<'a>(
    partitions: impl IntoIterator<Item = &'a TopicPartition>,
) -> impl Iterator<Item = (CompactString, Vec<i32>)> {
    let topics = by_topic(partitions.into_iter().map(|partition| (partition, ()))).into_iter();
    topics.map(|(name, partitions)| (name.into(), partitions.into_iter().map(|(index, ())| index).collect()))
}

/// The partitions of these topics, with their leaders.
pub fn leaders_in(topics: &[MetadataResponseTopic]) -> impl Iterator<Item = (TopicPartition, Option<NodeId>)> {
    topics.iter().flat_map(|topic| {
        topic.partitions.iter().map(|partition| {
            let name = TopicPartition::new(topic.name.as_deref().unwrap_or_default(), partition.partition_index);
            (name, Some(partition.leader_id).filter(|leader| *leader >= 0))
        })
    })
}

/// The leader of a partition, from the lookup of its topic. If the lookup has failed, that is the partition's error.
pub fn leader_of(partition: &TopicPartition, leaders: &Result<Leaders, ClientError>) -> Result<NodeId, ClientError> {
    let known = leaders.as_ref().map_err(ClientError::clone)?.get(partition);
    Ok(known
        .ok_or(ErrorCode::UnknownTopicOrPartition)?
        .ok_or(ErrorCode::LeaderNotAvailable)?)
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

    /// Returns the metadata of one topic, with its error code.
    pub async fn topic(&mut self, call: &str, name: &str) -> Result<MetadataResponseTopic, ClientError> {
        let mut known = self.metadata(call, Some(vec![name.into()]), false).await?;
        Ok(known.topics.pop().unwrap_or_default())
    }

    pub async fn create_topic(&mut self, topic: CreatableTopic) -> Result<CreatableTopicResult, ClientError> {
        let mut answer = self.admin_checked(&requests::create_topic(topic, 60_000)).await?;
        answer.topics.pop().ok_or_else(ClientError::lost)
    }

    /// Returns all partitions of these topics with their leaders. Fails if one of the topics does not exist.
    pub async fn leaders(&mut self, topics: &BTreeSet<&str>) -> Result<Leaders, ClientError> {
        if topics.is_empty() {
            return Ok(Leaders::new());
        }
        let topics = self.topics("describeTopics", Some(topics)).await?.topics;
        topics
            .iter()
            .try_for_each(|topic| ClientError::check(topic.error_code, None))?;
        Ok(leaders_in(&topics).collect())
    }

    /// Like `leaders`, but leaves out topics that do not exist.
    pub async fn existing_leaders(&mut self, topics: &BTreeSet<&str>) -> Result<Leaders, ClientError> {
        if topics.is_empty() {
            return Ok(Leaders::new());
        }
        let mut topics = self.topics("describeTopics", Some(topics)).await?.topics;
        topics.retain(|topic| topic.error_code != ErrorCode::UnknownTopicOrPartition.code());
        topics
            .iter()
            .try_for_each(|topic| ClientError::check(topic.error_code, None))?;
        Ok(leaders_in(&topics).collect())
    }

    /// Looks up the leader of a partition. Fails if the partition does not exist or has no leader.
    pub async fn leader(&mut self, partition: &TopicPartition) -> Result<NodeId, ClientError> {
        leader_of(partition, &self.leaders(&[partition.topic.as_str()].into()).await)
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
        let topics = self.topics("listOffsets(api=METADATA)", Some(&topics)).await?.topics;
        let leaders = Leaders::from_iter(leaders_in(&topics));
        let mut by_leader: BTreeMap<NodeId, Vec<(&TopicPartition, i64)>> = BTreeMap::new();
        for (partition, time) in wanted {
            match leaders.get(*partition) {
                None => {
                    let topic = &partition.topic;
                    let text = format!(
                        "Failed to fetch metadata for partition {partition} because metadata for topic `{topic}` could not be found"
                    );
                    let unknown = ClientError::new(ErrorCode::UnknownTopicOrPartition, text);
                    found.insert((*partition).clone(), Err(unknown));
                }
                Some(None) => {}
                Some(Some(leader)) => by_leader.entry(*leader).or_default().push((partition, *time)),
            }
        }
        for (leader, partitions) in by_leader {
            let request = ListOffsetsRequest {
                isolation_level: read_committed.into(),
                ..requests::list_offsets(partitions)
            };
            let answer = self.ask_leader(ListOffsetsRequest::LAST_VERSION, "listOffsets", leader, &request);
            let answer = match answer.await {
                Err(failure) if failure.code == ErrorCode::NetworkException => continue,
                answer => answer?,
            };
            for (partition, result) in answer.by_partition() {
                let passing = [
                    ErrorCode::NotLeaderOrFollower,
                    ErrorCode::LeaderNotAvailable,
                    ErrorCode::OffsetNotAvailable,
                ];
                if !passing.contains(&ErrorCode::from_code(result.error_code)) {
                    found.insert(
                        partition,
                        ClientError::check(result.error_code, None).map(|()| result.offset),
                    );
                }
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_failed_leader_lookup_keeps_its_error() {
        let partition = TopicPartition::new("t", 0);
        let known = |leader| Ok(Leaders::from([(partition.clone(), leader)]));
        let denied = ErrorCode::TopicAuthorizationFailed;
        for (leaders, expected) in [
            (known(Some(1)), Ok(1)),
            (known(None), Err(ErrorCode::LeaderNotAvailable)),
            (Ok(Leaders::new()), Err(ErrorCode::UnknownTopicOrPartition)),
            (Err(ClientError::new(denied, "denied")), Err(denied)),
        ] {
            assert_eq!(
                leader_of(&partition, &leaders).map_err(|failure| failure.code),
                expected
            );
        }
    }
}
