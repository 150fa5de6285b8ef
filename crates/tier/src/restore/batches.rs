//! Reads the batches of a copy in order, verifies them, and prepares them for a restored topic.

use crate::layout::{IndexKind, LOG};
use crate::segment::RemoteSegment;
use crate::storage::{RemoteStorage, damaged};
use crate::store::StoreError;
use bytes::Bytes;
use ottla_records::batch::batches;
use ottla_records::header::BatchHeader;
use ottla_records::restored;
use ottla_types::{Offset, part};
use std::ops::Range;

const CHUNK_BYTES: usize = 4 << 20;
/// The default of `socket.request.max.bytes`.
const MAX_BATCH_BYTES: usize = 100 << 20;

/// Reads the batches that have any of the wanted offsets.
pub struct BatchReader<'a> {
    storage: &'a RemoteStorage,
    segment: &'a RemoteSegment,
    position: u64,
    /// The offset after the last batch that was read.
    read_until: Offset,
    /// The offsets that are still to be read.
    wanted: Range<Offset>,
}

impl<'a> BatchReader<'a> {
    pub async fn open(
        storage: &'a RemoteStorage,
        segment: &'a RemoteSegment,
        wanted: Range<Offset>,
    ) -> Result<BatchReader<'a>, StoreError> {
        let mut position = 0;
        if wanted.start > segment.start {
            let index = storage.whole_index(segment, IndexKind::Offset).await?;
            let number = |entry: &[u8; 8], at| u32::from_be_bytes(part(entry, at));
            let entries = index.as_chunks().0.iter();
            let before = entries.filter(|entry| i64::from(number(entry, 0)) <= wanted.start - segment.start);
            position = before.map(|entry| number(entry, 4).into()).max().unwrap_or(0);
        }
        Ok(BatchReader {
            storage,
            segment,
            position,
            read_until: segment.start,
            wanted,
        })
    }

    /// The offset after the last batch.
    pub(super) async fn end_of(storage: &RemoteStorage, segment: &RemoteSegment) -> Result<Offset, StoreError> {
        let mut reader = BatchReader::open(storage, segment, Offset::MAX..Offset::MAX).await?;
        let mut end = segment.start;
        while reader.position != segment.size {
            end = batches(&reader.chunk().await?)
                .last()
                .map_or(end, |last| last.header.next_offset());
        }
        Ok(end)
    }

    /// Returns whole batches: a few megabytes of them, or a single larger one. Empty ones cover the gaps of compaction.
    pub async fn next(&mut self) -> Result<Option<Bytes>, StoreError> {
        let mut records = Vec::new();
        while records.is_empty() && !self.wanted.is_empty() {
            if self.position >= self.segment.size {
                self.fill_until(self.wanted.end, &mut records)?;
                break;
            }
            let chunk = self.chunk().await?;
            records.reserve(chunk.len());
            for batch in batches(&chunk) {
                // No checksum covers the base offset, so a gap is believed only if all batches are in order.
                let header = &batch.header;
                if !header.is_plausible(self.read_until) || header.next_offset() > self.segment.end {
                    return Err(self.corrupt_at(self.read_until));
                }
                self.read_until = header.next_offset();
                self.fill_until(header.base_offset.min(self.wanted.end), &mut records)?;
                if !self.wanted.is_empty() && header.next_offset() > self.wanted.start {
                    if !batch.is_intact() {
                        return Err(self.corrupt_at(self.wanted.start));
                    }
                    self.wanted.start = restored::push(&mut records, self.wanted.start, &batch).next_offset();
                }
                if self.wanted.is_empty() {
                    break;
                }
            }
        }
        Ok((!records.is_empty()).then(|| records.into()))
    }

    fn fill_until(&mut self, end: Offset, records: &mut Vec<u8>) -> Result<(), StoreError> {
        if end - self.wanted.start > restored::MAX_GAP {
            return Err(self.corrupt_at(self.wanted.start));
        }
        restored::fill(records, self.wanted.start..end);
        self.wanted.start = self.wanted.start.max(end);
        Ok(())
    }

    /// Reads at least one batch, and moves on to the first that is incomplete.
    async fn chunk(&mut self) -> Result<Bytes, StoreError> {
        let storage = self.storage;
        let segment = self.segment;
        let position = self.position;
        let read = |length: usize| storage.read(segment, position..segment.size.min(position + length as u64));
        let mut chunk = read(CHUNK_BYTES).await?;
        if let Some(size @ CHUNK_BYTES..=MAX_BATCH_BYTES) = BatchHeader::parse(&chunk).and_then(|first| first.size()) {
            chunk = read(size).await?;
        }
        self.position += batches(&chunk).map(|batch| batch.size() as u64).sum::<u64>();
        if self.position == position {
            return Err(self.damaged(&format!("has no valid batch at position {position}")));
        }
        Ok(chunk)
    }

    fn corrupt_at(&self, offset: Offset) -> StoreError {
        self.damaged(&format!("has a corrupt batch at offset {offset}"))
    }

    fn damaged(&self, problem: &str) -> StoreError {
        damaged(&self.storage.layout.key(self.segment, LOG), problem)
    }
}
