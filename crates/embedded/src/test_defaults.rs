//! Defaults that differ from Kafka's in the test modes, so that a test never waits for the broker.

use ottla_config::Properties;

/// A member of a KIP-848 group learns about a new assignment only from a heartbeat response. A second member waits for
/// two heartbeats: the one that revokes partitions from the first member, and its own. With Kafka's interval of five
/// seconds, that takes up to ten seconds.
const HEARTBEAT_INTERVAL_MS: &str = "100";
/// Longer than the heartbeat interval of classic consumers (3 s), which an ordinary rebalance has to wait for, and
/// shorter than the shortest session timeout (6 s).
const REBALANCE_WARNING_MS: &str = "4000";

/// Adds the defaults of the test modes. Settings that are already present are kept.
pub fn add_test_defaults(settings: &mut Properties) {
    // In production, waiting for more members and more changes saves rebalances.
    add(settings, "group.initial.rebalance.delay.ms", "0");
    add(settings, "group.streams.initial.rebalance.delay.ms", "0");
    for kind in ["consumer", "share", "streams"] {
        shorten(settings, kind, "assignment.interval.ms", "0");
        shorten(settings, kind, "heartbeat.interval.ms", HEARTBEAT_INTERVAL_MS);
    }
    add(settings, "ottla.group.rebalance.warning.ms", REBALANCE_WARNING_MS);
}

/// Shortens an interval together with its lower limit. If only the limit is configured, the interval equals it.
fn shorten(settings: &mut Properties, kind: &str, interval: &str, value: &str) {
    let min = add(settings, &format!("group.{kind}.min.{interval}"), value);
    add(settings, &format!("group.{kind}.{interval}"), &min);
}

/// Returns the value that the key has afterwards.
fn add(settings: &mut Properties, key: &str, value: &str) -> String {
    settings
        .entry(key.to_owned())
        .or_insert_with(|| value.to_owned())
        .clone()
}
