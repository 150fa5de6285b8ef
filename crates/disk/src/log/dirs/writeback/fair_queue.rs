//! Shares a saturated disk between flows of writes, by start-time fair queueing.
//!
//! Each flow has a position, which its writes move forward. `served` follows as the disk makes room. A writer waits
//! while its flow is too far ahead of that. So a flow that needs less than its share never waits.

use super::usage::Writer;
use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;
use tokio::sync::oneshot;

/// Writes that share a part of the disk.
#[derive(Clone, PartialEq, Eq, Hash)]
pub enum Flow {
    Producers(Arc<str>),
    Followers(Arc<str>),
    CatchUp,
}

impl Flow {
    pub fn of(topic: &Arc<str>, writer: Writer<'_>) -> Flow {
        match writer {
            Writer::Producer { .. } => Flow::Producers(topic.clone()),
            Writer::Follower => Flow::Followers(topic.clone()),
            Writer::CatchUp => Flow::CatchUp,
        }
    }

    fn shares(&self) -> u64 {
        match self {
            Flow::Producers(_) => 1,
            // With three replicas they need two. With more than that, they never fall behind their own producers.
            Flow::Followers(_) => 3,
            // Producers lose the same bytes with any share, but a smaller one leaves partitions without a replica for
            // longer.
            Flow::CatchUp => 12,
        }
    }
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
}

/// A writer that waits. Dropping this lets it go on.
struct Waiter {
    /// The size of its last write. The next one is probably alike.
    bytes: u64,
    turn: oneshot::Sender<()>,
}

impl FairQueue {
    /// Counts a write. Returns what its writer has to wait for, if the flow was more than `lead` bytes ahead.
    pub fn admit(&mut self, flow: Flow, bytes: u64, lead: u64) -> Option<oneshot::Receiver<()>> {
        let cost = bytes / flow.shares();
        let position = self.positions.entry(flow).or_default();
        let start = self.served.max(*position);
        *position = start + cost;
        let due = start.saturating_sub(lead);
        if due <= self.served || (self.credit > 0 && self.waiting.is_empty()) {
            self.serve(due, bytes);
            return None;
        }
        let (turn, receiver) = oneshot::channel();
        self.arrivals += 1;
        self.waiting.insert((due, self.arrivals), Waiter { bytes, turn });
        Some(receiver)
    }

    /// The disk has written `bytes`, and the backlog is `room` below its target. Above the target, writers get half of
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

    pub fn forget_idle_flows(&mut self) {
        self.positions.retain(|_, position| *position > self.served);
    }
}
