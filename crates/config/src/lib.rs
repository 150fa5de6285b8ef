//! Kafka's configuration: the name, type, default, check and documentation of every key, and the typed values.
//!
//! All keys are declared in the tables in `keys`. Parsing, checking, describing and altering work on these tables. This
//! crate does no I/O: `ottla_security` reads the key stores and other files that a configuration names.
//!
//! Begin with `key` and one of the tables. Then:
//! - `broker` turns a properties file into a `BrokerConfig`, and `cross_checks` refuses contradictions.
//! - `verdict` says whether a setting is honoured, has no meaning here, or is refused.
//! - `live` adds the dynamic configs from the metadata log.
//! - `topic` and `group` combine the values of a topic or group with the broker's defaults.
//! - `describe` and `alter` have the logic of DescribeConfigs, AlterConfigs and IncrementalAlterConfigs.
#![cfg_attr(test, allow(clippy::too_many_lines))]
#![warn(clippy::unwrap_used)]

pub mod alter;
pub mod broker;
pub mod check;
mod cross_checks;
pub mod describe;
pub(crate) mod error;
mod getters;
pub mod group;
mod implicit;
pub mod key;
pub mod keys;
pub mod listener;
pub mod live;
pub mod loggers;
pub mod mirror;
pub mod properties;
pub mod providers;
mod reconfigure;
pub mod registry;
pub mod reserve;
#[cfg(test)]
mod testing;
pub mod topic;
pub mod value;
pub mod values;
pub mod verdict;
pub mod voters;

pub use broker::BrokerConfig;
pub use error::ConfigError;
pub use live::LiveConfig;
pub use topic::TopicConfig;

/// Names and values as text, as in a file, the metadata log or a request.
pub type Properties = std::collections::BTreeMap<String, String>;
