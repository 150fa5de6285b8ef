//! WriteTxnMarkers (key 27, v1–2): a transaction coordinator ends a transaction by writing markers into the partitions
//! that this broker leads.
//!
//! The response waits until the markers are committed. `coordinator/marker_writer.rs` does the work, and
//! `coordinator/markers.rs` is the sending side.

use crate::coordinator::marker_writer::denied;
use crate::replication::transactions::Proof;
use crate::services::Coordination;
use crate::session::context::Context;
use ottla_decisions::auth::resource::{Operation, Resource};
use ottla_messages::write_txn_markers_request::WriteTxnMarkersRequest;
use ottla_messages::write_txn_markers_response::WriteTxnMarkersResponse;

pub async fn handle(
    cx: &Context,
    coordinators: &Coordination,
    request: WriteTxnMarkersRequest,
) -> WriteTxnMarkersResponse {
    // Administrators send this request to abort a hanging transaction, and need Alter. Other brokers need
    // ClusterAction.
    let is_allowed =
        cx.would_allow(Operation::Alter, Resource::Cluster) || cx.allows(Operation::ClusterAction, Resource::Cluster);
    if is_allowed {
        cx.peer.exempt();
        coordinators.markers.write(request, Proof::SentFromOutside).await
    } else {
        denied(&request)
    }
}
