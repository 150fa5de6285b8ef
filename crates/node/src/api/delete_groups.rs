//! DeleteGroups (key 42, v0–3): deletes groups without members, together with their offsets.
//!
//! The error message of v3 stays null. Kafka sets it only if a plugin for streams groups fails.

use crate::api_common::duplicates::each_once;
use crate::api_common::share_states::delete_states;
use crate::events::admin;
use crate::services::{Coordination, only};
use crate::session::context::Context;
use compact_str::CompactString;
use ottla_decisions::auth::resource::{Operation, Resource};
use ottla_decisions::group::Command;
use ottla_messages::delete_groups_request::DeleteGroupsRequest;
use ottla_messages::delete_groups_response::{DeletableGroupResult, DeleteGroupsResponse};
use ottla_types::ErrorCode;

pub async fn handle(cx: &Context, coordinators: &Coordination, request: DeleteGroupsRequest) -> DeleteGroupsResponse {
    let (mut results, mut denied) = (Vec::new(), Vec::new());
    for group_id in each_once(request.groups_names) {
        if !cx.allows(Operation::Delete, Resource::Group(&group_id)) {
            denied.push(DeletableGroupResult {
                error_code: ErrorCode::GroupAuthorizationFailed.code(),
                error_message: None,
                group_id,
            });
            continue;
        }
        let deleted = delete(coordinators, &group_id).await;
        if deleted.as_ref().is_ok_and(|result| result.error_code == 0) {
            admin!(&cx.author(), "Group deleted", group = group_id.as_str());
        }
        results.push(deleted.unwrap_or_else(|error| DeletableGroupResult {
            error_code: error.code(),
            error_message: None,
            group_id,
        }));
    }
    // Groups that the client may not delete come last in the response.
    results.append(&mut denied);
    DeleteGroupsResponse {
        results,
        ..DeleteGroupsResponse::default()
    }
}

async fn delete(coordinators: &Coordination, id: &CompactString) -> Result<DeletableGroupResult, ErrorCode> {
    let attempt = || coordinators.of_group(id, Command::Delete(id.clone()), only!(Delete));
    let first = attempt().await?;
    if first.error_code != ErrorCode::NonEmptyGroup.code() {
        return Ok(first);
    }
    // A share group is also refused while it has states. They go first, because the group is the only record of them.
    let deleted = delete_states(coordinators, id, None).await;
    match deleted.and_then(|topics| topics.into_values().collect()) {
        Ok(()) => attempt().await,
        // It is no share group.
        Err(error) if error.code == ErrorCode::GroupIdNotFound => Ok(first),
        Err(error) => Err(error.code),
    }
}
