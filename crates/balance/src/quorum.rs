//! Checks that the metadata quorum survives the loss of some voters.

use ottla_types::{NodeId, Uuid};
use std::collections::BTreeSet;

/// A controller that votes.
#[derive(Clone, Copy, Debug)]
pub struct Voter {
    pub id: NodeId,
    pub directory: Uuid,
    /// Whether it leads, or follows the leader.
    pub is_alive: bool,
}

impl Voter {
    /// Whether it comes from `controller.quorum.voters`, so that no request can remove it.
    pub fn is_static(&self) -> bool {
        self.directory == Uuid::ZERO
    }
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
        "The quorum would lose its majority: only {alive} of {voters} voters would be running and not cordoned. Start or \
         add controllers, or decommission fewer nodes at once."
    )]
    NoMajority { alive: usize, voters: usize },
    #[error(
        "The quorum would shrink from {before} to {after} voters, of which {} may fail instead of {}.",
        tolerated_failures(*after),
        tolerated_failures(*before)
    )]
    Weaker { before: usize, after: usize },
}

/// A voter is stopped before its removal, because it might otherwise join again by itself. So the others must be a
/// majority of all present voters.
///
/// For the strength of the quorum, a dead voter counts like the others. It may only be stopped, and needs a successor
/// just as much.
pub fn check_quorum(voters: &[Voter], leaving: &BTreeSet<NodeId>) -> Result<(), QuorumRisk> {
    let (gone, staying): (Vec<&Voter>, Vec<&Voter>) = voters.iter().partition(|voter| leaving.contains(&voter.id));
    let (alive, voters) = (staying.iter().filter(|voter| voter.is_alive).count(), voters.len());
    if !gone.is_empty() && alive <= voters / 2 {
        return Err(QuorumRisk::NoMajority { alive, voters });
    }
    // If it is dead already, moving its replicas makes nothing worse.
    if let Some(fixed) = gone.iter().find(|voter| voter.is_static() && voter.is_alive) {
        return Err(QuorumRisk::Static(fixed.id));
    }
    let after = voters - gone.iter().filter(|voter| !voter.is_static()).count();
    if tolerated_failures(after) < tolerated_failures(voters) {
        return Err(QuorumRisk::Weaker { before: voters, after });
    }
    Ok(())
}

fn tolerated_failures(voters: usize) -> usize {
    voters.saturating_sub(1) / 2
}
