//! Checks whether a client may commit, fetch or delete offsets of a streams group.

use crate::group::membership::{Committer, KNOWS_MEMBER_EPOCHS};
use crate::group::streams::tasks::{Role, Task, TaskId};
use crate::group::streams::{Member, StreamsGroup};
use compact_str::CompactString;
use ottla_types::{ErrorCode, PartitionId};

impl StreamsGroup {
    /// A member that has not received its new epoch yet may commit for the active tasks that it has had since the epoch
    /// that it knows (KIP-1251). One partition that is refused refuses the whole commit.
    pub(in crate::group) fn check_commit<'a>(
        &self,
        committer: &Committer<'_>,
        mut partitions: impl Iterator<Item = (&'a CompactString, PartitionId)>,
    ) -> Result<(), ErrorCode> {
        if committer.needs_no_member(self.is_empty()) {
            return Ok(());
        }
        let member = self.membership.members.get(committer.member_id);
        let member = member.ok_or(ErrorCode::UnknownMemberId)?;
        if !committer.is_transactional && committer.api_version < KNOWS_MEMBER_EPOCHS {
            return Err(ErrorCode::UnsupportedVersion);
        }
        let epoch = committer.epoch;
        let had_then = |(topic, index)| {
            self.held_since(member, topic, index)
                .is_some_and(|since| since <= epoch)
        };
        if epoch == member.epoch() || epoch < member.epoch() && partitions.all(had_then) {
            Ok(())
        } else {
            Err(ErrorCode::StaleMemberEpoch)
        }
    }

    /// The epoch at which the member got the active task that reads this partition.
    fn held_since(&self, member: &Member, topic: &CompactString, partition: PartitionId) -> Option<i32> {
        let subtopology = self.topology.as_ref()?.readers.get(topic)?.clone();
        let task = Task {
            role: Role::Active,
            id: TaskId { subtopology, partition },
        };
        let standing = &member.standing;
        standing.assigned.get(&task).or(standing.revoking.get(&task)).copied()
    }

    /// A request without member id and epoch comes from a tool and is always allowed.
    pub(in crate::group) fn check_fetch(&self, member_id: Option<&str>, epoch: i32) -> Result<(), ErrorCode> {
        match member_id.and_then(|id| self.membership.members.get(id)) {
            None if member_id.is_none() && epoch < 0 => Ok(()),
            None => Err(ErrorCode::UnknownMemberId),
            Some(member) if member.epoch() == epoch => Ok(()),
            Some(_) => Err(ErrorCode::StaleMemberEpoch),
        }
    }

    /// Whether members read this topic. The offsets of such a topic neither expire nor can be deleted.
    pub(in crate::group) fn is_subscribed_to(&self, topic: &str) -> bool {
        !self.is_empty() && (self.topology.as_ref()).is_some_and(|topology| topology.readers.contains_key(topic))
    }
}
