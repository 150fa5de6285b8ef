//! TxnOffsetCommit (key 28, v0–6): commits offsets of a group as part of a transaction. They take effect when the
//! transaction is committed.
//!
//! From v5 on, this request also adds the group's offsets to the transaction. Older producers have done that with
//! AddOffsetsToTxn. From v6 on, topics are named by id (KIP-1319).
//!
//! The offsets are written to `__consumer_offsets` as a transactional batch of the producer. So the transaction is
//! verified first, as for Produce, and its marker later decides whether they count.

use crate::api_common::rows::Rows;
use crate::api_common::txn_verification::{ProducerSupport, Writer, Written, verify_transaction};
use crate::coordinator::transactional::Within;
use crate::replication::partition::Partition;
use crate::replication::transactions::Proof;
use crate::services::{Coordination, Metadata, Partitions, only};
use crate::session::context::Context;
use compact_str::CompactString;
use ottla_decisions::auth::resource::{Operation, Resource};
use ottla_decisions::group::{Command, answer_to_transactional_commit};
use ottla_decisions::metadata::{Image, Topic};
use ottla_messages::txn_offset_commit_request::{
    TxnOffsetCommitRequest, TxnOffsetCommitRequestPartition, TxnOffsetCommitRequestTopic,
};
use ottla_messages::txn_offset_commit_response::{
    TxnOffsetCommitResponse, TxnOffsetCommitResponsePartition, TxnOffsetCommitResponseTopic,
};
use ottla_types::{ErrorCode, NO_PRODUCER_ID, Uuid};
use std::sync::Arc;

/// First version whose producers retry after COORDINATOR_LOAD_IN_PROGRESS. Older ones treat it as fatal.
const KNOWS_LOADING: i16 = 2;
const FIRST_VERSION_WITH_IDS: i16 = 6;
/// First version whose producers know the errors of the consumer group protocol.
const KNOWS_MEMBER_EPOCHS: i16 = 6;
/// Batches that a group coordinator writes have no sequence numbers.
const NO_SEQUENCE: i32 = -1;

pub async fn handle(
    cx: &Context,
    metadata: &Metadata,
    partitions: &Partitions,
    coordinators: &Coordination,
    mut request: TxnOffsetCommitRequest,
) -> TxnOffsetCommitResponse {
    let id = Resource::TransactionalId(&request.transactional_id);
    if !cx.allows(Operation::Write, id) {
        return denied(request, ErrorCode::TransactionalIdAuthorizationFailed);
    }
    if !cx.allows(Operation::Read, Resource::Group(&request.group_id)) {
        return denied(request, ErrorCode::GroupAuthorizationFailed);
    }
    // As in OffsetCommit.
    let newest = metadata.published.newest();
    let mut answered = Answered::default();
    let asked = std::mem::take(&mut request.topics);
    for mut topic in asked {
        let (known, missing) = match identify(cx, &newest, &mut topic) {
            Ok(found) => split(found, topic),
            Err(error) => (TxnOffsetCommitRequestTopic::default(), refused(topic, error)),
        };
        if !missing.partitions.is_empty() {
            merge(&mut answered, missing);
        }
        if !known.partitions.is_empty() {
            request.topics.push(known);
        }
    }
    if !request.topics.is_empty() {
        let request = Arc::new(request);
        let outcome = commit(cx, partitions, coordinators, &metadata.image(), &request)
            .await
            .map_err(|error| for_version(error, cx.prefix.version));
        let response = answer_to_transactional_commit(&metadata.config(), &request, outcome);
        if answered.is_empty() {
            return response;
        }
        let topics = response.topics.into_iter();
        topics.for_each(|topic| merge(&mut answered, topic));
    }
    TxnOffsetCommitResponse {
        topics: answered.into_vec(),
        ..TxnOffsetCommitResponse::default()
    }
}

/// Finds the topic, checks that the client may read it, and fills in its name or id, whichever the request lacks.
fn identify<'a>(
    cx: &Context,
    image: &'a Image,
    topic: &mut TxnOffsetCommitRequestTopic,
) -> Result<&'a Topic, ErrorCode> {
    if cx.prefix.version >= FIRST_VERSION_WITH_IDS {
        let found = image.topic_by_id(topic.topic_id).ok_or(ErrorCode::UnknownTopicId)?;
        topic.name = found.name.clone();
    }
    if !cx.allows(Operation::Read, Resource::Topic(&topic.name)) {
        return Err(ErrorCode::TopicAuthorizationFailed);
    }
    let found = image.topic(&topic.name).ok_or(ErrorCode::UnknownTopicOrPartition)?;
    topic.topic_id = found.id;
    Ok(found)
}

/// Returns the existing partitions of a topic, and the response for the missing ones.
fn split(
    found: &Topic,
    topic: TxnOffsetCommitRequestTopic,
) -> (TxnOffsetCommitRequestTopic, TxnOffsetCommitResponseTopic) {
    let exists = |partition: &TxnOffsetCommitRequestPartition| found.partition(partition.partition_index).is_some();
    let (here, missing): (Vec<_>, Vec<_>) = topic.partitions.into_iter().partition(exists);
    let with = |partitions| TxnOffsetCommitRequestTopic {
        name: topic.name.clone(),
        topic_id: topic.topic_id,
        partitions,
    };
    (with(here), refused(with(missing), ErrorCode::UnknownTopicOrPartition))
}

/// Replaces an error that producers of this version do not expect.
fn for_version(error: ErrorCode, version: i16) -> ErrorCode {
    match error {
        ErrorCode::CoordinatorLoadInProgress if version < KNOWS_LOADING => ErrorCode::CoordinatorNotAvailable,
        ErrorCode::GroupIdNotFound | ErrorCode::StaleMemberEpoch if version < KNOWS_MEMBER_EPOCHS => {
            ErrorCode::IllegalGeneration
        }
        error => error,
    }
}

fn refused(topic: TxnOffsetCommitRequestTopic, error: ErrorCode) -> TxnOffsetCommitResponseTopic {
    let partitions = topic
        .partitions
        .iter()
        .map(|partition| TxnOffsetCommitResponsePartition {
            partition_index: partition.partition_index,
            error_code: error.code(),
        });
    TxnOffsetCommitResponseTopic {
        partitions: partitions.collect(),
        name: topic.name,
        topic_id: topic.topic_id,
    }
}

fn denied(request: TxnOffsetCommitRequest, error: ErrorCode) -> TxnOffsetCommitResponse {
    let topics = request.topics.into_iter().map(|topic| refused(topic, error));
    TxnOffsetCommitResponse {
        topics: topics.collect(),
        ..TxnOffsetCommitResponse::default()
    }
}

/// The rows of the response, by topic id and name. A topic that does not exist has only one of the two.
type Answered = Rows<(Uuid, CompactString), TxnOffsetCommitResponseTopic>;

/// Adds results to the row of their topic.
fn merge(answered: &mut Answered, topic: TxnOffsetCommitResponseTopic) {
    let empty = || TxnOffsetCommitResponseTopic {
        name: topic.name.clone(),
        topic_id: topic.topic_id,
        partitions: Vec::new(),
    };
    let row = answered.row((topic.topic_id, topic.name.clone()), empty);
    row.partitions.extend(topic.partitions);
}

/// Verifies the transaction, and has the group coordinator write the offsets. An error applies to all of them.
async fn commit(
    cx: &Context,
    partitions: &Partitions,
    coordinators: &Coordination,
    image: &Image,
    request: &Arc<TxnOffsetCommitRequest>,
) -> Result<(), ErrorCode> {
    if request.group_id.is_empty() {
        return Err(ErrorCode::InvalidGroupId);
    }
    if request.producer_id == NO_PRODUCER_ID {
        return Err(ErrorCode::InvalidProducerIdMapping);
    }
    let groups = &coordinators.groups;
    let index = groups.partition_of(image, &request.group_id);
    let index = index.ok_or(ErrorCode::NotCoordinator)?;
    let topic = image.topic_id(groups.topic()).ok_or(ErrorCode::NotLeaderOrFollower);
    let partition = topic.and_then(|topic| partitions.replicas.find(image, topic, index));
    let proof = prove(cx, coordinators, image, request, partition.map_err(of_coordinator)?).await;
    let within = Within {
        producer_id: request.producer_id,
        producer_epoch: request.producer_epoch,
        proof: proof.map_err(of_coordinator)?,
    };
    let command = Command::CommitInTransaction(request.clone());
    let reply = groups.run_within(index, within, command).await?;
    only!(Commit)(reply).ok_or(ErrorCode::UnknownServerError)?
}

/// Returns the proof that the transaction may write to the partition that stores the group's offsets.
async fn prove(
    cx: &Context,
    coordinators: &Coordination,
    image: &Image,
    request: &TxnOffsetCommitRequest,
    partition: Arc<Partition>,
) -> Result<Proof, ErrorCode> {
    let written = Written {
        partition,
        first_sequence: NO_SEQUENCE,
    };
    let writer = Writer {
        transactional_id: &request.transactional_id,
        producer_id: request.producer_id,
        producer_epoch: request.producer_epoch,
        ability: match cx.prefix.version {
            ..=3 => ProducerSupport::Verify,
            4 => ProducerSupport::VerifyOrAbort,
            5.. => ProducerSupport::Add,
        },
    };
    let proven = verify_transaction(coordinators, image, &writer, &[written]).await;
    proven.into_iter().next().unwrap_or(Err(ErrorCode::UnknownServerError))
}

/// Translates errors of partitions and brokers into those that clients expect from a coordinator.
fn of_coordinator(error: ErrorCode) -> ErrorCode {
    match error {
        // Clients retry at once after this error, with the same coordinator.
        ErrorCode::NetworkException => ErrorCode::CoordinatorLoadInProgress,
        ErrorCode::UnknownTopicOrPartition | ErrorCode::NotEnoughReplicas | ErrorCode::RequestTimedOut => {
            ErrorCode::CoordinatorNotAvailable
        }
        ErrorCode::NotLeaderOrFollower | ErrorCode::KafkaStorageError => ErrorCode::NotCoordinator,
        error => error,
    }
}
