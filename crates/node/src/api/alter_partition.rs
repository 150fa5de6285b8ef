//! AlterPartition (key 56, v2–3): the leader of partitions reports changes of their in-sync replicas (KIP-497,
//! KIP-903).
//!
//! The request names the leader epoch and the partition epoch on which each new ISR is based, so that the controller
//! can refuse an outdated one. `background/isr.rs` is the sending side.

use crate::api_common::quorum_requests;
use crate::quorum::active_controller::Stopped;
use crate::services::ControllerAccess;
use crate::session::context::Context;
use ottla_messages::alter_partition_request::AlterPartitionRequest;
use ottla_messages::alter_partition_response::AlterPartitionResponse;

pub async fn handle(
    cx: &Context,
    controller: &ControllerAccess,
    request: AlterPartitionRequest,
) -> Result<AlterPartitionResponse, Stopped> {
    let quorum = &controller.quorum;
    let broker = request.broker_id;
    let version = cx.prefix.version;
    let alter = quorum.submit_for_broker(move |controller, _| controller.alter_partition(version, &request));
    let altered = alter.await?;
    Ok(altered.unwrap_or_else(|refusal| {
        quorum_requests::note_refusal("an ISR change", broker, &refusal);
        AlterPartitionResponse {
            error_code: refusal.code.code(),
            ..AlterPartitionResponse::default()
        }
    }))
}
