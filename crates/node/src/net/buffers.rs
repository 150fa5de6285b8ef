//! A pool of receive buffers. A connection holds a buffer only while it contains a part of a request.
//!
//! Mapping fresh memory for each large request costs more than receiving it, so a limited number of unused buffers is
//! kept.
//!
//! Frames are slices of these buffers and are not copied. So a buffer can be used again only when no request refers to
//! it any more.

use bytes::{Bytes, BytesMut};
use ottla_system::locks::Mutex;
use ottla_system::{cores, memory_budget};
use std::sync::Arc;

/// Size of a small buffer. It is enough for almost every request that carries no records.
pub const SMALL: usize = 16 * 1024;
/// Maximum number of unused small buffers.
const SMALL_KEPT: usize = 256;
/// Maximum number of unused large buffers for each core.
const LARGE_KEPT_PER_CORE: usize = 8;
/// Buffers above this size are freed instead of kept.
const MAX_KEPT_BYTES: usize = 8 << 20;

/// Unused buffers, shared by all connections.
#[derive(Default)]
pub struct Buffers {
    small: Mutex<Vec<BytesMut>>,
    large: Mutex<Vec<BytesMut>>,
}

impl Buffers {
    /// A buffer for the beginning of a request.
    pub fn take(&self) -> BytesMut {
        self.take_from(&self.small, SMALL)
    }

    /// A buffer for a request that does not fit into a small one. It may have less room than the request needs.
    pub fn take_large(&self) -> BytesMut {
        self.take_from(&self.large, 4 * SMALL)
    }

    /// Returns a buffer to the pool, and discards its content. It is freed instead if it is too large or the pool is
    /// full.
    pub fn give_back(&self, mut buffer: BytesMut) {
        buffer.clear();
        // This fails if a request still uses the memory. Then the buffer is not kept.
        if !buffer.try_reclaim(SMALL) {
            return;
        }
        let (kept, max) = match buffer.capacity() {
            0..=SMALL => (&self.small, SMALL_KEPT),
            capacity if capacity <= MAX_KEPT_BYTES => (
                &self.large,
                memory_budget(LARGE_KEPT_PER_CORE * cores() * capacity) / capacity,
            ),
            _ => return,
        };
        let mut kept = kept.lock();
        if kept.len() < max {
            kept.push(buffer);
        }
    }

    /// Lets the buffer of a frame return to the pool once the frame is dropped. `rest` is what is left of that buffer.
    pub fn give_back_after(self: &Arc<Self>, frame: Bytes, rest: BytesMut) -> Bytes {
        let pool = self.clone();
        Bytes::from_owner(PooledFrame { frame, rest, pool })
    }

    fn take_from(&self, kept: &Mutex<Vec<BytesMut>>, size: usize) -> BytesMut {
        let found = kept.lock().pop();
        found.unwrap_or_else(|| BytesMut::with_capacity(size))
    }
}

struct PooledFrame {
    frame: Bytes,
    rest: BytesMut,
    pool: Arc<Buffers>,
}

impl AsRef<[u8]> for PooledFrame {
    fn as_ref(&self) -> &[u8] {
        &self.frame
    }
}

impl Drop for PooledFrame {
    fn drop(&mut self) {
        self.frame = Bytes::new();
        self.pool.give_back(std::mem::take(&mut self.rest));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_network_buffer_is_reused_after_its_request_is_dropped() {
        let buffers = Buffers::default();
        let mut buffer = buffers.take();
        buffer.extend_from_slice(&[1; 1000]);
        let at = buffer.as_ptr();
        drop(buffer.split_to(1000).freeze());
        buffers.give_back(buffer);
        let again = buffers.take();
        assert_eq!((again.as_ptr(), again.capacity()), (at, SMALL));
    }

    #[test]
    fn a_network_buffer_is_not_reused_while_a_request_uses_it() {
        let buffers = Buffers::default();
        let mut buffer = buffers.take();
        buffer.extend_from_slice(&[1; 1000]);
        let request = buffer.split_to(1000).freeze();
        buffers.give_back(buffer);
        assert_ne!(buffers.take().as_ptr(), request.as_ptr());
    }
}
