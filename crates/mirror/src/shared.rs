//! The state that all tasks of a running mirror share.

use crate::Settings;
use crate::calls::TargetTopic;
use crate::groups::Ends;
use crate::partition::{PartitionCopy, Phase};
use crate::topics::{Pair, Survey, Topic};
use ottla_client::client::partitions::TopicPartition;
use ottla_system::locks::Mutex;
use ottla_types::Uuid;
use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicI32, AtomicI64, AtomicU64, Ordering};
use tokio::sync::Notify;

/// A partition that is mirrored.
pub(crate) struct Mirrored {
    pub name: TopicPartition,
    pub source_id: Uuid,
    pub target: TargetTopic,
    /// These follow the source's configs.
    retention_ms: AtomicI64,
    is_compacted: AtomicBool,
    pub copy: Mutex<PartitionCopy>,
}

impl Mirrored {
    pub fn is_compacted(&self) -> bool {
        self.is_compacted.load(Ordering::Relaxed)
    }

    pub fn retention_ms(&self) -> i64 {
        self.retention_ms.load(Ordering::Relaxed)
    }
}

/// No lock is taken while another one is held, except `to_compare` under a `copy`.
pub struct Shared {
    pub(crate) settings: Arc<Settings>,
    partitions: Mutex<Arc<BTreeMap<TopicPartition, Arc<Mirrored>>>>,
    /// Whether `partitions` was ever set.
    has_begun: AtomicBool,
    /// See `acls::may_be_locked`.
    pub(crate) may_be_locked: AtomicBool,
    pub(crate) stopped_topics: AtomicU64,
    pub(crate) fetch_bytes: AtomicI32,
    pub(crate) copied_bytes: AtomicU64,
    pub(crate) copied_offsets: AtomicI64,
    pub(crate) leaders_changed: Notify,
    /// Has each partition at most once. They take turns, because a comparison needs memory.
    to_compare: Mutex<VecDeque<Arc<Mirrored>>>,
    comparison_due: Notify,
}

impl Shared {
    pub(crate) fn new(settings: Arc<Settings>, may_be_locked: bool) -> Shared {
        Shared {
            settings,
            partitions: Mutex::default(),
            has_begun: AtomicBool::new(false),
            may_be_locked: may_be_locked.into(),
            stopped_topics: AtomicU64::new(0),
            fetch_bytes: AtomicI32::new(0),
            copied_bytes: AtomicU64::new(0),
            copied_offsets: AtomicI64::new(0),
            leaders_changed: Notify::new(),
            to_compare: Mutex::default(),
            comparison_due: Notify::new(),
        }
    }

    /// A partition keeps its state as long as both its topics stay the same.
    pub(crate) fn replace_partitions(&self, survey: &Survey) {
        let (before, has_begun) = (self.partitions(), self.has_begun.swap(true, Ordering::Relaxed));
        let mut partitions = BTreeMap::new();
        for (source, target) in survey.mirrored() {
            for name in target.partitions() {
                let known = before
                    .get(&name)
                    .filter(|known| known.source_id == source.id && known.target == target.as_target());
                let partition = known
                    .cloned()
                    .unwrap_or_else(|| new_partition(&name, source, target, has_begun));
                let retention_ms = source.configs.delete_retention_ms();
                if partition.retention_ms.swap(retention_ms, Ordering::Relaxed) > retention_ms {
                    partition.copy.lock().suspect_gaps();
                }
                partition
                    .is_compacted
                    .store(source.configs.is_compacted(), Ordering::Relaxed);
                partitions.insert(name, partition);
            }
        }
        *self.partitions.lock() = Arc::new(partitions);
        let stopped = survey.pairs.values().filter(|pair| matches!(pair, Pair::Stopped(_)));
        self.stopped_topics.store(stopped.count() as u64, Ordering::Relaxed);
    }

    pub(crate) fn partitions(&self) -> Arc<BTreeMap<TopicPartition, Arc<Mirrored>>> {
        self.partitions.lock().clone()
    }

    pub(crate) fn compare(&self, partition: Arc<Mirrored>) {
        self.to_compare.lock().push_back(partition);
        self.comparison_due.notify_one();
    }

    pub(crate) async fn next_to_compare(&self) -> Arc<Mirrored> {
        loop {
            if let Some(partition) = self.to_compare.lock().pop_front() {
                return partition;
            }
            self.comparison_due.notified().await;
        }
    }

    /// A partition is left out until its end is known.
    pub(crate) fn ends(&self) -> Ends {
        let partitions = self.partitions();
        let ends = partitions.iter().filter_map(|(name, partition)| {
            let copy = partition.copy.lock();
            (copy.copied.end > 0 || copy.phase == Phase::Copying).then(|| (name.clone(), copy.copied.end))
        });
        ends.collect()
    }
}

fn new_partition(name: &TopicPartition, source: &Topic, target: &Topic, is_new: bool) -> Arc<Mirrored> {
    Arc::new(Mirrored {
        name: name.clone(),
        source_id: source.id,
        target: target.as_target(),
        retention_ms: AtomicI64::new(0),
        is_compacted: AtomicBool::new(false),
        copy: Mutex::new(PartitionCopy::new(target.first_end(name.index), is_new)),
    })
}
