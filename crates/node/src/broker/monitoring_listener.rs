//! The HTTP listener for monitoring, if one is configured.

use crate::broker::sockets::Bound;
use crate::broker::{NodeError, sockets};
use crate::monitoring;
use crate::monitoring::{Connections, MonitoredNode, PageHost};
use crate::registry_host::HostedRegistry;
use crate::services::Services;
use ottla_client::hosting::page::{OwnListener, PageFactory, Writes};
use ottla_config::broker::{HTTP_CLIENT_LISTENER, HTTP_LISTENER, HTTP_WRITES};
use ottla_config::listener::Endpoint;
use ottla_config::value::Value;
use ottla_config::voters::Address;
use ottla_config::{BrokerConfig, ConfigError};
use ottla_system as system;
use ottla_system::{JoinHandle, TcpListener};
use std::collections::BTreeMap;
use std::net::{Ipv4Addr, SocketAddr};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use tokio::sync::watch;
use tracing::error;

/// The socket of the HTTP listener, while it only answers that the node is starting.
pub struct HttpSocket {
    socket: Arc<TcpListener>,
    /// Dropping it ends those answers.
    _starting: watch::Sender<bool>,
    /// The address on which it listens.
    pub address: SocketAddr,
    writes: Writes,
    page: Option<PageFactory>,
}

/// The running HTTP listener.
pub struct HttpListener {
    node: Arc<MonitoredNode>,
    stop: watch::Sender<bool>,
    serving: JoinHandle<()>,
}

/// Opens the socket, if one is configured. This happens together with the other sockets, so that a port in use ends the
/// start at once.
pub fn bind(
    config: &BrokerConfig,
    ports: &sockets::Ports,
    page: Option<PageFactory>,
) -> Result<Option<HttpSocket>, NodeError> {
    let Some(endpoint) = config.http_endpoint()? else {
        return Ok(None);
    };
    check_client_listener(config)?;
    let listen = |endpoint| sockets::listen(HTTP_LISTENER, &endpoint, sockets::options(config));
    let socket = match listen(sockets::with_port(&endpoint, ports)) {
        Err(error) if error.is_busy() && config.is_http_implicit => listen(Endpoint { port: 0, ..endpoint }),
        bound => bound,
    }?;
    let bound = socket
        .local_addr()
        .map_err(|error| NodeError::System(format!("{HTTP_LISTENER}: {error}")))?;
    let socket = Arc::new(socket);
    let (starting, started) = watch::channel(false);
    system::spawn(monitoring::serve_while_starting(
        socket.clone(),
        ottla_security::tls::of_page(config),
        started,
    ));
    Ok(Some(HttpSocket {
        socket,
        _starting: starting,
        address: bound,
        writes: writes(config, bound),
        page: page.filter(|_| config.http_ui_enable()),
    }))
}

/// Checks that the listener for the page exists, if one is named.
pub(super) fn check_client_listener(config: &BrokerConfig) -> Result<(), ConfigError> {
    let Some(name) = config.http_client_listener().filter(|_| config.roles.broker) else {
        return Ok(());
    };
    let mut listeners = config.broker_listeners();
    if listeners.any(|endpoint| endpoint.listener.eq_ignore_ascii_case(name)) {
        Ok(())
    } else {
        Err(ConfigError::Invalid(format!(
            "{HTTP_CLIENT_LISTENER}={name}: this broker has no such listener"
        )))
    }
}

fn writes(config: &BrokerConfig, address: SocketAddr) -> Writes {
    match config.values().get(HTTP_WRITES) {
        Value::Null if address.ip().to_canonical().is_loopback() => Writes::Direct,
        Value::Boolean(true) => Writes::On,
        _ => Writes::Off,
    }
}

/// The address at which this machine reaches a socket that listens on `bound`.
pub(super) fn reachable(bound: SocketAddr) -> SocketAddr {
    if bound.ip().is_unspecified() {
        (Ipv4Addr::LOCALHOST, bound.port()).into()
    } else {
        bound
    }
}

/// The listeners of this broker, by name.
fn own_listeners(sockets: &[Bound]) -> BTreeMap<String, OwnListener> {
    let addresses = sockets.iter().filter_map(|bound| {
        let local = bound.socket.local_addr().ok()?;
        let address = reachable(local);
        let (host, port) = (address.ip().to_string(), address.port().into());
        let own = OwnListener {
            address: Address { host, port },
            is_local: local.ip().to_canonical().is_loopback(),
        };
        Some((bound.endpoint.listener.clone(), own))
    });
    addresses.collect()
}

impl HttpListener {
    /// `sockets`: the listeners of this broker, through which the web page reaches it.
    pub fn start(
        http: HttpSocket,
        services: &Arc<Services>,
        connections: Connections,
        sockets: &[Bound],
        registry: Option<Arc<HostedRegistry>>,
    ) -> HttpListener {
        let (stop, stopping) = watch::channel(false);
        let is_open = Arc::default();
        let host = PageHost {
            services: services.clone(),
            registry,
            is_open: Arc::clone(&is_open),
        };
        let page = http
            .page
            .map(|create| create(own_listeners(sockets), http.writes, Box::new(host)));
        let node = Arc::new(MonitoredNode::new(services.clone(), connections, page, is_open));
        let serving = system::spawn(monitoring::serve(http.socket, node.clone(), stopping));
        HttpListener { node, stop, serving }
    }

    /// Sets whether clients are served now, for `/health`.
    pub fn set_open(&self, is_open: bool) {
        self.node.is_open.store(is_open, Ordering::Relaxed);
    }

    /// Stops accepting connections. Requests that are being answered are not waited for.
    pub async fn stop(self) {
        self.stop.send_replace(true);
        if let Err(failure) = self.serving.await {
            error!("the HTTP listener for monitoring did not stop cleanly: {failure}");
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use ottla_config::Properties;

    #[test]
    fn the_page_makes_changes_by_default_only_on_a_loopback_address() {
        for (address, setting, expected) in [
            ("127.0.0.1:80", None, Some(Writes::Direct)),
            ("[::1]:80", None, Some(Writes::Direct)),
            ("0.0.0.0:80", None, Some(Writes::Off)),
            ("192.0.2.1:80", None, Some(Writes::Off)),
            ("0.0.0.0:80", Some("true"), Some(Writes::On)),
            ("127.0.0.1:80", Some("no"), None),
        ] {
            let given: Properties = setting
                .iter()
                .map(|text| (HTTP_WRITES.to_owned(), text.to_string()))
                .collect();
            let config = BrokerConfig::from_properties(&given).ok();
            assert_eq!(
                config.map(|config| writes(&config, address.parse().unwrap())),
                expected,
                "{address} {setting:?}"
            );
        }
    }
}
