//! Translates the flags of `rpk redpanda start` and the fields of `redpanda.yaml` into Kafka's configuration.
//!
//! `yaml.rs` parses the files, and `settings.rs` combines them with the options. A security setting that cannot be
//! translated is an error.

mod admin;
mod certificates;
mod connection;
mod listeners;
mod registry;
mod security;
mod settings;
mod yaml;

use crate::settings::redpanda::listeners::Listener;
use crate::settings::redpanda::security::Security;
use ottla_config::Properties;

pub use admin::AdminApi;
pub use certificates::read_files;
pub use connection::{ConnectionSettings, Keys, to_administration, to_brokers};
pub use security::{first_user, own_login};
pub use settings::Settings;

/// Default of `data_directory`, which becomes the log dir.
const DATA: &str = "/var/lib/redpanda/data";

/// Converts options and configuration files. Options win. The node uses `password` if it must log in to itself. The
/// result may still name files in place of certificates; the caller must pass it to `read_files`.
pub fn configure(options: &[String], settings: &Settings, password: &str) -> Result<Properties, String> {
    settings.check_ignored()?;
    let options = pairs(options);
    let last = |name: &str| {
        let found = options.iter().rev().find(|(given, _)| given == name);
        found.map(|(_, value)| value.as_str())
    };
    let opened = listeners::for_clients(settings, last("--kafka-addr"))?;
    let advertised = listeners::read(settings, "advertised_kafka_api", 9092)?;
    let advertised = last("--advertise-kafka-addr").map_or(advertised, listeners::parse);
    let data = settings.get("data_directory").text()?.unwrap_or(DATA);
    let security = Security::new(settings, &opened)?;
    // Like the other ports, it is by default as far open as the admin API.
    let host = AdminApi::read(settings)?.address.ip().to_string();
    let registry = registry::keys(
        settings,
        last("--schema-registry-addr"),
        &host,
        security.restricts(&opened),
    )?;
    let opened = security.with_own(opened);
    let list = |listeners: &[Listener]| {
        let entries: Vec<String> = listeners
            .iter()
            .map(|Listener { name, address, .. }| format!("{name}://{address}"))
            .collect();
        entries.join(",")
    };
    let mut properties: Properties = [
        ("node.id", last("--node-id").unwrap_or("0").to_owned()),
        ("log.dirs", data.to_owned()),
        ("listeners", list(&opened)),
        ("listener.security.protocol.map", security.protocols(&opened)),
        // The first listener is the node's own, if there is one.
        (
            "inter.broker.listener.name",
            opened.first().map_or("", |listener| &listener.name).to_owned(),
        ),
        ("group.initial.rebalance.delay.ms", "0".to_owned()),
    ]
    .map(|(key, value)| (key.to_owned(), value))
    .into();
    properties.extend(security.keys(&opened, password));
    if cfg!(feature = "schema-registry") {
        properties.extend(registry);
    }
    if !advertised.is_empty() {
        // Every open listener needs an advertised address, or clients could not be directed to it.
        let rest = opened
            .iter()
            .filter(|listener| advertised.iter().all(|known| known.name != listener.name));
        let rest = rest.map(|listener| Listener {
            name: listener.name.clone(),
            address: listener.address.replace("0.0.0.0", "127.0.0.1"),
            method: None,
        });
        let rest: Vec<Listener> = rest.collect();
        let advertised: Vec<Listener> = advertised.into_iter().chain(rest).collect();
        properties.insert("advertised.listeners".to_owned(), list(&advertised));
    }
    let set = options.iter().filter(|(name, _)| name == "--set");
    for (name, value) in set.filter_map(|(_, setting)| setting.split_once('=')) {
        if let Some((_, key)) = SETTINGS.iter().find(|(known, _)| *known == name) {
            properties.insert((*key).to_owned(), value.to_owned());
        }
    }
    Ok(properties)
}

/// The settings in `--set` that have a counterpart in Kafka, with Kafka's key. Settings about security are read in
/// `security.rs`, and all others are ignored.
const SETTINGS: [(&str, &str); 3] = [
    ("redpanda.auto_create_topics_enabled", "auto.create.topics.enable"),
    ("redpanda.default_topic_partitions", "num.partitions"),
    ("redpanda.log_segment_size", "log.segment.bytes"),
];

/// Whether the options name the listeners. The configuration file is then not needed for them.
pub fn names_listeners(options: &[String]) -> bool {
    pairs(options).iter().any(|(name, _)| name == "--kafka-addr")
}

/// The path that `--config` gives for the node's configuration file.
pub fn config_path(options: &[String]) -> Option<String> {
    let found = pairs(options).into_iter().rfind(|(name, _)| name == "--config");
    found.map(|(_, path)| path)
}

/// Returns the address of the broker for programs on the same machine: `localhost` with the port of the first listener.
pub fn inside(given: &Properties) -> String {
    let first = given.get("listeners").and_then(|listeners| listeners.split(',').next());
    let port = first.and_then(|listener| Some(listener.rsplit_once(':')?.1));
    format!("localhost:{}", port.unwrap_or("9092"))
}

/// Splits options like `--name value` and `--name=value`. If another option follows a name, its value is empty. In
/// Redpanda's own compose files, name and value are a single word with a space. Other words get an empty name.
fn pairs(words: &[String]) -> Vec<(String, String)> {
    let mut pairs: Vec<(String, String)> = Vec::new();
    // Whether the last option has no value yet, so that the next word may be its value.
    let mut open = false;
    for word in words {
        match (word.starts_with("--"), word.split_once(['=', ' ']), pairs.last_mut()) {
            (true, Some((name, value)), _) => {
                pairs.push((name.to_owned(), value.to_owned()));
                open = false;
            }
            (true, None, _) => {
                pairs.push((word.clone(), String::new()));
                open = true;
            }
            (false, _, Some((_, value))) if open => {
                value.clone_from(word);
                open = false;
            }
            _ => pairs.push((String::new(), word.clone())),
        }
    }
    pairs
}

/// Translates options that are separated by spaces, and the text of a file.
#[cfg(test)]
fn translate(options: &str, file: &str) -> Result<Properties, String> {
    let options: Vec<String> = options.split_whitespace().map(str::to_owned).collect();
    let mut settings = Settings::default();
    settings.add_file(file)?;
    settings.add_options(&options)?;
    configure(&options, &settings, "secret")
}

#[cfg(test)]
mod tests {
    use super::*;

    fn run(options: &str, file: &str) -> Properties {
        translate(options, file).unwrap()
    }

    #[test]
    fn redpanda_options_become_kafka_properties() {
        for (options, key, value) in [
            ("", "listeners", "DEFAULT://0.0.0.0:9092"),
            ("--smp 1 --kafka-addr=h:1", "listeners", "DEFAULT://h:1"),
            (
                "--overprovisioned --kafka-addr A://0.0.0.0:1,B://0.0.0.0:2 --advertise-kafka-addr B://h:3",
                "advertised.listeners",
                "B://h:3,A://127.0.0.1:1",
            ),
            ("--kafka-addr A://h:1,B://h:2", "inter.broker.listener.name", "A"),
            ("--node-id 4 --check=false", "node.id", "4"),
            (
                "--set redpanda.auto_create_topics_enabled=false",
                "auto.create.topics.enable",
                "false",
            ),
        ] {
            assert_eq!(run(options, "").get(key).map(String::as_str), Some(value), "{options}");
        }
    }

    #[test]
    fn an_option_and_its_value_may_be_one_argument() {
        let words = [
            "--mode dev-container",
            "--kafka-addr A://h:1",
            "--set redpanda.default_topic_partitions=3",
        ];
        let read = configure(&words.map(str::to_owned), &Settings::default(), "p").unwrap();
        assert_eq!(inside(&read), "localhost:1");
        assert!(names_listeners(&words.map(str::to_owned)) && !names_listeners(&[]));
        assert_eq!(
            (read["listeners"].as_str(), read["num.partitions"].as_str()),
            ("A://h:1", "3")
        );
    }

    #[test]
    fn listeners_are_read_from_the_redpanda_config_file() {
        let file = "\
# a comment
redpanda:
  kafka_api:
    - address: 0.0.0.0
      name: external
      port: 9092

    # another comment
    - name: internal
      address: \"0.0.0.0\"
      port: 9093
      authentication_method: none
  advertised_kafka_api:
    - address: localhost
      name: external
      port: 32768
schema_registry:
  schema_registry_api:
  - address: 0.0.0.0
    port: 8081
";
        let read = run("--mode=dev-container", file);
        assert_eq!(read["listeners"], "external://0.0.0.0:9092,internal://0.0.0.0:9093");
        assert_eq!(
            read["advertised.listeners"],
            "external://localhost:32768,internal://127.0.0.1:9093"
        );
    }
}
