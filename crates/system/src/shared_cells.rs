//! Numbers in a memory-mapped file. Writing one is as fast as writing to memory, and the value survives if the process
//! is killed.

use std::fs::File;
use std::io;
use std::ops::Deref;
use std::sync::atomic::AtomicI64;

/// A part of a file as an array of numbers. If another program truncates the file, the next access crashes this
/// process.
pub struct SharedCells {
    first: *const AtomicI64,
    count: usize,
}

// SAFETY: the type only gives access to atomics.
unsafe impl Send for SharedCells {}
// SAFETY: as above.
unsafe impl Sync for SharedCells {}

impl SharedCells {
    /// Maps `count` numbers. `position` must be a multiple of the page size.
    #[cfg(target_os = "linux")]
    pub fn map(file: &File, position: u64, count: usize) -> io::Result<SharedCells> {
        use std::os::fd::AsRawFd;
        let bytes = count * size_of::<AtomicI64>();
        if file.metadata()?.len() < position + bytes as u64 {
            return Err(io::ErrorKind::UnexpectedEof.into());
        }
        let access = libc::PROT_READ | libc::PROT_WRITE;
        // SAFETY: the system chooses an unused address range.
        let mapped = unsafe {
            libc::mmap(
                std::ptr::null_mut(),
                bytes,
                access,
                libc::MAP_SHARED,
                file.as_raw_fd(),
                position as libc::off_t,
            )
        };
        if mapped == libc::MAP_FAILED {
            return Err(io::Error::last_os_error());
        }
        Ok(SharedCells {
            first: mapped.cast(),
            count,
        })
    }

    #[cfg(not(target_os = "linux"))]
    pub fn map(_: &File, _: u64, _: usize) -> io::Result<SharedCells> {
        Err(io::ErrorKind::Unsupported.into())
    }
}

impl Deref for SharedCells {
    type Target = [AtomicI64];

    fn deref(&self) -> &[AtomicI64] {
        // SAFETY: `map` has mapped this many numbers. They are aligned to a page, and stay mapped until `drop`.
        unsafe { std::slice::from_raw_parts(self.first, self.count) }
    }
}

impl Drop for SharedCells {
    fn drop(&mut self) {
        // SAFETY: `map` mapped this range, and no reference to it is left.
        #[cfg(target_os = "linux")]
        unsafe {
            libc::munmap(self.first.cast_mut().cast(), self.count * size_of::<AtomicI64>());
        }
    }
}

#[cfg(all(test, target_os = "linux"))]
mod tests {
    use super::*;
    use crate::Scratch;
    use std::os::unix::fs::FileExt;
    use std::sync::atomic::Ordering;

    #[test]
    fn values_stored_in_shared_memory_are_in_the_file_immediately() {
        let folder = Scratch::make().unwrap();
        let path = folder.path().join("cells");
        std::fs::write(&path, vec![0; 8192]).unwrap();
        let file = File::options().read(true).write(true).open(&path).unwrap();
        let cells = SharedCells::map(&file, 4096, 512).unwrap();
        cells[3].store(i64::MAX - 1, Ordering::Relaxed);
        let mut read = [0; 8];
        file.read_exact_at(&mut read, 4096 + 24).unwrap();
        assert_eq!(i64::from_ne_bytes(read), i64::MAX - 1);
        assert!(SharedCells::map(&file, 4096, 513).is_err(), "behind the end");
    }
}
