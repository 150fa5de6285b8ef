//! The log's part in the check for transactions whose marker a power failure has taken (`coordinator/hanging.rs`).

use crate::log::producers::Producers;
use crate::log::replica::Log;
use ottla_records::validate::Rejection;
use ottla_system::locks::atomic::{AtomicI64, Ordering};
use ottla_types::{Offset, ProducerId};

const NOTHING_HELD: Offset = -1;

/// The open transactions that refuse records and markers: those that began below an offset.
pub(crate) struct HeldTransactions {
    below: AtomicI64,
}

impl HeldTransactions {
    pub fn none() -> HeldTransactions {
        HeldTransactions {
            below: AtomicI64::new(NOTHING_HELD),
        }
    }

    fn set(&self, below: Offset) {
        self.below.store(below, Ordering::Release);
    }

    pub fn any(&self) -> bool {
        self.below.load(Ordering::Acquire) != NOTHING_HELD
    }

    /// Whether the open transaction of this producer is held. The epoch does not matter, because a batch of the next
    /// epoch would join it, too.
    pub fn includes(&self, producers: &Producers, id: ProducerId) -> bool {
        let below = self.below.load(Ordering::Acquire);
        below != NOTHING_HELD
            && producers
                .get(id)
                .and_then(|producer| producer.txn_first_offset)
                .is_some_and(|first| first < below)
    }
}

impl Log {
    /// Notes that all transactions that were open at the start have ended, so that the next start does not check again.
    pub fn markers_are_complete(&self) {
        // After an error, the next start only checks once more.
        let _ = self
            .integrity
            .force(&self.folder, |manifest| manifest.may_lack_markers = false);
    }

    /// Makes the transactions that are open now refuse records and markers, until this is called with `false`.
    /// Otherwise the next transaction of their producers could join one whose marker was lost, or decide it.
    pub fn hold_transactions(&self, holds: bool) {
        self.held.set(if holds { self.end_offset() } else { NOTHING_HELD });
    }

    /// Takes over the unfinished check for lost markers from the log that this one is about to replace.
    pub(crate) fn inherit_check(&self, other: &Log) -> Result<(), Rejection> {
        self.held.set(other.held.below.load(Ordering::Acquire));
        if other.integrity.has_lost_records() {
            self.integrity.note_lost_records();
        }
        let power_failed_at = other.integrity.power_failed_at();
        let may_lack_markers = other.integrity.may_lack_markers();
        self.guarded(self.integrity.update(&self.folder, |manifest| {
            (manifest.power_failed_at, manifest.may_lack_markers) = (power_failed_at, may_lack_markers);
        }))?;
        self.guarded(self.degrade(other.integrity.health()))
    }
}
