//! What the nodes of a test remember across resets of their data, because their clients remember it, too.

use bytes::Bytes;
use ottla_records::BatchSpec;
use ottla_records::control::EndMarker;
use ottla_system::locks::Mutex;
use ottla_types::{Offset, PartitionKey, ProducerId};
use std::collections::BTreeMap;
use std::sync::atomic::{AtomicI64, Ordering};

/// All nodes of a cluster share one. A node whose data cannot be reset has none.
#[derive(Default)]
pub struct ResetMemory {
    /// The end of the producer ids that brokers were given.
    next_producer_id: AtomicI64,
    /// Its value at the last reset.
    min_producer_id: AtomicI64,
    /// The GUID of the schema for each id.
    pub(crate) schemas: Mutex<BTreeMap<i32, u128>>,
    /// The offset up to which each partition was emptied.
    cleared: Mutex<BTreeMap<PartitionKey, Offset>>,
}

impl ResetMemory {
    pub(crate) fn note_producer_ids(&self, end: ProducerId) {
        self.next_producer_id.fetch_max(end, Ordering::Relaxed);
    }

    pub(crate) fn min_producer_id(&self) -> ProducerId {
        self.min_producer_id.load(Ordering::Relaxed)
    }

    pub(crate) fn note_cleared(&self, partition: PartitionKey, end: Offset) {
        self.cleared.lock().insert(partition, end);
    }

    /// Consumers go on from here. With OFFSET_OUT_OF_RANGE, they could jump to the end and miss new records.
    pub(crate) fn cleared_until(&self, partition: PartitionKey) -> Option<Offset> {
        self.cleared.lock().get(&partition).copied()
    }

    /// Call this when the logs are replaced.
    pub fn note_reset(&self) {
        self.min_producer_id
            .store(self.next_producer_id.load(Ordering::Relaxed), Ordering::Relaxed);
        self.cleared.lock().clear();
    }
}

/// A batch that consumers pass without getting a record: the end of a transaction that never was. An empty batch would
/// not do, because librdkafka takes it for a record that is too large.
pub(crate) fn marker_at(base_offset: Offset) -> Bytes {
    let marker = EndMarker {
        commit: true,
        coordinator_epoch: 0,
        timestamp: 0,
    };
    marker.batch(BatchSpec {
        base_offset,
        producer_id: ProducerId::MAX,
        producer_epoch: 0,
        ..BatchSpec::default()
    })
}
