//! Points just before a file changes, at which `tests/crash/` kills the process. Release builds contain no code for
//! this. In a simulation, the simulated machine is called instead. It can also refuse the write because the disk is
//! full, and refuse to open a file because there are no file descriptors left.
//!
//! `OTTLA_CRASH_AT` is the number of the point at which the process ends as with `kill -9`. With `OTTLA_CRASH_TORN`,
//! half of the data is written first, as if the disk was full or the machine failed during the write.

#[cfg(simulation)]
pub use crate::simulated::disk::{before_opening, reached, reached_before_writing};
#[cfg(not(any(simulation, schedules)))]
pub use counting::*;
#[cfg(schedules)]
pub use scheduled::*;

/// A point before a file is opened. Only a simulation fails here.
#[cfg(not(simulation))]
#[inline(always)]
pub fn before_opening() -> std::io::Result<()> {
    Ok(())
}

/// With `schedules`, other tasks can run before a file changes.
#[cfg(schedules)]
mod scheduled {
    use std::io;

    pub fn reached() {
        shuttle::thread::yield_now();
    }

    pub fn reached_before_writing(_: impl FnOnce() -> io::Result<()>) -> io::Result<()> {
        reached();
        Ok(())
    }
}

#[cfg(not(any(simulation, schedules)))]
mod counting {
    use crate::locks::Mutex;
    use std::io;
    use std::sync::LazyLock;

    static AT: LazyLock<Option<u64>> = LazyLock::new(|| std::env::var("OTTLA_CRASH_AT").ok()?.parse().ok());
    static TORN: LazyLock<bool> = LazyLock::new(|| std::env::var_os("OTTLA_CRASH_TORN").is_some());
    /// Number of crash points that this process has passed.
    static REACHED: Mutex<u64> = Mutex::new(0);

    /// A crash point before a change that cannot be half done, such as a rename.
    #[inline(always)]
    pub fn reached() {
        // The closure writes nothing, so the call cannot fail.
        let _ = reached_before_writing(|| Ok(()));
    }

    /// A crash point before a write. `write_half` does the torn write, and is called only if the process is about to
    /// die.
    #[inline(always)]
    pub fn reached_before_writing(write_half: impl FnOnce() -> io::Result<()>) -> io::Result<()> {
        if cfg!(debug_assertions)
            && let Some(at) = *AT
        {
            return count(at, write_half);
        }
        Ok(())
    }

    fn count(at: u64, write_half: impl FnOnce() -> io::Result<()>) -> io::Result<()> {
        // Hold the lock until the process ends, so that no other thread changes a file after this point.
        let mut count = REACHED.lock();
        *count += 1;
        if *count == at {
            if *TORN {
                let _ = write_half();
            }
            let _ = rustix::process::kill_process(rustix::process::getpid(), rustix::process::Signal::KILL);
            loop {
                std::thread::park();
            }
        }
        Ok(())
    }
}

/// The part of the data that an interrupted write has written.
pub fn half(bytes: &[u8]) -> &[u8] {
    &bytes[..bytes.len() / 2]
}
