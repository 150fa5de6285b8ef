//! Redpanda's listeners, from lists like `kafka_api` and from options like `--kafka-addr`.

use crate::settings::redpanda::Settings;

/// Name of listeners for which none is given.
pub const UNNAMED: &str = "DEFAULT";

/// A listener in Redpanda's configuration.
pub struct Listener {
    pub name: String,
    /// Address as `HOST:PORT`.
    pub address: String,
    /// Without a method, `enable_sasl` decides.
    pub method: Option<Authentication>,
}

/// A listener's `authentication_method`.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Authentication {
    Anonymous,
    Sasl,
    ClientCertificate,
    HttpBasic,
}

/// Returns the listeners for Kafka's clients. `option`, the value of `--kafka-addr`, replaces those of the file, but
/// keeps their authentication.
pub fn for_clients(settings: &Settings, option: Option<&str>) -> Result<Vec<Listener>, String> {
    let configured = read(settings, "kafka_api", 9092)?;
    let mut opened = parse(option.unwrap_or_default());
    if opened.is_empty() {
        return Ok(if configured.is_empty() {
            parse("0.0.0.0:9092")
        } else {
            configured
        });
    }
    for Listener { name, method, .. } in configured {
        if method.is_some_and(|method| method != Authentication::Anonymous) {
            let missing = || format!("kafka_api: {name} has an authentication_method, but is not in --kafka-addr");
            let same = opened.iter_mut().find(|listener| listener.name == name);
            same.ok_or_else(missing)?.method = method;
        }
    }
    Ok(opened)
}

/// Parses a list of listeners like `A://h:1,h:2`.
pub fn parse(list: &str) -> Vec<Listener> {
    let entries = list.split(',').map(str::trim).filter(|entry| !entry.is_empty());
    let split = |entry: &str| {
        let (name, address) = entry.split_once("://").unwrap_or((UNNAMED, entry));
        Listener {
            name: name.to_owned(),
            address: address.to_owned(),
            method: None,
        }
    };
    entries.map(split).collect()
}

/// Reads the listeners below a key. An unknown field is an error, because it may be a misspelled security setting.
pub fn read(settings: &Settings, key: &str, default_port: u16) -> Result<Vec<Listener>, String> {
    let mut listeners = Vec::new();
    for entry in settings.get(key).items() {
        entry.allow_only(&["name", "address", "port", "authentication_method"])?;
        let field = entry.get("authentication_method");
        let method = match field.text()? {
            None => None,
            Some("none") => Some(Authentication::Anonymous),
            Some("http_basic") if key == "schema_registry_api" => Some(Authentication::HttpBasic),
            Some(_) if key == "schema_registry_api" => return Err(field.error("expected none or http_basic")),
            Some(_) if key != "kafka_api" => return Err(field.error("only supported in kafka_api")),
            Some("sasl") => Some(Authentication::Sasl),
            Some("mtls_identity") => Some(Authentication::ClientCertificate),
            Some(_) => return Err(field.error("expected none, sasl or mtls_identity")),
        };
        let host = entry.get("address").text()?.unwrap_or_default();
        listeners.push(Listener {
            name: entry.get("name").text()?.unwrap_or(UNNAMED).to_owned(),
            address: format!("{host}:{}", entry.get("port").port(default_port)?),
            method,
        });
    }
    Ok(listeners)
}
