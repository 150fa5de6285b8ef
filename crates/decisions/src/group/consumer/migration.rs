//! Conversion between classic and consumer groups. A consumer group becomes a classic one when its last member with
//! the consumer protocol leaves, is fenced, or is replaced by a static member with the classic protocol.

use crate::group::classic::ClassicGroup;
use crate::group::consumer::ConsumerGroup;
use crate::group::consumer::member::Member;
use crate::group::embedded;
use crate::group::membership::Refusal;
use crate::group::records::Record;
use crate::metadata::CoordinatorInputs;
use compact_str::CompactString;
use std::collections::BTreeSet;

/// How a consumer group becomes a classic group.
#[derive(Clone, Debug, PartialEq)]
pub struct Downgrade {
    /// Members that are not taken over into the classic group.
    pub leaving: BTreeSet<CompactString>,
    /// The static member that joins, and the id of the member that it replaces.
    pub joining: Option<(Member, CompactString)>,
    /// Whether the classic group must rebalance at once, because the target assignment is out of date or members
    /// have not reached it.
    pub rebalance: bool,
}

impl ConsumerGroup {
    /// Makes a consumer group from members with the epoch `target_epoch`, whose assigned partitions become their
    /// target. If `epoch` is higher, the next heartbeat computes a new target.
    pub fn upgraded(
        world: &CoordinatorInputs,
        id: &CompactString,
        epoch: i32,
        target_epoch: i32,
        members: &[Member],
    ) -> (ConsumerGroup, Vec<Record>) {
        let mut group = ConsumerGroup::new(id.clone());
        let about = members
            .iter()
            .map(|member| group.member_record(&member.id, Some(&member.about)));
        let mut records: Vec<Record> = about.collect();
        let topics: BTreeSet<&CompactString> = members.iter().flat_map(|member| &member.about.topics).collect();
        let hash = group.soft.hashes.group_hash(&world.image, topics.into_iter());
        records.push(group.epoch_record(epoch, hash));
        for member in members {
            let assigned = embedded::of_held(&member.standing.assigned);
            let target = assigned.map(|(topic, partitions)| (topic, partitions.into_iter().collect()));
            records.push(group.target_member_record(&member.id, Some(&target.collect())));
        }
        // The time of the last assignment is not known, so the next one is not delayed.
        records.push(group.target_record(Some((target_epoch, 0))));
        let standing = members
            .iter()
            .map(|member| group.current_record(&member.id, Some(&member.standing)));
        records.extend(standing.collect::<Vec<_>>());
        records.iter().for_each(|record| group.apply(record));
        (group, records)
    }

    /// Checks whether a classic group can be converted.
    pub fn check_upgrade(&mut self, world: &CoordinatorInputs, classic: &ClassicGroup) -> Result<(), Refusal> {
        let settings = self.settings(world);
        let why = if !settings.migration.upgrades() {
            "online upgrade is disabled."
        } else if !classic.uses_consumer_protocol() {
            "the group does not use the consumer embedded protocol."
        } else if classic.members().count() > settings.max_size {
            "the group size exceeds the consumer group maximum size."
        } else {
            return Ok(());
        };
        Err(Refusal::cannot_upgrade(&self.id, why))
    }

    /// Whether the group becomes a classic group when these members leave. All of them must be members.
    pub(super) fn downgrades_without(&mut self, world: &CoordinatorInputs, leaving: &BTreeSet<CompactString>) -> bool {
        let known = leaving.iter().filter_map(|id| self.membership.members.get(id));
        let classic = known.filter(|member| member.is_classic()).count();
        let staying = self.membership.members.len() - leaving.len();
        self.index.classic - classic == staying && staying > 0 && self.may_downgrade(world, staying)
    }

    /// Whether the group becomes a classic group when a classic static member replaces this one.
    pub(super) fn downgrades_replacing(&mut self, world: &CoordinatorInputs, replaced: &Member) -> bool {
        let members = self.membership.members.len();
        !replaced.is_classic() && self.index.classic + 1 == members && self.may_downgrade(world, members)
    }

    /// Returns true if each member has exactly the partitions of its target.
    pub(super) fn have_all_their_targets(&self) -> bool {
        self.members().all(|member| {
            let target = self.target(&member.id);
            let wanted = embedded::of_partitions(&target).filter(|(_, partitions)| !partitions.is_empty());
            member.standing.revoking.is_empty() && wanted.eq(embedded::of_held(&member.standing.assigned))
        })
    }

    /// Whether the migration policy allows a downgrade, and this many members fit into a classic group.
    fn may_downgrade(&mut self, world: &CoordinatorInputs, members: usize) -> bool {
        let max = world.config.values().int("group.max.size");
        self.settings(world).migration.downgrades() && usize::try_from(max).is_ok_and(|max| members <= max)
    }

    /// Tombstones for the group. Its latest records already use the new id of a replaced static member.
    pub fn tombstones_of(&self, downgrade: &Downgrade) -> Vec<Record> {
        self.tombstones_where(|id| match &downgrade.joining {
            Some((joining, replaced)) if replaced == id => joining.id.clone(),
            _ => id.clone(),
        })
    }
}
