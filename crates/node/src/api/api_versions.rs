//! ApiVersions (key 18, v0–5): the APIs that this listener serves, and the features of this node and of the cluster.
//!
//! An unsupported version of this request gets a v0 response with an error and the supported versions, so that a newer
//! client can use an older version.
//!
//! Clients may send this request before they have authenticated, and it needs no permission.

use crate::api::envelope::FORWARDABLE;
use crate::api::{APIS, TELEMETRY};
use crate::services::{ControllerAccess, Metadata, Process};
use crate::session::context::Context;
use crate::session::outcome::{Outcome, encoded};
use ottla_decisions::metadata::feature;
use ottla_messages::api_versions_request::ApiVersionsRequest;
use ottla_messages::api_versions_response::{
    ApiVersion, ApiVersionsResponse, FinalizedFeatureKey, SupportedFeatureKey,
};
use ottla_types::ErrorCode;
use ottla_types::protocol::header::Prefix;

/// The node id in a request that does not say which node it is meant for.
const ANY_NODE: i32 = -1;

pub async fn handle(
    cx: &Context,
    process: &Process,
    metadata: &Metadata,
    controller: &ControllerAccess,
    request: ApiVersionsRequest,
) -> ApiVersionsResponse {
    let version = cx.prefix.version;
    if let Err(error) = check(cx, metadata, &request) {
        return ApiVersionsResponse {
            error_code: error.code(),
            ..ApiVersionsResponse::default()
        };
    }
    if version >= 3 {
        let name = &request.client_software_name;
        let version = &request.client_software_version;
        cx.peer.reporter.name_software(name, version);
        cx.peer.activity.set_software(name, version);
    }
    let image = metadata.image();
    // Clients before v4 cannot read a feature whose lowest supported level is 0, so they are not told of it.
    let supported = metadata
        .features
        .supported()
        .iter()
        .filter(|feature| version >= 4 || feature.lowest > 0);
    // `kraft.version` is stored by the quorum itself, so the image does not contain it.
    let quorum = (feature::KRAFT_VERSION.into(), metadata.log.kraft_version());
    let levels = image
        .features()
        .map(|(name, level)| (name.clone(), level))
        .chain([quorum]);
    let finalized = levels
        .filter(|(_, level)| *level > 0)
        .map(|(name, level)| FinalizedFeatureKey {
            name,
            max_version_level: level,
            min_version_level: level,
        });
    ApiVersionsResponse {
        api_keys: api_keys(cx, process, metadata, controller),
        supported_features: supported
            .map(|feature| SupportedFeatureKey {
                name: feature.name.into(),
                min_version: feature.lowest,
                max_version: feature.highest,
            })
            .collect(),
        finalized_features_epoch: image.offset,
        finalized_features: finalized.collect(),
        ..ApiVersionsResponse::default()
    }
}

/// Refuses an invalid request, and one that was meant for another broker.
fn check(cx: &Context, metadata: &Metadata, request: &ApiVersionsRequest) -> Result<(), ErrorCode> {
    let names = [&request.client_software_name, &request.client_software_version];
    if cx.prefix.version >= 3 && !names.into_iter().all(|name| is_software_name(name)) {
        return Err(ErrorCode::InvalidRequest);
    }
    // From v5 on, a client may say which broker it expects, to notice that another one has taken over the address
    // (KIP-1242). As in Kafka, controllers do not compare the ids.
    let is_here = |cluster_id, node_id| cluster_id == metadata.cluster_id && node_id == metadata.config().node_id;
    match (request.cluster_id.as_deref(), request.node_id) {
        (None, ANY_NODE) => Ok(()),
        (None, _) | (Some(_), ANY_NODE) => Err(ErrorCode::InvalidRequest),
        (Some(cluster_id), node_id) if cx.peer.controller || is_here(cluster_id, node_id) => Ok(()),
        (Some(_), _) => Err(ErrorCode::RebootstrapRequired),
    }
}

/// The APIs of the client's listener with their versions, sorted by key.
fn api_keys(cx: &Context, process: &Process, metadata: &Metadata, controller: &ControllerAccess) -> Vec<ApiVersion> {
    let served = APIS.iter().filter(|api| {
        api.is_on(cx.peer.controller) && (process.client_metrics.is_on() || !TELEMETRY.contains(&api.key))
    });
    let told = served.filter_map(|api| {
        let own = api.versions(metadata);
        // Forwarded requests must also be understood by the controller.
        let (min_version, max_version) = if FORWARDABLE.contains(&api.key) && controller.forwards(cx) {
            controller.remote.common_versions(api.key, own)?
        } else {
            own
        };
        Some(ApiVersion {
            api_key: api.key,
            min_version,
            max_version,
        })
    });
    let mut keys: Vec<ApiVersion> = told.collect();
    keys.sort_by_key(|row| row.api_key);
    keys
}

/// The response to an unsupported version of this request.
pub fn refuse(prefix: Prefix) -> Outcome {
    let own = APIS.iter().filter(|api| api.key == prefix.key);
    let api_keys = own
        .map(|api| ApiVersion {
            api_key: api.key,
            min_version: api.advertised.0,
            max_version: api.advertised.1,
        })
        .collect();
    let error_code = ErrorCode::UnsupportedVersion.code();
    let answer = ApiVersionsResponse {
        error_code,
        api_keys,
        ..ApiVersionsResponse::default()
    };
    Outcome::Answer(encoded(&answer, Prefix { version: 0, ..prefix }))
}

/// Whether the name consists of letters and digits, with dots and hyphens only between them. Kafka refuses other names.
fn is_software_name(name: &str) -> bool {
    let plain = |character: char| character.is_ascii_alphanumeric();
    name.starts_with(plain)
        && name.ends_with(plain)
        && name
            .chars()
            .all(|character| plain(character) || character == '.' || character == '-')
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn invalid_client_software_names_are_rejected() {
        for (name, good) in [
            ("librdkafka", true),
            ("2.1.0-rc1", true),
            ("a", true),
            ("", false),
            (".a", false),
        ] {
            assert_eq!(is_software_name(name), good, "{name}");
        }
        for name in ["a-", "a b", "a_b", "ä"] {
            assert!(!is_software_name(name), "{name}");
        }
    }
}
