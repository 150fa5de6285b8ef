//! The list of the segments of a compacted log (`.ottla_segments`), by which a start notices that one is missing.
//!
//! In other logs, a missing segment leaves a gap between the offsets. In a compacted log such gaps are normal. The list
//! is written before the recovery point passes a new segment, and before compaction removes one. So it may also name
//! segments that are gone for a good reason, but only below the log start offset or from the recovery point on.

use crate::log::replica::Log;
use crate::storage::folder::{Folder, SEGMENTS};
use crate::storage::replace::{read_small, remove_if_there, replace};
use crate::storage::segment::Segment;
use ottla_base::types::Offset;
use std::io;
use std::sync::Arc;

/// Enough for more than a million segments.
const MAX_BYTES: u64 = 32 << 20;

/// The last line. It tells a complete list from one that has lost its end.
const END: &str = "end\n";

/// The base offsets in the list; `None` if it is missing or damaged.
pub(super) fn read(folder: &Folder) -> io::Result<Option<Vec<Offset>>> {
    let decode = |bytes: Vec<u8>| {
        let lines = std::str::from_utf8(&bytes).ok()?.strip_suffix(END)?.lines();
        lines.map(|line| line.parse().ok()).collect()
    };
    match read_small(&folder.named(SEGMENTS), MAX_BYTES) {
        Err(error) if error.kind() == io::ErrorKind::InvalidData => Ok(None),
        bytes => Ok(bytes?.and_then(decode)),
    }
}

/// Replaces the list, and flushes it. A log with a single segment has no gaps between segments, and needs no list.
pub(super) fn write(folder: &Folder, segments: &[Arc<Segment>]) -> io::Result<()> {
    let path = folder.named(SEGMENTS);
    if segments.len() < 2 {
        return remove_if_there(&path);
    }
    let lines = segments.iter().map(|segment| format!("{}\n", segment.base_offset));
    let text: String = lines.chain([END.into()]).collect();
    replace(&path, text.as_bytes(), true)
}

impl Log {
    /// Writes the list if this log is compacted. The caller holds the lock `flushing`, so that an older list cannot
    /// replace a newer one.
    pub(super) fn list_segments(&self, segments: &[Arc<Segment>]) -> io::Result<()> {
        if self.settings().batches.compacted {
            write(&self.folder, segments)?;
        }
        Ok(())
    }
}
