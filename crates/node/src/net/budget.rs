//! `queued.max.request.bytes`: limits the memory that the requests of all connections use together. At the limit, no
//! further requests are read.

use bytes::Bytes;
use std::sync::Arc;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

/// The limit, shared by all connections of the broker or of the controller.
#[derive(Clone)]
pub struct Budget {
    /// One permit for each byte that is not in use.
    free: Arc<Semaphore>,
    /// The limit in bytes.
    whole: usize,
}

/// The part of the budget that one request uses.
pub struct Share {
    _permit: OwnedSemaphorePermit,
}

/// The bytes of a request with its share of the budget. The share becomes free once all references to the bytes are
/// dropped.
struct BudgetedBytes {
    bytes: Bytes,
    _share: Share,
}

impl AsRef<[u8]> for BudgetedBytes {
    fn as_ref(&self) -> &[u8] {
        &self.bytes
    }
}

impl Budget {
    /// Returns `None` if there is no limit.
    pub fn of(limit: i64) -> Option<Budget> {
        let whole = usize::try_from(limit).ok().filter(|whole| *whole > 0)?;
        let whole = whole.min(Semaphore::MAX_PERMITS);
        Some(Budget {
            free: Arc::new(Semaphore::new(whole)),
            whole,
        })
    }

    /// Takes a share, in the order of the calls. A request larger than the whole budget takes all of it.
    pub async fn share(&self, size: usize) -> Option<Share> {
        let size = u32::try_from(size.min(self.whole)).unwrap_or(u32::MAX);
        // The semaphore is never closed.
        let permit = self.free.clone().acquire_many_owned(size).await.ok()?;
        Some(Share { _permit: permit })
    }
}

impl Share {
    /// Ties the share to the bytes of its request.
    pub fn hold(self, bytes: Bytes) -> Bytes {
        Bytes::from_owner(BudgetedBytes { bytes, _share: self })
    }
}
