//! The TLS settings of listeners, from `kafka_api_tls` and `admin_api_tls`.

use crate::settings::redpanda::listeners::{Listener, UNNAMED};
use crate::settings::redpanda::settings::{Setting, Settings};
use ottla_config::Properties;
use ottla_config::listener::listener_key;

/// Fields with files, and the Kafka keys that take their content.
const FILES: [(&str, &str); 3] = [
    ("cert_file", "ssl.keystore.certificate.chain"),
    ("key_file", "ssl.keystore.key"),
    ("truststore_file", "ssl.truststore.certificates"),
];

/// The TLS settings of a listener.
#[derive(Debug, PartialEq, Eq)]
pub struct Certificates {
    /// Name of the listener.
    pub name: String,
    /// Kafka's keys. Their values are still the paths of the files.
    pub keys: Properties,
}

impl Certificates {
    /// Reads the entries below `key` that have TLS enabled. Each must name one of the `listeners`, if those are known.
    pub fn read(settings: &Settings, key: &str, listeners: Option<&[Listener]>) -> Result<Vec<Certificates>, String> {
        let mut all: Vec<Certificates> = Vec::new();
        for entry in settings.get(key).items() {
            let Some(keys) = kafka_keys(&entry)? else { continue };
            let field = entry.get("name");
            let name = field.text()?.unwrap_or(UNNAMED).to_owned();
            if listeners.is_some_and(|listeners| listeners.iter().all(|listener| listener.name != name)) {
                return Err(field.error("expected the name of a listener"));
            }
            if all.iter().any(|known| known.name == name) {
                return Err(field.error("this listener already has TLS settings"));
            }
            all.push(Certificates { name, keys });
        }
        Ok(all)
    }

    /// Returns the keys with the prefix of this listener.
    pub fn keys(&self) -> impl Iterator<Item = (String, String)> {
        let own = |(key, value): (&String, &String)| (listener_key(&self.name, key), value.clone());
        self.keys.iter().map(own)
    }
}

/// Translates one entry. Returns `None` if it has TLS switched off.
fn kafka_keys(entry: &Setting<'_>) -> Result<Option<Properties>, String> {
    entry.allow_only(&[
        "name",
        "enabled",
        "require_client_auth",
        "cert_file",
        "key_file",
        "truststore_file",
    ])?;
    let checks_clients = entry.get("require_client_auth").boolean(false)?;
    let enabled = entry.get("enabled");
    if !enabled.is_set() && (checks_clients || entry.get("cert_file").is_set()) {
        return Err(enabled.error("expected true or false"));
    }
    if !enabled.boolean(false)? {
        return Ok(None);
    }
    let mut keys = vec![("ssl.keystore.type", "PEM")];
    for (name, key) in FILES {
        let field = entry.get(name);
        match field.text()? {
            Some(path) => keys.push((key, path)),
            None if name == "truststore_file" && !checks_clients => {}
            None => return Err(field.error("expected the path of a file")),
        }
    }
    if keys.iter().any(|(key, _)| *key == "ssl.truststore.certificates") {
        keys.push(("ssl.truststore.type", "PEM"));
    }
    if checks_clients {
        keys.push(("ssl.client.auth", "required"));
    }
    let keys = keys.into_iter().map(|(key, value)| (key.to_owned(), value.to_owned()));
    Ok(Some(keys.collect()))
}

/// Replaces the paths of files by their contents. Kafka's keys for PEM expect the certificate itself, while Redpanda's
/// fields name a file.
pub fn read_files(keys: &mut Properties, read: impl Fn(&str) -> Result<String, String>) -> Result<(), String> {
    let is_file = |key: &str| FILES.iter().any(|(_, known)| key.ends_with(known));
    for (_, value) in keys.iter_mut().filter(|(key, _)| is_file(key)) {
        *value = read(value)?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::settings::redpanda::{AdminApi, translate};

    fn of_administration(file: &str) -> Option<Properties> {
        let mut settings = Settings::default();
        settings.add_file(file).unwrap();
        AdminApi::read(&settings).unwrap().certificates
    }

    /// Written like the file of the test module for Go, with a listener that requires client certificates.
    const FILE: &str = "
redpanda:
  kafka_api:
    - address: 0.0.0.0
      name: external
      port: 9092
      authentication_method: none
    - address: 0.0.0.0
      name: internal
      port: 9093
      authentication_method: none
  admin_api_tls:
    - enabled: true
      cert_file: /etc/redpanda/cert.pem
      key_file: /etc/redpanda/key.pem
  kafka_api_tls:
    - name: external
      enabled: true
      cert_file: /etc/redpanda/cert.pem
      key_file: /etc/redpanda/key.pem
      truststore_file: /etc/redpanda/ca.pem
      require_client_auth: true
    - name: internal
      enabled: false

schema_registry:
";

    #[test]
    fn a_listener_uses_the_tls_files_that_are_configured_for_it() {
        let mut read = translate("", FILE).unwrap();
        read_files(&mut read, |path| Ok(format!("what is in {path}"))).unwrap();
        for (key, value) in [
            (
                "listener.security.protocol.map",
                Some("NODE:SASL_PLAINTEXT,external:SSL,internal:PLAINTEXT"),
            ),
            ("listener.name.external.ssl.keystore.type", Some("PEM")),
            (
                "listener.name.external.ssl.keystore.key",
                Some("what is in /etc/redpanda/key.pem"),
            ),
            (
                "listener.name.external.ssl.keystore.certificate.chain",
                Some("what is in /etc/redpanda/cert.pem"),
            ),
            (
                "listener.name.external.ssl.truststore.certificates",
                Some("what is in /etc/redpanda/ca.pem"),
            ),
            ("listener.name.external.ssl.client.auth", Some("required")),
            ("listener.name.internal.ssl.keystore.type", None),
        ] {
            assert_eq!(read.get(key).map(String::as_str), value, "{key}");
        }
        let administration = of_administration(FILE).unwrap();
        assert_eq!(administration["ssl.keystore.key"], "/etc/redpanda/key.pem");
        assert!(!administration.contains_key("ssl.client.auth"));
        assert_eq!(of_administration("admin_api_tls:\n  - enabled: false\n"), None);
    }

    #[test]
    fn listeners_with_both_tls_and_authentication_use_sasl_ssl() {
        let file = FILE.replace("method: none", "method: sasl");
        let read = translate("", &file).unwrap();
        assert_eq!(
            read["listener.security.protocol.map"],
            "NODE:SASL_PLAINTEXT,external:SASL_SSL,internal:SASL_PLAINTEXT"
        );
    }
}
