//! The partitions of this broker, as requests use them.

use crate::replication::replica_manager::ReplicaManager;
use crate::replication::replicas::Replicas;
use crate::replication::session::Sessions;
use crate::services::PartitionLimits;
use ottla_types::clock::SharedClock;
use ottla_types::seeded::SplitMix;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

/// The replicas on this broker, their log dirs, and the fetch sessions of their readers.
pub struct Partitions {
    /// Finds the partition that a request names.
    pub replicas: Arc<Replicas>,
    /// The log dirs, and the moves of logs between them.
    pub replica_manager: Arc<ReplicaManager>,
    /// The cache of incremental fetch sessions (KIP-227).
    pub sessions: Sessions,
    /// State of the generator for fetch session ids. It starts with a random number.
    pub session_seed: AtomicU64,
    pub clock: SharedClock,
    pub limits: PartitionLimits,
}

impl Partitions {
    /// A random id for a fetch session. If it is in use, the session cache takes the next free one.
    pub fn random_session_id(&self) -> i32 {
        let state = self.session_seed.fetch_add(SplitMix::STEP, Ordering::Relaxed);
        // Another request may draw at the same time, so the state is advanced atomically and not by the generator.
        let bits = SplitMix(state.wrapping_sub(SplitMix::STEP)).draw();
        // Ids are positive, because 0 means that there is no session.
        ((bits >> 33) as i32).max(1)
    }
}
