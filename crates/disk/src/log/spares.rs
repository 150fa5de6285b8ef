//! Keeps the old segments of a follower's log while it copies these records again.
//!
//! The leader's log may be damaged, too, in another place. Then a spare segment may have the only good copy of some records.
//! Spares are used only where the leader fails. Each is deleted when the new copy has passed its end, and all of them are when
//! the disk is nearly full.

use crate::log::replica::{Log, Writer, segment_of};
use crate::storage::folder::{SPARE, file_name};
use crate::storage::limits::disk_space;
use crate::storage::replace::remove_if_there;
use crate::storage::scan::{Scan, Scanned};
use crate::storage::segment::Segment;
use bytes::Bytes;
use ottla_base::blocking::may_take_long;
use ottla_base::record::header::BatchHeader;
use ottla_base::record::validate::Rejection;
use ottla_base::system::crash_point;
use ottla_base::system::rules::{Rule, holds};
use ottla_base::types::{LeaderEpoch, Offset, Timestamp};
use std::fs::File;
use std::io::{Read, Seek, SeekFrom};
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::{fs, io};
use tracing::warn;

/// How many bytes of a spare are read at a time.
const WINDOW: usize = 64 << 10;

/// Spares must leave this share of the disk free.
const FREE_PERCENT: u64 = 10;

/// The spare segments of one log.
#[derive(Debug, Default)]
pub(crate) struct Spares {
    /// The offsets that each file may provide.
    pub files: Vec<Range<Offset>>,
    /// The log end offset at which they were last searched. A search may read a whole file, so it is not repeated.
    searched_at: Option<Offset>,
    stopped_at: Option<Bookmark>,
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
    /// Everything below this offset.
    Below(Offset),
    /// The batch with this base offset, whose checksum is wrong.
    Batch(Offset),
    /// Batches whose headers cannot be read.
    Unknown,
}

/// How much to take from a spare.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Wanted {
    /// The batches below this offset, up to the first damaged one.
    Below(Offset),
    /// Only the batch with this base offset.
    Batch(Offset),
    /// Only the next batch, unless it belongs to a transaction.
    NextPlain,
    /// All intact batches.
    All,
}

impl Wanted {
    /// `None` if nothing may be taken. In a compacted log, a spare may have deleted records, and aborted ones whose marker the
    /// leader has removed. So as little as possible is taken, and most gaps are no holes at all.
    fn of(undelivered: Undelivered, is_compacted: bool) -> Option<Wanted> {
        match (undelivered, is_compacted) {
            (Undelivered::Below(next), false) => Some(Wanted::Below(next)),
            (Undelivered::Batch(_) | Undelivered::Unknown, false) => Some(Wanted::Below(Offset::MAX)),
            (Undelivered::Below(_), true) => None,
            (Undelivered::Batch(base), true) => Some(Wanted::Batch(base)),
            (Undelivered::Unknown, true) => Some(Wanted::NextPlain),
        }
    }

    /// The first offset to look for, if the log ends at `end`.
    fn start(self, end: Offset) -> Offset {
        if let Wanted::Batch(base) = self {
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
                Wanted::Below(until) => header.base_offset == end && header.next_offset() <= until,
                Wanted::Batch(base) => header.base_offset == base,
                Wanted::NextPlain => !header.is_transactional() && (header.base_offset == end || !next.follows_damage),
                Wanted::All => true,
            }
    }
}

/// An intact batch of a spare.
struct SpareBatch {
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
        self.keep_spares(from);
        self.truncate_to(from, now)
    }

    /// Like `truncate_fully_and_start_at`, for a log that will be fetched again. Its records are kept as spares.
    pub fn truncate_fully_to_copy(&self, start: Offset, now: Timestamp) -> Result<(), Rejection> {
        self.keep_spares(start);
        self.truncate_fully_and_start_at(start, now)
    }

    /// If a spare cannot be made, the log is copied without it.
    fn keep_spares(&self, from: Offset) {
        let (segments, log_end) = (self.segments(), self.end_offset());
        for (index, segment) in segments.iter().enumerate().skip(segment_of(&segments, from)) {
            let end = segments.get(index + 1).map_or(log_end, |next| next.base_offset);
            if end <= from.max(segment.base_offset) || !holds(Rule::KeepSpares) {
                continue;
            }
            if let Err(error) = self.keep_spare(segment, from..end) {
                warn!("{} cannot be kept as a spare: {error}", segment.log_path().display());
            }
        }
        let spares = &mut self.writer().spares;
        (spares.searched_at, spares.stopped_at) = (None, None);
    }

    fn keep_spare(&self, segment: &Segment, wanted: Range<Offset>) -> io::Result<()> {
        let first = segment.locate(wanted.start, segment.size()).ok().flatten();
        let first = first.filter(|(_, header)| header.base_offset <= wanted.start);
        let (position, start) = first.map_or((0, segment.base_offset), |(at, header)| (at, header.base_offset));
        let offsets = start..wanted.end;
        let path = self.spare_path(&offsets);
        if path.exists() || !self.has_room_for(segment.size() - position) {
            return Ok(());
        }
        crash_point::reached();
        if wanted.start < segment.base_offset {
            fs::hard_link(segment.log_path(), &path)?;
        } else {
            // The truncation shortens this file, so a link would lose the records, too.
            copy_part(&segment.log_path(), position..segment.size(), &path)
                .inspect_err(|_| drop(remove_if_there(&path)))?;
        }
        self.writer().spares.files.push(offsets);
        Ok(())
    }

    /// Continues a follower's log from a spare, because the leader cannot deliver the next records. Returns whether the log
    /// has grown.
    pub fn append_spare(&self, undelivered: Undelivered, leader_epoch: LeaderEpoch, now: Timestamp) -> bool {
        let Some(wanted) = Wanted::of(undelivered, self.settings().batches.compacted) else {
            return false;
        };
        let end = self.end_offset();
        let (mut files, bookmark) = {
            let spares = &mut self.writer().spares;
            if spares.searched_at.replace(end) == Some(end) {
                return false;
            }
            (
                spares.files.clone(),
                spares.stopped_at.take().filter(|at| at.next_offset == end),
            )
        };
        files.retain(|offsets| offsets.contains(&wanted.start(end)));
        for file in files.iter().take_while(|_| self.end_offset() == end) {
            let bookmark = bookmark.as_ref().filter(|at| at.file == *file);
            self.append_from(file, bookmark.map_or(0, |at| at.position), wanted, leader_epoch, now);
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

    /// Puts all that is intact in the spares back into the log, because there is no leader to copy from any more. The log is
    /// doubtful again from there on.
    pub fn take_back_spares(&self, leader_epoch: LeaderEpoch, now: Timestamp) -> io::Result<()> {
        let mut files = self.writer().spares.files.clone();
        let end = self.end_offset();
        files.retain(|offsets| offsets.end > end);
        if files.is_empty() || self.doubtful_from().is_some() {
            return Ok(());
        }
        warn!(
            "{}: the copy was not finished, so its old segments are used from offset {end} on",
            self.name
        );
        files.sort_by_key(|offsets| offsets.start);
        may_take_long(|| {
            self.doubt(end)?;
            for file in files {
                self.append_from(&file, 0, Wanted::All, leader_epoch, now);
            }
            Ok(())
        })
    }

    /// Appends batches of one spare. The search for them begins at `position`. An error only ends that.
    fn append_from(&self, offsets: &Range<Offset>, position: u64, wanted: Wanted, epoch: LeaderEpoch, now: Timestamp) {
        let append = || -> io::Result<()> {
            crash_point::before_opening()?;
            let file = File::open(self.spare_path(offsets))?;
            let mut scan = Scan::new(&file, position, file.metadata()?.len(), offsets.start, WINDOW);
            while let Some(next) = next_intact(&mut scan, wanted.start(self.end_offset()))? {
                let epochs = self.latest_epoch().unwrap_or(-1)..=epoch;
                let fits = epochs.contains(&next.header.leader_epoch) && next.header.next_offset() <= offsets.end;
                if !fits || !wanted.includes(&next, self.end_offset()) {
                    break;
                }
                self.append_as_follower(&next.bytes, epoch, now)
                    .map_err(|rejection| io::Error::other(rejection.message.to_string()))?;
                self.writer().spares.stopped_at = Some(Bookmark {
                    file: offsets.clone(),
                    position: scan.position(),
                    next_offset: next.header.next_offset(),
                });
                if matches!(wanted, Wanted::Batch(_) | Wanted::NextPlain) {
                    break;
                }
            }
            Ok(())
        };
        if let Err(error) = append() {
            warn!("{} cannot be used: {error}", self.spare_path(offsets).display());
        }
    }

    /// Deletes all spares, because the copy is complete. Their records beyond its end are not part of the partition.
    pub fn drop_spares(&self) {
        self.remove_spares(&mut self.writer());
    }

    /// Deletes all spares if the disk would be too full after these bytes were appended.
    pub(super) fn make_room_for(&self, bytes: u64, writer: &mut Writer) {
        if writer.spares.files.is_empty() || self.has_room_for(bytes) {
            return;
        }
        warn!(
            "{}: the disk is nearly full, so its old segments are not kept any longer",
            self.name
        );
        self.remove_spares(writer);
    }

    fn remove_spares(&self, writer: &mut Writer) {
        for offsets in std::mem::take(&mut writer.spares.files) {
            // If the disk has failed, the next append will say so.
            let _ = remove_if_there(&self.spare_path(&offsets));
        }
    }

    fn has_room_for(&self, bytes: u64) -> bool {
        disk_space(&self.path()).is_ok_and(|(total, free)| free.saturating_sub(bytes) >= total / 100 * FREE_PERCENT)
    }

    /// Has the spares deleted whose records are all in the log again.
    pub(super) fn release_spares(&self, writer: &mut Writer, now: Timestamp) {
        let is_copied = |offsets: &mut Range<Offset>| offsets.end <= self.end_offset();
        for offsets in writer.spares.files.extract_if(.., is_copied) {
            writer.set_aside.push((now, self.spare_path(&offsets)));
            self.place.attention.notify_one();
        }
    }

    fn spare_path(&self, offsets: &Range<Offset>) -> PathBuf {
        let suffix = format!(".{}{SPARE}", offsets.end);
        self.folder.named(&file_name(offsets.start, &suffix))
    }
}

/// The next intact batch that has offsets from `from` on.
fn next_intact(scan: &mut Scan<'_>, from: Offset) -> io::Result<Option<SpareBatch>> {
    let mut follows_damage = false;
    loop {
        let expected = scan.next_offset();
        let position = match scan.advance()? {
            Scanned::End => return Ok(None),
            Scanned::Batch { header, .. } if header.next_offset() <= from => {
                follows_damage = false;
                continue;
            }
            Scanned::Batch { position, header } => match scan.intact_batch(position, &header)? {
                Some(bytes) => {
                    let bytes = Bytes::copy_from_slice(bytes);
                    return Ok(Some(SpareBatch {
                        header,
                        bytes,
                        follows_damage,
                    }));
                }
                None => position,
            },
            Scanned::Broken { position } => position,
        };
        follows_damage = true;
        scan.skip_to(position, expected);
        if !scan.resynchronize()? {
            return Ok(None);
        }
    }
}

fn copy_part(from: &Path, bytes: Range<u64>, to: &Path) -> io::Result<()> {
    crash_point::before_opening()?;
    let mut source = File::open(from)?;
    source.seek(SeekFrom::Start(bytes.start))?;
    let mut part = source.take(bytes.end.saturating_sub(bytes.start));
    io::copy(&mut part, &mut File::create(to)?).map(drop)
}
