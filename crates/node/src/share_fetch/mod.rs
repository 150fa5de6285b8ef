//! Delivers the records of the partitions that this broker leads to share groups (KIP-932).
//!
//! `ottla_decisions::share` decides; this module adds tasks, timers, logs and other brokers. Begin with `partition.rs`,
//! which loads a share partition and stores its changes through `state_client.rs`. `fetch.rs` acquires records for a
//! ShareFetch, and `sessions.rs` remembers which partitions each consumer reads. `dead_letters.rs` reports the records
//! that a group gives up.

mod dead_letters;
mod fetch;
mod initialization;
mod partition;
mod sessions;
mod state_client;
mod term;

pub use fetch::{FetchLimits, Source, fetch};
pub use partition::{Lease, PendingWrites};
pub use sessions::{CLOSE, Conditions, DuePartitions, MemberKey, OPEN, SessionUpdate, ShareConnection};
pub use state_client::StateClient;

use crate::broker_pool::partitions::PartitionClient;
use crate::broker_pool::{BrokerPool, User};
use crate::coordinator::Host;
use crate::coordinator::shares::ShareCoordinators;
use crate::quorum::controller_channel::ControllerChannel;
use crate::replication::traffic::Count;
use crate::share_fetch::partition::LedPartition;
use crate::share_fetch::sessions::Sessions;
use compact_str::CompactString;
use ottla_decisions::metadata::Image;
use ottla_decisions::share::{AcknowledgeType, Acknowledgement, ShareError, ShareKey, ShareSettings};
use ottla_system::RuntimeHandle;
use ottla_system::locks::Mutex;
use ottla_types::ErrorCode;
use std::collections::{HashMap, HashSet};
use std::sync::Arc;

/// The share partitions and share sessions of this broker.
pub struct SharePartitionManager {
    host: Host,
    pub states: StateClient,
    dead_letters: PartitionClient,
    /// Creates dead-letter topics.
    controller: Arc<dyn ControllerChannel>,
    /// The share partitions that sessions use, or that still have locks or changes to store.
    partitions: Mutex<HashMap<ShareKey, Arc<LedPartition>>>,
    sessions: Mutex<Sessions>,
    /// The groups whose states are being created, reset or deleted.
    reserved: Mutex<HashSet<CompactString>>,
    runtime: RuntimeHandle,
    /// The number of acknowledged records for each `AcknowledgeType`.
    acknowledged: [Count; 5],
}

impl SharePartitionManager {
    /// Must be called within a tokio runtime.
    pub fn new(
        host: &Host,
        coordinators: Arc<ShareCoordinators>,
        controller: Arc<dyn ControllerChannel>,
        brokers: &Arc<BrokerPool>,
    ) -> SharePartitionManager {
        let client = |user| PartitionClient {
            user,
            pool: brokers.clone(),
            replicas: host.replicas.clone(),
        };
        SharePartitionManager {
            host: host.clone(),
            states: StateClient::new(host.clone(), coordinators, client(User::ShareState)),
            dead_letters: client(User::DeadLetters),
            controller,
            partitions: Mutex::default(),
            sessions: Mutex::default(),
            reserved: Mutex::default(),
            runtime: RuntimeHandle::current(),
            acknowledged: Default::default(),
        }
    }

    /// The current configuration of a group.
    pub fn settings(&self, group: &str) -> ShareSettings {
        ShareSettings::of(group, &self.host.published.image(), &(self.host.config)())
    }

    /// The share partition, which begins to load if it is new. Fails if this broker does not lead the partition.
    pub fn open(self: &Arc<Self>, image: &Image, key: ShareKey) -> Result<Lease, ErrorCode> {
        let replica = self.host.replicas.find(image, key.topic_id, key.partition)?;
        let leader_epoch = replica.role().check_leadership(-1)?.leader_epoch;
        let mut partitions = self.partitions.lock();
        // In an earlier leader epoch, another broker may have changed the state meanwhile.
        let known = partitions.get(&key).filter(|known| known.leader_epoch >= leader_epoch);
        if let Some(lease) = known.and_then(LedPartition::lease) {
            return Ok(lease);
        }
        let (partition, lease) = LedPartition::new(key.clone(), replica, leader_epoch);
        let outdated = partitions.insert(key, partition.clone());
        drop(partitions);
        outdated.inspect(|outdated| outdated.fail(ErrorCode::NotLeaderOrFollower.into()));
        let this = self.clone();
        self.runtime.spawn(async move {
            tokio::select! {
                biased;
                () = partition.serve(&this) => {}
                () = dead_letters::forward(&this, &partition) => {}
            }
            let mut partitions = this.partitions.lock();
            if partitions
                .get(&partition.key)
                .is_some_and(|known| Arc::ptr_eq(known, &partition))
            {
                partitions.remove(&partition.key);
            }
        });
        Ok(lease)
    }

    /// Applies the acknowledgements of a member. They may be confirmed once the result is stored.
    pub fn acknowledge(
        &self,
        key: &ShareKey,
        member: &str,
        acknowledgements: &[Acknowledgement],
        settings: &ShareSettings,
    ) -> Result<PendingWrites, ShareError> {
        let known = self.partitions.lock().get(key).cloned();
        let Some(partition) = known else {
            let replica = self
                .host
                .replicas
                .find(&self.host.published.image(), key.topic_id, key.partition)?;
            replica.role().check_leadership(-1)?;
            return Err(ErrorCode::UnknownTopicOrPartition.into());
        };
        partition.check_leadership()?;
        // Java's consumer rejects a batch with a wrong checksum. Another replica may have it intact.
        if acknowledgements.iter().any(|one| one.kind == AcknowledgeType::Reject)
            && let Some(rejected) = partition
                .change(|state| state.would_reject(member, acknowledgements, settings))?
                .flatten()
        {
            partition.replica.verify(rejected)?;
        }
        let now = self.host.clock.uptime();
        let applied = partition.change(|state| state.acknowledge(member, acknowledgements, now, settings))?;
        // A share partition that is still loading has handed out no records.
        applied.unwrap_or_else(|| Err(ErrorCode::InvalidRecordState.into()))?;
        for Acknowledgement { offsets, kind } in acknowledgements {
            self.acknowledged(*kind).add(offsets.end.abs_diff(offsets.start));
        }
        partition.wake();
        Ok(partition.storing())
    }

    /// Counts the records that consumers have acknowledged in this way since the start.
    pub fn acknowledged(&self, kind: AcknowledgeType) -> &Count {
        &self.acknowledged[kind as usize]
    }
}
