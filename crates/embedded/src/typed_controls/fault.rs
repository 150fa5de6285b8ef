//! Faults, and the rules that inject them.

use crate::cluster::Cluster;
use crate::mode::{Blocking, Mode};
use crate::typed_controls::{WAIT_TIMEOUT, ignore, parse};
use ottla_types::{ErrorCode, NodeId, PartitionId};
use serde::Deserialize;
use serde_json::{Value, json};
use std::time::Duration;

/// Describes a fault, and the requests that it affects. By default, it affects only the next request of any client.
///
/// # Examples
///
/// ```
/// # use ottla_embedded as ottla;
/// use ottla::{Cluster, ErrorCode, Fault};
///
/// let cluster = Cluster::builder().test_controls().start()?;
/// let rule = cluster.inject(Fault::error(ErrorCode::NotLeaderOrFollower).api("Produce").topic("orders").times(2))?;
/// assert_eq!(rule.hits()?, 0);
/// # Ok::<(), ottla::Error>(())
/// ```
#[derive(Clone, Debug)]
#[must_use]
pub struct Fault(Value);

impl Fault {
    /// The response has this error. It needs [`api`](Fault::api).
    pub fn error(error: ErrorCode) -> Fault {
        Fault(json!({"do": {"error": error.code()}}))
    }

    /// The request is handled later.
    pub fn delay(by: Duration) -> Fault {
        Fault(json!({"do": {"delay_ms": by.as_millis() as u64}}))
    }

    /// The request waits until the rule is removed.
    pub fn hold() -> Fault {
        Fault(json!({"do": {"hold": true}}))
    }

    /// The connection closes, and the request has no effect.
    pub fn disconnect_before() -> Fault {
        Fault(json!({"do": {"disconnect": "before"}}))
    }

    /// The request has its effect, but its response is lost.
    pub fn disconnect_after() -> Fault {
        Fault(json!({"do": {"disconnect": "after"}}))
    }

    /// The rule only counts requests, and has no limit.
    pub fn count() -> Fault {
        Fault(json!({"do": {}}))
    }

    /// Only requests with this name in Kafka, such as `Produce` or `OffsetCommit`.
    pub fn api(self, name: &str) -> Fault {
        self.with(&["match", "api"], name)
    }

    /// Only this topic. In all names, `*` stands for any text.
    pub fn topic(self, name: &str) -> Fault {
        self.with(&["match", "topic"], name)
    }

    /// Only this partition.
    pub fn partition(self, index: PartitionId) -> Fault {
        self.with(&["match", "partition"], index)
    }

    /// Only this group.
    pub fn group(self, id: &str) -> Fault {
        self.with(&["match", "group"], id)
    }

    /// Only this transactional id.
    pub fn transactional_id(self, id: &str) -> Fault {
        self.with(&["match", "transactional_id"], id)
    }

    /// Only clients with this `client.id`.
    pub fn client_id(self, id: &str) -> Fault {
        self.with(&["match", "client_id"], id)
    }

    /// Only requests to this broker.
    pub fn node(self, id: NodeId) -> Fault {
        self.with(&["match", "node"], id)
    }

    /// The error, delay or hold comes before the request has its effect.
    pub fn before_effect(self) -> Fault {
        self.with(&["do", "when"], "before")
    }

    /// It comes after the effect.
    pub fn after_effect(self) -> Fault {
        self.with(&["do", "when"], "after")
    }

    /// Spares the first matching requests.
    pub fn skip(self, count: u64) -> Fault {
        self.with(&["skip"], count)
    }

    /// Applies this often.
    pub fn times(self, count: u64) -> Fault {
        self.with(&["times"], count)
    }

    /// Applies until the rule is removed.
    pub fn always(self) -> Fault {
        self.with(&["times"], "always")
    }

    /// Applies by chance. The same seed gives the same choices.
    pub fn probability(self, probability: f64, seed: u64) -> Fault {
        self.with(&["probability"], probability).with(&["seed"], seed)
    }

    fn with(mut self, path: &[&str], value: impl Into<Value>) -> Fault {
        *path.iter().fold(&mut self.0, |object, name| &mut object[name]) = value.into();
        self
    }
}

/// An injected fault. It stays until it is removed, or until the next [`clear`](Cluster::clear) or reset.
#[derive(Debug)]
pub struct Rule<'a, M: Mode = Blocking> {
    cluster: &'a Cluster<M>,
    path: String,
}

#[derive(Deserialize)]
struct RuleState {
    id: u64,
    hits: u64,
}

impl<M: Mode> Cluster<M> {
    /// Adds a rule. This needs [`test_controls`](crate::Builder::test_controls).
    pub fn inject(&self, fault: Fault) -> M::Output<'_, Rule<'_, M>> {
        self.call("POST", "/faults", &fault.0.to_string(), |json| {
            let RuleState { id, .. } = parse(&json)?;
            Ok(Rule {
                cluster: self,
                path: format!("/faults/{id}"),
            })
        })
    }

    /// Removes all rules, and releases the requests that they hold.
    pub fn remove_rules(&self) -> M::Output<'_, ()> {
        self.call("DELETE", "/faults", "", ignore)
    }
}

impl<'a, M: Mode> Rule<'a, M> {
    /// Returns the number of requests that the fault has affected.
    pub fn hits(&self) -> M::Output<'a, u64> {
        self.wait_within(0, Duration::ZERO)
    }

    /// Waits up to 30 seconds for this many hits, and returns their number. The error shows the closest requests.
    pub fn wait(&self, hits: u64) -> M::Output<'a, u64> {
        self.wait_within(hits, WAIT_TIMEOUT)
    }

    /// Like `wait`, with another timeout.
    pub fn wait_within(&self, hits: u64, timeout: Duration) -> M::Output<'a, u64> {
        let target = format!("{}?hits={hits}&wait_ms={}", self.path, timeout.as_millis());
        self.cluster.get(&target, |state: RuleState| Ok(state.hits))
    }

    /// Removes the rule, and releases the requests that it holds.
    pub fn remove(self) -> M::Output<'a, ()> {
        self.cluster.call("DELETE", &self.path, "", ignore)
    }
}
