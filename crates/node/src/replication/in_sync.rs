//! Uses the progress of followers on the leader: commits records, and proposes ISR changes to the controller.
//!
//! `leader.rs` has the rules. This file applies them to a `Partition`: it takes the locks, moves the log's high
//! watermark, and wakes the requests that wait.

use crate::replication::leader::{FollowerFetch, IsrProposal, IsrSettings, Leader, SessionActivity};
use crate::replication::partition::{Partition, PartitionState, ReadRequest};
use ottla_decisions::metadata;
use ottla_messages::fetch_response::PartitionData;
use ottla_records::validate::Rejection;
use ottla_system::locks::Mutex;
use ottla_types::rules::{Rule, is_switched_on};
use ottla_types::{ErrorCode, LeaderEpoch, NodeId, Offset};
use std::sync::atomic::Ordering;

/// The end of an append that is not committed yet.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Uncommitted {
    end: Offset,
    /// `PartitionState::leads_since` at the time of the append.
    leads_since: LeaderEpoch,
}

/// What must be reported after the locks are released.
#[derive(Default)]
struct Notifications {
    /// Whether there is a new ISR proposal for the controller.
    isr_wanted: bool,
    /// Whether the log start offset of a follower has moved forward.
    cut: bool,
    /// Whether the sessions of followers have to read this partition again.
    ends_idle: bool,
}

impl Partition {
    /// Call this when a follower removes this partition from a session. It may be idle in another one by now.
    pub(crate) fn end_idle(&self, follower: NodeId) {
        if let Some(leader) = &self.state().leader {
            leader.lock().end_idle(follower);
        }
        self.waiters.appended.wake();
    }

    /// Updates the leader's state, moves the high watermark if possible, and notifies waiting tasks.
    /// Fails if this broker is not the leader or has no followers.
    fn learn(
        &self,
        learn: impl FnOnce(&PartitionState, &mut Leader) -> Result<Notifications, ErrorCode>,
    ) -> Result<(), ErrorCode> {
        let state = self.state();
        let leader = state.leader.as_ref().ok_or(ErrorCode::NotLeaderOrFollower)?;
        let mut leader = leader.lock();
        let notifications = learn(&state, &mut leader)?;
        let committed = state.advance(&leader);
        drop(leader);
        if committed && is_switched_on(Rule::WakeAfterCommit) {
            self.waiters.committed.wake_for_records(&state.log);
        }
        drop(state);
        if notifications.isr_wanted {
            self.brokers.want_isr(self.topic_id, self.index);
        }
        if notifications.cut {
            self.waiters.committed.wake();
        }
        if notifications.ends_idle {
            self.waiters.appended.wake();
        }
        Ok(())
    }

    /// Whether the leader's replication throttle applies to this partition.
    pub(crate) fn is_throttled(&self) -> bool {
        self.brokers.throttles.leader.concerns(self.topic_id, self.index)
    }

    /// Notes that a follower has all records below the offset that it fetches. `end` is the log end offset before the
    /// read. Both count only in the leader epoch `epoch`, because the follower may have truncated its log since.
    /// Returns whether it `gets_records` that it has got before.
    pub(super) fn follower_fetched(
        &self,
        epoch: LeaderEpoch,
        fetch: &FollowerFetch,
        end: Offset,
        gets_records: bool,
    ) -> Result<bool, ErrorCode> {
        let mut is_repeated = false;
        self.learn(|state, leader| {
            if state.role.leader_epoch != epoch {
                return Err(ErrorCode::NotLeaderOrFollower);
            }
            is_repeated = gets_records && leader.serves_again(fetch.id, fetch.offset);
            let is_first = leader.is_first_of(fetch.id);
            if is_first {
                self.brokers
                    .awaited_followers
                    .arrived(fetch.id, (self.topic_id, self.index));
            }
            // This may be a late request from an old connection. The present session then has to report its offset
            // again.
            let ends_idle = !leader.knows_position(fetch) && leader.end_idle(fetch.id);
            let cut = leader.fetched(fetch, end, &self.brokers.active(), self.brokers.now())?;
            let high_watermark = state.log.high_watermark();
            // If it were elected before the response has moved its log start offset, deleted records would return.
            let has_deleted_records = || (0..state.log.log_start()).contains(&fetch.log_start);
            let is_too_new = || leader.is_too_new(fetch.id, state.isr_settings(), self.brokers.now());
            let may_join = !leader.is_in_sync(fetch.id) && !has_deleted_records() && !is_too_new();
            // If this log is damaged, the follower is not to blame.
            let may_be_stuck = is_repeated && !state.log.integrity.is_damaged();
            let isr_wanted = (is_first && leader.expel(fetch, high_watermark))
                || (may_be_stuck && state.expel_stuck(leader, fetch))
                || (may_join && leader.expand(fetch.id, high_watermark, &self.brokers.active()));
            Ok(Notifications {
                isr_wanted,
                cut,
                ends_idle,
            })
        })?;
        Ok(is_repeated)
    }

    /// Waits until no replica on a live broker has records below `before`. Returns the lowest log start offset.
    pub(crate) async fn deleted_everywhere(&self, before: Offset) -> Result<Offset, ErrorCode> {
        let lowest = || Some(self.state().low_watermark());
        let has_ended = |lowest: &Result<Offset, ErrorCode>| !lowest.is_ok_and(|lowest| lowest < before);
        self.waiters.committed.until(|| lowest().filter(has_ended)).await
    }

    /// Proposes to remove followers from the ISR that were not caught up for longer than `replica.lag.time.max.ms`.
    pub(crate) fn check_lagging_followers(&self) {
        self.state().awaits_check.store(false, Ordering::Release);
        if self.continue_comparison(|_| {}) {
            return self.state().check_later();
        }
        // The call fails if the partition has no followers. Then there is nothing to do.
        let _ = self.learn(|state, leader| {
            let isr_wanted = leader.shrink(state.isr_settings(), self.brokers.now());
            Ok(Notifications {
                isr_wanted,
                ..Notifications::default()
            })
        });
    }

    /// The controller has accepted the proposal.
    pub(crate) fn isr_agreed(&self, asked: &IsrProposal, partition_epoch: i32, isr: Vec<NodeId>) {
        // If this broker does not lead the partition any more, the answer does not matter.
        let _ = self.learn(|_, leader| {
            leader.agreed(asked, partition_epoch, isr);
            Ok(Notifications::default())
        });
        self.waiters.appended.wake();
    }

    /// Takes only the ISR from metadata that this broker has not applied yet, if followers have left it. That is safe
    /// unless they are still eligible, because of a `min.insync.replicas` that this leader may not know yet.
    pub(crate) fn take_smaller_isr(&self, known: &metadata::Partition) {
        // The call fails if this broker does not lead the partition.
        let _ = self.learn(|state, leader| {
            let has_left = |id| leader.is_in_sync(id) && !known.isr.contains(&id);
            let shrinks = state.role.leads
                && state.role.leader_epoch == known.leader_epoch
                && known.eligible_leaders.is_empty()
                && leader.follower_ids().any(has_left);
            if shrinks {
                leader.update(known, self.brokers.now());
            }
            Ok(Notifications {
                ends_idle: shrinks,
                ..Notifications::default()
            })
        });
    }

    /// The controller has refused the proposal. Returns whether to ask again.
    pub(crate) fn isr_refused(&self, asked: &IsrProposal, why: ErrorCode) -> bool {
        self.brokers.replication.failed_isr_updates.add(1);
        let state = self.state();
        let leader = state.leader.as_ref();
        let asks_again = leader.is_some_and(|leader| leader.lock().refused(asked, why));
        // The next fetch of a follower may lead to another proposal.
        self.waiters.appended.wake();
        asks_again
    }

    /// Whether the records are committed. Returns an error if they can no longer be.
    pub fn is_committed(&self, uncommitted: Uncommitted) -> Result<bool, ErrorCode> {
        if self.is_suspended() {
            return Err(ErrorCode::KafkaStorageError);
        }
        let state = self.state();
        // If another broker has led meanwhile, other records may have taken these offsets.
        if !state.role.leads || state.leads_since != uncommitted.leads_since {
            return Err(ErrorCode::NotLeaderOrFollower);
        }
        if state.log.high_watermark() < uncommitted.end {
            return Ok(false);
        }
        let limits = state.isr_settings();
        let enough = |leader: &Mutex<Leader>| leader.lock().still_enough_in_sync(limits);
        if state.leader.as_ref().is_none_or(enough) {
            Ok(true)
        } else {
            Err(ErrorCode::NotEnoughReplicasAfterAppend)
        }
    }

    /// Waits until the records are committed, or can no longer be.
    pub async fn committed(&self, uncommitted: Uncommitted) -> Result<(), ErrorCode> {
        let outcome = || {
            self.is_committed(uncommitted)
                .map(|is_done| is_done.then_some(()))
                .transpose()
        };
        self.waiters.committed.until(outcome).await
    }
}

impl PartitionState {
    /// The current limits for the ISR. They are looked up for each use, so that changed configs take effect at once.
    fn isr_settings(&self) -> IsrSettings {
        IsrSettings {
            max_lag_ms: self.brokers.max_lag_ms(),
            min_isr: self.log.settings().min_insync_replicas,
            elr_enabled: self.brokers.elr_enabled(),
        }
    }

    /// Refuses an append with acks=all if the ISR is smaller than `min.insync.replicas`.
    pub(super) fn check_enough_in_sync(&self) -> Result<(), Rejection> {
        let Some(leader) = &self.leader else { return Ok(()) };
        let checked = leader.lock().check_enough_in_sync(self.isr_settings());
        checked.map_err(|few| {
            let isr: Vec<String> = few.isr.iter().map(NodeId::to_string).collect();
            let message = format!(
                "{}-{} has the in-sync replicas {}, but needs {}",
                self.log.topic(),
                self.log.partition(),
                isr.join(", "),
                few.needed,
            );
            Rejection::new(ErrorCode::NotEnoughReplicas, message)
        })
    }

    /// Whether the partition has enough in-sync replicas for an append with acks=all.
    pub fn has_enough_in_sync(&self) -> bool {
        self.check_enough_in_sync().is_ok()
    }

    /// Whether this broker leads, and the ISR would be large enough without it.
    pub fn is_replaceable(&self) -> bool {
        self.role.leads
            && self.leader.as_ref().map(Mutex::lock).is_some_and(|leader| {
                let in_sync = leader.follower_ids().filter(|id| leader.is_in_sync(*id));
                in_sync.count() >= self.log.settings().min_insync_replicas.max(1)
            })
    }

    /// Marks records up to `end` as written on this broker. Returns whether the high watermark may have moved.
    pub(super) fn commit(&self, end: Offset) -> bool {
        match &self.leader {
            // A partition with one replica commits its records immediately.
            None => {
                self.log.advance_high_watermark(end);
                true
            }
            Some(leader) => {
                let mut leader = leader.lock();
                leader.appended(end);
                self.advance(&leader)
            }
        }
    }

    /// Moves the high watermark forward if all in-sync replicas have the records. The leader's state stays locked, so
    /// that no replica with fewer records can join the ISR in between.
    pub(super) fn advance(&self, leader: &Leader) -> bool {
        let before = self.log.high_watermark();
        if !self.role.leads || !leader.is_at_rest(before) {
            self.check_later();
        }
        if !self.role.leads {
            return false;
        }
        let limits = self.isr_settings();
        let committed = leader.committed(limits, &self.brokers.active(), self.brokers.now());
        let Some(to) = committed.filter(|to| *to > before) else {
            return false;
        };
        leader.check_committed(to);
        self.log.advance_high_watermark(to) > before
    }

    /// Includes this partition in the next check for followers that lag.
    fn check_later(&self) {
        if !self.awaits_check.swap(true, Ordering::AcqRel) {
            self.brokers.to_check.lock().insert(self.key());
        }
    }

    /// Whether repeating a read would give the same `answer` and change nothing, until its waiters are woken. If so, a
    /// follower counts as caught up for as long as its session goes on.
    pub(super) fn try_idle(&self, request: &ReadRequest, answer: &PartitionData, session: &SessionActivity) -> bool {
        let offset = request.wanted.offset;
        if offset < request.upto.offset_in(&self.log) || self.log.integrity.doubtful_from().is_some() {
            return false;
        }
        let Some(follower) = request.follower else { return true };
        let fetch = follower.fetching(&request.wanted);
        // A commit does not wake followers, because it would not end their wait.
        let leader = self.leader.as_ref().filter(|_| answer.high_watermark >= offset);
        leader.is_some_and(|leader| leader.lock().try_idle(&fetch, &self.brokers.active(), session))
    }

    /// Refuses a fetch by a broker that has no replica of this partition, with Kafka's errors. If the request names a
    /// leader epoch, this broker's metadata may be outdated.
    pub(super) fn check_follower(&self, id: NodeId, named: LeaderEpoch) -> Result<(), ErrorCode> {
        match self.leader.as_ref().map(Mutex::lock) {
            Some(leader) if leader.has_follower(id) => Ok(()),
            _ if named >= 0 => Err(ErrorCode::UnknownLeaderEpoch),
            _ => Err(ErrorCode::NotLeaderOrFollower),
        }
    }

    /// Whether the throttle currently withholds records from this follower.
    pub(super) fn is_held_back(&self, follower: NodeId) -> bool {
        let throttle = &self.brokers.throttles.leader;
        let is_exceeded = |now| throttle.free_at(now) > now;
        throttle.concerns(self.log.topic_id(), self.log.partition())
            && is_exceeded(self.brokers.now())
            && self.is_catching_up(follower)
    }

    /// Whether no commit waits for this follower.
    pub(super) fn is_catching_up(&self, follower: NodeId) -> bool {
        let limits = self.isr_settings();
        let leader = self.leader.as_ref().map(Mutex::lock);
        leader.is_some_and(|leader| !leader.awaits(follower, limits, &self.brokers.active(), self.brokers.now()))
    }

    fn expel_stuck(&self, leader: &mut Leader, fetch: &FollowerFetch) -> bool {
        let (limits, now) = (self.isr_settings(), self.brokers.now());
        let mut last_stuck = self.brokers.last_stuck.lock();
        let is_stuck = leader.expel_stuck(fetch, limits, last_stuck.get(&fetch.id).copied(), now);
        last_stuck.extend(is_stuck.then_some((fetch.id, now)));
        is_stuck
    }

    /// The lowest log start offset of all replicas on live brokers.
    pub fn low_watermark(&self) -> Result<Offset, ErrorCode> {
        if !self.role.leads {
            return Err(ErrorCode::NotLeaderOrFollower);
        }
        let own = self.log.log_start();
        let leader = self.leader.as_ref();
        Ok(leader.map_or(own, |leader| leader.lock().low_watermark(own, &self.brokers.active())))
    }

    /// Whether ListOffsets may return the latest offset. After an election the high watermark can be far behind, so the
    /// offset is unknown until the high watermark has reached the start of the new leader epoch.
    pub(super) fn knows_latest(&self) -> bool {
        let leader = self.leader.as_ref();
        leader.is_none_or(|leader| leader.lock().epoch_start() <= self.log.high_watermark())
    }

    /// The follower from which a consumer should fetch (KIP-392), if this broker leads and is not close to the
    /// consumer.
    pub fn preferred_replica(&self, offset: Offset, is_close: impl Fn(NodeId) -> bool) -> Option<NodeId> {
        let leader = self.leader.as_ref().filter(|_| !is_close(self.brokers.own))?;
        leader.lock().most_caught_up(offset, is_close)
    }

    /// The ISR change that this leader wants, if there is one.
    pub fn isr_proposal(&self, own_broker_epoch: i64) -> Option<IsrProposal> {
        self.leader.as_ref()?.lock().proposal(own_broker_epoch)
    }

    /// The log end offset, if records below it are not committed yet.
    pub fn uncommitted_end(&self) -> Option<Uncommitted> {
        let end = self.log.end_offset();
        self.uncommitted(end).filter(|_| self.log.high_watermark() < end)
    }

    /// The wait for records that end at `end`. Returns `None` if the partition has no other replicas.
    pub(super) fn uncommitted(&self, end: Offset) -> Option<Uncommitted> {
        let leads_since = self.leads_since;
        self.leader.is_some().then_some(Uncommitted { end, leads_since })
    }
}
