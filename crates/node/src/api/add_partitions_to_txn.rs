//! AddPartitionsToTxn (key 24, v0–5): adds partitions to a transaction before it writes to them.
//!
//! Up to v3, a producer sends this for its own transaction. From v4 on, brokers send it for many transactions at once,
//! and may ask only whether the partitions belong to them (KIP-890).
//!
//! A producer needs Write on the transactional id and on each topic. A broker needs ClusterAction.

use crate::api_common::transactional_ids::downgrade_fenced;
use crate::coordinator::transactions::{failed, refused};
use crate::services::{Coordination, Metadata};
use crate::session::context::Context;
use ottla_decisions::auth::resource::{Operation, Resource};
use ottla_decisions::metadata::Image;
use ottla_decisions::transaction::SHARED_EPOCH;
use ottla_messages::Failing;
use ottla_messages::add_partitions_to_txn_request::{
    AddPartitionsToTxnRequest, AddPartitionsToTxnTopic, AddPartitionsToTxnTransaction,
};
use ottla_messages::add_partitions_to_txn_response::{
    AddPartitionsToTxnResponse, AddPartitionsToTxnResult, AddPartitionsToTxnTopicResult,
};
use ottla_system::Tasks;
use ottla_types::{ErrorCode, topics};
use std::sync::Arc;

/// First version that brokers send instead of producers.
const FIRST_OF_BROKERS: i16 = 4;
/// First version whose clients know PRODUCER_FENCED (KIP-588). Older ones get INVALID_PRODUCER_EPOCH.
const FIRST_WITH_PRODUCER_FENCED: i16 = 2;
/// Maximum number of transactions that are handled at the same time.
const MAX_AT_ONCE: usize = 100;

pub async fn handle(
    cx: &Context,
    metadata: &Metadata,
    coordinators: &Coordination,
    request: AddPartitionsToTxnRequest,
) -> AddPartitionsToTxnResponse {
    let image = metadata.image();
    if cx.prefix.version >= FIRST_OF_BROKERS {
        if !cx.allows(Operation::ClusterAction, Resource::Cluster) {
            return AddPartitionsToTxnResponse::failed(ErrorCode::ClusterAuthorizationFailed.code());
        }
        cx.peer.exempt();
        // The other broker sends one request at a time, so all its transactions would wait for a stalled disk.
        let adding = add_all(coordinators, &image, request.transactions);
        let Some(results_by_transaction) = coordinators.markers.host.replicas.unless_stalled(adding).await else {
            return AddPartitionsToTxnResponse::failed(ErrorCode::CoordinatorNotAvailable.code());
        };
        return AddPartitionsToTxnResponse {
            results_by_transaction,
            ..AddPartitionsToTxnResponse::default()
        };
    }
    let transaction = AddPartitionsToTxnTransaction {
        transactional_id: request.v3_and_below_transactional_id,
        producer_id: request.v3_and_below_producer_id,
        producer_epoch: request.v3_and_below_producer_epoch,
        verify_only: false,
        topics: request.v3_and_below_topics,
    };
    // Clients may not write to internal topics. If one topic is forbidden, none is added.
    let is_forbidden = |topic: &AddPartitionsToTxnTopic| {
        let name = &topic.name;
        let parts = topic.partitions.len();
        topics::is_internal(name) || !cx.allows_parts(Operation::Write, Resource::Topic(name), parts)
    };
    let id = Resource::TransactionalId(&transaction.transactional_id);
    let result = if !cx.allows(Operation::Write, id) {
        Some(failed(
            transaction.clone(),
            ErrorCode::TransactionalIdAuthorizationFailed,
        ))
    } else {
        refused(&image, &transaction, is_forbidden)
    };
    let result = match result {
        Some(result) => result,
        None => {
            let transactions = &coordinators.transactions;
            transactions.add_partitions_as(&image, transaction, SHARED_EPOCH).await
        }
    };
    let mut results = result.topic_results;
    if cx.prefix.version < FIRST_WITH_PRODUCER_FENCED {
        results.iter_mut().for_each(downgrade_errors);
    }
    AddPartitionsToTxnResponse {
        results_by_topic_v3_and_below: results,
        ..AddPartitionsToTxnResponse::default()
    }
}

/// Handles the transactions concurrently. Each waits until its own change is committed, but not for the others.
async fn add_all(
    coordinators: &Coordination,
    image: &Arc<Image>,
    transactions: Vec<AddPartitionsToTxnTransaction>,
) -> Vec<AddPartitionsToTxnResult> {
    let mut adding = Tasks::new();
    let mut results = Vec::with_capacity(transactions.len());
    for transaction in transactions {
        let coordinators = coordinators.transactions.clone();
        let image = image.clone();
        adding.spawn(async move { coordinators.add_partitions(&image, transaction).await });
        if adding.len() >= MAX_AT_ONCE {
            results.extend(adding.join_next().await.and_then(Result::ok));
        }
    }
    while let Some(added) = adding.join_next().await {
        results.extend(added.ok());
    }
    results
}

/// Replaces errors that old producers do not know.
fn downgrade_errors(result: &mut AddPartitionsToTxnTopicResult) {
    for partition in &mut result.results_by_partition {
        let error = ErrorCode::from_code(partition.partition_error_code);
        partition.partition_error_code = downgrade_fenced(error, false).code();
    }
}
