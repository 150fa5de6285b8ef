//! Fetch (key 1, v4–18) on a controller's listener: other nodes replicate the metadata log (KIP-595, KIP-630, KIP-853).
//!
//! Every response names the leader and its epoch. Followers ignore a response without them, and would wait forever.
//!
//! A follower names its log end offset and the epoch of its last record. It gets one of three answers: the next
//! batches, the offset to which it must truncate, or the id of a snapshot that it must get with FetchSnapshot.
//! `quorum/serving.rs` decides which.

use crate::handling::quorum_requests;
use crate::quorum::active_controller::{QuorumHandle, Stopped};
use crate::quorum::metadata_log::MetadataLog;
use crate::quorum::serving::{FollowerFetch, Next, Served};
use crate::services::{ControllerAccess, Process};
use crate::session::context::Context;
use ottla_base::clock::{Uptime, milliseconds};
use ottla_base::system::Instant;
use ottla_base::types::{ErrorCode, Offset, Uuid};
use ottla_schema::fetch_request::{FetchPartition, FetchRequest};
use ottla_schema::fetch_response::{
    EpochEndOffset, FetchResponse, FetchableTopicResponse, LeaderIdAndEpoch, NodeEndpoint, PartitionData, SnapshotId,
};
use ottla_schema::writer::Records;
use std::time::Duration;
use tokio::time::timeout_at;

/// First version that names the follower in `replica_state` instead of `replica_id`.
const FIRST_WITH_REPLICA_STATE: i16 = 15;
/// First version in which the response names the leader's endpoint. The field is older, but Kafka's leader leaves it
/// empty before.
const FIRST_WITH_ENDPOINTS: i16 = 17;
/// Added to the follower's maximum wait time. Kafka's followers wait just as long as an idle controller takes until it
/// writes its next record. Without the extra time, they would often get an empty response just before that record.
const GRACE: Duration = Duration::from_millis(100);

pub async fn handle(
    cx: &Context,
    process: &Process,
    controller: &ControllerAccess,
    request: FetchRequest,
) -> Result<FetchResponse, Stopped> {
    let quorum = quorum_requests::led(controller)?;
    if quorum_requests::is_other_cluster(quorum, request.cluster_id.as_ref()) {
        return Ok(refused(ErrorCode::InconsistentClusterId));
    }
    let Some(partition) = only_partition(&request) else {
        return Ok(refused(ErrorCode::InvalidRequest));
    };
    let served = match follower_fetch(cx, &request, partition) {
        Some(fetch) => {
            let patience = milliseconds(request.max_wait_ms) + GRACE;
            let deadline = Instant::now() + until_next_round(process.clock.uptime(), patience);
            serve_or_wait(quorum, &fetch, partition.high_watermark, deadline).await
        }
        None => Err(ErrorCode::InvalidRequest),
    };
    Ok(encode(cx, quorum, served))
}

fn refused(error: ErrorCode) -> FetchResponse {
    FetchResponse {
        error_code: error.code(),
        ..FetchResponse::default()
    }
}

/// The requested partition, which must be the metadata log. Versions that name it instead of giving its topic id are
/// refused, as in Kafka.
fn only_partition(request: &FetchRequest) -> Option<&FetchPartition> {
    let [topic] = &request.topics[..] else { return None };
    let [partition] = &topic.partitions[..] else {
        return None;
    };
    (topic.topic_id == Uuid::ONE && partition.partition == 0).then_some(partition)
}

/// Returns `None` if the values are impossible for a follower.
fn follower_fetch(cx: &Context, request: &FetchRequest, partition: &FetchPartition) -> Option<FollowerFetch> {
    let senseless = request.max_wait_ms < 0
        || partition.fetch_offset < 0
        || partition.last_fetched_epoch < 0
        || partition.last_fetched_epoch > partition.current_leader_epoch;
    let replica_id = match cx.prefix.version {
        ..FIRST_WITH_REPLICA_STATE => request.replica_id,
        _ => request.replica_state.replica_id,
    };
    (!senseless).then_some(FollowerFetch {
        replica_id,
        directory: partition.replica_directory_id,
        leader_epoch: partition.current_leader_epoch,
        offset: partition.fetch_offset,
        last_epoch: partition.last_fetched_epoch,
        max_bytes: u32::try_from(request.max_bytes).unwrap_or(0),
    })
}

/// How long to wait for news, at most `patience`. Followers with the same `patience` get their responses at the same
/// moment, so that an idle controller wakes up only once for all of them.
fn until_next_round(now: Uptime, patience: Duration) -> Duration {
    let round = patience.as_millis().max(1) as u64;
    Duration::from_millis(round - now.0.unsigned_abs() % round)
}

/// Responds at once if there are new records or a higher high watermark for the follower. Otherwise it waits for news
/// until the deadline.
///
/// The controller's regular no-op records do not end the wait. They are sent with the next response.
async fn serve_or_wait(
    quorum: &QuorumHandle,
    fetch: &FollowerFetch,
    known_high_watermark: Offset,
    deadline: Instant,
) -> Result<Served, ErrorCode> {
    let mut news = quorum.news();
    loop {
        // Mark the news as seen before reading the log, so that records written in between are not missed.
        news.borrow_and_update();
        let served = quorum.serve_fetch(fetch)?;
        let nothing_new = matches!(served.next, Next::Append(None)) && served.high_watermark <= known_high_watermark;
        if !nothing_new {
            return Ok(served);
        }
        match timeout_at(deadline, news.changed()).await {
            Ok(Ok(())) => {}
            Ok(Err(_)) | Err(_) => return quorum.serve_fetch(fetch),
        }
    }
}

/// Builds the response. It names the leader and its epoch even with an error.
fn encode(cx: &Context, quorum: &QuorumHandle, served: Result<Served, ErrorCode>) -> FetchResponse {
    let status = quorum.status();
    let mut partition = PartitionData {
        current_leader: LeaderIdAndEpoch {
            leader_id: status.leader_id,
            leader_epoch: status.leader_epoch,
        },
        high_watermark: -1,
        log_start_offset: quorum.log_start(),
        records: Some(Records::default()),
        ..PartitionData::default()
    };
    match served {
        Err(error) => partition.error_code = error.code(),
        Ok(served) => {
            partition.high_watermark = served.high_watermark;
            partition.log_start_offset = served.log_start;
            match served.next {
                Next::Append(range) => partition.records = Some(Records::Files(range.into_iter().collect())),
                Next::Truncate { epoch, end_offset } => {
                    partition.diverging_epoch = EpochEndOffset { epoch, end_offset };
                }
                Next::Load { end_offset, epoch } => partition.snapshot_id = SnapshotId { end_offset, epoch },
            }
        }
    }
    let endpoint = quorum_requests::leader_endpoint(cx, quorum).filter(|_| cx.prefix.version >= FIRST_WITH_ENDPOINTS);
    let endpoint = endpoint.map(|endpoint| NodeEndpoint {
        node_id: endpoint.node_id,
        host: endpoint.host,
        port: endpoint.port.into(),
        rack: None,
    });
    FetchResponse {
        responses: vec![FetchableTopicResponse {
            topic: quorum_requests::METADATA_TOPIC.into(),
            topic_id: Uuid::ONE,
            partitions: vec![partition],
        }],
        node_endpoints: endpoint.into_iter().collect(),
        ..FetchResponse::default()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn metadata_fetches_with_the_same_maximum_wait_time_are_answered_together() {
        let patience = Duration::from_millis(600);
        for (now, wait) in [(0, 600), (1, 599), (599, 1), (600, 600), (1_250, 550)] {
            let until = until_next_round(Uptime(now), patience);
            assert_eq!(until, Duration::from_millis(wait), "{now}");
        }
        assert!(until_next_round(Uptime(7), Duration::ZERO) <= Duration::from_millis(1));
    }
}
