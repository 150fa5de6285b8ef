//! AlterPartitionReassignments (key 45, v0–1): starts to move partitions to other brokers, or cancels such a move
//! (KIP-455).
//!
//! The response only says that the controller has recorded the new assignment. The records are copied afterwards, and
//! ListPartitionReassignments shows which moves are still going on.

use crate::quorum::active_controller::Stopped;
use crate::services::{ControllerAccess, ControllerRequest};
use crate::session::context::Context;
use ottla_decisions::auth::resource::Operation;
use ottla_decisions::controller::{Caller, Controller, Moment, Outcome};
use ottla_messages::alter_partition_reassignments_request::{
    AlterPartitionReassignmentsRequest, ReassignablePartition,
};
use ottla_messages::alter_partition_reassignments_response::{
    AlterPartitionReassignmentsResponse, ReassignablePartitionResponse, ReassignableTopicResponse,
};
use ottla_types::ErrorCode;

pub async fn handle(
    cx: &Context,
    controller: &ControllerAccess,
    request: AlterPartitionReassignmentsRequest,
) -> Result<AlterPartitionReassignmentsResponse, Stopped> {
    controller.control(cx, request).await
}

impl ControllerRequest for AlterPartitionReassignmentsRequest {
    const NEEDS: Option<Operation> = Some(Operation::Alter);

    fn decide(
        &self,
        controller: &Controller,
        _: &mut Moment<'_>,
        _: &Caller<'_>,
    ) -> Outcome<AlterPartitionReassignmentsResponse> {
        controller.alter_reassignments(self)
    }

    fn refuse(&self, error: ErrorCode) -> AlterPartitionReassignmentsResponse {
        let partition = |partition: &ReassignablePartition| ReassignablePartitionResponse {
            partition_index: partition.partition_index,
            error_code: error.code(),
            error_message: None,
        };
        let refused = self.topics.iter().map(|topic| ReassignableTopicResponse {
            name: topic.name.clone(),
            partitions: topic.partitions.iter().map(partition).collect(),
        });
        AlterPartitionReassignmentsResponse {
            error_code: error.code(),
            error_message: None,
            responses: refused.collect(),
            ..Default::default()
        }
    }
}
