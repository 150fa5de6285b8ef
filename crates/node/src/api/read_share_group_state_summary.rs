//! ReadShareGroupStateSummary (key 87, v0–1): a group coordinator reads the start offsets of share partitions, to
//! describe them.

use crate::api_common::share_states::StateRequest;
use crate::services::Coordination;
use crate::session::context::Context;
use ottla_decisions::share::{ShareError, ShareState, StateOperation};
use ottla_messages::read_share_group_state_summary_request::ReadShareGroupStateSummaryRequest;
use ottla_messages::read_share_group_state_summary_response::{
    PartitionResult, ReadShareGroupStateSummaryResponse, ReadStateSummaryResult,
};

pub async fn handle(
    cx: &Context,
    coordinators: &Coordination,
    request: ReadShareGroupStateSummaryRequest,
) -> ReadShareGroupStateSummaryResponse {
    let states = StateRequest::new(cx, coordinators, &request.group_id);
    let mut results = Vec::new();
    for topic in states.topics(request.topics, |topic| topic.partitions.is_empty()) {
        let topic_id = topic.topic_id;
        let mut partitions = Vec::new();
        for wanted in topic.partitions {
            let operation = StateOperation::ReadSummary;
            let result = states.run(topic_id, wanted.partition, operation).await;
            let (error_code, error_message) = ShareError::fields(&result);
            let state = result.unwrap_or(ShareState::ZERO);
            partitions.push(PartitionResult {
                partition: wanted.partition,
                error_code,
                error_message,
                state_epoch: state.state_epoch,
                leader_epoch: state.leader_epoch,
                start_offset: state.start_offset,
                delivery_complete_count: state.delivery_complete_count,
            });
        }
        results.push(ReadStateSummaryResult { topic_id, partitions });
    }
    ReadShareGroupStateSummaryResponse { results }
}
