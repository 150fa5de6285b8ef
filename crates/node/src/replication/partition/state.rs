//! What lies under the lock of a partition: its log, its role, and a leader's view of its followers.
//!
//! It takes no lock of the partition and wakes no request. `in_sync.rs` adds how it commits records.

use crate::replication::brokers::Brokers;
use crate::replication::leader::Leader;
use crate::replication::machine::Role;
use ottla_decisions::metadata;
use ottla_decisions::metadata::directory;
use ottla_disk::log::Log;
use ottla_system::locks::Mutex;
use ottla_types::rules::{Rule, is_switched_on};
use ottla_types::{LeaderEpoch, PartitionKey, Uuid};
use std::sync::Arc;
use std::sync::atomic::AtomicBool;

/// The log of a partition and its role there, under one lock. Appends wait while either changes.
pub(crate) struct PartitionState {
    pub(in crate::replication) brokers: Arc<Brokers>,
    pub log: Arc<Log>,
    /// As the machine has decided it. Requests read it here, because it cannot change while they hold the lock.
    pub role: Role,
    /// While this broker leads: the leader epoch since which it has done so without interruption.
    pub(in crate::replication) leads_since: LeaderEpoch,
    /// The size of the ISR in the metadata; `None` before the first metadata.
    isr_size: Option<usize>,
    /// The log dir of this replica according to the controller; `None` if the partition has no other replica.
    pub directory: Option<Uuid>,
    /// Set only if this broker is elected and the partition has other replicas.
    pub(in crate::replication) leader: Option<Mutex<Leader>>,
    /// Whether this partition is in `Brokers::to_check`.
    pub(in crate::replication) awaits_check: AtomicBool,
}

impl PartitionState {
    pub(super) fn new(log: Arc<Log>, role: Role, brokers: Arc<Brokers>) -> PartitionState {
        PartitionState {
            brokers,
            log,
            role,
            leads_since: -1,
            isr_size: None,
            directory: None,
            leader: None,
            awaits_check: AtomicBool::new(false),
        }
    }

    /// Call this after the role has changed from `before` to what the metadata demands.
    pub(super) fn follow_metadata(&mut self, known: &metadata::Partition, before: Role) {
        let (own, now) = (self.brokers.own, self.brokers.now());
        let (is_elected, is_new) = (known.leader == own, self.role != before);
        if !before.leads {
            self.leads_since = self.role.leader_epoch;
        }
        self.log.set_follower(!is_elected);
        let size = known.isr.len();
        if let Some(before) = self.isr_size.replace(size).filter(|_| is_elected) {
            self.brokers.replication.isr_shrinks.add((size < before).into());
            self.brokers.replication.isr_expands.add((size > before).into());
        }
        // Only other replicas could remove their records because of a wrong log dir.
        self.directory = known.directory_of(own).filter(|_| known.replicas.len() > 1);
        self.log.set_replicated(self.directory.is_some());
        self.leader = match self.leader.take() {
            _ if !is_elected || known.replicas.len() == 1 => None,
            Some(leader) if !is_new => {
                leader.lock().update(known, now);
                Some(leader)
            }
            _ => {
                // An only replica acknowledges records once they are flushed. Those that still wait for that are
                // committed now, so that no follower joins the ISR and takes over without them.
                if !is_new && self.role.leads && is_switched_on(Rule::CommitUnflushed) {
                    self.log.advance_high_watermark(self.log.end_offset());
                }
                let begins = if is_new {
                    self.log.end_offset()
                } else {
                    self.log.high_watermark()
                };
                Some(Mutex::new(Leader::begin(own, known, begins, now)))
            }
        };
        if let Some(leader) = &self.leader {
            let leader = leader.lock();
            self.advance(&leader);
            for id in leader.follower_ids().filter(|id| leader.is_first_of(*id)) {
                self.brokers.awaited_followers.add(id, self.key(), now);
            }
        } else if is_new && self.role.leads {
            self.commit(self.log.end_offset());
        }
    }

    pub(in crate::replication) fn key(&self) -> PartitionKey {
        (self.log.topic_id(), self.log.partition())
    }

    /// Whether the controller has another log dir on record for this replica.
    pub fn is_expected_elsewhere(&self, directory: Uuid) -> bool {
        self.directory
            .is_some_and(|expected| directory::is_real(expected) && expected != directory)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use ottla_disk::log::{LogLocation, LogSettings};
    use ottla_records::compress::Compression;
    use ottla_records::{BatchBuilder, BatchSpec};
    use ottla_system::Scratch;
    use ottla_types::clock::ManualClock;
    use ottla_types::{ErrorCode, NodeId};

    /// The state on broker 1, with one uncommitted record and `min.insync.replicas=2`.
    fn state(folder: &Scratch) -> PartitionState {
        let place = LogLocation::alone(folder.path().join("t-0"), "t", 0, Uuid::ONE);
        let settings = LogSettings {
            min_insync_replicas: 2,
            ..LogSettings::default()
        };
        let log = Log::create(place, settings.into(), 0).unwrap();
        let mut batch = BatchBuilder::new(BatchSpec::default());
        batch.push(0, None, None, &[]);
        log.append_as_follower(&batch.finish(Compression::NONE), 0, 0).unwrap();
        let role = Role {
            leads: false,
            leader_epoch: -1,
        };
        PartitionState::new(log.into(), role, Brokers::new(1, Arc::new(ManualClock::at(0))).into())
    }

    /// The first member of the ISR leads.
    fn elect(state: &mut PartitionState, leader_epoch: LeaderEpoch, replicas: &[NodeId], isr: &[NodeId]) {
        let known = metadata::Partition::new(0, replicas.to_vec(), vec![Uuid::ONE; replicas.len()], isr.to_vec());
        let before = std::mem::replace(
            &mut state.role,
            Role {
                leads: isr[0] == 1,
                leader_epoch,
            },
        );
        state.follow_metadata(&metadata::Partition { leader_epoch, ..known }, before);
    }

    #[test]
    fn an_only_replica_commits_its_records_at_once_and_a_leader_waits_for_its_isr() {
        for (replicas, high_watermark) in [(&[1][..], 1), (&[1, 2], 0)] {
            let folder = Scratch::make().unwrap();
            let mut state = state(&folder);
            elect(&mut state, 1, replicas, replicas);
            let is_alone = replicas.len() == 1;
            assert_eq!(state.log.high_watermark(), high_watermark);
            assert_eq!([state.knows_latest(), state.uncommitted_end().is_none()], [is_alone; 2]);
            assert_eq!(state.brokers.take_to_check().is_empty(), is_alone);
        }
    }

    #[test]
    fn the_isr_decides_whether_a_leader_takes_writes_and_whether_it_can_be_replaced() {
        for (isr, has_enough, is_replaceable) in [
            (&[1][..], false, false),
            (&[1, 2], true, false),
            (&[1, 2, 3], true, true),
        ] {
            let folder = Scratch::make().unwrap();
            let mut state = state(&folder);
            elect(&mut state, 1, &[1, 2, 3], isr);
            assert_eq!(
                (state.has_enough_in_sync(), state.is_replaceable()),
                (has_enough, is_replaceable),
                "{isr:?}"
            );
        }
    }

    #[test]
    fn a_wait_for_a_commit_outlasts_a_new_epoch_but_not_another_leader() {
        let folder = Scratch::make().unwrap();
        let mut state = state(&folder);
        elect(&mut state, 1, &[1, 2], &[1, 2]);
        let wait = state.uncommitted_end();
        elect(&mut state, 2, &[1, 2], &[1, 2]);
        assert_eq!(state.uncommitted_end(), wait);
        elect(&mut state, 3, &[1, 2], &[2, 1]);
        assert_eq!(state.check_follower(2, -1), Err(ErrorCode::NotLeaderOrFollower));
        elect(&mut state, 4, &[1, 2], &[1, 2]);
        assert_ne!(state.uncommitted_end(), wait);
    }
}
