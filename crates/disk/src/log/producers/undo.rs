//! Takes back what uncommitted batches have changed for their producers.
//!
//! After an election under load, the old leader cuts off its last few batches. Without this it would have to rebuild
//! the producers from the latest snapshot, which means reading the whole active segment.

use crate::log::producers::{Producer, Producers};
use ottla_types::{Offset, ProducerId};
use std::collections::VecDeque;

/// Each producer has only a few uncommitted batches, so this is enough for about a thousand in one partition.
const MAX_CHANGES: usize = 4_096;
/// An empty history keeps room for this many changes.
const MIN_CAPACITY: usize = 4;

/// The changes of all batches from the offset `from` on.
#[derive(Clone, Debug)]
pub(super) struct History {
    from: Offset,
    changes: VecDeque<Undo>,
}

#[derive(Clone, Debug)]
struct Undo {
    /// The base offset of the batch.
    offset: Offset,
    id: ProducerId,
    before: Option<Producer>,
}

impl History {
    pub fn push(&mut self, offset: Offset, id: ProducerId, before: Option<Producer>) {
        if self.changes.len() == MAX_CHANGES {
            self.forget_oldest();
        }
        self.changes.push_back(Undo { offset, id, before });
    }

    fn forget_oldest(&mut self) {
        if let Some(oldest) = self.changes.pop_front() {
            self.from = oldest.offset + 1;
        }
    }
}

impl Producers {
    /// Makes the changes from this log end offset on reversible.
    pub fn keep_history(&mut self, from: Offset) {
        let changes = VecDeque::new();
        self.history.get_or_insert_with(|| Box::new(History { from, changes }));
    }

    /// Frees the history of committed batches. Only an unclean election removes those.
    pub fn forget_history(&mut self, high_watermark: Offset) {
        let Some(history) = &mut self.history else { return };
        while history
            .changes
            .front()
            .is_some_and(|oldest| oldest.offset < high_watermark)
        {
            history.forget_oldest();
        }
        if history.changes.is_empty() {
            history.changes.shrink_to(MIN_CAPACITY);
        }
    }

    /// Returns to the state before the batch that begins at `end`. Returns `false` if the history begins later.
    pub fn undo_from(&mut self, end: Offset) -> bool {
        let Some(history) = self.history.as_mut().filter(|history| history.from <= end) else {
            return false;
        };
        let kept = history.changes.partition_point(|change| change.offset < end);
        for Undo { id, before, .. } in history.changes.split_off(kept).into_iter().rev() {
            self.end_without_marker(id);
            self.known.remove(&id);
            if let Some(producer) = before {
                self.ongoing.extend(producer.txn_first_offset.map(|first| (first, id)));
                self.known.insert(id, Box::new(producer));
            }
        }
        self.unreplicated.retain(|_, marker| *marker < end);
        self.last_gap.take_if(|gap| *gap >= end);
        self.verifications = Default::default();
        true
    }
}
