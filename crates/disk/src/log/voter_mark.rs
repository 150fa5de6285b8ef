//! The file `.ottla_voter` beside the folder of the metadata log. It shows that one of several controllers has had a log
//! there.
//!
//! The other controllers rely on the records that this one has confirmed. If its log is deleted, it must not vote under
//! the same directory id, because it could elect a controller that lacks these records.

use crate::storage::replace::{read_small, remove_if_there, replace, sync};
use ottla_base::types::Uuid;
use std::io;
use std::path::{Path, PathBuf};

const NAME: &str = ".ottla_voter";

/// The mark of one voter.
pub struct VoterMark {
    /// The folder of the metadata log.
    folder: PathBuf,
    /// The cluster id and the directory id. After a new format with another one of them, the old mark does not count.
    content: Vec<u8>,
}

fn path_beside(folder: &Path) -> PathBuf {
    folder.with_file_name(NAME)
}

fn read(folder: &Path) -> Option<Vec<u8>> {
    read_small(&path_beside(folder), 1024).ok().flatten()
}

/// The folder is flushed first, so that a power failure cannot leave the mark without a segment.
fn write(folder: &Path, content: &[u8]) -> io::Result<()> {
    sync(folder)?;
    replace(&path_beside(folder), content, true)
}

impl VoterMark {
    pub fn new(folder: PathBuf, cluster_id: &str, directory: Uuid) -> VoterMark {
        let content = format!("{cluster_id} {directory}\n").into_bytes();
        VoterMark { folder, content }
    }

    pub fn is_there(&self) -> bool {
        read(&self.folder).as_ref() == Some(&self.content)
    }

    /// Fails if the log was deleted. Call this before the log is opened, which creates a segment.
    pub fn check(&self) -> Result<(), String> {
        let mut files = std::fs::read_dir(&self.folder).into_iter().flatten().flatten();
        if !self.is_there() || files.any(|file| file.path().extension().is_some_and(|kind| kind == "log")) {
            return Ok(());
        }
        Err(format!(
            "it was deleted, and this controller must not vote without it. Copy the folder from the active controller, \
             or empty the log dir and format it with --no-initial-controllers. If all controllers begin anew, delete {}",
            path_beside(&self.folder).display()
        ))
    }

    /// Call this once the log is open.
    pub fn set(&self) -> io::Result<()> {
        if self.is_there() {
            return Ok(());
        }
        write(&self.folder, &self.content)
    }
}

/// Removes the mark while `replace_log` runs, because a crash in it may leave no segment.
pub fn without_voter_mark<E: From<io::Error>>(
    folder: &Path,
    replace_log: impl FnOnce() -> Result<(), E>,
) -> Result<(), E> {
    let Some(content) = read(folder) else {
        return replace_log();
    };
    remove_if_there(&path_beside(folder))?;
    sync(&path_beside(folder))?;
    replace_log()?;
    Ok(write(folder, &content)?)
}
