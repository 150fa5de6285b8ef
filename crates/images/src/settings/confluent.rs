//! How the images `confluentinc/cp-kafka` and `confluentinc/confluent-local` turn environment variables into
//! configuration.
//!
//! Both images share one function. `cp-kafka` needs a full configuration from the user, while `confluent-local` has
//! defaults for a single node.

use crate::settings::variables::{Completing, everywhere, value};
use crate::settings::{Configured, Environment, Secrets, security_keys, variables};
use ottla_config::Properties;

/// Variables that the image refuses, because users often misunderstood them.
const DEPRECATED: [(&str, &str); 4] = [
    ("KAFKA_ADVERTISED_PORT", "advertised.port"),
    ("KAFKA_ADVERTISED_HOST", "advertised.host"),
    ("KAFKA_HOST", "host"),
    ("KAFKA_PORT", "port"),
];

/// Defaults of `confluent-local`: a single node for programs on the same machine.
const LOCAL: [(&str, &str); 11] = [
    ("KAFKA_NODE_ID", "1"),
    ("KAFKA_PROCESS_ROLES", "broker,controller"),
    ("KAFKA_CONTROLLER_QUORUM_VOTERS", "1@localhost:29093"),
    ("KAFKA_CONTROLLER_LISTENER_NAMES", "CONTROLLER"),
    (
        "KAFKA_LISTENERS",
        "PLAINTEXT://localhost:29092,CONTROLLER://localhost:29093,PLAINTEXT_HOST://0.0.0.0:9092",
    ),
    (
        "KAFKA_ADVERTISED_LISTENERS",
        "PLAINTEXT://localhost:29092,PLAINTEXT_HOST://localhost:9092",
    ),
    (
        "KAFKA_LISTENER_SECURITY_PROTOCOL_MAP",
        "CONTROLLER:PLAINTEXT,PLAINTEXT:PLAINTEXT,PLAINTEXT_HOST:PLAINTEXT",
    ),
    ("KAFKA_INTER_BROKER_LISTENER_NAME", "PLAINTEXT"),
    ("KAFKA_OFFSETS_TOPIC_REPLICATION_FACTOR", "1"),
    ("KAFKA_TRANSACTION_STATE_LOG_REPLICATION_FACTOR", "1"),
    ("KAFKA_TRANSACTION_STATE_LOG_MIN_ISR", "1"),
];
/// Log dir of `confluent-local`.
const LOCAL_LOGS: &str = "/tmp/kraft-combined-logs";
/// Log dir of `cp-kafka`.
const LOGS: &str = "/var/lib/kafka/data";

/// Converts the variables to configuration. Without a role and without ZooKeeper, the rules of `confluent-local` apply.
pub fn configure(given: &Environment, secrets: Secrets<'_>) -> Result<Configured, String> {
    let mut environment = given.clone();
    if let Some((_, key)) = DEPRECATED.iter().find(|(name, _)| value(given, name).is_some()) {
        return Err(format!(
            "{key} is deprecated. Please use KAFKA_ADVERTISED_LISTENERS instead."
        ));
    }
    let says = |name: &str| value(given, name).is_some();
    let is_local = !says("KAFKA_PROCESS_ROLES") && !says("KAFKA_ZOOKEEPER_CONNECT");
    // If only the advertised listeners are given, open those, and the controller's listener that the defaults name.
    if is_local {
        let told = value(given, "KAFKA_ADVERTISED_LISTENERS").map(everywhere);
        if let (Some(told), false) = (told, says("KAFKA_LISTENERS")) {
            let listeners = format!("{},CONTROLLER://localhost:29093", told.trim_end_matches(','));
            environment.insert("KAFKA_LISTENERS".to_owned(), listeners);
        }
        for (name, default) in LOCAL {
            if value(&environment, name).is_none() {
                environment.insert(name.to_owned(), default.to_owned());
            }
        }
    }
    let mut completing = Completing {
        environment: &mut environment,
        secrets,
        missing: |name| format!("{name} is required."),
    };
    completing.listeners()?;
    if value(completing.environment, "KAFKA_PROCESS_ROLES") != Some("controller") {
        completing.needed("KAFKA_ADVERTISED_LISTENERS")?;
    }
    let told = completing.security()?;
    let mut properties: Properties = variables::keys(&environment);
    let logs = if is_local { LOCAL_LOGS } else { LOGS };
    properties
        .entry("log.dirs".to_owned())
        .or_insert_with(|| logs.to_owned());
    security_keys::check(&properties)?;
    Ok(Configured { properties, told })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::settings::{environment, lines};

    fn run(given: &str) -> Result<String, String> {
        let configured = configure(&environment(given), &|_| None)?;
        Ok(lines(&configured.properties).trim_end().replace('\n', " "))
    }

    #[test]
    fn environment_variables_become_properties_or_are_refused() {
        for (given, expected) in [
            (
                "KAFKA_ZOOKEEPER_CONNECT=z:2181 KAFKA_ADVERTISED_LISTENERS=A://h:1 KAFKA_OPTS=-Dx",
                Ok(
                    "advertised.listeners=A://h:1 listeners=A://0.0.0.0:1 log.dirs=/var/lib/kafka/data zookeeper.connect=z:2181",
                ),
            ),
            (
                "KAFKA_PROCESS_ROLES=controller KAFKA_LISTENERS=C://:1 KAFKA_LOG_DIRS=/d",
                Ok("listeners=C://:1 log.dirs=/d process.roles=controller"),
            ),
            (
                "KAFKA_PROCESS_ROLES=controller KAFKA_LISTENERS=C://:1 KAFKA_LOG_DIRS=",
                Ok("listeners=C://:1 log.dirs=/var/lib/kafka/data process.roles=controller"),
            ),
            (
                "KAFKA_PROCESS_ROLES=broker",
                Err("KAFKA_ADVERTISED_LISTENERS is required."),
            ),
            (
                "KAFKA_ZOOKEEPER_CONNECT=z:2181",
                Err("KAFKA_ADVERTISED_LISTENERS is required."),
            ),
            (
                "KAFKA_PORT=tcp://10.0.0.1:9092",
                Err("port is deprecated. Please use KAFKA_ADVERTISED_LISTENERS instead."),
            ),
        ] {
            assert_eq!(
                run(given),
                expected.map(str::to_owned).map_err(str::to_owned),
                "{given}"
            );
        }
    }

    #[test]
    fn confluent_local_listens_on_the_ports_of_advertised_listeners() {
        let text =
            run("KAFKA_ADVERTISED_LISTENERS=PLAINTEXT://broker:29092,PLAINTEXT_HOST://localhost:9092").expect("local");
        let opened = "listeners=PLAINTEXT://0.0.0.0:29092,PLAINTEXT_HOST://0.0.0.0:9092,CONTROLLER://localhost:29093";
        assert!(text.split(' ').any(|given| given == opened), "{text}");
    }

    #[test]
    fn confluent_local_is_a_single_combined_node_by_default() {
        let text = run("KAFKA_NUM_PARTITIONS=2").expect("local");
        for line in [
            "num.partitions=2",
            "log.dirs=/tmp/kraft-combined-logs",
            "process.roles=broker,controller",
        ] {
            assert!(text.split(' ').any(|given| given == line), "{line}: {text}");
        }
    }
}
