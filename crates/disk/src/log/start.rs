//! Stores the log start offset in the partition's folder (`.ottla_start`).
//!
//! Kafka's checkpoint is written only now and then, and has no entry if the log begins with a segment. This file is flushed before
//! segments are deleted. So after a power failure, segments below the start count neither as lost nor as part of the log.

use crate::storage::folder::{EPOCHS, Folder, START};
use crate::storage::replace::{overwrite, read_if_small, sync, sync_file};
use ottla_base::types::Offset;
use std::io;

/// Stores the offset without a flush. It is written twice, because a flipped bit could delete records otherwise.
pub(super) fn note(folder: &Folder, start: Offset) -> io::Result<()> {
    overwrite(&folder.named(START), format!("{start:020} {start:020}").as_bytes())
}

/// Flushes the offset, and the leader epochs that confirm it.
pub(super) fn flush(folder: &Folder) -> io::Result<()> {
    sync_file(&folder.named(START))?;
    sync(&folder.named(EPOCHS))
}

/// Stores the offset and flushes it.
pub(super) fn keep(folder: &Folder, start: Offset) -> io::Result<()> {
    note(folder, start).and_then(|()| flush(folder))
}

/// The stored offset; 0 if the file is missing or damaged.
pub(super) fn read(folder: &Folder) -> io::Result<Offset> {
    let bytes = read_if_small(&folder.named(START), 100)?.unwrap_or_default();
    let text = String::from_utf8_lossy(&bytes);
    // Earlier versions wrote the number only once.
    let (one, other) = text.split_once(' ').unwrap_or((&text, &text));
    Ok(one.parse().ok().filter(|_| one == other).unwrap_or(0))
}
