//! What all kinds of groups have in common, for metrics and for the log.

use crate::group::Groups;
use crate::group::groups::Group;
use crate::group::rebalances::MemberSummary;

/// The type of a group.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum GroupKind {
    Classic,
    Consumer,
    Share,
    Streams,
}

impl GroupKind {
    pub const ALL: [GroupKind; 4] = [
        GroupKind::Classic,
        GroupKind::Consumer,
        GroupKind::Share,
        GroupKind::Streams,
    ];

    /// As in ListGroups.
    pub fn name(self) -> &'static str {
        match self {
            GroupKind::Classic => "classic",
            GroupKind::Consumer => "consumer",
            GroupKind::Share => "share",
            GroupKind::Streams => "streams",
        }
    }
}

/// The values of a group that take no time to find out.
pub struct GroupSummary {
    pub kind: GroupKind,
    /// The generation or the group epoch.
    pub epoch: i32,
    pub members: usize,
}

impl Group {
    pub(in crate::group) fn summary(&self) -> GroupSummary {
        match self {
            Group::Classic(group) => group.summary(),
            Group::Consumer(group) => group.summary(),
            Group::Share(group) => group.summary(),
            Group::Streams(group) => group.summary(),
        }
    }

    /// Whether no rebalance is running. This stops at the first member that is behind.
    pub(in crate::group) fn is_settled(&self) -> bool {
        match self {
            Group::Classic(group) => group.is_settled(),
            Group::Consumer(group) => group.is_settled(),
            Group::Share(group) => group.is_settled(),
            Group::Streams(group) => group.is_settled(),
        }
    }

    /// A member that the running rebalance waits for.
    pub(in crate::group) fn awaited_member(&self) -> Option<MemberSummary> {
        match self {
            Group::Classic(group) => group.awaited_member(),
            Group::Consumer(group) => group.awaited_member(),
            Group::Share(group) => group.awaited_member(),
            Group::Streams(group) => group.awaited_member(),
        }
    }
}

impl Groups {
    /// The id of each group, its state as ListGroups names it, and its summary.
    pub fn summaries(&self) -> impl Iterator<Item = (&str, &'static str, GroupSummary)> {
        self.groups.iter().map(|(id, group)| {
            let state = match group {
                Group::Classic(group) => group.state().name(),
                Group::Consumer(group) => group.state_name(),
                Group::Share(group) => group.state(),
                Group::Streams(group) => group.state(),
            };
            (id.as_str(), state, group.summary())
        })
    }
}
