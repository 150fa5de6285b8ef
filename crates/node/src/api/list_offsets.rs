//! ListOffsets (key 2, v1–11): the offset for a timestamp, or for a special value such as "earliest" or "latest".
//!
//! "Earliest" and "latest" are answered from memory. A search by timestamp reads the log, so it runs on a blocking
//! thread. A consumer is never told an offset beyond what it could fetch with its isolation level.

use crate::replication::partition::{FetchIsolation, Partition, Position};
use crate::services::{Metadata, Partitions};
use crate::session::context::Context;
use ottla_decisions::auth::resource::{Operation, Resource};
use ottla_decisions::metadata::Image;
use ottla_messages::list_offsets_request::{ListOffsetsPartition, ListOffsetsRequest};
use ottla_messages::list_offsets_response::{
    ListOffsetsPartitionResponse, ListOffsetsResponse, ListOffsetsTopicResponse,
};
use ottla_system::{Instant, Tasks, critical_task, spawn_blocking};
use ottla_types::ErrorCode;
use ottla_types::clock::milliseconds;
use std::collections::{HashMap, HashSet};
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::Semaphore;
use tokio::task::coop::consume_budget;
use tokio::time::timeout;

/// First version whose clients know OFFSET_NOT_AVAILABLE.
const FIRST_TO_KNOW_UNAVAILABLE: i16 = 5;

/// How many partitions of one request are searched in remote storage at a time.
const MAX_REMOTE_SEARCHES: usize = 16;

/// Replica id of a consumer.
const CONSUMER: i32 = -1;
/// Replica id of a debugging tool, which may also ask a follower.
const DEBUGGING: i32 = -2;

pub async fn handle(
    cx: &Context,
    metadata: &Metadata,
    partitions: &Partitions,
    request: ListOffsetsRequest,
) -> ListOffsetsResponse {
    let image = metadata.image();
    let seen = count(&request);
    let requester = ClientView {
        version: cx.prefix.version,
        upto: match (request.replica_id, request.isolation_level) {
            (CONSUMER, 1) => FetchIsolation::LastStableOffset,
            (CONSUMER, _) => FetchIsolation::HighWatermark,
            _ => FetchIsolation::LogEnd,
        },
        any_replica: request.replica_id == DEBUGGING,
    };
    let mut response = ListOffsetsResponse::default();
    let mut denied = Vec::new();
    let mut remote = Vec::new();
    // Replicas also see offsets that are not committed yet, so Describe is not enough for them (#24419).
    let is_allowed_as_replica =
        (request.replica_id != CONSUMER).then(|| cx.allows(Operation::ClusterAction, Resource::Cluster));
    for topic in &request.topics {
        if !is_allowed_as_replica.unwrap_or_else(|| cx.allows(Operation::Describe, Resource::Topic(&topic.name))) {
            let refuse = |wanted: &ListOffsetsPartition| {
                encode(
                    wanted.partition_index,
                    requester.version,
                    Err(ErrorCode::TopicAuthorizationFailed),
                )
            };
            denied.push(ListOffsetsTopicResponse {
                name: topic.name.clone(),
                partitions: topic.partitions.iter().map(refuse).collect(),
            });
            continue;
        }
        let mut results = Vec::with_capacity(topic.partitions.len());
        // A partition that the request names twice gets a single error, as in Kafka.
        let mut told = HashSet::new();
        for wanted in &topic.partitions {
            // A request may name hundreds of thousands of partitions, so other clients on this thread get their turn in
            // between.
            consume_budget().await;
            let twice = seen
                .get(&(topic.name.as_str(), wanted.partition_index))
                .is_some_and(|count| *count > 1);
            let found = if twice {
                Err(ErrorCode::InvalidRequest)
            } else {
                requester.find(partitions, &image, &topic.name, wanted).await
            };
            if twice && !told.insert(wanted.partition_index) {
                continue;
            }
            if found.is_ok() && wanted.timestamp >= 0 {
                let place = (response.topics.len(), results.len());
                remote.extend(RemoteSearch::new(partitions, &image, &topic.name, wanted, place));
            }
            results.push(encode(wanted.partition_index, requester.version, found));
        }
        response.topics.push(ListOffsetsTopicResponse {
            name: topic.name.clone(),
            partitions: results,
        });
    }
    if !remote.is_empty() {
        let own_ms = Some(request.timeout_ms.into()).filter(|ms| *ms > 0);
        let time_limit = milliseconds(own_ms.unwrap_or_else(|| metadata.config().remote_list_offsets_timeout_ms()));
        search_remote(remote, time_limit, requester.version, &mut response).await;
    }
    response.topics.append(&mut denied);
    response
}

/// A search by time in a partition that has earlier records in remote storage (KIP-1075).
struct RemoteSearch {
    partition: Arc<Partition>,
    timestamp: i64,
    /// The indexes of the topic and the partition in the response.
    place: (usize, usize),
}

impl RemoteSearch {
    fn new(
        partitions: &Partitions,
        image: &Image,
        topic: &str,
        wanted: &ListOffsetsPartition,
        place: (usize, usize),
    ) -> Option<RemoteSearch> {
        let partition = partitions
            .replicas
            .get(image.topic_id(topic)?, wanted.partition_index)?;
        let log = partition.log();
        let timestamp = wanted.timestamp;
        (log.log_start() < log.local_start()).then_some(RemoteSearch {
            partition,
            timestamp,
            place,
        })
    }
}

/// Replaces the results of the local searches where remote storage has a match.
async fn search_remote(
    mut searches: Vec<RemoteSearch>,
    time_limit: Duration,
    version: i16,
    response: &mut ListOffsetsResponse,
) {
    let began = Instant::now();
    let mut running = Tasks::new();
    loop {
        while running.len() < MAX_REMOTE_SEARCHES
            && let Some(search) = searches.pop()
        {
            running.spawn(async move {
                let searching = critical_task::run(search.partition.at_remote_time(search.timestamp));
                let found = match timeout(time_limit.saturating_sub(began.elapsed()), searching).await {
                    Ok(found) => found.unwrap_or(Err(ErrorCode::UnknownServerError)),
                    Err(_) => Err(ErrorCode::RequestTimedOut),
                };
                (search.place, found)
            });
        }
        let Some(Ok(((topic, partition), found))) = running.join_next().await else {
            return;
        };
        if found != Ok(None) {
            let result = &mut response.topics[topic].partitions[partition];
            *result = encode(result.partition_index, version, found);
        }
    }
}

/// How often the request names each partition.
fn count(request: &ListOffsetsRequest) -> HashMap<(&str, i32), usize> {
    let mut seen = HashMap::new();
    for topic in &request.topics {
        for partition in &topic.partitions {
            *seen
                .entry((topic.name.as_str(), partition.partition_index))
                .or_insert(0) += 1;
        }
    }
    seen
}

/// What the client may see, and which version it uses.
struct ClientView {
    version: i16,
    upto: FetchIsolation,
    /// Whether a follower may answer, too.
    any_replica: bool,
}

/// `Ok(None)` means that there is no such record. The response then has the offset -1 and no error.
type FoundOffset = Result<Option<Position>, ErrorCode>;

impl ClientView {
    /// Looks up one partition, checks that this broker may answer for it, and finds the offset.
    async fn find(
        &self,
        partitions: &Partitions,
        image: &Image,
        topic: &str,
        wanted: &ListOffsetsPartition,
    ) -> FoundOffset {
        if is_unknown_time(wanted.timestamp, self.version) {
            return Err(ErrorCode::UnsupportedVersion);
        }
        let id = image.topic_id(topic).ok_or(ErrorCode::UnknownTopicOrPartition)?;
        let partition = partitions.replicas.find(image, id, wanted.partition_index)?;
        let role = partition.role();
        match partition.role().check_leadership(wanted.current_leader_epoch) {
            Err(ErrorCode::NotLeaderOrFollower) if self.any_replica => {}
            checked => drop(checked?),
        }
        if self.upto != FetchIsolation::LogEnd {
            partition.state().log_for_clients()?;
        }
        let found = self
            .at(&partitions.limits.searches, partition.clone(), wanted.timestamp)
            .await;
        partition.check_role(role)?;
        found
    }

    /// The offset for a timestamp or for a special value.
    async fn at(&self, searches: &Semaphore, partition: Arc<Partition>, timestamp: i64) -> FoundOffset {
        let log = partition.log();
        let (at, is_tiered) = (|offset| Position::of(&log, offset), partition.tiered_log().is_some());
        match timestamp {
            special::EARLIEST => Ok(Some(at(log.log_start()))),
            special::EARLIEST_LOCAL => Ok(Some(at(log.local_start()))),
            special::LATEST => partition.latest(self.upto).map(Some),
            special::LATEST_TIERED => {
                let last = *partition.tier.last_offset.lock();
                Ok(last.filter(|_| is_tiered).map(at))
            }
            special::EARLIEST_PENDING_UPLOAD => Ok(is_tiered.then(|| at(log.offsets.copied_end()))),
            _ => {
                let upto = self.upto;
                // The semaphore is never closed.
                let _turn = searches.acquire().await;
                let search = spawn_blocking(move || match timestamp {
                    special::MAX_TIMESTAMP => partition.at_max_time(upto),
                    _ => partition.at_time(timestamp, upto),
                });
                search.await.unwrap_or(Err(ErrorCode::UnknownServerError))
            }
        }
    }
}

/// Timestamps with a special meaning.
mod special {
    /// The offset after the last record that the client may read.
    pub const LATEST: i64 = -1;
    /// The log start offset.
    pub const EARLIEST: i64 = -2;
    /// The record with the largest timestamp (KIP-734).
    pub const MAX_TIMESTAMP: i64 = -3;
    /// The first offset on the local disk (KIP-405). Without tiered storage that is the log start offset.
    pub const EARLIEST_LOCAL: i64 = -4;
    /// The last offset in remote storage (KIP-1005).
    pub const LATEST_TIERED: i64 = -5;
    /// The first offset that is not in remote storage yet (KIP-1023).
    pub const EARLIEST_PENDING_UPLOAD: i64 = -6;
}

/// Whether this is a special timestamp that does not exist in this version of the request.
fn is_unknown_time(timestamp: i64, version: i16) -> bool {
    match timestamp {
        special::EARLIEST | special::LATEST | 0.. => false,
        special::MAX_TIMESTAMP => version < 7,
        special::EARLIEST_LOCAL => version < 8,
        special::LATEST_TIERED => version < 9,
        special::EARLIEST_PENDING_UPLOAD => version < 11,
        _ => true,
    }
}

/// The entry for one partition. The leader epoch is part of the response only from v4 on.
fn encode(partition_index: i32, version: i16, found: FoundOffset) -> ListOffsetsPartitionResponse {
    let nothing = ListOffsetsPartitionResponse {
        partition_index,
        timestamp: -1,
        offset: -1,
        ..Default::default()
    };
    match found {
        Ok(None) => nothing,
        Ok(Some(position)) => ListOffsetsPartitionResponse {
            timestamp: position.timestamp,
            offset: position.offset,
            leader_epoch: if version >= 4 {
                position.leader_epoch.unwrap_or(-1)
            } else {
                -1
            },
            ..nothing
        },
        Err(ErrorCode::OffsetNotAvailable) if version < FIRST_TO_KNOW_UNAVAILABLE => {
            encode(partition_index, version, Err(ErrorCode::LeaderNotAvailable))
        }
        Err(error) => ListOffsetsPartitionResponse {
            error_code: error.code(),
            ..nothing
        },
    }
}
