//! Lets a new leader that may have lost records compare its log with those of the other replicas before it serves.
//!
//! The controller elects such a replica if no other one is known to be complete, typically after all brokers have
//! stopped. The others may still have what it lacks, and would truncate that as soon as it led. So it first refuses all
//! requests, and learns from the fetches of its followers where their logs end. If one of them has all its records and
//! more, it adds that one to the ISR and reports its own log as lost (`placements.rs`), and the controller elects the other
//! one. Otherwise it begins to serve. Followers that stay away for `replica.lag.time.max.ms` are still waited for in two cases:
//! the leader is known to lack records that no other follower has, or their broker was running and too few others have shown their logs.
//!
//! A later leader epoch does not prove that a follower has all records of an earlier one. So the leader's refusal names the
//! end of its log, and a follower with a longer one reports whether it has that end (`fetch_tags.rs`). Kafka's
//! followers report nothing, and count only if their last epoch is the leader's.
//!
//! `verdict.rs` decides. This file gathers the facts on both sides, and carries out the verdict.

mod verdict;

pub(super) use verdict::Comparison;

use crate::replication::fetch_tags::{LogReport, Question};
use crate::replication::follower::FollowerProgress;
use crate::replication::leader::FollowerFetch;
use crate::replication::partition::{Follower, Partition, PartitionState};
use crate::replication::session::FetchPartition;
use ottla_decisions::metadata;
use ottla_disk::log::Log;
use ottla_messages::alter_partition_request;
use ottla_records::validate::Rejection;
use ottla_types::clock::Uptime;
use ottla_types::rules::{Rule, is_switched_on};
use ottla_types::{LeaderEpoch, NodeId, Offset};
use std::sync::atomic::Ordering;
use tracing::{error, warn};
use verdict::{Circumstances, OwnLog, Verdict};

/// The facts about a leader's log. With `accepts_loss`, its missing records are not waited for.
fn own_log(log: &Log, accepts_loss: bool) -> OwnLog {
    let end = log.end_as_leader();
    let certain = log.lost_end().or(log.doubtful_from()).unwrap_or(end);
    let start = log.log_start().min(certain);
    let last_epoch = log.epoch_at(end - 1).filter(|_| end > log.log_start());
    // A log that was created in the place of a lost one does not know how long that was.
    let has_lost_all = log.doubtful_from().is_some() && log.end_offset() == 0;
    let missing_until = log.missing_until().filter(|until| *until > start);
    let missing_until = missing_until.or(has_lost_all.then_some(Offset::MAX));
    let is_suspect = log.doubtful_from().is_some() || missing_until.is_some();
    OwnLog {
        stale_below: log.high_watermark().min(end),
        epoch: last_epoch.or(log.epoch_at(end)).unwrap_or(-1),
        end,
        start,
        // The files of such a log may come from a copy, and have other records than those that the checkpoint means.
        high_watermark: if is_suspect { start } else { log.high_watermark() },
        is_empty: last_epoch.is_none(),
        is_doubtful: certain < end,
        missing_until: missing_until.filter(|_| !accepts_loss),
    }
}

impl Partition {
    /// Begins or drops the comparison when the metadata changes. `lacks` tells whether the replica is known to lack
    /// records.
    pub(super) fn update_comparison(&self, state: &mut PartitionState, known: &metadata::Partition, lacks: bool) {
        let own = self.brokers.own;
        let is_unclean = known.leader_recovery == metadata::LeaderRecovery::Recovering;
        let is_last_resort = is_unclean || (known.last_known_leaders.contains(&own) && !known.may_be_elected(own));
        let was_last_resort = std::mem::replace(&mut state.is_last_resort, is_last_resort);
        let eligible = known
            .eligible_leaders
            .iter()
            .filter(|id| **id != own && !known.is_lost(**id));
        let eligible = eligible.filter_map(|id| Some((*id, self.brokers.epoch_of(*id)?)));
        let were_eligible = std::mem::replace(&mut state.eligible, eligible.collect());
        if known.leader != own || known.replicas.len() == 1 || !is_switched_on(Rule::CompareLogEnds) {
            state.comparison = None;
            return;
        }
        if state.role.leads || state.role.leader_epoch >= known.leader_epoch {
            return;
        }
        if lacks {
            state.log.doubt_end();
        }
        // Any other unclean election was asked for, so the missing replicas are not waited for.
        let is_unproven = (was_last_resort || (state.log.is_end_unproven() && !is_unclean)) && known.isr.len() == 1;
        let is_needed = is_unproven || lacks || state.log.doubtful_from().is_some() || state.comparison.is_some();
        if is_needed && known.isr.len() > 1 {
            self.ask_for_restart_if_stuck();
        }
        // Unless it is told to, the controller neither elects a replica that is reported as lost, nor passes over an eligible one.
        let is_passed_over =
            |(id, epoch): &(NodeId, i64)| self.brokers.epoch_of(*id) == Some(*epoch) && !known.is_lost(*id);
        let accepts_loss =
            is_unclean && (!was_last_resort || known.is_lost(own) || were_eligible.iter().any(is_passed_over));
        // The controller has compared the offers, and the time for the other replicas is over.
        let is_best = accepts_loss && state.offered_in == Some(known.leader_epoch - 1);
        if is_best {
            warn!(
                "{}-{} goes on without its absent replicas; unflushed records that only they have are lost",
                self.topic, self.index
            );
        }
        state.comparison = (is_needed && !is_best).then(|| {
            let own = own_log(&state.log, accepts_loss);
            Box::new(Comparison::new(own, known.leader_epoch, self.comparison_start()))
        });
    }

    /// From when on the time limit runs. A leader that has made way for this one has already waited for absent replicas,
    /// so they get only a sixth of it again, unless this broker has just started.
    fn comparison_start(&self) -> Uptime {
        let is_successor = self.as_follower.ahead_of.load(Ordering::Relaxed) >= 0;
        let waited = if is_successor {
            self.brokers.max_lag_ms() / 6 * 5
        } else {
            0
        };
        (self.brokers.now() + -waited).max(Uptime(0))
    }

    /// Describes the log for the controller while there is no leader. `None` if it lacks more than an unflushed end.
    pub(crate) fn offer_log(&self, leader_epoch: LeaderEpoch) -> Option<alter_partition_request::PartitionData> {
        let log = self.log();
        let has_doubtful_records = log.doubtful_from().is_some() && log.lost_end().is_none();
        if has_doubtful_records || log.missing_until().is_some() || log.needs_replay() {
            return None;
        }
        self.state_mut().offered_in = Some(leader_epoch);
        let end = log.end_as_leader();
        Some(alter_partition_request::PartitionData {
            partition_index: self.index,
            leader_epoch,
            ottla_log_end: end,
            ottla_last_epoch: log.epoch_at(end - 1).filter(|_| end > log.log_start()).unwrap_or(-1),
            ..Default::default()
        })
    }

    /// Notes where a follower's log ends, and returns the response to it. `None` unless this broker compares logs in the
    /// leader epoch that the fetch names.
    pub(super) fn compare_with(&self, follower: Follower, wanted: &FetchPartition) -> Option<Question> {
        let fetch = follower.fetching(wanted);
        let report = wanted.report.as_deref().copied();
        let mut question = None;
        self.continue_comparison(|state| {
            let is_follower =
                |state: &PartitionState| state.leader.iter().any(|leader| leader.lock().has_follower(fetch.id));
            if wanted.current_leader_epoch == state.role.leader_epoch
                && is_follower(state)
                && let Some(comparison) = &mut state.comparison
            {
                comparison.note(fetch, wanted.last_fetched_epoch, report, self.brokers.now());
                question = Some(comparison.question());
            }
        });
        question
    }

    /// The follower's side: the state of this log, with a report if an ordinary fetch would not tell the leader enough.
    pub(crate) fn answer_comparison(
        &self,
        epoch: LeaderEpoch,
        theirs: Question,
    ) -> Result<FollowerProgress, Rejection> {
        let log = self.log();
        let common = log.epoch_end_offset(theirs.last_epoch);
        let common_end = common.map_or(theirs.end, |(_, end)| end.min(theirs.end));
        let is_prefix = common.is_some_and(|(common, end)| common == theirs.last_epoch && end >= theirs.end);
        // If a later leader has committed other records in their place, the leader's last ones were never committed. That
        // happens if its files were restored from a copy. Compaction may also have left no batch of the leader's last epoch here.
        let is_overruled = common.is_some()
            && theirs.high_watermark <= common_end
            && log.high_watermark() > common_end
            && log
                .epoch_at(log.high_watermark() - 1)
                .is_some_and(|later| theirs.last_epoch < later && later < epoch);
        let has_all = is_prefix || is_overruled;
        // Deleted records must not return if this replica takes over.
        let start = if has_all { theirs.start } else { 0 };
        let progress = self.follow(epoch, |state| state.log.advance_log_start(start))?;
        let reporting = |report| Ok(FollowerProgress { report, ..progress });
        // An empty log has no epoch, so the leader could not tell it from one that is new or was lost.
        let are_both_empty = [theirs.start, progress.log_start, progress.end] == [theirs.end; 3];
        if are_both_empty && self.is_established(&log) && is_switched_on(Rule::CountEmptyLogs) {
            return reporting(Some(LogReport::Empty { end: progress.end }));
        }
        // Doubtful records are still better than none.
        let end = if (is_prefix && log.has_lost_records()) || theirs.start == theirs.end {
            log.end_as_leader()
        } else {
            progress.end
        };
        let overruled_offsets = if is_overruled { theirs.end - common_end } else { 0 };
        let is_longer = end.saturating_add(overruled_offsets) > theirs.end;
        if is_longer {
            self.follow(epoch, |_| {
                let leader = self.as_follower.leader.load(Ordering::Relaxed);
                self.as_follower.ahead_of.store(leader, Ordering::Relaxed);
                Ok(())
            })?;
        } else if !progress.awaits_replay || log.doubtful_from().is_some() {
            return reporting(None);
        }
        reporting(Some(LogReport::Reaches {
            end,
            last_epoch: log.epoch_at(end - 1).or(log.latest_epoch()).unwrap_or(0),
            has_leaders_records: has_all && is_longer,
            overruled_offsets,
        }))
    }

    /// Whether this replica is neither new nor in the middle of a repair.
    fn is_established(&self, log: &Log) -> bool {
        let was_lost = self.brokers.placements.lacks(&(self.topic_id, self.index));
        !was_lost && log.doubtful_from().is_none() && !self.state().is_being_added
    }

    /// Call this when the leader has served a fetch. It will not make way for this follower any more.
    pub(super) fn leader_serves(&self) {
        if self.as_follower.ahead_of.load(Ordering::Relaxed) >= 0 {
            self.as_follower.ahead_of.store(-1, Ordering::Relaxed);
            // If this replica lacks records, it may have to be reported as lost again.
            self.brokers.damage_found.notify_one();
        }
    }

    /// Whether this follower had a longer log than this leader when that compared them, and has not been served by it since.
    pub(super) fn is_ahead_of(&self, leader: NodeId) -> bool {
        leader >= 0 && self.as_follower.ahead_of.load(Ordering::Relaxed) == leader
    }

    /// Ends a comparison whose time is up. Returns `false` if there was none.
    pub(super) fn check_comparison(&self) -> bool {
        self.continue_comparison(|_| {})
    }

    /// Waits until the comparison has ended, in whatever way.
    pub(crate) async fn compared(&self) {
        loop {
            let waiting = self.waiters.wait();
            if !self.is_suspended() && self.state().comparison.is_none() {
                return;
            }
            waiting.woken().await;
        }
    }

    /// Runs `learn`, and then takes the step that is due. Returns `false` if there is no comparison.
    fn continue_comparison(&self, learn: impl FnOnce(&mut PartitionState)) -> bool {
        if self.state().comparison.is_none() {
            return false;
        }
        let mut state = self.state_mut();
        learn(&mut state);
        match self.verdict(&mut state) {
            Verdict::Wait => {}
            Verdict::WaitFor(awaited) => self.wait_for(&mut state, awaited),
            Verdict::HandOver(fetch) => self.hand_over(&state, &fetch),
            Verdict::Serve => {
                self.begin_to_serve(&mut state);
                drop(state);
                self.wake_all();
                // The log may count as complete now.
                self.brokers.damage_found.notify_one();
            }
        }
        true
    }

    fn verdict(&self, state: &mut PartitionState) -> Verdict {
        let (Some(comparison), Some(leader)) = (&mut state.comparison, &state.leader) else {
            return Verdict::Wait;
        };
        let settings = state.log.settings();
        let leader = leader.lock();
        // A follower in the ISR could be elected, and would lack the records that this broker accepted meanwhile.
        if !leader.is_alone() {
            return Verdict::Wait;
        }
        let active = self.brokers.active();
        for running in leader.follower_ids().filter(|id| active.contains_key(id)) {
            comparison.note_running(running);
        }
        // A leader that is known to lack records needs at least one. Its time may have run out while it was too busy for fetches.
        let min = usize::from(state.log.doubtful_from().is_some());
        let may_return = |id: &NodeId| !settings.unclean_leader_election && self.brokers.is_registered(*id);
        let given = Circumstances {
            now: self.brokers.now(),
            max_ms: self.brokers.max_lag_ms(),
            followers: leader.follower_ids().len(),
            may_return: leader.follower_ids().filter(may_return).collect(),
            witnesses: settings.min_insync_replicas.saturating_sub(1).max(min),
        };
        comparison.verdict(&given, |fetch| fetch.may_join(&active))
    }

    fn wait_for(&self, state: &mut PartitionState, awaited: NodeId) {
        if let Some(comparison) = &mut state.comparison
            && comparison.prolong(awaited, self.brokers.now())
        {
            error!(
                "{}-{} is unavailable until broker {awaited} fetches it, because that broker may have records that were lost \
                 here. To give them up, run `ottla partitions accept-loss`",
                self.topic, self.index
            );
        }
    }

    /// Proposes the follower for the ISR. Once it is in, this replica steps aside because its log is doubtful.
    fn hand_over(&self, state: &PartitionState, fetch: &FollowerFetch) {
        let (Some(leader), true) = (&state.leader, state.log.doubt_end()) else {
            return;
        };
        warn!(
            "{}-{}: broker {} has records that are missing here, so it will lead",
            self.topic, self.index, fetch.id
        );
        self.ask_for_restart_if_stuck();
        leader.lock().invite(fetch);
        self.brokers.damage_found.notify_one();
        self.brokers.want_isr(self.topic_id, self.index);
    }

    /// Serving would make the other replicas drop what is missing here, so the partition stays unavailable instead.
    fn ask_for_restart_if_stuck(&self) {
        if !self.brokers.can_report_log_dirs() {
            error!(
                "{}-{} is unavailable until this broker is restarted: below metadata.version 3.7-IV2 it cannot let another replica lead",
                self.topic, self.index
            );
        }
    }

    fn begin_to_serve(&self, state: &mut PartitionState) {
        state.comparison = None;
        state.role.leads = true;
        self.begin_epoch(&state.log, state.role.leader_epoch);
        if let Some(leader) = &state.leader {
            let mut leader = leader.lock();
            leader.begin_at(state.log.end_offset());
            self.advance(state, &leader);
        }
    }
}
