//! How a member gets from its current partitions to its target.
//!
//! The member first revokes the partitions that it must give up, and keeps its old epoch until then. Then it moves to
//! the new epoch and gets the partitions that are free. The rest follow when other members have revoked them.

use crate::group::consumer::member::{CurrentAssignment, PartitionEpochs, Partitions};
use crate::group::membership::{MemberState, Refusal};
use crate::group::sorted::SortedSet;
use ottla_messages::consumer_group_heartbeat_request::TopicPartitions;
use ottla_types::{ErrorCode, PartitionId, Uuid};
use std::collections::BTreeSet;

/// Everything that the next step of a member depends on.
pub struct ReconcileInput<'a> {
    /// The epoch of the target assignment, which the member reaches once it has nothing left to revoke.
    pub target_epoch: i32,
    /// The member's part of the target assignment.
    pub target: &'a Partitions,
    /// Topics that the member subscribes to and that exist.
    pub topics: &'a BTreeSet<Uuid>,
    pub subscription_changed: bool,
    /// Partitions that the member reports as owned; `None` if the heartbeat leaves out the list.
    pub owned: Option<&'a [TopicPartitions]>,
    /// Whether another member still has the partition.
    pub taken: &'a dyn Fn(Uuid, PartitionId) -> bool,
}

impl ReconcileInput<'_> {
    /// Returns the member's state after this step. It is unchanged if the member cannot move yet.
    pub fn from(&self, standing: &CurrentAssignment) -> Result<CurrentAssignment, Refusal> {
        match standing.state {
            MemberState::Stable if standing.epoch != self.target_epoch => Ok(self.advance(standing, standing.epoch)),
            MemberState::Stable if self.subscription_changed => Ok(self.drop_unwanted(standing)),
            MemberState::Stable => Ok(standing.clone()),
            MemberState::Unrevoked if !self.still_owns(&standing.revoking) => {
                Ok(self.advance(standing, standing.epoch))
            }
            MemberState::Unrevoked if self.subscription_changed => Ok(self.drop_unwanted(standing)),
            MemberState::Unrevoked => Ok(standing.clone()),
            MemberState::Unreleased => Ok(self.advance(standing, standing.epoch)),
            // A later release wrote this state. The member can start over once it owns nothing.
            MemberState::Unknown if self.owned.is_some_and(<[_]>::is_empty) => {
                Ok(self.advance(standing, self.target_epoch))
            }
            MemberState::Unknown => Err(Refusal::new(
                ErrorCode::FencedMemberEpoch,
                "The consumer group member is in a unknown state. The member must abandon all its partitions and rejoin.",
            )),
        }
    }

    /// Moves the member towards the target. If it has to revoke partitions first, it gets `epoch` and no new
    /// partitions. Otherwise it gets the target epoch and every partition of its target that is free.
    fn advance(&self, standing: &CurrentAssignment, epoch: i32) -> CurrentAssignment {
        let (mut assigned, mut revoking) = (PartitionEpochs::new(), PartitionEpochs::new());
        let nothing = SortedSet::new();
        let wanted = |topic: &Uuid| {
            if self.topics.contains(topic) {
                self.target.get(topic).unwrap_or(&nothing)
            } else {
                &nothing
            }
        };
        // Split the current partitions into those that the member keeps and those that it must give up.
        for (topic, held) in &standing.assigned {
            for (index, since) in held {
                let side = if wanted(topic).contains(index) {
                    &mut assigned
                } else {
                    &mut revoking
                };
                side.change(*topic, |held| held.insert(*index, *since));
            }
        }
        if !revoking.is_empty() && self.still_owns(&revoking) {
            return CurrentAssignment {
                epoch,
                previous_epoch: standing.epoch,
                state: MemberState::Unrevoked,
                assigned,
                revoking,
            };
        }
        // Nothing is left to revoke, so the member gets those partitions of its target that no other member has.
        let mut state = MemberState::Stable;
        for topic in self.target.keys() {
            for index in wanted(topic) {
                if assigned.get(topic).is_some_and(|held| held.contains_key(index)) {
                    continue;
                }
                if (self.taken)(*topic, *index) {
                    state = MemberState::Unreleased;
                } else {
                    assigned.change(*topic, |held| held.insert(*index, self.target_epoch));
                }
            }
        }
        CurrentAssignment {
            epoch: self.target_epoch,
            previous_epoch: standing.epoch,
            state,
            assigned,
            revoking: PartitionEpochs::new(),
        }
    }

    /// Partitions of topics that the member no longer subscribes to are revoked at once, without waiting for a new
    /// target assignment.
    fn drop_unwanted(&self, standing: &CurrentAssignment) -> CurrentAssignment {
        let (assigned, unwanted): (PartitionEpochs, PartitionEpochs) = standing
            .assigned
            .clone()
            .into_iter()
            .partition(|(topic, _)| self.topics.contains(topic));
        if unwanted.is_empty() {
            return standing.clone();
        }
        let mut revoking = standing.revoking.clone();
        for (topic, held) in unwanted {
            revoking.change(topic, |all| all.extend(held));
        }
        let next = CurrentAssignment {
            previous_epoch: standing.epoch,
            assigned,
            ..standing.clone()
        };
        if self.still_owns(&revoking) {
            CurrentAssignment {
                state: MemberState::Unrevoked,
                revoking,
                ..next
            }
        } else {
            next
        }
    }

    /// Whether the member still owns a partition that it must revoke. A member that reports nothing may still have all
    /// of them.
    fn still_owns(&self, revoking: &PartitionEpochs) -> bool {
        let Some(owned) = self.owned else { return true };
        owned.iter().any(|topic| {
            let held = revoking.get(&topic.topic_id);
            held.is_some_and(|held| topic.partitions.iter().any(|index| held.contains_key(index)))
        })
    }
}
