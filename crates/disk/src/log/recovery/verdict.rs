//! Decides what a log has lost while its broker was down. This file does no I/O: `open/evidence.rs` gathers the
//! evidence, and stores the verdict before any segment changes.
//!
//! The decisions are the two tables in `tables.rs`. This file derives their facts, and turns their outcomes into
//! offsets.

mod tables;

use crate::log::integrity::extents::Extent;
use crate::log::integrity::health::{Event, Health, Integrity};
use crate::log::integrity::manifest::Manifest;
use crate::log::recovery::options::Stop;
use ottla_types::Offset;
use std::collections::BTreeMap;
use std::ops::Range;
use tables::{END, End, EndFacts, File, Finding, Loss, SEGMENT, Scan, SegmentFacts};

/// How the `.log` file of a segment compares with the manifest.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum SegmentState {
    AsListed {
        end: Offset,
    },
    Different,
    Missing,
    Unlisted,
    /// A segment that is as listed covers its offsets, so compaction has replaced this one.
    Superseded,
}

/// The result of verifying all batches of a segment.
#[derive(Clone, Debug, Default)]
pub(crate) struct SegmentScan {
    /// The offset after the last intact batch.
    pub end: Offset,
    /// The offsets of damaged batches before that one.
    pub damaged: Vec<Range<Offset>>,
    /// Whether bytes follow the last intact batch.
    pub is_torn: bool,
    /// Whether an unflushed write is missing at `end`. The scan stops there.
    pub ends_log: bool,
}

/// Everything that a start has found out about one log.
#[derive(Clone, Debug)]
pub(crate) struct Evidence {
    pub stop: Stop,
    /// Whether the log has no manifest, and Kafka may have written it.
    pub is_imported: bool,
    /// Whether the folder is known to belong to this partition.
    pub has_identity: bool,
    pub is_replicated: bool,
    pub was_compacted: bool,
    /// The earlier verdicts, from the manifest and the roster.
    pub known: Integrity,
    /// The records below this offset were deleted on purpose.
    pub log_start: Offset,
    pub flushed_to: Offset,
    /// By base offset.
    pub segments: BTreeMap<Offset, SegmentState>,
    pub scans: BTreeMap<Offset, SegmentScan>,
    /// The offset after the last intact batch, and the size of the log up to there.
    pub end: Offset,
    pub bytes: u64,
}

/// The result of `assess`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Verdict {
    pub integrity: Integrity,
    /// All losses that the files show, including unflushed records.
    pub losses: Vec<Range<Offset>>,
}

/// Compares the sizes of the `.log` files with the manifest, which keeps the outcome of a swap that has come about.
pub(crate) fn compare(manifest: &mut Manifest, sizes: &BTreeMap<Offset, u64>) -> BTreeMap<Offset, SegmentState> {
    if let Some((base, cleaned)) = manifest.swap.take()
        && manifest
            .segments
            .range(base..cleaned.end)
            .any(|(old, listed)| sizes.get(old) != Some(&listed.size))
    {
        manifest.segments.retain(|old, _| !(base..cleaned.end).contains(old));
        manifest.segments.insert(base, cleaned);
    }
    let is_damaged = |base| manifest.integrity.damaged.iter().any(|range| range.contains(&base));
    let state_of = |base: &Offset| match manifest.segments.range(..=base).next_back() {
        _ if !sizes.contains_key(base) => SegmentState::Missing,
        // An administrator has put a missing segment back.
        _ if !manifest.segments.contains_key(base) && is_damaged(*base) => SegmentState::Unlisted,
        Some((first, listed)) if *base < listed.end => match (first == base, sizes.get(first) == Some(&listed.size)) {
            (true, true) => SegmentState::AsListed { end: listed.end },
            (true, false) => SegmentState::Different,
            (false, true) => SegmentState::Superseded,
            (false, false) => SegmentState::Unlisted,
        },
        _ => SegmentState::Unlisted,
    };
    sizes
        .keys()
        .chain(manifest.segments.keys())
        .map(|base| (*base, state_of(base)))
        .collect()
}

/// The only place that decides what a start has lost. Its verdict is never better than `Evidence::known`.
pub(crate) fn assess(evidence: &Evidence) -> Verdict {
    let (mut holes, mut suspect) = evidence.holes();
    let log_start = evidence.log_start;
    let end = evidence.end;
    let former_end = evidence.flushed_to.max(evidence.stop.extent().map_or(0, |had| had.end));
    if end.max(log_start) < former_end {
        holes.push(end..former_end);
    }
    let is_unexplained =
        holes.is_empty() && suspect.is_empty() && evidence.known.damaged.is_empty() && evidence.has_wrong_size();
    if is_unexplained {
        let unlisted = evidence.spans().find(|(_, state)| *state == SegmentState::Unlisted);
        suspect.push(unlisted.map_or(log_start, |(offsets, _)| offsets.start)..end);
    }
    let mut found = Integrity::default();
    holes.iter().for_each(|hole| found.apply(Event::Damaged(hole.clone())));
    let lost_end = found.damaged.pop_if(|last| last.end >= end);
    let cut = lost_end.as_ref().map_or(end, |lost| lost.start);
    let facts = EndFacts {
        is_replicated: evidence.is_replicated,
        has_identity: evidence.has_identity,
        end: match lost_end {
            Some(_) if cut.max(log_start) < former_end => End::LacksSafe,
            Some(_) => End::LacksUnflushed,
            None if is_unexplained => End::WrongSize,
            None => End::Intact,
        },
        lost_power: evidence.stop == Stop::PowerFailure,
    };
    let health = match END.decide(&facts) {
        Finding::Whole => Health::Whole,
        Finding::Unproven => Health::Unproven,
        Finding::DoubtfulEnd => Health::doubtful(cut),
        Finding::DoubtfulLog => Health::doubtful(log_start),
        Finding::LostEnd => Health::short(former_end, cut),
        Finding::LostEndOfDoubtfulLog => Health::short(former_end, log_start),
    };
    let mut integrity = evidence.known.clone();
    if evidence.is_replicated {
        found.damaged.extend(suspect.iter().cloned());
        found
            .damaged
            .iter()
            .for_each(|lost| integrity.apply(Event::ProducersUnknown(lost.start)));
    } else {
        // An only replica goes on without its beginning or its end.
        integrity.health = Health::Whole;
        let first = evidence.spans().find(|(_, state)| *state != SegmentState::Missing);
        found.apply(Event::Deleted(first.map_or(end, |(offsets, _)| offsets.start)));
    }
    found
        .damaged
        .into_iter()
        .for_each(|lost| integrity.apply(Event::Damaged(lost)));
    integrity.apply(Event::Degraded(health));
    // Only records inside the log can be repaired.
    integrity.apply(Event::Deleted(log_start));
    integrity.apply(Event::Repaired(cut..Offset::MAX));
    if let Some(from) = integrity.health.cut_mut() {
        *from = end.max(log_start).min(*from);
    }
    Verdict {
        integrity,
        losses: [holes, suspect].concat(),
    }
}

impl Evidence {
    /// Whether the log has another size than when the last process ended. After a kill, that is only a lower bound, and
    /// an administrator may add segments to an only replica.
    pub fn has_wrong_size(&self) -> bool {
        let may_be_larger = !self.is_replicated || matches!(self.stop, Stop::Killed(_));
        let is_wrong = |had: Extent| self.bytes < had.bytes || (self.bytes > had.bytes && !may_be_larger);
        !self.is_imported && self.stop.extent().is_some_and(is_wrong)
    }

    /// Whether a gap that ends at this offset counts as the work of compaction, although the manifest does not say so.
    pub fn believes_gap_before(&self, next: Offset) -> bool {
        if self.is_imported {
            self.was_compacted || next <= self.flushed_to
        } else {
            self.was_compacted && self.stop.extent().is_some() && !self.has_wrong_size()
        }
    }

    /// The segments whose records were not all deleted, each with the offsets up to the next one, or to `Offset::MAX`.
    pub fn spans(&self) -> impl Iterator<Item = (Range<Offset>, SegmentState)> {
        let used = self
            .segments
            .iter()
            .filter(|(_, state)| **state != SegmentState::Superseded);
        let ends = used.clone().skip(1).map(|(next, _)| *next).chain([Offset::MAX]);
        let spans = used.zip(ends).map(|((base, state), end)| (*base..end, *state));
        spans.filter(|(offsets, _)| offsets.end > self.log_start)
    }

    /// The losses within the segments and between them, and the offsets at which only another replica can tell whether
    /// anything is lost.
    fn holes(&self) -> (Vec<Range<Offset>>, Vec<Range<Offset>>) {
        let (mut holes, mut suspect) = (Vec::new(), Vec::new());
        for (Range { start: base, end: next }, state) in self.spans() {
            let scan = self.scans.get(&base);
            holes.extend(scan.iter().flat_map(|scan| scan.damaged.iter().cloned()));
            let scan_end = scan.map_or(next, |scan| scan.end);
            let (file, gap_from) = match state {
                SegmentState::AsListed { end } => (File::Listed, end),
                SegmentState::Different => (File::Different, scan_end),
                SegmentState::Missing => (File::Missing, scan_end),
                SegmentState::Unlisted => (File::Unlisted, scan_end),
                SegmentState::Superseded => continue,
            };
            let facts = SegmentFacts {
                file,
                scan: match scan {
                    None => Scan::Unread,
                    Some(scan) if scan.ends_log => Scan::EndsLog,
                    Some(scan) if scan.is_torn => Scan::Torn,
                    Some(_) => Scan::Clean,
                },
                is_last: next == Offset::MAX,
                overlaps: scan_end > next,
                has_gap: gap_from < next,
                believes_gap: self.believes_gap_before(next),
                compacted: self.was_compacted && next < self.end,
            };
            match SEGMENT.decide(&facts) {
                Loss::Nothing => {}
                Loss::Segment => holes.push(base..next),
                Loss::RestOfSegment => holes.push(scan_end..next),
                Loss::RestOfLog => holes.push(scan_end..Offset::MAX),
                Loss::Gap => holes.push(gap_from..next),
                Loss::SuspectSegment => suspect.push(base..next),
                Loss::SuspectGap => suspect.push(gap_from..next),
            }
        }
        // Such damage has taken no offset, but its bytes must go.
        suspect.extend(
            holes
                .extract_if(.., |hole| hole.is_empty())
                .map(|hole| hole.start - 1..hole.start),
        );
        (holes, suspect)
    }
}

#[cfg(test)]
mod tests;
