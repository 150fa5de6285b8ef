//! Checks whether a client may commit or fetch offsets of a consumer group.

use crate::group::consumer::ConsumerGroup;
use crate::group::consumer::member::Member;
use crate::group::membership::{Committer, KNOWS_MEMBER_EPOCHS, Refusal};
use ottla_types::{ErrorCode, PartitionId, Uuid};

/// Which partitions a client may commit offsets for.
#[derive(Debug)]
pub enum Permit<'a> {
    /// The client has the current epoch, or is allowed to commit without being a member.
    Everything,
    /// The member has not received its new epoch yet. It may commit for partitions that it has had since the epoch that
    /// it knows.
    Since(i32, &'a Member),
}

impl Permit<'_> {
    /// Checks one partition. If it is refused, the whole commit is refused. `topic` is only for the error message; the
    /// assignment is looked up by `topic_id`.
    pub fn check(&self, topic: &str, topic_id: Uuid, index: PartitionId) -> Result<(), Refusal> {
        let Permit::Since(epoch, member) = self else {
            return Ok(());
        };
        let named = if member.is_classic() {
            "generation id"
        } else {
            "member epoch"
        };
        match member.standing.held_since(topic_id, index) {
            None => Err(stale(
                member,
                format!("Partition {topic}-{index} is not assigned or pending revocation for member."),
            )),
            Some(since) if *epoch < since => Err(stale(
                member,
                format!(
                    "Received {named} {epoch} is older than assignment epoch {since} for partition {topic}-{index}."
                ),
            )),
            Some(_) => Ok(()),
        }
    }
}

impl ConsumerGroup {
    /// Checks who commits. The caller must then check each partition with the returned permit.
    pub fn may_commit(&self, committer: &Committer<'_>) -> Result<Permit<'_>, Refusal> {
        let epoch = committer.epoch;
        if committer.needs_no_member(self.is_empty()) {
            return Ok(Permit::Everything);
        }
        let member = self.membership.members.get(committer.member_id);
        let member = member.ok_or_else(|| self.unknown_member(committer.member_id))?;
        if !committer.is_transactional && !member.is_classic() && committer.api_version < KNOWS_MEMBER_EPOCHS {
            return Err(Refusal::new(
                ErrorCode::UnsupportedVersion,
                "OffsetCommit version 9 or above must be used by members using the consumer group protocol",
            ));
        }
        let known = member.epoch();
        if epoch == known {
            return Ok(Permit::Everything);
        }
        if epoch < known {
            return Ok(Permit::Since(epoch, member));
        }
        let named = if member.is_classic() {
            "generation id"
        } else {
            "member epoch"
        };
        let message = format!("Received {named} {epoch} is newer than current member epoch {known}.");
        Err(stale(member, message))
    }

    /// A request without member id and epoch comes from a tool and is always allowed.
    pub fn may_fetch(&self, member_id: Option<&str>, epoch: i32) -> Result<(), Refusal> {
        if member_id.is_none() && epoch < 0 {
            return Ok(());
        }
        // Kafka's message contains "null" if the request has no member id.
        let named = member_id.unwrap_or("null");
        let member = member_id
            .and_then(|id| self.membership.members.get(id))
            .ok_or_else(|| self.unknown_member(named))?;
        if epoch == member.epoch() {
            return Ok(());
        }
        let named = if member.is_classic() {
            "generation id"
        } else {
            "member epoch"
        };
        let known = member.epoch();
        let message = format!("The received {named} {epoch} does not match the expected member epoch {known}.");
        Err(stale(member, message))
    }
}

/// The error for a wrong epoch, in the terms of the member's protocol.
fn stale(member: &Member, message: String) -> Refusal {
    let error = if member.is_classic() {
        ErrorCode::IllegalGeneration
    } else {
        ErrorCode::StaleMemberEpoch
    };
    Refusal::new(error, message)
}
