//! Changes a follower's log as the leader's fetch response demands: appends, truncates, or begins anew.
//!
//! Each step names the leader epoch in which it was decided, and holds the lock on the partition's role. So a delayed
//! response cannot change the log in a newer epoch.
//!
//! The fetcher calls these methods (`fetcher/steps.rs`). Each returns the new `FollowerProgress` of the log, from which the next
//! fetch request is built.

pub(crate) mod flush;

use crate::replication::fetch_tags::LogReport;
use crate::replication::follower::flush::{Unconfirmed, replaces_deleted_records};
use crate::replication::partition::{Partition, PartitionState};
use bytes::Bytes;
use ottla_disk::log::{Health, Log, Missed, SpaceUse};
use ottla_records::batch::{Batch, batches};
use ottla_records::validate::Rejection;
use ottla_system::blocking::may_take_long;
use ottla_types::rules::{Rule, is_switched_on};
use ottla_types::{ErrorCode, LeaderEpoch, NodeId, Offset, Timestamp};
use std::io;
use std::sync::atomic::{AtomicBool, AtomicI32, AtomicI64, AtomicU32, Ordering};
use tracing::warn;

/// How often a follower begins to copy a log without catching up. The limit prevents an endless loop if the leader's
/// own log has records of a transaction whose marker is empty.
const MAX_COPIES: u32 = 3;

/// How often an eligible replica refuses a gap before it accepts it. The pauses in between add up to some seconds, which is
/// enough for its metadata to catch up.
const MAX_REFUSALS: u32 = 10;

/// A shorter pause does not make a copy begin anew, even if `delete.retention.ms` is lower.
const MIN_STALL_MS: i64 = 1_000;

/// State of a follower between the responses of its leader. The epochs are -1 at first.
pub(super) struct FollowerMemory {
    /// How often it has begun with an empty log since it was last in sync, and with the present leader.
    pub copies_begun: AtomicU32,
    /// When the log has last grown. After a stall, this stays the time before it.
    last_copied: AtomicI64,
    /// The broker that has led last.
    pub leader: AtomicI32,
    /// How often it has refused a gap or an old leader epoch since it was last in sync.
    pub refusals: AtomicU32,
    /// The leader epoch in which it has last compared the start of its empty log with the leader's.
    start_checked_in: AtomicI32,
    /// The leader epoch in which it has last checked that the fetched records continue its log without a gap.
    end_checked_in: AtomicI32,
    /// The leader epoch in which it has removed its uncommitted records. All later ones come from that leader.
    uncommitted_cut_in: AtomicI32,
    /// The leader epoch in which it has flushed its copy before joining the ISR.
    flushed_in: AtomicI32,
    /// Its leader, if that has fewer records (`log_comparison.rs`). The leader epoch may change meanwhile, as at the end of a reassignment.
    pub ahead_of: AtomicI32,
    /// Only to show how far a copy has come.
    pub leaders_high_watermark: AtomicI64,
    /// Whether a `FetcherClaim` exists.
    is_claimed: AtomicBool,
}

/// While this lives, no other fetcher works on the partition. It is not a lock, because a fetcher must not wait for one whose disk hangs.
pub(crate) struct FetcherClaim<'a>(&'a AtomicBool);

impl Drop for FetcherClaim<'_> {
    fn drop(&mut self) {
        self.0.store(false, Ordering::Release);
    }
}

impl FollowerMemory {
    pub fn new() -> FollowerMemory {
        FollowerMemory {
            copies_begun: AtomicU32::new(0),
            last_copied: AtomicI64::new(0),
            leader: AtomicI32::new(-1),
            refusals: AtomicU32::new(0),
            start_checked_in: AtomicI32::new(-1),
            end_checked_in: AtomicI32::new(-1),
            uncommitted_cut_in: AtomicI32::new(-1),
            flushed_in: AtomicI32::new(-1),
            ahead_of: AtomicI32::new(-1),
            leaders_high_watermark: AtomicI64::new(-1),
            is_claimed: AtomicBool::new(false),
        }
    }

    fn may_refuse(&self) -> bool {
        self.refusals.fetch_add(1, Ordering::Relaxed) < MAX_REFUSALS
    }

    /// Whether a copy is under way, and has stood still for longer than tombstones and markers are kept.
    fn has_stalled(&self, log: &Log, now: Timestamp) -> bool {
        let pause = now.saturating_sub(self.last_copied.load(Ordering::Relaxed));
        self.copies_begun.load(Ordering::Relaxed) > 0 && pause > log.settings().delete_retention_ms.max(MIN_STALL_MS)
    }

    /// Call this when the log has grown.
    fn note_progress(&self, log: &Log, now: Timestamp) {
        if !self.has_stalled(log, now) {
            self.last_copied.store(now, Ordering::Relaxed);
        }
    }

    /// Each broker compacts on its own. So a new leader may have removed tombstones and markers for records that the
    /// previous one has sent only a moment ago, and a copy that is under way does not count as recent any more.
    pub fn note_leader(&self, leader: NodeId) {
        if self.ahead_of.load(Ordering::Relaxed) != leader {
            self.ahead_of.store(-1, Ordering::Relaxed);
        }
        if leader >= 0 && self.leader.swap(leader, Ordering::Relaxed) != leader {
            self.copies_begun.store(0, Ordering::Relaxed);
        }
    }
}

/// Progress of a follower's log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct FollowerProgress {
    /// The log end offset, or the first doubtful offset if there is one.
    pub end: Offset,
    /// Whether records after `end` are missing or damaged. They are truncated once the leader has answered. Until then
    /// this replica must not count as in sync.
    pub is_to_be_cut: bool,
    /// Whether the log is empty, and its start must be compared with the leader's before this replica counts as in sync.
    pub is_start_unchecked: bool,
    /// Whether damage has hidden the state of producers. Until its repair, the log is only truncated, and does not count
    /// as in sync.
    pub awaits_replay: bool,
    /// Latest leader epoch in the log; -1 if there is none.
    pub last_epoch: LeaderEpoch,
    pub log_start: Offset,
    pub high_watermark: Offset,
    /// The answer to a leader that compares logs. The next change of the log, or look at it, drops the answer.
    pub report: Option<LogReport>,
}

impl FollowerProgress {
    /// The state of a new log.
    pub(crate) const EMPTY: FollowerProgress = FollowerProgress {
        end: 0,
        is_to_be_cut: false,
        is_start_unchecked: false,
        awaits_replay: false,
        last_epoch: -1,
        log_start: 0,
        high_watermark: 0,
        report: None,
    };

    /// Whether the log ends with a later epoch than the leader's, or has none by which a repair could identify batches.
    pub(crate) fn has_unusable_epochs(&self, leader_epoch: LeaderEpoch) -> bool {
        self.last_epoch > leader_epoch || (self.awaits_replay && self.last_epoch < 0)
    }
}

/// What the leader's fetch response contains for one partition.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Fetched {
    pub records: Bytes,
    pub high_watermark: Offset,
    pub log_start: Offset,
    /// Whether the leader's log is damaged. The follower then gives up no records, because the repair may need them.
    pub is_leader_damaged: bool,
    /// Whether the leader is known to have removed no tombstone or marker from the fetch offset on.
    pub has_all_tombstones: bool,
    /// Whether the leader is known to have the follower's last batch, so that their logs have not diverged.
    pub has_last_batch: bool,
}

impl Fetched {
    /// The offset of the first batch, if offsets are missing between `end` and it.
    fn gap_after(&self, end: Offset) -> Option<Offset> {
        let first = batches(&self.records).next()?.header.base_offset;
        (first > end).then_some(first)
    }

    /// Whether no cleaner of this cluster can have touched the batches. They then lack only records that their source
    /// had lost to compaction when they were mirrored or restored.
    fn was_never_committed(&self, state: &PartitionState) -> bool {
        batches(&self.records).next().is_some_and(|Batch { header, .. }| {
            // The high watermark of a new leader may be too low. But an electable replica has all that earlier leaders
            // have committed.
            let is_past_earlier_leaders = state.may_be_elected || header.leader_epoch == state.role.leader_epoch;
            header.base_offset == state.log.end_offset()
                && header.base_offset >= self.high_watermark
                && is_past_earlier_leaders
                && is_switched_on(Rule::AcceptMirroredGaps)
        })
    }
}

/// The leader's end offset of an epoch, sent because the follower's log diverges.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Diverging {
    pub epoch: LeaderEpoch,
    pub end: Offset,
    /// The leader's log start offset. It has forgotten the epochs before it.
    pub log_start: Offset,
    pub high_watermark: Offset,
    /// See `Fetched::is_leader_damaged`.
    pub is_leader_damaged: bool,
}

impl Partition {
    /// How many offsets this log is behind the high watermark that the leader has last sent.
    pub(crate) fn follower_lag(&self) -> Offset {
        let committed = self.as_follower.leaders_high_watermark.load(Ordering::Relaxed);
        committed.saturating_sub(self.log().end_offset()).max(0)
    }

    /// Returns `None` if another fetcher is working on this partition.
    pub(crate) fn claim_for_fetcher(&self) -> Option<FetcherClaim<'_>> {
        let is_claimed = &self.as_follower.is_claimed;
        (!is_claimed.swap(true, Ordering::Acquire)).then(|| FetcherClaim(is_claimed))
    }

    /// The state of the log, without changing it. Fails if this broker does not follow in this leader epoch, if the log has failed,
    /// or if a flush that is due fails.
    pub fn follower_progress(&self, epoch: LeaderEpoch) -> Result<FollowerProgress, Rejection> {
        self.confirm(self.look_up(epoch)?, self.brokers.date())
    }

    /// Like `follower_progress`, but leaves the flush to the caller.
    pub(crate) fn look_up(&self, epoch: LeaderEpoch) -> Result<Unconfirmed, Rejection> {
        let mut flush = None;
        let progress = self.follow(epoch, |state| {
            if !is_switched_on(Rule::FlushBeforeConfirming) {
                return Ok(());
            }
            flush = flush::due_before_first_fetch(state);
            state.log.usable()
        })?;
        Ok(Unconfirmed::new(progress, flush))
    }

    /// Whether `append_unconfirmed` would only write to the page cache. Everything else is slow work: a wait for a lock,
    /// a truncation, and a change of the log's other files.
    pub(crate) fn is_quick_to_append(&self, fetched: &Fetched) -> bool {
        self.state.try_read().is_some_and(|state| {
            let log = &state.log;
            let may_be_cut = has_unchecked_end(&state) && log.high_watermark() < log.end_offset();
            !may_be_cut && fetched.log_start <= log.log_start() && log.is_quick_to_continue(&fetched.records)
        })
    }

    /// The leader's log begins at `start`, after a record of the epoch `last_deleted`. If this log has the same record,
    /// it is committed up to there. It then need not begin anew and forget its producers (`is_beyond_comparison`).
    pub(crate) fn confirm_deleted(
        &self,
        epoch: LeaderEpoch,
        start: Offset,
        last_deleted: LeaderEpoch,
    ) -> Result<FollowerProgress, Rejection> {
        self.follow(epoch, |PartitionState { log, .. }| {
            let has_record = log.doubtful_from().is_none() && (1..=log.end_offset()).contains(&start);
            if has_record && log.epoch_at(start - 1) == Some(last_deleted) {
                log.advance_high_watermark(start);
            }
            Ok(())
        })
    }

    /// Appends new records, then takes over the high watermark and the log start offset.
    pub fn append_fetched(
        &self,
        epoch: LeaderEpoch,
        fetched: &Fetched,
        now: Timestamp,
    ) -> Result<FollowerProgress, Rejection> {
        self.confirm(self.append_unconfirmed(epoch, fetched, now)?, now)
    }

    /// Like `append_fetched`, but leaves the flush to the caller.
    pub(crate) fn append_unconfirmed(
        &self,
        epoch: LeaderEpoch,
        fetched: &Fetched,
        now: Timestamp,
    ) -> Result<Unconfirmed, Rejection> {
        self.as_follower
            .leaders_high_watermark
            .store(fetched.high_watermark, Ordering::Relaxed);
        let mut flush = None;
        let progress = self.change(epoch, now, |state| {
            let log = &state.log;
            check_replayed(log)?;
            if self.drop_outdated(state, fetched, now)? {
                return Ok(());
            }
            // Markers may use the whole reserve.
            if let Err(full) = log.check_room(SpaceUse::Copy)
                && batches(&fetched.records).any(|batch| !batch.header.is_control())
            {
                // Only the leader's deletions can make room here.
                log.advance_high_watermark(fetched.high_watermark);
                log.advance_log_start(fetched.log_start)?;
                return Err(full);
            }
            self.check_epochs(state, &fetched.records)?;
            if !fetched.records.is_empty() && log.append_as_follower(&fetched.records, epoch, now)?.is_some() {
                self.as_follower.note_progress(log, now);
            }
            let committed = log.follow_high_watermark(fetched.high_watermark);
            // Reaching the high watermark is not enough, because that of a leader that has just started may be far behind.
            if state.is_in_isr && committed >= fetched.high_watermark {
                self.as_follower.copies_begun.store(0, Ordering::Relaxed);
            }
            let start = fetched.log_start;
            // The later records must reach the disk before the new start does.
            if start > log.log_start() && replaces_deleted_records(log) {
                may_take_long(|| log.flush(log.end_offset(), now))?;
            }
            log.advance_log_start(start)?;
            flush = self.flush_due_after_append(state, fetched.high_watermark);
            Ok(())
        })?;
        Ok(Unconfirmed::new(progress, flush))
    }

    /// No checksum covers the leader epoch of a batch, and one that goes back would wipe the list of epochs. The repeated fetch makes
    /// the leader repair it. If it cannot, a replica that is not electable accepts the batch in the end.
    fn check_epochs(&self, state: &PartitionState, records: &[u8]) -> Result<(), Rejection> {
        let go_back = |own: Option<LeaderEpoch>| {
            let fetched = batches(records).map(|batch| batch.header.leader_epoch);
            !own.into_iter().chain(fetched).is_sorted()
        };
        let log = &state.log;
        let last = state.log.end_offset() - 1;
        if !records.is_empty()
            && go_back(log.epoch_at(last))
            // This replica's own list may be damaged instead.
            && go_back(log.header_at(last).map(|header| header.leader_epoch))
            && (state.may_be_elected || self.as_follower.may_refuse())
        {
            let message = "the leader epochs of the fetched batches go back";
            return Err(Rejection::new(ErrorCode::ReplicaNotAvailable, message));
        }
        Ok(())
    }

    /// Removes records that may differ from the leader's, although the leader epochs agree. Returns `true` if the fetched
    /// records no longer continue the log.
    fn drop_outdated(&self, state: &PartitionState, fetched: &Fetched, now: Timestamp) -> Result<bool, Rejection> {
        let log = &state.log;
        let epoch = state.role.leader_epoch;
        let is_unchecked = has_unchecked_end(state);
        let start = fetched.log_start;
        // The leader sees no divergence if this log ends exactly where its own begins.
        if is_unchecked && is_beyond_comparison(log, log.end_offset(), start) {
            may_take_long(|| self.clear_log(log, epoch, start, now))?;
        }
        if fetched.is_leader_damaged {
            return Ok(false);
        }
        if is_unchecked && self.may_have_diverged_unseen(state, fetched) {
            may_take_long(|| log.truncate_to(log.high_watermark(), now))?;
            self.as_follower.uncommitted_cut_in.store(epoch, Ordering::Relaxed);
            return Ok(true);
        }
        if self.must_copy_again(state, fetched, now)? {
            warn!(
                "{}-{}: the leader has compacted records that this replica never got; it is copied again",
                self.topic, self.index
            );
            log.allow_gaps()?;
            may_take_long(|| log.truncate_fully_and_start_at(start, now))?;
            return Ok(true);
        }
        Ok(false)
    }

    /// Whether the uncommitted records must be fetched again. If the leader has copied its log after compaction, each of its
    /// epochs seems to begin at the first batch that was left, so it may not see a divergence.
    ///
    /// The leader must not be adding this replica to the ISR meanwhile. A high watermark beyond the end of this log proves
    /// that, and so does a gap at its end, because compaction removes only committed records.
    fn may_have_diverged_unseen(&self, state: &PartitionState, fetched: &Fetched) -> bool {
        let log = &state.log;
        let end = state.log.end_offset();
        let is_behind = end < fetched.high_watermark && log.settings().batches.compacted;
        // Later gaps lie between records of this leader.
        let epoch = state.role.leader_epoch;
        let is_first =
            !fetched.records.is_empty() && self.as_follower.end_checked_in.swap(epoch, Ordering::Relaxed) != epoch;
        log.high_watermark() < end
            && !fetched.has_last_batch
            && !state.may_be_elected
            && self.as_follower.uncommitted_cut_in.load(Ordering::Relaxed) != epoch
            && (is_behind || (is_first && fetched.gap_after(end).is_some()))
    }

    /// Whether the log must begin anew, because it has records whose tombstones or markers the leader has removed.
    fn must_copy_again(&self, state: &PartitionState, fetched: &Fetched, now: Timestamp) -> Result<bool, Rejection> {
        let log = &state.log;
        // The topic's config does not matter: it may have been compacted until recently, or be so without this broker knowing.
        if fetched.records.is_empty() || !is_switched_on(Rule::CopyCompacted) {
            return Ok(false);
        }
        if log.log_start() == log.end_offset() && log.ongoing_transactions().is_empty() {
            self.as_follower.copies_begun.fetch_add(1, Ordering::Relaxed);
            self.as_follower.last_copied.store(now, Ordering::Relaxed);
            return Ok(false);
        }
        let copies = self.as_follower.copies_begun.load(Ordering::Relaxed);
        let missed = match log.missed_in(&fetched.records, now) {
            // Clients choose the timestamps, so these count only if the leader cannot tell.
            Missed::Recent | Missed::Perhaps if fetched.was_never_committed(state) => Missed::Nothing,
            Missed::Perhaps if fetched.has_all_tombstones => Missed::Recent,
            missed => missed,
        };
        let has_missed = match missed {
            Missed::Nothing | Missed::Recent => false,
            // Every copy of a compacted log meets such gaps. They do no harm if it began only recently, and has not stood still.
            Missed::Perhaps => copies == 0 || (copies < MAX_COPIES && self.as_follower.has_stalled(log, now)),
            Missed::Outcome => copies < MAX_COPIES,
        };
        let is_unexpected = state.may_be_elected && (has_missed || (missed == Missed::Recent && copies == 0));
        if is_unexpected && (state.is_in_isr || self.as_follower.may_refuse()) {
            // Compaction removes only records that all electable replicas have. So this broker's metadata is outdated, for
            // example because its process was suspended. That includes the configs by which it would judge the gap.
            let message = "it is too far behind, and copies the log again once it cannot be elected";
            return Err(Rejection::new(ErrorCode::ReplicaNotAvailable, message));
        }
        // An eligible replica stays eligible until it is in sync, so it can neither wait for good nor give up its records.
        Ok(has_missed && !state.may_be_elected)
    }

    /// Truncates what the leader does not have, as far as its response shows (KIP-279). The next response may require
    /// more.
    pub fn cut_diverging(
        &self,
        epoch: LeaderEpoch,
        theirs: Diverging,
        now: Timestamp,
    ) -> Result<FollowerProgress, Rejection> {
        self.change(epoch, now, |state| {
            let log = &state.log;
            let own = log.epoch_end_offset(theirs.epoch);
            // The end of the log is the upper limit, because a truncation cannot add records.
            let at = divergence_offset(own, theirs).min(log.end_offset());
            check_cut(state, at)?;
            log.check_room(SpaceUse::Truncation)?;
            if is_beyond_comparison(log, at, theirs.log_start) {
                return self.clear_log(log, epoch, at, now);
            }
            // A log that awaits its repair gets only such responses (`fetcher/requests.rs`).
            if log.needs_replay() && theirs.log_start > at {
                return self.clear_log(log, epoch, theirs.log_start, now);
            } else if log.needs_replay() && at == log.end_offset() && log.latest_epoch() == Some(theirs.epoch) {
                log.advance_high_watermark(theirs.high_watermark);
                log.advance_log_start(theirs.log_start)?;
                return check_replayed(log);
            }
            let was_compacted = at < log.end_offset() && log.may_have_replaced_earlier(at);
            log.truncate_to(at, now)?;
            // After an unclean election, the removed records may have replaced earlier ones that the leader still has.
            if was_compacted && !state.may_be_elected && !theirs.is_leader_damaged {
                log.truncate_fully_and_start_at(log.log_start(), now)?;
            }
            Ok(())
        })
    }

    /// The leader has answered, so a lost or doubtful end can be truncated and copied again.
    pub(crate) fn copy_again(&self, epoch: LeaderEpoch, now: Timestamp) -> Result<FollowerProgress, Rejection> {
        self.follow(epoch, |state| {
            self.cut_doubtful(state, now).and_then(|()| check_replayed(&state.log))
        })
    }

    /// The leader has confirmed `epoch`, but the log `has_unusable_epochs`. That is damage which no checksum covers, so
    /// the records that are not known to have this epoch or an earlier one become doubtful.
    pub(crate) fn doubt_epochs(&self, epoch: LeaderEpoch) -> Result<FollowerProgress, Rejection> {
        let progress = self.follow(epoch, |PartitionState { log, .. }| {
            let from = log.epoch_end_offset(epoch).map_or(log.log_start(), |(_, end)| end);
            log.degrade(Health::doubtful(from)).map_err(storage_error)
        });
        self.brokers.damage_found.notify_one();
        progress
    }

    /// Truncates the log to `offset`.
    pub fn cut(&self, epoch: LeaderEpoch, offset: Offset, now: Timestamp) -> Result<FollowerProgress, Rejection> {
        self.change(epoch, now, |state| {
            check_cut(state, offset)?;
            state.log.truncate_to(offset, now)
        })
    }

    /// Removes all records, because the leader's log begins after the end of this one.
    pub(crate) fn start_over(
        &self,
        epoch: LeaderEpoch,
        offset: Offset,
        now: Timestamp,
    ) -> Result<FollowerProgress, Rejection> {
        self.change(epoch, now, |PartitionState { log, .. }| {
            // A larger log makes room for the new files by itself.
            if log.size() < 1 << 20 {
                log.check_room(SpaceUse::Truncation)?;
            }
            self.clear_log(log, epoch, offset, now)
        })
    }

    /// Removes all records and all state of producers. `start` is the leader's log start offset.
    fn clear_log(&self, log: &Log, epoch: LeaderEpoch, start: Offset, now: Timestamp) -> Result<(), Rejection> {
        log.truncate_fully_and_start_at(start, now)?;
        self.as_follower.start_checked_in.store(epoch, Ordering::Relaxed);
        self.as_follower.flushed_in.store(-1, Ordering::Relaxed);
        Ok(())
    }

    /// Lets an empty log begin at `start`, where the leader's does.
    pub(crate) fn check_start(
        &self,
        epoch: LeaderEpoch,
        start: Offset,
        now: Timestamp,
    ) -> Result<FollowerProgress, Rejection> {
        self.change(epoch, now, |state| {
            if self.is_start_unchecked(state) && state.log.log_start() != start {
                state.log.truncate_fully_and_start_at(start, now)?;
            }
            self.as_follower.start_checked_in.store(epoch, Ordering::Relaxed);
            Ok(())
        })
    }

    /// An empty log has no leader epochs, so the leader cannot tell whether it diverges. After a loss or an unclean
    /// election, the leader may have new records at offsets that were deleted here.
    fn is_start_unchecked(&self, state: &PartitionState) -> bool {
        let start = state.log.log_start();
        !state.may_be_elected
            && start > 0
            && start == state.log.end_offset()
            && self.as_follower.start_checked_in.load(Ordering::Relaxed) != state.role.leader_epoch
            && is_switched_on(Rule::CheckEmptyLogs)
    }

    /// Like `follow`, for changes after a response of the leader. Doubtful records are truncated instead, so that they
    /// are copied again. The response may not fit the log after that.
    pub(super) fn change(
        &self,
        epoch: LeaderEpoch,
        now: Timestamp,
        act: impl FnOnce(&PartitionState) -> Result<(), Rejection>,
    ) -> Result<FollowerProgress, Rejection> {
        self.follow(epoch, |state| {
            let end = state.log.end_offset();
            self.cut_doubtful(state, now)?;
            if state.log.end_offset() != end {
                let message = "its log was truncated after the request";
                return Err(Rejection::new(ErrorCode::OffsetOutOfRange, message));
            }
            act(state)
        })
    }

    fn cut_doubtful(&self, state: &PartitionState, now: Timestamp) -> Result<(), Rejection> {
        self.leader_serves();
        if must_wait(state) {
            let message = "it has lost records, and copies them again once the controller does not elect it any more";
            return Err(Rejection::new(ErrorCode::ReplicaNotAvailable, message));
        }
        state.log.follow(now)
    }

    /// Runs `act` under the lock on the role if this broker still follows in `epoch`, and returns the state of the log
    /// after it.
    pub(super) fn follow(
        &self,
        epoch: LeaderEpoch,
        act: impl FnOnce(&PartitionState) -> Result<(), Rejection>,
    ) -> Result<FollowerProgress, Rejection> {
        let state = self.state();
        if state.leader.is_some() || state.role.leads || state.role.leader_epoch != epoch {
            return Err(Rejection::new(
                ErrorCode::FencedLeaderEpoch,
                "this broker does not follow in that epoch any more",
            ));
        }
        let done = act(&state);
        // A truncation may have met damage.
        self.request_repair(&state.log);
        // Consumers may read from this follower.
        self.waiters.wake_for_records(&state.log);
        done?;
        let log = &state.log;
        let doubtful_from = log.doubtful_from();
        let (end, last_epoch) = match doubtful_from {
            None => (log.end_offset(), log.latest_epoch()),
            // The leader is told only what is certainly here. Otherwise this replica would count as in sync.
            Some(from) => (from, log.epoch_at(from - 1)),
        };
        Ok(FollowerProgress {
            end,
            is_to_be_cut: doubtful_from.is_some() && !must_wait(&state),
            is_start_unchecked: self.is_start_unchecked(&state),
            awaits_replay: log.needs_replay(),
            last_epoch: last_epoch.unwrap_or(-1),
            log_start: log.log_start(),
            high_watermark: log.high_watermark(),
            report: None,
        })
    }
}

fn storage_error(error: io::Error) -> Rejection {
    Rejection::new(ErrorCode::KafkaStorageError, error.to_string())
}

/// A replica in the ISR keeps its committed records, because it may be elected at any moment. A leader that asks for such a cut is
/// damaged. If it is not repaired, it will remove this replica from the ISR.
fn check_cut(state: &PartitionState, at: Offset) -> Result<(), Rejection> {
    if state.is_in_isr && at < state.log.high_watermark() {
        let message = format!("the leader demands a truncation of committed records from offset {at} on");
        return Err(Rejection::new(ErrorCode::ReplicaNotAvailable, message));
    }
    Ok(())
}

/// Whether a log that is kept up to `end` has uncommitted records, and the leader's log begins at `start`, after all that they could be compared
/// with. They may have diverged, and would leave wrong sequence numbers and open transactions behind.
fn is_beyond_comparison(log: &Log, end: Offset, start: Offset) -> bool {
    end == start && log.high_watermark() < end && is_switched_on(Rule::DropUnconfirmed)
}

/// Whether a follower must not truncate its doubtful records yet. The controller could still elect it, and a replica
/// with a truncated log must never be elected.
fn must_wait(state: &PartitionState) -> bool {
    state.may_be_elected
        && state
            .log
            .cut_as_follower()
            .is_some_and(|from| from < state.log.end_offset())
}

fn check_replayed(log: &Log) -> Result<(), Rejection> {
    if log.needs_replay() {
        return Err(Rejection::new(
            ErrorCode::KafkaStorageError,
            "its log is repaired first",
        ));
    }
    Ok(())
}

/// Whether the replica is not in sync, and its last records come from an earlier leader.
fn has_unchecked_end(state: &PartitionState) -> bool {
    !state.is_in_isr && state.log.latest_epoch() < Some(state.role.leader_epoch)
}

/// The highest offset at which two logs can diverge. `own` is the follower's greatest epoch that is not above the
/// leader's, with its end offset.
fn divergence_offset(own: Option<(LeaderEpoch, Offset)>, theirs: Diverging) -> Offset {
    match own {
        // This log does not have the leader's epoch. Everything after the previous epoch is removed; the next response
        // tells whether more must go.
        Some((epoch, end)) if epoch < theirs.epoch => end,
        Some((_, end)) => end.min(theirs.end),
        None => theirs.end,
    }
}

#[cfg(test)]
mod tests;
