//! Finds the member that sends a heartbeat, or admits a new one.
//!
//! A static member has an instance id. When it restarts, it joins with a new member id, and gets the tasks of its old
//! one without a rebalance.

use crate::group::context::CommandContext;
use crate::group::membership::{JOIN, LEAVE_FOR_NOW, Refusal};
use crate::group::records::Record;
use crate::group::streams::{CurrentTasks, Member, STREAMS, Settings, StreamsGroup, StreamsRequest};
use compact_str::CompactString;
use ottla_messages::streams_group_member_metadata_value::StreamsGroupMemberMetadataValue;
use std::sync::Arc;

/// The sender of a heartbeat, as it was before it.
pub struct Admitted {
    pub member: Member,
    /// The former id of a static member that returns with a new one.
    pub replaces: Option<CompactString>,
}

impl Admitted {
    /// The id under which the group has this member's tasks until the records are applied.
    pub fn stored_id(&self) -> &CompactString {
        self.replaces.as_ref().unwrap_or(&self.member.id)
    }
}

impl StreamsGroup {
    pub(super) fn admit(&self, request: &StreamsRequest, settings: &Settings) -> Result<Admitted, Refusal> {
        let (id, epoch) = (&request.fields.member_id, request.fields.member_epoch);
        let known = match &request.fields.instance_id {
            Some(instance) if epoch != JOIN => Some(self.static_member(instance, id)?),
            Some(instance) => {
                if let Some(admitted) = self.admit_known_instance(instance, id)? {
                    return Ok(admitted);
                }
                None
            }
            None => self.membership.members.get(id),
        };
        let member = match known {
            Some(member) => {
                member.standing.check_epoch(STREAMS, epoch, |assigned| {
                    let owned = request.owned();
                    owned.is_some_and(|mut owned| owned.all(|task| assigned.contains_key(&task)))
                })?;
                member.clone()
            }
            None if epoch != JOIN => return Err(Refusal::unknown_member(&self.id, id)),
            None => {
                self.membership.check_size(STREAMS, id, settings.max_size)?;
                newcomer(id)
            }
        };
        Ok(Admitted { member, replaces: None })
    }

    /// Handles the join of a static member. Returns `None` if the group knows neither of its ids.
    fn admit_known_instance(&self, instance: &str, id: &CompactString) -> Result<Option<Admitted>, Refusal> {
        if let Some(member) = self.membership.members.get(id) {
            let known = member.about.instance_id.as_deref();
            if known != Some(instance) {
                return Err(Refusal::other_instance(id, instance, known));
            }
        }
        let Some(old) = self.with_instance(instance, id) else {
            return Ok(None);
        };
        let member = match old.epoch() {
            LEAVE_FOR_NOW => returned(old, id),
            // The member has lost the response to its join, or was fenced (apache/kafka#23542).
            _ if old.id == *id => old.clone(),
            _ => return Err(Refusal::unreleased_instance(id, instance, &old.id)),
        };
        let replaces = (old.id != *id).then(|| old.id.clone());
        Ok(Some(Admitted { member, replaces }))
    }

    /// The static member with this instance id, unless another one has taken its place.
    pub(super) fn static_member(&self, instance: &str, id: &str) -> Result<&Member, Refusal> {
        match self.with_instance(instance, id) {
            None => Err(Refusal::unknown_instance(instance)),
            Some(member) if member.id != id => Err(Refusal::fenced_instance(id, instance, &member.id)),
            Some(member) => Ok(member),
        }
    }

    /// Only members that join or are fenced need the search.
    fn with_instance(&self, instance: &str, likely_id: &str) -> Option<&Member> {
        let members = &self.membership.members;
        let mut candidates = members.get(likely_id).into_iter().chain(members.values());
        candidates.find(|member| member.about.instance_id.as_deref() == Some(instance))
    }

    /// The records that move a static member's metadata, target and tasks to its new id.
    pub(super) fn succession_records(&self, Admitted { member, replaces }: &Admitted) -> Vec<Record> {
        let Some(old) = replaces else { return Vec::new() };
        let new = [
            self.member_record(&member.id, Some(&member.about)),
            self.target_member_record(&member.id, Some(&self.target(old))),
            self.current_record(&member.id, Some(&member.standing)),
        ];
        self.member_tombstones(old).into_iter().chain(new).collect()
    }

    /// Call this once the records of the succession are written.
    pub(super) fn forget_predecessor(&mut self, context: &mut CommandContext<'_>, old: &CompactString) {
        self.stop_member_timers(context, old);
        // A background task would assign tasks to the old id. The next heartbeat starts another one.
        if std::mem::take(&mut self.soft.is_assigning) {
            self.soft.identity = Arc::default();
        }
    }
}

/// A static member that has left and joins again. It keeps its tasks, but starts over with its epochs.
fn returned(old: &Member, id: &CompactString) -> Member {
    let standing = CurrentTasks {
        epoch: JOIN,
        previous_epoch: JOIN,
        ..(*old.standing).clone()
    };
    Member {
        id: id.clone(),
        about: old.about.clone(),
        standing: Arc::new(standing),
    }
}

fn newcomer(id: &CompactString) -> Member {
    let about = StreamsGroupMemberMetadataValue {
        instance_id: None,
        rack_id: None,
        topology_epoch: -1,
        ..Default::default()
    };
    Member {
        about: Arc::new(about),
        ..Member::new(id.clone())
    }
}
