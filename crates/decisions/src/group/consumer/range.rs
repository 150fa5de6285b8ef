//! The assignor `range`. It divides the partitions of each topic into consecutive ranges, one for each subscribed
//! member.
//!
//! Static members come first, sorted by instance id. So topics with equally many partitions are divided in the same
//! way, and a member gets the same partition numbers of each topic.

use crate::group::consumer::assignor::{Candidate, Group};
use crate::group::consumer::member::Partitions;
use ottla_types::{PartitionId, Uuid};
use std::collections::BTreeMap;
use std::sync::Arc;

/// How the partitions of one topic are divided.
struct Cut {
    /// Number of partitions of the topic.
    count: PartitionId,
    /// Number of members that subscribe to it.
    members: PartitionId,
    /// The first partition that has no owner yet.
    next: PartitionId,
    /// Number of members that have got their range so far.
    served: PartitionId,
}

/// Returns the target of each member, in the order of `group.members`. Earlier targets have no influence on the result.
pub fn assign(group: &Group) -> Vec<Arc<Partitions>> {
    let mut cuts: BTreeMap<Uuid, Cut> = BTreeMap::new();
    for topic in group.members.iter().flat_map(|member| member.topics.iter()) {
        let count = group.topics.get(topic).copied().unwrap_or(0);
        let fresh = Cut {
            count,
            members: 0,
            next: 0,
            served: 0,
        };
        cuts.entry(*topic).or_insert(fresh).members += 1;
    }
    let mut order: Vec<(usize, &Candidate)> = group.members.iter().enumerate().collect();
    order.sort_by_key(|(_, member)| (member.instance_id.is_none(), &member.instance_id, &member.id));
    let mut targets = vec![Arc::default(); group.members.len()];
    for (place, member) in order {
        let mut target = Partitions::new();
        for topic in member.topics.iter() {
            let run = cuts.get_mut(topic).map(Cut::next_run).unwrap_or_default();
            if !run.is_empty() {
                target.insert(*topic, run.collect());
            }
        }
        if let Some(kept) = targets.get_mut(place) {
            *kept = if *member.target == target {
                member.target.clone()
            } else {
                Arc::new(target)
            };
        }
    }
    targets
}

impl Cut {
    /// The range of the next member. If the partitions do not divide evenly, the first members get one more than the
    /// others.
    fn next_run(&mut self) -> std::ops::Range<PartitionId> {
        let members = self.members.max(1);
        let one_more = i32::from(self.served < self.count % members);
        let from = self.next;
        self.served += 1;
        self.next = (from + self.count / members + one_more).min(self.count);
        from..self.next
    }
}
