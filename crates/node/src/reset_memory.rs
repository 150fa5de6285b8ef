//! What the nodes of a test remember across resets of their data, because their clients remember it, too.

use ottla_system::locks::Mutex;
use ottla_types::{Offset, PartitionId, Uuid};
use std::collections::BTreeMap;
use std::sync::atomic::AtomicI64;

/// All nodes of a cluster share one. A node whose data cannot be reset has none.
#[derive(Default)]
pub struct ResetMemory {
    /// The end of the producer ids that brokers were given.
    pub(crate) next_producer_id: AtomicI64,
    /// The GUID of the schema for each id.
    pub(crate) schemas: Mutex<BTreeMap<i32, u128>>,
    /// The offset up to which each partition was emptied.
    cleared: Mutex<BTreeMap<(Uuid, PartitionId), Offset>>,
}

impl ResetMemory {
    pub(crate) fn note_cleared(&self, partition: (Uuid, PartitionId), end: Offset) {
        self.cleared.lock().insert(partition, end);
    }

    /// Where a consumer at this offset goes on. With OFFSET_OUT_OF_RANGE, it could jump to the end and miss new records.
    pub(crate) fn skip_cleared(&self, partition: (Uuid, PartitionId), offset: Offset) -> Offset {
        self.cleared
            .lock()
            .get(&partition)
            .map_or(offset, |end| offset.max(*end))
    }

    /// Call this when the logs are replaced.
    pub fn forget_cleared(&self) {
        self.cleared.lock().clear();
    }
}
