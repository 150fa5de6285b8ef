//! The configuration of a running broker: its properties file, overridden by the dynamic configs for all brokers and
//! for this one. Also checks changes of dynamic configs.
//!
//! A change passes through here twice. `validate` refuses it before it is written to the metadata log. `with` applies
//! what the log contains; it cannot refuse any more, so it skips invalid values with a warning.
//!
//! A dynamic value may refer to a config provider, as in `${file:/etc/secrets.properties:password}`. Two rules apply:
//!
//! - A reference that cannot be resolved is never used as the value, because its text would become the password.
//! - A resolved value never appears in an error or a warning. Otherwise, anyone who may change a config could read
//!   every secret of the node (CVE-2026-112375).

use crate::error::ConfigError;
use crate::key::Origin;
use crate::providers::{Providers, has_reference};
use crate::values::Values;
use crate::{BrokerConfig, Properties, keys, reconfigure};
use std::fmt::Debug;
use std::mem::take;
use std::sync::Arc;

/// Normally a static key. It can be changed at run time only with `BrokerConfig::has_dynamic_advertised_listeners`.
const ADVERTISED: &str = "advertised.listeners";

/// Keys whose dynamic values cannot refer to a config provider. The controller reads some of them from the metadata
/// log. The others would reveal the value: to clients, or to a DNS server as part of a host name.
const WITHOUT_REFERENCES: [&str; 7] = [
    ADVERTISED,
    "cordoned.log.dirs",
    "listener.security.protocol.map",
    "listeners",
    "max.connections.per.ip.overrides",
    "min.insync.replicas",
    "unclean.leader.election.enable",
];

/// Turns the stored text of a dynamic config into its value. It may read files, so `ottla_security` implements it.
pub trait Resolver: Debug + Send + Sync {
    /// Replaces all references to config providers.
    ///
    /// # Errors
    ///
    /// Fails if a reference cannot be resolved, or if the node does not allow the value. The error must not contain
    /// anything that a provider has read.
    fn resolve(&self, name: &str, text: &str) -> Result<String, ConfigError>;
}

/// A configuration with all its sources.
#[derive(Clone, Debug)]
pub struct LiveConfig {
    /// The configuration with which the process was started.
    pub(super) start: Arc<BrokerConfig>,
    /// The valid dynamic configs for all brokers. They override `start`.
    pub(super) for_all: Properties,
    /// The valid dynamic configs for this broker. They override `for_all`.
    pub(super) for_this: Properties,
    /// The values of the dynamic configs that contain references, by their stored text.
    resolved: Properties,
    /// `None` in the controller's state machine, which does no I/O and therefore ignores values with references.
    resolver: Option<Arc<dyn Resolver>>,
    /// The three sources combined.
    current: Arc<BrokerConfig>,
}

/// The result of applying dynamic configs.
#[derive(Debug)]
pub struct Update {
    pub config: LiveConfig,
    /// One line for each value that cannot be applied.
    pub warnings: Vec<String>,
}

/// One dynamic config, either of this broker or of all brokers.
#[derive(Clone, Copy)]
struct Setting<'a> {
    is_own: bool,
    name: &'a str,
    text: &'a str,
}

impl LiveConfig {
    /// The configuration before any dynamic config has been read from the metadata log.
    pub fn new(start: BrokerConfig) -> LiveConfig {
        let start = Arc::new(start);
        LiveConfig {
            current: start.clone(),
            start,
            for_all: Properties::new(),
            for_this: Properties::new(),
            resolved: Properties::new(),
            resolver: None,
        }
    }

    /// Enables references to config providers in dynamic configs.
    pub fn with_resolver(self, resolver: Arc<dyn Resolver>) -> LiveConfig {
        LiveConfig {
            resolver: Some(resolver),
            ..self
        }
    }

    /// The broker's current configuration.
    pub fn current(&self) -> &Arc<BrokerConfig> {
        &self.current
    }

    /// Applies the dynamic configs for all brokers and for this one, and resolves their references again. Invalid
    /// values are ignored: they were checked when they were written, but perhaps against another configuration file.
    pub fn with(&self, for_all: &Properties, for_this: &Properties) -> Update {
        let mut warnings = Vec::new();
        let mut config = self.clone();
        config.for_all = config.keep_usable(for_all, false, &mut warnings);
        config.for_this = config.keep_usable(for_this, true, &mut warnings);
        if self.is_without_dynamic_configs() && config.is_without_dynamic_configs() {
            return Update { config, warnings };
        }
        let combined = config.combined(&mut warnings).or_else(|_| {
            config.drop_conflicts(&mut warnings);
            config.combined(&mut Vec::new())
        });
        match combined {
            Ok(current) => config.current = Arc::new(current),
            Err(error) => warnings.push(format!("Dynamic configs could not be applied: {error}")),
        }
        let is_in_use = |text: &String| {
            config
                .for_all
                .values()
                .chain(config.for_this.values())
                .any(|it| it == text)
        };
        config.resolved.retain(|text, _| is_in_use(text));
        Update { config, warnings }
    }

    fn is_without_dynamic_configs(&self) -> bool {
        self.for_all.is_empty() && self.for_this.is_empty()
    }

    /// The properties file with both levels of dynamic configs on top.
    fn combined(&self, warnings: &mut Vec<String>) -> Result<BrokerConfig, ConfigError> {
        let mut given = self.given();
        clamp(&mut given, self.start.values(), warnings);
        let mut combined = self.start.with_given(given)?;
        combined.resolved_keys = self.quotable_references().map(|(name, _)| name.clone()).collect();
        Ok(combined)
    }

    /// The texts of all three sources, with references resolved.
    fn given(&self) -> Properties {
        let mut given = self.start.given().clone();
        for (name, text) in self.for_all.iter().chain(&self.for_this) {
            overlay(&mut given, name, self.resolved.get(text).unwrap_or(text));
        }
        given
    }

    /// The dynamic configs whose resolved values an error message could quote.
    fn quotable_references(&self) -> impl Iterator<Item = (&String, &String)> {
        let dynamic = self.for_all.iter().chain(&self.for_this);
        dynamic.filter(|(name, text)| is_quotable_reference(name, text))
    }

    fn without_quotable_references(&self) -> LiveConfig {
        let mut config = self.clone();
        config.for_all.retain(|name, text| !is_quotable_reference(name, text));
        config.for_this.retain(|name, text| !is_quotable_reference(name, text));
        config.current = config.combined(&mut Vec::new()).map_or(self.start.clone(), Arc::new);
        config
    }

    /// Runs a check of the change from this configuration to `next`. Its error is passed on only if the check fails in
    /// the same way without the resolved values, which proves that the error does not quote them.
    fn check_discreetly(
        &self,
        next: &LiveConfig,
        check: impl Fn(&LiveConfig, &LiveConfig) -> Result<(), ConfigError>,
    ) -> Result<(), ConfigError> {
        let checked = check(self, next);
        let mut references = next.quotable_references().chain(self.quotable_references());
        match references.next() {
            Some((name, _))
                if checked.is_err()
                    && checked != check(&self.without_quotable_references(), &next.without_quotable_references()) =>
            {
                Err(ConfigError::Invalid(format!(
                    "Invalid dynamic configuration. {}",
                    reason_is_hidden(name)
                )))
            }
            _ => checked,
        }
    }

    /// Drops the values that do not fit the properties file or each other. The others must stay: without a dynamic
    /// `log.retention.ms`, for example, records would be deleted too early. This broker's own values are tried first.
    fn drop_conflicts(&mut self, warnings: &mut Vec<String>) {
        let own = take(&mut self.for_this);
        let defaults = take(&mut self.for_all);
        let levels = [(true, &own), (false, &defaults)].into_iter();
        let settings =
            levels.flat_map(|(is_own, values)| values.iter().map(move |(name, text)| Setting { is_own, name, text }));
        // A value may fit only beside another one that comes later, so the refused ones get a second try.
        let refused = self.add_fitting(&Vec::from_iter(settings));
        for (setting, error) in self.add_fitting(&Vec::from_iter(refused.into_iter().map(|(setting, _)| setting))) {
            warnings.push(format!("Dynamic config {} is ignored: {error}", setting.name));
        }
    }

    /// Adds these values, half by half if they do not fit together. Returns those that are refused.
    fn add_fitting<'a>(&mut self, settings: &[Setting<'a>]) -> Vec<(Setting<'a>, ConfigError)> {
        let mut next = self.clone();
        for Setting { is_own, name, text } in settings {
            let level = if *is_own { &mut next.for_this } else { &mut next.for_all };
            level.insert((*name).into(), (*text).into());
        }
        let fits = self.check_discreetly(&next, |_, next| next.combined(&mut Vec::new()).map(drop));
        match (fits, settings) {
            (Ok(()), _) | (_, []) => {
                *self = next;
                Vec::new()
            }
            (Err(error), [only]) => vec![(*only, error)],
            (Err(_), _) => {
                let halves = settings.chunks(settings.len().div_ceil(2));
                halves.flat_map(|half| self.add_fitting(half)).collect()
            }
        }
    }

    /// Checks whether these values can replace all dynamic configs, either of this broker or of all brokers.
    pub fn validate(&self, proposed: &Properties, for_this: bool) -> Result<(), ConfigError> {
        let mut next = self.clone();
        next.check_each(proposed, for_this)?;
        let level = if for_this {
            &mut next.for_this
        } else {
            &mut next.for_all
        };
        level.clone_from(proposed);
        self.check_discreetly(&next, |from, to| {
            reconfigure::check(&from.current, &to.start.with_given(to.given())?, proposed)
        })
    }

    /// Returns the stored values without those that `with` would ignore after a restart. `for_this` is false for the
    /// defaults of all brokers.
    pub fn usable(&self, stored: &Properties, for_this: bool) -> Properties {
        let mut restarted = LiveConfig {
            resolved: Properties::new(),
            ..self.clone()
        };
        restarted.keep_usable(stored, for_this, &mut Vec::new())
    }

    /// Returns the value that the text of a dynamic config stands for.
    ///
    /// # Errors
    ///
    /// Fails if the value is invalid by itself, or if one of its references cannot be resolved.
    pub fn resolve(&self, name: &str, text: &str) -> Result<String, ConfigError> {
        // A provider from a dynamic config could bypass the `allowed.paths` of the file (CVE-2024-31141).
        if name.starts_with("config.providers") && self.start.given().get(name).is_none_or(|own| own != text) {
            let reason = "Config providers can only be declared in the properties file of the node";
            return Err(ConfigError::value(name, text, reason));
        }
        let is_reference = has_reference(text);
        if is_reference {
            check_reference(name, text)?;
        }
        let value = match &self.resolver {
            Some(resolver) => resolver.resolve(name, text)?,
            None => Providers::default().resolve(name, text)?,
        };
        match type_error(name, &value) {
            Some(_) if is_reference => Err(ConfigError::Invalid(format!(
                "Invalid value {text} for configuration {name}"
            ))),
            Some(error) => Err(error),
            None => Ok(value),
        }
    }

    /// Checks one dynamic config by itself, and remembers its value if it contains references.
    fn admit(&mut self, name: &str, text: &str) -> Result<(), ConfigError> {
        let value = self.resolve(name, text)?;
        if has_reference(text) {
            self.resolved.insert(text.to_owned(), value);
        }
        Ok(())
    }

    /// Whether the key can only be set in the properties file. Unknown keys are not static, so they may be set at run
    /// time.
    fn is_static(&self, name: &str) -> bool {
        let is_told_anew = name == ADVERTISED && self.start.has_dynamic_advertised_listeners;
        // Kafka stores changes of the authorizer's keys, although they have no effect.
        let own = keys::own(name).filter(|key| key.name.starts_with("ottla."));
        !is_told_anew && keys::broker(name).or(own).is_some_and(|key| !key.is_dynamic())
    }

    /// Refuses keys that cannot be set at run time or at this level, and values that are invalid by themselves.
    fn check_each(&mut self, proposed: &Properties, for_this: bool) -> Result<(), ConfigError> {
        let refuse = |text: &str, wrong: &dyn Fn(&str) -> bool| {
            let names: Vec<&str> = proposed.keys().map(String::as_str).filter(|name| wrong(name)).collect();
            if names.is_empty() {
                Ok(())
            } else {
                Err(ConfigError::Invalid(format!("{text}: [{}]", names.join(", "))))
            }
        };
        refuse("Cannot update these configs dynamically", &|name| self.is_static(name))?;
        refuse(
            "These security configs can be dynamically updated only per-listener using the listener prefix",
            &|name| PER_LISTENER.contains(&name),
        )?;
        proposed.iter().try_for_each(|(name, text)| self.admit(name, text))?;
        if for_this {
            Ok(())
        } else {
            refuse(
                "Cannot update these configs at default cluster level, broker id must be specified",
                &is_per_broker,
            )
        }
    }

    /// Makes the same checks as `check_each`, but drops the offending values with a warning instead of failing.
    fn keep_usable(&mut self, stored: &Properties, for_this: bool, warnings: &mut Vec<String>) -> Properties {
        let mut usable = Properties::new();
        for (name, text) in stored {
            let obstacle = if self.is_static(name) {
                Some("cannot change while the broker runs")
            } else if PER_LISTENER.contains(&name.as_str()) {
                Some("can only be set for one listener")
            } else if !for_this && is_per_broker(name) {
                Some("can only be set for one broker")
            } else {
                None
            };
            if let Some(obstacle) = obstacle {
                warnings.push(format!("Dynamic config {name} {obstacle} and is ignored"));
                continue;
            }
            if let Err(error) = self.admit(name, text) {
                // If a file of secrets is missing for a moment, users must not be locked out.
                let level = if for_this { &self.for_this } else { &self.for_all };
                if level.get(name) != Some(text) || !self.resolved.contains_key(text) {
                    warnings.push(format!(
                        "Dynamic config {name} has an invalid value and is ignored: {error}"
                    ));
                    continue;
                }
                warnings.push(format!("Dynamic config {name} keeps its previous value: {error}"));
            }
            usable.insert(name.clone(), text.clone());
        }
        usable
    }
}

/// Checks that a dynamic value of this key may be `text`, which contains a reference.
pub(super) fn check_reference(name: &str, text: &str) -> Result<(), ConfigError> {
    if WITHOUT_REFERENCES.contains(&name) {
        let reason = "A dynamic value of this setting cannot refer to a config provider";
        return Err(ConfigError::value(name, text, reason));
    }
    Ok(())
}

/// Returns true if a config provider supplies this value, and an error message could quote it. No message quotes the
/// password of a key or a store, so those errors stay visible.
fn is_quotable_reference(name: &str, text: &str) -> bool {
    has_reference(text) && !name.ends_with(".password")
}

/// The sentence that replaces the reason for an error.
pub fn reason_is_hidden(name: &str) -> String {
    format!("The reason is hidden, because it could reveal the value of {name}, which comes from a config provider")
}

/// Keys that can be changed at run time only for a single listener, not for the whole broker.
pub(super) const PER_LISTENER: [&str; 10] = [
    "ssl.key.password",
    "ssl.keystore.certificate.chain",
    "ssl.keystore.key",
    "ssl.keystore.location",
    "ssl.keystore.password",
    "ssl.keystore.type",
    "ssl.truststore.certificates",
    "ssl.truststore.location",
    "ssl.truststore.password",
    "ssl.truststore.type",
];

/// Listener keys that can be set for all brokers.
pub(super) const CLUSTER_WIDE_LISTENER: [&str; 3] =
    ["max.connections", "max.connection.creation.rate", "num.network.threads"];

/// Returns the general key for `listener.name.<listener>.<key>`.
pub(super) fn listener_base(name: &str) -> Option<&str> {
    let rest = name.strip_prefix("listener.name.")?;
    rest.split_once('.').map(|(_, base)| base)
}

/// Whether the key can be set only for one broker, and not as a default for all.
fn is_per_broker(name: &str) -> bool {
    match listener_base(name) {
        Some(base) => !CLUSTER_WIDE_LISTENER.contains(&base),
        None => name == ADVERTISED || keys::broker(name).is_some_and(|key| key.origin == Origin::PerBroker),
    }
}

/// Why the text is no valid value for a dynamic key. `None` if it is valid, or if the key is not a known dynamic one.
pub(super) fn type_error(name: &str, text: &str) -> Option<ConfigError> {
    let base = listener_base(name).unwrap_or(name);
    keys::dynamic_broker(base)?.parse(text).err()
}

/// A dynamic value also replaces its synonyms. For example, `log.roll.hours` set at run time overrides `log.roll.ms` in
/// the file.
fn overlay(given: &mut Properties, name: &str, value: &str) {
    // This one is only a default for `log.flush.interval.ms`. Without it, no log would be flushed by time.
    let has_own_use = |synonym: &&&str| **synonym == "log.flush.scheduler.interval.ms";
    for synonym in synonyms(name).iter().filter(|synonym| !has_own_use(synonym)) {
        given.remove(*synonym);
    }
    given.insert(name.to_owned(), value.to_owned());
}

/// Broker keys with the same meaning. The first one that is set counts.
pub(super) fn synonyms(name: &str) -> &'static [&'static str] {
    const ROLL: &[&str] = &["log.roll.ms", "log.roll.hours"];
    const JITTER: &[&str] = &["log.roll.jitter.ms", "log.roll.jitter.hours"];
    const RETENTION: &[&str] = &["log.retention.ms", "log.retention.minutes", "log.retention.hours"];
    match name {
        _ if ROLL.contains(&name) => ROLL,
        _ if JITTER.contains(&name) => JITTER,
        _ if RETENTION.contains(&name) => RETENTION,
        "log.flush.interval.ms" => &["log.flush.interval.ms", "log.flush.scheduler.interval.ms"],
        _ => &[],
    }
}

/// Limits assignment intervals that are set at run time to the range in the properties file, instead of refusing them.
fn clamp(given: &mut Properties, start: &Values, warnings: &mut Vec<String>) {
    for family in ["consumer", "share", "streams"] {
        let name = format!("group.{family}.assignment.interval.ms");
        let limit = |side: &str| start.int(&format!("group.{family}.{side}.assignment.interval.ms"));
        let Some(value) = given.get(&name).and_then(|text| text.trim().parse::<i32>().ok()) else {
            continue;
        };
        let held = value.max(limit("min")).min(limit("max"));
        if held != value {
            warnings.push(format!("The config '{name}' is out of range; it is limited to {held}"));
            given.insert(name, held.to_string());
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::properties;

    fn live(pairs: &[(&str, &str)]) -> LiveConfig {
        LiveConfig::new(BrokerConfig::from_properties(&properties(pairs)).expect("valid"))
    }

    #[test]
    fn dynamic_broker_configs_override_cluster_defaults_and_static_configs() {
        let live = live(&[
            ("message.max.bytes", "1"),
            ("log.roll.ms", "5"),
            ("background.threads", "4"),
        ]);
        let for_all = properties(&[("message.max.bytes", "2"), ("background.threads", "5")]);
        let update = live.with(&for_all, &properties(&[("message.max.bytes", "3")]));
        assert_eq!(update.warnings, Vec::<String>::new());
        let current = update.config.current().clone();
        assert_eq!(
            (current.message_max_bytes(), current.values().int("background.threads")),
            (3, 5)
        );
        let back = update.config.with(&Properties::new(), &Properties::new());
        assert_eq!(back.config.current().message_max_bytes(), 1);
    }

    #[test]
    fn a_dynamic_flush_interval_does_not_stop_the_flush_scheduler() {
        let live = live(&[("log.flush.scheduler.interval.ms", "500")]);
        let update = live.with(&properties(&[("log.flush.interval.ms", "200")]), &Properties::new());
        assert_eq!(update.config.current().log_flush_scheduler_interval_ms(), 500);
    }

    #[test]
    fn invalid_stored_configs_are_ignored_individually() {
        let stored = properties(&[
            ("node.id", "7"),
            ("ssl.keystore.type", "PEM"),
            ("num.io.threads", "many"),
            ("listeners", "PLAINTEXT://:1"),
            ("message.max.bytes", "2"),
        ]);
        let update = live(&[]).with(&stored, &Properties::new());
        assert_eq!(update.warnings.len(), 4, "{:?}", update.warnings);
        assert_eq!(update.config.for_all, properties(&[("message.max.bytes", "2")]));
    }

    #[test]
    fn a_stored_config_that_no_longer_fits_does_not_take_the_others_with_it() {
        let for_all = properties(&[
            ("log.cleaner.dedupe.buffer.size", "2097152"),
            ("log.retention.ms", "-1"),
        ]);
        let for_this = properties(&[
            ("cordoned.log.dirs", "/removed"),
            ("log.cleaner.threads", "4"),
            ("message.max.bytes", "3"),
        ]);
        let Update { config, warnings } = live(&[]).with(&for_all, &for_this);
        assert_eq!(warnings.len(), 2, "{warnings:?}");
        let values = config.current().values();
        assert_eq!(values.long("log.retention.ms"), -1);
        assert_eq!(
            (values.int("log.cleaner.threads"), values.int("message.max.bytes")),
            (4, 3)
        );
        assert_eq!(config.for_all, properties(&[("log.retention.ms", "-1")]));
    }

    #[test]
    fn invalid_dynamic_configs_are_refused_with_kafkas_messages() {
        for (for_this, name, text, message) in [
            (
                true,
                "node.id",
                "2",
                "Cannot update these configs dynamically: [node.id]",
            ),
            (
                true,
                "ssl.keystore.type",
                "PEM",
                "These security configs can be dynamically updated only per-listener using the listener prefix: [ssl.keystore.type]",
            ),
            (
                false,
                "listeners",
                "PLAINTEXT://:1",
                "Cannot update these configs at default cluster level, broker id must be specified: [listeners]",
            ),
            (
                false,
                "listener.name.a.ssl.keystore.type",
                "PEM",
                "Cannot update these configs at default cluster level, broker id must be specified: [listener.name.a.ssl.keystore.type]",
            ),
            (
                false,
                "message.max.bytes",
                "-1",
                "Invalid value -1 for configuration message.max.bytes: Value must be at least 0",
            ),
            (
                false,
                "leader.replication.throttled.rate",
                "x",
                "Invalid value x for configuration leader.replication.throttled.rate: Not a number of type LONG",
            ),
            (
                false,
                "log.cleaner.dedupe.buffer.size",
                "1",
                "requirement failed: log.cleaner.dedupe.buffer.size must be at least 1MB per cleaner thread.",
            ),
            (
                true,
                "listeners",
                "SSL://:1",
                "requirement failed: inter.broker.listener.name must be a listener name defined in advertised.listeners. The valid options based on currently configured listeners are SSL",
            ),
        ] {
            let refused = live(&[]).validate(&properties(&[(name, text)]), for_this);
            assert_eq!(
                refused.map_err(|error| error.message()),
                Err(message.to_owned()),
                "{name}"
            );
        }
    }

    #[test]
    fn valid_dynamic_configs_are_accepted() {
        for (for_this, name, text) in [
            (false, "num.io.threads", "16"),
            (
                true,
                "listener.security.protocol.map",
                "PLAINTEXT:PLAINTEXT,CONTROLLER:PLAINTEXT,EXTRA:PLAINTEXT",
            ),
            (false, "some.plugin.key", "1"),
            (true, "cordoned.log.dirs", "./ottla-data"),
        ] {
            assert_eq!(
                live(&[]).validate(&properties(&[(name, text)]), for_this),
                Ok(()),
                "{name}"
            );
        }
    }

    #[test]
    fn advertised_listeners_are_dynamic_only_if_this_is_enabled_as_with_zookeeper() {
        let mut broker = BrokerConfig::from_properties(&properties(&[
            ("listeners", "A://:1"),
            ("listener.security.protocol.map", "A:PLAINTEXT,CONTROLLER:PLAINTEXT"),
            ("inter.broker.listener.name", "A"),
        ]))
        .expect("valid");
        let elsewhere = properties(&[("advertised.listeners", "A://h:2")]);
        let advertised = |broker: &BrokerConfig| {
            let update = LiveConfig::new(broker.clone()).with(&Properties::new(), &elsewhere);
            let current = update.config.current().clone();
            current
                .dynamic_advertised_address("A")
                .map(|(host, port)| format!("{host}:{port}"))
        };
        assert!(LiveConfig::new(broker.clone()).validate(&elsewhere, true).is_err());
        assert_eq!(advertised(&broker), None);
        broker.has_dynamic_advertised_listeners = true;
        assert_eq!(LiveConfig::new(broker.clone()).validate(&elsewhere, true), Ok(()));
        assert!(LiveConfig::new(broker.clone()).validate(&elsewhere, false).is_err());
        assert_eq!(advertised(&broker), Some("h:2".to_owned()));
    }
}
