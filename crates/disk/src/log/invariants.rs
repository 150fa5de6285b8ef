//! What must be true of a `Log` whenever its writer lock is free.
//!
//! A failed check is always a bug here, never bad input: each rule holds whatever the files or the leader contain.
//!
//! Rules that take constant time are checked whenever the lock is released, so a new method cannot forget them. A
//! violation ends the node. Lists are checked where they are loaded, replaced or stored as a whole, and only by builds
//! with debug assertions.

use crate::log::epochs::Epochs;
use crate::log::producers::Producers;
use crate::log::replica::{Log, Writer};
use crate::storage::segment::Segment;
use ottla_system::invariant;
use ottla_system::locks::MutexGuard;
use ottla_system::locks::atomic::Ordering;
use ottla_types::{Offset, ProducerId};
use std::ops::{Deref, DerefMut};
use std::sync::Arc;

/// In `tests/schedules/`, each lock of a check would be one more point to switch tasks at, which hides rare races.
const ENABLED: bool = cfg!(not(schedules));

/// Holds the writer lock of a log, and checks the invariants before it releases it.
pub(crate) struct WriterGuard<'a> {
    pub(super) log: &'a Log,
    pub(super) writer: MutexGuard<'a, Writer>,
}

impl Drop for WriterGuard<'_> {
    fn drop(&mut self) {
        // An I/O error may interrupt a change anywhere. The log is offline then.
        if ENABLED && !self.log.is_failed() && !std::thread::panicking() {
            let end = self.log.check_tail();
            self.log.check_offsets(&self.writer, end);
            self.log.check_last_stable_offset(&self.writer.producers);
        }
    }
}

impl Deref for WriterGuard<'_> {
    type Target = Writer;

    fn deref(&self) -> &Writer {
        &self.writer
    }
}

impl DerefMut for WriterGuard<'_> {
    fn deref_mut(&mut self) -> &mut Writer {
        &mut self.writer
    }
}

impl Log {
    /// Checks all rules: the lists here, and the others when the guard is dropped.
    pub(super) fn check_invariants(&self) {
        if ENABLED {
            let writer = self.writer();
            self.check_segment_order(&self.segments());
            self.check_epoch_order(&self.epochs());
            self.check_open_transactions(&writer.producers);
        }
    }

    fn check_offsets(&self, writer: &Writer, end: Offset) {
        let offsets = [self.log_start(), self.local_start(), self.high_watermark(), end];
        invariant!(
            offsets.is_sorted(),
            "{}: log start, local start, high watermark and log end are out of order: {offsets:?}",
            self.name
        );
        for (what, offset) in [
            ("recovery point", self.recovery_point()),
            ("target of the flush", writer.flushing_to),
            ("end in remote storage", self.copied_end()),
        ] {
            invariant!(
                offset <= end,
                "{}: the {what} {offset} is beyond the log end {end}",
                self.name
            );
        }
    }

    /// The segments cover the local offsets, and readers see exactly what the active one has. Returns the log end offset.
    fn check_tail(&self) -> Offset {
        let check = |holds: bool, problem: &str| invariant!(holds, "{}: {problem}", self.name);
        let segments = self.segments();
        let tail = self.tail();
        check(
            segments
                .first()
                .is_some_and(|first| first.base_offset <= self.local_start()),
            "the first segment begins after the local start",
        );
        check(
            segments.last().is_some_and(|active| Arc::ptr_eq(active, &tail.segment)),
            "the tail is not in the active segment",
        );
        check(
            tail.segment.base_offset <= tail.end_offset,
            "the active segment begins after the log end",
        );
        check(
            tail.size == tail.segment.size(),
            "the tail is not at the end of the active segment",
        );
        tail.end_offset
    }

    /// Readers use a copy of the first unstable offset. An outdated one would show them open transactions.
    fn check_last_stable_offset(&self, producers: &Producers) {
        let first_unstable = producers.first_unstable_offset().unwrap_or(Offset::MAX);
        invariant!(
            self.first_unstable.load(Ordering::Acquire) == first_unstable.max(self.log_start()),
            "{}: the last stable offset does not fit the open transactions",
            self.name
        );
        invariant!(
            producers
                .ongoing()
                .take(1)
                .all(|oldest| has_producer(producers, oldest)),
            "{}: the oldest open transaction has no producer",
            self.name
        );
    }

    pub(super) fn check_open_transactions(&self, producers: &Producers) {
        debug_assert!(
            producers
                .ongoing()
                .all(|transaction| has_producer(producers, transaction)),
            "{}: an open transaction has no producer",
            self.name
        );
    }

    pub(super) fn check_segment_order(&self, segments: &[Arc<Segment>]) {
        debug_assert!(!segments.is_empty(), "{}: there is no segment", self.name);
        debug_assert!(
            segments.is_sorted_by(|one, next| one.base_offset < next.base_offset),
            "{}: the segments are out of order",
            self.name
        );
    }

    pub(super) fn check_epoch_order(&self, epochs: &Epochs) {
        debug_assert!(
            epochs
                .entries()
                .is_sorted_by(|one, next| one.epoch < next.epoch && one.start <= next.start),
            "{}: the leader epochs are out of order: {epochs:?}",
            self.name
        );
    }
}

/// Whether the producer of an open transaction knows of it. Otherwise no marker could end it.
fn has_producer(producers: &Producers, (first_offset, id): (Offset, ProducerId)) -> bool {
    producers.get(id).and_then(|producer| producer.txn_first_offset) == Some(first_offset)
}
