//! DescribeCluster (key 60, v0–2): the nodes that can be reached on this listener. These are either the brokers or the
//! controllers (KIP-919). With a tagged field, a broker also describes its clients (`diagnostics.rs`).

mod diagnostics;

use crate::services::{Metadata, Services};
use crate::session::context::Context;
use ottla_decisions::auth::resource::{Operation, Resource};
use ottla_decisions::metadata::Image;
use ottla_messages::describe_cluster_request::DescribeClusterRequest;
use ottla_messages::describe_cluster_response::{DescribeClusterBroker, DescribeClusterResponse};
use ottla_types::ErrorCode;

/// Kafka's codes for the type of an endpoint.
const BROKERS: i8 = 1;
const CONTROLLERS: i8 = 2;

pub async fn handle(cx: &Context, services: &Services, request: DescribeClusterRequest) -> DescribeClusterResponse {
    let metadata = &services.metadata;
    // On a controller's listener the request needs Alter. On a broker's listener it needs no permission.
    if cx.peer.controller && !cx.allows(Operation::Alter, Resource::Cluster) {
        return DescribeClusterResponse {
            error_code: ErrorCode::ClusterAuthorizationFailed.code(),
            error_message: None,
            ..DescribeClusterResponse::default()
        };
    }
    let here = if cx.peer.controller { CONTROLLERS } else { BROKERS };
    if let Some(refusal) = refuse(cx.prefix.version, here, request.endpoint_type) {
        return refusal;
    }
    let image = metadata.image();
    let brokers = match here {
        CONTROLLERS => controllers(cx, &image),
        _ => brokers(cx, metadata, &image, request.include_fenced_brokers),
    };
    let quorum = &services.controller.quorum;
    let controller = if here == CONTROLLERS {
        quorum.status().leader.unwrap_or(-1)
    } else {
        metadata.any_broker(&cx.peer, &image)
    };
    let known = brokers.iter().any(|node| node.broker_id == controller);
    let mut response = DescribeClusterResponse {
        endpoint_type: here,
        cluster_id: metadata.cluster_id.clone(),
        controller_id: if known { controller } else { -1 },
        brokers,
        ..DescribeClusterResponse::default()
    };
    if request.ottla_include_membership && here == CONTROLLERS {
        response.ottla_membership = Some(Box::new(quorum.membership()));
    }
    if let Some(scope) = request.ottla_diagnostics {
        match diagnostics::describe(cx, services, *scope).await {
            Ok(diagnostics) => response.ottla_diagnostics = Some(Box::new(diagnostics)),
            Err(error) => response.error_code = error.code(),
        }
    }
    if request.include_cluster_authorized_operations {
        response.cluster_authorized_operations = if cx.allows(Operation::Describe, Resource::Cluster) {
            cx.allowed_operations(Resource::Cluster)
        } else {
            0
        };
    }
    response
}

/// The refusal if the client wants another type of endpoint than this listener has. v0 does not know the two errors for
/// that, and gets INVALID_REQUEST.
fn refuse(version: i16, here: i8, wanted: i8) -> Option<DescribeClusterResponse> {
    let name = |kind: i8| if kind == BROKERS { "BROKER" } else { "CONTROLLER" };
    let (error, message) = match wanted {
        wanted if wanted == here => return None,
        BROKERS | CONTROLLERS => {
            let here = name(here);
            let wanted = name(wanted);
            let text = format!(
                "The request was sent to an endpoint of type {here}, but we wanted an endpoint of type {wanted}"
            );
            (ErrorCode::MismatchedEndpointType, text)
        }
        _ => (
            ErrorCode::UnsupportedEndpointType,
            format!("Unsupported endpoint type {wanted}"),
        ),
    };
    let error = if version == 0 { ErrorCode::InvalidRequest } else { error };
    Some(DescribeClusterResponse {
        error_code: error.code(),
        error_message: Some(message.into()),
        ..DescribeClusterResponse::default()
    })
}

/// The brokers that have an endpoint for the client's listener. Fenced ones are listed only on request.
fn brokers(cx: &Context, metadata: &Metadata, image: &Image, with_fenced: bool) -> Vec<DescribeClusterBroker> {
    let listed = image.brokers().filter(|broker| with_fenced || !broker.fenced);
    let described = listed.filter_map(|broker| {
        let endpoint = metadata.advertised_endpoint(&cx.peer, broker, broker.endpoint(&cx.peer.listener)?);
        Some(DescribeClusterBroker {
            broker_id: broker.id,
            host: endpoint.host.clone(),
            port: endpoint.port.into(),
            rack: broker.rack.clone(),
            is_fenced: broker.fenced,
        })
    });
    described.collect()
}

/// The registered controllers that have an endpoint for the client's listener.
fn controllers(cx: &Context, image: &Image) -> Vec<DescribeClusterBroker> {
    let described = image.controllers().filter_map(|controller| {
        let endpoint = controller
            .endpoints
            .iter()
            .find(|endpoint| *endpoint.listener == *cx.peer.listener)?;
        Some(DescribeClusterBroker {
            broker_id: controller.id,
            host: endpoint.host.clone(),
            port: endpoint.port.into(),
            ..DescribeClusterBroker::default()
        })
    });
    described.collect()
}
