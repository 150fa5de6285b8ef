//! WriteShareGroupState (key 85, v0–1): the leader of a partition stores what a share group has done with its records.

use crate::api_common::share_states::StateRequest;
use crate::services::Coordination;
use crate::session::context::Context;
use ottla_decisions::share::{ShareError, ShareState, StateOperation, state_batches};
use ottla_messages::write_share_group_state_request::WriteShareGroupStateRequest;
use ottla_messages::write_share_group_state_response::{
    PartitionResult, WriteShareGroupStateResponse, WriteStateResult,
};

pub async fn handle(
    cx: &Context,
    coordinators: &Coordination,
    request: WriteShareGroupStateRequest,
) -> WriteShareGroupStateResponse {
    let states = StateRequest::new(cx, coordinators, &request.group_id);
    let mut results = Vec::new();
    for topic in states.topics(request.topics, |topic| topic.partitions.is_empty()) {
        let topic_id = topic.topic_id;
        let mut partitions = Vec::new();
        for wanted in topic.partitions {
            let operation = StateOperation::Write(ShareState {
                state_epoch: wanted.state_epoch,
                leader_epoch: wanted.leader_epoch,
                start_offset: wanted.start_offset,
                delivery_complete_count: wanted.delivery_complete_count,
                batches: state_batches!(wanted.state_batches => ottla_decisions::share::StateBatch),
            });
            let result = states.run(topic_id, wanted.partition, operation).await;
            let (error_code, error_message) = ShareError::fields(&result);
            partitions.push(PartitionResult {
                partition: wanted.partition,
                error_code,
                error_message,
            });
        }
        results.push(WriteStateResult { topic_id, partitions });
    }
    WriteShareGroupStateResponse { results }
}
