//! Keeps the old segments of a follower's log while it copies these records again.
//!
//! The leader's log may be damaged, too, in another place. Then a spare segment may have the only good copy of some records.
//! Spares are used only where the leader fails. Each is deleted when the new copy has passed its end and is flushed, or as soon as the copy
//! reaches it if the disk is nearly full. A copy of its transaction index lies beside each spare.

use crate::log::replica::{ActiveProducer, Log, Writer, segment_of};
use crate::storage::folder::{DELETED, SPARE, TXN_INDEX, file_name};
use crate::storage::replace::{remove_if_there, sync_file, sync_folder, with_suffix};
use crate::storage::scan::{Scan, Scanned};
use crate::storage::segment::Segment;
use crate::storage::txn_index::{self, AbortedTxn};
use bytes::Bytes;
use ottla_base::blocking::may_take_long;
use ottla_base::collections::{CollectBTree, DynSort};
use ottla_base::record::build::BatchSpec;
use ottla_base::record::control::EndMarker;
use ottla_base::record::header::BatchHeader;
use ottla_base::record::validate::Rejection;
use ottla_base::system::crash_point;
use ottla_base::system::disk_space;
use ottla_base::system::rules::{Rule, holds};
use ottla_base::types::{ErrorCode, LeaderEpoch, Offset, ProducerId, Timestamp};
use std::collections::BTreeMap;
use std::fs::File;
use std::io::{Read, Seek, SeekFrom};
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::{fs, io};
use tracing::warn;

/// How many bytes of a spare are read at a time.
const WINDOW: usize = 64 << 10;

/// The last bytes of a disk, which a copy with spares does not take. On a small disk, it is the last percent.
const LAST_BYTES: u64 = 64 << 20;
/// Spares leave room for this many segments, or 2 % of a small disk.
const FREE_SEGMENTS: u64 = 8;

/// How much room a disk has for a copy with spares.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum FreeSpace {
    Enough,
    /// No spare is made, and each is deleted as soon as the copy reaches it.
    Scarce,
    /// The copy pauses.
    None,
}

impl FreeSpace {
    pub(super) fn of(total: u64, free: u64, segment_bytes: u32) -> FreeSpace {
        let wanted = (u64::from(segment_bytes) * FREE_SEGMENTS).max(2 * LAST_BYTES);
        if free >= wanted.min(total / 50) {
            FreeSpace::Enough
        } else if free >= LAST_BYTES.min(total / 100) {
            FreeSpace::Scarce
        } else {
            FreeSpace::None
        }
    }
}

/// The spare segments of one log.
#[derive(Debug, Default)]
pub(crate) struct Spares {
    /// The offsets that each file may provide.
    pub files: Vec<Range<Offset>>,
    /// The files that the copy has passed. They are deleted once it is flushed.
    pub(super) passed: Vec<Range<Offset>>,
    /// The log end offset at which they were last searched, and why. A search may read a whole file, so it is not repeated.
    searched_at: Option<(Offset, Undelivered)>,
    stopped_at: Option<Bookmark>,
    /// The recovery point before the log was cut.
    flushed_to: Offset,
    /// The markers of transactions that began with a batch from a spare, by offset. The leader may have removed them.
    pub(super) markers: BTreeMap<Offset, SpareBatch>,
}

impl Spares {
    /// Takes the next marker that must be appended before this batch, or in its place if that is an emptied marker.
    pub(super) fn marker_before(&mut self, next: &BatchHeader) -> Option<Bytes> {
        while let Some(first) = self
            .markers
            .first_entry()
            .filter(|first| *first.key() <= next.last_offset())
        {
            let SpareBatch { header, bytes, .. } = first.remove();
            let is_emptied = next.is_control() && next.count == 0 && next.producer_id == header.producer_id;
            if (header.base_offset < next.base_offset || is_emptied) && header.leader_epoch <= next.leader_epoch {
                return Some(bytes);
            }
        }
        None
    }
}

/// The place in a spare after the last batch that was taken from it.
#[derive(Debug)]
struct Bookmark {
    file: Range<Offset>,
    position: u64,
    next_offset: Offset,
}

/// The records that a leader cannot deliver.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Undelivered {
    /// Everything below this offset, unless compaction has removed it.
    Below(Offset),
    /// The segments of a compacted log that it has lost, from the first offset up to the second.
    Segments(Offset, Offset),
    /// The batch with this base offset, whose checksum is wrong.
    Batch(Offset),
    /// Batches whose headers cannot be read.
    Unknown,
}

/// How much to take from a spare.
#[derive(Clone, Copy, PartialEq, Eq)]
enum SpareLimits {
    /// The batches up to the first damaged one.
    UntilDamage,
    /// All intact batches below this offset.
    Below(Offset),
    /// All intact batches from the first offset up to the second, except for transactions whose marker the spares do not have.
    Between(Offset, Offset),
    /// Only the batch with this base offset.
    Batch(Offset),
    /// Only the next batch. If it begins a transaction, the spares must have its marker, too.
    Next,
}

impl SpareLimits {
    /// The first offset to look for, if the log ends at `end`.
    fn start(self, end: Offset) -> Offset {
        if let SpareLimits::Batch(base) | SpareLimits::Between(base, _) = self {
            base.max(end)
        } else {
            end
        }
    }

    /// Whether this batch is wanted as the next one of a log that ends at `end`.
    fn includes(self, next: &SpareBatch, end: Offset) -> bool {
        let header = &next.header;
        header.base_offset >= end
            && match self {
                SpareLimits::UntilDamage => header.base_offset == end,
                SpareLimits::Below(until) | SpareLimits::Between(_, until) => header.next_offset() <= until,
                SpareLimits::Batch(base) => header.base_offset == base,
                SpareLimits::Next => header.base_offset == end || !next.follows_damage,
            }
    }
}

/// An intact batch of a spare.
#[derive(Clone, Debug)]
pub(super) struct SpareBatch {
    header: BatchHeader,
    bytes: Bytes,
    follows_damage: bool,
}

/// The offsets of a spare segment, from the two parts of its name `<base offset>.<end offset>.spare`.
pub(super) fn parse(base: Offset, suffix: &str) -> Option<Range<Offset>> {
    Some(base..suffix.strip_prefix('.')?.strip_suffix(SPARE)?.parse().ok()?)
}

impl Log {
    /// Like `truncate_to`, for records that will be fetched again. They are kept as spares.
    pub fn truncate_to_copy(&self, from: Offset, now: Timestamp) -> Result<(), Rejection> {
        self.keep_spares(from, from, now);
        self.truncate_to(from, now)
    }

    /// Like `truncate_fully_and_start_at`, for a log that will be fetched again. Its records are kept as spares.
    pub fn truncate_fully_to_copy(&self, start: Offset, now: Timestamp) -> Result<(), Rejection> {
        self.keep_spares(start, Offset::MIN, now);
        self.truncate_fully_and_start_at(start, now)
    }

    /// Keeps the records from `from` on, before the log is truncated to `cut`. If a spare cannot be made, the log is copied without it.
    fn keep_spares(&self, from: Offset, cut: Offset, now: Timestamp) {
        // A spare that is about to be deleted may have the name of a new one. Those that cannot be deleted yet are used again.
        self.delete_passed_spares(now);
        {
            let spares = &mut self.writer().spares;
            spares.files.append(&mut spares.passed);
        }
        let (segments, log_end) = (self.segments(), self.end_offset());
        for (index, segment) in segments.iter().enumerate().skip(segment_of(&segments, from)) {
            let end = segments.get(index + 1).map_or(log_end, |next| next.base_offset);
            if end <= from.max(segment.base_offset) || !holds(Rule::KeepSpares) {
                continue;
            }
            if let Err(error) = self.keep_spare(segment, from..end, cut) {
                warn!("{} cannot be kept as a spare: {error}", segment.log_path().display());
            }
        }
        if let Err(error) = sync_folder(&self.path()) {
            warn!("{}: a power failure may take its spares: {error}", self.name);
        }
        let spares = &mut self.writer().spares;
        (spares.searched_at, spares.stopped_at) = (None, None);
        spares.flushed_to = spares.flushed_to.max(self.recovery_point());
    }

    /// Call this when the log is opened, with the spares in its folder.
    pub(super) fn recall_spares(&self, files: Vec<Range<Offset>>) {
        let Some(end) = files.iter().map(|offsets| offsets.end).max() else {
            return;
        };
        self.writer().spares = Spares {
            files,
            flushed_to: end,
            ..Spares::default()
        };
        if self.was_compacted() {
            // Any open transaction may have come from a spare.
            let open = self.ongoing_transactions().into_iter();
            let markers = open.filter_map(|(_, producer_id)| self.next_marker_of(producer_id));
            let markers = markers
                .map(|marker| (marker.header.base_offset, marker))
                .collect_btree();
            self.writer().spares.markers = markers;
        }
    }

    /// The marker in the spares that ends this producer's open transaction, if the copy has not passed it.
    fn next_marker_of(&self, producer_id: ProducerId) -> Option<SpareBatch> {
        let last = self.header_at(self.producer(producer_id)?.last_offset)?;
        let marker = self.find_marker(&last, None, LeaderEpoch::MAX).ok()??;
        (marker.header.base_offset >= self.end_offset()).then_some(marker)
    }

    /// Whether flushed records were cut to be copied again, and their copy is not flushed yet.
    pub fn has_unflushed_copy(&self) -> bool {
        self.writer().spares.flushed_to > self.recovery_point()
    }

    fn keep_spare(&self, segment: &Segment, wanted: Range<Offset>, cut: Offset) -> io::Result<()> {
        let first = segment.locate(wanted.start, segment.size()).ok().flatten();
        let first = first.filter(|(_, header)| header.base_offset <= wanted.start);
        let (position, start) = first.map_or((0, segment.base_offset), |(at, header)| (at, header.base_offset));
        let offsets = start..wanted.end;
        let [path, aborted] = self.spare_paths(&offsets);
        if path.exists() {
            return Ok(());
        }
        crash_point::reached();
        if cut < segment.base_offset && position == 0 {
            fs::hard_link(segment.log_path(), &path)?;
        } else if self.room_after(segment.size() - position) != FreeSpace::Enough {
            return Err(io::ErrorKind::StorageFull.into());
        } else {
            // The truncation shortens this file, so a link would lose the records, too.
            copy_part(&segment.log_path(), position..segment.size(), &path)?;
        }
        self.writer().spares.files.push(offsets);
        if segment.txn_index.file.count() > 0 {
            copy_part(&segment.txn_index.file.path(), 0..u64::MAX, &aborted)?;
        }
        Ok(())
    }

    /// Continues a follower's log from a spare, because the leader cannot deliver the next records. Returns whether the log
    /// has grown.
    pub fn append_spare(&self, undelivered: Undelivered, leader_epoch: LeaderEpoch, now: Timestamp) -> bool {
        let may_be_no_hole = matches!(undelivered, Undelivered::Below(_)) && self.settings().batches.compacted;
        let end = self.end_offset();
        let bookmark = {
            let spares = &mut self.writer().spares;
            let before = spares.searched_at.replace((end, undelivered));
            // A gap in a compacted log counts as a hole only if the leader has failed there before.
            if before == spares.searched_at || (may_be_no_hole && before != Some((end, Undelivered::Unknown))) {
                return false;
            }
            spares.stopped_at.take().filter(|at| at.next_offset == end)
        };
        // In a compacted log, a spare may have deleted records, and aborted ones whose marker the leader has removed. So as little
        // as possible is taken.
        let wanted = match undelivered {
            Undelivered::Below(next) => SpareLimits::Below(next),
            Undelivered::Segments(from, until) => SpareLimits::Between(from, until),
            _ if !self.was_compacted() => SpareLimits::UntilDamage,
            Undelivered::Batch(base) if base >= end => SpareLimits::Batch(base),
            // A batch that is in the log already is sent again if its damaged header claims later offsets.
            Undelivered::Batch(_) | Undelivered::Unknown => SpareLimits::Next,
        };
        let mut files = self.sorted_spares();
        files.retain(|offsets| offsets.end > wanted.start(end));
        // Compaction may have removed the last batches of a spare, so the next one is tried, too.
        let mut reach = match wanted {
            SpareLimits::Below(until) | SpareLimits::Between(_, until) => until - 1,
            _ => wanted.start(end),
        };
        for file in files.iter().take_while(|_| self.end_offset() == end) {
            let bookmark = bookmark.as_ref().filter(|at| at.file == *file);
            let position = bookmark.map_or(0, |at| at.position);
            if file.start <= reach {
                self.append_from(file, position, wanted, leader_epoch, now);
                let [path, _] = self.spare_paths(file);
                if bookmark.is_some() && path.metadata().is_ok_and(|file| file.len() == position) {
                    reach = reach.max(file.end);
                }
            }
        }
        let has_grown = self.end_offset() > end;
        if has_grown {
            // The leader has committed records beyond them. Otherwise they would count as an uncommitted end, and be dropped.
            self.advance_high_watermark(self.end_offset());
        }
        if has_grown && bookmark.is_none() {
            warn!(
                "{}: the leader cannot deliver offset {end}, so it is taken from an old segment",
                self.name
            );
        }
        has_grown
    }

    fn begins_transaction(&self, header: &BatchHeader) -> bool {
        let open = self
            .producer(header.producer_id)
            .and_then(|known| known.txn_first_offset);
        header.is_transactional() && !header.is_control() && open.is_none()
    }

    /// Searches the marker of a batch's transaction. If the batch lies in a spare, `after` is that spare and the position behind it.
    fn find_marker(
        &self,
        of: &BatchHeader,
        after: Option<(&Range<Offset>, u64)>,
        epoch: LeaderEpoch,
    ) -> io::Result<Option<SpareBatch>> {
        let mut has_met_damage = false;
        for offsets in self
            .sorted_spares()
            .iter()
            .filter(|offsets| offsets.end > of.next_offset())
        {
            let [path, _] = self.spare_paths(offsets);
            let file = File::open(path)?;
            let position = after.filter(|(spare, _)| *spare == offsets).map_or(0, |(_, at)| at);
            let mut scan = Scan::new(&file, position, file.metadata()?.len(), offsets.start, WINDOW);
            while let Some(next) = next_intact(&mut scan, of.next_offset(), |header| self.fits(header, offsets, epoch))?
            {
                has_met_damage |= next.follows_damage;
                if next.header.is_control() && next.header.producer_id == of.producer_id {
                    // After damage, only the epoch can show that this is not the marker of a later transaction.
                    let raised_by = next.header.producer_epoch.saturating_sub(of.producer_epoch);
                    return Ok((raised_by == 1 || !has_met_damage).then_some(next));
                }
            }
        }
        Ok(None)
    }

    /// Where the spares end, if that is beyond the end of the log.
    pub fn end_of_spares(&self) -> Option<Offset> {
        let end = self.writer().spares.files.iter().map(|offsets| offsets.end).max();
        end.filter(|end| *end > self.end_offset())
    }

    /// How far the log may reach if this replica is elected in `epoch`. Spares that cannot add a batch do not count. Otherwise
    /// the replica would win each comparison of logs as a follower, and lose it as the leader.
    pub fn end_with_spares(&self, epoch: LeaderEpoch) -> Offset {
        let end = self.end_of_spares().filter(|_| self.has_useful_spares(epoch));
        end.unwrap_or_else(|| self.end_as_leader())
    }

    /// A complete copy leaves spares whose last records were never committed. One that cannot be read may have others.
    fn has_useful_spares(&self, epoch: LeaderEpoch) -> bool {
        let is_useless = |file| matches!(self.first_in_spare(file, self.end_offset(), epoch), Ok(None));
        let files = self.sorted_spares();
        may_take_long(|| !files.iter().all(is_useless))
    }

    /// Puts all that is intact in the spares back into the log, because there is no leader to copy from any more. The log is
    /// doubtful again from there on. After a crash, this continues where it has stopped.
    pub fn take_back_spares(&self, leader_epoch: LeaderEpoch, now: Timestamp) -> Result<(), Rejection> {
        if !self.has_useful_spares(leader_epoch) {
            return Ok(());
        }
        let (files, end) = (self.sorted_spares(), self.end_offset());
        may_take_long(|| {
            warn!(
                "{}: the copy was not finished, so its old segments are used from offset {end} on",
                self.name
            );
            self.doubt_end();
            for file in files.iter().filter(|offsets| offsets.end > end) {
                self.append_from(file, 0, SpareLimits::Below(Offset::MAX), leader_epoch, now);
                // The disk may not have room for all of them twice.
                self.release_spares(&mut self.writer());
                self.delete_passed_spares(now);
                self.usable()?;
            }
            Ok(())
        })
    }

    /// The leader epoch of the first batch from `from` on that could be taken back. `epoch` is the current one.
    pub fn epoch_in_spares(&self, from: Offset, epoch: LeaderEpoch) -> Option<LeaderEpoch> {
        let search = |file| may_take_long(|| self.first_in_spare(file, from, epoch)).ok()?;
        let first = self.sorted_spares().iter().find_map(search);
        first.map(|header| header.leader_epoch)
    }

    fn sorted_spares(&self) -> Vec<Range<Offset>> {
        let mut files = self.writer().spares.files.clone();
        files.dyn_sort_by_key(|offsets| offsets.start);
        files
    }

    /// The first batch of this spare that has offsets from `from` on, and can be appended.
    fn first_in_spare(
        &self,
        offsets: &Range<Offset>,
        from: Offset,
        epoch: LeaderEpoch,
    ) -> io::Result<Option<BatchHeader>> {
        let ([path, _], from) = (self.spare_paths(offsets), from.max(self.end_offset()));
        if offsets.end <= from {
            return Ok(None);
        }
        let file = File::open(path)?;
        let mut scan = Scan::new(&file, 0, file.metadata()?.len(), offsets.start, WINDOW);
        let first = next_intact(&mut scan, from, |header| self.fits(header, offsets, epoch))?;
        Ok(first.map(|batch| batch.header))
    }

    /// Whether the leader epoch and the offsets of a batch in this spare are possible. `epoch` is the current one.
    fn fits(&self, header: &BatchHeader, offsets: &Range<Offset>, epoch: LeaderEpoch) -> bool {
        let epochs = self.latest_epoch().unwrap_or(-1)..=epoch;
        epochs.contains(&header.leader_epoch) && header.next_offset() <= offsets.end
    }

    /// Appends batches of one spare. The search for them begins at `position`. An error only ends that.
    fn append_from(
        &self,
        offsets: &Range<Offset>,
        position: u64,
        wanted: SpareLimits,
        epoch: LeaderEpoch,
        now: Timestamp,
    ) {
        let [path, aborted] = self.spare_paths(offsets);
        let append = || -> io::Result<()> {
            crash_point::before_opening()?;
            let file = File::open(&path)?;
            // Only these modes pass over damage.
            let aborted = if let SpareLimits::Below(until) | SpareLimits::Between(_, until) = wanted {
                Vec::from_iter(read_aborted(&aborted).into_iter().filter(|txn| txn.last_offset < until))
            } else {
                Vec::new()
            };
            let mut scan = Scan::new(&file, position, file.metadata()?.len(), offsets.start, WINDOW);
            let fits = |header: &BatchHeader| self.fits(header, offsets, epoch);
            while let Some(next) = next_intact(&mut scan, wanted.start(self.end_offset()), fits)? {
                let end = if self.begins_inside(&next.header) {
                    next.header.base_offset.min(self.end_offset())
                } else {
                    self.end_offset()
                };
                if !wanted.includes(&next, end) {
                    return self.restore_aborts(&aborted, next.header.base_offset, now);
                }
                // The leader may have removed the marker.
                if matches!(wanted, SpareLimits::Next | SpareLimits::Between(..))
                    && self.begins_transaction(&next.header)
                {
                    match self.find_marker(&next.header, Some((offsets, scan.position())), epoch)? {
                        Some(marker) => drop(self.writer().spares.markers.insert(marker.header.base_offset, marker)),
                        None if wanted == SpareLimits::Next => return Ok(()),
                        None => continue,
                    }
                }
                if next.follows_damage {
                    self.restore_aborts(&aborted, next.header.base_offset, now)?;
                }
                self.append_from_spare(&next.bytes, epoch, now)?;
                self.writer().spares.stopped_at = Some(Bookmark {
                    file: offsets.clone(),
                    position: scan.position(),
                    next_offset: next.header.next_offset(),
                });
                if matches!(wanted, SpareLimits::Batch(_) | SpareLimits::Next) {
                    break;
                }
            }
            self.restore_aborts(&aborted, offsets.end, now)
        };
        if let Err(error) = append() {
            warn!("{} cannot be used: {error}", path.display());
        }
    }

    /// Writes the ABORT markers again that were lost between the end of the log and `until`. Otherwise the producer's next
    /// marker would commit the aborted records.
    fn restore_aborts(&self, aborted: &[AbortedTxn], until: Offset, now: Timestamp) -> io::Result<()> {
        let is_lost = |txn: &&AbortedTxn| (self.end_offset()..until).contains(&txn.last_offset);
        for txn in aborted.iter().filter(is_lost) {
            let producer = self.producer(txn.producer_id);
            // Compaction may have removed the first batches of the transaction.
            let is_open = |producer: &ActiveProducer| producer.txn_first_offset >= Some(txn.first_offset);
            let Some(producer) = producer.filter(is_open) else {
                continue;
            };
            let spec = BatchSpec {
                base_offset: txn.last_offset,
                leader_epoch: self.latest_epoch().unwrap_or(-1),
                producer_id: txn.producer_id,
                producer_epoch: producer.epoch,
                ..BatchSpec::default()
            };
            let marker = EndMarker {
                commit: false,
                coordinator_epoch: producer.coordinator_epoch,
                timestamp: producer.last_timestamp,
            };
            self.append_from_spare(&marker.batch(spec), spec.leader_epoch, now)?;
        }
        Ok(())
    }

    /// Unlike an append of fetched records, this never deletes spares to make room. They may be the only copy.
    fn append_from_spare(&self, batch: &Bytes, epoch: LeaderEpoch, now: Timestamp) -> io::Result<()> {
        let appended = self.append_copied(&mut self.writer(), batch, epoch, now);
        appended
            .map(drop)
            .map_err(|rejection| io::Error::other(rejection.message.to_string()))
    }

    /// Deletes all spares, because the copy is complete. Their records beyond its end are not part of the partition.
    pub fn drop_spares(&self) {
        self.remove_spares(&mut self.writer());
    }

    /// If `room` finds the disk nearly full, deletes the spare that the copy has reached. Later ones
    /// stay, because no other follower may have their records. Fails if they leave no room at all.
    pub(super) fn make_room(&self, room: impl Fn() -> FreeSpace, writer: &mut Writer) -> Result<(), Rejection> {
        if writer.spares.files.is_empty() || self.usable().is_err() || room() == FreeSpace::Enough {
            return Ok(());
        }
        let (end, files) = (self.end_offset(), &mut writer.spares.files);
        for offsets in files.extract_if(.., |offsets| offsets.start <= end) {
            self.remove_spare(&offsets);
        }
        if files.is_empty() || room() != FreeSpace::None {
            return Ok(());
        }
        let message =
            "its disk is full, so it cannot copy the missing records. Free some space, or lower the retention";
        Err(Rejection::new(ErrorCode::ReplicaNotAvailable, message))
    }

    fn remove_spares(&self, writer: &mut Writer) {
        for offsets in std::mem::take(&mut writer.spares.files) {
            self.remove_spare(&offsets);
        }
    }

    fn remove_spare(&self, offsets: &Range<Offset>) {
        // If the disk has failed, the next append will say so.
        let _ = self
            .spare_paths(offsets)
            .iter()
            .try_for_each(|path| remove_if_there(path));
    }

    /// The room that would be left if these bytes were written.
    pub(super) fn room_after(&self, bytes: u64) -> FreeSpace {
        let room =
            |(total, free): (u64, u64)| FreeSpace::of(total, free.saturating_sub(bytes), self.settings().segment_bytes);
        disk_space(&self.path()).map_or(FreeSpace::Scarce, room)
    }

    /// Has the spares deleted whose records are all in the log again.
    pub(super) fn release_spares(&self, writer: &mut Writer) {
        let is_copied = |offsets: &mut Range<Offset>| offsets.end <= self.end_offset();
        for offsets in writer.spares.files.extract_if(.., is_copied) {
            writer.spares.passed.push(offsets);
            self.note_change();
            self.place.attention.notify_one();
        }
    }

    /// Flushes the log first, because a spare may have the only flushed copy of its records. If that fails, the spares stay.
    pub(super) fn delete_passed_spares(&self, now: Timestamp) {
        if self.writer().spares.passed.is_empty() || self.flush(self.end_offset(), now).is_err() {
            return;
        }
        // The lock is held while the files are removed, so that no new spare gets one of their names meanwhile.
        let passed = &mut self.writer().spares.passed;
        let is_flushed = |offsets: &mut Range<Offset>| offsets.end.min(self.end_offset()) <= self.recovery_point();
        for offsets in passed.extract_if(.., is_flushed) {
            self.remove_spare(&offsets);
        }
    }

    /// The file with the batches of a spare, and that with its aborted transactions.
    fn spare_paths(&self, offsets: &Range<Offset>) -> [PathBuf; 2] {
        ["", TXN_INDEX].map(|kind| {
            let suffix = format!(".{}{kind}{SPARE}", offsets.end);
            self.folder.named(&file_name(offsets.start, &suffix))
        })
    }
}

/// The valid entries of a transaction index. A spare without aborted transactions has no such file.
fn read_aborted(path: &Path) -> Vec<AbortedTxn> {
    let bytes = fs::read(path).unwrap_or_default();
    bytes.as_chunks().0.iter().filter_map(txn_index::decode).collect()
}

/// The next intact batch that has offsets from `from` on. No checksum covers the base offset and the leader epoch, so a batch also
/// counts as damaged if it overlaps the next one or if `fits` refuses it. If that refuses two in a row, the rest is outdated.
fn next_intact(
    scan: &mut Scan<'_>,
    from: Offset,
    fits: impl Fn(&BatchHeader) -> bool,
) -> io::Result<Option<SpareBatch>> {
    let mut follows_damage = false;
    loop {
        let expected = scan.next_offset();
        let position = match scan.advance()? {
            Scanned::End => return Ok(None),
            Scanned::Batch { header, .. } if header.next_offset() <= from => {
                follows_damage = false;
                continue;
            }
            Scanned::Batch { header, .. } if follows_damage && !fits(&header) => return Ok(None),
            Scanned::Batch { position, header } => {
                let overlaps =
                    |next: BatchHeader| next.is_plausible(expected) && next.base_offset < header.next_offset();
                let is_misplaced = header.base_offset > expected && scan.peek()?.is_some_and(overlaps);
                if let Some(bytes) = scan
                    .intact_batch(position, &header)?
                    .filter(|_| fits(&header) && !is_misplaced)
                {
                    return Ok(Some(SpareBatch {
                        header,
                        bytes: Bytes::copy_from_slice(bytes),
                        follows_damage,
                    }));
                }
                position
            }
            Scanned::Broken { position } => position,
        };
        follows_damage = true;
        scan.skip_to(position, expected);
        scan.pass_bad_batch(Offset::MAX)?;
        if !scan.resynchronize()? {
            return Ok(None);
        }
    }
}

/// The copy gets its name only when it is complete and flushed. A start removes an incomplete one.
fn copy_part(from: &Path, bytes: Range<u64>, to: &Path) -> io::Result<()> {
    crash_point::before_opening()?;
    let mut source = File::open(from)?;
    source.seek(SeekFrom::Start(bytes.start))?;
    let mut part = source.take(bytes.end.saturating_sub(bytes.start));
    let incomplete = with_suffix(to, DELETED);
    let copied = io::copy(&mut part, &mut File::create(&incomplete)?)
        .and_then(|_| sync_file(&incomplete))
        .and_then(|()| fs::rename(&incomplete, to));
    copied.inspect_err(|_| drop(remove_if_there(&incomplete)))
}
