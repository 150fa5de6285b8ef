//! Which partitions of a share group have a state in the share coordinator.
//!
//! The group notes its intention first. Then the broker asks the share coordinators, and reports back. So a state is
//! never forgotten, even if the broker fails in between.

use crate::group::Groups;
use crate::group::context::CommandContext;
use crate::group::membership::write;
use crate::group::share::{PartitionSet, ShareGroup, not_found};
use crate::group::size::MAX_TEXT_LENGTH;
use crate::metadata::Image;
use crate::share::ShareError;
use compact_str::CompactString;
use ottla_messages::share_group_metadata_value::ShareGroupMetadataValue;
use ottla_messages::share_group_state_partition_metadata_value::{
    ShareGroupStatePartitionMetadataValue, TopicInfo, TopicPartitionsInfo,
};
use ottla_types::clock::Uptime;
use ottla_types::{ErrorCode, Uuid};
use std::collections::BTreeSet;

/// A step in creating, resetting or deleting states.
#[derive(Clone, Debug)]
pub enum PartitionsChange {
    /// Changes nothing, and returns the initialized partitions.
    List,
    /// The offsets of these partitions are about to be reset. The group must be empty, and is created if necessary.
    BeginReset(PartitionSet),
    Initialized(PartitionSet),
    /// Some partitions could not be initialized, so the next heartbeat may try again.
    NotInitialized,
    /// The states of these topics, or of all, are about to be deleted. The group must be empty. Returns their
    /// partitions.
    BeginDelete(Option<BTreeSet<Uuid>>),
    Deleted(BTreeSet<Uuid>),
}

/// Partitions whose states the broker has to read or change.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct SharePartitions {
    /// The group epoch. It is the state epoch of new states.
    pub epoch: i32,
    pub partitions: PartitionSet,
    /// Those of them that were added to a topic which the group already reads. They begin at their first record.
    pub added: PartitionSet,
}

/// The partitions of a group, by how far their states are.
#[derive(Clone, Default, PartialEq)]
pub(super) struct StatePartitions {
    pub initializing: PartitionSet,
    pub initialized: PartitionSet,
    deleting: BTreeSet<Uuid>,
}

impl StatePartitions {
    pub fn of(value: &ShareGroupStatePartitionMetadataValue) -> StatePartitions {
        let set = |topics: &[TopicPartitionsInfo]| {
            let topics = topics.iter();
            topics
                .map(|topic| (topic.topic_id, topic.partitions.iter().copied().collect()))
                .collect()
        };
        StatePartitions {
            initializing: set(&value.initializing_topics),
            initialized: set(&value.initialized_topics),
            deleting: value.deleting_topics.iter().map(|topic| topic.topic_id).collect(),
        }
    }

    /// Topics that were deleted are left out.
    pub fn value(&self, image: &Image) -> ShareGroupStatePartitionMetadataValue {
        let name = |topic_id: &Uuid| Some(image.topic_by_id(*topic_id)?.name.clone());
        let list = |set: &PartitionSet| {
            let topics = set.iter().filter_map(|(topic_id, partitions)| {
                Some(TopicPartitionsInfo {
                    topic_id: *topic_id,
                    topic_name: name(topic_id)?,
                    partitions: partitions.iter().copied().collect(),
                })
            });
            topics.collect()
        };
        let deleting = self.deleting.iter().filter_map(|topic_id| {
            Some(TopicInfo {
                topic_id: *topic_id,
                topic_name: name(topic_id)?,
            })
        });
        ShareGroupStatePartitionMetadataValue {
            initializing_topics: list(&self.initializing),
            initialized_topics: list(&self.initialized),
            deleting_topics: deleting.collect(),
        }
    }

    pub fn begin_initializing(&mut self, partitions: &PartitionSet) {
        for (topic_id, indexes) in partitions {
            self.initializing.entry(*topic_id).or_default().extend(indexes);
            self.deleting.remove(topic_id);
        }
    }

    /// Partitions whose deletion has begun meanwhile are ignored.
    fn finish_initializing(&mut self, partitions: &PartitionSet) {
        for (topic_id, indexes) in partitions {
            let Some(open) = self.initializing.get_mut(topic_id) else {
                continue;
            };
            for index in indexes.iter().filter(|index| open.remove(index)) {
                self.initialized.entry(*topic_id).or_default().insert(*index);
            }
        }
        self.initializing.retain(|_, open| !open.is_empty());
    }

    /// Returns all partitions of the topics that may have states.
    fn begin_deleting(&mut self, only: Option<&BTreeSet<Uuid>>, image: &Image) -> PartitionSet {
        let is_wanted = |topic_id: &Uuid| only.is_none_or(|only| only.contains(topic_id));
        for set in [&mut self.initializing, &mut self.initialized] {
            self.deleting.extend(set.keys().copied().filter(is_wanted));
            set.retain(|topic_id, _| !is_wanted(topic_id));
        }
        // The share coordinators remove the states of deleted topics by themselves.
        self.deleting.retain(|topic_id| image.topic_by_id(*topic_id).is_some());
        let topics = self.deleting.iter().copied().filter(is_wanted);
        let topics = topics.filter_map(|topic_id| image.topic_by_id(topic_id));
        topics
            .map(|topic| (topic.id, topic.partitions().iter().map(|known| known.index).collect()))
            .collect()
    }
}

impl ShareGroup {
    /// Whether some partition may have a state. Then the group cannot be deleted.
    pub(in crate::group) fn has_states(&self) -> bool {
        self.partitions != StatePartitions::default()
    }

    fn change_partitions(
        &mut self,
        context: &mut CommandContext<'_>,
        change: PartitionsChange,
    ) -> Result<SharePartitions, ShareError> {
        let image = &context.world.image;
        let needs_empty_group = matches!(
            change,
            PartitionsChange::BeginReset(_) | PartitionsChange::BeginDelete(_)
        );
        if needs_empty_group && !self.is_empty() {
            return Err(ErrorCode::NonEmptyGroup.into());
        }
        let mut changed = self.partitions.clone();
        let mut partitions = PartitionSet::new();
        let mut records = Vec::new();
        match change {
            PartitionsChange::List => partitions.clone_from(&changed.initialized),
            PartitionsChange::BeginReset(reset) => {
                changed.begin_initializing(&reset);
                // A new state epoch fences leaders that still have the state from before.
                let value = ShareGroupMetadataValue {
                    epoch: self.membership.epoch.saturating_add(1),
                    metadata_hash: self.membership.metadata_hash,
                };
                records.extend(self.has_states().then(|| self.epoch_record(Some(value))));
                // Otherwise a member that joins now would have the partitions initialized without their offsets.
                self.initializing_until = initialization_deadline(context);
            }
            PartitionsChange::Initialized(done) => changed.finish_initializing(&done),
            PartitionsChange::NotInitialized => (self.initializing_until, self.settled_at) = (Uptime::default(), None),
            PartitionsChange::BeginDelete(only) => partitions = changed.begin_deleting(only.as_ref(), image),
            PartitionsChange::Deleted(topics) => changed.deleting.retain(|topic_id| !topics.contains(topic_id)),
        }
        let epoch = self.membership.epoch.saturating_add(i32::from(!records.is_empty()));
        records.extend((changed != self.partitions).then(|| self.partitions_record(Some(changed.value(image)))));
        write(context, records)?;
        let added = PartitionSet::new();
        Ok(SharePartitions {
            epoch,
            partitions,
            added,
        })
    }

    /// Of these partitions without a state, returns those that their topic did not have when the group began to read
    /// it.
    pub(super) fn added_among(&mut self, partitions: &PartitionSet) -> PartitionSet {
        let StatePartitions {
            initializing,
            initialized,
            ..
        } = &self.partitions;
        self.first_partitions
            .retain(|topic_id, _| initializing.contains_key(topic_id));
        let mut added = PartitionSet::new();
        for (topic_id, indexes) in partitions {
            if !initialized.contains_key(topic_id) && !initializing.contains_key(topic_id) {
                self.first_partitions.insert(*topic_id, indexes.clone());
            }
            let first = self.first_partitions.get(topic_id);
            added.insert(
                *topic_id,
                first.map_or_else(|| indexes.clone(), |first| indexes - first),
            );
        }
        added
    }
}

impl Groups {
    pub(in crate::group) fn change_share_partitions(
        &mut self,
        context: &mut CommandContext<'_>,
        id: &CompactString,
        change: PartitionsChange,
    ) -> Result<SharePartitions, ShareError> {
        if id.is_empty() || id.len() > MAX_TEXT_LENGTH {
            return Err(ErrorCode::InvalidGroupId.into());
        }
        match (self.share(id), &change) {
            (Ok(Some(group)), _) => group.change_partitions(context, change),
            (_, PartitionsChange::List) => Ok(SharePartitions::default()),
            // A reset without any valid partition creates no group.
            (Ok(None), PartitionsChange::Initialized(done)) if done.is_empty() => Ok(SharePartitions::default()),
            (Ok(None), PartitionsChange::BeginReset(_)) => {
                ShareGroup::new(id.clone()).change_partitions(context, change)
            }
            (Ok(None), _) => Err(not_found(id)),
            (Err(error), _) => Err(error),
        }
    }
}

/// The time at which an initialization that begins now counts as failed.
pub(super) fn initialization_deadline(context: &CommandContext<'_>) -> Uptime {
    context.world.uptime + context.int("group.share.initialize.retry.interval.ms").into()
}
