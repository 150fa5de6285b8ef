//! The decisions of `ottla balance` and `ottla decommission`, without any input or output.
//!
//! `plan` takes a snapshot of a `Cluster` and a `Goal`, and returns the moves. `next_step` chooses those that can start
//! now. The commands themselves are in `crates/tools/src/balance/`.
#![warn(clippy::unwrap_used)]

mod cluster;
mod loads;
mod plan;
mod planner;
mod quorum;
mod step;

pub use cluster::{Allowed, Broker, BrokerState, Cluster, Partition, PartitionName};
pub use plan::{Goal, Move, Obstacle, Plan, Reason, Rule, Usage};
pub use planner::plan;
pub use quorum::{QuorumRisk, Voter, check_quorum};
pub use step::{Step, next_step};

#[cfg(test)]
mod tests;
