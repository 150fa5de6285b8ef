//! A temporary directory in memory. It uses the memory file system (tmpfs) with the most free space. Without
//! one, as on macOS, it uses the directory for temporary files.

use rustix::fs::{FlockOperation, Mode, OFlags, flock, open, statvfs};
use std::fs::{DirBuilder, File};
use std::os::unix::fs::{DirBuilderExt, MetadataExt};
use std::path::{Path, PathBuf};
use std::{fs, io};

/// Directories where memory file systems are usually mounted.
const PLACES: [&str; 4] = ["/dev/shm", "/run", "/tmp", "/var/tmp"];
const PREFIX: &str = "ottla-memory-";
/// Number of attempts to find an unused name.
const ATTEMPTS: usize = 100;

/// The directory. It is removed on drop. If the process was killed, the next process that needs such a directory
/// removes it.
pub struct Scratch {
    path: PathBuf,
    /// False if the directory may be on a disk.
    pub is_in_memory: bool,
    /// The open directory. Its lock shows other processes that the directory is in use.
    _lock: File,
}

impl Scratch {
    /// Creates the directory, and removes those that killed processes have left.
    pub fn make() -> io::Result<Scratch> {
        Scratch::with_mounts(&fs::read_to_string("/proc/self/mounts").unwrap_or_default())
    }

    fn with_mounts(mounts: &str) -> io::Result<Scratch> {
        let mut places = Vec::from_iter(PLACES.into_iter().filter(|place| is_in_memory(mounts, place)));
        places.sort_by_key(|place| std::cmp::Reverse(free_bytes(place)));
        for place in places.into_iter().map(Path::new) {
            sweep(place);
            if let Ok(mut scratch) = Scratch::make_in(place) {
                scratch.is_in_memory = true;
                return Ok(scratch);
            }
        }
        let place = std::env::temp_dir();
        sweep(&place);
        Scratch::make_in(&place)
    }

    /// Between creating and locking the directory, another process may sweep it away. Then another name is tried.
    fn make_in(place: &Path) -> io::Result<Scratch> {
        let mut swept = io::Error::from(io::ErrorKind::NotFound);
        for _ in 0..ATTEMPTS {
            let mut random = [0; 8];
            crate::fill_random(&mut random)?;
            let path = place.join(format!("{PREFIX}{:016x}", u64::from_ne_bytes(random)));
            // Other users of this machine must not see the data.
            DirBuilder::new().mode(0o700).create(&path)?;
            match take(&path) {
                Ok(lock) => {
                    return Ok(Scratch {
                        path,
                        is_in_memory: false,
                        _lock: lock,
                    });
                }
                Err(error) => swept = error,
            }
        }
        Err(swept)
    }

    pub fn path(&self) -> &Path {
        &self.path
    }

    /// Free space in bytes.
    pub fn free_bytes(&self) -> u64 {
        free_bytes(&self.path)
    }
}

impl Drop for Scratch {
    fn drop(&mut self) {
        // If this fails, the next process removes the rest.
        let _ = fs::remove_dir_all(&self.path);
    }
}

fn is_in_memory(mounts: &str, place: &str) -> bool {
    let mut found = mounts.lines().map(|mount| mount.split(' ').skip(1));
    found.any(|mut mount| mount.next() == Some(place) && mount.next() == Some("tmpfs"))
}

fn free_bytes(place: impl AsRef<Path>) -> u64 {
    statvfs(place.as_ref()).map_or(0, |space| space.f_bavail.saturating_mul(space.f_frsize))
}

/// Locks an unused or newly created directory. It fails if another process, which removes old directories, has locked
/// it first. Other types of files with such a name, such as pipes and links, are not opened.
fn take(path: &Path) -> io::Result<File> {
    let flags = OFlags::RDONLY | OFlags::DIRECTORY | OFlags::NOFOLLOW | OFlags::CLOEXEC;
    let folder = File::from(open(path, flags, Mode::empty())?);
    flock(&folder, FlockOperation::NonBlockingLockExclusive)?;
    // The directory may have been removed between opening and locking it.
    if fs::symlink_metadata(path)?.ino() == folder.metadata()?.ino() {
        Ok(folder)
    } else {
        Err(io::ErrorKind::NotFound.into())
    }
}

/// Removes the directories of killed processes.
fn sweep(place: &Path) {
    for entry in fs::read_dir(place).into_iter().flatten().flatten() {
        let ours = entry.file_name().to_string_lossy().starts_with(PREFIX);
        // Hold the lock until the directory is removed.
        if let Some(_lock) = ours.then(|| take(&entry.path()).ok()).flatten() {
            let _ = fs::remove_dir_all(entry.path());
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn without_a_memory_file_system_the_directory_for_temporary_files_is_used() {
        let scratch = Scratch::with_mounts("").unwrap();
        let path = scratch.path().to_owned();
        assert!(!scratch.is_in_memory && path.is_dir() && path.starts_with(std::env::temp_dir()));
        drop(scratch);
        assert!(!path.exists());
    }

    #[test]
    fn only_unused_temporary_folders_are_removed() {
        let place = std::env::temp_dir().join(format!("scratch-{}", std::process::id()));
        fs::create_dir_all(place.join("kept")).unwrap();
        let scratch = Scratch::make_in(&place).unwrap();
        let mode = fs::metadata(scratch.path()).unwrap().mode();
        assert_eq!(mode & 0o777, 0o700);
        fs::create_dir_all(place.join("ottla-memory-left/data")).unwrap();
        std::os::unix::fs::symlink(place.join("kept"), place.join("ottla-memory-link")).unwrap();
        #[cfg(target_os = "linux")]
        rustix::fs::mkfifoat(rustix::fs::CWD, place.join("ottla-memory-pipe"), Mode::RWXU).unwrap();
        sweep(&place);
        assert!(scratch.path().exists() && place.join("kept").exists());
        assert!(place.join("ottla-memory-link").is_symlink());
        assert!(!place.join("ottla-memory-left").exists());
        drop(scratch);
        fs::remove_dir_all(place).unwrap();
    }

    #[test]
    fn removing_old_temporary_folders_does_not_disturb_a_starting_node() {
        let place = std::env::temp_dir().join(format!("swept-{}", std::process::id()));
        fs::create_dir_all(&place).unwrap();
        let start = || {
            for _ in 0..500 {
                sweep(&place);
                let scratch = Scratch::make_in(&place).unwrap();
                assert!(scratch.path().exists());
            }
        };
        std::thread::scope(|scope| {
            for _ in 0..8 {
                scope.spawn(start);
            }
        });
        fs::remove_dir(place).unwrap();
    }
}
