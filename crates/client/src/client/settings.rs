//! Settings of a client: bootstrap servers, and the properties of Kafka's clients.

pub use crate::peers::login::Login;
use ottla_config::voters::{Address, parse_address};
use ottla_config::{ConfigError, Properties};
use ottla_security::tls::client_security;
use ottla_tls::Security;
use std::time::Duration;

/// The default of `default.api.timeout.ms`.
pub(super) const DEFAULT_TIMEOUT_MS: u64 = 60_000;

/// The settings of a client.
#[derive(Clone)]
pub struct ClientSettings {
    pub bootstrap: Vec<Address>,
    /// Whether the bootstrap servers are controllers.
    pub controllers: bool,
    /// An address of this machine. The certificate of the broker there need not match the host name.
    pub home: Option<Address>,
    /// TLS or plaintext.
    pub security: Security,
    /// `None` if the security protocol does not use SASL.
    pub login: Option<Login>,
    pub client_id: String,
    /// Maximum time for a call, including all attempts (`default.api.timeout.ms`).
    pub timeout: Duration,
    /// Maximum time without data after a request (`request.timeout.ms`).
    pub request_timeout: Duration,
    /// Maximum time to open a connection (`socket.connection.setup.timeout.ms`).
    pub connect_timeout: Duration,
    /// A larger response is an error. `None` allows any size.
    pub max_response_bytes: Option<usize>,
}

impl ClientSettings {
    /// `default_id` is the default client id. An error is one line for the user. This call may block, because the login
    /// may need a token from an identity provider.
    pub fn new(bootstrap: &str, given: &Properties, default_id: &str) -> Result<ClientSettings, ConfigError> {
        let milliseconds = |key: &str, default: u64| match given.get(key) {
            None => Ok(Duration::from_millis(default)),
            Some(text) => text.trim().parse().map(Duration::from_millis).map_err(|_| {
                ConfigError::Invalid(format!(
                    "Invalid value {text} for configuration {key}: Not a number of type INT"
                ))
            }),
        };
        let login = Login::of_client(given)?;
        login.as_ref().map_or(Ok(()), Login::check)?;
        Ok(ClientSettings {
            bootstrap: servers(bootstrap)?,
            controllers: false,
            home: None,
            security: client_security(given)?,
            login,
            client_id: given.get("client.id").cloned().unwrap_or_else(|| default_id.to_owned()),
            timeout: milliseconds("default.api.timeout.ms", DEFAULT_TIMEOUT_MS)?,
            request_timeout: milliseconds("request.timeout.ms", 30_000)?,
            connect_timeout: milliseconds("socket.connection.setup.timeout.ms", 10_000)?,
            max_response_bytes: None,
        })
    }
}

fn servers(list: &str) -> Result<Vec<Address>, ConfigError> {
    let entries = list.split(',').map(str::trim).filter(|entry| !entry.is_empty());
    let servers: Result<Vec<Address>, ConfigError> = entries
        .map(|entry| {
            parse_address(entry).map_err(|_| ConfigError::Invalid(format!("Invalid url in bootstrap.servers: {entry}")))
        })
        .collect();
    match servers? {
        servers if servers.is_empty() => Err(ConfigError::Invalid(
            "No resolvable bootstrap urls given in bootstrap.servers".into(),
        )),
        servers => Ok(servers),
    }
}
