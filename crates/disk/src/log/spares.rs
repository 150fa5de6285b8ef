//! Keeps the old segments of a doubtful log while it is copied again.
//!
//! The leader's log may be damaged, too, in another place. Then a spare segment may have the only good copy of these
//! records. Spares are used only where the leader fails, and only for committed records. Each is deleted when the new copy
//! has passed its end, so they need hardly any more room than the log had before.

use crate::log::replica::{Log, Writer, segment_of};
use crate::storage::folder::{SPARE, file_name};
use crate::storage::replace::remove_if_there;
use crate::storage::scan::{LARGE_WINDOW, Scan, Scanned};
use bytes::Bytes;
use ottla_base::system::crash_point;
use ottla_base::system::rules::{Rule, holds};
use ottla_base::types::{LeaderEpoch, Offset, Timestamp};
use std::fs::File;
use std::ops::Range;
use std::path::PathBuf;
use std::{fs, io};
use tracing::warn;

/// The spare segments of one log.
#[derive(Debug, Default)]
pub(crate) struct Spares {
    /// The offsets of the committed records in each file.
    pub files: Vec<Range<Offset>>,
    /// The log end offset at which they were last searched. A search reads a whole file, so it is not repeated.
    searched_at: Option<Offset>,
}

/// The offsets of a spare segment, from the two parts of its name `<base offset>.<end offset>.spare`.
pub(super) fn parse(base: Offset, suffix: &str) -> Option<Range<Offset>> {
    Some(base..suffix.strip_prefix('.')?.strip_suffix(SPARE)?.parse().ok()?)
}

impl Log {
    /// Keeps the segments that a truncation to `from` is about to remove or shorten. If that fails, the log is copied
    /// without them.
    pub(super) fn keep_spares(&self, from: Offset) {
        let (segments, committed) = (self.segments(), self.high_watermark());
        for (index, segment) in segments.iter().enumerate().skip(segment_of(&segments, from)) {
            let next = segments.get(index + 1).map(|next| next.base_offset);
            let offsets = segment.base_offset..next.unwrap_or(committed).min(committed);
            let path = self.spare_path(&offsets);
            if offsets.end <= from.max(offsets.start) || path.exists() || !holds(Rule::KeepSpares) {
                continue;
            }
            crash_point::reached();
            // The truncation shortens the file of the first segment, so a link would lose the records, too.
            let kept = if offsets.start <= from {
                fs::copy(segment.log_path(), &path).map(drop)
            } else {
                fs::hard_link(segment.log_path(), &path)
            };
            match kept {
                Ok(()) => self.writer().spares.files.push(offsets),
                Err(error) => {
                    warn!("{} cannot be kept as a spare: {error}", segment.log_path().display());
                    let _ = remove_if_there(&path);
                }
            }
        }
        self.writer().spares.searched_at = None;
    }

    /// Continues a follower's log from a spare segment, because the leader cannot deliver the next records. Returns whether
    /// the log has grown.
    pub fn append_spare(&self, leader_epoch: LeaderEpoch, now: Timestamp) -> bool {
        let end = self.end_offset();
        let mut files = {
            let spares = &mut self.writer().spares;
            if spares.searched_at.replace(end) == Some(end) {
                return false;
            }
            spares.files.clone()
        };
        files.retain(|offsets| offsets.contains(&end));
        for offsets in files {
            if let Err(error) = self.append_rest_of(&offsets, leader_epoch, now) {
                warn!("{} cannot be used: {error}", self.spare_path(&offsets).display());
            }
        }
        let new_end = self.end_offset();
        if new_end > end {
            warn!(
                "{}: the leader cannot deliver offset {end}, so the offsets up to {new_end} are taken from an old segment",
                self.name
            );
        }
        new_end > end
    }

    /// Appends the batches of one spare that continue the log, up to the first damaged one.
    fn append_rest_of(&self, offsets: &Range<Offset>, leader_epoch: LeaderEpoch, now: Timestamp) -> io::Result<()> {
        let file = File::open(self.spare_path(offsets))?;
        let mut scan = Scan::new(&file, 0, file.metadata()?.len(), offsets.start, LARGE_WINDOW);
        let is_compacted = self.settings().batches.compacted;
        let mut follows_damage = false;
        loop {
            let (position, header) = match scan.advance()? {
                Scanned::Batch { position, header } => (position, header),
                Scanned::Broken { .. } if scan.resynchronize()? => {
                    follows_damage = true;
                    continue;
                }
                Scanned::Broken { .. } | Scanned::End => return Ok(()),
            };
            let (end, may_skip) = (self.end_offset(), is_compacted && !follows_damage);
            follows_damage = false;
            if header.next_offset() <= end {
                continue;
            }
            let continues = header.base_offset == end || (may_skip && header.base_offset > end);
            let epochs = self.latest_epoch().unwrap_or(0)..=leader_epoch;
            let fits = continues && header.next_offset() <= offsets.end && epochs.contains(&header.leader_epoch);
            let Some(batch) = scan.intact_batch(position, &header)?.filter(|_| fits) else {
                return Ok(());
            };
            self.append_as_follower(&Bytes::copy_from_slice(batch), leader_epoch, now)
                .map_err(|rejection| io::Error::other(rejection.message.to_string()))?;
        }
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
