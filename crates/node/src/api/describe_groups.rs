//! DescribeGroups (key 15, v0–6): the members of groups and what they were assigned.
//!
//! Each group must be asked for at its own coordinator. Groups of other brokers get NOT_COORDINATOR.

use crate::api_common::duplicates::each_once;
use crate::services::{Coordination, only};
use crate::session::context::Context;
use compact_str::CompactString;
use ottla_decisions::auth::resource::{Operation, Resource};
use ottla_decisions::group::Command;
use ottla_messages::describe_groups_request::DescribeGroupsRequest;
use ottla_messages::describe_groups_response::{DescribeGroupsResponse, DescribedGroup};
use ottla_types::ErrorCode;

pub async fn handle(
    cx: &Context,
    coordinators: &Coordination,
    request: DescribeGroupsRequest,
) -> DescribeGroupsResponse {
    let (mut groups, mut described_groups) = (Vec::new(), Vec::new());
    for group_id in each_once(request.groups) {
        if !cx.allows(Operation::Describe, Resource::Group(&group_id)) {
            groups.push(DescribedGroup {
                error_code: ErrorCode::GroupAuthorizationFailed.code(),
                group_id,
                ..DescribedGroup::default()
            });
            continue;
        }
        if request.ottla_only_rebalances {
            described_groups.push(rebalances(coordinators, group_id).await);
            continue;
        }
        let command = Command::Describe(cx.client(), group_id.clone());
        let described = coordinators.of_group(&group_id, command, only!(Describe)).await;
        let mut described = described.unwrap_or_else(|error| DescribedGroup {
            error_code: error.code(),
            group_id,
            ..DescribedGroup::default()
        });
        if cx.prefix.version >= 3 && request.include_authorized_operations && described.error_code == 0 {
            described.authorized_operations = cx.allowed_operations(Resource::Group(&described.group_id));
        }
        described_groups.push(described);
    }
    // Groups that the client may not see come first in the response.
    groups.append(&mut described_groups);
    DescribeGroupsResponse {
        groups,
        ..DescribeGroupsResponse::default()
    }
}

/// The last rebalances of a group of any kind, for the page and `ottla doctor`.
async fn rebalances(coordinators: &Coordination, group_id: CompactString) -> DescribedGroup {
    let command = Command::Rebalances(group_id.clone());
    let rebalances = coordinators.of_group(&group_id, command, only!(Rebalances)).await;
    DescribedGroup {
        error_code: rebalances.as_ref().err().map_or(0, |error| error.code()),
        ottla_rebalances: rebalances.unwrap_or_default(),
        group_id,
        ..DescribedGroup::default()
    }
}
