//! Describes the replicas that are not healthy. `/metrics` uses this directly; the web page and `ottla doctor` get it
//! in tagged fields of DescribeLogDirs.
//!
//! Nothing here decides anything, reads a file, or waits for a lock that is held during a write.

use crate::replication::partition::Partition;
use crate::replication::replica_manager::ReplicaManager;
use ottla_base::collections::DynSort;
use ottla_base::topics::is_internal;
use ottla_base::types::{NodeId, Offset};
use ottla_disk::log::{Health, Log};
use ottla_messages::describe_log_dirs_response::{DamagedRange, UnhealthyReplica};
use std::sync::atomic::{AtomicI64, Ordering::Relaxed};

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

/// Offsets that a partition remembers only to show them. They are -1 if there are none.
pub(super) struct Observations {
    /// Where the latest read began that has met damage.
    damaged_at: AtomicI64,
    /// The leader's high watermark, which a repair has to reach.
    committed: AtomicI64,
}

impl Observations {
    pub fn new() -> Observations {
        let [damaged_at, committed] = [-1; 2].map(AtomicI64::new);
        Observations { damaged_at, committed }
    }

    pub fn note_damage(&self, offset: Offset) {
        self.damaged_at.store(offset, Relaxed);
    }

    pub fn note_committed(&self, offset: Offset) {
        self.committed.store(offset, Relaxed);
    }

    /// Call this when the log may have been truncated.
    pub fn forget_truncated(&self, log: &Log) {
        let offset = self.damaged_at.load(Relaxed);
        if offset >= 0 && offset >= log.end_offset() {
            self.damaged_at.store(-1, Relaxed);
        }
    }
}

impl ReplicaManager {
    /// Sorted by topic and partition. Offline replicas are left out.
    pub(crate) fn unhealthy_replicas(&self) -> Vec<UnhealthyReplica> {
        let mut found = Vec::from_iter(self.replicas.all().iter().filter_map(|partition| {
            // `Partition::log` might wait for a stalled disk.
            let log = self.dirs.get(&partition.topic, partition.index)?;
            partition.describe_integrity(&log)
        }));
        found.dyn_sort_by(|a, b| (&a.topic, a.partition).cmp(&(&b.topic, b.partition)));
        found
    }
}

impl Partition {
    /// `None` if the replica is healthy.
    fn describe_integrity(&self, log: &Log) -> Option<UnhealthyReplica> {
        let (health, end, mut damaged) = (log.health(), log.end_offset(), log.damaged_or_fenced_ranges());
        let met = self.observations.damaged_at.load(Relaxed);
        if (log.log_start()..end).contains(&met) && !damaged.iter().any(|range| range.contains(&met)) {
            damaged.insert(damaged.partition_point(|range| range.start < met), met..met + 1);
        }
        let lacks = log.doubtful_from().is_some() || self.brokers.placements.lacks(&(self.topic_id, self.index));
        let awaited = self.awaited_broker(!damaged.is_empty());
        if health == Health::Whole && damaged.is_empty() && !lacks && awaited.is_none() {
            return None;
        }
        let committed = self.observations.committed.load(Relaxed).max(log.high_watermark());
        let to_copy = committed.saturating_sub(log.doubtful_from().unwrap_or(end)).max(0);
        let is_leader = self.as_follower.leader.load(Relaxed) == self.brokers.own;
        let damaged = damaged.iter().take(MAX_RANGES).map(|range| DamagedRange {
            first_offset: range.start,
            last_offset: range.end - 1,
        });
        Some(UnhealthyReplica {
            topic: self.topic.clone(),
            partition: self.index,
            health: match health {
                Health::Whole => "whole".into(),
                Health::Unproven => "unproven".into(),
                Health::Short { .. } => "short".into(),
            },
            damaged: damaged.collect(),
            offsets_to_copy: if lacks && !is_leader { to_copy } else { -1 },
            awaited_broker: awaited.unwrap_or(-1),
        })
    }

    /// The broker for which this leader waits without a time limit. Also `None` while the partition is locked.
    fn awaited_broker(&self, is_damaged: bool) -> Option<NodeId> {
        let held = self.held.try_read()?;
        if let Some(comparison) = &held.comparison {
            return comparison.awaited;
        }
        // A leader that serves may still keep its other followers, or a coordinator, from passing the damage.
        let is_held_up = is_damaged && (held.log.missing_until().is_some() || is_internal(&self.topic));
        if !is_held_up || !held.waits_for_lost_records(&self.brokers) {
            return None;
        }
        let leader = held.leader.as_ref()?.try_lock().filter(|leader| leader.is_alone())?;
        let mut late = leader.late_followers(self.brokers.max_lag_ms());
        late.find(|id| self.brokers.is_registered(*id) && !self.brokers.active().contains_key(id))
    }
}
