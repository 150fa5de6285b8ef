//! Notices a log dir whose disk has stalled, and lets other brokers take over its partitions until it works again.
//!
//! A disk has stalled if clients wait for it, and no access at all ends for `ottla.log.dir.stall.timeout.ms`. Its
//! replicas are then suspended (`replication/suspension.rs`), and reported as lost, which takes them out of the ISR.
//! Once all accesses that were waiting have ended, their real log dir is reported, and they catch up. Clients of a
//! partition without other replicas wait.
//!
//! A healthy disk with a long queue can block an append for seconds, too, because the kernel pauses writers that have
//! too many dirty pages, and those that need the file system's journal. Other leaders would only move that load, so the
//! timeout is much longer while the device transfers data.
//!
//! The disk may also hold up work that all partitions depend on, such as applying metadata. Then the whole broker
//! withdraws: it has itself fenced, and closes the connections of its clients, whom it could only mislead.

use crate::background::dir_assignments;
use crate::background::lifecycle::Fencing;
use crate::fetcher::Fetchers;
use crate::quorum::current::CurrentMetadata;
use crate::replication::partition::Partition;
use crate::replication::placements::Placed;
use crate::services::Services;
use ottla_decisions::metadata::{Image, directory};
use ottla_disk::log::{Access, Activity, Dir, Log};
use ottla_system::{BlockDevice, Instant, spawn_blocking};
use ottla_types::clock::milliseconds;
use std::sync::Arc;
use std::sync::atomic::AtomicI64;
use std::time::Duration;
use tokio::time::{sleep, timeout};
use tracing::warn;

/// The timeout is counted in checks, so that it does not pass while the whole process is paused.
const CHECKS_PER_TIMEOUT: u32 = 3;
/// A flush gets this many timeouts.
const TIMEOUTS_PER_FLUSH: u32 = 4;
/// A device that has transferred this much since the previous check is busy.
const MIN_BUSY_BYTES: u64 = 1 << 20;
/// The stall timeout is multiplied by this while the device is busy. With the defaults, that gives 30 s, which is
/// how long Kafka keeps a slow follower in the ISR (`replica.lag.time.max.ms`).
const TIMEOUTS_WHILE_BUSY: u32 = 20;
/// Interval of the checks and reports during a stall.
const STALL_INTERVAL: Duration = Duration::from_millis(250);
/// During a stall, the broker withdraws if it takes longer than this to apply the metadata or to create a log.
const PROGRESS_TIMEOUT: Duration = Duration::from_secs(2);

/// Watches one log dir.
pub struct StallMonitor {
    pub dir: Arc<Dir>,
    pub services: Arc<Services>,
    pub fetchers: Arc<Fetchers>,
    pub broker_epoch: Arc<AtomicI64>,
    pub fencing: Fencing,
    pub metadata: CurrentMetadata,
}

/// A replica with its log, because asking the partition for that takes a lock.
struct Suspended {
    partition: Arc<Partition>,
    log: Arc<Log>,
}

impl StallMonitor {
    /// Runs until it is dropped.
    pub async fn run(self) {
        let dir = self.dir.clone();
        let device = spawn_blocking(move || BlockDevice::of(dir.path())).await.ok().flatten();
        loop {
            self.wait_for_stall(device.as_ref()).await;
            let began = Instant::now();
            let path = self.dir.path().display();
            let suspended = self.suspend();
            let count = suspended.len();
            warn!(
                "Log directory {path} has stalled. Other brokers take over its {count} replicated partitions if they \
                 can."
            );
            let recovery = async {
                while !self.dir.activity.has_recovered() {
                    sleep(STALL_INTERVAL).await;
                }
            };
            tokio::select! {
                biased;
                () = recovery => {}
                _ = async { tokio::join!(self.keep_reporting(&suspended), self.protect_other_disks(count > 0)) } => {}
            }
            self.resume(suspended).await;
            warn!("Log directory {path} has recovered after {:.1?}.", began.elapsed());
        }
    }

    async fn wait_for_stall(&self, device: Option<&BlockDevice>) {
        let mut config = self.services.metadata.live.subscribe();
        let mut detector = StallDetector::default();
        loop {
            let timeout = milliseconds(config.borrow_and_update().current().log_dir_stall_timeout_ms);
            if timeout.is_zero() {
                detector = StallDetector::default();
                // The sender is part of `self.services`, so this cannot fail.
                let _ = config.changed().await;
            } else if detector.check(&self.dir.activity, || device?.transferred_bytes()) {
                return;
            } else {
                sleep(timeout / CHECKS_PER_TIMEOUT).await;
            }
        }
    }

    fn suspend(&self) -> Vec<Suspended> {
        self.dir.activity.begin_stall();
        self.dir.writeback.release_all();
        let manager = &self.services.partitions.replica_manager;
        let image = self.services.metadata.image();
        let suspend = |partition: Arc<Partition>| {
            let hosted = manager.dirs.hosted(&partition.topic, partition.index)?;
            let known = image.partition(partition.topic_id, partition.index)?;
            (Arc::ptr_eq(&hosted.dir, &self.dir) && known.replicas.len() > 1).then(|| {
                partition.suspend();
                Suspended {
                    partition,
                    log: hosted.log,
                }
            })
        };
        manager.replicas.all().into_iter().filter_map(suspend).collect()
    }

    /// Gives up the blocked tasks that also serve other disks. If that is not enough, the broker withdraws until this
    /// future is dropped.
    async fn protect_other_disks(&self, has_other_replicas: bool) {
        self.fetchers.replace_all();
        let connections = &self.services.process.connections;
        connections.close_blocked(STALL_INTERVAL, has_other_replicas).await;
        if !has_other_replicas {
            return;
        }
        self.services.partitions.replicas.note_stall();
        while timeout(PROGRESS_TIMEOUT, self.until_progress()).await.is_ok() {
            sleep(STALL_INTERVAL).await;
        }
        let _fenced = self.fencing.fence().await;
        let path = self.dir.path().display();
        warn!(
            "Log directory {path} is blocking the whole broker. The broker is fenced, and rejects clients until that \
             disk recovers."
        );
        let _refusing = connections.refuse_clients();
        std::future::pending().await
    }

    /// Returns when the present metadata is applied, and the next planned log is created.
    async fn until_progress(&self) {
        let replicas = &self.services.partitions.replicas;
        let next = replicas.next_planned();
        self.metadata.catch_up_with(self.services.process.clock.uptime()).await;
        while next.is_some() && replicas.next_planned() == next {
            sleep(STALL_INTERVAL).await;
        }
    }

    /// Never ends, because an ISR may grow later. The usual task for these reports may itself wait for the disk.
    async fn keep_reporting(&self, suspended: &[Suspended]) {
        let manager = &self.services.partitions.replica_manager;
        let channel = &*self.services.controller.channel;
        let mut reported_at = None;
        loop {
            let image = self.services.metadata.log.image();
            if manager.brokers.can_report_log_dirs() && reported_at.replace(image.offset) != Some(image.offset) {
                let leaving = suspended.iter().filter(|replica| self.may_leave_isr(replica, &image));
                let lost = leaving.map(|replica| Placed {
                    topic_id: replica.partition.topic_id,
                    partition: replica.partition.index,
                    directory: directory::LOST,
                });
                for some in Vec::from_iter(lost).chunks(dir_assignments::PLACED_AT_ONCE) {
                    dir_assignments::report_dirs(manager, &self.broker_epoch, channel, some).await;
                }
            }
            sleep(STALL_INTERVAL).await;
        }
    }

    /// Below `min.insync.replicas` the others could commit nothing, and would not wait for this replica if they
    /// crashed.
    fn may_leave_isr(&self, Suspended { partition, log }: &Suspended, image: &Image) -> bool {
        let known = image.partition(partition.topic_id, partition.index);
        let isr = known.map_or(&[][..], |known| &known.isr);
        isr.contains(&self.services.metadata.node_id) && isr.len() > log.settings().min_insync_replicas
    }

    async fn resume(&self, suspended: Vec<Suspended>) {
        self.dir.activity.end_stall();
        let manager = self.services.partitions.replica_manager.clone();
        let resume = move || suspended.iter().for_each(|replica| manager.resume(&replica.partition));
        // A panic is logged, and leaves the remaining partitions to the other brokers.
        let _ = spawn_blocking(resume).await;
    }
}

/// The state of a disk at the previous check.
#[derive(Default)]
struct StallDetector {
    progress: usize,
    pending: Option<Access>,
    /// See `BlockDevice::transferred_bytes`. It is read only while an access is pending.
    transferred_bytes: Option<u64>,
    /// Grows with each check in which no access has ended: by 1 if the device was busy, else by `TIMEOUTS_WHILE_BUSY`.
    suspicion: u32,
}

impl StallDetector {
    /// Returns whether the disk has stalled.
    fn check(&mut self, activity: &Activity, transferred_bytes: impl FnOnce() -> Option<u64>) -> bool {
        let progress = activity.progress();
        let pending = activity.pending();
        let is_stuck = pending.is_some() && (progress, pending) == (self.progress, self.pending);
        let transferred_bytes = pending.and_then(|_| transferred_bytes());
        let counts = transferred_bytes.zip(self.transferred_bytes);
        let is_busy = counts.is_some_and(|(now, before)| now.saturating_sub(before) >= MIN_BUSY_BYTES);
        let suspicion = match (is_stuck, is_busy) {
            (false, _) => 0,
            (true, true) => self.suspicion + 1,
            (true, false) => self.suspicion + TIMEOUTS_WHILE_BUSY,
        };
        *self = StallDetector {
            progress,
            pending,
            transferred_bytes,
            suspicion,
        };
        let timeouts = if pending == Some(Access::Write) {
            1
        } else {
            TIMEOUTS_PER_FLUSH
        };
        suspicion >= timeouts * CHECKS_PER_TIMEOUT * TIMEOUTS_WHILE_BUSY
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_disk_has_stalled_only_if_no_access_ends_in_time() {
        for (access, checks, expected) in [
            (None, 100, false),
            (Some(Access::Write), 3, false),
            (Some(Access::Write), 4, true),
            (Some(Access::Flush), 12, false),
            (Some(Access::Flush), 13, true),
        ] {
            let activity = Activity::default();
            let mut detector = StallDetector::default();
            let has_stalled = (0..10).any(|_| {
                let _pending = access.map(|access| activity.begin(access));
                (0..checks).any(|_| detector.check(&activity, || None))
            });
            assert_eq!(has_stalled, expected, "{access:?} for {checks} checks");
        }
    }

    #[test]
    fn a_device_that_transfers_data_gets_twenty_timeouts() {
        for (bytes_per_check, expected_checks) in [(0, 3), (100_000, 3), (15_000_000, 60)] {
            let activity = Activity::default();
            let _pending = activity.begin(Access::Write);
            let mut detector = StallDetector::default();
            let checks = (0..100).find(|check| detector.check(&activity, || Some(check * bytes_per_check)));
            assert_eq!(checks, Some(expected_checks), "{bytes_per_check}");
        }
    }

    #[test]
    fn a_stall_lasts_until_all_accesses_from_before_it_have_ended() {
        let activity = Activity::default();
        let mut blocked = activity.begin(Access::Write);
        for _stall in 0..3 {
            let quick = activity.begin(Access::Flush);
            activity.begin_stall();
            drop((quick, activity.begin(Access::Write)));
            assert!(!activity.has_recovered());
            // This one counts only for the next stall.
            let later = activity.begin(Access::Write);
            drop(std::mem::replace(&mut blocked, later));
            assert!(activity.has_recovered());
            activity.end_stall();
        }
    }
}
