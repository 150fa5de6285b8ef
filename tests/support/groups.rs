//! Requests of groups. Unless a function takes a name, the group is `g`, and the partition is `t-0`.

use crate::support::client::Client;
use crate::support::transactional::until_ready;
use ottla_messages::find_coordinator_request::FindCoordinatorRequest;
use ottla_messages::find_coordinator_response::FindCoordinatorResponse;
use ottla_messages::join_group_request::{JoinGroupRequest, JoinGroupRequestProtocol};
use ottla_messages::offset_commit_request::{
    OffsetCommitRequest, OffsetCommitRequestPartition, OffsetCommitRequestTopic,
};
use ottla_messages::offset_commit_response::OffsetCommitResponse;
use ottla_messages::offset_fetch_request::{OffsetFetchRequest, OffsetFetchRequestTopic};

/// Waits until a broker coordinates the group, and returns its id.
#[track_caller]
pub fn coordinator(client: &mut Client) -> i32 {
    let (code, node) = until_ready(|| find_coordinator(client));
    assert_eq!(code, 0);
    node
}

/// Returns the error code and the id of the broker. The first request creates `__consumer_offsets`.
pub fn find_coordinator(client: &mut Client) -> (i16, i32) {
    let request = FindCoordinatorRequest {
        key: "g".into(),
        ..Default::default()
    };
    let found: FindCoordinatorResponse = client.call(3, &request).unwrap();
    (found.error_code, found.node_id)
}

/// Commits an offset without being a member, and returns the error code.
pub fn try_commit(client: &mut Client, offset: i64) -> i16 {
    let answer: OffsetCommitResponse = client.call(8, &commit_request(0, offset)).unwrap();
    answer.topics[0].partitions[0].error_code
}

pub fn commit_request(partition_index: i32, committed_offset: i64) -> OffsetCommitRequest {
    let partition = OffsetCommitRequestPartition {
        partition_index,
        committed_offset,
        ..Default::default()
    };
    let topic = OffsetCommitRequestTopic {
        name: "t".into(),
        partitions: vec![partition],
        ..Default::default()
    };
    OffsetCommitRequest {
        group_id: "g".into(),
        topics: vec![topic],
        ..Default::default()
    }
}

/// For versions up to 7.
pub fn offset_fetch_request(partition_indexes: Vec<i32>) -> OffsetFetchRequest {
    let topic = OffsetFetchRequestTopic {
        name: "t".into(),
        partition_indexes,
    };
    OffsetFetchRequest {
        group_id: "g".into(),
        topics: Some(vec![topic]),
        ..Default::default()
    }
}

/// The first request of a classic consumer without subscriptions. The timeout is that of its session and of rebalances.
pub fn join_request(group: &str, timeout_ms: i32) -> JoinGroupRequest {
    let protocol = JoinGroupRequestProtocol {
        name: "range".into(),
        metadata: vec![0; 10].into(),
    };
    JoinGroupRequest {
        group_id: group.into(),
        session_timeout_ms: timeout_ms,
        rebalance_timeout_ms: timeout_ms,
        protocol_type: "consumer".into(),
        protocols: vec![protocol],
        ..Default::default()
    }
}
