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
//! end of its log, and a follower that has it names the leader's last epoch in its next fetch (`answer_comparison`).
//! Kafka's followers ignore that, and count only if their last epoch is the leader's.

use crate::replication::follower::{Diverging, FollowerProgress, as_negative, from_negative};
use crate::replication::leader::{Floor, FollowerFetch, Leader};
use crate::replication::partition::{Held, Partition};
use ottla_base::clock::Uptime;
use ottla_base::record::validate::Rejection;
use ottla_base::system::rules::{Rule, holds};
use ottla_base::types::{ErrorCode, LeaderEpoch, NodeId, Offset};
use ottla_decisions::metadata;
use ottla_disk::log::Log;
use ottla_messages::alter_partition_request;
use ottla_messages::fetch_response::{EpochEndOffset, PartitionData};
use ottla_messages::writer::Records;
use std::collections::BTreeMap;
use std::sync::atomic::Ordering;
use tracing::{error, warn};

/// A follower that has not shown more records in this many fetches has none. The second one would do, but a response may be
/// lost.
const FETCHES: u32 = 3;
/// A fetch is fresh for this long. Only then does the leader propose its sender for the ISR.
const FRESH_MS: i64 = 100;
/// A follower counts as gone if it has not fetched for this long.
const SILENCE_MS: i64 = 5_000;

/// The leader's own log, and what it has learned of the others so far.
#[derive(Debug)]
pub(super) struct Comparison {
    leader_epoch: LeaderEpoch,
    /// The leader epoch at the end of the log; -1 if there is none.
    epoch: LeaderEpoch,
    end: Offset,
    /// The records below this offset were deleted on purpose.
    start: Offset,
    /// The records below this offset are known to be committed.
    high_watermark: Offset,
    /// A follower whose log ends below this offset was not in sync, or has lost records, too.
    stale_below: Offset,
    is_empty: bool,
    /// The first offset before the end at which records are missing or damaged.
    hole: Option<Offset>,
    /// The offset after the last record that is known to be missing here, unless an administrator has given these records up.
    missing_until: Option<Offset>,
    began: Uptime,
    /// Whether the log says why the comparison takes so long.
    has_warned: bool,
    /// The followers that have fetched, or whose broker was running at some time during the comparison.
    followers: BTreeMap<NodeId, Report>,
}

/// The fetches of one follower.
#[derive(Debug, Default)]
struct Report {
    fetches: u32,
    first_heard: Option<Uptime>,
    heard: Uptime,
    /// The leader epoch and the offset at which its log ends, if it has named them.
    end: Option<(LeaderEpoch, Offset)>,
    /// Where the epoch of its last record ends in the leader's log. Its records from there on were never committed.
    diverges_at: Option<Offset>,
    /// Whether it has records that it will copy again, and so names no log end.
    is_damaged: bool,
    /// The fetch that has shown a better log than the leader's.
    better: Option<FollowerFetch>,
}

impl Report {
    /// Whether it is known if this follower has more records than the leader.
    fn is_complete(&self) -> bool {
        self.better.is_some() || self.fetches >= FETCHES
    }
}

/// The next step of a comparison.
enum Verdict {
    Wait,
    /// The follower that sent this fetch has the most records.
    HandOver(FollowerFetch),
    Serve,
}

impl Comparison {
    fn new(log: &Log, leader_epoch: LeaderEpoch, accepts_loss: bool, began: Uptime) -> Comparison {
        let end = log.end_as_leader();
        let certain = log.lost_end().or(log.doubtful_from()).unwrap_or(end);
        let start = log.log_start().min(certain);
        let last_epoch = log.epoch_at(end - 1).filter(|_| end > log.log_start());
        // A log that was created in the place of a lost one does not know how long that was.
        let has_lost_all = log.doubtful_from().is_some() && log.end_offset() == 0;
        let missing_until = log.missing_until().filter(|until| *until > start);
        let missing_until = missing_until.or(has_lost_all.then_some(Offset::MAX));
        let is_suspect = log.doubtful_from().is_some() || missing_until.is_some();
        Comparison {
            leader_epoch,
            stale_below: log.high_watermark().min(end),
            epoch: last_epoch.or(log.epoch_at(end)).unwrap_or(-1),
            end,
            start,
            // The files of such a log may come from a copy, and have other records than those that the checkpoint means.
            high_watermark: if is_suspect { start } else { log.high_watermark() },
            is_empty: last_epoch.is_none(),
            hole: log.first_lost().filter(|_| certain < end),
            missing_until: missing_until.filter(|_| !accepts_loss),
            began,
            has_warned: false,
            followers: BTreeMap::new(),
        }
    }

    /// `epoch` is the last one of the follower's log, as its fetch names it.
    fn note(&mut self, epoch: LeaderEpoch, fetch: FollowerFetch, now: Uptime) {
        let report = self.followers.entry(fetch.id).or_default();
        if report
            .better
            .is_some_and(|before| before.broker_epoch < fetch.broker_epoch)
        {
            *report = Report::default();
        }
        // A follower with a later epoch can show more records only once a response has reached it. Kafka's never answer.
        let may_lack_question = !self.is_empty && epoch > self.epoch && from_negative(fetch.log_start).is_none();
        let first_heard = *report.first_heard.get_or_insert(now);
        if !may_lack_question || now - first_heard >= SILENCE_MS {
            report.fetches = report.fetches.saturating_add(1);
        }
        report.heard = now;
        // No checksum covers the epoch of a batch, and no record has the leader's new epoch or a later one yet.
        let is_valid = |epoch: &LeaderEpoch| (0..self.leader_epoch).contains(epoch);
        // Without an epoch, the offset is not that of a log (`BEHIND_ALL_LOGS`).
        if !is_valid(&epoch) {
            report.is_damaged |= fetch.offset > self.end;
            // The follower has answered that its log is empty, too.
            if self.is_empty && fetch.offset == self.end && from_negative(fetch.log_start).is_some() {
                report.end = report.end.or(Some((-1, self.end)));
            }
            return;
        }
        let has_all = epoch == self.epoch || (self.is_empty && epoch > self.epoch);
        let has_more = fetch.offset > self.end || (fetch.offset == self.end && self.hole.is_some());
        if has_all && has_more {
            report.better = Some(fetch);
        }
        if report.better.is_none() || (has_all && has_more) {
            let own_epoch = from_negative(fetch.log_start).and_then(|own| own.try_into().ok());
            report.end = Some((own_epoch.filter(is_valid).unwrap_or(epoch), fetch.offset));
        }
    }

    /// Call this after `note`. `end_of` returns the end offset of a leader epoch in the leader's log.
    fn note_divergence(&mut self, follower: NodeId, end_of: impl Fn(LeaderEpoch) -> Option<Offset>) {
        if let Some(report) = self.followers.get_mut(&follower) {
            report.diverges_at = report.end.and_then(|(epoch, _)| end_of(epoch));
        }
    }

    /// A follower whose broker was running, and that has more records or has not shown its log, if fewer than `fewest` others
    /// have shown that they have no more. It may only be unable to open the log or to reach the leader, and have the last copy of
    /// acknowledged records. A stale log proves nothing.
    fn indispensable(&self, fewest: usize, may_return: impl Fn(NodeId) -> bool) -> Option<NodeId> {
        let has_no_more = |report: &Report| report.is_complete() && report.better.is_none();
        let witnesses = self
            .followers
            .values()
            .filter(|report| has_no_more(report) && report.end.is_some_and(|(_, end)| end >= self.stale_below));
        let awaited = self
            .followers
            .iter()
            .find(|(id, report)| !has_no_more(report) && may_return(**id));
        awaited.map(|(id, _)| *id).filter(|_| witnesses.count() < fewest)
    }

    /// Whether this follower may have records that are known to be missing here, and that the `verdict` would give up.
    fn may_have_missing(&self, follower: NodeId, verdict: &Verdict) -> bool {
        let (successor, reached) = match verdict {
            Verdict::Wait => return false,
            Verdict::HandOver(fetch) => (self.followers.get(&fetch.id), fetch.offset),
            Verdict::Serve => (None, self.best().map_or(0, |(_, end)| end)),
        };
        let has_more = |report: &Report| report.better.is_some() && report.end > successor.and_then(|best| best.end);
        let report = self.followers.get(&follower);
        self.missing_until.is_some_and(|until| reached < until)
            && report.is_none_or(|report| !report.is_complete() || has_more(report))
    }

    /// `may_join` tells whether the controller would take the sender of a fetch into the ISR.
    fn verdict(
        &self,
        followers: usize,
        now: Uptime,
        max_ms: i64,
        may_join: impl Fn(&FollowerFetch) -> bool,
    ) -> Verdict {
        let (reports, waited) = (|| self.followers.values(), now - self.began);
        if reports().filter(|report| report.is_complete()).count() < followers && waited < max_ms {
            return Verdict::Wait;
        }
        let is_there =
            |report: &Report| now - report.heard < SILENCE_MS && report.better.as_ref().is_some_and(&may_join);
        // A follower that is known to have more gets twice the time.
        let is_awaited = |report: &Report| waited / 2 < max_ms || is_there(report);
        let better = reports().filter(|report| report.better.is_some() && is_awaited(report));
        match better.max_by_key(|report| report.end) {
            // An earlier fetch proves nothing, because the follower's disk may have failed since.
            Some(best) if is_there(best) && now - best.heard < FRESH_MS => {
                best.better.map_or(Verdict::Wait, Verdict::HandOver)
            }
            Some(_) => Verdict::Wait,
            None => Verdict::Serve,
        }
    }

    /// If the leader's log has a hole: the follower that most likely has these records, and how far it has come.
    fn best(&self) -> Option<(NodeId, Offset)> {
        let ends = self.followers.iter().filter_map(|(id, report)| {
            let (epoch, end) = report.end?;
            Some((epoch, end.min(report.diverges_at.unwrap_or(end)), *id))
        });
        let (_, end, id) = ends.max().filter(|_| self.hole.is_some())?;
        Some((id, end.min(self.end)))
    }

    /// The offsets below which followers must not fetch at first, so that none copies the hole and is elected. If no intact follower
    /// has all missing records, a damaged one may still have them, and goes first.
    fn floors(&self) -> Vec<Floor> {
        let Some(hole) = self.hole else { return Vec::new() };
        let hole_end = self.missing_until.map(|until| until.min(self.end));
        let mut floors = Vec::from_iter(self.best().map(|(id, offset)| Floor {
            offset,
            hole_end: hole_end.unwrap_or(self.end),
            exempt: Vec::new(),
            awaited: Vec::from_iter((offset > hole && hole_end.is_some()).then_some(id)),
        }));
        let damaged = self.followers.iter().filter(|(_, report)| report.is_damaged);
        let damaged = Vec::from_iter(damaged.map(|(id, _)| *id));
        if let Some(offset) = hole_end
            && floors.iter().all(|best| best.offset < offset)
            && !damaged.is_empty()
        {
            // A log that ends before the hole has nothing to add.
            floors.retain(|best| best.offset > hole);
            floors.push(Floor {
                offset,
                hole_end: offset,
                exempt: damaged.clone(),
                awaited: damaged,
            });
        }
        floors
    }

    /// The response to a follower.
    fn question(&self) -> PartitionData {
        PartitionData {
            error_code: ErrorCode::NotLeaderOrFollower.code(),
            high_watermark: self.high_watermark,
            log_start_offset: self.start,
            diverging_epoch: EpochEndOffset {
                epoch: self.epoch,
                end_offset: self.end,
            },
            records: Some(Records::default()),
            aborted_transactions: None,
            ..PartitionData::default()
        }
    }
}

impl Partition {
    /// Call this when this replica is elected without having been in sync. It may be in the middle of a copy.
    pub(super) fn take_back_spares(&self, leader_epoch: LeaderEpoch) {
        let log = {
            let mut held = self.held.write();
            if held.role.leads || held.role.leader_epoch >= leader_epoch || held.log.end_of_spares().is_none() {
                return;
            }
            // This takes long, so the lock is released. Late responses of the former leader must not change the log meanwhile.
            held.role.leader_epoch = -1;
            held.log.clone()
        };
        if let Err(rejection) = log.take_back_spares(leader_epoch, self.brokers.date()) {
            error!(
                "{}-{} cannot use its old segments: {}",
                self.topic, self.index, rejection.message
            );
        }
    }

    /// Begins or drops the comparison when the metadata changes. `lacks` tells whether the replica is known to lack
    /// records.
    pub(super) fn update_comparison(&self, held: &mut Held, known: &metadata::Partition, lacks: bool) {
        let (own, is_unclean) = (
            self.brokers.own,
            known.leader_recovery == metadata::LeaderRecovery::Recovering,
        );
        let is_last_resort = is_unclean || (known.last_known_leaders.contains(&own) && !known.may_be_elected(own));
        let was_last_resort = std::mem::replace(&mut held.is_last_resort, is_last_resort);
        let eligible = known
            .eligible_leaders
            .iter()
            .filter(|id| **id != own && !known.is_lost(**id));
        let eligible = eligible.filter_map(|id| Some((*id, self.brokers.epoch_of(*id)?)));
        let were_eligible = std::mem::replace(&mut held.eligible, eligible.collect());
        if known.leader != own || known.replicas.len() == 1 || !holds(Rule::CompareLogEnds) {
            held.comparison = None;
            return;
        }
        if held.role.leads || held.role.leader_epoch >= known.leader_epoch {
            return;
        }
        if lacks {
            held.log.doubt_end();
        }
        // Any other unclean election was asked for, so the missing replicas are not waited for.
        let is_unproven = (was_last_resort || (held.log.is_end_unproven() && !is_unclean)) && known.isr.len() == 1;
        let is_needed = is_unproven || lacks || held.log.doubtful_from().is_some() || held.comparison.is_some();
        if is_needed && known.isr.len() > 1 {
            self.ask_for_restart_if_stuck();
        }
        // Unless it is told to, the controller neither elects a replica that is reported as lost, nor passes over an eligible one.
        let is_passed_over =
            |(id, epoch): &(NodeId, i64)| self.brokers.epoch_of(*id) == Some(*epoch) && !known.is_lost(*id);
        let accepts_loss =
            is_unclean && (!was_last_resort || known.is_lost(own) || were_eligible.iter().any(is_passed_over));
        // The controller has compared the offers, and the time for the other replicas is over.
        let is_best = accepts_loss && held.offered_in == Some(known.leader_epoch - 1);
        if is_best {
            warn!(
                "{}-{} goes on without its absent replicas; unflushed records that only they have are lost",
                self.topic, self.index
            );
        }
        held.comparison = (is_needed && !is_best).then(|| {
            Box::new(Comparison::new(
                &held.log,
                known.leader_epoch,
                accepts_loss,
                self.comparison_start(),
            ))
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
        let has_hole = log.doubtful_from().is_some() && log.lost_end().is_none();
        if has_hole || log.missing_until().is_some() || log.end_of_spares().is_some() {
            return None;
        }
        self.held.write().offered_in = Some(leader_epoch);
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
    pub(super) fn compare_with(
        &self,
        named: LeaderEpoch,
        last_epoch: LeaderEpoch,
        fetch: FollowerFetch,
    ) -> Option<PartitionData> {
        let mut question = None;
        self.go_on_comparing(|held| {
            let is_follower = |held: &Held| held.leader.iter().any(|leader| leader.lock().has_follower(fetch.id));
            if named == held.role.leader_epoch
                && is_follower(held)
                && let Some(comparison) = &mut held.comparison
            {
                comparison.note(last_epoch, fetch, self.brokers.now());
                comparison.note_divergence(fetch.id, |epoch| Some(held.log.epoch_end_offset(epoch)?.1));
                question = Some(comparison.question());
            }
        });
        question
    }

    /// The follower's side: the position to fetch from once more, if this log is longer than that of the leader, which
    /// ends at `theirs` and is known to be committed up to `committed`. Should the leader serve by then, it sees a
    /// divergence, and does not count this replica as in sync.
    pub(crate) fn answer_comparison(
        &self,
        epoch: LeaderEpoch,
        theirs: Diverging,
        committed: Offset,
    ) -> Result<FollowerProgress, Rejection> {
        let log = self.log();
        let common = log.epoch_end_offset(theirs.epoch);
        let common_end = common.map_or(theirs.end, |(_, end)| end.min(theirs.end));
        let is_prefix = common.is_some_and(|(common, end)| common == theirs.epoch && end >= theirs.end);
        // If a later leader has committed other records in their place, the leader's last ones were never committed. That
        // happens if its files were restored from a copy. Compaction may also have left no batch of the leader's last epoch here.
        let is_overruled = common.is_some()
            && committed <= common_end
            && log.high_watermark() > common_end
            && log
                .epoch_at(log.high_watermark() - 1)
                .is_some_and(|later| theirs.epoch < later && later < epoch);
        // This replica may be in the middle of a copy. If it is elected, it takes its spares back.
        let is_whole = log.doubtful_from().is_none_or(|from| from >= log.end_offset());
        let spares_go_on = is_whole
            && log
                .epoch_in_spares(theirs.end.saturating_sub(1), epoch)
                .is_some_and(|found| is_prefix || found == theirs.epoch);
        let has_all = is_prefix || is_overruled || spares_go_on;
        // Deleted records must not return if this replica takes over.
        let start = if has_all { theirs.log_start } else { 0 };
        let standing = self.follow(epoch, |held| held.log.advance_log_start(start))?;
        // An empty log has no epoch, so the leader could not tell it from one that is new or was lost.
        let are_both_empty = [theirs.log_start, standing.log_start, standing.end] == [theirs.end; 3];
        if are_both_empty && self.is_established(&log) && holds(Rule::CountEmptyLogs) {
            return Ok(FollowerProgress {
                last_epoch: -1,
                log_start: as_negative(0),
                is_start_unchecked: false,
                ..standing
            });
        }
        // If this replica takes over, the leader keeps what it has of the missing records, and then gets the later ones.
        let complements = is_prefix && log.has_lost_records() && holds(Rule::NameEndBehindHole);
        // A log with a hole is still better than an empty one, and so are spares.
        let end = if spares_go_on || complements || theirs.log_start == theirs.end {
            log.end_with_spares(epoch)
        } else {
            standing.end
        };
        // The leader's uncommitted records do not count in its favour.
        let named_end = if is_overruled {
            end.saturating_add(theirs.end - common_end)
        } else {
            end
        };
        if named_end <= theirs.end {
            // The leader must learn that this log has more than it names, even before the controller knows of its damage.
            let is_to_be_cut = log.doubtful_from().is_some();
            return Ok(FollowerProgress {
                is_to_be_cut,
                ..standing
            });
        }
        self.follow(epoch, |_| {
            let leader = self.as_follower.leader.load(Ordering::Relaxed);
            self.as_follower.ahead_of.store(leader, Ordering::Relaxed);
            Ok(())
        })?;
        let own_epoch = log.epoch_at(end - 1).or(log.latest_epoch()).unwrap_or(0);
        let own_epoch = if has_all {
            own_epoch.max(theirs.epoch)
        } else {
            own_epoch
        };
        Ok(FollowerProgress {
            end: named_end,
            last_epoch: if has_all { theirs.epoch } else { own_epoch },
            // `last_epoch` may be the leader's, so the real one needs another field.
            log_start: as_negative(own_epoch.into()),
            is_to_be_cut: false,
            is_start_unchecked: false,
            ..standing
        })
    }

    /// Whether this replica is neither new nor in the middle of a repair.
    fn is_established(&self, log: &Log) -> bool {
        let was_lost = self.brokers.placements.lacks(&(self.topic_id, self.index));
        !was_lost && log.doubtful_from().is_none() && log.end_of_spares().is_none() && !self.held().is_being_added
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
        self.go_on_comparing(|_| {})
    }

    /// Waits until the comparison has ended, in whatever way.
    pub(crate) async fn compared(&self) {
        loop {
            let waiting = self.waiters.wait();
            if !self.is_suspended() && self.held().comparison.is_none() {
                return;
            }
            waiting.woken().await;
        }
    }

    /// Runs `learn`, and then takes the step that is due. Returns `false` if there is no comparison.
    fn go_on_comparing(&self, learn: impl FnOnce(&mut Held)) -> bool {
        if self.held().comparison.is_none() {
            return false;
        }
        let mut held = self.held.write();
        learn(&mut held);
        match self.verdict(&mut held) {
            Verdict::Wait => {}
            Verdict::HandOver(fetch) => self.hand_over(&held, &fetch),
            Verdict::Serve => {
                self.begin_to_serve(&mut held);
                drop(held);
                self.wake_all();
                // The log may count as complete now.
                self.brokers.damage_found.notify_one();
            }
        }
        true
    }

    fn verdict(&self, held: &mut Held) -> Verdict {
        let (Some(comparison), Some(leader)) = (&mut held.comparison, &held.leader) else {
            return Verdict::Wait;
        };
        let settings = held.log.settings();
        let leader = leader.lock();
        // A follower in the ISR could be elected, and would lack the records that this broker accepted meanwhile.
        if !leader.is_alone() {
            return Verdict::Wait;
        }
        let (now, max_ms, active) = (self.brokers.now(), self.brokers.max_lag_ms(), self.brokers.active());
        for running in leader.follower_ids().filter(|id| active.contains_key(id)) {
            comparison.followers.entry(running).or_default();
        }
        let verdict = comparison.verdict(leader.follower_ids().len(), now, max_ms, |fetch| {
            fetch.may_join(&active)
        });
        // A leader that is known to lack records needs at least one. Its time may have run out while it was too busy for fetches.
        let min = usize::from(held.log.doubtful_from().is_some());
        let witnesses = settings.min_insync_replicas.saturating_sub(1).max(min);
        let may_return = |id| leader.has_follower(id) && self.brokers.is_registered(id);
        let is_needed =
            |id: &NodeId| holds(Rule::AwaitMissing) && comparison.may_have_missing(*id, &verdict) && may_return(*id);
        let running = comparison
            .indispensable(witnesses, may_return)
            .filter(|_| matches!(verdict, Verdict::Serve));
        let awaited = running.or_else(|| leader.follower_ids().find(is_needed));
        let Some(awaited) = awaited.filter(|_| !settings.unclean_leader_election) else {
            return verdict;
        };
        // When that follower returns, the others get time to do so, too.
        comparison.began = now;
        if !std::mem::replace(&mut comparison.has_warned, true) {
            error!(
                "{}-{} is unavailable until broker {awaited} fetches it, because that broker may have records that were lost \
                 here. To give them up, set unclean.leader.election.enable=true for the topic",
                self.topic, self.index
            );
        }
        Verdict::Wait
    }

    /// Proposes the follower for the ISR. Once it is in, this replica steps aside because its log is doubtful.
    fn hand_over(&self, held: &Held, fetch: &FollowerFetch) {
        let (Some(leader), true) = (&held.leader, held.log.doubt_end()) else {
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

    /// Call this after a fetch below the floor was refused.
    pub(super) fn lower_floor(&self, held: &Held, leader: &mut Leader) {
        leader.forget_holes_below(held.log.doubtful_from().unwrap_or(Offset::MAX));
        let may_return = |id| held.waits_for_lost_records(&self.brokers) && self.brokers.is_registered(id);
        if let Some(awaited) = leader.lower_floor(self.brokers.max_lag_ms(), self.brokers.now(), may_return) {
            error!(
                "{}-{} gets no other replica in sync until broker {awaited} fetches it, because that broker may have records that \
                 were lost here. To give them up, set unclean.leader.election.enable=true for the topic",
                self.topic, self.index
            );
        }
    }

    fn begin_to_serve(&self, held: &mut Held) {
        let comparison = held.comparison.take();
        held.role.leads = true;
        self.begin_epoch(&held.log, held.role.leader_epoch);
        let was_given_up = comparison.as_ref().is_some_and(|ended| ended.missing_until.is_none());
        if was_given_up || held.log.settings().unclean_leader_election {
            held.log.give_up_missing();
        }
        let floors = comparison.map(|comparison| comparison.floors());
        if let Some(leader) = &held.leader {
            let mut leader = leader.lock();
            leader.begin_at(held.log.end_offset());
            leader.refuse_below(floors.unwrap_or_default(), self.brokers.now());
            self.advance(held, &leader);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MAX_DELAY_MS: i64 = 30_000;

    /// The leader has begun epoch 9 at offset 100, and its last record has epoch 4.
    fn comparison() -> Comparison {
        Comparison {
            leader_epoch: 9,
            epoch: 4,
            end: 100,
            start: 0,
            high_watermark: 100,
            stale_below: 90,
            is_empty: false,
            hole: None,
            missing_until: None,
            began: Uptime(0),
            has_warned: false,
            followers: BTreeMap::new(),
        }
    }

    /// A follower, the epoch that it names, the epoch of its last record, and its log end offset.
    type Answer = (NodeId, LeaderEpoch, LeaderEpoch, Offset);

    fn answer(comparison: &mut Comparison, (id, named, own_epoch, offset): Answer, now: i64) {
        let fetch = FollowerFetch {
            id,
            broker_epoch: 1,
            offset,
            log_start: as_negative(own_epoch.into()),
        };
        (0..FETCHES).for_each(|_| comparison.note(named, fetch, Uptime(now)));
    }

    /// The broker that will lead, if that is decided. The leader is broker 1.
    fn next_leader(comparison: &Comparison, now: i64) -> Option<NodeId> {
        match comparison.verdict(2, Uptime(now), MAX_DELAY_MS, |_| true) {
            Verdict::Wait => None,
            Verdict::HandOver(fetch) => Some(fetch.id),
            Verdict::Serve => Some(1),
        }
    }

    #[test]
    fn a_follower_with_a_later_epoch_gets_time_to_receive_a_response() {
        let mut comparison = comparison();
        answer(&mut comparison, (3, 4, 4, 50), 0);
        let fetch = FollowerFetch {
            id: 2,
            broker_epoch: 1,
            offset: 200,
            log_start: 0,
        };
        for (now, expected) in [(0, None), (SILENCE_MS, Some(1))] {
            (0..FETCHES).for_each(|_| comparison.note(5, fetch, Uptime(now)));
            assert_eq!(next_leader(&comparison, now), expected);
        }
    }

    #[test]
    fn only_a_follower_with_all_records_of_the_leader_and_more_takes_over() {
        let behind = (3, 4, 4, 50);
        for (case, answers, expected) in [
            ("equal", [(2, 4, 4, 100), behind], 1),
            ("longer", [(2, 4, 4, 101), behind], 2),
            ("a later epoch with fewer records", [(2, 5, 5, 90), behind], 1),
            ("longer, but diverged", [(2, 5, 5, 200), behind], 1),
            ("it names no log end", [(2, -1, -1, Offset::MAX), behind], 1),
            ("the later last record wins", [(2, 4, 4, 300), (3, 4, 6, 200)], 3),
            ("an impossible epoch does not", [(2, 4, 256, 150), (3, 4, 6, 200)], 3),
        ] {
            let mut comparison = comparison();
            answers.into_iter().for_each(|one| answer(&mut comparison, one, 0));
            assert_eq!(next_leader(&comparison, 0), Some(expected), "{case}");
        }
    }

    #[test]
    fn an_equal_log_is_better_than_one_with_a_hole() {
        let mut comparison = Comparison {
            hole: Some(40),
            ..comparison()
        };
        [(2, 4, 4, 50), (3, 4, 4, 100)]
            .into_iter()
            .for_each(|one| answer(&mut comparison, one, 0));
        assert_eq!(next_leader(&comparison, 0), Some(3));
    }

    #[test]
    fn the_follower_that_can_fill_a_hole_may_fetch_after_it_has_cut_its_uncommitted_end() {
        let mut comparison = Comparison {
            hole: Some(40),
            ..comparison()
        };
        answer(&mut comparison, (2, 3, 3, 70), 0);
        comparison.note_divergence(2, |_| Some(60));
        assert_eq!(comparison.floors()[0].offset, 60);
    }

    #[test]
    fn a_damaged_follower_goes_first_unless_an_intact_one_has_all_missing_records() {
        for (intact_end, expected) in [
            (40, vec![(60, vec![3])]),
            (50, vec![(50, vec![2]), (60, vec![3])]),
            (70, vec![(70, vec![2])]),
        ] {
            let mut comparison = Comparison {
                hole: Some(40),
                missing_until: Some(60),
                ..comparison()
            };
            answer(&mut comparison, (2, 4, 4, intact_end), 0);
            answer(&mut comparison, (3, -1, -1, Offset::MAX), 0);
            let floors = comparison.floors().into_iter();
            assert_eq!(
                Vec::from_iter(floors.map(|floor| (floor.offset, floor.awaited))),
                expected
            );
        }
    }

    #[test]
    fn a_running_follower_is_indispensable_until_it_or_another_one_has_shown_no_more_records() {
        for (case, one, awaited) in [
            ("it has the same", (2, 4, 4, 100), None),
            ("it has more", (2, 4, 4, 101), Some(2)),
            ("another one has the same", (3, 4, 4, 100), None),
            ("another one is just behind", (3, 4, 4, 90), None),
            ("another one is stale", (3, 4, 4, 89), Some(2)),
            ("another one is empty", (3, -1, -1, 0), Some(2)),
        ] {
            let mut comparison = comparison();
            comparison.followers.entry(2).or_default();
            answer(&mut comparison, one, 0);
            assert_eq!(comparison.indispensable(1, |_| true), awaited, "{case}");
            assert_eq!(comparison.indispensable(1, |_| false), None, "{case}");
            assert_eq!(comparison.indispensable(0, |_| true), None, "{case}");
        }
    }

    #[test]
    fn an_absent_follower_is_awaited_until_another_one_has_all_records_that_are_known_to_be_missing() {
        for (case, missing_until, other_end, is_awaited) in [
            ("nothing is known", None, 50, false),
            ("the end is lost on both", Some(200), 100, true),
            ("the other has a part of the end", Some(200), 150, true),
            ("the other has the end", Some(200), 200, false),
            ("the other ends in the hole", Some(60), 50, true),
            ("the other ends after the hole", Some(60), 60, false),
        ] {
            let mut comparison = Comparison {
                missing_until,
                hole: (missing_until == Some(60)).then_some(40),
                ..comparison()
            };
            answer(&mut comparison, (3, 4, 4, other_end), MAX_DELAY_MS);
            let verdict = comparison.verdict(2, Uptime(MAX_DELAY_MS), MAX_DELAY_MS, |_| true);
            assert_eq!(comparison.may_have_missing(2, &verdict), is_awaited, "{case}");
            assert!(!comparison.may_have_missing(3, &verdict), "{case}");
        }
    }

    #[test]
    fn a_silent_follower_is_awaited_for_a_while_and_longer_if_it_has_more() {
        for (offset, limit) in [(100, MAX_DELAY_MS), (200, 2 * MAX_DELAY_MS)] {
            let mut comparison = comparison();
            answer(&mut comparison, (2, 4, 4, offset), 0);
            assert_eq!(next_leader(&comparison, limit - 1), None);
            assert_eq!(next_leader(&comparison, limit), Some(1));
        }
    }
}
