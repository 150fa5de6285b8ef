//! `kafka-transactions find-hanging`: finds transactions that are open on a partition although their coordinator does
//! not know them.
//!
//! Such a transaction keeps the last stable offset from advancing, so consumers with `read_committed` get stuck
//! (KIP-664). The search has three steps: `scope` selects the partitions, `open` finds their old open transactions, and
//! `unknown_to_coordinators` drops those that a coordinator will still end.

use crate::commands::Arguments;
use crate::exit::ToolExit;
use crate::table;
use crate::transactions::producers::producers;
use crate::transactions::{failed, listings, partitions, state_of};
use ottla_client::client::Client;
use ottla_client::client::failure::ClientError;
use ottla_client::client::partitions::TopicPartition;
use ottla_messages::describe_producers_response::ProducerState;
use ottla_messages::list_transactions_request::ListTransactionsRequest;
use ottla_system as system;
use ottla_types::{ErrorCode, NodeId};
use std::collections::{BTreeMap, BTreeSet};

/// One minute in milliseconds.
const MINUTE: i64 = 60_000;
/// Default of `--max-transaction-timeout`, in minutes. It equals the default of the broker's
/// `transaction.max.timeout.ms`.
const DEFAULT_MINUTES: i64 = 15;

/// Open transactions by producer id, with the partitions that they are open on.
type OpenTransactions = BTreeMap<i64, Vec<(TopicPartition, ProducerState)>>;

/// Prints the hanging transactions of a topic or a broker. Nothing is aborted: the table has the values that the
/// command `abort` needs.
pub async fn find(client: &mut Client, arguments: &Arguments) -> Result<(), ToolExit> {
    let topic = arguments.text("--topic");
    let broker: Option<NodeId> = arguments.number("--broker-id");
    if topic.is_none() && broker.is_none() {
        return Err(ToolExit::failed(
            "The `find-hanging` command requires either --topic or --broker-id to limit the scope of the search",
        ));
    }
    let partition: Option<i32> = arguments.number("--partition");
    let searched = match (topic, partition) {
        (None, Some(_)) => {
            return Err(ToolExit::failed(
                "The --partition argument requires --topic to be provided",
            ));
        }
        (Some(topic), Some(index)) => vec![TopicPartition::new(topic, index)],
        _ => scope(client, topic, broker).await?,
    };
    let minutes = arguments.number("--max-transaction-timeout").unwrap_or(DEFAULT_MINUTES);
    let open = open(client, &searched, broker, minutes * MINUTE)
        .await
        .map_err(|failure| {
            let broker = broker.map_or_else(|| "Optional.empty".to_owned(), |id| format!("Optional[{id}]"));
            let count = searched.len();
            failed(
                format_args!("Failed to describe producers for {count} partitions on broker {broker}"),
                &failure,
            )
        })?;
    let hanging = unknown_to_coordinators(client, open).await?;
    show(&hanging);
    Ok(())
}

/// Returns the partitions of one topic or of all. With a broker, only those that have a replica there.
async fn scope(
    client: &mut Client,
    topic: Option<&str>,
    broker: Option<NodeId>,
) -> Result<Vec<TopicPartition>, ToolExit> {
    let named = topic.map(|topic| BTreeSet::from([topic]));
    let known = client.topics("describeTopics", named.as_ref()).await;
    let mut found = Vec::new();
    let failed = |failure| {
        failed(
            format_args!("Failed to describe {} topics", topic.map_or(0, |_| 1)),
            &failure,
        )
    };
    for topic in known.map_err(failed)?.topics {
        ClientError::check(topic.error_code, None).map_err(failed)?;
        let name = topic.name.unwrap_or_default();
        let here = topic
            .partitions
            .iter()
            .filter(|partition| broker.is_none_or(|id| partition.replica_nodes.contains(&id)));
        found.extend(here.map(|partition| TopicPartition::new(name.as_str(), partition.partition_index)));
    }
    Ok(found)
}

/// Finds open transactions whose producer has written nothing to the partition for more than `longest` milliseconds.
async fn open(
    client: &mut Client,
    searched: &[TopicPartition],
    broker: Option<NodeId>,
    longest: i64,
) -> Result<OpenTransactions, ClientError> {
    let mut open = OpenTransactions::new();
    for partition in searched {
        for producer in producers(client, partition, broker).await? {
            let late = system::date().saturating_sub(producer.last_timestamp) > longest;
            // A start offset of -1 means that the producer has no open transaction here.
            if late && producer.current_txn_start_offset >= 0 {
                let transactions = open.entry(producer.producer_id).or_default();
                transactions.push((partition.clone(), producer));
            }
        }
    }
    Ok(open)
}

/// Selects the hanging transactions. If a coordinator still lists the partition, it will end the transaction there
/// itself.
async fn unknown_to_coordinators(
    client: &mut Client,
    open: OpenTransactions,
) -> Result<Vec<(TopicPartition, ProducerState)>, ToolExit> {
    let mut hanging = Vec::new();
    if open.is_empty() {
        return Ok(hanging);
    }
    let count = open.len();
    let request = ListTransactionsRequest {
        producer_id_filters: open.keys().copied().collect(),
        duration_filter: -1,
        ..ListTransactionsRequest::default()
    };
    let known = listings(client, &request).await.map_err(|failure| {
        failed(
            format_args!("Failed to list transactions for {count} producers"),
            &failure,
        )
    })?;
    let ids: BTreeMap<i64, String> = known
        .into_iter()
        .map(|(_, state)| (state.producer_id, state.transactional_id.into()))
        .collect();
    for (producer, transactions) in open {
        // The partitions on which the coordinator will end this producer's transaction. There are none if no
        // coordinator knows the producer.
        let expected = match ids.get(&producer) {
            None => Vec::new(),
            Some(id) => match state_of(client, id).await {
                Ok((_, state)) => partitions(&state),
                Err(failure) if failure.code == ErrorCode::TransactionalIdNotFound => Vec::new(),
                Err(failure) => {
                    return Err(failed(
                        format_args!("Failed to describe {} transactions", ids.len()),
                        &failure,
                    ));
                }
            },
        };
        hanging.extend(
            transactions
                .into_iter()
                .filter(|(partition, _)| !expected.contains(partition)),
        );
    }
    Ok(hanging)
}

fn show(hanging: &[(TopicPartition, ProducerState)]) {
    let titles = [
        "Topic",
        "Partition",
        "ProducerId",
        "ProducerEpoch",
        "CoordinatorEpoch",
        "StartOffset",
        "LastTimestamp",
        "Duration(min)",
    ];
    let mut rows = vec![titles.map(str::to_owned)];
    rows.extend(hanging.iter().map(|(partition, producer)| {
        [
            partition.topic.clone(),
            partition.index.to_string(),
            producer.producer_id.to_string(),
            producer.producer_epoch.to_string(),
            producer.coordinator_epoch.to_string(),
            producer.current_txn_start_offset.to_string(),
            producer.last_timestamp.to_string(),
            (system::date().saturating_sub(producer.last_timestamp) / MINUTE).to_string(),
        ]
    }));
    table::show(&rows);
}
