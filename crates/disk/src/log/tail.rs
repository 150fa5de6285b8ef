//! The visible end of a log: up to where readers may read, and the positions of the latest batches.

use crate::log::dirs::writeback::Unreported;
use crate::storage::segment::Segment;
use ottla_types::Offset;
use std::collections::VecDeque;
use std::sync::Arc;

/// Number of batches whose positions are remembered, so that consumers that keep up need no index lookup.
const REMEMBERED: usize = 32;

/// The end of a log as readers see it.
pub struct Tail {
    pub end_offset: Offset,
    /// The active segment. Its base offset would not identify it, because compaction may give that to another segment
    /// later.
    pub segment: Arc<Segment>,
    /// Number of bytes of the active segment that may be read.
    pub size: u64,
    recent: VecDeque<RecentBatch>,
    pub unreported: Unreported,
}

/// A batch in the active segment.
#[derive(Clone, Copy, Debug)]
struct RecentBatch {
    base_offset: Offset,
    position: u64,
}

/// A position in the active segment.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct TailPosition {
    pub position: u64,
    /// Where the next batch begins.
    pub batch_end: u64,
    pub base_offset: Offset,
}

impl Tail {
    pub fn new(end_offset: Offset, segment: Arc<Segment>, size: u64) -> Tail {
        Tail {
            end_offset,
            segment,
            size,
            recent: VecDeque::new(),
            unreported: Unreported::default(),
        }
    }

    /// Makes a batch visible that was written to the end of the log.
    pub fn advance(&mut self, base_offset: Offset, end_offset: Offset, bytes: u64) {
        // A copy of a compacted log has gaps. `find` would take an offset in one for a part of the batch before it.
        if base_offset != self.end_offset {
            self.recent.clear();
        }
        if self.recent.len() == REMEMBERED {
            self.recent.pop_front();
        }
        self.recent.push_back(RecentBatch {
            base_offset,
            position: self.size,
        });
        self.end_offset = end_offset;
        self.size += bytes;
    }

    /// Starts anew after the log got a new active segment or was truncated.
    pub fn reset(&mut self, end_offset: Offset, segment: Arc<Segment>, size: u64) {
        *self = Tail::new(end_offset, segment, size);
    }

    /// Like `find`, but also for the end of the log.
    pub fn position_of(&self, offset: Offset) -> Option<u64> {
        if offset >= self.end_offset {
            return Some(self.size);
        }
        self.find(offset).map(|batch| batch.position)
    }

    /// Position of the batch that holds `offset`, if it is one of the latest batches.
    pub fn find(&self, offset: Offset) -> Option<TailPosition> {
        if offset >= self.end_offset {
            return None;
        }
        let index = self
            .recent
            .partition_point(|place| place.base_offset <= offset)
            .checked_sub(1)?;
        let place = self.recent.get(index)?;
        let batch_end = self.recent.get(index + 1).map_or(self.size, |next| next.position);
        Some(TailPosition {
            position: place.position,
            batch_end,
            base_offset: place.base_offset,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::storage::file_pool::FilePool;
    use crate::storage::folder::Folder;

    #[test]
    fn only_the_positions_of_the_latest_batches_are_kept_in_memory() {
        let folder = Arc::new(Folder::new("unused".into()));
        let segment = Segment::new(&folder, 0, 500, &FilePool::new(1));
        let mut tail = Tail::new(10, Arc::new(segment), 500);
        assert_eq!(tail.find(9), None);
        for batch in 0..40 {
            tail.advance(10 + batch * 2, 12 + batch * 2, 100);
        }
        assert_eq!(tail.find(90), None, "not written yet");
        assert_eq!(
            tail.find(89),
            Some(TailPosition {
                position: 4_400,
                batch_end: 4_500,
                base_offset: 88
            })
        );
        assert_eq!(
            tail.find(26),
            Some(TailPosition {
                position: 1_300,
                batch_end: 1_400,
                base_offset: 26
            })
        );
        assert_eq!(tail.find(25), None, "forgotten");
    }
}
