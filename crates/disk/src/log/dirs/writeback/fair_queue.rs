//! Shares a saturated disk between flows of writes, by start-time fair queueing.
//!
//! Each flow has a position, which its writes move forward. `served` follows as the disk makes room. A writer waits
//! while its flow is too far ahead of that. So a flow that needs less than its share never waits.

use super::usage::{Client, FOLLOWER_SHARES, Period, Writer};
use std::collections::{BTreeMap, HashMap};
use std::net::SocketAddr;
use std::sync::Arc;
use tokio::sync::oneshot;

/// Writes that wait together.
#[derive(Clone, PartialEq, Eq, Hash)]
enum Flow {
    Client(Client),
    Connection(SocketAddr),
    /// A follower does not know who has produced the records, so it goes by the topic.
    Followers(Arc<str>),
    CatchUp,
}

/// The writers of one disk.
#[derive(Default)]
pub struct FairQueue {
    /// Flows that are not ahead of `served` may be missing.
    positions: HashMap<Flow, u64>,
    served: u64,
    /// By the value of `served` that they wait for, and by arrival.
    waiting: BTreeMap<(u64, u64), Waiter>,
    arrivals: u64,
    /// Bytes that may be let through before the disk has made more room.
    credit: i64,
    /// Tells how many connections are busy. `None` in the first period.
    last_period: Option<Period>,
    /// `Period::used_shares` of the last period.
    used_shares: f64,
}

/// A writer that waits. Dropping this lets it go on.
struct Waiter {
    /// The size of its last write. The next one is probably alike.
    bytes: u64,
    turn: oneshot::Sender<()>,
}

impl FairQueue {
    /// Counts a write. Returns what its writer has to wait for, if the flow was more than `lead` bytes ahead.
    pub fn admit(
        &mut self,
        topic: &Arc<str>,
        writer: Writer<'_>,
        bytes: u64,
        lead: u64,
    ) -> Option<oneshot::Receiver<()>> {
        let due = self
            .advance_flows(topic, writer, bytes as f64, lead)
            .saturating_sub(lead);
        if due <= self.served || (self.credit > 0 && self.waiting.is_empty()) {
            self.serve(due, bytes);
            return None;
        }
        let (turn, receiver) = oneshot::channel();
        self.arrivals += 1;
        self.waiting.insert((due, self.arrivals), Waiter { bytes, turn });
        Some(receiver)
    }

    /// Moves the writer's flows forward by its bytes divided by their shares. Returns where its write begins.
    fn advance_flows(&mut self, topic: &Arc<str>, writer: Writer<'_>, bytes: f64, lead: u64) -> u64 {
        match writer {
            Writer::Producer {
                principal,
                client_id,
                connection,
            } => {
                // Each client has one share. But unrelated applications often have the same default client id, so a
                // connection waits only if it also exceeds its own part of that share.
                let client = Client::new(principal, client_id);
                let period = self.last_period.as_ref();
                let connections = period.map_or(1.0, |period| period.busy_connections(&client));
                let of_client = self.advance(Flow::Client(client), bytes);
                let of_connection = self.advance(Flow::Connection(connection), bytes * connections);
                if of_connection > self.served + lead {
                    of_client
                } else {
                    of_connection
                }
            }
            Writer::Follower => self.advance(Flow::Followers(topic.clone()), bytes / FOLLOWER_SHARES),
            // Replicas that catch up take all that they can get. They get as much as everyone else together, so they
            // do not slow down a load that needs less than about half of the disk.
            Writer::CatchUp => self.advance(Flow::CatchUp, bytes / self.used_shares.max(1.0)),
        }
    }

    fn advance(&mut self, flow: Flow, cost: f64) -> u64 {
        let position = self.positions.entry(flow).or_default();
        let start = self.served.max(*position);
        *position = start + cost as u64;
        start
    }

    /// The disk has taken `bytes`, and the backlog is `room` below its target. Above the target, writers get half of
    /// what the disk writes, so that the backlog shrinks and they still make progress.
    pub fn make_room(&mut self, bytes: u64, room: u64) {
        self.credit = if room > 0 {
            room.max(bytes / 2) as i64
        } else {
            self.credit.min(0) + (bytes / 2) as i64
        };
        while self.credit > 0
            && let Some(((due, _), waiter)) = self.waiting.pop_first()
        {
            // A writer that has left takes no room.
            self.serve(due, if waiter.turn.is_closed() { 0 } else { waiter.bytes });
        }
    }

    fn serve(&mut self, due: u64, bytes: u64) {
        self.served = self.served.max(due);
        self.credit -= bytes as i64;
    }

    pub fn has_waiters(&self) -> bool {
        !self.waiting.is_empty()
    }

    /// Adjusts the shares to the usage of this period, and forgets idle flows.
    pub fn end_period(&mut self, period: Period) {
        self.used_shares = period.used_shares();
        self.last_period = Some(period);
        self.positions.retain(|_, position| *position > self.served);
    }
}
