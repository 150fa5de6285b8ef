//! The file `.ottla_voter` beside the folder of the metadata log. It shows that one of several controllers has had a log
//! there.
//!
//! The other controllers rely on the records that this one has confirmed. If its log is deleted, it must not vote under
//! the same directory id, because it could elect a controller that lacks these records.
//!
//! The second line says how far the log was committed, to notice a log that has lost its end. That line is not flushed,
//! because an older value is still true.

use crate::storage::replace::{read_small, remove_if_there, replace, sync};
use ottla_base::types::{LeaderEpoch, Offset, Uuid};
use std::fs::OpenOptions;
use std::io;
use std::os::unix::fs::FileExt;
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

/// The second line. It has a fixed length so that it can be overwritten, and a checksum.
fn committed_line((epoch, offset): (LeaderEpoch, Offset)) -> String {
    let text = format!("{epoch:010} {offset:019}");
    format!("{text} {:08x}\n", crc32c::crc32c(text.as_bytes()))
}

/// The position of the second line in the file, and its values if it is intact.
fn find_committed(content: &[u8]) -> Option<(u64, Option<(LeaderEpoch, Offset)>)> {
    let at = content.iter().position(|byte| *byte == b'\n')? + 1;
    let line = String::from_utf8_lossy(content.get(at..)?);
    let mut words = line.split(' ');
    let (epoch, offset) = (
        words.next()?.parse().ok(),
        words.next().and_then(|word| word.parse().ok()),
    );
    Some((
        at as u64,
        epoch.zip(offset).filter(|values| committed_line(*values) == line),
    ))
}

/// Lets `choose` replace the epoch and the end offset of the committed records, if there is a mark.
pub fn note_committed(
    folder: &Path,
    choose: impl FnOnce((LeaderEpoch, Offset)) -> (LeaderEpoch, Offset),
) -> io::Result<()> {
    let Some((at, known)) = read(folder).as_deref().and_then(find_committed) else {
        return Ok(());
    };
    let line = committed_line(choose(known.unwrap_or_default()));
    OpenOptions::new()
        .write(true)
        .open(path_beside(folder))?
        .write_all_at(line.as_bytes(), at)
}

impl VoterMark {
    pub fn new(folder: PathBuf, cluster_id: &str, directory: Uuid) -> VoterMark {
        let content = format!("{cluster_id} {directory}\n").into_bytes();
        VoterMark { folder, content }
    }

    pub fn is_there(&self) -> bool {
        read(&self.folder).is_some_and(|content| content.starts_with(&self.content))
    }

    /// The epoch and the end offset of the records that earlier processes knew to be committed.
    pub fn committed(&self) -> Option<(LeaderEpoch, Offset)> {
        find_committed(&read(&self.folder).filter(|content| content.starts_with(&self.content))?)?.1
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
