//! `kafka-reassign-partitions --verify`: prints how far reassignments are, and removes the throttles once all are done.

use crate::print_line;
use crate::reassign_partitions::dirs::ReplicaDirs;
use crate::reassign_partitions::plan::ReassignmentPlan;
use crate::reassign_partitions::{ReassignmentError, Replica, dirs, joined, moves, throttles};
use ottla_client::client::Client;
use ottla_client::client::failure::ClientError;
use ottla_client::client::partitions::TopicPartition;
use ottla_types::{ErrorCode, NodeId};
use std::collections::{BTreeMap, BTreeSet};

/// Prints the state of each move in the plan, first between brokers and then between log dirs. Moves that are
/// incomplete or went wrong are reported, but are no error. Returns whether all replicas are where the plan wants them.
pub async fn run(
    client: &mut Client,
    plan: &ReassignmentPlan,
    preserve_throttles: bool,
) -> Result<bool, ReassignmentError> {
    let moving = moves::current(client).await?;
    let mut lines = "Status of partition reassignment:".to_owned();
    let targets: BTreeMap<&TopicPartition, &Vec<NodeId>> = plan
        .partitions
        .iter()
        .map(|(partition, replicas)| (partition, replicas))
        .collect();
    let mut is_reached = true;
    for (partition, target) in targets {
        lines += &if moving.contains_key(partition) {
            is_reached = false;
            format!("\nReassignment of partition {partition} is still in progress.")
        } else {
            let current = replicas(client, partition).await?;
            is_reached &= current == *target;
            settled(partition, target, &current)
        };
    }
    print_line(lines);
    let places = dirs::places(client, plan.dirs.keys()).await?;
    let states = plan
        .dirs
        .iter()
        .filter_map(|(replica, target)| Some((replica, places.get(replica)?, target)));
    let states: Vec<(bool, String)> = states
        .map(|(replica, place, target)| state(replica, place, target))
        .collect();
    let lines: Vec<&str> = states.iter().map(|(_, line)| line.as_str()).collect();
    print_line(lines.join("\n"));
    // Any reassignment in the cluster keeps the throttles, even one of another plan, because the brokers' rates are
    // shared.
    let done = moving.is_empty() && states.iter().all(|(done, _)| *done);
    if done && !preserve_throttles {
        throttles::clear(client, &plan.partitions).await?;
    }
    let is_in_place = |(replica, target)| places.get(replica).and_then(|place| place.current.as_ref()) == Some(target);
    Ok(is_reached && plan.dirs.iter().all(is_in_place))
}

/// Returns the line for a partition that is not being moved. The order of the replicas counts, too.
fn settled(partition: &TopicPartition, target: &Vec<NodeId>, current: &Vec<NodeId>) -> String {
    if current == target {
        format!("\nReassignment of partition {partition} is completed.")
    } else {
        format!(
            "\nThere is no active reassignment of partition {partition}, but replica set is {} rather than {}.",
            joined(current),
            joined(target)
        )
    }
}

/// Returns the replicas of a partition, or none if the partition does not exist.
async fn replicas(client: &mut Client, partition: &TopicPartition) -> Result<Vec<NodeId>, ClientError> {
    let topics = BTreeSet::from([partition.topic.as_str()]);
    match moves::replicas(client, &topics).await {
        Ok(mut found) => Ok(found.remove(partition).unwrap_or_default()),
        Err(failure) if failure.code == ErrorCode::UnknownTopicOrPartition => Ok(Vec::new()),
        Err(failure) => Err(failure),
    }
}

/// Describes the log dir of a replica. Also returns whether no move is under way.
fn state(replica: &Replica, place: &ReplicaDirs, target: &str) -> (bool, String) {
    let Replica { broker, partition } = replica;
    match (&place.current, &place.future) {
        (None, _) => (
            true,
            format!(
                "Partition {partition} is not found in any live log dir on broker {broker}. There is likely an offline log \
                 directory on the broker."
            ),
        ),
        (Some(current), None) if current == target => (
            true,
            format!("Reassignment of replica {replica} completed successfully."),
        ),
        (Some(current), None) => (
            true,
            format!("Partition {partition} on broker {broker} is not being moved from log dir {current} to {target}."),
        ),
        (Some(_), Some(future)) if future == target => (
            false,
            format!("Reassignment of replica {replica} is still in progress."),
        ),
        (Some(_), Some(future)) => (
            false,
            format!("Partition {partition} on broker {broker} is being moved to log dir {future} instead of {target}."),
        ),
    }
}
