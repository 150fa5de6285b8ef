//! Changes of configurations: checks a request, and computes the new values.
//!
//! The broker that receives the request first checks what concerns the broker itself (`check_broker`). The controller
//! then checks everything (`Rules`) and writes the records.

use crate::error::ConfigError;
use crate::key::{Key, ValueType};
use crate::values::Values;
use crate::{BrokerConfig, LiveConfig, Properties, group, keys, live, mirror, providers, topic, value};
use ottla_types::NodeId;
use std::collections::{HashMap, HashSet};

/// Type of the resource that configs belong to, with Kafka's numbers.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
#[repr(i8)]
pub enum ResourceType {
    /// The resource name is the name of the topic.
    Topic = 2,
    /// The resource name is a node id, or empty for the defaults of all brokers.
    Broker = 4,
    /// The log levels of one node (KIP-412). They are not stored in the metadata log.
    BrokerLogger = 8,
    /// A subscription to client metrics (KIP-714).
    ClientMetrics = 16,
    /// The resource name is a group id.
    Group = 32,
}

impl ResourceType {
    pub fn from_number(number: i8) -> Option<ResourceType> {
        let all = [
            Self::Topic,
            Self::Broker,
            Self::BrokerLogger,
            Self::ClientMetrics,
            Self::Group,
        ];
        all.into_iter().find(|one| *one as i8 == number)
    }

    /// Looks up a key for APPEND and SUBTRACT, which need its type and its default.
    fn key(self, name: &str) -> Option<&'static Key> {
        match self {
            ResourceType::Topic => keys::topic(name),
            ResourceType::Broker => keys::broker(name),
            // Kafka's controller does not support APPEND and SUBTRACT for these resources.
            ResourceType::Group | ResourceType::ClientMetrics | ResourceType::BrokerLogger => None,
        }
    }
}

/// Operation of IncrementalAlterConfigs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Operation {
    Set,
    /// Removes the resource's own value, so that the default applies again.
    Delete,
    /// Adds entries to a list, unless it already contains them.
    Append,
    /// Removes entries from a list.
    Subtract,
    /// A number that Kafka does not define. It is kept so that the error message can name it.
    Unknown(i8),
}

impl Operation {
    pub fn name(self) -> &'static str {
        match self {
            Operation::Set => "SET",
            Operation::Delete => "DELETE",
            Operation::Append => "APPEND",
            Operation::Subtract => "SUBTRACT",
            Operation::Unknown(_) => "UNKNOWN",
        }
    }
}

impl From<i8> for Operation {
    fn from(number: i8) -> Operation {
        match number {
            0 => Operation::Set,
            1 => Operation::Delete,
            2 => Operation::Append,
            3 => Operation::Subtract,
            other => Operation::Unknown(other),
        }
    }
}

/// The requested change of one key.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Change {
    pub name: String,
    pub operation: Operation,
    /// May be `None` only for `Delete`. `check_shape` refuses it for the other operations.
    pub value: Option<String>,
}

/// The name of a key and its new value. `None` removes the key.
pub type AlteredValue = (String, Option<String>);

/// Refuses a request that names a key twice, or that lacks a value where one is needed.
pub fn check_shape(changes: &[Change]) -> Result<(), ConfigError> {
    let mut seen = HashSet::new();
    if !changes.iter().all(|change| seen.insert(change.name.as_str())) {
        return Err(ConfigError::BadRequest("Error due to duplicate config keys".to_owned()));
    }
    let without = changes
        .iter()
        .filter(|change| change.operation != Operation::Delete && change.value.is_none());
    let names: Vec<&str> = without.map(|change| change.name.as_str()).collect();
    if names.is_empty() {
        Ok(())
    } else {
        Err(ConfigError::BadRequest(format!(
            "Null value not supported for : {}",
            names.join(", ")
        )))
    }
}

/// Checks whether this broker accepts the changes. `stored` contains the resource's values in the metadata log.
pub fn check_broker(
    live: &LiveConfig,
    resource: &str,
    stored: &Properties,
    changes: &[Change],
) -> Result<(), ConfigError> {
    check_is_this_broker(live.current().node_id, resource)?;
    let for_this = !resource.is_empty();
    let mut values = live.usable(stored, for_this);
    for change in changes {
        if let Operation::Unknown(number) = change.operation {
            return Err(ConfigError::BadRequest(format!("Unknown operations type {number}")));
        }
    }
    for change in changes {
        let text = change.value.as_deref().unwrap_or_default();
        let new = match change.operation {
            Operation::Set => Some(text.to_owned()),
            Operation::Delete | Operation::Unknown(_) => None,
            Operation::Append | Operation::Subtract => Some(broker_list(&values, change, text)?),
        };
        match new {
            Some(text) => values.insert(change.name.clone(), text),
            None => values.remove(&change.name),
        };
    }
    as_request(live.validate(&values, for_this))
}

/// Like `check_broker`, for AlterConfigs, which replaces all values.
pub fn check_broker_replacement(live: &LiveConfig, resource: &str, values: &Properties) -> Result<(), ConfigError> {
    check_is_this_broker(live.current().node_id, resource)?;
    as_request(live.validate(values, !resource.is_empty()))
}

/// Checks that the resource is this broker, or all brokers if the name is empty.
fn check_is_this_broker(node: NodeId, resource: &str) -> Result<(), ConfigError> {
    let refuse = |text: String| Err(ConfigError::BadRequest(text));
    match resource.parse::<NodeId>() {
        _ if resource.is_empty() => Ok(()),
        Err(_) => refuse(format!("Node id must be an integer, but it is: {resource}")),
        Ok(id) if id != node => refuse(format!(
            "Unexpected broker id, expected {node}, but received {resource}"
        )),
        Ok(_) => Ok(()),
    }
}

/// Brokers answer with INVALID_REQUEST where the controller answers with INVALID_CONFIG, as in Kafka.
fn as_request(checked: Result<(), ConfigError>) -> Result<(), ConfigError> {
    checked.map_err(|error| match error {
        ConfigError::Invalid(_) | ConfigError::Requirement(_) => ConfigError::BadRequest(error.message()),
        other => other,
    })
}

/// The list after APPEND or SUBTRACT, with the errors that a broker gives. `controller_list` has those of the
/// controller.
fn broker_list(values: &Properties, change: &Change, text: &str) -> Result<String, ConfigError> {
    let name = &change.name;
    let Some(key) = keys::broker(name) else {
        return Err(ConfigError::Refused(format!("Unknown config name: {name}")));
    };
    if key.kind != ValueType::List {
        let operation = change.operation.name().to_lowercase();
        let text = format!("Config value {operation} is not allowed for config key: {name}");
        return Err(ConfigError::Refused(text));
    }
    let old = values.get(name).map(String::as_str).or(key.default_text());
    Ok(edit_list(old, change.operation, text))
}

/// Appends or subtracts the comma-separated entries in `text`. Each subtracted entry removes only its first occurrence.
fn edit_list(old: Option<&str>, operation: Operation, text: &str) -> String {
    let mut entries: Vec<&str> = old
        .unwrap_or_default()
        .split(',')
        .filter(|entry| !entry.is_empty())
        .collect();
    match operation {
        Operation::Append => {
            let mut held: HashSet<&str> = entries.iter().copied().collect();
            entries.extend(text.split(',').filter(|entry| held.insert(entry)));
        }
        Operation::Subtract => {
            let mut gone: HashMap<&str, usize> = HashMap::new();
            text.split(',').for_each(|entry| *gone.entry(entry).or_default() += 1);
            entries.retain(|entry| match gone.get_mut(entry) {
                Some(left @ 1..) => {
                    *left -= 1;
                    false
                }
                _ => true,
            });
        }
        Operation::Set | Operation::Delete | Operation::Unknown(_) => {}
    }
    entries.join(",")
}

/// Applies changes to the stored values. Values of brokers are written even if they stay the same, because that makes
/// brokers read key files again.
pub fn apply(kind: ResourceType, stored: &Properties, changes: &[Change]) -> Result<Vec<AlteredValue>, ConfigError> {
    let mut outcomes = Vec::new();
    for change in changes {
        let old = stored.get(&change.name);
        let new = match change.operation {
            Operation::Set => change.value.clone(),
            Operation::Delete => None,
            Operation::Append | Operation::Subtract => Some(controller_list(kind, old, change)?),
            Operation::Unknown(_) => return Err(ConfigError::Senseless),
        };
        if old != new.as_ref() || kind == ResourceType::Broker {
            outcomes.push((change.name.clone(), new));
        }
    }
    Ok(outcomes)
}

/// The list after APPEND or SUBTRACT. If the key is not set, the change starts from its default.
fn controller_list(kind: ResourceType, old: Option<&String>, change: &Change) -> Result<String, ConfigError> {
    let name = &change.name;
    let operation = change.operation;
    match kind.key(name).filter(|key| key.kind == ValueType::List) {
        Some(key) => {
            let old = old.map(String::as_str).or(key.default_text());
            Ok(edit_list(old, operation, change.value.as_deref().unwrap_or_default()))
        }
        None => {
            let text = format!("Can't {} to key {name} because its type is not LIST.", operation.name());
            Err(ConfigError::Invalid(text))
        }
    }
}

/// Applies a request that names all values (AlterConfigs): returns the values to set, and those to remove because they
/// are missing. The state of a mirror stays.
pub fn replace(kind: ResourceType, stored: &Properties, values: &Properties) -> (Vec<AlteredValue>, Vec<AlteredValue>) {
    let changed = |(name, text): &(&String, &String)| stored.get(*name) != Some(*text) || kind == ResourceType::Broker;
    let set = values
        .iter()
        .filter(changed)
        .map(|(name, text)| (name.clone(), Some(text.clone())));
    let gone = stored
        .keys()
        .filter(|name| !values.contains_key(*name) && !mirror::is_state(name));
    (set.collect(), gone.map(|name| (name.clone(), None)).collect())
}

/// What the controller needs to check changes.
pub struct Rules<'a> {
    /// The controller's own configuration. It supplies the defaults and limits for topics and groups.
    pub broker: &'a BrokerConfig,
    /// Whether `eligible.leader.replicas.version` is above 0.
    pub elr_enabled: bool,
    /// Whether the metadata.version supports cordoned log directories.
    pub cordoned_log_dirs: bool,
    /// Whether a broker has already checked the request.
    pub forwarded: bool,
}

impl Rules<'_> {
    /// Checks the resource's values after the change. `stored` contains the current ones. The caller checks topic
    /// names.
    pub fn check(
        &self,
        kind: ResourceType,
        resource: &str,
        stored: &Properties,
        outcomes: &[AlteredValue],
    ) -> Result<(), ConfigError> {
        let mut values = stored.clone();
        for (name, value) in outcomes {
            if kind == ResourceType::Broker {
                self.check_broker_value(resource, stored, name, value.as_deref())?;
            }
            match value {
                Some(text) if text.len() > 32_767 => {
                    return Err(ConfigError::Invalid(
                        "The configuration value cannot be added because it exceeds the maximum value size of 32767 \
                         bytes."
                            .to_owned(),
                    ));
                }
                Some(text) => values.insert(name.clone(), text.clone()),
                None => values.remove(name),
            };
        }
        match kind {
            ResourceType::Topic => topic::validate(self.broker, stored, &values),
            ResourceType::Broker => check_broker_name(resource),
            ResourceType::Group if resource.is_empty() => Err(ConfigError::BadRequest(
                "Default group resources are not allowed.".to_owned(),
            )),
            ResourceType::Group => group::validate(self.broker, &values),
            ResourceType::ClientMetrics => check_client_metrics(resource, &values),
            ResourceType::BrokerLogger => Err(ConfigError::BadRequest(
                "Unknown resource type BROKER_LOGGER".to_owned(),
            )),
        }
    }

    /// Rules for broker keys that depend on the features of the cluster. `new` is `None` if the key is removed.
    ///
    /// With eligible leader replicas (KIP-966), `min.insync.replicas` must be the same for all brokers. A request that
    /// comes directly to the controller may only uncordon log dirs, because no broker has checked that the paths exist.
    fn check_broker_value(
        &self,
        resource: &str,
        stored: &Properties,
        name: &str,
        new: Option<&str>,
    ) -> Result<(), ConfigError> {
        let refuse = |text: &str| Err(ConfigError::Invalid(text.to_owned()));
        match name {
            "min.insync.replicas" if self.elr_enabled && !resource.is_empty() => {
                refuse("Broker-level min.insync.replicas cannot be altered while ELR is enabled.")
            }
            "min.insync.replicas" if self.elr_enabled && new.is_none() => {
                refuse("Cluster-level min.insync.replicas cannot be removed while ELR is enabled.")
            }
            "cordoned.log.dirs" if !self.cordoned_log_dirs => refuse(
                "The cordoned.log.dirs configuration value cannot be set because it requires metadata.version >= \
                 4.3-IV0",
            ),
            "cordoned.log.dirs" if !self.forwarded => {
                let list = |text: Option<&str>| value::list(value::trim(text.unwrap_or_default()));
                let held: HashSet<String> = list(stored.get(name).map(String::as_str)).into_iter().collect();
                if list(new).iter().all(|dir| held.contains(dir)) {
                    Ok(())
                } else {
                    refuse(
                        "When updating cordoned.log.dirs via controllers,  the new value must be a subset of the current \
                     configuration value.",
                    )
                }
            }
            // Brokers would ignore the following values and use the default, which may be a shorter retention. Kafka
            // accepts them.
            "log.retention.ms" if new.is_some_and(|text| value::trim(text).parse() == Ok(0)) => {
                refuse("log.retention.ms must be unlimited (-1) or, greater than or equal to 1")
            }
            // Only the nodes that use the value can resolve a reference.
            _ if new.is_some_and(providers::has_reference) => live::check_reference(name, new.unwrap_or_default()),
            _ if !self.forwarded => new.and_then(|text| live::type_error(name, text)).map_or(Ok(()), Err),
            _ => Ok(()),
        }
    }
}

/// The controller accepts any id that is not negative, whether or not such a broker is registered.
fn check_broker_name(resource: &str) -> Result<(), ConfigError> {
    match resource.parse::<NodeId>() {
        _ if resource.is_empty() => Ok(()),
        Err(_) => Err(ConfigError::BadRequest(
            "Unable to parse broker name as a base 10 number.".to_owned(),
        )),
        Ok(id) if id < 0 => Err(ConfigError::BadRequest("Invalid negative broker ID.".to_owned())),
        Ok(_) => Ok(()),
    }
}

/// Checks all values of a client metrics subscription (KIP-714).
fn check_client_metrics(resource: &str, given: &Properties) -> Result<(), ConfigError> {
    if resource.is_empty() {
        return Err(ConfigError::BadRequest("Subscription name can't be empty".to_owned()));
    }
    if let Some(name) = given.keys().find(|name| keys::client_metrics(name).is_none()) {
        return Err(ConfigError::BadRequest(format!(
            "Unknown client metrics configuration: {name}"
        )));
    }
    let values = Values::parse(keys::dynamic::CLIENT_METRICS.iter(), given)?;
    let interval = values.int("interval.ms");
    if !(100..=3_600_000).contains(&interval) {
        return Err(ConfigError::BadRequest(format!(
            "Invalid value {interval} for interval.ms, interval must be between 100 and 3600000 (1 hour)"
        )));
    }
    let wrong = values
        .list("match")
        .iter()
        .find(|pattern| client_match(pattern).is_none());
    match wrong {
        Some(pattern) => Err(ConfigError::Refused(format!(
            "Illegal client matching pattern: {pattern}"
        ))),
        None => Ok(()),
    }
}

/// Splits a pattern of the key `match` into a client attribute and a regular expression.
pub fn client_match(pattern: &str) -> Option<(&str, &str)> {
    const KNOWN: [&str; 6] = [
        "client_instance_id",
        "client_id",
        "client_software_name",
        "client_software_version",
        "client_source_address",
        "client_source_port",
    ];
    let (name, expression) = pattern.split_once('=')?;
    let name = name.trim();
    let expression = expression.trim();
    let sound = KNOWN.contains(&name) && is_expression(expression);
    sound.then_some((name, expression))
}

/// Whether a regular expression has balanced brackets, and something to repeat before each quantifier.
fn is_expression(text: &str) -> bool {
    let mut depth = 0usize;
    let mut in_class = false;
    let mut repeatable = false;
    let mut characters = text.chars();
    while let Some(character) = characters.next() {
        match character {
            '\\' if characters.next().is_none() => return false,
            ']' if in_class => in_class = false,
            _ if in_class => {}
            '[' => in_class = true,
            '(' => depth += 1,
            ')' if depth == 0 => return false,
            ')' => depth -= 1,
            '*' | '+' if !repeatable => return false,
            _ => {}
        }
        repeatable = !matches!(character, '(' | '|' | '^') || in_class;
    }
    !text.is_empty() && depth == 0 && !in_class
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::properties;
    use ottla_types::ErrorCode;

    fn change(name: &str, operation: i8, value: Option<&str>) -> Change {
        Change {
            name: name.to_owned(),
            operation: Operation::from(operation),
            value: value.map(str::to_owned),
        }
    }

    fn broker() -> BrokerConfig {
        BrokerConfig::from_properties(&Properties::new()).expect("defaults")
    }

    fn outcome(name: &str, value: Option<&str>) -> AlteredValue {
        (name.to_owned(), value.map(str::to_owned))
    }

    #[test]
    fn entries_can_be_appended_to_and_subtracted_from_list_configs() {
        let stored = properties(&[("cleanup.policy", "compact")]);
        for (operation, value, expected) in [
            (2, "delete", vec![outcome("cleanup.policy", Some("compact,delete"))]),
            (2, "compact", vec![]),
            (3, "compact", vec![outcome("cleanup.policy", Some(""))]),
            (3, "delete", vec![]),
            (0, "delete", vec![outcome("cleanup.policy", Some("delete"))]),
            (1, "", vec![outcome("cleanup.policy", None)]),
        ] {
            let changes = [change("cleanup.policy", operation, Some(value))];
            assert_eq!(
                apply(ResourceType::Topic, &stored, &changes),
                Ok(expected),
                "{operation} {value}"
            );
        }
        let from_default = apply(
            ResourceType::Topic,
            &Properties::new(),
            &[change("cleanup.policy", 2, Some("compact"))],
        );
        assert_eq!(
            from_default,
            Ok(vec![outcome("cleanup.policy", Some("delete,compact"))])
        );
    }

    #[test]
    fn append_is_refused_for_configs_that_are_not_lists() {
        for (kind, name, message) in [
            (
                ResourceType::Topic,
                "segment.bytes",
                "Can't APPEND to key segment.bytes because its type is not LIST.",
            ),
            (
                ResourceType::Topic,
                "none",
                "Can't APPEND to key none because its type is not LIST.",
            ),
            (
                ResourceType::ClientMetrics,
                "metrics",
                "Can't APPEND to key metrics because its type is not LIST.",
            ),
        ] {
            let refused = apply(kind, &Properties::new(), &[change(name, 2, Some("1"))]);
            assert_eq!(refused, Err(ConfigError::Invalid(message.to_owned())));
        }
    }

    #[test]
    fn replacing_configs_removes_those_that_are_not_listed() {
        let stored = properties(&[("a", "1"), ("b", "2")]);
        let (set, gone) = replace(ResourceType::Topic, &stored, &properties(&[("a", "1"), ("c", "3")]));
        assert_eq!((set, gone), (vec![outcome("c", Some("3"))], vec![outcome("b", None)]));
        assert_eq!(replace(ResourceType::Broker, &stored, &stored).0.len(), 2);
    }

    #[test]
    fn requests_with_duplicate_keys_or_null_values_are_refused() {
        for (changes, message) in [
            (
                vec![change("a", 0, Some("1")), change("a", 1, None)],
                "Error due to duplicate config keys",
            ),
            (
                vec![change("a", 0, None), change("b", 2, None), change("c", 1, None)],
                "Null value not supported for : a, b",
            ),
        ] {
            assert_eq!(check_shape(&changes), Err(ConfigError::BadRequest(message.to_owned())));
        }
    }

    #[test]
    fn invalid_changes_of_broker_configs_are_refused() {
        let live = LiveConfig::new(broker());
        for (resource, changes, code, message) in [
            ("2", vec![], 42, "Unexpected broker id, expected 1, but received 2"),
            ("one", vec![], 42, "Node id must be an integer, but it is: one"),
            (
                "1",
                vec![change("node.id", 0, Some("2"))],
                42,
                "Cannot update these configs dynamically: [node.id]",
            ),
            ("", vec![change("none", 2, Some("2"))], 40, "Unknown config name: none"),
            (
                "",
                vec![change("num.io.threads", 2, Some("2"))],
                40,
                "Config value append is not allowed for config key: num.io.threads",
            ),
            (
                "",
                vec![change("num.io.threads", 7, Some("2"))],
                42,
                "Unknown operations type 7",
            ),
            (
                "",
                vec![change("num.io.threads", 0, Some("0"))],
                42,
                "Invalid value 0 for configuration num.io.threads: Value must be at least 1",
            ),
        ] {
            let error = check_broker(&live, resource, &Properties::new(), &changes).expect_err(message);
            assert_eq!(
                (error.code(), error.message()),
                (ErrorCode::from_code(code), message.to_owned())
            );
        }
        let stored = properties(&[("log.cleanup.policy", "compact")]);
        assert_eq!(
            check_broker(&live, "1", &stored, &[change("log.cleanup.policy", 2, Some("delete"))]),
            Ok(())
        );
    }

    #[test]
    fn the_controller_refuses_unsafe_changes_of_broker_configs() {
        let broker = broker();
        let rules = |elr_enabled, cordoned_log_dirs, forwarded| Rules {
            broker: &broker,
            elr_enabled,
            cordoned_log_dirs,
            forwarded,
        };
        let stored = properties(&[("min.insync.replicas", "1"), ("cordoned.log.dirs", "/a,/b")]);
        for (rules, resource, outcome, allowed) in [
            (
                rules(true, true, true),
                "1",
                outcome("min.insync.replicas", Some("2")),
                false,
            ),
            (rules(true, true, true), "", outcome("min.insync.replicas", None), false),
            (
                rules(true, true, true),
                "",
                outcome("min.insync.replicas", Some("2")),
                true,
            ),
            (
                rules(false, true, true),
                "1",
                outcome("min.insync.replicas", None),
                true,
            ),
            (
                rules(true, false, true),
                "1",
                outcome("cordoned.log.dirs", Some("/a")),
                false,
            ),
            (
                rules(true, true, false),
                "1",
                outcome("cordoned.log.dirs", Some("/a")),
                true,
            ),
            (
                rules(true, true, false),
                "1",
                outcome("cordoned.log.dirs", Some("/c")),
                false,
            ),
            (rules(true, true, false), "-1", outcome("a", Some("/c")), false),
        ] {
            let checked = rules.check(ResourceType::Broker, resource, &stored, std::slice::from_ref(&outcome));
            assert_eq!(checked.is_ok(), allowed, "{resource} {outcome:?}");
        }
    }

    #[test]
    fn the_controller_refuses_a_retention_that_brokers_would_ignore() {
        let rules = Rules {
            broker: &broker(),
            elr_enabled: true,
            cordoned_log_dirs: true,
            forwarded: false,
        };
        for (text, allowed) in [("30d", false), ("0", false), ("1", true), ("-1", true)] {
            let outcomes = [outcome("log.retention.ms", Some(text))];
            let checked = rules.check(ResourceType::Broker, "", &Properties::new(), &outcomes);
            assert_eq!(checked.is_ok(), allowed, "{text}");
        }
    }

    #[test]
    fn invalid_client_metrics_subscriptions_are_refused() {
        let broker = broker();
        let rules = Rules {
            broker: &broker,
            elr_enabled: true,
            cordoned_log_dirs: true,
            forwarded: true,
        };
        for (resource, name, text, message) in [
            ("", "metrics", "*", "Subscription name can't be empty"),
            ("s", "none", "1", "Unknown client metrics configuration: none"),
            (
                "s",
                "interval.ms",
                "99",
                "Invalid value 99 for interval.ms, interval must be between 100 and 3600000 (1 hour)",
            ),
            ("s", "match", "client_id", "Illegal client matching pattern: client_id"),
            ("s", "match", "client=a", "Illegal client matching pattern: client=a"),
            (
                "s",
                "match",
                "client_id=(",
                "Illegal client matching pattern: client_id=(",
            ),
            (
                "s",
                "match",
                "client_id=[a",
                "Illegal client matching pattern: client_id=[a",
            ),
            (
                "s",
                "match",
                "client_id=*",
                "Illegal client matching pattern: client_id=*",
            ),
        ] {
            let outcomes = [outcome(name, Some(text))];
            let error = rules.check(ResourceType::ClientMetrics, resource, &Properties::new(), &outcomes);
            assert_eq!(error.map_err(|error| error.message()), Err(message.to_owned()));
        }
        let outcomes = [outcome("match", Some("client_id=a=.*, client_software_name = Java"))];
        assert_eq!(
            rules.check(ResourceType::ClientMetrics, "s", &Properties::new(), &outcomes),
            Ok(())
        );
    }
}
