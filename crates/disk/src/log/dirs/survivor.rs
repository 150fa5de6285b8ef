//! Chooses which of two folders of one partition stays. A crash during a move, or a disk that is put back, can leave
//! two. This file does no I/O: `loader.rs` gathers the facts.

use crate::log::decision_table::{Table, table};
use Survivor::{First, Second};
use ottla_types::{LeaderEpoch, Offset};
use std::cmp::Ordering::{self, Equal, Greater, Less};

/// What is known of one of the two folders.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Candidate {
    /// Whether it ever had a record. A log that was created while the other one was away has a later epoch even if not.
    pub was_used: bool,
    /// A power failure may have taken the first segments of a copy that was never flushed.
    pub has_beginning: bool,
    /// Whether the logs have diverged, and the controller has the log dir of this one on record. The later epoch of the
    /// other one may never have been committed.
    pub overrules: bool,
    /// This and `end` tell where the part without losses ends.
    pub epoch: Option<LeaderEpoch>,
    pub end: Offset,
    /// Whether it lacks nothing that the other one has before `end`, and has the size with which it was last seen.
    pub is_whole: bool,
}

/// The folders in the order in which they were opened. The old folder of a move comes last, and must not win a tie.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Survivor {
    First,
    Second,
}

/// For each fact of a `Candidate`, how the first folder compares with the second.
#[derive(Debug)]
struct Comparison {
    was_used: Ordering,
    has_beginning: Ordering,
    overrules: Ordering,
    epoch: Ordering,
    end: Ordering,
    is_whole: Ordering,
}

const SURVIVOR: Table<Comparison, Survivor> = table! {
                                   [was_used, has_beginning, overrules, epoch,   end,     is_whole]
    "the first was used"           [Greater,  _,             _,         _,       _,       _       ] => First,
    "the second was used"          [Less,     _,             _,         _,       _,       _       ] => Second,
    "the first has its beginning"  [Equal,    Greater,       _,         _,       _,       _       ] => First,
    "the second has its beginning" [Equal,    Less,          _,         _,       _,       _       ] => Second,
    "the first overrules"          [Equal,    Equal,         Greater,   _,       _,       _       ] => First,
    "the second overrules"         [Equal,    Equal,         Less,      _,       _,       _       ] => Second,
    "the first has a later epoch"  [Equal,    Equal,         Equal,     Greater, _,       _       ] => First,
    "the second has a later epoch" [Equal,    Equal,         Equal,     Less,    _,       _       ] => Second,
    "the first is longer"          [Equal,    Equal,         Equal,     Equal,   Greater, _       ] => First,
    "the second is longer"         [Equal,    Equal,         Equal,     Equal,   Less,    _       ] => Second,
    "the first is whole"           [Equal,    Equal,         Equal,     Equal,   Equal,   Greater ] => First,
    "the second is whole"          [Equal,    Equal,         Equal,     Equal,   Equal,   Less    ] => Second,
    "a tie"                        [Equal,    Equal,         Equal,     Equal,   Equal,   Equal   ] => First,
};

pub(super) fn choose(first: &Candidate, second: &Candidate) -> Survivor {
    SURVIVOR.decide(&compare(first, second))
}

fn compare(first: &Candidate, second: &Candidate) -> Comparison {
    Comparison {
        was_used: first.was_used.cmp(&second.was_used),
        has_beginning: first.has_beginning.cmp(&second.has_beginning),
        overrules: first.overrules.cmp(&second.overrules),
        epoch: first.epoch.cmp(&second.epoch),
        end: first.end.cmp(&second.end),
        is_whole: first.is_whole.cmp(&second.is_whole),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::log::decision_table::combinations;

    /// All pairs but those in which both overrule: only one log dir is on record.
    fn possible_pairs() -> impl Iterator<Item = [Candidate; 2]> {
        let all = combinations(|choose| {
            [(); 2].map(|()| Candidate {
                was_used: choose(2) == 1,
                has_beginning: choose(2) == 1,
                overrules: choose(2) == 1,
                epoch: [None, Some(1), Some(2)][choose(3)],
                end: [10, 20][choose(2)],
                is_whole: choose(2) == 1,
            })
        });
        all.filter(|[first, second]| !(first.overrules && second.overrules))
    }

    #[test]
    fn each_possible_pair_of_folders_has_one_row() {
        SURVIVOR.assert_complete(&Vec::from_iter(
            possible_pairs().map(|[first, second]| compare(&first, &second)),
        ));
    }

    #[test]
    fn the_order_of_opening_decides_only_a_tie() {
        for [one, other] in possible_pairs() {
            let choices = [choose(&one, &other), choose(&other, &one)];
            assert_eq!(choices == [First, First], one == other, "{one:?} {other:?}");
            assert_ne!(choices, [Second, Second], "{one:?} {other:?}");
        }
    }

    #[test]
    fn a_folder_with_committed_records_that_the_other_may_lack_is_never_given_up() {
        for [first, second] in possible_pairs() {
            let (kept, lost) = match choose(&first, &second) {
                First => (first, second),
                Second => (second, first),
            };
            let check = |holds: bool| assert!(holds, "{kept:?} stays instead of {lost:?}");
            check(kept.was_used || !lost.was_used);
            if lost.was_used && lost.has_beginning {
                check(kept.has_beginning && !lost.overrules);
                // Only the controller's record, or a later leader, shows that later records were not committed.
                check(kept.overrules || kept.epoch >= lost.epoch);
                check(kept.overrules || kept.epoch > lost.epoch || kept.end >= lost.end);
            }
            check(lost != Candidate { is_whole: true, ..kept } || kept.is_whole);
        }
    }
}
