//! Stores the log start offset in the partition's folder. Unlike the manifest, this file is always written in place,
//! because deletions must work on a full disk.
//!
//! Kafka's checkpoint is written only now and then, and has no entry if the log begins with a segment. This file is
//! flushed before segments are deleted. So after a power failure, segments below the start count neither as lost nor as
//! part of the log.

use crate::log::replica::LogLocation;
use crate::storage::checksummed;
use crate::storage::folder::{EPOCHS, Folder, START};
use crate::storage::replace::{overwrite, sync, sync_file};
use ottla_base::types::{LeaderEpoch, Offset};
use std::io;

/// Stores the offset without a flush. `epoch` is the leader epoch of the record before `start`, if that is known.
pub(super) fn note(folder: &Folder, place: &LogLocation, start: Offset, epoch: Option<LeaderEpoch>) -> io::Result<()> {
    let text = format!("{}{start:020} {:010}\n", place.identity_line(), epoch.unwrap_or(-1));
    overwrite(&folder.named(START), &checksummed::encode(&text))
}

/// Flushes the offset, and the leader epochs that confirm it.
pub(super) fn flush(folder: &Folder) -> io::Result<()> {
    sync_file(&folder.named(START))?;
    sync(&folder.named(EPOCHS))
}

/// Stores the offset and flushes it.
pub(super) fn keep(folder: &Folder, place: &LogLocation, start: Offset) -> io::Result<()> {
    note(folder, place, start, None).and_then(|()| flush(folder))
}

/// The stored offset and epoch: 0 and -1 if the file is missing or damaged, and `None` if it belongs to another
/// partition.
pub(super) fn read(folder: &Folder, place: &LogLocation) -> io::Result<Option<(Offset, LeaderEpoch)>> {
    let decode = |text: String| {
        let (start, epoch) = text.strip_prefix(&place.identity_line())?.trim_end().split_once(' ')?;
        Some((start.parse().ok()?, epoch.parse().ok()?))
    };
    Ok(checksummed::read(&folder.named(START))?.map_or(Some((0, -1)), decode))
}
