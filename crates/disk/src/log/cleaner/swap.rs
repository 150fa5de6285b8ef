//! Replaces segments with the compacted one that was made of them.
//!
//! A crash in between leaves either all old segments or the complete `.swap` files. The next start finishes the
//! replacement.

use crate::log::integrity::manifest::Manifest;
use crate::log::replica::{Log, Writer};
use crate::storage::cleaned::CleanedSegment;
use crate::storage::replace;
use crate::storage::replace::flush_folder;
use crate::storage::segment::Segment;
use ottla_records::validate::Rejection;
use ottla_types::Timestamp;
use std::fs::File;
use std::io;
use std::ops::Range;
use std::sync::Arc;

impl Log {
    /// Returns `false` if the log was truncated, moved or closed since the cleaner read it. Then nothing is replaced.
    pub(crate) fn replace_segments(
        &self,
        old: &[Arc<Segment>],
        cleaned: CleanedSegment,
        cuts: u64,
        now: Timestamp,
    ) -> Result<bool, Rejection> {
        let folder = {
            let _flushing = self.flushing.lock();
            let mut writer = self.writer();
            let segments = self.segments();
            let place = segments.place_of(old).filter(|_| self.cleaning.is_current(cuts));
            let Some(place) = place.filter(|_| self.usable().is_ok() && !self.integrity.needs_repair()) else {
                return self.guarded(cleaned.discard()).map(|()| false);
            };
            // Everything that needs a new file descriptor comes first. If there is none left, the log stays online, so
            // the swap must not have begun: the next start would finish it, although later rounds have overtaken it.
            let announce = |manifest: &mut Manifest| manifest.announce_swap(&segments, &place, &cleaned);
            let prepared = replace::open(&self.path()).and_then(|folder| {
                self.integrity.update(&self.folder, announce)?;
                Ok(folder)
            });
            let folder = match prepared {
                Ok(folder) => folder,
                Err(error) => return self.guarded_unless_full(cleaned.discard().and(Err(error))),
            };
            self.guarded(self.swap(&mut writer, &folder, place, vec![cleaned], now))?;
            folder
        };
        self.guarded(flush_folder(&folder)).map(|()| true)
    }

    /// Puts new segments in place of those at the indexes `place`. It renames `.cleaned` to `.swap`, then the
    /// old files to `.deleted`, and then `.swap` to the final names.
    pub(in crate::log) fn swap(
        &self,
        writer: &mut Writer,
        folder: &File,
        place: Range<usize>,
        cleaned: Vec<CleanedSegment>,
        now: Timestamp,
    ) -> io::Result<()> {
        // Sets the extent to what the next start will find at least, no matter where a kill interrupts the replacement.
        let segments = self.segments();
        if let Some(own) = &self.extent {
            own.expect_swap(self.current_extent(), &segments[place.clone()], &cleaned);
        }
        // A power failure may keep any subset of renames that were not flushed. So each step is flushed before the next
        // one. Otherwise neither the old segments nor the compacted one might be left. Only writers of this partition
        // wait for these flushes. A start discards all new segments as long as the first one is not announced.
        let (first, later) = cleaned.split_at(cleaned.len().min(1));
        for part in [later, first].into_iter().filter(|part| !part.is_empty()) {
            part.iter().try_for_each(CleanedSegment::announce)?;
            flush_folder(folder)?;
        }
        for (index, segment) in segments.iter().enumerate().take(place.end).skip(place.start) {
            let mut files = segment.set_aside()?;
            if index > place.start {
                files.extend(segment.set_snapshot_aside()?);
            }
            self.remove_later(writer, files, now);
        }
        flush_folder(folder)?;
        let settled = cleaned
            .into_iter()
            .map(|new| new.settle(&self.folder.pool).map(Arc::new));
        let mut list = segments.to_vec();
        list.splice(place, settled.collect::<io::Result<Vec<_>>>()?);
        self.set_segments(list);
        self.publish_extent();
        writer.folder_changed = true;
        Ok(())
    }
}
