//! What must be true of a `Log` whenever its writer lock is free.
//!
//! A failed check is always a bug here, never bad input: each rule holds whatever the files or the leader contain.
//!
//! Rules that take constant time are checked whenever the lock is released, so a new method cannot forget them. A
//! violation ends the node. Lists are checked where they are loaded, replaced or stored as a whole, and only by builds
//! with debug assertions: see `Segments::new` and `EpochCache`.

use crate::log::offsets::LogOffsets;
use crate::log::producers::Producers;
use crate::log::replica::{Log, Writer};
use crate::log::segments::Segments;
use crate::log::tail::Tail;
use ottla_system::invariant;
use ottla_system::locks::MutexGuard;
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
            let Log { name, offsets, .. } = self.log;
            let segments = self.log.segments();
            let end = self.log.tail().check(name, &segments, offsets.local_start());
            offsets.check_order(name, self.writer.flushing_to, end);
            self.writer.producers.check_unstable(name, offsets);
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
    /// Checks the rules of a new log. Its lists of segments and epochs have checked themselves.
    pub(super) fn check_invariants(&self) {
        if ENABLED {
            self.writer().producers.check_open_transactions(&self.name);
        }
    }
}

impl LogOffsets {
    fn check_order(&self, name: &str, flushing_to: Offset, end: Offset) {
        let offsets = [self.log_start(), self.local_start(), self.high_watermark(), end];
        invariant!(
            offsets.is_sorted(),
            "{name}: log start, local start, high watermark and log end are out of order: {offsets:?}"
        );
        for (what, offset) in [
            ("recovery point", self.recovery_point()),
            ("target of the flush", flushing_to),
            ("end in remote storage", self.copied_end()),
        ] {
            invariant!(offset <= end, "{name}: the {what} {offset} is beyond the log end {end}");
        }
    }
}

impl Tail {
    /// The segments cover the local offsets, and readers see exactly what the active one has. Returns the log end
    /// offset.
    fn check(&self, name: &str, segments: &Segments, local_start: Offset) -> Offset {
        let check = |holds: bool, problem: &str| invariant!(holds, "{name}: {problem}");
        check(
            segments.base_offset() <= local_start,
            "the first segment begins after the local start",
        );
        check(
            Arc::ptr_eq(segments.active(), &self.segment),
            "the tail is not in the active segment",
        );
        check(
            self.segment.base_offset <= self.end_offset,
            "the active segment begins after the log end",
        );
        check(
            self.size == self.segment.size(),
            "the tail is not at the end of the active segment",
        );
        self.end_offset
    }
}

impl Producers {
    /// Readers use a copy of the first unstable offset. An outdated one would show them open transactions.
    fn check_unstable(&self, name: &str, offsets: &LogOffsets) {
        let first_unstable = self.first_unstable_offset().unwrap_or(Offset::MAX);
        invariant!(
            offsets.first_unstable() == first_unstable.max(offsets.log_start()),
            "{name}: the last stable offset does not fit the open transactions"
        );
        invariant!(
            self.ongoing().take(1).all(|oldest| has_producer(self, oldest)),
            "{name}: the oldest open transaction has no producer"
        );
    }

    pub(super) fn check_open_transactions(&self, name: &str) {
        debug_assert!(
            self.ongoing().all(|transaction| has_producer(self, transaction)),
            "{name}: an open transaction has no producer"
        );
    }
}

/// Whether the producer of an open transaction knows of it. Otherwise no marker could end it.
fn has_producer(producers: &Producers, (first_offset, id): (Offset, ProducerId)) -> bool {
    producers.get(id).and_then(|producer| producer.txn_first_offset) == Some(first_offset)
}
