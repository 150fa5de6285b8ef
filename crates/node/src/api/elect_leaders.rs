//! ElectLeaders (key 43, v0–2): elects new leaders on request: the preferred ones, or unclean ones for partitions
//! without a leader.
//!
//! The preferred leader is the first replica in the assignment, and can be elected only while it is in sync. An unclean
//! election chooses a replica that is not in sync, and may lose committed records (KIP-460).

use crate::quorum::active_controller::Stopped;
use crate::services::{ControllerAccess, ControllerRequest};
use crate::session::context::Context;
use ottla_decisions::auth::resource::Operation;
use ottla_decisions::controller::{Caller, Controller, Moment, Outcome};
use ottla_messages::elect_leaders_request::ElectLeadersRequest;
use ottla_messages::elect_leaders_response::{ElectLeadersResponse, PartitionResult, ReplicaElectionResult};
use ottla_types::ErrorCode;

pub async fn handle(
    cx: &Context,
    controller: &ControllerAccess,
    request: ElectLeadersRequest,
) -> Result<ElectLeadersResponse, Stopped> {
    controller.control(cx, request).await
}

impl ControllerRequest for ElectLeadersRequest {
    const NEEDS: Option<Operation> = Some(Operation::Alter);

    fn decide(&self, controller: &Controller, _: &mut Moment<'_>, _: &Caller<'_>) -> Outcome<ElectLeadersResponse> {
        controller.elect_leaders(self)
    }

    fn refuse(&self, error: ErrorCode) -> ElectLeadersResponse {
        let partition = |partition_id: &i32| PartitionResult {
            partition_id: *partition_id,
            error_code: error.code(),
            error_message: None,
        };
        let topics = self.topic_partitions.iter().flatten();
        let refused = topics.map(|topic| ReplicaElectionResult {
            topic: topic.topic.clone(),
            partition_result: topic.partitions.iter().map(partition).collect(),
        });
        ElectLeadersResponse {
            error_code: error.code(),
            replica_election_results: refused.collect(),
            ..Default::default()
        }
    }
}
