//! Reads and writes partitions at their leaders: directly on this broker, and through the inter-broker listener on others.

use crate::replication::partition::{FetchIsolation, Partition};
use crate::services::Services;
use crate::tiering::{blocking, check};
use bytes::Bytes;
use ottla_client::peers::broker::RemoteBroker;
use ottla_decisions::metadata::{Image, MetadataVersion};
use ottla_messages::Request;
use ottla_messages::fetch_request::{FetchPartition, FetchRequest, FetchTopic};
use ottla_messages::list_offsets_request::{ListOffsetsPartition, ListOffsetsRequest, ListOffsetsTopic};
use ottla_messages::produce_request::{PartitionProduceData, ProduceRequest, TopicProduceData};
use ottla_messages::writer::Records;
use ottla_system::locks::Mutex;
use ottla_tier::segment::PartitionKey;
use ottla_types::clock::milliseconds;
use ottla_types::{ErrorCode, LeaderEpoch, NodeId, Offset};
use std::sync::Arc;
use tokio::time::timeout;

/// Special timestamps of ListOffsets.
pub const LATEST: i64 = -1;
pub const EARLIEST: i64 = -2;
pub const EARLIEST_LOCAL: i64 = -4;
pub const EARLIEST_PENDING_UPLOAD: i64 = -6;
/// The replica id of a consumer.
pub const CONSUMER: NodeId = -1;

const TIMEOUT_MS: i32 = 5_000;
const FETCH_BYTES: i32 = 1 << 20;
/// Each release of Kafka with tiered storage serves this version.
const PRODUCE_VERSION: i16 = 9;
const MAX_IDLE_CONNECTIONS: usize = 64;

/// A partition and its leader.
#[derive(Clone, Copy)]
pub struct Leader {
    pub key: PartitionKey,
    pub broker: NodeId,
    pub epoch: LeaderEpoch,
}

impl Leader {
    pub fn of(image: &Image, key: PartitionKey) -> Result<Leader, ErrorCode> {
        let known = image.partition(key.0, key.1).filter(|known| known.leader >= 0);
        let known = known.ok_or(ErrorCode::LeaderNotAvailable)?;
        Ok(Leader {
            key,
            broker: known.leader,
            epoch: known.leader_epoch,
        })
    }
}

/// Each call makes one attempt.
pub struct TopicClient {
    services: Arc<Services>,
    idle: Mutex<Vec<RemoteBroker>>,
}

impl TopicClient {
    pub fn new(services: Arc<Services>) -> TopicClient {
        TopicClient {
            services,
            idle: Mutex::default(),
        }
    }

    pub async fn offset(&self, leader: Leader, replica_id: NodeId, at: i64) -> Result<Offset, ErrorCode> {
        self.offsets(&[leader], replica_id, at).await?[0]
    }

    /// One result for each of these partitions, which belong to one topic and one broker.
    pub async fn offsets(
        &self,
        leaders: &[Leader],
        replica_id: NodeId,
        at: i64,
    ) -> Result<Vec<Result<Offset, ErrorCode>>, ErrorCode> {
        if self.is_here(leaders[0]) {
            let offset = |leader: &Leader| match (self.partition(*leader)?, at) {
                (partition, LATEST) => Ok(partition.latest(FetchIsolation::HighWatermark)?.offset),
                (partition, _) => Ok(partition.log_start()),
            };
            return Ok(leaders.iter().map(offset).collect());
        }
        let partitions = leaders.iter().map(|leader| ListOffsetsPartition {
            partition_index: leader.key.1,
            current_leader_epoch: leader.epoch,
            timestamp: at,
        });
        let request = ListOffsetsRequest {
            replica_id,
            topics: vec![ListOffsetsTopic {
                name: self.name_of(leaders[0])?,
                partitions: partitions.collect(),
            }],
            timeout_ms: TIMEOUT_MS,
            ..ListOffsetsRequest::default()
        };
        let response = self
            .ask(
                leaders[0].broker,
                MetadataVersion::replica_list_offsets_version,
                &request,
            )
            .await?;
        let offset = |leader: &Leader| {
            let mut results = response.topics.iter().flat_map(|topic| &topic.partitions);
            let found = results
                .find(|found| found.partition_index == leader.key.1)
                .ok_or(ErrorCode::UnknownServerError)?;
            check(found.error_code)?;
            Some(found.offset)
                .filter(|offset| *offset >= 0)
                .ok_or(ErrorCode::OffsetNotAvailable)
        };
        Ok(leaders.iter().map(offset).collect())
    }

    /// Committed batches from this offset on.
    pub async fn fetch(&self, leader: Leader, offset: Offset) -> Result<Bytes, ErrorCode> {
        if self.is_here(leader) {
            let partition = self.partition(leader)?;
            let read = move || {
                let log = partition.state().log_for_clients()?;
                log.read_intact(offset..log.high_watermark())
                    .map_err(|error| partition.read_failed(error, offset))
            };
            return blocking(read).await;
        }
        let request = FetchRequest {
            topics: vec![FetchTopic {
                topic_id: leader.key.0,
                partitions: vec![FetchPartition {
                    partition: leader.key.1,
                    current_leader_epoch: leader.epoch,
                    fetch_offset: offset,
                    partition_max_bytes: FETCH_BYTES,
                    ..FetchPartition::default()
                }],
                ..FetchTopic::default()
            }],
            ..FetchRequest::default()
        };
        let response = self
            .ask(leader.broker, MetadataVersion::replica_fetch_version, &request)
            .await?;
        let found = response.responses.into_iter().flat_map(|topic| topic.partitions).next();
        let found = found.ok_or(ErrorCode::UnknownServerError)?;
        check(found.error_code).map(|()| match found.records {
            Some(Records::Bytes(records)) => records,
            _ => Bytes::new(),
        })
    }

    /// Appends a batch, and waits until all in-sync replicas have it.
    pub async fn produce(&self, leader: Leader, batch: Bytes) -> Result<(), ErrorCode> {
        if self.is_here(leader) {
            return self
                .partition(leader)?
                .append_and_commit(batch, milliseconds(TIMEOUT_MS))
                .await;
        }
        let request = ProduceRequest {
            acks: -1,
            timeout_ms: TIMEOUT_MS,
            topic_data: vec![TopicProduceData {
                name: self.name_of(leader)?,
                partition_data: vec![PartitionProduceData {
                    index: leader.key.1,
                    records: Some(Records::Bytes(batch)),
                }],
                ..TopicProduceData::default()
            }],
            ..ProduceRequest::default()
        };
        let response = self.ask(leader.broker, |_| PRODUCE_VERSION, &request).await?;
        let result = response
            .responses
            .iter()
            .flat_map(|topic| &topic.partition_responses)
            .next();
        check(result.ok_or(ErrorCode::UnknownServerError)?.error_code)
    }

    pub async fn ask<Q: Request>(
        &self,
        broker: NodeId,
        version: fn(MetadataVersion) -> i16,
        request: &Q,
    ) -> Result<Q::Answer, ErrorCode> {
        let image = self.services.metadata.image();
        let config = self.services.metadata.config();
        let idle = self.idle.lock().extract_if(.., |idle| idle.id == broker).next();
        let mut peer = idle.unwrap_or_else(|| RemoteBroker::new(broker, format!("broker-{}-tiering", config.node_id)));
        let answer = timeout(milliseconds(TIMEOUT_MS), peer.ask(&image, &config, version, request)).await;
        let mut idle = self.idle.lock();
        let Ok(Ok(answer)) = answer else {
            idle.retain(|idle| idle.id != broker);
            return Err(ErrorCode::NetworkException);
        };
        idle.insert(0, peer);
        idle.truncate(MAX_IDLE_CONNECTIONS);
        Ok(answer)
    }

    fn is_here(&self, leader: Leader) -> bool {
        leader.broker == self.services.metadata.node_id
    }

    fn partition(&self, Leader { key, epoch, .. }: Leader) -> Result<Arc<Partition>, ErrorCode> {
        let partition = self.services.partitions.replicas.find_existing(key.0, key.1)?;
        partition.role().check_leadership(epoch).map(|_| partition)
    }

    fn name_of(&self, leader: Leader) -> Result<compact_str::CompactString, ErrorCode> {
        let image = self.services.metadata.image();
        Ok(image
            .topic_by_id(leader.key.0)
            .ok_or(ErrorCode::UnknownTopicId)?
            .name
            .clone())
    }
}
