//! Reads the replicated logs once after each start, slowly, so that damage is repaired while other replicas still have the records.
//!
//! A start does not read most flushed segments, and clients rarely read from a follower. Without this task, a damaged follower
//! would count as in sync until it leads, and by then it may be the only replica left.

use crate::quorum::observer::Published;
use crate::replication::replica_manager::ReplicaManager;
use ottla_base::clock::milliseconds;
use ottla_base::config::BrokerConfig;
use ottla_base::system::rules::{Rule, holds};
use ottla_base::system::spawn_blocking;
use ottla_base::types::{Offset, PartitionId, Uuid};
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::watch;
use tokio::time::sleep;

/// A read counts as at least this large, because many small logs keep a disk busy, too.
const MIN_READ: usize = 64 << 10;
/// Pause after a round in which all logs had to wait.
const IDLE_PAUSE: Duration = Duration::from_secs(5);

/// The part of a log that was there at the start, and has not been read yet.
struct Unverified {
    topic_id: Uuid,
    index: PartitionId,
    offsets: Range<Offset>,
}

/// Runs until all logs are verified or `stop` changes.
pub async fn run(
    replica_manager: Arc<ReplicaManager>,
    published: Arc<Published>,
    config: Arc<BrokerConfig>,
    mut stop: watch::Receiver<bool>,
) {
    let bytes_per_second = config.verified_bytes_per_second;
    if bytes_per_second == 0 || !holds(Rule::VerifyAfterStart) {
        return;
    }
    let with_records = replica_manager
        .dirs
        .all()
        .into_iter()
        .filter(|hosted| hosted.log.size() > 0);
    let logs = Vec::from_iter(with_records.map(|hosted| Unverified {
        topic_id: hosted.log.topic_id(),
        index: hosted.log.partition(),
        offsets: hosted.log.log_start()..hosted.log.end_offset(),
    }));
    let verify = async {
        sleep(milliseconds(config.log_initial_task_delay_ms())).await;
        verify_all(logs, &replica_manager, &published, bytes_per_second).await;
    };
    // A stop must not wait for a disk that hangs.
    tokio::select! {
        () = verify => {}
        _ = stop.wait_for(|stopping| *stopping) => {}
    }
}

/// The logs take turns, so that small ones are done soon.
async fn verify_all(
    mut logs: Vec<Unverified>,
    replica_manager: &ReplicaManager,
    published: &Published,
    bytes_per_second: u64,
) {
    while !logs.is_empty() {
        let mut has_read = false;
        for log in &mut logs {
            if let Some(bytes) = log.verify_next(replica_manager, published).await {
                has_read = true;
                let seconds = bytes.max(MIN_READ) as f64 / bytes_per_second as f64;
                sleep(Duration::from_secs_f64(seconds)).await;
            }
        }
        logs.retain(|log| !log.offsets.is_empty());
        if !has_read {
            sleep(IDLE_PAUSE).await;
        }
    }
}

impl Unverified {
    /// Returns how many bytes were read, or `None` if the log has to wait or needs no check.
    async fn verify_next(&mut self, replica_manager: &ReplicaManager, published: &Published) -> Option<usize> {
        let image = published.image();
        let known = image.partition(self.topic_id, self.index);
        let known =
            known.filter(|known| known.replicas.len() > 1 && known.replicas.contains(&replica_manager.brokers.own));
        let Some(known) = known.filter(|_| !self.offsets.is_empty()) else {
            self.offsets = 0..0;
            return None;
        };
        // A repair takes this replica out of the ISR. While another one is missing, that could stop all writes.
        if known.isr.len() < known.replicas.len() {
            return None;
        }
        let partition = replica_manager.replicas.get(self.topic_id, self.index)?;
        let offsets = self.offsets.clone();
        let verified = spawn_blocking(move || partition.verify_beginning(offsets))
            .await
            .ok()??;
        self.offsets.start = verified.next_offset;
        Some(verified.bytes)
    }
}
