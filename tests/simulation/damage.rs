//! Damages the files of one broker while it is stopped. No acknowledged record may be lost, because other replicas have
//! them.

use crate::cluster::Cluster;
use crate::fault_model::Row;
use crate::history::History;
use crate::log_dirs;
use crate::topics::LONG;
use ottla_disk::storage::checksummed;
use ottla_disk::storage::folder::MANIFEST;
use ottla_records::batch::batches;
use ottla_records::header::HEADER_SIZE;
use ottla_system::simulated::hosts::HostId;
use ottla_system::simulated::{disk, random};
use std::collections::BTreeMap;
use std::ffi::OsStr;
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};
use std::time::Duration;
use std::{fs, io};
use tokio::time::sleep;

pub const PAGE: u64 = 4096;
pub const FIRST_SEGMENT: &str = "00000000000000000000.log";
const METADATA_LOG: &str = "__cluster_metadata-0";

/// A kind of damage to a stopped broker's files.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Damage {
    /// Removes the segments of some partitions, but not their other files.
    MissingLogs,
    /// Removes random files of some partitions.
    MissingFiles,
    EmptyFiles,
    HalfFiles,
    MissingPartitions,
    /// Restores some partitions from a copy that was made while the broker ran.
    OldPartitions,
    /// Restores the whole folder from such a copy.
    OldFolder,
    /// The same, but as rsync does it: files that are equal to their copy stay untouched.
    OldFolderInPlace,
    /// The same, but the hidden files of the log dir stay, as with `rm -r dir/*; cp -r copy/* dir`.
    OldVisibleFiles,
    /// Copies the old files over the folder, and removes nothing.
    OldFilesOnTop,
    /// Brings back the old files that no longer exist, as if the folder was copied twice to the same place.
    OldFilesAdded,
    /// Removes the first segment of some partitions that have several.
    MissingFirstSegment,
    /// Removes their last segment that has records.
    MissingLastSegment,
    /// Replaces the disk with an empty one and formats it again.
    EmptyDisk,
    /// The same, but with the directory id of the old disk.
    EmptyDiskWithOldId,
    /// Zeroes the second page of each segment, as a power failure can do.
    LostPage,
    /// Flips a bit in the first batch of each segment. No start notices that, because the sizes are right.
    FlippedBit,
    /// Flips a bit in the base offset of the first segment's last batch. No checksum covers that field.
    FlippedOffset,
    /// The same in its leader epoch.
    FlippedEpoch,
    /// Flips a bit in the producer id of the first entry of each transaction index.
    FlippedTxnIndex,
    /// Removes the files that say which topic id a partition belongs to.
    NoTopicIds,
    /// Removes or empties some of the checkpoint files and hidden files of the log dir, or restores them from a copy.
    WrongCheckpoints,
    /// Removes the folders of some partitions, and leaves a log start offset for them in the checkpoint file, like that
    /// of an earlier topic with the same name.
    ForeignLogStarts,
}

const ALL: [Damage; 18] = [
    Damage::MissingLogs,
    Damage::MissingFiles,
    Damage::EmptyFiles,
    Damage::HalfFiles,
    Damage::MissingPartitions,
    Damage::OldPartitions,
    Damage::OldFolder,
    Damage::OldFolderInPlace,
    Damage::OldVisibleFiles,
    Damage::OldFilesOnTop,
    Damage::OldFilesAdded,
    Damage::MissingFirstSegment,
    Damage::MissingLastSegment,
    Damage::EmptyDisk,
    Damage::NoTopicIds,
    Damage::WrongCheckpoints,
    Damage::ForeignLogStarts,
    Damage::FlippedTxnIndex,
];

impl Damage {
    pub fn any() -> Damage {
        ALL[random::below(ALL.len() as u64) as usize]
    }

    /// Its row in the fault model, if it hits one of several replicas.
    fn row(self) -> Row {
        use Damage::*;
        match self {
            EmptyDisk => Row::A4,
            MissingLogs | MissingFiles | MissingPartitions | MissingFirstSegment | MissingLastSegment | EmptyFiles
            | HalfFiles | LostPage | FlippedBit | FlippedOffset | FlippedEpoch => Row::A5,
            OldFolder | OldFolderInPlace => Row::A6,
            // `WrongCheckpoints` may also restore an old file, which is C3.
            FlippedTxnIndex | NoTopicIds | WrongCheckpoints => Row::A7,
            OldPartitions | OldVisibleFiles | OldFilesOnTop | OldFilesAdded | EmptyDiskWithOldId | ForeignLogStarts => {
                Row::C3
            }
        }
    }

    /// Damages about half of the partitions in one log dir of a node that is stopped.
    pub fn happen(self, cluster: &Cluster, node: HostId, history: &History) -> io::Result<()> {
        self.happen_to(|_| random::once_in(2), cluster, node, history)
    }

    pub fn happen_to(
        self,
        is_hit: impl Fn(&str) -> bool,
        cluster: &Cluster,
        node: HostId,
        history: &History,
    ) -> io::Result<()> {
        let folder = log_dirs::any(&log_dirs::working(node)).ok_or(io::ErrorKind::NotFound)?;
        let copy = copy_of(&folder);
        let partitions = partitions_in(&folder)?;
        let name = |path: &PathBuf| path.file_name().unwrap_or_default().to_string_lossy().into_owned();
        let hit: Vec<&PathBuf> = partitions.iter().filter(|path| is_hit(&name(path))).collect();
        match self {
            Damage::EmptyDisk => {
                log_dirs::empty(&folder)?;
                cluster.format(node);
            }
            Damage::EmptyDiskWithOldId => {
                let identity = fs::read(folder.join("meta.properties"))?;
                log_dirs::empty(&folder)?;
                fs::write(folder.join("meta.properties"), identity)?;
            }
            // A copy that has only just begun is no folder of a node yet.
            Damage::OldFolder
            | Damage::OldFolderInPlace
            | Damage::OldVisibleFiles
            | Damage::OldFilesOnTop
            | Damage::OldFilesAdded
                if !copy.join("meta.properties").exists() => {}
            Damage::OldFolder => {
                log_dirs::empty(&folder)?;
                copy_folder(&copy, &folder)?;
            }
            Damage::OldFolderInPlace => restore_changed(&copy, &folder)?,
            Damage::OldVisibleFiles => restore_visible(&copy, &folder)?,
            Damage::OldFilesOnTop => copy_folder(&copy, &folder)?,
            Damage::OldFilesAdded => add_missing(&copy, &folder)?,
            Damage::WrongCheckpoints => damage_checkpoints(&folder, &copy)?,
            Damage::ForeignLogStarts => {
                hit.iter().try_for_each(fs::remove_dir_all)?;
                invent_log_starts(&folder, hit.iter().copied().map(name))?;
            }
            _ => {
                for partition in &hit {
                    self.hit(partition, &copy)?;
                }
            }
        }
        let names: Vec<_> = hit.into_iter().map(name).collect();
        let dir = log_dirs::name(&folder);
        let row = self.row();
        history.fault(format_args!(
            "the disk {dir} has {self:?} ({row:?}): {}",
            names.join(" ")
        ));
        disk::flush_all(&folder)
    }

    fn hit(self, partition: &Path, copy: &Path) -> io::Result<()> {
        let before = copy.join(partition.file_name().unwrap_or_default());
        match self {
            Damage::MissingPartitions => return fs::remove_dir_all(partition),
            Damage::OldPartitions => {
                if before.exists() {
                    fs::remove_dir_all(partition)?;
                    copy_folder(&before, partition)?;
                }
                return Ok(());
            }
            Damage::MissingFirstSegment => {
                let logs = segments(partition)?;
                return logs.iter().rev().skip(1).next_back().map_or(Ok(()), fs::remove_file);
            }
            Damage::MissingLastSegment => {
                let has_records = |file: &PathBuf| file.metadata().is_ok_and(|metadata| metadata.len() > 0);
                let last = segments(partition)?.into_iter().rfind(has_records);
                return last.map_or(Ok(()), fs::remove_file);
            }
            _ => {}
        }
        for file in sorted(partition)? {
            let is_log = file.extension().is_some_and(|kind| kind == "log");
            let file_is_hit = random::once_in(2);
            match self {
                Damage::MissingLogs if is_log => fs::remove_file(file)?,
                Damage::LostPage if is_log => lose_page(&file)?,
                Damage::FlippedBit if is_log => flip_bit(&file)?,
                Damage::FlippedOffset if file.ends_with(FIRST_SEGMENT) => flip_in_last_batch(&file, 5)?,
                Damage::FlippedEpoch if file.ends_with(FIRST_SEGMENT) => flip_in_last_batch(&file, 14)?,
                Damage::FlippedTxnIndex if file.extension() == Some("txnindex".as_ref()) => flip_bits_at(&file, 5, 2)?,
                Damage::NoTopicIds if file.ends_with("partition.metadata") => fs::remove_file(file)?,
                Damage::MissingFiles if file_is_hit => fs::remove_file(file)?,
                Damage::EmptyFiles if file_is_hit => cut(&file, 0)?,
                Damage::HalfFiles if file_is_hit => halve(&file)?,
                _ => {}
            }
        }
        Ok(())
    }
}

fn damage_checkpoints(folder: &Path, copy: &Path) -> io::Result<()> {
    let is_checkpoint = |path: &PathBuf| path.is_file() && !path.ends_with("meta.properties");
    for file in sorted(folder)?.into_iter().filter(is_checkpoint) {
        let older = copy.join(file.file_name().unwrap_or_default());
        match random::below(5) {
            0 => fs::remove_file(file)?,
            1 => cut(&file, 0)?,
            2 if older.exists() => drop(fs::copy(older, file)?),
            _ => {}
        }
    }
    Ok(())
}

/// Gives these partitions random entries in the checkpoint of log start offsets, and keeps the other entries.
fn invent_log_starts(folder: &Path, partitions: impl Iterator<Item = String>) -> io::Result<()> {
    let file = folder.join("log-start-offset-checkpoint");
    let text = fs::read_to_string(&file).unwrap_or_default();
    let entries = text.lines().skip(2).filter_map(|line| line.rsplit_once(' '));
    let mut starts: BTreeMap<String, String> = entries.map(|(key, start)| (key.into(), start.into())).collect();
    for partition in partitions {
        if let Some((topic, index)) = partition.rsplit_once('-') {
            starts.insert(format!("{topic} {index}"), random::below(100).to_string());
        }
    }
    let lines = starts.iter().map(|(key, start)| format!("{key} {start}\n"));
    fs::write(file, format!("0\n{}\n{}", starts.len(), String::from_iter(lines)))
}

/// Reverts one page to its last flushed state, as a power failure can do: the page in which the flushed part of a
/// segment ends. Does this only if later pages contain a whole batch. Returns the name of the file.
pub fn lose_page_within_tail(folder: &Path) -> io::Result<Option<String>> {
    let flushed = disk::flushed_files(folder)?;
    for file in segments(folder)?.into_iter().rev() {
        let name = file.file_name().unwrap_or_default();
        let length = fs::metadata(&file)?.len();
        let safe = flushed.get(name).map_or(0, |content| content.len() as u64);
        let page_end = (safe + 1).next_multiple_of(PAGE);
        if page_end + LONG.largest as u64 <= length {
            let open = fs::OpenOptions::new().write(true).open(&file)?;
            open.write_all_at(&vec![0; (page_end - safe) as usize], safe)?;
            return Ok(Some(name.to_string_lossy().into_owned()));
        }
    }
    Ok(None)
}

/// Reverts the first page of the latest segment that changed since the last flush. Returns whether there was such a
/// page.
pub fn lose_changed_page(folder: &Path) -> io::Result<bool> {
    let flushed = disk::flushed_files(folder)?;
    let Some(file) = segments(folder)?.pop() else {
        return Ok(false);
    };
    let before = file
        .file_name()
        .and_then(|name| flushed.get(name))
        .cloned()
        .unwrap_or_default();
    let now = fs::read(&file)?;
    let page = |bytes: &[u8], at: usize| {
        let mut page: Vec<u8> = bytes.iter().copied().skip(at).take(PAGE as usize).collect();
        page.resize((now.len() - at).min(PAGE as usize), 0);
        page
    };
    let mut pages = (0..now.len()).step_by(PAGE as usize);
    let Some(changed) = pages.find(|at| page(&before, *at) != page(&now, *at)) else {
        return Ok(false);
    };
    let open = fs::OpenOptions::new().write(true).open(&file)?;
    open.write_all_at(&page(&before, changed), changed as u64)?;
    Ok(true)
}

/// Appends a batch with the next offset to the first segment. Its last bytes are zeros, as after a power failure.
pub fn append_torn_batch(folder: &Path) -> io::Result<()> {
    let file = folder.join(FIRST_SEGMENT);
    let mut bytes = fs::read(&file)?;
    let last = batches(&bytes).last().ok_or(io::ErrorKind::NotFound)?;
    let size = last.size();
    let next_offset = last.header.next_offset();
    let mut torn = bytes[bytes.len() - size..].to_vec();
    torn[..8].copy_from_slice(&next_offset.to_be_bytes());
    torn[HEADER_SIZE..].fill(0);
    bytes.extend(torn);
    fs::write(file, bytes)
}

/// Notes in the manifest that the log must be copied again from this offset on.
pub fn mark_doubtful(partition: &Path, from: i64) -> io::Result<()> {
    let path = partition.join(MANIFEST);
    let metadata = fs::read_to_string(partition.join("partition.metadata"))?;
    let topic_id = metadata.split_whitespace().next_back().unwrap_or_default();
    let index = partition
        .to_str()
        .and_then(|name| name.rsplit('-').next())
        .unwrap_or_default();
    let lines = checksummed::read(&path)?.unwrap_or(format!("partition {topic_id} {index}\n"));
    fs::write(path, checksummed::encode(&format!("{lines}short {from} 0\n")))
}

/// Gives each file of a folder the content with which it was last flushed.
pub fn lose_unflushed_changes(folder: &Path) -> io::Result<()> {
    let mut flushed = disk::flushed_files(folder)?.into_iter();
    flushed.try_for_each(|(name, content)| fs::write(folder.join(name), content))
}

/// Gives the file with the log start offset its flushed content, and empties the leader epochs. That happens if they
/// were just replaced when the power failed.
pub fn lose_start_of_log(folder: &Path) -> io::Result<()> {
    let start = disk::flushed_files(folder)?.remove(OsStr::new(".ottla_start.deleted"));
    fs::write(folder.join(".ottla_start.deleted"), start.unwrap_or_default())?;
    fs::write(folder.join("leader-epoch-checkpoint"), "")
}

/// The `.log` file of the segment with this number, counted from 0.
pub fn nth_segment(folder: &Path, number: usize) -> io::Result<PathBuf> {
    let found = segments(folder)?.into_iter().nth(number);
    found.ok_or(io::ErrorKind::NotFound.into())
}

/// The `.log` files of a partition, oldest first.
pub fn segments(folder: &Path) -> io::Result<Vec<PathBuf>> {
    let mut files = sorted(folder)?;
    files.retain(|file| file.extension().is_some_and(|kind| kind == "log"));
    Ok(files)
}

fn lose_page(file: &Path) -> io::Result<()> {
    if fs::metadata(file)?.len() > 2 * PAGE {
        fs::OpenOptions::new()
            .write(true)
            .open(file)?
            .write_all_at(&[0; PAGE as usize], PAGE)
    } else {
        Ok(())
    }
}

pub fn flip_bit(file: &Path) -> io::Result<()> {
    // In the timestamp. The checksum covers it, and even a batch without records has one.
    flip_bits_at(file, 34, 2)
}

/// Does nothing if the file is too short.
pub fn flip_bits_at(file: &Path, position: usize, mask: u8) -> io::Result<()> {
    let open = fs::File::options().read(true).write(true).open(file)?;
    let mut byte = [0];
    if open.read_at(&mut byte, position as u64)? == 1 {
        open.write_all_at(&[byte[0] ^ mask], position as u64)?;
    }
    Ok(())
}

/// Adds 2^20 to the base offset of the second batch.
pub fn flip_second_offset(file: &Path) -> io::Result<()> {
    let mut bytes = fs::read(file)?;
    let second = batches(&bytes).next().ok_or(io::ErrorKind::NotFound)?.size();
    bytes[second + 5] ^= 0x10;
    fs::write(file, bytes)
}

pub fn flip_in_last_batch(file: &Path, position: usize) -> io::Result<()> {
    let mut bytes = fs::read(file)?;
    if let Some(size) = batches(&bytes).last().map(|batch| batch.size()) {
        let last = bytes.len() - size;
        bytes[last + position] ^= 1;
    }
    fs::write(file, bytes)
}

pub fn halve(file: &Path) -> io::Result<()> {
    cut(file, file.metadata()?.len() / 2)
}

fn cut(file: &Path, length: u64) -> io::Result<()> {
    fs::OpenOptions::new().write(true).open(file)?.set_len(length)
}

pub fn sorted(folder: &Path) -> io::Result<Vec<PathBuf>> {
    let entries = fs::read_dir(folder)?.map(|entry| entry.map(|entry| entry.path()));
    let mut paths = entries.collect::<io::Result<Vec<_>>>()?;
    paths.sort();
    Ok(paths)
}

/// Folders of all partitions except the metadata log.
pub fn partitions_in(folder: &Path) -> io::Result<Vec<PathBuf>> {
    let is_partition = |path: &PathBuf| {
        let name = path.file_name().unwrap_or_default().to_string_lossy();
        let number = name.rsplit_once('-').map(|(_, number)| number.parse::<u32>().is_ok());
        path.is_dir() && name != METADATA_LOG && number == Some(true)
    };
    Ok(sorted(folder)?.into_iter().filter(is_partition).collect())
}

fn copy_of(dir: &Path) -> PathBuf {
    format!("{}.copy", log_dirs::name(dir)).into()
}

fn copy_folder(from: &Path, to: &Path) -> io::Result<()> {
    fs::create_dir_all(to)?;
    for path in sorted(from)? {
        copy_into(&path, to)?;
    }
    Ok(())
}

fn add_missing(from: &Path, to: &Path) -> io::Result<()> {
    for path in sorted(from)? {
        let target = to.join(path.file_name().unwrap_or_default());
        if !target.exists() {
            copy_into(&path, to)?;
        } else if path.is_dir() {
            add_missing(&path, &target)?;
        }
    }
    Ok(())
}

/// Copies a file or a folder into a folder.
fn copy_into(path: &Path, folder: &Path) -> io::Result<()> {
    let target = folder.join(path.file_name().unwrap_or_default());
    if path.is_dir() {
        copy_folder(path, &target)
    } else {
        fs::copy(path, &target).map(drop)
    }
}

fn remove(path: &Path) -> io::Result<()> {
    if path.is_dir() {
        fs::remove_dir_all(path)
    } else {
        fs::remove_file(path)
    }
}

fn restore_visible(copy: &Path, folder: &Path) -> io::Result<()> {
    let is_visible = |path: &&PathBuf| !path.file_name().unwrap_or_default().to_string_lossy().starts_with('.');
    sorted(folder)?
        .iter()
        .filter(is_visible)
        .try_for_each(|path| remove(path))?;
    sorted(copy)?
        .iter()
        .filter(is_visible)
        .try_for_each(|path| copy_into(path, folder))
}

/// Makes a folder equal to its copy. Changed files are replaced by new ones.
fn restore_changed(copy: &Path, folder: &Path) -> io::Result<()> {
    fs::create_dir_all(folder)?;
    for path in sorted(folder)? {
        if !copy.join(path.file_name().unwrap_or_default()).exists() {
            remove(&path)?;
        }
    }
    for path in sorted(copy)? {
        let target = folder.join(path.file_name().unwrap_or_default());
        if path.is_dir() {
            restore_changed(&path, &target)?;
        } else if fs::read(&target).ok() != Some(fs::read(&path)?) {
            let new = folder.join(".restoring");
            fs::copy(&path, &new)?;
            fs::rename(new, target)?;
        }
    }
    Ok(())
}

/// Copies the log dirs of a node file by file while it runs, so the copy is not consistent.
pub async fn take_copy(node: HostId) -> io::Result<()> {
    for dir in log_dirs::working(node) {
        copy_slowly(&dir).await?;
    }
    Ok(())
}

async fn copy_slowly(folder: &Path) -> io::Result<()> {
    let copy = copy_of(folder);
    let _ = fs::remove_dir_all(&copy);
    fs::create_dir_all(&copy)?;
    for path in sorted(folder)? {
        // Files that are renamed or removed during the copy are skipped.
        let _ = copy_into(&path, &copy);
        sleep(Duration::from_millis(random::below(50))).await;
    }
    Ok(())
}

/// Sets the leader epoch of a segment's last batch to 0.
pub fn clear_last_epoch(file: &Path) -> io::Result<()> {
    let bytes = fs::read(file)?;
    let position = bytes.len() - batches(&bytes).last().map_or(0, |batch| batch.size());
    fs::File::options()
        .write(true)
        .open(file)?
        .write_all_at(&[0; 4], position as u64 + 12)
}
