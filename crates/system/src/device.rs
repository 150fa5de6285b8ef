//! Reads the kernel's counters of a block device, and its limit for unwritten bytes.

use std::fs::read_to_string;
use std::os::unix::fs::MetadataExt;
use std::path::Path;

/// The kernel counts in sectors of this size, whatever the device uses.
const SECTOR_BYTES: u64 = 512;

/// The block device that holds a directory.
pub struct BlockDevice {
    /// `MAJOR:MINOR`, which is its name in sysfs.
    number: String,
}

impl BlockDevice {
    /// Returns `None` if the system does not tell. This accesses the directory, so it may block.
    pub fn of(directory: &Path) -> Option<BlockDevice> {
        if super::portable_io() {
            return None;
        }
        let device = directory.metadata().ok()?.dev() as _;
        let number = format!("{}:{}", rustix::fs::major(device), rustix::fs::minor(device));
        Some(BlockDevice { number })
    }

    /// Returns how many bytes the device has read and written for all programs. This never waits for the device.
    ///
    /// Returns `None` for a file system without a device of its own, such as tmpfs, Btrfs or an overlay.
    pub fn transferred_bytes(&self) -> Option<u64> {
        let counters = read_to_string(format!("/sys/dev/block/{}/stat", self.number)).ok()?;
        let field = |index| counters.split_whitespace().nth(index)?.parse::<u64>().ok();
        let (sectors_read, sectors_written) = (field(2)?, field(6)?);
        Some(sectors_read.wrapping_add(sectors_written).wrapping_mul(SECTOR_BYTES))
    }

    fn max_dirty_bytes(&self) -> Option<u64> {
        // This is where writers are paused. By default, the kernel begins to write at half of it.
        let max_bytes = read_to_string(format!("/sys/class/bdi/{}/max_bytes", self.number)).ok()?;
        Some(max_bytes.trim().parse::<u64>().ok()? / 2)
    }
}

/// Returns how many unwritten bytes Linux allows on the disk of this directory before it writes them by itself. That
/// depends on the machine, the container and the device. Returns `None` if the system does not tell.
pub fn max_dirty_bytes(directory: &Path) -> Option<u64> {
    let of_device = BlockDevice::of(directory)?.max_dirty_bytes();
    let of_container = super::memory_limit().map(|limit| limit as u64 / 10);
    let limits = [max_dirty_bytes_of_machine(), of_device, of_container];
    limits.into_iter().flatten().min()
}

fn max_dirty_bytes_of_machine() -> Option<u64> {
    let counters = read_to_string("/proc/vmstat").ok()?;
    let mut lines = counters.lines();
    let pages = lines.find_map(|line| line.strip_prefix("nr_dirty_background_threshold "))?;
    Some(pages.parse::<u64>().ok()? * rustix::param::page_size() as u64)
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
