//! AlterConfigs (key 33, v0–2): replaces all configs of a resource. Configs that the request does not contain return to
//! their defaults.
//!
//! A broker first checks changes of its own configs, because only it can tell whether it could use them, for example a
//! new key store. Changes that pass go on to the controller, which stores them. `api_common/alter_configs.rs` puts the
//! results of both together.

use crate::api_common::alter_configs::{Verdict, answer_all, check_broker_changes, route_resources, unknown_type};
use crate::quorum::active_controller::Stopped;
use crate::services::{ControllerAccess, ControllerRequest, Metadata};
use crate::session::context::Context;
use compact_str::CompactString;
use ottla_config::alter::{Change, Operation};
use ottla_config::{Properties, alter};
use ottla_decisions::auth::resource;
use ottla_decisions::controller::{Caller, Controller, Moment, Outcome};
use ottla_decisions::metadata::ResourceKind;
use ottla_messages::alter_configs_request::{AlterConfigsRequest, AlterConfigsResource};
use ottla_messages::alter_configs_response::{AlterConfigsResourceResponse, AlterConfigsResponse};
use ottla_types::ErrorCode;

pub async fn handle(
    cx: &Context,
    metadata: &Metadata,
    controller: &ControllerAccess,
    request: AlterConfigsRequest,
) -> Result<AlterConfigsResponse, Stopped> {
    if cx.peer.controller {
        return controller.control(cx, request).await;
    }
    let validate_only = request.validate_only;
    let (verdicts, resources) = route_resources(
        &request.resources,
        |resource| (resource.resource_type, &resource.resource_name),
        |resource| route(cx, metadata, resource),
    );
    let decided = if resources.is_empty() {
        Vec::new()
    } else {
        controller
            .control(
                cx,
                AlterConfigsRequest {
                    resources,
                    validate_only,
                },
            )
            .await?
            .responses
    };
    let responses = answer_all(&request.resources, verdicts, decided, encode);
    Ok(AlterConfigsResponse {
        responses,
        ..Default::default()
    })
}

fn encode(
    resource: &AlterConfigsResource,
    error: ErrorCode,
    error_message: Option<CompactString>,
) -> AlterConfigsResourceResponse {
    AlterConfigsResourceResponse {
        error_code: error.code(),
        error_message,
        resource_type: resource.resource_type,
        resource_name: resource.resource_name.clone(),
    }
}

/// Decides whether one resource goes on to the controller, or is refused by this broker.
fn route(cx: &Context, metadata: &Metadata, resource: &AlterConfigsResource) -> Verdict {
    let changes: Vec<Change> = resource
        .configs
        .iter()
        .map(|config| Change {
            name: config.name.to_string(),
            operation: Operation::Set,
            value: config.value.as_ref().map(CompactString::to_string),
        })
        .collect();
    if let Err(error) = alter::check_shape(&changes) {
        return Verdict::Settled(Err(error));
    }
    match ResourceKind::from_code(resource.resource_type) {
        Some(ResourceKind::Broker) => {
            let values = changes
                .iter()
                .filter_map(|change| Some((change.name.clone(), change.value.clone()?)));
            let values: Properties = values.collect();
            let name = &resource.resource_name;
            let live = metadata.live();
            check_broker_changes(cx, &live, &changes, || {
                alter::check_broker_replacement(&live, name, &values)
            })
        }
        // Log levels can only be changed with IncrementalAlterConfigs.
        None | Some(ResourceKind::BrokerLogger) => unknown_type(resource.resource_type),
        Some(_) => Verdict::Forward,
    }
}

impl ControllerRequest for AlterConfigsRequest {
    /// The controller checks AlterConfigs for each resource.
    const NEEDS: Option<resource::Operation> = None;

    fn decide(
        &self,
        controller: &Controller,
        _: &mut Moment<'_>,
        caller: &Caller<'_>,
    ) -> Outcome<AlterConfigsResponse> {
        controller.alter_configs(caller, self)
    }

    fn refuse(&self, error: ErrorCode) -> AlterConfigsResponse {
        let refused = self.resources.iter().map(|resource| encode(resource, error, None));
        AlterConfigsResponse {
            responses: refused.collect(),
            ..Default::default()
        }
    }
}
