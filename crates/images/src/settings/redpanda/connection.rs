//! Tells `rpk` how to reach the brokers and the admin API: converts its keys to the properties of Kafka's clients.
//!
//! Without `brokers`, `rpk` connects to the node on the same machine, and takes address and certificates from the
//! node's own configuration file.

use crate::settings::jaas;
use crate::settings::redpanda::certificates::Certificates;
use crate::settings::redpanda::{AdminApi, Settings, listeners};
use ottla_config::Properties;
use std::collections::BTreeMap;

/// The keys of `rpk`, as in `-X KEY=VALUE`.
pub type Keys = BTreeMap<String, String>;

const DEFAULT_BROKERS: &str = "localhost:9092";
const DEFAULT_MECHANISM: &str = "SCRAM-SHA-256";

/// Addresses, and the client properties to connect to them. Certificates are still given as paths of files.
#[derive(Debug, PartialEq, Eq)]
pub struct ConnectionSettings {
    pub servers: String,
    pub properties: Properties,
}

/// Returns how to reach the brokers. `file` is the text of the node's configuration. The security protocol follows from
/// the keys: SASL if there is a `user`, and TLS if the `tls.` keys or the node's own listener ask for it.
pub fn to_brokers(keys: &Keys, file: &str) -> Result<ConnectionSettings, String> {
    let named = value_of(keys, "brokers");
    let settings = parse(file)?;
    let mut all = Certificates::read(&settings, "kafka_api_tls", None)?.into_iter();
    let own = listeners::read(&settings, "kafka_api", 9092)?
        .into_iter()
        .next()
        .filter(|_| named.is_none());
    let certificates = own
        .as_ref()
        .and_then(|listener| all.find(|certificates| certificates.name == listener.name));
    let secured = match tls(keys, "tls.")? {
        Some(secured) => Some(secured),
        None => certificates.map(|certificates| of_this_node(&certificates.keys)),
    };
    if secured.is_none() {
        allow_plain_text(&settings, "kafka_api", keys, "tls.")?;
    }
    let login = value_of(keys, "user").map(|user| login(user, keys));
    let protocol = match (login.is_some(), secured.is_some()) {
        (true, true) => "SASL_SSL",
        (true, false) => "SASL_PLAINTEXT",
        (false, true) => "SSL",
        (false, false) => "PLAINTEXT",
    };
    let mut properties = Properties::from([("security.protocol".to_owned(), protocol.to_owned())]);
    properties.extend(secured.into_iter().flatten().chain(login.into_iter().flatten()));
    let here = own.map(|listener| listener.address.replace("0.0.0.0", "localhost"));
    Ok(ConnectionSettings {
        servers: named
            .map(str::to_owned)
            .or(here)
            .unwrap_or_else(|| DEFAULT_BROKERS.to_owned()),
        properties,
    })
}

/// Returns how to reach the admin API. The login is not among the properties, because it is sent as an HTTP header.
pub fn to_administration(keys: &Keys, file: &str) -> Result<ConnectionSettings, String> {
    let named = value_of(keys, "admin.hosts");
    let settings = parse(file)?;
    let own = AdminApi::read(&settings)?;
    let here = if own.address.ip().is_unspecified() {
        format!("localhost:{}", own.address.port())
    } else {
        own.address.to_string()
    };
    let certificates = own.certificates.filter(|_| named.is_none());
    let secured = tls(keys, "admin.tls.")?.or_else(|| certificates.map(|keys| of_this_node(&keys)));
    if secured.is_none() {
        allow_plain_text(&settings, "admin_api", keys, "admin.tls.")?;
    }
    let protocol = if secured.is_some() { "SSL" } else { "PLAINTEXT" };
    let mut properties = secured.unwrap_or_default();
    properties.insert("security.protocol".to_owned(), protocol.to_owned());
    Ok(ConnectionSettings {
        servers: named.map_or(here, str::to_owned),
        properties,
    })
}

fn parse(file: &str) -> Result<Settings, String> {
    let mut settings = Settings::default();
    settings
        .add_file(file)
        .map_err(|reason| format!("redpanda.yaml: {reason}"))?;
    Ok(settings)
}

/// Fails if only the file's section `rpk` asks for TLS. It is not translated, so passwords would be sent unencrypted.
fn allow_plain_text(settings: &Settings, api: &str, keys: &Keys, prefix: &str) -> Result<(), String> {
    let tls = settings.get("rpk").get(api).get("tls");
    if tls.is_set() && tls.get("enabled").boolean(true)? && value_of(keys, &format!("{prefix}enabled")).is_none() {
        return Err(tls.error(&format!("not supported; use -X {prefix}enabled and -X {prefix}ca")));
    }
    Ok(())
}

/// Returns the trimmed value of a key. An empty one counts as missing.
fn value_of<'k>(keys: &'k Keys, key: &str) -> Option<&'k str> {
    keys.get(key)
        .map(|value| value.trim())
        .filter(|value| !value.is_empty())
}

/// Returns the SASL properties for a user. Every mechanism but PLAIN uses the login module for SCRAM.
fn login(user: &str, keys: &Keys) -> Properties {
    let mechanism = value_of(keys, "sasl.mechanism")
        .unwrap_or(DEFAULT_MECHANISM)
        .to_uppercase();
    let module = if mechanism == "PLAIN" { jaas::PLAIN } else { jaas::SCRAM };
    let password = keys.get("pass").map_or("", String::as_str);
    let login = jaas::login(module, [("username", user), ("password", password)]);
    [("sasl.mechanism", mechanism), ("sasl.jaas.config", login)]
        .map(|(key, value)| (key.to_owned(), value))
        .into()
}

/// Returns the TLS properties, or `None` without TLS. A certificate file turns TLS on. `prefix` is `tls.` for the
/// brokers or `admin.tls.` for the admin API. `insecure_skip_verify` is refused.
fn tls(keys: &Keys, prefix: &str) -> Result<Option<Properties>, String> {
    let of = |name: &str| value_of(keys, &format!("{prefix}{name}"));
    let is_true = |name: &str| match of(name).map(str::to_lowercase).as_deref() {
        None | Some("false" | "f" | "0") => Ok(false),
        Some("true" | "t" | "1") => Ok(true),
        Some(other) => Err(format!("{prefix}{name} must be true or false, not {other}")),
    };
    if is_true("insecure_skip_verify")? {
        return Err(format!(
            "{prefix}insecure_skip_verify is not supported: name the trusted certificate in {prefix}ca"
        ));
    }
    let mut secured = Properties::new();
    for (name, store, content) in [
        ("ca", "truststore", "certificates"),
        ("cert", "keystore", "certificate.chain"),
        ("key", "keystore", "key"),
    ] {
        if let Some(path) = of(name) {
            secured.insert(format!("ssl.{store}.{content}"), path.to_owned());
            secured.insert(format!("ssl.{store}.type"), "PEM".to_owned());
        }
    }
    let is_wanted = is_true("enabled")? || !secured.is_empty();
    Ok(is_wanted.then_some(secured))
}

/// TLS properties of a client on the same machine, from the listener's own keys. The client trusts exactly the
/// listener's certificate, whatever its host name. It uses the key only if the listener asks for client certificates,
/// because the caller may not be allowed to read the key file.
fn of_this_node(keys: &Properties) -> Properties {
    let mut own = if keys.contains_key("ssl.client.auth") {
        keys.clone()
    } else {
        Properties::new()
    };
    own.remove("ssl.client.auth");
    let chain = keys.get("ssl.keystore.certificate.chain").cloned();
    let trusted = [
        ("ssl.truststore.certificates", chain.unwrap_or_default()),
        ("ssl.truststore.type", "PEM".to_owned()),
        ("ssl.endpoint.identification.algorithm", String::new()),
    ];
    own.extend(trusted.map(|(key, value)| (key.to_owned(), value)));
    own
}

#[cfg(test)]
mod tests {
    use super::*;

    const FILE: &str = "
redpanda:
  kafka_api:
    - address: 0.0.0.0
      name: external
      port: 19092
  admin_api_tls:
    - enabled: true
      cert_file: admin.pem
      key_file: admin.key
  kafka_api_tls:
    - name: external
      enabled: true
      cert_file: cert.pem
      key_file: key.pem
      truststore_file: clients.pem
      require_client_auth: true
";

    fn keys(text: &str) -> Keys {
        let pairs = text.split_whitespace().filter_map(|pair| pair.split_once('='));
        pairs.map(|(key, value)| (key.to_owned(), value.to_owned())).collect()
    }

    #[test]
    fn rpk_settings_become_kafka_client_properties() {
        for (given, servers, protocol, key, value) in [
            ("", "localhost:9092", "PLAINTEXT", "sasl.mechanism", None),
            (
                "brokers=a:1,b:2 tls.enabled=true",
                "a:1,b:2",
                "SSL",
                "ssl.truststore.type",
                None,
            ),
            (
                "tls.ca=x.pem",
                "localhost:9092",
                "SSL",
                "ssl.truststore.certificates",
                Some("x.pem"),
            ),
            (
                "tls.enabled=false",
                "localhost:9092",
                "PLAINTEXT",
                "sasl.mechanism",
                None,
            ),
            (
                "user=a pass=b",
                "localhost:9092",
                "SASL_PLAINTEXT",
                "sasl.mechanism",
                Some("SCRAM-SHA-256"),
            ),
            (
                "user=a sasl.mechanism=scram-sha-512",
                "localhost:9092",
                "SASL_PLAINTEXT",
                "sasl.mechanism",
                Some("SCRAM-SHA-512"),
            ),
            (
                "user=a pass=b sasl.mechanism=PLAIN tls.cert=c tls.key=k",
                "localhost:9092",
                "SASL_SSL",
                "sasl.jaas.config",
                Some(r#"org.apache.kafka.common.security.plain.PlainLoginModule required username="a" password="b";"#),
            ),
        ] {
            let way = to_brokers(&keys(given), "").expect(given);
            assert_eq!(
                (way.servers.as_str(), way.properties["security.protocol"].as_str()),
                (servers, protocol),
                "{given}"
            );
            assert_eq!(way.properties.get(key).map(String::as_str), value, "{given}");
        }
        assert!(to_brokers(&keys(""), "rpk: {kafka_api: {tls: {}}}").is_err());
        for wrong in ["tls.enabled=maybe", "tls.insecure_skip_verify=true"] {
            assert!(to_brokers(&keys(wrong), "").is_err(), "{wrong}");
        }
    }

    #[test]
    fn rpk_uses_tls_for_a_local_tls_node_and_trusts_its_certificate() {
        for (way, servers, chain, key) in [
            (
                to_brokers(&keys("user=a"), FILE),
                "localhost:19092",
                "cert.pem",
                Some("key.pem"),
            ),
            (to_administration(&keys(""), FILE), "localhost:9644", "admin.pem", None),
        ] {
            let way = way.unwrap();
            assert_eq!(way.servers, servers);
            assert!(way.properties["security.protocol"].ends_with("SSL"));
            assert_eq!(way.properties["ssl.truststore.certificates"], chain);
            assert_eq!(way.properties["ssl.endpoint.identification.algorithm"], "");
            // The private key is read only if the client must show a certificate.
            assert_eq!(way.properties.get("ssl.keystore.key").map(String::as_str), key);
        }
        for way in [
            to_brokers(&keys("brokers=a:1"), FILE),
            to_administration(&keys("admin.hosts=a:1"), FILE),
        ] {
            assert_eq!(way.unwrap().properties["security.protocol"], "PLAINTEXT");
        }
    }
}
