//! Members leave the group, by themselves or after a timeout.

use crate::group::context::CommandContext;
use crate::group::membership::{MemberState, RETRY_MS, Refusal, write};
use crate::group::streams::{StreamsGroup, StreamsHeartbeat, StreamsRequest, StreamsTimer};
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
        if !self.membership.members.contains_key(id) {
            return Err(Refusal::unknown_member(&self.id, id));
        }
        self.fence(context, id)?;
        Ok(StreamsHeartbeat {
            response: StreamsGroupHeartbeatResponse {
                member_id: id.clone(),
                member_epoch: request.fields.member_epoch,
                ..Default::default()
            },
            to_create: Arc::default(),
        })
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
        let metadata = StreamsGroupMetadataValue {
            epoch: self.membership.epoch.saturating_add(1),
            ..self.metadata.clone()
        };
        let records = vec![
            self.current_record(id, None),
            self.target_member_record(id, None),
            self.member_record(id, None),
            self.epoch_record(Some(metadata)),
        ];
        write(context, records)?;
        for timer in [StreamsTimer::Session, StreamsTimer::Rebalance] {
            context.stop_timer(self.timer(timer(id.clone())));
        }
        Ok(())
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
