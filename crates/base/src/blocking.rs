//! Handles steps that are usually quick but may take long, for example because a disk is slow or a batch decompresses to gigabytes.

use std::cell::Cell;

pub use crate::system::may_take_long;

thread_local! {
    static OTHERS_WAIT: Cell<bool> = const { Cell::new(false) };
}

/// The result of work that was only tried as far as it is quick.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[must_use]
pub enum Attempt<T> {
    Done(T),
    /// Nothing has changed. The caller has to repeat the work on a thread that may block.
    TakesLong,
}

impl<T> Attempt<T> {
    /// The result, or `None` if the work takes long.
    pub fn done(self) -> Option<T> {
        match self {
            Attempt::Done(result) => Some(result),
            Attempt::TakesLong => None,
        }
    }
}

/// Marks work on a thread that also serves other clients.
pub fn quickly<T>(act: impl FnOnce() -> T) -> T {
    let before = OTHERS_WAIT.replace(true);
    let done = act();
    OTHERS_WAIT.set(before);
    done
}

/// Whether other clients are waiting for this thread.
pub fn others_wait() -> bool {
    OTHERS_WAIT.get()
}
