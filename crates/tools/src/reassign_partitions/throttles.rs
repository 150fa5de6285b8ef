//! Throttles reassignments. The rates are configs of brokers; the replicas that they apply to are configs of topics.
//!
//! The throttles (KIP-73) do not end with the reassignment. They stay until `--verify` or `--cancel` removes them.

use crate::configs::alter::{Changes, alter};
use crate::configs::entities::{BROKERS, TOPICS};
use crate::reassign_partitions::moves::Moves;
use crate::reassign_partitions::plan::Assignment;
use crate::reassign_partitions::{joined, plural};
use crate::{java_order, print_line};
use ottla_client::client::Client;
use ottla_client::client::failure::ClientError;
use ottla_client::client::partitions::TopicPartition;
use ottla_client::client::throttles::{RATES, REPLICAS};
use ottla_config::Properties;
use ottla_types::NodeId;
use std::collections::{BTreeMap, BTreeSet};

/// Broker config that limits copying between its own log dirs.
const DIRS_RATE: &str = "replica.alter.log.dirs.io.max.bytes.per.second";

/// For each partition, the brokers that send its data and those that receive it.
type Flows = BTreeMap<TopicPartition, (BTreeSet<NodeId>, BTreeSet<NodeId>)>;

/// Combines the reassignments that are under way with those to start. All existing replicas count as senders, because
/// any of them may become the leader. Only new replicas receive.
fn flows(moves: &Moves, wanted: &Assignment, current: &Assignment) -> Flows {
    let mut flows: Flows = Flows::new();
    for (partition, moving) in moves {
        let to: BTreeSet<NodeId> = moving.adding_replicas.iter().copied().collect();
        let from = moving.replicas.iter().copied().filter(|broker| !to.contains(broker));
        flows.insert(partition.clone(), (from.collect(), to));
    }
    for (partition, replicas) in wanted {
        let now = || current.get(partition).into_iter().flatten().copied().collect();
        // If the partition is already moving, its senders stay the same: replicas that are still being added may not
        // have the data.
        let from: BTreeSet<NodeId> = flows.remove(partition).map_or_else(now, |(from, _)| from);
        let to = replicas
            .iter()
            .copied()
            .filter(|broker| !from.contains(broker))
            .collect();
        flows.insert(partition.clone(), (from, to));
    }
    flows
}

fn set(pairs: impl IntoIterator<Item = (&'static str, String)>) -> Changes {
    let added: Properties = pairs.into_iter().map(|(key, value)| (key.to_owned(), value)).collect();
    Changes {
        added,
        deleted: Vec::new(),
    }
}

fn unset(keys: &[&str]) -> Changes {
    Changes {
        added: Properties::new(),
        deleted: keys.iter().map(|key| (*key).to_owned()).collect(),
    }
}

/// Throttles moves between brokers to `rate` bytes per second. The lists of replicas are replaced as a whole, so the
/// moves that are already under way are included again.
pub async fn limit(
    client: &mut Client,
    moves: &Moves,
    wanted: &Assignment,
    current: &Assignment,
    rate: i64,
) -> Result<(), ClientError> {
    let flows = flows(moves, wanted, current);
    let mut topics: BTreeMap<&str, [BTreeSet<String>; 2]> = BTreeMap::new();
    for (partition, (from, to)) in &flows {
        let [leaders, followers] = topics.entry(&partition.topic).or_default();
        let replica = |broker: &NodeId| format!("{}:{broker}", partition.index);
        leaders.extend(from.iter().map(replica));
        followers.extend(to.iter().map(replica));
    }
    for (topic, replicas) in topics {
        let values = replicas.iter().map(joined);
        alter(client, TOPICS, topic, &set(REPLICAS.into_iter().zip(values))).await?;
    }
    let brokers: BTreeSet<NodeId> = flows.values().flat_map(|(from, to)| from.union(to)).copied().collect();
    for broker in brokers {
        let rates = RATES.into_iter().map(|key| (key, rate.to_string()));
        alter(client, BROKERS, &broker.to_string(), &set(rates)).await?;
    }
    print_line(format_args!("The inter-broker throttle limit was set to {rate} B/s"));
    Ok(())
}

/// Throttles moves between the log dirs of a broker.
pub async fn limit_dirs(client: &mut Client, brokers: &BTreeSet<NodeId>, rate: i64) -> Result<(), ClientError> {
    for broker in brokers {
        alter(
            client,
            BROKERS,
            &broker.to_string(),
            &set([(DIRS_RATE, rate.to_string())]),
        )
        .await?;
    }
    print_line(format_args!(
        "The replica-alter-dir throttle limit was set to {rate} B/s"
    ));
    Ok(())
}

/// Removes the throttles. Includes all brokers, because it is not known which of them took part. On the topics of
/// `partitions`, the lists of throttled replicas are deleted as a whole.
pub async fn clear(client: &mut Client, partitions: &[(TopicPartition, Vec<NodeId>)]) -> Result<(), ClientError> {
    let known = client.brokers("listNodes").await?;
    let known = known.iter().map(|(id, _)| *id);
    let brokers: BTreeSet<NodeId> = known
        .chain(partitions.iter().flat_map(|(_, replicas)| replicas).copied())
        .collect();
    print_line(format_args!(
        "Clearing broker-level throttles on broker{} {}",
        plural(brokers.len()),
        joined(&brokers)
    ));
    for broker in brokers {
        let keys = [RATES[0], RATES[1], DIRS_RATE];
        alter(client, BROKERS, &broker.to_string(), &unset(&keys)).await?;
    }
    let topics: BTreeSet<&str> = partitions
        .iter()
        .map(|(partition, _)| partition.topic.as_str())
        .collect();
    let mut topics: Vec<&str> = topics.into_iter().collect();
    java_order::sort(&mut topics, java_order::DEFAULT_CAPACITY, |topic| topic);
    print_line(format_args!(
        "Clearing topic-level throttles on topic{} {}",
        plural(topics.len()),
        joined(&topics)
    ));
    for topic in topics {
        alter(client, TOPICS, topic, &unset(&REPLICAS)).await?;
    }
    Ok(())
}
