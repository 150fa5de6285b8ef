//! The flushes that a follower owes before its next fetch, which tells the leader that it has the records.
//!
//! They can take seconds. So they hold no lock of the partition, for which the broker's metadata would wait.

use crate::replication::follower::FollowerProgress;
use crate::replication::partition::{Partition, PartitionState};
use ottla_disk::log::{Access, Log};
use ottla_records::validate::Rejection;
use ottla_types::topics::SHARE_GROUP_STATE;
use ottla_types::{LeaderEpoch, Offset, Timestamp};
use std::sync::atomic::Ordering;

/// The progress of a log, which the leader must not learn before a flush that is due.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Unconfirmed {
    progress: FollowerProgress,
    flush: Option<DueFlush>,
}

/// Why a flush is due.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum DueFlush {
    /// The log has reached `flush.messages`.
    Messages,
    /// The next fetch may take this replica into the ISR. The old replicas of a reassignment are then deleted. Without
    /// this flush, a power failure could take records that were flushed there or here long ago.
    CaughtUp(LeaderEpoch),
    /// The same if it is unknown whether the copy is complete.
    MaybeCaughtUp,
}

impl Unconfirmed {
    pub(super) fn new(progress: FollowerProgress, flush: Option<DueFlush>) -> Unconfirmed {
        Unconfirmed { progress, flush }
    }

    /// `None` if it takes `Partition::confirm`.
    pub fn without_flush(self) -> Option<FollowerProgress> {
        self.flush.is_none().then_some(self.progress)
    }
}

impl Partition {
    /// Carries out the flush that is due. This blocks.
    pub(crate) fn confirm(&self, unconfirmed: Unconfirmed, now: Timestamp) -> Result<FollowerProgress, Rejection> {
        if let Some(flush) = unconfirmed.flush {
            let log = self.log();
            // The flush of a whole copy must not look like a stalled disk.
            let _access = matches!(flush, DueFlush::Messages).then(|| log.begin_access(Access::Flush));
            log.flush(log.end_offset(), now)?;
            if let DueFlush::CaughtUp(epoch) = flush {
                self.as_follower.flushed_in.store(epoch, Ordering::Relaxed);
            }
        }
        Ok(unconfirmed.progress)
    }

    /// A truncation flushes its segment under the partition's lock. After this, little is left for that.
    pub(crate) fn flush_before_cut(&self, now: Timestamp) -> Result<(), Rejection> {
        let log = self.log();
        if log.is_end_unproven() || log.needs_repair() {
            return Ok(());
        }
        log.flush(log.high_watermark(), now)
    }

    pub(super) fn flush_due_after_append(&self, state: &PartitionState, committed: Offset) -> Option<DueFlush> {
        let log = &state.log;
        if is_unflushed_copy(state) {
            let (end, epoch) = (log.end_offset(), state.role.leader_epoch);
            let is_due = self.as_follower.flushed_in.load(Ordering::Relaxed) != epoch
                || (end > log.recovery_point() && log.has_unflushed_copy());
            if end >= committed && end > log.log_start() && is_due {
                return Some(DueFlush::CaughtUp(epoch));
            }
        }
        log.has_reached_flush_messages().then_some(DueFlush::Messages)
    }
}

/// That fetch confirms all records, even those whose append was followed by an error or a crash.
pub(super) fn due_before_first_fetch(state: &PartitionState) -> Option<DueFlush> {
    let log = &state.log;
    if is_unflushed_copy(state) && log.end_offset() > log.recovery_point() {
        return Some(DueFlush::MaybeCaughtUp);
    }
    log.has_reached_flush_messages().then_some(DueFlush::Messages)
}

/// Whether the log must be flushed before it joins the ISR, because it then replaces records that were flushed long ago.
fn is_unflushed_copy(state: &PartitionState) -> bool {
    state.is_being_added
        || (!state.is_in_isr && (state.log.has_unflushed_copy() || replaces_deleted_records(&state.log)))
}

/// Whether records are deleted from this log because later ones replace them.
pub(super) fn replaces_deleted_records(log: &Log) -> bool {
    **log.topic() == *SHARE_GROUP_STATE
}
