//! Appends batches to the active segment, and to its indexes.

use crate::storage::limits;
use crate::storage::offset_index::OffsetEntry;
use crate::storage::positioned::write_pair_at;
use crate::storage::segment::{Layout, RollLimits, Segment, WriterState};
use crate::storage::time_index::TimeEntry;
use ottla_records::header::{BatchHeader, HEADER_SIZE};
use ottla_system::locks::atomic::Ordering;
use std::io;

impl Segment {
    /// Writes one batch to the end of the file, into the page cache. `header` must belong to `body`.
    pub fn append(&self, header: &BatchHeader, body: &[u8], layout: &Layout) -> io::Result<()> {
        let position = self.size();
        let largest = self.largest()?;
        let file = self.file()?;
        if let Err(error) = write_pair_at(&file, &header.to_bytes(), body, position) {
            if limits::is_disk_full(&error) {
                // The log stays online, and a shorter batch would not overwrite all that was written of this one.
                file.set_len(position).map_err(limits::final_if_full)?;
            }
            return Err(error);
        }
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
        match self.index_batch(&mut state, header, position, layout) {
            // A missing index entry does no harm, and the next batch tries again.
            Err(error) if limits::is_shortage(&error) => {}
            indexed => indexed?,
        }
        self.size
            .store(position + (HEADER_SIZE + body.len()) as u64, Ordering::Release);
        Ok(())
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
            self.index.push(entry, layout.index_bytes)?;
            if let Some(largest) = state.largest.filter(|largest| largest.timestamp > state.last_indexed) {
                self.time_index.push(largest, layout.index_bytes)?;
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
            || self.index.is_full(limits.index_bytes)
            || self.time_index.is_full(limits.index_bytes)
            || batch.last_offset() - self.base_offset > i64::from(i32::MAX)
    }
}
