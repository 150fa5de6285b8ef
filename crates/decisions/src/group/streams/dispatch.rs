//! Passes requests and timers to streams groups, and creates these groups.

use crate::group::context::CommandContext;
use crate::group::groups::Group;
use crate::group::membership::{JOIN, LEAVE, LEAVE_FOR_NOW, Refusal};
use crate::group::streams::{StreamsGroup, StreamsHeartbeat, StreamsRequest, StreamsTargets, StreamsTimer};
use crate::group::{Client, Groups};
use ottla_messages::streams_group_describe_response::DescribedGroup;
use ottla_types::ErrorCode;

impl Groups {
    pub(in crate::group) fn streams_heartbeat(
        &mut self,
        context: &mut CommandContext<'_>,
        client: &Client,
        request: &StreamsRequest,
    ) -> Result<StreamsHeartbeat, Refusal> {
        let id = &request.fields.group_id;
        let records = match (self.groups.get_mut(id), request.fields.member_epoch) {
            (Some(Group::Streams(group)), LEAVE | LEAVE_FOR_NOW) => return group.leave(context, request),
            (Some(Group::Streams(group)), _) => return group.stay(context, client, request, Vec::new()),
            (None, JOIN) => Vec::new(),
            // This is how an application moves from the classic protocol, after all its instances have stopped.
            (Some(Group::Classic(group)), JOIN) if group.is_empty() => vec![group.tombstone()],
            (None, LEAVE | LEAVE_FOR_NOW) => return Err(not_found(format!("Group {id} not found."))),
            (None, _) => return Err(not_found(format!("Streams group {id} not found."))),
            (Some(_), _) => return Err(other_type(id)),
        };
        // The new group is kept only if its records were accepted.
        let mut group = StreamsGroup::new(id.clone());
        let mut outcome = group.stay(context, client, request, records)?;
        // Kafka begins to count only once the group is stored.
        (group.soft.endpoint_epoch, outcome.response.endpoint_information_epoch) = (0, 0);
        let before = self.groups.insert(id.clone(), Group::Streams(Box::new(group)));
        before.iter().for_each(|group| group.stop_timers(context));
        Ok(outcome)
    }

    /// StreamsGroupDescribe for one group.
    pub(in crate::group) fn describe_streams(&self, id: &str) -> Result<DescribedGroup, Refusal> {
        match self.groups.get(id) {
            Some(Group::Streams(group)) => Ok(group.describe()),
            Some(_) => Err(other_type(id)),
            None => Err(not_found(format!("Group {id} not found."))),
        }
    }

    pub(in crate::group) fn streams_timer(&mut self, context: &mut CommandContext<'_>, id: &str, timer: &StreamsTimer) {
        if let Some(Group::Streams(group)) = self.groups.get_mut(id) {
            group.expire(context, timer);
        }
    }

    /// A background task has computed the target assignment of a large group.
    pub(in crate::group) fn streams_assigned(
        &mut self,
        context: &mut CommandContext<'_>,
        id: &str,
        targets: StreamsTargets,
    ) {
        if let Some(Group::Streams(group)) = self.groups.get_mut(id) {
            group.store_targets(context, targets);
        }
    }
}

fn other_type(id: &str) -> Refusal {
    not_found(format!("Group {id} is not a streams group."))
}

fn not_found(message: String) -> Refusal {
    Refusal::new(ErrorCode::GroupIdNotFound, message)
}
