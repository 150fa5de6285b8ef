//! The health of a replica, its damaged ranges, and all ways in which they change. This file does no I/O.

use ottla_base::types::Offset;
use std::ops::Range;

/// How certain the end of a log is. A later variant is worse.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub enum Health {
    #[default]
    Whole,
    /// An unflushed end may be gone. The log is compared with the other replicas before it leads alone.
    Unproven,
    /// The log is known to have reached `until`, or is an old copy if that is `Offset::MAX`.
    Short { until: Offset },
}

/// Everything that is known about the losses of a log.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Integrity {
    pub health: Health,
    /// The offsets of records that were safely stored, and are missing or damaged now. Sorted, and not adjacent.
    pub damaged: Vec<Range<Offset>>,
    /// The records from here on must be copied from another replica.
    pub doubtful_from: Option<Offset>,
    /// Whether an administrator has said not to wait for the missing records. That holds until the next start.
    pub is_given_up: bool,
}

/// Something that changes the `Integrity` of a log.
#[derive(Clone, Debug)]
pub(super) enum Event {
    /// The log is no better than this.
    Degraded(Health),
    Damaged(Range<Offset>),
    Doubted(Offset),
    /// The records below this offset were deleted on purpose.
    Deleted(Offset),
    /// The replica has begun to lead, or its leader has served it.
    Compared,
    GivenUp,
    /// The doubtful records were truncated.
    Truncated,
}

impl Integrity {
    pub fn apply(&mut self, event: Event) {
        match event {
            Event::Degraded(health) => (self.health, self.is_given_up) = (self.health.max(health), false),
            Event::Damaged(mut new) if !new.is_empty() => {
                let first = self.damaged.partition_point(|known| known.end < new.start);
                let last = self.damaged.partition_point(|known| known.start <= new.end);
                for known in self.damaged.drain(first..last) {
                    new = new.start.min(known.start)..new.end.max(known.end);
                }
                self.damaged.insert(first, new);
            }
            Event::Damaged(_) => {}
            Event::Doubted(from) => self.doubtful_from = Some(self.doubtful_from.map_or(from, |known| known.min(from))),
            Event::Deleted(start) => {
                self.damaged.retain(|range| range.end > start);
                self.damaged
                    .iter_mut()
                    .for_each(|range| range.start = range.start.max(start));
                self.doubtful_from = self.doubtful_from.map(|from| from.max(start));
            }
            Event::Compared => self.health = Health::Whole,
            Event::GivenUp => self.is_given_up = true,
            Event::Truncated => {
                *self = Integrity {
                    health: self.health.min(Health::Unproven),
                    ..Integrity::default()
                };
            }
        }
    }

    /// The offset after the last missing record for which other replicas are awaited.
    pub fn missing_until(&self) -> Option<Offset> {
        let of_end = match self.health {
            Health::Short { until } => Some(until),
            Health::Whole | Health::Unproven => None,
        };
        of_end
            .max(self.damaged.last().map(|range| range.end))
            .filter(|_| !self.is_given_up)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn damaged_ranges_are_merged_and_end_with_the_deletion_of_their_records() {
        let mut integrity = Integrity::default();
        [30..40, 10..20, 50..60, 20..35, 5..5]
            .into_iter()
            .for_each(|range| integrity.apply(Event::Damaged(range)));
        assert_eq!(integrity.damaged, [10..40, 50..60]);
        integrity.apply(Event::Deleted(15));
        assert_eq!(integrity.damaged, [15..40, 50..60]);
        integrity.apply(Event::Deleted(60));
        assert_eq!(integrity, Integrity::default());
    }
}
