//! Reads the state of a cluster: brokers, disks, partitions, running moves and throttles.

use crate::balance::requests::is_final;
use crate::reassign_partitions::moves::{self, Moves};
use ottla_balance::{BrokerState, Cluster, Partition, PartitionName};
use ottla_client::client::failure::ClientError;
use ottla_client::client::requests::TOPICS_PER_REQUEST;
use ottla_client::client::requests::{BROKER, TOPIC, describe_configs, describe_disks};
use ottla_client::client::throttles::{RATES, REPLICAS, own_rate};
use ottla_client::client::{Client, ask_each};
use ottla_messages::describe_log_dirs_response::{DescribeLogDirsResponse, DescribeLogDirsResult};
use ottla_messages::metadata_response::MetadataResponse;
use ottla_types::{ErrorCode, NodeId, PartitionId};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

const MAX_LOOKS: usize = 5;
const METADATA_DELAY: Duration = Duration::from_millis(500);
const MIN_ISR: &str = "min.insync.replicas";
/// Other programs may hold most of a large disk. Their files count toward its size only up to this size.
const SHARED_DISK_BYTES: i64 = 50 << 30;

#[derive(Default)]
pub struct Snapshot {
    pub cluster: Cluster,
    /// For every topic, its lists of throttled leaders and followers.
    pub throttled: BTreeMap<Arc<str>, [String; 2]>,
    /// For every broker that has answered, the throttled rate that is set for it.
    pub rates: BTreeMap<NodeId, Option<String>>,
    /// Topics that are on a disk, but not in the metadata. They are being created or deleted, or ACLs hide them.
    pub unlisted: BTreeSet<String>,
}

impl Snapshot {
    pub async fn read(client: &mut Client, max_disk_percent: i64) -> Result<Snapshot, ClientError> {
        let mut snapshot = Snapshot::default();
        // The moves come first. Otherwise one that ends in between would seem to have left a replica too many.
        let moves = moves::current(client).await?;
        for broker in client.cluster(true).await?.brokers {
            snapshot.cluster.brokers.entry(broker.broker_id).or_default().rack = broker.rack.map(String::from);
        }
        snapshot.add_partitions(client.topics("describeTopics", None).await?, moves);
        snapshot.read_topic_configs(client).await?;
        snapshot.read_brokers(client, max_disk_percent).await?;
        Ok(snapshot)
    }

    /// Like `read`, for a plan while moves may be ending. A broker learns of the end later than the controller, so such
    /// a partition seems to have a further replica that is out of sync. A second look tells it from one that lags.
    pub async fn read_settled(client: &mut Client, max_disk_percent: i64) -> Result<Snapshot, ClientError> {
        let mut snapshot = Snapshot::read(client, max_disk_percent).await?;
        let mut before = BTreeSet::new();
        for _ in 0..MAX_LOOKS {
            let partitions = snapshot.cluster.partitions.iter();
            let lagging = partitions.filter(|found| !found.is_moving() && found.isr.len() < found.replicas.len());
            let lagging = BTreeSet::from_iter(lagging.map(|found| found.name.clone()));
            if lagging.is_subset(&before) {
                break;
            }
            before = lagging;
            tokio::time::sleep(METADATA_DELAY).await;
            snapshot = Snapshot::read(client, max_disk_percent).await?;
        }
        Ok(snapshot)
    }

    pub fn states(&self) -> BTreeMap<NodeId, BrokerState> {
        self.cluster
            .brokers
            .iter()
            .map(|(id, broker)| (*id, broker.state))
            .collect()
    }

    pub fn has_permanent_throttle(&self) -> bool {
        self.throttled.values().flatten().any(|list| list == "*")
    }

    fn add_partitions(&mut self, metadata: MetadataResponse, moves: Moves) {
        for broker in metadata.brokers {
            let known = self.cluster.brokers.entry(broker.node_id).or_default();
            // It counts as stalled until it has described its disks.
            (known.rack, known.state) = (broker.rack.map(String::from), BrokerState::Stalled);
        }
        for found in metadata.topics {
            let topic = Arc::<str>::from(found.name.as_deref().unwrap_or_default());
            self.cluster
                .partitions
                .extend(found.partitions.into_iter().map(|found| Partition {
                    name: PartitionName {
                        topic: topic.clone(),
                        index: found.partition_index,
                    },
                    replicas: found.replica_nodes,
                    isr: found.isr_nodes,
                    leader: found.leader_id,
                    ..Partition::default()
                }));
            self.throttled.insert(topic, Default::default());
        }
        self.cluster.partitions.sort_unstable_by(|a, b| a.name.cmp(&b.name));
        for (name, running) in moves {
            if let Some(partition) = find(self.topic(&name.topic), name.index) {
                partition.replicas = running.replicas;
                partition.replicas.retain(|id| !running.removing_replicas.contains(id));
                partition.adding = running.adding_replicas.into_iter().map(|id| (id, 0)).collect();
                partition.removing = running.removing_replicas;
            }
        }
        self.cluster
            .partitions
            .retain(|partition| !partition.replicas.is_empty());
        // Only their replicas show unregistered brokers, and the fenced ones of Kafka before 4.0.
        for partition in &self.cluster.partitions {
            for id in partition.replicas.iter().chain(&partition.removing) {
                self.cluster.brokers.entry(*id).or_default();
            }
        }
    }

    async fn read_topic_configs(&mut self, client: &mut Client) -> Result<(), ClientError> {
        for topics in Vec::from_iter(self.throttled.keys().cloned()).chunks(TOPICS_PER_REQUEST) {
            let request = describe_configs(TOPIC, topics, &[MIN_ISR, REPLICAS[0], REPLICAS[1]]);
            let answer = client.admin(&request).await?;
            for result in answer.results {
                if result.error_code != ErrorCode::UnknownTopicOrPartition.code() {
                    ClientError::check(result.error_code, result.error_message.as_deref())?;
                }
                let value = |key| {
                    let config = result.configs.iter().find(|config| config.name == key);
                    config
                        .and_then(|config| config.value.as_deref())
                        .unwrap_or_default()
                        .trim()
                        .to_owned()
                };
                let min_isr = value(MIN_ISR).parse().unwrap_or(1);
                self.topic(&result.resource_name)
                    .iter_mut()
                    .for_each(|partition| partition.min_isr = min_isr);
                self.throttled
                    .insert(result.resource_name.as_str().into(), REPLICAS.map(value));
            }
        }
        Ok(())
    }

    async fn read_brokers(&mut self, client: &Client, max_disk_percent: i64) -> Result<(), ClientError> {
        let brokers = client.known().iter().cloned().collect();
        let (disks, configs) = tokio::join!(
            ask_each(&brokers, client.settings(), |_| describe_disks(true)),
            ask_each(&brokers, client.settings(), |id| describe_configs(BROKER, [id], &RATES))
        );
        for ((id, disks), (_, configs)) in disks.into_iter().zip(configs) {
            let answers = disks.and_then(|disks| {
                let configs = configs?.results.pop().unwrap_or_default();
                ClientError::check(disks.error_code, None)?;
                ClientError::check(configs.error_code, None)?;
                Ok((disks, configs))
            });
            match answers {
                Ok((disks, configs)) => {
                    self.add_disks(id, &disks, max_disk_percent);
                    self.add_replicas(id, &disks);
                    self.rates.insert(id, own_rate(&configs));
                }
                Err(error) if is_final(&error) => return Err(error),
                Err(_) => {}
            }
        }
        Ok(())
    }

    fn add_disks(&mut self, id: NodeId, disks: &DescribeLogDirsResponse, max_percent: i64) {
        let online = disks.results.iter().filter(|dir| dir.error_code == 0);
        let open = online.clone().filter(|dir| !dir.is_cordoned);
        let broker = self.cluster.brokers.entry(id).or_default();
        broker.counts_new_replicas = !disks.ottla_moves_keep_min_isr;
        // The broker chooses the log dir, and several may share a file system. So the fullest one decides.
        (broker.state, broker.room) = match open.clone().map(|dir| room(dir, max_percent)).min() {
            None if online.count() > 0 => (BrokerState::Cordoned, 0),
            Some(room) if open.clone().all(|dir| !dir.ottla_is_stalled) => (BrokerState::Serving, room),
            _ => (BrokerState::Stalled, 0),
        };
    }

    /// The sizes are those of the local segments, also in tiered topics.
    fn add_replicas(&mut self, id: NodeId, disks: &DescribeLogDirsResponse) {
        for topic in disks.results.iter().flat_map(|dir| &dir.topics) {
            let partitions = self.topic(&topic.name);
            for replica in topic.partitions.iter().filter(|replica| !replica.is_future_key) {
                let Some(partition) = find(partitions, replica.partition_index) else {
                    continue;
                };
                partition.bytes = partition.bytes.max(replica.partition_size);
                if let Some((_, copied)) = partition.adding.iter_mut().find(|(added, _)| *added == id) {
                    *copied = replica.partition_size;
                }
            }
            if partitions.is_empty() {
                self.unlisted.insert(topic.name.to_string());
            }
        }
        for replica in &disks.ottla_unhealthy_replicas {
            if let Some(partition) = find(self.topic(&replica.topic), replica.partition) {
                partition.isr.retain(|other| *other != id);
            }
        }
    }

    fn topic(&mut self, name: &str) -> &mut [Partition] {
        let partitions = &mut self.cluster.partitions;
        let start = partitions.partition_point(|partition| &*partition.name.topic < name);
        let end = partitions.partition_point(|partition| &*partition.name.topic <= name);
        &mut partitions[start..end]
    }
}

fn find(topic: &mut [Partition], index: PartitionId) -> Option<&mut Partition> {
    let position = topic
        .binary_search_by_key(&index, |partition| partition.name.index)
        .ok()?;
    topic.get_mut(position)
}

/// The bytes that a log dir may still take.
fn room(dir: &DescribeLogDirsResult, max_percent: i64) -> i64 {
    if dir.usable_bytes < 0 {
        // Kafka before 3.3 does not tell.
        return i64::MAX;
    }
    let logs = dir.topics.iter().flat_map(|topic| &topic.partitions);
    let own = logs.fold(dir.usable_bytes, |sum, log| sum.saturating_add(log.partition_size));
    let size = dir.total_bytes.min(own.max(SHARED_DISK_BYTES));
    dir.usable_bytes - size.max(0) / 100 * (100 - max_percent)
}
