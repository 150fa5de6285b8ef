//! DeleteGroups (key 42, v0–3): deletes groups without members, together with their offsets.
//!
//! The error message of v3 stays null. Kafka sets it only if a plugin for streams groups fails.

use crate::handling::once::each_once;
use crate::handling::share_states::delete_states;
use crate::services::{Coordination, only};
use crate::session::context::Context;
use compact_str::CompactString;
use ottla_base::types::ErrorCode;
use ottla_decisions::auth::resource::{Operation, Resource};
use ottla_decisions::group::Command;
use ottla_schema::delete_groups_request::DeleteGroupsRequest;
use ottla_schema::delete_groups_response::{DeletableGroupResult, DeleteGroupsResponse};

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
    // After these errors, the deletion itself gives the answer. It refuses a share group that still has states.
    let passing = [
        ErrorCode::GroupIdNotFound,
        ErrorCode::InvalidGroupId,
        ErrorCode::CoordinatorLoadInProgress,
    ];
    // The states of a share group go first, because the group is the only record of them.
    match delete_states(coordinators, id, None)
        .await
        .and_then(|topics| topics.into_values().collect())
    {
        Err(error) if !passing.contains(&error.code) => Err(error.code),
        Ok(()) | Err(_) => {
            coordinators
                .of_group(id, Command::Delete(id.clone()), only!(Delete))
                .await
        }
    }
}
