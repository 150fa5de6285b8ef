//! The free space of a log dir, and which writes may use it.
//!
//! Producers stop at the reserve (`ottla.log.dir.reserved.bytes`), so that the disk keeps room for offset commits,
//! transaction markers, metadata and deletions. Appends make no system call for that: they subtract their bytes from
//! the latest measurement, which `background/disk_space.rs` repeats.

use crate::log::replica::Log;
use crate::storage::limits;
use ottla_config::reserve::default_reserve;
use ottla_records::validate::Rejection;
use ottla_system as system;
use ottla_types::ErrorCode;
use std::io;
use std::path::Path;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::{AtomicBool, AtomicI64};
use tokio::sync::Notify;

/// A full dir counts as such until this much more than the reserve is free, so that small files do not toggle that.
const MARGIN: i64 = 256 << 10;
/// More than any disk has, and far from an overflow.
const MAX_BYTES: u64 = 1 << 60;

/// The purpose of a write, which decides how much of the reserve it may use.
#[derive(Clone, Copy)]
pub enum SpaceUse {
    /// A repair stops before producers are refused, with this many bytes still to write.
    Repair(u64),
    /// Producers, and moves from other log dirs, use none.
    NewRecords,
    /// Followers and compaction may use half. So a follower has room for what a leader with an equal disk accepts, and
    /// compaction can still free space.
    Copy,
    /// A truncation may use all. It asks only because it cannot stop halfway if its small files find no room.
    Truncation,
}

/// The free space and the reserve of one log dir. Nothing is refused before the first measurement.
#[derive(Default)]
pub struct Space {
    /// The available bytes at the latest measurement, less those that were written since.
    free: AtomicI64,
    reserve: AtomicI64,
    /// Other log dirs and processes may write to the same disk. So it is measured again when `free` falls below this.
    measure_below: AtomicI64,
    is_low: AtomicBool,
    has_refused_write: AtomicBool,
    /// Notified when the next measurement should not wait for its time.
    pub outdated: Notify,
}

impl Space {
    /// Asks the file system, which may hang. `reserve` is the configured one. Only one thread at a time may call this.
    pub fn measure(&self, folder: &Path, reserve: Option<u64>) {
        let before = self.free();
        // Some file systems do not know their size.
        let Ok((total @ 1.., free)) = system::disk_space(folder) else {
            return self.reserve.store(0, Relaxed);
        };
        let [free, reserve] =
            [free, reserve.unwrap_or(default_reserve(total))].map(|bytes| bytes.min(MAX_BYTES) as i64);
        // Appends that ran meanwhile stay counted.
        self.free.fetch_add(free - before, Relaxed);
        self.reserve.store(reserve, Relaxed);
        let step = (free - reserve).max(reserve.min(free) / 2) / 8;
        self.measure_below.store(free - step.max(MARGIN), Relaxed);
        let margin = if self.is_low() { MARGIN } else { 0 };
        self.is_low.store(free <= reserve + margin, Relaxed);
    }

    pub fn free(&self) -> i64 {
        self.free.load(Relaxed)
    }

    pub fn reserve(&self) -> i64 {
        self.reserve.load(Relaxed)
    }

    /// Whether the latest measurement has found no more than the reserve.
    pub fn is_low(&self) -> bool {
        self.is_low.load(Relaxed)
    }

    /// Whether the disk has had no room for a write since the last call. With a quota, or without free inodes, nothing
    /// else shows that it is full.
    pub fn take_refused_write(&self) -> bool {
        self.has_refused_write.swap(false, Relaxed)
    }

    /// Notes a failed write. Returns whether it only lacked space or a file descriptor.
    pub(crate) fn is_shortage(&self, error: &io::Error) -> bool {
        self.has_refused_write.fetch_or(limits::is_disk_full(error), Relaxed);
        limits::is_shortage(error)
    }

    pub(super) fn count_written(&self, bytes: u64) {
        let above = self.free.fetch_sub(bytes as i64, Relaxed) - self.measure_below.load(Relaxed);
        if (0..bytes as i64).contains(&above) {
            self.outdated.notify_one();
        }
    }

    pub(super) fn has_room(&self, purpose: SpaceUse) -> bool {
        let reserve = self.reserve();
        let floor = match purpose {
            SpaceUse::Repair(bytes) => reserve + reserve / 8 + bytes.min(MAX_BYTES) as i64,
            SpaceUse::NewRecords => reserve,
            SpaceUse::Copy => reserve / 2,
            SpaceUse::Truncation => 0,
        };
        self.free() > floor || reserve == 0
    }
}

impl Log {
    /// Like `guarded`, for a step that can be repeated. A full disk then leaves the log online.
    pub(crate) fn guarded_unless_full<T>(&self, result: io::Result<T>) -> Result<T, Rejection> {
        match result {
            Err(error) if limits::is_disk_full(&error) => {
                self.dir
                    .space()
                    .inspect(|space| space.has_refused_write.store(true, Relaxed));
                let message = format!("{}: {error}", self.path().display());
                Err(Rejection::new(ErrorCode::KafkaStorageError, message))
            }
            result => self.guarded(result),
        }
    }
}
