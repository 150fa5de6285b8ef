//! Stores the log start offset in the partition's folder (`.ottla_start`).
//!
//! Kafka's checkpoint is written only now and then, and has no entry if the log begins with a segment. This file is flushed before
//! segments are deleted. So after a power failure, segments below the start count neither as lost nor as part of the log.

use crate::log::replica::LogLocation;
use crate::storage::folder::{EPOCHS, Folder, START};
use crate::storage::replace::{overwrite, read_if_small, sync, sync_file};
use ottla_base::types::{LeaderEpoch, Offset};
use std::io;

/// Stores the offset without a flush, and the partition to which it belongs. Both are written twice, because a flipped bit could delete
/// records otherwise. `epoch` is the leader epoch of the record before `start`, if that is known.
pub(super) fn note(folder: &Folder, place: &LogLocation, start: Offset, epoch: Option<LeaderEpoch>) -> io::Result<()> {
    let text = format!(
        "{start:020} {start:020} {0} {0} {1:010}",
        owner(place),
        epoch.unwrap_or(-1)
    );
    overwrite(&folder.named(START), text.as_bytes())
}

fn owner(place: &LogLocation) -> String {
    format!("{}:{:010}", place.topic_id, place.partition)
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

/// The stored offset; 0 if the file is missing or damaged, and `None` if it belongs to another partition.
pub(super) fn read(folder: &Folder, place: &LogLocation) -> io::Result<Option<Offset>> {
    let bytes = read_if_small(&folder.named(START), 200)?.unwrap_or_default();
    let text = String::from_utf8_lossy(&bytes);
    // Earlier versions wrote only the first word, or the first two.
    let mut words = text.split(' ');
    let [one, other, named, named_again] = [(); 4].map(|()| words.next());
    let start = one.filter(|one| other.is_none_or(|other| other == *one));
    let start = start.and_then(|start| start.parse().ok()).unwrap_or(0);
    let is_foreign = named == named_again && named.is_some_and(|named| named != owner(place));
    Ok((start == 0 || !is_foreign).then_some(start))
}

/// The leader epoch that was stored with this log start offset.
pub(super) fn epoch_before(folder: &Folder, start: Offset) -> Option<LeaderEpoch> {
    let text = String::from_utf8(read_if_small(&folder.named(START), 200).ok()??).ok()?;
    let rest = text.strip_prefix(&format!("{start:020} "))?;
    rest.split(' ').nth(3)?.parse().ok().filter(|epoch| *epoch >= 0)
}
