//! `leader-epoch-checkpoint`: the start offset of each leader epoch of a partition.
//!
//! The file is text: a line with the version 0, a line with the number of entries, and then `epoch offset` for each.

use ottla_types::{LeaderEpoch, Offset};
use std::fmt::Write;

/// A leader epoch and its first offset.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct EpochEntry {
    pub epoch: LeaderEpoch,
    pub start: Offset,
}

/// Enough for millions of leader changes. A larger file is damaged.
pub const MAX_BYTES: u64 = 64 << 20;

pub fn encode(entries: &[EpochEntry]) -> String {
    let mut text = format!("0\n{}\n", entries.len());
    for entry in entries {
        // Writing to a String cannot fail.
        let _ = writeln!(text, "{} {}", entry.epoch, entry.start);
    }
    text
}

/// Decodes the file; `None` if it is damaged or its entries do not ascend. An empty file has no entries.
pub fn decode(bytes: &[u8]) -> Option<Vec<EpochEntry>> {
    if bytes.is_empty() {
        return Some(Vec::new());
    }
    // Without the final newline, the last number may lack digits and still look valid.
    bytes.ends_with(b"\n").then_some(())?;
    let mut lines = std::str::from_utf8(bytes).ok()?.lines();
    let version = lines.next()?;
    let count: usize = lines.next()?.trim().parse().ok()?;
    let mut entries: Vec<EpochEntry> = Vec::new();
    for line in lines {
        let (epoch, start) = line.trim().split_once(' ')?;
        let entry = EpochEntry {
            epoch: epoch.parse().ok()?,
            start: start.trim().parse().ok()?,
        };
        let ascends = entries
            .last()
            .is_none_or(|last| last.epoch < entry.epoch && last.start <= entry.start);
        (ascends && entry.epoch >= 0 && entry.start >= 0).then_some(())?;
        entries.push(entry);
    }
    (version.trim() == "0" && entries.len() == count).then_some(entries)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_leader_epoch_checkpoint_has_the_format_of_kafka() {
        let entries = [EpochEntry { epoch: 0, start: 0 }, EpochEntry { epoch: 2, start: 2000 }];
        assert_eq!(encode(&entries), "0\n2\n0 0\n2 2000\n");
        assert_eq!(decode(encode(&entries).as_bytes()).unwrap(), entries);
        assert_eq!(decode(b""), Some(vec![]));
    }

    #[test]
    fn an_invalid_leader_epoch_checkpoint_is_rejected() {
        for noise in [
            "1\n0\n",
            "0\n2\n0 0\n",
            "0\n1\n0 x\n",
            "0\n2\n3 0\n2 5\n",
            "0\n2\n3 9\n4 5\n",
            "hello",
            "0\n1\n3 50",
            "0\n",
        ] {
            assert_eq!(decode(noise.as_bytes()), None, "{noise:?}");
        }
        assert_eq!(decode(&[0xff, 0xfe]), None);
    }
}
