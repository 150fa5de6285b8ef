//! Stores the log start offset in the partition's folder. Unlike the manifest, this file is always written in place,
//! because deletions must work on a full disk.
//!
//! Kafka's checkpoint is written only now and then, and has no entry if the log begins with a segment. This file is
//! flushed before segments are deleted. So after a power failure, segments below the start count neither as lost nor as
//! part of the log.

use crate::log::log_folder::LogFolder;
use crate::storage::checksummed;
use crate::storage::folder::{EPOCHS, START};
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

impl LogFolder {
    /// Stores the offsets without a flush.
    pub(super) fn note_start(&self, start: StoredStart) -> io::Result<()> {
        let offset = start.offset;
        let epoch = start.epoch.unwrap_or(-1);
        let local = start.local.map(|local| format!(" {local:020}")).unwrap_or_default();
        let text = format!("{}{offset:020} {epoch:010}{local}\n", self.identity_line());
        overwrite(&self.named(START), &checksummed::encode(&text))
    }

    /// Flushes the offset, and the leader epochs that confirm it.
    pub(super) fn flush_start(&self) -> io::Result<()> {
        sync_file(&self.named(START))?;
        sync(&self.named(EPOCHS))
    }

    /// Stores the offset of a log that has all its records on this disk, and flushes it.
    pub(super) fn keep_start(&self, start: Offset) -> io::Result<()> {
        self.note_start(StoredStart::new(start, None, start))?;
        self.flush_start()
    }

    /// The default if the file is missing or damaged, and `None` if it belongs to another partition.
    pub(super) fn read_start(&self) -> io::Result<Option<StoredStart>> {
        let decode = |text: String| {
            let mut words = text.strip_prefix(&self.identity_line())?.split_whitespace();
            Some(StoredStart {
                offset: words.next()?.parse().ok()?,
                epoch: words.next()?.parse().ok().filter(|epoch| *epoch >= 0),
                local: words.next().and_then(|local| local.parse().ok()),
            })
        };
        Ok(checksummed::read(&self.named(START))?.map_or(Some(StoredStart::default()), decode))
    }

    /// The leader epoch of the last deleted record, if it is known and the log begins at `start`. This reads a file.
    pub fn last_deleted_epoch(&self, start: Offset) -> Option<LeaderEpoch> {
        let stored = self.read_start().ok()??;
        stored.epoch.filter(|_| stored.offset == start)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_stored_epoch_counts_only_for_its_own_offset_and_partition() {
        let (_dir, mut folder) = LogFolder::temporary();
        folder.note_start(StoredStart::new(5, Some(2), 5)).unwrap();
        assert_eq!([5, 6].map(|start| folder.last_deleted_epoch(start)), [Some(2), None]);
        folder.partition = 1;
        assert_eq!(folder.last_deleted_epoch(5), None);
    }
}
