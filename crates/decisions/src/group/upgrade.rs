//! Converts a classic group with members to a consumer group, when the first member joins with the consumer protocol.
//!
//! The group may be in the middle of a rebalance, and each partition must end up with exactly one owner. The leader's
//! last assignment alone does not show who reads a partition. For example, a cooperative rebalance moves partition 1
//! from A to B in two generations:
//!
//! ```text
//! generation   A reports as owned   A is assigned   B is assigned
//! 2            0, 1                 0               nothing         A reads 1 until it has seen this assignment
//! 3            0                    0               1
//! ```
//!
//! In generation 2, A therefore keeps partition 1 as one that it has yet to revoke (KAFKA-21647).

use crate::group::classic::member::{Member as ClassicMember, Protocol};
use crate::group::classic::{ClassicGroup, ClassicGroupState};
use crate::group::consumer::member::{CurrentAssignment, Member, MemberInfo, PartitionEpochs, classic_metadata};
use crate::group::consumer::{Changes, ConsumerGroup, Timer};
use crate::group::embedded::{self, Malformed};
use crate::group::membership::{FIRST_EPOCH, MemberState, Refusal};
use crate::metadata::{CoordinatorInputs, Image};
use compact_str::CompactString;
use ottla_types::{PartitionId, Uuid};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// Converts a classic group. Its members keep their partitions, and go on using the classic protocol. Also returns the
/// records and timers of the conversion.
pub fn upgrade(
    world: &CoordinatorInputs,
    id: &CompactString,
    classic: &ClassicGroup,
) -> Result<(ConsumerGroup, Changes), Refusal> {
    // The generation becomes the epoch of all members. It is 0 during the first rebalance, but that epoch is reserved
    // for members that join.
    let member_epoch = classic.generation().max(FIRST_EPOCH);
    let mut owners = Owners::new(&world.image, member_epoch);
    // An assignment takes precedence over the partitions that another member reports as owned.
    let assignments = classic
        .members()
        .map(|member| assigned_partitions(id, member, &mut owners));
    let assignments: Vec<PartitionEpochs> = assignments.collect::<Result<_, _>>()?;
    let assigned_counts = owners.counts();
    let was_assigned_twice = owners.has_conflict;

    let members = classic.members().zip(assignments);
    let members = members.map(|(member, assigned)| upgraded(member, classic.protocol(), assigned, &mut owners));
    let members: Vec<Member> = members.collect::<Result<_, _>>().map_err(|_| malformed(id))?;

    // Otherwise the last assignment stays, so that replacing a static member causes no rebalance.
    let subscribed = members.iter().flat_map(|member| &member.about.topics);
    let needs_assignment = classic.state() != ClassicGroupState::Stable
        || was_assigned_twice
        || subscribed
            .filter_map(|name| world.image.topic(name))
            .any(|topic| assigned_counts.get(&topic.id).copied().unwrap_or(0) < topic.partitions().len());
    let epoch = member_epoch.saturating_add(needs_assignment.into());

    let (group, records) = ConsumerGroup::upgraded(world, id, epoch, member_epoch, &members);
    let mut changes = Changes::default();
    changes.records.push(classic.tombstone());
    changes.records.extend(records);
    for member in classic.members() {
        changes.set_timer(world, Timer::Session(member.id.clone()), member.session_timeout_ms);
    }
    Ok((group, changes))
}

fn malformed(group_id: &str) -> Refusal {
    Refusal::cannot_upgrade(group_id, "the embedded consumer protocol is malformed.")
}

/// Gives each partition to the first member that claims it.
struct Owners<'a> {
    image: &'a Image,
    /// The epoch of all members and their partitions.
    epoch: i32,
    taken: BTreeMap<Uuid, BTreeSet<PartitionId>>,
    /// Whether a partition was claimed more than once.
    has_conflict: bool,
}

impl Owners<'_> {
    fn new(image: &Image, epoch: i32) -> Owners<'_> {
        Owners {
            image,
            epoch,
            taken: BTreeMap::new(),
            has_conflict: false,
        }
    }

    /// Returns those of the partitions that exist and had no owner yet. Classic members know topics only by name, so
    /// they may claim partitions that a re-created topic does not have (KAFKA-21649).
    fn claim<'a>(
        &mut self,
        topics: impl Iterator<Item = (&'a CompactString, &'a Vec<PartitionId>)>,
    ) -> PartitionEpochs {
        let mut granted = PartitionEpochs::new();
        for (name, partitions) in topics {
            let Some(topic) = self.image.topic(name) else { continue };
            for index in partitions.iter().filter(|index| topic.partition(**index).is_some()) {
                if self.taken.entry(topic.id).or_default().insert(*index) {
                    granted.change(topic.id, |held| held.insert(*index, self.epoch));
                } else {
                    self.has_conflict = true;
                }
            }
        }
        granted
    }

    /// Returns how many partitions of each topic have an owner.
    fn counts(&self) -> BTreeMap<Uuid, usize> {
        self.taken.iter().map(|(topic, taken)| (*topic, taken.len())).collect()
    }
}

/// Returns the partitions that the member keeps of the leader's last assignment.
fn assigned_partitions(
    group_id: &str,
    member: &ClassicMember,
    owners: &mut Owners<'_>,
) -> Result<PartitionEpochs, Refusal> {
    // The member has never had an assignment.
    if member.assignment.is_empty() {
        return Ok(PartitionEpochs::new());
    }
    let assignment = embedded::assignment(&member.assignment).map_err(|_| malformed(group_id))?;
    // User data is state of a client-side assignor, and would be lost in the conversion.
    if assignment.user_data.as_ref().is_some_and(|data| !data.is_empty()) {
        let why = "an unsupported custom assignor is in use. Please refer to the documentation or switch to a default \
                   assignor before re-attempting the upgrade.";
        return Err(Refusal::cannot_upgrade(group_id, why));
    }
    let topics = assignment.assigned_partitions.iter();
    Ok(owners.claim(topics.map(|topic| (&topic.topic, &topic.partitions))))
}

/// Converts one member. `selected` is the group's protocol, which is unknown during the first rebalance.
fn upgraded(
    member: &ClassicMember,
    selected: Option<&str>,
    assigned: PartitionEpochs,
    owners: &mut Owners<'_>,
) -> Result<Member, Malformed> {
    // A consumer group expects the member's first protocol in SyncGroup, and the member will send the selected one
    // (KAFKA-21719).
    let mut protocols: Vec<&Protocol> = member.protocols.iter().collect();
    protocols.sort_by_key(|protocol| Some(protocol.name.as_str()) != selected);
    let subscription = embedded::subscription(&protocols.first().ok_or(Malformed)?.metadata)?;
    let owned = subscription.owned_partitions.iter();
    let revoking = owners.claim(owned.map(|topic| (&topic.topic, &topic.partitions)));
    let standing = CurrentAssignment {
        epoch: owners.epoch,
        previous_epoch: owners.epoch,
        state: if revoking.is_empty() {
            MemberState::Stable
        } else {
            MemberState::Unrevoked
        },
        assigned,
        revoking,
    };
    let protocols = protocols.iter().map(|protocol| (&protocol.name, &protocol.metadata));
    let about = MemberInfo {
        instance_id: member.instance.clone(),
        rack_id: subscription.rack_id.filter(|rack| !rack.is_empty()),
        client_id: member.client_id.clone(),
        client_host: member.client_host.clone(),
        topics: subscription.topics.into_iter().collect(),
        rebalance_timeout_ms: member.rebalance_timeout_ms,
        classic: Some(classic_metadata(member.session_timeout_ms, protocols)),
        ..MemberInfo::default()
    };
    Ok(Member {
        id: member.id.clone(),
        about: Arc::new(about),
        standing: Arc::new(standing),
    })
}
