//! IncrementalAlterConfigs (key 44, v0–1): changes single configs (KIP-339).
//!
//! This broker checks changes of its own configs and applies log levels itself; the controller handles everything else.
//!
//! Each change sets or deletes a value, or appends to or subtracts from a list. Log levels are not stored, so they last
//! only until the node stops.

use crate::api_common::alter_configs::{Verdict, answer_all, check_broker_changes, route_resources, unknown_type};
use crate::events::admin;
use crate::quorum::active_controller::Stopped;
use crate::services::{ControllerAccess, ControllerRequest, Metadata, Process};
use crate::session::context::Context;
use compact_str::CompactString;
use ottla_config::alter::{Change, Operation};
use ottla_config::{ConfigError, alter, loggers};
use ottla_decisions::auth::resource;
use ottla_decisions::controller::{Caller, Controller, Moment, Outcome};
use ottla_decisions::metadata::ResourceKind;
use ottla_messages::incremental_alter_configs_request::{AlterConfigsResource, IncrementalAlterConfigsRequest};
use ottla_messages::incremental_alter_configs_response::{
    AlterConfigsResourceResponse, IncrementalAlterConfigsResponse,
};
use ottla_types::ErrorCode;

pub async fn handle(
    cx: &Context,
    process: &Process,
    metadata: &Metadata,
    controller: &ControllerAccess,
    request: IncrementalAlterConfigsRequest,
) -> Result<IncrementalAlterConfigsResponse, Stopped> {
    if cx.peer.controller {
        return at_controller(cx, process, metadata, controller, request).await;
    }
    let validate_only = request.validate_only;
    let (verdicts, resources) = route_resources(
        &request.resources,
        |resource| (resource.resource_type, &resource.resource_name),
        |resource| route(cx, process, metadata, validate_only, resource),
    );
    let decided = if resources.is_empty() {
        Vec::new()
    } else {
        controller
            .control(
                cx,
                IncrementalAlterConfigsRequest {
                    resources,
                    validate_only,
                },
            )
            .await?
            .responses
    };
    let responses = answer_all(&request.resources, verdicts, decided, encode);
    Ok(IncrementalAlterConfigsResponse {
        responses,
        ..Default::default()
    })
}

/// Handles a request on a controller's listener. The controller decides about everything except this node's log levels,
/// whose results come last in the response.
async fn at_controller(
    cx: &Context,
    process: &Process,
    metadata: &Metadata,
    controller: &ControllerAccess,
    request: IncrementalAlterConfigsRequest,
) -> Result<IncrementalAlterConfigsResponse, Stopped> {
    let validate_only = request.validate_only;
    let is_loggers = |resource: &AlterConfigsResource| {
        ResourceKind::from_code(resource.resource_type) == Some(ResourceKind::BrokerLogger)
    };
    let (loggers, resources): (Vec<_>, Vec<_>) = request.resources.into_iter().partition(is_loggers);
    let verdicts = loggers
        .iter()
        .map(|resource| route(cx, process, metadata, validate_only, resource));
    let verdicts: Vec<Verdict> = verdicts.collect();
    let decided = IncrementalAlterConfigsRequest {
        resources,
        validate_only,
    };
    let mut response = controller.control(cx, decided).await?;
    response
        .responses
        .extend(answer_all(&loggers, verdicts, Vec::new(), encode));
    Ok(response)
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

/// Decides whether one resource goes on to the controller. Log levels are changed right here, unless `validate_only`.
fn route(
    cx: &Context,
    process: &Process,
    metadata: &Metadata,
    validate_only: bool,
    altered: &AlterConfigsResource,
) -> Verdict {
    let changes: Vec<Change> = altered
        .configs
        .iter()
        .map(|config| Change {
            name: config.name.to_string(),
            operation: Operation::from(config.config_operation),
            value: config.value.as_ref().map(CompactString::to_string),
        })
        .collect();
    if let Err(error) = alter::check_shape(&changes) {
        return Verdict::Settled(Err(error));
    }
    let name = altered.resource_name.as_str();
    match ResourceKind::from_code(altered.resource_type) {
        Some(ResourceKind::BrokerLogger) => {
            // Kafka's controllers require another permission for this than its brokers.
            let needed = if cx.peer.controller {
                resource::Operation::ClusterAction
            } else {
                resource::Operation::AlterConfigs
            };
            if !cx.allows(needed, resource::Resource::Cluster) {
                return Verdict::Settled(Err(ConfigError::Denied));
            }
            let loggers = &*process.loggers;
            let node = metadata.node_id;
            Verdict::Settled(if validate_only {
                loggers::check_altered(loggers, node, name, &changes)
            } else {
                loggers::alter(loggers, node, name, &changes).inspect(|()| log_levels(cx, &changes))
            })
        }
        Some(ResourceKind::Broker) => {
            let stored = metadata.stored_configs(ResourceKind::Broker, name);
            let live = metadata.live();
            check_broker_changes(cx, &live, &changes, || {
                alter::check_broker(&live, name, &stored, &changes)
            })
        }
        Some(_) => Verdict::Forward,
        None => unknown_type(altered.resource_type),
    }
}

fn log_levels(cx: &Context, changes: &[Change]) {
    for Change { name, operation, value } in changes {
        let to = value.as_deref().filter(|_| matches!(operation, Operation::Set));
        admin!(&cx.author(), "Log level changed", logger = name, to);
    }
}

impl ControllerRequest for IncrementalAlterConfigsRequest {
    /// The controller checks AlterConfigs for each resource.
    const NEEDS: Option<resource::Operation> = None;

    fn decide(
        &self,
        controller: &Controller,
        _: &mut Moment<'_>,
        caller: &Caller<'_>,
    ) -> Outcome<IncrementalAlterConfigsResponse> {
        controller.incremental_alter_configs(caller, self)
    }

    fn refuse(&self, error: ErrorCode) -> IncrementalAlterConfigsResponse {
        let refused = self.resources.iter().map(|resource| encode(resource, error, None));
        IncrementalAlterConfigsResponse {
            responses: refused.collect(),
            ..Default::default()
        }
    }
}
