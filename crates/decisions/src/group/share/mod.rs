//! A share group in the group coordinator (KIP-932): its members, and the partitions that each of them reads.
//!
//! Several members may read the same partition, so a member gets its target assignment at once, without waiting for
//! others to give anything up. A partition is assigned only after its state was created in the share coordinator.
//!
//! A group changes only when its records are applied (`apply.rs`). `heartbeat.rs` decides about members, `assignor.rs`
//! computes assignments, and `partitions.rs` tracks which partitions have a state.

mod apply;
mod assignor;
mod heartbeat;
mod partitions;
mod summary;
#[cfg(test)]
mod tests;

pub use heartbeat::ShareHeartbeat;
pub use partitions::{PartitionsChange, SharePartitions};

use crate::group::Groups;
use crate::group::context::CommandContext;
use crate::group::groups::Group;
use crate::group::membership::{Membership, TopicHashes};
use crate::group::share::partitions::StatePartitions;
use crate::metadata::Image;
use crate::share::ShareError;
use compact_str::{CompactString, format_compact};
use ottla_messages::list_groups_response::ListedGroup;
use ottla_messages::share_group_describe_response::{self as described, DescribedGroup};
use ottla_messages::share_group_member_metadata_value::ShareGroupMemberMetadataValue;
use ottla_types::clock::Uptime;
use ottla_types::{ErrorCode, Offset, PartitionId, Uuid};
use std::collections::{BTreeMap, BTreeSet};

/// The group type and the protocol type of share groups.
const SHARE: &str = "share";

/// Partitions by topic id.
pub type PartitionSet = BTreeMap<Uuid, BTreeSet<PartitionId>>;

/// A member of a share group.
#[derive(Clone, Default, PartialEq)]
struct Member {
    /// Its client and its subscription, sorted.
    metadata: ShareGroupMemberMetadataValue,
    epoch: i32,
    /// A member that has missed a response may still send this epoch.
    previous_epoch: i32,
    assigned: PartitionSet,
}

/// A share group.
pub struct ShareGroup {
    id: CompactString,
    membership: Membership<Member, PartitionSet>,
    partitions: StatePartitions,
    // The remaining fields are not stored.
    /// The partitions that each new topic had, until they have their states. A later coordinator does not know them,
    /// and would rather deliver old records than skip new ones.
    first_partitions: PartitionSet,
    hashes: TopicHashes,
    /// The offset of the metadata image with which a heartbeat found nothing to do for the group, unless it has
    /// changed.
    settled_at: Option<Offset>,
    /// Until this time, the partitions that are being initialized are not asked for again.
    initializing_until: Uptime,
    /// From this time on, a heartbeat has the broker check that the initialized partitions still have their states.
    next_check: Uptime,
}

impl ShareGroup {
    fn new(id: CompactString) -> ShareGroup {
        ShareGroup {
            id,
            membership: Membership::default(),
            partitions: StatePartitions::default(),
            first_partitions: PartitionSet::new(),
            hashes: TopicHashes::default(),
            settled_at: None,
            initializing_until: Uptime::default(),
            next_check: Uptime::default(),
        }
    }

    pub fn is_empty(&self) -> bool {
        self.membership.members.is_empty()
    }

    pub(in crate::group) fn state(&self) -> &'static str {
        if self.is_empty() { "Empty" } else { "Stable" }
    }

    pub(in crate::group) fn list(&self) -> ListedGroup {
        ListedGroup {
            group_id: self.id.clone(),
            protocol_type: SHARE.into(),
            group_state: self.state().into(),
            group_type: SHARE.into(),
        }
    }

    fn describe(&self, image: &Image) -> DescribedGroup {
        let members = self.membership.members.iter().map(|(id, member)| {
            let topics = member.assigned.iter().filter_map(|(topic_id, partitions)| {
                Some(described::TopicPartitions {
                    topic_id: *topic_id,
                    topic_name: image.topic_by_id(*topic_id)?.name.clone(),
                    partitions: partitions.iter().copied().collect(),
                })
            });
            let metadata = member.metadata.clone();
            described::Member {
                member_id: id.clone(),
                rack_id: metadata.rack_id,
                member_epoch: member.epoch,
                client_id: metadata.client_id,
                client_host: metadata.client_host,
                subscribed_topic_names: metadata.subscribed_topic_names,
                assignment: described::Assignment {
                    topic_partitions: topics.collect(),
                },
            }
        });
        DescribedGroup {
            group_id: self.id.clone(),
            group_state: self.state().into(),
            group_epoch: self.membership.epoch,
            assignment_epoch: self.membership.target_epoch,
            assignor_name: assignor::NAME.into(),
            members: members.collect(),
            ..Default::default()
        }
    }
}

impl Groups {
    /// ShareGroupDescribe for one group.
    pub(in crate::group) fn describe_share(
        &mut self,
        context: &CommandContext<'_>,
        id: &str,
    ) -> Result<DescribedGroup, ShareError> {
        let group = self.share(id)?.ok_or_else(|| not_found(id))?;
        Ok(group.describe(&context.world.image))
    }

    /// The share group with this id, if there is one. Fails if the id belongs to another type of group.
    fn share(&mut self, id: &str) -> Result<Option<&mut ShareGroup>, ShareError> {
        match self.groups.get_mut(id) {
            None => Ok(None),
            Some(Group::Share(group)) => Ok(Some(group)),
            Some(Group::Classic(_) | Group::Consumer(_) | Group::Streams(_)) => {
                let message = format_compact!("Group {id} is not a share group.");
                Err(ShareError::new(ErrorCode::GroupIdNotFound, message))
            }
        }
    }
}

fn not_found(id: &str) -> ShareError {
    ShareError::new(ErrorCode::GroupIdNotFound, format_compact!("Group {id} not found."))
}
