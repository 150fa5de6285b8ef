//! Reads the part of a file that is in the page cache, and reports when a read would have to wait for the disk.

use std::fs::File;
use std::io;
use std::ops::Range;
use std::os::unix::fs::FileExt;

/// Size of the reads that fill the page cache, and Linux's default size of a readahead.
const CHUNK: usize = 128 * 1024;

/// Reads bytes into the page cache. This blocks.
pub(crate) fn load_into_cache(file: &File, mut positions: Range<u64>) -> io::Result<()> {
    let mut scratch = vec![0; CHUNK];
    while !positions.is_empty() {
        let want = (positions.end - positions.start).min(CHUNK as u64) as usize;
        match file.read_at(&mut scratch[..want], positions.start)? {
            0 => break,
            read => positions.start += read as u64,
        }
    }
    Ok(())
}

/// Asks the disk for all of these bytes at once, and blocks only while its queue is full. Unlike a read, this starts no
/// readahead, which would go on beyond the range whenever somebody reads the loaded pages.
#[cfg(target_os = "linux")]
pub(crate) fn start_loading(file: &File, positions: Range<u64>) {
    // Linux cuts each call short at a size that depends on the device. The first pass makes requests as large as the
    // device allows, and the second one fills the gaps.
    for step in [8 * CHUNK, CHUNK] {
        for start in positions.clone().step_by(step) {
            let length = std::num::NonZero::new((positions.end - start).min(step as u64));
            // This is only a hint, so errors are ignored.
            let _ = rustix::fs::fadvise(file, start, length, rustix::fs::Advice::WillNeed);
        }
    }
}

#[cfg(not(target_os = "linux"))]
pub(crate) fn start_loading(_: &File, _: Range<u64>) {}

/// Pages that a background task needs in the page cache only for a moment. Dropping this value removes them again.
/// Pages that were cached before stay.
pub struct BorrowedPages<'a> {
    file: &'a File,
    /// The positions of the pages that were not cached.
    borrowed: Vec<Range<u64>>,
}

impl<'a> BorrowedPages<'a> {
    pub fn new(file: &'a File) -> BorrowedPages<'a> {
        BorrowedPages {
            file,
            borrowed: Vec::new(),
        }
    }

    /// Notes which pages at these positions are not cached, because the caller may be about to read them.
    pub fn note(&mut self, positions: Range<u64>) {
        if super::portable_io() || positions.is_empty() {
            return;
        }
        let page = rustix::param::page_size() as u64;
        let known = self.borrowed.len();
        visit_pages(self.file, positions, |start, is_cached| {
            match self.borrowed[known..].last_mut() {
                _ if is_cached => {}
                Some(last) if last.end == start => last.end += page,
                _ => self.borrowed.push(start..start + page),
            }
            true
        });
    }

    /// Loads exactly the missing pages at these positions, so that reading them starts no readahead. This blocks.
    pub fn load(&mut self, positions: Range<u64>) {
        let known = self.borrowed.len();
        self.note(positions);
        for missing in &self.borrowed[known..] {
            start_loading(self.file, missing.clone());
        }
        // Pages cannot be removed while they are being read. An error is left to the caller's own read.
        for missing in &self.borrowed[known..] {
            let _ = load_into_cache(self.file, missing.clone());
        }
    }
}

#[cfg(target_os = "linux")]
impl Drop for BorrowedPages<'_> {
    fn drop(&mut self) {
        for pages in &self.borrowed {
            let length = std::num::NonZero::new(pages.end - pages.start);
            let _ = rustix::fs::fadvise(self.file, pages.start, length, rustix::fs::Advice::DontNeed);
        }
    }
}

/// Like `read_at`, but returns fewer bytes if only the beginning is cached, and `WouldBlock` if nothing is cached or
/// the system cannot tell. A miss starts a readahead, which sleeps while the queue of the disk is full.
#[cfg(target_os = "linux")]
pub(crate) fn read_cached(file: &File, buffer: &mut [u8], position: u64) -> io::Result<usize> {
    use rustix::io::{Errno, ReadWriteFlags};
    let parts = &mut [io::IoSliceMut::new(buffer)];
    match rustix::io::preadv2(file, parts, position, ReadWriteFlags::NOWAIT) {
        // File systems in memory and the overlay file systems of containers do not support this flag.
        Err(Errno::OPNOTSUPP | Errno::NOSYS | Errno::INVAL) => {
            let length = if has_no_disk(file) {
                buffer.len()
            } else {
                in_memory(file, position, buffer.len()).unwrap_or(0)
            };
            match length {
                0 => Err(io::ErrorKind::WouldBlock.into()),
                length => file.read_at(&mut buffer[..length], position),
            }
        }
        read => Ok(read?),
    }
}

#[cfg(not(target_os = "linux"))]
pub(crate) fn read_cached(_: &File, _: &mut [u8], _: u64) -> io::Result<usize> {
    Err(io::ErrorKind::WouldBlock.into())
}

/// Whether the file is in a memory file system. This check is faster than looking at the cached pages.
#[cfg(target_os = "linux")]
fn has_no_disk(file: &File) -> bool {
    const TMPFS: u32 = 0x0102_1994;
    rustix::fs::fstatfs(file).is_ok_and(|system| system.f_type as u32 == TMPFS)
}

/// Returns how many of these bytes, from the first on, are in the page cache, or `None` if the system does not tell.
/// This starts no I/O and never waits for a disk. Pages that are still being read may count as cached.
pub(crate) fn cached_length(file: &File, position: u64, length: usize) -> Option<usize> {
    // `cachestat` takes a tenth of the time of `mincore`, but only its "yes" counts. It needs Linux 6.5, a seccomp
    // filter may reject it, and it finds no pages at all on an overlay file system.
    if has_all_pages(file, position, length) {
        return Some(length);
    }
    in_memory(file, position, length)
}

#[cfg(target_os = "linux")]
fn has_all_pages(file: &File, position: u64, length: usize) -> bool {
    use std::os::fd::AsRawFd;
    // The number is the same on all architectures that Ottla supports.
    const SYS_CACHESTAT: libc::c_long = 451;
    let page = rustix::param::page_size() as u64;
    let pages = (position % page + length as u64).div_ceil(page);
    let range = [position, length as u64];
    // The first of the five counters is the number of cached pages.
    let mut counters = [0u64; 5];
    // SAFETY: the arrays have the layouts of `struct cachestat_range` and `struct cachestat`, and outlive the call.
    let result = unsafe {
        libc::syscall(
            SYS_CACHESTAT,
            file.as_raw_fd(),
            range.as_ptr(),
            counters.as_mut_ptr(),
            0,
        )
    };
    result == 0 && counters[0] >= pages
}

#[cfg(not(target_os = "linux"))]
fn has_all_pages(_: &File, _: u64, _: usize) -> bool {
    false
}

/// Like `cached_length`, with `mincore` only.
fn in_memory(file: &File, position: u64, length: usize) -> Option<usize> {
    let mut end = position + length as u64;
    visit_pages(file, position..end, |start, is_cached| {
        if !is_cached {
            end = start.max(position);
        }
        is_cached
    })?;
    Some((end - position) as usize)
}

/// Passes the start of each page at these positions to `visit`, and whether it is cached, until that returns false.
/// Returns `None` if the system does not tell.
///
/// Linux reports every page as cached to a process that neither owns the file nor may write to it. A broker opens all
/// its segments for writing, so that does not affect them.
#[cfg(target_os = "linux")]
fn visit_pages(file: &File, positions: Range<u64>, mut visit: impl FnMut(u64, bool) -> bool) -> Option<()> {
    use std::os::fd::AsRawFd;
    const MAX_PAGES: usize = 512;
    let page = rustix::param::page_size();
    // A mapping must begin at a page boundary.
    let first = positions.start - positions.start % page as u64;
    for from in (first..positions.end).step_by(MAX_PAGES * page) {
        let pages = (positions.end - from).div_ceil(page as u64).min(MAX_PAGES as u64) as usize;
        let mut states = [0; MAX_PAGES];
        // SAFETY: the mapping is never accessed, and ends in this block. `states` has room for each of its pages.
        let result = unsafe {
            let (shared, fd, at) = (libc::MAP_SHARED, file.as_raw_fd(), from as libc::off_t);
            let shown = libc::mmap(std::ptr::null_mut(), pages * page, libc::PROT_READ, shared, fd, at);
            if shown == libc::MAP_FAILED {
                return None;
            }
            let result = libc::mincore(shown, pages * page, states.as_mut_ptr());
            libc::munmap(shown, pages * page);
            result
        };
        if result != 0 {
            return None;
        }
        // `mincore` sets the lowest bit for each page that is in memory.
        let mut starts = (from..).step_by(page).zip(&states[..pages]);
        if !starts.all(|(start, state)| visit(start, state & 1 == 1)) {
            break;
        }
    }
    Some(())
}

#[cfg(not(target_os = "linux"))]
fn visit_pages(_: &File, _: Range<u64>, _: impl FnMut(u64, bool) -> bool) -> Option<()> {
    None
}

#[cfg(all(test, target_os = "linux"))]
mod tests {
    use super::*;
    use std::fs;
    use std::path::PathBuf;

    #[test]
    fn recently_written_data_can_be_read_from_the_page_cache() {
        for folder in [std::env::temp_dir(), PathBuf::from("/dev/shm")] {
            let path = folder.join(format!("page-cache-{}", std::process::id()));
            let Ok(file) = File::create_new(&path) else { continue };
            let written: Vec<u8> = (0..100_000).map(|index| (index % 251) as u8).collect();
            file.write_all_at(&written, 0).unwrap();
            let file = File::open(&path).unwrap();
            fs::remove_file(&path).unwrap();
            for (position, length) in [
                (0, 1),
                (0, 100_000),
                (4_095, 2),
                (5_000, 70_000),
                (99_999, 1),
                (90_000, 20_000),
            ] {
                let mut read = vec![0; length];
                let count = read_cached(&file, &mut read, position as u64).unwrap();
                let expected = &written[position..(position + length).min(written.len())];
                assert_eq!(&read[..count], expected, "{length} at {position} in {folder:?}");
            }
        }
    }

    #[test]
    fn holes_in_files_are_not_in_the_page_cache_before_they_are_read() {
        let path = std::env::temp_dir().join(format!("hole-{}", std::process::id()));
        let file = File::options()
            .read(true)
            .write(true)
            .create_new(true)
            .open(&path)
            .unwrap();
        fs::remove_file(&path).unwrap();
        file.set_len(1 << 20).unwrap();
        file.write_all_at(&[1; 8192], 0).unwrap();
        for probe in [in_memory, cached_length] {
            assert_eq!(probe(&file, 100, 5_000), Some(5_000));
            assert_eq!(probe(&file, 100, 1 << 20), Some(8092));
            assert_eq!(probe(&file, 8192, 10), Some(0));
        }
    }
}
