//! The configuration of a node, from its properties file and command line, after parsing and checking.

use crate::error::ConfigError;
use crate::listener::{Endpoint, ProtocolMap, SecurityProtocol, listener_key, mechanism_key};
use crate::reserve::RESERVED_BYTES;
use crate::value::Value;
use crate::values::Values;
use crate::voters::Address;
use crate::{Properties, cross_checks, implicit, keys, listener, live, registry, topic, voters};
use ottla_types::NodeId;
use ottla_types::Uuid;
use std::any::Any;
use std::fmt::{Debug, Display};
use std::ops::RangeInclusive;
use std::path::Path;
use std::sync::{Arc, OnceLock};

// The keys for `BrokerConfig::socket_buffer`.
pub const SOCKET_SEND_BUFFER: &str = "socket.send.buffer.bytes";
pub const SOCKET_RECEIVE_BUFFER: &str = "socket.receive.buffer.bytes";
pub const REPLICA_RECEIVE_BUFFER: &str = "replica.socket.receive.buffer.bytes";
pub(crate) const SOCKET_BUFFERS: [&str; 3] = [SOCKET_SEND_BUFFER, SOCKET_RECEIVE_BUFFER, REPLICA_RECEIVE_BUFFER];

// Ottla's own keys that other modules name. `keys/own.rs` explains them.
pub const HTTP_LISTENER: &str = "ottla.http.listener";
pub const HTTP_CLIENT_LISTENER: &str = "ottla.http.client.listener.name";
/// The only supported value of `authorizer.class.name`.
pub const STANDARD_AUTHORIZER: &str = "org.apache.kafka.metadata.authorizer.StandardAuthorizer";
/// Its predecessors, which stored ACLs in ZooKeeper.
pub const ZOOKEEPER_AUTHORIZERS: [&str; 2] = [
    "kafka.security.authorizer.AclAuthorizer",
    "kafka.security.auth.SimpleAclAuthorizer",
];
pub const HTTP_WRITES: &str = "ottla.http.writes";
pub const HTTP_ALLOWED_HOSTS: &str = "ottla.http.allowed.hosts";
pub const REMOTE_STORAGE_URL: &str = "ottla.remote.storage.url";
pub const REMOTE_STORAGE_MEMORY: &str = "ottla.remote.storage.memory.bytes";
pub const REMOTE_STORAGE_TIMEOUT: &str = "ottla.remote.storage.timeout.ms";
pub const LOG_FORMAT: &str = "ottla.logging.format";
pub const LOG_LEVEL: &str = "ottla.logging.level";
pub const LOG_REQUESTS: &str = "ottla.logging.requests.enable";
pub const KEY_LOCATION: &str = "ottla.ssl.keystore.key.location";
pub const AUTO_FORMAT: &str = "ottla.auto.format.enable";
pub const LOST_VOTERS: &str = "ottla.quorum.lost.voters";
pub const UNSIGNED_TOKENS: &str = "ottla.sasl.oauthbearer.unsecured.enable";
/// The name of the HTTP listener in `listener.name.NAME.ssl.*`.
pub const HTTP_NAME: &str = "HTTP";
pub(crate) const RACK_AWARE_SELECTOR: &str = "org.apache.kafka.common.replica.RackAwareReplicaSelector";

/// The roles of a node, from `process.roles`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Roles {
    pub broker: bool,
    pub controller: bool,
}

/// The key stores, public keys and tokens that a running node has loaded. All versions of its configuration share them.
/// `ottla_security` has the implementation.
pub trait KeyCache: Any + Debug + Send + Sync {
    /// Checks whether the node could switch to the key stores of this configuration.
    fn check_stores(&self, next: &BrokerConfig) -> Result<(), ConfigError>;
}

/// The parsed and checked configuration of a node. It is immutable: a change at run time creates a new one, see `live`.
/// Most values are available through the methods in `getters`.
#[derive(Clone, Debug)]
pub struct BrokerConfig {
    /// The values that were set, as text. Unknown keys and the keys of single listeners are only here.
    pub(super) given: Properties,
    /// The typed value of every broker key, including defaults.
    pub(super) values: Values,
    /// Defaults for topics without configs of their own.
    pub(super) topic_values: Values,
    /// Whether `process.roles` is missing. Then this is a single node whose controller needs no listener.
    pub implicit: bool,
    pub roles: Roles,
    pub node_id: NodeId,
    /// All listeners of this node, including those for controllers.
    pub listeners: Vec<Endpoint>,
    /// `advertised.listeners` as written. `None` if it is not set.
    pub(super) advertised: Option<Vec<Endpoint>>,
    /// Whether `advertised.listeners` can be changed at run time, as with ZooKeeper. Old container modules for tests
    /// rely on it. Only for a single node.
    pub has_dynamic_advertised_listeners: bool,
    /// Whether the user has not asked for the HTTP listener. Then it takes a free port if its own is busy.
    pub is_http_implicit: bool,
    /// Whether the data is deleted when the node or its local cluster stops. Such data is never flushed.
    pub is_temporary: bool,
    /// `listener.security.protocol.map`, including the entries that are implied for controller listeners.
    pub protocols: ProtocolMap,
    /// Name of the listener through which brokers connect to each other, in upper case.
    pub inter_broker_listener: String,
    pub inter_broker_protocol: SecurityProtocol,
    /// `controller.quorum.voters`. Empty if the voters are only recorded in the metadata log (KIP-853).
    pub voters: Vec<(NodeId, Address)>,
    /// `controller.quorum.bootstrap.servers`.
    pub bootstrap_servers: Vec<Address>,
    /// `ottla.auto.format.enable`.
    pub auto_format: bool,
    pub unsigned_tokens: bool,
    /// `ottla.quorum.lost.voters`.
    pub lost_voters: Vec<Uuid>,
    /// `ottla.fast.failover.enable`.
    pub fast_failover: bool,
    /// `ottla.log.dir.stall.timeout.ms`; 0 if stalls are ignored.
    pub log_dir_stall_timeout_ms: u32,
    /// `ottla.log.dir.throttle.enable`.
    pub log_dir_throttle: bool,
    /// `ottla.log.dir.max.cold.reads`; 0 if there is no limit.
    pub max_cold_reads: usize,
    /// `ottla.log.scrub.bytes.per.second`; 0 if logs are not verified.
    pub verified_bytes_per_second: u64,
    /// `ottla.log.scrub.interval.ms`; 0 if logs are verified only after a start.
    pub verify_interval_ms: u64,
    /// `ottla.log.dir.reserved.bytes`; `None` if it depends on the size of the disk.
    pub log_dir_reserved_bytes: Option<u64>,
    /// `ottla.metrics.max.partition.series`.
    pub max_partition_series: usize,
    /// `ottla.metrics.kafka.exporter.enable`.
    pub has_exporter_metrics: bool,
    /// Empty until the first key is loaded.
    pub key_cache: Arc<OnceLock<Box<dyn KeyCache>>>,
    /// The dynamic configs whose values come from a config provider and could be quoted in an error message.
    pub(super) resolved_keys: Vec<String>,
    /// Problems that do not prevent the start. They are logged once.
    pub warnings: Vec<String>,
}

impl BrokerConfig {
    /// Reads the properties from the file and the command line. Without any, the result is a single node on localhost.
    pub fn from_properties(given: &Properties) -> Result<BrokerConfig, ConfigError> {
        let mut given = given.clone();
        let is_controller = given
            .get("process.roles")
            .is_some_and(|roles| roles.contains("controller"));
        let is_true = |text: &String| text.trim().eq_ignore_ascii_case("true");
        if is_controller && given.get(AUTO_FORMAT).is_some_and(is_true) {
            given
                .entry("controller.quorum.auto.join.enable".to_owned())
                .or_insert("true".to_owned());
        }
        let implicit = implicit::complete(&mut given);
        BrokerConfig::checked(given, implicit)
    }

    /// Returns the configuration of the same node with other values. Key stores, provider keys and tokens are shared
    /// with this one, so that they are not loaded again.
    pub(super) fn with_given(&self, given: Properties) -> Result<BrokerConfig, ConfigError> {
        let config = BrokerConfig::checked(given, self.implicit)?;
        Ok(BrokerConfig {
            key_cache: self.key_cache.clone(),
            has_dynamic_advertised_listeners: self.has_dynamic_advertised_listeners,
            is_http_implicit: self.is_http_implicit,
            is_temporary: self.is_temporary,
            ..config
        })
    }

    fn checked(given: Properties, implicit: bool) -> Result<BrokerConfig, ConfigError> {
        let mut config = BrokerConfig::read(given, implicit)?;
        cross_checks::check(&mut config)?;
        if config.auto_format && (implicit || config.bootstrap_servers.is_empty() || !config.voters.is_empty()) {
            let reason =
                "It needs process.roles, and controller.quorum.bootstrap.servers instead of controller.quorum.voters";
            return Err(ConfigError::value(AUTO_FORMAT, "true", reason));
        }
        // Some checks for topic keys are stricter than those for the broker keys that supply their defaults.
        config.topic_values = Values::parse(keys::topic::TOPIC.iter(), &topic::broker_defaults(&config.values))?;
        Ok(config)
    }

    /// Parses each value by itself. Whether the values fit together is left to `cross_checks`.
    fn read(given: Properties, implicit: bool) -> Result<BrokerConfig, ConfigError> {
        let values = Values::parse(keys::broker_keys().chain(keys::own::OWN), &given)?;
        let protocols = protocols(&given, &values)?;
        let (inter_broker_listener, inter_broker_protocol) = inter_broker(&given, &values, &protocols)?;
        let advertised = values.list("advertised.listeners");
        let advertised = if values.get("advertised.listeners").is_null() {
            None
        } else {
            Some(listener::parse_listeners(advertised, &protocols, false)?)
        };
        let has_role = |role: &str| values.list("process.roles").iter().any(|given| given == role);
        let servers = values.list("controller.quorum.bootstrap.servers").iter();
        Ok(BrokerConfig {
            roles: Roles {
                broker: has_role("broker"),
                controller: has_role("controller"),
            },
            node_id: values.int("node.id"),
            listeners: listener::parse_listeners(values.list("listeners"), &protocols, true)?,
            voters: voters::parse_voters(values.list("controller.quorum.voters"))?,
            bootstrap_servers: servers
                .map(|entry| voters::parse_server(entry))
                .collect::<Result<_, _>>()?,
            unsigned_tokens: values.boolean(UNSIGNED_TOKENS),
            auto_format: values.boolean(AUTO_FORMAT),
            lost_voters: lost_voters(&values)?,
            fast_failover: values.boolean("ottla.fast.failover.enable"),
            log_dir_throttle: values.boolean("ottla.log.dir.throttle.enable"),
            log_dir_stall_timeout_ms: values.int("ottla.log.dir.stall.timeout.ms").unsigned_abs(),
            max_cold_reads: values.int("ottla.log.dir.max.cold.reads").unsigned_abs() as usize,
            verified_bytes_per_second: values.long("ottla.log.scrub.bytes.per.second").unsigned_abs(),
            verify_interval_ms: values.long("ottla.log.scrub.interval.ms").unsigned_abs(),
            log_dir_reserved_bytes: values.optional_long(RESERVED_BYTES).map(i64::unsigned_abs),
            max_partition_series: values.int("ottla.metrics.max.partition.series").unsigned_abs() as usize,
            has_exporter_metrics: values.boolean("ottla.metrics.kafka.exporter.enable"),
            warnings: Vec::new(),
            key_cache: Arc::default(),
            resolved_keys: Vec::new(),
            implicit,
            has_dynamic_advertised_listeners: false,
            is_http_implicit: false,
            is_temporary: false,
            advertised,
            protocols,
            inter_broker_listener,
            inter_broker_protocol,
            given,
            values,
            topic_values: Values::parse(keys::topic::TOPIC.iter(), &Properties::new())?,
        })
    }

    /// The typed values of all keys.
    pub fn values(&self) -> &Values {
        &self.values
    }

    /// Values that were set in the file, on the command line or for a single node. If either `node.id` or `broker.id`
    /// was set, both are here.
    pub fn given(&self) -> &Properties {
        &self.given
    }

    /// Returns the reason why settings could not be applied, unless it may quote a value that a config provider has
    /// resolved. `family` is the part that the names of those settings share, such as `ssl.`.
    pub fn printable_reason(&self, family: &str, reason: impl Display) -> String {
        match self.resolved_keys.iter().find(|name| name.contains(family)) {
            Some(name) => format!(
                "The settings {family}* cannot be applied. {}",
                live::reason_is_hidden(name)
            ),
            None => reason.to_string(),
        }
    }

    /// Address for metrics and health checks. `None` if it is not configured.
    pub fn http_listener(&self) -> Option<&str> {
        self.given.get(HTTP_LISTENER).map(String::as_str)
    }

    pub fn http_endpoint(&self) -> Result<Option<Endpoint>, ConfigError> {
        let read = |address: &str| {
            registry::http_endpoint(HTTP_NAME, address.trim()).ok_or_else(|| {
                ConfigError::Invalid(format!(
                    "{HTTP_LISTENER}={address}: expected a host and a port, such as 127.0.0.1:8080"
                ))
            })
        };
        self.http_listener().map(read).transpose()
    }

    /// Whether the page and the metrics are served with TLS.
    pub fn uses_https(&self) -> bool {
        matches!(self.http_endpoint(), Ok(Some(endpoint)) if endpoint.protocol.uses_tls())
    }

    /// The listener that the web page has to use. `None` lets the page choose.
    pub fn http_client_listener(&self) -> Option<&str> {
        self.given.get(HTTP_CLIENT_LISTENER).map(|name| name.trim())
    }

    /// The names by which HTTP clients may call this node: those of its listeners, and `ottla.http.allowed.hosts`.
    pub fn http_hosts(&self) -> Vec<String> {
        let registry = self.registry_endpoints().unwrap_or_default();
        let endpoints = self
            .listeners
            .iter()
            .chain(self.advertised.iter().flatten())
            .chain(&registry);
        let page = self.http_endpoint().unwrap_or_default();
        let own = endpoints.chain(&page).filter_map(|endpoint| endpoint.host.as_deref());
        let further = self.values.list(HTTP_ALLOWED_HOSTS).iter().map(String::as_str);
        own.chain(further).map(|name| name.trim().to_owned()).collect()
    }

    pub fn otlp_endpoint(&self) -> Option<&str> {
        let url = self.values.text("ottla.telemetry.otlp.endpoint");
        url.filter(|url| !url.is_empty())
    }

    /// A broker connects to the controllers through the first of these listeners.
    pub fn controller_listener_names(&self) -> &[String] {
        self.values.list("controller.listener.names")
    }

    fn is_controller_listener(&self, endpoint: &Endpoint) -> bool {
        self.controller_listener_names().contains(&endpoint.listener)
    }

    /// Whether the settings of this listener make clients show a certificate.
    pub fn requires_certificate(&self, endpoint: &Endpoint) -> bool {
        let value = self.listener_tls_value(&endpoint.listener, endpoint.protocol, "ssl.client.auth");
        endpoint.protocol.uses_tls() && value.is_ok_and(|value| value.as_text() == Some("required"))
    }

    /// On a SASL listener, clients are asked for a certificate only if the listener's own key requires it. The
    /// general `ssl.client.auth` does not count, as in Kafka.
    pub fn listener_tls_value(
        &self,
        listener: &str,
        protocol: SecurityProtocol,
        key: &str,
    ) -> Result<Value, ConfigError> {
        let is_common = || !self.given().contains_key(&listener_key(listener, key));
        match key {
            "ssl.client.auth" if protocol.uses_sasl() && is_common() => Ok(Value::Null),
            _ => self.listener_value(listener, key),
        }
    }

    /// Listeners for controllers.
    pub fn controller_listeners(&self) -> impl Iterator<Item = &Endpoint> {
        self.listeners
            .iter()
            .filter(|endpoint| self.is_controller_listener(endpoint))
    }

    /// Listeners for clients and other brokers.
    pub fn broker_listeners(&self) -> impl Iterator<Item = &Endpoint> {
        self.listeners
            .iter()
            .filter(|endpoint| !self.is_controller_listener(endpoint))
    }

    /// Addresses for clients and other brokers. Without a host, the name of this machine is used.
    pub fn advertised_broker_listeners(&self) -> Vec<Endpoint> {
        let advertised = self.advertised.as_ref().unwrap_or(&self.listeners).iter();
        let advertised = advertised.filter(|endpoint| !self.is_controller_listener(endpoint));
        advertised
            .map(|endpoint| Endpoint {
                host: endpoint.host.clone().filter(|_| !self.answers_anywhere(endpoint)),
                ..endpoint.clone()
            })
            .collect()
    }

    /// Whether a listener is open on all interfaces without an advertised address. Each client is then told the address
    /// that it connected to.
    pub fn answers_anywhere(&self, opened: &Endpoint) -> bool {
        self.advertised.is_none() && opened.is_everywhere()
    }

    /// The broker's current address for clients of this listener, if it was changed at run time and can differ from the
    /// one in the metadata log.
    pub fn dynamic_advertised_address(&self, listener: &str) -> Option<(&str, u16)> {
        let mut advertised = self
            .advertised
            .iter()
            .flatten()
            .filter(|_| self.has_dynamic_advertised_listeners);
        let advertised = advertised.find(|endpoint| endpoint.listener == listener && endpoint.port != 0)?;
        Some((advertised.host.as_deref()?, u16::try_from(advertised.port).ok()?))
    }

    /// Addresses of this controller for other nodes. Without a host, the name of this machine is used.
    pub fn advertised_controller_listeners(&self) -> Vec<Endpoint> {
        let names = self.controller_listener_names().iter().enumerate();
        let mut advertised: Vec<Endpoint> = names
            .filter_map(|(index, name)| self.advertised_controller(index, name))
            .collect();
        // A single node opens no controller listener, but its entry as a voter still needs an address.
        if advertised.is_empty() && self.implicit {
            advertised.extend(
                self.controller_listener_names()
                    .first()
                    .map(|name| implicit::controller_endpoint(name)),
            );
        }
        advertised
    }

    /// The address for the controller listener at `index` in `controller.listener.names`: the advertised one if it is
    /// set, and otherwise the one it listens on.
    fn advertised_controller(&self, index: usize, name: &str) -> Option<Endpoint> {
        let named = |endpoint: &&Endpoint| endpoint.listener.eq_ignore_ascii_case(name);
        let advertised = self
            .advertised
            .iter()
            .flatten()
            .filter(|endpoint| self.is_controller_listener(endpoint))
            .find(named);
        if advertised.is_some() {
            return advertised.cloned();
        }
        let mut endpoint = self.controller_listeners().find(named)?.clone();
        let everywhere = endpoint.host.as_deref().is_none_or(|host| host == "0.0.0.0");
        let voter = self.voters.iter().find(|(id, _)| *id == self.node_id);
        match voter {
            // The static voters name an address of this node that other nodes can reach.
            Some((_, address)) if index == 0 && everywhere => {
                endpoint.host = Some(address.host.clone());
                endpoint.port = address.port;
            }
            _ if everywhere => endpoint.host = None,
            _ => {}
        }
        Some(endpoint)
    }

    /// Addresses at which an observer can find the leader of the metadata quorum.
    pub fn quorum_addresses(&self) -> Vec<Address> {
        if self.bootstrap_servers.is_empty() {
            self.voters.iter().map(|(_, address)| address.clone()).collect()
        } else {
            self.bootstrap_servers.clone()
        }
    }

    /// The directories that contain the logs: `log.dirs`, or `log.dir` if that is not set.
    pub fn log_dirs(&self) -> &[String] {
        match self.values.get("log.dirs") {
            Value::Null => self.values.list("log.dir"),
            dirs => dirs.as_list(),
        }
    }

    /// `metadata.log.dir`, or the first log dir if that is not set.
    pub fn metadata_log_dir(&self) -> &str {
        let first = self.log_dirs().first().map_or("", String::as_str);
        let given = self.values.text("metadata.log.dir").unwrap_or(first);
        // With another spelling, such as a slash at its end, a log dir would be formatted twice.
        let same = self.log_dirs().iter().find(|dir| Path::new(dir) == Path::new(given));
        same.map_or(given, String::as_str)
    }

    /// Whether consumers are sent to a replica in their own rack (KIP-392).
    pub fn selects_replicas_by_rack(&self) -> bool {
        self.values.text("replica.selector.class") == Some(RACK_AWARE_SELECTOR)
    }

    /// Log dirs that get no new partitions (KIP-1066). `*` stands for all of them.
    pub fn cordoned_log_dirs(&self) -> &[String] {
        let cordoned = self.values.list("cordoned.log.dirs");
        if cordoned.iter().any(|dir| dir == "*") {
            self.log_dirs()
        } else {
            cordoned
        }
    }

    /// Value of a key for a SASL mechanism on a listener. Falls back to the listener's value, and then to the general
    /// one.
    pub fn mechanism_value(&self, listener: &str, mechanism: &str, name: &str) -> Result<Value, ConfigError> {
        let own = mechanism_key(listener, mechanism, name);
        match (self.given.get(&own), keys::broker(name)) {
            (Some(text), Some(key)) => key.parse(text),
            (None, Some(_)) => self.listener_value(listener, name),
            // A key that only clients have.
            (_, None) => Ok(Value::Null),
        }
    }

    /// A listener's own value of a key (`listener.name.<listener>.<key>`), or else the common one.
    pub fn listener_value(&self, listener: &str, name: &str) -> Result<Value, ConfigError> {
        match (self.given.get(&listener_key(listener, name)), keys::broker(name)) {
            (Some(text), Some(key)) => key.parse(text),
            (own, None) => Ok(Value::of_own_key(own.or(self.given.get(name)))),
            _ => Ok(self.values.get(name).clone()),
        }
    }

    /// Number of threads that open and close the logs of one log directory.
    pub fn recovery_threads(&self, cores_per_dir: usize) -> usize {
        self.threads("num.recovery.threads.per.data.dir", cores_per_dir)
    }

    /// Fetchers for each leader. Without a setting, a large machine may use several, because one can use only one core.
    pub fn replica_fetchers(&self, cores: usize) -> RangeInclusive<usize> {
        let key = "num.replica.fetchers";
        self.threads(key, 1)..=self.threads(key, (cores / 4).min(8))
    }

    /// The size for one of the `SOCKET_BUFFERS`. `None` lets the operating system size the buffer. That includes
    /// Kafka's default, which many files repeat: 64 KiB limit a connection to about 30 MB/s if a round trip takes 2 ms.
    pub fn socket_buffer(&self, key: &str) -> Option<u32> {
        let is_chosen = |text: &String| keys::broker(key).is_some_and(|key| !key.is_default(text));
        let size = u32::try_from(self.values.int(key)).ok();
        size.filter(|size| *size > 0 && self.given.get(key).is_some_and(is_chosen))
    }

    /// The value of a size or count, only if it is set and positive. Kafka's default would be too low for Ottla.
    pub fn limit_if_set(&self, key: &str) -> Option<usize> {
        let limit = usize::try_from(self.values.int(key)).ok();
        limit.filter(|limit| *limit > 0 && self.given.contains_key(key))
    }

    /// The value of a key if it is set. Otherwise its default, or `suitable` if that is more.
    fn threads(&self, key: &str, suitable: usize) -> usize {
        let threads = usize::try_from(self.values.int(key)).unwrap_or(1).max(1);
        if self.given.contains_key(key) {
            threads
        } else {
            threads.max(suitable)
        }
    }

    /// Maximum rate for moving partitions between log directories, in bytes per second.
    pub fn alter_log_dirs_rate(&self) -> i64 {
        self.copying_rate("replica.alter.log.dirs.io.max.bytes.per.second")
    }

    /// Maximum rate at which this leader sends throttled partitions to followers, in bytes per second.
    pub fn leader_throttled_rate(&self) -> i64 {
        self.copying_rate("leader.replication.throttled.rate")
    }

    /// Maximum rate at which this follower copies throttled partitions, in bytes per second.
    pub fn follower_throttled_rate(&self) -> i64 {
        self.copying_rate("follower.replication.throttled.rate")
    }

    /// Reads a replication limit; `i64::MAX` if there is none. These limits can only be set at run time, so they are
    /// not in `values`.
    fn copying_rate(&self, name: &str) -> i64 {
        let given = self.given.get(name).zip(keys::dynamic_broker(name));
        let limit = given.and_then(|(text, key)| key.parse(text).ok()?.as_number());
        limit.map_or(i64::MAX, |limit| limit as i64)
    }

    /// `max.connections.per.ip.overrides`, checked at the start.
    pub fn max_connections_per_ip_overrides(&self) -> Vec<(String, i32)> {
        let text = self.values.text("max.connections.per.ip.overrides").unwrap_or("");
        let pairs = listener::pairs("max.connections.per.ip.overrides", text).unwrap_or_default();
        pairs
            .into_iter()
            .filter_map(|(host, limit)| Some((host, limit.parse().ok()?)))
            .collect()
    }
}

fn lost_voters(values: &Values) -> Result<Vec<Uuid>, ConfigError> {
    let ids = values.list(LOST_VOTERS).iter().map(String::as_str);
    let parse = |id| Uuid::parse(id).ok_or_else(|| ConfigError::value(LOST_VOTERS, id, "Expected a directory id"));
    ids.filter(|id| !id.is_empty()).map(parse).collect()
}

/// Listener names with their security protocols. If the map is not configured, controller listeners use PLAINTEXT,
/// unless another listener is secure.
fn protocols(given: &Properties, values: &Values) -> Result<ProtocolMap, ConfigError> {
    let mut map = listener::parse_protocol_map(values.text("listener.security.protocol.map").unwrap_or(""))?;
    if given.contains_key("listener.security.protocol.map") {
        return Ok(map);
    }
    let is_secure = |name: &str| matches!(name, "SSL" | "SASL_SSL" | "SASL_PLAINTEXT");
    for entry in values.list("listeners") {
        let Some((name, _)) = entry.split_once(':') else {
            let needed = "Unable to parse a listener name; expected name://host:port";
            return Err(ConfigError::value("listeners", entry, needed));
        };
        if is_secure(&name.to_uppercase()) {
            return Ok(map);
        }
    }
    let controllers = values.list("controller.listener.names");
    if !controllers.iter().any(|name| is_secure(name)) {
        map.extend(
            controllers
                .iter()
                .map(|name| (name.clone(), SecurityProtocol::Plaintext)),
        );
    }
    Ok(map)
}

/// Name and protocol of the inter-broker listener. Without `inter.broker.listener.name`, it is named after
/// `security.inter.broker.protocol`.
fn inter_broker(
    given: &Properties,
    values: &Values,
    protocols: &ProtocolMap,
) -> Result<(String, SecurityProtocol), ConfigError> {
    let Some(name) = values.text("inter.broker.listener.name") else {
        let protocol = values
            .text("security.inter.broker.protocol")
            .and_then(SecurityProtocol::from_name);
        let protocol = protocol.unwrap_or(SecurityProtocol::Plaintext);
        return Ok((protocol.name().to_owned(), protocol));
    };
    if given.contains_key("security.inter.broker.protocol") {
        let text = "Only one of inter.broker.listener.name and security.inter.broker.protocol should be set.";
        return Err(ConfigError::Invalid(text.to_owned()));
    }
    let name = listener::normalized(name).map_err(ConfigError::Invalid)?;
    match protocols.get(&name) {
        Some(protocol) => Ok((name, *protocol)),
        None => Err(ConfigError::Invalid(format!(
            "Listener with name {name} defined in inter.broker.listener.name not found in \
             listener.security.protocol.map."
        ))),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn kafkas_default_size_of_a_socket_buffer_is_left_to_the_operating_system() {
        for (key, default) in SOCKET_BUFFERS.into_iter().zip(["102400", "102400", "65536"]) {
            for (text, expected) in [(default, None), ("-1", None), ("4096", Some(4096))] {
                let given = Properties::from([(key.to_owned(), text.to_owned())]);
                let config = BrokerConfig::from_properties(&given).unwrap();
                assert_eq!(config.socket_buffer(key), expected, "{key}={text}");
            }
        }
    }

    fn config(lines: &str) -> Result<BrokerConfig, ConfigError> {
        let given = crate::properties::parse(&lines.replace("; ", "\n")).expect("notation");
        BrokerConfig::from_properties(&given)
    }

    fn shown(endpoints: &[Endpoint]) -> String {
        endpoints.iter().map(Endpoint::to_string).collect::<Vec<_>>().join(",")
    }

    const COMBINED: &str = "process.roles=broker,controller; node.id=1; controller.listener.names=CONTROLLER; \
                            listeners=PLAINTEXT://:9092,CONTROLLER://:9093; controller.quorum.bootstrap.servers=h:9093";

    #[test]
    fn the_default_configuration_is_a_single_node_on_localhost() {
        let node = config("").expect("defaults");
        assert_eq!(
            node.roles,
            Roles {
                broker: true,
                controller: true
            }
        );
        assert_eq!((node.node_id, node.log_dirs()), (1, &["./ottla-data".to_owned()][..]));
        assert_eq!(shown(&node.listeners), "PLAINTEXT://localhost:9092");
        assert_eq!(shown(&node.advertised_broker_listeners()), "PLAINTEXT://localhost:9092");
        assert_eq!(node.controller_listeners().count(), 0);
        assert_eq!(
            shown(&node.advertised_controller_listeners()),
            "CONTROLLER://localhost:9093"
        );
    }

    #[test]
    fn the_rate_of_log_verification_must_be_a_number() {
        let rate = |text: &str| {
            config(&format!("ottla.log.scrub.bytes.per.second={text}")).map(|node| node.verified_bytes_per_second)
        };
        let rates = ["0", "1000", "-1", "fast"].map(|text| rate(text).ok());
        assert_eq!(rates, [Some(0), Some(1000), None, None]);
    }

    #[test]
    fn zookeeper_based_configurations_are_read_as_a_single_node() {
        let node =
            config("broker.id=3; listeners=PLAINTEXT://:9095; log.dir=/d; zookeeper.connect=z:2181").expect("old");
        assert_eq!(
            (node.node_id, node.log_dirs(), node.metadata_log_dir()),
            (3, &["/d".to_owned()][..], "/d")
        );
        assert_eq!(node.unknown_keys(), ["zookeeper.connect"]);
        assert_eq!(node.given().get("node.id").map(String::as_str), Some("3"));
    }

    #[test]
    fn advertised_listeners_are_derived_from_other_configs_if_not_set() {
        for (lines, brokers, controllers) in [
            ("", "PLAINTEXT://:9092", "CONTROLLER://:9093"),
            (
                "advertised.listeners=PLAINTEXT://a:1,CONTROLLER://b:2",
                "PLAINTEXT://a:1",
                "CONTROLLER://b:2",
            ),
            (
                "controller.quorum.voters=1@v:7",
                "PLAINTEXT://:9092",
                "CONTROLLER://v:7",
            ),
            (
                "listeners=PLAINTEXT://x:0, CONTROLLER://0.0.0.0:4,",
                "PLAINTEXT://x:0",
                "CONTROLLER://:4",
            ),
            // Apache Kafka refuses this configuration, because it cannot advertise a different address to each client.
            (
                "listeners=PLAINTEXT://0.0.0.0:1,CONTROLLER://:4",
                "PLAINTEXT://:1",
                "CONTROLLER://:4",
            ),
        ] {
            let node = config(&format!("{COMBINED}; {lines}")).expect(lines);
            assert_eq!(shown(&node.advertised_broker_listeners()), brokers, "{lines}");
            assert_eq!(shown(&node.advertised_controller_listeners()), controllers, "{lines}");
        }
    }

    #[test]
    fn invalid_configurations_are_refused_with_kafkas_messages() {
        let addresses =
            "advertised.listeners cannot use the nonroutable meta-address 0.0.0.0. Use a routable IP address.";
        for (lines, message) in [
            (
                "broker.id=2",
                "You must set `node.id` to the same value as `broker.id`.",
            ),
            (
                "process.roles=boss",
                "Invalid value boss for configuration process.roles: String must be one of: broker, controller",
            ),
            (
                "log.retention.ms=0",
                "log.retention.ms must be unlimited (-1) or, greater than or equal to 1",
            ),
            ("log.roll.ms=0", "log.roll.ms must be greater than or equal to 1"),
            (
                "log.cleaner.threads=0",
                "log.cleaner.dedupe.buffer.size must be at least 1MB per cleaner thread.",
            ),
            (
                "replica.lag.time.max.ms=1",
                "replica.fetch.wait.max.ms should always be less than or equal to replica.lag.time.max.ms to prevent frequent changes in ISR",
            ),
            (
                "controller.quorum.bootstrap.servers=",
                "If using process.roles, either controller.quorum.bootstrap.servers must contain the set of bootstrap controllers or controller.quorum.voters must contain a parseable set of controllers.",
            ),
            (
                "controller.quorum.voters=2@h:1",
                "If process.roles contains the 'controller' role, the node id 1 must be included in the set of voters controller.quorum.voters=Set(2)",
            ),
            (
                "controller.listener.names=CONTROLLER,X",
                "controller.listener.names must only contain values appearing in the 'listeners' configuration when running the KRaft controller role",
            ),
            (
                "process.roles=broker",
                "controller.listener.names must not contain a value appearing in the 'listeners' configuration when running KRaft with just the broker role",
            ),
            (
                "process.roles=controller",
                "The listeners config must only contain KRaft controller listeners from controller.listener.names when process.roles=controller",
            ),
            (
                "controller.quorum.voters=1@0.0.0.0:1",
                "Host string (0.0.0.0) is not routeable",
            ),
            ("listeners=,", "Configuration 'listeners' values must not be empty."),
            (
                "principal.builder.class=a.B",
                "Invalid value a.B for configuration principal.builder.class: Class a.B could not be found.",
            ),
            (
                "authorizer.class.name=a.B",
                "Invalid value a.B for configuration authorizer.class.name: Class a.B could not be found.",
            ),
            (
                "authorizer.class.name=kafka.security.authorizer.AclAuthorizer",
                "Invalid value kafka.security.authorizer.AclAuthorizer for configuration authorizer.class.name: Class kafka.security.authorizer.AclAuthorizer could not be found. It needs ZooKeeper, and its replacement is org.apache.kafka.metadata.authorizer.StandardAuthorizer",
            ),
            (
                "listener.name.plaintext.principal.builder.class=a.B",
                "Invalid value a.B for configuration principal.builder.class: Class a.B could not be found.",
            ),
            (
                "listener.name.plaintext.plain.sasl.server.callback.handler.class=a.B",
                "Invalid value a.B for configuration sasl.server.callback.handler.class: Class a.B could not be found.",
            ),
            (
                "listeners=CONTROLLER://:1",
                "There must be at least one broker advertised listener. Perhaps all listeners appear in controller.listener.names?",
            ),
            (
                "inter.broker.listener.name=SSL",
                "inter.broker.listener.name must be a listener name defined in advertised.listeners. The valid options based on currently configured listeners are PLAINTEXT",
            ),
            (
                "inter.broker.listener.name=X",
                "Listener with name X defined in inter.broker.listener.name not found in listener.security.protocol.map.",
            ),
            (
                "inter.broker.listener.name=PLAINTEXT; security.inter.broker.protocol=SSL",
                "Only one of inter.broker.listener.name and security.inter.broker.protocol should be set.",
            ),
            (
                "advertised.listeners=PLAINTEXT://h:1,SSL://h:2",
                "advertised.listeners listener names must be equal to or a subset of the ones defined in listeners. Found PLAINTEXT,SSL. The valid options based on the current configuration are CONTROLLER,PLAINTEXT",
            ),
            ("advertised.listeners=PLAINTEXT://0.0.0.0:1", addresses),
            (
                "cordoned.log.dirs=/none",
                "All entries in cordoned.log.dirs must match log.dirs or log.dir entries by absolute path. Missing entries: /none",
            ),
            (
                "queued.max.request.bytes=1",
                "queued.max.request.bytes must be larger or equal to socket.request.max.bytes",
            ),
            (
                "max.connections.per.ip=0",
                "max.connections.per.ip can be set to zero only if max.connections.per.ip.overrides property is set.",
            ),
            (
                "max.connections.per.ip.overrides=a b:1",
                "max.connections.per.ip.overrides contains invalid addresses : a b",
            ),
            (
                "connections.max.idle.ms=100",
                "connection.failed.authentication.delay.ms=100 should always be less than connections.max.idle.ms=100 to prevent failed authentication responses from timing out",
            ),
            (
                "early.start.listeners=SSL",
                "early.start.listeners contains listener SSL, but this is not contained in listeners or controller.listener.names",
            ),
            (
                "group.coordinator.rebalance.protocols=consumer",
                "Disabling the 'classic' protocol is not supported.",
            ),
            (
                "listener.security.protocol.map=PLAINTEXT:TLS",
                "Invalid security protocol `TLS` defined in listener.security.protocol.map: expected one of PLAINTEXT, SSL, SASL_PLAINTEXT, SASL_SSL",
            ),
            (
                "listener.security.protocol.map=PLAINTEXT:PLAINTEXT",
                "Error creating broker listeners from '[PLAINTEXT://:9092, CONTROLLER://:9093]': No security protocol defined for listener CONTROLLER",
            ),
            (
                "listeners=SASL_PLAINTEXT://:1,CONTROLLER://:2; security.inter.broker.protocol=SASL_PLAINTEXT; sasl.enabled.mechanisms=PLAIN; listener.security.protocol.map=CONTROLLER:PLAINTEXT,SASL_PLAINTEXT:SASL_PLAINTEXT",
                "sasl.mechanism.inter.broker.protocol must be included in sasl.enabled.mechanisms when SASL is used for inter-broker communication",
            ),
        ] {
            let refused = config(&format!("{COMBINED}; {lines}"))
                .map(|_| ())
                .map_err(|error| error.to_string());
            assert_eq!(refused, Err(message.to_owned()), "{lines}");
        }
        let without_id = config("process.roles=broker; controller.listener.names=C")
            .map(|_| ())
            .map_err(|e| e.to_string());
        assert_eq!(
            without_id,
            Err("Missing required configuration \"node.id\" which has no default value.".to_owned())
        );
    }

    #[test]
    fn brokers_and_controllers_can_be_separate_nodes() {
        let broker = config(
            "process.roles=broker; node.id=2; controller.listener.names=C,D; listeners=PLAINTEXT://:9092; \
             controller.quorum.voters=1@h:9093",
        );
        let broker = broker.expect("a broker");
        assert_eq!(broker.protocols.get("C"), Some(&SecurityProtocol::Plaintext));
        assert_eq!(broker.warnings.len(), 1);
        let controller = "process.roles=controller; node.id=1; controller.listener.names=C; listeners=C://:9093; \
                          controller.quorum.voters=1@h:9093";
        assert_eq!(
            shown(
                &config(controller)
                    .expect("a controller")
                    .advertised_controller_listeners()
            ),
            "C://h:9093"
        );
    }

    #[test]
    fn listener_configs_take_precedence_over_general_ones() {
        let node = config("listener.name.plaintext.max.connections=5; max.connections=9").expect("valid");
        assert_eq!(node.listener_value("PLAINTEXT", "max.connections"), Ok(Value::Int(5)));
        assert_eq!(node.listener_value("OTHER", "max.connections"), Ok(Value::Int(9)));
    }
}
