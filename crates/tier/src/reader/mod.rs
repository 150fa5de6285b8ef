//! Reads records from remote storage: by offset, ahead of a consumer, and by time.

mod aborted;
mod block;
mod cache;

use crate::memory::{Memory, Reservation};
use crate::reader::aborted::{AbortedKey, AbortedList};
use crate::reader::block::{BLOCK_BYTES, Block, BlockTable};
use crate::reader::cache::{Cache, Load, LoadError};
use crate::remote_log::{RemoteLog, Span};
use crate::segment::RemoteSegment;
use crate::storage::{IndexKind, RemoteStorage};
use crate::store::StoreError;
use bytes::Bytes;
use ottla_disk::log::{Log, TimedOffset, find_record};
use ottla_disk::storage::txn_index::AbortedTxn;
use ottla_records::batch::batches;
use ottla_records::header::BatchHeader;
use ottla_system::spawn_blocking;
use ottla_types::{Offset, Timestamp, Uuid, part};
use std::future::poll_fn;
use std::ops::Range;
use std::sync::Arc;
use std::task::{Poll, Waker, ready};
use std::time::Duration;

/// The limits for one load, unless its first batch is larger. A block is longer than usual only if its index is sparse.
const MAX_LOAD_BYTES: u64 = 2 * BLOCK_BYTES;
const SHORT_LOAD_BYTES: u64 = BLOCK_BYTES / 8;
/// The most blocks that are loaded ahead of one reader.
const MAX_WINDOW: usize = 64;
/// Indexes are loaded this many times as far ahead, because they take two calls, and the blocks wait for them.
const INDEX_LEAD: usize = 4;
/// How long blocks and indexes stay in memory after their last use.
const BLOCK_LIFETIME: Duration = Duration::from_secs(5);
const INDEX_LIFETIME: Duration = Duration::from_secs(60);

/// The request of a reader. `Log::read` explains the limits.
#[derive(Clone, Copy)]
pub struct RemoteRead {
    pub offset: Offset,
    /// Only the first batch may begin at this offset or later.
    pub until: Offset,
    pub max_bytes: u32,
    pub at_least_one: bool,
    pub lists_aborted: bool,
}

/// Whole batches, or none if the first one does not fit.
#[derive(Default)]
pub struct RemoteRecords {
    pub batches: Bytes,
    pub aborted: Vec<AbortedTxn>,
}

/// Reads for all partitions of a broker.
pub struct Reader {
    storage: Arc<RemoteStorage>,
    /// By segment id and position.
    blocks: Arc<Cache<(Uuid, u64), Block>>,
    /// The part of the memory of `blocks` that may wait for a reader.
    ahead: Memory,
    /// The part that responses may hold. Once slow clients have it all, each response gets only one block.
    sending: Memory,
    tables: Arc<Cache<Uuid, BlockTable>>,
    aborted: Arc<Cache<AbortedKey, AbortedList>>,
}

/// How much is loaded for a reader.
#[derive(Clone, Copy)]
enum Loading<'a> {
    /// The function gets the position and the number of the blocks to load ahead.
    Whole(&'a dyn Fn(u64, usize)),
    /// For a reader that takes little at a time while memory is scarce. A whole block would be evicted before its end.
    Short,
}

type Polled<T> = Poll<Result<T, StoreError>>;

impl Reader {
    pub fn new(storage: Arc<RemoteStorage>, memory_bytes: usize) -> Arc<Reader> {
        let tenth = memory_bytes / 10;
        Arc::new(Reader {
            storage,
            blocks: Cache::new(8 * tenth),
            ahead: Memory::new(6 * tenth),
            sending: Memory::new(2 * tenth),
            tables: Cache::new(tenth),
            aborted: Cache::new(tenth),
        })
    }

    /// `None` if compaction has left no record between the offset and `RemoteLog::copied_end`.
    pub fn read(
        self: &Arc<Self>,
        log: &Arc<Log>,
        remote: &Arc<RemoteLog>,
        wanted: RemoteRead,
        waker: &Waker,
    ) -> Polled<Option<RemoteRecords>> {
        let mut offset = wanted.offset;
        let sending = self.sending.try_reserve(BLOCK_BYTES);
        if !wanted.at_least_one && (wanted.max_bytes == 0 || sending.is_none()) {
            return Poll::Ready(Ok(Some(RemoteRecords::default())));
        }
        for span in remote.spans_from(offset) {
            let ahead =
                |position, window| self.read_ahead(remote.spans_from(offset), position, window, wanted.lists_aborted);
            let takes_little = u64::from(wanted.max_bytes) < BLOCK_BYTES || wanted.until < Offset::MAX;
            let loading = if takes_little && self.blocks.is_crowded() {
                Loading::Short
            } else {
                Loading::Whole(&ahead)
            };
            let Some(block) = ready!(self.block_at(span, offset, waker, loading))? else {
                offset = span.offsets.end;
                continue;
            };
            let (mut batches, offsets) = block.slice(wanted, offset..span.offsets.end);
            let mut aborted = Vec::new();
            if wanted.lists_aborted && block.has_transactions && !batches.is_empty() {
                // A replica that has just begun after the tier may still lack the markers.
                if log.last_stable_offset() < block.offsets.end.min(span.offsets.end) {
                    return Poll::Pending;
                }
                ready!(self.aborted_in(log, remote, span, &block, waker))?.collect(
                    offsets.clone(),
                    Offset::MAX,
                    &mut aborted,
                );
            }
            if offsets.end >= block.offsets.end {
                self.blocks.note_finished((span.segment.id, block.position));
            }
            if let Some(mut sending) = sending.filter(|_| !batches.is_empty()) {
                sending.shrink_to(block.bytes.len() as u64);
                batches = sending.attach(batches);
            }
            return Poll::Ready(Ok(Some(RemoteRecords { batches, aborted })));
        }
        Poll::Ready(if offset < remote.copied_end {
            Err(missing(log, offset))
        } else {
            Ok(None)
        })
    }

    /// The first record at these offsets with this or a later timestamp.
    pub async fn find_time(
        self: &Arc<Self>,
        remote: &RemoteLog,
        offsets: Range<Offset>,
        time: Timestamp,
    ) -> Result<Option<TimedOffset>, StoreError> {
        for span in remote.spans.iter().filter(|span| span.segment.max_timestamp >= time) {
            let (start, end) = (span.offsets.start.max(offsets.start), span.offsets.end.min(offsets.end));
            if start >= end {
                continue;
            }
            let mut next = self.last_indexed_before(&span.segment, time).await?.max(start);
            while next < end
                && let Some(block) =
                    poll_fn(|task| self.block_at(span, next, task.waker(), Loading::Whole(&|_, _| {}))).await?
            {
                next = block.offsets.end;
                let search = spawn_blocking(move || {
                    let matches = |timestamp, offset| timestamp >= time && (start..end).contains(&offset);
                    let mut candidates = batches(&block.bytes).filter(|batch| batch.header.max_timestamp >= time);
                    candidates
                        .find_map(|batch| find_record(&batch, &matches).transpose())
                        .transpose()
                        .ok()
                });
                let unreadable = || StoreError::Damaged(format!("{} has records that cannot be read", span.segment));
                if let Some(found) = search.await.ok().flatten().ok_or_else(unreadable)? {
                    return Ok(Some(found));
                }
            }
        }
        Ok(None)
    }

    /// Call this now and then.
    pub fn evict_unused(&self) {
        self.blocks.evict_unused(BLOCK_LIFETIME);
        self.tables.evict_unused(INDEX_LIFETIME);
        self.aborted.evict_unused(INDEX_LIFETIME);
    }

    /// Whether readers wait in vain for memory. Responses that clients do not read may have it.
    pub fn is_starved(&self) -> bool {
        self.blocks.is_starved()
    }

    /// The block with the first batch of a span from this offset on.
    fn block_at(
        self: &Arc<Self>,
        span: &Span,
        offset: Offset,
        waker: &Waker,
        loading: Loading<'_>,
    ) -> Polled<Option<Arc<Block>>> {
        let segment = &span.segment;
        let (table, max_bytes) = match loading {
            Loading::Whole(_) => (self.table(segment, Some(waker)), MAX_LOAD_BYTES),
            Loading::Short => (self.cached_table(segment, Some(waker)), SHORT_LOAD_BYTES),
        };
        let table = ready!(table)?;
        loop {
            let (start, end) = table.find(offset);
            if start.position >= end {
                return Poll::Ready(Ok(None));
            }
            let key = (segment.id, start.position);
            let window = self.blocks.take_window(key);
            let block = self.blocks.get(key, Some(waker), || {
                self.load_block(segment, start.position..end, max_bytes)
            });
            if let (Some(window), Loading::Whole(ahead)) = (window, loading) {
                ahead(end, window.min(MAX_WINDOW));
            }
            let block = ready!(block)?;
            if start.is_from_index && block.offsets.start > start.offset {
                return Poll::Ready(Err(StoreError::Damaged(format!("the index of {segment} is damaged"))));
            }
            table.learn(&block);
            if offset < block.offsets.end {
                let first = batches(&block.bytes).find(|batch| batch.header.next_offset() > offset);
                let is_in_span = first.is_some_and(|first| first.header.base_offset < span.offsets.end);
                return Poll::Ready(Ok(is_in_span.then_some(block)));
            }
        }
    }

    /// Begins to load `window` blocks, from this position of the first span on.
    fn read_ahead<'a>(
        self: &Arc<Self>,
        spans: impl Iterator<Item = &'a Span>,
        position: u64,
        window: usize,
        lists_aborted: bool,
    ) {
        let mut position = Some(position);
        let mut distance = 0;
        for Span { segment, offsets } in spans {
            let from = position.take();
            if lists_aborted && segment.may_have_aborted {
                let _ = self.txn_index(segment, None);
            }
            if let Poll::Ready(Ok(table)) = self.table(segment, None) {
                let mut start = from.unwrap_or_else(|| table.find(offsets.start).0.position);
                for _ in distance..window {
                    let end = table.end_of(start);
                    let load = || {
                        Some((
                            self.ahead.try_reserve(end - start)?,
                            self.load_block(segment, start..end, MAX_LOAD_BYTES),
                        ))
                    };
                    if start >= end || !self.blocks.load_ahead((segment.id, start), window, load) {
                        break;
                    }
                    start = end;
                }
            }
            distance += segment.size.saturating_sub(from.unwrap_or(0)).div_ceil(BLOCK_BYTES) as usize;
            if distance >= INDEX_LEAD * window {
                return;
            }
        }
    }

    fn table(self: &Arc<Self>, segment: &Arc<RemoteSegment>, waker: Option<&Waker>) -> Polled<Arc<BlockTable>> {
        if segment.size <= BLOCK_BYTES {
            return Poll::Ready(Ok(Arc::new(BlockTable::new(segment, &[], None))));
        }
        self.cached_table(segment, waker)
    }

    /// This one remembers where short blocks have ended.
    fn cached_table(self: &Arc<Self>, segment: &Arc<RemoteSegment>, waker: Option<&Waker>) -> Polled<Arc<BlockTable>> {
        self.tables.get(segment.id, waker, || {
            let reader = self.clone();
            let segment = segment.clone();
            Box::pin(async move {
                let (index, memory) = reader.load_index(&segment, IndexKind::Offset, &reader.tables).await?;
                Ok(BlockTable::new(&segment, &index, Some(memory)))
            })
        })
    }

    fn load_block(
        self: &Arc<Self>,
        segment: &Arc<RemoteSegment>,
        Range { start, end }: Range<u64>,
        max_bytes: u64,
    ) -> Load<Block> {
        let reader = self.clone();
        let segment = segment.clone();
        Box::pin(async move {
            let mut length = (end - start).min(max_bytes);
            loop {
                let memory = reader.blocks.reserve(length).await?;
                let bytes = reader.storage.read(&segment, start..start + length).await?;
                match BatchHeader::parse(&bytes)
                    .and_then(|first| first.size())
                    .map(|size| size as u64)
                {
                    Some(first) if length < first && first <= end - start => length = first,
                    _ => return Ok(Block::verify(&segment, start, bytes, memory)?),
                }
            }
        })
    }

    async fn load_index<K: Copy + Ord + Send + 'static, V: Send + Sync + 'static>(
        &self,
        segment: &RemoteSegment,
        kind: IndexKind,
        cache: &Cache<K, V>,
    ) -> Result<(Bytes, Reservation), LoadError> {
        let Some(location) = self.storage.locate_index(segment, kind).await? else {
            return Ok((Bytes::new(), cache.reserve(0).await?));
        };
        if location.size() > segment.size.max(BLOCK_BYTES) {
            return Err(StoreError::Damaged(format!("{segment} is smaller than its index")).into());
        }
        let memory = cache.reserve(location.size()).await?;
        Ok((self.storage.read_index(&location).await?, memory))
    }

    /// An offset up to which all records of a segment are older than this time.
    async fn last_indexed_before(&self, segment: &RemoteSegment, time: Timestamp) -> Result<Offset, StoreError> {
        if segment.size <= BLOCK_BYTES {
            return Ok(segment.start);
        }
        let (index, _memory) = loop {
            match self.load_index(segment, IndexKind::Time, &self.blocks).await {
                Ok(loaded) => break loaded,
                Err(LoadError::Store(error)) => return Err(error),
                Err(LoadError::Again) => {}
            }
        };
        let entries = index.as_chunks::<12>().0;
        let older = entries.partition_point(|entry| Timestamp::from_be_bytes(part(entry, 0)) < time);
        let relative = entries[..older]
            .last()
            .map_or(0, |entry| u32::from_be_bytes(part(entry, 8)));
        Ok(segment.start.saturating_add(relative.into()))
    }
}

fn missing(log: &Log, offset: Offset) -> StoreError {
    StoreError::NotFound(format!("with offset {offset} of {}-{}", log.topic(), log.partition()))
}
