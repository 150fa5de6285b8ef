//! The log's part in the check for transactions whose marker a power failure has taken (`coordinator/hanging.rs`).

use crate::log::producers::Producers;
use crate::log::replica::Log;
use ottla_records::validate::Rejection;
use ottla_system::locks::atomic::Ordering;
use ottla_types::{Offset, ProducerId};

/// The value of `held_below` while no transaction is held.
pub(crate) const NOTHING_HELD: Offset = -1;

impl Log {
    /// Whether a transaction may look open only because its marker was lost before the start.
    pub fn may_lack_markers(&self) -> bool {
        self.manifest.lock().may_lack_markers
    }

    /// Notes that all transactions that were open at the start have ended, so that the next start does not check again.
    pub fn markers_are_complete(&self) {
        // After an error, the next start only checks once more.
        let _ = self.force_manifest(|manifest| manifest.may_lack_markers = false);
    }

    /// Makes the transactions that are open now refuse records and markers, until this is called with `false`. Otherwise
    /// the next transaction of their producers could join one whose marker was lost, or decide it.
    pub fn hold_transactions(&self, holds: bool) {
        let below = if holds { self.end_offset() } else { NOTHING_HELD };
        self.held_below.store(below, Ordering::Release);
    }

    pub(crate) fn holds_transactions(&self) -> bool {
        self.held_below.load(Ordering::Acquire) != NOTHING_HELD
    }

    /// Whether the open transaction of this producer is held. The epoch does not matter, because a batch of the next epoch
    /// would join it, too.
    pub(crate) fn holds_transaction_of(&self, producers: &Producers, id: ProducerId) -> bool {
        let below = self.held_below.load(Ordering::Acquire);
        below != NOTHING_HELD
            && producers
                .get(id)
                .and_then(|producer| producer.txn_first_offset)
                .is_some_and(|first| first < below)
    }

    /// Takes over the unfinished check for lost markers from the log that this one is about to replace.
    pub(crate) fn inherit_check(&self, other: &Log) -> Result<(), Rejection> {
        self.held_below
            .store(other.held_below.load(Ordering::Acquire), Ordering::Release);
        self.has_lost_records
            .fetch_or(other.has_lost_records(), Ordering::AcqRel);
        let power_failed_at = other.power_failed_at();
        let may_lack_markers = other.may_lack_markers();
        self.guarded(self.update_manifest(|manifest| {
            (manifest.power_failed_at, manifest.may_lack_markers) = (power_failed_at, may_lack_markers);
        }))?;
        self.guarded(self.degrade(other.health()))
    }
}
