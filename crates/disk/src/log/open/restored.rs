//! Sets old segments aside that were restored after compaction had merged them into another one. That happens if a folder is copied
//! to a new disk in two passes. Reads would fail where the segments overlap, and coordinators would load older values last.

use crate::log::inventory::{Inventory, end_of};
use crate::log::open::Opening;
use crate::log::segment_list::SegmentList;
use crate::storage::folder;
use crate::storage::replace::{remove_if_there, rename_if_there, sync_folder};
use crate::storage::segment::Segment;
use ottla_base::system::rules::{Rule, holds};
use ottla_base::types::Offset;
use std::io;

impl Opening<'_> {
    pub(super) fn set_merged_aside(&mut self, inventory: &mut Inventory) -> io::Result<()> {
        if !holds(Rule::SetMergedAside) {
            return Ok(());
        }
        let merged = match &self.listed {
            Some(listed) => self.merged_by_list(inventory, listed)?,
            None if self.was_compacted() && !self.how.is_own => self.merged_by_kafka(inventory),
            None => Vec::new(),
        };
        for base in merged {
            self.set_aside(base)?;
            inventory.segments.remove(&base);
            self.warn(format!(
                "segment {base} is set aside, because compaction has replaced it"
            ));
        }
        Ok(())
    }

    /// The list alone proves nothing, because it is written before segments are merged. But the log may have the size of its clean
    /// stop without the unlisted segments, or the listed one before them may reach into them.
    fn merged_by_list(&self, inventory: &Inventory, listed: &SegmentList) -> io::Result<Vec<Offset>> {
        let size = |base: &Offset| inventory.segments.get(base).and_then(|files| files.log).unwrap_or(0);
        let at_clean_stop = self.how.extent_at_stop.filter(|_| self.how.clean);
        let is_complete = at_clean_stop.is_some_and(|had| had.bytes == listed.keys().map(size).sum::<u64>());
        let end = |base: Offset| end_of(&self.folder.file(base, folder::LOG), base);
        let mut merged = Vec::new();
        for (&first, &next) in listed.keys().zip(listed.keys().skip(1)) {
            let unlisted = Vec::from_iter(inventory.segments.range(first + 1..next).map(|(base, _)| *base));
            if unlisted.is_empty() || !inventory.segments.contains_key(&first) {
                continue;
            }
            let first_end = end(first)?;
            for base in unlisted {
                // The list may be the old part instead. Then the listed segments must have all records of this one.
                if is_complete || (base < first_end && end(base)? <= next) {
                    merged.push(base);
                }
            }
        }
        Ok(merged)
    }

    /// Kafka keeps no list, so only overlaps tell. It never compacts the active segment.
    fn merged_by_kafka(&self, inventory: &Inventory) -> Vec<Offset> {
        let active = inventory.segments.keys().next_back().copied().unwrap_or(0);
        let (mut merged, mut covered_until) = (Vec::new(), 0);
        for (&base, files) in inventory.segments.range(..active) {
            if base < covered_until {
                merged.push(base);
                continue;
            }
            let segment = Segment::new(self.folder, base, files.log.unwrap_or(0), &self.place.pool);
            segment.index.file.adopt(files.index.unwrap_or(0));
            // The later steps of the start deal with a segment that cannot be read.
            let end = segment.last_batch().ok().flatten().map(|last| last.next_offset());
            covered_until = end.filter(|end| *end <= active).unwrap_or(0);
        }
        merged
    }

    /// Renames the `.log` file of a segment, so that no start finds it, and removes its indexes.
    fn set_aside(&self, base: Offset) -> io::Result<()> {
        let file = |suffix| self.folder.file(base, suffix);
        // Indexes without their segment would look like a loss, so they go first.
        for suffix in [folder::INDEX, folder::TIME_INDEX, folder::TXN_INDEX] {
            remove_if_there(&file(suffix))?;
        }
        sync_folder(&self.place.folder)?;
        rename_if_there(&file(folder::LOG), &file(folder::STRAY))?;
        // Later rounds of compaction may remove the overlap by which the segment was recognized.
        sync_folder(&self.place.folder)
    }
}
