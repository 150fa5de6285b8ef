//! ListGroups (key 16, v0–5): the groups that this broker coordinates, optionally only those with certain states or
//! types.
//!
//! To list all groups of a cluster, a client has to ask every broker.

use crate::services::Coordination;
use crate::session::context::Context;
use compact_str::CompactString;
use ottla_decisions::auth::resource::{Operation, Resource};
use ottla_decisions::group::Filter;
use ottla_messages::list_groups_request::ListGroupsRequest;
use ottla_messages::list_groups_response::ListGroupsResponse;
use std::sync::Arc;

pub async fn handle(cx: &Context, coordinators: &Coordination, request: ListGroupsRequest) -> ListGroupsResponse {
    let lower = |filter: &[CompactString]| -> Filter {
        let names = filter.iter().map(|name| name.trim().to_lowercase());
        Arc::new(names.collect())
    };
    let states = lower(&request.states_filter);
    let types = lower(&request.types_filter);
    let _collecting = coordinators.limits.listings.acquire().await;
    let mut response = ListGroupsResponse::default();
    match coordinators.list_groups(states, types).await {
        Ok(groups) => response.groups = groups,
        Err(error) => response.error_code = error.code(),
    }
    // Describe on the cluster shows all groups. Without it, the client sees those that it may describe.
    if !cx.would_allow(Operation::Describe, Resource::Cluster) {
        let groups = &mut response.groups;
        groups.retain(|group| cx.would_allow(Operation::Describe, Resource::Group(&group.group_id)));
    }
    response
}
