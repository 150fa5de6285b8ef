//! Computes the PartitionChange record for one partition from its new replicas, ISR and directories. This includes the
//! leader election.
//!
//! A caller gets a `PartitionChange` from `Controller::change`, sets the fields that it wants to change, and calls
//! `build`. The counterpart in Kafka is `PartitionChangeBuilder`.

use crate::controller::Controller;
use crate::metadata::{LeaderRecovery, MetadataRecord, NO_LEADER, Partition, Topic, UNCHANGED_LEADER};
use ottla_messages::partition_change_record::PartitionChangeRecord;
use ottla_types::{NodeId, Uuid};
use std::collections::BTreeSet;

/// How to choose a leader.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Election {
    /// Elects the first replica if it can lead, even if another leader is alive.
    Preferred,
    /// Keeps the current leader if it can still lead.
    Online,
    /// Like `Online`, but elects a replica outside the ISR if no other can lead.
    Unclean,
    /// Like `Unclean`, but only for this replica (`log_offers.rs`).
    BestLog(NodeId),
}

/// The broker that joins, leaves or crashes with this change. The metadata image still shows its old state.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct BrokerTransition {
    /// Is being fenced, shut down or unregistered, or its replica is in a failed log dir. It cannot be elected.
    pub leaves: Option<NodeId>,
    /// Is being unfenced, so it can be elected.
    pub joins: Option<NodeId>,
    /// Has restarted after an unclean stop. Like `leaves`, but it also stops being an eligible leader replica.
    pub crashed: Option<NodeId>,
}

/// A change that is being built. Its fields hold the new state of the partition.
pub(super) struct PartitionChange<'a> {
    controller: &'a Controller,
    /// The state before the change.
    partition: &'a Partition,
    topic_id: Uuid,
    /// The topic's `min.insync.replicas`. Eligible leader replicas exist only while the ISR is smaller.
    min_isr: usize,
    /// Whether eligible leader replicas are enabled.
    elr: bool,
    /// The broker whose state changes together with this partition, if there is one.
    pub transition: BrokerTransition,
    /// `Election::Online` unless the caller sets another kind.
    pub election: Election,
    pub isr: Vec<NodeId>,
    pub replicas: Vec<NodeId>,
    pub removing: Vec<NodeId>,
    pub adding: Vec<NodeId>,
    pub recovery: LeaderRecovery,
    /// The log dir of each replica, by broker.
    directories: Vec<(NodeId, Uuid)>,
    /// The eligible leader replicas. `build` derives them from the old and the new ISR.
    eligible: Vec<NodeId>,
}

impl Controller {
    /// Begins a change of this partition. All fields start with their current values.
    pub(super) fn change<'a>(&'a self, topic: &Topic, partition: &'a Partition) -> PartitionChange<'a> {
        let replicas = partition.replicas.iter().copied();
        PartitionChange {
            controller: self,
            partition,
            topic_id: topic.id,
            min_isr: self.min_isr(topic, partition),
            elr: self.image().elr_enabled(),
            transition: BrokerTransition::default(),
            election: Election::Online,
            isr: partition.isr.clone(),
            replicas: partition.replicas.clone(),
            removing: partition.removing.clone(),
            adding: partition.adding.clone(),
            recovery: partition.leader_recovery,
            directories: replicas.zip(partition.directories.iter().copied()).collect(),
            eligible: partition.eligible_leaders.clone(),
        }
    }

    /// `min.insync.replicas`, but at most the number of replicas from before a reassignment. Kafka counts all replicas
    /// of partition 0, and so may keep no eligible replicas for a partition that has more.
    pub(super) fn min_isr(&self, topic: &Topic, partition: &Partition) -> usize {
        let own = self.image().topic_value(&topic.name, "min.insync.replicas");
        let own = own.and_then(|value| value.parse::<i32>().ok());
        let configured = own.unwrap_or(self.configuration.topic_defaults.min_insync_replicas);
        let replicas = partition.original_replica_count().max(1);
        replicas.min(usize::try_from(configured).unwrap_or(0))
    }
}

/// Result of a leader election.
struct Elected {
    leader: NodeId,
    /// Whether the leader may lack committed records.
    unclean: bool,
}

impl PartitionChange<'_> {
    /// Sets the log dir of the replica on this broker.
    pub fn place(&mut self, broker: NodeId, directory: Uuid) {
        self.directories.retain(|(replica, _)| *replica != broker);
        self.directories.push((broker, directory));
    }

    /// Completes a reassignment if possible, elects a leader, and returns a record with the fields that differ. Returns
    /// `None` if nothing changes.
    pub fn build(mut self) -> Option<MetadataRecord> {
        let mut record = PartitionChangeRecord {
            topic_id: self.topic_id,
            partition_id: self.partition.index,
            ..Default::default()
        };
        // The order matters: the election depends on the ISR and the eligible replicas, and the later steps on its
        // result.
        self.complete_reassignment();
        self.find_eligible();
        self.elect(&mut record);
        // A replica that is removed learns from the new leader epoch that it is no longer a follower.
        let loses_replica = self
            .partition
            .replicas
            .iter()
            .any(|replica| !self.replicas.contains(replica));
        if record.leader == UNCHANGED_LEADER && loses_replica {
            record.leader = self.partition.leader;
        }
        self.write_eligible(&mut record);
        // Without eligible leader replicas, the last member stays in the ISR. Nothing else would tell which replica has
        // all committed records.
        if record.isr.is_none() && (!self.isr.is_empty() || self.elr) && self.isr != self.partition.isr {
            record.isr = Some(self.isr.clone());
        }
        self.raise_epoch_on_shrink(&mut record);
        self.write_last_known(&mut record);
        self.write_assignment(&mut record);
        if self.recovery != self.partition.leader_recovery {
            record.leader_recovery_state = self.recovery.code();
        }
        let nothing = PartitionChangeRecord {
            topic_id: self.topic_id,
            partition_id: self.partition.index,
            ..Default::default()
        };
        (record != nothing).then(|| record.into())
    }

    /// If all added replicas are in sync, removes the replicas that are to leave.
    fn complete_reassignment(&mut self) {
        if self.removing.is_empty() && self.adding.is_empty() {
            return;
        }
        let stays = |replica: &&NodeId| !self.removing.contains(replica);
        let isr: Vec<NodeId> = self.isr.iter().filter(stays).copied().collect();
        let replicas: Vec<NodeId> = self.replicas.iter().filter(stays).copied().collect();
        if !self.removing.is_empty() && (isr.is_empty() || replicas.is_empty()) {
            return;
        }
        let in_sync = |wanted: &[NodeId]| wanted.iter().all(|replica| isr.contains(replica));
        // After a reassignment was changed, a replica can be marked as both added and removed.
        let added: Vec<NodeId> = self.adding.iter().filter(stays).copied().collect();
        // A reassignment that removes more replicas than it adds also waits until all remaining ones are in sync.
        if !in_sync(&added) || (added.len() < self.removing.len() && !in_sync(&replicas)) {
            return;
        }
        self.isr = isr;
        self.replicas = replicas;
        self.removing.clear();
        self.adding.clear();
    }

    /// If the ISR is smaller than min.insync.replicas, a replica that leaves it still has all acknowledged records
    /// unless it crashed. So it remains an eligible leader (KIP-966). A broker that is no longer a replica deletes
    /// its log, so it must not stay eligible, although Kafka keeps it.
    fn find_eligible(&mut self) {
        if !self.elr {
            return;
        }
        if self.isr.len() >= self.min_isr {
            self.eligible.clear();
            return;
        }
        let candidates: BTreeSet<NodeId> = self.eligible.iter().chain(&self.partition.isr).copied().collect();
        let keeps = |replica: &NodeId| {
            let remains = self.partition.replicas.contains(replica) && self.replicas.contains(replica);
            remains && !self.isr.contains(replica) && self.transition.crashed != Some(*replica)
        };
        self.eligible = candidates.into_iter().filter(keeps).collect();
    }

    /// Whether the replica is available after this change: its broker is active and its log dir is online. This says
    /// nothing about the records that it has.
    fn acceptable(&self, broker: NodeId) -> bool {
        let BrokerTransition { leaves, joins, crashed } = self.transition;
        if leaves == Some(broker) || crashed == Some(broker) {
            return false;
        }
        let active = joins == Some(broker) || self.controller.is_active(broker);
        let online = || {
            // This change may move the replica to another directory, so the image is not enough. A replica without an
            // assigned directory is not online yet.
            let place = self.directories.iter().find(|(replica, _)| *replica == broker);
            let known = self.controller.image().broker(broker);
            place.is_some_and(|(_, place)| known.is_some_and(|known| known.has_online(*place)))
        };
        active && online()
    }

    /// Whether electing this replica is clean. Eligible leader replicas count only if the ISR is empty.
    fn may_lead(&self, broker: NodeId) -> bool {
        let in_sync = self.isr.contains(&broker);
        (in_sync || (self.isr.is_empty() && self.eligible.contains(&broker))) && self.acceptable(broker)
    }

    /// Chooses the leader. The candidates, in this order: the preferred replica (only in a preferred election), the
    /// current leader, any other clean candidate, the last known leader, and any available replica (only in an unclean
    /// election).
    fn choose(&self) -> Elected {
        let clean = |leader| Elected { leader, unclean: false };
        let unclean = |leader| Elected { leader, unclean: true };
        let preferred = self.replicas.first().filter(|_| self.election == Election::Preferred);
        if let Some(preferred) = preferred.filter(|preferred| self.may_lead(**preferred)) {
            return clean(*preferred);
        }
        if self.may_lead(self.partition.leader) {
            return clean(self.partition.leader);
        }
        if let Some(leader) = self.replicas.iter().find(|replica| self.may_lead(**replica)) {
            return clean(*leader);
        }
        if let Some(leader) = self.last_known_leader() {
            return unclean(leader);
        }
        // A replica that has lost records is the last resort. Kafka never elects a replica that is reported as lost.
        let acceptable = || self.replicas.iter().find(|replica| self.acceptable(**replica));
        let is_left = |replica: &&NodeId| self.partition.is_lost(**replica) && self.controller.is_active(**replica);
        if self.election == Election::Unclean
            && let Some(leader) = acceptable().or_else(|| self.replicas.iter().find(is_left))
        {
            return unclean(*leader);
        }
        match self.election {
            Election::BestLog(best) if self.acceptable(best) || is_left(&&best) => unclean(best),
            _ => clean(NO_LEADER),
        }
    }

    /// If no replica is in sync or eligible, the last known leader is the best candidate. Eligible replicas that have
    /// lost their records do not count. Kafka does count them, and such a partition then waits for an unclean
    /// election.
    fn last_known_leader(&self) -> Option<NodeId> {
        let are_lost = || self.eligible.iter().all(|replica| self.partition.is_lost(*replica));
        let nobody = self.elr && self.isr.is_empty() && are_lost();
        match self.partition.last_known_leaders[..] {
            [last] if nobody && self.acceptable(last) => Some(last),
            _ => None,
        }
    }

    /// Writes the new leader into the record, if there is one. A leader from outside the ISR becomes the only member of
    /// the ISR.
    fn elect(&mut self, record: &mut PartitionChangeRecord) {
        let Elected { leader, unclean } = self.choose();
        if leader == self.partition.leader {
            return;
        }
        if self.eligible.contains(&leader) {
            self.isr = vec![leader];
            // If `min.insync.replicas` was lowered meanwhile, this leader commits records that the others do not get.
            let commits_alone = self.min_isr <= 1;
            self.eligible.retain(|replica| *replica != leader && !commits_alone);
        }
        record.leader = leader;
        if unclean {
            record.isr = Some(vec![leader]);
            if self.partition.leader_recovery != LeaderRecovery::Recovering {
                record.leader_recovery_state = LeaderRecovery::Recovering.code();
            }
        }
    }

    /// Writes the eligible leader replicas into the record if they have changed. An unclean election clears them,
    /// because the new leader's log now defines the partition.
    fn write_eligible(&mut self, record: &mut PartitionChangeRecord) {
        // At this point, only an unclean election has set the ISR of the record.
        let unclean = record.isr.is_some();
        if unclean || !self.elr {
            self.eligible.clear();
        }
        if self.eligible != self.partition.eligible_leaders {
            record.eligible_leader_replicas = Some(self.eligible.clone());
        }
    }

    /// At old metadata versions, a smaller ISR needs a new leader epoch. Naming the current leader in the record raises
    /// it.
    fn raise_epoch_on_shrink(&self, record: &mut PartitionChangeRecord) {
        if !self.controller.level().isr_shrink_raises_epoch() || record.leader != UNCHANGED_LEADER {
            return;
        }
        let shrinks = |isr: &Vec<NodeId>| self.partition.isr.iter().any(|replica| !isr.contains(replica));
        if record.isr.as_ref().is_some_and(shrinks) {
            record.leader = self.partition.leader;
        }
    }

    /// Remembers the leader when the partition loses it, and forgets it when a leader is elected.
    fn write_last_known(&self, record: &mut PartitionChangeRecord) {
        if !self.elr {
            return;
        }
        let known = !self.partition.last_known_leaders.is_empty();
        if record.leader == NO_LEADER && !known {
            record.last_known_elr = Some(vec![self.partition.leader]);
        } else if !known && !self.partition.has_leader() && record.isr.as_ref().is_some_and(Vec::is_empty) {
            // The partition has lost its leader while the feature was off, so only its ISR has told who may lead.
            record.last_known_elr = self.partition.isr.first().map(|last| vec![*last]);
        } else if record.leader >= 0 && known {
            record.last_known_elr = Some(Vec::new());
        }
    }

    /// Writes the replicas, their log dirs and the state of the reassignment into the record, as far as they have
    /// changed.
    fn write_assignment(&self, record: &mut PartitionChangeRecord) {
        let partition = self.partition;
        if !self.replicas.is_empty() {
            let known = |replica: &NodeId| self.directories.iter().find(|(broker, _)| broker == replica);
            let place = |replica: &NodeId| {
                known(replica).map_or_else(|| self.controller.default_directory(*replica), |(_, place)| *place)
            };
            if self.controller.level().directory_assignment() {
                let directories: Vec<Uuid> = self.replicas.iter().map(place).collect();
                record.directories = (directories != partition.directories).then_some(directories);
            }
            record.replicas = (self.replicas != partition.replicas).then(|| self.replicas.clone());
        }
        record.removing_replicas = (self.removing != partition.removing).then(|| self.removing.clone());
        record.adding_replicas = (self.adding != partition.adding).then(|| self.adding.clone());
    }
}
