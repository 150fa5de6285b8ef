//! ListConfigResources (key 74, v0–1): the names of all resources that have configs: groups, client metrics
//! subscriptions, brokers and topics (KIP-1142).

use crate::services::Metadata;
use crate::session::context::Context;
use compact_str::{CompactString, ToCompactString};
use ottla_decisions::auth::resource::{Operation, Resource};
use ottla_decisions::metadata::ResourceKind;
use ottla_messages::Failing;
use ottla_messages::list_config_resources_request::ListConfigResourcesRequest;
use ottla_messages::list_config_resources_response::{ConfigResource, ListConfigResourcesResponse};
use ottla_types::ErrorCode;

/// In the order in which Kafka lists them.
const ALL: [ResourceKind; 5] = [
    ResourceKind::Group,
    ResourceKind::ClientMetrics,
    ResourceKind::BrokerLogger,
    ResourceKind::Broker,
    ResourceKind::Topic,
];

pub async fn handle(
    cx: &Context,
    metadata: &Metadata,
    request: ListConfigResourcesRequest,
) -> ListConfigResourcesResponse {
    if !cx.allows(Operation::DescribeConfigs, Resource::Cluster) {
        return ListConfigResourcesResponse::failed(ErrorCode::ClusterAuthorizationFailed.code());
    }
    // v0 lists only client metrics subscriptions.
    let supported = if cx.prefix.version == 0 { &ALL[1..2] } else { &ALL[..] };
    let wanted = &request.resource_types;
    let known = |code: &i8| supported.iter().any(|kind| kind.code() == *code);
    if !wanted.iter().all(known) {
        let error_code = ErrorCode::UnsupportedVersion.code();
        return ListConfigResourcesResponse {
            error_code,
            ..ListConfigResourcesResponse::default()
        };
    }
    let chosen = supported
        .iter()
        .filter(|kind| wanted.is_empty() || wanted.contains(&kind.code()));
    let named = chosen.flat_map(|kind| {
        let resource_type = kind.code();
        let names = names(cx, metadata, *kind).into_iter();
        names.map(move |resource_name| ConfigResource {
            resource_name,
            resource_type,
        })
    });
    ListConfigResourcesResponse {
        config_resources: named.collect(),
        ..ListConfigResourcesResponse::default()
    }
}

/// The names of all resources of one kind. Groups and subscriptions are listed only if they have dynamic configs.
fn names(cx: &Context, metadata: &Metadata, kind: ResourceKind) -> Vec<CompactString> {
    let image = metadata.image();
    match kind {
        ResourceKind::Topic => image.topics().map(|topic| topic.name.clone()).collect(),
        ResourceKind::Broker | ResourceKind::BrokerLogger => {
            let here = image
                .brokers()
                .filter(|broker| broker.endpoint(&cx.peer.listener).is_some());
            here.map(|broker| broker.id.to_compact_string()).collect()
        }
        ResourceKind::Group | ResourceKind::ClientMetrics => {
            let of_kind = image.configs().filter(|(resource, _)| resource.kind == kind);
            of_kind.map(|(resource, _)| resource.name.clone()).collect()
        }
    }
}
