//! ListPartitionReassignments (key 46, v0): the partitions that are being moved to other brokers (KIP-455).

use crate::quorum::active_controller::Stopped;
use crate::services::{ControllerAccess, ControllerRequest};
use crate::session::context::Context;
use ottla_decisions::auth::resource::Operation;
use ottla_decisions::controller::{Caller, Controller, Moment, Outcome};
use ottla_messages::list_partition_reassignments_request::ListPartitionReassignmentsRequest;
use ottla_messages::list_partition_reassignments_response::{
    ListPartitionReassignmentsResponse, OngoingPartitionReassignment, OngoingTopicReassignment,
};
use ottla_types::ErrorCode;

pub async fn handle(
    cx: &Context,
    controller: &ControllerAccess,
    request: ListPartitionReassignmentsRequest,
) -> Result<ListPartitionReassignmentsResponse, Stopped> {
    controller.control(cx, request).await
}

impl ControllerRequest for ListPartitionReassignmentsRequest {
    const NEEDS: Option<Operation> = Some(Operation::Describe);

    fn decide(
        &self,
        controller: &Controller,
        _: &mut Moment<'_>,
        _: &Caller<'_>,
    ) -> Outcome<ListPartitionReassignmentsResponse> {
        Outcome::reply(controller.list_reassignments(self))
    }

    fn refuse(&self, error: ErrorCode) -> ListPartitionReassignmentsResponse {
        let partition = |index: &i32| OngoingPartitionReassignment {
            partition_index: *index,
            ..Default::default()
        };
        let topics = self.topics.iter().flatten().map(|topic| OngoingTopicReassignment {
            name: topic.name.clone(),
            partitions: topic.partition_indexes.iter().map(partition).collect(),
        });
        ListPartitionReassignmentsResponse {
            error_code: error.code(),
            error_message: None,
            topics: topics.collect(),
            ..Default::default()
        }
    }
}
