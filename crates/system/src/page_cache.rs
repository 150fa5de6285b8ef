//! Reads the part of a file that is in the page cache, and reports when a read would have to wait for the disk. Also
//! finds the limit for unwritten pages.

use std::fs::File;
use std::io;
use std::os::unix::fs::{FileExt, MetadataExt};
use std::path::Path;

/// How many unwritten bytes Linux allows on the disk of this folder before it writes them by itself. That depends on
/// the machine, the container and the device. `None` if the system does not tell.
pub fn max_dirty_bytes(folder: &Path) -> Option<u64> {
    if super::portable_io() {
        return None;
    }
    let read = |path: &str| std::fs::read_to_string(path).ok();
    let of_machine = || {
        let counters = read("/proc/vmstat")?;
        let mut lines = counters.lines();
        let pages = lines.find_map(|line| line.strip_prefix("nr_dirty_background_threshold "))?;
        Some(pages.parse::<u64>().ok()? * rustix::param::page_size() as u64)
    };
    let of_device = || {
        let device = folder.metadata().ok()?.dev() as _;
        let (major, minor) = (rustix::fs::major(device), rustix::fs::minor(device));
        // This is where writers are paused. By default, the kernel begins to write at half of it.
        Some(
            read(&format!("/sys/class/bdi/{major}:{minor}/max_bytes"))?
                .trim()
                .parse::<u64>()
                .ok()?
                / 2,
        )
    };
    let of_container = super::memory_limit().map(|limit| limit as u64 / 10);
    [of_machine(), of_device(), of_container].into_iter().flatten().min()
}

/// Reads bytes that are in the page cache. Returns false if some are not, instead of waiting for a disk.
pub fn read_now(file: &File, into: &mut [u8], position: u64) -> io::Result<bool> {
    match read_cached(file, into, position) {
        Err(error) if error.kind() == io::ErrorKind::WouldBlock => Ok(false),
        read => Ok(read? == into.len()),
    }
}

/// Whether the first or the last of these bytes is known to be only on the disk. Otherwise the rest is most likely
/// cached, too.
pub fn is_cold(file: &File, position: u64, length: u32) -> io::Result<bool> {
    if super::portable_io() || length == 0 {
        return Ok(false);
    }
    let last = position + u64::from(length) - 1;
    Ok(!read_now(file, &mut [0], position)? || !read_now(file, &mut [0], last)?)
}

/// Reads bytes into the page cache. This blocks.
pub fn load_into_cache(file: &File, mut position: u64, length: u32) -> io::Result<()> {
    let mut scratch = vec![0; 128 * 1024];
    let end = position + u64::from(length);
    while position < end {
        let want = scratch.len().min((end - position) as usize);
        match file.read_at(&mut scratch[..want], position)? {
            0 => break,
            read => position += read as u64,
        }
    }
    Ok(())
}

/// Like `read_at`, but returns fewer bytes if only the beginning is cached, and `WouldBlock` if nothing is cached or
/// the system cannot tell.
#[cfg(target_os = "linux")]
pub fn read_cached(file: &File, buffer: &mut [u8], position: u64) -> io::Result<usize> {
    use rustix::io::{Errno, ReadWriteFlags};
    if super::portable_io() {
        return Err(io::ErrorKind::WouldBlock.into());
    }
    let parts = &mut [io::IoSliceMut::new(buffer)];
    match rustix::io::preadv2(file, parts, position, ReadWriteFlags::NOWAIT) {
        // File systems in memory and the overlay file systems of containers do not support this flag.
        Err(Errno::OPNOTSUPP | Errno::NOSYS | Errno::INVAL) => {
            let length = if has_no_disk(file) {
                buffer.len()
            } else {
                in_memory(file, position, buffer.len())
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
pub fn read_cached(_: &File, _: &mut [u8], _: u64) -> io::Result<usize> {
    Err(io::ErrorKind::WouldBlock.into())
}

/// Whether the file is in a memory file system. This check is faster than looking at the cached pages.
#[cfg(target_os = "linux")]
fn has_no_disk(file: &File) -> bool {
    const TMPFS: u32 = 0x0102_1994;
    rustix::fs::fstatfs(file).is_ok_and(|system| system.f_type as u32 == TMPFS)
}

/// Number of bytes from this position on that are cached. For a large range, only its beginning is checked.
#[cfg(target_os = "linux")]
fn in_memory(file: &File, position: u64, length: usize) -> usize {
    use std::os::fd::AsRawFd;
    const MAX_PAGES: usize = 256;
    let page = rustix::param::page_size();
    // A mapping must begin at a page boundary.
    let before = (position % page as u64) as usize;
    let pages = (before + length).div_ceil(page).min(MAX_PAGES);
    let mut states = [0; MAX_PAGES];
    // SAFETY: the mapping is never accessed, and ends in this block.
    unsafe {
        let shared = libc::MAP_SHARED;
        let fd = file.as_raw_fd();
        let from = (position - before as u64) as libc::off_t;
        let shown = libc::mmap(std::ptr::null_mut(), pages * page, libc::PROT_READ, shared, fd, from);
        if shown == libc::MAP_FAILED {
            return 0;
        }
        libc::mincore(shown, pages * page, states.as_mut_ptr());
        libc::munmap(shown, pages * page);
    }
    // `mincore` sets the lowest bit for each page that is in memory.
    let found = states[..pages].iter().take_while(|state| **state & 1 == 1).count();
    (found * page).saturating_sub(before).min(length)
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
        assert_eq!(in_memory(&file, 100, 1 << 20), 8092);
        assert_eq!(in_memory(&file, 8192, 10), 0);
    }
}
