//! Divides a remote segment into blocks of whole batches. A block is loaded with one call, and sent without a copy.

use crate::memory::Reservation;
use crate::reader::RemoteRead;
use crate::segment::RemoteSegment;
use crate::store::StoreError;
use bytes::Bytes;
use ottla_records::batch::batches;
use ottla_records::header::MAGIC;
use ottla_system::locks::Mutex;
use ottla_types::{Offset, part};
use std::ops::Range;

/// The default of `max.partition.fetch.bytes`, so that most fetches take one whole block.
pub const BLOCK_BYTES: u64 = 1 << 20;

/// Where a block begins.
#[derive(Clone, Copy)]
pub struct Boundary {
    pub position: u64,
    /// No earlier block has this offset or a higher one.
    pub offset: Offset,
    /// Whether only the index says so. No checksum covers that.
    pub is_from_index: bool,
}

/// The blocks of a segment. This is all that is kept of its offset index.
pub struct BlockTable {
    boundaries: Mutex<Vec<Boundary>>,
    size: u64,
    _memory: Option<Reservation>,
}

impl BlockTable {
    pub fn new(segment: &RemoteSegment, index: &[u8], mut memory: Option<Reservation>) -> BlockTable {
        let entries = index.as_chunks::<8>().0.iter().map(|entry| Boundary {
            offset: segment.start.saturating_add(u32::from_be_bytes(part(entry, 0)).into()),
            position: u32::from_be_bytes(part(entry, 4)).into(),
            is_from_index: true,
        });
        let mut entries = entries.filter(|entry| entry.position < segment.size).peekable();
        let mut last = Boundary {
            position: 0,
            offset: segment.start,
            is_from_index: false,
        };
        let mut boundaries = vec![last];
        while let Some(entry) = entries.next() {
            let next = entries.peek().map_or(segment.size, |next| next.position);
            if next > last.position + BLOCK_BYTES && entry.position > last.position && entry.offset > last.offset {
                boundaries.push(entry);
                last = entry;
            }
        }
        memory
            .iter_mut()
            .for_each(|memory| memory.shrink_to(2 * size_of_val(&*boundaries) as u64));
        BlockTable {
            boundaries: Mutex::new(boundaries),
            size: segment.size,
            _memory: memory,
        }
    }

    /// The beginning and the end of the block with this offset. It may be an earlier one until that has been read.
    pub fn find(&self, offset: Offset) -> (Boundary, u64) {
        let boundaries = self.boundaries.lock();
        let index = boundaries
            .iter()
            .rposition(|boundary| boundary.offset <= offset)
            .unwrap_or(0);
        (
            boundaries[index],
            boundaries.get(index + 1).map_or(self.size, |next| next.position),
        )
    }

    /// The end of the block that begins at this position.
    pub fn end_of(&self, position: u64) -> u64 {
        let boundaries = self.boundaries.lock();
        let next = boundaries.partition_point(|boundary| boundary.position <= position);
        boundaries.get(next).map_or(self.size, |next| next.position)
    }

    /// Notes where a block has really ended. The index names only the last offset of a batch, and may be very sparse.
    pub fn learn(&self, block: &Block) {
        let position = block.position + block.bytes.len() as u64;
        let offset = block.offsets.end;
        let learned = Boundary {
            position,
            offset,
            is_from_index: false,
        };
        let mut boundaries = self.boundaries.lock();
        match boundaries.binary_search_by_key(&position, |boundary| boundary.position) {
            Ok(index) => boundaries[index] = learned,
            Err(index) => boundaries.insert(index, learned),
        }
    }
}

/// One or more intact batches.
pub struct Block {
    pub position: u64,
    pub bytes: Bytes,
    pub offsets: Range<Offset>,
    pub has_transactions: bool,
}

impl Block {
    /// Keeps the batches before any damage. Fails if there is none.
    pub fn verify(
        segment: &RemoteSegment,
        position: u64,
        bytes: Bytes,
        memory: Reservation,
    ) -> Result<Block, StoreError> {
        let mut first = None;
        let mut next = segment.start;
        let mut length = 0;
        let mut has_transactions = false;
        for batch in batches(&bytes) {
            let header = &batch.header;
            let is_in_order = (next..segment.end).contains(&header.base_offset)
                && (0..segment.end - header.base_offset).contains(&header.last_offset_delta.into());
            if header.magic != MAGIC || !is_in_order || !batch.is_intact() {
                break;
            }
            first.get_or_insert(header.base_offset);
            (next, length) = (header.next_offset(), length + batch.size());
            has_transactions |= header.is_transactional();
        }
        let first = first.ok_or_else(|| StoreError::Damaged(format!("{segment} is damaged at byte {position}")))?;
        Ok(Block {
            position,
            bytes: memory.attach(bytes).slice(..length),
            offsets: first..next,
            has_transactions,
        })
    }

    /// The batches with these offsets, as far as they fit, and the offsets that they have.
    pub fn slice(&self, wanted: RemoteRead, offsets: Range<Offset>) -> (Bytes, Range<Offset>) {
        let mut bytes = 0..0usize;
        let mut taken = offsets.start..offsets.start;
        for batch in batches(&self.bytes).take_while(|batch| batch.header.base_offset < offsets.end) {
            let fits = bytes.len() + batch.size() <= wanted.max_bytes as usize;
            if batch.header.next_offset() <= offsets.start {
                bytes.start += batch.size();
            } else if bytes.is_empty() && (fits || wanted.at_least_one) {
                taken.start = batch.header.base_offset;
            } else if !fits || batch.header.base_offset >= wanted.until {
                break;
            }
            bytes.end += batch.size();
            taken.end = batch.header.next_offset();
        }
        (self.bytes.slice(bytes), taken)
    }
}
