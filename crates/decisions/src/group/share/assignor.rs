//! Assigns partitions to the members of a share group.
//!
//! Each partition gets at least one member, and each member at least one partition. If there are more members than
//! partitions, they share. Members keep no state per partition, so nothing is gained by keeping their old assignments.

use crate::group::share::PartitionSet;
use crate::metadata::Image;
use compact_str::CompactString;
use ottla_types::{PartitionId, Uuid};
use std::collections::BTreeMap;

/// The name of Kafka's only assignor for share groups.
pub const NAME: &str = "simple";

/// The topics of each member.
pub type Subscriptions<'a> = BTreeMap<&'a CompactString, &'a [CompactString]>;

/// Returns an assignment for each member. Only partitions in `assignable` are used.
pub fn assign(
    members: &Subscriptions<'_>,
    assignable: &PartitionSet,
    image: &Image,
) -> BTreeMap<CompactString, PartitionSet> {
    let mut subscribers: BTreeMap<Uuid, Vec<&CompactString>> = BTreeMap::new();
    for (member, topics) in members {
        for topic_id in topics.iter().filter_map(|name| image.topic_id(name)) {
            subscribers.entry(topic_id).or_default().push(member);
        }
    }
    // Topics with the same subscribers are spread together, so that small ones do not all go to the same member.
    let mut pools: BTreeMap<Vec<&CompactString>, Vec<(Uuid, PartitionId)>> = BTreeMap::new();
    for (topic_id, members) in subscribers {
        let partitions = assignable.get(&topic_id).into_iter().flatten();
        pools
            .entry(members)
            .or_default()
            .extend(partitions.map(|index| (topic_id, *index)));
    }
    let mut assignments: BTreeMap<_, _> = members.keys().map(|id| ((*id).clone(), PartitionSet::new())).collect();
    for (members, partitions) in pools.iter().filter(|(_, partitions)| !partitions.is_empty()) {
        let sharing = members.len().div_ceil(partitions.len());
        let seats = partitions
            .iter()
            .flat_map(|partition| std::iter::repeat_n(partition, sharing));
        for ((topic_id, index), member) in seats.zip(members.iter().cycle()) {
            let assignment = assignments.entry((*member).clone()).or_default();
            assignment.entry(*topic_id).or_default().insert(*index);
        }
    }
    assignments
}
