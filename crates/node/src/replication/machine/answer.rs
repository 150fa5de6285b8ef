//! A follower's answer to a leader that compares logs.
//!
//! A later leader epoch does not prove that a follower has all records of an earlier one. So the leader's `Question`
//! names the end of its log, and a follower with a longer one reports whether it has that end. Kafka's followers report
//! nothing, and count only if their last epoch is the leader's.

use crate::replication::fetch_tags::{LogReport, Question};
use crate::replication::machine::{Action, LogEnd, LogFacts, Readiness, ReplicaMachine, State};
use ottla_types::rules::{Rule, is_switched_on};
use ottla_types::{LeaderEpoch, Offset};

/// How a follower's log relates to the one in a `Question`.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Overlap {
    theirs: Question,
    /// Whether the follower has the leader's last record.
    is_prefix: bool,
    /// How many of the leader's last offsets were never committed, because a later leader has committed other records
    /// in their place. That happens if its files were restored from a copy. Compaction may also have left no batch of
    /// the leader's last epoch here.
    overruled_offsets: Option<i64>,
}

impl Overlap {
    /// `common` is the follower's latest epoch up to the leader's last one, with its end offset. `committed_epoch` is
    /// that of the follower's last committed record, and `epoch` the present one.
    pub(super) fn of(
        theirs: Question,
        common: Option<(LeaderEpoch, Offset)>,
        committed_epoch: Option<LeaderEpoch>,
        high_watermark: Offset,
        epoch: LeaderEpoch,
    ) -> Overlap {
        let is_later = committed_epoch.is_some_and(|later| theirs.last_epoch < later && later < epoch);
        let is_overruled = |end: &Offset| is_later && theirs.high_watermark <= *end && high_watermark > *end;
        let common_end = common.map(|(_, end)| end.min(theirs.end));
        Overlap {
            theirs,
            is_prefix: common.is_some_and(|(common, end)| common == theirs.last_epoch && end >= theirs.end),
            overruled_offsets: common_end.filter(is_overruled).map(|end| theirs.end - end),
        }
    }

    /// Whether the follower has all records of the leader that are not overruled.
    pub(super) fn has_all(&self) -> bool {
        self.is_prefix || self.overruled_offsets.is_some()
    }
}

impl ReplicaMachine {
    /// Adds a report to the next fetch if an ordinary one would not tell the leader enough.
    pub(super) fn answer(
        &mut self,
        overlap: &Overlap,
        log: &LogFacts,
        own: &LogEnd,
        was_lost: bool,
    ) -> Vec<Action<'static>> {
        let theirs = overlap.theirs;
        let mut next = self.next_fetch(log, None);
        let certain_end = next.progress.end;
        // Doubtful records are still better than none.
        let counts_doubtful = (overlap.is_prefix && own.has_lost_records) || theirs.start == theirs.end;
        let (end, last_epoch) = match log.doubt {
            Some(doubt) if !counts_doubtful => (doubt.from, doubt.last_epoch),
            _ => (own.end, own.last_epoch),
        };
        let overruled_offsets = overlap.overruled_offsets.unwrap_or(0);
        let is_longer = end.saturating_add(overruled_offsets) > theirs.end;
        // An empty log has no epoch, so the leader could not tell it from one that is new or was lost.
        let are_both_empty = [theirs.start, log.start, certain_end] == [theirs.end; 3];
        let is_established = !was_lost && log.doubt.is_none() && !self.membership.is_being_added;
        if are_both_empty && is_established && is_switched_on(Rule::CountEmptyLogs) {
            next.progress.readiness = Readiness::Reports(LogReport::Empty { end: certain_end });
        } else if is_longer || (log.needs_replay && log.doubt.is_none()) {
            next.progress.readiness = Readiness::Reports(LogReport::Reaches {
                end,
                last_epoch: last_epoch.or(log.last_epoch).unwrap_or(0),
                has_leaders_records: overlap.has_all() && is_longer,
                overruled_offsets,
            });
            if is_longer && let State::Following(memory) = self.state {
                self.state = State::Ahead(memory);
            }
        }
        vec![Action::Fetch(next)]
    }
}
