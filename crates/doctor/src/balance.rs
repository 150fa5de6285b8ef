//! Checks for what `ottla balance` fixes: empty brokers, and replicas that share a rack.

use crate::cluster::Cluster;
use crate::finding::Finding;
use std::collections::{BTreeMap, BTreeSet};

pub fn check(cluster: &Cluster) -> Vec<Finding> {
    vec![empty_brokers(cluster), shared_racks(cluster)]
}

fn empty_brokers(cluster: &Cluster) -> Finding {
    let mut replicas = BTreeMap::from_iter(cluster.brokers.keys().map(|id| (*id, 0)));
    for id in cluster.partitions().flat_map(|(_, partition)| &partition.replica_nodes) {
        replicas.entry(*id).and_modify(|count| *count += 1);
    }
    // A few small topics may miss a broker by chance.
    let has_enough = 2 * replicas.values().sum::<usize>() >= 3 * replicas.len();
    let empty = replicas.iter().filter(|(_, count)| has_enough && **count == 0);
    let advice = "Unless they are about to be decommissioned, move replicas to them. To see the plan, run:";
    Finding::warning("empty brokers", advice, cluster.command("balance"))
        .affecting(empty.map(|(id, _)| format!("broker {id}")))
}

fn shared_racks(cluster: &Cluster) -> Finding {
    let racks = BTreeMap::from_iter(
        cluster
            .metadata
            .brokers
            .iter()
            .map(|broker| (broker.node_id, &broker.rack)),
    );
    let available = BTreeSet::from_iter(racks.values()).len();
    let crowded = cluster.partitions().filter(|(_, partition)| {
        // The rack of a fenced broker is unknown.
        let used: Option<BTreeSet<_>> = partition.replica_nodes.iter().map(|id| racks.get(id)).collect();
        used.is_some_and(|used| used.len() < available.min(partition.isr_nodes.len()))
    });
    let advice = "One rack failure would take down several of their replicas. To see a plan that spreads them, run:";
    Finding::warning("partitions in too few racks", advice, cluster.command("balance"))
        .affecting(crowded.map(|(topic, partition)| format!("{topic}-{}", partition.partition_index)))
}
