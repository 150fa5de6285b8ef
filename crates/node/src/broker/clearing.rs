//! Empties the topics for a test, while their clients go on.

use crate::background::log_maintenance::wake_readers;
use crate::broker::access::NodeAccess;
use crate::replication::partition::Partition;
use ottla_messages::write_txn_markers_request::{WritableTxnMarker, WritableTxnMarkerTopic, WriteTxnMarkersRequest};
use ottla_system::spawn_blocking;
use ottla_types::{ErrorCode, topics};
use std::sync::Arc;
use std::time::Duration;

const REPLICATION_PAUSE: Duration = Duration::from_millis(1);
/// A new segment has files of its own, so it saves nothing in a smaller log.
const MIN_BYTES_TO_FREE: u64 = 16 << 10;

impl NodeAccess {
    /// Empties the partitions that this broker leads. After an error, it can be tried again.
    pub async fn clear_topics(self) -> Result<(), ErrorCode> {
        let mut led = self.0.partitions.replicas.all();
        led.retain(|partition| has_records(partition) && partition.role().check_leadership(-1).is_ok());
        self.delete_records(&led).await?;
        // Only now, because the markers would show consumers the old records behind the transactions.
        let markers = Vec::from_iter(led.iter().flat_map(|partition| abort_markers(partition)));
        if !markers.is_empty() {
            // A marker is refused if its transaction has ended meanwhile.
            self.ask(WriteTxnMarkersRequest { markers }).await;
            self.delete_records(&led).await?;
        }
        Ok(())
    }

    /// Deletes the files of the records that are cleared, on leaders and followers. Retention would leave the active
    /// segment of each log, and come minutes later.
    pub async fn free_cleared(self) {
        let work = move || {
            let manager = &self.0.partitions.replica_manager;
            let now = self.0.process.clock.now();
            for log in manager.dirs.all().into_iter().map(|hosted| hosted.log) {
                if log.size() >= MIN_BYTES_TO_FREE && log.log_start() > 0 && !topics::holds_own_state(log.topic()) {
                    // A log that fails reports that by itself.
                    let _ = log.roll_if_old(true, now);
                }
            }
            for dir in manager.dirs.dirs() {
                let moved = manager.dirs.reclaim_space(dir, now);
                moved.iter().for_each(|log| wake_readers(manager, log));
            }
        };
        let _ = spawn_blocking(work).await;
    }

    /// Unlike DeleteRecords, this also works for compacted topics.
    async fn delete_records(&self, led: &[Arc<Partition>]) -> Result<(), ErrorCode> {
        let mut ends = Vec::new();
        for partition in led
            .iter()
            .filter(|partition| !topics::holds_own_state(&partition.topic))
        {
            // Records with `acks=1` may not be committed yet.
            let end = partition.log().end_offset();
            while partition.log().high_watermark() < end {
                partition.role().check_leadership(-1)?;
                tokio::time::sleep(REPLICATION_PAUSE).await;
            }
            if let Some(resets) = &self.0.process.resets {
                resets.note_cleared((partition.topic_id, partition.index), end);
            }
            ends.push((partition.clone(), end));
        }
        let dirs = self.0.partitions.replica_manager.dirs.clone();
        let deleting = spawn_blocking(move || {
            let mut logs = Vec::new();
            for (partition, end) in &ends {
                partition.move_log_start(*end)?;
                logs.extend(dirs.hosted(&partition.topic, partition.index));
            }
            dirs.keep_log_starts(&logs)
                .map(|()| ends)
                .or(Err(ErrorCode::KafkaStorageError))
        });
        for (partition, end) in deleting.await.or(Err(ErrorCode::UnknownServerError))?? {
            partition.deleted_everywhere(end).await?;
        }
        Ok(())
    }
}

fn has_records(partition: &Partition) -> bool {
    let log = partition.log();
    log.log_start() < log.end_offset()
}

/// Ends the open transactions in this partition, so that they block no consumer. Their coordinators are not told, so no
/// producer is fenced: it can go on, and commit what it writes from now on.
fn abort_markers(partition: &Partition) -> impl Iterator<Item = WritableTxnMarker> {
    let producers = partition.log().producers().into_iter();
    producers
        .filter(|producer| producer.txn_first_offset.is_some())
        .map(|producer| WritableTxnMarker {
            producer_id: producer.producer_id,
            producer_epoch: producer.epoch,
            transaction_result: false,
            topics: vec![WritableTxnMarkerTopic {
                name: partition.topic.clone(),
                partition_indexes: vec![partition.index],
            }],
            coordinator_epoch: producer.coordinator_epoch.max(0),
            transaction_version: 0,
        })
}
