//! Rules that the images of Apache and Confluent share: variables that are derived from others, and the conversion of
//! names to keys.

use crate::settings::{Environment, Secrets};
use ottla_config::{Properties, keys};

/// Folder where users mount secrets.
const SECRETS: &str = "/etc/kafka/secrets";

/// Variables for the JVM and for the images' scripts. All others that start with `KAFKA_` are broker configs.
const NO_KEYS: [&str; 11] = [
    "KAFKA_VERSION",
    "KAFKA_HEAP_OPTS",
    "KAFKA_LOG4J_OPTS",
    "KAFKA_OPTS",
    "KAFKA_JMX_OPTS",
    "KAFKA_JVM_PERFORMANCE_OPTS",
    "KAFKA_GC_LOG_OPTS",
    "KAFKA_LOG4J_ROOT_LOGLEVEL",
    "KAFKA_LOG4J_LOGGERS",
    "KAFKA_TOOLS_LOG4J_LOGLEVEL",
    "KAFKA_JMX_HOSTNAME",
];

/// Converts variables to keys: `KAFKA_LOG_DIRS` becomes `log.dirs`. Two underscores become one, three become a dash.
pub fn keys(environment: &Environment) -> Properties {
    let given = environment
        .iter()
        .filter(|(name, _)| !NO_KEYS.contains(&name.as_str()))
        .filter_map(|(name, value)| Some((name.strip_prefix("KAFKA_")?, value)))
        .filter(|(name, _)| !name.is_empty());
    given
        .map(|(name, value)| (key(name), value.clone()))
        .filter(|(key, value)| has_meaning(key, value))
        .collect()
}

/// Whether a variable sets its key. Compose files pass unset variables as empty ones, so an empty value counts only if
/// the key has a default and accepts an empty value. Keys that are not known here always count.
pub fn has_meaning(key: &str, value: &str) -> bool {
    let declared = keys::broker(key).filter(|_| value.trim().is_empty());
    declared.is_none_or(|key| key.default_text().is_some() && key.parse(value).is_ok())
}

/// Converts a name without `KAFKA_` to a key. Three underscores must be replaced before two.
fn key(name: &str) -> String {
    name.to_lowercase()
        .replace('_', ".")
        .replace("...", "-")
        .replace("..", "_")
}

/// Returns the value of a variable. An empty one counts as missing.
pub fn value<'a>(environment: &'a Environment, name: &str) -> Option<&'a str> {
    let value = environment.get(name).map(String::as_str);
    value.filter(|value| !value.is_empty())
}

/// Derives variables from others. `missing` formats the image's error for a required variable.
pub struct Completing<'a> {
    pub environment: &'a mut Environment,
    pub secrets: Secrets<'a>,
    pub missing: fn(&str) -> String,
}

impl Completing<'_> {
    /// Returns the value of a required variable, or the image's error if it is missing or empty.
    pub fn needed(&self, name: &str) -> Result<String, String> {
        let found = value(self.environment, name).map(str::to_owned);
        found.ok_or_else(|| (self.missing)(name))
    }

    /// If `KAFKA_LISTENERS` is not set, the broker listens on all addresses, with the ports that it advertises. Fails
    /// if a node that is only a controller advertises listeners.
    pub fn listeners(&mut self) -> Result<(), String> {
        if value(self.environment, "KAFKA_PROCESS_ROLES") == Some("controller") {
            if value(self.environment, "KAFKA_ADVERTISED_LISTENERS").is_some() {
                return Err("KAFKA_ADVERTISED_LISTENERS is not supported on a KRaft controller.".to_owned());
            }
            self.environment.remove("KAFKA_ADVERTISED_LISTENERS");
        }
        let told = value(self.environment, "KAFKA_ADVERTISED_LISTENERS").map(everywhere);
        if let (None, Some(listeners)) = (value(self.environment, "KAFKA_LISTENERS"), told) {
            self.environment.insert("KAFKA_LISTENERS".to_owned(), listeners);
        }
        Ok(())
    }

    /// Adds the paths and passwords of key stores, which users give as names of files. Returns the lines that the
    /// images print meanwhile. Whether TLS or SASL is used follows from the names in `KAFKA_ADVERTISED_LISTENERS`, not
    /// from the map of protocols. The trust store is required only if clients are asked for certificates.
    pub fn security(&mut self) -> Result<Vec<String>, String> {
        let mut told = Vec::new();
        let listeners = value(self.environment, "KAFKA_ADVERTISED_LISTENERS").unwrap_or_default();
        let has_ssl = listeners.contains("SSL://");
        let has_sasl = listeners
            .split_once("SASL_")
            .is_some_and(|(_, rest)| rest.contains("://"));
        if has_ssl {
            told.push("SSL is enabled.".to_owned());
            self.location("KAFKA_SSL_KEYSTORE")?;
            self.password("KAFKA_SSL_KEY")?;
            self.password("KAFKA_SSL_KEYSTORE")?;
            let asked = value(self.environment, "KAFKA_SSL_CLIENT_AUTH").unwrap_or_default();
            if asked.contains("required") || asked.contains("requested") {
                self.location("KAFKA_SSL_TRUSTSTORE")?;
                self.password("KAFKA_SSL_TRUSTSTORE")?;
            }
        }
        self.named_trust_store()?;
        if has_sasl {
            told.push("SASL is enabled.".to_owned());
            if !self.needed("KAFKA_OPTS")?.contains("java.security.auth.login.config") {
                told.push("KAFKA_OPTS should contain 'java.security.auth.login.config' property.".to_owned());
            }
        }
        Ok(told)
    }

    /// Uses the named trust store whenever a listener asks for certificates, whatever that listener is called.
    /// Otherwise the system's authorities would decide which clients get in.
    fn named_trust_store(&mut self) -> Result<(), String> {
        let [has_name, has_location, has_password] = ["FILENAME", "LOCATION", "CREDENTIALS"]
            .map(|part| value(self.environment, &format!("KAFKA_SSL_TRUSTSTORE_{part}")).is_some());
        let asks = |(name, value): (&String, &String)| {
            name.ends_with("_SSL_CLIENT_AUTH") && matches!(value.trim(), "required" | "requested")
        };
        if has_name && !has_location && self.environment.iter().any(asks) {
            self.location("KAFKA_SSL_TRUSTSTORE")?;
            if has_password {
                self.password("KAFKA_SSL_TRUSTSTORE")?;
            }
        }
        Ok(())
    }

    /// Sets `STORE_LOCATION` to the path of the secret that `STORE_FILENAME` names.
    fn location(&mut self, store: &str) -> Result<(), String> {
        let file = self.needed(&format!("{store}_FILENAME"))?;
        let (path, _) = self.secret(&file)?;
        self.environment.insert(format!("{store}_LOCATION"), path);
        Ok(())
    }

    /// Sets `OF_PASSWORD` to the content of the secret that `OF_CREDENTIALS` names.
    fn password(&mut self, of: &str) -> Result<(), String> {
        let file = self.needed(&format!("{of}_CREDENTIALS"))?;
        let (_, bytes) = self.secret(&file)?;
        let password = String::from_utf8_lossy(&bytes).trim_end_matches('\n').to_owned();
        self.environment.insert(format!("{of}_PASSWORD"), password);
        Ok(())
    }

    /// Returns the path and the content of a file in the folder of secrets.
    fn secret(&self, file: &str) -> Result<(String, Vec<u8>), String> {
        let path = format!("{SECRETS}/{file}");
        match (self.secrets)(&path) {
            Some(bytes) => Ok((path, bytes)),
            None => Err(format!("{path} file does not exist")),
        }
    }
}

/// Returns the same listeners, opened on all addresses of this machine. For example, `PLAINTEXT://kafka:9092` becomes
/// `PLAINTEXT://0.0.0.0:9092`.
pub fn everywhere(listeners: &str) -> String {
    let moved = |entry: &str| match entry.split_once("://") {
        Some((name, address)) => {
            let port = address.rsplit_once(':').map_or("", |(_, port)| port);
            format!("{name}://0.0.0.0:{port}")
        }
        None => entry.to_owned(),
    };
    let moved: Vec<String> = listeners.split(',').map(moved).collect();
    moved.join(",")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn underscores_in_variable_names_become_dots_underscores_or_dashes() {
        for (name, expected) in [
            ("LOG_DIRS", "log.dirs"),
            (
                "LISTENER_NAME_IN__SIDE_SASL___SSL_X",
                "listener.name.in_side.sasl-ssl.x",
            ),
            (
                "LISTENER_NAME_SECURE_SCRAM-SHA-512_SASL_JAAS_CONFIG",
                "listener.name.secure.scram-sha-512.sasl.jaas.config",
            ),
            ("A____B", "a-.b"),
        ] {
            assert_eq!(key(name), expected);
        }
    }

    #[test]
    fn an_empty_variable_is_used_only_for_settings_that_may_be_empty() {
        for (key, counts) in [
            ("log.dirs", false),
            ("num.partitions", false),
            ("inter.broker.listener.name", false),
            ("ssl.endpoint.identification.algorithm", true),
            ("of.somebody.else", true),
        ] {
            assert_eq!(has_meaning(key, ""), counts, "{key}");
            assert!(has_meaning(key, "1"), "{key}");
        }
    }

    #[test]
    fn listeners_are_opened_on_every_address() {
        for (told, opened) in [
            ("PLAINTEXT://broker:9092", "PLAINTEXT://0.0.0.0:9092"),
            ("A://[::1]:1,TC-0://h:2,", "A://0.0.0.0:1,TC-0://0.0.0.0:2,"),
            ("nonsense", "nonsense"),
        ] {
            assert_eq!(everywhere(told), opened);
        }
    }
}
