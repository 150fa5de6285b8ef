//! Finds transaction indexes that were lost or damaged, and rebuilds them while a log is opened.

use crate::log::epochs::Epochs;
use crate::log::integrity::extents::Extent;
use crate::log::producers::Producers;
use crate::log::recovery::inventory::Inventory;
use crate::log::recovery::open::LogOpener;
use crate::log::recovery::recover::Replay;
use crate::storage::segment::Segment;
use ottla_types::Offset;
use ottla_types::rules::{Rule, is_switched_on};
use std::collections::BTreeMap;
use std::io;
use std::path::PathBuf;
use std::sync::Arc;

impl LogOpener<'_> {
    /// The offset below which the transaction indexes are known to list all aborted transactions.
    pub(super) fn listed_below(&self, inventory: &Inventory) -> Offset {
        let are_whole = |had: &Extent| inventory.listed_aborted() >= had.aborted;
        self.options.stop.extent().filter(are_whole).map_or(0, |had| had.end)
    }

    /// Finds the transaction indexes that differ from their checksum, or whose checksum is lost. Kafka's have none.
    pub(super) fn verify_txn_indexes(
        &mut self,
        segments: &[Arc<Segment>],
        inventory: &Inventory,
        producers: &Producers,
    ) {
        let had_aborted =
            inventory.listed_aborted() > 0 || self.options.stop.extent().is_some_and(|had| had.aborted > 0);
        let has_transactions = had_aborted || producers.saw_transactions();
        for (index, segment) in segments.iter().enumerate() {
            let is_active = index + 1 == segments.len();
            let listed = self
                .manifest
                .segments
                .get(&segment.base_offset)
                .map(|listed| listed.txn_checksum);
            let is_suspect = match listed.or(self.options.txn_checksum_at_stop.filter(|_| is_active)) {
                Some(stored) => stored != segment.txn_index.checksum(),
                // A log with one segment has no manifest, so it seems to be Kafka's once the roster is lost.
                None => {
                    has_transactions
                        && (!self.is_imported() || (segments.len() == 1 && self.options.dir_history.includes_ottla()))
                }
            };
            if is_suspect && is_switched_on(Rule::RebuildRestoredIndexes) {
                self.suspect_txn_indexes.push(segment.base_offset);
            }
        }
    }

    /// Rebuilds the transaction indexes that cannot be trusted. Without them, read_committed consumers would see
    /// aborted records.
    pub(super) fn repair_txn_indexes(
        &mut self,
        segments: &[Arc<Segment>],
        snapshots: &BTreeMap<Offset, PathBuf>,
    ) -> io::Result<()> {
        let mut untrusted = std::mem::take(&mut self.suspect_txn_indexes);
        // The scan has rebuilt the later ones.
        untrusted.retain(|base| segments.last().is_some_and(|last| *base <= last.base_offset));
        for segment in segments
            .iter()
            .filter(|segment| untrusted.contains(&segment.base_offset))
        {
            self.warn(format!(
                "the list of aborted transactions of segment {} is rebuilt",
                segment.base_offset
            ));
            // Any snapshot will do: a transaction whose marker is gone adds nothing to the list.
            let (producers, _) = self.load_since(0, segments, segment.base_offset, snapshots)?;
            let mut replay = Replay::new(producers, Epochs::default(), self.options.now);
            replay.walk(segment, 0, Offset::MAX)?;
            // A power failure may bring back segments of deleted records, in any state.
            if replay.broken.is_some_and(|base| base >= self.local_start) {
                self.request_replay(segment.base_offset);
                self.store_manifest()?;
            }
            segment.txn_index.rewrite(&replay.aborted)?;
            segment.txn_index.file.create()?;
            // These segments lie below the recovery point, so no later flush would cover the index.
            segment.txn_index.file.flush()?;
        }
        // Otherwise the next power failure could take the new files, and no list would look the same as an empty one.
        if untrusted.is_empty() {
            Ok(())
        } else {
            self.folder.sync()
        }
    }
}
