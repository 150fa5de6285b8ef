//! The common parts of consumer groups (KIP-848), share groups (KIP-932) and streams groups (KIP-1071).
//!
//! In all three, members send heartbeats, and the coordinator computes the assignment. A change that needs a new
//! assignment increases the group epoch. The target assignment follows with that epoch, and then each member.
//!
//! The records, the assignors, and what is assigned differ. They are in the folder of each group type.

mod commit;
mod hash;
mod member;
mod refusal;
mod settings;

pub use commit::{Committer, KNOWS_MEMBER_EPOCHS};
pub use hash::TopicHashes;
pub use member::{GroupState, Member, MemberAssignment, MemberState};
pub use refusal::Refusal;
pub use settings::SettingsSource;

use crate::group::context::CommandContext;
use crate::group::records::Record;
use crate::group::size;
use crate::group::sorted::SortedMap;
use crate::group::summary::{GroupKind, GroupSummary};
use compact_str::CompactString;
use ottla_types::{ErrorCode, Timestamp};

/// Member epoch in the heartbeat with which a member joins.
pub const JOIN: i32 = 0;
/// Member epoch in the heartbeat with which a member leaves.
pub const LEAVE: i32 = -1;
/// Member epoch in the heartbeat with which a static member leaves temporarily.
pub const LEAVE_FOR_NOW: i32 = -2;

/// Epoch of a group without records. The first member increases it.
pub const FIRST_EPOCH: i32 = 1;

/// Delay before a timer's changes that could not be written are tried again. The configuration may allow larger batches
/// by then.
pub const RETRY_MS: i32 = 10_000;

/// The members of a group, its epoch, and its target assignment. All of it is stored in records.
#[derive(Debug)]
pub struct Membership<M, Target> {
    /// The group epoch. It increases when members or their topics change in a way that needs a new assignment.
    pub epoch: i32,
    /// Hash of the topics' metadata at the group epoch; see `hash.rs`.
    pub metadata_hash: i64,
    /// By member id.
    pub members: SortedMap<CompactString, M>,
    /// The target assignment, by member id.
    pub targets: SortedMap<CompactString, Target>,
    /// The group epoch for which `targets` was computed. While it is below `epoch`, a new assignment is needed.
    pub target_epoch: i32,
    /// When the target assignment was computed; 0 if unknown.
    pub target_timestamp: Timestamp,
}

impl<M, Target> Default for Membership<M, Target> {
    /// A new group begins with an empty target assignment for its first epoch.
    fn default() -> Membership<M, Target> {
        Membership {
            epoch: FIRST_EPOCH,
            metadata_hash: 0,
            members: SortedMap::new(),
            targets: SortedMap::new(),
            target_epoch: FIRST_EPOCH,
            target_timestamp: 0,
        }
    }
}

impl<M, Target> Membership<M, Target> {
    pub fn summary(&self, kind: GroupKind) -> GroupSummary {
        GroupSummary {
            kind,
            epoch: self.epoch,
            members: self.members.len(),
        }
    }

    /// Refuses a new member if the group has `max` members. `kind` is the group type for the error message.
    pub fn check_size(&self, kind: &str, member: &str, max: usize) -> Result<(), Refusal> {
        if self.members.len() < max || self.members.contains_key(member) {
            return Ok(());
        }
        let message = format!("The {kind} group has reached its maximum capacity of {max} members.");
        Err(Refusal::new(ErrorCode::GroupMaxSizeReached, message))
    }

    /// Whether the target assignment is older than `epoch`, and was computed at least `interval_ms` ago.
    pub fn is_assignment_due(&self, epoch: i32, now: Timestamp, interval_ms: i32) -> bool {
        // If the last assignment seems to be in the future, the clock was set back. Do not wait in that case.
        let waited = now.saturating_sub(self.target_timestamp);
        epoch > self.target_epoch && !(0..interval_ms.into()).contains(&waited)
    }
}

/// Whether a text is empty after Java's `trim`.
pub fn is_blank(text: &str) -> bool {
    text.chars().all(|letter| letter <= ' ')
}

/// Takes as many records as fit into `room` bytes, but at least one. Also returns whether those were all. The targets
/// of a large group need several batches.
pub fn first_batch(records: impl Iterator<Item = Record>, mut room: usize) -> (Vec<Record>, bool) {
    let mut batch = Vec::new();
    for record in records {
        let size = size::of(&record, batch.len());
        if size > room && !batch.is_empty() {
            return (batch, false);
        }
        room = room.saturating_sub(size);
        batch.push(record);
    }
    (batch, true)
}

/// Adds all records to the decision, or none.
pub fn write(context: &mut CommandContext<'_>, records: Vec<Record>) -> Result<(), ErrorCode> {
    // A failed append would make the coordinator load again.
    if !records.is_empty() && !context.world.is_writable {
        return Err(ErrorCode::CoordinatorNotAvailable);
    }
    context.record_all(records)
}
