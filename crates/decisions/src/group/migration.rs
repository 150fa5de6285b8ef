//! Converts a consumer group to a classic group when no member uses the consumer protocol any more. `upgrade.rs` has
//! the other direction.

use crate::group::classic::ClassicGroup;
use crate::group::classic::member::Member as ClassicMember;
use crate::group::consumer::member::{Member, Partitions};
use crate::group::consumer::{Changes, ConsumerGroup, Downgrade};
use crate::group::context::CommandContext;
use crate::group::embedded::Malformed;
use crate::group::groups::Group;
use crate::group::membership::Refusal;
use crate::group::rebalances::{MemberSummary, Reason};
use crate::group::{Groups, embedded};
use crate::metadata::CoordinatorInputs;
use compact_str::CompactString;
use ottla_types::ErrorCode;

impl Groups {
    /// Replaces the consumer group by a classic one at once. The records of a classic group are applied only when the
    /// log is loaded.
    pub(in crate::group) fn downgrade(
        &mut self,
        context: &mut CommandContext<'_>,
        id: &CompactString,
        downgrade: &Downgrade,
        mut changes: Changes,
    ) -> Result<(), Refusal> {
        let Some(Group::Consumer(before)) = self.groups.get(id) else {
            return Ok(());
        };
        let mut group = downgraded(context.world, before, downgrade).map_err(|_| {
            let why = "Buffer underflow while parsing consumer protocol's header";
            let message = format!("Cannot downgrade the classic group {id}: {why}.");
            Refusal::new(ErrorCode::GroupIdNotFound, message)
        })?;
        // One batch replaces the consumer group by the classic one, so that the log never has both or neither.
        changes.records.extend(before.tombstones_of(downgrade));
        changes.records.push(group.record());
        let written = context.record_all(changes.records);
        written.map_err(|error| Refusal::new(error, error.text()))?;
        for member in downgrade
            .leaving
            .iter()
            .filter_map(|member| before.member_summary(member))
        {
            context.departure(id, member);
        }
        if downgrade.rebalance {
            context.cause(id, Reason::ProtocolChanged, MemberSummary::default());
        }
        group.go_on(context, downgrade.rebalance);
        let before = self.groups.insert(id.clone(), Group::Classic(Box::new(group)));
        before.iter().for_each(|group| group.stop_timers(context));
        Ok(())
    }
}

/// Makes the classic group. Each member is assigned the partitions that it has now. Its target may contain partitions
/// that another member still reads, and a second upgrade would then give them two owners.
fn downgraded(
    world: &CoordinatorInputs,
    group: &ConsumerGroup,
    downgrade: &Downgrade,
) -> Result<ClassicGroup, Malformed> {
    let replaced = downgrade.joining.as_ref().map(|(_, replaced)| replaced);
    let stays = |member: &&Member| !downgrade.leaving.contains(&member.id) && Some(&member.id) != replaced;
    let joining = downgrade.joining.as_ref().map(|(member, _)| member);
    let members = group.members().filter(stays).chain(joining);
    let members = members.filter_map(ClassicMember::downgraded).collect();
    let mut classic = ClassicGroup::of_members(group.id.clone(), group.epoch(), members, world.now);
    classic.set_assignments(|id, metadata| {
        // The partitions of a static member that joins right now are still stored under the id that it replaces.
        let known_as = match &downgrade.joining {
            Some((joining, replaced)) if joining.id == *id => replaced,
            _ => id,
        };
        let mut held = Partitions::new();
        let member = group.member(known_as);
        for (topic, index) in member.iter().flat_map(|member| member.standing.all_held()) {
            held.change(topic, |held| held.insert(index));
        }
        let version = embedded::version(metadata)?;
        embedded::write_assignment(&world.image, embedded::of_partitions(&held), version)
    })?;
    Ok(classic)
}
