//! The state of one partition in the metadata log.

use crate::metadata::{MetadataVersion, directory};
use ottla_messages::partition_change_record::PartitionChangeRecord;
use ottla_messages::partition_record::PartitionRecord;
use ottla_types::{LeaderEpoch, NodeId, PartitionId, Uuid};

/// The leader id of a partition that has no leader.
pub const NO_LEADER: NodeId = -1;
/// Leader in a change record that keeps both the leader and the leader epoch.
pub const UNCHANGED_LEADER: NodeId = -2;

/// Whether the partition still has to recover from an unclean leader election. The new leader reports when its log is
/// in order.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum LeaderRecovery {
    #[default]
    Recovered,
    Recovering,
}

impl LeaderRecovery {
    pub fn code(self) -> i8 {
        match self {
            LeaderRecovery::Recovered => 0,
            LeaderRecovery::Recovering => 1,
        }
    }

    pub fn from_code(code: i8) -> Option<LeaderRecovery> {
        match code {
            0 => Some(LeaderRecovery::Recovered),
            1 => Some(LeaderRecovery::Recovering),
            _ => None,
        }
    }
}

/// State of a partition. The controller decides it, and brokers learn from it which replicas they lead or follow.
#[derive(Clone, Debug, PartialEq)]
pub struct Partition {
    pub index: PartitionId,
    /// The leading broker, or `NO_LEADER`.
    pub leader: NodeId,
    /// Increases whenever a change record names a leader. Brokers use it to refuse requests that are meant for another
    /// leader.
    pub leader_epoch: LeaderEpoch,
    /// Increases with every change of this state. The controller refuses an AlterPartition request that is based on an
    /// older one.
    pub partition_epoch: i32,
    pub leader_recovery: LeaderRecovery,
    /// The assigned brokers, with the preferred leader first. During a reassignment it has both the old and the new
    /// ones.
    pub replicas: Vec<NodeId>,
    /// Log dir of each replica, in the order of `replicas`.
    pub directories: Vec<Uuid>,
    /// The in-sync replicas. It can be empty only if eligible leader replicas are enabled.
    pub isr: Vec<NodeId>,
    /// Replicas that will be dropped when the current reassignment completes.
    pub removing: Vec<NodeId>,
    /// Replicas that the current reassignment has added. It completes only when they are in sync.
    pub adding: Vec<NodeId>,
    /// Eligible leader replicas (KIP-966): they are outside the ISR, but known to have all committed records.
    pub eligible_leaders: Vec<NodeId>,
    /// The record's field LastKnownElr. While the partition has no leader, the controller keeps the last leader here.
    pub last_known_leaders: Vec<NodeId>,
}

impl Partition {
    /// Creates a new partition. Its leader is the first broker of the ISR.
    pub fn new(index: PartitionId, replicas: Vec<NodeId>, directories: Vec<Uuid>, isr: Vec<NodeId>) -> Partition {
        Partition {
            index,
            leader: isr.first().copied().unwrap_or(NO_LEADER),
            leader_epoch: 0,
            partition_epoch: 0,
            leader_recovery: LeaderRecovery::Recovered,
            replicas,
            directories,
            isr,
            removing: Vec::new(),
            adding: Vec::new(),
            eligible_leaders: Vec::new(),
            last_known_leaders: Vec::new(),
        }
    }

    /// Whether the controller may elect this replica, because it has all committed records.
    pub fn may_be_elected(&self, replica: NodeId) -> bool {
        self.isr.contains(&replica) || (self.eligible_leaders.contains(&replica) && !self.is_lost(replica))
    }

    /// Other replicas that may also have all committed records.
    pub fn rivals(&self, replica: NodeId) -> impl Iterator<Item = NodeId> {
        let candidates = self.isr.iter().chain(&self.eligible_leaders);
        // A reassignment may have removed a former leader, and its log with it.
        let former_leaders = self.last_known_leaders.iter().filter(|id| self.replicas.contains(id));
        let candidates = candidates.chain(former_leaders);
        candidates.copied().filter(move |other| *other != replica)
    }

    /// Whether the replica's broker has reported its records as lost.
    pub fn is_lost(&self, replica: NodeId) -> bool {
        self.directory_of(replica) == Some(directory::LOST)
    }

    pub(crate) fn from_record(record: &PartitionRecord) -> Partition {
        Partition {
            index: record.partition_id,
            leader: record.leader,
            leader_epoch: record.leader_epoch,
            partition_epoch: record.partition_epoch,
            leader_recovery: LeaderRecovery::from_code(record.leader_recovery_state).unwrap_or_default(),
            directories: fill(&record.directories, record.replicas.len()),
            replicas: record.replicas.clone(),
            isr: record.isr.clone(),
            removing: record.removing_replicas.clone(),
            adding: record.adding_replicas.clone(),
            eligible_leaders: record.eligible_leader_replicas.clone().unwrap_or_default(),
            last_known_leaders: record.last_known_elr.clone().unwrap_or_default(),
        }
    }

    /// The record that creates the partition in this state. It leaves out the directories if `level` does not have them
    /// yet, and the eligible leader replicas unless `elr` says that they are enabled.
    pub(crate) fn to_record(&self, topic_id: Uuid, level: MetadataVersion, elr: bool) -> PartitionRecord {
        let tagged = |list: &Vec<NodeId>| (elr && !list.is_empty()).then(|| list.clone());
        let directories = level.directory_assignment().then(|| self.directories.clone());
        PartitionRecord {
            partition_id: self.index,
            topic_id,
            replicas: self.replicas.clone(),
            isr: self.isr.clone(),
            removing_replicas: self.removing.clone(),
            adding_replicas: self.adding.clone(),
            leader: self.leader,
            leader_recovery_state: self.leader_recovery.code(),
            leader_epoch: self.leader_epoch,
            partition_epoch: self.partition_epoch,
            directories: directories.unwrap_or_default(),
            eligible_leader_replicas: tagged(&self.eligible_leaders),
            last_known_elr: tagged(&self.last_known_leaders),
        }
    }

    /// Applies a change record. A record that names a leader, even the current one, raises the leader epoch. Every
    /// record raises the partition epoch.
    pub fn apply(&mut self, change: &PartitionChangeRecord) {
        set(&mut self.replicas, &change.replicas);
        set(&mut self.directories, &change.directories);
        if self.directories.len() != self.replicas.len() {
            self.directories = fill(&[], self.replicas.len());
        }
        set(&mut self.isr, &change.isr);
        set(&mut self.removing, &change.removing_replicas);
        set(&mut self.adding, &change.adding_replicas);
        set(&mut self.eligible_leaders, &change.eligible_leader_replicas);
        set(&mut self.last_known_leaders, &change.last_known_elr);
        if change.leader != UNCHANGED_LEADER {
            self.leader = change.leader;
            self.leader_epoch = self.leader_epoch.wrapping_add(1);
        }
        if let Some(state) = LeaderRecovery::from_code(change.leader_recovery_state) {
            self.leader_recovery = state;
        }
        self.partition_epoch = self.partition_epoch.wrapping_add(1);
    }

    pub fn has_leader(&self) -> bool {
        self.leader != NO_LEADER
    }

    /// The first replica. Leader balancing moves the leadership back to it.
    pub fn preferred_leader(&self) -> NodeId {
        self.replicas.first().copied().unwrap_or(NO_LEADER)
    }

    pub fn is_reassigning(&self) -> bool {
        !self.removing.is_empty() || !self.adding.is_empty()
    }

    /// Number of replicas, without those that a reassignment is adding.
    pub fn original_replica_count(&self) -> usize {
        self.replicas.iter().filter(|id| !self.adding.contains(id)).count()
    }

    /// The most in-sync replicas that the leader requires, however high `min.insync.replicas` is.
    ///
    /// Unlike in Kafka, replicas that are being added do not count, so that a move does not block writes. But Kafka's
    /// controller does count them, and may keep a replica eligible for that reason. No commit must pass such a replica.
    pub fn max_required_in_sync(&self) -> usize {
        if self.eligible_leaders.iter().any(|id| self.replicas.contains(id)) {
            self.replicas.len()
        } else {
            self.original_replica_count().max(1)
        }
    }

    /// Log dir of the replica on `broker`, if that broker has one.
    pub fn directory_of(&self, broker: NodeId) -> Option<Uuid> {
        let at = self.replicas.iter().position(|replica| *replica == broker)?;
        self.directories.get(at).copied()
    }
}

/// In a change record, a list that is null means "unchanged".
fn set<T: Clone>(field: &mut Vec<T>, change: &Option<Vec<T>>) {
    if let Some(value) = change {
        field.clone_from(value);
    }
}

/// Returns one directory per replica. Records from before KIP-858 have none; their replicas get `MIGRATING`.
fn fill(directories: &[Uuid], replicas: usize) -> Vec<Uuid> {
    if directories.len() == replicas {
        directories.to_vec()
    } else {
        vec![directory::MIGRATING; replicas]
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_leader_epoch_increases_even_if_the_same_leader_is_elected_again() {
        for (case, leader, epoch) in [("unnamed", UNCHANGED_LEADER, 0), ("same", 1, 1), ("none", NO_LEADER, 1)] {
            let mut partition = Partition::new(0, vec![1, 2], vec![Uuid::ONE, Uuid::ONE], vec![1, 2]);
            partition.apply(&PartitionChangeRecord {
                leader,
                ..Default::default()
            });
            assert_eq!(
                (partition.leader_epoch, partition.partition_epoch),
                (epoch, 1),
                "{case}"
            );
        }
    }

    #[test]
    fn partition_records_without_directories_get_the_migrating_directory_id() {
        let record = PartitionRecord {
            replicas: vec![1, 2],
            ..Default::default()
        };
        assert_eq!(
            Partition::from_record(&record).directories,
            vec![directory::MIGRATING; 2]
        );
    }
}
