//! The Kafka client of one request of the page.
//!
//! People open the page when something is wrong. So a broker that does not answer is asked only once, and the page
//! shows the data of the others, with a warning.

use crate::{Answer, to_json};
use ottla_client::client::failure::ClientError;
use ottla_client::client::partitions::{TopicPartition, leaders_in};
use ottla_client::client::responses::ByPartition;
use ottla_client::client::{Client, requests};
use ottla_messages::describe_log_dirs_request::DescribeLogDirsRequest;
use ottla_messages::describe_log_dirs_response::DescribeLogDirsResponse;
use ottla_messages::list_offsets_request::ListOffsetsRequest;
use ottla_messages::metadata_response::MetadataResponseTopic;
use ottla_messages::{Message, Request};
use ottla_search::{Piece, first_unread_time};
use ottla_types::{ErrorCode, NodeId, Offset, Timestamp};
use serde::Serialize;
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::time::Duration;

/// Time limit for a broker's response. It is short, so that a few hanging brokers fit into one HTTP request.
pub const READING: Duration = Duration::from_secs(2);
/// The same for changes, which wait for the controller or for followers.
pub const WRITING: Duration = Duration::from_secs(7);

/// Partitions that have a leader, with its id.
pub type Leaders = BTreeMap<TopicPartition, NodeId>;
pub type Offsets = BTreeMap<TopicPartition, Offset>;

/// The cluster, as one viewer sees it.
pub struct Cluster {
    pub client: Client,
    /// Whether the viewer has Describe on the cluster, which disks and controllers need.
    pub may_describe: bool,
    /// Brokers that have failed to answer.
    silent: BTreeSet<NodeId>,
    /// Whether a leader has returned an error instead of an offset.
    lacks_offsets: bool,
}

impl Cluster {
    pub fn new(client: Client, may_describe: bool) -> Cluster {
        Cluster {
            client,
            may_describe,
            silent: BTreeSet::new(),
            lacks_offsets: false,
        }
    }

    /// Sends a request in a version up to `last`. Returns `None` if the broker does not answer.
    pub async fn ask<Q: Request>(&mut self, broker: NodeId, last: i16, request: &Q) -> Option<Q::Answer> {
        if self.silent.contains(&broker) {
            return None;
        }
        let answer = self.client.ask_leader(last, "page", broker, request).await.ok();
        if answer.is_none() {
            self.silent.insert(broker);
        }
        answer
    }

    /// Batches from this offset on. `None` if the leader does not answer, or has just changed.
    pub async fn fetch(
        &mut self,
        leader: NodeId,
        partition: &TopicPartition,
        from: Offset,
        max_bytes: i32,
    ) -> Result<Option<Piece>, ClientError> {
        if self.silent.contains(&leader) {
            return Ok(None);
        }
        match Piece::fetch(&mut self.client, leader, partition, from, max_bytes).await {
            Err(error) if error.code == ErrorCode::NetworkException => self.note_silent(leader),
            Err(error) if error.code == ErrorCode::NotLeaderOrFollower => {}
            piece => return piece.map(Some),
        }
        Ok(None)
    }

    /// Returns the age of the first unread record, or `None` if it is unknown.
    pub async fn lag_ms(
        &mut self,
        leader: NodeId,
        partition: &TopicPartition,
        unread: Range<Offset>,
        now: Timestamp,
    ) -> Option<i64> {
        if self.silent.contains(&leader) {
            return None;
        }
        match first_unread_time(&mut self.client, leader, partition, unread).await {
            // Producers choose timestamps, and may leave them out.
            Ok(Some(time)) => (time >= 0).then(|| (now - time).max(0)),
            Ok(None) => Some(0),
            Err(error) => {
                self.silent
                    .extend((error.code == ErrorCode::NetworkException).then_some(leader));
                None
            }
        }
    }

    /// Notes that the answer of this broker cannot be used.
    pub fn note_silent(&mut self, broker: NodeId) {
        self.silent.insert(broker);
    }

    /// Whether a result so far was incomplete.
    pub fn had_errors(&self) -> bool {
        self.lacks_offsets || !self.silent.is_empty()
    }

    /// Writes an object with the additional field `silent`, which lists the brokers whose data is missing.
    pub fn answer(&self, data: impl Serialize) -> Answer {
        #[derive(Serialize)]
        struct WithSilentBrokers<'a, T> {
            #[serde(flatten)]
            data: T,
            silent: &'a BTreeSet<NodeId>,
        }
        let silent = &self.silent;
        to_json(&WithSilentBrokers { data, silent })
    }

    /// All topics that the viewer may describe.
    pub async fn topics(&mut self) -> Result<Vec<MetadataResponseTopic>, ClientError> {
        Ok(self.client.topics("metadata", None).await?.topics)
    }

    /// One topic, with its partitions in order.
    pub async fn topic(&mut self, name: &str) -> Result<MetadataResponseTopic, ClientError> {
        let mut topic = self.client.topic("metadata", name).await?;
        ClientError::check(topic.error_code, None)?;
        topic.partitions.sort_by_key(|partition| partition.partition_index);
        Ok(topic)
    }

    /// The first offset at a timestamp, or at `EARLIEST` or `LATEST`. Partitions without such an offset, or with an
    /// error, are left out.
    pub async fn offsets(&mut self, leaders: &Leaders, time: i64) -> Offsets {
        let mut by_leader: BTreeMap<NodeId, Vec<_>> = BTreeMap::new();
        for (partition, leader) in leaders {
            by_leader.entry(*leader).or_default().push((partition, time));
        }
        let mut offsets = Offsets::new();
        for (leader, partitions) in by_leader {
            let request = requests::list_offsets(partitions);
            let answer = self.ask(leader, ListOffsetsRequest::LAST_VERSION, &request).await;
            for (partition, found) in answer.unwrap_or_default().by_partition() {
                self.lacks_offsets |= found.error_code != 0;
                if found.error_code == 0 && found.offset >= 0 {
                    offsets.insert(partition, found.offset);
                }
            }
        }
        offsets
    }

    /// The log dirs and the unhealthy replicas of each broker. Empty if the viewer may not see them.
    pub async fn log_dirs(&mut self, brokers: BTreeSet<NodeId>) -> BTreeMap<NodeId, DescribeLogDirsResponse> {
        let mut dirs = BTreeMap::new();
        if !self.may_describe {
            return dirs;
        }
        let request = requests::describe_disks(true);
        for broker in brokers {
            let answer = self.ask(broker, DescribeLogDirsRequest::LAST_VERSION, &request).await;
            dirs.extend(answer.map(|answer| (broker, answer)));
        }
        dirs
    }
}

pub fn name_of(topic: &MetadataResponseTopic) -> &str {
    topic.name.as_deref().unwrap_or_default()
}

/// The partitions of these topics that have a leader.
pub fn leaders_of(topics: &[MetadataResponseTopic]) -> Leaders {
    leaders_in(topics)
        .filter_map(|(partition, leader)| Some((partition, leader?)))
        .collect()
}
