//! Compares the files of all replicas of a partition, once every broker has stopped.

use crate::cluster::{brokers, nodes};
use crate::controllers;
use crate::history::History;
use crate::log_dirs;
use ottla_records::batch::{Batch, batches};
use ottla_records::control::EndMarker;
use ottla_system::simulated::disk;
use ottla_system::simulated::hosts::HostId;
use ottla_types::part;
use std::collections::BTreeMap;
use std::hash::{DefaultHasher, Hash, Hasher};
use std::path::{Path, PathBuf};
use std::time::Duration;
use tokio::time::sleep;

/// Content of one replica: a hash of each record by offset, and the log end offset.
#[derive(Default)]
struct Content {
    records: BTreeMap<i64, u64>,
    end: i64,
}

fn content_of(folder: &Path) -> Result<Content, String> {
    let mut content = Content::default();
    let entries = std::fs::read_dir(folder).map_err(|error| error.to_string())?;
    let paths = entries.flatten().map(|entry| entry.path());
    let mut logs: Vec<_> = paths
        .filter(|path| path.extension().is_some_and(|kind| kind == "log"))
        .collect();
    logs.sort();
    // Deleted records are skipped, because a broker does not repair them after a power failure.
    let start = log_start(folder);
    let is_deleted = |next: &PathBuf| base_offset(next) <= start;
    let first = logs.iter().skip(1).take_while(|next| is_deleted(next)).count();
    let mut transactions = Transactions::default();
    for log in logs.into_iter().skip(first) {
        transactions.list(&std::fs::read(log.with_extension("txnindex")).unwrap_or_default());
        transactions.listed.retain(|(_, marker), _| *marker >= start);
        let name = log.file_stem().unwrap_or_default().to_string_lossy().into_owned();
        // The name of an empty segment also tells the log end offset.
        content.end = content.end.max(name.parse().unwrap_or(0));
        let bytes = std::fs::read(&log).map_err(|error| error.to_string())?;
        let mut whole = if base_offset(&log) < start {
            position_of(start, &bytes).unwrap_or(0)
        } else {
            0
        };
        for batch in batches(&bytes[whole..]) {
            // No checksum covers the base offset.
            if !batch.is_intact() || batch.header.base_offset < content.end {
                return Err(format!("segment {name} has a damaged batch at byte {whole}"));
            }
            transactions.check(&batch, start)?;
            whole += batch.size();
            content.end = batch.header.next_offset();
            let marks = (
                batch.header.producer_id,
                batch.header.producer_epoch,
                batch.header.is_control(),
            );
            let read = batch.for_each_record(1 << 30, |record| {
                let mut hasher = DefaultHasher::new();
                (marks, record.timestamp, record.key, record.value).hash(&mut hasher);
                content.records.insert(record.offset, hasher.finish());
                true
            });
            read.map_err(|fault| format!("segment {name}: {fault}"))?;
        }
        if whole < bytes.len() {
            return Err(format!(
                "segment {name} has no batch at byte {whole} of {}",
                bytes.len()
            ));
        }
        if let Some(((_, marker), _)) = transactions.listed.pop_first() {
            return Err(format!(
                "segment {name} lists an abort marker at {marker} that it does not have"
            ));
        }
    }
    Ok(content)
}

/// The position of the intact batch that holds this offset. The bytes before it may be damaged.
fn position_of(offset: i64, bytes: &[u8]) -> Option<usize> {
    let holds = |batch: Batch<'_>| {
        batch.is_intact() && batch.header.base_offset <= offset && offset < batch.header.next_offset()
    };
    (0..bytes.len()).find(|at| batches(&bytes[*at..]).next().is_some_and(holds))
}

/// Compares the transaction indexes of a replica with its batches. A consumer would notice a wrong entry only if that
/// replica leads, and only in some orders of transactions.
#[derive(Default)]
struct Transactions {
    /// First offsets of the entries whose marker was not seen yet, by producer id and offset of the marker.
    listed: BTreeMap<(i64, i64), i64>,
    /// The first offset of each producer's open transaction.
    open: BTreeMap<i64, i64>,
}

impl Transactions {
    /// Reads the entries by itself, so that a fault in the broker's decoder cannot hide a wrong one.
    fn list(&mut self, index: &[u8]) {
        for entry in index.as_chunks::<34>().0 {
            let number = |at| i64::from_be_bytes(part(entry, at));
            self.listed.insert((number(2), number(18)), number(10));
        }
    }

    fn check(&mut self, batch: &Batch<'_>, log_start: i64) -> Result<(), String> {
        let producer = batch.header.producer_id;
        let offset = batch.header.base_offset;
        if !batch.header.is_control() {
            if batch.header.is_transactional() && batch.header.count > 0 && offset >= log_start {
                self.open.entry(producer).or_insert(offset);
            }
            return Ok(());
        }
        let first = self.open.remove(&producer);
        if EndMarker::read(batch).is_none_or(|marker| marker.commit) {
            return Ok(());
        }
        match (first, self.listed.remove(&(producer, offset))) {
            (Some(first), listed) if listed.is_none_or(|listed| listed > first) => Err(format!(
                "the aborted transaction {first}..{offset} is listed from {listed:?}"
            )),
            _ => Ok(()),
        }
    }
}

pub fn base_offset(log: &Path) -> i64 {
    let name = log.file_stem().unwrap_or_default().to_string_lossy();
    name.parse().unwrap_or(0)
}

/// Log start offset after DeleteRecords, from the checkpoint file of the log dir, or 0 if the partition is not in it.
fn log_start(folder: &Path) -> i64 {
    let name = folder.file_name().unwrap_or_default().to_string_lossy().into_owned();
    let checkpoint = folder.with_file_name("log-start-offset-checkpoint");
    let text = std::fs::read_to_string(checkpoint).unwrap_or_default();
    let told = text.lines().find_map(|line| {
        let (partition, offset) = line.rsplit_once(' ')?;
        (partition.replace(' ', "-") == name).then(|| offset.parse().ok())?
    });
    told.unwrap_or(0)
}

/// Compares two replicas. Records at the same offset must be equal. Unless the topic is compacted, both must have the
/// same offsets, except at the start, because each replica deletes old segments at its own time.
fn difference(one: &Content, other: &Content, is_compacted: bool) -> Option<String> {
    if one.end != other.end {
        return Some(format!("their ends are {} and {}", one.end, other.end));
    }
    let first = |content: &Content| content.records.keys().next().copied().unwrap_or(i64::MAX);
    let both_from = first(one).max(first(other));
    let offsets = one.records.keys().chain(other.records.keys());
    for offset in offsets.filter(|offset| **offset >= both_from) {
        match (one.records.get(offset), other.records.get(offset)) {
            (Some(here), Some(there)) if here == there => {}
            (Some(_), Some(_)) => return Some(format!("offset {offset} has two contents")),
            _ if is_compacted => {}
            (here, _) => {
                let who = if here.is_some() { "the second" } else { "the first" };
                return Some(format!("offset {offset} is missing in {who}"));
            }
        }
    }
    None
}

/// The offset below which a power failure cannot lose records of the log in this folder.
pub fn flushed_end(folder: &Path) -> i64 {
    let mut end = stored_local_start(folder);
    let mut files = disk::flushed_files(folder).unwrap_or_default();
    // A segment whose name is not flushed may be lost, too, and the log then ends before it.
    for entry in std::fs::read_dir(folder).into_iter().flatten().flatten() {
        files.entry(entry.file_name()).or_default();
    }
    for (name, flushed) in files {
        let path = folder.join(&name);
        if path.extension().is_none_or(|kind| kind != "log") {
            continue;
        }
        // If the log was truncated and written again since the last flush, the disk still has the old records.
        let now = std::fs::read(path).unwrap_or_default();
        let same = flushed.iter().zip(&now).take_while(|(one, other)| one == other).count();
        end = batches(&flushed[..same])
            .last()
            .map_or(end, |batch| end.max(batch.header.next_offset()));
        if now != flushed {
            return end;
        }
    }
    end
}

/// The log end offset in the folder `topic-n` of one broker; `None` if the log cannot be read.
pub fn end_of(node: HostId, folder: &str) -> Option<i64> {
    replica(node, folder).ok().map(|content| content.end)
}

/// The content of the folder `topic-n`, which must be in exactly one log dir of the broker.
fn replica(node: HostId, folder: &str) -> Result<Content, String> {
    match log_dirs::folders_of(node, folder).as_slice() {
        [only] => content_of(only),
        folders => Err(format!("it has {} folders", folders.len())),
    }
}

/// The brokers whose files must be intact. A flipped bit stays until something reads it, so what that broker serves is
/// only checked while it leads.
fn intact_brokers(history: &History) -> impl Iterator<Item = &'static HostId> {
    brokers().iter().filter(|node| history.flips_in() != Some(**node))
}

/// Waits until the folder `topic-n` has the same log end offset on all brokers, and returns that offset.
pub async fn common_end(folder: &str, history: &History) -> i64 {
    loop {
        let mut ends = Vec::from_iter(intact_brokers(history).map(|node| end_of(*node, folder)));
        ends.dedup();
        if let [Some(end)] = ends[..] {
            return end;
        }
        sleep(Duration::from_millis(100)).await;
    }
}

/// Compares the folder `topic-n` of all brokers.
pub fn compare(folder: &str, is_compacted: bool, history: &History) {
    compare_below(i64::MAX, folder, is_compacted, history);
}

/// The same, but the replicas may differ from the offset `end` on.
pub fn compare_below(end: i64, folder: &str, is_compacted: bool, history: &History) {
    let mut contents = Vec::new();
    for node in intact_brokers(history) {
        match replica(*node, folder) {
            Ok(content) => contents.push((node, content)),
            Err(why) => history.wrong(format_args!("{folder} of {node} cannot be read: {why}")),
        }
    }
    for (_, content) in &mut contents {
        content.end = content.end.min(end);
        content.records.retain(|offset, _| *offset < end);
    }
    if let Some(((first, content), others)) = contents.split_first() {
        for (node, other) in others {
            if let Some(what) = difference(content, other, is_compacted) {
                history.wrong(format_args!("{folder} of {first} and {node} differ: {what}"));
            }
        }
    }
}

/// Checks that no two nodes have different records at the same offset of the metadata log. All must follow one leader.
pub fn compare_metadata(history: &History) {
    let mut known = BTreeMap::new();
    for node in nodes() {
        let records = content_of(&controllers::folder(*node)).map(|content| content.records);
        let mut records = records.unwrap_or_default().into_iter();
        if let Some((offset, _)) = records.find(|(offset, hash)| known.entry(*offset).or_insert(*hash) != hash) {
            history.wrong(format_args!(
                "the metadata log of {node} differs from another one at offset {offset}"
            ));
        }
    }
}

/// The log start offset in a partition's folder, or 0 if none is stored.
pub fn stored_start(folder: &Path) -> i64 {
    stored_offset(folder, 0)
}

/// The end of the records that are only in remote storage, or 0 if there are none.
fn stored_local_start(folder: &Path) -> i64 {
    stored_offset(folder, 2)
}

fn stored_offset(folder: &Path, word: usize) -> i64 {
    let text = std::fs::read_to_string(folder.join(".ottla_start.deleted")).unwrap_or_default();
    text.lines()
        .nth(2)
        .and_then(|line| line.split(' ').nth(word)?.parse().ok())
        .unwrap_or(0)
}
