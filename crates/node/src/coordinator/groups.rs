//! The group coordinators on this broker: finds the one for a group and passes commands to it.
//!
//! A group belongs to one partition of `__consumer_offsets`, chosen by the hash of its id. The broker that leads that
//! partition coordinates the group and stores its offsets there.

use crate::coordinator::runtime::Linger;
use crate::coordinator::topic::{Host, Topic, Tuning};
use crate::coordinator::transactional::Within;
use crate::events;
use crate::replication::in_sync::Uncommitted;
use crate::replication::transactions::MarkerRequest;
use ottla_decisions::group::{Command, DeletedTopics, Event, GroupKind, Groups, Reply, Timer};
use ottla_decisions::metadata::{Changes, Image, offsets_compression};
use ottla_types::clock::milliseconds;
use ottla_types::topics::CONSUMER_OFFSETS;
use ottla_types::{ErrorCode, PartitionId};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

/// All group coordinators of this broker.
pub struct GroupCoordinators {
    topic: Topic<Groups>,
    /// The completed rebalances of each `GroupKind` since the start.
    rebalances: Arc<[AtomicU64; GroupKind::ALL.len()]>,
}

impl GroupCoordinators {
    /// Must be called within a tokio runtime.
    pub fn new(host: &Host) -> GroupCoordinators {
        let own = (host.config)();
        let linger = Linger::of_ms(own.values().int("group.coordinator.append.linger.ms"));
        let compression = offsets_compression(&own);
        let timeout = own.values().int("offsets.commit.timeout.ms");
        let jobs = own.values().int("group.coordinator.background.threads");
        let tuning = Tuning {
            compression,
            linger,
            timeout: milliseconds(timeout),
            jobs: usize::try_from(jobs).unwrap_or(1),
            load_bytes: own.values().int("offsets.load.buffer.size").unsigned_abs(),
        };
        let rebalances = Arc::new(GroupKind::ALL.map(|_| AtomicU64::new(0)));
        let counters = rebalances.clone();
        let report = move |event: Event| {
            if let Event::Rebalanced(report) = &event {
                counters[report.kind as usize].fetch_add(1, Ordering::Relaxed);
            }
            events::groups::log(&event);
        };
        GroupCoordinators {
            topic: Topic::new(CONSUMER_OFFSETS, Groups::new, host, tuning, report),
            rebalances,
        }
    }

    pub fn topic(&self) -> &'static str {
        CONSUMER_OFFSETS
    }

    /// The partition of `__consumer_offsets` that holds a group; `None` if the topic does not exist.
    pub fn partition_of(&self, image: &Image, group: &str) -> Option<PartitionId> {
        self.topic.partition_of(image, group)
    }

    /// Like `inspect`, but also passes the partition of `__consumer_offsets` that the coordinator serves.
    pub fn inspect_partitions(&self, visit: impl FnMut(PartitionId, &Groups)) {
        self.topic.coordinators.inspect_all(visit);
    }

    /// Shows the groups of each coordinator that is loaded to `visit`, under the coordinator's lock.
    pub fn inspect(&self, mut visit: impl FnMut(&Groups)) {
        self.topic.coordinators.inspect_all(|_, groups| visit(groups));
    }

    pub fn completed_rebalances(&self, kind: GroupKind) -> u64 {
        self.rebalances[kind as usize].load(Ordering::Relaxed)
    }

    /// Passes a command to the coordinator of a group, and returns the reply once it is committed. Fails with
    /// NOT_COORDINATOR if this broker does not lead the group's partition.
    pub async fn run(&self, image: &Image, group: &str, command: Command) -> Result<Reply, ErrorCode> {
        self.topic.run(image, group, command).await
    }

    /// Flushes the records of a group if they have no other replica.
    pub async fn flush_if_alone(&self, image: &Image, group: &str) -> Result<(), ErrorCode> {
        let index = self.partition_of(image, group).ok_or(ErrorCode::NotCoordinator)?;
        self.topic.flush_if_alone(image, index).await
    }

    /// Passes a command to all group coordinators of this broker.
    pub async fn run_all(&self, command: impl FnMut() -> Command) -> Vec<Result<Reply, ErrorCode>> {
        self.topic.coordinators.run_all(command).await
    }

    /// Starts and stops coordinators after a change of the partition leaders, and tells them which topics were deleted.
    pub fn follow(&self, image: &Image, changes: &Changes) {
        // Loading a coordinator again would undo a rebalance that is under way, because that is not in the log.
        self.topic.keep_reelected(image, changes);
        self.topic.follow(image, changes);
        if !changes.topics_deleted.is_empty() {
            let deleted = changes.topics_deleted.iter();
            let topics: DeletedTopics = deleted.map(|topic| (topic.name.clone(), topic.id)).collect();
            let tell = move || Command::TopicsDeleted(topics.clone());
            self.topic.coordinators.submit_to_all(tell);
        }
    }

    /// Like `run`, for a command that is part of a transaction.
    pub async fn run_within(
        &self,
        partition: PartitionId,
        within: Within,
        command: Command,
    ) -> Result<Reply, ErrorCode> {
        self.topic.check_not_replaced(partition)?;
        self.topic.coordinators.run_within(partition, within, command).await
    }

    /// Ends a transaction that has committed offsets in this partition.
    pub fn end_transaction(
        &self,
        partition: PartitionId,
        ending: &MarkerRequest,
    ) -> Result<Option<Uncommitted>, ErrorCode> {
        self.topic.coordinators.end_transaction(partition, ending)
    }

    /// Removes expired offsets now.
    pub async fn expire_offsets(&self) {
        let left = |timer: &Timer, left| if matches!(timer, Timer::Expiry(_)) { 0 } else { left };
        self.topic.coordinators.move_timers(left).await;
    }

    /// Makes the sessions and other timeouts of all members shorter by this time.
    pub async fn advance_sessions(&self, by_ms: i64) {
        let left = |timer: &Timer, left| {
            if matches!(timer, Timer::Expiry(_)) {
                left
            } else {
                left - by_ms
            }
        };
        self.topic.coordinators.move_timers(left).await;
    }

    /// Waits until this broker's coordinators have finished loading.
    pub async fn until_loaded(&self) {
        self.topic.coordinators.until_loaded().await;
    }

    /// Stops all coordinators; waiting requests get an error.
    pub fn stop(&self) {
        self.topic.coordinators.resign_all();
    }
}
