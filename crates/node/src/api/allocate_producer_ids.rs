//! AllocateProducerIds (key 67, v0): assigns a block of producer ids to a broker (KIP-730).
//!
//! The end of the block is written to the metadata log before the response is sent, so no id is given out twice.
//! `coordinator/producer_ids.rs` hands the ids on to producers.

use crate::api_common::quorum_requests;
use crate::quorum::active_controller::Stopped;
use crate::services::ControllerAccess;
use crate::session::context::Context;
use ottla_messages::allocate_producer_ids_request::AllocateProducerIdsRequest;
use ottla_messages::allocate_producer_ids_response::AllocateProducerIdsResponse;

pub async fn handle(
    _: &Context,
    controller: &ControllerAccess,
    request: AllocateProducerIdsRequest,
) -> Result<AllocateProducerIdsResponse, Stopped> {
    let quorum = &controller.quorum;
    let broker = request.broker_id;
    let allocate = quorum.submit_for_broker(move |controller, _| controller.allocate_producer_ids(&request));
    let allocated = allocate.await?;
    Ok(allocated.unwrap_or_else(|refusal| {
        quorum_requests::note_refusal("producer ids", broker, &refusal);
        AllocateProducerIdsResponse {
            error_code: refusal.code.code(),
            ..AllocateProducerIdsResponse::default()
        }
    }))
}
