//! The log dirs of the simulated brokers. In some runs each broker has several, as if on separate disks. These disks
//! can fail, be taken out, be put back and be replaced.
//!
//! The files tell the state of a disk. The folder of one that has failed is renamed, and a plain file takes its place,
//! so that every access by name fails. A disk that was taken out leaves nothing in its place, and is not in `log.dirs`.

use crate::cluster::CONTROLLER;
use ottla_system::simulated::hosts::HostId;
use ottla_system::simulated::{disk, random};
use std::path::{Path, PathBuf};
use std::sync::OnceLock;
use std::{fs, io};

/// The first log dir also holds the metadata log.
const NAMES: [&str; 3] = ["a", "b", "c"];

/// Number of log dirs of each broker in this run.
static COUNT: OnceLock<usize> = OnceLock::new();

/// Sets the number of log dirs of each broker. Must be called before anything reads it.
pub fn choose(count: usize) {
    COUNT.get_or_init(|| count);
}

fn count() -> usize {
    *COUNT.get_or_init(|| 1)
}

pub fn are_several() -> bool {
    count() > 1
}

/// The folder with all files of a host.
pub fn of_host(node: HostId) -> PathBuf {
    node.to_string().into()
}

/// All log dirs of a node, whatever the state of their disks.
pub fn all(node: HostId) -> Vec<PathBuf> {
    if node >= CONTROLLER || !are_several() {
        return vec![of_host(node)];
    }
    // AlterReplicaLogDirs needs absolute paths, and these are the same in every run.
    let host = Path::new("/proc/self/cwd").join(of_host(node));
    NAMES.iter().take(count()).map(|name| host.join(name)).collect()
}

/// The log dirs that are in `log.dirs`, including those that have failed.
pub fn configured(node: HostId) -> Vec<PathBuf> {
    all(node).into_iter().filter(|dir| dir.exists()).collect()
}

pub fn working(node: HostId) -> Vec<PathBuf> {
    all(node).into_iter().filter(|dir| dir.is_dir()).collect()
}

/// One of these log dirs.
pub fn any(dirs: &[PathBuf]) -> Option<PathBuf> {
    match dirs {
        [] | [_] => dirs.first().cloned(),
        _ => dirs.get(random::below(dirs.len() as u64) as usize).cloned(),
    }
}

/// A short name for the history, such as `1-b`.
pub fn name(dir: &Path) -> String {
    let short = dir.strip_prefix("/proc/self/cwd").unwrap_or(dir);
    short.display().to_string().replace('/', "-")
}

/// The folders of a partition on all disks of a node. A move or a disk that was put back can leave more than one.
pub fn folders_of(node: HostId, partition: &str) -> Vec<PathBuf> {
    let disks = all(node).into_iter().flat_map(|dir| [away(&dir), dir]);
    let folders = disks.map(|dir| dir.join(partition));
    folders.filter(|folder| folder.is_dir()).collect()
}

/// Where the content of a log dir is while its disk has failed or is taken out.
fn away(dir: &Path) -> PathBuf {
    dir.with_extension("away")
}

/// Lets a disk fail. Files that are open can still be used, as if the page cache hid the failure for a while.
pub fn fail(dir: &Path) -> io::Result<()> {
    fs::rename(dir, away(dir))?;
    fs::write(dir, "")?;
    keep_names(dir)
}

/// Removes a disk that has failed from `log.dirs`.
pub fn take_out(dir: &Path) -> io::Result<()> {
    fs::remove_file(dir)?;
    keep_names(dir)
}

/// Makes a disk work again that has failed or was taken out.
pub fn put_back(dir: &Path) -> io::Result<()> {
    if dir.exists() {
        fs::remove_file(dir)?;
    }
    fs::rename(away(dir), dir)?;
    keep_names(dir)
}

/// Replaces a disk that has failed with an empty one, which must be formatted next.
pub fn replace(dir: &Path) -> io::Result<()> {
    put_back(dir)?;
    empty(dir)
}

/// Moves all partitions to another log dir, and removes the old one from `log.dirs`.
pub fn merge(from: &Path, into: &Path) -> io::Result<()> {
    for entry in fs::read_dir(from)? {
        let entry = entry?;
        if entry.path().is_dir() {
            fs::rename(entry.path(), into.join(entry.file_name()))?;
        }
    }
    fs::remove_dir_all(from)?;
    disk::flush_all(into)?;
    keep_names(from)
}

/// Removes everything from a log dir.
pub fn empty(dir: &Path) -> io::Result<()> {
    fs::remove_dir_all(dir)?;
    fs::create_dir(dir)?;
    keep_names(dir)
}

/// A power failure must not change which disks a host has.
pub fn keep_names(dir: &Path) -> io::Result<()> {
    match dir.parent().filter(|host| host.is_dir()) {
        Some(host) => disk::sync_all(&fs::File::open(host)?),
        None => Ok(()),
    }
}
