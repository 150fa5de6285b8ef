//! DescribeGroups, ListGroups and DeleteGroups.

use crate::group::classic::ClassicGroupState;
use crate::group::context::CommandContext;
use crate::group::groups::Group;
use crate::group::streams::NOT_READY;
use crate::group::{Client, Filter, Groups, hash};
use compact_str::{CompactString, format_compact};
use ottla_messages::delete_groups_response::DeletableGroupResult;
use ottla_messages::describe_groups_response::DescribedGroup;
use ottla_messages::list_groups_response::ListedGroup;
use ottla_types::ErrorCode;

/// Before this version, an unknown group was described as a dead one.
const FIRST_WITH_GROUP_ID_NOT_FOUND: i16 = 6;

/// The group type of classic groups in ListGroups (KIP-848).
const CLASSIC: &str = "classic";

impl Groups {
    /// DescribeGroups for one classic group. The protocol is shown only while the group is stable.
    pub(in crate::group) fn describe(&self, client: &Client, id: CompactString) -> DescribedGroup {
        let group = match self.groups.get(&id) {
            Some(Group::Classic(group)) => group,
            Some(Group::Consumer(_) | Group::Share(_) | Group::Streams(_)) => {
                return dead(client, id, "is not a classic group.");
            }
            None => return dead(client, id, "not found."),
        };
        let protocol = group.protocol().filter(|_| group.state() == ClassicGroupState::Stable);
        DescribedGroup {
            group_id: id,
            group_state: group.state().name().into(),
            protocol_type: group.protocol_type().into(),
            protocol_data: protocol.unwrap_or_default().into(),
            members: group.members().map(|member| member.described(protocol)).collect(),
            ..Default::default()
        }
    }

    /// Lists the groups with these states and types, in the order of Kafka's hash table. An unknown state or type
    /// matches no group.
    pub(in crate::group) fn list(&self, states: &Filter, types: &Filter) -> Vec<ListedGroup> {
        let fits = |wanted: &Filter, have: &str| wanted.is_empty() || wanted.contains(&have.to_ascii_lowercase());
        let listed = self.groups.iter().filter_map(|(id, group)| {
            let row = match group {
                Group::Classic(group) => ListedGroup {
                    group_id: id.clone(),
                    protocol_type: group.protocol_type().into(),
                    group_state: group.state().name().into(),
                    group_type: CLASSIC.into(),
                },
                Group::Consumer(group) => group.list(),
                Group::Share(group) => group.list(),
                Group::Streams(group) => group.list(),
            };
            // Kafka's coordinator spells this state differently in filters.
            let has_state =
                fits(states, &row.group_state) || row.group_state == NOT_READY && states.contains("not_ready");
            (has_state && fits(types, &row.group_type)).then_some(row)
        });
        let mut listed: Vec<_> = listed.collect();
        listed.sort_by_key(|row| hash::place_in_table(&row.group_id));
        listed
    }

    /// Deletes a group together with its offsets. Only a group without members can be deleted.
    pub(in crate::group) fn delete(&self, context: &mut CommandContext<'_>, id: CompactString) -> DeletableGroupResult {
        let error = match self.groups.get(&id) {
            None => ErrorCode::GroupIdNotFound,
            Some(group) if !group.is_empty() => ErrorCode::NonEmptyGroup,
            // A member has come and gone since the states were deleted.
            Some(Group::Share(group)) if group.has_states() => ErrorCode::NonEmptyGroup,
            Some(group) => {
                // The offsets come first, so that the log never has offsets of a group that is already deleted.
                let records = self.offsets.tombstones(&id).chain(group.tombstones());
                match context.record_all(records) {
                    Ok(()) => {
                        group.stop_timers(context);
                        ErrorCode::None
                    }
                    Err(error) => error,
                }
            }
        };
        DeletableGroupResult {
            group_id: id,
            error_code: error.code(),
            error_message: None,
        }
    }
}

/// The answer for a group that cannot be described. `why` completes the sentence "Group X …".
fn dead(client: &Client, id: CompactString, why: &str) -> DescribedGroup {
    let dead = DescribedGroup {
        group_id: id,
        group_state: "Dead".into(),
        ..Default::default()
    };
    if client.version < FIRST_WITH_GROUP_ID_NOT_FOUND {
        return dead;
    }
    DescribedGroup {
        error_code: ErrorCode::GroupIdNotFound.code(),
        error_message: Some(format_compact!("Group {} {why}", dead.group_id)),
        ..dead
    }
}
