//! The assignor `uniform` for members with different subscriptions.
//!
//! Each unassigned partition goes to the subscribed member with the fewest partitions. Then partitions are moved, topic
//! by topic, from the member with the most to the one with the fewest, until no move makes the result more even.

use crate::group::consumer::assignor::{Group, give, take};
use crate::group::consumer::member::Partitions;
use ottla_types::{PartitionId, Uuid};
use std::cmp::Ordering;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// Maximum number of rounds over all topics, so that the time is bounded.
const ROUNDS: usize = 16;

/// Subscribed members of a topic, and the owner of each partition. Members are given by their position in
/// `Group::members`.
struct Topic {
    id: Uuid,
    wanted_by: Vec<usize>,
    owners: Vec<Option<usize>>,
}

/// The assignment that is being computed.
struct Balance {
    targets: Vec<Arc<Partitions>>,
    /// Number of partitions that each member has.
    loads: Vec<usize>,
    topics: Vec<Topic>,
}

/// Returns the target of each member, in the order of `group.members`.
pub fn assign(group: &Group) -> Vec<Arc<Partitions>> {
    let mut balance = Balance::of(group);
    for place in 0..balance.topics.len() {
        balance.hand_out(place);
    }
    for _ in 0..ROUNDS {
        let moved: usize = (0..balance.topics.len()).map(|place| balance.even_out(place)).sum();
        if moved == 0 {
            break;
        }
    }
    balance.targets
}

impl Balance {
    /// Starts from the old targets. A member keeps each partition that still exists and that it still subscribes to.
    fn of(group: &Group) -> Balance {
        let mut topics: BTreeMap<Uuid, Topic> = BTreeMap::new();
        for (member, candidate) in group.members.iter().enumerate() {
            for id in candidate.topics.iter() {
                let count = group.topics.get(id).copied().unwrap_or(0);
                let fresh = || Topic {
                    id: *id,
                    wanted_by: Vec::new(),
                    owners: vec![None; usize::try_from(count).unwrap_or(0)],
                };
                topics.entry(*id).or_insert_with(fresh).wanted_by.push(member);
            }
        }
        let mut loads = vec![0; group.members.len()];
        let mut targets = Vec::with_capacity(group.members.len());
        for (member, candidate) in group.members.iter().enumerate() {
            let mut target = candidate.target.clone();
            for (id, partitions) in candidate.target.iter() {
                for index in partitions {
                    let wanted = candidate.topics.contains(id);
                    let owner = topics
                        .get_mut(id)
                        .filter(|_| wanted)
                        .and_then(|topic| topic.owner(*index));
                    match owner {
                        Some(owner @ None) => {
                            *owner = Some(member);
                            if let Some(load) = loads.get_mut(member) {
                                *load += 1;
                            }
                        }
                        _ => take(&mut target, *id, *index),
                    }
                }
            }
            targets.push(target);
        }
        let mut topics: Vec<Topic> = topics.into_values().collect();
        topics.sort_by(Topic::before);
        Balance { targets, loads, topics }
    }

    fn load(&self, member: usize) -> usize {
        self.loads.get(member).copied().unwrap_or(0)
    }

    /// Gives each unowned partition of the topic at `place` to the subscribed member that has the fewest partitions at
    /// that moment.
    fn hand_out(&mut self, place: usize) {
        let Some(topic) = self.topics.get(place) else { return };
        let free = topic.owners.iter().enumerate().filter(|(_, owner)| owner.is_none());
        let free: Vec<usize> = free.map(|(index, _)| index).collect();
        if free.is_empty() {
            return;
        }
        let mut min: BTreeSet<(usize, usize)> = topic
            .wanted_by
            .iter()
            .map(|member| (self.load(*member), *member))
            .collect();
        for index in free {
            if let Some((load, member)) = min.pop_first() {
                self.pass(place, index, member);
                min.insert((load + 1, member));
            }
        }
    }

    /// Evens out one topic. Returns the number of partitions that have moved.
    fn even_out(&mut self, place: usize) -> usize {
        let Some(topic) = self.topics.get(place) else { return 0 };
        let loads = || topic.wanted_by.iter().map(|member| self.load(*member));
        // A move helps only between members whose loads differ by at least two.
        if loads().max().unwrap_or(0) <= loads().min().unwrap_or(0) + 1 {
            return 0;
        }
        // Both sets hold (load, member), so they are sorted by load: `all` for the subscribed members, and `givers` for
        // those that own a partition of this topic.
        let mut all: BTreeSet<(usize, usize)> = topic
            .wanted_by
            .iter()
            .map(|member| (self.load(*member), *member))
            .collect();
        let mut owned: BTreeMap<usize, Vec<usize>> = BTreeMap::new();
        for (index, owner) in topic.owners.iter().enumerate() {
            owned.extend(
                owner
                    .filter(|owner| !owned.contains_key(owner))
                    .map(|owner| (owner, Vec::new())),
            );
            owner
                .and_then(|owner| owned.get_mut(&owner))
                .into_iter()
                .for_each(|list| list.push(index));
        }
        let mut givers: BTreeSet<(usize, usize)> = owned.keys().map(|member| (self.load(*member), *member)).collect();
        let mut moved = 0;
        while let (Some(max), Some(min)) = (givers.last().copied(), all.first().copied()) {
            if max.0 <= min.0 + 1 {
                break;
            }
            givers.remove(&max);
            let Some(index) = owned.get_mut(&max.1).and_then(Vec::pop) else {
                continue;
            };
            self.pass(place, index, min.1);
            moved += 1;
            all.remove(&max);
            all.remove(&min);
            all.insert((max.0 - 1, max.1));
            all.insert((min.0 + 1, min.1));
            givers.insert((max.0 - 1, max.1));
            givers.remove(&min);
            owned.entry(min.1).or_default().push(index);
            givers.insert((min.0 + 1, min.1));
        }
        moved
    }

    /// Gives partition `index` of the topic at `place` to the member `to`, and takes it from its old owner.
    fn pass(&mut self, place: usize, index: usize, to: usize) {
        let Some(topic) = self.topics.get_mut(place) else {
            return;
        };
        let id = topic.id;
        let partition = index as PartitionId;
        let Some(owner) = topic.owners.get_mut(index) else {
            return;
        };
        let from = owner.replace(to);
        if let Some(from) = from {
            self.targets
                .get_mut(from)
                .into_iter()
                .for_each(|target| take(target, id, partition));
            self.loads.get_mut(from).into_iter().for_each(|load| *load -= 1);
        }
        self.targets
            .get_mut(to)
            .into_iter()
            .for_each(|target| give(target, id, partition));
        self.loads.get_mut(to).into_iter().for_each(|load| *load += 1);
    }
}

impl Topic {
    fn owner(&mut self, index: PartitionId) -> Option<&mut Option<usize>> {
        self.owners.get_mut(usize::try_from(index).ok()?)
    }

    /// Topics with the most partitions per subscribed member come first, then those with fewer subscribed members.
    fn before(&self, other: &Topic) -> Ordering {
        // Compares the two quotients by cross-multiplying, so that nothing is rounded.
        let ours = self.owners.len() * other.wanted_by.len();
        let theirs = other.owners.len() * self.wanted_by.len();
        let fewer = self.wanted_by.len().cmp(&other.wanted_by.len());
        theirs.cmp(&ours).then(fewer).then(self.id.cmp(&other.id))
    }
}
