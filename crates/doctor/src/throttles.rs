//! Finds replication throttles that a reassignment has left behind. A list `*` and its rates are meant to stay.

use crate::cluster::Cluster;
use crate::finding::Finding;
use ottla_client::client::failure::ClientError;
use ottla_client::client::requests::{BROKER, describe_configs};
use ottla_client::client::throttles::{RATES, REPLICAS, own_rate};
use ottla_messages::list_partition_reassignments_request::ListPartitionReassignmentsRequest;
use ottla_types::NodeId;
use std::collections::{BTreeMap, BTreeSet};

pub const LEFTOVER: &str = "leftover throttles";

/// The topics and brokers that have a throttle although no partition is moving.
#[derive(Default)]
pub struct LeftoverThrottles {
    topics: BTreeSet<String>,
    /// In bytes per second. A rate is empty if Kafka hides it.
    rates: BTreeMap<NodeId, String>,
    /// Whether the rates belong to a permanent throttle.
    has_permanent: bool,
}

impl LeftoverThrottles {
    pub fn apply_to(&self, topic: &str) -> bool {
        self.topics.contains(topic) && !self.rates.is_empty()
    }
}

pub async fn gather(cluster: &Cluster) -> Result<LeftoverThrottles, ClientError> {
    let mut found = LeftoverThrottles::default();
    // If this request or one to a broker fails, the check of the quorum or of the disks says why.
    let moves = cluster.ask(&ListPartitionReassignmentsRequest::default()).await;
    if !moves.is_ok_and(|moves| moves.error_code == 0 && moves.topics.is_empty()) {
        return Ok(found);
    }
    for (topic, configs) in cluster
        .topic_configs(cluster.topic_names().collect(), &REPLICAS)
        .await?
    {
        let lists = || REPLICAS.iter().filter_map(|key| configs.text(key));
        found.has_permanent |= lists().any(|list| list == "*");
        if lists().any(|list| list.contains(':')) {
            found.topics.insert(topic);
        }
    }
    let request = |id| describe_configs(BROKER, [id], &RATES);
    for (id, answer) in cluster.ask_each(&cluster.reachable, request).await {
        let rate = answer.ok().and_then(|answer| own_rate(answer.results.first()?));
        found.rates.extend(rate.map(|rate| (id, rate)));
    }
    Ok(found)
}

pub fn check(cluster: &Cluster, throttles: &Result<LeftoverThrottles, ClientError>) -> Vec<Finding> {
    let throttles = match throttles {
        Ok(throttles) => throttles,
        Err(failure) => return vec![Finding::skipped("throttles", "DescribeConfigs on the topics", failure)],
    };
    let topics = throttles.topics.iter().map(|topic| format!("topic {topic}"));
    let brokers = throttles.rates.keys().filter(|_| !throttles.has_permanent);
    let advice = "They slow down replicas that are catching up. To remove them without moving any replica, run:";
    let mut finding = Finding::warning(LEFTOVER, advice, removal_command(cluster))
        .affecting(topics.chain(brokers.map(|id| format!("broker {id}"))));
    let lowest = throttles
        .rates
        .values()
        .filter_map(|rate| rate.parse::<i64>().ok())
        .min();
    finding.evidence =
        lowest.map(|rate| format!("Replication is limited to {rate} bytes/s, but no reassignment is running."));
    vec![finding]
}

pub fn removal_command(cluster: &Cluster) -> String {
    cluster.command("reassign-partitions remove-throttles")
}
