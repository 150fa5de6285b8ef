//! Tells the file system how the folders of partitions are used.

use std::path::Path;

/// Asks ext4 to distribute the folders in `parent` over the disk, as it does for folders in the root of a file system.
/// Otherwise the files of all partitions share a few groups of inodes, and without a journal each new file first
/// searches all inodes of its group that were freed in the last minutes. This is only a hint, and other file systems
/// refuse it.
#[cfg(target_os = "linux")]
pub fn spread_folders(parent: &Path) {
    use ottla_system::{crash_point, portable_io};
    use rustix::fs::IFlags;
    if portable_io() {
        return;
    }
    let Ok(folder) = std::fs::File::open(parent) else {
        return;
    };
    let Ok(flags) = rustix::fs::ioctl_getflags(&folder) else {
        return;
    };
    if !flags.contains(IFlags::TOPDIR) {
        crash_point::reached();
        let _ = rustix::fs::ioctl_setflags(&folder, flags | IFlags::TOPDIR);
    }
}

#[cfg(not(target_os = "linux"))]
pub fn spread_folders(_parent: &Path) {}
