//! State that all partitions of this broker share: its id, the brokers that may be in sync, pending ISR changes,
//! replication throttles and traffic counters.

use crate::replication::awaited_followers::AwaitedFollowers;
use crate::replication::foreign_followers::ForeignFollowers;
use crate::replication::integrity::ScrubProgress;
use crate::replication::leader::ActiveBrokers;
use crate::replication::placements::Placements;
use crate::replication::slow_work::SlowWork;
use crate::replication::throttles::Throttles;
use crate::replication::tier::Tier;
use crate::replication::traffic::{CleanerProgress, ReplicationCounts, Topics};
use crate::reset_memory::ResetMemory;
use ottla_decisions::metadata::{Image, MetadataVersion};
use ottla_system::locks::{Mutex, RwLock, RwLockReadGuard};
use ottla_types::clock::{SharedClock, Uptime};
use ottla_types::{NodeId, PartitionId, PartitionKey, Timestamp, Uuid};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::{AtomicBool, AtomicI64, AtomicUsize, Ordering};
use std::sync::{Arc, OnceLock};
use tokio::sync::Notify;

/// Pause after a check of records that were fetched twice, for each MiB or part of one. Many consumers of one partition
/// often repeat each other's fetches, and each check reads the records.
const CHECK_PAUSE_MS: i64 = 100;

/// Shared state of all partitions on this broker.
pub struct Brokers {
    pub own: NodeId,
    clock: SharedClock,
    active: RwLock<ActiveBrokers>,
    registered: Mutex<Arc<BTreeMap<NodeId, i64>>>,
    changes: AtomicUsize,
    /// `replica.lag.time.max.ms`. Until the first metadata is applied it is `i64::MAX`, so no follower counts as
    /// lagging.
    max_lag_ms: AtomicI64,
    can_report_log_dirs: AtomicBool,
    elr_enabled: AtomicBool,
    pub(super) awaited_followers: AwaitedFollowers,
    pub(crate) foreign_followers: ForeignFollowers,
    /// Partitions that this broker leads and whose followers may lag.
    pub(super) to_check: Mutex<BTreeSet<PartitionKey>>,
    /// Partitions that this broker leads and whose ISR it wants to change.
    to_alter: Mutex<BTreeSet<PartitionKey>>,
    /// Partitions whose disks have refused a write of their leader (`background/disk_space.rs`).
    pub(crate) refused_by_disk: Mutex<BTreeSet<PartitionKey>>,
    /// Notified when `refused_by_disk` gets an entry.
    pub(crate) write_refused: Notify,
    /// When each broker was last removed from an ISR because it could not append.
    pub(super) last_stuck: Mutex<BTreeMap<NodeId, Uptime>>,
    /// Notified when `to_alter` gets an entry.
    pub isr_wanted: Notify,
    /// Notified when a log has become doubtful while the broker runs, or is no longer.
    pub health_changed: Notify,
    /// Partitions whose logs wait for `background/repair.rs`.
    pub(crate) to_repair: Mutex<BTreeSet<PartitionKey>>,
    /// Notified when `to_repair` gets an entry, or an administrator accepts a loss.
    pub(crate) repair_wanted: Notify,
    /// The uptime before which no further fetch is checked for damage.
    next_check: AtomicI64,
    pub(crate) placements: Placements,
    pub(crate) scrub: Mutex<ScrubProgress>,
    pub(crate) slow_work: SlowWork,
    pub throttles: Throttles,
    /// The traffic counters of each topic, for metrics.
    pub topics: Topics,
    pub(crate) replication: ReplicationCounts,
    pub(crate) cleaner: Mutex<CleanerProgress>,
    /// Set at the start, if tiered storage is on.
    pub(crate) tier: OnceLock<Arc<Tier>>,
    /// Set at the start, if a test can empty the topics.
    pub(crate) resets: OnceLock<Arc<ResetMemory>>,
}

impl Brokers {
    pub(crate) fn tier(&self) -> Option<&Arc<Tier>> {
        self.tier.get()
    }

    pub fn new(own: NodeId, clock: SharedClock) -> Brokers {
        Brokers {
            own,
            tier: OnceLock::new(),
            resets: OnceLock::new(),
            clock,
            active: RwLock::default(),
            registered: Mutex::default(),
            max_lag_ms: AtomicI64::new(i64::MAX),
            can_report_log_dirs: AtomicBool::new(true),
            elr_enabled: AtomicBool::new(true),
            changes: AtomicUsize::new(0),
            awaited_followers: AwaitedFollowers::default(),
            foreign_followers: ForeignFollowers::default(),
            to_check: Mutex::default(),
            to_alter: Mutex::default(),
            refused_by_disk: Mutex::default(),
            write_refused: Notify::new(),
            last_stuck: Mutex::default(),
            isr_wanted: Notify::new(),
            health_changed: Notify::new(),
            to_repair: Mutex::default(),
            repair_wanted: Notify::new(),
            next_check: AtomicI64::new(0),
            placements: Placements::new(own),
            scrub: Mutex::default(),
            slow_work: SlowWork::new(1),
            throttles: Throttles::default(),
            topics: Topics::default(),
            replication: ReplicationCounts::default(),
            cleaner: Mutex::default(),
        }
    }

    pub(crate) fn with_disks(self, disks: usize) -> Brokers {
        let slow_work = SlowWork::new(disks);
        Brokers { slow_work, ..self }
    }

    /// The time for measuring durations, such as a follower's lag. It never jumps.
    pub fn now(&self) -> Uptime {
        self.clock.uptime()
    }

    /// The wall clock time, for timestamps.
    pub fn date(&self) -> Timestamp {
        self.clock.now()
    }

    /// The value of `replica.lag.time.max.ms`.
    pub(crate) fn max_lag_ms(&self) -> i64 {
        self.max_lag_ms.load(Ordering::Relaxed)
    }

    pub(crate) fn set_max_lag(&self, milliseconds: i64) {
        self.max_lag_ms.store(milliseconds, Ordering::Relaxed);
    }

    /// Whether the metadata version knows the log dirs of replicas (KIP-858). Without that a leader cannot step aside,
    /// because it does so by reporting its log dir as lost.
    pub(crate) fn can_report_log_dirs(&self) -> bool {
        self.can_report_log_dirs.load(Ordering::Relaxed)
    }

    /// Whether the cluster uses eligible leader replicas.
    pub(crate) fn elr_enabled(&self) -> bool {
        self.elr_enabled.load(Ordering::Relaxed)
    }

    pub(crate) fn set_elr_enabled(&self, is_enabled: bool) {
        self.elr_enabled.store(is_enabled, Ordering::Relaxed);
    }

    pub(crate) fn set_metadata_version(&self, version: Option<MetadataVersion>) {
        let has_log_dirs = version.is_none_or(MetadataVersion::directory_assignment);
        self.can_report_log_dirs.store(has_log_dirs, Ordering::Relaxed);
    }

    /// Whether a fetch may check this many bytes for damage now.
    pub(crate) fn may_check(&self, bytes: u32) -> bool {
        let now = self.now().0;
        let mebibytes = i64::from(bytes.div_ceil(1 << 20));
        let take_turn = |next| (next <= now).then_some(now + CHECK_PAUSE_MS * mebibytes);
        self.next_check
            .try_update(Ordering::Relaxed, Ordering::Relaxed, take_turn)
            .is_ok()
    }

    /// Epochs of the brokers that are neither fenced nor shutting down.
    pub fn active(&self) -> RwLockReadGuard<'_, ActiveBrokers> {
        self.active.read()
    }

    /// The epochs of all registered brokers.
    pub(crate) fn registered(&self) -> Arc<BTreeMap<NodeId, i64>> {
        self.registered.lock().clone()
    }

    /// Updates the lists of brokers from new metadata.
    pub fn follow(&self, image: &Image) {
        *self.registered.lock() = Arc::new(image.brokers().map(|broker| (broker.id, broker.epoch)).collect());
        let active = image.brokers().filter(|broker| broker.is_active());
        *self.active.write() = active.map(|broker| (broker.id, broker.epoch)).collect();
        self.changes.fetch_add(1, Ordering::Release);
    }

    /// A number that changes with the lists of brokers.
    pub(super) fn changes(&self) -> usize {
        self.changes.load(Ordering::Acquire)
    }

    /// Returns the partitions that need `Partition::check_lagging_followers`, and empties the list.
    pub(crate) fn take_to_check(&self) -> BTreeSet<PartitionKey> {
        std::mem::take(&mut self.to_check.lock())
    }

    /// The same partitions, without emptying the list.
    pub(crate) fn may_have_lagging_followers(&self) -> BTreeSet<PartitionKey> {
        self.to_check.lock().clone()
    }

    /// Notes that a partition has an ISR proposal, and wakes the task that sends it (`background/isr.rs`).
    pub(crate) fn want_isr(&self, topic_id: Uuid, partition: PartitionId) {
        self.to_alter.lock().insert((topic_id, partition));
        self.isr_wanted.notify_one();
    }

    /// Notes that a log needs a repair. The task for that (`background/repair.rs`) is woken unless it knows of it.
    pub(super) fn want_repair(&self, key: PartitionKey) {
        if self.to_repair.lock().insert(key) {
            self.repair_wanted.notify_one();
        }
    }

    /// Returns the partitions with ISR proposals, and empties the list.
    pub(crate) fn take_to_alter(&self) -> BTreeSet<PartitionKey> {
        std::mem::take(&mut self.to_alter.lock())
    }
}
