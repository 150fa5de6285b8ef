//! A member that moves to its target in steps, because it must give up work before another member may take it.
//! Consumer groups and streams groups have such members. Those of share groups get their targets at once.

use crate::group::membership::{JOIN, Membership, Refusal};
use compact_str::CompactString;
use ottla_types::ErrorCode;
use std::sync::Arc;

/// A member with what it has reported (`Info`) and the partitions or tasks that it has (`Held`). The two parts are
/// stored in separate records, and are shared so that a clone is cheap.
#[derive(Clone, Debug, PartialEq)]
pub struct Member<Info, Held> {
    pub id: CompactString,
    pub about: Arc<Info>,
    pub standing: Arc<MemberAssignment<Held>>,
}

/// A member's epochs, and its partitions or tasks: the value of its current assignment record.
#[derive(Clone, Debug, PartialEq)]
pub struct MemberAssignment<Held> {
    /// The member epoch: that of the last target assignment for which the member has revoked everything it had to.
    pub epoch: i32,
    /// The epoch before the last step. A member that has missed a response may still send it.
    pub previous_epoch: i32,
    pub state: MemberState,
    /// The partitions or tasks that the member may work on.
    pub assigned: Held,
    /// Those that the member must revoke before it moves to the next epoch.
    pub revoking: Held,
}

/// State of a member during a rebalance, as in Kafka.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum MemberState {
    /// The member has its whole target at its epoch.
    Stable,
    /// The member still has to revoke partitions or tasks.
    Unrevoked,
    /// The member waits for partitions or tasks that other members have not revoked yet.
    Unreleased,
    /// A state from a later release.
    Unknown,
}

/// State of a consumer group or a streams group, as in Kafka.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum GroupState {
    Empty,
    /// The group epoch is higher than the epoch of the target assignment.
    Assigning,
    /// Some members have not reached their target assignment yet.
    Reconciling,
    /// Every member has its target assignment.
    Stable,
    Dead,
}

impl GroupState {
    pub fn name(self) -> &'static str {
        match self {
            GroupState::Empty => "Empty",
            GroupState::Assigning => "Assigning",
            GroupState::Reconciling => "Reconciling",
            GroupState::Stable => "Stable",
            GroupState::Dead => "Dead",
        }
    }
}

impl<Info: Default, Held> Member<Info, Held>
where
    MemberAssignment<Held>: Default,
{
    pub fn new(id: CompactString) -> Member<Info, Held> {
        Member {
            id,
            about: Arc::default(),
            standing: Arc::default(),
        }
    }
}

impl<Info, Held> Member<Info, Held> {
    pub fn epoch(&self) -> i32 {
        self.standing.epoch
    }

    /// Whether the member has completely reached its target of this epoch.
    pub fn reached(&self, epoch: i32) -> bool {
        self.standing.state == MemberState::Stable && self.standing.epoch == epoch
    }
}

impl<Held> MemberAssignment<Held> {
    /// Checks the epoch in a heartbeat. A member that missed the response with its new epoch may still send the
    /// previous one, if it owns nothing outside of its assignment. `kind` is the group type for the error message.
    pub fn check_epoch(&self, kind: &str, claimed: i32, owns_only: impl FnOnce(&Held) -> bool) -> Result<(), Refusal> {
        let known = self.epoch;
        if claimed == JOIN
            || claimed == known
            || claimed < known && claimed == self.previous_epoch && owns_only(&self.assigned)
        {
            return Ok(());
        }
        let compared = if claimed > known { "greater" } else { "smaller" };
        let message = format!(
            "The {kind} group member has a {compared} member epoch ({claimed}) than the one known by the group coordinator \
             ({known}). The member must abandon all its partitions and rejoin."
        );
        Err(Refusal::new(ErrorCode::FencedMemberEpoch, message))
    }
}

impl<Info, Held, Target> Membership<Member<Info, Held>, Target> {
    pub fn is_settled(&self) -> bool {
        matches!(self.state(), GroupState::Empty | GroupState::Stable)
    }

    /// A member that holds up a rebalance. One that waits for others to revoke their partitions comes last.
    pub fn awaited_member(&self) -> Option<&Member<Info, Held>> {
        let behind = self.members.values().filter(|member| !member.reached(self.epoch));
        behind.min_by_key(|member| match member.standing.state {
            MemberState::Unrevoked => 0,
            MemberState::Stable | MemberState::Unknown => 1,
            MemberState::Unreleased => 2,
        })
    }

    /// The state is not stored. It follows from the epochs of the group, the target and the members.
    pub fn state(&self) -> GroupState {
        if self.members.is_empty() {
            GroupState::Empty
        } else if self.epoch > self.target_epoch {
            GroupState::Assigning
        } else if self.members.values().all(|member| member.reached(self.target_epoch)) {
            GroupState::Stable
        } else {
            GroupState::Reconciling
        }
    }
}
