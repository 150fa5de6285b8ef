//! `kafka-reassign-partitions --execute`: starts reassignments.

use crate::options::Options;
use crate::reassign_partitions::plan::{Assignment, ReassignmentPlan};
use crate::reassign_partitions::{ReassignmentError, dirs, joined, moves, plan, plural, throttles};
use crate::{java_order, print_line};
use ottla_client::client::Client;
use ottla_client::client::failure::ClientError;
use ottla_client::client::partitions::TopicPartition;
use ottla_types::{ErrorCode, NodeId};
use std::collections::BTreeSet;
use std::time::Duration;

const EXISTING: &str = "Cannot execute because there is an existing partition assignment.  Use --additional to override this and create a \
                        new partition assignment in addition to the existing one. The --additional flag can also be used to change the \
                        throttle by resubmitting the current reassignment.";
const VERIFY: &str =
    "Warning: You must run --verify periodically, until the reassignment completes, to ensure the throttle is removed.";
/// Default of `--timeout`, in milliseconds.
const DEFAULT_TIMEOUT: u64 = 10_000;

/// Starts the plan in `text`, and prints the current assignment for a rollback. Throttles are set before the moves
/// begin, so that nothing is copied at full speed. Does not wait for the moves to complete.
pub async fn run(client: &mut Client, options: &Options, text: &str) -> Result<(), ReassignmentError> {
    let rate = options.parsed::<i64>("throttle")?.filter(|rate| *rate >= 0);
    let dirs_rate = options
        .parsed::<i64>("replica-alter-log-dirs-throttle")?
        .filter(|rate| *rate >= 0);
    let timeout = timeout(options)?;
    let plan = ReassignmentPlan::read(text)?;
    let wanted = plan.assignment()?;
    let moving = moves::current(client).await?;
    if !moving.is_empty() && !options.has("additional") {
        return Err(ReassignmentError::Told(EXISTING.to_owned()));
    }
    check_brokers(client, &wanted).await?;
    let current = current(client, &wanted).await?;
    let dirs = dirs::current(client, &current).await?;
    print_line(format_args!(
        "Current partition replica assignment\n\n{}\n\nSave this to use as the --reassignment-json-file option during rollback",
        plan::written(&current, &dirs)
    ));
    if rate.is_some() || dirs_rate.is_some() {
        print_line(VERIFY);
    }
    if let Some(rate) = rate {
        throttles::limit(client, &moving, &wanted, &current, rate).await?;
    }
    if let Some(rate) = dirs_rate {
        let brokers = plan.dirs.keys().map(|replica| replica.broker).collect();
        throttles::limit_dirs(client, &brokers, rate).await?;
    }
    let targets = wanted
        .iter()
        .map(|(partition, replicas)| (partition.clone(), Some(replicas.clone())));
    let allowed = !options.has("disallow-replication-factor-change");
    let refused = moves::alter(client, &targets.collect(), allowed).await?;
    if !refused.is_empty() {
        return Err(ReassignmentError::Told(format!(
            "Error reassigning partition(s):{}",
            moves::lines(&refused)
        )));
    }
    let count = plural(wanted.len());
    print_line(format_args!(
        "Successfully started partition reassignment{count} for {}",
        joined(wanted.keys())
    ));
    // Log dirs come last, because a replica can move within a broker only once the reassignment has created it there.
    if plan.dirs.is_empty() {
        Ok(())
    } else {
        dirs::move_replicas(client, plan.dirs, timeout).await
    }
}

/// Time limit for starting all moves between log dirs.
pub fn timeout(options: &Options) -> Result<Duration, ReassignmentError> {
    let milliseconds = options.parsed("timeout")?.unwrap_or(DEFAULT_TIMEOUT);
    Ok(Duration::from_millis(milliseconds))
}

/// Fails if the plan names a broker that the cluster does not list at the moment.
async fn check_brokers(client: &mut Client, wanted: &Assignment) -> Result<(), ReassignmentError> {
    let known = client.brokers("listNodes").await?;
    let brokers: BTreeSet<NodeId> = wanted.values().flatten().copied().collect();
    match brokers.iter().find(|broker| !known.iter().any(|(id, _)| id == *broker)) {
        Some(unknown) => Err(ReassignmentError::Error(format!("Unknown broker id {unknown}"))),
        None => Ok(()),
    }
}

/// Returns the current replicas of the partitions that are to move. Fails if one of them does not exist.
async fn current(client: &mut Client, wanted: &Assignment) -> Result<Assignment, ClientError> {
    let topics = wanted.keys().map(|partition| partition.topic.as_str()).collect();
    let mut current = moves::replicas(client, &topics).await?;
    current.retain(|partition, _| wanted.contains_key(partition));
    let mut missing: Vec<&TopicPartition> = wanted
        .keys()
        .filter(|partition| !current.contains_key(*partition))
        .collect();
    java_order::sort_partitions(&mut missing, |partition| partition);
    let names: Vec<String> = missing.iter().map(|partition| partition.to_string()).collect();
    if !names.is_empty() {
        let text = format!("Unable to find partition: {}", names.join(", "));
        ClientError::check(ErrorCode::UnknownTopicOrPartition.code(), Some(&text))?;
    }
    Ok(current)
}
