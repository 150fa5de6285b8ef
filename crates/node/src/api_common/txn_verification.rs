//! Shared by Produce and TxnOffsetCommit: before a transaction writes to a partition for the first time, the
//! transaction's coordinator is asked whether the partition belongs to it (KIP-890).
//!
//! Without this check, a delayed write could arrive after the marker of its transaction. It would open a transaction
//! that no coordinator ever ends, and consumers with `read_committed` would be stuck there.

use crate::replication::partition::Partition;
use crate::replication::transactions::{Proof, TxnProducer};
use crate::services::Coordination;
use compact_str::CompactString;
use ottla_decisions::metadata::Image;
use ottla_messages::add_partitions_to_txn_request::{AddPartitionsToTxnTopic, AddPartitionsToTxnTransaction};
use ottla_system::Instant;
use ottla_types::clock::milliseconds;
use ottla_types::rules::{Rule, is_switched_on};
use ottla_types::{ErrorCode, PartitionId, ProducerEpoch, ProducerId};
use std::collections::HashMap;
use std::sync::Arc;
use tokio::time::sleep;

/// What the version of a request says about its producer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ProducerSupport {
    /// The producer adds partitions to its transaction itself, so this only has to be verified.
    Verify,
    /// Like `Verify`, and the producer knows the error TRANSACTION_ABORTABLE.
    VerifyOrAbort,
    /// The broker adds a partition to the transaction when the producer first writes to it.
    Add,
}

/// The producer of a transaction.
pub struct Writer<'a> {
    pub transactional_id: &'a str,
    pub producer_id: ProducerId,
    pub producer_epoch: ProducerEpoch,
    pub ability: ProducerSupport,
}

/// A partition that a transaction writes to.
pub struct Written {
    pub partition: Arc<Partition>,
    /// Sequence number of the first record in the batch.
    pub first_sequence: i32,
}

/// For each batch, the proof that its transaction may write to the partition, or an error.
pub type Proven = Vec<Result<Proof, ErrorCode>>;

/// Returns for each batch the proof that its transaction may write to the partition, or an error.
pub async fn verify_transaction(
    coordinators: &Coordination,
    image: &Image,
    writer: &Writer<'_>,
    written: &[Written],
) -> Proven {
    let config = coordinators.config();
    let adds = writer.ability == ProducerSupport::Add;
    if !adds && !config.values().boolean("transaction.partition.verification.enable") {
        return written.iter().map(|_| Ok(Proof::Waived)).collect();
    }
    let pause = milliseconds(config.values().int("add.partitions.to.txn.retry.backoff.ms"));
    let timeout = config.values().int("add.partitions.to.txn.retry.backoff.max.ms");
    let timeout = milliseconds(timeout.min(config.request_timeout_ms()));
    let began = Instant::now();
    loop {
        let proven = ask(coordinators, image, writer, written).await;
        // The previous transaction of this producer is still being completed. Waiting for that here is cheaper than
        // letting the producer send its records again.
        let is_early = proven.contains(&Err(ErrorCode::ConcurrentTransactions));
        if !adds || !is_early || began.elapsed() >= timeout {
            return proven;
        }
        sleep(pause).await;
    }
}

/// One attempt, with at most one request to the coordinator for all partitions.
async fn ask(coordinators: &Coordination, image: &Image, writer: &Writer<'_>, written: &[Written]) -> Proven {
    let now = coordinators.clock.now();
    let begin = |written: &Written| {
        let beginner = TxnProducer {
            id: writer.producer_id,
            epoch: writer.producer_epoch,
            first_sequence: written.first_sequence,
            own_epochs: writer.ability == ProducerSupport::Add,
        };
        written.partition.state().begin_verification(&beginner, now)
    };
    let begun: Vec<_> = written.iter().map(begin).collect();
    let mut topics: HashMap<&CompactString, Vec<PartitionId>> = HashMap::new();
    for (written, begun) in written.iter().zip(&begun) {
        if let Ok(Some(_)) = begun {
            let partitions = topics.entry(&written.partition.topic).or_default();
            partitions.push(written.partition.index);
        }
    }
    let refused = if topics.is_empty() {
        Ok(HashMap::new())
    } else {
        refused(coordinators, image, writer, topics).await
    };
    let proven = written.iter().zip(begun).map(|(written, begun)| {
        let Some(proof) = begun? else {
            // The log did not ask for a verification, so the batch needs no proof.
            return Ok(Proof::Missing);
        };
        let place = (written.partition.topic.clone(), written.partition.index);
        match &refused {
            Ok(refused) => refused.get(&place).map_or(Ok(proof), |error| Err(*error)),
            Err(error) => Err(*error),
        }
    });
    proven.collect()
}

/// Returns the partitions that do not belong to the transaction, with the error for each.
async fn refused(
    coordinators: &Coordination,
    image: &Image,
    writer: &Writer<'_>,
    topics: HashMap<&CompactString, Vec<PartitionId>>,
) -> Result<HashMap<(CompactString, PartitionId), ErrorCode>, ErrorCode> {
    let topics = topics.into_iter().map(|(name, partitions)| AddPartitionsToTxnTopic {
        name: name.clone(),
        partitions,
    });
    let transaction = AddPartitionsToTxnTransaction {
        transactional_id: writer.transactional_id.into(),
        producer_id: writer.producer_id,
        producer_epoch: writer.producer_epoch,
        verify_only: writer.ability != ProducerSupport::Add,
        topics: topics.collect(),
    };
    let answer = coordinators.txn_verifier.ask(image, transaction).await?;
    let mut refused = HashMap::new();
    for topic in answer.topic_results {
        for partition in topic.results_by_partition {
            let error = ErrorCode::from_code(partition.partition_error_code);
            let is_heeded = is_switched_on(Rule::VerifyTransactions) || error == ErrorCode::ConcurrentTransactions;
            if !error.is_none() && is_heeded {
                let place = (topic.name.clone(), partition.partition_index);
                refused.insert(place, error_for_producer(error, writer.ability));
            }
        }
    }
    Ok(refused)
}

/// Replaces errors that the producer does not know or would not recover from.
fn error_for_producer(error: ErrorCode, ability: ProducerSupport) -> ErrorCode {
    match error {
        // A producer recovers from InvalidProducerEpoch, but gives up after ProducerFenced.
        ErrorCode::ProducerFenced => ErrorCode::InvalidProducerEpoch,
        ErrorCode::TransactionAbortable if ability == ProducerSupport::Verify => ErrorCode::InvalidTxnState,
        error => error,
    }
}
