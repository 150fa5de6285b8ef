//! The requests that this node has sent and that are not answered yet, and the delays before their retries.

use crate::raft::replica::interface::CallId;
use ottla_config::voters::Address;
use ottla_types::NodeId;
use ottla_types::clock::Uptime;
use std::collections::BTreeMap;

/// The delay before a retry doubles this many times. It stays short, because a retry may find a new leader.
const MAX_DOUBLINGS: u32 = 3;

/// The purpose of a request. Each lane has at most one request in flight.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Lane {
    /// Fetch or FetchSnapshot.
    Fetch,
    /// Vote, BeginQuorumEpoch or EndQuorumEpoch to this voter.
    Voter(NodeId),
    /// A follower's request to change its own entry in the voter set.
    OwnEntry,
    /// The leader's ApiVersions request to a node that is to become a voter.
    NewVoter,
    /// The leader's BeginQuorumEpoch request that tests a new address of this voter.
    NewAddress(NodeId),
}

/// A request in flight.
#[derive(Clone, Debug)]
pub struct Call {
    pub id: CallId,
    pub lane: Lane,
    pub to: Address,
    pub sent_at: Uptime,
    pub until: Uptime,
}

#[derive(Clone, Copy, Debug)]
struct Backoff {
    failures: u32,
    until: Uptime,
}

/// The state of all lanes. There are two lanes for each voter, and three more.
#[derive(Debug, Default)]
pub struct Calls {
    last_id: u64,
    in_flight: Vec<Call>,
    backoffs: BTreeMap<Lane, Backoff>,
}

impl Calls {
    /// The time from which the lane can take a request. `None` while one is in flight.
    pub fn free_at(&self, lane: Lane) -> Option<Uptime> {
        let is_busy = self.in_flight.iter().any(|call| call.lane == lane);
        let backoff = self.backoffs.get(&lane);
        (!is_busy).then(|| backoff.map_or(Uptime(i64::MIN), |backoff| backoff.until))
    }

    pub fn begin(&mut self, lane: Lane, to: Address, sent_at: Uptime, until: Uptime) -> CallId {
        self.last_id += 1;
        let id = CallId(self.last_id);
        self.in_flight.push(Call {
            id,
            lane,
            to,
            sent_at,
            until,
        });
        id
    }

    /// Ends a request, unless it has ended before. It counts as failed until `reset` is called, so that no unexpected
    /// response can cause a loop of retries without a delay. Only the first retry of a fetch has none.
    pub fn end(&mut self, id: CallId, now: Uptime, retry_backoff_ms: i64) -> Option<Call> {
        let position = self.in_flight.iter().position(|call| call.id == id)?;
        let call = self.in_flight.remove(position);
        let before = self.backoffs.get(&call.lane);
        let failures = before.map_or(0, |before| (before.failures + 1).min(MAX_DOUBLINGS));
        // A fetch fails once after the process was suspended. The uptime then stands still for some seconds, so any
        // delay would leave this node with old metadata for that long.
        let is_urgent = call.lane == Lane::Fetch && before.is_none();
        let delay = retry_backoff_ms.max(1).saturating_mul(1 << failures);
        let until = if is_urgent { now } else { now + delay };
        self.backoffs.insert(call.lane, Backoff { failures, until });
        Some(call)
    }

    /// The request whose timeout comes first.
    pub fn first_to_expire(&self) -> Option<(CallId, Uptime)> {
        let first = self.in_flight.iter().min_by_key(|call| call.until);
        first.map(|call| (call.id, call.until))
    }

    /// Frees the lane at once. The response to a request in flight will be ignored.
    pub fn reset(&mut self, lane: Lane) {
        self.in_flight.retain(|call| call.lane != lane);
        self.backoffs.remove(&lane);
    }

    pub fn reset_all(&mut self) {
        self.in_flight.clear();
        self.backoffs.clear();
    }
}
