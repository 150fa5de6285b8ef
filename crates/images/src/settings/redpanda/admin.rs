//! Where the admin API listens, and how it is protected.

use crate::settings::redpanda::certificates::Certificates;
use crate::settings::redpanda::{Settings, listeners};
use ottla_config::Properties;
use std::net::{IpAddr, Ipv4Addr, SocketAddr};

const DEFAULT_PORT: u16 = 9644;

/// The settings of the admin API. Only the first listener in `admin` is opened.
pub struct AdminApi {
    pub address: SocketAddr,
    /// Whether callers must log in (`admin_api_require_auth`).
    pub is_guarded: bool,
    /// The users that may then call it.
    pub superusers: Vec<String>,
    /// Kafka's keys for TLS, with paths in place of certificates; `None` for plain text.
    pub certificates: Option<Properties>,
}

impl AdminApi {
    pub fn read(settings: &Settings) -> Result<AdminApi, String> {
        let mut listeners = listeners::read(settings, "admin", DEFAULT_PORT)?;
        if listeners.is_empty() {
            listeners = listeners::parse(&format!(":{DEFAULT_PORT}"));
        }
        let first = &listeners[0];
        let (host, port) = first.address.rsplit_once(':').unwrap_or_default();
        // Any other host name is that of the container, by which others reach it.
        let named = if host == "localhost" {
            Ipv4Addr::LOCALHOST
        } else {
            Ipv4Addr::UNSPECIFIED
        };
        let ip = host.parse().unwrap_or(IpAddr::V4(named));
        let all = Certificates::read(settings, "admin_api_tls", Some(&listeners))?;
        let own = all.into_iter().find(|certificates| certificates.name == first.name);
        Ok(AdminApi {
            address: SocketAddr::new(ip, port.parse().unwrap_or(DEFAULT_PORT)),
            is_guarded: settings.get("admin_api_require_auth").boolean(false)?,
            superusers: superusers(settings)?,
            certificates: own.map(|certificates| certificates.keys),
        })
    }
}

fn superusers(settings: &Settings) -> Result<Vec<String>, String> {
    let mut names = Vec::new();
    for item in settings.get("superusers").items() {
        // In `super.users`, a semicolon would begin another user.
        let name = item.text()?.filter(|name| !name.contains(';'));
        names.push(
            name.ok_or_else(|| item.error("expected a name without a semicolon"))?
                .to_owned(),
        );
    }
    Ok(names)
}
