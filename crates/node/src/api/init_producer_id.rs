//! InitProducerId (key 22, v0–5): assigns an id to an idempotent producer (KIP-98). With a transactional id, it also
//! fences the previous producer with that id.
//!
//! Without a transactional id, any broker can answer, and the producer gets a new id with epoch 0. With one, the
//! request must go to the transaction coordinator.

use crate::api_common::transactional_ids::{downgrade_fenced, producer_after};
use crate::logging::TRANSACTIONS;
use crate::services::{Coordination, Metadata};
use crate::session::clients::event;
use crate::session::context::Context;
use ottla_decisions::auth::resource::{Operation, Resource, ResourceType};
use ottla_decisions::controller::events::Actor;
use ottla_decisions::transaction::{Begin, Command, NO_EPOCH, NO_TIMEOUT, Producer};
use ottla_messages::init_producer_id_request::InitProducerIdRequest;
use ottla_messages::init_producer_id_response::InitProducerIdResponse;
use ottla_system::standard_error::caused_by;
use ottla_types::protocol::client_event::ClientEventKind;
use ottla_types::{ErrorCode, NO_PRODUCER_ID};
use tracing::info;

/// First version whose clients know PRODUCER_FENCED (KIP-588). Older ones get INVALID_PRODUCER_EPOCH.
const FIRST_WITH_PRODUCER_FENCED: i16 = 4;

pub async fn handle(
    cx: &Context,
    metadata: &Metadata,
    coordinators: &Coordination,
    request: InitProducerIdRequest,
) -> InitProducerIdResponse {
    match assign(cx, metadata, coordinators, request).await {
        Ok(producer) => InitProducerIdResponse {
            producer_id: producer.id,
            producer_epoch: producer.epoch,
            ..Default::default()
        },
        Err(error) => InitProducerIdResponse {
            error_code: error.code(),
            producer_id: NO_PRODUCER_ID,
            producer_epoch: NO_EPOCH,
            ..Default::default()
        },
    }
}

/// Returns the id and epoch for the producer. A producer that names its current ones wants to recover from an error
/// with a higher epoch (KIP-360).
async fn assign(
    cx: &Context,
    metadata: &Metadata,
    coordinators: &Coordination,
    request: InitProducerIdRequest,
) -> Result<Producer, ErrorCode> {
    check_access(cx, &request)?;
    // A producer sends either both its current id and its epoch, or neither.
    let held = match (request.producer_id, request.producer_epoch) {
        (NO_PRODUCER_ID, NO_EPOCH) => None,
        (NO_PRODUCER_ID, _) | (_, NO_EPOCH) => return Err(ErrorCode::InvalidRequest),
        (id, epoch) => Some(Producer { id, epoch }),
    };
    let Some(id) = request.transactional_id.clone() else {
        let id = coordinators.next_producer_id().await?;
        cx.record_producer_id();
        return Ok(Producer { id, epoch: 0 });
    };
    if id.is_empty() {
        return Err(ErrorCode::InvalidRequest);
    }
    let timeout_ms = timeout(metadata, &request)?;
    let resets = coordinators.resets.as_ref();
    let begin = |fresh| {
        Command::Begin(Begin {
            transactional_id: id.clone(),
            timeout_ms,
            held,
            min_producer_id: resets.map_or(0, |resets| resets.min_producer_id()),
            fresh,
        })
    };
    let begun = producer_after(metadata, coordinators, &id, begin).await;
    // An id from a fixture belongs to no block that a broker was given.
    if let (Some(resets), Ok(producer)) = (resets, &begun) {
        resets.note_producer_ids(producer.id + 1);
    }
    if let (
        None,
        Ok(Producer {
            id: producer_id,
            epoch: epoch @ 1..,
        }),
    ) = (held, begun)
    {
        cx.record_event(event(ClientEventKind::TookOver, ""));
        let Actor {
            principal,
            address,
            client_id,
        } = cx.actor();
        caused_by((&principal, address), || {
            info!(target: TRANSACTIONS, transactional_id = %id, producer_id, epoch, principal, %address, %client_id,
                "A new producer has taken over, and the previous one is fenced");
        });
    }
    begun.map_err(|error| downgrade_fenced(error, cx.prefix.version >= FIRST_WITH_PRODUCER_FENCED))
}

/// Checks authorization. An idempotent producer without transactions must be allowed to write to at least one topic.
fn check_access(cx: &Context, request: &InitProducerIdRequest) -> Result<(), ErrorCode> {
    let Some(id) = &request.transactional_id else {
        let is_allowed = cx.allows_some(Operation::Write, ResourceType::Topic)
            || cx.allows(Operation::IdempotentWrite, Resource::Cluster);
        return is_allowed.then_some(()).ok_or(ErrorCode::ClusterAuthorizationFailed);
    };
    let id = Resource::TransactionalId(id);
    let is_allowed =
        cx.allows(Operation::Write, id) && (!request.enable2_pc || cx.allows(Operation::TwoPhaseCommit, id));
    is_allowed
        .then_some(())
        .ok_or(ErrorCode::TransactionalIdAuthorizationFailed)
}

/// Transaction timeout. With two-phase commit (KIP-939, not stable yet) there is none.
fn timeout(metadata: &Metadata, request: &InitProducerIdRequest) -> Result<i32, ErrorCode> {
    let config = metadata.config();
    if request.enable2_pc && !config.values().boolean("transaction.two.phase.commit.enable") {
        return Err(ErrorCode::TransactionalIdAuthorizationFailed);
    }
    if request.keep_prepared_txn {
        return Err(ErrorCode::UnsupportedVersion);
    }
    match request.transaction_timeout_ms {
        _ if request.enable2_pc => Ok(NO_TIMEOUT),
        timeout if (1..=config.transaction_max_timeout_ms()).contains(&timeout) => Ok(timeout),
        _ => Err(ErrorCode::InvalidTransactionTimeout),
    }
}
