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

/// The offsets of a spare segment, from the two parts of its name `<base offset>.<end offset>.spare`.
pub(super) fn parse(base: Offset, suffix: &str) -> Option<Range<Offset>> {
    Some(base..suffix.strip_prefix('.')?.strip_suffix(SPARE)?.parse().ok()?)
}

impl Log {
    /// Keeps the records with these offsets, which a truncation is about to remove. If that fails, the log is copied without
    /// them.
    pub fn keep_spares(&self, wanted: Range<Offset>) {
        let segments = self.segments();
        for (index, segment) in segments.iter().enumerate().skip(segment_of(&segments, wanted.start)) {
            let end = segments
                .get(index + 1)
                .map_or(wanted.end, |next| next.base_offset.min(wanted.end));
            if end <= wanted.start.max(segment.base_offset) || !holds(Rule::KeepSpares) {
                continue;
            }
            if let Err(error) = self.keep_spare(segment, wanted.start..end) {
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

    /// Continues a follower's log from a spare, because the leader cannot deliver the next records. `until` is the offset
    /// from which it can, if that is known. Returns whether the log has grown.
    pub fn append_spare(&self, until: Option<Offset>, leader_epoch: LeaderEpoch, now: Timestamp) -> bool {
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
        files.retain(|offsets| offsets.contains(&end));
        for file in files {
            if self.end_offset() > end {
                break;
            }
            let position = bookmark
                .as_ref()
                .filter(|at| at.file == file)
                .map_or(0, |at| at.position);
            if let Err(error) = self.append_from((&file, position), until, leader_epoch, now) {
                warn!("{} cannot be used: {error}", self.spare_path(&file).display());
            }
        }
        let has_grown = self.end_offset() > end;
        if has_grown && bookmark.is_none() {
            warn!(
                "{}: the leader cannot deliver offset {end}, so it is taken from an old segment",
                self.name
            );
        }
        has_grown
    }

    /// Appends the batches of one spare that continue the log, up to `until` or the first damaged one. The search begins at
    /// `position`.
    fn append_from(
        &self,
        (offsets, position): (&Range<Offset>, u64),
        until: Option<Offset>,
        leader_epoch: LeaderEpoch,
        now: Timestamp,
    ) -> io::Result<()> {
        let file = File::open(self.spare_path(offsets))?;
        let mut scan = Scan::new(&file, position, file.metadata()?.len(), offsets.start, WINDOW);
        let is_compacted = self.settings().batches.compacted;
        let mut follows_damage = false;
        loop {
            let (position, header) = match scan.advance()? {
                Scanned::Batch { position, header } => (position, header),
                Scanned::Broken { .. } if scan.resynchronize()? => {
                    follows_damage = true;
                    continue;
                }
                Scanned::Broken { .. } | Scanned::End => break,
            };
            let (end, may_skip) = (self.end_offset(), is_compacted && !follows_damage);
            follows_damage = false;
            if header.next_offset() <= end {
                continue;
            }
            let continues = header.base_offset == end || (may_skip && header.base_offset > end);
            let is_wanted = header.next_offset() <= offsets.end.min(until.unwrap_or(Offset::MAX));
            let epochs = self.latest_epoch().unwrap_or(0)..=leader_epoch;
            let fits = continues && is_wanted && epochs.contains(&header.leader_epoch);
            let Some(batch) = scan.intact_batch(position, &header)?.filter(|_| fits) else {
                break;
            };
            self.append_as_follower(&Bytes::copy_from_slice(batch), leader_epoch, now)
                .map_err(|rejection| io::Error::other(rejection.message.to_string()))?;
            // Otherwise they would count as an uncommitted end, and be dropped again.
            self.advance_high_watermark(header.next_offset());
            self.writer().spares.stopped_at = Some(Bookmark {
                file: offsets.clone(),
                position: scan.position(),
                next_offset: header.next_offset(),
            });
            // A spare of a compacted log may have records that were deleted since, so the leader is asked again at once.
            if is_compacted && until.is_none() {
                break;
            }
        }
        Ok(())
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
        for offsets in std::mem::take(&mut writer.spares.files) {
            // If the disk has failed, the append will say so.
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

fn copy_part(from: &Path, bytes: Range<u64>, to: &Path) -> io::Result<()> {
    let mut source = File::open(from)?;
    source.seek(SeekFrom::Start(bytes.start))?;
    let mut part = source.take(bytes.end.saturating_sub(bytes.start));
    io::copy(&mut part, &mut File::create(to)?).map(drop)
}
