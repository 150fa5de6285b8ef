//! Checks that the metadata quorum survives the loss of some voters.

use ottla_types::{NodeId, Uuid};
use std::collections::BTreeSet;

/// A controller that votes.
#[derive(Clone, Copy, Debug)]
pub struct Voter {
    pub id: NodeId,
    /// Zero in a static quorum.
    pub directory: Uuid,
    /// Whether it leads, or follows the leader.
    pub is_alive: bool,
}

/// Why voters must not be stopped for good.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub enum QuorumRisk {
    #[error(
        "Node {0} would stay as a dead voter, because the quorum is static. Make it dynamic first, with `ottla features \
         upgrade --feature kraft.version=1`."
    )]
    Static(NodeId),
    #[error(
        "The quorum would lose its majority: only {alive} of {voters} voters would be running. Start or add controllers, \
         or decommission fewer nodes at once."
    )]
    NoMajority { alive: usize, voters: usize },
}

/// A voter is stopped before its removal, because it might otherwise join again by itself. So the others must be a
/// majority of all present voters.
pub fn check_quorum(voters: &[Voter], leaving: &BTreeSet<NodeId>) -> Result<(), QuorumRisk> {
    let Some(first) = voters.iter().find(|voter| leaving.contains(&voter.id)) else {
        return Ok(());
    };
    let alive = voters
        .iter()
        .filter(|voter| voter.is_alive && !leaving.contains(&voter.id));
    let (alive, voters) = (alive.count(), voters.len());
    if alive <= voters / 2 {
        Err(QuorumRisk::NoMajority { alive, voters })
    } else if first.directory == Uuid::ZERO {
        Err(QuorumRisk::Static(first.id))
    } else {
        Ok(())
    }
}
