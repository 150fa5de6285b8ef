//! The checkpoint files in a log dir, which hold one offset for each partition.
//!
//! A file is text: a line with the version 0, a line with the number of entries, and then `topic partition offset` for
//! each.

use crate::storage::replace::{read_small, replace};
use ottla_types::{Offset, PartitionId};
use std::collections::HashMap;
use std::fmt::Write;
use std::io;
use std::path::Path;

/// Up to where each log is flushed. Recovery after a crash begins there.
pub(crate) const RECOVERY_POINTS: &str = "recovery-point-offset-checkpoint";
pub(crate) const HIGH_WATERMARKS: &str = "replication-offset-checkpoint";
/// Log start offsets that DeleteRecords has moved beyond the base offset of the first segment.
pub(crate) const LOG_STARTS: &str = "log-start-offset-checkpoint";
/// Up to where each log is compacted.
pub(crate) const CLEANER_OFFSETS: &str = "cleaner-offset-checkpoint";
/// Not a file of Kafka, and not in this format: see `log/integrity/roster.rs`.
pub const ROSTER: &str = ".ottla_roster";

/// Enough for millions of partitions. A larger file is damaged.
const MAX_BYTES: u64 = 1 << 30;

/// Topic name and partition number.
pub type TopicPartition = (String, PartitionId);

/// One number for each partition, mostly an offset.
pub type Offsets = HashMap<TopicPartition, Offset>;

/// Whether a log dir has Kafka's checkpoints, but not ours.
pub fn are_from_kafka(dir: &Path) -> bool {
    dir.join(RECOVERY_POINTS).exists() && !dir.join(ROSTER).exists()
}

/// Content of a checkpoint file.
#[derive(Debug, PartialEq, Eq)]
pub enum CheckpointContent {
    Offsets(Offsets),
    /// There is no file, or it is empty.
    Missing,
    /// The file is damaged. None of its lines is used.
    Noise,
}

pub fn read(path: &Path) -> io::Result<CheckpointContent> {
    match read_small(path, MAX_BYTES) {
        Ok(None) => Ok(CheckpointContent::Missing),
        // Kafka creates the file before it writes to it.
        Ok(Some(bytes)) if bytes.is_empty() => Ok(CheckpointContent::Missing),
        Ok(Some(bytes)) => Ok(decode(&bytes).map_or(CheckpointContent::Noise, CheckpointContent::Offsets)),
        Err(error) if error.kind() == io::ErrorKind::InvalidData => Ok(CheckpointContent::Noise),
        Err(error) => Err(error),
    }
}

/// Replaces the file atomically, and flushes it.
pub fn write(path: &Path, offsets: &Offsets) -> io::Result<()> {
    replace(path, encode(offsets).as_bytes(), true)
}

fn encode(offsets: &Offsets) -> String {
    let mut text = format!("0\n{}\n", offsets.len());
    for ((topic, partition), offset) in offsets {
        // Writing to a String cannot fail.
        let _ = writeln!(text, "{topic} {partition} {offset}");
    }
    text
}

fn decode(bytes: &[u8]) -> Option<Offsets> {
    let mut offsets = Offsets::new();
    // Without the final newline, the last number may lack digits and still look valid.
    bytes.ends_with(b"\n").then_some(())?;
    let mut lines = std::str::from_utf8(bytes).ok()?.lines();
    let version = lines.next()?;
    let count: usize = lines.next()?.trim().parse().ok()?;
    for line in lines {
        let mut words = line.split_whitespace();
        let (topic, partition, offset) = (words.next()?, words.next()?, words.next()?);
        words.next().is_none().then_some(())?;
        offsets.insert((topic.to_string(), partition.parse().ok()?), offset.parse().ok()?);
    }
    (version.trim() == "0" && offsets.len() == count).then_some(offsets)
}

#[cfg(test)]
mod tests {
    use super::*;
    use tempfile::TempDir;

    #[test]
    fn offset_checkpoints_are_read_back_and_invalid_ones_are_detected() {
        let folder = TempDir::new().unwrap();
        let path = folder.path().join(HIGH_WATERMARKS);
        assert_eq!(read(&path).unwrap(), CheckpointContent::Missing);
        let offsets = Offsets::from([(("a".into(), 0), 5), (("b".into(), 12), 1 << 40)]);
        write(&path, &offsets).unwrap();
        assert_eq!(read(&path).unwrap(), CheckpointContent::Offsets(offsets));
        for (bytes, expected) in [
            (&b""[..], CheckpointContent::Missing),
            (b"0\n0\n", CheckpointContent::Offsets(Offsets::new())),
            (b"0\n1\n", CheckpointContent::Noise),
            (b"0\n1\na b c\n", CheckpointContent::Noise),
            (b"0\n1\na 1 2 3\n", CheckpointContent::Noise),
            (b"\xff\x00noise", CheckpointContent::Noise),
        ] {
            std::fs::write(&path, bytes).unwrap();
            assert_eq!(read(&path).unwrap(), expected, "{bytes:?}");
        }
    }
}
