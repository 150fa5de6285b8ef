//! Converts configurations from the time of ZooKeeper to KRaft, because compose files and test modules still contain
//! them.
//!
//! There is no ZooKeeper here, so its keys are dropped, and a broker without `process.roles` runs as a single node with
//! its own controller. Keys that Kafka has removed since, like `advertised.host.name`, are translated to their
//! successors.

use ottla_config::Properties;
use ottla_config::broker::{STANDARD_AUTHORIZER, ZOOKEEPER_AUTHORIZERS};

/// Kafka's default for `log.dirs`.
const LOGS: &str = "/tmp/kafka-logs";

/// Prefixes of keys that only ZooKeeper, Confluent's statistics or an image's script used.
const GONE: [&str; 3] = ["zookeeper.", "confluent.support.", "create.topics"];

/// Converts a configuration to KRaft. Also sets the default of `log.dirs` that Kafka has, and for a single node that of
/// `listeners`. It is applied to every configuration in an image. Returns a warning if `zookeeper.connect` is dropped
/// and the broker becomes a cluster of its own.
pub fn convert_to_kraft(given: &mut Properties) -> Option<String> {
    let had_zookeeper = uses_zookeeper(given);
    // A broker of a KRaft cluster has no listener for controllers either. Kafka ignores a ZooKeeper key that is left in
    // its file.
    let is_only_broker = given.get("process.roles").is_some_and(|roles| roles.trim() == "broker");
    if had_zookeeper && !is_only_broker && !opens_for_controllers(given) {
        // This is a KRaft configuration file, started with options for ZooKeeper. The options win, so drop the file's
        // roles and controllers.
        given.retain(|name, _| name != "process.roles" && !name.starts_with("controller."));
    }
    given.retain(|name, _| !GONE.iter().any(|gone| name.starts_with(gone)));
    // A negative id meant that ZooKeeper assigns one.
    if given.get("broker.id").is_some_and(|id| id.starts_with('-')) {
        given.remove("broker.id");
    }
    if let Some(class) = given
        .get_mut("authorizer.class.name")
        .filter(|class| ZOOKEEPER_AUTHORIZERS.contains(&class.as_str()))
    {
        STANDARD_AUTHORIZER.clone_into(class);
    }
    address(
        given,
        "advertised.listeners",
        ["advertised.host.name", "advertised.port"],
    );
    address(given, "listeners", ["host.name", "port"]);
    if !given.contains_key("log.dir") {
        given.entry("log.dirs".to_owned()).or_insert_with(|| LOGS.to_owned());
    }
    let alone = !given.contains_key("process.roles");
    if alone {
        // Listen on all addresses, as Kafka does by default, because clients connect from outside the container.
        given
            .entry("listeners".to_owned())
            .or_insert_with(|| "PLAINTEXT://:9092".to_owned());
    }
    (had_zookeeper && alone).then(|| {
        "zookeeper.connect is ignored: this broker needs no ZooKeeper, and runs as a single-node cluster. To form one \
         cluster from several brokers, configure them for KRaft"
            .to_owned()
    })
}

/// Whether `listeners` contains the controller's listener.
fn opens_for_controllers(given: &Properties) -> bool {
    let name = given
        .get("controller.listener.names")
        .map_or("CONTROLLER", String::as_str);
    let listeners = given.get("listeners").map_or("", String::as_str);
    listeners
        .split(',')
        .any(|listener| listener.trim().starts_with(&format!("{name}://")))
}

/// Whether `zookeeper.connect` is set. Ask before `convert_to_kraft`, which removes that key.
pub fn uses_zookeeper(given: &Properties) -> bool {
    given.get("zookeeper.connect").is_some_and(|place| !place.is_empty())
}

/// Builds a listener from a host and a port, which used to be separate keys. The old keys are removed in any case, and
/// `key` is left alone if it is already set.
fn address(given: &mut Properties, key: &str, parts: [&str; 2]) {
    let [host, port] = parts.map(|part| given.remove(part).filter(|text| !text.is_empty()));
    // If a service has the name `kafka`, Kubernetes sets KAFKA_PORT to an address like `tcp://10.0.0.1:9092`.
    let port = port.filter(|port| port.parse::<u16>().is_ok());
    if given.contains_key(key) || (host.is_none() && port.is_none()) {
        return;
    }
    let default = if key == "listeners" { "" } else { "localhost" };
    let host = host.unwrap_or_else(|| default.into());
    let port = port.unwrap_or_else(|| "9092".into());
    given.insert(key.to_owned(), format!("PLAINTEXT://{host}:{port}"));
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::settings::lines;

    #[test]
    fn settings_from_the_time_of_zookeeper_are_converted() {
        for (given, renewed) in [
            ("log.dirs=/d process.roles=broker", "log.dirs=/d process.roles=broker"),
            (
                "log.dir=/d process.roles=broker controller.quorum.voters=1@h:2 zookeeper.connect=z:2181",
                "controller.quorum.voters=1@h:2 log.dir=/d process.roles=broker",
            ),
            ("log.dir=/d", "listeners=PLAINTEXT://:9092 log.dir=/d"),
            ("broker.id=-1", "listeners=PLAINTEXT://:9092 log.dirs=/tmp/kafka-logs"),
            (
                "log.dir=/d listeners=A://:1 zookeeper.connect=z:2181 zookeeper.session.timeout.ms=1 broker.id=3",
                "broker.id=3 listeners=A://:1 log.dir=/d",
            ),
            (
                "log.dir=/d advertised.host.name=h port=9094",
                "advertised.listeners=PLAINTEXT://h:9092 listeners=PLAINTEXT://:9094 log.dir=/d",
            ),
            (
                "log.dir=/d listeners=A://:1 port=tcp://10.0.0.1:9092",
                "listeners=A://:1 log.dir=/d",
            ),
            (
                "log.dir=/d listeners=A://:1 process.roles=broker,controller controller.quorum.voters=1@h:2 zookeeper.connect=z:2181",
                "listeners=A://:1 log.dir=/d",
            ),
            (
                "log.dir=/d listeners=A://:1 authorizer.class.name=kafka.security.authorizer.AclAuthorizer",
                "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer listeners=A://:1 log.dir=/d",
            ),
            (
                "log.dir=/d port=tcp://10.0.0.1:9092",
                "listeners=PLAINTEXT://:9092 log.dir=/d",
            ),
            (
                "log.dir=/d advertised.port=1 advertised.listeners=A://h:2",
                "advertised.listeners=A://h:2 listeners=PLAINTEXT://:9092 log.dir=/d",
            ),
        ] {
            let mut properties: Properties = crate::settings::environment(given);
            convert_to_kraft(&mut properties);
            assert_eq!(lines(&properties).trim_end().replace('\n', " "), renewed, "{given}");
        }
    }

    #[test]
    fn zookeeper_settings_cause_a_warning() {
        let warns = |given: &str| convert_to_kraft(&mut crate::settings::environment(given)).is_some();
        assert!(warns("zookeeper.connect=z:2181"));
        assert!(!warns("zookeeper.connect="));
        assert!(!warns(
            "zookeeper.connect=z:2181 process.roles=broker listeners=CONTROLLER://:1"
        ));
    }
}
