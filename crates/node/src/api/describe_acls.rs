//! DescribeAcls (key 29, v1–3): lists the access control entries that match a filter (KIP-11).
//!
//! The entries come from this node's metadata image, without asking the controller. The response groups them by
//! resource pattern.

use crate::api_common::acls;
use crate::services::{ClientSecurity, Metadata};
use crate::session::context::Context;
use crate::session::outcome::Reply;
use compact_str::CompactString;
use ottla_decisions::auth::resource::{Operation, Resource};
use ottla_messages::describe_acls_request::DescribeAclsRequest;
use ottla_messages::describe_acls_response::{AclDescription, DescribeAclsResource, DescribeAclsResponse};
use ottla_types::ErrorCode;
use std::collections::BTreeMap;

pub async fn handle(
    cx: &Context,
    metadata: &Metadata,
    security: &ClientSecurity,
    request: DescribeAclsRequest,
) -> Reply<DescribeAclsResponse> {
    let codes = [
        request.resource_type_filter,
        request.pattern_type_filter,
        request.operation,
        request.permission_type,
    ];
    let names = [
        &request.resource_name_filter,
        &request.principal_filter,
        &request.host_filter,
    ];
    let Some(filter) = acls::filter(codes, names) else {
        return Reply::Close("a filter with unknown elements".into());
    };
    let failed = |error: ErrorCode, message: Option<&str>| {
        Reply::Send(DescribeAclsResponse {
            error_code: error.code(),
            error_message: message.map(CompactString::from),
            ..DescribeAclsResponse::default()
        })
    };
    if !cx.allows(Operation::Describe, Resource::Cluster) {
        return failed(ErrorCode::ClusterAuthorizationFailed, None);
    }
    if security.authorizer.is_none() {
        return failed(
            ErrorCode::SecurityDisabled,
            Some("No Authorizer is configured on the broker"),
        );
    }
    let image = metadata.image();
    let mut resources: BTreeMap<_, Vec<AclDescription>> = BTreeMap::new();
    for (_, acl) in filter.among(image.acls()) {
        let resource = (acl.resource_type, acl.pattern_type, acl.resource_name.clone());
        resources.entry(resource).or_default().push(AclDescription {
            principal: acl.principal.clone(),
            host: acl.host.clone(),
            operation: acl.operation,
            permission_type: acl.permission_type,
        });
    }
    let resources =
        resources.into_iter().map(
            |((resource_type, pattern_type, resource_name), acls)| DescribeAclsResource {
                resource_type,
                resource_name,
                pattern_type,
                acls,
            },
        );
    Reply::Send(DescribeAclsResponse {
        resources: resources.collect(),
        ..DescribeAclsResponse::default()
    })
}
