//! Sends parts of a segment to the disk ahead of a flush (`log/dirs/writeback/`).

use crate::storage::segment::Segment;
use ottla_system as system;
use std::io;
use std::ops::Range;

/// How often `write_back_in_steps` starts anew for the bytes that were appended meanwhile.
const MAX_PASSES: usize = 4;
/// While ext4 sends a larger range to a full queue, it keeps its journal from committing, and all appends wait.
const MAX_BYTES_PER_CALL: u64 = 1 << 20;

/// What is known about the pages of a `.log` file.
#[derive(Default)]
pub(super) struct Written {
    /// The bytes below this position need no writeback.
    to: u64,
    /// The system reports a failed write only once. If a writeback was told, the next flush must still fail.
    failure: Option<io::ErrorKind>,
}

impl Segment {
    /// Begins what `write_back` waits for, so that the disk gets the ranges of many files at once.
    pub fn start_writeback(&self, range: &Range<u64>) {
        let range = self.written.lock().rest_of(range);
        let Some(range) = range else { return };
        let Ok(file) = self.file() else { return };
        for start in range.clone().step_by(MAX_BYTES_PER_CALL as usize) {
            system::start_writeback(&file, start..range.end.min(start + MAX_BYTES_PER_CALL));
        }
    }

    /// Waits until the disk has this range, and returns how many of its bytes were not written before. A file that
    /// cannot be opened is left to the kernel.
    pub fn write_back(&self, range: &Range<u64>) -> u64 {
        let Ok(file) = self.file() else { return 0 };
        // Held during the wait, so that a flush at the same time learns of a failure.
        let mut written = self.written.lock();
        // The segment may have been truncated.
        let Some(range) = written.rest_of(&(range.start..range.end.min(self.size()))) else {
            return 0;
        };
        written.to = range.end;
        if let Err(error) = system::finish_writeback(&file, range.clone()) {
            written.failure = Some(error.kind());
        }
        range.end - range.start
    }

    /// Writes the segment in steps of this size, so that a flush has little left to add to the disk's queue.
    /// Bytes that are appended meanwhile are included, unless they come nearly as fast as the disk writes them.
    pub fn write_back_in_steps(&self, step_bytes: u64) {
        for _ in 0..MAX_PASSES {
            let unwritten = self.written.lock().to..self.size();
            if unwritten.end <= unwritten.start + step_bytes {
                return;
            }
            for start in unwritten.step_by(step_bytes as usize) {
                let step = start..self.size().min(start + step_bytes);
                self.start_writeback(&step);
                self.write_back(&step);
            }
        }
    }

    pub fn has_failed_writeback(&self) -> bool {
        self.written.lock().failure.is_some()
    }

    /// Call this after a flush that began when the segment had this size.
    pub(super) fn note_flush(&self, size: u64) -> io::Result<()> {
        let mut written = self.written.lock();
        written.to = size;
        let failure = |kind| io::Error::new(kind, "the disk has failed to write earlier records");
        written.failure.map(failure).map_or(Ok(()), Err)
    }
}

impl Written {
    fn rest_of(&self, range: &Range<u64>) -> Option<Range<u64>> {
        Some(range.start.max(self.to)..range.end).filter(|rest| !rest.is_empty())
    }
}
