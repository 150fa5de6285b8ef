//! Bounds the bytes of a log dir that are only in the page cache, and holds back those who write most.
//!
//! Left alone, the kernel collects many seconds of writes and then sends them to the disk at once. A flush of the
//! metadata log waits behind them, and at its limit the kernel pauses every thread that writes, whatever the topic.
//!
//! So logs report what they have appended, and one task for each dir writes that to the disk in short steps
//! (`node/background/writeback.rs`). The `backlog` gets its limits from the disk's `rate` and `latency`. If it grows
//! beyond them, the disk is saturated, and writers wait in a `fair_queue` after each write. Those modules do no I/O.
//!
//! None of this makes a record durable: only a flush does.

mod backlog;
mod fair_queue;
mod latency;
mod rate;
#[cfg(test)]
mod tests;
mod usage;

pub use backlog::Next;
pub use usage::{Saturation, Writer};

use crate::log::dirs::activity::{Access, PendingAccess};
use crate::log::dirs::dir::Dir;
use crate::log::dirs::handle::DirHandle;
use crate::log::dirs::maintenance::PROBE;
use crate::log::dirs::{HostedLog, LogDirs};
use crate::log::tail::Tail;
use crate::storage::segment::Segment;
use backlog::{Backlog, Piece};
use ottla_system::locks::{Mutex, MutexGuard};
use ottla_system::{Instant, max_dirty_bytes, write_one_page};
use ottla_types::Timestamp;
use ottla_types::rules::{Rule, is_switched_on};
use std::ops::Range;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::sync::{Arc, Weak};
use std::time::Duration;
use tokio::sync::{Notify, oneshot};
use tokio::time::timeout_at;

/// The unit of all sizes here. In a simulation they shrink, so that its small records saturate disks.
pub(crate) const KIB: u64 = if cfg!(simulation) { 1 } else { 1024 };

/// A log reports its bytes once it has collected this many.
const CHUNK_BYTES: u64 = 64 * KIB;
/// A log that needs longer to fill a chunk is left to the kernel. Linux writes its bytes after 30 s, with few
/// operations.
const MAX_CHUNK_TIME_MS: u64 = 20_000;

/// The longest wait of a writer, well below the timeouts of clients and `replica.lag.time.max.ms`.
const MAX_HOLD: Duration = Duration::from_secs(10);

/// The backlog of one log dir, shared by its logs.
pub struct Writeback {
    /// No other lock is taken under this one.
    backlog: Mutex<Backlog<Weak<Segment>>>,
    /// A copy of the backlog's state, so that most appends need no lock.
    is_saturated: AtomicBool,
    /// If not, logs report nothing, and all writes are left to the kernel.
    is_enabled: AtomicBool,
    /// Notified when `next` may have changed.
    pub changed: Notify,
}

impl Default for Writeback {
    fn default() -> Writeback {
        Writeback {
            is_saturated: false.into(),
            is_enabled: true.into(),
            backlog: Mutex::new(Backlog::new(Instant::now())),
            changed: Notify::new(),
        }
    }
}

impl Writeback {
    pub fn set_enabled(&self, is_enabled: bool) {
        self.is_enabled.store(is_enabled, Relaxed);
        if !is_enabled {
            self.release_all();
        }
    }

    /// What the dir's task has to do now. Steps go to `LogDirs::write_back` and then to `written`, and a probe goes to
    /// `Dir::probe_latency` and then to `probed`.
    pub fn next(&self) -> Next<Weak<Segment>> {
        self.change(|backlog| backlog.next(Instant::now()))
    }

    /// Ends the step, of which the disk has got this many bytes.
    pub fn written(&self, bytes: u64) {
        self.change(|backlog| backlog.written(bytes, Instant::now()));
    }

    pub fn probed(&self) {
        self.change(|backlog| backlog.probed(Instant::now()));
    }

    /// Whether writers are left to the kernel, because the disk is slow to respond even without their bytes.
    pub fn is_suspended(&self) -> bool {
        self.backlog.lock().is_suspended()
    }

    /// Returns true if a flush would add a large backlog to a queue that is long already.
    pub fn is_behind(&self) -> bool {
        self.backlog.lock().is_behind(Instant::now())
    }

    /// Bytes that logs have reported, and that are not written yet.
    pub fn unwritten_bytes(&self) -> u64 {
        self.backlog.lock().bytes()
    }

    /// Set once the disk has been the limit for some seconds.
    pub fn saturation(&self) -> Option<Saturation> {
        self.backlog.lock().saturation().cloned()
    }

    /// Lets all writers go on, because waiting for this disk is of no use.
    pub fn release_all(&self) {
        self.change(Backlog::end_saturation);
    }

    fn change<T>(&self, change: impl FnOnce(&mut Backlog<Weak<Segment>>) -> T) -> T {
        let mut backlog = self.backlog.lock();
        let result = change(&mut backlog);
        self.is_saturated.store(backlog.is_saturated(), Relaxed);
        result
    }
}

impl Dir {
    /// Writes one page, and waits for the disk.
    pub fn probe_latency(&self) {
        // The limit changes with the free memory.
        if let Some(bytes) = max_dirty_bytes(self.path()) {
            self.writeback.backlog.lock().max_dirty_bytes = bytes;
        }
        if !is_switched_on(Rule::MeasureDiskLatency) {
            return;
        }
        let _awaited = self.begin_awaited_access();
        // `LogDirs::probe` deals with a disk that fails.
        let _ = write_one_page(&self.path().join(PROBE));
    }

    /// Writers that are held wait for the writeback as for a flush, so the stall detection must know of it.
    fn begin_awaited_access(&self) -> Option<PendingAccess<'_>> {
        let is_awaited = self.writeback.is_saturated.load(Relaxed);
        is_awaited.then(|| self.activity.begin(Access::Flush))
    }
}

impl LogDirs {
    /// Carries out a `Next::Write` of this dir. Returns the finished bytes, without those that a flush had written.
    pub fn write_back(&self, dir: &Dir, start: &Step, finish: &Step, now: Timestamp) -> u64 {
        let awaited = dir.begin_awaited_access();
        existing(start).for_each(|(segment, range)| segment.start_writeback(range));
        let pieces = Vec::from_iter(existing(finish));
        let written = pieces.iter().map(|(segment, range)| segment.write_back(range)).sum();
        // A disk that completes steps is slow, and has not stalled.
        if !pieces.is_empty() {
            drop(dir.activity.begin(Access::Flush));
        }
        drop(awaited);
        for (failed, _) in pieces.iter().filter(|(segment, _)| segment.has_failed_writeback()) {
            // The flush reports the failure, and notes that records may be lost.
            self.each(|HostedLog { log, .. }| {
                let has_it = log.segments().iter().any(|segment| Arc::ptr_eq(segment, failed));
                if has_it {
                    log.flush(log.end_offset(), now)
                } else {
                    Ok(())
                }
            });
        }
        written
    }
}

type Step = [Piece<Weak<Segment>>];

/// Skips the segments of deleted logs.
fn existing(step: &Step) -> impl Iterator<Item = (Arc<Segment>, &Range<u64>)> {
    step.iter()
        .filter_map(|(segment, range)| Some((segment.upgrade()?, range)))
}

/// The wait of a writer for its turn.
pub struct Hold {
    /// Its sender is dropped when the turn has come.
    turn: oneshot::Receiver<()>,
    deadline: Instant,
}

impl Hold {
    pub async fn wait(self) {
        let _ = timeout_at(self.deadline, self.turn).await;
    }
}

/// The bytes at the end of the active segment that its log has not reported yet.
#[derive(Default)]
pub(crate) struct Unreported {
    bytes: u64,
    since: Timestamp,
}

impl Unreported {
    /// Returns the bytes to report once they fill a chunk.
    fn add(&mut self, bytes: u64, now: Timestamp) -> Option<u64> {
        if self.bytes == 0 || now.abs_diff(self.since) > MAX_CHUNK_TIME_MS {
            (self.bytes, self.since) = (0, now);
        }
        self.bytes += bytes;
        (self.bytes >= CHUNK_BYTES).then(|| std::mem::take(&mut self.bytes))
    }
}

impl DirHandle {
    /// Call this after an append of `bytes`. The writer should wait for the result before it appends again.
    pub fn hold<'a>(&self, bytes: usize, writer: impl FnOnce() -> Writer<'a>) -> Option<Hold> {
        let writeback = self
            .writeback()
            .filter(|dir| dir.is_saturated.load(Relaxed) && bytes > 0)?;
        let (writer, now) = (writer(), Instant::now());
        let turn = writeback.change(|backlog| backlog.admit(&self.topic, writer, bytes as u64, now))?;
        writeback.changed.notify_one();
        let deadline = now + MAX_HOLD;
        Some(Hold { turn, deadline })
    }

    /// Call this before a flush that nobody waits for. On its own, the flush would send seconds of writes to the disk
    /// at once, and appends to any log that need the file system's journal would wait behind them.
    pub(crate) fn prepare_flush(&self, segment: &Segment) {
        if let Some(writeback) = self.writeback() {
            let step_bytes = writeback.backlog.lock().step_bytes(Instant::now());
            segment.write_back_in_steps(step_bytes.max(CHUNK_BYTES));
        }
    }

    /// Call this when the active segment has grown by `bytes`.
    pub(crate) fn report_unwritten(&self, mut tail: MutexGuard<'_, Tail>, bytes: u64, now: Timestamp) {
        let Some(writeback) = self.writeback().filter(|_| is_switched_on(Rule::BoundUnwrittenBytes)) else {
            return;
        };
        let Some(bytes) = tail.unreported.add(bytes, now) else {
            return;
        };
        let (segment, range) = (Arc::downgrade(&tail.segment), tail.size - bytes..tail.size);
        drop(tail);
        // The weak reference keeps this address from being used again.
        let id = segment.as_ptr().addr();
        if writeback.change(|backlog| backlog.add(id, segment, range, Instant::now())) {
            writeback.changed.notify_one();
        }
    }

    /// `None` if writeback is turned off, and for the metadata log, which is always flushed.
    fn writeback(&self) -> Option<&Writeback> {
        let writeback = &self.kept.as_ref()?.writeback;
        writeback.is_enabled.load(Relaxed).then_some(writeback)
    }
}
