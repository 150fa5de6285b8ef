//! Decides which remote segment has each offset of a replica.
//!
//! Segments overlap, and an unclean election leaves segments with other records at the same offsets. As in replication,
//! the leader epochs tell: if a segment and a log have the same epoch at an offset, they are equal up to there.

use crate::catalog::Listed;
use crate::records::State;
use crate::segment::RemoteSegment;
use ottla_disk::storage::epoch_checkpoint::EpochEntry;
use ottla_types::{LeaderEpoch, Offset};
use std::cmp::Reverse;
use std::ops::Range;
use std::sync::Arc;

/// The offsets and leader epochs of a replica.
#[derive(Clone, Debug)]
pub struct LogState {
    pub log_start: Offset,
    pub local_start: Offset,
    pub end: Offset,
    pub epochs: Vec<EpochEntry>,
}

/// Offsets that are read from one segment.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Span {
    pub offsets: Range<Offset>,
    pub segment: Arc<RemoteSegment>,
}

/// The part of a replica that is in remote storage.
#[derive(Debug, PartialEq, Eq)]
pub struct RemoteLog {
    /// In order, and without overlaps. There are holes only if metadata was lost.
    pub spans: Vec<Span>,
    /// The first local offset that has no copy.
    pub copied_end: Offset,
}

impl RemoteLog {
    pub fn new(listed: &[Listed], log: &LogState) -> RemoteLog {
        let mut spans = Vec::from_iter(copied(listed).filter_map(|segment| {
            let offsets = segment.start..log.common_end(segment)?;
            let segment = segment.clone();
            Some(Span { offsets, segment })
        }));
        spans.sort_by_key(|span| (span.offsets.start, Reverse(span.offsets.end)));
        let mut next = log.log_start;
        spans.retain_mut(|Span { offsets, .. }| {
            offsets.start = offsets.start.max(next);
            let is_used = !offsets.is_empty() && offsets.start <= next.max(log.local_start);
            next = if is_used { offsets.end } else { next };
            is_used
        });
        let copied_end = next.max(log.local_start);
        RemoteLog { spans, copied_end }
    }

    /// The span with this offset and those after it, up to any hole.
    pub fn spans_from(&self, mut offset: Offset) -> impl Iterator<Item = &Span> {
        let first = self.spans.partition_point(|span| span.offsets.end <= offset);
        self.spans[first..]
            .iter()
            .take_while(move |span| span.offsets.start <= std::mem::replace(&mut offset, span.offsets.end))
    }

    pub fn covers(&self, offsets: Range<Offset>) -> bool {
        offsets.is_empty()
            || self
                .spans_from(offsets.start)
                .any(|span| span.offsets.end >= offsets.end)
    }

    pub fn last_offset(&self) -> Option<Offset> {
        self.spans.last().map(|last| last.offsets.end - 1)
    }
}

impl Span {
    /// An estimate if only a part of the segment is used.
    pub fn bytes(&self) -> u64 {
        let used = self.offsets.end - self.offsets.start;
        let all = self.segment.end - self.segment.start;
        (u128::from(self.segment.size) * used as u128 / all as u128) as u64
    }
}

impl LogState {
    pub fn epoch_at(&self, offset: Offset) -> Option<LeaderEpoch> {
        let after = self.epochs.partition_point(|entry| entry.start <= offset);
        self.epochs[..after].last().map(|entry| entry.epoch)
    }

    /// The offset up to which a segment has this log's records; `None` if it has none of them.
    pub fn common_end(&self, segment: &RemoteSegment) -> Option<Offset> {
        let mut until = segment.end.min(self.end);
        for entry in segment.epochs.iter().rev() {
            if let Ok(index) = self.epochs.binary_search_by_key(&entry.epoch, |own| own.epoch) {
                let end = self.epochs.get(index + 1).map_or(until, |next| next.start.min(until));
                if entry.start.max(self.epochs[index].start) < end {
                    return Some(end);
                }
            }
            until = until.min(entry.start);
        }
        None
    }

    /// Whether the leader epochs do not lead to all records that are only in remote storage.
    pub fn lacks_epochs(&self, remote: &RemoteLog) -> bool {
        let tiered = self.log_start..self.local_start;
        !tiered.is_empty() && (self.epoch_at(tiered.start).is_none() || !remote.covers(tiered))
    }

    /// The leader epochs, with those below the local start taken from the segments. If their file is lost, a start can
    /// rebuild only those of the local batches.
    pub fn epochs_from(&self, listed: &[Listed]) -> Vec<EpochEntry> {
        let mut earlier = Vec::from_iter(copied(listed));
        let mut candidates = Vec::new();
        earlier.sort_by_key(|segment| segment.end);
        let mut from = self.local_start;
        let mut found = Vec::new();
        prepend(&mut found, &self.epochs, from..Offset::MAX);
        while from > self.log_start {
            candidates.extend(earlier.drain(earlier.partition_point(|segment| segment.end < from)..));
            candidates.retain(|segment| segment.start < from);
            let ranked = candidates.iter().filter_map(|segment| {
                let epoch = segment.epoch_at(from - 1)?;
                let fits = found.last().is_none_or(|later| epoch <= later.epoch);
                fits.then_some(((self.epoch_at(from - 1) == Some(epoch), epoch), segment))
            });
            let Some((_, best)) = ranked.max_by_key(|(rank, _)| *rank) else {
                break;
            };
            prepend(&mut found, &best.epochs, best.start.max(self.log_start)..from);
            from = best.start;
        }
        prepend(&mut found, &self.epochs, self.log_start..from);
        found.reverse();
        found
    }
}

/// Adds the epochs of these offsets to a list that has the latest one first.
fn prepend(found: &mut Vec<EpochEntry>, epochs: &[EpochEntry], offsets: Range<Offset>) {
    for entry in epochs_in(epochs, offsets).into_iter().rev() {
        match found.last_mut() {
            Some(later) if later.epoch <= entry.epoch => later.start = entry.start,
            _ => found.push(entry),
        }
    }
}

/// The epochs of these offsets. The first one begins with them.
pub fn epochs_in(epochs: &[EpochEntry], offsets: Range<Offset>) -> Vec<EpochEntry> {
    let first = epochs
        .partition_point(|entry| entry.start <= offsets.start)
        .saturating_sub(1);
    let clamped = epochs[first..].iter().map(|entry| EpochEntry {
        epoch: entry.epoch,
        start: entry.start.max(offsets.start),
    });
    clamped.take_while(|entry| entry.start < offsets.end).collect()
}

pub fn copied(listed: &[Listed]) -> impl Iterator<Item = &Arc<RemoteSegment>> {
    listed
        .iter()
        .filter(|listed| listed.state == State::Copied)
        .map(|listed| &listed.segment)
}
