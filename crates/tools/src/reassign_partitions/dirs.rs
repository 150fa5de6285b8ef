//! The log dirs of replicas: where each replica is, and where it is being moved to.
//!
//! While a replica moves within a broker, it exists twice: the current log serves requests, and a future log in the
//! other log dir catches up and then replaces it.

use crate::print_line;
use crate::reassign_partitions::plan::{Assignment, Dirs};
use crate::reassign_partitions::{ReassignmentError, Replica, joined, plural};
use ottla_client::client::failure::ClientError;
use ottla_client::client::partitions::{TopicPartition, indexes_by_topic};
use ottla_client::client::responses::ByPartition;
use ottla_client::client::{Client, To, requests};
use ottla_messages::alter_replica_log_dirs_request::{
    AlterReplicaLogDir, AlterReplicaLogDirTopic, AlterReplicaLogDirsRequest,
};
use ottla_system::Instant;
use ottla_types::{ErrorCode, NodeId};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;
use tokio::time::sleep;

/// Pause between attempts. A replica cannot change its log dir until it has been copied to its new broker.
const BETWEEN: Duration = Duration::from_millis(100);

/// The log dir of a replica, and the one that it is being copied to.
#[derive(Default)]
pub struct ReplicaDirs {
    /// `None` if the replica is in none of the broker's online log dirs.
    pub current: Option<String>,
    /// `None` if no move is under way.
    pub future: Option<String>,
    /// Size of the log in `current`, in bytes.
    pub size: u64,
    /// Size of the log in `future`, in bytes.
    pub future_size: u64,
}

/// Asks the brokers for the log dirs of replicas. Every replica that is asked for is in the result, even if its broker
/// does not have it.
pub async fn places(
    client: &mut Client,
    replicas: impl Iterator<Item = &Replica>,
) -> Result<BTreeMap<Replica, ReplicaDirs>, ClientError> {
    let mut places: BTreeMap<Replica, ReplicaDirs> = replicas
        .map(|replica| (replica.clone(), ReplicaDirs::default()))
        .collect();
    let brokers: BTreeSet<NodeId> = places.keys().map(|replica| replica.broker).collect();
    for broker in brokers {
        let own = places.keys().filter(|replica| replica.broker == broker);
        let request = requests::describe_log_dirs(own.map(|replica| &replica.partition));
        let answer = client.ask("describeReplicaLogDirs", To::Node(broker), &request).await?;
        ClientError::check(answer.error_code, None)?;
        for dir in answer.results.into_iter().filter(|dir| dir.error_code == 0) {
            let path = Some(dir.log_dir.to_string());
            for (partition, found) in dir.by_partition() {
                let place = places.entry(Replica { broker, partition }).or_default();
                let size = u64::try_from(found.partition_size).unwrap_or(0);
                if found.is_future_key {
                    (place.future, place.future_size) = (path.clone(), size)
                } else {
                    (place.current, place.size) = (path.clone(), size)
                }
            }
        }
    }
    Ok(places)
}

/// Returns the log dirs of all replicas, except of those on brokers that are down.
pub async fn current(client: &mut Client, assignment: &Assignment) -> Result<Dirs, ClientError> {
    let live = client.brokers("describeReplicaLogDirs").await?;
    let replicas = assignment.iter().flat_map(|(partition, brokers)| {
        let replica = |broker: &NodeId| Replica {
            broker: *broker,
            partition: partition.clone(),
        };
        let is_live = |broker: &&NodeId| live.iter().any(|(id, _)| id == *broker);
        brokers.iter().filter(is_live).map(replica)
    });
    let replicas: Vec<Replica> = replicas.collect();
    let places = places(client, replicas.iter()).await?;
    Ok(places
        .into_iter()
        .filter_map(|(replica, place)| Some((replica, place.current?)))
        .collect())
}

/// Moves replicas to other log dirs. Retries for replicas that are not on their broker yet, until the time limit.
pub async fn move_replicas(client: &mut Client, mut pending: Dirs, timeout: Duration) -> Result<(), ReassignmentError> {
    let until = Instant::now() + timeout;
    loop {
        for replica in start(client, &pending).await? {
            let Some(dir) = pending.remove(&replica) else {
                continue;
            };
            let Replica { broker, partition } = replica;
            print_line(format_args!(
                "Successfully started moving log directory to {dir} for replica {partition} with broker {broker} "
            ));
        }
        if pending.is_empty() {
            return Ok(());
        }
        if Instant::now() >= until {
            return Err(ReassignmentError::Told(format!(
                "Timed out before log directory move{} could be started for: {}",
                plural(pending.len()),
                joined(pending.keys())
            )));
        }
        sleep(BETWEEN).await;
    }
}

/// Starts moves between log dirs. Returns the replicas that are moving now.
async fn start(client: &mut Client, wanted: &Dirs) -> Result<BTreeSet<Replica>, ReassignmentError> {
    let mut started = BTreeSet::new();
    let brokers: BTreeSet<NodeId> = wanted.keys().map(|replica| replica.broker).collect();
    for broker in brokers {
        let mut dirs: BTreeMap<&str, Vec<&TopicPartition>> = BTreeMap::new();
        for (replica, dir) in wanted.iter().filter(|(replica, _)| replica.broker == broker) {
            dirs.entry(dir).or_default().push(&replica.partition);
        }
        let dirs = dirs.into_iter().map(|(path, partitions)| {
            let topics =
                indexes_by_topic(partitions).map(|(name, partitions)| AlterReplicaLogDirTopic { name, partitions });
            AlterReplicaLogDir {
                path: path.into(),
                topics: topics.collect(),
            }
        });
        let request = AlterReplicaLogDirsRequest { dirs: dirs.collect() };
        let answer = client.ask("alterReplicaLogDirs", To::Node(broker), &request).await?;
        for (partition, result) in answer.by_partition() {
            let replica = Replica { broker, partition };
            match ErrorCode::from_code(result.error_code) {
                ErrorCode::None => {
                    started.insert(replica);
                }
                // The replica is not on this broker yet. The caller tries again.
                ErrorCode::ReplicaNotAvailable => {}
                _ => return Err(ReassignmentError::Error(format!("Failed to alter dir for {replica}"))),
            }
        }
    }
    Ok(started)
}
