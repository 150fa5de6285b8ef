//! Decides what a leader's response does to a follower's log: it is appended to, truncated, or begins anew.

use crate::replication::fetch_tags::Question;
use crate::replication::machine::{
    Action, FollowerProgress, LogFacts, Membership, NextFetch, Notice, Overlap, Readiness, Refusal, ReplicaMachine,
    State, Unflushed,
};
use bytes::Bytes;
use ottla_disk::log::Missed;
use ottla_records::batch::batches;
use ottla_records::header::BatchHeader;
use ottla_types::rules::{Rule, is_switched_on};
use ottla_types::{LeaderEpoch, Offset, Timestamp};

/// How often a follower begins to copy a log without catching up. The limit prevents an endless loop if the leader's
/// own log has records of a transaction whose marker is empty.
const MAX_COPIES: u32 = 3;

/// How often an eligible replica refuses a gap before it accepts it. The pauses in between add up to some seconds,
/// which is enough for its metadata to catch up.
const MAX_REFUSALS: u32 = 10;

/// A shorter pause does not make a copy begin anew, even if `delete.retention.ms` is lower.
const MIN_STALL_MS: i64 = 1_000;

/// A larger log makes room for its new files by itself when it begins anew.
const MIN_SIZE_FOR_ROOM: u64 = 1 << 20;

/// A leader's response for one partition, with what the follower's log says about it.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Response<'a> {
    /// There is none yet: the fetcher is new, or its last attempt has failed.
    None(Unflushed),
    /// The normal case. There may be no records.
    Records(&'a Fetched, Inspection),
    /// The logs diverge at `at` or before (KIP-279). `replaces_earlier` tells whether the records from there on may
    /// have made compaction remove earlier ones.
    Diverging {
        theirs: Diverging,
        at: Offset,
        replaces_earlier: bool,
    },
    /// The leader's log begins at `start`, after a record of the epoch `theirs`. Here that offset has the epoch `own`.
    Deleted {
        start: Offset,
        theirs: LeaderEpoch,
        own: Option<LeaderEpoch>,
    },
    /// The leader has refused a fetch that claimed nothing. That shows that it serves.
    Serves,
    /// The leader does not serve yet, and wants to know whether this log has more than its own. See `Overlap::of`.
    Question {
        theirs: Question,
        common: Option<(LeaderEpoch, Offset)>,
        committed_epoch: Option<LeaderEpoch>,
    },
    /// The leader has the requested offset only in remote storage.
    Tiered,
    /// The leader does not have the requested offset. With `skips_tier`, a new replica does not copy what is in remote
    /// storage (KIP-1023). `epoch_end` is where the present leader epoch ends in this log, which has `size` bytes.
    OutOfRange {
        theirs: Range,
        skips_tier: bool,
        epoch_end: Option<Offset>,
        size: u64,
    },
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

/// How fetched records fit the log.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Inspection {
    pub missed: Missed,
    /// Whether their leader epochs go back, among themselves or behind the log's.
    pub do_epochs_go_back: bool,
    /// Whether the log has neither records nor open transactions.
    pub is_blank: bool,
    pub now: Timestamp,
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

/// Log start offset and log end offset of the leader.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Range {
    pub start: Offset,
    pub end: Offset,
}

/// What a follower remembers between the responses of its leader.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct FollowerMemory {
    /// Set if it has begun with an empty log since it was last in sync, and with the present leader.
    pub copy: Option<CopyProgress>,
    /// How often it has refused a gap or an old leader epoch since it was last in sync.
    pub refusals: u32,
    pub checked: Checked,
    /// Only to show how far a copy has come.
    pub leaders_high_watermark: Offset,
}

/// A copy of the leader's whole log.
#[derive(Clone, Copy, Debug)]
pub(super) struct CopyProgress {
    /// How often it has begun.
    pub attempts: u32,
    /// When the log has last grown. After a stall, this stays the time before it.
    grown_at: Timestamp,
}

/// What a follower has done in the present leader epoch, and need not repeat.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Checked {
    /// It has compared the start of its empty log with the leader's.
    pub start: bool,
    /// It has checked that the first fetched records continue its log without a gap.
    end: bool,
    /// It has removed its uncommitted records. All later ones come from this leader.
    is_uncommitted_cut: bool,
    /// It has flushed its copy before joining the ISR.
    pub is_flushed: bool,
}

impl ReplicaMachine {
    pub(super) fn follow_response<'a>(
        &mut self,
        epoch: LeaderEpoch,
        response: Response<'a>,
        log: &LogFacts,
    ) -> Vec<Action<'a>> {
        let membership = self.membership;
        // A delayed response must not change the log in a newer epoch.
        let Some(memory) = self.follower_mut().filter(|_| epoch == membership.leader_epoch) else {
            return vec![Action::Refuse(Refusal::NotFollowing)];
        };
        if let Response::Records(fetched, _) = response {
            memory.leaders_high_watermark = fetched.high_watermark;
        }
        let mut follower = Follower {
            memory,
            membership,
            log,
            actions: Vec::new(),
        };
        let is_served = follower.is_served(&response);
        let decided = if is_served && (log.is_end_unproven || membership.must_keep_doubtful(log)) {
            follower.accept_end(&response)
        } else {
            follower.decide(response)
        };
        let mut actions = follower.actions;
        actions.extend(decided.err().map(Action::Refuse));
        // The leader will not make way for this follower any more. If that lacks records, it may be lost again.
        if is_served && let State::Ahead(memory) = self.state {
            self.state = State::Following(memory);
            actions.insert(0, Action::ReportHealth);
        }
        actions
    }
}

/// A follower while it decides about one response.
struct Follower<'m, 'a> {
    memory: &'m mut FollowerMemory,
    membership: Membership,
    log: &'m LogFacts,
    actions: Vec<Action<'a>>,
}

impl<'a> Follower<'_, 'a> {
    /// Whether the log is about to follow a leader that serves.
    fn is_served(&self, response: &Response<'_>) -> bool {
        match response {
            Response::Records(..) | Response::Diverging { .. } | Response::Serves | Response::Tiered => true,
            Response::OutOfRange { theirs, .. } => {
                let progress = self.progress();
                progress.readiness == Readiness::StartUnchecked || !(theirs.start..=theirs.end).contains(&progress.end)
            }
            Response::None(_) | Response::Deleted { .. } | Response::Question { .. } => false,
        }
    }

    /// A lost or doubtful end is truncated, so that it is copied again. The response may not fit the log after that.
    fn accept_end(&mut self, response: &Response<'_>) -> Result<(), Refusal> {
        if self.membership.must_keep_doubtful(self.log) {
            return Err(Refusal::StillElectable);
        }
        self.actions.push(Action::AcceptEnd);
        if !matches!(response, Response::Serves) {
            self.actions.push(Action::Reconsider);
        }
        Ok(())
    }

    fn decide(&mut self, response: Response<'a>) -> Result<(), Refusal> {
        let log = self.log;
        match response {
            Response::None(unflushed) => {
                if is_switched_on(Rule::FlushBeforeConfirming) {
                    let (progress, flush) = (
                        self.progress(),
                        unflushed.flush_before_first_fetch(self.membership, log),
                    );
                    self.actions = vec![Action::CheckUsable, Action::Fetch(NextFetch { progress, flush })];
                }
            }
            Response::Records(fetched, inspection) => self.append(fetched, inspection)?,
            Response::Diverging {
                theirs,
                at,
                replaces_earlier,
            } => self.cut_diverging(theirs, at, replaces_earlier)?,
            // If this log has the same record, it is committed up to there. It then need not begin anew and forget its
            // producers (`is_beyond_comparison`).
            Response::Deleted { start, theirs, own } => {
                if log.doubt.is_none() && (1..=log.end).contains(&start) && own == Some(theirs) {
                    self.actions.push(Action::AdvanceHighWatermark(start));
                }
            }
            Response::Serves => self.check_replayed()?,
            Response::Question {
                theirs,
                common,
                committed_epoch,
            } => {
                let epoch = self.membership.leader_epoch;
                let overlap = Overlap::of(theirs, common, committed_epoch, log.high_watermark, epoch);
                // Deleted records must not return if this replica takes over.
                if overlap.has_all() && theirs.start > log.start {
                    self.actions.push(Action::AdvanceStart(theirs.start));
                }
                self.actions.push(Action::Answer(overlap));
            }
            Response::Tiered => self.actions.push(Action::SkipTier),
            Response::OutOfRange {
                theirs,
                skips_tier,
                epoch_end,
                size,
            } => self.adjust(theirs, skips_tier, epoch_end, size)?,
        }
        Ok(())
    }

    /// Appends the records, unless the log has some that may differ from the leader's although the leader epochs agree.
    fn append(&mut self, fetched: &'a Fetched, inspection: Inspection) -> Result<(), Refusal> {
        let log = self.log;
        self.check_replayed()?;
        let is_unchecked = self.membership.has_unchecked_end(log.last_epoch);
        // The leader sees no divergence if this log ends exactly where its own begins.
        if is_unchecked && self.is_beyond_comparison(log.end, fetched.log_start) {
            self.actions = vec![Action::StartAt(fetched.log_start), Action::Reconsider];
            return Ok(());
        }
        if !fetched.is_leader_damaged {
            if is_unchecked && self.may_have_diverged_unseen(fetched) {
                self.actions = vec![Action::CutUncommitted];
                return Ok(());
            }
            if self.must_copy_again(fetched, inspection)? {
                let copy_again = Action::CopyAgain(Some(fetched.log_start));
                self.actions = vec![Action::Log(Notice::MissedCompaction), Action::AllowGaps, copy_again];
                return Ok(());
            }
        }
        // No checksum covers the leader epoch of a batch, and one that goes back would wipe the list of epochs. The
        // repeated fetch makes the leader repair it. If it cannot, a replica that is not electable accepts the batch.
        if inspection.do_epochs_go_back && (self.membership.may_be_elected || self.memory.may_refuse()) {
            return Err(Refusal::EpochsGoBack);
        }
        self.actions.push(Action::Append {
            fetched,
            flushes_first: log.replaces_deleted_records,
        });
        Ok(())
    }

    /// Whether the uncommitted records must be fetched again. If the leader has copied its log after compaction, each
    /// of its epochs seems to begin at the first batch that was left, so it may not see a divergence.
    ///
    /// The leader must not be adding this replica to the ISR meanwhile. A high watermark beyond the end of this log
    /// proves that, and so does a gap at its end, because compaction removes only committed records.
    fn may_have_diverged_unseen(&mut self, fetched: &Fetched) -> bool {
        let (log, checked) = (self.log, &mut self.memory.checked);
        let is_behind = log.end < fetched.high_watermark && log.is_compacted;
        // Later gaps lie between records of this leader.
        let is_first = !fetched.records.is_empty() && !std::mem::replace(&mut checked.end, true);
        let has_gap = fetched.first_batch().is_some_and(|first| first.base_offset > log.end);
        log.high_watermark < log.end
            && !fetched.has_last_batch
            && !self.membership.may_be_elected
            && !checked.is_uncommitted_cut
            && (is_behind || (is_first && has_gap))
    }

    /// Whether the log must begin anew, because it has records whose tombstones or markers the leader has removed.
    fn must_copy_again(&mut self, fetched: &Fetched, inspection: Inspection) -> Result<bool, Refusal> {
        let Membership {
            may_be_elected,
            is_in_isr,
            ..
        } = self.membership;
        // The topic may have been compacted until recently, or be so without this broker knowing.
        if fetched.records.is_empty() || !is_switched_on(Rule::CopyCompacted) {
            return Ok(false);
        }
        let copies = self.memory.copy.map_or(0, |copy| copy.attempts);
        if inspection.is_blank {
            let (attempts, grown_at) = (copies.saturating_add(1), inspection.now);
            self.memory.copy = Some(CopyProgress { attempts, grown_at });
            return Ok(false);
        }
        let missed = match inspection.missed {
            // Clients choose the timestamps, so these count only if the leader cannot tell.
            Missed::Recent | Missed::Perhaps if self.was_never_committed(fetched) => Missed::Nothing,
            Missed::Perhaps if fetched.has_all_tombstones => Missed::Recent,
            missed => missed,
        };
        let has_stalled = |copy: CopyProgress| copy.attempts < MAX_COPIES && copy.has_stalled(self.log, inspection.now);
        let has_missed = match missed {
            Missed::Nothing | Missed::Recent => false,
            // Every copy of a compacted log meets such gaps. They do no harm unless it has stood still.
            Missed::Perhaps => self.memory.copy.is_none_or(has_stalled),
            Missed::Outcome => copies < MAX_COPIES,
        };
        let is_unexpected = may_be_elected && (has_missed || (missed == Missed::Recent && copies == 0));
        if is_unexpected && (is_in_isr || self.memory.may_refuse()) {
            // Compaction removes only records that all electable replicas have. So this broker's metadata is outdated,
            // for example because its process was suspended. That includes the configs by which it would judge the gap.
            return Err(Refusal::TooFarBehind);
        }
        // An eligible replica stays eligible until it is in sync, so it can neither wait for good nor give up records.
        Ok(has_missed && !may_be_elected)
    }

    /// Whether no cleaner of this cluster can have touched the batches. They then lack only records that their source
    /// had lost to compaction when they were mirrored or restored.
    fn was_never_committed(&self, fetched: &Fetched) -> bool {
        fetched.first_batch().is_some_and(|first| {
            // The high watermark of a new leader may be too low. But an electable replica has all that earlier leaders
            // have committed.
            let is_past_earlier_leaders =
                self.membership.may_be_elected || first.leader_epoch == self.membership.leader_epoch;
            first.base_offset == self.log.end
                && first.base_offset >= fetched.high_watermark
                && is_past_earlier_leaders
                && is_switched_on(Rule::AcceptMirroredGaps)
        })
    }

    /// Truncates what the leader does not have, as far as its response shows. The next response may require more.
    fn cut_diverging(&mut self, theirs: Diverging, at: Offset, replaces_earlier: bool) -> Result<(), Refusal> {
        let log = self.log;
        self.check_cut(at)?;
        self.actions.push(Action::CheckRoom);
        if self.is_beyond_comparison(at, theirs.log_start) || (log.needs_replay && theirs.log_start > at) {
            self.actions.push(Action::StartAt(theirs.log_start));
        } else if log.needs_replay && at == log.end && log.last_epoch == Some(theirs.epoch) {
            // Nothing diverges. A log that awaits its repair gets only such responses (`fetcher/requests.rs`).
            self.actions.push(Action::AdvanceHighWatermark(theirs.high_watermark));
            self.actions.push(Action::AdvanceStart(theirs.log_start));
            return Err(Refusal::AwaitsReplay);
        } else {
            self.actions.push(Action::Truncate(at));
            // After an unclean election, the leader may still have the records that the removed ones have replaced.
            if replaces_earlier && !self.membership.may_be_elected && !theirs.is_leader_damaged {
                self.actions.push(Action::CopyAgain(None));
            }
        }
        self.log_truncation();
        Ok(())
    }

    /// Adjusts the log to the leader's start and end.
    fn adjust(&mut self, theirs: Range, skips_tier: bool, epoch_end: Option<Offset>, size: u64) -> Result<(), Refusal> {
        let own = self.progress();
        let awaits_replay = own.readiness == Readiness::AwaitsReplay;
        if own.readiness == Readiness::StartUnchecked {
            if own.log_start == theirs.start {
                self.memory.checked.start = true;
            } else {
                self.actions.push(Action::StartAt(theirs.start));
            }
        } else if theirs.end < own.end {
            self.check_cut(theirs.end)?;
            self.actions.push(Action::Truncate(theirs.end));
            self.log_truncation();
        } else if theirs.start > own.end && own.end == 0 && skips_tier {
            self.actions.push(Action::SkipTier);
        } else if theirs.start > own.end {
            self.actions
                .extend((size < MIN_SIZE_FOR_ROOM).then_some(Action::CheckRoom));
            self.actions.push(Action::StartAt(theirs.start));
            self.log_truncation();
        } else if own.last_epoch > self.membership.leader_epoch || (awaits_replay && own.last_epoch < 0) {
            // The log ends with a later epoch than the leader's, or has none by which a repair could identify batches.
            // That is damage which no checksum covers.
            self.actions = vec![Action::DoubtFrom(epoch_end.unwrap_or(own.log_start))];
        } else {
            return Err(Refusal::OffsetIsInRange);
        }
        Ok(())
    }

    /// A replica in the ISR keeps its committed records, because it may be elected at any moment. A leader that asks
    /// for such a cut is damaged. If it is not repaired, it will remove this replica from the ISR.
    fn check_cut(&self, from: Offset) -> Result<(), Refusal> {
        if self.membership.is_in_isr && from < self.log.committed_end() {
            return Err(Refusal::CommittedRecords { from });
        }
        Ok(())
    }

    fn check_replayed(&self) -> Result<(), Refusal> {
        if self.log.needs_replay {
            return Err(Refusal::AwaitsReplay);
        }
        Ok(())
    }

    /// Whether the log has uncommitted records below `end`, and the leader's begins at `start`, after all that they
    /// could be compared with. They may have diverged, and would leave wrong sequence numbers and open transactions.
    fn is_beyond_comparison(&self, end: Offset, start: Offset) -> bool {
        end == start && self.log.high_watermark < end && is_switched_on(Rule::DropUnconfirmed)
    }

    fn log_truncation(&mut self) {
        let (from, committed_end) = (self.log.end, self.log.committed_end());
        self.actions
            .push(Action::Log(Notice::Truncated { from, committed_end }));
    }

    fn progress(&self) -> FollowerProgress {
        self.memory.progress(self.membership, self.log)
    }
}

impl FollowerMemory {
    /// `committed` is the leader's high watermark. `grown_at` is `None` if nothing was appended.
    pub(super) fn note_append(
        &mut self,
        membership: Membership,
        log: &LogFacts,
        committed: Offset,
        grown_at: Option<Timestamp>,
    ) {
        if let (Some(copy), Some(now)) = (&mut self.copy, grown_at)
            && !copy.has_stalled(log, now)
        {
            copy.grown_at = now;
        }
        // Reaching the high watermark is not enough, because that of a leader that has just started may be far behind.
        if membership.is_in_isr && log.high_watermark >= committed {
            self.copy = None;
        }
    }

    pub(super) fn note_emptied(&mut self) {
        (self.checked.start, self.checked.is_flushed) = (true, false);
    }

    pub(super) fn note_uncommitted_cut(&mut self) {
        self.checked.is_uncommitted_cut = true;
    }

    fn may_refuse(&mut self) -> bool {
        self.refusals = self.refusals.saturating_add(1);
        self.refusals <= MAX_REFUSALS
    }
}

impl CopyProgress {
    /// Whether it has stood still for longer than tombstones and markers are kept.
    fn has_stalled(self, log: &LogFacts, now: Timestamp) -> bool {
        now.saturating_sub(self.grown_at) > log.delete_retention_ms.max(MIN_STALL_MS)
    }
}

impl Membership {
    /// Whether a follower must not truncate its doubtful records yet, because the controller could still elect it.
    pub(super) fn must_keep_doubtful(self, log: &LogFacts) -> bool {
        self.may_be_elected && log.doubt.is_some_and(|doubt| doubt.has_records)
    }
}

impl Fetched {
    fn first_batch(&self) -> Option<BatchHeader> {
        batches(&self.records).next().map(|batch| batch.header)
    }
}

impl Diverging {
    /// The highest offset at which the logs can diverge. `own` is the follower's greatest epoch that is not above the
    /// leader's, with its end offset.
    pub(crate) fn offset(self, own: Option<(LeaderEpoch, Offset)>) -> Offset {
        match own {
            // This log does not have the leader's epoch. Everything after the previous epoch is removed; the next
            // response tells whether more must go.
            Some((epoch, end)) if epoch < self.epoch => end,
            Some((_, end)) => end.min(self.end),
            None => self.end,
        }
    }
}
