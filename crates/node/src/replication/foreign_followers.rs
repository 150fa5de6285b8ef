//! Tells whether any follower of this broker is Apache Kafka's. Some shortcuts are safe only if the next leader is
//! Ottla.

use crate::replication::leader::ActiveBrokers;
use ottla_system::locks::Mutex;
use ottla_types::NodeId;
use std::collections::BTreeSet;
use std::sync::atomic::{AtomicBool, Ordering};

/// The end of the client id of Ottla's fetchers.
pub(crate) const OWN_SUFFIX: &str = "-ottla";

/// The active brokers that have last fetched with another client id.
#[derive(Default)]
pub(crate) struct ForeignFollowers {
    ids: Mutex<BTreeSet<NodeId>>,
    exist: AtomicBool,
}

impl ForeignFollowers {
    pub fn exist(&self) -> bool {
        self.exist.load(Ordering::Relaxed)
    }

    pub fn note_fetch(&self, follower: NodeId, client_id: &str, active: &ActiveBrokers) {
        let is_foreign = !client_id.ends_with(OWN_SUFFIX);
        if is_foreign || self.exist() {
            let mut ids = self.ids.lock();
            ids.insert(follower);
            ids.retain(|id| active.contains_key(id) && (is_foreign || *id != follower));
            self.exist.store(!ids.is_empty(), Ordering::Relaxed);
        }
    }
}
