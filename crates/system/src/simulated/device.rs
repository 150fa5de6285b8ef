//! A simulated disk that writes only so many bytes per second, with a kernel that lets too many of them pile up.
//!
//! A flush or a writeback joins the end of the disk's queue. Once the log files of the host have too many unwritten
//! bytes, the kernel puts them all into that queue.

use crate::simulated::hosts;
use std::collections::BTreeMap;
use std::fs::{File, Metadata};
use std::io;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::time::Duration;
use tokio::time::Instant;

/// The kernel leaves this many unwritten bytes alone.
const MAX_DIRTY_BYTES: u64 = 128 << 10;

/// The disk of a host.
pub struct Device {
    folder: PathBuf,
    bytes_per_second: u64,
    /// By inode: up to which position a file is written or in the queue.
    queued: BTreeMap<u64, u64>,
    idle_at: Instant,
    /// From then on the disk is fast again, also for the bytes in its queue.
    ends_at: Instant,
}

impl Device {
    /// Limits the rate for this time. The files that are in the folder now count as written.
    pub fn new(folder: PathBuf, bytes_per_second: u64, time: Duration) -> Device {
        let queued = log_files(&folder).iter().map(|file| (file.ino(), file.len())).collect();
        Device {
            folder,
            bytes_per_second,
            queued,
            idle_at: Instant::now(),
            ends_at: Instant::now() + time,
        }
    }

    fn enqueue(&mut self, file: &Metadata, up_to: u64) {
        let queued = self.queued.entry(file.ino()).or_default();
        let bytes = up_to.saturating_sub(*queued);
        *queued = up_to.max(*queued).min(file.len());
        let time = Duration::from_secs_f64(bytes as f64 / self.bytes_per_second as f64);
        self.idle_at = (self.idle_at.max(Instant::now()) + time).min(self.ends_at);
    }
}

/// Makes the current task wait until a file is written up to this position, if its host has such a disk.
pub(super) fn write(file: &File, up_to: u64) -> io::Result<()> {
    let Some(life) = hosts::current() else { return Ok(()) };
    let Some(device) = &mut *life.device.lock() else {
        return Ok(());
    };
    let files = log_files(&device.folder);
    let unwritten = |file: &Metadata| {
        file.len()
            .saturating_sub(device.queued.get(&file.ino()).map_or(0, |at| *at))
    };
    if files.iter().map(unwritten).sum::<u64>() > MAX_DIRTY_BYTES {
        files.iter().for_each(|file| device.enqueue(file, file.len()));
    }
    let about = file.metadata()?;
    let is_log = files.iter().any(|file| file.ino() == about.ino());
    device.enqueue(&about, if is_log { up_to.min(about.len()) } else { 0 });
    hosts::DISK_TIME.set(hosts::DISK_TIME.get().max(device.idle_at - Instant::now()));
    Ok(())
}

/// Other files are small, or sparse. A fault may have taken a folder away.
fn log_files(folder: &Path) -> Vec<Metadata> {
    let mut files = Vec::new();
    for path in std::fs::read_dir(folder)
        .into_iter()
        .flatten()
        .flatten()
        .map(|entry| entry.path())
    {
        if path.is_dir() {
            files.extend(log_files(&path));
        } else if path.extension().is_some_and(|extension| extension == "log") {
            files.extend(path.metadata());
        }
    }
    files
}
