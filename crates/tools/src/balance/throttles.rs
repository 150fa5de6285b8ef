//! Keeps the replication throttles (KIP-73) in step with the moves that are running.
//!
//! Each call compares what a snapshot shows with what is needed, so it also mends what a crash has left. A list `*` is
//! a permanent throttle of the operator. It stays, and so do the rates that go with it.

use crate::balance::snapshot::Snapshot;
use crate::config_requests::{configure_broker, set_or_delete};
use crate::print_line;
use crate::reassign_partitions::joined;
use ottla_balance::{Move, PartitionName};
use ottla_client::client::Client;
use ottla_client::client::failure::ClientError;
use ottla_client::client::requests::TOPICS_PER_REQUEST;
use ottla_client::client::requests::{TOPIC, alter_configs};
use ottla_client::client::throttles::{RATES, REPLICAS};
use ottla_types::{NodeId, PartitionId};
use std::collections::{BTreeMap, BTreeSet};

/// A config has at most 32 KiB. Only moves that others have started can need more entries.
const MAX_ENTRIES: usize = 2_500;

/// For each topic, the replicas that send and those that receive.
type Lists<'a> = BTreeMap<&'a str, [BTreeSet<(PartitionId, NodeId)>; 2]>;

pub struct Throttles {
    /// In bytes per second.
    pub rate: i64,
    /// The brokers that have got this rate. If an operator changes it meanwhile, that holds.
    limited: BTreeSet<NodeId>,
}

impl Throttles {
    pub fn new(rate: i64) -> Throttles {
        let limited = BTreeSet::new();
        Throttles { rate, limited }
    }

    /// Goes on with the rate of the moves that are running. `rate` applies if there are none.
    pub fn continuing(snapshot: &Snapshot, rate: i64) -> Throttles {
        let rates = snapshot.rates.values().flatten().filter_map(|rate| rate.parse().ok());
        let continues = snapshot.cluster.is_moving() && !snapshot.has_permanent_throttle();
        Throttles::new(rates.filter(|rate| continues && *rate > 0).min().unwrap_or(rate))
    }

    /// Throttles exactly the moves that are running or about to start.
    pub async fn cover<'a>(
        &mut self,
        client: &mut Client,
        snapshot: &'a Snapshot,
        starting: &'a [Move],
    ) -> Result<(), ClientError> {
        let mut lists = Lists::new();
        let mut add = |name: &'a PartitionName, from: Vec<NodeId>, to: NodeId| {
            let [senders, receivers] = lists.entry(&name.topic).or_default();
            // Any of the old replicas may become the leader.
            senders.extend(from.into_iter().map(|id| (name.index, id)));
            receivers.insert((name.index, to));
        };
        for partition in snapshot.cluster.moving() {
            partition
                .adding
                .iter()
                .for_each(|(to, _)| add(&partition.name, partition.sources().collect(), *to));
        }
        for planned in starting {
            planned
                .added()
                .for_each(|to| add(&planned.partition, planned.from.clone(), to));
        }
        let involved = BTreeSet::from_iter(lists.values().flatten().flatten().map(|(_, id)| *id));
        let rate = self.rate.to_string();
        for (id, has_rate) in self.managed_brokers(snapshot) {
            if involved.contains(&id) && !(has_rate && self.limited.contains(&id)) {
                configure_broker(client, id, &RATES.map(|key| (key, rate.as_str()))).await?;
                self.limited.insert(id);
            }
        }
        set_lists(client, snapshot, lists).await.map(drop)
    }

    /// Returns the number of topics and brokers that had a throttle.
    pub async fn remove(&self, client: &mut Client, snapshot: &Snapshot) -> Result<usize, ClientError> {
        let mut removed = set_lists(client, snapshot, Lists::new()).await?;
        for (id, _) in self
            .managed_brokers(snapshot)
            .into_iter()
            .filter(|(_, has_rate)| *has_rate)
        {
            configure_broker(client, id, &RATES.map(|key| (key, ""))).await?;
            removed += 1;
        }
        Ok(removed)
    }

    /// The brokers without a permanent rate of the operator, and whether they have a rate.
    fn managed_brokers(&self, snapshot: &Snapshot) -> Vec<(NodeId, bool)> {
        let has_permanent = snapshot.has_permanent_throttle();
        let is_own = |id, rate: &String| !has_permanent || self.limited.contains(id) || rate.parse() == Ok(self.rate);
        let managed = snapshot
            .rates
            .iter()
            .filter(|(id, rate)| rate.as_ref().is_none_or(|rate| is_own(*id, rate)));
        managed.map(|(id, rate)| (*id, rate.is_some())).collect()
    }
}

/// Removes all throttles except permanent ones. Fails if a reassignment is running, because it may need them.
pub async fn remove_leftover(client: &mut Client) -> Result<(), ClientError> {
    let snapshot = Snapshot::read(client, 100).await?;
    if snapshot.cluster.is_moving() {
        return Err(ClientError::general(
            "A reassignment is running. Wait until it has finished, or cancel it.",
        ));
    }
    let removed = Throttles::new(0).remove(client, &snapshot).await?;
    print_line(format_args!("Removed the throttles of {removed} topics and brokers."));
    let mut brokers = snapshot.cluster.brokers.keys();
    match brokers.find(|id| !snapshot.rates.contains_key(id)) {
        Some(id) => Err(ClientError::general(&format!(
            "Broker {id} did not respond, and may still have a throttle."
        ))),
        None => Ok(()),
    }
}

/// Returns the number of topics that were changed.
async fn set_lists(client: &mut Client, snapshot: &Snapshot, mut lists: Lists<'_>) -> Result<usize, ClientError> {
    let mut changes = Vec::new();
    for (topic, current) in &snapshot.throttled {
        let wanted = lists.remove(&**topic).unwrap_or_default();
        let wanted =
            wanted.map(|list| joined(list.iter().take(MAX_ENTRIES).map(|(index, id)| format!("{index}:{id}"))));
        let sides = (0..2).filter(|&side| current[side] != "*" && current[side] != wanted[side]);
        let values = Vec::from_iter(sides.map(|side| (REPLICAS[side], wanted[side].as_str())));
        if !values.is_empty() {
            changes.push(set_or_delete(TOPIC, topic, &values));
        }
    }
    for some in changes.chunks(TOPICS_PER_REQUEST) {
        client.admin_checked(&alter_configs(some)).await?;
    }
    Ok(changes.len())
}
