//! How the image `bitnami/kafka` turns environment variables into configuration.
//!
//! A variable like `KAFKA_CFG_NUM_PARTITIONS` sets a key directly. Other variables name users, passwords and
//! certificates, from which `security.rs` derives the keys for SASL and TLS.

mod security;

pub use security::{accepts_default_password, client, scram_users};

use crate::settings::{Environment, Secrets, security_keys, variables};
use ottla_config::Properties;

/// Older names of variables, and the current ones, without the prefixes `KAFKA_` and `KAFKA_CFG_`. If both are set, the
/// older one wins.
const RENAMED: [(&str, &str); 5] = [
    ("LOGS_DIRS", "LOG_DIRS"),
    ("SEGMENT_BYTES", "LOG_SEGMENT_BYTES"),
    ("MAX_MESSAGE_BYTES", "MESSAGE_MAX_BYTES"),
    ("ZOOKEEPER_CONNECT_TIMEOUT_MS", "ZOOKEEPER_CONNECTION_TIMEOUT_MS"),
    ("AUTO_CREATE_TOPICS_ENABLE", "AUTO_CREATE_TOPICS_ENABLE"),
];

/// Variables that the image also accepts without `CFG_` in their name.
const SHORT: [&str; 32] = [
    "ADVERTISED_LISTENERS",
    "BROKER_ID",
    "CONTROLLER_QUORUM_VOTERS",
    "DEFAULT_REPLICATION_FACTOR",
    "DELETE_TOPIC_ENABLE",
    "INTER_BROKER_LISTENER_NAME",
    "LISTENERS",
    "LISTENER_SECURITY_PROTOCOL_MAP",
    "LOG_DIRS",
    "LOG_FLUSH_INTERVAL_MESSAGES",
    "LOG_FLUSH_INTERVAL_MS",
    "LOG_MESSAGE_FORMAT_VERSION",
    "LOG_RETENTION_BYTES",
    "LOG_RETENTION_CHECK_INTERVALS_MS",
    "LOG_RETENTION_HOURS",
    "LOG_SEGMENT_BYTES",
    "MESSAGE_MAX_BYTES",
    "NODE_ID",
    "NUM_IO_THREADS",
    "NUM_NETWORK_THREADS",
    "NUM_PARTITIONS",
    "NUM_RECOVERY_THREADS_PER_DATA_DIR",
    "OFFSETS_TOPIC_REPLICATION_FACTOR",
    "PROCESS_ROLES",
    "SOCKET_RECEIVE_BUFFER_BYTES",
    "SOCKET_REQUEST_MAX_BYTES",
    "SOCKET_SEND_BUFFER_BYTES",
    "SSL_ENDPOINT_IDENTIFICATION_ALGORITHM",
    "TRANSACTION_STATE_LOG_MIN_ISR",
    "TRANSACTION_STATE_LOG_REPLICATION_FACTOR",
    "ZOOKEEPER_CONNECT",
    "ZOOKEEPER_CONNECTION_TIMEOUT_MS",
];

/// Settings in the image's configuration file that differ from Kafka's defaults.
const IMAGE_DEFAULTS: [(&str, &str); 6] = [
    ("log.dirs", "/bitnami/kafka/data"),
    ("offsets.topic.replication.factor", "1"),
    ("share.coordinator.state.topic.min.isr", "1"),
    ("share.coordinator.state.topic.replication.factor", "1"),
    ("transaction.state.log.min.isr", "1"),
    ("transaction.state.log.replication.factor", "1"),
];

/// Variables that can be read from a file. Its path is in the variable with the suffix `_FILE`.
const IN_FILES: [&str; 10] = [
    "KAFKA_CERTIFICATE_PASSWORD",
    "KAFKA_CFG_SASL_ENABLED_MECHANISMS",
    "KAFKA_CLIENT_PASSWORDS",
    "KAFKA_CLIENT_USERS",
    "KAFKA_CONTROLLER_PASSWORD",
    "KAFKA_CONTROLLER_USER",
    "KAFKA_INTER_BROKER_PASSWORD",
    "KAFKA_INTER_BROKER_USER",
    "KAFKA_TLS_CLIENT_AUTH",
    "KAFKA_TLS_TYPE",
];

/// Returns the configuration. Variables that set a key directly win over variables from which keys are derived.
pub fn configure(given: &Environment, secrets: Secrets<'_>) -> Result<Properties, String> {
    let environment = from_files(given, secrets)?;
    let named = named(&environment);
    let mut properties = Properties::from(IMAGE_DEFAULTS.map(|(key, value)| (key.to_owned(), value.to_owned())));
    properties.extend(security::keys(&environment, &named, secrets)?);
    properties.extend(named);
    security_keys::check(&properties)?;
    Ok(properties)
}

/// Reads secrets from their files, and translates older variable names.
fn from_files(given: &Environment, secrets: Secrets<'_>) -> Result<Environment, String> {
    let mut environment = given.clone();
    for name in IN_FILES {
        let file = variables::value(given, &format!("{name}_FILE"));
        if let Some(file) = file {
            // Without the file, the image's well-known default password would apply.
            let bytes = secrets(file).filter(|bytes| !bytes.trim_ascii().is_empty());
            let bytes = bytes.ok_or_else(|| format!("{name}_FILE: {file} is empty or cannot be read"))?;
            let text = String::from_utf8_lossy(&bytes).trim_end_matches('\n').to_owned();
            environment.insert(name.to_owned(), text);
        }
    }
    for (old, name) in [
        ("KAFKA_BROKER_USER", "KAFKA_CLIENT_USERS"),
        ("KAFKA_BROKER_PASSWORD", "KAFKA_CLIENT_PASSWORDS"),
    ] {
        if let Some(value) = variables::value(given, old) {
            environment.insert(name.to_owned(), value.to_owned());
        }
    }
    Ok(environment)
}

/// Whether a security variable has a meaning in this image.
fn is_known(name: &str) -> bool {
    let short = name.trim_start_matches("KAFKA_");
    short.starts_with("CFG_")
        || SHORT.contains(&short)
        || IN_FILES.contains(&name.trim_end_matches("_FILE"))
        || ["TLS_TRUSTSTORE_FILE", "CLIENT_SASL_MECHANISM"].contains(&short)
}

/// Returns the keys that variables set directly. Names with `KAFKA_CFG_` are read first, so that the older and the
/// short names win over them.
fn named(environment: &Environment) -> Properties {
    let new = environment
        .iter()
        .filter_map(|(name, value)| Some((name.strip_prefix("KAFKA_CFG_")?, value)));
    let old = RENAMED.into_iter().chain(SHORT.map(|name| (name, name)));
    let old = old.filter_map(|(old, name)| Some((name, environment.get(&format!("KAFKA_{old}"))?)));
    new.chain(old)
        .map(|(name, value)| (key(name), value.clone()))
        .filter(|(key, value)| variables::has_meaning(key, value))
        .collect()
}

/// Converts the name of a variable to a key. Underscores become dots, except in `sasl_ssl` and `sasl_plaintext`.
fn key(name: &str) -> String {
    name.to_lowercase()
        .replace('_', ".")
        .replace("sasl.ssl", "sasl_ssl")
        .replace("sasl.plaintext", "sasl_plaintext")
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::settings::environment;

    #[test]
    fn environment_variables_become_properties() {
        for (given, key, value) in [
            ("KAFKA_CFG_NODE_ID=0", "node.id", Some("0")),
            ("KAFKA_CFG_LOG_DIRS=/d", "log.dirs", Some("/d")),
            ("", "log.dirs", Some("/bitnami/kafka/data")),
            ("KAFKA_CFG_LOG_DIRS=", "log.dirs", Some("/bitnami/kafka/data")),
            (
                "KAFKA_LISTENERS=A://:1 KAFKA_CFG_LISTENERS=B://:2",
                "listeners",
                Some("A://:1"),
            ),
            ("KAFKA_LOGS_DIRS=/d", "log.dirs", Some("/d")),
            (
                "KAFKA_CFG_LISTENER_NAME_SASL_SSL_X=1",
                "listener.name.sasl_ssl.x",
                Some("1"),
            ),
            ("KAFKA_HEAP_OPTS=x KAFKA_CLUSTER_ID=x", "heap.opts", None),
        ] {
            let properties = configure(&environment(given), &|_| None).expect("sound");
            assert_eq!(properties.get(key).map(String::as_str), value, "{given}");
        }
    }
}
