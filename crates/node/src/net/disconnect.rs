//! Notices requests that were held up until after their client had closed the connection.

use crate::session::stale_requests::StaleRisk;
use ottla_system::{Instant, TcpStream, has_peer_just_closed};
use ottla_types::clock::Clock;
use ottla_types::rules::{Rule, is_switched_on};
use std::time::Duration;

/// A client that closes its connection right after a small request still expects it to be carried out.
const HELD_UP: Duration = Duration::from_secs(1);

/// What a connection knows about the departure of its client.
#[derive(Clone, Copy)]
pub struct Departure {
    /// `Clock::suspended_ms` when the client was last known to be there.
    suspended_ms: i64,
    /// When the connection last had to wait for a request. Those behind it may have arrived at the same time.
    queued_since: Instant,
    /// The harm that the current request can do if it runs late.
    pub risk: Option<StaleRisk>,
}

impl Departure {
    /// The client is there at this moment.
    pub fn new(clock: &dyn Clock) -> Departure {
        Departure {
            suspended_ms: clock.suspended_ms(),
            queued_since: Instant::now(),
            risk: None,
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

    /// Whether the current request must be dropped, because its client may have gone on through a new connection.
    pub fn is_abandoned(&self, socket: &TcpStream, clock: &dyn Clock) -> bool {
        let may_be_late = match self.risk {
            Some(StaleRisk::HitsNextTransaction) => true,
            Some(StaleRisk::UndoesLaterWrite | StaleRisk::UndoesLaterChange) => self.is_held_up(clock),
            Some(StaleRisk::UsesUpDelivery) | None => false,
        };
        may_be_late && has_left(socket)
    }

    /// The same for a request that has waited for the threads of large requests. A small commit overtakes it even in a
    /// short wait.
    pub fn is_abandoned_in_queue(&self, socket: &TcpStream, clock: &dyn Clock) -> bool {
        match self.risk {
            Some(StaleRisk::UndoesLaterWrite) => has_left(socket),
            _ => self.is_abandoned(socket, clock),
        }
    }

    /// Whether the next request may have waited behind slow ones, or while this process was suspended.
    fn is_held_up(&self, clock: &dyn Clock) -> bool {
        self.queued_since.elapsed() >= HELD_UP || clock.suspended_ms_now() != self.suspended_ms
    }
}

fn has_left(socket: &TcpStream) -> bool {
    has_peer_just_closed(socket) && is_switched_on(Rule::DropAbandonedRequests)
}
