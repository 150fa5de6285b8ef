//! FindCoordinator (key 10, v0–6): returns the broker that coordinates a group, a transactional id or a share
//! partition. Creates the internal topic if it does not exist yet.
//!
//! The hash of the name selects a partition of the internal topic, and the leader of that
//! partition is the coordinator. So any broker can answer from its metadata.

use crate::api_common::auto_topics::image_with;
use crate::services::{ControllerAccess, Coordination, Metadata};
use crate::session::context::Context;
use compact_str::CompactString;
use ottla_decisions::auth::resource::{Operation, Resource};
use ottla_decisions::metadata::Image;
use ottla_decisions::share::ShareKey;
use ottla_messages::find_coordinator_request::FindCoordinatorRequest;
use ottla_messages::find_coordinator_response::{Coordinator, FindCoordinatorResponse};
use ottla_types::topics::SHARE_GROUP_STATE;
use ottla_types::{ErrorCode, NodeId};
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::OnceCell;
use tokio::time::timeout;

/// Kafka's codes for the type of a key.
const GROUP: i8 = 0;
const TRANSACTION: i8 = 1;
const SHARE: i8 = 2;
/// First version that can ask for several coordinators at once.
const FIRST_VERSION_WITH_LIST: i16 = 4;
/// First version that may ask for the coordinator of a share group (KIP-932).
const FIRST_VERSION_WITH_SHARE: i16 = 6;
/// How long the request that creates `__consumer_offsets` waits for this broker's coordinators.
const FIRST_LOAD_TIMEOUT: Duration = Duration::from_secs(5);

/// The group or transactional id whose coordinator a client looks for.
struct Key<'a> {
    kind: i8,
    name: &'a str,
    /// The metadata with the internal topic. All keys of a request share it, so that the controller is asked only once.
    image: &'a OnceCell<Arc<Image>>,
}

/// The broker of a coordinator, with its address for this client.
struct CoordinatorAddress {
    node_id: NodeId,
    host: CompactString,
    port: i32,
}

pub async fn handle(
    cx: &Context,
    metadata: &Metadata,
    controller: &ControllerAccess,
    coordinators: &Coordination,
    request: FindCoordinatorRequest,
) -> FindCoordinatorResponse {
    let kind = request.key_type;
    let image = &OnceCell::new();
    if cx.prefix.version < FIRST_VERSION_WITH_LIST {
        let name = &request.key;
        return match find(cx, metadata, controller, coordinators, Key { kind, name, image }).await {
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
    let mut results = Vec::with_capacity(request.coordinator_keys.len());
    for key in request.coordinator_keys {
        let name = &key;
        let found = find(cx, metadata, controller, coordinators, Key { kind, name, image }).await;
        results.push(match found {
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
                // Kafka has a message here only if it does not know the type.
                error_message: Some(
                    if (GROUP..=SHARE).contains(&kind) {
                        ""
                    } else {
                        error.text()
                    }
                    .into(),
                ),
                ..Coordinator::default()
            },
        });
    }
    FindCoordinatorResponse {
        coordinators: results,
        ..FindCoordinatorResponse::default()
    }
}

/// Finds one coordinator. COORDINATOR_NOT_AVAILABLE tells the client to retry: the internal topic may not exist yet, or
/// its partition has no leader that this client can reach.
async fn find(
    cx: &Context,
    metadata: &Metadata,
    controller: &ControllerAccess,
    coordinators: &Coordination,
    Key { kind, name, image }: Key<'_>,
) -> Result<CoordinatorAddress, ErrorCode> {
    let groups = &coordinators.groups;
    let transactions = &coordinators.transactions;
    let describes = |resource| cx.allows(Operation::Describe, resource);
    let topic = match kind {
        GROUP if !describes(Resource::Group(name)) => return Err(ErrorCode::GroupAuthorizationFailed),
        TRANSACTION if !describes(Resource::TransactionalId(name)) => {
            return Err(ErrorCode::TransactionalIdAuthorizationFailed);
        }
        GROUP => groups.topic(),
        TRANSACTION => transactions.topic(),
        SHARE if cx.prefix.version < FIRST_VERSION_WITH_SHARE => return Err(ErrorCode::InvalidRequest),
        SHARE if !cx.allows(Operation::ClusterAction, Resource::Cluster) => {
            return Err(ErrorCode::ClusterAuthorizationFailed);
        }
        SHARE => ShareKey::parse(name)
            .map(|_| SHARE_GROUP_STATE)
            .ok_or(ErrorCode::InvalidRequest)?,
        _ => return Err(ErrorCode::InvalidRequest),
    };
    let with_topic = async || {
        let is_first_group = kind == GROUP && metadata.image().topic(topic).is_none();
        let image = image_with(metadata, controller, topic).await;
        if is_first_group {
            // Empty coordinators load in a moment. A client that arrives earlier backs off for much longer, and
            // KafkaJS even restarts its consumer.
            let _ = timeout(FIRST_LOAD_TIMEOUT, groups.until_loaded()).await;
        }
        image
    };
    let image = image.get_or_init(with_topic).await;
    let partition = match kind {
        TRANSACTION => transactions.partition_of(image, name),
        SHARE => ShareKey::parse(name).and_then(|key| coordinators.shares.partition_of(image, &key)),
        _ => groups.partition_of(image, name),
    };
    let partition = partition.and_then(|index| image.topic(topic)?.partition(index).cloned());
    let leader = partition.and_then(|partition| {
        let (broker, endpoint) = metadata.endpoint_of(&cx.peer, image, partition.leader)?;
        Some(CoordinatorAddress {
            node_id: broker.id,
            host: endpoint.host.clone(),
            port: endpoint.port.into(),
        })
    });
    leader.ok_or(ErrorCode::CoordinatorNotAvailable)
}
