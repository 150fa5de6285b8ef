//! Notices requests that were held up until after their client had closed the connection.

use crate::api;
use ottla_base::clock::Clock;
use ottla_base::system::{Instant, TcpStream, has_peer_just_closed};
use std::time::Duration;

/// A client that closes its connection right after a request still expects it to be carried out.
const HELD_UP: Duration = Duration::from_secs(1);

/// What a connection knows about the departure of its client.
pub struct Departure {
    /// `Clock::suspended_ms` when the client was last known to be there.
    suspended_ms: i64,
    /// When the connection last had to wait for a request. Those behind it may have arrived at the same time.
    queued_since: Instant,
}

impl Departure {
    /// The client is there at this moment.
    pub fn new(clock: &dyn Clock) -> Departure {
        Departure {
            suspended_ms: clock.suspended_ms(),
            queued_since: Instant::now(),
        }
    }

    /// Call this for a request that has arrived just now.
    pub fn note_arrival(&mut self) {
        self.queued_since = Instant::now();
    }

    /// Call this after each request. A suspension no longer counts if the client is still there afterwards.
    pub fn note_presence(&mut self, socket: &TcpStream, clock: &dyn Clock) {
        let suspended_ms = clock.suspended_ms();
        if suspended_ms != self.suspended_ms && !has_peer_just_closed(socket) {
            self.suspended_ms = suspended_ms;
        }
    }

    /// Whether this request must be dropped, because its client may have gone on through a new connection.
    pub fn is_abandoned(&self, frame: &[u8], socket: &TcpStream, clock: &dyn Clock) -> bool {
        let may_be_late =
            api::may_hit_next_transaction(frame) || (api::is_outdated_without_client(frame) && self.is_held_up(clock));
        may_be_late && has_peer_just_closed(socket)
    }

    /// Whether the next request may have waited behind slow ones, or while this process was suspended.
    fn is_held_up(&self, clock: &dyn Clock) -> bool {
        // The clock notices a suspension when it is read.
        clock.uptime();
        self.queued_since.elapsed() >= HELD_UP || clock.suspended_ms() != self.suspended_ms
    }
}
