//! Converts groups with members between the two protocols: a classic group when a member joins with the consumer
//! protocol, and a consumer group when no member uses that protocol any more.

use crate::group::classic::ClassicGroup;
use crate::group::classic::member::Member as ClassicMember;
use crate::group::consumer::member::{CurrentAssignment, Member, MemberInfo, PartitionEpochs, classic_metadata};
use crate::group::consumer::{Changes, ConsumerGroup, Downgrade};
use crate::group::context::CommandContext;
use crate::group::embedded::Malformed;
use crate::group::groups::Group;
use crate::group::membership::Refusal;
use crate::group::rebalances::{MemberSummary, Reason};
use crate::group::{Groups, consumer, embedded};
use crate::metadata::CoordinatorInputs;
use compact_str::CompactString;
use ottla_types::ErrorCode;
use std::sync::Arc;

/// Converts a classic group. Its members keep their last assignment. Also returns the records and timers of the
/// conversion.
pub fn upgrade(
    world: &CoordinatorInputs,
    id: &CompactString,
    classic: &ClassicGroup,
) -> Result<(ConsumerGroup, Changes), Refusal> {
    let members = classic.members().map(|member| upgraded(world, id, classic, member));
    let members: Vec<Member> = members.collect::<Result<_, Refusal>>()?;
    let (group, records) = ConsumerGroup::upgraded(world, id, classic.generation(), &members);
    let mut changes = Changes::default();
    changes.records.push(classic.tombstone());
    changes.records.extend(records);
    for member in classic.members() {
        changes.set_timer(
            world,
            consumer::Timer::Session(member.id.clone()),
            member.session_timeout_ms,
        );
    }
    Ok((group, changes))
}

/// Converts one member. The generation becomes its member epoch, and it goes on using the classic protocol.
fn upgraded(
    world: &CoordinatorInputs,
    id: &CompactString,
    classic: &ClassicGroup,
    member: &ClassicMember,
) -> Result<Member, Refusal> {
    let malformed = |how| match how {
        Malformed::Foreign => Refusal::cannot_upgrade(id, "the embedded consumer protocol is malformed."),
        Malformed::Nonsense => unexpected_error(),
    };
    let generation = classic.generation();
    let mut assigned = PartitionEpochs::new();
    // The member has never had an assignment, so it has no partitions.
    if !member.assignment.is_empty() {
        let assignment = embedded::assignment(&member.assignment).map_err(malformed)?;
        // User data is state of a client-side assignor, and would be lost in the conversion.
        if assignment.user_data.as_ref().is_some_and(|data| !data.is_empty()) {
            let why = "an unsupported custom assignor is in use. Please refer to the documentation or switch to a default \
                       assignor before re-attempting the upgrade.";
            return Err(Refusal::cannot_upgrade(id, why));
        }
        assigned = embedded::held(&world.image, &assignment, generation);
    }
    // Subscriptions are known only once the members have agreed on a protocol.
    let metadata = classic.protocol().and_then(|protocol| member.metadata_of(protocol));
    let metadata = metadata.ok_or_else(unexpected_error)?;
    let subscription = embedded::subscription(&metadata).map_err(malformed)?;
    // The member starts out stable, with exactly the partitions that the leader had given it.
    let standing = CurrentAssignment {
        epoch: generation,
        previous_epoch: generation,
        assigned,
        ..CurrentAssignment::default()
    };
    let about = MemberInfo {
        instance_id: member.instance.clone(),
        rack_id: subscription.rack_id.filter(|rack| !rack.is_empty()),
        client_id: member.client_id.clone(),
        client_host: member.client_host.clone(),
        topics: subscription.topics.into_iter().collect(),
        rebalance_timeout_ms: member.rebalance_timeout_ms,
        classic: Some(classic_metadata(
            member.session_timeout_ms,
            member
                .protocols
                .iter()
                .map(|protocol| (&protocol.name, &protocol.metadata)),
        )),
        ..MemberInfo::default()
    };
    Ok(Member {
        id: member.id.clone(),
        about: Arc::new(about),
        standing: Arc::new(standing),
    })
}

/// Kafka's response when the conversion fails with an unexpected exception.
fn unexpected_error() -> Refusal {
    let error = ErrorCode::UnknownServerError;
    Refusal::new(error, error.text())
}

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

/// Makes the classic group. Each member is assigned its target partitions.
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
        // The target of a static member that joins right now is still stored under the id that it replaces.
        let known_as = match &downgrade.joining {
            Some((joining, replaced)) if joining.id == *id => replaced,
            _ => id,
        };
        let target = group.target(known_as);
        let version = embedded::version(metadata)?;
        embedded::write_assignment(&world.image, embedded::of_target(&target), version)
    })?;
    Ok(classic)
}
