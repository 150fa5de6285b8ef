//! Checks transactional batches in a Produce request. Requests without such batches skip all of this.
//!
//! The transaction coordinator is asked before anything is appended (`api_common/txn_verification.rs`). The result is a
//! `Proof` for each batch, which the log checks when it appends the batch.

use crate::api::produce::{PositionInRequest, Refusal, find_topic, is_kept_from};
use crate::api_common::txn_verification::{ProducerSupport, Writer, Written, verify_transaction};
use crate::replication::transactions::Proof;
use crate::services::{Coordination, Partitions};
use crate::session::context::Context;
use bytes::Bytes;
use compact_str::format_compact;
use ottla_decisions::auth::resource::{Operation, Resource};
use ottla_decisions::metadata::{Image, Topic};
use ottla_messages::produce_request::{PartitionProduceData, ProduceRequest};
use ottla_messages::writer::Records;
use ottla_records::header::BatchHeader;
use ottla_records::validate::Rejection;
use ottla_types::{ErrorCode, ProducerEpoch, ProducerId, Uuid};
use std::sync::Arc;

/// Whether a Produce request contains transactional batches, and of which producer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Transactional {
    No,
    One(ProducerId, ProducerEpoch),
    /// There are batches of several producers. As in Kafka, nothing of the request is appended.
    Several,
}

impl Transactional {
    /// Looks at the header of the first batch for each partition. Fails if there is a transactional batch but the
    /// request has no transactional id.
    pub fn of(request: &ProduceRequest) -> Result<Transactional, Rejection> {
        let mut found = Transactional::No;
        for partition in request.topic_data.iter().flat_map(|topic| &topic.partition_data) {
            let Some(header) = transactional_header(partition) else {
                continue;
            };
            if request.transactional_id.is_none() {
                return Err(Rejection::new(ErrorCode::TransactionalIdAuthorizationFailed, ""));
            }
            let one = Transactional::One(header.producer_id, header.producer_epoch);
            found = match found {
                found if !header.has_producer_id() || found == one => found,
                Transactional::No => one,
                Transactional::One(..) | Transactional::Several => Transactional::Several,
            };
        }
        Ok(found)
    }
}

/// The header of the first batch for a partition, if that batch is transactional.
fn transactional_header(partition: &PartitionProduceData) -> Option<BatchHeader> {
    let Some(Records::Bytes(records)) = &partition.records else {
        return None;
    };
    BatchHeader::parse(records).filter(|header| header.is_transactional())
}

/// With `queued.max.request.bytes`, copies the records so that the request's frame no longer counts towards that limit.
/// The coordinator may wait for requests of other brokers, and these could not be read otherwise.
pub fn release_frame(coordinators: &Coordination, request: &mut ProduceRequest) {
    if coordinators.config().queued_max_request_bytes() <= 0 {
        return;
    }
    for partition in request
        .topic_data
        .iter_mut()
        .flat_map(|topic| &mut topic.partition_data)
    {
        if let Some(Records::Bytes(records)) = &mut partition.records {
            *records = Bytes::copy_from_slice(records);
        }
    }
}

/// The proofs of the transactional batches, in the order of the request.
#[derive(Default)]
pub struct Proofs(Vec<(PositionInRequest, Result<Proof, ErrorCode>)>);

impl Proofs {
    /// Asks the transaction's coordinator about each partition in which the transaction has not begun yet.
    pub async fn collect(
        cx: &Context,
        partitions: &Partitions,
        coordinators: &Coordination,
        image: &Image,
        request: &ProduceRequest,
    ) -> Proofs {
        let Ok(Transactional::One(producer_id, producer_epoch)) = Transactional::of(request) else {
            return Proofs::default();
        };
        let writer = Writer {
            transactional_id: request.transactional_id.as_deref().unwrap_or_default(),
            producer_id,
            producer_epoch,
            ability: match cx.prefix.version {
                ..=10 => ProducerSupport::Verify,
                11 => ProducerSupport::VerifyOrAbort,
                12.. => ProducerSupport::Add,
            },
        };
        let (mut places, mut written) = (Vec::new(), Vec::new());
        for (at, topic) in request.topic_data.iter().enumerate() {
            // Topics that the client may not write to are left out, because the transaction's end writes a marker into
            // each of its partitions.
            let is_writable = |found: &Arc<Topic>| {
                !is_kept_from(cx, &found.name) && cx.would_allow(Operation::Write, Resource::Topic(&found.name))
            };
            let Some(found) = find_topic(image, topic).filter(|found| is_writable(found)) else {
                continue;
            };
            for (index, data) in topic.partition_data.iter().enumerate() {
                if let Some(batch) = written_by(partitions, image, found.id, data) {
                    places.push((at, index));
                    written.push(batch);
                }
            }
        }
        let proven = verify_transaction(coordinators, image, &writer, &written).await;
        Proofs(places.into_iter().zip(proven).collect())
    }

    /// The proof for the batch at this position of the request. It is `Proof::Missing` if the coordinator was not asked
    /// about the batch.
    pub fn at(&self, cx: &Context, place: PositionInRequest) -> Result<Proof, Refusal> {
        let found = self.0.binary_search_by_key(&place, |(place, _)| *place);
        let proof = found.ok().and_then(|found| self.0.get(found));
        proof.map_or(Ok(Proof::Missing), |(_, proof)| {
            proof.map_err(|error| refusal(cx, error))
        })
    }
}

/// The error if one request has batches of several transactional producers.
pub fn several() -> Refusal {
    Refusal {
        message: Some("Transactional records contained more than one producer ID".into()),
        ..Refusal::from(ErrorCode::InvalidProducerIdMapping)
    }
}

/// The partition and first sequence number of a transactional batch. Errors in other batches are reported when they are
/// appended.
fn written_by(partitions: &Partitions, image: &Image, topic: Uuid, data: &PartitionProduceData) -> Option<Written> {
    let header = transactional_header(data).filter(BatchHeader::has_producer_id)?;
    Some(Written {
        partition: partitions.replicas.find(image, topic, data.index).ok()?,
        first_sequence: header.base_sequence,
    })
}

/// Translates an error from the transaction's coordinator. Old producers give up after errors that are only temporary.
/// With NotEnoughReplicas they retry, and do not look for another leader.
fn refusal(cx: &Context, error: ErrorCode) -> Refusal {
    let passes = match error {
        ErrorCode::NetworkException
        | ErrorCode::CoordinatorLoadInProgress
        | ErrorCode::CoordinatorNotAvailable
        | ErrorCode::NotCoordinator => true,
        // The coordinator does not know another topic of the request. That one gets its own error.
        ErrorCode::OperationNotAttempted => true,
        ErrorCode::ConcurrentTransactions => cx.prefix.version < 12,
        _ => false,
    };
    let (code, message) = match error {
        _ if passes => {
            // No replicas are missing, so a line with this error would mislead.
            cx.report.note_routine_error(ErrorCode::NotEnoughReplicas);
            let why = format_compact!(
                "Unable to verify the partition has been added to the transaction. Underlying error: {}",
                error.name()
            );
            (ErrorCode::NotEnoughReplicas, Some(why))
        }
        ErrorCode::InvalidTxnState => (error, Some("Partition was not added to the transaction".into())),
        _ => (error, None),
    };
    Refusal {
        message,
        ..Refusal::from(code)
    }
}
