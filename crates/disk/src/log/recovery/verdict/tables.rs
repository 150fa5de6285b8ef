//! The two decisions of a start: what each segment has lost, and how certain the end of the log is.

use crate::log::decision_table::{Table, table};
use {End::*, File::*, Finding::*, Loss::*, Scan::*};

pub(super) const SEGMENT: Table<SegmentFacts, Loss> = table! {
    [file,              scan,                  is_last, overlaps, has_gap, believes_gap, compacted]
    "the file is gone"
    [Missing,           _,                     _,       _,        _,       _,            _    ] => Segment,
    "the file has another size than listed, and was not read"
    [Different,         Unread,                _,       _,        _,       _,            _    ] => Segment,
    "it has another size, and ends early"
    [Different,         Clean | Torn,          _,       _,        true,    _,            _    ] => RestOfSegment,
    "it has another size, but reaches the next segment"
    [Different,         Clean | Torn,          _,       _,        false,   _,            _    ] => SuspectSegment,
    "it has another size, and an unflushed write is missing"
    [Different,         EndsLog,               _,       _,        _,       _,            _    ] => RestOfLog,
    "an unflushed write is missing"
    [Listed | Unlisted, EndsLog,               _,       _,        _,       _,            _    ] => RestOfLog,
    "only the former end of the log tells whether its last segment is complete"
    [Listed | Unlisted, Unread | Clean | Torn, true,    _,        _,       _,            _    ] => Nothing,
    "its batches reach into the next segment"
    [Listed | Unlisted, Clean | Torn,          false,   true,     _,       _,            _    ] => SuspectSegment,
    "bytes follow its last intact batch"
    [Listed | Unlisted, Torn,                  false,   false,    _,       _,            _    ] => RestOfSegment,
    "the next segment continues it"
    [Listed | Unlisted, Unread | Clean,        false,   false,    false,   _,            _    ] => Nothing,
    "compaction has left a gap after it"
    [Listed | Unlisted, Unread | Clean,        false,   false,    true,    true,         _    ] => Nothing,
    "the manifest contradicts the gap after it"
    [Listed,            Unread | Clean,        false,   false,    true,    false,        _    ] => Gap,
    "only another replica can tell whether compaction has left the gap"
    [Unlisted,          Clean,                 false,   false,    true,    false,        true ] => SuspectGap,
    "nothing explains the gap after it"
    [Unlisted,          Clean,                 false,   false,    true,    false,        false] => Gap,
};

pub(super) const END: Table<EndFacts, Finding> = table! {
                                  [is_replicated, has_identity, end,                lost_power]
    "only replica"                [false,         _,            _,                  false     ] => Whole,
    "only replica, power lost"    [false,         _,            _,                  true      ] => Unproven,
    "in order"                    [true,          true,         Intact,             false     ] => Whole,
    "in order, power lost"        [true,          true,         Intact,             true      ] => Unproven,
    "wrong size"                  [true,          true,         WrongSize,          _         ] => DoubtfulEnd,
    "unflushed end lost"          [true,          true,         LacksUnflushed,     _         ] => DoubtfulEnd,
    "safe end lost"               [true,          true,         LacksSafe,          _         ] => LostEnd,
    "no identity"                 [true,          false,        Intact | WrongSize, _         ] => DoubtfulLog,
    "no identity, unflushed lost" [true,          false,        LacksUnflushed,     _         ] => DoubtfulLog,
    "no identity, safe end lost"  [true,          false,        LacksSafe,          _         ] => LostEndOfDoubtfulLog,
};

/// What is known of one segment.
#[derive(Clone, Copy, Debug)]
pub(super) struct SegmentFacts {
    pub file: File,
    pub scan: Scan,
    pub is_last: bool,
    /// Whether the scan has ended after the base offset of the next segment.
    pub overlaps: bool,
    /// Whether the segment ends before the next one. For a listed file the manifest tells that, and otherwise the scan.
    pub has_gap: bool,
    /// See `Evidence::believes_gap_before`.
    pub believes_gap: bool,
    /// Whether the log was compacted, and has records after this segment.
    pub compacted: bool,
}

/// The `SegmentState` of a segment that is in use.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum File {
    Listed,
    Unlisted,
    Different,
    Missing,
}

/// How the `SegmentScan` has ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Scan {
    Unread,
    Clean,
    Torn,
    EndsLog,
}

/// What a segment has lost, besides its damaged batches. Only another replica can tell whether suspect offsets are
/// lost.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Loss {
    Nothing,
    Segment,
    /// This and `RestOfLog` begin after the last intact batch.
    RestOfSegment,
    RestOfLog,
    Gap,
    SuspectSegment,
    SuspectGap,
}

/// What is known of the whole log. `Evidence` explains the fields.
#[derive(Clone, Copy, Debug)]
pub(super) struct EndFacts {
    pub is_replicated: bool,
    pub has_identity: bool,
    pub end: End,
    pub lost_power: bool,
}

/// What the files show about the end of the log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum End {
    Intact,
    /// The log has another size than when the last process ended, and no damage explains that.
    WrongSize,
    /// The end is missing, but was never known to be safe.
    LacksUnflushed,
    /// Records are missing that were flushed, or that the log had when the last process ended.
    LacksSafe,
}

/// The `Health` that this start finds, without its offsets. A doubtful log is doubtful from its start on.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Finding {
    Whole,
    Unproven,
    DoubtfulEnd,
    DoubtfulLog,
    LostEnd,
    LostEndOfDoubtfulLog,
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::log::decision_table::combinations;

    #[test]
    fn each_possible_segment_has_one_row_and_only_a_sound_one_has_lost_nothing() {
        let all = combinations(|choose| SegmentFacts {
            file: [Listed, Unlisted, Different, Missing][choose(4)],
            scan: [Unread, Clean, Torn, EndsLog][choose(4)],
            is_last: choose(2) == 1,
            overlaps: choose(2) == 1,
            has_gap: choose(2) == 1,
            believes_gap: choose(2) == 1,
            compacted: choose(2) == 1,
        });
        let is_impossible = |facts: &SegmentFacts| {
            // Nothing comes after the last segment.
            (facts.is_last && (facts.overlaps || facts.compacted))
                // Only a scan finds an overlap.
                || (facts.overlaps && facts.scan == Unread)
                // Only a scan finds the gap after a file that is not as listed, and it cannot find an overlap as well.
                || (facts.has_gap && facts.file != Listed && (facts.scan == Unread || facts.overlaps))
        };
        let possible = Vec::from_iter(all.filter(|facts| !is_impossible(facts)));
        SEGMENT.assert_complete(&possible);
        for facts in possible {
            let loss = SEGMENT.decide(&facts);
            let is_changed = matches!(facts.file, Different | Missing) || facts.scan == EndsLog;
            let fits_next = facts.scan != Torn && !facts.overlaps && (!facts.has_gap || facts.believes_gap);
            assert_eq!(
                loss == Nothing,
                !is_changed && (facts.is_last || fits_next),
                "{facts:?}"
            );
            // Records that a scan has found intact never count as lost, and later segments only after a missing write.
            assert!(
                loss != Segment || facts.file == Missing || facts.scan == Unread,
                "{facts:?}"
            );
            assert_eq!(
                loss == RestOfLog,
                facts.scan == EndsLog && facts.file != Missing,
                "{facts:?}"
            );
            assert!(loss != SuspectGap || facts.compacted, "{facts:?}");
        }
    }

    #[test]
    fn each_possible_end_has_one_row_and_no_replica_claims_what_it_cannot_prove() {
        let all = combinations(|choose| EndFacts {
            is_replicated: choose(2) == 1,
            has_identity: choose(2) == 1,
            end: [Intact, WrongSize, LacksUnflushed, LacksSafe][choose(4)],
            lost_power: choose(2) == 1,
        });
        // After a power failure, the former size is unknown.
        let possible = Vec::from_iter(all.filter(|facts| !(facts.lost_power && facts.end == WrongSize)));
        END.assert_complete(&possible);
        for facts in possible {
            let finding = END.decide(&facts);
            // An only replica is never short, because it has no other replica to copy from.
            let if_replicated = |holds: bool| holds && facts.is_replicated;
            let is_short = !matches!(finding, Whole | Unproven);
            assert_eq!(
                is_short,
                if_replicated(facts.end != Intact || !facts.has_identity),
                "{facts:?}"
            );
            let awaits_records = matches!(finding, LostEnd | LostEndOfDoubtfulLog);
            assert_eq!(awaits_records, if_replicated(facts.end == LacksSafe), "{facts:?}");
            let doubts_all = matches!(finding, DoubtfulLog | LostEndOfDoubtfulLog);
            assert_eq!(doubts_all, if_replicated(!facts.has_identity), "{facts:?}");
            assert_eq!(finding == Whole, !is_short && !facts.lost_power, "{facts:?}");
        }
    }
}
