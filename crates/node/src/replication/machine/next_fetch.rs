//! What a follower claims with its next fetch, and the flush that it owes before.
//!
//! The fetch offset tells the leader that the follower has all earlier records, and may take it into the ISR.

use crate::replication::fetch_tags::LogReport;
use crate::replication::machine::following::FollowerMemory;
use crate::replication::machine::{LogFacts, Membership, ReplicaMachine};
use ottla_types::rules::{Rule, is_switched_on};
use ottla_types::{LeaderEpoch, Offset};

/// The progress of a log, which the leader must not learn before a flush that is due.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct NextFetch {
    pub(in crate::replication) progress: FollowerProgress,
    pub(in crate::replication) flush: Option<DueFlush>,
}

/// Progress of a follower's log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct FollowerProgress {
    /// The log end offset, or the first doubtful offset if there is one.
    pub end: Offset,
    /// The leader epoch of the record before `end`; -1 if there is none.
    pub last_epoch: LeaderEpoch,
    pub log_start: Offset,
    pub high_watermark: Offset,
    pub readiness: Readiness,
}

/// Whether a fetch may count as progress. In all cases but the first, the replica must not join the ISR yet.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Readiness {
    Ready,
    /// Damage has hidden the state of producers. Until its repair, the log is only truncated.
    AwaitsReplay,
    /// The log is empty, and its start must be compared with the leader's.
    StartUnchecked,
    /// Records after the end are missing or damaged. They are truncated once the leader has answered.
    ToBeCut,
    /// It answers a leader that compares logs. The next change of the log, or look at it, drops the answer.
    Reports(LogReport),
}

/// Why a flush is due.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum DueFlush {
    /// The log has reached `flush.messages`.
    Messages,
    /// The next fetch may take this replica into the ISR. The old replicas of a reassignment are then deleted. Without
    /// this flush, a power failure could take records that were flushed there or here long ago.
    CaughtUp(LeaderEpoch),
    /// The same if it is unknown whether the copy is complete.
    MaybeCaughtUp,
}

/// What is not flushed in a log.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Unflushed {
    pub has_records: bool,
    pub has_reached_flush_messages: bool,
    /// Whether they take the place of flushed ones. This matters only if `ReplicaMachine::is_joining`.
    pub replaces_flushed: bool,
}

impl NextFetch {
    /// `None` if it takes `Partition::flush_before`.
    pub fn without_flush(self) -> Option<FollowerProgress> {
        self.flush.is_none().then_some(self.progress)
    }
}

impl FollowerProgress {
    /// The state of a new log.
    pub(crate) const EMPTY: FollowerProgress = FollowerProgress {
        end: 0,
        last_epoch: -1,
        log_start: 0,
        high_watermark: 0,
        readiness: Readiness::Ready,
    };
}

impl ReplicaMachine {
    pub fn next_fetch(&self, log: &LogFacts, flush: Option<DueFlush>) -> NextFetch {
        let progress = self
            .follower()
            .copied()
            .unwrap_or_default()
            .progress(self.membership, log);
        NextFetch { progress, flush }
    }
}

impl FollowerMemory {
    pub(super) fn progress(&self, membership: Membership, log: &LogFacts) -> FollowerProgress {
        // The leader is told only what is certainly here. Otherwise this replica would count as in sync.
        let (end, last_epoch) = log
            .doubt
            .map_or((log.end, log.last_epoch), |doubt| (doubt.from, doubt.last_epoch));
        let readiness = if log.doubt.is_some() && !membership.must_keep_doubtful(log) {
            Readiness::ToBeCut
        } else if self.is_start_unchecked(membership, log) {
            Readiness::StartUnchecked
        } else if log.needs_replay {
            Readiness::AwaitsReplay
        } else {
            Readiness::Ready
        };
        FollowerProgress {
            end,
            last_epoch: last_epoch.unwrap_or(-1),
            log_start: log.start,
            high_watermark: log.high_watermark,
            readiness,
        }
    }

    /// An empty log has no leader epochs, so the leader cannot tell whether it diverges. After a loss or an unclean
    /// election, the leader may have new records at offsets that were deleted here.
    fn is_start_unchecked(&self, membership: Membership, log: &LogFacts) -> bool {
        !membership.may_be_elected
            && log.start > 0
            && log.start == log.end
            && !self.checked.start
            && is_switched_on(Rule::CheckEmptyLogs)
    }

    /// `committed` is the leader's high watermark.
    pub(super) fn flush_after_append(
        &self,
        membership: Membership,
        log: &LogFacts,
        unflushed: Unflushed,
        committed: Offset,
    ) -> Option<DueFlush> {
        let has_caught_up = log.end >= committed && log.end > log.start;
        let is_due = !self.checked.is_flushed || (unflushed.has_records && unflushed.replaces_flushed);
        if unflushed.is_copy(membership, log) && has_caught_up && is_due {
            return Some(DueFlush::CaughtUp(membership.leader_epoch));
        }
        unflushed.has_reached_flush_messages.then_some(DueFlush::Messages)
    }
}

impl Unflushed {
    /// That fetch confirms all records, even those whose append was followed by an error or a crash.
    pub(super) fn flush_before_first_fetch(self, membership: Membership, log: &LogFacts) -> Option<DueFlush> {
        if self.is_copy(membership, log) && self.has_records {
            return Some(DueFlush::MaybeCaughtUp);
        }
        self.has_reached_flush_messages.then_some(DueFlush::Messages)
    }

    /// Whether the log must be flushed before it joins the ISR, because it then replaces records that were flushed
    /// long ago.
    fn is_copy(self, membership: Membership, log: &LogFacts) -> bool {
        membership.is_being_added || (!membership.is_in_isr && (self.replaces_flushed || log.replaces_deleted_records))
    }
}
