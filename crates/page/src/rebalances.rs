//! The last rebalances of a group, from its coordinator. A broker of Kafka has none.

use crate::cluster::Cluster;
use ottla_client::client::requests;
use ottla_messages::Message;
use ottla_messages::describe_groups_request::DescribeGroupsRequest;
use ottla_messages::describe_groups_response::RebalanceCause;
use ottla_types::{NodeId, Timestamp};
use serde::Serialize;

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
pub struct Rebalance {
    began: Timestamp,
    duration_ms: i64,
    is_complete: bool,
    epoch: i32,
    members: i32,
    causes: Vec<Cause>,
    other_causes: i32,
}

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct Cause {
    reason: String,
    client_reason: String,
    timeout_ms: i32,
    member: String,
    instance: String,
    client: String,
    host: String,
}

/// The newest comes first.
pub async fn of_group(cluster: &mut Cluster, coordinator: NodeId, id: &str, now: Timestamp) -> Vec<Rebalance> {
    let request = DescribeGroupsRequest {
        ottla_only_rebalances: true,
        ..requests::describe_group(id)
    };
    let last = DescribeGroupsRequest::LAST_VERSION;
    let answer = cluster.ask(coordinator, last, &request).await;
    let groups = answer.into_iter().flat_map(|answer| answer.groups);
    let rebalances = groups.flat_map(|group| group.ottla_rebalances).map(|known| Rebalance {
        began: now.saturating_sub(known.age_ms),
        duration_ms: known.duration_ms,
        is_complete: known.is_complete,
        epoch: known.epoch,
        members: known.members,
        causes: known.causes.into_iter().map(cause).collect(),
        other_causes: known.other_causes,
    });
    rebalances.rev().collect()
}

fn cause(known: RebalanceCause) -> Cause {
    Cause {
        reason: known.reason.into(),
        client_reason: known.client_reason.into(),
        timeout_ms: known.timeout_ms,
        member: known.member_id.into(),
        instance: known.instance_id.into(),
        client: known.client_id.into(),
        host: known.client_host.into(),
    }
}
