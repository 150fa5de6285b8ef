//! Defaults for a node without `process.roles`: a single node that is both broker and controller.
//!
//! Kafka refuses to start without `process.roles`, so these defaults never change the meaning of a configuration that
//! works there.

use crate::broker::REMOTE_STORAGE_URL;
use crate::listener::{Endpoint, SecurityProtocol};
use crate::{Properties, value};

/// Name of the controller listener if `controller.listener.names` is not set.
pub const CONTROLLER_LISTENER: &str = "CONTROLLER";
/// The log dir if none is set, relative to the working directory.
const DATA_FOLDER: &str = "./ottla-data";
/// Only on localhost, so that a node without any configuration cannot be reached from the network.
const LISTENER: &str = "PLAINTEXT://localhost:9092";

/// Replication settings of the internal topics. With a single node, all must be 1.
const ALONE: [&str; 5] = [
    "offsets.topic.replication.factor",
    "transaction.state.log.replication.factor",
    "transaction.state.log.min.isr",
    "share.coordinator.state.topic.replication.factor",
    "share.coordinator.state.topic.min.isr",
];

/// Adds the values that a single node needs, without changing those that are set. Returns whether `process.roles` was
/// missing.
pub fn complete(given: &mut Properties) -> bool {
    let implicit = !given.contains_key("process.roles");
    if implicit {
        default(given, "process.roles", "broker,controller");
        default(given, "controller.listener.names", CONTROLLER_LISTENER);
        if !given.contains_key("listeners") {
            default(given, "listeners", LISTENER);
        }
        if !given.contains_key("log.dir") {
            default(given, "log.dirs", DATA_FOLDER);
        }
        if !given.contains_key("broker.id") {
            default(given, "node.id", "1");
        }
        // With a single node, a topic can have only one replica.
        ALONE.iter().for_each(|name| default(given, name, "1"));
    }
    if given.contains_key(REMOTE_STORAGE_URL) {
        default(given, "remote.log.storage.system.enable", "true");
    }
    // The two keys mean the same, so either one may be left out.
    copy(given, "broker.id", "node.id");
    copy(given, "node.id", "broker.id");
    ["listeners", "advertised.listeners"]
        .into_iter()
        .for_each(|name| drop_empty_entries(given, name));
    implicit
}

fn default(given: &mut Properties, name: &str, text: &str) {
    given.entry(name.to_owned()).or_insert_with(|| text.to_owned());
}

/// Gives `to` the value of `from`, unless `to` is already set.
fn copy(given: &mut Properties, from: &str, to: &str) {
    if let Some(text) = given.get(from).cloned() {
        default(given, to, &text);
    }
}

/// Removes empty entries. Kafka accepted `A://h:1,` until 4.1, and container modules still write it. A list with only
/// empty entries remains invalid.
fn drop_empty_entries(given: &mut Properties, name: &str) {
    if let Some(text) = given.get_mut(name) {
        let mut entries = value::list(value::trim(text));
        let empty = entries.iter().filter(|entry| entry.is_empty()).count();
        if (1..entries.len()).contains(&empty) {
            entries.retain(|entry| !entry.is_empty());
            *text = entries.join(",");
        }
    }
}

/// The address that the metadata log contains for the only voter. Unless it is configured, no listener is open at this
/// address.
pub fn controller_endpoint(name: &str) -> Endpoint {
    let listener = name.to_owned();
    Endpoint {
        listener,
        protocol: SecurityProtocol::Plaintext,
        host: Some("localhost".to_owned()),
        port: 9093,
    }
}
