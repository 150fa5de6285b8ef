//! Reads the batches of a copy in order, verifies them, and gives them the producer ids of a restored topic.

use crate::layout::{IndexKind, LOG};
use crate::segment::RemoteSegment;
use crate::storage::{RemoteStorage, damaged};
use crate::store::StoreError;
use bytes::Bytes;
use ottla_disk::log::FIRST_RESTORED_PRODUCER_ID;
use ottla_records::batch::{Batch, batches};
use ottla_records::header::BatchHeader;
use ottla_types::{Offset, ProducerId, part};
use std::ops::Range;

const CHUNK_BYTES: usize = 4 << 20;
/// The default of `socket.request.max.bytes`.
const MAX_BATCH_BYTES: usize = 100 << 20;
/// No cluster hands out as many producer ids.
const IDS_PER_CLUSTER: ProducerId = 1 << 48;

/// Reads the batches that have any of the wanted offsets.
pub struct BatchReader<'a> {
    storage: &'a RemoteStorage,
    segment: &'a RemoteSegment,
    position: u64,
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

    /// Returns whole batches: a few megabytes of them, or a single larger one.
    pub async fn next(&mut self) -> Result<Option<Bytes>, StoreError> {
        let mut restored = Vec::new();
        while restored.is_empty() && !self.wanted.is_empty() {
            let chunk = self.chunk().await?;
            restored.reserve(chunk.len());
            for batch in batches(&chunk) {
                if !self.wanted.is_empty() && batch.header.next_offset() > self.wanted.start {
                    self.verify(&batch)?;
                    restored.extend_from_slice(&restored_header(&batch).to_bytes());
                    restored.extend_from_slice(batch.body);
                    self.wanted.start = batch.header.next_offset();
                }
            }
        }
        Ok((!restored.is_empty()).then(|| restored.into()))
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

    fn verify(&self, batch: &Batch<'_>) -> Result<(), StoreError> {
        let header = &batch.header;
        let offset = self.wanted.start;
        if !header.is_plausible(self.segment.start) || !batch.is_intact() {
            Err(self.damaged(&format!("has a corrupt batch at offset {offset}")))
        } else if header.base_offset > offset || header.count <= header.last_offset_delta {
            Err(self.damaged(&format!("lacks records at offset {offset}, as if it was compacted")))
        } else {
            Ok(())
        }
    }

    fn damaged(&self, problem: &str) -> StoreError {
        damaged(&self.storage.layout.key(self.segment, LOG), problem)
    }
}

fn restored_header(batch: &Batch<'_>) -> BatchHeader {
    let mut header = batch.header;
    if header.has_producer_id() {
        // Ids from an earlier restore move on, so that they stay apart from those of the cluster that had them.
        let step = if header.producer_id < FIRST_RESTORED_PRODUCER_ID {
            0
        } else {
            IDS_PER_CLUSTER
        };
        header.producer_id = (header.producer_id.wrapping_add(step) & ProducerId::MAX) | FIRST_RESTORED_PRODUCER_ID;
        header.crc = crc32c::crc32c_append(header.crc_of_fields(), batch.body);
    }
    header
}
