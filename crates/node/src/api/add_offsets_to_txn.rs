//! AddOffsetsToTxn (key 25, v0–4): adds a group to a transaction before its offsets are committed there.
//!
//! The client needs Write on the transactional id and Read on the group.

use crate::api_common::auto_topics::image_with;
use crate::api_common::transactional_ids::downgrade_fenced;
use crate::services::{ControllerAccess, Coordination, Metadata};
use crate::session::context::Context;
use ottla_decisions::auth::resource::{Operation, Resource};
use ottla_decisions::transaction::SHARED_EPOCH;
use ottla_messages::add_offsets_to_txn_request::AddOffsetsToTxnRequest;
use ottla_messages::add_offsets_to_txn_response::AddOffsetsToTxnResponse;
use ottla_messages::add_partitions_to_txn_request::{AddPartitionsToTxnTopic, AddPartitionsToTxnTransaction};
use ottla_types::ErrorCode;

/// First version whose clients know PRODUCER_FENCED (KIP-588). Older ones get INVALID_PRODUCER_EPOCH.
const FIRST_WITH_PRODUCER_FENCED: i16 = 2;

pub async fn handle(
    cx: &Context,
    metadata: &Metadata,
    controller: &ControllerAccess,
    coordinators: &Coordination,
    request: AddOffsetsToTxnRequest,
) -> AddOffsetsToTxnResponse {
    let error = add(cx, metadata, controller, coordinators, request).await;
    AddOffsetsToTxnResponse {
        error_code: downgrade_fenced(error, cx.prefix.version >= FIRST_WITH_PRODUCER_FENCED).code(),
        ..AddOffsetsToTxnResponse::default()
    }
}

/// Adds the partition of the internal topic that stores the group's offsets, like any other partition.
async fn add(
    cx: &Context,
    metadata: &Metadata,
    controller: &ControllerAccess,
    coordinators: &Coordination,
    request: AddOffsetsToTxnRequest,
) -> ErrorCode {
    if !cx.allows(Operation::Write, Resource::TransactionalId(&request.transactional_id)) {
        return ErrorCode::TransactionalIdAuthorizationFailed;
    }
    if !cx.allows(Operation::Read, Resource::Group(&request.group_id)) {
        return ErrorCode::GroupAuthorizationFailed;
    }
    let groups = &coordinators.groups;
    let image = image_with(metadata, controller, groups.topic()).await;
    let Some(partition) = groups.partition_of(&image, &request.group_id) else {
        return ErrorCode::CoordinatorNotAvailable;
    };
    let transaction = AddPartitionsToTxnTransaction {
        transactional_id: request.transactional_id,
        producer_id: request.producer_id,
        producer_epoch: request.producer_epoch,
        verify_only: false,
        topics: vec![AddPartitionsToTxnTopic {
            name: groups.topic().into(),
            partitions: vec![partition],
        }],
    };
    let transactions = &coordinators.transactions;
    let result = transactions.add_partitions_as(&image, transaction, SHARED_EPOCH).await;
    let mut results = result
        .topic_results
        .iter()
        .flat_map(|topic| &topic.results_by_partition);
    let error = results.next().map(|result| result.partition_error_code);
    error.map_or(ErrorCode::UnknownServerError, ErrorCode::from_code)
}
