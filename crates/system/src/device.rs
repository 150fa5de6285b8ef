//! Reads the kernel's counters of a block device.

use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

/// The kernel counts in sectors of this size, whatever the device uses.
const SECTOR_BYTES: u64 = 512;

/// The block device that holds a directory.
pub struct BlockDevice {
    counters: PathBuf,
}

impl BlockDevice {
    /// Returns `None` if the system does not tell. This accesses the directory, so it may block.
    pub fn of(directory: &Path) -> Option<BlockDevice> {
        if super::portable_io() {
            return None;
        }
        let device = directory.metadata().ok()?.dev() as _;
        let (major, minor) = (rustix::fs::major(device), rustix::fs::minor(device));
        let counters = format!("/sys/dev/block/{major}:{minor}/stat").into();
        Some(BlockDevice { counters })
    }

    /// Returns how many bytes the device has read and written for all programs. This never waits for the device.
    ///
    /// Returns `None` for a file system without a device of its own, such as tmpfs, Btrfs or an overlay.
    pub fn transferred_bytes(&self) -> Option<u64> {
        let counters = std::fs::read_to_string(&self.counters).ok()?;
        let field = |index| counters.split_whitespace().nth(index)?.parse::<u64>().ok();
        let (sectors_read, sectors_written) = (field(2)?, field(6)?);
        Some(sectors_read.wrapping_add(sectors_written).wrapping_mul(SECTOR_BYTES))
    }
}

#[cfg(all(test, target_os = "linux"))]
mod tests {
    use super::*;
    use std::io::Write;

    #[test]
    fn flushed_bytes_are_counted_if_the_file_system_has_a_device() {
        let transferred = |directory: &str| BlockDevice::of(Path::new(directory))?.transferred_bytes();
        assert_eq!(transferred("/dev/shm"), None);
        // In a container, this directory is usually on an overlay.
        let Some(before) = transferred("/var/tmp") else { return };
        let mut file = tempfile::tempfile_in("/var/tmp").unwrap();
        file.write_all(&vec![1; 2 << 20]).unwrap();
        file.sync_all().unwrap();
        assert!(transferred("/var/tmp").unwrap() >= before + (2 << 20));
    }
}
