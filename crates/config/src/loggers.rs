//! Log levels as a resource (BROKER_LOGGER). They are read and changed like configurations, but are not stored.

use crate::alter::{Change, Operation};
use crate::describe::{Entry, Source};
use crate::error::ConfigError;
use ottla_types::NodeId;
use std::collections::BTreeMap;

/// The logger from which all others inherit their level. Its own level cannot be removed.
pub const ROOT: &str = "root";
/// The levels that Kafka accepts, in the order in which its error message lists them.
const LEVELS: [&str; 6] = ["DEBUG", "ERROR", "FATAL", "INFO", "TRACE", "WARN"];

/// Access to the levels of the loggers.
pub trait Loggers {
    /// The level of each logger by name, including the root logger.
    fn levels(&self) -> BTreeMap<String, String>;
    /// Sets the level of a logger. The caller has checked that both exist.
    fn set(&self, logger: &str, level: &str);
    /// Resets the logger to the level of its parent.
    fn unset(&self, logger: &str);
}

/// The loggers and levels in a list like `WARN,state.change.logger=DEBUG`. A level alone is that of the root logger.
pub fn levels_in(list: &str) -> impl Iterator<Item = (&str, &str)> {
    let entries = list.split(',').filter(|entry| !entry.trim().is_empty());
    let pairs = entries.map(|entry| entry.split_once('=').unwrap_or((ROOT, entry)));
    pairs.map(|(logger, level)| (logger.trim(), level.trim()))
}

/// Checks the levels in such a list, which is the value of the key `name`.
pub(crate) fn check_levels(name: &str, list: &str) -> Result<(), ConfigError> {
    let is_valid = |level: &str| {
        LEVELS
            .iter()
            .chain(&["OFF"])
            .any(|valid| valid.eq_ignore_ascii_case(level))
    };
    match levels_in(list).find(|(_, level)| !is_valid(level)) {
        Some((_, level)) => {
            let reason = format!("{level} is not one of OFF, {}", LEVELS.join(", "));
            Err(ConfigError::value(name, list, &reason))
        }
        None => Ok(()),
    }
}

/// The entries for a DescribeConfigs response: one for each logger, with its level as the value.
pub fn describe(loggers: &dyn Loggers) -> Vec<Entry> {
    let levels = loggers.levels().into_iter();
    levels
        .map(|(name, level)| Entry {
            name,
            value: Some(level),
            read_only: false,
            source: Source::BrokerLogger,
            sensitive: false,
            synonyms: Vec::new(),
            kind: None,
            documentation: None,
        })
        .collect()
}

/// Checks that the resource is this node.
pub fn check_described(resource: &str, node: NodeId) -> Result<(), ConfigError> {
    let refuse = |text: String| Err(ConfigError::BadRequest(text));
    match resource.parse::<NodeId>() {
        _ if resource.is_empty() => refuse("Broker id must not be empty".to_owned()),
        Err(_) => refuse(format!("Broker id must be an integer, but it is: {resource}")),
        Ok(id) if id != node => refuse(format!("Unexpected broker id, expected {node} but received {resource}")),
        Ok(_) => Ok(()),
    }
}

/// Applies all changes, or none if one is invalid.
pub fn alter(loggers: &dyn Loggers, node: NodeId, resource: &str, changes: &[Change]) -> Result<(), ConfigError> {
    check_altered(loggers, node, resource, changes)?;
    for change in changes {
        match (&change.operation, &change.value) {
            (Operation::Set, Some(level)) => loggers.set(&change.name, level),
            _ => loggers.unset(&change.name),
        }
    }
    Ok(())
}

/// Checks the changes without applying them.
pub fn check_altered(
    loggers: &dyn Loggers,
    node: NodeId,
    resource: &str,
    changes: &[Change],
) -> Result<(), ConfigError> {
    let refuse = |text: String| Err(ConfigError::BadRequest(text));
    match resource.parse::<NodeId>() {
        Err(_) => return refuse(format!("Node id must be an integer, but it is: {resource}")),
        Ok(id) if id != node => return refuse(format!("Unexpected node id. Expected {node}, but received {id}")),
        Ok(_) => {}
    }
    let levels = loggers.levels();
    changes.iter().try_for_each(|change| check_one(&levels, change))
}

fn check_one(levels: &BTreeMap<String, String>, change: &Change) -> Result<(), ConfigError> {
    let name = &change.name;
    let refuse = |text: String| Err(ConfigError::BadRequest(text));
    let exists = if levels.contains_key(name) {
        Ok(())
    } else {
        Err(ConfigError::Refused(format!("Logger {name} does not exist!")))
    };
    match &change.operation {
        Operation::Set => {
            exists?;
            let level = change.value.as_deref().unwrap_or("null");
            if LEVELS.contains(&level) {
                Ok(())
            } else {
                Err(ConfigError::Refused(format!(
                    "Cannot set the log level of {name} to {level} as it is not a supported log level. Valid log levels \
                 are {}",
                    LEVELS.join(", ")
                )))
            }
        }
        Operation::Delete => {
            exists?;
            match name.as_str() {
                ROOT => refuse(format!("Removing the log level of the {ROOT} logger is not allowed")),
                _ => Ok(()),
            }
        }
        operation @ (Operation::Append | Operation::Subtract) => refuse(format!(
            "{} operation is not allowed for the BROKER_LOGGER resource",
            operation.name()
        )),
        Operation::Unknown(_) => Err(ConfigError::Senseless),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::cell::RefCell;

    struct Fake(RefCell<BTreeMap<String, String>>);

    impl Loggers for Fake {
        fn levels(&self) -> BTreeMap<String, String> {
            self.0.borrow().clone()
        }

        fn set(&self, logger: &str, level: &str) {
            self.0.borrow_mut().insert(logger.to_owned(), level.to_owned());
        }

        fn unset(&self, logger: &str) {
            self.0.borrow_mut().insert(logger.to_owned(), "INFO".to_owned());
        }
    }

    fn fake() -> Fake {
        let levels = [("root", "INFO"), ("net", "WARN")];
        Fake(RefCell::new(
            levels.map(|(name, level)| (name.to_owned(), level.to_owned())).into(),
        ))
    }

    fn change(name: &str, operation: i8, value: Option<&str>) -> Change {
        Change {
            name: name.to_owned(),
            operation: Operation::from(operation),
            value: value.map(str::to_owned),
        }
    }

    #[test]
    fn log_levels_can_be_set_and_reset() {
        let loggers = fake();
        assert_eq!(alter(&loggers, 1, "1", &[change("net", 0, Some("TRACE"))]), Ok(()));
        assert_eq!(describe(&loggers)[0].value.as_deref(), Some("TRACE"));
        assert_eq!(alter(&loggers, 1, "1", &[change("net", 1, None)]), Ok(()));
        assert_eq!(describe(&loggers)[0].value.as_deref(), Some("INFO"));
    }

    #[test]
    fn one_invalid_log_level_change_prevents_all_others() {
        let loggers = fake();
        for (name, operation, value, message) in [
            ("none", 0, Some("INFO"), "Logger none does not exist!"),
            (
                "root",
                0,
                Some("info"),
                "Cannot set the log level of root to info as it is not a supported log level. Valid log levels are DEBUG, ERROR, FATAL, INFO, TRACE, WARN",
            ),
            (
                "root",
                1,
                None,
                "Removing the log level of the root logger is not allowed",
            ),
            (
                "root",
                2,
                Some("INFO"),
                "APPEND operation is not allowed for the BROKER_LOGGER resource",
            ),
            ("root", 9, Some("INFO"), ""),
        ] {
            let changes = [change("net", 0, Some("DEBUG")), change(name, operation, value)];
            let refused = alter(&loggers, 1, "1", &changes).map_err(|error| error.message());
            assert_eq!(refused, Err(message.to_owned()));
        }
        assert_eq!(loggers.levels().get("net").map(String::as_str), Some("WARN"));
        assert!(alter(&loggers, 1, "2", &[]).is_err() && alter(&loggers, 1, "x", &[]).is_err());
    }
}
