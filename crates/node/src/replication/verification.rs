//! Verifies a log piece by piece for `background/scrubber.rs`, and begins its repair if it is damaged.
//!
//! A leader steps aside, which ends its leader epoch. A follower stays in its epoch, so the leader may still get requests that
//! name the old end of its log, and take it back into the ISR. Therefore its fetcher begins the repair, between two requests,
//! and the replica counts as LOST from before it cuts its log until it has caught up itself.

use crate::replication::damage::has_damaged_batch;
use crate::replication::follower::{FollowerProgress, storage_error};
use crate::replication::partition::Partition;
use ottla_base::blocking::may_take_long;
use ottla_base::record::batch::batches;
use ottla_base::record::validate::Rejection;
use ottla_base::types::{LeaderEpoch, Offset};
use ottla_disk::log::{Health, Log, ReadError};
use std::ops::Range;
use std::sync::atomic::{AtomicBool, AtomicI64, Ordering};

/// How many bytes `verify_beginning` reads, unless one batch is larger.
const VERIFIED_AT_ONCE: u32 = 1 << 20;
/// Stands for `None` in an atomic offset.
const NO_OFFSET: Offset = -1;

/// Result of `Partition::verify_beginning`.
pub(crate) struct Verified {
    /// Where to continue.
    pub next_offset: Offset,
    pub bytes: usize,
}

/// The repair of damage that was found in the log of a follower.
pub(super) struct Repair {
    /// The offset of damage that waits for the fetcher.
    damaged_at: AtomicI64,
    /// Whether a repair has begun in this round of the scrub.
    has_begun: AtomicBool,
    /// The high watermark when the repair began, until the log has caught up with the leader.
    had_committed: AtomicI64,
}

impl Repair {
    pub fn new() -> Repair {
        Repair {
            damaged_at: AtomicI64::new(NO_OFFSET),
            has_begun: AtomicBool::new(false),
            had_committed: AtomicI64::new(NO_OFFSET),
        }
    }

    pub fn is_copying(&self) -> bool {
        self.had_committed.load(Ordering::Acquire) != NO_OFFSET
    }

    /// Drops a repair that has not begun yet. The damage is found again later.
    pub fn postpone(&self) {
        self.damaged_at.store(NO_OFFSET, Ordering::Release);
    }

    /// Call this when the replica has caught up.
    pub fn end(&self) {
        self.had_committed.store(NO_OFFSET, Ordering::Release);
    }

    /// Call this when the replica is elected, and has taken back its spares. If it lacks committed records, it waits for another replica.
    pub fn interrupt(&self, log: &Log) {
        let had_committed = self.had_committed.swap(NO_OFFSET, Ordering::AcqRel);
        if log.end_offset() < had_committed
            && let Err(error) = log.degrade(Health::Short { until: had_committed })
        {
            log.check_disk_error(&error);
        }
    }
}

impl Partition {
    /// Call this before each further round of the scrub.
    pub(crate) fn allow_another_repair(&self) {
        self.as_follower.repair.has_begun.store(false, Ordering::Release);
    }

    /// Reads the first batches at these offsets. After damage, the log is copied again from there on, so nothing is left to verify.
    /// The caller has checked that other replicas are in sync. Returns `None` if it has to try again later.
    pub(crate) fn verify_beginning(&self, offsets: Range<Offset>) -> Option<Verified> {
        let done = Verified {
            next_offset: offsets.end,
            bytes: 0,
        };
        let (log, repair) = (self.log(), &self.as_follower.repair);
        if repair.has_begun.load(Ordering::Acquire) {
            return Some(done);
        }
        if log.doubtful_from().is_some() || repair.is_copying() || !self.brokers.can_report_log_dirs() {
            return None;
        }
        let from = offsets.start.max(log.log_start());
        match verify_batches(&log, from..offsets.end) {
            Err(error) if error.is_damage() && self.role().leads => self.step_aside(from).ok()?.then_some(done),
            Err(error) if error.is_damage() => {
                repair.damaged_at.store(from, Ordering::Release);
                self.brokers.repair_events.fetch_add(1, Ordering::Release);
                None
            }
            verified => verified.ok(),
        }
    }

    /// Marks the log as doubtful if `verify_beginning` has found damage. The fetcher calls this after a response, because a follower
    /// must not give up its place in the ISR if its leader is gone.
    pub(crate) fn begin_repair(&self, epoch: LeaderEpoch) -> Result<FollowerProgress, Rejection> {
        self.follow(epoch, |held| {
            let repair = &self.as_follower.repair;
            let offset = repair.damaged_at.swap(NO_OFFSET, Ordering::AcqRel);
            // The scrub may have found the same damage again while its repair began.
            if offset != NO_OFFSET && !repair.is_copying() {
                self.observations.note_damage(offset);
                repair.had_committed.store(held.log.high_watermark(), Ordering::Release);
                may_take_long(|| self.mark_doubtful(&held.log, offset, "it is copied again")).map_err(storage_error)?;
                repair.has_begun.store(true, Ordering::Release);
            }
            Ok(())
        })
    }
}

/// Reads the first batches at these offsets, and fails if they are damaged.
fn verify_batches(log: &Log, offsets: Range<Offset>) -> Result<Verified, ReadError> {
    // The log may have been truncated since the offsets were chosen.
    let slice = log.read(offsets.start.min(log.end_offset()), VERIFIED_AT_ONCE, true, offsets.end)?;
    let bytes = slice.bytes()?;
    if bytes.len() < slice.length() as usize || has_damaged_batch(log, slice.first_offset, &bytes) {
        return Err(ReadError::Corrupt);
    }
    let headers = Vec::from_iter(batches(&bytes).map(|batch| batch.header));
    let next_offset = match &headers[..] {
        // The gap may come from a flipped bit. The next read compares the last batch with the one after it.
        [.., before, last] if before.next_offset() < last.base_offset => before.next_offset(),
        [.., last] => last.next_offset(),
        [] => offsets.end,
    };
    let bytes = bytes.len();
    Ok(Verified { next_offset, bytes })
}
