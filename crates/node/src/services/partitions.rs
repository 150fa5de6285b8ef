//! The partitions of this broker, as requests use them.

use crate::replication::hosting::Hosting;
use crate::replication::replicas::Replicas;
use crate::replication::session::Sessions;
use ottla_base::clock::SharedClock;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

/// The replicas on this broker, their log dirs, and the fetch sessions of their readers.
pub struct Partitions {
    pub replicas: Arc<Replicas>,
    pub hosting: Arc<Hosting>,
    pub sessions: Sessions,
    /// State of the generator for fetch session ids. It starts with a random number.
    pub session_seed: AtomicU64,
    pub clock: SharedClock,
}

impl Partitions {
    /// A random id for a fetch session. If it is in use, the session cache takes the next free one.
    pub fn random_session_id(&self) -> i32 {
        let mut bits = self.session_seed.fetch_add(0x9e37_79b9_7f4a_7c15, Ordering::Relaxed);
        bits = (bits ^ (bits >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        bits = (bits ^ (bits >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        ((bits >> 33) as i32).max(1)
    }
}
