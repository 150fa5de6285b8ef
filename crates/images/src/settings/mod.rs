//! Compatibility with other container images: turns their environment variables into Kafka's configuration, and prints
//! the log lines that scripts wait for.
//!
//! This module does not read files or variables itself. The commands do that, for `packages/image/tree/`.
//!
//! Each family of images has a file: `apache.rs`, `confluent.rs`, `bitnami.rs` and `redpanda.rs`. Begin with
//! `variables.rs`, which has the rules that the first two share. `zookeeper_config.rs` converts configurations that
//! were written for ZooKeeper.

pub mod apache;
pub mod bitnami;
pub mod confluent;
pub mod jaas;
pub mod logging;
pub mod redpanda;
pub mod security_keys;
mod variables;
pub mod zookeeper_config;

pub use variables::everywhere;

use ottla_config::Properties;
use std::collections::BTreeMap;

/// Environment variables by name.
pub type Environment = BTreeMap<String, String>;

/// Reads a file with a password or a key. Returns `None` if the file does not exist.
pub type Secrets<'a> = &'a dyn Fn(&str) -> Option<Vec<u8>>;

/// Configuration made from environment variables.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct Configured {
    pub properties: Properties,
    /// Lines to print while the configuration is made.
    pub told: Vec<String>,
}

/// Escapes a value, so that the reader of the properties file gets it back unchanged.
fn literal(value: &str) -> String {
    let escaped = value.replace('\\', "\\\\").replace('\n', "\\n");
    if escaped.starts_with(char::is_whitespace) {
        format!("\\{escaped}")
    } else {
        escaped
    }
}

/// Formats properties like the images. Nothing is escaped, because the value of a variable may already contain escapes.
pub fn lines(properties: &Properties) -> String {
    let lines: Vec<String> = properties
        .iter()
        .map(|(name, value)| format!("{name}={value}\n"))
        .collect();
    lines.concat()
}

#[cfg(test)]
fn environment(text: &str) -> Environment {
    let pairs = text.split_whitespace().filter_map(|pair| pair.split_once('='));
    pairs.map(|(name, value)| (name.to_owned(), value.to_owned())).collect()
}
