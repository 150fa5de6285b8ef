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
use ottla_types::{LeaderEpoch, Offset};
use std::io;

/// The content of the file.
#[derive(Clone, Copy, Default)]
pub(super) struct StoredStart {
    pub offset: Offset,
    /// The leader epoch of the record before `offset`, if that is known.
    pub epoch: Option<LeaderEpoch>,
    /// The local start offset, if it is higher.
    pub local: Option<Offset>,
}

impl StoredStart {
    pub fn new(offset: Offset, epoch: Option<LeaderEpoch>, local: Offset) -> StoredStart {
        let local = (local > offset).then_some(local);
        StoredStart { offset, epoch, local }
    }
}

/// Stores the offsets without a flush.
pub(super) fn note(folder: &Folder, place: &LogLocation, start: StoredStart) -> io::Result<()> {
    let offset = start.offset;
    let epoch = start.epoch.unwrap_or(-1);
    let local = start.local.map(|local| format!(" {local:020}")).unwrap_or_default();
    let text = format!("{}{offset:020} {epoch:010}{local}\n", place.identity_line());
    overwrite(&folder.named(START), &checksummed::encode(&text))
}

/// Flushes the offset, and the leader epochs that confirm it.
pub(super) fn flush(folder: &Folder) -> io::Result<()> {
    sync_file(&folder.named(START))?;
    sync(&folder.named(EPOCHS))
}

/// Stores the offset of a log that has all its records on this disk, and flushes it.
pub(super) fn keep(folder: &Folder, place: &LogLocation, start: Offset) -> io::Result<()> {
    note(folder, place, StoredStart::new(start, None, start)).and_then(|()| flush(folder))
}

/// The default if the file is missing or damaged, and `None` if it belongs to another partition.
pub(super) fn read(folder: &Folder, place: &LogLocation) -> io::Result<Option<StoredStart>> {
    let decode = |text: String| {
        let mut words = text.strip_prefix(&place.identity_line())?.split_whitespace();
        Some(StoredStart {
            offset: words.next()?.parse().ok()?,
            epoch: words.next()?.parse().ok().filter(|epoch| *epoch >= 0),
            local: words.next().and_then(|local| local.parse().ok()),
        })
    };
    Ok(checksummed::read(&folder.named(START))?.map_or(Some(StoredStart::default()), decode))
}
