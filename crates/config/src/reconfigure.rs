//! Checks whether a running broker can switch to another configuration.
//!
//! The new configuration has already passed the checks that apply at the start. These are the further ones that compare
//! it with the current configuration, such as how fast a thread pool may grow.

use crate::listener::{Endpoint, ProtocolMap};
use crate::live::{CLUSTER_WIDE_LISTENER, PER_LISTENER};
use crate::values::Values;
use crate::{BrokerConfig, ConfigError, Properties, keys, topic};
use std::collections::BTreeSet;

/// Sizes of thread pools. As in Kafka, one change may at most halve or double them.
const POOLS: [&str; 8] = [
    "num.io.threads",
    "num.replica.fetchers",
    "num.recovery.threads.per.data.dir",
    "background.threads",
    "remote.log.reader.threads",
    "remote.log.manager.copier.thread.pool.size",
    "remote.log.manager.expiration.thread.pool.size",
    "remote.log.manager.follower.thread.pool.size",
];

/// The only metrics reporter that is accepted. Others would be Java classes.
const REPORTER: &str = "org.apache.kafka.common.metrics.JmxReporter";

/// Checks all changes. Kafka puts the reason into a misleading sentence, which clients see, so it is the same here.
/// `proposed` has the dynamic configs of the level that is changed.
pub fn check(from: &BrokerConfig, to: &BrokerConfig, proposed: &Properties) -> Result<(), ConfigError> {
    let wrap = |reason: String| {
        ConfigError::Invalid(format!(
            "Invalid value org.apache.kafka.common.config.ConfigException: {reason} for configuration Invalid dynamic \
             configuration"
        ))
    };
    let changed = changed(from.given(), to.given());
    network_threads(from, to).map_err(wrap)?;
    connections(from, to).map_err(wrap)?;
    reporters(to, &changed).map_err(wrap)?;
    POOLS
        .into_iter()
        .try_for_each(|name| pool(name, from.values().int(name), to.values().int(name)))
        .map_err(wrap)?;
    local_retention(to).map_err(|error| wrap(error.to_string()))?;
    // Kafka checks the listeners only if a general key of listeners has changed, not a key of a single listener.
    let of_listeners = |name: &&str| {
        keys::net::NET
            .iter()
            .chain(keys::security::SECURITY)
            .any(|key| key.name == *name && key.is_dynamic())
    };
    if changed.iter().any(of_listeners) {
        listeners(from, to).map_err(wrap)?;
    }
    // A bad file must not block other settings. Setting the same location again asks to read the file.
    let is_of_tls = |name: &str| name.contains("ssl.") || name.contains("listener");
    let is_repeated = changed.is_empty() && proposed.keys().any(|name| is_of_tls(name));
    let reads_stores = is_repeated || changed.iter().any(|name| is_of_tls(name));
    let stores = to
        .key_cache
        .get()
        .filter(|_| reads_stores)
        .map_or(Ok(()), |cache| cache.check_stores(to));
    stores.map_err(|reason| {
        wrap(format!(
            "Validation of dynamic config update of SSLFactory failed: {reason}"
        ))
    })?;
    cleaner(from.log_cleaner_threads(), to.log_cleaner_threads()).map_err(wrap)
}

/// Names of the keys that were added, removed or given another value.
fn changed<'a>(from: &'a Properties, to: &'a Properties) -> BTreeSet<&'a str> {
    let names = from.keys().chain(to.keys());
    names
        .filter(|name| from.get(*name) != to.get(*name))
        .map(String::as_str)
        .collect()
}

fn pool(name: &str, old: i32, new: i32) -> Result<(), String> {
    let refuse = |reason: String| {
        Err(format!(
            "Dynamic thread count update validation failed for {name}={new}, {reason}"
        ))
    };
    match new {
        _ if new == old => Ok(()),
        _ if new <= 0 => refuse("value should be at least 1".to_owned()),
        _ if new < old / 2 => refuse(format!("value should be at least half the current value {old}")),
        _ if i64::from(new) > i64::from(old) * 2 => refuse(format!(
            "value should not be greater than double the current value {old}"
        )),
        _ => Ok(()),
    }
}

/// Checks the number of network threads for each listener.
fn network_threads(from: &BrokerConfig, to: &BrokerConfig) -> Result<(), String> {
    let name = "num.network.threads";
    let threads = |config: &BrokerConfig, listener: &str| {
        let value = config
            .listener_value(listener, name)
            .map_err(|error| error.to_string())?;
        Ok::<i32, String>(value.as_number().map_or(0, |number| number as i32))
    };
    from.broker_listeners().try_for_each(|endpoint| {
        pool(
            name,
            threads(from, &endpoint.listener)?,
            threads(to, &endpoint.listener)?,
        )
    })
}

/// Refuses limits that allow no connection, because then no administrator could connect to change them.
fn connections(from: &BrokerConfig, to: &BrokerConfig) -> Result<(), String> {
    for endpoint in from.broker_listeners() {
        for name in ["max.connections", "max.connection.creation.rate"] {
            let value = |config: &BrokerConfig| config.listener_value(&endpoint.listener, name).ok()?.as_number();
            let (old, new) = (value(from), value(to));
            if let Some(new) = new.filter(|new| *new <= 0.0 && old != Some(*new)) {
                return Err(format!("Invalid {name} {new}"));
            }
        }
    }
    Ok(())
}

/// Refuses unknown metrics reporters, because Java classes cannot be loaded.
fn reporters(to: &BrokerConfig, changed: &BTreeSet<&str>) -> Result<(), String> {
    let unknown = to
        .values()
        .list("metric.reporters")
        .iter()
        .any(|class| class != REPORTER);
    if !changed.contains("metric.reporters") || !unknown {
        return Ok(());
    }
    let names: Vec<&str> = changed.iter().copied().collect();
    Err(format!(
        "Validation of dynamic config update of Set({}) failed with class class kafka.server.DynamicMetricsReporters",
        names.join(", ")
    ))
}

fn cleaner(old: i32, new: i32) -> Result<(), String> {
    match new {
        _ if new < 1 => Err("Log cleaner threads should be at least 1".to_owned()),
        _ if new < old / 2 => Err(format!(
            "Log cleaner threads cannot be reduced to less than half the current value {old}"
        )),
        _ if i64::from(new) > i64::from(old) * 2 => Err(format!(
            "Log cleaner threads cannot be increased to more than double the current value {old}"
        )),
        _ => Ok(()),
    }
}

/// Checks that the broker's defaults do not keep local data longer than the whole partition.
fn local_retention(to: &BrokerConfig) -> Result<(), ConfigError> {
    let logs = Values::parse(keys::topic::TOPIC.iter(), &topic::broker_defaults(to.values()))?;
    for name in ["retention.ms", "retention.bytes"] {
        let (local, whole) = (format!("log.local.{name}"), format!("log.{name}"));
        let part = (local.as_str(), logs.long(&format!("local.{name}")));
        topic::check_local_limit(part, (whole.as_str(), logs.long(name)))?;
    }
    topic::copy_lags("log.", &logs)
}

/// Listeners may be added and removed, but an advertised one must stay, and an open one keeps its protocol and its
/// `fixed` values.
fn listeners(from: &BrokerConfig, to: &BrokerConfig) -> Result<(), String> {
    let advertised = from.advertised_broker_listeners();
    let opened = |name: &String| to.listeners.iter().any(|endpoint| endpoint.listener == *name);
    if !advertised.iter().all(|endpoint| opened(&endpoint.listener)) {
        return Err(format!(
            "Advertised listeners '{}' must be a subset of listeners '{}'",
            set(&advertised),
            set(&to.listeners)
        ));
    }
    for endpoint in from.listeners.iter().filter(|endpoint| opened(&endpoint.listener)) {
        let name = &endpoint.listener;
        if fixed(from, name) != fixed(to, name) {
            return Err(format!(
                "Configs cannot be updated dynamically for existing listener ListenerName({name}), restart broker or \
                 create a new listener for update"
            ));
        }
        let protocol = |map: &ProtocolMap| map.get(name).copied();
        if protocol(&from.protocols) != protocol(&to.protocols) {
            return Err(format!(
                "Security protocol cannot be updated for existing listener ListenerName({name})"
            ));
        }
    }
    Ok(())
}

/// Formats listener names like a set in Scala, as in Kafka's message.
fn set(endpoints: &[Endpoint]) -> String {
    let names = endpoints
        .iter()
        .map(|endpoint| format!("ListenerName({})", endpoint.listener));
    format!("Set({})", names.collect::<Vec<_>>().join(", "))
}

/// Values of a listener that cannot change while the listener is open.
fn fixed<'a>(config: &'a BrokerConfig, listener: &str) -> Vec<(&'a String, &'a String)> {
    let prefix = format!("listener.name.{}.", listener.to_lowercase());
    let own = config
        .given()
        .iter()
        .filter_map(|entry| Some((entry.0.strip_prefix(&prefix)?, entry)));
    let fixed = own.filter(|(base, _)| !PER_LISTENER.contains(base) && !CLUSTER_WIDE_LISTENER.contains(base));
    fixed.map(|(_, entry)| entry).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn config(pairs: &[(&str, &str)]) -> BrokerConfig {
        let given = pairs
            .iter()
            .map(|(name, text)| ((*name).to_owned(), (*text).to_owned()));
        BrokerConfig::from_properties(&given.collect()).expect("valid")
    }

    #[test]
    fn invalid_dynamic_updates_are_refused_with_kafkas_messages() {
        let open = ("listeners", "PLAINTEXT://localhost:9092,SSL://localhost:9093");
        for (from, to, reason) in [
            (
                vec![],
                vec![("num.io.threads", "17")],
                "Dynamic thread count update validation failed for num.io.threads=17, value should not be greater than double the current value 8",
            ),
            (
                vec![],
                vec![("num.io.threads", "3")],
                "Dynamic thread count update validation failed for num.io.threads=3, value should be at least half the current value 8",
            ),
            (
                vec![],
                vec![("listener.name.plaintext.num.network.threads", "7")],
                "Dynamic thread count update validation failed for num.network.threads=7, value should not be greater than double the current value 3",
            ),
            (vec![], vec![("max.connections", "0")], "Invalid max.connections 0"),
            (
                vec![],
                vec![("listener.name.plaintext.max.connection.creation.rate", "0")],
                "Invalid max.connection.creation.rate 0",
            ),
            (
                vec![],
                vec![("log.cleaner.threads", "3")],
                "Log cleaner threads cannot be increased to more than double the current value 1",
            ),
            (
                vec![],
                vec![("log.local.retention.ms", "604800001")],
                "Invalid value 604800001 for configuration log.local.retention.ms: Value must not be more than log.retention.ms property value: 604800000",
            ),
            (
                vec![],
                vec![("metric.reporters", "a.B")],
                "Validation of dynamic config update of Set(metric.reporters) failed with class class kafka.server.DynamicMetricsReporters",
            ),
            (
                vec![],
                vec![(
                    "listener.security.protocol.map",
                    "PLAINTEXT:SASL_PLAINTEXT,CONTROLLER:PLAINTEXT",
                )],
                "Security protocol cannot be updated for existing listener ListenerName(PLAINTEXT)",
            ),
            (
                vec![open],
                vec![],
                "Advertised listeners 'Set(ListenerName(PLAINTEXT), ListenerName(SSL))' must be a subset of listeners 'Set(ListenerName(PLAINTEXT))'",
            ),
            (
                vec![],
                vec![open, ("listener.name.plaintext.sasl.jaas.config", "x")],
                "Configs cannot be updated dynamically for existing listener ListenerName(PLAINTEXT), restart broker or create a new listener for update",
            ),
        ] {
            let refused = check(&config(&from), &config(&to), &Properties::new()).map_err(|error| error.to_string());
            let said = format!(
                "Invalid value org.apache.kafka.common.config.ConfigException: {reason} for configuration Invalid dynamic configuration"
            );
            assert_eq!(refused, Err(said));
        }
    }

    #[test]
    fn valid_dynamic_updates_are_accepted() {
        for to in [
            ("num.io.threads", "16"),
            ("listener.name.plaintext.sasl.enabled.mechanisms", "PLAIN"),
            ("log.cleaner.threads", "2"),
        ] {
            assert_eq!(
                check(&config(&[]), &config(&[to]), &Properties::new()),
                Ok(()),
                "{to:?}"
            );
        }
    }
}
