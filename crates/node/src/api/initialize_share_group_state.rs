//! InitializeShareGroupState (key 83, v0): a group coordinator creates or resets the states of share partitions.

use crate::api_common::share_states::StateRequest;
use crate::services::Coordination;
use crate::session::context::Context;
use ottla_decisions::share::{ShareError, StateOperation};
use ottla_messages::initialize_share_group_state_request::InitializeShareGroupStateRequest;
use ottla_messages::initialize_share_group_state_response::{
    InitializeShareGroupStateResponse, InitializeStateResult, PartitionResult,
};

pub async fn handle(
    cx: &Context,
    coordinators: &Coordination,
    request: InitializeShareGroupStateRequest,
) -> InitializeShareGroupStateResponse {
    let states = StateRequest::new(cx, coordinators, &request.group_id);
    let mut results = Vec::new();
    for topic in states.topics(request.topics, |topic| topic.partitions.is_empty()) {
        let topic_id = topic.topic_id;
        let mut partitions = Vec::new();
        for wanted in topic.partitions {
            let operation = StateOperation::Initialize {
                state_epoch: wanted.state_epoch,
                start_offset: wanted.start_offset,
            };
            let result = states.run(topic_id, wanted.partition, operation).await;
            let (error_code, error_message) = ShareError::fields(&result);
            partitions.push(PartitionResult {
                partition: wanted.partition,
                error_code,
                error_message,
            });
        }
        results.push(InitializeStateResult { topic_id, partitions });
    }
    InitializeShareGroupStateResponse { results }
}
