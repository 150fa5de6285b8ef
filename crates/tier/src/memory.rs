//! Limits the memory for data that is on its way to or from the store.

use bytes::Bytes;
use std::sync::Arc;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

/// Memory is counted in these units, which also limits the number of tiny reservations.
const UNIT: u64 = 16 << 10;

/// A part of `ottla.remote.storage.memory.bytes`.
pub struct Memory {
    free: Arc<Semaphore>,
    units: u64,
}

/// Memory that is counted until this is dropped.
pub struct Reservation(OwnedSemaphorePermit);

impl Memory {
    pub fn new(bytes: usize) -> Memory {
        let units = (bytes as u64 / UNIT).clamp(1, u32::MAX.into());
        let free = Arc::new(Semaphore::new(units as usize));
        Memory { free, units }
    }

    pub async fn reserve(&self, bytes: u64) -> Reservation {
        let permit = self.free.clone().acquire_many_owned(self.units_for(bytes)).await;
        Reservation(permit.expect("the semaphore is never closed"))
    }

    pub fn try_reserve(&self, bytes: u64) -> Option<Reservation> {
        self.free
            .clone()
            .try_acquire_many_owned(self.units_for(bytes))
            .ok()
            .map(Reservation)
    }

    /// A batch or an index that is larger than the whole memory gets all of it.
    fn units_for(&self, bytes: u64) -> u32 {
        bytes.div_ceil(UNIT).clamp(1, self.units) as u32
    }
}

struct Counted {
    bytes: Bytes,
    _memory: Reservation,
}

impl AsRef<[u8]> for Counted {
    fn as_ref(&self) -> &[u8] {
        &self.bytes
    }
}

impl Reservation {
    /// Keeps the memory counted for as long as any part of the result is in use.
    pub fn attach(self, bytes: Bytes) -> Bytes {
        Bytes::from_owner(Counted { bytes, _memory: self })
    }

    pub fn shrink_to(&mut self, bytes: u64) {
        let surplus = self
            .0
            .num_permits()
            .saturating_sub(bytes.div_ceil(UNIT).max(1) as usize);
        drop(self.0.split(surplus));
    }
}
