//! Group configuration: checks it against the broker's limits, and combines it with the broker's defaults.
//!
//! A group can override some `group.*` keys of the broker for itself, within minimums and maximums that only the broker
//! sets. `validate` refuses a change outside these limits. `effective` clamps stored values instead, because the
//! broker's limits may have changed since they were written.

use crate::error::ConfigError;
use crate::values::Values;
use crate::{BrokerConfig, Properties, keys, value};
use ottla_types::topics::check_topic_name;
use std::collections::BTreeSet;

/// The limits of a group key. `min` and `max` are names of broker keys.
struct Bound {
    key: &'static str,
    min: Option<&'static str>,
    max: Option<&'static str>,
    /// Check the limits only if the group sets the key. The broker's default can change at run time.
    only_if_set: bool,
}

// Declares the bounds. A row has the group key, the broker keys for minimum and maximum (`_` for none), and when to
// check.
macro_rules! bounds {
    ($($key:literal $from:tt .. $to:tt $when:ident;)*) => {
        &[$(Bound { key: $key, min: bounds!(@$from), max: bounds!(@$to), only_if_set: bounds!(@$when) },)*]
    };
    (@_) => { None };
    (@$key:literal) => { Some($key) };
    (@always) => { false };
    (@when_set) => { true };
}

static BOUNDS: &[Bound] = bounds! {
    "consumer.heartbeat.interval.ms" "group.consumer.min.heartbeat.interval.ms" .. "group.consumer.max.heartbeat.interval.ms" always;
    "consumer.session.timeout.ms" "group.consumer.min.session.timeout.ms" .. "group.consumer.max.session.timeout.ms" always;
    "consumer.assignment.interval.ms" "group.consumer.min.assignment.interval.ms" .. "group.consumer.max.assignment.interval.ms" when_set;
    "share.heartbeat.interval.ms" "group.share.min.heartbeat.interval.ms" .. "group.share.max.heartbeat.interval.ms" always;
    "share.session.timeout.ms" "group.share.min.session.timeout.ms" .. "group.share.max.session.timeout.ms" always;
    "share.record.lock.duration.ms" "group.share.min.record.lock.duration.ms" .. "group.share.max.record.lock.duration.ms" always;
    "share.delivery.count.limit" "group.share.min.delivery.count.limit" .. "group.share.max.delivery.count.limit" always;
    "share.partition.max.record.locks" "group.share.min.partition.max.record.locks" .. "group.share.max.partition.max.record.locks" always;
    "share.assignment.interval.ms" "group.share.min.assignment.interval.ms" .. "group.share.max.assignment.interval.ms" when_set;
    "streams.heartbeat.interval.ms" "group.streams.min.heartbeat.interval.ms" .. "group.streams.max.heartbeat.interval.ms" always;
    "streams.session.timeout.ms" "group.streams.min.session.timeout.ms" .. "group.streams.max.session.timeout.ms" always;
    "streams.num.standby.replicas" _ .. "group.streams.max.standby.replicas" always;
    "streams.assignment.interval.ms" "group.streams.min.assignment.interval.ms" .. "group.streams.max.assignment.interval.ms" when_set;
    "streams.task.offset.interval.ms" "group.streams.min.task.offset.interval.ms" .. _ always;
    "streams.num.warmup.replicas" _ .. "group.streams.max.warmup.replicas" always;
};

/// The group types that have their own keys `group.<type>.*`. Classic groups cannot be configured one by one.
const FAMILIES: [&str; 3] = ["consumer", "share", "streams"];

/// The only assignor of streams groups.
pub const STICKY: &str = "sticky";

/// The assignors that each key may name, with the Java classes that can be used instead of the names.
const ASSIGNORS: [(&str, &[(&str, &str)]); 3] = [
    (
        "group.consumer.assignors",
        &[
            ("uniform", "assignor.UniformAssignor"),
            ("range", "assignor.RangeAssignor"),
        ],
    ),
    ("group.share.assignors", &[("simple", "assignor.SimpleAssignor")]),
    (
        "group.streams.assignors",
        &[(STICKY, "streams.assignor.StickyTaskAssignor")],
    ),
];

/// Refuses unknown assignors. In Kafka they would be names of Java classes, which cannot be loaded here.
fn assignors_exist(values: &Values) -> Result<(), ConfigError> {
    for (key, known) in ASSIGNORS {
        for given in values.list(key) {
            let class = given.strip_prefix("org.apache.kafka.coordinator.group.");
            if !known.iter().any(|(name, its)| given == name || class == Some(*its)) {
                return Err(ConfigError::Invalid(format!("Class {given} cannot be found")));
            }
        }
    }
    Ok(())
}

/// Checks the codec numbers of the internal topics: 0 is none, 1 to 4 are gzip, snappy, lz4 and zstd.
fn codecs_exist(values: &Values) -> Result<(), ConfigError> {
    for topic in ["offsets.topic", "share.coordinator.state.topic"] {
        let id = values.int(&format!("{topic}.compression.codec"));
        if !(0..=4).contains(&id) {
            return Err(ConfigError::Invalid(format!("Unknown compression type id: {id}")));
        }
    }
    Ok(())
}

/// Checks that the broker's values are within its own limits.
pub fn check_broker(values: &Values) -> Result<(), ConfigError> {
    codecs_exist(values)?;
    assignors_exist(values)?;
    for family in FAMILIES {
        let key = |name: &str| format!("group.{family}.{name}");
        for name in ["heartbeat.interval.ms", "session.timeout.ms", "assignment.interval.ms"] {
            let (min, max) = (key(&format!("min.{name}")), key(&format!("max.{name}")));
            at_least(values, &max, &min)?;
            at_least(values, &key(name), &min)?;
            at_most(values, &key(name), &max)?;
            if name == "session.timeout.ms" {
                let heartbeat = key("heartbeat.interval.ms");
                let session = key(name);
                require(values.int(&heartbeat) < values.int(&session), || {
                    format!("{heartbeat} must be less than {session}")
                })?;
            }
        }
    }
    let assignors = values.list("group.share.assignors").len();
    require(assignors == 1, || {
        format!("group.share.assignors must contain exactly one assignor, but found {assignors}")
    })?;
    at_most(
        values,
        "group.streams.num.standby.replicas",
        "group.streams.max.standby.replicas",
    )?;
    at_least(
        values,
        "group.streams.task.offset.interval.ms",
        "group.streams.min.task.offset.interval.ms",
    )?;
    at_most(
        values,
        "group.streams.num.warmup.replicas",
        "group.streams.max.warmup.replicas",
    )?;
    for name in [
        "delivery.count.limit",
        "partition.max.record.locks",
        "record.lock.duration.ms",
    ] {
        let own = format!("group.share.{name}");
        let min = format!("group.share.min.{name}");
        let max = format!("group.share.max.{name}");
        at_least(values, &max, &own)?;
        at_least(values, &own, &min)?;
    }
    at_least(values, "group.share.max.share.sessions", "group.share.max.size")
}

fn require(condition: bool, text: impl FnOnce() -> String) -> Result<(), ConfigError> {
    if condition {
        Ok(())
    } else {
        Err(ConfigError::Invalid(text()))
    }
}

fn at_least(values: &Values, name: &str, min: &str) -> Result<(), ConfigError> {
    require(values.int(name) >= values.int(min), || {
        format!("{name} must be greater than or equal to {min}")
    })
}

fn at_most(values: &Values, name: &str, max: &str) -> Result<(), ConfigError> {
    require(values.int(name) <= values.int(max), || {
        format!("{name} must be less than or equal to {max}")
    })
}

/// Defaults for groups without configs of their own.
pub(crate) fn broker_defaults(values: &Values) -> Properties {
    let mut defaults = Properties::new();
    for key in keys::dynamic::GROUP {
        let texts = key
            .synonyms()
            .iter()
            .filter_map(|(synonym, _)| values.get(synonym).plain());
        defaults.extend(texts.map(|text| (key.name.to_owned(), text)));
    }
    defaults
}

/// Checks all values that a group sets, not only the changed ones.
pub fn validate(broker: &BrokerConfig, given: &Properties) -> Result<(), ConfigError> {
    if let Some(name) = given.keys().find(|name| keys::group(name).is_none()) {
        return Err(ConfigError::Refused(format!("Unknown group config name: {name}")));
    }
    let mut combined = broker_defaults(broker.values());
    combined.extend(given.clone());
    let values = Values::parse(keys::dynamic::GROUP.iter(), &combined)?;
    let refuse = |text: String| Err(ConfigError::Refused(text));
    for bound in BOUNDS
        .iter()
        .filter(|bound| !bound.only_if_set || given.contains_key(bound.key))
    {
        let value = values.int(bound.key);
        match (bound.min, bound.max) {
            (Some(min), _) if value < broker.values().int(min) => {
                return refuse(format!("{} must be greater than or equal to {min}", bound.key));
            }
            (_, Some(max)) if value > broker.values().int(max) => {
                return refuse(format!("{} must be less than or equal to {max}", bound.key));
            }
            _ => {}
        }
    }
    for family in FAMILIES {
        let session = format!("{family}.session.timeout.ms");
        let heartbeat = format!("{family}.heartbeat.interval.ms");
        if values.int(&session) <= values.int(&heartbeat) {
            return refuse(format!("{session} must be greater than {heartbeat}"));
        }
    }
    if let Some(name) = values.text("streams.assignor.name").filter(|name| *name != STICKY) {
        return refuse(format!(
            "streams.assignor.name '{name}' is not a registered task assignor. Registered assignors are: [{STICKY}]."
        ));
    }
    distinct_tags("streams.rack.aware.assignment.tags", given).or_else(refuse)?;
    let key = "errors.deadletterqueue.topic.name";
    match values.text(key) {
        None | Some("") => Ok(()),
        Some(name) if name.starts_with("__") => refuse(format!("{key}: DLQ topic name must not start with '__'")),
        Some(name) => {
            check_topic_name(name).or_else(|why| refuse(format!("{key}: DLQ topic name is not valid - {why}")))
        }
    }
}

/// A parsed list has lost its duplicates, so this looks at the text.
pub(crate) fn distinct_tags(key: &str, given: &Properties) -> Result<(), String> {
    let tags = given
        .get(key)
        .map(|text| value::list(value::trim(text)))
        .unwrap_or_default();
    if BTreeSet::from_iter(&tags).len() == tags.len() {
        Ok(())
    } else {
        Err(format!("{key} must not contain duplicate tag keys."))
    }
}

/// The values that apply to a group: its own ones, limited to the broker's current limits, and the broker's defaults.
/// Invalid values are ignored.
pub fn effective(broker: &BrokerConfig, given: &Properties) -> Result<Values, ConfigError> {
    let mut combined = broker_defaults(broker.values());
    for (name, text) in given {
        let readable = keys::group(name).is_some_and(|key| key.parse(text).is_ok());
        if readable {
            combined.insert(name.clone(), text.clone());
        }
    }
    for bound in BOUNDS {
        if let Some(value) = given.get(bound.key).and_then(|text| text.trim().parse::<i32>().ok()) {
            let min = bound.min.map_or(i32::MIN, |name| broker.values().int(name));
            let max = bound.max.map_or(i32::MAX, |name| broker.values().int(name));
            combined.insert(bound.key.to_owned(), value.max(min).min(max).to_string());
        }
    }
    Values::parse(keys::dynamic::GROUP.iter(), &combined)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::properties;

    fn broker(pairs: &[(&str, &str)]) -> Result<BrokerConfig, ConfigError> {
        BrokerConfig::from_properties(&properties(pairs))
    }

    #[test]
    fn group_defaults_outside_the_brokers_limits_are_refused() {
        for (name, text, message) in [
            (
                "group.consumer.heartbeat.interval.ms",
                "16000",
                "group.consumer.heartbeat.interval.ms must be less than or equal to group.consumer.max.heartbeat.interval.ms",
            ),
            (
                "group.share.session.timeout.ms",
                "44999",
                "group.share.session.timeout.ms must be greater than or equal to group.share.min.session.timeout.ms",
            ),
            (
                "group.share.assignors",
                "simple,org.apache.kafka.coordinator.group.assignor.SimpleAssignor",
                "group.share.assignors must contain exactly one assignor, but found 2",
            ),
            (
                "group.consumer.assignors",
                "range,simple",
                "Class simple cannot be found",
            ),
            ("offsets.topic.compression.codec", "5", "Unknown compression type id: 5"),
            (
                "group.streams.num.standby.replicas",
                "3",
                "group.streams.num.standby.replicas must be less than or equal to group.streams.max.standby.replicas",
            ),
            (
                "group.share.max.share.sessions",
                "100",
                "group.share.max.share.sessions must be greater than or equal to group.share.max.size",
            ),
        ] {
            assert_eq!(
                broker(&[(name, text)]).map(|_| ()).map_err(|error| error.to_string()),
                Err(message.to_owned())
            );
        }
    }

    #[test]
    fn group_configs_outside_the_brokers_limits_are_refused() {
        let broker = broker(&[]).expect("defaults");
        for (name, text, message) in [
            (
                "consumer.session.timeout.ms",
                "1",
                "consumer.session.timeout.ms must be greater than or equal to group.consumer.min.session.timeout.ms",
            ),
            (
                "streams.num.standby.replicas",
                "9",
                "streams.num.standby.replicas must be less than or equal to group.streams.max.standby.replicas",
            ),
            (
                "errors.deadletterqueue.topic.name",
                "..",
                "errors.deadletterqueue.topic.name: DLQ topic name is not valid - Topic name is invalid: '..' is not allowed",
            ),
            ("no.such.key", "9", "Unknown group config name: no.such.key"),
        ] {
            let refused = validate(&broker, &properties(&[(name, text)]));
            assert_eq!(refused, Err(ConfigError::Refused(message.to_owned())));
        }
        assert_eq!(
            validate(&broker, &properties(&[("share.isolation.level", "read_committed")])),
            Ok(())
        );
    }

    #[test]
    fn stored_group_configs_are_adjusted_to_changed_limits() {
        let broker = broker(&[("group.consumer.max.session.timeout.ms", "50000")]).expect("valid");
        let group = properties(&[
            ("consumer.session.timeout.ms", "60000"),
            ("share.delivery.count.limit", "seven"),
        ]);
        let values = effective(&broker, &group).expect("readable");
        assert_eq!(values.int("consumer.session.timeout.ms"), 50_000);
        assert_eq!(values.int("share.delivery.count.limit"), 5);
    }
}
