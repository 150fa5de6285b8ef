//! EndTxn (key 26, v0–5): a producer commits or aborts its transaction.
//!
//! From v5 on, each transaction has its own producer epoch (KIP-890), and the response contains the next one. Older
//! clients cannot receive it, so they keep their epoch at any level of `transaction.version`.
//!
//! The response is sent once the decision is committed in `__transaction_state`. The markers are written to the
//! partitions afterwards (`coordinator/markers.rs`).

use crate::api_common::transactional_ids::{downgrade_fenced, producer_after};
use crate::services::{Coordination, Metadata};
use crate::session::context::Context;
use ottla_decisions::auth::resource::{Operation, Resource};
use ottla_decisions::transaction::{Command, End, NO_EPOCH, OWN_EPOCHS, Producer, SHARED_EPOCH};
use ottla_messages::end_txn_request::EndTxnRequest;
use ottla_messages::end_txn_response::EndTxnResponse;
use ottla_types::{ErrorCode, NO_PRODUCER_ID};

/// First version whose clients know PRODUCER_FENCED (KIP-588). Older ones get INVALID_PRODUCER_EPOCH.
const FIRST_WITH_PRODUCER_FENCED: i16 = 2;
/// First version whose response contains the epoch for the next transaction.
const FIRST_WITH_OWN_EPOCHS: i16 = 5;

pub async fn handle(
    cx: &Context,
    metadata: &Metadata,
    coordinators: &Coordination,
    request: EndTxnRequest,
) -> EndTxnResponse {
    match end(cx, metadata, coordinators, request).await {
        Ok(producer) => EndTxnResponse {
            producer_id: producer.id,
            producer_epoch: producer.epoch,
            ..EndTxnResponse::default()
        },
        Err(error) => EndTxnResponse {
            error_code: downgrade_fenced(error, cx.prefix.version >= FIRST_WITH_PRODUCER_FENCED).code(),
            producer_id: NO_PRODUCER_ID,
            producer_epoch: NO_EPOCH,
            ..EndTxnResponse::default()
        },
    }
}

/// Ends the transaction, and returns the id and epoch with which the producer goes on.
async fn end(
    cx: &Context,
    metadata: &Metadata,
    coordinators: &Coordination,
    request: EndTxnRequest,
) -> Result<Producer, ErrorCode> {
    if !cx.allows(Operation::Write, Resource::TransactionalId(&request.transactional_id)) {
        return Err(ErrorCode::TransactionalIdAuthorizationFailed);
    }
    if request.transactional_id.is_empty() {
        return Err(ErrorCode::InvalidRequest);
    }
    let version = match cx.prefix.version {
        FIRST_WITH_OWN_EPOCHS.. => OWN_EPOCHS,
        _ => SHARED_EPOCH,
    };
    // `fresh` is an unused producer id. The coordinator asks for one if the producer's epochs are used up.
    let end = |fresh| {
        Command::End(End {
            transactional_id: request.transactional_id.clone(),
            producer: Producer {
                id: request.producer_id,
                epoch: request.producer_epoch,
            },
            commit: request.committed,
            version,
            fresh,
        })
    };
    producer_after(metadata, coordinators, &request.transactional_id, end).await
}
