//! LeaveGroup: members leave by themselves, or an administrator removes them by their instance ids.

use crate::group::classic::ClassicGroup;
use crate::group::context::CommandContext;
use crate::group::{Client, Groups};
use ottla_messages::leave_group_request::{LeaveGroupRequest, MemberIdentity};
use ottla_messages::leave_group_response::{LeaveGroupResponse, MemberResponse};
use ottla_types::ErrorCode;

/// Before this version, a request could name only one member.
const FIRST_WITH_MEMBERS: i16 = 3;

/// Handles LeaveGroup for a group of either type. Old versions report the error of their single member as the error of
/// the request.
pub fn leave(
    groups: &mut Groups,
    context: &mut CommandContext<'_>,
    client: &Client,
    request: LeaveGroupRequest,
) -> LeaveGroupResponse {
    if request.group_id.is_empty() {
        return LeaveGroupResponse {
            error_code: ErrorCode::InvalidGroupId.code(),
            ..Default::default()
        };
    }
    let alone = client.version < FIRST_WITH_MEMBERS;
    let members = if alone {
        vec![MemberIdentity {
            member_id: request.member_id,
            ..Default::default()
        }]
    } else {
        request.members
    };
    let results = match groups.remove_members(context, &request.group_id, &members) {
        Ok(results) => results,
        Err(error) => {
            return LeaveGroupResponse {
                error_code: error.code(),
                ..Default::default()
            };
        }
    };
    let code = |result: Result<(), ErrorCode>| result.err().unwrap_or(ErrorCode::None).code();
    if alone {
        return LeaveGroupResponse {
            error_code: results.into_iter().map(code).next().unwrap_or(0),
            ..Default::default()
        };
    }
    let members = members.into_iter().zip(results).map(|(member, result)| MemberResponse {
        member_id: member.member_id,
        group_instance_id: member.group_instance_id,
        error_code: code(result),
    });
    LeaveGroupResponse {
        members: members.collect(),
        ..Default::default()
    }
}

impl ClassicGroup {
    /// Removes these members and starts one rebalance for all of them. Returns a result for each, in the same order.
    pub fn leave(
        &mut self,
        context: &mut CommandContext<'_>,
        members: &[MemberIdentity],
    ) -> Vec<Result<(), ErrorCode>> {
        let results: Vec<Result<(), ErrorCode>> =
            members.iter().map(|member| self.leave_one(context, member)).collect();
        if results.iter().any(Result::is_ok) && !self.is_empty() {
            self.rebalance_or_complete(context);
        }
        results
    }

    /// Removes one member, or a client that has only been given a member id. This starts no rebalance.
    fn leave_one(&mut self, context: &mut CommandContext<'_>, member: &MemberIdentity) -> Result<(), ErrorCode> {
        let id = &member.member_id;
        let instance = member.group_instance_id.as_deref();
        if id.is_empty() {
            // An administrator who removes a static member names only its instance id.
            let known = instance.and_then(|instance| self.instances.get(instance)).cloned();
            let known = known.ok_or(ErrorCode::UnknownMemberId)?;
            context.departure(&self.id, self.member_summary(&known));
            self.remove(context, &known);
            return Ok(());
        }
        if !self.pending.contains(id) {
            self.check_member(id, instance)?;
        }
        if !self.is_empty() {
            context.departure(&self.id, self.member_summary(id));
        }
        self.remove(context, id);
        Ok(())
    }
}
