//! Compaction: keeps only the latest record of each key.
//!
//! A round first reads the dirty part of the log and builds a map from each key to its latest offset. Then it copies
//! the records to keep into new segments, and replaces the old ones. Reads and writes go on meanwhile: readers keep the
//! files that they have open.
//!
//! `selection` selects the log, and `choice` the part of it. This file runs the round, with `offset_map`,
//! `transactions` and `keep` deciding about each record. `swap` puts the result in place.

mod choice;
mod keep;
mod offset_map;
mod selection;
mod state;
mod swap;
mod transactions;

pub(crate) use choice::DirtyRange;
pub use selection::{Cleanable, Dirty};
pub use state::CleanerState;

use crate::log::cleaner::choice::{Sizes, groups};
use crate::log::cleaner::keep::{LastBatch, Round};
use crate::log::cleaner::offset_map::OffsetMap;
use crate::log::cleaner::transactions::Transactions;
use crate::log::dirs::space::SpaceUse;
use crate::log::producers::{Producer, Producers};
use crate::log::replica::Log;
use crate::log::segments::segment_of;
use crate::log::settings::LogSettings;
use crate::storage::cleaned::CleanedSegment;
use crate::storage::positioned::will_read_sequentially;
use crate::storage::scan::{Scan, Scanned};
use crate::storage::segment::Segment;
use crate::storage::txn_index::AbortedTxn;
use ottla_records::batch::Batch;
use ottla_records::header::BatchHeader;
use ottla_records::retain;
use ottla_records::retain::Left;
use ottla_records::validate::Rejection;
use ottla_types::{Offset, ProducerId, Timestamp};
use std::collections::HashMap;
use std::io;
use std::path::PathBuf;
use std::sync::Arc;

/// Limits for one cleaner thread.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct CleanerLimits {
    /// Memory for the map of keys.
    pub map_bytes: u64,
    /// How full the map may get (`log.cleaner.io.buffer.load.factor`).
    pub load_factor: f64,
    /// Size of the read buffer, and of the write buffer.
    pub buffer_bytes: usize,
}

/// Limits the rate of a cleaner, and can stop it.
pub trait CleanerThrottle {
    /// Called after `bytes` were read or written. It may wait to limit the rate; `false` tells the cleaner to stop.
    fn moved(&self, bytes: u64) -> bool;
}

/// Result of one round of compaction.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct CleanReport {
    pub first_dirty: Offset,
    /// The first offset that was not cleaned.
    pub end: Offset,
    /// Number of distinct keys in the dirty part.
    pub keys: usize,
    pub bytes_read: u64,
    pub bytes_written: u64,
}

/// Why a round ended early.
#[derive(Debug, thiserror::Error)]
pub enum CleanError {
    /// The cleaner was told to stop, or the log was truncated, deleted, moved or configured differently meanwhile.
    #[error("it was stopped")]
    Stopped,
    /// There is no valid batch at this position, or its checksum is wrong.
    #[error("byte {position} of {file} is damaged")]
    Damaged { file: PathBuf, position: u64 },
    #[error(transparent)]
    Io(#[from] io::Error),
    /// The log is offline.
    #[error("{}", .0.message)]
    Failed(Rejection),
}

impl From<Rejection> for CleanError {
    fn from(rejection: Rejection) -> CleanError {
        CleanError::Failed(rejection)
    }
}

impl Log {
    /// Runs one round of compaction. The caller must ensure that no other cleaner works on this log.
    pub(crate) fn clean(
        &self,
        dirt: &DirtyRange,
        limits: &CleanerLimits,
        throttle: &dyn CleanerThrottle,
        now: Timestamp,
    ) -> Result<CleanReport, CleanError> {
        let mut work = Work {
            log: self,
            settings: self.settings(),
            limits,
            throttle,
            cuts: dirt.cuts,
            unthrottled: 0,
            now,
            report: CleanReport::default(),
        };
        let first_segment = || self.segments().base_offset();
        let began_at = first_segment();
        let done = work.clean(dirt);
        // An I/O error means nothing if the log was truncated, moved, closed or shortened by retention, because its
        // files may be gone.
        let has_changed = work.is_outdated() || first_segment() != began_at;
        match done {
            Err(CleanError::Io(_) | CleanError::Damaged { .. }) if has_changed => Err(CleanError::Stopped),
            done => done.map(|()| work.report),
        }
    }
}

/// State of one round of compaction.
struct Work<'a> {
    log: &'a Log,
    settings: Arc<LogSettings>,
    limits: &'a CleanerLimits,
    throttle: &'a dyn CleanerThrottle,
    /// Value of `CleanerState::cuts` before this round read anything. If it has changed, the log was truncated
    /// meanwhile.
    cuts: u64,
    /// Bytes that were not reported to the throttle yet.
    unthrottled: u64,
    now: Timestamp,
    report: CleanReport,
}

impl Work<'_> {
    fn clean(&mut self, dirt: &DirtyRange) -> Result<(), CleanError> {
        let segments = self.log.segments();
        let below = |offset: Offset| segments.partition_point(|segment| segment.base_offset < offset);
        let cleanable = &segments[..below(dirt.first_uncleanable).min(segments.len().saturating_sub(1))];
        let (mut map, unlisted) = self.map_keys(cleanable, dirt, Vec::new())?;
        if !unlisted.is_empty() {
            // Otherwise their records would replace the committed ones of the same keys.
            drop(map);
            (map, _) = self.map_keys(cleanable, dirt, unlisted)?;
        }
        let end = map.latest() + 1;
        // The latest records must be on disk before older ones of the same keys are removed. Otherwise a power failure
        // could destroy both. The same holds for the markers of their transactions, which may be anywhere behind them.
        let has_markers = self.log.writer().producers.saw_transactions();
        let needed = if has_markers { self.log.end_offset() } else { end };
        self.log.flush_and_checkpoint(needed, self.now)?;
        self.report.first_dirty = dirt.first_dirty;
        self.report.end = end;
        self.report.keys = map.len();
        let cleanable = &cleanable[..below(end).min(cleanable.len())];
        let sizes: Vec<Sizes> = cleanable.iter().map(|segment| sizes(segment)).collect();
        let max_log = self.settings.segment_bytes;
        let max_index = self.settings.index_bytes;
        let counts = groups(&sizes, max_log.into(), max_index.into(), dirt.first_uncleanable);
        // Producers can write during the round, but only after the part that is being compacted.
        let producers = last_batches(&self.log.writer().producers, self.log.high_watermark());
        let advances = self.log.dir.advances();
        let delay_ms = self.settings.delete_retention_ms;
        let now = self.now;
        let round = Round {
            map: &map,
            producers: &producers,
            first_dirty: dirt.first_dirty,
            high_watermark: self.log.high_watermark(),
            has_passed: &|horizon| {
                advances
                    .backdate(horizon.saturating_sub(delay_ms))
                    .saturating_add(delay_ms)
                    <= now
            },
        };
        let mut transactions = Transactions::default();
        let mut rest = cleanable;
        for count in counts {
            let (group, others) = rest.split_at(count);
            self.clean_group(group, &round, &mut transactions)?;
            rest = others;
        }
        self.note_end(end);
        // Reports the remaining bytes, so that many small logs cannot bypass the rate limit. The round is complete, so
        // the answer does not matter.
        self.throttle.moved(std::mem::take(&mut self.unthrottled));
        Ok(())
    }

    /// Stores the end offset of the finished round, unless the log was truncated meanwhile.
    fn note_end(&self, end: Offset) {
        let _writer = self.log.writer();
        if self.log.cleaning.cuts() == self.cuts {
            self.log.cleaning.set_cleaned_to(Some(end));
            self.log.dir.note_change();
        }
    }

    /// Maps each key to its latest offset, beginning at the first dirty offset. Stops when the map is full. Also
    /// returns the aborted transactions that are neither in the transaction indexes nor in `aborted`. Their keys are in
    /// the map.
    fn map_keys(
        &mut self,
        cleanable: &[Arc<Segment>],
        dirt: &DirtyRange,
        aborted: Vec<AbortedTxn>,
    ) -> Result<(OffsetMap, Vec<AbortedTxn>), CleanError> {
        let records = (dirt.first_uncleanable - dirt.first_dirty).max(0) as u64;
        let mut map = OffsetMap::new(self.limits.map_bytes, self.limits.load_factor, records);
        let mut transactions = Transactions::default();
        transactions.expect(
            self.log
                .segments()
                .aborted_transactions(dirt.first_dirty, dirt.first_uncleanable)?,
        );
        transactions.expect(aborted);
        map.set_latest(dirt.first_dirty - 1);
        let first = segment_of(cleanable, dirt.first_dirty);
        let mut full = false;
        for (index, segment) in cleanable.iter().enumerate().skip(first) {
            let from = if index == first {
                segment.start_of_walk(&*segment.file()?, dirt.first_dirty)?
            } else {
                0
            };
            self.each_batch(segment, from, |_, batch| {
                full = !map_batch(&mut map, batch, &mut transactions, dirt.first_dirty)?;
                Ok(!full)
            })?;
            if full {
                break;
            }
            let next = cleanable
                .get(index + 1)
                .map_or(dirt.first_uncleanable, |next| next.base_offset);
            map.set_latest(next - 1);
        }
        transactions.unlisted.retain(|txn| txn.last_offset >= dirt.first_dirty);
        Ok((map, transactions.unlisted))
    }

    /// Writes one new segment with what is kept of these segments, and replaces them with it.
    fn clean_group(
        &mut self,
        group: &[Arc<Segment>],
        round: &Round<'_>,
        transactions: &mut Transactions,
    ) -> Result<(), CleanError> {
        let (Some(first), Some(last)) = (group.first(), group.last()) else {
            return Ok(());
        };
        let interval = self.settings.index_interval_bytes;
        let room = self.limits.buffer_bytes;
        let mut cleaned = CleanedSegment::create(&self.log.folder, first.base_offset, interval, room)?;
        let written = self.write_group(group, round, transactions, &mut cleaned);
        let modified = last.file().and_then(|file| file.metadata()?.modified());
        let finished = written.and_then(|()| Ok(cleaned.finish(modified?, &self.log.folder.pool)?));
        if let Err(error) = finished {
            // Files that cannot be removed now are removed at the next start.
            let _ = cleaned.discard();
            return Err(error);
        }
        self.report.bytes_written += cleaned.size();
        if self.log.replace_segments(group, cleaned, self.cuts, self.now)? {
            Ok(())
        } else {
            Err(CleanError::Stopped)
        }
    }

    fn write_group(
        &mut self,
        group: &[Arc<Segment>],
        round: &Round<'_>,
        transactions: &mut Transactions,
        cleaned: &mut CleanedSegment,
    ) -> Result<(), CleanError> {
        let horizon = self.now.saturating_add(self.settings.delete_retention_ms);
        let all = self.log.segments();
        for segment in group {
            let next = all.iter().find(|next| next.base_offset > segment.base_offset);
            let until = next.map_or(round.high_watermark, |next| next.base_offset);
            transactions.expect(self.log.segments().aborted_transactions(segment.base_offset, until)?);
            self.each_batch(segment, 0, |work, batch| {
                let before = cleaned.size();
                if batch.header.delete_horizon().is_some_and(round.has_passed) {
                    work.log.cleaning.note_purged(batch.header.next_offset());
                }
                write_batch(batch, round, horizon, transactions, cleaned)?;
                work.log.dir.count_written(cleaned.size() - before);
                if cleaned.size() > before && !work.log.dir.has_room(SpaceUse::Copy) {
                    return Err(io::Error::from(io::ErrorKind::StorageFull).into());
                }
                work.pay(cleaned.size() - before)?;
                Ok(true)
            })?;
        }
        if self.is_outdated() {
            return Err(CleanError::Stopped);
        }
        Ok(())
    }

    /// Verifies the checksum of each batch and passes it to `visit`, until that returns `false`.
    fn each_batch(
        &mut self,
        segment: &Segment,
        from: u64,
        mut visit: impl FnMut(&mut Self, &Batch<'_>) -> Result<bool, BatchError>,
    ) -> Result<(), CleanError> {
        let file = segment.file()?;
        will_read_sequentially(&file);
        let damaged = |position| CleanError::Damaged {
            file: segment.log_path(),
            position,
        };
        let mut scan = Scan::new(
            &file,
            from,
            segment.size(),
            segment.base_offset,
            self.limits.buffer_bytes,
        );
        let segments = self.log.segments();
        let next = segments.iter().find(|next| next.base_offset > segment.base_offset);
        let next_base = next.map_or(Offset::MAX, |next| next.base_offset);
        loop {
            let (position, header) = match scan.advance()? {
                Scanned::End => return Ok(()),
                // No checksum covers the base offset, and no later batch of this file contradicts the last one.
                Scanned::Batch { position, header } if header.next_offset() > next_base => {
                    return Err(damaged(position));
                }
                Scanned::Broken { position } => return Err(damaged(position)),
                Scanned::Batch { position, header } => (position, header),
            };
            let bytes = scan.intact_batch(position, &header)?;
            let batch = bytes.and_then(Batch::parse).ok_or_else(|| damaged(position))?;
            let size = batch.size() as u64;
            let goes_on = visit(self, &batch).map_err(|error| match error {
                BatchError::Malformed => damaged(position),
                BatchError::Other(error) => error,
            })?;
            self.report.bytes_read += size;
            self.pay(size)?;
            if !goes_on {
                return Ok(());
            }
        }
    }

    /// Reports processed bytes to the throttle, in portions of one buffer.
    fn pay(&mut self, bytes: u64) -> Result<(), CleanError> {
        self.unthrottled += bytes;
        if self.unthrottled < self.limits.buffer_bytes as u64 {
            return Ok(());
        }
        let goes_on = self.throttle.moved(std::mem::take(&mut self.unthrottled));
        if goes_on && !self.is_outdated() {
            Ok(())
        } else {
            Err(CleanError::Stopped)
        }
    }

    /// Whether the log was truncated, closed, has failed or has begun to move since the round started, or its topic now
    /// keeps records that the round would remove.
    fn is_outdated(&self) -> bool {
        let now = self.log.settings();
        let keeps_more = !now.batches.compacted
            || now.min_compaction_lag_ms > self.settings.min_compaction_lag_ms
            || now.delete_retention_ms > self.settings.delete_retention_ms;
        keeps_more
            || self.log.usable().is_err()
            || self.log.integrity.needs_repair()
            || !self.log.cleaning.is_current(self.cuts)
    }
}

/// Why a batch cannot be used.
enum BatchError {
    Malformed,
    Other(CleanError),
}

impl<E: Into<CleanError>> From<E> for BatchError {
    fn from(error: E) -> BatchError {
        BatchError::Other(error.into())
    }
}

fn sizes(segment: &Segment) -> Sizes {
    Sizes {
        base_offset: segment.base_offset,
        log: segment.size(),
        index: segment.index.file.bytes(),
        time_index: segment.time_index.file.bytes(),
    }
}

/// Adds the keys of a batch to the map. Returns `false` if the map is full.
fn map_batch(
    map: &mut OffsetMap,
    batch: &Batch<'_>,
    transactions: &mut Transactions,
    first_dirty: Offset,
) -> Result<bool, BatchError> {
    let last_offset = batch.header.last_offset();
    let mut fits = true;
    if batch.header.is_control() {
        transactions.control(batch);
    } else if !transactions.data(&batch.header) {
        let read = batch.scan_records(|record| {
            if let Some(key) = record.key.filter(|_| record.offset >= first_dirty) {
                fits = map.put(key, record.offset);
            }
            fits
        });
        read.map_err(|_| BatchError::Malformed)?;
    }
    if fits && last_offset >= first_dirty {
        map.set_latest(last_offset);
    }
    Ok(fits)
}

/// Writes the records of a batch that are kept.
fn write_batch(
    batch: &Batch<'_>,
    round: &Round<'_>,
    horizon: Timestamp,
    transactions: &mut Transactions,
    cleaned: &mut CleanedSegment,
) -> Result<(), BatchError> {
    let header: &BatchHeader = &batch.header;
    let discarded = if header.is_control() {
        let control = transactions.control(batch);
        control.aborted.into_iter().for_each(|txn| cleaned.push_aborted(txn));
        control.idle
    } else {
        transactions.data(header)
    };
    let batch_retention = round.batch(header, discarded);
    let left = if batch_retention.drops_records {
        Left::Nothing
    } else {
        let filter = round.filter(header, batch_retention, horizon);
        let left = filter.apply(batch, |record| round.record(header, record));
        left.map_err(|_| BatchError::Malformed)?
    };
    match left {
        Left::Everything => cleaned.push(header, batch.body)?,
        Left::Part(header, body) => cleaned.push(&header, &body)?,
        Left::Nothing if batch_retention.stays => cleaned.push(&retain::emptied(header), &[])?,
        Left::Nothing => {}
    }
    Ok(())
}

/// The last committed batch of each remembered producer. Compaction keeps it, so that the producer state can be rebuilt
/// from the log, also after a truncation.
fn last_batches(producers: &Producers, high_watermark: Offset) -> HashMap<ProducerId, LastBatch> {
    let last = |producer: &Producer| {
        let committed = producer
            .batches
            .iter()
            .rfind(|batch| batch.last_offset < high_watermark);
        LastBatch {
            data_offset: committed.map(|batch| batch.last_offset),
            epoch: producer.epoch,
        }
    };
    producers.iter().map(|(id, producer)| (id, last(producer))).collect()
}
