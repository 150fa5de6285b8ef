//! The locks that all other modules use.
//!
//! In tests and debug builds they check the order in which they are taken. A thread that could cause a deadlock
//! panics at once, even if no other thread was waiting. In release builds they are the locks of the standard library.
//! `docs/internals/concurrency.md` describes the order.
//!
//! With `--cfg schedules`, a test decides at each lock which task continues (`system/scheduled.rs`).

use crate::pauses::maybe_pause;
use crate::wait_for_lock;
#[cfg(schedules)]
use shuttle::sync as stdsync;
use std::sync::{LockResult, PoisonError, TryLockError, TryLockResult};
#[cfg(not(schedules))]
use tracing_mutex::stdsync;

/// Atomics that several tasks access. With `--cfg schedules`, a test can switch between tasks at each access.
pub mod atomic {
    #[cfg(schedules)]
    pub use shuttle::sync::atomic::*;
    #[cfg(not(schedules))]
    pub use std::sync::atomic::*;
}

/// Number of shards of each `DashMap`. The default depends on the number of cores. So would the order in which entries
/// are dropped, and a seed of the simulation would run differently on another machine.
///
/// The locks of a `DashMap` are neither checked nor scheduled. While an entry is borrowed, do not take a lock, start a
/// task or await.
pub const DASHMAP_SHARDS: usize = 4;

/// Guard of a locked mutex.
pub type MutexGuard<'a, T> = stdsync::MutexGuard<'a, T>;
pub type RwLockReadGuard<'a, T> = stdsync::RwLockReadGuard<'a, T>;
pub type RwLockWriteGuard<'a, T> = stdsync::RwLockWriteGuard<'a, T>;

/// A mutex. If a thread panics while it holds the lock, others can still use it.
#[derive(Debug, Default)]
pub struct Mutex<T>(stdsync::Mutex<T>);

impl<T> Mutex<T> {
    pub const fn new(value: T) -> Mutex<T> {
        Mutex(stdsync::Mutex::new(value))
    }

    pub fn lock(&self) -> MutexGuard<'_, T> {
        acquire(|| self.0.try_lock(), || self.0.lock())
    }

    /// Returns `None` if the lock is held.
    pub fn try_lock(&self) -> Option<MutexGuard<'_, T>> {
        unless_held(self.0.try_lock())
    }

    pub fn get_mut(&mut self) -> &mut T {
        self.0.get_mut().unwrap_or_else(PoisonError::into_inner)
    }

    pub fn into_inner(self) -> T {
        self.0.into_inner().unwrap_or_else(PoisonError::into_inner)
    }
}

/// A read-write lock. If a thread panics while it holds the lock, others can still use it.
#[derive(Debug, Default)]
pub struct RwLock<T>(stdsync::RwLock<T>);

impl<T> RwLock<T> {
    pub const fn new(value: T) -> RwLock<T> {
        RwLock(stdsync::RwLock::new(value))
    }

    pub fn read(&self) -> RwLockReadGuard<'_, T> {
        acquire(|| self.0.try_read(), || self.0.read())
    }

    /// Returns `None` if a writer holds the lock or waits for it.
    pub fn try_read(&self) -> Option<RwLockReadGuard<'_, T>> {
        maybe_pause();
        unless_held(self.0.try_read())
    }

    /// Whether any reader or writer holds the lock.
    pub fn is_locked(&self) -> bool {
        unless_held(self.0.try_write()).is_none()
    }

    pub fn write(&self) -> RwLockWriteGuard<'_, T> {
        acquire(|| self.0.try_write(), || self.0.write())
    }
}

/// The holder of a lock may wait for a stalled disk, so not all worker threads may wait for locks
/// (`system/workers.rs`).
#[inline]
fn acquire<G>(try_lock: impl Fn() -> TryLockResult<G>, lock: impl FnOnce() -> LockResult<G>) -> G {
    maybe_pause();
    let try_lock = || unless_held(try_lock());
    let lock = || lock().unwrap_or_else(PoisonError::into_inner);
    if cfg!(schedules) {
        return lock();
    }
    try_lock().unwrap_or_else(|| wait_for_lock(try_lock, lock))
}

fn unless_held<G>(tried: TryLockResult<G>) -> Option<G> {
    match tried {
        Ok(guard) => Some(guard),
        Err(TryLockError::Poisoned(poisoned)) => Some(poisoned.into_inner()),
        Err(TryLockError::WouldBlock) => None,
    }
}

#[cfg(all(test, debug_assertions))]
mod tests {
    use super::*;

    /// The check depends on a line in the profile of `Cargo.toml`.
    #[test]
    #[should_panic = "cycle"]
    fn taking_two_locks_in_both_orders_panics() {
        let first = Mutex::new(());
        let second = Mutex::new(());
        drop((first.lock(), second.lock()));
        drop((second.lock(), first.lock()));
    }
}
