//! Parses the addresses of controllers: `id@host:port` and `host:port`.

use crate::error::ConfigError;
use ottla_types::NodeId;

/// The part of an address that cannot be parsed.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum AddressError {
    #[error("Failed to parse host name")]
    Host,
    #[error("Failed to parse host port")]
    Port,
}

/// Host and port of a controller or broker.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Address {
    /// A name or an IP address. An IPv6 address has no brackets here.
    pub host: String,
    pub port: i32,
}

/// Parses `controller.quorum.voters`.
pub(crate) fn parse_voters(entries: &[String]) -> Result<Vec<(NodeId, Address)>, ConfigError> {
    entries.iter().map(|entry| parse_voter(entry)).collect()
}

fn parse_voter(entry: &str) -> Result<(NodeId, Address), ConfigError> {
    let mut parts: Vec<&str> = entry.split('@').collect();
    // Drop empty parts at the end, as Java's `String.split` does.
    while parts.last() == Some(&"") {
        parts.pop();
    }
    let [id, address] = parts[..] else {
        return Err(ConfigError::Invalid(
            "Invalid configuration value for controller.quorum.voters. Each entry should be in the form \
             `{id}@{host}:{port}`."
                .to_owned(),
        ));
    };
    let parsed = id.parse::<NodeId>();
    let id = parsed.map_err(|_| ConfigError::Invalid(format!("Failed to parse voter ID as an integer from {id}")))?;
    let address = parse_address(address).map_err(|error| {
        ConfigError::Invalid(format!(
            "{error} from entry {entry} for the configuration controller.quorum.voters. Each \
             entry should be in the form `{{id}}@{{host}}:{{port}}`."
        ))
    })?;
    Ok((id, address))
}

/// Parses an entry of `controller.quorum.bootstrap.servers`.
pub(crate) fn parse_server(entry: &str) -> Result<Address, ConfigError> {
    parse_address(entry).map_err(|error| {
        ConfigError::Invalid(format!(
            "{error} from {entry} for the configuration controller.quorum.bootstrap.servers. Each \
             entry should be in the form \"{{host}}:{{port}}\""
        ))
    })
}

/// Parses `host:port`, optionally with a protocol in front and brackets around the host.
pub fn parse_address(text: &str) -> Result<Address, AddressError> {
    let address = match text.split_once("://") {
        Some((protocol, rest))
            if protocol
                .chars()
                .all(|character| is_host_char(character) && character != ':') =>
        {
            rest
        }
        _ => text,
    };
    let (host, port) = address.rsplit_once(':').ok_or(AddressError::Host)?;
    let host = host.strip_prefix('[').unwrap_or(host);
    let host = host.strip_suffix(']').unwrap_or(host);
    if port.is_empty() || !port.bytes().all(|byte| byte.is_ascii_digit()) || !is_host(host) {
        return Err(AddressError::Host);
    }
    let port = port.parse().map_err(|_| AddressError::Port)?;
    Ok(Address {
        host: host.to_owned(),
        port,
    })
}

/// Whether the text contains only characters that are allowed in host names and IP addresses.
pub(crate) fn is_host(text: &str) -> bool {
    text.chars().all(is_host_char)
}

fn is_host_char(character: char) -> bool {
    character.is_ascii_alphanumeric() || "-%._:".contains(character)
}
