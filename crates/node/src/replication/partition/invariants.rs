//! What must be true of a `Partition` whenever its lock is free. A violation ends the node.
//!
//! Each rule holds whatever the controller or a follower sends. `leader.rs` checks the rules for the ISR and the high
//! watermark, and the log checks its own.

use crate::replication::partition::{Partition, PartitionState};
use ottla_system::invariant;
use ottla_system::locks::RwLockWriteGuard;
use std::ops::{Deref, DerefMut};

/// Holds the lock of a partition for writing, and checks the invariants before it releases it.
pub(in crate::replication) struct WriteGuard<'a> {
    pub(super) partition: &'a Partition,
    pub(super) state: RwLockWriteGuard<'a, PartitionState>,
}

impl WriteGuard<'_> {
    fn check_invariants(&self) {
        let PartitionState { log, role, .. } = &*self.state;
        let Partition { topic, index, .. } = self.partition;
        let check = |is_met: bool, problem: &str| invariant!(is_met, "{topic}-{index} {problem}: {role:?}");
        let machine = self.partition.machine();
        let (decided, is_elected, is_comparing) = (machine.role(), machine.is_elected(), machine.is_comparing());
        drop(machine);
        check(*role == decided, "has another role than its state machine");
        if !is_elected {
            return check(self.leader.is_none(), "tracks followers although it is not elected");
        }
        check(
            !log.is_follower(),
            "is elected, but its log waits for a leader's deletions",
        );
        let Some(leader) = &self.leader else {
            check(!is_comparing, "compares logs without followers");
            return check(self.directory.is_none(), "would commit without its other replicas");
        };
        let leader = leader.lock();
        check(
            leader.epoch() == role.leader_epoch,
            "tracks the followers of another leader epoch",
        );
        if role.leads {
            check(
                leader.epoch_start() <= log.end_offset(),
                "has lost records while it leads",
            );
        }
    }
}

impl Drop for WriteGuard<'_> {
    fn drop(&mut self) {
        if !std::thread::panicking() {
            self.check_invariants();
        }
    }
}

impl Deref for WriteGuard<'_> {
    type Target = PartitionState;

    fn deref(&self) -> &PartitionState {
        &self.state
    }
}

impl DerefMut for WriteGuard<'_> {
    fn deref_mut(&mut self) -> &mut PartitionState {
        &mut self.state
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::replication::brokers::Brokers;
    use crate::replication::leader::Leader;
    use crate::replication::machine::Event;
    use ottla_decisions::metadata;
    use ottla_disk::log::{Log, LogLocation};
    use ottla_system::Scratch;
    use ottla_system::locks::Mutex;
    use ottla_types::Uuid;
    use ottla_types::clock::{ManualClock, Uptime};
    use std::sync::Arc;

    /// Changes the leader of an empty partition with two in-sync replicas under its lock.
    fn change_leader(change: impl FnOnce(&Partition, &mut PartitionState)) {
        let folder = Scratch::make().unwrap();
        let place = LogLocation::alone(folder.path().join("t-0"), "t", 0, Uuid::ONE);
        let log = Log::create(place, Arc::default(), 0).unwrap();
        let brokers = Arc::new(Brokers::new(1, Arc::new(ManualClock::at(0))));
        let partition = Partition::new("t".into(), Uuid::ONE, 0, Arc::new(log), brokers);
        partition.follow_metadata(&metadata::Partition {
            leader: 1,
            ..metadata::Partition::new(0, vec![1, 2], vec![Uuid::ONE; 2], vec![1, 2])
        });
        change(&partition, &mut partition.state_mut());
    }

    #[test]
    #[should_panic = "although it is not elected"]
    fn a_former_leader_must_forget_its_followers() {
        change_leader(|partition, state| partition.change_role(state, Event::Removed));
    }

    #[test]
    #[should_panic = "another role than its state machine"]
    fn only_the_state_machine_changes_the_role() {
        change_leader(|_, state| state.role.leads = false);
    }

    #[test]
    #[should_panic = "would commit without its other replicas"]
    fn a_leader_must_track_its_followers() {
        change_leader(|_, state| state.leader = None);
    }

    #[test]
    #[should_panic = "of another leader epoch"]
    fn a_new_epoch_must_forget_the_progress_of_followers() {
        let known = metadata::Partition::new(0, vec![1, 2], vec![Uuid::ONE; 2], vec![1, 2]);
        let old = Leader::begin(
            1,
            &metadata::Partition {
                leader_epoch: -1,
                ..known
            },
            0,
            Uptime(0),
        );
        change_leader(|_, state| state.leader = Some(Mutex::new(old)));
    }

    #[test]
    #[should_panic = "waits for a leader's deletions"]
    fn the_log_must_know_its_role() {
        change_leader(|_, state| state.log.set_follower(true));
    }

    #[test]
    #[should_panic = "has lost records"]
    fn the_epoch_must_begin_within_the_log() {
        change_leader(|_, state| state.leader.as_ref().unwrap().lock().begin_at(1));
    }

    #[test]
    #[should_panic = "replica 2 is in sync, but lacks"]
    fn a_commit_must_wait_for_the_isr() {
        change_leader(|_, state| state.leader.as_ref().unwrap().lock().check_committed(0));
    }
}
