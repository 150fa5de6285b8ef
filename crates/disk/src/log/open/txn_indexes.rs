//! Finds transaction indexes that were lost or damaged, and rebuilds them while a log is opened.

use crate::log::epochs::Epochs;
use crate::log::extents::Extent;
use crate::log::inventory::Inventory;
use crate::log::open::LogOpener;
use crate::log::producers::Producers;
use crate::log::recover::Replay;
use crate::log::txn_checksums;
use crate::storage::producer_snapshot;
use crate::storage::replace::{read_if_small, sync_folder};
use crate::storage::segment::Segment;
use ottla_base::system::rules::{Rule, holds};
use ottla_base::types::Offset;
use std::collections::BTreeMap;
use std::io;
use std::path::PathBuf;
use std::sync::Arc;

impl LogOpener<'_> {
    /// The offset below which the transaction indexes are known to list all aborted transactions.
    pub(super) fn listed_below(&self, inventory: &Inventory) -> Offset {
        let are_whole = |had: &Extent| inventory.listed_aborted() >= had.aborted;
        self.how.extent_at_stop.filter(are_whole).map_or(0, |had| had.end)
    }

    /// Finds the transaction indexes that have changed since their checksum was stored, or that may have been restored.
    pub(super) fn verify_txn_indexes(&mut self, segments: &[Arc<Segment>], inventory: &Inventory) -> io::Result<()> {
        let may_be_restored = self.may_have_restored_indexes(inventory);
        if !inventory.has_txn_checksums && !may_be_restored {
            return Ok(());
        }
        let checksums = txn_checksums::read(self.folder)?;
        let changed = segments.iter().filter(|segment| {
            let stored = checksums.get(&(segment.base_offset, segment.size()));
            let is_restored = may_be_restored && segment.txn_index.file.count() > 0;
            stored.map_or(is_restored, |stored| *stored != segment.txn_index.checksum())
        });
        self.untrusted_lists.extend(changed.map(|segment| segment.base_offset));
        Ok(())
    }

    /// Whether an old transaction index may lie beside a newer segment. If compaction has removed its ABORT marker, consumers would
    /// drop the later records of that producer.
    fn may_have_restored_indexes(&self, inventory: &Inventory) -> bool {
        let has_more = |had: Extent| inventory.listed_aborted() > had.aborted;
        (self.how.extent_at_stop.is_some_and(has_more) || self.how.is_backup) && holds(Rule::RebuildRestoredIndexes)
    }

    /// Finds closed segments that should have a transaction index but have none.
    pub(super) fn check_lists(
        &mut self,
        segments: &[Arc<Segment>],
        trusted: usize,
        inventory: &Inventory,
        (snapshots, producers): (&BTreeMap<Offset, PathBuf>, &Producers),
    ) -> io::Result<()> {
        if let Some(had) = self.how.extent_at_stop {
            if inventory.listed_aborted() < had.aborted {
                let all = segments.iter().take(trusted).map(|segment| segment.base_offset);
                self.untrusted_lists.extend(all);
            }
            return Ok(());
        }
        let has_transactions = producers.saw_transactions();
        for (index, segment) in segments.iter().enumerate().take(trusted) {
            let files = inventory.segments.get(&segment.base_offset);
            if files.is_none_or(|files| files.txn_index.is_some() || files.log == Some(0)) {
                continue;
            }
            let had_transactions = match segments.get(index + 1) {
                // Compaction does not write empty transaction indexes.
                Some(_) if self.settings.batches.compacted && self.how.clean => false,
                Some(next) => saw_transactions(snapshots.get(&next.base_offset))?.unwrap_or(has_transactions),
                None => has_transactions,
            };
            if had_transactions && self.how.is_own {
                self.untrusted_lists.push(segment.base_offset);
            } else if had_transactions {
                segment.txn_index.file.create()?;
            }
        }
        Ok(())
    }

    /// Rebuilds the transaction indexes that cannot be trusted. Without them, read_committed consumers would see
    /// aborted records.
    pub(super) fn repair_txn_indexes(
        &mut self,
        segments: &[Arc<Segment>],
        snapshots: &BTreeMap<Offset, PathBuf>,
    ) -> io::Result<()> {
        let untrusted = std::mem::take(&mut self.untrusted_lists);
        for segment in segments
            .iter()
            .filter(|segment| untrusted.contains(&segment.base_offset))
        {
            self.warn(format!(
                "the list of aborted transactions of segment {} is made anew",
                segment.base_offset
            ));
            // Any snapshot will do: a transaction whose marker is gone adds nothing to the list.
            let (producers, _) = self.load_since(0, segments, segment.base_offset, snapshots)?;
            let mut replay = Replay::new(producers, Epochs::default(), self.how.now);
            replay.walk(segment, 0, Offset::MAX)?;
            // A power failure may bring back segments of deleted records, in any state.
            self.doubt_header(replay.broken.filter(|base| *base >= self.how.log_start))?;
            segment.txn_index.rewrite(&replay.aborted)?;
            segment.txn_index.file.create()?;
            // These segments lie below the recovery point, so no later flush would cover the index.
            segment.txn_index.file.flush()?;
        }
        // Otherwise the next power failure could take the new files, and no list would look the same as an empty one.
        if untrusted.is_empty() {
            Ok(())
        } else {
            sync_folder(&self.place.folder)
        }
    }
}

/// Whether the producer snapshot mentions any transaction; `None` if there is no readable snapshot.
fn saw_transactions(snapshot: Option<&PathBuf>) -> io::Result<Option<bool>> {
    let Some(path) = snapshot else { return Ok(None) };
    let bytes = read_if_small(path, producer_snapshot::MAX_BYTES)?;
    let entries = bytes.and_then(|bytes| producer_snapshot::decode(&bytes));
    Ok(entries.map(|entries| entries.iter().any(|entry| entry.coordinator_epoch >= 0)))
}
