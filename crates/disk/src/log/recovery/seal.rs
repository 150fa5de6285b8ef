//! Tells a file that has only got a new owner, mode or label from one that was overwritten with an older copy.
//!
//! Both keep their inode and get a new change time, and `cp -a` restores all else that it can see. So the seal is
//! something that it cannot see: disk space that is reserved beyond the end of the file. Tools truncate a file when
//! they overwrite it, and that frees this space.

use std::fs::{File, Metadata};
use std::os::unix::fs::MetadataExt;

/// More than a file system needs for the extended attributes of a file.
const BYTES: u64 = 64 << 10;

/// Seals a file if the disk allows it. Without a seal, `chown` looks like a restore, which is the safe side.
#[cfg(target_os = "linux")]
pub(crate) fn set(file: &File) {
    /// No sealed file grows this far.
    const POSITION: u64 = 1 << 30;
    let _ = rustix::fs::fallocate(file, rustix::fs::FallocateFlags::KEEP_SIZE, POSITION, BYTES);
}

#[cfg(not(target_os = "linux"))]
pub(crate) fn set(_: &File) {}

pub(crate) fn is_intact(file: &Metadata) -> bool {
    file.blocks().saturating_mul(512).saturating_sub(file.len()) >= BYTES
}
