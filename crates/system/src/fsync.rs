//! Turns fsync off for data that is deleted when its node stops, as with `--memory`.
//!
//! Such data is usually on tmpfs, where fsync costs only a system call. On macOS and in small containers it is on a
//! disk, where each fsync takes milliseconds. The setting belongs to threads instead of the process, because a program
//! can embed a durable cluster beside a temporary one.

use std::cell::Cell;

thread_local! {
    static CURRENT: Cell<Fsync> = const { Cell::new(Fsync::On) };
}

/// Whether flushes reach the disk. Each thread that this crate starts inherits the setting of its parent.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Fsync {
    #[default]
    On,
    Off,
}

impl Fsync {
    /// Returns the setting for a node's data.
    pub fn for_data(is_temporary: bool) -> Fsync {
        if is_temporary { Fsync::Off } else { Fsync::On }
    }

    /// Runs `act` on this thread with this setting.
    pub fn during<T>(self, act: impl FnOnce() -> T) -> T {
        struct Restore(Fsync);
        impl Drop for Restore {
            fn drop(&mut self) {
                CURRENT.set(self.0);
            }
        }
        let _restore = Restore(CURRENT.replace(self));
        act()
    }

    pub(crate) fn current() -> Fsync {
        CURRENT.get()
    }

    pub(crate) fn set_for_thread(self) {
        CURRENT.set(self);
    }
}
