//! Appends batches to the active segment, and to its indexes.

use crate::storage::index_builder::IndexBuilder;
use crate::storage::limits;
use crate::storage::offset_index::OffsetEntry;
use crate::storage::positioned::write_pair_at;
use crate::storage::segment::{Layout, RollLimits, Segment, WriterState};
use crate::storage::time_index::TimeEntry;
use ottla_records::batch::{Batch, batches};
use ottla_records::header::{BatchHeader, HEADER_SIZE};
use ottla_system::invariant;
use ottla_system::locks::atomic::Ordering;
use std::io;

impl Segment {
    /// Writes one batch to the end of the file, into the page cache. `header` must belong to `body`.
    pub fn append(&self, header: &BatchHeader, body: &[u8], layout: &Layout) -> io::Result<()> {
        let position = self.size();
        let largest = self.largest()?;
        self.write_at_end(&header.to_bytes(), body)?;
        let mut state = self.state();
        state.dirty = true;
        state.first_timestamp.get_or_insert(header.max_timestamp);
        let newest = TimeEntry {
            timestamp: header.max_timestamp,
            offset: header.last_offset(),
        };
        let largest = if newest.timestamp > largest.timestamp {
            newest
        } else {
            largest
        };
        state.largest = Some(largest);
        ignore_shortage(self.index_batch(&mut state, header, position, layout))?;
        self.size
            .store(position + (HEADER_SIZE + body.len()) as u64, Ordering::Release);
        Ok(())
    }

    /// Like `append`, with one write for as many of the batches in `records` as fit, up to the first that is not
    /// accepted. Returns the bytes that were written.
    pub fn append_many<'a>(
        &self,
        records: &'a [u8],
        layout: &Layout,
        limits: &RollLimits,
        mut accepts: impl FnMut(&Batch<'_>) -> bool,
    ) -> io::Result<&'a [u8]> {
        let position = self.size();
        invariant!(position > 0, "only `append` notes the first timestamp");
        let mut entries = IndexBuilder::new(self.base_offset, layout.index_interval_bytes);
        entries.largest = self.largest()?;
        entries.since_index = self.state().since_index;
        let max_entries = self
            .index
            .room(limits.index_bytes)
            .min(self.time_index.room(limits.index_bytes));
        let mut length = 0;
        for batch in batches(records) {
            let is_full = entries.offsets.len() >= max_entries as usize
                || self.is_full(&batch.header, (length + batch.size()) as u64, limits);
            if is_full || !accepts(&batch) {
                break;
            }
            entries.add(position + length as u64, &batch.header);
            length += batch.size();
        }
        if length == 0 {
            return Ok(&[]);
        }
        self.write_at_end(&[], &records[..length])?;
        let mut state = self.state();
        (state.dirty, state.largest, state.since_index) = (true, Some(entries.largest), entries.since_index);
        entries.times.retain(|entry| entry.timestamp > state.last_indexed);
        let indexed = self
            .time_index
            .extend(&entries.times, layout.index_bytes)
            .and_then(|()| {
                state.last_indexed = entries.times.last().map_or(state.last_indexed, |last| last.timestamp);
                self.index.extend(&entries.offsets, layout.index_bytes)
            });
        ignore_shortage(indexed)?;
        self.size.store(position + length as u64, Ordering::Release);
        Ok(&records[..length])
    }

    fn write_at_end(&self, head: &[u8], body: &[u8]) -> io::Result<()> {
        let file = self.file()?;
        let written = write_pair_at(&file, head, body, self.size());
        if written.as_ref().is_err_and(limits::is_disk_full) {
            // The log stays online, and a shorter batch would not overwrite all that was written of this one.
            file.set_len(self.size()).map_err(limits::final_if_full)?;
        }
        written
    }

    /// Adds an index entry by Kafka's rule: just before a batch, if more than `index.interval.bytes` were written since
    /// the last entry.
    fn index_batch(
        &self,
        state: &mut WriterState,
        header: &BatchHeader,
        position: u64,
        layout: &Layout,
    ) -> io::Result<()> {
        if state.since_index > u64::from(layout.index_interval_bytes) {
            let entry = OffsetEntry {
                last_offset: header.last_offset(),
                position: position as u32,
            };
            self.index.extend(&[entry], layout.index_bytes)?;
            if let Some(largest) = state.largest.filter(|largest| largest.timestamp > state.last_indexed) {
                self.time_index.extend(&[largest], layout.index_bytes)?;
                state.last_indexed = largest.timestamp;
            }
            state.since_index = 0;
        }
        state.since_index += header.size().unwrap_or(0) as u64;
        Ok(())
    }

    /// Whether the batch, which has `bytes` bytes, must go into a new segment.
    /// As in Kafka, the age is measured between the timestamps of the first batch and this one. The clock counts only
    /// if the first batch has no timestamp.
    pub fn is_full(&self, batch: &BatchHeader, bytes: u64, limits: &RollLimits) -> bool {
        let size = self.size();
        let waited = match self.first_timestamp().filter(|first| *first >= 0) {
            Some(first) => batch.max_timestamp - first,
            None => limits.now - limits.created,
        };
        size + bytes > limits.segment_bytes
            || (size > 0 && waited > limits.segment_ms)
            || self.index.room(limits.index_bytes) == 0
            || self.time_index.room(limits.index_bytes) == 0
            || batch.last_offset() - self.base_offset > i64::from(i32::MAX)
    }
}

/// A missing index entry does no harm, and a later batch gets one.
fn ignore_shortage(indexed: io::Result<()>) -> io::Result<()> {
    match indexed {
        Err(error) if limits::is_shortage(&error) => Ok(()),
        indexed => indexed,
    }
}
