//! Limits the memory that the requests of all connections use together. At the limit, no further requests are read.
//!
//! `queued.max.request.bytes` is one budget for all requests. Without it, a process with a memory limit has several for
//! large ones (`DefaultBudgets`).

use bytes::Bytes;
use ottla_system::Instant;
use std::array::from_fn;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::time::{sleep, sleep_until};

/// A client that has not sent its whole request after this time is disconnected if others wait for its share. By
/// default, clients give up on a request after the same time.
const RECEIVE_TIMEOUT: Duration = Duration::from_secs(30);
/// The least time for a request that has spent `RECEIVE_TIMEOUT` waiting for its share.
const GRACE_PERIOD: Duration = Duration::from_secs(2);
const CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// The sizes that separate the default budgets.
const SIZE_LIMITS: [usize; 2] = [256 << 10, 4 << 20];
/// Each default budget has this fraction of the memory limit.
const FRACTION: usize = 16;

/// One budget for each kind and size of request. So clients cannot keep the fetches of followers
/// from being read, and one huge request does not stop ordinary ones.
pub struct DefaultBudgets([[Option<Budget>; 3]; 4]);

/// Decides which of the `DefaultBudgets` a request uses.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum RequestKind {
    BeforeLogin,
    Produce,
    FromBroker,
    Other,
}

impl DefaultBudgets {
    pub fn new(memory_limit: usize) -> DefaultBudgets {
        DefaultBudgets(from_fn(|_| from_fn(|_| Budget::of((memory_limit / FRACTION) as i64))))
    }

    pub fn get(&self, kind: RequestKind, size: usize) -> Option<&Budget> {
        self.0[kind as usize][SIZE_LIMITS.partition_point(|limit| *limit < size)].as_ref()
    }
}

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
    permit: OwnedSemaphorePermit,
    deadline: Instant,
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
        let deadline = Instant::now() + RECEIVE_TIMEOUT;
        // The semaphore is never closed.
        let permit = self.free.clone().acquire_many_owned(size).await.ok()?;
        Some(Share {
            permit,
            deadline: deadline.max(Instant::now() + GRACE_PERIOD),
        })
    }
}

impl Share {
    /// Resolves if the request takes too long to arrive while the budget is used up.
    pub async fn overdue(&self) {
        sleep_until(self.deadline).await;
        while self.permit.semaphore().available_permits() > 0 {
            sleep(CHECK_INTERVAL).await;
        }
    }

    /// Ties the share to the bytes of its request.
    pub fn hold(self, bytes: Bytes) -> Bytes {
        Bytes::from_owner(BudgetedBytes { bytes, _share: self })
    }
}
