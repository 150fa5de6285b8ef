//! What the nodes of a test remember across resets of their data, because their clients remember it, too.

use ottla_system::locks::Mutex;
use std::collections::BTreeMap;
use std::sync::atomic::AtomicI64;

/// All nodes of a cluster share one. A node whose data cannot be reset has none.
#[derive(Default)]
pub struct ResetMemory {
    /// The end of the producer ids that brokers were given.
    pub(crate) next_producer_id: AtomicI64,
    /// The GUID of the schema for each id.
    pub(crate) schemas: Mutex<BTreeMap<i32, u128>>,
}
