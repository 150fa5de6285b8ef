//! Checks that a cluster needs no administrator: soon after its faults have ended, every partition accepts writes.

use crate::history::History;
use crate::topics::all_partitions;
use crate::writers::Writer;
use ottla_system::simulated::hosts;
use std::sync::Arc;
use std::time::Duration;
use tokio::task::JoinSet;
use tokio::time::timeout;

/// Includes the start of nodes, a broker session, `replica.lag.time.max.ms`, and bytes that the network still holds up.
const MAX_RECOVERY: Duration = Duration::from_secs(20);

/// Call this when the last fault has ended. A new producer writes to each partition with `acks=all`.
pub async fn check(history: &Arc<History>) {
    let own = hosts::current().expect("the host of the clients");
    let mut writes = JoinSet::new();
    for partition in all_partitions() {
        let name = format!("probe-{}", history.writers());
        let history = history.clone();
        writes.spawn(own.own(async move {
            let writer = Writer {
                name,
                partition,
                history: history.clone(),
            };
            if timeout(MAX_RECOVERY, writer.write(1)).await.is_err() {
                history.wrong(format_args!(
                    "{partition} accepts no write within {MAX_RECOVERY:?} after the last fault"
                ));
            }
        }));
    }
    writes.join_all().await;
}
