//! The stored state of a share partition, and how a write is merged into it.

use ottla_types::{LeaderEpoch, Offset};
use std::collections::BTreeMap;

// Kafka's codes for the delivery state. That a record is acquired is never stored.
pub const AVAILABLE: i8 = 0;
pub(super) const ACKNOWLEDGED: i8 = 2;
pub(super) const ARCHIVING: i8 = 3;
pub(super) const ARCHIVED: i8 = 4;

/// The state of a share partition, or a change of it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ShareState {
    /// Grows when the group's offsets are reset. It fences leaders that still have the old state.
    pub state_epoch: i32,
    pub leader_epoch: LeaderEpoch,
    /// All records below this offset are done with. -1 until a leader has chosen it.
    pub start_offset: Offset,
    /// How many records from the start offset on are done with, for the lag. -1 if that is unknown.
    pub delivery_complete_count: i32,
    /// The records from the start offset on that were delivered at least once.
    pub batches: Vec<StateBatch>,
}

impl ShareState {
    /// The values that go with an error in a response.
    pub const ZERO: ShareState = ShareState {
        state_epoch: 0,
        leader_epoch: 0,
        start_offset: 0,
        delivery_complete_count: -1,
        batches: Vec::new(),
    };
}

impl Default for ShareState {
    fn default() -> ShareState {
        ShareState {
            start_offset: -1,
            ..ShareState::ZERO
        }
    }
}

/// Consecutive offsets with the same delivery state and count.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct StateBatch {
    pub first_offset: Offset,
    pub last_offset: Offset,
    pub delivery_state: i8,
    pub delivery_count: i16,
}

impl StateBatch {
    pub(super) fn is_valid(&self) -> bool {
        (0..=self.last_offset).contains(&self.first_offset)
            && (AVAILABLE..=ARCHIVED).contains(&self.delivery_state)
            && self.delivery_count >= 0
    }
}

/// Converts a list of state batches to the type of another message. Each message has its own, with the same fields.
#[macro_export]
macro_rules! share_state_batches {
    ($from:expr => $to:path) => {{
        use $to as Target;
        Vec::from_iter($from.iter().map(|batch| Target {
            first_offset: batch.first_offset,
            last_offset: batch.last_offset,
            delivery_state: batch.delivery_state,
            delivery_count: batch.delivery_count,
        }))
    }};
}

pub use share_state_batches as state_batches;

/// Merges batches into a sorted list without overlaps, and drops what lies below `start_offset`. Where batches overlap,
/// a state that ends the deliveries wins, then the higher delivery count, and then the higher state. So the order of
/// writes does not matter.
pub(super) fn merge<'a>(batches: impl IntoIterator<Item = &'a StateBatch>, start_offset: Offset) -> Vec<StateBatch> {
    // The offsets at which a batch begins (+1) and ends (-1), each with its rank.
    let mut edges = Vec::new();
    for batch in batches {
        let first = batch.first_offset.max(start_offset);
        let end = batch.last_offset.saturating_add(1);
        if first < end {
            let rank = (
                batch.delivery_state >= ACKNOWLEDGED,
                batch.delivery_count,
                batch.delivery_state,
            );
            edges.extend([(first, 1, rank), (end, -1, rank)]);
        }
    }
    edges.sort_unstable();
    let (mut merged, mut open, mut from) = (Vec::<StateBatch>::new(), BTreeMap::<(bool, i16, i8), i32>::new(), 0);
    for (at, change, rank) in edges {
        if let Some((&(_, delivery_count, delivery_state), _)) = open.last_key_value().filter(|_| at > from) {
            let continues = |last: &&mut StateBatch| {
                last.last_offset + 1 == from
                    && (last.delivery_count, last.delivery_state) == (delivery_count, delivery_state)
            };
            match merged.last_mut().filter(continues) {
                Some(last) => last.last_offset = at - 1,
                None => merged.push(StateBatch {
                    first_offset: from,
                    last_offset: at - 1,
                    delivery_state,
                    delivery_count,
                }),
            }
        }
        from = at;
        let count = open.entry(rank).or_default();
        *count += change;
        if *count == 0 {
            open.remove(&rank);
        }
    }
    merged
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_late_release_with_a_higher_count_does_not_undo_an_acceptance() {
        let batch = |delivery_state, delivery_count| StateBatch {
            first_offset: 1,
            last_offset: 1,
            delivery_state,
            delivery_count,
        };
        let released = batch(AVAILABLE, 2);
        let accepted = batch(ACKNOWLEDGED, 1);
        assert_eq!(merge([&released, &accepted], 0), [accepted]);
    }
}
