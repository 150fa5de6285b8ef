//! Produce (key 0, v3–13): appends batches to the partitions that this broker leads.
//!
//! The requests of a connection are appended in their order. While one request waits for followers, the next one may be
//! appended. Version 0 is advertised because old producers look for it, but no client sends it.
//!
//! The handler takes these steps:
//!
//! 1. Check the request as a whole, and verify its transaction if it has one.
//! 2. Append each batch, or note its error. A batch that takes long to validate is put aside and appended last.
//! 3. Flush the logs for which `flush.messages` demands it. If a disk is saturated, wait for this producer's turn.
//! 4. With `acks=all`, wait until the high watermarks have passed the batches, for at most `timeout_ms`.
//!
//! With `acks=1` the response is sent after step 3, and with `acks=0` there is none. An error in step 4 does not take
//! the batch out of the log, so the producer cannot tell whether it will be committed.

mod disk_waits;
mod misdirected;
mod restore;
mod transactional;

use crate::api::produce::disk_waits::DiskWaits;
use crate::api::produce::transactional::{Proofs, Transactional};
use crate::api_common::leaders::Leaders;
use crate::replication::in_sync::Uncommitted;
use crate::replication::partition::{Appended, Partition};
use crate::replication::transactions::Proof;
use crate::services::{Coordination, Metadata, PartitionLimits, Partitions};
use crate::session::context::Context;
use crate::session::outcome::{Reply, encoded};
use crate::session::peer::Peer;
use crate::session::refused_batches::Numbered;
use bytes::Bytes;
use compact_str::CompactString;
use ottla_decisions::auth::resource::{Operation, Resource};
use ottla_decisions::metadata::{Image, Topic};
use ottla_messages::produce_request::{PartitionProduceData, ProduceRequest, TopicProduceData};
use ottla_messages::produce_response::{
    BatchIndexAndErrorMessage, LeaderIdAndEpoch, NodeEndpoint, PartitionProduceResponse, ProduceResponse,
    TopicProduceResponse,
};
use ottla_messages::writer::Records;
use ottla_records::header::BatchHeader;
use ottla_records::validate;
use ottla_records::validate::{Accepted, Rejection};
use ottla_system::blocking::Attempt;
use ottla_system::{Instant, spawn_blocking};
use ottla_types::clock::milliseconds;
use ottla_types::topics::REMOTE_LOG_METADATA;
use ottla_types::{ErrorCode, NO_TIMESTAMP, Timestamp, Uuid, topics};
use std::sync::Arc;
use tokio::time::timeout_at;

/// Value of `acks` that waits for all in-sync replicas.
const ALL: i16 = -1;

/// Only clients with this client id may write to internal topics, as in Kafka.
const ADMIN_CLIENT: &str = "__admin_client";
/// After this time, the remaining batches of a request are validated on other threads. Each batch may be quick, but
/// thousands of highly compressed ones would keep other clients waiting.
const MAX_TURN_MS: Timestamp = 50;

pub async fn handle(
    cx: &Context,
    metadata: &Arc<Metadata>,
    partitions: &Partitions,
    coordinators: &Coordination,
    mut request: ProduceRequest,
) -> Reply<ProduceResponse> {
    if request.ottla_is_restore {
        return Box::pin(restore::handle(cx, &metadata.image(), partitions, &request)).await;
    }
    let transactional = match check_whole(cx, &request) {
        Ok(transactional) => transactional,
        Err(rejection) => return refuse_whole(cx, &request, &rejection),
    };
    let image = metadata.image();
    let mut proofs = Proofs::default();
    if let Transactional::One(..) = transactional {
        transactional::release_frame(coordinators, &mut request);
        // Boxed, so that the futures of requests without transactions stay small.
        proofs = Box::pin(Proofs::collect(cx, partitions, coordinators, &image, &request)).await;
    }
    let mut appender = Appender {
        cx,
        partitions,
        image: &image,
        acks: request.acks,
        transactional,
        proofs,
        began: None,
        to_append: Vec::new(),
        disk_waits: DiskWaits::default(),
        to_commit: Vec::new(),
        holds_connection: false,
        named_records: 0,
    };
    let topics = request.topic_data.iter().enumerate();
    let mut response = ProduceResponse {
        responses: topics.map(|(at, topic)| appender.append_topic(at, topic)).collect(),
        throttle_time_ms: cx.produced(cx.size),
        ..ProduceResponse::default()
    };
    for large in std::mem::take(&mut appender.to_append) {
        let appended = appender.append_large(&large).await;
        appender.note_refusal(&appended, || large.numbered);
        if let Some(answer) = answer_at(&mut response, large.place) {
            *answer = appender.answer(answer.index, appended);
        }
    }
    let (disk_waits, to_commit, holds_connection) =
        (appender.disk_waits, appender.to_commit, appender.holds_connection);
    // The records are released before any waiting, so that their receive buffer can be used again.
    drop(request.topic_data);
    if !disk_waits.is_empty() {
        Box::pin(disk_waits.wait(partitions, &mut response)).await;
    }
    if request.acks == 0 {
        // Without a response the client would not learn of a throttle time, so the request quota does not count this
        // request.
        cx.peer.exempt();
        return unanswered(cx, &response);
    }
    if to_commit.is_empty() {
        name_leaders(metadata, &cx.peer, cx.prefix.version, &image, &mut response);
        return Reply::Send(response);
    }
    let deadline = Instant::now() + milliseconds(request.timeout_ms);
    if holds_connection || size(&response) > MAX_PENDING_RESPONSE_BYTES {
        // Boxed, so that the futures of other requests stay small.
        Box::pin(wait_for_followers(&cx.peer, to_commit, deadline, &mut response)).await;
        name_leaders(metadata, &cx.peer, cx.prefix.version, &metadata.image(), &mut response);
        return Reply::Send(response);
    }
    let (metadata, cx) = (metadata.clone(), cx.clone());
    Reply::Later(Box::pin(async move {
        wait_for_followers(&cx.peer, to_commit, deadline, &mut response).await;
        name_leaders(&metadata, &cx.peer, cx.prefix.version, &metadata.image(), &mut response);
        response.throttle_time_ms = response.throttle_time_ms.max(cx.peer.muted_ms());
        cx.note_response(&response);
        encoded(&response, cx.prefix)
    }))
}

/// The checks that refuse a request as a whole. Returns whether the request belongs to a transaction.
fn check_whole(cx: &Context, request: &ProduceRequest) -> Result<Transactional, Rejection> {
    check_framing(request)?;
    let transactional = Transactional::of(request)?;
    if transactional != Transactional::No && !may_write_in_transaction(cx, request) {
        return Err(Rejection::new(ErrorCode::TransactionalIdAuthorizationFailed, ""));
    }
    Ok(transactional)
}

fn may_write_in_transaction(cx: &Context, request: &ProduceRequest) -> bool {
    let id = request.transactional_id.as_deref().unwrap_or_default();
    cx.allows(Operation::Write, Resource::TransactionalId(id))
}

/// Largest response, in bytes of memory, that may wait for followers while the connection handles its next requests. A
/// connection may have a hundred of them. A response for some hundred partitions fits.
const MAX_PENDING_RESPONSE_BYTES: usize = 64 << 10;

/// Approximate memory that the response uses, in bytes.
fn size(response: &ProduceResponse) -> usize {
    let topics = response.responses.iter();
    let topics = topics.map(|topic| size_of_val(topic) + topic.name.len() + size_of_val(&*topic.partition_responses));
    let partitions = response.responses.iter().flat_map(|topic| &topic.partition_responses);
    let errors = partitions.map(|partition| size_of_val(&*partition.record_errors));
    topics.chain(errors).sum()
}

/// Refuses the whole request if the records of any partition are not framed as batches.
fn check_framing(request: &ProduceRequest) -> Result<(), Rejection> {
    let partitions = request.topic_data.iter().flat_map(|topic| &topic.partition_data);
    let mut records = partitions.filter_map(|partition| match &partition.records {
        Some(Records::Bytes(records)) => Some(records),
        _ => None,
    });
    records.try_for_each(|records| validate::framed(records))
}

/// Responds with the same error for every partition.
fn refuse_whole(cx: &Context, request: &ProduceRequest, rejection: &Rejection) -> Reply<ProduceResponse> {
    let responses = request.topic_data.iter().map(|topic| {
        let refused = topic.partition_data.iter().map(|data| {
            let message = Some(rejection.message.as_str()).filter(|message| !message.is_empty());
            encode(
                data.index,
                Err(Refusal {
                    message: message.map(CompactString::from),
                    ..Refusal::from(rejection.code)
                }),
            )
        });
        TopicProduceResponse {
            name: topic.name.clone(),
            topic_id: topic.topic_id,
            partition_responses: refused.collect(),
        }
    });
    let response = ProduceResponse {
        responses: responses.collect(),
        ..ProduceResponse::default()
    };
    match request.acks {
        0 => unanswered(cx, &response),
        _ => Reply::Send(response),
    }
}

/// Validates a batch on a blocking thread, so that a closed connection or a stopping node does not have to wait for the
/// end of the validation.
async fn validate_aside(
    limits: &PartitionLimits,
    partition: &Arc<Partition>,
    records: &Bytes,
    now: Timestamp,
) -> Result<Accepted, Rejection> {
    for (turns, max) in &limits.validations {
        // The semaphores are never closed, so this always returns a permit.
        let turn = turns.clone().acquire_owned().await;
        let max = *max;
        let partition = partition.clone();
        let records = records.clone();
        let validating = spawn_blocking(move || {
            // The permit is held until the validation ends, even if the connection closes earlier.
            let _turn = turn;
            partition.validate_within(max, &records, now)
        });
        match validating.await {
            Ok(Some(outcome)) => return outcome,
            Ok(None) => {}
            Err(_) => break,
        }
    }
    Err(Rejection::new(
        ErrorCode::UnknownServerError,
        "the validation was aborted",
    ))
}

fn answer_at(
    response: &mut ProduceResponse,
    (topic, index): PositionInRequest,
) -> Option<&mut PartitionProduceResponse> {
    response.responses.get_mut(topic)?.partition_responses.get_mut(index)
}

/// Waits until all in-sync replicas have these batches, and adds errors to the response. The batches are in the log
/// already, so the order of waiting does not matter.
async fn wait_for_followers(peer: &Peer, to_commit: Vec<ToCommit>, deadline: Instant, response: &mut ProduceResponse) {
    for batch in to_commit {
        let committed = match answer_at(response, batch.place).map(|answer| ErrorCode::from_code(answer.error_code)) {
            // Its flush has failed, so it may never be committed.
            Some(error) if error != ErrorCode::None => Ok(Err(error)),
            _ => timeout_at(deadline, batch.partition.committed(batch.uncommitted)).await,
        };
        let Err(error) = committed.unwrap_or(Err(ErrorCode::RequestTimedOut)) else {
            continue;
        };
        // The batch may be cut off, and this broker may lead again when the producer's next one is read.
        if let Some((topic, header)) = response.responses.get(batch.place.0).zip(batch.header)
            && let Some(numbered) = Numbered::new((&topic.name, topic.topic_id), batch.partition.index, &header)
        {
            peer.refused_batches.note(&numbered, error);
        }
        if let Some(answer) = answer_at(response, batch.place).filter(|answer| answer.error_code == 0) {
            // The offsets stay in the response, because the records may still be committed later.
            answer.error_code = error.code();
        }
    }
}

/// Position of a partition in the request and in its response: index of the topic, and index of the partition within
/// the topic.
type PositionInRequest = (usize, usize);

/// A batch that has to be validated on another thread before it is appended.
struct ToAppend {
    partition: Arc<Partition>,
    records: Bytes,
    numbered: Option<Numbered>,
    /// Whether the batch is known to belong to an ongoing transaction.
    proof: Proof,
    place: PositionInRequest,
}

/// An appended batch that all in-sync replicas must have before the response is sent.
struct ToCommit {
    partition: Arc<Partition>,
    uncommitted: Uncommitted,
    /// Only if the batch has sequence numbers.
    header: Option<BatchHeader>,
    place: PositionInRequest,
}

/// Finds a topic by its id or, before v13, by its name.
fn find_topic<'a>(image: &'a Image, topic: &TopicProduceData) -> Option<&'a Arc<Topic>> {
    match topic.topic_id {
        Uuid::ZERO => image.topic(&topic.name),
        id => image.topic_by_id(id),
    }
}

/// Returns true if the topic holds state of the cluster, and this client may not write to it.
///
/// A forged record in `__remote_log_metadata` can delete the records of any tiered topic. With ACLs, writing there
/// needs ClusterAction. Without them, the client id at least prevents accidents, as it does for Kafka's internal
/// topics.
fn is_kept_from(cx: &Context, topic: &str) -> bool {
    let is_admin = || cx.client_id.as_deref() == Some(ADMIN_CLIENT);
    if topic == REMOTE_LOG_METADATA && cx.access.is_none() {
        let is_kafka_broker = cx
            .client_id
            .as_ref()
            .is_some_and(|id| id.starts_with(REMOTE_LOG_METADATA));
        return !(is_kafka_broker || cx.is_between_nodes() || is_admin());
    }
    topics::is_internal(topic) && !is_admin()
}

/// Limit for the invalid records that a response names.
const MAX_NAMED: usize = 10_000;

/// Appends the batches of one request, and collects those that need more work.
struct Appender<'a> {
    cx: &'a Context,
    partitions: &'a Partitions,
    image: &'a Image,
    acks: i16,
    transactional: Transactional,
    proofs: Proofs,
    /// When the first batch was appended.
    began: Option<Timestamp>,
    /// Batches whose validation takes long. They are appended after all others.
    to_append: Vec<ToAppend>,
    disk_waits: DiskWaits,
    to_commit: Vec<ToCommit>,
    /// Whether the connection handles its next request only after the response to this one, as in Kafka. Batches with
    /// sequence numbers need that in three cases:
    ///
    /// - The producer may have no committed batch yet. If this one were cut off, the log would accept any that follows.
    /// - The topic is compacted. That keeps only a producer's last batch, so a new replica would not know the others.
    /// - The next leader may be Kafka's, which remembers only five batches. It could accept later ones, forget the
    ///   unanswered ones, and refuse their retries forever.
    holds_connection: bool,
    /// How many invalid records the response names so far.
    named_records: usize,
}

impl Appender<'_> {
    /// Appends the batches for one topic. `place` is the index of the topic in the request.
    fn append_topic(&mut self, place: usize, topic: &TopicProduceData) -> TopicProduceResponse {
        let found = find_topic(self.image, topic);
        let name = found.map_or(&topic.name, |found| &found.name).clone();
        let parts = topic.partition_data.len();
        let is_allowed = || {
            self.cx.allows_parts(Operation::Write, Resource::Topic(&name), parts)
                && (name != REMOTE_LOG_METADATA || self.cx.allows(Operation::ClusterAction, Resource::Cluster))
        };
        let target = match found {
            None if self.cx.prefix.version > 12 => Err(ErrorCode::UnknownTopicId),
            _ if !is_allowed() => Err(ErrorCode::TopicAuthorizationFailed),
            Some(found) => Ok(found.id),
            None => Err(ErrorCode::UnknownTopicOrPartition),
        };
        let answers = topic.partition_data.iter().enumerate().map(|(index, data)| {
            let numbered = || Numbered::of(topic, data);
            let attempt = target
                .map_err(Refusal::from)
                .and_then(|id| self.append(&name, id, data, (place, index), numbered));
            let Some(appended) = attempt.map(Attempt::done).transpose() else {
                // This error is replaced by the real result once the batch is validated.
                return encode(data.index, Err(ErrorCode::RequestTimedOut.into()));
            };
            self.note_refusal(&appended, numbered);
            if let (Err(refusal), Ok(id)) = (&appended, target)
                && refusal.code == ErrorCode::NotLeaderOrFollower
            {
                misdirected::note(
                    self.cx,
                    self.image,
                    self.partitions.replica_manager.brokers.own,
                    (id, data.index),
                );
            }
            self.answer(data.index, appended)
        });
        let partition_responses = answers.collect();
        TopicProduceResponse {
            name,
            topic_id: topic.topic_id,
            partition_responses,
        }
    }

    /// Remembers a refused batch, so that those behind it are refused, too.
    fn note_refusal(&self, appended: &Result<Appended, Refusal>, batch: impl Fn() -> Option<Numbered>) {
        if let Err(refusal) = appended
            && let Some(batch) = batch()
        {
            self.cx.peer.refused_batches.note(&batch, refusal.code);
        }
    }

    /// The response for one partition. Once the response names many invalid records, each further batch names only its
    /// first, because a small compressed batch can have thousands.
    fn answer(&mut self, index: i32, mut appended: Result<Appended, Refusal>) -> PartitionProduceResponse {
        if let Err(refusal) = &mut appended {
            refusal
                .records
                .truncate(MAX_NAMED.saturating_sub(self.named_records).max(1));
            refusal.records.shrink_to_fit();
            self.named_records += refusal.records.len();
        }
        encode(index, appended)
    }

    /// Checks and appends the batch for one partition. The order of the checks decides which error a client gets.
    fn append(
        &mut self,
        topic: &str,
        id: Uuid,
        data: &PartitionProduceData,
        place: PositionInRequest,
        numbered: impl Fn() -> Option<Numbered>,
    ) -> Result<Attempt<Appended>, Refusal> {
        if self.image.partition(id, data.index).is_none() {
            return Err(ErrorCode::UnknownTopicOrPartition.into());
        }
        let Some(Records::Bytes(records)) = &data.records else {
            return Err(ErrorCode::InvalidRecord.into());
        };
        let checked = validate::check_produce(self.cx.prefix.version, records);
        checked.map_err(|rejection| Refusal::from(rejection.code))?;
        if !(-1..=1).contains(&self.acks) {
            return Err(ErrorCode::InvalidRequiredAcks.into());
        }
        if is_kept_from(self.cx, topic) {
            return Err(ErrorCode::InvalidTopicException.into());
        }
        if self.transactional == Transactional::Several {
            return Err(transactional::several());
        }
        let partition = self.partitions.replicas.find(self.image, id, data.index)?;
        let proof = self.proofs.at(self.cx, place)?;
        let now = self.partitions.clock.now();
        let refused = &self.cx.peer.refused_batches;
        let producer = |id| {
            partition
                .log()
                .producer(id)
                .map(|known| (known.epoch, known.last_sequence))
        };
        if refused.has_any()
            && let Some(batch) = numbered()
            && let Some(error) = refused.error_for(&batch, producer)
        {
            return Err(error.into());
        }
        let attempt = if now - *self.began.get_or_insert(now) > MAX_TURN_MS || partition.must_wait_for_disk() {
            Ok(Attempt::TakesLong)
        } else {
            partition.append(records, self.acks == ALL, proof, now)
        };
        match attempt {
            Ok(Attempt::Done(appended)) => self.note(&partition, records, place, Ok(appended)).map(Attempt::Done),
            Err(rejection) => self.note(&partition, records, place, Err(rejection)).map(Attempt::Done),
            Ok(Attempt::TakesLong) => {
                self.to_append.push(ToAppend {
                    partition,
                    records: records.clone(),
                    numbered: numbered(),
                    proof,
                    place,
                });
                Ok(Attempt::TakesLong)
            }
        }
    }

    /// Validates a batch that was put aside, and appends it. The leader may have changed meanwhile, so the partition
    /// checks its role again.
    async fn append_large(&mut self, large: &ToAppend) -> Result<Appended, Refusal> {
        let now = self.partitions.clock.now();
        let accepted = validate_aside(&self.partitions.limits, &large.partition, &large.records, now).await;
        large.partition.wait_for_disk().await;
        let append = |accepted| {
            let partition = &large.partition;
            partition.append_validated(accepted, self.acks == ALL, large.proof, now)
        };
        let appended = accepted.and_then(append);
        self.note(&large.partition, &large.records, large.place, appended)
    }

    /// Updates the metrics for a batch, and remembers whether the response has to wait for a flush or
    /// for followers.
    fn note(
        &mut self,
        partition: &Arc<Partition>,
        records: &[u8],
        place: PositionInRequest,
        appended: Result<(Appended, Option<Uncommitted>), Rejection>,
    ) -> Result<Appended, Refusal> {
        partition.traffic.produced.add(1);
        let (appended, uncommitted) = appended.map_err(|rejection| {
            partition.traffic.failed_to_produce.add(1);
            partition.note_refusal(&rejection);
            let reason = rejection
                .records
                .first()
                .map_or(&rejection.message, |record| &record.message);
            self.cx.explain_failure(rejection.code, &partition.topic, reason);
            Refusal::new(rejection, partition.log_start())
        })?;
        // An idempotent producer has sent this batch before. It gets the offsets of that time, and nothing was written.
        if !appended.duplicate {
            partition.traffic.bytes_in.add(records.len() as u64);
            let messages = appended.last_offset - appended.first_offset + 1;
            partition.traffic.messages_in.add(messages.max(0) as u64);
            self.disk_waits.note_append(self.cx, partition, records.len());
        }
        if let (ALL, Some(uncommitted)) = (self.acks, uncommitted) {
            let partition = partition.clone();
            let foreign = &self.partitions.replica_manager.brokers.foreign_followers;
            self.holds_connection |= appended.is_numbered && (!appended.allows_pipelining || foreign.exist());
            self.to_commit.push(ToCommit {
                partition,
                uncommitted,
                header: appended.is_numbered.then(|| BatchHeader::parse(records)).flatten(),
                place,
            });
        }
        if appended.flush_due {
            self.disk_waits.flushes.push((partition.clone(), place));
        }
        Ok(appended)
    }
}

/// Why a batch was not appended, as the response reports it.
struct Refusal {
    code: ErrorCode,
    message: Option<CompactString>,
    /// The records of the batch that caused the error, each with its reason (KIP-467).
    records: Vec<BatchIndexAndErrorMessage>,
    /// The log start offset, or -1. A producer sees from it whether its earlier records were removed by retention.
    log_start: i64,
}

impl From<ErrorCode> for Refusal {
    fn from(code: ErrorCode) -> Refusal {
        Refusal {
            code,
            message: None,
            records: Vec::new(),
            log_start: -1,
        }
    }
}

impl Refusal {
    /// For a batch that the partition or its log has refused.
    fn new(rejection: Rejection, log_start: i64) -> Refusal {
        let message = rejection.client_message().map(CompactString::from);
        let errors = rejection.records.into_iter().map(|record| BatchIndexAndErrorMessage {
            batch_index: record.index,
            batch_index_error_message: Some(record.message.into()),
        });
        Refusal {
            code: rejection.code,
            message,
            records: errors.collect(),
            log_start: if reports_log_start(rejection.code) {
                log_start
            } else {
                -1
            },
        }
    }
}

/// Whether the response includes the log start offset. Kafka reports it with errors of the records, not with errors of
/// the partition.
fn reports_log_start(code: ErrorCode) -> bool {
    !matches!(
        code,
        ErrorCode::UnknownTopicOrPartition
            | ErrorCode::NotLeaderOrFollower
            | ErrorCode::MessageTooLarge
            | ErrorCode::RecordListTooLarge
            | ErrorCode::CorruptMessage
            | ErrorCode::KafkaStorageError
            | ErrorCode::UnknownTopicId
    )
}

/// The entry for one partition. The append time is -1 unless the topic uses LogAppendTime.
fn encode(index: i32, appended: Result<Appended, Refusal>) -> PartitionProduceResponse {
    match appended {
        Ok(appended) => PartitionProduceResponse {
            index,
            base_offset: appended.first_offset,
            log_append_time_ms: appended.append_time.unwrap_or(NO_TIMESTAMP),
            log_start_offset: appended.log_start,
            ..PartitionProduceResponse::default()
        },
        Err(refusal) => PartitionProduceResponse {
            index,
            error_code: refusal.code.code(),
            base_offset: -1,
            log_append_time_ms: NO_TIMESTAMP,
            log_start_offset: refusal.log_start,
            record_errors: refusal.records,
            error_message: refusal.message,
            ..PartitionProduceResponse::default()
        },
    }
}

/// With `acks=0` there is no response, so an error closes the connection, as in Kafka.
fn unanswered(cx: &Context, response: &ProduceResponse) -> Reply<ProduceResponse> {
    cx.note_response(response);
    let partitions = response.responses.iter().flat_map(|topic| &topic.partition_responses);
    let failed = partitions.map(|partition| partition.error_code).find(|code| *code != 0);
    match failed {
        None => Reply::Silence,
        Some(code) => Reply::Close(format!(
            "a Produce request with acks=0 failed: {}",
            ErrorCode::from_code(code).text()
        )),
    }
}

/// First version whose response names current leaders.
const FIRST_WITH_LEADERS: i16 = 10;

/// Adds the current leaders of partitions that this broker does not lead, so that the producer need not ask for
/// metadata first (KIP-951).
fn name_leaders(metadata: &Metadata, peer: &Peer, version: i16, image: &Image, response: &mut ProduceResponse) {
    if version < FIRST_WITH_LEADERS {
        return;
    }
    let mut leaders = Leaders::new(metadata, peer, image);
    for topic in &mut response.responses {
        let id = match topic.topic_id {
            Uuid::ZERO => image.topic_id(&topic.name).unwrap_or_default(),
            id => id,
        };
        let refused = topic
            .partition_responses
            .iter_mut()
            .filter(|partition| partition.error_code == ErrorCode::NotLeaderOrFollower.code());
        for partition in refused {
            if let Some((leader_id, leader_epoch)) = leaders.name(id, partition.index) {
                partition.current_leader = LeaderIdAndEpoch {
                    leader_id,
                    leader_epoch,
                };
            }
        }
    }
    response.node_endpoints = leaders.endpoints(|broker, endpoint| NodeEndpoint {
        node_id: broker.id,
        host: endpoint.host.clone(),
        port: endpoint.port.into(),
        rack: broker.rack.clone(),
    });
}
