//! Reads the logs slowly and at intervals, so that damage is repaired while other replicas still have the records.
//! The first round after a start leaves out the logs that have no other replica.
//!
//! A start does not read most flushed segments, and clients rarely read from a follower. Without this task, a damaged
//! follower would count as in sync until it leads, and by then it may be the only replica left.

use crate::quorum::observer::Published;
use crate::replication::replica_manager::ReplicaManager;
use ottla_config::BrokerConfig;
use ottla_disk::log::Dir;
use ottla_system::{Instant, spawn_blocking};
use ottla_types::clock::milliseconds;
use ottla_types::rules::{Rule, is_switched_on};
use ottla_types::{Offset, PartitionId, Uuid};
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::watch;
use tokio::time::sleep;

/// A read counts as at least this large, because many small logs keep a disk busy, too.
const MIN_READ: usize = 64 << 10;
/// While a disk of this broker is saturated, the pauses are this many times as long.
const SLOWDOWN: u32 = 16;
/// Pause after a turn in which all logs had to wait.
const IDLE_PAUSE: Duration = Duration::from_secs(5);

/// The part of a log that was there at the beginning of the round, and has not been read yet.
struct Unverified {
    topic_id: Uuid,
    index: PartitionId,
    offsets: Range<Offset>,
    /// An estimate, because retention and compaction go on.
    bytes: u64,
}

/// Runs until `stop` changes.
pub async fn run(
    replica_manager: Arc<ReplicaManager>,
    published: Arc<Published>,
    config: Arc<BrokerConfig>,
    mut stop: watch::Receiver<bool>,
) {
    if config.verified_bytes_per_second == 0 || !is_switched_on(Rule::VerifyAfterStart) {
        return;
    }
    let interval = match config.verify_interval_ms {
        0 => Duration::MAX,
        ms => Duration::from_millis(ms),
    };
    let mut logs = list_logs(&replica_manager);
    let verify = async {
        sleep(milliseconds(config.log_initial_task_delay_ms())).await;
        logs.retain(|log| {
            published
                .image()
                .partition(log.topic_id, log.index)
                .is_some_and(|known| known.replicas.len() > 1)
        });
        loop {
            let began = Instant::now();
            let time_left = || interval.saturating_sub(began.elapsed());
            verify_all(
                logs,
                &replica_manager,
                &published,
                config.verified_bytes_per_second,
                time_left,
            )
            .await;
            sleep(time_left()).await;
            logs = list_logs(&replica_manager);
        }
    };
    // A stop must not wait for a disk that hangs.
    tokio::select! {
        () = verify => {}
        _ = stop.wait_for(|stopping| *stopping) => {}
    }
}

fn list_logs(replica_manager: &ReplicaManager) -> Vec<Unverified> {
    let logs = replica_manager.dirs.all().into_iter().map(|hosted| Unverified {
        topic_id: hosted.log.topic_id(),
        index: hosted.log.partition(),
        offsets: hosted.log.local_start()..hosted.log.end_offset(),
        bytes: hosted.log.size(),
    });
    logs.filter(|log| log.bytes > 0).collect()
}

/// One round. The logs take turns, so that small ones are done soon. Once no time is left, the round skips the logs
/// that have to wait. It still finishes the others, or the ends of large logs would never be read.
async fn verify_all(
    mut logs: Vec<Unverified>,
    replica_manager: &ReplicaManager,
    published: &Published,
    bytes_per_second: u64,
    time_left: impl Fn() -> Duration,
) {
    let progress = &replica_manager.brokers.scrub;
    while !logs.is_empty() {
        progress.lock().remaining_bytes = logs.iter().map(|log| log.bytes).sum();
        let mut has_read = false;
        for log in &mut logs {
            if let Some(bytes) = log.verify_next(replica_manager, published).await {
                has_read = true;
                let counted = log.bytes.min(bytes as u64);
                log.bytes -= counted;
                progress.lock().remaining_bytes -= counted;
                let seconds = bytes.max(MIN_READ) as f64 / bytes_per_second as f64;
                let is_saturated = |dir: &Arc<Dir>| dir.writeback.saturation().is_some();
                let is_busy = replica_manager.dirs.dirs().iter().any(is_saturated);
                sleep(Duration::from_secs_f64(seconds) * if is_busy { SLOWDOWN } else { 1 }).await;
            }
        }
        logs.retain(|log| !log.offsets.is_empty());
        if !has_read {
            if logs.is_empty() || time_left().is_zero() {
                break;
            }
            sleep(IDLE_PAUSE.min(time_left())).await;
        }
    }
    let mut progress = progress.lock();
    progress.rounds += 1;
    (progress.remaining_bytes, progress.skipped_logs) = (0, logs.len());
}

impl Unverified {
    /// Returns how many bytes were read, or `None` if the log has to wait or needs no check.
    async fn verify_next(&mut self, replica_manager: &ReplicaManager, published: &Published) -> Option<usize> {
        let image = published.image();
        let known = image.partition(self.topic_id, self.index);
        if self.offsets.is_empty() || known.is_none_or(|known| !known.replicas.contains(&replica_manager.brokers.own)) {
            self.offsets = 0..0;
            return None;
        }
        let partition = replica_manager.replicas.find_existing(self.topic_id, self.index).ok()?;
        let offsets = self.offsets.clone();
        let verify = move || {
            let log = Some(partition.log()).filter(|log| log.integrity.doubtful_from().is_none())?;
            // The log may have changed since the offsets were chosen.
            let from = offsets.start.max(log.local_start()).min(log.end_offset());
            partition.check(from..offsets.end, 1).ok()
        };
        let verified = spawn_blocking(verify).await.ok()??;
        self.offsets.start = verified.next_offset;
        Some(verified.bytes)
    }
}
