//! How much of a reassignment has been copied: the progress on a terminal, and `--wait`.
//!
//! The sizes come from DescribeLogDirs. A new replica is complete when it is as large as the largest existing one.

use crate::reassign_partitions::moves::Moves;
use crate::reassign_partitions::plan::ReassignmentPlan;
use crate::reassign_partitions::{Replica, dirs, moves, plural};
use crate::{print_error, progress};
use ottla_client::client::Client;
use ottla_client::client::failure::ClientError;
use ottla_client::client::partitions::TopicPartition;
use ottla_types::NodeId;
use std::collections::BTreeSet;
use std::fmt;
use std::time::Duration;
use tokio::time::{sleep, timeout};

/// Pause between two measurements.
const BETWEEN: Duration = Duration::from_millis(500);
/// Time limit for a measurement that the user has not asked for. A broker that is down must not delay the tool.
const UNASKED: Duration = Duration::from_secs(3);

/// The sum of all moves that are under way.
#[derive(Default)]
struct Copied {
    moves: usize,
    bytes: u64,
    total_bytes: u64,
}

impl Copied {
    fn add(&mut self, bytes: u64, total_bytes: u64) {
        self.bytes = self.bytes.saturating_add(bytes.min(total_bytes));
        self.total_bytes = self.total_bytes.saturating_add(total_bytes);
    }
}

impl fmt::Display for Copied {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let bytes = self.bytes as f64 / 1e6;
        let total = self.total_bytes as f64 / 1e6;
        let percent = self
            .bytes
            .saturating_mul(100)
            .checked_div(self.total_bytes)
            .unwrap_or(100);
        let moves = self.moves;
        let plural = plural(self.moves);
        write!(
            f,
            "{moves} move{plural} under way: {bytes:.1} of {total:.1} MB copied ({percent} %)"
        )
    }
}

/// On a terminal, prints how far the moves of the plan are, or all moves between brokers if there is no plan.
pub async fn show_once(client: &mut Client, plan: Option<&ReassignmentPlan>) {
    if progress::is_watched()
        && let Ok(Ok(copied)) = timeout(UNASKED, measure(client, plan)).await
        && copied.moves > 0
    {
        print_error(format_args!("{copied}. To follow them, use --verify --wait."));
    }
}

/// Returns when no move of the plan is under way. Shows the progress meanwhile.
pub async fn wait(client: &mut Client, plan: &ReassignmentPlan) -> Result<(), ClientError> {
    loop {
        let copied = measure(client, Some(plan)).await?;
        if copied.moves == 0 {
            return Ok(());
        }
        progress::show(copied);
        sleep(BETWEEN).await;
    }
}

async fn measure(client: &mut Client, plan: Option<&ReassignmentPlan>) -> Result<Copied, ClientError> {
    let mut moving: Moves = moves::current(client).await?;
    if let Some(plan) = plan {
        let planned: BTreeSet<&TopicPartition> = plan.partitions.iter().map(|(partition, _)| partition).collect();
        moving.retain(|partition, _| planned.contains(partition));
    }
    let replica = |partition: &TopicPartition, broker: &NodeId| Replica {
        broker: *broker,
        partition: partition.clone(),
    };
    let mut replicas: Vec<Replica> = plan.iter().flat_map(|plan| plan.dirs.keys()).cloned().collect();
    for (partition, moved) in &moving {
        replicas.extend(moved.replicas.iter().map(|broker| replica(partition, broker)));
    }
    let live = client.brokers("listNodes").await?;
    replicas.retain(|replica| live.iter().any(|(id, _)| *id == replica.broker));
    let places = dirs::places(client, replicas.iter()).await?;
    let mut copied = Copied::default();
    for (partition, moved) in &moving {
        let size = |broker: &NodeId| places.get(&replica(partition, broker)).map_or(0, |place| place.size);
        let largest = moved.replicas.iter().map(size).max().unwrap_or(0);
        moved
            .adding_replicas
            .iter()
            .for_each(|broker| copied.add(size(broker), largest));
        copied.moves += 1;
    }
    for place in places.values().filter(|place| place.future.is_some()) {
        copied.add(place.future_size, place.size);
        copied.moves += 1;
    }
    Ok(copied)
}
