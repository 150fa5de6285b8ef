//! ShareFetch (key 78, v1–2): acknowledges records that a member of a share group has processed, and acquires new ones.
//!
//! The acknowledgements are applied first, which makes room for new records. They are stored while the fetch goes on,
//! and the response waits for both.

use crate::api_common::leaders::Leaders;
use crate::api_common::share_consumers::{
    MAX_PARTITIONS, ShareConsumer, acknowledgements, by_topic, check_member, connection, leader_hint,
};
use crate::services::{Coordination, Metadata};
use crate::session::context::Context;
use crate::share_fetch::{self, CLOSE, Conditions, DuePartitions, FetchLimits, OPEN, SessionUpdate, Source};
use bytes::Bytes;
use ottla_decisions::share::{AcquireLimits, ShareError};
use ottla_messages::Failing;
use ottla_messages::share_fetch_request::ShareFetchRequest;
use ottla_messages::share_fetch_response::{
    AcquiredRecords, LeaderIdAndEpoch, NodeEndpoint, PartitionData, ShareFetchResponse, ShareFetchableTopicResponse,
};
use ottla_messages::writer::Records;
use ottla_types::clock::milliseconds;
use ottla_types::{ErrorCode, PartitionKey};
use std::collections::BTreeMap;

/// The value of `share_acquire_mode` with which a fetch may exceed `max_records` to complete a batch.
const BATCH_OPTIMIZED: i8 = 0;
/// The value of `share_acquire_mode` with which `max_records` is a strict limit.
const RECORD_LIMIT: i8 = 1;

pub async fn handle(
    cx: &Context,
    metadata: &Metadata,
    coordinators: &Coordination,
    request: ShareFetchRequest,
) -> ShareFetchResponse {
    let answer = answer(cx, metadata, coordinators, &request).await;
    // The client would try again at once.
    if matches!(answer, Err(ErrorCode::ShareSessionLimitReached)) {
        tokio::time::sleep(milliseconds(request.max_wait_ms)).await;
    }
    answer.unwrap_or_else(|error| ShareFetchResponse::failed(error.code()))
}

async fn answer(
    cx: &Context,
    metadata: &Metadata,
    coordinators: &Coordination,
    request: &ShareFetchRequest,
) -> Result<ShareFetchResponse, ErrorCode> {
    let sharing = &coordinators.sharing;
    let image = metadata.image();
    let key = check_member(cx, metadata, request.group_id.as_deref(), request.member_id.as_deref())?;
    let mut acknowledgements = acknowledgements!(request)?;
    let forgotten = request.forgotten_topics_data.iter().map(|topic| topic.partitions.len());
    let is_known_mode = matches!(request.share_acquire_mode, BATCH_OPTIMIZED | RECORD_LIMIT);
    if forgotten.sum::<usize>() > MAX_PARTITIONS || request.max_records < 0 || !is_known_mode {
        return Err(ErrorCode::InvalidRequest);
    }
    let mut consumer = ShareConsumer::new(cx, &image, sharing, key);
    let conditions = Conditions {
        permissions: cx.permissions(),
        reads_committed: consumer.settings.reads_committed,
    };
    let update = session_update(request, acknowledgements.keys().copied().collect(), conditions);
    acknowledgements.retain(|_, parsed| !parsed.as_ref().is_ok_and(Vec::is_empty));
    let wants_records = [
        request.max_bytes,
        request.min_bytes,
        request.max_records,
        request.max_wait_ms,
    ] != [0; 4];
    if (request.is_renew_ack && wants_records) || (update.epoch == OPEN && !acknowledgements.is_empty()) {
        return Err(ErrorCode::InvalidRequest);
    }
    let connection = connection(cx, sharing)?;
    let due = sharing.update_session(&consumer.key, update, connection, &image)?;
    let storing = consumer.acknowledge(sharing, acknowledgements);
    let (mut sources, throttle_time_ms) = fetch(cx, coordinators, &mut consumer, request, due).await;
    sharing.finish_fetch(&consumer.key, &mut sources);
    let acknowledged = storing.await;
    if request.share_session_epoch == CLOSE {
        sharing.close_session(connection);
    }
    Ok(ShareFetchResponse {
        throttle_time_ms,
        acquisition_lock_timeout_ms: consumer.settings.lock_duration_ms,
        ..response(cx, metadata, sources, &acknowledged)
    })
}

fn session_update(request: &ShareFetchRequest, added: Vec<PartitionKey>, conditions: Conditions) -> SessionUpdate {
    let forgotten = request.forgotten_topics_data.iter();
    let forgotten = forgotten.flat_map(|topic| topic.partitions.iter().map(|index| (topic.topic_id, *index)));
    SessionUpdate {
        epoch: request.share_session_epoch,
        acquires: request.max_records > 0 && request.max_bytes > 0,
        added,
        forgotten: forgotten.collect(),
        conditions,
    }
}

/// Acquires records within the client's quota, and adds its throttle time. A throttled client gets no records.
async fn fetch(
    cx: &Context,
    coordinators: &Coordination,
    consumer: &mut ShareConsumer<'_>,
    request: &ShareFetchRequest,
    due: DuePartitions,
) -> (Vec<Source>, i32) {
    let sharing = &coordinators.sharing;
    let key = consumer.key.clone();
    let quota = cx.of_consumer();
    let allowed = quota.as_ref().map_or(u32::MAX, |quota| cx.max_fetch_bytes(quota));
    let max_bytes = allowed.min(
        request
            .max_bytes
            .min(coordinators.config().fetch_max_bytes())
            .max(0)
            .unsigned_abs(),
    );
    let limits = FetchLimits {
        records: AcquireLimits {
            member: &key.member,
            max_records: request.max_records.into(),
            batch_size: request.batch_size.into(),
            is_strict: request.share_acquire_mode == RECORD_LIMIT,
            now: coordinators.clock.uptime(),
        },
        min_bytes: request.min_bytes.max(0).unsigned_abs().min(max_bytes),
        max_bytes,
        max_wait: milliseconds(request.max_wait_ms),
        settings: consumer.settings,
    };
    let open = |at| sharing.open(consumer.image, consumer.share_key(at)?);
    let mut sources = share_fetch::fetch(sharing, &key, due, open, limits).await;
    let deliveries = sources.iter().filter_map(|source| source.delivery.as_ref());
    let partitions = deliveries.clone().count().max(1);
    let records = deliveries.map(|delivery| delivery.batches.len()).sum();
    let pause_ms = quota.map_or(0, |quota| cx.fetched(&quota, records, partitions, 0));
    if pause_ms > 0 {
        sources.iter_mut().for_each(|source| source.give_back(&key.member));
    }
    (sources, pause_ms)
}

fn response(
    cx: &Context,
    metadata: &Metadata,
    sources: Vec<Source>,
    acknowledged: &BTreeMap<PartitionKey, Result<(), ShareError>>,
) -> ShareFetchResponse {
    let image = metadata.image();
    let mut leaders = Leaders::new(metadata, &cx.peer, &image);
    let mut partitions: BTreeMap<_, _> = sources.into_iter().map(|source| (source.at, fetched(source))).collect();
    for (at, result) in acknowledged {
        let partition = partitions.entry(*at).or_insert_with(|| empty(*at));
        (partition.acknowledge_error_code, partition.acknowledge_error_message) = ShareError::fields(result);
    }
    for (at, partition) in &mut partitions {
        let (leader_id, leader_epoch) = leader_hint(&mut leaders, *at, partition.error_code);
        partition.current_leader = LeaderIdAndEpoch {
            leader_id,
            leader_epoch,
        };
    }
    let topics = by_topic(partitions).into_iter();
    ShareFetchResponse {
        responses: topics
            .map(|(topic_id, partitions)| ShareFetchableTopicResponse { topic_id, partitions })
            .collect(),
        node_endpoints: leaders.endpoints(|broker, endpoint| NodeEndpoint {
            node_id: broker.id,
            host: endpoint.host.clone(),
            port: endpoint.port.into(),
            rack: broker.rack.clone(),
        }),
        ..Default::default()
    }
}

fn fetched(source: Source) -> PartitionData {
    let mut partition = empty(source.at);
    (partition.error_code, partition.error_message) = ShareError::fields(&source.lease);
    if let Some(delivery) = source.delivery {
        let acquired = delivery.acquired.iter().map(|acquired| AcquiredRecords {
            first_offset: acquired.offsets.start,
            last_offset: acquired.offsets.end - 1,
            delivery_count: acquired.delivery_count,
        });
        partition.acquired_records = acquired.collect();
        partition.records = Some(delivery.batches);
    }
    partition
}

fn empty((_, partition_index): PartitionKey) -> PartitionData {
    PartitionData {
        partition_index,
        records: Some(Records::Bytes(Bytes::new())),
        ..Default::default()
    }
}
