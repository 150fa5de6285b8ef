//! The start offset of each leader epoch. Followers compare them to find out where their log diverges from the
//! leader's.
//!
//! This is Kafka's leader epoch cache (KIP-101, KIP-279). A follower names its latest epoch, the leader tells where
//! that epoch ends in its own log, and the follower truncates what it has beyond that offset.

use crate::log::log_folder::LogFolder;
use crate::log::start::StoredStart;
use crate::storage::epoch_checkpoint::{self, EpochEntry};
use crate::storage::{folder, replace};
use ottla_records::header::BatchHeader;
use ottla_system::crash_point;
use ottla_system::locks::atomic::{AtomicBool, Ordering};
use ottla_system::locks::{RwLock, RwLockReadGuard};
use ottla_types::{LeaderEpoch, Offset};
use std::io;
use std::ops::Range;

/// The `Epochs` of an open log, which it keeps in `leader-epoch-checkpoint`.
pub struct EpochCache {
    epochs: RwLock<Epochs>,
    /// Whether the latest leader epoch is still missing in the file.
    is_unwritten: AtomicBool,
}

impl EpochCache {
    pub(crate) fn new(epochs: Epochs) -> EpochCache {
        debug_assert!(epochs.is_in_order(), "the leader epochs are out of order: {epochs:?}");
        EpochCache {
            epochs: RwLock::new(epochs),
            is_unwritten: AtomicBool::new(false),
        }
    }

    pub(crate) fn read(&self) -> RwLockReadGuard<'_, Epochs> {
        self.epochs.read()
    }

    pub fn latest(&self) -> Option<LeaderEpoch> {
        self.read().latest()
    }

    /// The leader epoch of the record at `offset`.
    pub fn at(&self, offset: Offset) -> Option<LeaderEpoch> {
        self.read().at(offset)
    }

    pub fn entries(&self) -> Vec<EpochEntry> {
        self.read().entries().to_vec()
    }

    /// Whether the batch has another leader epoch than is listed for its offset.
    pub(crate) fn contradict(&self, header: &BatchHeader) -> bool {
        let listed = self.at(header.last_offset());
        header.leader_epoch != -1 && listed.is_some_and(|listed| listed != header.leader_epoch)
    }

    /// Notes an epoch that has no batch yet. The first epoch of a new log is written to the file at once. Later ones
    /// are written with their first batch: an epoch without batches means nothing after a restart, and a broker with
    /// many idle logs starts faster.
    pub(crate) fn begin(&self, folder: &LogFolder, epoch: LeaderEpoch, start: Offset) {
        let mut epochs = self.epochs.write();
        let is_new = epochs.latest().is_none();
        if epochs.assign(epoch, start) {
            // The file does not exist yet, so a half-written one destroys nothing and no atomic replacement is needed.
            let write = || {
                crash_point::reached();
                std::fs::write(folder.named(folder::EPOCHS), epoch_checkpoint::encode(epochs.entries()))
            };
            let written = is_new && write().is_ok();
            self.is_unwritten.store(!written, Ordering::Release);
        }
    }

    /// Notes the leader epoch of a new batch. The file is not flushed, because epochs can be rebuilt from the batches
    /// after a crash.
    pub(crate) fn note_batch(&self, folder: &LogFolder, epoch: LeaderEpoch, start: Offset) -> io::Result<()> {
        if self.latest() == Some(epoch) && !self.is_unwritten.load(Ordering::Acquire) {
            return Ok(());
        }
        let mut epochs = self.epochs.write();
        if epochs.assign(epoch, start) {
            self.is_unwritten.store(true, Ordering::Release);
        }
        if self.is_unwritten.load(Ordering::Acquire) {
            self.store(folder, &epochs, false)?;
        }
        Ok(())
    }

    /// Removes the epochs that begin at `end` or later.
    pub(crate) fn truncate_end(&self, folder: &LogFolder, end: Offset) -> io::Result<()> {
        let mut epochs = self.epochs.write();
        if epochs.truncate_end(end) {
            self.store(folder, &epochs, false)?;
        }
        Ok(())
    }

    /// Stores a new log start offset with the epoch before it, and then removes the epochs that ended there.
    pub(crate) fn truncate_start(&self, folder: &LogFolder, start: Offset, local_start: Offset) -> io::Result<()> {
        let mut epochs = self.epochs.write();
        folder.note_start(StoredStart::new(start, epochs.at(start - 1), local_start))?;
        // Changed only after the write, so that the next attempt repeats a write that has failed.
        let mut later = epochs.clone();
        if later.truncate_start(start) {
            self.store(folder, &later, false)?;
            *epochs = later;
        }
        Ok(())
    }

    /// Changes the epochs in memory, and then in the file. With `durable`, that is flushed.
    pub(crate) fn change(&self, folder: &LogFolder, durable: bool, change: impl FnOnce(&mut Epochs)) -> io::Result<()> {
        let mut epochs = self.epochs.write();
        change(&mut epochs);
        self.store(folder, &epochs, durable)
    }

    /// Flushes new epochs to the file, and only then shows them to readers. The caller holds the writer lock.
    pub(crate) fn replace(&self, folder: &LogFolder, epochs: Epochs) -> io::Result<()> {
        self.store(folder, &epochs, true)?;
        *self.epochs.write() = epochs;
        Ok(())
    }

    fn store(&self, folder: &LogFolder, epochs: &Epochs, durable: bool) -> io::Result<()> {
        debug_assert!(epochs.is_in_order(), "the leader epochs are out of order: {epochs:?}");
        let text = epoch_checkpoint::encode(epochs.entries());
        replace::replace(&folder.named(folder::EPOCHS), text.as_bytes(), durable)?;
        self.is_unwritten.store(false, Ordering::Release);
        Ok(())
    }
}

/// The leader epochs of one log with their start offsets. Both ascend.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Epochs(Vec<EpochEntry>);

impl Epochs {
    pub fn new(entries: Vec<EpochEntry>) -> Epochs {
        Epochs(entries)
    }

    pub fn entries(&self) -> &[EpochEntry] {
        &self.0
    }

    pub fn latest(&self) -> Option<LeaderEpoch> {
        self.0.last().map(|entry| entry.epoch)
    }

    /// Notes that `epoch` begins at `start`, and removes entries that contradict it. Returns `true` if anything has
    /// changed.
    pub fn assign(&mut self, epoch: LeaderEpoch, start: Offset) -> bool {
        if epoch < 0 || start < 0 {
            return false;
        }
        let is_changed = self
            .0
            .last()
            .is_none_or(|last| last.epoch != epoch || start < last.start);
        if is_changed {
            // This epoch may begin earlier than known so far. Later epochs with no records of their own are removed,
            // too.
            self.0.retain(|entry| {
                entry.start < start && entry.epoch <= epoch || entry.start == start && entry.epoch == epoch
            });
            if self.latest() != Some(epoch) {
                // Most logs have few epochs, so the list begins with room for one.
                self.0.reserve_exact(usize::from(self.0.is_empty()));
                self.0.push(EpochEntry { epoch, start });
            }
        }
        is_changed
    }

    /// Learns the epoch of a batch that is already in the log. The first epoch begins at the start of the log, even if
    /// compaction has removed its first records.
    pub fn learn(&mut self, header: &BatchHeader, log_begins: Offset) {
        match self.latest() {
            None => self.assign(header.leader_epoch, log_begins),
            Some(latest) if header.leader_epoch > latest => self.assign(header.leader_epoch, header.base_offset),
            // A power failure may bring back the file from before a truncation, with epochs of the removed records.
            Some(_)
                if self
                    .at(header.base_offset)
                    .is_some_and(|known| known != header.leader_epoch) =>
            {
                self.assign(header.leader_epoch, header.base_offset)
            }
            Some(_) => false,
        };
    }

    /// Gives the records at these offsets this epoch, and changes as little else as possible.
    pub fn correct(&mut self, epoch: LeaderEpoch, offsets: &Range<Offset>) {
        let later = self.0.split_off(self.0.partition_point(|entry| entry.epoch <= epoch));
        self.assign(epoch, offsets.start);
        for entry in later {
            self.assign(entry.epoch, entry.start.max(offsets.end));
        }
    }

    /// The epoch of the record at `offset`.
    pub fn at(&self, offset: Offset) -> Option<LeaderEpoch> {
        let index = self.0.partition_point(|entry| entry.start <= offset).checked_sub(1)?;
        self.0.get(index).map(|entry| entry.epoch)
    }

    /// End offset of `epoch`. If the log has no such epoch, it is that of the next lower one. Returns the epoch that
    /// was used, too. `None` if the epoch is -1 or later than all known ones.
    pub fn end_of(&self, epoch: LeaderEpoch, log_end: Offset) -> Option<(LeaderEpoch, Offset)> {
        if epoch == -1 {
            return None;
        }
        if self.latest() == Some(epoch) {
            return Some((epoch, log_end));
        }
        let next = self.0.partition_point(|entry| entry.epoch <= epoch);
        let end = self.0.get(next)?.start;
        let held = next.checked_sub(1).and_then(|index| self.0.get(index));
        Some((held.map_or(epoch, |entry| entry.epoch), end))
    }

    /// Removes epochs that begin at `end` or later. Returns whether there were any.
    pub fn truncate_end(&mut self, end: Offset) -> bool {
        let before = self.0.len();
        self.0.retain(|entry| entry.start < end);
        self.0.len() != before
    }

    /// Removes epochs that ended before `start`. The first remaining epoch then begins at `start`.
    pub fn truncate_start(&mut self, start: Offset) -> bool {
        let held = self.0.partition_point(|entry| entry.start <= start);
        let Some(first) = held.checked_sub(1) else { return false };
        let unchanged = first == 0 && self.0.first().is_some_and(|entry| entry.start == start);
        self.0.drain(..first);
        if let Some(entry) = self.0.first_mut() {
            entry.start = start;
        }
        !unchanged
    }

    fn is_in_order(&self) -> bool {
        self.0
            .is_sorted_by(|one, next| one.epoch < next.epoch && one.start <= next.start)
    }

    pub fn clear(&mut self) {
        self.0.clear();
    }
}

/// Notices leader epochs that go back while a log is read in order. No checksum covers them.
#[derive(Debug, Default)]
pub struct EpochOrder {
    previous: Option<BatchHeader>,
    /// The epoch of the batch before `previous`.
    earlier: Option<LeaderEpoch>,
    /// The first batch whose successor has a lower epoch. One of the two is damaged.
    pub broken_at: Option<Offset>,
}

impl EpochOrder {
    /// Returns `false` for a batch whose epoch goes back. It must not be learned, because that would remove all later
    /// epochs.
    pub fn accepts(&mut self, header: &BatchHeader) -> bool {
        let previous = self.previous.replace(*header);
        let later = previous.filter(|previous| (0..previous.leader_epoch).contains(&header.leader_epoch));
        self.broken_at = self.broken_at.or(later.map(|later| later.base_offset));
        // If the batch before it agrees with this one, the previous epoch may be too high instead.
        let earlier = std::mem::replace(&mut self.earlier, previous.map(|previous| previous.leader_epoch));
        later.is_none() || earlier.is_some_and(|earlier| earlier <= header.leader_epoch)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn epochs(entries: &[(LeaderEpoch, Offset)]) -> Epochs {
        Epochs(
            entries
                .iter()
                .map(|(epoch, start)| EpochEntry {
                    epoch: *epoch,
                    start: *start,
                })
                .collect(),
        )
    }

    #[test]
    fn the_file_gets_the_first_epoch_at_once_and_later_ones_with_their_first_batch() {
        let (_dir, folder) = LogFolder::temporary();
        let stored =
            || Epochs(epoch_checkpoint::decode(&std::fs::read(folder.named(folder::EPOCHS)).unwrap()).unwrap());
        let cache = EpochCache::new(Epochs::default());
        cache.begin(&folder, 1, 0);
        cache.begin(&folder, 2, 10);
        assert_eq!((cache.latest(), stored()), (Some(2), epochs(&[(1, 0)])));
        cache.note_batch(&folder, 2, 10).unwrap();
        assert_eq!(stored(), epochs(&[(1, 0), (2, 10)]));
        cache.truncate_start(&folder, 10, 0).unwrap();
        assert_eq!((folder.last_deleted_epoch(10), stored()), (Some(1), epochs(&[(2, 10)])));
    }

    #[test]
    fn a_leader_epoch_ends_where_the_next_one_starts() {
        let known = epochs(&[(1, 0), (3, 10), (5, 20)]);
        for (asked, expected) in [
            (-1, None),
            (0, Some((0, 0))),
            (1, Some((1, 10))),
            (2, Some((1, 10))),
            (3, Some((3, 20))),
            (4, Some((3, 20))),
            (5, Some((5, 99))),
            (6, None),
        ] {
            assert_eq!(known.end_of(asked, 99), expected, "epoch {asked}");
        }
    }

    #[test]
    fn a_new_leader_epoch_entry_removes_contradicting_entries() {
        for (case, epoch, start, is_changed, expected) in [
            ("next", 6, 30, true, vec![(1, 0), (3, 10), (5, 20), (6, 30)]),
            ("same", 5, 25, false, vec![(1, 0), (3, 10), (5, 20)]),
            ("same, earlier", 5, 15, true, vec![(1, 0), (3, 10), (5, 15)]),
            (
                "nothing written in the last",
                6,
                20,
                true,
                vec![(1, 0), (3, 10), (6, 20)],
            ),
            ("back in time", 2, 10, true, vec![(1, 0), (2, 10)]),
            ("none", -1, 30, false, vec![(1, 0), (3, 10), (5, 20)]),
        ] {
            let mut known = epochs(&[(1, 0), (3, 10), (5, 20)]);
            assert_eq!(known.assign(epoch, start), is_changed, "{case}");
            assert_eq!(known, epochs(&expected), "{case}");
        }
    }

    #[test]
    fn truncation_keeps_the_leader_epochs_of_the_remaining_records() {
        let all = [(1, 0), (3, 10), (5, 20)];
        for (start, expected) in [
            (0, &[(1, 0), (3, 10), (5, 20)][..]),
            (5, &[(1, 5), (3, 10), (5, 20)]),
            (10, &[(3, 10), (5, 20)]),
            (50, &[(5, 50)]),
        ] {
            let mut known = epochs(&all);
            assert_eq!(known.truncate_start(start), start != 0);
            assert_eq!(known, epochs(expected), "start {start}");
        }
        for (end, expected) in [
            (0, &[][..]),
            (20, &[(1, 0), (3, 10)]),
            (21, &[(1, 0), (3, 10), (5, 20)]),
        ] {
            let mut known = epochs(&all);
            known.truncate_end(end);
            assert_eq!(known, epochs(expected), "end {end}");
        }
        assert_eq!(epochs(&all).at(10), Some(3));
        assert_eq!(epochs(&[(3, 10)]).at(9), None);
    }

    #[test]
    fn an_epoch_without_records_is_removed_if_records_of_an_older_epoch_follow() {
        let mut known = epochs(&[(1, 0), (5, 50)]);
        // This replica was once leader in epoch 5, and now copies records of epoch 1 from the others.
        assert!(known.assign(1, 50));
        assert_eq!(known, epochs(&[(1, 0)]));
    }
}
