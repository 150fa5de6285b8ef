//! Sets old segments aside that were restored after compaction had merged them into another one. That happens if a folder is copied
//! to a new disk in two passes. Reads would fail where the segments overlap, and coordinators would load older values last.

use crate::log::inventory::{Inventory, remove_indexes};
use crate::log::open::LogOpener;
use crate::log::segment_list::SegmentList;
use crate::storage::folder;
use crate::storage::replace::{rename_if_there, sync_folder};
use crate::storage::segment::Segment;
use ottla_base::system::rules::{Rule, holds};
use ottla_base::types::Offset;
use std::io;

impl LogOpener<'_> {
    /// Renames the `.log` files of the merged segments, so that no start finds them, and removes their indexes.
    pub(super) fn set_merged_aside(&mut self, inventory: &mut Inventory) -> io::Result<()> {
        let merged = match &self.listed {
            Some(listed) => self.merged_by_list(inventory, listed),
            None if self.was_compacted() && !self.how.is_own => self.merged_by_kafka(inventory),
            None => Vec::new(),
        };
        if merged.is_empty() || !holds(Rule::SetMergedAside) {
            return Ok(());
        }
        // Indexes without their segment would look like a loss, so they go first.
        merged.iter().try_for_each(|base| remove_indexes(self.folder, *base))?;
        sync_folder(&self.place.folder)?;
        for base in merged {
            let file = |suffix| self.folder.file(base, suffix);
            rename_if_there(&file(folder::LOG), &file(folder::STRAY))?;
            inventory.segments.remove(&base);
            self.warn(format!(
                "segment {base} is set aside, because compaction has replaced it"
            ));
        }
        // Later rounds of compaction may remove the overlap by which a segment was recognized.
        sync_folder(&self.place.folder)
    }

    /// The list alone proves nothing, because it is written before segments are merged. But the log may have the size of its clean
    /// stop without the unlisted segments, or the listed one before them may reach into them.
    fn merged_by_list(&self, inventory: &Inventory, listed: &SegmentList) -> Vec<Offset> {
        let size = |base: &Offset| inventory.segments.get(base).and_then(|files| files.log).unwrap_or(0);
        let at_clean_stop = self.how.extent_at_stop.filter(|_| self.how.clean);
        let is_complete = at_clean_stop.is_some_and(|had| had.bytes == listed.keys().map(size).sum::<u64>());
        let end = |base| self.end_of_segment(inventory, base);
        let mut merged = Vec::new();
        for (&first, &next) in listed.keys().zip(listed.keys().skip(1)) {
            if !inventory.segments.contains_key(&first) {
                continue;
            }
            // The list may be the old part instead. Then the listed segments must have all records of an unlisted one.
            let is_covered = |base| Some(base) < end(first) && end(base) <= Some(next);
            let unlisted = inventory.segments.range(first + 1..next).map(|(base, _)| *base);
            merged.extend(unlisted.filter(|base| is_complete || is_covered(*base)));
        }
        merged
    }

    /// Kafka keeps no list, so only overlaps tell. It never compacts the active segment.
    fn merged_by_kafka(&self, inventory: &Inventory) -> Vec<Offset> {
        let active = inventory.segments.keys().next_back().copied().unwrap_or(0);
        let (mut merged, mut covered_until) = (Vec::new(), 0);
        for (&base, _) in inventory.segments.range(..active) {
            if base < covered_until {
                merged.push(base);
            } else {
                let end = self.end_of_segment(inventory, base);
                covered_until = end.filter(|end| *end <= active).unwrap_or(0);
            }
        }
        merged
    }

    /// The offset after the last batch of a segment. `None` if it is empty or cannot be read; later steps of the start deal with that.
    fn end_of_segment(&self, inventory: &Inventory, base: Offset) -> Option<Offset> {
        let files = inventory.segments.get(&base)?;
        let segment = Segment::new(self.folder, base, files.log?, &self.place.pool);
        segment.index.file.adopt(files.index.unwrap_or(0));
        Some(segment.last_batch().ok()??.next_offset())
    }
}
