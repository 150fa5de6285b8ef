//! Replaces small files so that a crash leaves either the old or the new one.

use ottla_system as system;
use ottla_system::crash_point;
use ottla_system::crash_point::half;
use std::fs::File;
use std::io;
use std::io::{Seek, SeekFrom, Write};
use std::path::{Path, PathBuf};

pub(crate) const TEMPORARY: &str = ".tmp";

/// Writes `<path>.tmp` and renames it to `path`. With `durable`, the file is flushed when this returns.
pub fn replace(path: &Path, bytes: &[u8], durable: bool) -> io::Result<()> {
    let temporary = with_suffix(path, TEMPORARY);
    fill(create(&temporary)?, bytes, durable)?;
    crash_point::reached();
    std::fs::rename(&temporary, path)?;
    match path.parent() {
        Some(parent) if durable => sync_folder(parent),
        _ => Ok(()),
    }
}

pub(super) fn create(path: &Path) -> io::Result<File> {
    crash_point::reached();
    crash_point::before_opening()?;
    File::create(path)
}

/// Writes and closes a new file. With `durable` it is flushed.
pub(super) fn fill(mut file: File, bytes: &[u8], durable: bool) -> io::Result<()> {
    crash_point::reached_before_writing(|| (&file).write_all(half(bytes)))?;
    file.write_all(bytes)?;
    if durable {
        crash_point::reached();
        system::sync_all(&file)?;
    }
    Ok(())
}

/// Writes a few bytes in place, without a flush. If their number is always the same, a power failure leaves the old or
/// the new ones. A file that was replaced without a flush may be empty instead.
pub(crate) fn overwrite(path: &Path, bytes: &[u8]) -> io::Result<()> {
    crash_point::reached();
    crash_point::before_opening()?;
    let mut file = File::options().write(true).create(true).truncate(false).open(path)?;
    file.write_all(bytes)?;
    // On ext4, a truncation is costly even if it removes nothing.
    if file.seek(SeekFrom::End(0))? > bytes.len() as u64 {
        file.set_len(bytes.len() as u64)?;
    }
    Ok(())
}

/// Flushes a file that was written without `durable`. A missing file is not an error.
pub fn sync(path: &Path) -> io::Result<()> {
    sync_file(path)?;
    path.parent().map_or(Ok(()), sync_folder)
}

/// Like `sync`, if the caller flushes the folder itself.
pub(crate) fn sync_file(path: &Path) -> io::Result<()> {
    crash_point::reached();
    match open(path) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
        file => system::sync_all(&file?),
    }
}

/// Makes creations, renames and removals in a folder durable.
pub(crate) fn sync_folder(path: &Path) -> io::Result<()> {
    flush_folder(&open(path)?)
}

/// Like `sync_folder`, for a folder that is open.
pub(crate) fn flush_folder(folder: &File) -> io::Result<()> {
    crash_point::reached();
    system::sync_all(folder).map_err(super::limits::final_if_full)
}

/// Opens a file or folder for reading.
pub(crate) fn open(path: &Path) -> io::Result<File> {
    crash_point::before_opening()?;
    File::open(path)
}

pub(crate) fn with_suffix(path: &Path, suffix: &str) -> PathBuf {
    let mut name = path.as_os_str().to_os_string();
    name.push(suffix);
    PathBuf::from(name)
}

/// Removes a file. A missing one is not an error.
pub(crate) fn remove_if_there(path: &Path) -> io::Result<()> {
    crash_point::reached();
    match std::fs::remove_file(path) {
        Err(error) if error.kind() != io::ErrorKind::NotFound => Err(error),
        _ => Ok(()),
    }
}

/// Renames a file. Returns `false` if it does not exist.
pub(crate) fn rename_if_there(from: &Path, to: &Path) -> io::Result<bool> {
    crash_point::reached();
    match std::fs::rename(from, to) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(false),
        done => done.map(|()| true),
    }
}

/// Reads a file of at most `limit` bytes. A larger one is an error, a missing one returns `None`.
pub(crate) fn read_small(path: &Path, limit: u64) -> io::Result<Option<Vec<u8>>> {
    let file = match open(path) {
        Ok(file) => file,
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
        Err(error) => return Err(error),
    };
    // Most of these files fit, and are then read with one call.
    let mut bytes = Vec::with_capacity(512);
    io::Read::read_to_end(&mut io::Read::take(file, limit + 1), &mut bytes)?;
    if bytes.len() as u64 > limit {
        return Err(io::Error::new(io::ErrorKind::InvalidData, "file is too large"));
    }
    Ok(Some(bytes))
}

/// Like `read_small`, for a file that can be rebuilt. One that is too large counts as missing.
pub(crate) fn read_if_small(path: &Path, limit: u64) -> io::Result<Option<Vec<u8>>> {
    match read_small(path, limit) {
        Err(error) if error.kind() == io::ErrorKind::InvalidData => Ok(None),
        read => read,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use tempfile::TempDir;

    #[test]
    fn overwriting_a_file_leaves_no_old_content() {
        let folder = TempDir::new().unwrap();
        let path = folder.path().join("note");
        for text in ["first", "a longer one", "short"] {
            overwrite(&path, text.as_bytes()).unwrap();
            assert_eq!(std::fs::read_to_string(&path).unwrap(), text);
        }
    }

    #[test]
    fn replacing_a_file_leaves_no_old_content_and_no_temporary_file() {
        let folder = TempDir::new().unwrap();
        let path = folder.path().join("checkpoint");
        for (bytes, durable) in [(&b"old, and longer"[..], false), (b"new", true)] {
            replace(&path, bytes, durable).unwrap();
            assert_eq!(read_small(&path, 100).unwrap().unwrap(), bytes);
        }
        assert!(read_small(&path, 2).is_err(), "larger than expected");
        assert_eq!(
            std::fs::read_dir(folder.path()).unwrap().count(),
            1,
            "no temporary file is left"
        );
        remove_if_there(&path).unwrap();
        remove_if_there(&path).unwrap();
        assert_eq!(read_small(&path, 2).unwrap(), None);
    }
}
