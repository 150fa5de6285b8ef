//! The internal topic of one kind of coordinator: which partition holds a group or transactional id, and which
//! partitions this broker leads.

use crate::coordinator::runtime::{CoordinatorFactory, Coordinators, Linger};
use crate::quorum::observer::Published;
use crate::replication::partition::Partition;
use crate::replication::replicas::Replicas;
use ottla_config::BrokerConfig;
use ottla_decisions::group::hash;
use ottla_decisions::machine::{Machine, Written};
use ottla_decisions::metadata::{Changes, CoordinatorInputs, Image};
use ottla_records::compress::Compression;
use ottla_system as system;
use ottla_system::locks::Mutex;
use ottla_types::clock::SharedClock;
use ottla_types::rules::{Rule, is_switched_on};
use ottla_types::{ErrorCode, LeaderEpoch, NodeId, PartitionId, Uuid};
use std::sync::Arc;
use std::sync::atomic::{AtomicI32, Ordering};
use std::time::Duration;

/// Pause before a leader looks again for a log that could not be created.
const LOG_RETRY: Duration = Duration::from_millis(500);

/// The parts of a broker that every kind of coordinator works with.
#[derive(Clone)]
pub struct Host {
    pub node_id: NodeId,
    pub replicas: Arc<Replicas>,
    pub published: Arc<Published>,
    /// Returns the current configuration.
    pub config: Arc<dyn Fn() -> Arc<BrokerConfig> + Send + Sync>,
    pub clock: SharedClock,
}

impl Host {
    /// Builds the view of the cluster that a coordinator gets with each command.
    fn world(&self, partition: &Partition) -> CoordinatorInputs {
        let log = partition.log();
        CoordinatorInputs {
            now: self.clock.now(),
            uptime: self.clock.uptime(),
            advances: self.clock.advances(),
            // A coordinator takes topics that are missing in its image for deleted ones and drops their offsets. So the
            // image must be at least as new as the one that made this broker the leader.
            image: self.published.newest(),
            config: (self.config)(),
            is_writable: partition.state().has_enough_in_sync(),
            has_lost_records: log.integrity.has_lost_records(),
            power_failed_at: log.integrity.power_failed_at(),
        }
    }
}

/// The settings in which the kinds of coordinators differ. `CoordinatorFactory` explains them.
pub struct Tuning {
    pub compression: Compression,
    pub linger: Linger,
    pub timeout: Duration,
    pub jobs: usize,
    pub load_bytes: u32,
}

/// An internal topic and the coordinators of its partitions.
pub struct Topic<M: Machine> {
    pub name: &'static str,
    pub(super) node_id: NodeId,
    pub replicas: Arc<Replicas>,
    pub coordinators: Arc<Coordinators<M>>,
    published: Arc<Published>,
    clock: SharedClock,
    /// Number of partitions when this broker first saw the topic; 0 if there is no topic. As in Kafka, partitions that
    /// are added later count only after a restart. Otherwise existing groups would move.
    partitions: AtomicI32,
    /// Held while a coordinator is started or stopped, so that a late start cannot undo a later change.
    electing: Arc<Mutex<()>>,
}

impl<M: Machine<Record: Written>> Topic<M> {
    /// Runs a state machine from `machine` for each partition of the topic `name` that this broker comes to lead.
    /// `report` gets their events.
    pub fn new(
        name: &'static str,
        machine: impl Fn() -> M + Send + Sync + 'static,
        host: &Host,
        tuning: Tuning,
        report: impl Fn(M::Event) + Send + Sync + 'static,
    ) -> Topic<M>
    where
        M: Machine<World = CoordinatorInputs>,
    {
        let of_world = host.clone();
        let maker = CoordinatorFactory {
            machine: Box::new(machine),
            world: Box::new(move |partition| of_world.world(partition)),
            report: Box::new(report),
            compression: tuning.compression,
            linger: tuning.linger,
            time_limit: tuning.timeout,
            jobs: tuning.jobs,
            load_bytes: tuning.load_bytes,
        };
        Topic {
            name,
            node_id: host.node_id,
            replicas: host.replicas.clone(),
            coordinators: Coordinators::new(maker, host.clock.clone()),
            published: host.published.clone(),
            clock: host.clock.clone(),
            partitions: AtomicI32::new(0),
            electing: Arc::default(),
        }
    }

    /// The partition that holds the group or transactional id `name`; `None` if the topic does not exist.
    pub fn partition_of(&self, image: &Image, name: &str) -> Option<PartitionId> {
        let now = i32::try_from(image.topic(self.name)?.partitions().len()).ok()?;
        let first = self.partitions.load(Ordering::Relaxed);
        partition_of(name, if first > 0 { first } else { now })
    }

    /// Passes a command to the coordinator for the group or transactional id `name`.
    pub async fn run(&self, image: &Image, name: &str, command: M::Command) -> Result<M::Reply, ErrorCode> {
        // Without the topic there is no coordinator.
        let partition = self.partition_of(image, name).ok_or(ErrorCode::NotCoordinator)?;
        self.check_not_replaced(partition)?;
        self.coordinators.run(partition, command).await
    }

    /// Fails if this broker is still applying metadata that replaces this coordinator. Commands are checked against
    /// that metadata. So they could name a topic that the next coordinator does not know yet, and takes for a deleted
    /// one.
    pub(super) fn check_not_replaced(&self, index: PartitionId) -> Result<(), ErrorCode> {
        let newest = self.published.newest();
        let known = newest.topic(self.name).and_then(|topic| topic.partition(index));
        let is_replaced = known.map(|known| known.leader_epoch) > self.coordinators.epoch(index);
        if is_replaced && is_switched_on(Rule::CheckNewestImage) {
            return Err(ErrorCode::NotCoordinator);
        }
        Ok(())
    }

    /// Flushes a partition whose coordinator runs on this broker.
    pub async fn flush(&self, index: PartitionId) -> Result<(), ErrorCode> {
        let shard = self.coordinators.shard(index).ok_or(ErrorCode::NotCoordinator)?;
        let partition = shard.partition.clone();
        let now = self.clock.now();
        let flushing = system::spawn_blocking(move || partition.flush(now).map_err(|rejection| rejection.code));
        flushing.await.unwrap_or(Err(ErrorCode::UnknownServerError))
    }

    /// Flushes a partition if it has no other replica, so that one power failure cannot take its records.
    pub async fn flush_if_alone(&self, image: &Image, index: PartitionId) -> Result<(), ErrorCode> {
        match image.topic(self.name).and_then(|topic| topic.partition(index)) {
            Some(known) if known.replicas.len() == 1 => self.flush(index).await,
            _ => Ok(()),
        }
    }

    /// Call this before `follow` to keep the coordinators of partitions that this broker leads in a new epoch, too.
    pub fn keep_reelected(&self, image: &Image, changes: &Changes) {
        let Some(topic) = image.topic(self.name) else { return };
        for (_, index) in changes.partitions.iter().filter(|(id, _)| *id == topic.id) {
            if let Some(led) = topic.partition(*index).filter(|known| known.leader == self.node_id)
                && let Some(shard) = self
                    .coordinators
                    .shard(*index)
                    .filter(|shard| shard.partition.topic_id == topic.id)
            {
                shard.continue_in(led.leader_epoch);
            }
        }
    }

    /// Starts and stops coordinators after a change of the partition leaders.
    pub fn follow(&self, image: &Image, changes: &Changes) {
        // A new topic of the same name may already exist.
        if changes.topics_deleted.iter().any(|topic| topic.name == self.name) {
            self.coordinators.resign_all();
            self.partitions.store(0, Ordering::Relaxed);
        }
        let Some(topic) = image.topic(self.name) else {
            return;
        };
        if self.partitions.load(Ordering::Relaxed) == 0 {
            let count = i32::try_from(topic.partitions().len()).unwrap_or(0);
            self.partitions.store(count, Ordering::Relaxed);
        }
        for (_, index) in changes.partitions.iter().filter(|(id, _)| *id == topic.id) {
            let Some(partition) = topic.partition(*index) else {
                continue;
            };
            let led = (partition.leader == self.node_id).then_some(partition.leader_epoch);
            // `get` may create the log, and the new image waits for that. Followers can do without it for now.
            let led = led.map(|epoch| (epoch, self.replicas.get(topic.id, *index)));
            let _electing = self.electing.lock();
            match led {
                Some((epoch, Some(replica))) => self.coordinators.elected(replica, epoch),
                Some((epoch, None)) => {
                    self.coordinators.resigned(*index);
                    self.start_once_created(topic.id, *index, epoch);
                }
                None => self.coordinators.resigned(*index),
            }
        }
    }

    /// Starts a coordinator whose log cannot be created yet, if this broker still leads when that succeeds.
    fn start_once_created(&self, topic_id: Uuid, index: PartitionId, epoch: LeaderEpoch) {
        let replicas = self.replicas.clone();
        let coordinators = self.coordinators.clone();
        let published = self.published.clone();
        let electing = self.electing.clone();
        let leads = move || {
            published
                .newest()
                .partition(topic_id, index)
                .map(|known| known.leader_epoch)
                == Some(epoch)
        };
        self.coordinators.runtime.spawn(async move {
            while replicas.get_planned(topic_id, index).is_some() && leads() {
                tokio::time::sleep(LOG_RETRY).await;
            }
            let replica = replicas.get(topic_id, index);
            let _electing = electing.lock();
            if let Some(replica) = replica.filter(|_| leads()) {
                coordinators.elected(replica, epoch);
            }
        });
    }
}

/// The partition for a name, with Kafka's hash. `i32::MIN` has no absolute value; Kafka uses 0 for it.
pub fn partition_of(name: &str, count: i32) -> Option<PartitionId> {
    hash::of_string(name).checked_abs().unwrap_or(0).checked_rem(count)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The expected values are those of Kafka. With others, groups and transactions would not be found after a log dir
    /// changes from Kafka to Ottla or back.
    #[test]
    fn a_group_is_stored_in_the_same_partition_as_in_kafka() {
        for (group, count, partition) in [
            ("test-consumer-group", 50, 31),
            ("test-consumer-group", 2, 1),
            ("test-group", 50, 12),
            ("polygenelubricants", 50, 0),
        ] {
            assert_eq!(partition_of(group, count), Some(partition), "{group}");
        }
        assert_eq!(partition_of("g", 0), None);
    }
}
