//! Reads from the log: turns an offset into a byte range of a segment file. Readers never wait for a write.

use crate::log::replica::Log;
use crate::log::segments::{Segments, aborted_between, segment_of};
use crate::log::tail::{Tail, TailPosition};
use crate::storage::limits::is_bad_sector;
use crate::storage::positioned::{read_at_most, read_on};
use crate::storage::scan::SMALL_WINDOW;
use crate::storage::segment::{Segment, SegmentError};
use crate::storage::txn_index::AbortedTxn;
use bytes::Bytes;
use ottla_messages::file_range::FileRange;
use ottla_records::header::{BatchHeader, HEADER_SIZE};
use ottla_types::{ErrorCode, Offset};
use std::io;
use std::sync::Arc;

/// Result of a read: at least one complete batch, or nothing. If there are several batches, the last one may be
/// incomplete.
#[derive(Clone)]
pub struct LogSlice {
    /// `None` if there are no records to read yet.
    pub range: Option<FileRange>,
    /// Base offset of the first batch, which may be below the requested offset.
    pub first_offset: Offset,
    /// The size of the first batch.
    first_size: u64,
    /// The log's segments at the time of the read; `range` belongs to one of them. Compaction may have replaced them
    /// since. The new segments have these offsets at other positions, and may lack aborted transactions whose records
    /// are still in `range`.
    segments: Option<Segments>,
}

impl LogSlice {
    fn new(range: Option<FileRange>, first: TailPosition, segments: Segments) -> LogSlice {
        LogSlice {
            range,
            first_offset: first.base_offset,
            first_size: first.batch_end - first.position,
            segments: Some(segments),
        }
    }

    pub fn is_empty(&self) -> bool {
        self.range.is_none()
    }

    pub fn length(&self) -> u32 {
        self.range.as_ref().map_or(0, |range| range.length)
    }

    /// The base offset of the segment after the one that was read, if there is one.
    pub fn next_segment(&self) -> Option<Offset> {
        Some(self.segments_from_source()?.get(1)?.base_offset)
    }

    /// The position in the file and the header of each complete batch that begins below `end`, but at least of the
    /// first.
    pub fn headers_before(&self, end: Offset) -> Result<Vec<(u64, BatchHeader)>, ReadError> {
        let (Some(range), Some([segment, ..])) = (&self.range, self.segments_from_source()) else {
            return Ok(Vec::new());
        };
        let mut headers = Vec::new();
        let limit = range.position + u64::from(range.length);
        let walked = segment.walk(range.position, limit, SMALL_WINDOW, |position, header| {
            if headers.is_empty() || header.base_offset < end {
                headers.push((position, *header));
            }
            header.next_offset() < end
        });
        match walked {
            // The last batch may be incomplete.
            Err(SegmentError::Broken { .. }) if !headers.is_empty() => Ok(headers),
            walked => walked.map(|()| headers).map_err(ReadError::from),
        }
    }

    /// `None` unless all complete batches are empty. Otherwise the offset after them, and after the empty ones that
    /// follow in their segment.
    pub fn end_of_empty_batches(&self) -> Result<Option<Offset>, ReadError> {
        let Some(range) = self.range.as_ref().filter(|_| self.first_size == HEADER_SIZE as u64) else {
            return Ok(None);
        };
        let Some([segment, ..]) = self.segments_from_source() else {
            return Ok(None);
        };
        let (mut end, limit) = (None, range.position + u64::from(range.length));
        // Damage ends the walk. The next read reports it.
        until_broken(
            segment.walk(range.position, segment.size(), SMALL_WINDOW, |position, header| {
                if header.count == 0 {
                    end = Some(header.next_offset());
                } else if known(position, header).batch_end <= limit {
                    end = None;
                }
                header.count == 0
            }),
        )?;
        Ok(end)
    }

    /// The bytes of the first batch.
    pub fn first_batch(&self) -> io::Result<Bytes> {
        let mut first = self.clone();
        first
            .range
            .iter_mut()
            .for_each(|range| range.length = self.first_size as u32);
        first.bytes()
    }

    /// The parts of the range that remain if each empty batch that follows another one is left out.
    pub fn without_repeated_empty_batches(&self) -> Result<Vec<FileRange>, ReadError> {
        let (Some(range), Some([segment, ..])) = (&self.range, self.segments_from_source()) else {
            return Ok(Vec::new());
        };
        let part = |position, end| FileRange {
            position,
            length: (end - position) as u32,
            ..range.clone()
        };
        let (mut parts, mut start, mut was_empty) = (Vec::new(), range.position, false);
        let limit = range.position + u64::from(range.length);
        until_broken(segment.walk(start, limit, SMALL_WINDOW, |position, header| {
            if std::mem::replace(&mut was_empty, header.count == 0) && was_empty {
                parts.extend((start < position).then(|| part(start, position)));
                start = known(position, header).batch_end;
            }
            true
        }))?;
        parts.extend((start < limit).then(|| part(start, limit)));
        Ok(parts)
    }

    /// Whether the file has another base offset for the first batch. `Log::read` does not look at the latest batches,
    /// whose positions it remembers.
    pub fn has_wrong_offset(&self) -> bool {
        let (Some(range), Some(segments)) = (&self.range, &self.segments) else {
            return false;
        };
        let (folder, mut stored) = (&segments.active().folder, [0; 8]);
        let read = || read_on(folder.serving(), &*range.open()?, &mut stored, range.position);
        let read = folder.cold_reads.may_miss(read);
        read.is_ok() && Offset::from_be_bytes(stored) != self.first_offset
    }

    /// The segment that was read, and those after it.
    fn segments_from_source(&self) -> Option<&[Arc<Segment>]> {
        let range = self.range.as_ref()?;
        let segments = self.segments.as_ref()?;
        let is_source = |segment: &Arc<Segment>| std::ptr::addr_eq(Arc::as_ptr(segment), Arc::as_ptr(&range.source));
        segments.get(segments.iter().rposition(is_source)?..)
    }

    /// The bytes themselves, for code inside the broker that needs the records.
    pub fn bytes(&self) -> io::Result<Bytes> {
        let Some(range) = &self.range else {
            return Ok(Bytes::new());
        };
        let mut bytes = vec![0; range.length as usize];
        let filled = read_at_most(&*range.open()?, &mut bytes, range.position)?;
        bytes.truncate(filled);
        Ok(Bytes::from(bytes))
    }
}

/// Why a read fails.
#[derive(Debug)]
pub enum ReadError {
    /// The offset is below the log start offset or above the log end offset.
    OutOfRange {
        log_start: Offset,
        end: Offset,
    },
    /// The offset is only in remote storage.
    Tiered,
    /// The batch at this offset is damaged.
    Corrupt,
    Io(io::Error),
}

impl ReadError {
    /// Whether the records themselves are damaged or cannot be read from the disk, so that another attempt would fail,
    /// too.
    pub fn is_damage(&self) -> bool {
        match self {
            ReadError::OutOfRange { .. } | ReadError::Tiered => false,
            ReadError::Corrupt => true,
            ReadError::Io(error) => is_bad_sector(error) || error.kind() == io::ErrorKind::InvalidData,
        }
    }
}

// The Rust library exports `ErrorCode`, but not `ReadError`.
#[doc(hidden)]
impl From<ReadError> for ErrorCode {
    fn from(error: ReadError) -> ErrorCode {
        match error {
            ReadError::OutOfRange { .. } => ErrorCode::OffsetOutOfRange,
            ReadError::Tiered => ErrorCode::OffsetMovedToTieredStorage,
            ReadError::Corrupt => ErrorCode::CorruptMessage,
            ReadError::Io(_) => ErrorCode::KafkaStorageError,
        }
    }
}

impl From<io::Error> for ReadError {
    fn from(error: io::Error) -> ReadError {
        ReadError::Io(error)
    }
}

impl From<SegmentError> for ReadError {
    fn from(error: SegmentError) -> ReadError {
        match error {
            SegmentError::Io(error) => ReadError::Io(error),
            SegmentError::Broken { .. } => ReadError::Corrupt,
        }
    }
}

impl Log {
    /// Reads batches below `up_to`, beginning with the one that holds `from`: at most `max_bytes`, and from a single
    /// segment. If the first batch is larger than `max_bytes`, it is returned whole with `at_least_one`; otherwise the
    /// result is empty. The read ends before a damaged range, and fails in it.
    pub fn read(&self, from: Offset, max_bytes: u32, at_least_one: bool, up_to: Offset) -> Result<LogSlice, ReadError> {
        let Some(damaged) = self.integrity.damage_in(from..up_to) else {
            return self.read_unchecked(from, max_bytes, at_least_one, up_to);
        };
        let slice = self.read_unchecked(from, max_bytes, at_least_one, damaged.start)?;
        if slice.is_empty() && (at_least_one || slice.segments.is_none()) {
            return Err(ReadError::Corrupt);
        }
        Ok(slice)
    }

    /// Like `read`, but ignores the damaged ranges.
    pub(super) fn read_unchecked(
        &self,
        from: Offset,
        max_bytes: u32,
        at_least_one: bool,
        up_to: Offset,
    ) -> Result<LogSlice, ReadError> {
        let nothing = LogSlice {
            range: None,
            first_offset: from,
            first_size: 0,
            segments: None,
        };
        let view = View::of(&self.tail(), from, up_to);
        let not_here = || match self.log_start() {
            log_start if (log_start..self.local_start()).contains(&from) => ReadError::Tiered,
            log_start => ReadError::OutOfRange {
                log_start,
                end: view.end,
            },
        };
        if from < self.local_start() || from > view.end {
            return Err(not_here());
        }
        let up_to = up_to.min(view.end);
        if from >= up_to {
            return Ok(nothing);
        }
        let budget = ByteBudget {
            max_bytes,
            at_least_one,
        };
        match view.read(self.segments(), from, up_to, budget) {
            // Retention may have removed the records meanwhile. It moves the local start offset before it removes any
            // segment. Records from the next segment would look as if they followed a gap.
            _ if from < self.local_start() => Err(not_here()),
            Err(ReadError::Io(error)) if self.replace_deleted_files(&error) => Err(ReadError::Corrupt),
            found => found.map(|slice| slice.unwrap_or(nothing)),
        }
    }

    /// Aborted transactions that may have records in `slice`, which was read from offset `from`. As in Kafka, the range
    /// ends at the next entry of the sparse offset index. Otherwise a consumer of a long log would get all later
    /// transactions with every fetch.
    pub fn aborted_in(&self, slice: &LogSlice, from: Offset) -> io::Result<Vec<AbortedTxn>> {
        let (Some(range), Some(segments)) = (&slice.range, &slice.segments) else {
            return Ok(Vec::new());
        };
        let index = segment_of(segments, slice.first_offset);
        let has_aborted = |segment: &Arc<Segment>| segment.txn_index.file.count() > 0;
        let Some(segment) = segments
            .get(index)
            .filter(|_| segments.iter().skip(index).any(has_aborted))
        else {
            return Ok(Vec::new());
        };
        let behind = match segment.index.after(range.position + u64::from(range.length)) {
            // A damaged entry could end the range too early.
            Ok(Some(entry)) if segment.is_batch_at(&*segment.file()?, &entry)? => Some(entry),
            _ => None,
        };
        let next = segments.get(index + 1).map(|next| next.base_offset);
        let until = behind.map(|entry| entry.last_offset).or(next);
        // A marker in a gap before the slice never arrives, so the consumer would drop all later batches of its
        // producer.
        let from = from.max(slice.first_offset);
        aborted_between(segments, from, until.unwrap_or_else(|| self.end_offset()))
            .map_err(|error| self.as_damage_if_deleted(error))
    }

    /// The size of the batches between two offsets, if the tail knows it. `None` for the first batch of a segment,
    /// because a reader of the previous one must not wait for more.
    pub fn recent_bytes(&self, from: Offset, to: Offset) -> Option<u64> {
        if from == to {
            return Some(0);
        }
        let tail = self.tail();
        let start = tail.find(from).filter(|first| first.position > 0)?.position;
        tail.position_of(to)?.checked_sub(start)
    }
}

/// A consistent snapshot of the log's tail for one read.
struct View {
    end: Offset,
    /// The active segment. It may have been closed and compacted by the time that it is read.
    segment: Arc<Segment>,
    /// How often it had been truncated.
    cuts: u32,
    /// Its readable size.
    size: u64,
    /// The batch that holds the first wanted offset, if it is one of the latest.
    first: Option<TailPosition>,
    /// Position in the active segment at which the read must end, if that is known without the index.
    limit: Option<u64>,
}

impl View {
    /// The currently visible end of the log, with the positions of both offsets if the tail still remembers them.
    fn of(tail: &Tail, from: Offset, up_to: Offset) -> View {
        View {
            end: tail.end_offset,
            segment: tail.segment.clone(),
            cuts: tail.segment.cut_count(),
            size: tail.size,
            first: tail.find(from),
            limit: tail.position_of(up_to),
        }
    }

    /// Reads without any index if the tail knows both positions, which is the usual case for a consumer that keeps up.
    /// `segments` must not be older than the view.
    fn read(
        &self,
        segments: Segments,
        from: Offset,
        up_to: Offset,
        budget: ByteBudget,
    ) -> Result<Option<LogSlice>, ReadError> {
        // A response that is full needs no lookup.
        if (budget.max_bytes as usize) < HEADER_SIZE && !budget.at_least_one {
            return Ok(Some(LogSlice {
                range: None,
                first_offset: from,
                first_size: 0,
                segments: Some(segments),
            }));
        }
        if let (Some(first), Some(limit)) = (self.first, self.limit)
            && segments.iter().rev().any(|segment| Arc::ptr_eq(segment, &self.segment))
        {
            let wanted = ReadLimits {
                budget,
                limit,
                cuts: self.cuts,
            };
            let range = wanted.range(&self.segment, first)?;
            return Ok(Some(LogSlice::new(range, first, segments)));
        }
        let reads = &self.segment.folder.cold_reads;
        reads.may_miss(|| self.read_by_index(segments, from, up_to, budget))
    }

    /// Finds the first batch through the offset index. Returns `None` if there is no batch between `from` and `up_to`.
    fn read_by_index(
        &self,
        segments: Segments,
        from: Offset,
        up_to: Offset,
        budget: ByteBudget,
    ) -> Result<Option<LogSlice>, ReadError> {
        let first = segment_of(&segments, from);
        for (index, segment) in segments.iter().enumerate().skip(first) {
            if segment.base_offset >= up_to {
                break;
            }
            let (cuts, size) = if Arc::ptr_eq(segment, &self.segment) {
                (self.cuts, self.size)
            } else {
                (segment.cut_count(), segment.size())
            };
            if is_damaged(segment, from) {
                return Err(ReadError::Corrupt);
            }
            // Compaction may have removed all batches at or after `from` from this segment.
            let Some((position, header)) = segment.locate(from, size)? else {
                continue;
            };
            let next_base = segments.get(index + 1).map_or(self.end, |next| next.base_offset);
            if header.base_offset != from && segment.overlaps_next(position, &header, size, next_base)? {
                return Err(ReadError::Corrupt);
            }
            if header.base_offset >= up_to {
                break;
            }
            // Only in the segment that holds `up_to` does the read have to end early.
            let limit = if up_to >= next_base {
                size
            } else {
                position_of(segment, up_to, size)?
            };
            let wanted = ReadLimits { budget, limit, cuts };
            let first = known(position, &header);
            return Ok(Some(LogSlice::new(wanted.range(segment, first)?, first, segments)));
        }
        Ok(None)
    }
}

/// Position of the batch that holds `offset`.
fn position_of(segment: &Arc<Segment>, offset: Offset, size: u64) -> Result<u64, ReadError> {
    match segment.locate(offset, size) {
        Ok(found) => Ok(found.map_or(size, |(position, _)| position)),
        // The batches before the damage can still be read.
        Err(SegmentError::Broken { position }) => Ok(position),
        Err(SegmentError::Io(error)) => Err(error.into()),
    }
}

fn known(position: u64, header: &BatchHeader) -> TailPosition {
    let size = header.size().unwrap_or(HEADER_SIZE) as u64;
    TailPosition {
        position,
        batch_end: position + size,
        base_offset: header.base_offset,
    }
}

/// Accepts a walk that has ended at an incomplete batch.
fn until_broken(walked: Result<(), SegmentError>) -> io::Result<()> {
    match walked {
        Err(SegmentError::Io(error)) => Err(error),
        Ok(()) | Err(SegmentError::Broken { .. }) => Ok(()),
    }
}

fn is_damaged(segment: &Segment, offset: Offset) -> bool {
    segment
        .damage()
        .iter()
        .any(|damage| (damage.first_offset..damage.next_offset).contains(&offset))
}

/// How much a reader wants. `Log::read` explains the fields.
#[derive(Clone, Copy)]
struct ByteBudget {
    max_bytes: u32,
    at_least_one: bool,
}

/// Limits of a read within one segment.
struct ReadLimits {
    budget: ByteBudget,
    /// Position in the file at which the read must end.
    limit: u64,
    /// How often the segment had been truncated before the positions were looked up.
    cuts: u32,
}

impl ReadLimits {
    /// The bytes to send, from the batch `first` on. The range ends before any known damage.
    fn range(&self, segment: &Arc<Segment>, first: TailPosition) -> io::Result<Option<FileRange>> {
        let first_size = first.batch_end.saturating_sub(first.position);
        let mut length = u64::from(self.budget.max_bytes);
        if length < first_size {
            // Consumers fail if a response holds no complete batch.
            length = if self.budget.at_least_one { first_size } else { 0 };
        }
        let mut end = self.limit.min(first.position + length);
        for damage in segment.damage() {
            if damage.from >= first.position {
                end = end.min(damage.from);
            }
        }
        (end > first.position)
            .then(|| segment.range(first.position, end, self.cuts))
            .transpose()
    }
}
