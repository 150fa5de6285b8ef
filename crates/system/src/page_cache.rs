//! Reads the part of a file that is in the page cache, and reports when a read would have to wait for the disk.

use std::fs::File;
use std::io;

/// Like `read_at`, but returns fewer bytes if only the beginning is cached, and `WouldBlock` if nothing is cached or
/// the system cannot tell.
#[cfg(target_os = "linux")]
pub fn read_cached(file: &File, buffer: &mut [u8], position: u64) -> io::Result<usize> {
    use rustix::io::{Errno, ReadWriteFlags};
    use std::os::unix::fs::FileExt;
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
    use std::os::unix::fs::FileExt;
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
