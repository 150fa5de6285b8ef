//! A file in each log dir that lists the replicas that have lost records, until they have copied them again.
//!
//! The start that notices a loss creates the missing folder again, or truncates the damaged log. Without this file, the
//! next start would find a shorter log without any fault, and the replica could be elected as leader.

use crate::storage::replace::{read_small, remove_if_there, replace};
use ottla_base::collections::CollectBTree;
use ottla_base::types::{PartitionId, Uuid};
use std::collections::BTreeSet;
use std::fmt::Write;
use std::io;
use std::path::Path;

const NAME: &str = ".ottla_lost";
/// Enough for a million replicas. A larger file is damaged.
const MAX_BYTES: u64 = 64 << 20;

/// Adds partitions to the list, flushes it, and returns the whole list.
pub fn add(
    dir: &Path,
    more: impl IntoIterator<Item = (Uuid, PartitionId)>,
) -> io::Result<BTreeSet<(Uuid, PartitionId)>> {
    let mut lost = read(dir)?;
    let known = lost.len();
    lost.extend(more);
    if lost.len() > known {
        write(dir, &lost)?;
    }
    Ok(lost)
}

/// Whether any replica is on the list.
pub fn exist(dir: &Path) -> bool {
    dir.join(NAME).exists()
}

fn read(dir: &Path) -> io::Result<BTreeSet<(Uuid, PartitionId)>> {
    let bytes = read_small(&dir.join(NAME), MAX_BYTES)?.unwrap_or_default();
    let text = String::from_utf8_lossy(&bytes);
    let lines = text.lines().filter_map(|line| line.split_once(' '));
    Ok(lines
        .filter_map(|(id, partition)| Some((Uuid::parse(id)?, partition.parse().ok()?)))
        .collect_btree())
}

fn write(dir: &Path, lost: &BTreeSet<(Uuid, PartitionId)>) -> io::Result<()> {
    let mut text = String::new();
    for (id, partition) in lost {
        let _ = writeln!(text, "{id} {partition}");
    }
    replace(&dir.join(NAME), text.as_bytes(), true)
}

/// Removes partitions from the list, because they are complete again or no longer assigned to this broker.
pub fn settle(dir: &Path, settled: &[(Uuid, PartitionId)]) -> io::Result<()> {
    let mut lost = read(dir)?;
    let known = lost.len();
    for replica in settled {
        lost.remove(replica);
    }
    if lost.len() == known {
        return Ok(());
    }
    if lost.is_empty() {
        return remove_if_there(&dir.join(NAME));
    }
    write(dir, &lost)
}
