//! A snapshot of a cluster, as Kafka's admin requests describe it.

use ottla_types::{NodeId, PartitionId};
use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::sync::Arc;

/// The brokers and partitions of a cluster.
#[derive(Clone, Debug, Default)]
pub struct Cluster {
    /// Must include every broker that a partition names.
    pub brokers: BTreeMap<NodeId, Broker>,
    /// Sorted by name.
    pub partitions: Vec<Partition>,
    pub allowed: Allowed,
}

/// The costs in availability that a plan may have.
#[derive(Clone, Copy, Debug, Default)]
pub struct Allowed {
    /// A replica may leave a broker although its partition is then in fewer racks.
    pub fewer_racks: bool,
    /// A partition may get a new replica although that blocks its writes during the copy.
    pub blocked_writes: bool,
}

/// A broker as a place for replicas.
#[derive(Clone, Debug, Default)]
pub struct Broker {
    pub rack: Option<String>,
    pub state: BrokerState,
    /// The bytes that its disks may still take. With none, it does not even get empty replicas.
    pub room: i64,
    /// Whether it counts a replica that is still being copied toward `min.insync.replicas`, as Kafka does.
    pub counts_new_replicas: bool,
}

/// Only a broker that is `Serving` gets replicas.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum BrokerState {
    Serving,
    /// All its log dirs are cordoned.
    Cordoned,
    /// It does not answer, or its disks do not.
    Stalled,
    /// It is fenced, or not registered.
    #[default]
    Down,
}

/// A topic and the index of a partition in it.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct PartitionName {
    pub topic: Arc<str>,
    pub index: PartitionId,
}

/// A partition with its replicas.
#[derive(Clone, Debug, Default)]
pub struct Partition {
    pub name: PartitionName,
    /// The preferred leader comes first. During a move, these are the replicas after it.
    pub replicas: Vec<NodeId>,
    /// The replicas that a running move adds, each with the bytes that it has so far.
    pub adding: Vec<(NodeId, i64)>,
    pub removing: Vec<NodeId>,
    /// The ISR, without replicas that are known to be damaged.
    pub isr: Vec<NodeId>,
    pub leader: NodeId,
    /// The `min.insync.replicas` of its topic.
    pub min_isr: usize,
    /// The local size of the largest replica.
    pub bytes: i64,
}

impl Cluster {
    /// The index of a partition in `partitions`.
    pub fn position(&self, name: &PartitionName) -> Option<usize> {
        self.partitions
            .binary_search_by(|partition| partition.name.cmp(name))
            .ok()
    }

    pub fn partition(&self, name: &PartitionName) -> Option<&Partition> {
        Some(&self.partitions[self.position(name)?])
    }

    pub fn moving(&self) -> impl Iterator<Item = &Partition> {
        self.partitions.iter().filter(|partition| partition.is_moving())
    }

    pub fn is_moving(&self) -> bool {
        self.moving().next().is_some()
    }

    /// Whether a new replica would block writes that work now. Any of the replicas may come to lead during the copy.
    pub fn copy_blocks_writes(&self, partition: &Partition) -> bool {
        let Partition { replicas, isr, .. } = partition;
        (replicas.len()..partition.min_isr).contains(&isr.len())
            && replicas.iter().any(|id| self.brokers[id].counts_new_replicas)
    }

    /// The room that each broker has left once the running moves have copied everything.
    pub(crate) fn rooms(&self) -> BTreeMap<NodeId, i64> {
        let mut rooms = BTreeMap::from_iter(self.brokers.iter().map(|(id, broker)| (*id, broker.room)));
        for (id, bytes) in self.moving().flat_map(Partition::bytes_to_copy) {
            *rooms.entry(id).or_default() -= bytes;
        }
        rooms
    }

    /// The brokers that are down or stalled.
    pub(crate) fn away(&self) -> BTreeSet<NodeId> {
        let away = self.brokers.iter().filter(|(_, broker)| broker.state.is_away());
        away.map(|(id, _)| *id).collect()
    }
}

impl BrokerState {
    pub fn is_away(self) -> bool {
        matches!(self, BrokerState::Stalled | BrokerState::Down)
    }
}

impl Partition {
    pub fn is_moving(&self) -> bool {
        !self.adding.is_empty() || !self.removing.is_empty()
    }

    /// The replicas from before a running move.
    pub fn sources(&self) -> impl Iterator<Item = NodeId> {
        let all = self.replicas.iter().chain(&self.removing).copied();
        all.filter(|id| self.adding.iter().all(|(added, _)| added != id))
    }

    /// The bytes that each new replica of a running move still lacks.
    pub fn bytes_to_copy(&self) -> impl Iterator<Item = (NodeId, i64)> {
        self.adding.iter().map(|(id, copied)| (*id, self.bytes - copied))
    }

    /// Whether a new replica could copy all committed records.
    pub fn has_complete_leader(&self) -> bool {
        self.isr.contains(&self.leader)
    }

    /// Whether an old replica is in sync. Otherwise, cancelling the running move could be an unclean election.
    pub fn may_cancel(&self) -> bool {
        self.sources().any(|id| self.isr.contains(&id))
    }

    /// Whether the preferred replica could lead, but does not.
    pub fn needs_election(&self) -> bool {
        let can_take_over = |preferred: &NodeId| *preferred != self.leader && self.isr.contains(preferred);
        !self.is_moving() && self.replicas.first().is_some_and(can_take_over)
    }
}

impl fmt::Display for PartitionName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}-{}", self.topic, self.index)
    }
}
