//! `kafka-reassign-partitions --cancel`: stops reassignments that are under way.

use crate::options::Options;
use crate::reassign_partitions::execute::timeout;
use crate::reassign_partitions::plan::{Dirs, ReassignmentPlan};
use crate::reassign_partitions::{ReassignmentError, dirs, joined, moves, plural, throttles};
use crate::{print_line, print_without_newline};
use ottla_client::client::Client;
use std::collections::BTreeMap;

/// Cancels the moves between brokers and between log dirs that the plan in `text` lists. Then removes the throttles,
/// unless `--preserve-throttles` is given.
pub async fn run(client: &mut Client, options: &Options, text: &str) -> Result<(), ReassignmentError> {
    let timeout = timeout(options)?;
    let plan = ReassignmentPlan::read(text)?;
    let moving = moves::current(client).await?;
    let mut ended = BTreeMap::new();
    for (partition, _) in &plan.partitions {
        let changes = moving.get(partition);
        if changes.is_some_and(|moving| !moving.adding_replicas.is_empty() || !moving.removing_replicas.is_empty()) {
            ended.insert(partition.clone(), None);
        }
    }
    if ended.is_empty() {
        print_line("None of the specified partition reassignments are active.");
    } else {
        let refused = moves::alter(client, &ended, true).await?;
        if !refused.is_empty() {
            let count = plural(refused.len());
            let lines = moves::lines(&refused);
            return Err(ReassignmentError::Told(format!(
                "Error cancelling partition reassignment{count} for:{lines}"
            )));
        }
        let count = plural(ended.len());
        print_line(format_args!(
            "Successfully cancelled partition reassignment{count} for: {}",
            joined(ended.keys())
        ));
    }
    // To stop a move between log dirs, the replica is told to move to the dir where it already is.
    let places = dirs::places(client, plan.dirs.keys()).await?;
    let back = places
        .into_iter()
        .filter_map(|(replica, place)| Some((replica, place.current.filter(|_| place.future.is_some())?)));
    let back: Dirs = back.collect();
    if back.is_empty() {
        // Kafka's tool does not end this line.
        print_without_newline("None of the specified partition moves are active.");
    } else {
        dirs::move_replicas(client, back, timeout).await?;
    }
    if !options.has("preserve-throttles") {
        throttles::clear(client, &plan.partitions).await?;
    }
    Ok(())
}
