//! FindCoordinator (key 10, v0–6): returns the broker that coordinates a group or a transactional id. Creates the internal topic if it does not exist
//! yet.

use crate::handling::creatable::creatable;
use crate::session::context::Context;
use compact_str::CompactString;
use ottla_base::types::{ErrorCode, NodeId};
use ottla_decisions::auth::resource::{Operation, Resource};
use ottla_decisions::metadata::Image;
use ottla_schema::find_coordinator_request::FindCoordinatorRequest;
use ottla_schema::find_coordinator_response::{Coordinator, FindCoordinatorResponse};
use std::sync::Arc;

/// Kafka's codes for the type of a key.
const GROUP: i8 = 0;
const TRANSACTION: i8 = 1;
const SHARE: i8 = 2;
/// First version that can ask for several coordinators at once.
const FIRST_VERSION_WITH_LIST: i16 = 4;
const FIRST_VERSION_WITH_SHARE: i16 = 6;

/// The broker of a coordinator, with its address for this client.
struct CoordinatorAddress {
    node_id: NodeId,
    host: CompactString,
    port: i32,
}

pub async fn handle(cx: &Context, request: FindCoordinatorRequest) -> FindCoordinatorResponse {
    if cx.prefix.version < FIRST_VERSION_WITH_LIST {
        return match find(cx, request.key_type, &request.key).await {
            Ok(CoordinatorAddress { node_id, host, port }) => FindCoordinatorResponse {
                error_message: Some(ErrorCode::None.name().into()),
                node_id,
                host,
                port,
                ..FindCoordinatorResponse::default()
            },
            Err(error) => FindCoordinatorResponse {
                error_code: error.code(),
                error_message: Some(error.text().into()),
                node_id: -1,
                port: -1,
                ..FindCoordinatorResponse::default()
            },
        };
    }
    let mut coordinators = Vec::with_capacity(request.coordinator_keys.len());
    for key in request.coordinator_keys {
        let found = find(cx, request.key_type, &key).await;
        coordinators.push(match found {
            Ok(CoordinatorAddress { node_id, host, port }) => Coordinator {
                key,
                node_id,
                host,
                port,
                ..Coordinator::default()
            },
            Err(error) => Coordinator {
                key,
                node_id: -1,
                port: -1,
                error_code: error.code(),
                ..Coordinator::default()
            },
        });
    }
    FindCoordinatorResponse {
        coordinators,
        ..FindCoordinatorResponse::default()
    }
}

async fn find(cx: &Context, kind: i8, key: &str) -> Result<CoordinatorAddress, ErrorCode> {
    let (groups, transactions) = (&cx.handles.groups, &cx.handles.transactions);
    let describes = |resource| cx.allows(Operation::Describe, resource);
    let topic = match kind {
        GROUP if !describes(Resource::Group(key)) => return Err(ErrorCode::GroupAuthorizationFailed),
        TRANSACTION if !describes(Resource::TransactionalId(key)) => {
            return Err(ErrorCode::TransactionalIdAuthorizationFailed);
        }
        GROUP => groups.topic(),
        TRANSACTION => transactions.topic(),
        SHARE if cx.prefix.version < FIRST_VERSION_WITH_SHARE => return Err(ErrorCode::InvalidRequest),
        // Share groups are not supported yet.
        _ => return Err(ErrorCode::CoordinatorNotAvailable),
    };
    let image = image_with(cx, topic).await;
    let partition = match kind {
        TRANSACTION => transactions.partition_of(&image, key),
        _ => groups.partition_of(&image, key),
    };
    let partition = partition.and_then(|index| image.topic(topic)?.partition(index).cloned());
    let leader = partition.and_then(|partition| {
        let (broker, endpoint) = cx.endpoint_of(&image, partition.leader)?;
        Some(CoordinatorAddress {
            node_id: broker.id,
            host: endpoint.host.clone(),
            port: endpoint.port.into(),
        })
    });
    leader.ok_or(ErrorCode::CoordinatorNotAvailable)
}

/// Creates an internal topic if it does not exist yet, and returns the current metadata. The topic is missing there if it could not be created in
/// time.
pub async fn image_with(cx: &Context, topic: &str) -> Arc<Image> {
    let image = cx.handles.image();
    if image.topic(topic).is_some() {
        return image;
    }
    let topic = creatable(&cx.handles.config(), topic.into());
    cx.create_internal_topic(topic).await;
    cx.handles.image()
}
