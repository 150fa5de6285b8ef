//! Notices requests that were held up until after their client had closed the connection.

use ottla_base::clock::Clock;
use std::time::Duration;

/// A client that closes its connection right after a request still expects it to be carried out.
const HELD_UP: Duration = Duration::from_secs(1);

/// What a connection knows about the departure of its client.
pub struct Departure {
    /// `Clock::suspended_ms` when the client was last known to be there.
    suspended_ms: i64,
    /// How long the requests took that ended after the client had left.
    delay: Duration,
}

impl Departure {
    /// The client is there at this moment.
    pub fn new(clock: &dyn Clock) -> Departure {
        Departure {
            suspended_ms: clock.suspended_ms(),
            delay: Duration::ZERO,
        }
    }

    /// Call this after each request. `took` is its duration if the client has left.
    pub fn note(&mut self, took: Option<Duration>, clock: &dyn Clock) {
        match took {
            Some(took) => self.delay += took,
            None => *self = Departure::new(clock),
        }
    }

    /// Whether the next request has waited behind slow ones, or while this process was suspended.
    pub fn is_held_up(&self, clock: &dyn Clock) -> bool {
        // The clock notices a suspension when it is read.
        clock.uptime();
        self.delay >= HELD_UP || clock.suspended_ms() != self.suspended_ms
    }
}
