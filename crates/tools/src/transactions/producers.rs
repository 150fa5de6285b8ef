//! `kafka-transactions describe-producers`: lists the producers that write to a partition.

use crate::commands::Arguments;
use crate::exit::ToolExit;
use crate::table;
use crate::transactions::failed;
use ottla_client::client::failure::ClientError;
use ottla_client::client::partitions::TopicPartition;
use ottla_client::client::responses::ByPartition;
use ottla_client::client::{Client, To, requests};
use ottla_messages::describe_producers_response::ProducerState;
use ottla_types::NodeId;

/// Returns the partition that the command line names.
pub fn wanted(arguments: &Arguments) -> TopicPartition {
    let topic = arguments.text("--topic").unwrap_or_default();
    TopicPartition::new(topic, arguments.number("--partition").unwrap_or_default())
}

/// Returns the active producers of a partition, as known to its leader or to the given broker.
pub async fn producers(
    client: &mut Client,
    partition: &TopicPartition,
    broker: Option<NodeId>,
) -> Result<Vec<ProducerState>, ClientError> {
    let broker = match broker {
        Some(broker) => broker,
        None => client.leader(partition).await?,
    };
    let request = requests::describe_producers([partition]);
    let answer = client.ask("describeProducers", To::Node(broker), &request).await?;
    ClientError::check_all(&answer)?;
    Ok(answer
        .by_partition()
        .flat_map(|(_, found)| found.active_producers)
        .collect())
}

/// Prints a row for each producer that the partition remembers. With `--broker-id`, that replica is asked instead of
/// the leader.
pub async fn describe(client: &mut Client, arguments: &Arguments) -> Result<(), ToolExit> {
    let partition = wanted(arguments);
    let broker = arguments.number("--broker-id");
    let found = producers(client, &partition, broker).await.map_err(|failure| {
        let whom = broker.map_or_else(|| "leader".to_owned(), |id| format!("broker {id}"));
        failed(
            format_args!("Failed to describe producers for partition {partition} on {whom}"),
            &failure,
        )
    })?;
    let titles = [
        "ProducerId",
        "ProducerEpoch",
        "LatestCoordinatorEpoch",
        "LastSequence",
        "LastTimestamp",
        "CurrentTransactionStartOffset",
    ];
    let mut rows = vec![titles.map(str::to_owned)];
    rows.extend(found.iter().map(|producer| {
        let start = producer.current_txn_start_offset;
        [
            producer.producer_id.to_string(),
            producer.producer_epoch.to_string(),
            producer.coordinator_epoch.to_string(),
            producer.last_sequence.to_string(),
            producer.last_timestamp.to_string(),
            if start < 0 {
                "None".to_owned()
            } else {
                start.to_string()
            },
        ]
    }));
    table::show(&rows);
    Ok(())
}
