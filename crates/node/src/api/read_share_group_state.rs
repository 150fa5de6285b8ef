//! ReadShareGroupState (key 84, v0): the leader of a partition reads its state for a share group, which fences earlier
//! leaders.

use crate::api_common::share_states::StateRequest;
use crate::services::Coordination;
use crate::session::context::Context;
use ottla_decisions::share::{ShareError, ShareState, StateOperation, state_batches};
use ottla_messages::read_share_group_state_request::ReadShareGroupStateRequest;
use ottla_messages::read_share_group_state_response::{
    PartitionResult, ReadShareGroupStateResponse, ReadStateResult, StateBatch,
};

pub async fn handle(
    cx: &Context,
    coordinators: &Coordination,
    request: ReadShareGroupStateRequest,
) -> ReadShareGroupStateResponse {
    let states = StateRequest::new(cx, coordinators, &request.group_id);
    let mut results = Vec::new();
    for topic in states.topics(request.topics, |topic| topic.partitions.is_empty()) {
        let topic_id = topic.topic_id;
        let mut partitions = Vec::new();
        for wanted in topic.partitions {
            let operation = StateOperation::Read(wanted.leader_epoch);
            let result = states.run(topic_id, wanted.partition, operation).await;
            let (error_code, error_message) = ShareError::fields(&result);
            let state = result.unwrap_or(ShareState::ZERO);
            partitions.push(PartitionResult {
                partition: wanted.partition,
                error_code,
                error_message,
                state_epoch: state.state_epoch,
                start_offset: state.start_offset,
                state_batches: state_batches!(state.batches => StateBatch),
            });
        }
        results.push(ReadStateResult { topic_id, partitions });
    }
    ReadShareGroupStateResponse { results }
}
