//! Reads and writes partitions at their leaders: directly on this broker, and through the inter-broker listener on
//! others.

use crate::broker_pool::{BrokerPool, User};
use crate::replication::partition::{FetchIsolation, Partition};
use crate::replication::replicas::Replicas;
use bytes::Bytes;
use ottla_client::client::partitions::LATEST;
use ottla_client::client::requests::{self, ANY_EPOCH};
use ottla_decisions::metadata::{Image, MetadataVersion};
use ottla_messages::Request;
use ottla_messages::fetch_request::FetchPartition;
use ottla_messages::list_offsets_request::ListOffsetsRequest;
use ottla_messages::writer::Records;
use ottla_system::spawn_blocking;
use ottla_types::clock::milliseconds;
use ottla_types::{ErrorCode, LeaderEpoch, NodeId, Offset, PartitionKey};
use std::sync::Arc;

const TIMEOUT_MS: i32 = 5_000;
const FETCH_BYTES: i32 = 1 << 20;
/// Each release of Kafka with tiered storage serves this version of Produce.
const PRODUCE_BY_NAME: i16 = 9;
/// The first version that names topics by id.
const PRODUCE_BY_ID: i16 = 13;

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

    /// The same broker, for as long as it leads.
    pub fn in_any_epoch(self) -> Leader {
        Leader {
            epoch: ANY_EPOCH,
            ..self
        }
    }
}

/// Each call makes one attempt. A broker that does not answer causes NETWORK_EXCEPTION.
pub struct PartitionClient {
    pub user: User,
    pub pool: Arc<BrokerPool>,
    pub replicas: Arc<Replicas>,
}

impl PartitionClient {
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
        let partitions = leaders.iter().map(|leader| (leader.key.1, leader.epoch));
        let request = ListOffsetsRequest {
            replica_id,
            timeout_ms: TIMEOUT_MS,
            ..requests::list_offsets_of(&self.name_of(leaders[0])?, partitions, at)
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
            return spawn_blocking(read).await.unwrap_or(Err(ErrorCode::UnknownServerError));
        }
        let partition = FetchPartition {
            current_leader_epoch: leader.epoch,
            ..requests::fetch_from(leader.key.1, offset, FETCH_BYTES)
        };
        // These versions name the topic by its id.
        let request = requests::fetch("", leader.key.0, partition);
        let response = self
            .ask(leader.broker, MetadataVersion::replica_fetch_version, &request)
            .await?;
        let found = response.responses.into_iter().flat_map(|topic| topic.partitions).next();
        let found = found.ok_or(ErrorCode::UnknownServerError)?;
        check(found.error_code).map(|()| Records::received(found.records))
    }

    /// Appends a batch, and waits until all in-sync replicas have it.
    pub async fn produce(&self, leader: Leader, batch: Bytes) -> Result<(), ErrorCode> {
        if self.is_here(leader) {
            return self
                .partition(leader)?
                .append_and_commit(batch, milliseconds(TIMEOUT_MS))
                .await;
        }
        let request = requests::produce(&self.name_of(leader)?, leader.key.0, leader.key.1, batch, TIMEOUT_MS);
        let version = if self.user == User::Tiering {
            PRODUCE_BY_NAME
        } else {
            PRODUCE_BY_ID
        };
        let response = self.ask(leader.broker, |_| version, &request).await?;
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
        version: impl FnOnce(MetadataVersion) -> i16,
        request: &Q,
    ) -> Result<Q::Answer, ErrorCode> {
        let answer = self.pool.ask(self.user, broker, version, request).await;
        answer.map_err(|_| ErrorCode::NetworkException)
    }

    fn is_here(&self, leader: Leader) -> bool {
        leader.broker == self.pool.node_id
    }

    fn partition(&self, Leader { key, epoch, .. }: Leader) -> Result<Arc<Partition>, ErrorCode> {
        let partition = self.replicas.find_existing(key.0, key.1)?;
        partition.role().check_leadership(epoch).map(|_| partition)
    }

    fn name_of(&self, leader: Leader) -> Result<compact_str::CompactString, ErrorCode> {
        let image = self.pool.published.image();
        Ok(image
            .topic_by_id(leader.key.0)
            .ok_or(ErrorCode::UnknownTopicId)?
            .name
            .clone())
    }
}

pub fn check(code: i16) -> Result<(), ErrorCode> {
    if code == 0 {
        Ok(())
    } else {
        Err(ErrorCode::from_code(code))
    }
}
