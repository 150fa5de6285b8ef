//! The HTTP listener for monitoring, if one is configured.

use crate::broker::sockets::Bound;
use crate::broker::{Failure, sockets};
use crate::monitoring;
use crate::monitoring::{Connections, Watched};
use crate::services::Services;
use ottla_base::config::BrokerConfig;
use ottla_base::config::broker::HTTP_LISTENER;
use ottla_base::config::listener::{Endpoint, SecurityProtocol};
use ottla_base::config::voters::Address;
use ottla_base::system;
use ottla_base::system::TcpListener;
use std::net::{IpAddr, Ipv4Addr};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use tokio::sync::watch;
use tokio::task::JoinHandle;
use tracing::error;

/// The running HTTP listener.
pub struct Watching {
    watched: Arc<Watched>,
    stop: watch::Sender<bool>,
    serving: JoinHandle<()>,
}

/// Opens the socket, if one is configured. This happens together with the other sockets, so that a port in use ends the
/// start at once.
pub fn bind(config: &BrokerConfig) -> Result<Option<TcpListener>, Failure> {
    let Some(address) = config.http_listener() else {
        return Ok(None);
    };
    let unreadable = || format!("{HTTP_LISTENER}={address}: a host and a port are needed, as in 127.0.0.1:8080");
    let (host, port) = address.trim().rsplit_once(':').ok_or_else(unreadable)?;
    let host = host.trim_matches(['[', ']']);
    let endpoint = Endpoint {
        listener: "HTTP".to_owned(),
        host: (!host.is_empty()).then(|| host.to_owned()),
        port: port.parse::<u16>().map_err(|_| unreadable())?.into(),
        protocol: SecurityProtocol::Plaintext,
    };
    sockets::listen(&endpoint, sockets::options(config)).map(Some)
}

/// An address at which this machine can reach this broker's listener for other brokers.
pub fn own_address(config: &BrokerConfig, sockets: &[Bound]) -> Address {
    let between = sockets
        .iter()
        .find(|bound| bound.endpoint.listener == config.inter_broker_listener);
    let address = between.and_then(|bound| bound.socket.local_addr().ok());
    let address = address.unwrap_or((Ipv4Addr::LOCALHOST, 0).into());
    let host = match address.ip() {
        ip if ip.is_unspecified() => IpAddr::from(Ipv4Addr::LOCALHOST),
        ip => ip,
    };
    Address {
        host: host.to_string(),
        port: address.port().into(),
    }
}

impl Watching {
    /// `own`: the address at which the web page can reach this broker.
    pub fn start(socket: TcpListener, services: &Arc<Services>, connections: Connections, own: Address) -> Watching {
        let (stop, stopping) = watch::channel(false);
        let watched = Arc::new(Watched::new(services.clone(), connections, own));
        let serving = system::spawn(monitoring::serve(socket, watched.clone(), stopping));
        Watching { watched, stop, serving }
    }

    /// Sets whether clients are served now, for `/health`.
    pub fn is_open(&self, is_open: bool) {
        self.watched.is_open.store(is_open, Ordering::Relaxed);
    }

    /// Stops accepting connections. Requests that are being answered are not waited for.
    pub async fn stop(self) {
        self.stop.send_replace(true);
        if let Err(failure) = self.serving.await {
            error!("the HTTP listener for monitoring did not stop cleanly: {failure}");
        }
    }
}
