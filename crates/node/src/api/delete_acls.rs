//! DeleteAcls (key 31, v1–3): deletes the access control entries that match a filter (KIP-11).
//!
//! The response lists the deleted entries for each filter. The client needs Alter on the cluster.

use crate::api_common::acls;
use crate::services::{ClientSecurity, ControllerAccess, ControllerRequest};
use crate::session::context::Context;
use crate::session::outcome::Reply;
use compact_str::CompactString;
use ottla_decisions::auth::filter::Filter;
use ottla_decisions::auth::resource::Operation;
use ottla_decisions::controller::{Caller, Controller, Moment, Outcome};
use ottla_messages::delete_acls_request::{DeleteAclsFilter, DeleteAclsRequest};
use ottla_messages::delete_acls_response::{DeleteAclsFilterResult, DeleteAclsResponse};
use ottla_types::ErrorCode;

pub async fn handle(
    cx: &Context,
    controller: &ControllerAccess,
    security: &ClientSecurity,
    request: DeleteAclsRequest,
) -> Reply<DeleteAclsResponse> {
    if request.filters.iter().any(|filter| read(filter).is_none()) {
        return Reply::Close("filters with unknown elements".into());
    }
    if acls::is_disabled(controller, security) {
        let answer = failed(
            &request,
            ErrorCode::SecurityDisabled,
            Some("No Authorizer is configured.".into()),
        );
        return Reply::Send(answer);
    }
    acls::reply(controller.control(cx, request).await)
}

/// Decodes a filter; `None` if it has a code that is not known.
fn read(filter: &DeleteAclsFilter) -> Option<Filter<'_>> {
    let codes = [
        filter.resource_type_filter,
        filter.pattern_type_filter,
        filter.operation,
        filter.permission_type,
    ];
    let names = [
        &filter.resource_name_filter,
        &filter.principal_filter,
        &filter.host_filter,
    ];
    acls::filter(codes, names)
}

/// A response with the same error for every filter.
fn failed(request: &DeleteAclsRequest, error: ErrorCode, message: Option<CompactString>) -> DeleteAclsResponse {
    let refused = request.filters.iter().map(|_| DeleteAclsFilterResult {
        error_code: error.code(),
        error_message: message.clone(),
        ..DeleteAclsFilterResult::default()
    });
    DeleteAclsResponse {
        filter_results: refused.collect(),
        ..DeleteAclsResponse::default()
    }
}

impl ControllerRequest for DeleteAclsRequest {
    const NEEDS: Option<Operation> = Some(Operation::Alter);

    fn decide(&self, controller: &Controller, _: &mut Moment<'_>, _: &Caller<'_>) -> Outcome<DeleteAclsResponse> {
        let filters: Vec<Filter<'_>> = self.filters.iter().filter_map(read).collect();
        controller.delete_acls(&filters)
    }

    fn refuse(&self, error: ErrorCode) -> DeleteAclsResponse {
        failed(self, error, None)
    }
}
