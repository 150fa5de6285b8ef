//! Opens files when they are needed, and closes those that were not used for the longest time. So a broker can have
//! tens of thousands of partitions without reaching the limit of open files.

use crate::storage::limits;
use ottla_system::blocking::may_block;
use ottla_system::crash_point;
use ottla_system::locks::Mutex;
use std::collections::VecDeque;
use std::fs::{File, OpenOptions};
use std::io;
use std::path::PathBuf;
use std::sync::atomic::{AtomicBool, AtomicIsize, AtomicUsize, Ordering};
use std::sync::{Arc, OnceLock, Weak};

/// Limits the number of open files.
pub struct FilePool {
    limit: usize,
    /// File descriptors that the pool may use beyond its limit while nothing else needs them. It may be negative.
    spare: AtomicIsize,
    open: AtomicUsize,
    /// Open files, oldest first. A file that was used since it was queued gets a second chance.
    queue: Mutex<VecDeque<Weak<Slot>>>,
}

impl FilePool {
    /// Creates a pool that keeps about `limit` files open.
    pub fn new(limit: usize) -> Arc<FilePool> {
        Arc::new(FilePool {
            limit: limit.max(1),
            spare: AtomicIsize::new(0),
            open: AtomicUsize::new(0),
            queue: Mutex::default(),
        })
    }

    /// Lets the pool keep more files open, until `reserve` takes their descriptors back.
    pub fn lend(&self, descriptors: usize) {
        self.spare
            .fetch_add(descriptors.try_into().unwrap_or(0), Ordering::Relaxed);
    }

    /// Takes a descriptor back for a connection, until the result is dropped.
    pub fn reserve(self: &Arc<Self>) -> Reservation {
        self.spare.fetch_sub(1, Ordering::Relaxed);
        if self.open_files() > self.capacity() {
            self.close_oldest(self.capacity(), None);
        }
        Reservation(self.clone())
    }

    fn capacity(&self) -> usize {
        self.limit + usize::try_from(self.spare.load(Ordering::Relaxed)).unwrap_or(0)
    }

    pub fn open_files(&self) -> usize {
        self.open.load(Ordering::Relaxed)
    }

    /// Counts a file that was just opened, and closes others if that exceeds the limit.
    fn opened(&self, slot: &Arc<Slot>) {
        self.open.fetch_add(1, Ordering::Relaxed);
        if !slot.queued.swap(true, Ordering::Relaxed) {
            self.queue.lock().push_back(Arc::downgrade(slot));
        }
        self.close_oldest(self.capacity(), Some(slot));
    }

    /// Closes half of the files after the system has run out of file descriptors. Returns `false` if none could be
    /// closed.
    pub(crate) fn make_room(&self) -> bool {
        let open = self.open_files();
        // A few stay open, because the metadata log has to go on if no file can be opened any more.
        let kept = (open / 2).max((self.limit / 4).min(4));
        self.close_oldest(kept, None);
        self.open_files() < open
    }

    /// Closes files until no more than `max` are open, but never `kept`. The queue is not locked meanwhile.
    fn close_oldest(&self, max: usize, kept: Option<&Arc<Slot>>) {
        // Two rounds are enough, because each file loses its second chance in the first one.
        let queued = self.queue.lock().len();
        for _ in 0..2 * queued {
            let mut queue = self.queue.lock();
            let is_full = self.open_files() > max;
            // Files that their owners have closed or dropped are still queued, and must not pile up.
            if !is_full && queue.len() <= 2 * self.open_files() + 64 {
                break;
            }
            let oldest = queue.pop_front();
            drop(queue);
            let Some(oldest) = oldest.and_then(|oldest| oldest.upgrade()) else {
                continue;
            };
            let is_needed = || {
                !is_full
                    || kept.is_some_and(|kept| Arc::ptr_eq(&oldest, kept))
                    || oldest.used.swap(false, Ordering::Relaxed)
            };
            // If the lock is held, the file is being opened or used right now. It stays queued, to be closed later.
            match oldest
                .handle
                .try_lock()
                .filter(|handle| handle.is_none() || !is_needed())
            {
                Some(mut handle) => {
                    oldest.queued.store(false, Ordering::Relaxed);
                    oldest.forget(&mut handle);
                }
                None => self.queue.lock().push_back(Arc::downgrade(&oldest)),
            }
        }
    }
}

/// See `FilePool::reserve`.
pub struct Reservation(Arc<FilePool>);

impl Drop for Reservation {
    fn drop(&mut self) {
        self.0.lend(1);
    }
}

/// A file that is opened on first use.
pub struct PooledFile {
    pool: Arc<FilePool>,
    /// Allocated on first use, because most indexes of idle logs are never opened.
    slot: OnceLock<Arc<Slot>>,
}

/// The state of one file, shared between its owner and the pool's queue.
struct Slot {
    pool: Arc<FilePool>,
    handle: Mutex<Option<Arc<File>>>,
    /// Set by each access. It gives the file its second chance.
    used: AtomicBool,
    /// Whether the slot is in the pool's queue.
    queued: AtomicBool,
}

impl Slot {
    fn forget(&self, handle: &mut Option<Arc<File>>) {
        if handle.take().is_some() {
            self.pool.open.fetch_sub(1, Ordering::Relaxed);
        }
    }
}

impl Drop for Slot {
    fn drop(&mut self) {
        let taken = self.handle.get_mut().take();
        if taken.is_some() {
            self.pool.open.fetch_sub(1, Ordering::Relaxed);
        }
    }
}

impl PooledFile {
    pub fn new(pool: &Arc<FilePool>) -> PooledFile {
        PooledFile {
            pool: pool.clone(),
            slot: OnceLock::new(),
        }
    }

    fn slot(&self) -> &Arc<Slot> {
        self.slot.get_or_init(|| {
            Arc::new(Slot {
                pool: self.pool.clone(),
                handle: Mutex::new(None),
                used: AtomicBool::new(false),
                queued: AtomicBool::new(false),
            })
        })
    }

    /// Returns the open file. It stays open as long as the caller holds it, even if the pool drops it.
    pub fn get(&self, path: impl Fn() -> PathBuf) -> io::Result<Arc<File>> {
        self.open_with(path, OpenOptions::new().read(true).write(true))
    }

    /// Like `get`, but creates the file if it does not exist.
    pub fn get_or_create(&self, path: impl Fn() -> PathBuf) -> io::Result<Arc<File>> {
        self.open_with(path, OpenOptions::new().read(true).write(true).create(true))
    }

    /// Like `get`, but fails if the file already exists.
    pub(crate) fn create_new(&self, path: impl Fn() -> PathBuf) -> io::Result<Arc<File>> {
        self.open_with(path, OpenOptions::new().read(true).write(true).create_new(true))
    }

    fn open_with(&self, path: impl Fn() -> PathBuf, options: &OpenOptions) -> io::Result<Arc<File>> {
        let slot = self.slot();
        slot.used.store(true, Ordering::Relaxed);
        let file = loop {
            let mut handle = slot.handle.lock();
            if let Some(file) = &*handle {
                return Ok(file.clone());
            }
            crash_point::reached();
            match crash_point::before_opening().and_then(|()| may_block(|| options.open(path()))) {
                Ok(file) => break handle.insert(Arc::new(file)).clone(),
                Err(error) => {
                    drop(handle);
                    if !limits::is_out_of_files(&error) || !slot.pool.make_room() {
                        return Err(error);
                    }
                }
            }
        };
        slot.pool.opened(slot);
        Ok(file)
    }

    /// Renames or removes the file while the pool cannot open it. Readers that have it open keep it.
    pub(crate) fn while_unopened<T>(&self, act: impl FnOnce() -> T) -> T {
        let _handle = self.slot().handle.lock();
        act()
    }

    pub fn close(&self) {
        if let Some(slot) = self.slot.get() {
            slot.forget(&mut slot.handle.lock());
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use tempfile::TempDir;

    #[test]
    fn no_more_files_stay_open_than_allowed_and_every_file_stays_usable() {
        let folder = TempDir::new().unwrap();
        let pool = FilePool::new(3);
        let files: Vec<PooledFile> = (0..10).map(|_| PooledFile::new(&pool)).collect();
        for round in 0..3u8 {
            for (index, file) in files.iter().enumerate() {
                let open = file.get_or_create(|| folder.path().join(index.to_string())).unwrap();
                std::os::unix::fs::FileExt::write_all_at(&*open, &[round], u64::from(round)).unwrap();
                assert!(pool.open_files() <= 3);
            }
        }
        for index in 0..10 {
            assert_eq!(std::fs::read(folder.path().join(index.to_string())).unwrap(), [0, 1, 2]);
        }
        drop(files);
        assert_eq!(pool.open_files(), 0);
    }

    #[test]
    fn files_that_their_owners_have_closed_do_not_pile_up() {
        let folder = TempDir::new().unwrap();
        let pool = FilePool::new(3);
        let files = Vec::from_iter((0..500).map(|_| PooledFile::new(&pool)));
        for file in &files {
            file.get_or_create(|| folder.path().join("file")).unwrap();
            file.close();
        }
        assert!(pool.queue.lock().len() < 100);
    }

    #[test]
    fn a_file_that_was_busy_during_an_eviction_is_closed_by_the_next_one() {
        let folder = TempDir::new().unwrap();
        let pool = FilePool::new(3);
        let file = PooledFile::new(&pool);
        file.get_or_create(|| folder.path().join("busy")).unwrap();
        let (locked, is_locked) = std::sync::mpsc::channel();
        let (release, is_released) = std::sync::mpsc::channel::<()>();
        let busy = &file;
        std::thread::scope(|scope| {
            scope.spawn(move || {
                busy.while_unopened(|| {
                    locked.send(()).unwrap();
                    is_released.recv().unwrap_err();
                });
            });
            is_locked.recv().unwrap();
            let has_closed = pool.make_room();
            drop(release);
            assert!(!has_closed);
        });
        assert!(pool.make_room());
        assert_eq!(pool.open_files(), 0);
    }
}
