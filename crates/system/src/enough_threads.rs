//! Checks whether this process may start as many threads as it needs.
//!
//! A tokio runtime that gets only some of its threads never shuts down. So this is checked before the runtime starts.

use crate::resources::cgroup_limit;
use rustix::process::{Resource, getrlimit};
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};
use std::{fs, io, thread};

/// If the limits allow this many threads, assume that there are enough. Trying would make every start slower.
const PLENTY: u64 = 1_000;
/// Time to wait after the test, because the system still counts ended threads for a moment.
const CLEARED: Duration = Duration::from_millis(100);

/// Starts this number of threads for a moment. If that fails, the error says how many could be started.
pub fn check_threads(wanted: usize) -> io::Result<()> {
    let limits = [getrlimit(Resource::Nproc).current, cgroup_limit("pids", &["pids.max"])];
    if limits.into_iter().flatten().all(|max| max >= PLENTY) {
        return Ok(());
    }
    let before = running();
    let ends = AtomicBool::new(false);
    let wait = || {
        while !ends.load(Ordering::Acquire) {
            thread::park();
        }
    };
    let (had, failed) = thread::scope(|scope| {
        let spawn = |_| thread::Builder::new().spawn_scoped(scope, wait);
        let mut threads = Vec::with_capacity(wanted);
        let mut failed = None::<io::Error>;
        for thread in (0..wanted).map(spawn) {
            match thread {
                Ok(thread) => threads.push(thread),
                Err(error) => {
                    failed = Some(error);
                    break;
                }
            }
        }
        ends.store(true, Ordering::Release);
        threads.iter().for_each(|thread| thread.thread().unpark());
        (threads.len(), failed)
    });
    if let Some(error) = failed {
        return Err(io::Error::other(format!(
            "cannot start threads: {wanted} are needed, and this process may have {had} (ulimit -u, pids.max, TasksMax): {error}"
        )));
    }
    let began = Instant::now();
    while running() > before && began.elapsed() < CLEARED {
        thread::yield_now();
    }
    Ok(())
}

/// Number of threads of this process, if the system tells it.
fn running() -> usize {
    fs::read_dir("/proc/self/task").map_or(0, Iterator::count)
}
