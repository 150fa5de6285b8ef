//! Values derived from all members, kept up to date so that a heartbeat does not have to look at each member.

use crate::group::consumer::member::{CurrentAssignment, MemberInfo};
use crate::group::sorted::SortedMap;
use compact_str::CompactString;
use ottla_types::{PartitionId, Uuid};
use std::collections::BTreeSet;

/// Counters and lookup tables over all members.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Index {
    /// For each topic, how many members name it and how many patterns match it.
    pub topics: SortedMap<CompactString, usize>,
    /// Number of members that use each pattern.
    pub regexes: SortedMap<CompactString, usize>,
    /// Number of members that ask for each server-side assignor.
    pub assignors: SortedMap<CompactString, usize>,
    /// Number of members that use the classic protocol. `protocols` counts how many of them support each client-side
    /// assignor.
    pub classic: usize,
    pub protocols: SortedMap<CompactString, usize>,
    /// Member ids by instance id.
    pub instances: SortedMap<CompactString, CompactString>,
    /// For each topic and partition, the member that has it or still has to revoke it.
    owners: SortedMap<Uuid, SortedMap<PartitionId, CompactString>>,
}

impl Index {
    /// Updates the counters when a member's metadata changes. For a member that joins or leaves, the missing side is
    /// the default value.
    pub fn update_member_info(&mut self, member: &CompactString, before: &MemberInfo, now: &MemberInfo) {
        for topic in &before.topics {
            decrease(&mut self.topics, topic);
        }
        now.topics.iter().for_each(|topic| increase(&mut self.topics, topic));
        before
            .regex()
            .into_iter()
            .for_each(|regex| decrease(&mut self.regexes, regex));
        now.regex()
            .into_iter()
            .for_each(|regex| increase(&mut self.regexes, regex));
        before
            .server_assignor
            .iter()
            .for_each(|name| decrease(&mut self.assignors, name));
        now.server_assignor
            .iter()
            .for_each(|name| increase(&mut self.assignors, name));
        if let Some(classic) = &before.classic {
            self.classic -= 1;
            let names = classic.supported_protocols.iter().map(|protocol| &protocol.name);
            names.for_each(|name| decrease(&mut self.protocols, name));
        }
        if let Some(classic) = &now.classic {
            self.classic += 1;
            let names = classic.supported_protocols.iter().map(|protocol| &protocol.name);
            names.for_each(|name| increase(&mut self.protocols, name));
        }
        if let Some(instance) = &before.instance_id
            && self.instances.get(instance) == Some(member)
        {
            self.instances.remove(instance);
        }
        if let Some(instance) = &now.instance_id {
            self.instances.insert(instance.clone(), member.clone());
        }
    }

    /// Updates the owners when a member's partitions change.
    pub fn moved(&mut self, member: &CompactString, before: &CurrentAssignment, now: &CurrentAssignment) {
        let stays = |(topic, partition): &(Uuid, PartitionId)| now.held_since(*topic, *partition).is_some();
        for (topic, partition) in before.all_held().filter(|held| !stays(held)) {
            if let Some(owners) = self.owners.get_mut(&topic)
                // A compacted log may contain the new owner's record before the record with which the old owner gave up
                // the partition.
                && owners.get(&partition) == Some(member)
            {
                owners.remove(&partition);
                if owners.is_empty() {
                    self.owners.remove(&topic);
                }
            }
        }
        for (topic, partition) in now.all_held() {
            if self.owner(topic, partition) != Some(member) {
                self.owners
                    .change(topic, |owners| owners.insert(partition, member.clone()));
            }
        }
    }

    /// Updates the topic counters when the matches of a pattern change.
    pub fn resolved(&mut self, before: Option<&BTreeSet<CompactString>>, now: Option<&BTreeSet<CompactString>>) {
        before
            .into_iter()
            .flatten()
            .for_each(|topic| decrease(&mut self.topics, topic));
        now.into_iter()
            .flatten()
            .for_each(|topic| increase(&mut self.topics, topic));
    }

    /// The member that has this partition. No other member can get it before this one has revoked it.
    pub fn owner(&self, topic: Uuid, partition: PartitionId) -> Option<&CompactString> {
        self.owners.get(&topic)?.get(&partition)
    }

    /// Number of members that subscribe with this pattern.
    pub fn members_with(&self, regex: &str) -> usize {
        self.regexes.get(regex).copied().unwrap_or(0)
    }
}

pub fn increase(counts: &mut SortedMap<CompactString, usize>, name: &CompactString) {
    counts.change(name.clone(), |count| *count += 1);
}

/// Counts the name once less, and removes it at zero. So the keys are exactly the names in use.
pub fn decrease(counts: &mut SortedMap<CompactString, usize>, name: &CompactString) {
    match counts.get_mut(name) {
        Some(count) if *count > 1 => *count -= 1,
        _ => drop(counts.remove(name)),
    }
}
