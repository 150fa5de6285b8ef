//! The health of a replica, its damaged ranges, and all ways in which they change. This file does no I/O.

use ottla_types::Offset;
use std::ops::Range;

/// Beyond this number, the last damaged ranges are merged.
const MAX_RANGES: usize = 1_000;

/// How certain the end of a log is. A later variant is worse.
///
/// A log that is worse than `Unproven` is called *short*. Whatever it has from `from` on is cut off before it follows a
/// leader.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub enum Health {
    #[default]
    Whole,
    /// An unflushed end may be gone. The log is compared with the other replicas before it leads alone.
    Unproven,
    /// The records from `from` on may be wrong, although none is known to be missing.
    Doubtful { from: Offset },
    /// The log is known to have reached `until`, and lacks records from `from` on.
    LostEnd { until: Offset, from: Offset },
    /// A restored copy: its records are right, but any number of later ones may be missing.
    OldCopy,
    /// An old copy whose records from `from` on may be wrong, too.
    DoubtfulOldCopy { from: Offset },
}

impl Health {
    /// The name in log lines, which does not tell the kinds of short logs apart.
    pub fn name(self) -> &'static str {
        match self {
            Health::Whole => "whole",
            Health::Unproven => "unproven",
            _ => "short",
        }
    }

    pub fn doubtful(from: Offset) -> Health {
        Health::Doubtful { from }
    }

    /// The short log that has this `former_end` and this `certain_below`. The manifest stores these two numbers.
    pub(crate) fn short(until: Offset, from: Offset) -> Health {
        match (until, from) {
            (..=0, _) => Health::Doubtful { from },
            (Offset::MAX, Offset::MAX) => Health::OldCopy,
            (Offset::MAX, _) => Health::DoubtfulOldCopy { from },
            _ => Health::LostEnd { until, from },
        }
    }

    /// The offset that a short log is known to have reached: 0 if no record is known to be missing, and `Offset::MAX`
    /// for an old copy. `None` if the log is not short.
    pub(crate) fn former_end(self) -> Option<Offset> {
        match self {
            Health::Whole | Health::Unproven => None,
            Health::Doubtful { .. } => Some(0),
            Health::LostEnd { until, .. } => Some(until),
            Health::OldCopy | Health::DoubtfulOldCopy { .. } => Some(Offset::MAX),
        }
    }

    /// `Offset::MAX` if nothing has to be cut off.
    pub(crate) fn certain_below(mut self) -> Offset {
        self.cut_mut().map_or(Offset::MAX, |from| *from)
    }

    /// The offset from which records have to be cut off, if there is one.
    pub(crate) fn cut_mut(&mut self) -> Option<&mut Offset> {
        match self {
            Health::Whole | Health::Unproven | Health::OldCopy => None,
            Health::Doubtful { from } | Health::LostEnd { from, .. } | Health::DoubtfulOldCopy { from } => Some(from),
        }
    }

    fn worse(self, other: Health) -> Health {
        match self.former_end().max(other.former_end()) {
            Some(until) => Health::short(until, self.certain_below().min(other.certain_below())),
            None => self.max(other),
        }
    }
}

/// Everything that is known about the losses of a log.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Integrity {
    pub health: Health,
    /// The offsets inside the log at which records may be missing or damaged. Sorted, and not adjacent.
    pub damaged: Vec<Range<Offset>>,
    /// The state of producers and the transaction indexes may be wrong from here on, because damage has hidden batches.
    pub replay_from: Option<Offset>,
}

/// Something that changes the `Integrity` of a log.
#[derive(Clone, Debug)]
pub(crate) enum Event {
    /// The log is no better than this.
    Degraded(Health),
    /// The replica has begun to lead, or its leader has served it.
    Compared,
    Damaged(Range<Offset>),
    Repaired(Range<Offset>),
    /// See `Integrity::replay_from`.
    ProducersUnknown(Offset),
    Replayed,
    /// The records below this offset were deleted on purpose.
    Deleted(Offset),
    /// The records from this offset on were removed.
    Truncated(Offset),
}

impl Integrity {
    pub fn apply(&mut self, event: Event) {
        match event {
            Event::Degraded(health) => self.health = self.health.worse(health),
            Event::Compared => self.health = Health::Whole,
            Event::Damaged(range) => self.add(range),
            Event::Repaired(range) => self.remove(range),
            Event::ProducersUnknown(from) => self.replay_from = Some(from.min(self.replay_from.unwrap_or(from))),
            Event::Replayed => self.replay_from = None,
            Event::Deleted(start) => {
                self.remove(Offset::MIN..start);
                if let Some(from) = self.health.cut_mut() {
                    *from = start.max(*from);
                }
            }
            Event::Truncated(end) => {
                self.remove(end..Offset::MAX);
                self.replay_from.take_if(|from| *from >= end);
                if (end..Offset::MAX).contains(&self.health.certain_below()) {
                    self.health = Health::Unproven;
                }
            }
        }
    }

    fn add(&mut self, mut new: Range<Offset>) {
        if new.is_empty() {
            return;
        }
        let first = self.damaged.partition_point(|known| known.end < new.start);
        let last = self.damaged.partition_point(|known| known.start <= new.end);
        for known in self.damaged.drain(first..last) {
            new = new.start.min(known.start)..new.end.max(known.end);
        }
        self.damaged.insert(first, new);
        if let Some([before, last]) = self.damaged.get(MAX_RANGES - 1..) {
            self.add(before.end..last.start);
        }
    }

    fn remove(&mut self, gone: Range<Offset>) {
        let rest = |known: &Range<Offset>| {
            [
                known.start..known.end.min(gone.start),
                known.start.max(gone.end)..known.end,
            ]
        };
        self.damaged = self
            .damaged
            .iter()
            .flat_map(rest)
            .filter(|rest| !rest.is_empty())
            .collect();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn two_findings_add_up_to_the_longest_former_end_and_the_earliest_cut() {
        use Health::*;
        let lost = |until, from| LostEnd { until, from };
        for (one, other, expected) in [
            (Whole, Unproven, Unproven),
            (Unproven, OldCopy, OldCopy),
            (Doubtful { from: 7 }, Doubtful { from: 3 }, Doubtful { from: 3 }),
            (Doubtful { from: 3 }, lost(9, 5), lost(9, 3)),
            (lost(8, 4), lost(9, 5), lost(9, 4)),
            (OldCopy, lost(9, 5), DoubtfulOldCopy { from: 5 }),
        ] {
            assert_eq!([one.worse(other), other.worse(one)], [expected; 2]);
        }
    }

    #[test]
    fn damaged_ranges_are_merged_and_end_with_the_deletion_of_their_records() {
        let mut integrity = Integrity::default();
        [30..40, 10..20, 50..60, 20..35, 5..5]
            .into_iter()
            .for_each(|range| integrity.apply(Event::Damaged(range)));
        assert_eq!(integrity.damaged, [10..40, 50..60]);
        integrity.apply(Event::Deleted(15));
        assert_eq!(integrity.damaged, [15..40, 50..60]);
        integrity.apply(Event::Repaired(20..30));
        integrity.apply(Event::Truncated(55));
        assert_eq!(integrity.damaged, [15..20, 30..40, 50..55]);
        integrity.apply(Event::Deleted(60));
        assert_eq!(integrity, Integrity::default());
    }
}
