//! Limits of the operating system: open files, disk space, file locks.

use std::fs::{File, OpenOptions};
use std::io;
use std::os::unix::fs::MetadataExt;
use std::path::Path;

/// Raises the limit of open files as far as possible without privileges, and returns it.
pub fn raise_open_files() -> u64 {
    use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};
    /// macOS reports no hard limit, but may refuse more than its `OPEN_MAX`.
    const OPEN_MAX: u64 = 10_240;
    let Rlimit { current: soft, maximum } = getrlimit(Resource::Nofile);
    let current = maximum.or(soft.map(|soft| soft.max(OPEN_MAX)));
    let raised = setrlimit(Resource::Nofile, Rlimit { current, maximum }).is_ok();
    let allowed = if raised { current } else { soft };
    allowed.unwrap_or(u64::MAX)
}

/// The limit of open files.
pub fn max_open_files() -> u64 {
    let limit = rustix::process::getrlimit(rustix::process::Resource::Nofile);
    limit.current.unwrap_or(u64::MAX)
}

/// How the allowed number of open files is divided. Many client connections must not prevent logs from opening their
/// files.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct OpenFiles {
    /// For files of logs. Beyond this number and `spare`, those that were not used for the longest time are closed.
    pub logs: usize,
    pub connections: usize,
    /// The part of `connections` that logs may use until clients need it.
    pub spare: usize,
}

impl OpenFiles {
    /// Logs are sure of a quarter of the allowed files, but between 16 and 4096. Connections get most of the rest.
    pub fn share(allowed: u64) -> OpenFiles {
        let allowed = allowed.min(i32::MAX as u64) as usize;
        let logs = (allowed / 4).clamp(16, 4096);
        // The rest is for checkpoints, snapshots, folders, listening sockets, HTTP and connections to other nodes.
        let others = (allowed / 10).max((allowed / 4).clamp(24, 192));
        let connections = allowed.saturating_sub(logs + others).max(1);
        OpenFiles {
            logs,
            connections,
            spare: connections - connections.div_ceil(8),
        }
    }
}

/// Whether the process or the whole system has too many open files. This is temporary and does not mean that the disk
/// has failed.
pub(crate) fn is_out_of_files(error: &io::Error) -> bool {
    use rustix::io::Errno;
    [Errno::MFILE, Errno::NFILE]
        .into_iter()
        .any(|errno| error.raw_os_error() == Some(errno.raw_os_error()))
}

/// Whether the disk or the quota is full.
pub(crate) fn is_disk_full(error: &io::Error) -> bool {
    let is_final = error.get_ref().is_some();
    matches!(error.kind(), io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded) && !is_final
}

/// Whether space or file descriptors were lacking, so that the same step may succeed later.
pub fn is_shortage(error: &io::Error) -> bool {
    is_out_of_files(error) || is_disk_full(error)
}

/// Keeps a full disk from counting as a shortage. This is for steps that must not be repeated, such as a flush.
pub(crate) fn final_if_full(error: io::Error) -> io::Error {
    if is_disk_full(&error) {
        io::Error::new(error.kind(), error.to_string())
    } else {
        error
    }
}

/// Whether a read has failed because the disk cannot deliver these bytes.
pub(crate) fn is_bad_sector(error: &io::Error) -> bool {
    error.raw_os_error() == Some(rustix::io::Errno::IO.raw_os_error())
}

/// Whether the error concerns the whole disk and not just one file.
pub(crate) fn is_of_disk(error: &io::Error) -> bool {
    use rustix::io::Errno;
    [Errno::NOSPC, Errno::DQUOT, Errno::ROFS, Errno::IO]
        .into_iter()
        .any(|errno| error.raw_os_error() == Some(errno.raw_os_error()))
        || error.kind() == io::ErrorKind::StorageFull
}

/// Locks a file as Kafka does; `None` if it is already locked by another process or by this one.
pub(crate) fn lock_file(path: &Path) -> io::Result<Option<File>> {
    let file = OpenOptions::new()
        .read(true)
        .write(true)
        .create(true)
        .truncate(false)
        .open(path)?;
    // The first lock also works within this process. The second one is the kind that Java uses.
    match file.try_lock() {
        Ok(()) => {}
        Err(std::fs::TryLockError::WouldBlock) => return Ok(None),
        Err(std::fs::TryLockError::Error(error)) => return Err(error),
    }
    // Only Linux keeps the two kinds apart. On macOS the first lock excludes Java, and would exclude the second one,
    // too.
    let locked = if cfg!(target_os = "linux") {
        rustix::fs::fcntl_lock(&file, rustix::fs::FlockOperation::NonBlockingLockExclusive)
    } else {
        Ok(())
    };
    match locked {
        // A process that was ending may have removed the file since it was opened.
        Ok(()) if file.metadata()?.nlink() == 0 => Ok(None),
        Ok(()) => Ok(Some(file)),
        Err(rustix::io::Errno::AGAIN | rustix::io::Errno::ACCESS) => Ok(None),
        Err(error) => Err(error.into()),
    }
}
