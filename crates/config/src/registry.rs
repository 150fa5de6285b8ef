//! The settings of the schema registry: where it listens, and how its clients log in.

use crate::listener::{Endpoint, SecurityProtocol};
use crate::{BrokerConfig, ConfigError};

/// Addresses like `HOST:PORT` or `https://HOST:PORT`, separated by commas. Without it there is no registry.
pub const LISTENERS: &str = "ottla.schema.registry.listeners";
/// `listener`, `basic` or `none`: see `RegistryLogin`.
pub const AUTHENTICATION: &str = "ottla.schema.registry.authentication";
/// Name of the Kafka listener whose users and certificates the registry shares.
pub const CLIENT_LISTENER: &str = "ottla.schema.registry.client.listener.name";
/// The limit for all schemas, in bytes.
pub const MAX_BYTES: &str = "ottla.schema.registry.max.bytes";
/// The limit for the versions of one subject, in bytes.
pub const MAX_SUBJECT_BYTES: &str = "ottla.schema.registry.subject.max.bytes";
/// The registry's name in `listener.name.NAME.ssl.*`.
pub const LISTENER_NAME: &str = "SCHEMA_REGISTRY";
/// The client id in the registry's Kafka requests.
pub const CLIENT_ID: &str = "ottla-schema-registry";

/// How clients of the registry prove who they are.
#[derive(Clone, Copy)]
pub enum RegistryLogin<'a> {
    /// As on this Kafka listener, which may demand nothing.
    AsOn(&'a Endpoint),
    /// With the password of a SCRAM user, whatever the Kafka listeners demand.
    Basic,
    /// Not at all, and ACLs do not apply.
    Off,
}

impl BrokerConfig {
    /// Empty if the registry is off, or if this node is only a controller.
    pub fn registry_endpoints(&self) -> Result<Vec<Endpoint>, ConfigError> {
        let list = self.given().get(LISTENERS).filter(|_| self.roles.broker);
        let addresses = list.map_or("", String::as_str).split(',').map(str::trim);
        let unreadable = |address| ConfigError::value(LISTENERS, address, "Expected HOST:PORT or https://HOST:PORT");
        addresses
            .filter(|address| !address.is_empty())
            .map(|address| http_endpoint(LISTENER_NAME, address).ok_or_else(|| unreadable(address)))
            .collect()
    }

    pub fn registry_login(&self) -> Result<RegistryLogin<'_>, ConfigError> {
        let method = self.given().get(AUTHENTICATION).map_or("listener", |text| text.trim());
        match method.to_lowercase().as_str() {
            "listener" => self.registry_client_listener().map(RegistryLogin::AsOn),
            "basic" => Ok(RegistryLogin::Basic),
            "none" => Ok(RegistryLogin::Off),
            _ => Err(ConfigError::value(
                AUTHENTICATION,
                method,
                "Expected listener, basic or none",
            )),
        }
    }

    /// Whether clients of this Kafka listener must prove who they are.
    pub fn requires_login(&self, endpoint: &Endpoint) -> bool {
        endpoint.protocol.uses_sasl() || self.requires_certificate(endpoint)
    }

    /// The named listener, or else one that makes clients log in. An open one beside it is usually meant only for the
    /// brokers, and the users of the inter-broker listener are rarely applications.
    fn registry_client_listener(&self) -> Result<&Endpoint, ConfigError> {
        let named = self.given().get(CLIENT_LISTENER).map(|name| name.trim());
        let is_named = |endpoint: &&Endpoint| named.is_none_or(|name| endpoint.listener.eq_ignore_ascii_case(name));
        let rank = |endpoint: &&Endpoint| {
            let protocol = endpoint.protocol;
            (
                !self.requires_login(endpoint),
                endpoint.listener == self.inter_broker_listener,
                !protocol.uses_sasl(),
                !protocol.uses_tls(),
            )
        };
        let missing = || ConfigError::value(CLIENT_LISTENER, named.unwrap_or_default(), "There is no such listener");
        self.broker_listeners()
            .filter(is_named)
            .min_by_key(rank)
            .ok_or_else(missing)
    }
}

/// Reads `PORT`, `HOST:PORT` or `https://HOST:PORT`.
pub(crate) fn http_endpoint(listener: &str, address: &str) -> Option<Endpoint> {
    let (protocol, address) = match address.split_once("://") {
        None => (SecurityProtocol::Plaintext, address),
        Some(("http", rest)) => (SecurityProtocol::Plaintext, rest),
        Some(("https", rest)) => (SecurityProtocol::Ssl, rest),
        Some(_) => return None,
    };
    // A port alone means loopback.
    let (host, port) = address
        .trim_end_matches('/')
        .rsplit_once(':')
        .unwrap_or(("127.0.0.1", address));
    let host = host.trim_matches(['[', ']']);
    Some(Endpoint {
        listener: listener.to_owned(),
        host: (!host.is_empty()).then(|| host.to_owned()),
        port: port.parse::<u16>().ok()?.into(),
        protocol,
    })
}
