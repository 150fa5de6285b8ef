//! Security of connections to other nodes: TLS, SASL, both or neither.
//!
//! A node connects to a listener of another node with its own settings for the listener of that name. So the same key
//! store and the same `sasl.jaas.config` serve both for accepting connections and for opening them.

use crate::peers::connection::{Connection, Unsent};
use crate::peers::login::{ConfigValues, Login};
use ottla_config::BrokerConfig;
use ottla_config::listener::mechanism_key;
use ottla_config::voters::Address;
use ottla_security::oauth::client_settings::own_tokens;
use ottla_security::{SecurityError, tls};
use ottla_tls::ListenerAccess;
use std::io;
use std::time::Duration;

/// How to connect to nodes on a certain listener.
#[derive(Clone, Debug)]
pub struct ConnectionSecurity {
    /// Supplies the listener's current TLS stores.
    access: ListenerAccess,
    /// The login, or why the configured login is invalid.
    login: Result<Option<Login>, SecurityError>,
}

impl ConnectionSecurity {
    /// For the inter-broker listener, with `sasl.mechanism.inter.broker.protocol`.
    pub fn to_brokers(config: &BrokerConfig) -> ConnectionSecurity {
        let mechanism = config.values().text("sasl.mechanism.inter.broker.protocol");
        ConnectionSecurity {
            access: tls::access_to_brokers(config),
            login: login(config, &config.inter_broker_listener, mechanism),
        }
    }

    /// For the first controller listener, with `sasl.mechanism.controller.protocol`.
    pub fn to_controllers(config: &BrokerConfig) -> ConnectionSecurity {
        let listener = config.controller_listener_names().first();
        let mechanism = config.values().text("sasl.mechanism.controller.protocol");
        ConnectionSecurity {
            access: tls::access_to_controllers(config),
            login: listener.map_or(Ok(None), |listener| login(config, listener, mechanism)),
        }
    }

    /// Returns why the login cannot work, if that is known in advance. Blocks.
    pub fn check(&self) -> Result<(), SecurityError> {
        match &self.login {
            Ok(login) => login.as_ref().map_or(Ok(()), Login::check),
            Err(reason) => Err(reason.clone()),
        }
    }

    /// Opens a connection and logs in. `timeout` applies to each step. A refused login has the kind
    /// `PermissionDenied`.
    pub async fn open(&self, address: &Address, client_id: &str, timeout: Duration) -> io::Result<Connection> {
        let mut connection =
            Connection::open_with(address, &self.access.security(), client_id, timeout, Unsent::Discarded).await?;
        let denied = |reason: &SecurityError| io::Error::new(io::ErrorKind::PermissionDenied, reason.clone());
        if let Some(login) = self.login.as_ref().map_err(denied)? {
            login.prove(&mut connection, &address.host, timeout).await?;
        }
        Ok(connection)
    }
}

/// The SASL login for a listener. `None` if the listener does not use SASL.
fn login(config: &BrokerConfig, listener: &str, mechanism: Option<&str>) -> Result<Option<Login>, SecurityError> {
    let protocol = config.protocols.get(listener);
    if !protocol.is_some_and(|protocol| protocol.uses_sasl()) {
        return Ok(None);
    }
    let mechanism = mechanism.unwrap_or_default();
    let key = mechanism_key(listener, mechanism, "sasl.jaas.config");
    let service = config.listener_value(listener, "sasl.kerberos.service.name");
    let service = service?;
    let keys = ConfigValues {
        tokens: &|options| own_tokens(config, listener, options),
        service: service.as_text(),
    };
    Login::new(mechanism, &key, config.given().get(&key), &keys).map(Some)
}

/// Returns true if a request has failed because of TLS, authentication or an invalid response. Unlike a node that is
/// starting or stopping, such a problem does not go away by itself.
pub fn is_rejection(error: &io::Error) -> bool {
    matches!(
        error.kind(),
        io::ErrorKind::PermissionDenied | io::ErrorKind::InvalidData
    )
}
