//! Gathers the facts for a new leader that compares its log with those of its followers (`machine/election.rs`).

use crate::replication::fetch_tags::Question;
use crate::replication::machine::{Circumstances, Event, LogEnd};
use crate::replication::partition::{Follower, Partition, PartitionState};
use crate::replication::session::FetchPartition;
use ottla_messages::alter_partition_request;
use ottla_types::{LeaderEpoch, NodeId};

impl Partition {
    /// Describes the log for the controller while there is no leader. `None` if it lacks more than an unflushed end.
    pub(crate) fn offer_log(&self, leader_epoch: LeaderEpoch) -> Option<alter_partition_request::PartitionData> {
        let log = self.log();
        let has_doubtful_records = log.integrity.doubtful_from().is_some() && log.lost_end().is_none();
        if has_doubtful_records || log.integrity.missing_until().is_some() || log.integrity.needs_replay() {
            return None;
        }
        self.notify(&self.state(), Event::LogOffered(leader_epoch));
        let own = LogEnd::of(&log);
        Some(alter_partition_request::PartitionData {
            partition_index: self.index,
            leader_epoch,
            ottla_log_end: own.end,
            ottla_last_epoch: own.epoch_of_last_record().unwrap_or(-1),
            ..Default::default()
        })
    }

    /// Notes where a follower's log ends, and returns the response to it. `None` unless this broker compares logs in
    /// the leader epoch that the fetch names.
    pub(super) fn compare_with(&self, follower: Follower, wanted: &FetchPartition) -> Option<Question> {
        let mut question = None;
        self.continue_comparison(|state| {
            if wanted.current_leader_epoch == state.role.leader_epoch && state.check_follower(follower.id, -1).is_ok() {
                let (fetch, now) = (follower.fetching(wanted), self.brokers.now());
                self.notify(state, Event::FollowerHeard { fetch, wanted, now });
                question = self.machine().question();
            }
        });
        question
    }

    /// Waits until the comparison has ended, in whatever way.
    pub(crate) async fn compared(&self) {
        // The machine is ahead of the role while that is being changed.
        let has_ended = || {
            let _state = self.state();
            !self.machine().is_comparing()
        };
        self.waiters
            .committed
            .until(|| (!self.is_suspended() && has_ended()).then_some(()))
            .await;
    }

    /// Runs `learn`, and then takes the step that is due. Returns `false` if there is no comparison.
    pub(super) fn continue_comparison(&self, learn: impl FnOnce(&PartitionState)) -> bool {
        if !self.machine().is_comparing() {
            return false;
        }
        let mut state = self.state_mut();
        learn(&state);
        if let Some(given) = state.circumstances() {
            self.change_role(&mut state, Event::ComparisonDue(given));
        }
        true
    }
}

impl PartitionState {
    fn circumstances(&self) -> Option<Circumstances> {
        let (brokers, settings) = (&self.brokers, self.log.settings());
        let leader = self.leader.as_ref()?.lock();
        let (registered, active) = (brokers.registered(), brokers.active());
        let may_return = |id: &NodeId| !settings.unclean_leader_election && registered.contains_key(id);
        Some(Circumstances {
            now: brokers.now(),
            max_ms: brokers.max_lag_ms(),
            followers: leader.follower_ids().len(),
            active: leader
                .follower_ids()
                .filter_map(|id| Some((id, *active.get(&id)?)))
                .collect(),
            may_return: leader.follower_ids().filter(may_return).collect(),
            is_alone: leader.is_alone(),
            min_insync_replicas: settings.min_insync_replicas,
            is_doubtful: self.log.integrity.doubtful_from().is_some(),
            can_step_aside: brokers.can_report_log_dirs(),
        })
    }
}
