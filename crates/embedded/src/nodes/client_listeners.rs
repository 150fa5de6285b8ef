//! The listeners through which clients reach the brokers of a local cluster.
//!
//! The user describes them once for all brokers, with the same settings as for a single broker. The nodes connect to
//! each other through separate listeners, whose traffic can be cut to isolate a node.

use crate::builder::Builder;
use crate::error::Error;
use ottla_config::listener::{Endpoint, ProtocolMap, SecurityProtocol, parse_listeners, parse_protocol_map};
use ottla_config::{Properties, value};
use ottla_system::PortReservation;

/// The listener through which brokers connect to each other.
pub const INTER_BROKER: &str = "NODES";
pub const CONTROLLER: &str = "CONTROLLER";
const STANDARD_PROTOCOLS: &str = "PLAINTEXT:PLAINTEXT,SSL:SSL,SASL_PLAINTEXT:SASL_PLAINTEXT,SASL_SSL:SASL_SSL";

/// The listeners for clients, as the user has configured them.
pub struct ClientListeners {
    listeners: Vec<Endpoint>,
    advertised: Vec<Endpoint>,
    protocols: ProtocolMap,
}

/// The listeners of one broker.
#[derive(Default)]
pub struct BrokerListeners {
    pub listeners: Vec<Endpoint>,
    pub advertised: Vec<Endpoint>,
    pub reservations: Vec<PortReservation>,
}

impl ClientListeners {
    /// Removes the settings about listeners from `settings`, and parses them.
    pub fn take(builder: &Builder, settings: &mut Properties) -> Result<ClientListeners, Error> {
        if settings.contains_key("listeners") && builder.ports.iter().any(|port| *port != 0) {
            return Err(Error::Option(
                "set either the brokers' ports or listeners, but not both".into(),
            ));
        }
        for key in ["inter.broker.listener.name", "security.inter.broker.protocol"] {
            if settings.remove(key).is_some() {
                tracing::warn!("{key} has no effect in a local cluster, whose nodes have their own listeners");
            }
        }
        let mut protocols = parse_protocol_map(STANDARD_PROTOCOLS).map_err(Error::config)?;
        let configured = settings.remove("listener.security.protocol.map").unwrap_or_default();
        protocols.extend(parse_protocol_map(&configured).map_err(Error::config)?);
        protocols.extend([INTER_BROKER, CONTROLLER].map(|name| (name.to_owned(), SecurityProtocol::Plaintext)));
        let mut take = |key, default: &str| entries(&settings.remove(key).unwrap_or_else(|| default.to_owned()));
        let mut internal = take("controller.listener.names", "");
        internal.extend([INTER_BROKER, CONTROLLER].map(str::to_owned));
        let for_clients = |mut entries: Vec<String>| {
            let name = |entry: &str| entry.split(':').next().unwrap_or_default().to_owned();
            entries.retain(|entry| !internal.iter().any(|it| it.eq_ignore_ascii_case(&name(entry))));
            parse_listeners(&entries, &protocols, false).map_err(Error::config)
        };
        let listeners = for_clients(take("listeners", "PLAINTEXT://localhost:0"))?;
        let advertised = for_clients(take("advertised.listeners", ""))?;
        let parsed = ClientListeners {
            listeners,
            advertised,
            protocols,
        };
        parsed.check(builder.port_of(0)).map(|()| parsed)
    }

    /// Each broker advertises the ports on which it listens, so only the advertised hosts can be configured.
    fn check(&self, first_port: u16) -> Result<(), Error> {
        if self.listeners.is_empty() {
            return Err(Error::Option("listeners has no listener for clients".into()));
        }
        let is_open = |advertised: &&Endpoint| {
            let mut same_name = self.listeners.iter().filter(|it| it.listener == advertised.listener);
            same_name.any(|listener| [0, listener.port, first_port.into()].contains(&advertised.port))
        };
        match self.advertised.iter().find(|advertised| !is_open(advertised)) {
            Some(other) => Err(Error::Option(format!(
                "advertised.listeners has {other}, but with several brokers its name and port must be the same as in \
                 listeners"
            ))),
            None => Ok(()),
        }
    }

    /// Returns the value of `listener.security.protocol.map`.
    pub fn protocol_map(&self) -> String {
        let entries = self.protocols.iter();
        Vec::from_iter(entries.map(|(name, protocol)| format!("{name}:{}", protocol.name()))).join(",")
    }

    /// Returns the listener for the web UI. It prefers one for clients, so that an isolated broker does not delay it.
    pub fn for_web_ui(&self) -> &str {
        let mut plain = self
            .listeners
            .iter()
            .filter(|it| it.protocol == SecurityProtocol::Plaintext);
        plain.next().map_or(INTER_BROKER, |listener| &listener.listener)
    }

    /// Chooses the ports of the broker with this index. Only the first broker can have a port from `listeners`, which
    /// is enough for clients to bootstrap. `port` is the broker's port from the builder, or 0.
    pub fn of_broker(&self, index: u16, port: u16) -> Result<BrokerListeners, Error> {
        let mut chosen = BrokerListeners::default();
        for listener in &self.listeners {
            let mut port = if index == 0 && port == 0 {
                listener.port
            } else {
                port.into()
            };
            if port == 0 {
                let reservation = PortReservation::new().map_err(Error::io("no free port"))?;
                port = reservation.port.into();
                chosen.reservations.push(reservation);
            }
            let listener = Endpoint {
                port,
                ..listener.clone()
            };
            chosen.advertised.push(Endpoint {
                host: Some(self.advertised_host(&listener)),
                ..listener.clone()
            });
            chosen.listeners.push(listener);
        }
        Ok(chosen)
    }

    fn advertised_host(&self, listener: &Endpoint) -> String {
        let mut candidates = self.advertised.iter().chain([listener]);
        let named = candidates.find(|it| it.listener == listener.listener && !it.is_everywhere());
        named
            .and_then(|it| it.host.clone())
            .unwrap_or_else(|| "localhost".into())
    }
}

fn entries(list: &str) -> Vec<String> {
    let mut entries = value::list(value::trim(list));
    entries.retain(|entry| !entry.is_empty());
    entries
}
