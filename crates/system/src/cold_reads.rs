//! Limits the cold reads of one log directory, which are the reads of bytes that are not in the page cache.
//!
//! Without a limit, a thousand consumers of old records would fill the queue of the disk and occupy the whole blocking
//! pool, which flushes, handoffs and the controller need, too. So cold reads wait here as jobs, without a thread, and a
//! few threads run them. A job only reads into memory. It never writes to a socket, so a slow client delays nobody.

use crate::locks::Mutex;
use crate::page_cache::{cached_length, load_into_cache, read_cached, start_loading};
use crate::workers::may_block_noting;
use crate::{may_block, may_take_long, portable_io, spawn_blocking};
use std::collections::VecDeque;
use std::fs::File;
use std::io;
use std::ops::Range;
use std::os::fd::{AsRawFd, RawFd};
use std::os::unix::fs::FileExt;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};
use tokio::sync::oneshot;

/// How many bytes a job loads at least. The default of 20 jobs is a compromise for a cloud disk of 125 MB/s: they keep
/// it busy even at a latency of 120 ms, and a write that queues behind all of them waits for 170 ms.
pub const LOAD_BYTES: u32 = 1 << 20;
/// While there are fewer jobs than the limit allows, each reads ahead, up to this multiple of `LOAD_BYTES`.
const MAX_READ_AHEAD: usize = 4;
/// How many recent loads are remembered. A job reads ahead only if one of them was for the same file. A consumer of
/// hundreds of partitions returns to each one so rarely that the kernel would evict the pages before they are used.
const RECENT_LOADS: usize = 20;
/// Threads for the cold reads of all log directories together. This is half of tokio's blocking pool.
const MAX_THREADS: usize = 256;

/// Who waits for a cold read. Followers are served first, because commits and the size of the ISR depend on them.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Priority {
    Follower,
    Consumer,
}

/// The cold reads of one log directory. There is no limit until `set_limit` is called.
#[derive(Default)]
pub struct ColdReads {
    /// How many jobs may run at once; 0 for any number.
    limit: AtomicUsize,
    /// The jobs that run or wait, and the calls of `read_at` that wait for the disk.
    pending: AtomicUsize,
    queue: Mutex<Queue>,
}

#[derive(Default)]
struct Queue {
    /// The jobs that have not begun, by priority.
    waiting: [VecDeque<Box<dyn Job>>; 2],
    threads: usize,
    /// The files of the latest loads, beginning with the oldest.
    recent: VecDeque<RawFd>,
}

impl Queue {
    /// Notes a load of this file, and returns how many of the recent loads were for it, including this one.
    fn count_load(&mut self, file: RawFd) -> usize {
        if self.recent.len() == RECENT_LOADS {
            self.recent.pop_front();
        }
        self.recent.push_back(file);
        self.recent.iter().filter(|recent| **recent == file).count()
    }
}

impl ColdReads {
    /// Lets `limit` jobs run at once, or any number if it is 0. A node with many `directories` gets a lower limit, so
    /// that threads are left even if all its disks hang.
    pub fn set_limit(&self, limit: usize, directories: usize) {
        let share = (MAX_THREADS / directories.max(1)).max(1);
        self.limit.store(limit.min(share), Relaxed);
    }

    fn limit(&self) -> usize {
        match self.limit.load(Relaxed) {
            0 => usize::MAX,
            limit => limit,
        }
    }

    /// Returns true if a cold read is in progress. Always false if the system cannot tell what is cached.
    #[inline]
    pub fn is_busy(&self) -> bool {
        self.pending.load(Relaxed) > 0 && !portable_io()
    }

    /// Returns true if another cold read would exceed the limit.
    #[inline]
    pub fn is_saturated(&self) -> bool {
        self.pending.load(Relaxed) >= self.limit() && !portable_io()
    }

    /// Runs reads that are expected to find their bytes in the page cache. The first miss may sleep (see
    /// `read_cached`), so this takes a permit like `may_block`. If other workers have used up the permits, they may be
    /// asleep in such a miss. These reads then count as pending, so that all further ones probe the cache first.
    #[inline]
    pub fn may_miss<T>(&self, reads: impl FnOnce() -> T) -> T {
        may_block_noting(|| Pending::begin(self), reads)
    }

    /// Like `FileExt::read_at`, but returns fewer bytes if only the beginning is cached, and `WouldBlock` if nothing
    /// is cached or the system cannot tell.
    ///
    /// A miss of the read itself starts a readahead, and sleeps if the queue of the disk is full. So while cold reads
    /// are pending, this first probes the cache with a call that starts no I/O. At other times it saves that call.
    #[inline]
    pub fn read_cached(&self, file: &File, buffer: &mut [u8], position: u64) -> io::Result<usize> {
        if portable_io() {
            return Err(io::ErrorKind::WouldBlock.into());
        }
        if self.pending.load(Relaxed) > 0 {
            return probe_and_read(file, buffer, position);
        }
        read_cached(file, buffer, position)
    }

    /// Fills the buffer from the page cache. Returns false if some bytes are not there.
    pub fn read_now(&self, file: &File, buffer: &mut [u8], position: u64) -> io::Result<bool> {
        match self.may_miss(|| self.read_cached(file, buffer, position)) {
            Err(error) if error.kind() == io::ErrorKind::WouldBlock => Ok(false),
            read => Ok(read? == buffer.len()),
        }
    }

    /// Like `FileExt::read_at`, for a thread that serves clients. If the read has to wait for the disk, the other tasks
    /// move to another thread. Such a read does not queue, but it counts for `is_saturated`, which requests check
    /// before they look up an offset.
    #[inline]
    pub fn read_at(&self, file: &File, buffer: &mut [u8], position: u64) -> io::Result<usize> {
        match self.read_cached(file, buffer, position) {
            Err(error) if error.kind() == io::ErrorKind::WouldBlock => self.read_from_disk(file, buffer, position),
            read => read,
        }
    }

    #[cold]
    fn read_from_disk(&self, file: &File, buffer: &mut [u8], position: u64) -> io::Result<usize> {
        let _pending = Pending::begin(self);
        may_take_long(|| file.read_at(buffer, position))
    }

    /// Returns true if some of these bytes are known to be only on the disk. While no cold read is in progress, only
    /// the first and the last byte are checked.
    pub fn is_cold(&self, file: &File, position: u64, length: u32) -> io::Result<bool> {
        if portable_io() || length == 0 {
            return Ok(false);
        }
        let has_byte = |position| self.read_now(file, &mut [0], position);
        let has_beginning = if self.is_busy() {
            cached_length(file, position, length as usize).is_none_or(|cached| cached == length as usize)
        } else {
            has_byte(position)?
        };
        // `cached_length` may count pages that are still being read. The last one usually arrives last.
        Ok(!has_beginning || !has_byte(position + u64::from(length) - 1)?)
    }

    /// Loads these bytes into the page cache, and some that follow them. This blocks, so call it from a job.
    pub fn load(&self, file: &File, positions: Range<u64>) -> io::Result<()> {
        if portable_io() {
            return Ok(());
        }
        let loads = self.queue.lock().count_load(file.as_raw_fd());
        let share = self.limit() / self.pending.load(Relaxed).max(1);
        let window = share.min(loads).clamp(1, MAX_READ_AHEAD) as u64 * u64::from(LOAD_BYTES);
        let end = positions.end.max(positions.start + u64::from(LOAD_BYTES));
        let mut start = positions.start;
        while start < end {
            // A remainder that is smaller than the window is not worth another round trip to the disk.
            let until = if end - start < 2 * window { end } else { start + window };
            start_loading(file, start..until.max(start + window));
            load_into_cache(file, start..until)?;
            start = until;
        }
        Ok(())
    }

    /// Runs `read` on a blocking thread. If the result is dropped while it waits for its turn, it never runs.
    pub fn submit<T: Send + 'static>(
        self: &Arc<Self>,
        priority: Priority,
        read: impl FnOnce(&ColdReads) -> T + Send + 'static,
    ) -> oneshot::Receiver<T> {
        let (done, result) = oneshot::channel();
        if portable_io() {
            // Reads of cached bytes come here, too, and they must not queue.
            let reads = self.clone();
            spawn_blocking(move || drop(done.send(read(&reads))));
            return result;
        }
        self.pending.fetch_add(1, Relaxed);
        let job: Box<dyn Job> = Box::new((read, done));
        let mut queue = self.queue.lock();
        if queue.threads < self.limit() {
            queue.threads += 1;
            drop(queue);
            let reads = self.clone();
            spawn_blocking(move || reads.run_jobs(job));
            return result;
        }
        let waiting = &mut queue.waiting[priority as usize];
        // While a disk hangs, its clients give up and come back. Their old jobs must not pile up.
        let mut abandoned = VecDeque::new();
        if waiting.len() == waiting.capacity() {
            (abandoned, *waiting) = waiting.drain(..).partition(|job| job.is_abandoned());
            waiting.reserve(waiting.len());
            self.pending.fetch_sub(abandoned.len(), Relaxed);
        }
        waiting.push_back(job);
        // A job may be the last owner of a file, so it is dropped without the lock.
        drop(queue);
        drop(abandoned);
        result
    }

    fn run_jobs(&self, first: Box<dyn Job>) {
        // After a panic, the owner of the job gets an error, and this thread goes on with the others.
        let run = |job: Box<dyn Job>, pending| drop(catch_unwind(AssertUnwindSafe(|| job.run(pending))));
        run(first, Pending(self));
        while let Some(job) = self.next_job() {
            let pending = Pending(self);
            if !job.is_abandoned() {
                run(job, pending);
            }
        }
    }

    fn next_job(&self) -> Option<Box<dyn Job>> {
        let mut queue = self.queue.lock();
        let job = queue.waiting.iter_mut().find_map(VecDeque::pop_front);
        queue.threads -= usize::from(job.is_none());
        job
    }
}

#[cold]
fn probe_and_read(file: &File, buffer: &mut [u8], position: u64) -> io::Result<usize> {
    match cached_length(file, position, buffer.len()).unwrap_or(buffer.len()) {
        0 => Err(io::ErrorKind::WouldBlock.into()),
        // Even a hit starts a readahead if an earlier readahead has marked the page for that.
        length => may_block(|| read_cached(file, &mut buffer[..length], position)),
    }
}

/// One unit of `ColdReads::pending`, which ends when this is dropped.
struct Pending<'a>(&'a ColdReads);

impl Pending<'_> {
    fn begin(reads: &ColdReads) -> Pending<'_> {
        reads.pending.fetch_add(1, Relaxed);
        Pending(reads)
    }
}

impl Drop for Pending<'_> {
    fn drop(&mut self) {
        self.0.pending.fetch_sub(1, Relaxed);
    }
}

trait Job: Send {
    fn is_abandoned(&self) -> bool;
    fn run(self: Box<Self>, pending: Pending<'_>);
}

impl<T: Send, F: FnOnce(&ColdReads) -> T + Send> Job for (F, oneshot::Sender<T>) {
    fn is_abandoned(&self) -> bool {
        self.1.is_closed()
    }

    fn run(self: Box<Self>, pending: Pending<'_>) {
        let (read, done) = *self;
        let result = read(pending.0);
        // The owner of the job must not find its own read still pending.
        drop(pending);
        let _ = done.send(result);
    }
}

#[cfg(all(test, target_os = "linux"))]
mod tests {
    use super::*;
    use std::sync::mpsc;

    /// Returns reads with a limit of one, whose thread is occupied until the sender is dropped.
    async fn occupied() -> (Arc<ColdReads>, mpsc::Sender<()>) {
        let reads = Arc::<ColdReads>::default();
        reads.set_limit(1, 1);
        let (release, released) = mpsc::channel::<()>();
        let (begin, begun) = oneshot::channel();
        let _running = reads.submit(Priority::Consumer, move |_| (begin.send(()), released.recv()));
        begun.await.expect("the job has begun");
        (reads, release)
    }

    #[tokio::test]
    async fn followers_are_served_before_consumers_and_abandoned_reads_are_skipped() {
        let (reads, release) = occupied().await;
        let (note, order) = mpsc::channel();
        let submit = |priority, name: &'static str| {
            let note = note.clone();
            reads.submit(priority, move |_| note.send(name).unwrap())
        };
        let first = submit(Priority::Consumer, "first");
        drop(submit(Priority::Consumer, "abandoned"));
        let panics = reads.submit(Priority::Consumer, |_| panic!("a bug"));
        let second = submit(Priority::Consumer, "second");
        let follower = submit(Priority::Follower, "follower");
        assert!(reads.is_saturated());
        drop(release);
        assert!(panics.await.is_err());
        for read in [first, second, follower] {
            read.await.unwrap();
        }
        assert_eq!(Vec::from_iter(order.try_iter()), ["follower", "first", "second"]);
        assert!(!reads.is_busy());
    }

    #[tokio::test]
    async fn abandoned_reads_do_not_pile_up_while_the_disk_hangs() {
        let (reads, _release) = occupied().await;
        let file = Arc::new(());
        for _ in 0..1_000 {
            let file = file.clone();
            drop(reads.submit(Priority::Consumer, move |_| drop(file)));
        }
        assert!(Arc::strong_count(&file) < 20);
    }

    #[test]
    fn only_a_reader_that_soon_returns_to_a_file_gets_read_ahead() {
        const MIB: u64 = LOAD_BYTES as u64;
        for (file_count, reads_ahead) in [(2, true), (2 * RECENT_LOADS, false)] {
            let reads = ColdReads::default();
            let files = Vec::from_iter((0..file_count).map(|_| tempfile::tempfile_in("/var/tmp").unwrap()));
            for position in [0, MIB] {
                for file in &files {
                    file.set_len(8 * MIB).unwrap();
                    reads.load(file, position..position + MIB).unwrap();
                }
            }
            let following = cached_length(files.last().unwrap(), 2 * MIB, 100);
            assert_eq!(following == Some(100), reads_ahead, "{file_count}");
        }
    }

    #[tokio::test]
    async fn a_miss_starts_no_io_while_a_cold_read_is_in_progress() {
        let (reads, _release) = occupied().await;
        // A hole is not cached until it is read. Unlike the temporary directory, this one is not in memory.
        let file = tempfile::tempfile_in("/var/tmp").unwrap();
        file.set_len(1 << 20).unwrap();
        assert!(reads.is_cold(&file, 0, 100_000).unwrap());
        assert!(!reads.read_now(&file, &mut [0; 100], 0).unwrap());
        assert_eq!(cached_length(&file, 0, 100), Some(0));
        reads.load(&file, 0..100).unwrap();
        assert!(!reads.is_cold(&file, 0, 1 << 20).unwrap());
    }
}
