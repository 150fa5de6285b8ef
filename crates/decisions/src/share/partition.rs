//! A share partition on the leader of its partition: which records are available, acquired by a consumer, or done with.
//!
//! The records from the start offset to the end offset are *in flight*. They are kept as runs of offsets with the same
//! state. `acquisition.rs` hands them to consumers, and `acknowledgements.rs` takes the results.
//!
//! Changes take effect at once, and are collected for the share coordinator (`take_changes`). The caller confirms an
//! acknowledgement only after that write has succeeded. If it fails, the caller drops this value and reads the state
//! again.

use crate::share::state::{ACKNOWLEDGED, ARCHIVED, ARCHIVING, AVAILABLE, merge};
use crate::share::{ShareSettings, ShareState, StateBatch};
use compact_str::CompactString;
use ottla_types::clock::Uptime;
use ottla_types::{LeaderEpoch, Offset};
use std::collections::BTreeMap;
use std::ops::Range;

/// The delivery state of a record.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Delivery {
    Available,
    /// Locked for this member, until the time at which it becomes available again.
    Acquired(CompactString, Uptime),
    Acknowledged,
    /// Rejected, delivered too often, or not a record that a consumer may see.
    Archived,
    /// Will be archived once its dead letter is written. The reason is not stored, so it is `None` after a load.
    Archiving {
        is_rejected: Option<bool>,
    },
}

impl Delivery {
    /// The state of a record that was rejected, or delivered too often.
    pub(super) fn given_up(is_rejected: bool, settings: &ShareSettings) -> Delivery {
        if settings.has_dead_letter_topic {
            let is_rejected = Some(is_rejected);
            Delivery::Archiving { is_rejected }
        } else {
            Delivery::Archived
        }
    }
}

/// Consecutive offsets with the same state.
#[derive(Clone, Debug)]
pub(super) struct Run {
    /// The offset after the last one.
    pub end: Offset,
    pub delivery: Delivery,
    /// How often the records were acquired.
    pub count: i16,
    /// The offsets that came into flight together with these. A response never joins runs of different origins.
    pub origin: Range<Offset>,
}

impl Run {
    pub(super) fn is_complete(&self) -> bool {
        matches!(self.delivery, Delivery::Acknowledged | Delivery::Archived)
    }

    pub(super) fn is_held_by(&self, member: &str) -> bool {
        matches!(&self.delivery, Delivery::Acquired(holder, _) if holder == member)
    }
}

/// The state of one share partition.
#[derive(Debug)]
pub struct SharePartition {
    state_epoch: i32,
    leader_epoch: LeaderEpoch,
    /// All records below this offset are done with.
    pub(super) start: Offset,
    /// No record from this offset on was acquired yet.
    pub(super) end: Offset,
    /// By first offset. They cover `start..end` without gaps.
    pub(super) runs: BTreeMap<Offset, Run>,
    /// The changes since the last `take_changes`.
    changed: Vec<StateBatch>,
    /// The start offset at that time.
    stored_start: Offset,
}

impl SharePartition {
    /// Continues from a stored state. If that has no start offset, it begins at `reset_to`. That offset then counts as
    /// a change, so that the next leader does not choose a later one.
    pub fn new(stored: &ShareState, leader_epoch: LeaderEpoch, reset_to: Offset) -> SharePartition {
        let start = if stored.start_offset < 0 {
            reset_to
        } else {
            stored.start_offset
        };
        let mut partition = SharePartition {
            state_epoch: stored.state_epoch,
            leader_epoch,
            start,
            end: start,
            runs: BTreeMap::new(),
            changed: Vec::new(),
            stored_start: stored.start_offset,
        };
        for batch in merge(&stored.batches, start) {
            // Records between the batches were acquired at most, which is not stored.
            partition.extend_to(batch.first_offset, Delivery::Available, 0);
            let delivery = match batch.delivery_state {
                AVAILABLE => Delivery::Available,
                ACKNOWLEDGED => Delivery::Acknowledged,
                ARCHIVING => Delivery::Archiving { is_rejected: None },
                _ => Delivery::Archived,
            };
            partition.extend_to(batch.last_offset + 1, delivery, batch.delivery_count);
        }
        partition.advance();
        partition
    }

    /// Whether `take_changes` has anything to return.
    pub fn has_changes(&self) -> bool {
        !self.changed.is_empty() || self.start != self.stored_start
    }

    /// The changes since the last call, which the share coordinator has to store.
    pub fn take_changes(&mut self) -> Option<ShareState> {
        if !self.has_changes() {
            return None;
        }
        self.stored_start = self.start;
        let complete = self.runs.iter().filter(|(_, run)| run.is_complete());
        let complete: i64 = complete.map(|(first, run)| run.end - first).sum();
        Some(ShareState {
            state_epoch: self.state_epoch,
            leader_epoch: self.leader_epoch,
            start_offset: self.start,
            delivery_complete_count: i32::try_from(complete).unwrap_or(i32::MAX),
            batches: merge(&std::mem::take(&mut self.changed), self.start),
        })
    }

    /// The time at which the first lock ends. `None` if no record is acquired.
    pub fn next_expiry(&self) -> Option<Uptime> {
        let locks = self.runs.values().filter_map(|run| match run.delivery {
            Delivery::Acquired(_, until) => Some(until),
            _ => None,
        });
        locks.min()
    }

    /// Releases the records whose locks have ended.
    pub fn expire(&mut self, now: Uptime, settings: &ShareSettings) {
        let has_expired = |run: &Run| matches!(run.delivery, Delivery::Acquired(_, until) if until <= now);
        self.release(self.start..self.end, has_expired, settings);
        self.advance();
    }

    /// Releases all records of a member whose share session has ended.
    pub fn release_member(&mut self, member: &str, settings: &ShareSettings) {
        self.release(self.start..self.end, |run| run.is_held_by(member), settings);
        self.advance();
    }

    /// Gives up the records below this offset, because they were deleted. A consumer may still acknowledge those that
    /// it holds, and those that wait for a dead letter still get one.
    pub fn skip_to(&mut self, offset: Offset) {
        self.extend_to(offset, Delivery::Available, 0);
        let is_open = |run: &Run| run.delivery == Delivery::Available;
        self.settle(self.start..offset, |run| is_open(run).then_some(Delivery::Archived));
        self.advance();
    }

    /// Makes records available again, or archives them if they have reached the limit of deliveries.
    pub(super) fn release(&mut self, offsets: Range<Offset>, is_hit: impl Fn(&Run) -> bool, settings: &ShareSettings) {
        self.settle(offsets, |run| {
            let may_return = run.count < settings.delivery_count_limit;
            is_hit(run).then_some(if may_return {
                Delivery::Available
            } else {
                Delivery::given_up(false, settings)
            })
        });
    }

    /// Gives the runs within `offsets` the state that `choose` returns, if any, and notes that as a change.
    pub(super) fn settle(&mut self, offsets: Range<Offset>, choose: impl Fn(&Run) -> Option<Delivery>) {
        let mut changed = std::mem::take(&mut self.changed);
        for (first, run) in self.runs_within(offsets) {
            let Some(delivery) = choose(run) else { continue };
            changed.push(StateBatch {
                first_offset: *first,
                last_offset: run.end - 1,
                delivery_state: match delivery {
                    Delivery::Available | Delivery::Acquired(..) => AVAILABLE,
                    Delivery::Acknowledged => ACKNOWLEDGED,
                    Delivery::Archiving { .. } => ARCHIVING,
                    Delivery::Archived => ARCHIVED,
                },
                delivery_count: run.count,
            });
            run.delivery = delivery;
        }
        self.changed = changed;
    }

    /// The runs within these offsets. Runs that reach beyond them are split first.
    pub(super) fn runs_within(&mut self, offsets: Range<Offset>) -> impl Iterator<Item = (&Offset, &mut Run)> {
        self.split_at(offsets.start);
        self.split_at(offsets.end);
        self.runs.range_mut(offsets.start..offsets.end.max(offsets.start))
    }

    fn split_at(&mut self, offset: Offset) {
        if let Some((_, run)) = self.runs.range_mut(..offset).next_back()
            && run.end > offset
        {
            let rest = run.clone();
            run.end = offset;
            self.runs.insert(offset, rest);
        }
    }

    /// Brings the offsets from the end offset up to `end` into flight, as one run.
    pub(super) fn extend_to(&mut self, end: Offset, delivery: Delivery, count: i16) {
        if end > self.end {
            let origin = self.end..end;
            let run = Run {
                end,
                delivery,
                count,
                origin,
            };
            self.runs.insert(self.end, run);
            self.end = end;
        }
    }

    /// Moves the start offset past the records that are done with.
    pub(super) fn advance(&mut self) {
        while let Some(first) = self.runs.first_entry().filter(|first| first.get().is_complete()) {
            self.start = first.remove().end;
        }
    }
}
