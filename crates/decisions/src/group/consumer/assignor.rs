//! The server-side assignors, and the view of the group that they get.

use crate::group::consumer::member::Partitions;
use crate::group::consumer::{range, uniform, uniform_mixed};
use compact_str::CompactString;
use ottla_types::{PartitionId, Uuid};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// A member as the assignors see it.
pub struct Candidate {
    pub id: CompactString,
    pub instance_id: Option<CompactString>,
    /// Subscribed topics that exist.
    pub topics: Arc<BTreeSet<Uuid>>,
    /// The member's current target assignment.
    pub target: Arc<Partitions>,
}

/// The input of an assignor. It has no reference to the group itself, so an assignor can run in the background.
pub struct Group {
    /// All members, sorted by id.
    pub members: Vec<Candidate>,
    /// The number of partitions of each topic that any member subscribes to.
    pub topics: BTreeMap<Uuid, PartitionId>,
}

impl Group {
    /// Whether all members subscribe to the same topics.
    fn is_uniform(&self) -> bool {
        let Some(first) = self.members.first() else { return true };
        let same = |member: &Candidate| Arc::ptr_eq(&member.topics, &first.topics) || member.topics == first.topics;
        self.members.iter().all(same)
    }

    pub fn exists(&self, topic: Uuid, index: PartitionId) -> bool {
        self.topics
            .get(&topic)
            .is_some_and(|count| (0..*count).contains(&index))
    }
}

/// The server-side assignors. They ignore racks, as in Kafka 4.3.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Assignor {
    /// Spreads all partitions evenly over the members, and moves as few as it can.
    Uniform,
    /// Gives each member a consecutive range of the partitions of each topic.
    Range,
}

impl Assignor {
    /// Finds an assignor by its name or by its Java class name, because the configuration may contain either.
    pub fn named(name: &str) -> Option<Assignor> {
        match name
            .strip_prefix("org.apache.kafka.coordinator.group.assignor.")
            .unwrap_or(name)
        {
            "uniform" | "UniformAssignor" => Some(Assignor::Uniform),
            "range" | "RangeAssignor" => Some(Assignor::Range),
            _ => None,
        }
    }

    pub fn name(self) -> &'static str {
        match self {
            Assignor::Uniform => "uniform",
            Assignor::Range => "range",
        }
    }

    /// Returns the target assignment of each member, in the order of the members. Each subscribed partition gets
    /// exactly one owner.
    pub fn assign(self, group: &Group) -> Vec<Arc<Partitions>> {
        match self {
            Assignor::Range => range::assign(group),
            Assignor::Uniform if group.is_uniform() => uniform::assign(group),
            Assignor::Uniform => uniform_mixed::assign(group),
        }
    }
}

/// Adds a partition to a target. A target that is still shared with the group is copied first.
pub fn give(target: &mut Arc<Partitions>, topic: Uuid, index: PartitionId) {
    Arc::make_mut(target).change(topic, |partitions| partitions.insert(index));
}

/// Removes a partition from a target, and the topic with its last partition.
pub fn take(target: &mut Arc<Partitions>, topic: Uuid, index: PartitionId) {
    let target = Arc::make_mut(target);
    if let Some(partitions) = target.get_mut(&topic) {
        partitions.remove(&index);
        if partitions.is_empty() {
            target.remove(&topic);
        }
    }
}
