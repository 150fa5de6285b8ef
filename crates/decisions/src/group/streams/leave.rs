//! Members leave the group, by themselves or after a timeout.

use crate::group::context::CommandContext;
use crate::group::membership::{LEAVE_FOR_NOW, MemberState, RETRY_MS, Refusal, write};
use crate::group::streams::tasks::TaskEpochs;
use crate::group::streams::{CurrentTasks, Member, StreamsGroup, StreamsHeartbeat, StreamsRequest, StreamsTimer};
use compact_str::CompactString;
use ottla_messages::streams_group_heartbeat_response::StreamsGroupHeartbeatResponse;
use ottla_messages::streams_group_metadata_value::StreamsGroupMetadataValue;
use ottla_types::ErrorCode;
use std::sync::Arc;

impl StreamsGroup {
    pub(super) fn leave(
        &mut self,
        context: &mut CommandContext<'_>,
        request: &StreamsRequest,
    ) -> Result<StreamsHeartbeat, Refusal> {
        let id = &request.fields.member_id;
        // The request counts even if the member was removed already, as in Kafka. A fatal error may well have made it
        // miss its heartbeats.
        if request.fields.shutdown_application && !self.is_empty() {
            self.soft.shutdown_by.get_or_insert_with(|| id.clone());
        }
        let member = match &request.fields.instance_id {
            Some(instance) => self.static_member(instance, id)?,
            None => (self.membership.members.get(id)).ok_or_else(|| Refusal::unknown_member(&self.id, id))?,
        };
        if request.fields.member_epoch == LEAVE_FOR_NOW {
            self.leave_for_now(context, member)?;
        } else {
            self.fence(context, id)?;
        }
        Ok(StreamsHeartbeat {
            response: StreamsGroupHeartbeatResponse {
                member_id: id.clone(),
                member_epoch: request.fields.member_epoch,
                ..Default::default()
            },
            to_create: Arc::default(),
        })
    }

    /// A static member keeps its tasks until its session ends. Its successor may commit for them from its first epoch
    /// on.
    fn leave_for_now(&self, context: &mut CommandContext<'_>, member: &Member) -> Result<(), ErrorCode> {
        let standing = CurrentTasks {
            epoch: LEAVE_FOR_NOW,
            assigned: member.standing.assigned.keys().map(|task| (task.clone(), 0)).collect(),
            revoking: TaskEpochs::new(),
            ..*member.standing
        };
        write(context, vec![self.current_record(&member.id, Some(&standing))])?;
        context.stop_timer(self.timer(StreamsTimer::Rebalance(member.id.clone())));
        Ok(())
    }

    /// Handles a timer. It may be out of date, and then has no effect.
    pub(super) fn expire(&mut self, context: &mut CommandContext<'_>, timer: &StreamsTimer) {
        let members = &self.membership.members;
        let overdue = match timer {
            StreamsTimer::InitialDelay => return self.end_initial_delay(context),
            StreamsTimer::Session(id) => members.get(id),
            StreamsTimer::Rebalance(id) => members
                .get(id)
                .filter(|member| member.standing.state == MemberState::Unrevoked),
        };
        if overdue.is_some_and(|member| self.fence(context, &member.id).is_err()) {
            context.set_timer(self.timer(timer.clone()), RETRY_MS);
        }
    }

    /// Removes a member and increases the group epoch. The others get its tasks with the next target assignment.
    fn fence(&self, context: &mut CommandContext<'_>, id: &CompactString) -> Result<(), ErrorCode> {
        let epoch = self.membership.epoch.saturating_add(1);
        let metadata = StreamsGroupMetadataValue {
            epoch,
            ..self.metadata.clone()
        };
        let mut records = Vec::from(self.member_tombstones(id));
        records.push(self.epoch_record(Some(metadata)));
        if self.membership.members.len() == 1 {
            // Without a timestamp, the next member does not wait for the assignment interval (KAFKA-20442).
            records.push(self.target_record(Some((epoch, 0))));
        }
        write(context, records)?;
        self.stop_member_timers(context, id);
        Ok(())
    }

    pub(super) fn stop_member_timers(&self, context: &mut CommandContext<'_>, id: &CompactString) {
        for timer in [StreamsTimer::Session, StreamsTimer::Rebalance] {
            context.stop_timer(self.timer(timer(id.clone())));
        }
    }

    /// Starts the timers of a group that was just loaded. The log does not say since when a member is revoking tasks,
    /// so it gets a full rebalance timeout again.
    pub(in crate::group) fn resume(&mut self, context: &mut CommandContext<'_>) {
        if self.is_empty() {
            return;
        }
        let session_timeout_ms = self.settings(context.world).session_timeout_ms;
        for member in self.membership.members.values() {
            context.set_timer(self.timer(StreamsTimer::Session(member.id.clone())), session_timeout_ms);
            self.watch_revocation(context, member);
        }
    }

    /// Stops the timers of a group that is removed. It has no members.
    pub(in crate::group) fn stop_timers(&self, context: &mut CommandContext<'_>) {
        context.stop_timer(self.timer(StreamsTimer::InitialDelay));
    }
}
