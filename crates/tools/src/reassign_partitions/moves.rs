//! The replicas of partitions, and the reassignments that are under way.

use crate::reassign_partitions::joined;
use crate::reassign_partitions::plan::Assignment;
use ottla_client::client::Client;
use ottla_client::client::failure::ClientError;
use ottla_client::client::partitions::{TopicPartition, by_topic};
use ottla_client::client::responses::ByPartition;
use ottla_messages::alter_partition_reassignments_request::{
    AlterPartitionReassignmentsRequest, ReassignablePartition, ReassignableTopic,
};
use ottla_messages::list_partition_reassignments_request::ListPartitionReassignmentsRequest;
use ottla_messages::list_partition_reassignments_response::OngoingPartitionReassignment;
use ottla_types::{ErrorCode, NodeId};
use std::collections::{BTreeMap, BTreeSet};

/// Reassignments that are under way.
pub type Moves = BTreeMap<TopicPartition, OngoingPartitionReassignment>;

/// Fetches all reassignments that are under way.
pub async fn current(client: &mut Client) -> Result<Moves, ClientError> {
    let all = ListPartitionReassignmentsRequest::default();
    Ok(client.admin_checked(&all).await?.by_partition().collect())
}

/// Returns the text of `--list`.
pub async fn listed(client: &mut Client) -> Result<String, ClientError> {
    let moves = current(client).await?;
    if moves.is_empty() {
        return Ok("No partition reassignments found.".to_owned());
    }
    let lines = moves.iter().map(|(partition, moving)| {
        let changing = |what: &str, replicas: &[NodeId]| {
            if replicas.is_empty() {
                String::new()
            } else {
                format!(" {what}: {}.", joined(replicas))
            }
        };
        format!(
            "\n{partition}: replicas: {}.{}{}",
            joined(&moving.replicas),
            changing("adding", &moving.adding_replicas),
            changing("removing", &moving.removing_replicas)
        )
    });
    Ok(format!("Current partition reassignments:{}", lines.collect::<String>()))
}

/// The replicas of all partitions of these topics.
pub async fn replicas(client: &mut Client, topics: &BTreeSet<&str>) -> Result<Assignment, ClientError> {
    let mut found = Assignment::new();
    if topics.is_empty() {
        return Ok(found);
    }
    for topic in client.topics("describeTopics", Some(topics)).await?.topics {
        let name = topic.name.unwrap_or_default();
        let missing = format!("Topic {name} not found.");
        let unknown = topic.error_code == ErrorCode::UnknownTopicOrPartition.code();
        ClientError::check(topic.error_code, unknown.then_some(missing.as_str()))?;
        found.extend(topic.partitions.into_iter().map(|partition| {
            (
                TopicPartition::new(name.as_str(), partition.partition_index),
                partition.replica_nodes,
            )
        }));
    }
    Ok(found)
}

/// Starts reassignments; an entry with `None` cancels one. Returns the partitions that were refused. If the response
/// has an error for the whole request, all partitions get that error.
pub async fn alter(
    client: &mut Client,
    wanted: &BTreeMap<TopicPartition, Option<Vec<NodeId>>>,
    allow_replication_factor_change: bool,
) -> Result<BTreeMap<TopicPartition, ClientError>, ClientError> {
    let topics = by_topic(wanted).into_iter().map(|(name, partitions)| {
        let partitions = partitions
            .into_iter()
            .map(|(partition_index, replicas)| ReassignablePartition {
                partition_index,
                replicas: replicas.clone(),
            });
        ReassignableTopic {
            name: name.into(),
            partitions: partitions.collect(),
        }
    });
    let request = AlterPartitionReassignmentsRequest {
        allow_replication_factor_change,
        topics: topics.collect(),
        ..AlterPartitionReassignmentsRequest::default()
    };
    let answer = client.admin(&request).await?;
    let whole = ClientError::check(answer.error_code, answer.error_message.as_deref());
    let mut refused = BTreeMap::new();
    if let Err(failure) = whole {
        refused.extend(wanted.keys().map(|partition| (partition.clone(), failure.clone())));
    }
    for (partition, result) in answer.by_partition() {
        if let Err(failure) = ClientError::check(result.error_code, result.error_message.as_deref()) {
            refused.insert(partition, failure);
        }
    }
    Ok(refused)
}

/// Formats errors, each on a line of its own.
pub fn lines(refused: &BTreeMap<TopicPartition, ClientError>) -> String {
    refused
        .iter()
        .map(|(partition, failure)| format!("\n{partition}: {failure}"))
        .collect()
}
