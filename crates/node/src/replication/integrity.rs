//! Describes the replicas that are not healthy. `/metrics` uses this directly; the web page and `ottla doctor` get it
//! in tagged fields of DescribeLogDirs.
//!
//! Nothing here decides anything, reads a file, or waits for a lock that is held during a write.

use crate::replication::partition::Partition;
use crate::replication::replica_manager::ReplicaManager;
use ottla_disk::log::{Health, Log};
use ottla_messages::describe_log_dirs_response::{DamagedRange, UnhealthyReplica};

/// Maximum number of damaged ranges that are shown for one replica. Each is a time series.
const MAX_RANGES: usize = 10;

/// The progress of `background/scrubber.rs`.
#[derive(Clone, Copy, Default)]
pub struct ScrubProgress {
    /// Rounds that have ended since the start.
    pub rounds: u64,
    /// 0 between rounds.
    pub remaining_bytes: u64,
    /// Logs that were still waiting when the last round ended.
    pub skipped_logs: usize,
}

impl ReplicaManager {
    /// Sorted by topic and partition. Offline replicas are left out.
    pub(crate) fn unhealthy_replicas(&self) -> Vec<UnhealthyReplica> {
        let mut found = Vec::from_iter(self.replicas.all().iter().filter_map(|partition| {
            // `Partition::log` might wait for a stalled disk.
            let log = self.dirs.get(&partition.topic, partition.index)?;
            partition.describe_integrity(&log)
        }));
        found.sort_by(|a, b| (&a.topic, a.partition).cmp(&(&b.topic, b.partition)));
        found
    }
}

impl Partition {
    /// `None` if the replica is healthy.
    fn describe_integrity(&self, log: &Log) -> Option<UnhealthyReplica> {
        let health = log.integrity.health();
        let end = log.end_offset();
        let damaged = log.integrity.damaged_ranges();
        let lacks =
            log.integrity.doubtful_from().is_some() || self.brokers.placements.lacks(&(self.topic_id, self.index));
        let machine = self.machine();
        let (is_leader, repair) = (machine.has_led_last(), machine.repair());
        let (is_stuck, remaining_offsets) = (repair.is_overdue(), repair.remaining_offsets());
        let awaited = machine
            .awaited_follower()
            .or(repair.awaited().filter(|_| is_leader && is_stuck));
        let committed = machine.leaders_high_watermark();
        drop(machine);
        if health == Health::Whole && !log.integrity.needs_repair() && !lacks && awaited.is_none() {
            return None;
        }
        let committed = committed.max(log.high_watermark());
        let to_copy = committed
            .saturating_sub(log.integrity.doubtful_from().unwrap_or(end))
            .max(0);
        let to_repair = match remaining_offsets {
            0 if is_stuck => -1,
            0 => damaged.iter().map(|range| range.end - range.start).sum(),
            remaining => remaining,
        };
        let damaged = damaged.iter().take(MAX_RANGES).map(|range| DamagedRange {
            first_offset: range.start,
            last_offset: range.end - 1,
        });
        Some(UnhealthyReplica {
            topic: self.topic.clone(),
            partition: self.index,
            health: match health {
                // A log that was truncated or created anew looks whole before it has caught up.
                Health::Whole if !lacks => "whole".into(),
                Health::Unproven if !lacks => "unproven".into(),
                _ => "short".into(),
            },
            damaged: damaged.collect(),
            offsets_to_copy: if log.integrity.needs_repair() {
                to_repair
            } else if lacks && !is_leader {
                to_copy
            } else {
                -1
            },
            awaited_broker: awaited.unwrap_or(-1),
        })
    }
}
