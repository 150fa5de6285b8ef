//! Notices requests that were held up until after their client had closed the connection.

use ottla_base::clock::Clock;
use ottla_base::system::Instant;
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

    /// Call this after each request, unless the client has left.
    pub fn note_presence(&mut self, clock: &dyn Clock) {
        self.suspended_ms = clock.suspended_ms();
    }

    /// Whether the next request may have waited behind slow ones, or while this process was suspended.
    pub fn is_held_up(&self, clock: &dyn Clock) -> bool {
        // The clock notices a suspension when it is read.
        clock.uptime();
        self.queued_since.elapsed() >= HELD_UP || clock.suspended_ms() != self.suspended_ms
    }
}
