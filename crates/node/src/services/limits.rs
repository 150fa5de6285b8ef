//! Limits on expensive work that all clients of a node share. The semaphores are never closed.

use crate::replication::sessionless;
use ottla_records::validate;
use ottla_system::{cores, memory_budget};
use std::sync::Arc;
use tokio::sync::Semaphore;

/// For requests that read or write partitions.
pub struct PartitionLimits {
    /// For validating batches that may take long, each with the maximum work that it allows for one batch (see
    /// `validate::validate_within`).
    ///
    /// A malicious batch of some kilobytes can take seconds to validate. So each batch is first tried with a limit that
    /// is enough for honest producers. A batch that needs more starts again under the second semaphore, where expensive
    /// batches delay only each other. Each validation may use 128 MiB of memory.
    pub validations: [(Arc<Semaphore>, u64); 2],
    /// For searches by timestamp. A batch that decompresses to gigabytes keeps a thread busy for a while.
    pub searches: Semaphore,
    /// The bytes that connections may still use to remember their previous fetch.
    pub previous_fetches: Arc<Semaphore>,
}

impl Default for PartitionLimits {
    fn default() -> PartitionLimits {
        let threads = cores().max(8);
        let tiers = [(threads, 64 << 20), (threads / 4, validate::ANY_WORK)];
        PartitionLimits {
            validations: tiers.map(|(turns, work)| (Arc::new(Semaphore::new(turns)), work)),
            searches: Semaphore::new(threads),
            previous_fetches: Arc::new(Semaphore::new(memory_budget(sessionless::MAX_BYTES))),
        }
    }
}

/// For small requests whose response may hold most of the state of the coordinators.
pub struct CoordinatorLimits {
    /// For requests that list groups or transactions.
    pub listings: Semaphore,
    /// For OffsetFetch responses that have grown large.
    pub large_responses: Semaphore,
    /// For compiling a pattern and matching it against many long transactional ids.
    pub matching: Arc<Semaphore>,
}

impl Default for CoordinatorLimits {
    fn default() -> CoordinatorLimits {
        CoordinatorLimits {
            listings: Semaphore::new(8),
            large_responses: Semaphore::new(8),
            matching: Arc::new(Semaphore::new(1)),
        }
    }
}
