//! Checksums of the transaction indexes of a log (`.ottla_txn_checksums`).
//!
//! Kafka's format has none, and an index that has lost or changed an entry makes aborted records visible. A start rebuilds each index
//! whose checksum differs. A checksum counts only while its segment keeps its size, so an outdated file does no harm.

use crate::log::replica::Log;
use crate::storage::folder::{Folder, TXN_CHECKSUMS};
use crate::storage::replace::read_if_small;
use crate::storage::segment::Segment;
use ottla_base::collections::CollectBTree;
use ottla_base::types::Offset;
use std::collections::BTreeMap;
use std::io;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use tracing::warn;

/// Enough for more than a million segments.
const MAX_BYTES: u64 = 64 << 20;

/// The checksums of the indexes that have entries, by the base offset and the size of their segment.
pub(super) type Checksums = BTreeMap<(Offset, u64), u32>;

/// Reads the lines of the file that are intact.
pub(super) fn read(folder: &Folder) -> io::Result<Checksums> {
    let entry = |line: &str| {
        let mut words = line.strip_suffix('\n')?.split(' ');
        let segment = (words.next()?.parse().ok()?, words.next()?.parse().ok()?);
        Some((segment, words.next()?.parse().ok()?))
    };
    let bytes = read_if_small(&folder.named(TXN_CHECKSUMS), MAX_BYTES)?.unwrap_or_default();
    Ok(String::from_utf8_lossy(&bytes)
        .split_inclusive('\n')
        .filter_map(entry)
        .collect_btree())
}

impl Log {
    /// Stores the checksums for all segments that get no more records. The caller holds the lock `flushing`. An error is only logged,
    /// because the log works without the file.
    pub(super) fn store_txn_checksums(&self) {
        let segments = self.segments();
        let active = usize::from(!self.closed.load(Ordering::Acquire));
        if let Err(error) = store(&self.folder, &segments[..segments.len() - active]) {
            warn!("{}: {TXN_CHECKSUMS} cannot be written: {error}", self.name);
        }
    }
}

fn store(folder: &Folder, closed: &[Arc<Segment>]) -> io::Result<()> {
    let with_entries = closed.iter().filter(|segment| segment.txn_index.file.count() > 0);
    let checksums: Checksums = with_entries
        .map(|segment| ((segment.base_offset, segment.size()), segment.txn_index.checksum()))
        .collect_btree();
    if checksums.is_empty() || read(folder)? == checksums {
        return Ok(());
    }
    let lines = checksums
        .iter()
        .map(|((base, size), checksum)| format!("{base} {size} {checksum}\n"));
    folder.store(TXN_CHECKSUMS, String::from_iter(lines).as_bytes())
}
