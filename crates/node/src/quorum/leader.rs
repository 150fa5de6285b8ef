//! The leader of the metadata quorum.

use ottla_config::voters::Address;
use ottla_types::{LeaderEpoch, NodeId};

/// The node that leads the metadata quorum, and its epoch.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Leader {
    pub id: NodeId,
    pub epoch: LeaderEpoch,
    /// Address of its first controller listener.
    pub address: Address,
}
