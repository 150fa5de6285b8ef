//! ListGroups (key 16, v0–5): the groups that this broker coordinates, optionally only those with certain states or types.

use crate::session::context::Context;
use compact_str::CompactString;
use ottla_base::types::ErrorCode;
use ottla_decisions::auth::resource::{Operation, Resource};
use ottla_decisions::group::{Command, Filter, Reply};
use ottla_schema::list_groups_request::ListGroupsRequest;
use ottla_schema::list_groups_response::ListGroupsResponse;
use std::sync::Arc;

pub async fn handle(cx: &Context, request: ListGroupsRequest) -> ListGroupsResponse {
    let lower = |filter: &[CompactString]| -> Filter {
        let names = filter.iter().map(|name| name.trim().to_lowercase());
        Arc::new(names.collect())
    };
    let (states, types) = (lower(&request.states_filter), lower(&request.types_filter));
    let replies = cx
        .handles
        .groups
        .run_all(|| Command::List(states.clone(), types.clone()))
        .await;
    let mut response = ListGroupsResponse::default();
    for reply in replies {
        match reply {
            Ok(Reply::List(groups)) => response.groups.extend(groups),
            // Another broker leads this partition by now.
            Ok(_) | Err(ErrorCode::NotCoordinator) => {}
            Err(error) => response.error_code = error.code(),
        }
    }
    if response.error_code != 0 {
        response.groups.clear();
    }
    if !cx.would_allow(Operation::Describe, Resource::Cluster) {
        let groups = &mut response.groups;
        groups.retain(|group| cx.would_allow(Operation::Describe, Resource::Group(&group.group_id)));
    }
    response
}
