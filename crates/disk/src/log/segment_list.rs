//! The list of the segments of a compacted log (`.ottla_segments`), by which a start notices that one is missing.
//!
//! In other logs, a missing segment leaves a gap between the offsets. In a compacted log such gaps are normal. The list
//! is written before the recovery point passes a new segment, and before compaction removes or empties one. So it may also name
//! segments that are gone for a good reason, but only below the log start offset or from the recovery point on.
//! A log that is not compacted any more gets a list if it copies gaps from its leader.

use crate::storage::folder::{Folder, SEGMENTS};
use crate::storage::replace::{read_if_small, remove_if_there, replace};
use crate::storage::segment::Segment;
use ottla_base::types::Offset;
use std::collections::BTreeMap;
use std::io;
use std::sync::Arc;

/// Enough for more than a million segments.
const MAX_BYTES: u64 = 32 << 20;

/// The last line. It tells a complete list from one that has lost its end.
const END: &str = "end\n";

/// Follows the base offset of a segment in which compaction has left no batch.
const EMPTY: &str = " empty";

/// The base offset of each segment, and whether it is empty for a good reason.
pub(super) type SegmentList = BTreeMap<Offset, bool>;

pub(super) fn of(segments: &[Arc<Segment>]) -> SegmentList {
    let entry = |(index, segment): (usize, &Arc<Segment>)| {
        let is_closed = index + 1 < segments.len();
        (segment.base_offset, is_closed && segment.size() == 0)
    };
    segments.iter().enumerate().map(entry).collect()
}

/// Reads the list; `None` if it is missing or damaged.
pub(super) fn read(folder: &Folder) -> io::Result<Option<SegmentList>> {
    let entry = |line: &str| Some((line.trim_end_matches(EMPTY).parse().ok()?, line.ends_with(EMPTY)));
    let decode = |bytes: Vec<u8>| {
        std::str::from_utf8(&bytes)
            .ok()?
            .strip_suffix(END)?
            .lines()
            .map(entry)
            .collect()
    };
    Ok(read_if_small(&folder.named(SEGMENTS), MAX_BYTES)?.and_then(decode))
}

/// Replaces the list, and flushes it. A log with a single segment has no gaps between segments, and needs no list.
pub(super) fn write(folder: &Folder, list: &SegmentList) -> io::Result<()> {
    let path = folder.named(SEGMENTS);
    if list.len() < 2 {
        return remove_if_there(&path);
    }
    let lines = list
        .iter()
        .map(|(base, is_empty)| format!("{base}{}\n", if *is_empty { EMPTY } else { "" }));
    let text: String = lines.chain([END.into()]).collect();
    replace(&path, text.as_bytes(), true)
}
