//! The changes that a batch of records or a snapshot makes to the image. Brokers react to them.

use crate::metadata::{ConfigResource, Image, Topic};
use compact_str::CompactString;
use ottla_types::{NodeId, PartitionKey, Uuid};
use std::collections::{BTreeSet, HashSet};
use std::sync::Arc;

/// The parts of the image that have changed since it was last published. Each `bool` says whether anything in that part
/// has changed; the new values are in the image.
#[derive(Clone, Debug, Default)]
pub struct Changes {
    /// Ids of new topics. A topic that was created and deleted again in between is only in `topics_deleted`.
    pub topics_created: BTreeSet<Uuid>,
    /// The topics in their last state before the deletion.
    pub topics_deleted: Vec<Arc<Topic>>,
    /// Partitions that were created or changed, by topic id and index. Partitions of deleted topics are not included.
    pub partitions: BTreeSet<PartitionKey>,
    /// Resources whose dynamic configs were set or removed, including those of deleted topics.
    pub configs: BTreeSet<ConfigResource>,
    /// Brokers whose registration was added, changed or removed. Fencing and unfencing count as changes.
    pub brokers: BTreeSet<NodeId>,
    pub controllers: bool,
    pub features: bool,
    pub quotas: bool,
    /// SCRAM credentials that were set or removed, by user name and mechanism number.
    pub scram: BTreeSet<(CompactString, i8)>,
    pub acls: bool,
    pub tokens: bool,
    pub producer_ids: bool,
}

impl Changes {
    pub fn is_empty(&self) -> bool {
        let lists = self.topics_created.len() + self.topics_deleted.len() + self.partitions.len();
        let more = self.configs.len() + self.brokers.len() + self.scram.len();
        let flags = [
            self.controllers,
            self.features,
            self.quotas,
            self.acls,
            self.tokens,
            self.producer_ids,
        ];
        lists + more == 0 && !flags.contains(&true)
    }

    /// Differences between two images, for a snapshot that replaces the current image.
    pub fn between(old: &Image, new: &Image) -> Changes {
        let mut changes = Changes {
            controllers: old.controllers != new.controllers,
            features: old.features != new.features,
            quotas: old.quotas != new.quotas,
            acls: old.acls != new.acls,
            tokens: old.tokens != new.tokens,
            producer_ids: old.next_producer_id != new.next_producer_id,
            ..Changes::default()
        };
        changes.topics_between(old, new);
        let resources: HashSet<&ConfigResource> = old.configs.keys().chain(new.configs.keys()).collect();
        let changed = resources
            .into_iter()
            .filter(|resource| old.config(resource) != new.config(resource));
        changes.configs = changed.cloned().collect();
        let brokers = old.brokers.keys().chain(new.brokers.keys());
        changes.brokers = brokers
            .filter(|id| old.broker(**id) != new.broker(**id))
            .copied()
            .collect();
        let users = old.scram.keys().chain(new.scram.keys());
        changes.scram = users
            .filter(|user| old.scram.get(*user) != new.scram.get(*user))
            .cloned()
            .collect();
        changes
    }

    fn topics_between(&mut self, old: &Image, new: &Image) {
        for topic in new.topics() {
            let before = old.topic_by_id(topic.id);
            if before.is_some_and(|before| Arc::ptr_eq(before, topic)) {
                continue;
            }
            if before.is_none() {
                self.topics_created.insert(topic.id);
            }
            for partition in topic.partitions() {
                let same = before.and_then(|before| before.partition(partition.index)) == Some(partition);
                if !same {
                    self.partitions.insert((topic.id, partition.index));
                }
            }
        }
        let deleted = old.topics().filter(|topic| new.topic_by_id(topic.id).is_none());
        self.topics_deleted = deleted.cloned().collect();
    }
}
