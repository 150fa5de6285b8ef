//! The TLS settings of listeners, from `kafka_api_tls` and `admin_api_tls`.

use crate::containers::redpanda::{UNNAMED, entries, said};
use ottla_base::config::Properties;
use ottla_base::config::listener::listener_key;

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
    /// Reads the settings of all listeners below `key` that have TLS enabled. `file` is the text of the configuration.
    pub fn wanted(file: &str, key: &str) -> Vec<Certificates> {
        let entries = entries(file, key).into_iter();
        let wanted = entries.filter(|entry| said(entry, "enabled") == Some("true"));
        let certificates = wanted.map(|entry| {
            let told = FILES.iter().filter_map(|(name, key)| Some((*key, said(&entry, name)?)));
            let told = told.filter(|(_, path)| !path.is_empty());
            let mut keys: Vec<(&str, &str)> = told.collect();
            if keys.iter().any(|(key, _)| *key == "ssl.truststore.certificates") {
                keys.push(("ssl.truststore.type", "PEM"));
            }
            if said(&entry, "require_client_auth") == Some("true") {
                keys.push(("ssl.client.auth", "required"));
            }
            keys.push(("ssl.keystore.type", "PEM"));
            let keys = keys.into_iter().map(|(key, value)| (key.to_owned(), value.to_owned()));
            Certificates {
                name: said(&entry, "name").unwrap_or(UNNAMED).to_owned(),
                keys: keys.collect(),
            }
        });
        certificates.collect()
    }

    /// Returns the keys with the prefix of this listener.
    pub fn keys(&self) -> impl Iterator<Item = (String, String)> {
        let own = |(key, value): (&String, &String)| (listener_key(&self.name, key), value.clone());
        self.keys.iter().map(own)
    }
}

/// Keys for TLS on the port of the admin API; `None` if it uses plain text.
pub fn of_administration(file: &str) -> Option<Properties> {
    Some(Certificates::wanted(file, "admin_api_tls").into_iter().next()?.keys)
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
    use crate::containers::redpanda::configure;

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
        let mut read = configure(&[], FILE, "secret");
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
        let read = configure(&[], &file, "secret");
        assert_eq!(
            read["listener.security.protocol.map"],
            "NODE:SASL_PLAINTEXT,external:SASL_SSL,internal:SASL_PLAINTEXT"
        );
    }
}
