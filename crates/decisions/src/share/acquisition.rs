//! Hands records of a share partition to a consumer.
//!
//! The caller asks which offsets are worth reading (`wanted`), reads the headers of their batches without a lock, and
//! passes them to `acquire`. Other consumers may have taken some of the records meanwhile.

use crate::share::partition::{Delivery, Run};
use crate::share::{SharePartition, ShareSettings};
use ottla_types::Offset;
use ottla_types::clock::Uptime;
use std::ops::Range;

/// Consumers get whole batches, even beyond `share.partition.max.record.locks`, but only by this many offsets. That
/// limits the memory of a share partition, and lets its state fit into one record.
const MAX_OVERSHOOT: i64 = 20_000;

/// A record batch of the log.
#[derive(Clone, Debug)]
pub struct BatchSpan {
    pub offsets: Range<Offset>,
    /// Whether the group must not see it, because its transaction was aborted.
    pub is_hidden: bool,
}

/// The limits of one fetch.
#[derive(Clone, Copy, Debug)]
pub struct AcquireLimits<'a> {
    pub member: &'a str,
    pub max_records: i64,
    /// The consumer likes to acknowledge this many records at once, so new records are split into ranges of that size.
    pub batch_size: i64,
    /// Whether `max_records` holds even within a batch (KIP-1206).
    pub is_strict: bool,
    pub now: Uptime,
}

/// Records that a consumer has acquired.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Acquired {
    pub offsets: Range<Offset>,
    pub delivery_count: i16,
}

impl SharePartition {
    /// The offsets that hold the next `max_records` records to deliver. `None` if too many records are in flight.
    pub fn wanted(&self, max_records: i64, settings: &ShareSettings) -> Option<Range<Offset>> {
        let available = self.runs.iter().filter(|(_, run)| run.delivery == Delivery::Available);
        let available = available.map(|(first, run)| *first..run.end);
        let new = self.end..self.start.saturating_add(settings.max_record_locks);
        let mut wanted = None::<Range<Offset>>;
        let mut left = max_records;
        for offsets in available.chain([new]).filter(|offsets| !offsets.is_empty()) {
            if left <= 0 {
                break;
            }
            let taken = left.min(offsets.end - offsets.start);
            wanted = Some(wanted.map_or(offsets.start, |wanted| wanted.start)..offsets.start + taken);
            left -= taken;
        }
        wanted
    }

    /// Locks available records for a member. `batches` are the consecutive batches that a read from `from` has
    /// returned.
    pub fn acquire(
        &mut self,
        from: Offset,
        batches: &[BatchSpan],
        limits: &AcquireLimits<'_>,
        settings: &ShareSettings,
    ) -> Vec<Acquired> {
        let (Some(first), Some(last)) = (batches.first(), batches.last()) else {
            return Vec::new();
        };
        // Compaction has removed the records before the first batch.
        self.pass_over(from..first.offsets.start);
        self.extend_in_flight(batches, limits, settings);
        for hidden in batches.iter().filter(|batch| batch.is_hidden) {
            self.archive_available(hidden.offsets.clone());
        }
        let chosen = self.choose(first.offsets.start..last.offsets.end, batches, limits, settings);
        let lock = Delivery::Acquired(limits.member.into(), limits.now + settings.lock_duration_ms.into());
        for acquired in &chosen {
            for (_, run) in self.runs_within(acquired.offsets.clone()) {
                (run.delivery, run.count) = (lock.clone(), acquired.delivery_count);
            }
        }
        self.advance();
        chosen
    }

    /// Undoes `acquire` for records that are not sent after all.
    pub fn give_back(&mut self, member: &str, acquired: &[Acquired]) {
        for acquired in acquired {
            let runs = self.runs_within(acquired.offsets.clone());
            for (_, run) in runs.filter(|(_, run)| run.is_held_by(member)) {
                (run.delivery, run.count) = (Delivery::Available, run.count - 1);
            }
        }
    }

    /// Archives offsets that have no records. `offsets` must not begin after the end offset.
    fn pass_over(&mut self, offsets: Range<Offset>) {
        if !offsets.is_empty() {
            self.extend_to(offsets.end, Delivery::Available, 0);
            self.archive_available(offsets);
            self.advance();
        }
    }

    fn archive_available(&mut self, offsets: Range<Offset>) {
        self.settle(offsets, |run| {
            (run.delivery == Delivery::Available).then_some(Delivery::Archived)
        });
    }

    /// Moves the end offset past the batches that this consumer may get, as far as the limit of locks allows.
    fn extend_in_flight(&mut self, batches: &[BatchSpan], limits: &AcquireLimits<'_>, settings: &ShareSettings) {
        let Some(wanted) = self.wanted(limits.max_records, settings) else {
            return;
        };
        let largest_end = self.start.saturating_add(settings.max_record_locks + MAX_OVERSHOOT);
        let mut end = self.end;
        for batch in batches.iter().take_while(|batch| batch.offsets.start < wanted.end) {
            if !limits.is_strict && batch.offsets.start - self.end >= limits.batch_size {
                self.extend_to(batch.offsets.start, Delivery::Available, 0);
            }
            end = batch.offsets.end.min(largest_end);
        }
        if wanted.end > self.end {
            self.extend_to(end, Delivery::Available, 0);
        }
    }

    /// Chooses among the available records that were read.
    fn choose(
        &self,
        read: Range<Offset>,
        batches: &[BatchSpan],
        limits: &AcquireLimits<'_>,
        settings: &ShareSettings,
    ) -> Vec<Acquired> {
        let mut chosen = Vec::<Acquired>::new();
        let mut left = limits.max_records;
        let mut previous: Option<&Run> = None;
        for (first, run) in self.runs.range(..read.end) {
            let offsets = read.start.max(*first)..run.end.min(read.end);
            if run.delivery != Delivery::Available || offsets.is_empty() {
                continue;
            }
            let cap = cap_after_failures(run, settings);
            if left <= 0 || (cap.is_some() && !chosen.is_empty()) {
                break;
            }
            let mut end = offsets.start.saturating_add(left);
            if !limits.is_strict {
                let index = batches.partition_point(|batch| batch.offsets.end < end);
                end = batches.get(index).map_or(end, |batch| batch.offsets.end);
            }
            let end = end
                .min(offsets.end)
                .min(offsets.start.saturating_add(cap.unwrap_or(i64::MAX)));
            let continues =
                previous.is_some_and(|previous| previous.origin == run.origin && previous.count == run.count);
            match chosen
                .last_mut()
                .filter(|last| continues && last.offsets.end == offsets.start)
            {
                Some(last) => last.offsets.end = end,
                None => chosen.push(Acquired {
                    offsets: offsets.start..end,
                    delivery_count: run.count.saturating_add(1),
                }),
            }
            left = if cap.is_some() { 0 } else { left - (end - offsets.start) };
            previous = Some(run);
        }
        chosen
    }
}

/// Records that have failed often are delivered in ever smaller portions, and alone at their last attempt. So one
/// record that crashes its consumers does not take its neighbours with it. Returns the size of the portion.
fn cap_after_failures(run: &Run, settings: &ShareSettings) -> Option<i64> {
    let limit = settings.delivery_count_limit;
    let halvings = run.count.checked_sub((limit.saturating_add(1) / 2).max(2))?;
    let halvings = u32::try_from(halvings).ok()? + 1;
    if run.count >= limit - 1 {
        return Some(1);
    }
    let size = run.origin.end - run.origin.start;
    Some(size.checked_shr(halvings).unwrap_or(0).max(1))
}
