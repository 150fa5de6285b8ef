//! `kafka-transactions abort` and `forceTerminateTransaction`: end transactions.
//!
//! They work in different ways. `abort` bypasses the coordinator and writes a marker to one partition.
//! `forceTerminateTransaction` asks the coordinator, which ends the transaction on all of its partitions.

use crate::commands::Arguments;
use crate::exit::ToolExit;
use crate::style;
use crate::transactions::{failed, producers};
use ottla_client::client::coordinators::CoordinatorKey;
use ottla_client::client::failure::ClientError;
use ottla_client::client::partitions::TopicPartition;
use ottla_client::client::{Client, To};
use ottla_messages::init_producer_id_request::InitProducerIdRequest;
use ottla_messages::write_txn_markers_request::{WritableTxnMarker, WritableTxnMarkerTopic, WriteTxnMarkersRequest};
use ottla_types::ErrorCode;

/// The error if neither `--start-offset` nor `--producer-id` is given.
const UNNAMED: &str = "The transaction to abort must be identified either with --start-offset (for brokers on 3.0 or above) or with \
                       --producer-id, --producer-epoch, and --coordinator-epoch (for older brokers)";

/// The response has only an error code.
const MIRRORED: &str =
    "The topic is a mirror. Its transaction ends when the source's does, or with `ottla mirror promote`.";

/// The producer whose transaction is to be aborted.
struct Producer {
    id: i64,
    /// The partition refuses a marker with a lower coordinator epoch than it has already seen.
    epoch: i16,
    coordinator_epoch: i32,
}

/// Aborts a hanging transaction by writing the marker that its coordinator will never write. The transaction is
/// identified by `--start-offset`, or by the producer's id and epochs for brokers that cannot describe their producers.
pub async fn hanging(client: &mut Client, arguments: &Arguments) -> Result<(), ToolExit> {
    let partition = producers::wanted(arguments);
    let missing = |option: &str| ToolExit::failed(format!("Missing required argument {option}"));
    let producer = match (arguments.number("--start-offset"), arguments.number("--producer-id")) {
        (Some(start), _) => starting_at(client, &partition, start).await?,
        (None, None) => return Err(ToolExit::failed(UNNAMED)),
        (None, Some(id)) => {
            let epoch = arguments
                .number("--producer-epoch")
                .ok_or_else(|| missing("--producer-epoch"))?;
            let coordinator = arguments
                .number("--coordinator-epoch")
                .ok_or_else(|| missing("--coordinator-epoch"))?;
            Producer {
                id,
                epoch,
                // A new producer has no coordinator epoch yet. 0 is safe, because no coordinator has a lower epoch.
                coordinator_epoch: i32::max(coordinator, 0),
            }
        }
    };
    write_marker(client, &partition, &producer).await.map_err(|failure| {
        let Producer {
            id,
            epoch,
            coordinator_epoch,
        } = producer;
        let what = format!(
            "Failed to abort transaction AbortTransactionSpec(topicPartition={partition}, producerId={id}, producerEpoch={epoch}, \
             coordinatorEpoch={coordinator_epoch})"
        );
        let plain = format!("Failed to abort the transaction of producer {id} in {partition}");
        failed(style::wording(what, plain), &failure)
    })
}

/// Finds the producer whose open transaction begins at this offset of the partition.
async fn starting_at(client: &mut Client, partition: &TopicPartition, start: i64) -> Result<Producer, ToolExit> {
    let known = producers::producers(client, partition, None).await;
    let known = known.map_err(|failure| {
        failed(
            format_args!("Failed to validate producer state for partition {partition}"),
            &failure,
        )
    })?;
    let found = known
        .iter()
        .find(|producer| producer.current_txn_start_offset == start && start >= 0);
    let found = found.ok_or_else(|| {
        ToolExit::failed(format!(
            "Could not find any open transactions starting at offset {start} on partition {partition}"
        ))
    })?;
    Ok(Producer {
        id: found.producer_id,
        epoch: found.producer_epoch as i16,
        coordinator_epoch: found.coordinator_epoch.max(0),
    })
}

/// Sends WriteTxnMarkers with an ABORT marker to the partition's leader, as a coordinator would.
async fn write_marker(client: &mut Client, partition: &TopicPartition, producer: &Producer) -> Result<(), ClientError> {
    let leader = client.leader(partition).await?;
    let request = WriteTxnMarkersRequest {
        markers: vec![WritableTxnMarker {
            producer_id: producer.id,
            producer_epoch: producer.epoch,
            transaction_result: false,
            topics: vec![WritableTxnMarkerTopic {
                name: partition.topic.as_str().into(),
                partition_indexes: vec![partition.index],
            }],
            coordinator_epoch: producer.coordinator_epoch,
            transaction_version: 0,
        }],
    };
    let answer = client.ask("abortTransaction", To::Node(leader), &request).await?;
    let topics = answer.markers.iter().flat_map(|marker| &marker.topics);
    let mut partitions = topics.flat_map(|topic| &topic.partitions);
    partitions.try_for_each(|partition| {
        let is_mirror = partition.error_code == ErrorCode::PolicyViolation.code();
        ClientError::check(partition.error_code, is_mirror.then_some(MIRRORED))
    })
}

/// Ends the transaction of a transactional id: a new producer with the same id fences the old one.
pub async fn by_id(client: &mut Client, arguments: &Arguments) -> Result<(), ToolExit> {
    let id = arguments.text("--transactionalId").unwrap_or_default();
    let request = InitProducerIdRequest {
        transactional_id: Some(id.into()),
        transaction_timeout_ms: 30_000,
        ..InitProducerIdRequest::default()
    };
    let of = CoordinatorKey::Transactions(id);
    let answer = client.ask_coordinator("fenceProducer", of, &request).await;
    let done = answer.and_then(|answer| ClientError::check(answer.error_code, None));
    done.map_err(|failure| {
        failed(
            format_args!("Failed to force terminate transactionalId `{id}`"),
            &failure,
        )
    })
}
