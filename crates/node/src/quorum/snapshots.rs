//! The small files next to the metadata log: snapshots, `quorum-state` and `bootstrap.checkpoint`.
//!
//! Each file is written under a temporary name, flushed and renamed, so that a crash leaves either the old one or the
//! new one.
//!
//! The calls of `crash_point::reached` mark the steps at which tests interrupt this code.

use ottla_decisions::raft::quorum_state::QuorumState;
use ottla_decisions::raft::snapshot::SnapshotId;
use ottla_system as system;
use ottla_system::crash_point;
use ottla_system::crash_point::half;
use std::collections::BTreeSet;
use std::fs::File;
use std::io::Write;
use std::os::unix::fs::PermissionsExt;
use std::path::Path;
use std::{fs, io};

/// The file with the latest epoch that this node knows, its leader, and the vote of this node.
const QUORUM_STATE: &str = "quorum-state";
/// The file with the first records of a new cluster. It is in the log dir itself, not in the folder of the metadata
/// log.
pub const BOOTSTRAP: &str = "bootstrap.checkpoint";
/// Exists if a leader has asked this controller to give up committed records. It has the reason as text.
pub const CONFLICT: &str = ".ottla_conflict";
/// Size limit for the files that formatting writes. Later snapshots have none, because the log before them may be gone.
const MAX_FILE_BYTES: u64 = 1 << 31;

/// Lists the complete snapshots in a folder. Removes incomplete ones and those that are marked as deleted.
pub fn find(folder: &Path) -> io::Result<BTreeSet<SnapshotId>> {
    let mut found = BTreeSet::new();
    for entry in fs::read_dir(folder)? {
        let entry = entry?;
        let name = entry.file_name();
        let Some(name) = name.to_str() else { continue };
        if name.ends_with(".checkpoint.part") || name.ends_with(".checkpoint.deleted") {
            crash_point::reached();
            fs::remove_file(entry.path())?;
        } else {
            found.extend(SnapshotId::parse(name));
        }
    }
    Ok(found)
}

/// Reads a whole snapshot into memory, without checking its content.
pub fn read(folder: &Path, id: SnapshotId) -> io::Result<Vec<u8>> {
    fs::read(folder.join(id.file_name()))
}

/// Reads `bootstrap.checkpoint`; `None` if it does not exist. It has no effect once its records are in the log.
pub fn read_bootstrap(folder: &Path) -> io::Result<Option<Vec<u8>>> {
    read_if_present(&folder.join(BOOTSTRAP))
}

/// Reads the snapshot that formatting has written; `None` if it does not exist.
pub fn read_first(folder: &Path) -> io::Result<Option<Vec<u8>>> {
    read_if_present(&folder.join(SnapshotId::FORMATTED.file_name()))
}

fn read_if_present(path: &Path) -> io::Result<Option<Vec<u8>>> {
    match read_file(path) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
        other => other.map(Some),
    }
}

fn read_file(path: &Path) -> io::Result<Vec<u8>> {
    if fs::metadata(path)?.len() > MAX_FILE_BYTES {
        return Err(io::Error::new(io::ErrorKind::InvalidData, "the file is too large"));
    }
    fs::read(path)
}

/// Writes a complete snapshot, and makes it read-only. It is on the disk when this returns.
pub fn write(folder: &Path, id: SnapshotId, bytes: &[u8]) -> io::Result<()> {
    let part = folder.join(format!("{}.part", id.file_name()));
    if let Err(error) = write_read_only(&part, bytes) {
        // On a full disk, the part would take the room that the log needs.
        let _ = fs::remove_file(&part);
        return Err(error);
    }
    crash_point::reached();
    fs::rename(&part, folder.join(id.file_name()))?;
    sync(folder)
}

fn write_read_only(path: &Path, bytes: &[u8]) -> io::Result<()> {
    crash_point::reached();
    let mut file = File::create(path)?;
    crash_point::reached_before_writing(|| (&file).write_all(half(bytes)))?;
    file.write_all(bytes)?;
    file.set_permissions(fs::Permissions::from_mode(0o400))?;
    crash_point::reached();
    system::sync_all(&file)
}

/// Deletes everything that can be fetched from the quorum leader again. `quorum-state` stays, because it holds this
/// node's latest epoch and vote.
pub fn throw_away_log(folder: &Path) -> io::Result<()> {
    for entry in fs::read_dir(folder)? {
        let entry = entry?;
        if entry.file_name() != QUORUM_STATE && entry.file_type()?.is_file() {
            crash_point::reached();
            fs::remove_file(entry.path())?;
        }
    }
    Ok(())
}

/// Leaves only the snapshots and `quorum-state` in use. The segments are kept as `*.stray`, because the other
/// controllers may be damaged, too.
pub fn set_log_aside(folder: &Path) -> io::Result<()> {
    let mut paths = fs::read_dir(folder)?
        .map(|entry| Ok(entry?.path()))
        .collect::<io::Result<Vec<_>>>()?;
    // The last segment goes first, so that a crash leaves no gap.
    paths.sort();
    for path in paths
        .iter()
        .rev()
        .filter(|path| path.is_file() && !path.ends_with(QUORUM_STATE))
    {
        crash_point::reached();
        match path.extension().and_then(|kind| kind.to_str()) {
            Some("checkpoint" | "stray") => {}
            Some("log") => fs::rename(path, path.with_extension("stray"))?,
            _ => fs::remove_file(path)?,
        }
    }
    sync(folder)
}

pub fn remove(folder: &Path, id: SnapshotId) -> io::Result<()> {
    crash_point::reached();
    fs::remove_file(folder.join(id.file_name()))
}

/// Size of a snapshot in bytes; 0 if the file cannot be accessed.
pub fn size(folder: &Path, id: SnapshotId) -> u64 {
    fs::metadata(folder.join(id.file_name())).map_or(0, |metadata| metadata.len())
}

/// Reads `quorum-state`. `None` if the file is missing or unreadable; then the epochs in the log count.
pub fn read_quorum_state(folder: &Path) -> io::Result<Option<QuorumState>> {
    match fs::read(folder.join(QUORUM_STATE)) {
        Ok(bytes) => Ok(std::str::from_utf8(&bytes).ok().and_then(QuorumState::parse)),
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
        Err(error) => Err(error),
    }
}

/// Replaces `quorum-state`, which has the latest epoch and its leader. It is on the disk when this returns.
pub fn write_quorum_state(folder: &Path, state: &QuorumState) -> io::Result<()> {
    replace_text(folder, QUORUM_STATE, &state.to_text())
}

/// Creates the file `CONFLICT`. It is on the disk when this returns.
pub fn write_conflict(folder: &Path, reason: &str) -> io::Result<()> {
    replace_text(folder, CONFLICT, reason)
}

fn replace_text(folder: &Path, name: &str, text: &str) -> io::Result<()> {
    let part = folder.join(format!("{name}.tmp"));
    crash_point::reached();
    let mut file = File::create(&part)?;
    crash_point::reached();
    file.write_all(text.as_bytes())?;
    crash_point::reached();
    system::sync_all(&file)?;
    crash_point::reached();
    fs::rename(&part, folder.join(name))?;
    sync(folder)
}

/// Flushes the folder, so that new names survive a crash. Only Unix allows opening a folder.
pub fn sync(folder: &Path) -> io::Result<()> {
    crash_point::reached();
    if cfg!(unix) {
        system::sync_all(&File::open(folder)?)
    } else {
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    #[cfg_attr(not(target_os = "linux"), ignore = "needs /dev/full")]
    fn a_snapshot_that_does_not_fit_on_the_disk_leaves_no_file() {
        let folder = system::Scratch::make().unwrap();
        let id = SnapshotId {
            end_offset: 5,
            epoch: 1,
        };
        std::os::unix::fs::symlink("/dev/full", folder.path().join(format!("{}.part", id.file_name()))).unwrap();
        assert!(write(folder.path(), id, b"snapshot").is_err());
        assert_eq!(fs::read_dir(folder.path()).unwrap().count(), 0);
    }
}
