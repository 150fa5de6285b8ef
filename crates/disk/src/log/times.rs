//! Finds offsets by timestamp, for ListOffsets.

use crate::log::read::ReadError;
use crate::log::replica::Log;
use crate::storage::positioned::read_at_most;
use crate::storage::scan::SMALL_WINDOW;
use crate::storage::segment::Segment;
use crate::storage::time_index::TimeEntry;
use ottla_records::batch::Batch;
use ottla_records::header::{BatchHeader, HEADER_SIZE};
use ottla_records::reader::skim;
use ottla_types::{LeaderEpoch, NO_TIMESTAMP, Offset, Timestamp};
use std::cell::Cell;
use std::sync::Arc;

/// A record that was found by its timestamp.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct TimedOffset {
    pub timestamp: Timestamp,
    pub offset: Offset,
    pub leader_epoch: Option<LeaderEpoch>,
}

impl Log {
    /// The first record that is not below the local start offset and has this or a later timestamp.
    pub fn offset_for_timestamp(&self, timestamp: Timestamp) -> Result<Option<TimedOffset>, ReadError> {
        let start = self.local_start();
        for segment in self.segments().iter() {
            if segment.latest_possible_timestamp()? < timestamp {
                continue;
            }
            let hint = segment
                .time_index
                .lookup(timestamp.saturating_sub(1))
                .unwrap_or_default();
            // The entry names a batch before the wanted one. It is ignored if it does not match a batch in the log.
            let hint = hint.filter(|entry| segment.is_time_of_batch(entry));
            let from = hint.map_or(segment.base_offset, |entry| entry.offset).max(start);
            let wanted = |header: &BatchHeader| header.max_timestamp >= timestamp && header.last_offset() >= start;
            let found = first_record(segment, from, wanted, |record_time, offset| {
                record_time >= timestamp && offset >= start
            })?;
            if found.is_some() {
                return Ok(found);
            }
        }
        Ok(None)
    }

    /// The record with the largest timestamp that is not below the local start offset. If several have it, the first
    /// one.
    pub fn max_timestamp_offset(&self) -> Result<Option<TimedOffset>, ReadError> {
        let start = self.local_start();
        let segments = self.segments();
        let mut best: Option<(TimeEntry, &Arc<Segment>)> = None;
        for segment in segments.iter() {
            let largest = segment.largest()?;
            if best.is_none_or(|(known, _)| largest.timestamp > known.timestamp) {
                best = Some((largest, segment));
            }
        }
        let Some((entry, segment)) = best.filter(|(entry, _)| entry.timestamp >= 0) else {
            // No record has a timestamp, so all of them have the largest one.
            return self.offset_for_timestamp(NO_TIMESTAMP);
        };
        let largest = entry.timestamp;
        let wanted = |header: &BatchHeader| header.max_timestamp == largest;
        let matches = |timestamp, offset| timestamp == largest && offset >= start;
        if let Some(found) = first_record(segment, entry.offset, wanted, matches)? {
            return Ok(Some(found));
        }
        // DeleteRecords has removed that record, but its segment is still there.
        let mut largest = NO_TIMESTAMP;
        for segment in segments.iter() {
            largest = largest.max(largest_timestamp_from(segment, start)?);
        }
        self.offset_for_timestamp(largest)
    }
}

/// Returns the largest timestamp of the segment's records from offset `start` on. If the segment begins earlier, this
/// reads the headers of its remaining batches, and the records of the batch that contains `start`.
fn largest_timestamp_from(segment: &Segment, start: Offset) -> Result<Timestamp, ReadError> {
    if segment.base_offset >= start {
        return Ok(segment.largest()?.timestamp);
    }
    let largest = Cell::new(NO_TIMESTAMP);
    let note = |timestamp: Timestamp, offset: Offset| {
        if offset >= start {
            largest.set(largest.get().max(timestamp));
        }
    };
    let needs_records = |header: &BatchHeader| {
        note(header.max_timestamp, header.base_offset);
        header.base_offset < start
    };
    first_record(segment, start, needs_records, |timestamp, offset| {
        note(timestamp, offset);
        false
    })?;
    Ok(largest.get())
}

/// Searches the segment, beginning with the batch that holds `from`. `wanted` selects batches, `matches` selects a
/// record in them.
fn first_record(
    segment: &Segment,
    from: Offset,
    wanted: impl Fn(&BatchHeader) -> bool,
    matches: impl Fn(Timestamp, Offset) -> bool,
) -> Result<Option<TimedOffset>, ReadError> {
    let size = segment.size();
    let Some((mut position, _)) = segment.locate(from, size)? else {
        return Ok(None);
    };
    loop {
        let mut candidate = None;
        segment.walk(position, size, SMALL_WINDOW, |at, header| {
            candidate = wanted(header).then_some((at, *header));
            candidate.is_none()
        })?;
        let Some((at, header)) = candidate else { return Ok(None) };
        if let Some(found) = record_in(segment, at, &header, &matches)? {
            return Ok(Some(found));
        }
        position = at + header.size().unwrap_or(HEADER_SIZE) as u64;
    }
}

fn record_in(
    segment: &Segment,
    position: u64,
    header: &BatchHeader,
    matches: &impl Fn(Timestamp, Offset) -> bool,
) -> Result<Option<TimedOffset>, ReadError> {
    let mut bytes = vec![0; header.size().unwrap_or(HEADER_SIZE)];
    read_at_most(&*segment.file()?, &mut bytes, position)?;
    find_record(&Batch::parse(&bytes).ok_or(ReadError::Corrupt)?, matches)
}

/// The first record of a batch whose timestamp and offset match.
pub fn find_record(
    batch: &Batch<'_>,
    matches: &dyn Fn(Timestamp, Offset) -> bool,
) -> Result<Option<TimedOffset>, ReadError> {
    let header = &batch.header;
    // The batch is decompressed as a stream, because one megabyte can unpack to gigabytes.
    let found = batch.stream(|source| {
        for _ in 0..header.count {
            let record = skim(source)?;
            let offset = header.base_offset.wrapping_add(i64::from(record.offset_delta));
            let timestamp = if header.is_log_append_time() {
                header.max_timestamp
            } else {
                header.base_timestamp.wrapping_add(record.timestamp_delta)
            };
            if matches(timestamp, offset) {
                return Some(Some(TimedOffset {
                    timestamp,
                    offset,
                    leader_epoch: (header.leader_epoch >= 0).then_some(header.leader_epoch),
                }));
            }
        }
        Some(None)
    });
    found.map_err(|_| ReadError::Corrupt)
}
