//! CreateAcls (key 30, v1–3): creates access control entries (KIP-11).
//!
//! The controller stores them in the metadata log, and they take effect on each node when it has applied that record.
//! The client needs Alter on the cluster.

use crate::api_common::acls;
use crate::services::{ClientSecurity, ControllerAccess, ControllerRequest};
use crate::session::context::Context;
use crate::session::outcome::Reply;
use ottla_decisions::auth::resource::Operation;
use ottla_decisions::controller::{Caller, Controller, Moment, Outcome};
use ottla_messages::create_acls_request::CreateAclsRequest;
use ottla_messages::create_acls_response::{AclCreationResult, CreateAclsResponse};
use ottla_types::ErrorCode;

pub async fn handle(
    cx: &Context,
    controller: &ControllerAccess,
    security: &ClientSecurity,
    request: CreateAclsRequest,
) -> Reply<CreateAclsResponse> {
    let codes = request.creations.iter().flat_map(|creation| {
        let of_resource = [creation.resource_pattern_type, creation.resource_type];
        of_resource
            .into_iter()
            .chain([creation.permission_type, creation.operation])
    });
    // An element with the code UNKNOWN makes the whole request invalid. The connection is closed without a response.
    if codes.into_iter().any(|code| code == acls::UNKNOWN) {
        return Reply::Close("access control lists with unknown elements".into());
    }
    if acls::is_disabled(controller, security) {
        let disabled = |_: &_| AclCreationResult {
            error_code: ErrorCode::SecurityDisabled.code(),
            error_message: Some("No Authorizer is configured.".into()),
        };
        return Reply::Send(CreateAclsResponse {
            results: request.creations.iter().map(disabled).collect(),
            ..CreateAclsResponse::default()
        });
    }
    acls::reply(controller.control(cx, request).await)
}

impl ControllerRequest for CreateAclsRequest {
    const NEEDS: Option<Operation> = Some(Operation::Alter);

    fn decide(&self, controller: &Controller, moment: &mut Moment<'_>, _: &Caller<'_>) -> Outcome<CreateAclsResponse> {
        controller.create_acls(moment, self)
    }

    fn refuse(&self, error: ErrorCode) -> CreateAclsResponse {
        let refused = self.creations.iter().map(|_| AclCreationResult {
            error_code: error.code(),
            error_message: None,
        });
        CreateAclsResponse {
            results: refused.collect(),
            ..CreateAclsResponse::default()
        }
    }
}
