//! Registers this node with the controller: as a broker, and as a controller.
//!
//! For a broker, this file only builds the request. `background/lifecycle.rs` sends it, and retries until it is
//! accepted.

use crate::broker::folders::Folders;
use crate::broker::random;
use crate::broker::sockets::Bound;
use crate::services::Services;
use compact_str::CompactString;
use ottla_config::BrokerConfig;
use ottla_config::listener::Endpoint;
use ottla_decisions::metadata::{self, Image};
use ottla_messages::broker_registration_request::BrokerRegistrationRequest;
use ottla_messages::controller_registration_request::ControllerRegistrationRequest;
use ottla_messages::{
    broker_registration_request as registration, controller_registration_request as controller_registration,
};
use ottla_types::protocol::features::Features;
use ottla_types::{ErrorCode, Uuid};
use std::sync::Arc;
use std::time::Duration;
use tokio::time::{sleep, timeout};
use tracing::error;

/// Pause before a controller tries again to register, for example during an election.
const RETRY_PAUSE: Duration = Duration::from_millis(50);

/// Time after which a running controller checks again whether the metadata lacks its registration.
const RECHECK_PAUSE: Duration = Duration::from_secs(5);

/// The request that registers this broker with the controller. It carries a new incarnation id, by which the controller
/// tells this process from earlier ones with the same node id. The log dirs note that id, for `Folders::previous_epoch`
/// after a crash.
pub fn registration(
    config: &BrokerConfig,
    services: &Services,
    folders: &Folders,
    sockets: &[Bound],
) -> BrokerRegistrationRequest {
    let mut listeners = Vec::new();
    let is_open = |endpoint: &Endpoint| sockets.iter().any(|bound| bound.endpoint.listener == endpoint.listener);
    for endpoint in config.advertised_broker_listeners().into_iter().filter(is_open) {
        listeners.push(registration::Listener {
            name: endpoint.listener.as_str().into(),
            host: advertised_host(&endpoint).into(),
            port: advertised_port(&endpoint, sockets),
            security_protocol: endpoint.protocol as i16,
        });
    }
    let features = services
        .metadata
        .features
        .supported()
        .iter()
        .map(|feature| registration::Feature {
            name: feature.name.into(),
            min_supported_version: feature.lowest,
            max_supported_version: feature.highest,
        });
    let incarnation_id = Uuid::from_random(random());
    let previous_broker_epoch =
        folders.previous_epoch(services.metadata.image().broker(config.node_id).map(|known| &**known));
    folders.dirs.begin(incarnation_id);
    BrokerRegistrationRequest {
        broker_id: config.node_id,
        cluster_id: folders.cluster_id.clone(),
        incarnation_id,
        listeners,
        features: features.collect(),
        rack: config.values().text("broker.rack").map(CompactString::from),
        log_dirs: folders.directory_ids(),
        previous_broker_epoch,
        ..BrokerRegistrationRequest::default()
    }
}

/// The registered log dirs that have failed while their logs were opened.
pub fn failed_since(registered: &[Uuid], services: &Services) -> Vec<Uuid> {
    let dirs = services.partitions.replica_manager.dirs.dirs().iter();
    let offline = dirs.filter(|dir| !dir.is_online()).filter_map(|dir| dir.id());
    offline.filter(|id| registered.contains(id)).collect()
}

/// The port to advertise. If it is 0, the system has chosen a port, which is taken from the open socket.
fn advertised_port(endpoint: &Endpoint, sockets: &[Bound]) -> u16 {
    let given = u16::try_from(endpoint.port).ok().filter(|port| *port != 0);
    let opened = || {
        let bound = sockets
            .iter()
            .find(|bound| bound.endpoint.listener == endpoint.listener)?;
        bound.socket.local_addr().ok().map(|address| address.port())
    };
    given.or_else(opened).unwrap_or(0)
}

/// The host to advertise. If none is configured, it is the name of this machine.
fn advertised_host(endpoint: &Endpoint) -> String {
    let own = || rustix::system::uname().nodename().to_string_lossy().into_owned();
    endpoint.host.clone().unwrap_or_else(own)
}

/// The advertised endpoints of this controller.
pub fn controller_endpoints(config: &BrokerConfig, sockets: &[Bound]) -> Vec<metadata::Endpoint> {
    let listeners = config.advertised_controller_listeners();
    let advertised = listeners.iter().map(|endpoint| metadata::Endpoint {
        listener: endpoint.listener.as_str().into(),
        host: advertised_host(endpoint).into(),
        port: advertised_port(endpoint, sockets),
        security_protocol: endpoint.protocol as i16,
    });
    advertised.collect()
}

/// Registers this controller with the active one (KIP-919), and waits until the metadata has the registration.
pub async fn register_controller(services: &Services, config: &BrokerConfig) {
    let access = &services.controller;
    let request = controller_registration(access.quorum.endpoints(), config);
    loop {
        let answer = if access.quorum.is_active() {
            access.register_here(request.clone()).await.ok()
        } else {
            access.remote.register_controller(&request).await.ok()
        };
        match answer.map(|answer| ErrorCode::from_code(answer.error_code)) {
            Some(ErrorCode::None) => break,
            // The cluster's metadata version is too old for such records.
            Some(ErrorCode::UnsupportedVersion) => return,
            None | Some(ErrorCode::NotController | ErrorCode::RequestTimedOut) => sleep(RETRY_PAUSE).await,
            Some(error) => return error!("the controller is not registered: {}", error.name()),
        }
    }
    let is_own = |known: &&Arc<metadata::Controller>| known.incarnation == request.incarnation_id;
    let published = &services.metadata.published;
    published
        .wait_until(|image| image.controllers().find(is_own).map(drop))
        .await;
}

/// Registers this controller again whenever the metadata lacks it: after UnregisterController, or once the metadata
/// version allows such records.
pub async fn stay_registered(services: Arc<Services>) {
    let config = services.metadata.config();
    let is_missing = |image: &Image| {
        let is_possible = image
            .metadata_version()
            .is_some_and(|level| level.controller_registration());
        (is_possible && image.controllers().all(|known| known.id != config.node_id)).then_some(())
    };
    while services.metadata.published.wait_until(is_missing).await.is_some() {
        // The pause also runs while the request does, because the registration may be removed again before it is seen.
        let registering = timeout(RECHECK_PAUSE, register_controller(&services, &config));
        let _ = tokio::join!(registering, sleep(RECHECK_PAUSE));
    }
}

fn controller_registration(endpoints: &[metadata::Endpoint], config: &BrokerConfig) -> ControllerRegistrationRequest {
    let listeners = endpoints.iter();
    let listeners = listeners.map(|endpoint| controller_registration::Listener {
        name: endpoint.listener.clone(),
        host: endpoint.host.clone(),
        port: endpoint.port,
        security_protocol: endpoint.security_protocol,
    });
    let features = Features::new(config.unstable_feature_versions());
    let features = features
        .supported()
        .iter()
        .map(|feature| controller_registration::Feature {
            name: feature.name.into(),
            min_supported_version: feature.lowest,
            max_supported_version: feature.highest,
        });
    ControllerRegistrationRequest {
        controller_id: config.node_id,
        incarnation_id: Uuid::from_random(random()),
        zk_migration_ready: false,
        listeners: listeners.collect(),
        features: features.collect(),
    }
}
