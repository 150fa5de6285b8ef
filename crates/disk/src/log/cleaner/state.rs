//! State that each log keeps for its compaction.

use crate::log::replica::Log;
use ottla_system::locks::atomic::{AtomicBool, AtomicI64, AtomicU64, AtomicUsize, Ordering};
use ottla_types::clock::ClockStep;
use ottla_types::{Offset, Timestamp};

/// Value of `cleaned_to` before the first round.
const NEVER: Offset = -1;

/// Compaction state of one log.
pub struct CleanerState {
    /// End offset of the last round, or -1.
    cleaned_to: AtomicI64,
    purged_below: AtomicI64,
    /// No cleaner selects this log before this time.
    rests_until: AtomicI64,
    /// Whether a cleaner or a repair has reserved the log.
    busy: AtomicBool,
    /// Whether retention waits for the end of the current round.
    owes_retention: AtomicBool,
    /// How often the log was truncated. A cleaner that started before the last truncation must not replace any
    /// segments.
    cuts: AtomicU64,
    /// Number of copies being made in other log dirs. The log is not compacted meanwhile: a copy could miss a tombstone
    /// but have the old value.
    copies: AtomicUsize,
}

impl Default for CleanerState {
    fn default() -> CleanerState {
        CleanerState {
            cleaned_to: AtomicI64::new(NEVER),
            purged_below: AtomicI64::new(0),
            rests_until: AtomicI64::new(Timestamp::MIN),
            busy: AtomicBool::new(false),
            owes_retention: AtomicBool::new(false),
            cuts: AtomicU64::new(0),
            copies: AtomicUsize::new(0),
        }
    }
}

impl CleanerState {
    /// Tombstones and markers may have been removed below this offset, here or on the replica that was copied. This is
    /// not stored, so a start assumes it of all records of a compacted log.
    pub fn purged_below(&self) -> Offset {
        self.purged_below.load(Ordering::Acquire)
    }

    /// Whether its last round of compaction has failed, and the cleaner does not try again yet.
    pub fn is_uncleanable(&self, now: Timestamp) -> bool {
        now < self.rests_until.load(Ordering::Acquire)
    }

    /// Call this before readers can see the gap.
    pub(crate) fn note_purged(&self, below: Offset) {
        self.purged_below.fetch_max(below, Ordering::AcqRel);
    }

    /// End offset of the last round of compaction; `None` if there was none.
    pub(crate) fn cleaned_to(&self) -> Option<Offset> {
        Some(self.cleaned_to.load(Ordering::Acquire)).filter(|offset| *offset != NEVER)
    }

    pub(crate) fn is_compacted_beyond(&self, offset: Offset) -> bool {
        self.cleaned_to().is_some_and(|cleaned_to| offset < cleaned_to)
    }

    pub(crate) fn set_cleaned_to(&self, offset: Option<Offset>) {
        self.cleaned_to
            .store(offset.unwrap_or(NEVER).max(NEVER), Ordering::Release);
    }

    /// Call this if a copy is given up that `Log::copy_begins` has announced.
    pub(crate) fn copy_ended(&self) {
        let less = |copies: usize| copies.checked_sub(1);
        let _ = self.copies.try_update(Ordering::AcqRel, Ordering::Acquire, less);
    }

    pub(crate) fn cuts(&self) -> u64 {
        self.cuts.load(Ordering::Acquire)
    }

    /// Whether the log is still as it was when its `cuts` were read, and may be cleaned.
    pub(crate) fn is_current(&self, cuts: u64) -> bool {
        self.cuts() == cuts && self.copies.load(Ordering::Acquire) == 0
    }

    /// Notes that the log was truncated to `end`, which stops a running round. The caller holds the writer lock.
    pub(crate) fn cut_to(&self, end: Offset) {
        self.cuts.fetch_add(1, Ordering::AcqRel);
        self.cleaned_to.fetch_min(end, Ordering::AcqRel);
        // Damage that has stopped the compaction may be gone now.
        self.rest_until(Timestamp::MIN);
    }

    /// Reserves the log until `release`, so that nothing else rewrites its segments. Returns `false` if it is reserved
    /// already. A repair calls this directly, because it must not wait for a rest to end, or for a move.
    pub(crate) fn reserve(&self) -> bool {
        !self.busy.swap(true, Ordering::AcqRel)
    }

    /// Like `reserve`, but also returns `false` while the log rests after a failed round, or is being copied.
    pub(crate) fn reserve_for_compaction(&self, now: Timestamp) -> bool {
        !self.is_uncleanable(now) && self.copies.load(Ordering::Acquire) == 0 && self.reserve()
    }

    /// Returns whether a cleaner is at work, and will apply retention afterwards. A deleted segment would void its
    /// round, and a log whose rounds never end would keep all others from being compacted.
    pub(crate) fn defer_retention(&self) -> bool {
        let is_busy = self.busy.load(Ordering::Acquire);
        self.owes_retention.store(is_busy, Ordering::Relaxed);
        is_busy
    }

    pub(crate) fn take_deferred_retention(&self) -> bool {
        self.owes_retention.swap(false, Ordering::Relaxed)
    }

    pub(crate) fn release(&self) {
        self.busy.store(false, Ordering::Release);
    }

    pub(crate) fn clock_was_set(&self, step: ClockStep) {
        self.rest_until(step.due(self.rests_until.load(Ordering::Acquire)));
    }

    pub(crate) fn rest_until(&self, until: Timestamp) {
        self.rests_until.store(until, Ordering::Release);
    }
}

impl Log {
    /// Call this before a copy of the log begins in another log dir.
    pub(crate) fn copy_begins(&self) {
        // Waits for a compacted segment that is just replacing the old ones.
        let _writer = self.writer();
        self.cleaning.copies.fetch_add(1, Ordering::AcqRel);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_log_that_rests_can_be_reserved_only_for_a_repair_until_it_is_truncated() {
        let state = CleanerState::default();
        state.set_cleaned_to(Some(9));
        state.rest_until(100);
        assert!(!state.reserve_for_compaction(99));
        assert_eq!([state.reserve(), state.reserve()], [true, false]);
        state.release();
        let cuts = state.cuts();
        state.cut_to(5);
        assert!(state.reserve_for_compaction(99) && !state.is_current(cuts));
        assert_eq!(state.cleaned_to(), Some(5));
    }
}
