//! The calls of the control API as methods of [`Cluster`]. They go through that API, and so share its checks.

mod fault;
mod group;

pub use fault::{Fault, Rule};
pub use group::{Group, GroupMember, GroupWait};

use crate::cluster::Cluster;
use crate::error::Error;
use crate::mode::Mode;
use ottla_text::percent::encode;
use ottla_types::{NodeId, PartitionId};
use serde::Deserialize;
use serde::de::DeserializeOwned;
use serde_json::{Value, json};
use std::path::Path;
use std::time::Duration;

const WAIT_TIMEOUT: Duration = Duration::from_secs(30);

/// The brokers that have a partition.
#[derive(Clone, Debug, Deserialize)]
#[non_exhaustive]
pub struct Placement {
    /// `None` if the partition is offline.
    pub leader: Option<NodeId>,
    /// The first one is the preferred leader.
    pub replicas: Vec<NodeId>,
    /// The in-sync replicas.
    pub isr: Vec<NodeId>,
}

/// A request of a client.
#[derive(Clone, Debug, Deserialize)]
#[non_exhaustive]
pub struct LoggedRequest {
    /// The broker that got it.
    pub node: NodeId,
    /// The sender's `client.id`.
    pub client_id: String,
    /// Kafka's name, such as `Produce`.
    pub api: String,
    /// The topics that it names.
    pub topics: Vec<String>,
    /// Its group.
    pub group: Option<String>,
    /// Its transactional id.
    pub transactional_id: Option<String>,
    /// The name of the first error in its response.
    pub error: Option<String>,
    /// The fault that it has met.
    pub fault: Option<String>,
}

#[derive(Deserialize)]
struct Topic {
    partitions: Vec<Placement>,
}

#[derive(Deserialize)]
struct Journal {
    requests: Vec<LoggedRequest>,
}

/// These methods need [`Builder::test_controls`](crate::Builder::test_controls). Each one completes when its change is
/// in effect.
impl<M: Mode> Cluster<M> {
    /// Returns the partitions of a topic, in order.
    pub fn topic(&self, name: &str) -> M::Output<'_, Vec<Placement>> {
        self.get(
            &format!("/topics/{}", encode(name)),
            |topic: Topic| Ok(topic.partitions),
        )
    }

    /// Waits up to 30 seconds until each partition has a leader, and this many in-sync replicas.
    pub fn wait_for_isr(&self, topic: &str, count: usize) -> M::Output<'_, Vec<Placement>> {
        let target = format!(
            "/topics/{}?isr={count}&wait_ms={}",
            encode(topic),
            WAIT_TIMEOUT.as_millis()
        );
        self.get(&target, |topic: Topic| Ok(topic.partitions))
    }

    /// Returns the leader of a partition.
    pub fn leader(&self, topic: &str, partition: PartitionId) -> M::Output<'_, NodeId> {
        let missing = Error::NotFound(format!("{topic}-{partition} has no leader"));
        self.get(&format!("/topics/{}", encode(topic)), move |topic: Topic| {
            let placement = topic.partitions.get(partition as usize);
            placement.and_then(|placement| placement.leader).ok_or(missing)
        })
    }

    /// Returns the latest requests of clients, oldest first.
    pub fn journal(&self) -> M::Output<'_, Vec<LoggedRequest>> {
        self.get("/requests", |journal: Journal| Ok(journal.requests))
    }

    /// Moves the leadership of a partition to this broker, or with `None` to any other broker.
    pub fn move_leader(&self, topic: &str, partition: PartitionId, to: Option<NodeId>) -> M::Output<'_, ()> {
        self.post(
            "/actions/move-leader",
            json!({"topic": topic, "partition": partition, "to": to}),
        )
    }

    /// Moves the coordinator of a group to another broker.
    pub fn move_group_coordinator(&self, group: &str) -> M::Output<'_, ()> {
        self.post("/actions/move-coordinator", json!({"group": group}))
    }

    /// Moves the coordinator of a transactional id to another broker.
    pub fn move_transaction_coordinator(&self, id: &str) -> M::Output<'_, ()> {
        self.post("/actions/move-coordinator", json!({"transactional_id": id}))
    }

    /// Removes the members with this client id, or all, as after their session timeout.
    pub fn evict_members(&self, group: &str, client_id: Option<&str>) -> M::Output<'_, ()> {
        self.post("/actions/evict-member", json!({"group": group, "client_id": client_id}))
    }

    /// Aborts the transaction of this transactional id, and fences its producer.
    pub fn fence_producer(&self, id: &str) -> M::Output<'_, ()> {
        self.post("/actions/fence-producer", json!({"transactional_id": id}))
    }

    /// Compacts all records of a topic.
    pub fn compact(&self, topic: &str) -> M::Output<'_, ()> {
        self.post("/actions/compact", json!({"topic": topic}))
    }

    /// Keeps a copy of all data under this name.
    pub fn snapshot(&self, name: &str) -> M::Output<'_, ()> {
        self.call("PUT", &format!("/snapshots/{}", encode(name)), "", ignore)
    }

    /// Like a reset, but returns to this snapshot.
    pub fn restore(&self, name: &str) -> M::Output<'_, ()> {
        self.post(&format!("/snapshots/{}/restore", encode(name)), json!({}))
    }

    /// Saves a snapshot as a fixture, below the [`fixtures_dir`](crate::Builder::fixtures_dir).
    pub fn save(&self, name: &str, directory: impl AsRef<Path>) -> M::Output<'_, ()> {
        self.post(
            &format!("/snapshots/{}/save", encode(name)),
            json!({"directory": directory.as_ref().to_str()}),
        )
    }

    fn get<'a, R: DeserializeOwned, T: 'a>(
        &'a self,
        target: &str,
        finish: impl FnOnce(R) -> Result<T, Error> + Send + 'a,
    ) -> M::Output<'a, T> {
        self.call("GET", target, "", |json| finish(parse(&json)?))
    }

    fn post(&self, path: &str, body: Value) -> M::Output<'_, ()> {
        self.call("POST", path, &body.to_string(), ignore)
    }
}

fn ignore(_response: String) -> Result<(), Error> {
    Ok(())
}

fn parse<T: DeserializeOwned>(json: &str) -> Result<T, Error> {
    serde_json::from_str(json).map_err(|error| Error::io("the response of the control API")(error.into()))
}
