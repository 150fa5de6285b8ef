//! Waits for groups.

use crate::cluster::Cluster;
use crate::mode::{Blocking, Mode};
use crate::typed_controls::WAIT_TIMEOUT;
use ottla_text::percent::encode;
use serde::Deserialize;
use std::time::Duration;

/// The conditions for which a test waits, as in `cluster.group("billing").members(2).lag(0).wait()`.
#[derive(Debug)]
#[must_use]
pub struct GroupWait<'a, M: Mode = Blocking> {
    cluster: &'a Cluster<M>,
    target: String,
}

/// A group of any type.
#[derive(Clone, Debug, Deserialize)]
#[non_exhaustive]
pub struct Group {
    /// Kafka's name of its state, such as `Stable`.
    pub state: String,
    /// Its members.
    pub members: Vec<GroupMember>,
    /// The records that it has not committed. `None` if a leader does not answer.
    pub lag: Option<i64>,
}

/// A member of a group.
#[derive(Clone, Debug, Deserialize)]
#[non_exhaustive]
pub struct GroupMember {
    /// Its id in the group.
    pub member_id: String,
    /// Its `client.id`.
    pub client_id: String,
    /// Its assignment, such as `orders-0`.
    pub partitions: Vec<String>,
}

impl<M: Mode> Cluster<M> {
    /// Begins to describe a wait for this group. Without conditions, the group only has to exist.
    pub fn group(&self, id: &str) -> GroupWait<'_, M> {
        GroupWait {
            cluster: self,
            target: format!("/groups/{}?", encode(id)),
        }
    }
}

impl<'a, M: Mode> GroupWait<'a, M> {
    /// It is in this state, such as `Stable` or `Empty`.
    pub fn state(self, name: &str) -> Self {
        self.with("state", name)
    }

    /// It has this many members, and the rebalance is over.
    pub fn members(self, count: usize) -> Self {
        self.with("members", count)
    }

    /// It has at most this lag.
    pub fn lag(self, records: u64) -> Self {
        self.with("lag", records)
    }

    /// Only this topic counts for the lag.
    pub fn topic(self, name: &str) -> Self {
        self.with("topic", name)
    }

    /// Waits up to 30 seconds. The error shows the state of the group.
    pub fn wait(self) -> M::Output<'a, Group> {
        self.wait_within(WAIT_TIMEOUT)
    }

    /// Like `wait`, with another timeout.
    pub fn wait_within(self, timeout: Duration) -> M::Output<'a, Group> {
        self.cluster.get(&self.with("wait_ms", timeout.as_millis()).target, Ok)
    }

    fn with(mut self, name: &str, value: impl ToString) -> Self {
        self.target += &format!("{name}={}&", encode(&value.to_string()));
        self
    }
}
